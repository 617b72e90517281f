/*
 * How the watches of this node learn which keys may have changed. Watches of the same range share
 * a *topic*. A topic has a *subscription* at each *source*: a node that stores keys of its range.
 * All subscriptions at one source share one stream there (replica/streams.h). So the messages of an
 * idle node do not depend on the number of its watches.
 *
 *   watch_topics.c   the topics, and their sources by the ring document
 *   watch_sources.c  the messages to and from one source
 *
 * 1. The sources of a topic are all its primaries, both old and new ones during a ring change. For
 *    a prefix without a whole hash tag, all members with partitions are sources.
 * 2. A subscription *covers* its source if the stream has confirmed the subscription, and has
 *    answered within KVI_SOURCE_SILENT_NS. Any other subscription at a reachable source is a *gap*.
 *    That includes a source that has no memory for the range.
 * 3. To *doubt* a topic means that its watches read all its keys again. That happens after each new
 *    ring document, when a subscription begins to cover, when a source becomes unreachable, and
 *    when the wall clock goes back. While a topic has a gap, they poll (watch.h). A ring document
 *    causes no doubt if it only adds or drops a keyspace, or only lets the cluster begin to serve.
 * 4. So no change is missed. The result of a get can change only if one of the replicas that
 *    answered the previous get changes. That replica sends a notice, or is a gap, or causes a
 *    doubt.
 * 5. A source is polled with a WATCH once a second, and soon after each answer with new notices, to
 *    acknowledge them. *Edits*, which add or drop subscriptions, are sent one batch at a time. An
 *    unanswered WATCH is retransmitted.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_WATCH_SOURCES_H
#define KVI_COORDINATOR_WATCH_SOURCES_H

#include "cluster/coordinator/impl.h"
#include "watch/index.h"
#include "watch/rounds.h"

#define KVI_SOURCE_ASK_NS    KVI_SECOND_NS
/* If a replica has not answered for this time plus one round trip, the watches that subscribe at it
 * begin to poll. */
#define KVI_SOURCE_SILENT_NS (3 * KVI_SECOND_NS)
/* Minimum pause before a WATCH message that only acknowledges change notices. The replica batches
 * further notices meanwhile. */
#define KVI_SOURCE_PAUSE_NS  (5 * KVI_MS_NS)
/* A new topic (a watched key range) waits this long, plus a few round trips, for its subscriptions
 * to be confirmed. After that its watches begin anyway, and poll. */
#define KVI_TOPIC_SETTLE_NS  (250 * KVI_MS_NS)
#define KVI_TOPIC_JUMP_MS    500 /* least change of the wall clock that counts as a jump */

/** Why a watch reads: for reported changes, for changes that may have been missed, or after a
 *  failure. Each kind has its own limit of concurrent reads, so none waits behind another. */
enum kvi_watch_lane {
    KVI_WATCH_LANE_CHANGES,
    KVI_WATCH_LANE_DOUBTS,
    KVI_WATCH_LANE_RETRIES,
    KVI_WATCH_LANES
};

/** The state that all watches of a node share. It exists while the node has a watch. */
typedef struct kvi_watch_hub {
    kvi_jobs *jobs;
    kvi_list topics;
    kvi_watch_index index; /* finds the watched ranges that contain a key */
    kvi_map sources;       /* node id -> kvi_source: the stream of change notices from that node */
    /* Wall clock minus monotonic clock, measured when the wall clock last jumped. */
    int64_t clock_ms;
    /* The remaining fields belong to watch.c and watch_reads.c. */
    struct {
        kvi_list waiting;
        uint32_t taken; /* read permits in use, at most KVI_WATCH_TURNS */
    } lanes[KVI_WATCH_LANES];
    uint64_t paced_ns; /* earliest time at which any watch may begin its next poll or retry */
} kvi_watch_hub;

typedef struct kvi_topic {
    kvi_watch_range range;
    kvi_watch_hub *hub;
    kvi_list link; /* in hub->topics */
    kvi_list followers, subscriptions;
    /* A fingerprint of the ring document from which the replicas of this watched range were chosen.
     * It is 0 while some subscriptions are still to be created. */
    uint64_t document;
    uint32_t gaps;
    uint64_t settled_ns;
    uint8_t bytes[]; /* storage of range.key */
} kvi_topic;

/** A watch as a subscriber to the changes of its range. Each change marks the changed key in
 *  `rounds`, and wakes `job`. */
typedef struct kvi_follower {
    kvi_job *job;
    kvi_watch_rounds *rounds;
    kvi_topic *topic; /* NULL: the watch has not joined a topic, or has left it */
    kvi_list link;
    bool doubts; /* changes may have been missed; the topic sets this, the watch clears it */
} kvi_follower;

typedef struct kvi_subscription {
    kvi_topic *topic; /* NULL: unsubscribed, but the replica has not confirmed that yet */
    kvi_list of_topic;
    uint64_t node;
    /* Private to watch_sources.c: */
    struct kvi_source *source;
    kvi_list queued; /* link in a list of pending adds or drops, until the replica confirms */
    uint64_t id;
    uint8_t state;
    bool sent;  /* the request to add or drop this subscription is in flight */
    bool drops; /* the request that was sent is a drop, not an add */
} kvi_subscription;

/* --- watch_topics.c --------------------------------------------------------------------------- */

/** Adds f to the topic of a range, whose key is copied. f->job and f->rounds must be set. May fail
 *  with KV_ENOMEM. */
int kvi_topic_join(kvi_coordinator *c, kvi_follower *f, const kvi_watch_range *range) KVI_NODISCARD;
/** Removes f from its topic (the watches of one range). This may free the topic, and the hub that
 *  holds all topics. */
void kvi_topic_leave(kvi_follower *f);

/** If the ring document has changed, chooses the replicas from which the topic gets change notices.
 *  If memory runs out, the watches poll, and the next call tries again. KV_ENOENT: the keyspace is
 *  gone. */
int kvi_topic_follow_ring(kvi_topic *t) KVI_NODISCARD;

static inline bool kvi_topic_has_gap(const kvi_topic *t)
{
    return t->gaps > 0 || t->document == 0 || t->hub->jobs->cluster->awaits_states;
}

/* --- watch_sources.c -------------------------------------------------------------------------- */

/** Subscribes to the changes of the topic's key range at a node. KV_ENOMEM. */
int kvi_source_subscribe(kvi_topic *t, uint64_t node) KVI_NODISCARD;
/** Cancels a subscription. If it was the last one at its node, the stream from there is closed. */
void kvi_source_unsubscribe(kvi_subscription *sub);
/** Handles an answer to a WATCH from this node's own replica. `user` is the kvi_watch_hub. */
void kvi_source_answer_self(void *user, const kvi_wire_watch_answer *answer);

/** Makes the watches of a topic read all its keys again, because changes may have been missed. */
void kvi_topic_doubt(kvi_topic *t);
int64_t kvi_watch_hub_clock_ms(const kvi_cluster *c);
/** Wakes all watches if the wall clock has jumped, because that moves the expiry of values. */
void kvi_watch_hub_check_clock(kvi_watch_hub *hub);

#endif
