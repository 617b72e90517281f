/*
 * Tombstone collection: removes deleted and expired keys for good when no node can bring them back.
 * By the same rule it prunes from version vectors the actors whose writes were all replaced
 * (kvi_object_prune_actors()).
 *
 * A deleted key stays stored as an object without a value, because a replica, a hint or a message
 * may still have the old value and must learn that it was replaced. The object may be removed when
 * none of them has that value. The owner of a partition (its first primary) leads the collection:
 *
 *   gc_scan.h finds a batch of keys, and a digest of this node's object for each
 *   -> COLLECT to every member that may hold them (holders.h): a new generation begins; what do
 *      you have of these keys?
 *   -> each member raises its floor (replica/stored/generations.h), checks each key under its
 *      lock, makes the generation durable, and with it everything that it has checked, and answers
 *   -> for each key of which every member has nothing, or exactly this object, old enough by the
 *      member's own clock: COLLECT with `remove`, to the members that have it
 *
 * In a ring of up to 64 members, every member may hold any key. Once the ring was split, only ten
 * nodes may store the keys of a partition. Other members are asked only until they have reported
 * that they hold none of its keys (reports.h). Below, "member" means one that is asked.
 *
 * If the key has a value, the value stays, and only the version vector is pruned. The argument
 * below applies to pruning, too: no node has a version that the object replaced, or ever will.
 *
 * The rule is the same for owners, fallback replicas with a hint, and former owners: a member that
 * has any other object prevents the key from being collected. Why no old version of a key comes
 * back after its removal in generation g:
 *
 * 1. When a member reaches g, its store has none of the versions that the removed object had
 *    replaced. From then on it accepts only objects of g or later (the floor). An object read from
 *    a store at g or later has none of these versions either: it was merged from such objects, or
 *    written since. So no store and no message of g or later ever has them again. This holds by
 *    induction, because every member has reached g in this way.
 * 2. An old message, hint or request has an earlier generation, and is refused, however late it
 *    arrives. A write gets its generation from the replicas in its first phase. Its
 *    version has no value but its own, which no collection of that generation can have seen. It
 *    enters a later one only by the rules of coordinator/write/write_renew.c.
 * 3. A member that has learnt g from another message, without a check, answers KV_ECONFLICT. Then
 *    this generation collects nothing, and the next one is tried.
 * 4. If the leader crashes, some members may still have keys that others have removed. Anti-entropy
 *    finds them and spreads them again, and they are collected another time. A crash of another
 *    member changes nothing, because what it had answered was durable.
 * 5. A member that stays offline blocks the partitions that it may hold, until it is back or
 *    removed from the ring, even if another node has replaced it meanwhile (decisions/missed.c).
 *    The log names the member every KVI_GC_LOG_BLOCKED_NS. While a plan moves partitions, there is
 *    no collection. A member refuses if it learns of a newer ring before its check ends, because
 *    that ring may have further holders. So if all members were asked, a node that joins later
 *    receives no object of an earlier generation. A node that was not asked may still send one. The
 *    receiver refuses that object, because it either may not store the key (replica/placement.h),
 *    or was told the current generation (handover.h).
 * 6. Versions that clients have seen may come back with their contexts, however late. No dot that a
 *    context covers is issued again (replica/dots.h, 5).
 * 7. An answer that one member gave before a removal, and one that another member gave after it,
 *    must not be combined. The coordinator detects that by their generations
 *    (coordinator/read/read.h, scan.h).
 * 8. With last-write-wins, a new write must be stamped above a tombstone that a crash has left.
 *    The tombstone is KVI_GC_GRACE_MS older than the time of the members. Each member writes that
 *    time with the generation. Until other clocks have confirmed its own, it stamps above that
 *    bound (node/stamp_bound.h).
 * 9. A member whose directory was replaced by an older copy has forgotten that it had agreed. But
 *    its answer gave the leader its watermark, and each member persists the watermarks that it
 *    knows before it removes a key. Other members learn them within seconds. The outdated member
 *    stops before it takes a generation from any of them, so its old objects are refused
 *    (identity/watermarks.h).
 * 10. A member that is removed from the ring may have begun generations that no other node has
 *    heard of. So a copy of its directory does not trust its stored generations. It deletes each
 *    partition in which a generation has begun after the copy's ring epoch
 *    (identity/copied_audit.h, 5).
 *
 * If collections are blocked, the sweep still frees the space of expired values (sweep.h).
 *
 * The work is bounded: a leader has one batch at a time, and a member checks KVI_GC_CHECKS_MAX of
 * them. A new generation costs each write in flight in its partitions at least two more round
 * trips. A strong write has to restart, which takes longer than a batch. So the leader pauses after
 * a batch that has interrupted a strong write.
 *
 * gc.c is the leader's side, gc_member.c that of every member. Runs on the node's owner thread, and
 * is used by replication alone.
 */
#ifndef KVI_TOMBSTONES_GC_H
#define KVI_TOMBSTONES_GC_H

