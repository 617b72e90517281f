/*
 * A small cluster with a client, for the checks of disk space (expiry_test.c, full_disks_test.c).
 * Its keys are numbers. A failed check ends the test, and names the seed.
 */
#ifndef KVT_SIM_SPACE_CLUSTER_H
#define KVT_SIM_SPACE_CLUSTER_H

#include <criterion/criterion.h>
#include <kv_sim.h>

#include "support/rng.h"
#include "system/base/base.h"

#define SPACE_NODES_MAX 5u
#define SPACE_MACHINES  (SPACE_NODES_MAX + 2u) /* the nodes, the client, and a newcomer */
#define SPACE_S         KVI_SECOND_NS

typedef struct space_cluster {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    uint64_t begun_ns;
    uint64_t value[512];
    kv_policy policy;
    unsigned nodes;         /* the client is the machine with this number */
    unsigned zones;         /* the machines take turns in them; 0: none */
    kv *db[SPACE_MACHINES]; /* NULL: down */
} space_cluster;

#define SPACE_REQUIRE(w, holds, format, ...) \
    cr_assert(holds, "SEED=%llu: " format, (unsigned long long)(w)->seed, __VA_ARGS__)

/** Forms a cluster whose default keyspace has this policy, and opens the client. */
void space_begin(space_cluster *w, uint64_t seed, unsigned nodes, const kv_policy *policy);
/** Does the same with up to three zones. */
void space_begin_zoned(space_cluster *w, uint64_t seed, unsigned nodes, unsigned zones,
                       const kv_policy *policy);
void space_end(space_cluster *w);

void space_open(space_cluster *w, unsigned machine);
void space_close(space_cluster *w, unsigned machine);
kv_statistics space_stats(const space_cluster *w, unsigned machine);

static inline unsigned space_draw(space_cluster *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

/** Returns bytes that cannot be compressed; len is at most 4096. */
kv_slice space_value(space_cluster *w, size_t len);

#endif
