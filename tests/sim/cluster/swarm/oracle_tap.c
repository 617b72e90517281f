/*
 * Checks the messages of a run of the swarm, and learns from them; see oracle.h.
 */
#include "sim/cluster/swarm/oracle.h"

static void saw_objects(swarm_oracle *o, unsigned from, const kvi_wire_apply *apply)
{
    kvi_wire_items_iter it;
    kvi_wire_object object;

    kvi_wire_items_begin(&it, apply->items);
    while (kvi_wire_objects_next(&it, &object)) {
        unsigned key = swarm_key_named(object.key);

        if (key == SWARM_KEYS)
            continue;
        oracle_note_clock(o, from, key);
        if (apply->flags == 0)
            oracle_learn_sent(o, key, object.object);
        else
            (void)oracle_learn(o, key, object.object);
        if (apply->flags & KVI_WIRE_APPLY_HANDOFF)
            o->handed_ns[key][from] = kv_sim_now(o->cluster->sim);
    }
}

void oracle_tap(void *oracle, unsigned from, unsigned to, kvi_slice message)
{
    swarm_oracle *o = oracle;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)to;
    o->messages++;
    oracle_note_policies(o, from);
    if (kvi_wire_open(message, &header, &reader)) {
        oracle_report(o, "machine %u sends what is no envelope", from);
        return;
    }
    while (kvi_wire_next(&reader, &m) == KV_OK) {
        switch ((int)m.kind) {
        case KVI_WIRE_APPLY:
            saw_objects(o, from, &m.u.apply);
            break;
        case KVI_WIRE_COLLECT:
            oracle_saw_collect(o, from, &m.u.collect);
            break;
        default:
            break;
        }
    }
}
