/*
 * A cluster of five machines with three replicas, for tests of requests for the key "key". The
 * tests choose machines by their places in the key's preference list: 0 to 2 are its primaries, and
 * 3 and 4 its fallback replicas.
 */
#ifndef KVT_SIM_REQUESTS_ONE_KEY_H
#define KVT_SIM_REQUESTS_ONE_KEY_H

#define MACHINES 5
#define KEY      "key", 3
#define OP(...)  (&(kv_op){.size = sizeof(kv_op), __VA_ARGS__})

#include "unit/api/machines.h"

static unsigned machine_at[MACHINES];
static kv_replica replicas[MACHINES]; /* the last result of holders() */
static kv_result answer = KV_RESULT_INIT;
static kv_result absent = KV_RESULT_INIT; /* a write with its context replaces no value */

static inline kv *at(unsigned place)
{
    return machines[machine_at[place]];
}

/** Returns the number of machines that have a version of the key, which may be a tombstone. */
static inline unsigned holders(kv *db)
{
    size_t count = MACHINES;
    unsigned found = 0;

    for (unsigned i = 0; i < MACHINES; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    OK(kv_explain(db, KEY, NULL, replicas, &count));
    for (unsigned i = 0; i < count; i++)
        found += replicas[i].answer == KV_OK;
    return found;
}

static inline kv_statistics statistics_at(unsigned place)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    OK(kv_stats(at(place), &stats));
    return stats;
}

static inline int put_at(unsigned place, const char *value, const kv_op *op)
{
    return kv_put(at(place), KEY, value, strlen(value), op, &answer);
}

/** Cuts off the machines from place `first` to place `last`, each from all others, and waits until
 *  they are declared dead. An isolated machine takes a minute to declare all others dead. */
static inline void lose(unsigned first, unsigned last)
{
    for (unsigned place = first; place <= last; place++)
        isolate_machine(machine_at[place]);
    kv_sim_run(sim, 100 * SECOND);
}

/** Repairs the network, and waits until the hints are delivered. */
static inline void heal(void)
{
    kv_sim_heal(sim);
    kv_sim_run(sim, 100 * SECOND);
}

static inline void begin_one_key(void)
{
    begin_cluster();
    cr_assert_eq(kv_get(machines[0], KEY, NULL, &absent), KV_ENOTFOUND);
    kv_sim_run(sim, 5 * SECOND);
    (void)holders(machines[0]);
    for (unsigned i = 0; i < MACHINES; i++)
        machine_at[i] = (unsigned)(replicas[i].address[1] - '0');
}

static inline void end_one_key(void)
{
    kv_result_free(&answer);
    kv_result_free(&absent);
    end_cluster();
}

#define ONE_KEY_TEST(suite, name) Test(suite, name, .init = begin_one_key, .fini = end_one_key)

#endif