#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"
#include "cluster/tombstones/gc_scan.h"
#include "cluster/tombstones/handover.h"
#include "cluster/tombstones/reports.h"
#include "cluster/tombstones/sweep.h"
#include "system/base/retry.h"

#define KVI_GC_CHECKS_MAX          8u /* batches that a member checks at a time */
/* In a ring whose partitions were split, the most members that are asked about a batch. If more may
 * hold its keys, the leader waits until some report that they hold none (reports.h). */
#define KVI_GC_ASKED_MAX           64u
/** The pause after a scan that has found no garbage. */
#define KVI_GC_PAUSE_NS            (30 * KVI_SECOND_NS)
#define KVI_GC_RETRY_NS            (5 * KVI_SECOND_NS) /* pause after a batch has failed */
/* If nothing of a batch could be removed, the pause is this multiple of the batch's duration. */
#define KVI_GC_FUTILE_PAUSE_FACTOR 8u
/* The pause after a batch that has interrupted a strong write, in round trips. */
#define KVI_GC_YIELD_TRIPS         12u
#define KVI_GC_SENDS               6u                /* most times that a request is sent */
#define KVI_GC_RESEND_NS           (200 * KVI_MS_NS) /* first pause before a resend; it doubles */
/* Most attempts at one batch, each with a higher generation. */
#define KVI_GC_TRIES               4u
#define KVI_GC_LOG_BLOCKED_NS      KVI_HOUR_NS /* a blocking member is logged this often */

enum kvi_gc_state {
    KVI_GC_PAUSED,
    KVI_GC_GATHERING, /* the leader scans for a batch of keys */
    KVI_GC_ASKING,    /* the leader asks the members what they have of these keys */
    KVI_GC_REMOVING
};

typedef struct kvi_gc_member {
    uint64_t node;
    bool answered;
    bool has_some;
} kvi_gc_member;

typedef struct kvi_gc {
    kvi_replica *replica;
    kvi_gc_scan garbage;
    kvi_sweep sweep;
    kvi_reports reports;
    kvi_handover handover;
    bool off;
    enum kvi_gc_state state;
    uint64_t resume_ns;   /* when PAUSED ends */
    uint64_t asked_ns;    /* when the batch was sent first */
    uint64_t complain_ns; /* when the member that blocks collection may be logged again */
    uint64_t blocked_by;  /* the member that the last batch, or the next one, waits for; 0: none */
    uint64_t removed;     /* keys removed by the collections that this node has led */
    uint64_t pruned;      /* version vectors pruned by the collections that this node has led */

    uint64_t id, epoch, generation, least; /* a batch needs a generation above `least` */
    unsigned tries;
    kvi_retry resend;
    kvi_gc_member *members;
    uint32_t member_count, waiting; /* `waiting` members have not answered */
    bool agreed[KVI_GC_BATCH_KEYS];
    kvi_buf items; /* the keys that all members have agreed to, as kvi_wire_digest */
    uint32_t item_count, prune_count;

    /* gc_member.c */

    kvi_list checks; /* the batches of keys that this node is checking for their leaders */
    uint32_t check_count;
    kvi_map answers; /* node -> the last answer sent to it, in case it repeats the request */
} kvi_gc;

/** Statistics of the tombstone collections that this node leads. */
typedef struct kvi_gc_stats {
    uint64_t waiting;    /* deleted and expired keys that are still stored; an estimate */
    uint64_t removed;    /* keys removed since kvi_gc_init() */
    uint64_t pruned;     /* keys with a value whose version vector was pruned since kvi_gc_init() */
    uint64_t blocked_by; /* the member that the collection waits for; 0: none */
} kvi_gc_stats;

static inline kvi_gc_stats kvi_gc_statistics(const kvi_gc *c)
{
    uint64_t waiting = kvi_max_u64(c->garbage.scanner.tombstones, kvi_sweep_waiting(&c->sweep));
    uint64_t member = c->blocked_by ? c->blocked_by : c->sweep.held ? c->sweep.away : 0;

    return (kvi_gc_stats){.waiting = waiting,
                          .removed = c->removed,
                          .pruned = c->pruned,
                          .blocked_by = waiting > 0 ? member : 0};
}

/** Initializes c. With `off`, this node leads no collection, but takes part in those of others. */
void kvi_gc_init(kvi_gc *c, kvi_replica *r, bool off);
/** Frees the memory of c. Nothing may be in progress, except that answers of other nodes may be
 *  outstanding. */
void kvi_gc_deinit(kvi_gc *c);

/** The timer that drives the collections which this node leads. Its module is the kvi_gc. */
extern const kvi_timer kvi_gc_timer;

/** Handles a COLLECT_ANSWER; from may be this node. */
void kvi_gc_answered(kvi_gc *c, uint64_t from, const kvi_wire_collect_answer *m);

/* gc_member.c */

/** Handles a COLLECT; from may be this node. */
void kvi_gc_asked(kvi_gc *c, uint64_t from, const kvi_wire_collect *m);
/** Forgets the answers that were sent. No check may be in progress. */
void kvi_gc_forget_answers(kvi_gc *c);

#endif
