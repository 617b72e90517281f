/*
 * The range deletes of the swarm: puts and submitted range deletes on the keys of one hash tag, in
 * the default keyspace and in the strong one. Some of the deletes are canceled.
 *
 * A request is *refused* if its error says that nothing was written. After the faults have ended:
 *
 * 1. A key has a value if a put was acknowledged that began after the end of each range delete of
 *    the key that was not refused. So a range delete keeps to its bounds, and one that is uncertain
 *    deletes no later version. With last-write-wins, the key must be outside all such ranges.
 * 2. A key has no value if each of its puts that was not refused was acknowledged before the start
 *    of a successful range delete that must have read it. In the default keyspace, that needs their
 *    primaries to overlap (oracle.h): the puts ask for a majority, but the keyspace's r may be 1.
 */
#ifndef KVT_SIM_SWARM_RANGES_H
#define KVT_SIM_SWARM_RANGES_H

#include "sim/cluster/swarm/oracle.h"

#define SWARM_RANGE_OPS 160u

/** A put of the key `from`, or a delete of the keys from <= key < to. */
typedef struct swarm_range_op {
    struct swarm_ranges *all;
    bool strong, deletes;
    unsigned from, to;
    uint32_t begin, end; /* in events of these requests; end 0: in progress */
    int err;
    swarm_op quorums; /* has only the fields that oracle_overlaps() needs */
    bool deleted;     /* a successful range delete must have read this put */
    kv *const *space; /* the handle at its machine, which is NULL while that is down */
    uint64_t ticket;
} swarm_range_op;

typedef struct swarm_ranges {
    swarm_oracle *oracle;
    kvt_rng rng;
    swarm_range_op ops[SWARM_RANGE_OPS];
    unsigned count, running;
    uint32_t now;
} swarm_ranges;

static inline bool swarm_plan_deletes_ranges(const swarm_plan *p)
{
    return p->seed % 5 < 2;
}

void swarm_ranges_init(swarm_ranges *x, swarm_oracle *oracle, uint64_t seed);

/** May send a request. Called for each step of the other clients. */
void swarm_ranges_step(swarm_ranges *x);

/** Reports violations to the oracle, after all faults have ended. */
void swarm_ranges_judge(swarm_ranges *x);

#endif
