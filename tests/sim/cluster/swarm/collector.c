/*
 * The sweeps of the swarm; see the header.
 */
#include "sim/cluster/swarm/collector.h"

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "cluster/vclock/hlc.h"
#include "sim/cluster/equal_replicas.h"

#define STEP_NS      (400 * SWARM_MS)
#define SWEPT_KEYS   4u
#define SWEEP_STEPS  10u /* of swarm_collector_sweep() */
#define RIPE_MS      (KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS)
#define YEARS_MS     (INT64_C(4) * 365 * 24 * 3600 * 1000) /* more than any clock was ahead */
#define DELETABLE    (SWARM_KEYS_A + SWARM_KEYS_B)
#define FINISH_STEPS (2 * REPAIR_ROUNDS_NS / STEP_NS)

/* The steps of a sweep. All later ones only cut pauses short. */
enum { STEP_READ, STEP_DELETE, STEP_AGE };

static void age(swarm_cluster *c, int64_t ms)
{
    for (unsigned i = 0; i < swarm_plan_all_machines(c->plan); i++)
        kv_sim_clock_jump(c->sim, i, ms);
    c->aged_ms += ms;
}

/* Ends the pauses of all leaders, as if their time had passed. */
static void hurry(swarm_cluster *c)
{
    for (unsigned i = 0; i < c->plan->machines; i++) {
        const kv *db = c->machines[i].db;
        kvi_gc *gc = db ? &db->store->node->replication->gc : NULL;

        if (!gc || gc->state != KVI_GC_PAUSED)
            continue;
        kvi_timers_invalidate(gc->replica->cluster);
        gc->resume_ns = gc->garbage.first_ns = 0;
        KVI_MAP_EACH(at, &gc->garbage.scanner.ranges)
            ((kvi_garbage_range *)kvi_map_at(&gc->garbage.scanner.ranges, at)->value)
                ->rescan.due_ns = 0;
    }
}

/* Lets each resting key be read or deleted. */
static void ask_resting(swarm_clients *c, uint8_t call)
{
    for (unsigned key = 0; key < DELETABLE; key++)
        if (c->resting >> key & 1)
            swarm_clients_wipe(c, call, key);
}

void swarm_collector_step(swarm_collector *s)
{
    swarm_clients *clients = s->clients;
    swarm_cluster *c = clients->cluster;

    if (!c->plan->sweeps || kv_sim_now(c->sim) < s->next_at)
        return;
    s->next_at = kv_sim_now(c->sim) + swarm_between(&s->rng, STEP_NS / 4, 2 * STEP_NS);
    if (s->step == STEP_READ) {
        s->steps = (unsigned)swarm_between(&s->rng, STEP_AGE + 2, STEP_AGE + 16);
        clients->resting = 0;
        for (unsigned i = 0; i < SWEPT_KEYS; i++)
            clients->resting |= UINT32_C(1) << kvt_rng_below(&s->rng, DELETABLE);
    }
    if (s->step <= STEP_DELETE)
        ask_resting(clients, s->step == STEP_READ ? KV_REQUEST_GET : KV_REQUEST_DELETE);
    if (s->step == STEP_AGE)
        age(c, RIPE_MS);
    if (s->step >= STEP_AGE)
        hurry(c);
    s->step = (s->step + 1) % s->steps;
    c->judged[SWARM_COUNT_COLLECTED_IN_FAULTS] = clients->oracle->removals;
}

/* --- whole sweeps ----------------------------------------------------------------------------- */

/* Returns a deletable key of which an engine holds an object; DELETABLE: there is none. */
static unsigned find_left(swarm_oracle *o, unsigned *machine)
{
    for (unsigned key = 0; key < DELETABLE; key++)
        for (*machine = 0; *machine < o->cluster->plan->machines; ++*machine)
            if (oracle_look(o, *machine, key))
                return key;
    return DELETABLE;
}

/* Returns the number of deletable keys of which an engine holds an object. */
static unsigned count_held(swarm_oracle *o)
{
    unsigned count = 0;

    for (unsigned key = 0; key < DELETABLE; key++) {
        bool held = false;

        for (unsigned machine = 0; !held && machine < o->cluster->plan->machines; machine++)
            held = oracle_look(o, machine, key);
        count += held;
    }
    return count;
}

static void ask_and_wait(swarm_clients *c, uint8_t call)
{
    ask_resting(c, call);
    for (unsigned i = 0; i < FINISH_STEPS && c->oracle->open > 0; i++)
        kv_sim_run(c->cluster->sim, STEP_NS / 4);
}

uint64_t swarm_collector_sweep(swarm_collector *s)
{
    swarm_oracle *o = s->clients->oracle;
    uint64_t before = o->removals;

    s->step = STEP_READ;
    s->clients->resting = (uint32_t)kvt_rng_below(&s->rng, UINT32_C(1) << DELETABLE);
    ask_and_wait(s->clients, KV_REQUEST_GET);
    ask_and_wait(s->clients, KV_REQUEST_DELETE);
    age(o->cluster, RIPE_MS);
    for (unsigned i = 0; i < SWEEP_STEPS; i++) {
        hurry(o->cluster);
        kv_sim_run(o->cluster->sim, STEP_NS);
    }
    return o->removals - before;
}

void swarm_collector_finish(swarm_collector *s)
{
    swarm_oracle *o = s->clients->oracle;
    swarm_cluster *c = o->cluster;
    uint64_t before = o->removals;
    unsigned key = 0, machine = 0, unseen = 0;
    bool single = swarm_cluster_n(c, KVI_RING_SPACE_DEFAULT) == 1;

    s->clients->resting = (UINT32_C(1) << DELETABLE) - 1;
    age(c, YEARS_MS); /* the deletes get the highest stamps */
    kv_sim_run(c->sim, STEP_NS);
    ask_and_wait(s->clients, KV_REQUEST_GET);
    ask_and_wait(s->clients, KV_REQUEST_DELETE);
    if (single) /* a single replica removes without the messages that the oracle counts */
        unseen = count_held(o);
    age(c, RIPE_MS);
    for (unsigned i = 0; i < FINISH_STEPS && key < DELETABLE; i++) {
        hurry(c);
        kv_sim_run(c->sim, STEP_NS);
        key = find_left(o, &machine);
    }
    if (key < DELETABLE)
        oracle_report(o, "collected: %s is deleted, and machine %u keeps its object",
                      swarm_key_name(key), machine);
    c->judged[SWARM_COUNT_COLLECTED_AT_END] = single ? unseen : o->removals - before;
}

void swarm_collector_init(swarm_collector *s, swarm_clients *clients, uint64_t seed)
{
    *s = (swarm_collector){.clients = clients};
    kvt_rng_init(&s->rng, seed ^ UINT64_C(0x5377656570));
}
