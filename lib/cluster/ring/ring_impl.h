/*
 * How the files of this folder build a document: kvi_ring_make() allocates it with everything but
 * the owners, then the owners are set, then kvi_ring_index() builds the index. Only
 * lib/cluster/ring includes this header.
 */
#ifndef KVI_RING_RING_IMPL_H
#define KVI_RING_RING_IMPL_H

#include "cluster/ring/ring.h"

#define KVI_RING_NO_OWNER UINT16_MAX /* owner of a partition that has none yet */
#define KVI_RING_MODE_MAX 15u        /* maximum of a policy's mode and conflict */

/* The tables of a new document; borrowed. */
typedef struct kvi_ring_tables {
    const kvi_ring_member *members;
    uint32_t member_count;
    const kvi_ring_space *spaces;
    uint32_t space_count;
} kvi_ring_tables;

/** Makes a document with this head and copies of the tables, without owners (all KVI_RING_NO_OWNER)
 *  and without an index. */
int kvi_ring_make(const kvi_mem *mem, const kvi_ring_head *head, const kvi_ring_tables *tables,
                  kvi_ring **out) KVI_NODISCARD;

/* Building blocks of the changes (change.c). Of these, only kvi_ring_continue_plan() attaches a
 * target to the new document. */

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

/** These two make a document in which every partition keeps its owner. kvi_ring_derive() gives it
 *  this head and these tables, kvi_ring_copy() only another epoch. */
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

/** Refuses a change that moves data while a plan is in progress: KV_EBUSY. */
int kvi_ring_check_idle(const kvi_ring *ring) KVI_NODISCARD;

/** Returns why target cannot be the target of ring; NULL: it can. */
const char *kvi_ring_target_fault(const kvi_ring *ring, const kvi_ring *target);

/** Returns the number of members that may vote: they have weight, and were neither declared lost
 *  nor given up while absent (`missed`). Each document has at least one. */
uint32_t kvi_ring_eligible_voters(const kvi_ring *ring);

uint32_t kvi_ring_format(const kvi_ring *ring);

/** These functions return the lengths of parts of the encoded document (encode.c): the part before
 *  the members, one member, all keyspaces, and the part before the target. */
size_t kvi_ring_head_len(const kvi_ring *ring);
size_t kvi_ring_member_len(const kvi_ring_member *member, uint32_t format);
size_t kvi_ring_spaces_len(const kvi_ring *ring);
size_t kvi_ring_target_offset(const kvi_ring *ring);

/** Builds the index from the owners, all of which must be set. */
int kvi_ring_index(kvi_ring *ring) KVI_NODISCARD;

/** Chooses the voters of a new document, starting from those that it has (elect.c). */
void kvi_ring_elect(kvi_ring *ring);

/** Returns the index of node_id among the members, or the one at which it would be inserted; *found
 *  says which. */
uint32_t kvi_ring_find(const kvi_ring *ring, uint64_t node_id, bool *found);
/** Works like kvi_ring_find(), but returns KV_ENOENT if the node is no member. */
int kvi_ring_require_member(const kvi_ring *ring, uint64_t node_id, uint32_t *at) KVI_NODISCARD;

/** These return the text of what is wrong with a member or a policy, or NULL if it is valid. */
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

/** Moves partitions from `member` to the least loaded ones, until it has no more than its share. */
int kvi_ring_assign_shed(kvi_ring *ring, uint32_t member) KVI_NODISCARD;

/** Gives the partitions that `leaver` has left unowned to the least loaded members. */
int kvi_ring_assign_unowned(kvi_ring *ring, uint64_t leaver) KVI_NODISCARD;

/** The order in which a change visits the partitions. */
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
 *  one that has left. */
int kvi_ring_balance_replicas(kvi_ring *ring, unsigned spread, const uint16_t *before,
                              kvi_ring_order order) KVI_NODISCARD;

#endif
