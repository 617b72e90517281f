/*
 * The trace of a request, called its story: a log line for each decision about it, on each node
 * that takes part, if the store was opened with KV_LOG_REQUESTS.
 *
 *     request id=0c1f… at=m1 role=writer key=k step="prepare at m2"
 *
 * 1. Without KV_LOG_REQUESTS, a trace line costs one test. The line's arguments are not evaluated,
 *    and nothing is called.
 * 2. A line changes nothing: it allocates no memory, and leaves the thread's error detail alone.
 *    Its arguments must have no effects either. Note that kvi_cluster.reachable has a side effect.
 * 3. `id` is the id of the job that runs the request. A replica logs the id that the message has
 *    anyway, so messages need no extra field for tracing. When a request goes on under another id,
 *    a line has both, as `id` and `link`.
 * 4. A key, or the name of a keyspace, is cut after KVI_STORY_KEY_MAX bytes. In every field, bytes
 *    that are not printable, or that mean something in a line, are written as %XX. A step does not
 *    repeat the key. Values are never logged.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_STORY_H
#define KVI_PORT_STORY_H

#include "cluster/port/cluster.h"
#include "cluster/port/effects.h"

#define KVI_STORY_KEY_MAX 64u

typedef struct kvi_story_subject {
    kvi_effects *effects;
    const kvi_cluster *cluster;
    const char *role; /* this node's role in the request */
    uint64_t id;
    uint32_t space;
    kvi_slice key; /* for a batch, its first key */
} kvi_story_subject;

/** Builds the subject of a trace line, which says what the line is about, from the state of a job.
 *  It is a callback, so that no subject is built while tracing is off. */
typedef kvi_story_subject kvi_story_subject_fn(const void *of);

static inline bool kvi_story_is_on(const kvi_cluster *cluster)
{
    return cluster->logs_requests;
}

/** Logs one step of a request's trace, with a printf format. link: another id of the same request;
 *  0: none. */
#define KVI_STORY(cluster, subject, of, link, ...)                \
    do {                                                          \
        if (KVI_UNLIKELY(kvi_story_is_on(cluster)))               \
            kvi_story_tell((subject), (of), (link), __VA_ARGS__); \
    } while (0)

KVI_COLD void kvi_story_tell(kvi_story_subject_fn *subject, const void *of, uint64_t link,
                             const char *format, ...) KVI_PRINTF(4, 5);

/** Logs a step of a request, followed by the names of the nodes whose bit is set in `chosen`. Call
 *  it only if kvi_story_is_on() is true. */
KVI_COLD void kvi_story_tell_nodes(kvi_story_subject_fn *subject, const void *of, uint64_t link,
                                   const char *step, const uint64_t *nodes, uint32_t chosen);

/** Returns the address of a member, "this node", or "a client" if the ring does not have the node.
 *  Valid until the ring changes. */
KVI_COLD const char *kvi_story_name(const kvi_cluster *cluster, uint64_t node);

#endif
