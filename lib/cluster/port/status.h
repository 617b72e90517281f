/*
 * The status of a node or client: whether it runs requests, and which messages it exchanges.
 * lib/cluster/IDENTITY.md says what leads to each status.
 *
 * Modules ask what the status allows, with kvi_status_allows(). Only the module that ends a status
 * tests for that particular status. A probation (identity/probation.h) is independent of the
 * status: it decides which nodes are peers, not what this node does with them.
 */
#ifndef KVI_PORT_STATUS_H
#define KVI_PORT_STATUS_H

#include <stdint.h>

enum kvi_status {
    KVI_STATUS_SERVING,
    KVI_STATUS_OPENING,  /* kvi_node_open() has not returned */
    KVI_STATUS_JOINING,  /* the node has no ring document; it asks seeds, or creates a cluster */
    KVI_STATUS_CHECKING, /* the node asks whether its directory is an old copy (watermarks.h) */
    KVI_STATUS_BEHIND,   /* the node waits for a newer ring document (membership/startup.c) */
    KVI_STATUS_MEETING,  /* the node finds out which members are alive (membership/meeting.c) */
    KVI_STATUS_OUT,      /* the node was removed, has left, or cannot join without an operator */
    KVI_STATUS_DUPLICATE /* the directory is a copy, so the node must not use its id */
};

/** Bits that say what a node may do in a status. In every status, the node answers questions about
 *  which cluster it is in. */
enum {
    /* If a status has neither of the next two bits, requests fail with the text kvi_local.why. */
    KVI_STARTS_REQUESTS = 1u << 0, /* requests start, then wait for kvi_cluster_serves() */
    KVI_HOLDS_REQUESTS = 1u << 1,  /* requests wait in coordinator/dispatch/held.c */
    KVI_TAKES_WATERMARKS = 1u << 2,
    KVI_TAKES_MEMBERSHIP = 1u << 3, /* the node handles gossip, ring documents and joins */
    KVI_TAKES_DATA = 1u << 4,       /* the node handles reads, writes and all votes */
    KVI_SENDS = 1u << 5,            /* the node sends all messages, not only startup checks */
    KVI_RUNS_TIMERS = 1u << 6,      /* timers run, and queued ring changes are decided or fail */

    KVI_TAKES_ALL = KVI_TAKES_WATERMARKS | KVI_TAKES_MEMBERSHIP | KVI_TAKES_DATA
};

/** Returns true if a status allows any of the bits in `what`. */
static inline bool kvi_status_allows(enum kvi_status status, unsigned what)
{
    static const uint8_t allowed[] = {
        [KVI_STATUS_SERVING] = KVI_STARTS_REQUESTS | KVI_TAKES_ALL | KVI_SENDS | KVI_RUNS_TIMERS,
        [KVI_STATUS_OPENING] = KVI_HOLDS_REQUESTS,
        [KVI_STATUS_JOINING] = KVI_STARTS_REQUESTS | KVI_TAKES_ALL | KVI_SENDS | KVI_RUNS_TIMERS,
        [KVI_STATUS_CHECKING] = KVI_HOLDS_REQUESTS | KVI_TAKES_WATERMARKS,
        [KVI_STATUS_BEHIND] = KVI_HOLDS_REQUESTS | KVI_TAKES_WATERMARKS | KVI_TAKES_MEMBERSHIP |
                              KVI_SENDS | KVI_RUNS_TIMERS,
        [KVI_STATUS_MEETING] = KVI_STARTS_REQUESTS | KVI_TAKES_ALL | KVI_SENDS | KVI_RUNS_TIMERS,
        /* A removed node may keep answering, because the members refuse its messages anyway. */
        [KVI_STATUS_OUT] = KVI_TAKES_ALL | KVI_SENDS | KVI_RUNS_TIMERS,
        [KVI_STATUS_DUPLICATE] = KVI_RUNS_TIMERS,
    };

    return (allowed[status] & what) != 0;
}

/** Returns true if requests fail until the store is opened again. */
static inline bool kvi_status_is_out(enum kvi_status status)
{
    return !kvi_status_allows(status, KVI_STARTS_REQUESTS | KVI_HOLDS_REQUESTS);
}

/** Returns the value of kv_statistics.waits_for. */
unsigned kvi_status_waits_for(enum kvi_status status);
/** Describes what a starting member waits for, as a phrase to print after "the node". Returns NULL
 *  if this value of kv_statistics.waits_for is not that of a starting member. */
const char *kvi_status_describe_wait(uint64_t waits_for);

/** Changes a status, and asserts that the transition is legal. */
void kvi_status_set(enum kvi_status *status, enum kvi_status to);

#endif
