/*
 * The voters of a register: the primaries of its key, without fallback replicas.
 *
 * 1. While a ring change (a plan) moves partitions, the old and the new primaries are two groups,
 *    and a decision needs a majority of each. So whatever was decided before, during or after a
 *    plan, any later majority has a voter that knows of it (rebalance/incoming.h).
 * 2. If too few voters are left for a majority because the others were declared lost, the remaining
 *    ones are the quorum. A version that only lost voters had accepted is lost.
 * 3. Voters that were restored from a backup may have forgotten their votes. Their answers count
 *    only if all voters have answered, because then some voter that answered knows what was
 *    decided.
 *
 * The functions only read the ring.
 */
#ifndef KVI_STRONG_ELECTORATE_H
#define KVI_STRONG_ELECTORATE_H

#include "cluster/paxos/proposer.h"
#include "cluster/port/cluster.h"

typedef struct kvi_electorate {
    uint64_t epoch; /* epoch of the ring document; 0: none */
    uint64_t nodes[KVI_RING_HOLDERS_MAX];
    unsigned count;
    /* The groups that each need a quorum, in which bit i stands for nodes[i]. */
    kvi_paxos_group groups[KVI_PAXOS_GROUPS];
    unsigned living[KVI_PAXOS_GROUPS]; /* size of each group, without voters declared lost */
} kvi_electorate;

/** Finds the voters of a token. KV_ENOENT: the ring document known here lacks the keyspace.
 *  Requires a ring. */
int kvi_electorate_find(const kvi_cluster *cluster, uint32_t space, uint64_t token,
                        kvi_electorate *out) KVI_NODISCARD;

/** Raises the quorum of each group of voters from a majority to all voters, except those declared
 *  lost. */
void kvi_electorate_need_all(kvi_electorate *e);

bool kvi_electorate_equal(const kvi_electorate *a, const kvi_electorate *b);

/** Returns true if a and b have a group of voters in common, so that a quorum of one overlaps each
 *  quorum of the other. */
bool kvi_electorate_overlap(const kvi_electorate *a, const kvi_electorate *b);

static inline bool kvi_electorate_is_quorum(const kvi_electorate *e, uint32_t voters)
{
    return kvi_paxos_is_quorum(e->groups, voters);
}

/** Returns the voters that could complete a quorum: for each group of voters in which the bit set
 *  `voters` is not a quorum yet, the members that are not in that set. */
uint32_t kvi_electorate_wanted(const kvi_electorate *e, uint32_t voters);

static inline uint32_t kvi_electorate_all(const kvi_electorate *e)
{
    return (UINT32_C(1) << e->count) - 1;
}

#endif
