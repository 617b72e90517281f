/*
 * Cluster time: the wall-clock time by which a node issues timestamps, expires values and judges
 * how old objects are. It is the time of the node's own clock, unless the other nodes' clocks show
 * that this one is wrong (vclock/clock_select.h).
 *
 * 1. Nodes ask each other for the time with CLOCK messages (wire/node_format.h): soon after they
 *    meet, seldom after that, and at once when a clock was set. The round trip bounds the error.
 * 2. If the clocks do not agree on a time, cluster->wall_ms is the earliest time that is possible,
 *    and wall_ms + apart_ms the latest. So no timestamp lies in the future, and no value expires
 *    early.
 * 3. A node that has just started knows nothing of the other clocks. It asks each member that it
 *    hears from. The node's time is *checked* once one of these holds: the time agrees with more
 *    than half of the clocks; the time was adopted from a node with a checked time; all members
 *    have answered. From then on, a member that has not answered yet counts as agreeing. Until the
 *    time is checked:
 *    - Requests to strong keyspaces wait while a living member has not answered. Once one member
 *      has answered, each other one is awaited for at most KVI_CLUSTER_TIME_ROUND_TRIP_MAX_NS.
 *    - In other keyspaces, writes that depend on the time wait, and so do responses with a value
 *      that expires. They wait for at most KVI_CLUSTER_TIME_WAIT_NS after a member's first message.
 *    - Timestamps are above those of all removed tombstones (stamp_bound.h), however far behind the
 *      clock is.
 * 4. Members without data are not asked, because they may run on any machine. Once another node has
 *    answered, a member without data or a client gives its own clock no vote. A distant member
 *    (peers/neighbours.h) is asked in two cases only: on first contact while the time is unknown,
 *    and by a client that gets its member list from that member.
 * 5. A store without other nodes uses its own clock.
 * 6. The verdict on this node's clock (right, wrong or disputed) is logged once it has lasted for
 *    KVI_CLUSTER_TIME_LOG_NS.
 * 7. An expiry by the cluster time is certain if the time is checked and two clocks have agreed on
 *    it, or if no other member has a vote. Otherwise the time may be wrong by any amount. An expiry
 *    is then certain only if the value's time to live fits in the *steady* period. That period
 *    began when the time last jumped, or when a member with an unknown clock was last heard,
 *    whichever is later. If the value was written before the period, it has outlived its time to
 *    live. If it was written later, its expiry was computed from the clock that now judges it.
 * 8. Nodes exchange expiries as dates, so a node cannot keep an offset from the wall clock as a
 *    standalone store does. But if the machine has lost the date, the node's own clock continues
 *    from the store's time (lsm/store_time.h). The store's time is only a lower bound, so the
 *    node's clock advances to any later time that a member reports. Statistics and the log still
 *    judge the machine's clock.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_NODE_CLUSTER_TIME_H
#define KVI_NODE_CLUSTER_TIME_H

#include "cluster/node/node.h"
#include "cluster/peers/peers.h"
#include "cluster/port/timer.h"
#include "cluster/vclock/clock_select.h"

/* How often a node looks for peers whose time it should request. IDLE_CHECK_NS applies while the
 * cluster time is known and the verdict on the node's own clock is stable; otherwise CHECK_NS. */
#define KVI_CLUSTER_TIME_CHECK_NS          KVI_SECOND_NS
#define KVI_CLUSTER_TIME_IDLE_CHECK_NS     (5 * KVI_SECOND_NS)
/* Pause between two requests for the time to the same node. */
#define KVI_CLUSTER_TIME_REQUEST_NS        (20 * KVI_SECOND_NS)
#define KVI_CLUSTER_TIME_WAIT_NS           KVI_SECOND_NS
#define KVI_CLUSTER_TIME_LOG_NS            (3 * KVI_SECOND_NS)
/* Answers with a longer round trip are ignored. */
#define KVI_CLUSTER_TIME_ROUND_TRIP_MAX_NS (5 * KVI_SECOND_NS)
/* If this node's clock jumps by more than this, the node assumes that someone has set the clock. */
#define KVI_CLUSTER_TIME_JUMP_MS           INT64_C(500)
/* Clocks are assumed to drift by 1 ms in this many ms. The drift widens the error of an old
 * measurement. */
#define KVI_CLUSTER_TIME_DRIFT             2000

/** What this node knows of a member's clock, stored in that member's kvi_peer. */
typedef struct kvi_peer_clock {
    bool known;          /* the member has answered with its time */
    kvi_clock_vote vote; /* the time of the member's own clock, with its error bound */
    bool sure;           /* the member has also reported the agreed cluster time */
    /* The cluster time that the member has reported, minus this node's time since boot. */
    int64_t sure_ms;
    uint64_t at_ns; /* when the member answered */
    kvi_retry ask;
    bool waited;         /* requests have already been delayed once for this member's clock */
    uint64_t awaited_ns; /* when the wait for this member's answer began; 0: not awaited */
} kvi_peer_clock;

typedef struct kvi_cluster_time {
    kvi_peer_part part;
    kvi_clock_select wall;
    int64_t own_ms; /* this node's wall clock minus its time since boot */
    /* How long the machine has been suspended: kvi_os_boot_ns() minus kvi_os_mono_ns(). */
    int64_t suspended_ms;
    uint64_t lost_ms; /* how far the machine's clock is behind, if it has lost the date */
    bool answered;    /* at least one member has reported its time */
    bool checked;     /* other clocks have confirmed the time since the node started */
    /* When the time last jumped, or when this node last heard from a member whose clock it does not
     * know. */
    uint64_t steady_ns;
    int64_t judged_ms; /* cluster time minus time since boot, at the last comparison of clocks */
    uint64_t due_ns;
    enum kvi_clock_select_state logged; /* the state that was last logged */
    uint64_t changed_ns;                /* when wall.state last changed */
} kvi_cluster_time;

static inline kvi_peer_clock *kvi_cluster_time_of(const kvi_cluster_time *t, const kvi_peer *peer)
{
    return kvi_peer_part_of(peer, t->part);
}

/** Updates cluster->wall_ms and apart_ms, after cluster->now_ns was set. */
void kvi_cluster_time_update(kvi_node *n);

/** Returns whether other clocks have confirmed this node's time (kvi_cluster.time_trust). */
enum kvi_time_trust kvi_cluster_time_judge_trust(void *user);

/** Returns the longest time to live for which this node's clock can be trusted to judge expiry
 *  (kvi_cluster.sure_lifetime_ms). */
int64_t kvi_cluster_time_sure_lifetime_ms(void *user);

/** Handles a message from a member. Until other clocks have confirmed this node's time, a member's
 *  first message makes time-dependent requests wait briefly for that member's clock. */
void kvi_cluster_time_sign_of_life(kvi_node *n, kvi_peer *peer);
/** Asks a member for its time, now that its features are known. */
void kvi_cluster_time_request(kvi_node *n, kvi_peer *peer);
void kvi_cluster_time_receive(kvi_node *n, uint64_t from, const kvi_wire_clock *m);

/** The timer that asks the members for their time, and compares the clocks. Its `module` argument
 *  is the kvi_node. */
extern const kvi_timer kvi_cluster_time_timer;

/** Sets *ahead_ms and *behind_ms to how far this node's clock is ahead of the other members'
 *  clocks, and behind them. Both are 0 if the clock is right. Both can be above 0 if the clocks do
 *  not agree on a time. */
void kvi_cluster_time_clock_offset(const kvi_node *n, uint64_t *ahead_ms, uint64_t *behind_ms);

#endif
