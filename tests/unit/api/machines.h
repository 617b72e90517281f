/*
 * A cluster of simulated machines, for calls that need answers from several nodes. The test defines
 * MACHINES before it includes this file. The first machine creates the cluster.
 */
#ifndef KVT_UNIT_API_MACHINES_H
#define KVT_UNIT_API_MACHINES_H

#include <kv_sim.h>

#include "support/sim_builder.h"
#include "unit/api/fixture.h"

#define SECOND KVI_SECOND_NS

static kv_sim *sim;
static kv *machines[MACHINES]; /* NULL: closed */
static uint8_t machines_mode;  /* kv_policy.mode of the default keyspace */
static uint8_t machines_n;     /* kv_policy.n of it */
static uint64_t machines_rate; /* kv_options.transfer_rate */
static const char *machines_zone;

static inline void open_machine_as(unsigned i, uint32_t flags)
{
    const kv_policy policy = {.size = sizeof policy, .mode = machines_mode, .n = machines_n};
    const kvt_setup setup = {.seeds = 2,
                             .options = {.flags = flags,
                                         .policy = &policy,
                                         .zone = machines_zone,
                                         .transfer_rate = machines_rate}};

    OK(kvt_sim_open(sim, setup, i, &machines[i]));
}

static inline void open_machine(unsigned i)
{
    open_machine_as(i, 0);
}

static inline void close_machine(unsigned i)
{
    OK(kv_close(machines[i]));
    machines[i] = NULL;
}

/** Cuts a machine off from all others, in both directions. */
static inline void isolate_machine(unsigned machine)
{
    for (unsigned i = 0; i < MACHINES; i++) {
        kv_sim_cut(sim, i, machine, i != machine);
        kv_sim_cut(sim, machine, i, i != machine);
    }
}

static inline void begin_cluster(void)
{
    sim = kvt_sim_new(5, MACHINES, 6);
    for (unsigned i = 0; i < MACHINES; i++)
        open_machine(i);
    kv_sim_run(sim, 10 * SECOND);
}

/** Puts the keys "key0" up to keys by this machine, with the edition as their value. */
static inline void put_edition(unsigned machine, unsigned keys, unsigned edition)
{
    for (unsigned i = 0; i < keys; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        OK(kv_put(machines[machine], key, strlen(key), &edition, sizeof edition, NULL, NULL));
    }
}

static inline void delete_keys(unsigned machine, unsigned keys)
{
    for (unsigned i = 0; i < keys; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        OK(kv_delete(machines[machine], key, strlen(key), NULL, NULL));
    }
}

/** Returns how many of these keys a get at this machine finds with this edition alone. */
static inline unsigned count_edition(unsigned machine, unsigned keys, unsigned edition)
{
    unsigned count = 0;

    for (unsigned i = 0; i < keys; i++) {
        kv_result r = KV_RESULT_INIT;
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        if (kv_get(machines[machine], key, strlen(key), NULL, &r) == KV_OK)
            count += r.count == 1 && memcmp(r.values[0].data, &edition, sizeof edition) == 0;
        kv_result_free(&r);
    }
    return count;
}

static inline void end_cluster(void)
{
    for (unsigned i = 0; i < MACHINES; i++)
        if (machines[i])
            close_machine(i);
    kv_sim_free(sim);
}

#endif
