/*
 * See keys.h.
 */
#include "sim/cluster/swarm/keys.h"

#include "sim/cluster/swarm/oracle.h"

#define CHANGE_ONE_IN 3u /* of the opens */

void swarm_keys_begin(uint64_t seed)
{
    char filling[8]; /* of swarm_value_of() */

    kvt_secrecy_begin(seed);
    for (unsigned key = 0; key < SWARM_KEYS; key++)
        kvt_secrecy_mark(swarm_key_slice(key));
    for (int letter = 'g'; letter <= 'z'; letter++) { /* a node's id may repeat a to f */
        memset(filling, letter, sizeof filling);
        kvt_secrecy_mark(kvi_slice_of(filling, sizeof filling));
    }
}

void swarm_keys_set(kv_sim *sim, unsigned machine, kv_options *o)
{
    if (o->flags & KV_CLIENT)
        return;
    kvt_secrecy_change(CHANGE_ONE_IN);
    kvt_secrecy_settle();
    if (kvt_secrecy_keys().key.len > 0)
        kvt_secrecy_apply(&sim->machines[machine].env, kvt_secrecy_all_keys(), o);
}
