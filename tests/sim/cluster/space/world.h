/*
 * A small cluster with a client, for the checks of disk space (expiry_test.c, full_disks_test.c).
 * Its keys are numbers. A failed check ends the test, and names the seed.
 */
#ifndef KVT_SIM_C9_WORLD_H
#define KVT_SIM_C9_WORLD_H

#include <criterion/criterion.h>
#include <kv_sim.h>

#include "support/rng.h"
#include "system/base/base.h"

#define C9_NODES_MAX 5u
#define C9_MACHINES  (C9_NODES_MAX + 2u) /* the nodes, the client, and a newcomer */
#define C9_S         KVI_SECOND_NS

typedef struct c9_world {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    uint64_t begun_ns;
    uint64_t value[512];
    kv_policy policy;
    unsigned nodes;      /* the client is the machine with this number */
    unsigned zones;      /* the machines take turns in them; 0: none */
    kv *db[C9_MACHINES]; /* NULL: down */
} c9_world;

#define C9_REQUIRE(w, holds, format, ...) \
    cr_assert(holds, "SEED=%llu: " format, (unsigned long long)(w)->seed, __VA_ARGS__)

/** Forms a cluster whose default keyspace has this policy, and opens the client. */
void c9_begin(c9_world *w, uint64_t seed, unsigned nodes, const kv_policy *policy);
/** Does the same with up to three zones. */
void c9_begin_zoned(c9_world *w, uint64_t seed, unsigned nodes, unsigned zones,
                    const kv_policy *policy);
void c9_end(c9_world *w);

void c9_open(c9_world *w, unsigned machine);
void c9_close(c9_world *w, unsigned machine);
kv_statistics c9_stats(const c9_world *w, unsigned machine);

static inline unsigned c9_draw(c9_world *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

/** Returns bytes that cannot be compressed; len is at most 4096. */
kv_slice c9_value(c9_world *w, size_t len);

#endif
