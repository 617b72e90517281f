/*
 * Ballot floors: they let a replica promise a ballot without waiting for its disk (vote.h). So a
 * write to a strong keyspace waits for only one sync, even with two round trips.
 *
 * A floor is the least ballot that a replica votes on. Floors and bounds are counted from the first
 * ballot of a generation (register.h). They apply to all registers of a node.
 *
 *   bound    a durable number. Promises below it are answered before they are durable
 *   own      the floor of this session: at first the bound of the session before
 *   highest  the highest floor that this node has heard of, its own included
 *
 * 1. A replica refuses every ballot below its own floor. So it honours each promise of an earlier
 *    session, even one that was only in memory (promises.h) or in a part of the log that was lost
 *    in a crash.
 * 2. Requests and answers carry the highest floor. Voters that choose a ballot themselves start
 *    above the highest floor. So they choose the same ballot for a register, and every voter can
 *    accept that ballot. Only speed depends on this.
 * 3. The bound is KVI_BALLOT_FLOOR_STEP above the highest floor. Once the ballots of a register
 *    reach the bound, its promises are synced, until a generation begins or a node restarts. Once
 *    the floors have reached KVI_WIRE_FLOOR_MAX, the promises of all registers are synced. That
 *    takes half a million restarts.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_BALLOT_FLOOR_H
#define KVI_REPLICA_BALLOT_FLOOR_H

#include "cluster/port/cluster.h"
#include "cluster/replica/stored/register.h"
#include "cluster/wire/wire_format.h"

#define KVI_BALLOT_FLOOR_STEP 256u

static_assert(KVI_WIRE_FLOOR_MAX <= UINT32_C(1) << (KVI_REGISTER_GENERATION_BITS - 1),
              "half of the ballots of a generation are above every floor");

static inline void kvi_ballot_floor_learn(kvi_cluster *c, uint32_t floor)
{
    if (floor > c->ballots.highest)
        c->ballots.highest = floor;
}

/** Raises this session's ballot floor, the least ballot that it votes on, to at least `floor`, but
 *  not above KVI_WIRE_FLOOR_MAX. */
static inline void kvi_ballot_floor_raise(kvi_cluster *c, uint32_t floor)
{
    c->ballots.own = (uint32_t)kvi_max_u64(c->ballots.own, kvi_min_u64(floor, KVI_WIRE_FLOOR_MAX));
    kvi_ballot_floor_learn(c, c->ballots.own);
}

/** Returns the counter of the least ballot that this replica may vote on. */
static inline uint64_t kvi_ballot_floor_own(const kvi_cluster *c, uint64_t generation)
{
    return kvi_register_first_of(generation) + c->ballots.own;
}

/** Returns the counter of the lowest Paxos ballot that no replica refuses as too low, as far as
 *  this node knows. */
static inline uint64_t kvi_ballot_floor_highest(const kvi_cluster *c, uint64_t generation)
{
    return kvi_register_first_of(generation) + c->ballots.highest;
}

/** Returns true if this node would refuse all Paxos ballots up to this counter after a restart. A
 *  promise of such a ballot then need not be synced. The tombstone generation `generation` must be
 *  durable on this node. */
static inline bool kvi_ballot_floor_covers(const kvi_cluster *c, uint64_t generation,
                                           uint64_t counter)
{
    return counter < kvi_register_first_of(generation) + c->ballots.bound;
}

/** Asks the node to persist a new ballot bound. Paxos promises for ballots below that bound need no
 *  sync. Does nothing if the bound is already KVI_BALLOT_FLOOR_STEP above the highest known ballot
 *  floor. */
static inline void kvi_ballot_floor_extend(kvi_cluster *c)
{
    uint32_t bound =
        (uint32_t)kvi_min_u64(c->ballots.highest + KVI_BALLOT_FLOOR_STEP, KVI_WIRE_FLOOR_MAX);

    if (c->logged && c->raise_ballot_bound && bound > c->ballots.bound)
        c->raise_ballot_bound(c->user, bound);
}

/** Raises this session's ballot floor, the least ballot that it votes on, above every promise that
 *  another node holds only in memory. The caller must have learned that node's highest floor after
 *  the promises were made; each promise is less than KVI_BALLOT_FLOOR_STEP above that floor. */
static inline void kvi_ballot_floor_inherit(kvi_cluster *c)
{
    kvi_ballot_floor_raise(c, c->ballots.highest + KVI_BALLOT_FLOOR_STEP);
    kvi_ballot_floor_extend(c);
}

/** Returns true if this node will have at least this ballot floor after a restart. Also returns
 *  true if the node never stores a ballot bound, because the votes of such a node are not trusted
 *  anyway after a restart. */
static inline bool kvi_ballot_floor_is_durable(const kvi_cluster *c, uint32_t floor)
{
    return !c->logged || !c->raise_ballot_bound || c->ballots.bound >= floor;
}

#endif
