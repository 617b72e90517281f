/*
 * How the files of this folder build a document: kvi_ring_make() allocates it with everything but
 * the owners, then the owners are set, then kvi_ring_index() builds the index. Only
 * lib/cluster/ring includes this header.
 */
#ifndef KVI_RING_RING_IMPL_H
#define KVI_RING_RING_IMPL_H

#include "cluster/ring/ring.h"

#define KVI_RING_NO_OWNER UINT16_MAX /* owner of a partition that has none yet */
#define KVI_RING_MODE_MAX 15u        /* maximum of a policy's fields `mode` and `conflict` */

/* The tables of a new document; borrowed. */
typedef struct kvi_ring_tables {
    const kvi_ring_member *members;
    uint32_t member_count;
    const kvi_ring_space *spaces;
    uint32_t space_count;
} kvi_ring_tables;

/** Makes a ring document with this head and with copies of `tables`. It has no owners (all
 *  KVI_RING_NO_OWNER) and no index. */
int kvi_ring_make(const kvi_mem *mem, const kvi_ring_head *head, const kvi_ring_tables *tables,
                  kvi_ring **out) KVI_NODISCARD;

/* Helpers for making a changed ring document (change.c). Only kvi_ring_continue_plan() gives the
 * new document a target, the ring that a plan leads to. */

static inline kvi_ring_tables kvi_ring_tables_of(const kvi_ring *ring)
{
    return (kvi_ring_tables){ring->members, ring->member_count, ring->spaces, ring->space_count};
}

static inline kvi_ring_head kvi_ring_next_head(const kvi_ring *ring)
{
    kvi_ring_head head = ring->head;

    head.epoch++;
    return head;
}

/** Both functions make a new ring document in which every partition keeps its owner.
 *  kvi_ring_derive() gives it `head` and `tables`. kvi_ring_copy() changes only the epoch. */
int kvi_ring_derive(const kvi_ring *ring, const kvi_ring_head *head, const kvi_ring_tables *tables,
                    kvi_ring **out) KVI_NODISCARD;
int kvi_ring_copy(const kvi_ring *ring, uint64_t epoch, kvi_ring **out) KVI_NODISCARD;

/** Makes a copy, and calls `alter` for each of its members. */
int kvi_ring_copy_with(const kvi_ring *ring, uint64_t epoch,
                       void (*alter)(kvi_ring_member *member, const void *user), const void *user,
                       kvi_ring **out) KVI_NODISCARD;

/** Carries the plan of `ring` over to `made`, the result of a change during that plan. `made` gets
 *  `target` as its target, or a copy of the old target if `target` is NULL. `err` is the result of
 *  making `target`, and is returned if it is an error. Takes over made and target, also on
 *  failure. */
int kvi_ring_continue_plan(const kvi_ring *ring, int err, kvi_ring *made, kvi_ring *target,
                           kvi_ring **out) KVI_NODISCARD;

/** Returns KV_EBUSY if a plan is in progress. Called before a ring change that moves data. */
int kvi_ring_check_idle(const kvi_ring *ring) KVI_NODISCARD;

/** Returns why no plan can lead from `ring` to `target`, or NULL if one can. */
const char *kvi_ring_target_fault(const kvi_ring *ring, const kvi_ring *target);

/** Returns the number of members that may vote: they have weight, and were neither declared lost
 *  nor given up while absent (`missed`). Each ring document has at least one such member. */
uint32_t kvi_ring_eligible_voters(const kvi_ring *ring);

uint32_t kvi_ring_format(const kvi_ring *ring);

/** These functions return the lengths of parts of the encoded document (encode.c): the part before
 *  the members, one member, all keyspaces, and the part before the target. */
size_t kvi_ring_head_len(const kvi_ring *ring);
size_t kvi_ring_member_len(const kvi_ring_member *member, uint32_t format);
size_t kvi_ring_spaces_len(const kvi_ring *ring);
size_t kvi_ring_target_offset(const kvi_ring *ring);

/** Builds the ring's lookup index from the partitions' owners. Every partition must have an
 *  owner. */
int kvi_ring_index(kvi_ring *ring) KVI_NODISCARD;

/** Chooses the voters of a new ring document, starting from its existing voters (elect.c). */
void kvi_ring_elect(kvi_ring *ring);

/** Returns the index of node_id among the members, or the one at which it would be inserted; *found
 *  says which. */
uint32_t kvi_ring_find(const kvi_ring *ring, uint64_t node_id, bool *found);
/** Works like kvi_ring_find(), but returns KV_ENOENT if the node is no member. */
int kvi_ring_require_member(const kvi_ring *ring, uint64_t node_id, uint32_t *at) KVI_NODISCARD;

/** These two return a description of what is wrong with a member or a policy, or NULL if nothing
 *  is. */
const char *kvi_ring_member_fault(const kvi_ring_member *member);
const char *kvi_ring_policy_fault(const kvi_ring_policy *policy);
int kvi_ring_check_policy(const kvi_ring_policy *policy) KVI_NODISCARD;

/** Returns the place of a partition: its position in the clockwise order. A split appends a copy of
 *  the table of owners, and puts one half of each partition in each copy. So both halves keep the
 *  preference list that the whole partition had. */
static inline uint32_t kvi_ring_place(const kvi_ring *ring, uint32_t partition)
{
    unsigned splits = ring->head.splits, created = ring->head.bits - splits;
    uint32_t place = partition >> splits;

    for (unsigned i = 0; i < splits; i++)
        place |= (partition >> (splits - 1 - i) & 1) << (created + i);
    return place;
}

static inline uint32_t kvi_ring_capacity(unsigned bits)
{
    uint32_t capacity = (UINT32_C(1) << bits) / KVI_RING_PARTITIONS_PER_MEMBER;

    return capacity > 0 ? capacity : 1;
}

/* --- the rule of ownership (assign.c, balance.c) ---------------------------------------------- */

/** Moves partitions from the most loaded members to `member`, until it has its share by weight. */
int kvi_ring_assign_gain(kvi_ring *ring, uint32_t member) KVI_NODISCARD;

/** Moves partitions from `member` to the least loaded members, until `member` has no more than its
 *  share. */
int kvi_ring_assign_shed(kvi_ring *ring, uint32_t member) KVI_NODISCARD;

/** Gives the partitions that are unowned because the member `leaver` has left to the least loaded
 *  members. */
int kvi_ring_assign_unowned(kvi_ring *ring, uint64_t leaver) KVI_NODISCARD;

/** The order in which a ring change visits the partitions. */
typedef struct kvi_ring_order {
    uint32_t start, stride; /* stride is odd, so that every partition is visited */
} kvi_ring_order;

static inline uint32_t kvi_ring_visit(kvi_ring_order order, uint32_t mask, uint32_t i)
{
    return (order.start + i * order.stride) & mask;
}

/** Returns a penalty for the partitions of `member` that are less than `spread` places from `at`.
 *  The nearer they are, the higher it is; 0: there are none. */
int kvi_ring_proximity(const kvi_ring *ring, unsigned spread, uint32_t at, uint16_t member);

/** Swaps the owners of moved partitions to even out the members' numbers of replicas, assuming
 *  `spread` replicas per key. `before` has the owners before the change, with KVI_RING_NO_OWNER for
 *  an owner that has left the ring. */
int kvi_ring_balance_replicas(kvi_ring *ring, unsigned spread, const uint16_t *before,
                              kvi_ring_order order) KVI_NODISCARD;

#endif
