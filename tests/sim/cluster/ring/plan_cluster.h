/*
 * A simulated cluster with data, for the checks of plans. The first `old` machines have formed it.
 * Keyspace 0 is the default one. Keyspace 1 is a strong one, if `strong` is set.
 *
 * A failed call ends the test, and names the seed.
 */
#ifndef KVT_SIM_PLAN_CLUSTER_H
#define KVT_SIM_PLAN_CLUSTER_H

#include <criterion/criterion.h>
#include <kv_sim.h>

#include "cluster/ring/ring.h"
#include "support/rng.h"

#define PLAN_MACHINES 7u

#define PLAN_MUST(w, x, ...)                                               \
    do {                                                                   \
        if (!(x))                                                          \
            cr_assert_fail("SEED=%llu: %s", (unsigned long long)(w)->seed, \
                           plan_format(__VA_ARGS__));                      \
    } while (0)
#define PLAN_OK(w, call) PLAN_MUST(w, (call) == KV_OK, "%s: %s", #call, kv_error_detail())

enum plan_failure { PLAN_DISK_ERRORS, PLAN_DISK_HANGS, PLAN_CRASH, PLAN_FAILURES };

typedef struct plan_cluster {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    unsigned old, spaces;
    uint64_t rate;            /* kv_options.transfer_rate of the nodes that are opened */
    const kv_policy *policy;  /* their kv_options.policy */
    kv *db[PLAN_MACHINES][2]; /* NULL: closed */
    uint64_t node[PLAN_MACHINES];
    kv_ring_status status; /* of the last plan_look() */
    unsigned aborts;       /* log events */
} plan_cluster;

const char *plan_format(const char *format, ...) KVI_PRINTF(1, 2);

static inline unsigned plan_draw(plan_cluster *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

/** Starts the simulation, without any node. */
void plan_init(plan_cluster *w, uint64_t seed);
/** Forms the cluster. */
void plan_form(plan_cluster *w, unsigned old, bool strong);
void plan_deinit(plan_cluster *w);

void plan_open(plan_cluster *w, unsigned machine, uint32_t flags);
void plan_close(plan_cluster *w, unsigned machine);
void plan_crash(plan_cluster *w, unsigned machine);
void plan_fail(plan_cluster *w, unsigned machine, enum plan_failure failure);
/** Gives a disk this size; 0: any. */
void plan_set_capacity(plan_cluster *w, unsigned machine, uint64_t bytes);
/** Leaves hardly any space on the disk of an open machine, and lets its store notice that. */
void plan_fill_disk(plan_cluster *w, unsigned machine);
/** Ends a failure. A machine whose disk had errors loses its power first. */
void plan_repair(plan_cluster *w, unsigned machine, enum plan_failure failure);
/** Returns true if the store of an open machine has this value of a key, and no other. NULL: any
 *  value. */
bool plan_has_copy(plan_cluster *w, unsigned machine, unsigned space, unsigned key,
                   const unsigned *value);
/** Returns the handle of a keyspace at a member. */
kv *plan_space(plan_cluster *w, unsigned machine, unsigned space);
/** Returns the document of an open machine; NULL: it has none. */
const kvi_ring *plan_ring(const plan_cluster *w, unsigned machine);

/** Begins a plan that removes the node of a machine, at machine 0. *plan gets its estimates. */
void plan_remove(plan_cluster *w, unsigned machine, kv_plan *plan);
/** Sets w->status by machine 0. */
void plan_look(plan_cluster *w);
/** Runs until no plan is in progress or about to begin, for at most this time. */
void plan_settle(plan_cluster *w, unsigned seconds);

#endif
