/*
 * Which members may hold keys of a partition, and so have to confirm its deletions (gc.h).
 *
 * In a ring whose preference lists are not bounded (ring/preference.h), that is every member. In
 * other rings a node stores new objects only for the partitions whose lists name it
 * (replica/placement.h). But it may still have objects from earlier rings or from a copied
 * directory. So it reports when no such object is left (reports.h). This file keeps the knowledge
 * from these reports. An *unknown* member may hold any key. A *known* one holds keys only of the
 * partitions that list it, and of its *former* partitions: those of which a plan may have left keys
 * on it.
 *
 * 1. A report stays true while the member is offline and when it restarts, because it was durable.
 *    So an offline member blocks only the partitions that it may hold.
 * 2. The knowledge belongs to one ring document. It is carried over to the next one: a plan adds a
 *    former partition to each node that it takes into a list or out of one, and a new member is
 *    unknown. A node that skips a document may have missed a plan. It forgets everything, and
 *    learns it again from others.
 * 3. Two nodes with the same document merge their knowledge. Both are right, so for each member the
 *    shorter list of former partitions wins. Forgetting is always safe.
 * 4. A member may have begun a generation that no other node has, and may have sent a value with it
 *    or left it in a backup. A leader that does not ask the member would not notice that. So each
 *    report includes the member's highest generation, and leaders begin generations above all of
 *    these.
 *
 * tests/models/collection.py checks these rules in all schedules. With --show it prints, for each
 * rule, a schedule that fails without it.
 *
 * Pure, except that it allocates memory. Runs on the node's owner thread.
 */
#ifndef KVI_TOMBSTONES_HOLDERS_H
#define KVI_TOMBSTONES_HOLDERS_H

#include "cluster/port/cluster.h"
#include "cluster/wire/message.h"

/* Most partitions in a member's `former`. Beyond that, the member is assumed to hold any key. */
#define KVI_HOLDERS_FORMER_MAX 2048u

typedef struct kvi_holders_member {
    uint64_t node;
    bool known;
    /* If `known`: the partitions of which a plan may have left keys on the member, as u16
     * little-endian. */
    kvi_buf former;
} kvi_holders_member;

typedef struct kvi_holders {
    const kvi_mem *mem;
    const kvi_cluster *cluster;

    /* The ring document that `members` refers to. Epoch 0: none, and `members` is empty. */
    uint64_t epoch;
    uint8_t uuid[KVI_WIRE_UUID_LEN];
    unsigned bits;
    bool planned; /* the document has a plan in progress */

    kvi_holders_member *members; /* in the order of the document */
    uint32_t count;
    uint64_t generation; /* the highest tombstone generation that any member has reported */
    uint64_t changes;    /* incremented whenever this struct changes */
} kvi_holders;

void kvi_holders_init(kvi_holders *h, const kvi_mem *mem, const kvi_cluster *cluster);
void kvi_holders_deinit(kvi_holders *h);

/** Updates h for the cluster's current ring document. Call it after each document, and before the
 *  functions below. Returns false if every member must be assumed to hold any key: the preference
 *  lists are not bounded, the ring does not serve, or there is no memory. */
bool kvi_holders_follow(kvi_holders *h);

/** Returns true if the member with this index may hold keys of a partition, although it is not in
 *  that partition's preference list. */
bool kvi_holders_may_hold(const kvi_holders *h, uint32_t member, uint32_t partition);

/** Returns true if the member with this index must be assumed to hold keys of all partitions. */
static inline bool kvi_holders_is_unknown(const kvi_holders *h, uint32_t member)
{
    return member >= h->count || !h->members[member].known;
}

/** Returns true if a node is known to hold only keys whose preference lists include it. */
bool kvi_holders_has_reported(const kvi_holders *h, uint64_t node);

/** Records that this node holds only keys whose preference lists include it.
 *  `generation` is its highest tombstone generation. No plan may be in progress. */
void kvi_holders_report(kvi_holders *h, uint64_t generation);

/** Encodes h in *out, whose slices point into `bytes`. Omits members whose `former` lists would
 *  exceed a total of former_max entries. With only_away, also omits reachable members with a
 *  non-empty `former`, because they will soon report again. KV_ENOMEM. */
int kvi_holders_describe(const kvi_holders *h, uint32_t former_max, bool only_away, kvi_buf *bytes,
                         kvi_wire_holders *out) KVI_NODISCARD;

/** Merges in what another node knows about the members. Returns false, and changes nothing, if
 *  `theirs` is for another ring document. */
bool kvi_holders_merge(kvi_holders *h, const kvi_wire_holders *theirs);

#endif
