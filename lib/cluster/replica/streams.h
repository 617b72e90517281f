/*
 * Streams: how a replica tells the nodes with watches which keys may have changed. Each such node,
 * an *origin* (coordinator/watch/watch_sources.h), has one stream here for all its watches. A
 * stream has *ranges*, each a key or a prefix, and a queue of *notices*. It exists only in memory.
 *
 * 1. A notice names a key, never a value: only a get knows what the replicas have agreed on. It is
 *    made when the change is readable. A vote that changes only a register's ballots makes no
 *    notice.
 * 2. Notices are numbered, and stay in the queue until the origin acknowledges their number. A key
 *    is in the queue once for each range. If the key changes after its notice was sent, the notice
 *    gets a new number.
 * 3. The keys of a queue take at most KVI_STREAM_KEYS_BYTES. Beyond that, a change queues a notice
 *    for its whole range, which needs no memory. So no change is lost while the stream exists, and
 *    no writer waits.
 * 4. Each WATCH is answered at once. If that answer has no notices, a second answer follows at the
 *    next change. So each WATCH gets at most one answer with notices.
 * 5. Requests to add or drop ranges (*edits*) come in numbered batches, and each batch is applied
 *    once. Its edits are applied in order, until one does not fit into the memory of all streams.
 * 6. A stream ends if its origin sends no WATCH for KVI_STREAM_LEASE_NS. Stream names are never
 *    reused, so the origin can tell that its stream has expired or that this node has restarted.
 * 7. The update listener is registered only while a stream exists, so other writes pay nothing.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_STREAMS_H
#define KVI_REPLICA_STREAMS_H

#include "cluster/port/timer.h"
#include "cluster/replica/update.h"
#include "system/base/map.h"
#include "watch/index.h"
#include "watch/pool.h"

#define KVI_STREAM_KEYS_BYTES      ((size_t)64 << 10)
/* A list in a message ends with the first item that exceeds this size. */
#define KVI_STREAM_MESSAGE_BYTES   ((size_t)8 << 10)
#define KVI_STREAM_LEASE_NS        (10 * KVI_SECOND_NS)
#define KVI_STREAMS_BUDGET_DIVISOR 8u /* all streams together get the budget divided by this */

typedef struct kvi_streams {
    kvi_updates *updates;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_watch_pool pool; /* the memory of all streams; set its limit only while no stream exists */
    kvi_watch_index index; /* the watched key ranges of all streams */
    kvi_map by_origin;
    kvi_list leased; /* the streams of other nodes, the least recently polled first */
    /* The streams whose last answer was empty, and that now have a change to report. */
    kvi_list due;
    uint64_t made; /* number of streams created in this session */
    /** Delivers an answer to a watch of this same node. May be called inside an update. The
     *  callback must not call the replica. Set while this node has watches. */
    void (*answer_self)(void *user, const kvi_wire_watch_answer *answer);
    void *user;
} kvi_streams;

/** Ends the streams whose origins have sent no request for KVI_STREAM_LEASE_NS. */
extern const kvi_timer kvi_streams_timer;

/** Initializes the streams without allocating. The arguments are borrowed. */
void kvi_streams_init(kvi_streams *all, const kvi_mem *mem, kvi_effects *effects,
                      kvi_cluster *cluster, kvi_updates *updates);
void kvi_streams_deinit(kvi_streams *all);

/** Handles a WATCH message from the node `origin`, which may be this node. Must not be called from
 *  inside an update of the replica. */
void kvi_streams_receive(kvi_streams *all, uint64_t origin, uint64_t session_id,
                         const kvi_wire_watch *m);

#endif
