/*
 * The *turn* of a request: its place among the submitted requests of its origin. This module finds
 * the earlier turns that it must wait for, its *obstacles*. order.h starts the requests.
 *
 * 1. A request on keys has a place in the queue of each key (base/key_queue.h). Reads in a row run
 *    together. A write waits until the requests before it have ended, or have reached their strong
 *    key's proposer.
 * 2. A range delete or a scan covers all keys with its prefix, and compares itself with each
 *    earlier request. A write waits for an iterator page for at most an eighth of the write's
 *    timeout. Otherwise one partition without a quorum would stop all writes of a keyspace that is
 *    being scanned.
 * 3. The job of a waiting turn becomes due when the turn's last obstacle has gone.
 * 4. A turn that ends hands on to the next ones what has become of the requests so far. So the
 *    first turn of a chain tells all waiting ones whether the chain advances.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_JOBS_TURN_H
#define KVI_JOBS_TURN_H

#include "cluster/jobs/job.h"
#include "system/base/key_queue.h"

#define KVI_TURN_PATIENCE_PART 8u

typedef struct kvi_turns {
    kvi_jobs *jobs;
    /* The queue entries (turns) of the asynchronous requests, the oldest first. */
    kvi_list submitted;
    /* The turns of scans and range deletes, which cover a prefix. */
    kvi_list ranges;
    kvi_map keys; /* for each key, the queue of the requests on that key */
} kvi_turns;

/** The place of a request (its turn) in the queue of one of its keys. */
typedef struct kvi_turn_place {
    kvi_key_place key;
    bool granted; /* this request need not wait for any earlier request on this key */
} kvi_turn_place;

struct kvi_turn {
    kvi_job job; /* exists while `waiting` is set */
    kvi_turns *all;
    /* NULL: the request has ended, but an iterator page keeps its place in the order. */
    kvi_request *request;
    kvi_list link, range_link; /* in kvi_turns.submitted and kvi_turns.ranges */
    /* The turns that wait for this one because of a key range, linked by wait_link. */
    kvi_list dependents;
    kvi_list replaced; /* wait_link of the puts that this one replaces */
    kvi_list wait_link;
    kvi_list blocked_link; /* in kvi_key_order.blocked, while a blocking call waits */
    kvi_turn *blocker;  /* the earlier turn that this one waits for because of a range, or NULL */
    kvi_turn *replacer; /* the later put that is being sent in place of this one, or NULL */
    uint64_t entered_ns, started_ns; /* started_ns is valid if `started` is set */
    uint64_t limit_ns;               /* the request is refused if it still waits then */
    uint64_t progress_ns; /* when a request before this one was last answered promptly, or 0 */
    uint64_t full_ns;     /* see kvi_admission_discount() */
    /* Number of keys on which the request still waits, plus 1 if `blocker` is set. */
    uint32_t obstacles;
    uint32_t space;
    kvi_slice prefix; /* the key prefix of a scan or range delete */
    bool writes, is_range, is_barrier, waiting, started;
    bool proposed;  /* the write, to a strong keyspace, has been handed to the Paxos proposer */
    bool answered;  /* the request has ended with an answer of the cluster */
    bool alone;     /* a later put that was sent in place of this one has failed */
    bool gives_way; /* the request was canceled, so that a later one can go on */
    /* How many requests before this one have given way in turn, since a read was answered. */
    uint32_t given_way;
    uint32_t count;
    kvi_turn_place places[];
};

void kvi_turns_init(kvi_turns *all, kvi_jobs *jobs);
/** Frees the memory of `all`, which must have no queued requests (turns) left. */
void kvi_turns_deinit(kvi_turns *all);

/** Queues a request behind the earlier ones, and returns its place in that order (its turn).
 *  Returns NULL if there is no memory. */
kvi_turn *kvi_turn_enter(kvi_turns *all, kvi_request *r);
/** Frees a turn, and unblocks the turns that wait for it. The turn itself must not be waiting. */
void kvi_turn_leave(kvi_turn *t);
/** Reports that the request of t, a write to a KV_STRONG key, has reached the key's Paxos
 *  proposer. */
void kvi_turn_note_proposed(kvi_turn *t);
/** Lets the request of t overtake the earlier iterator page requests that have been pending for an
 *  eighth of t's timeout. */
void kvi_turn_pass_pages(kvi_turn *t);

/** Follows the chain of requests (turns) that t waits for, and returns the one at its end, which
 *  waits for no other. Returns t itself if t waits for nothing. */
kvi_turn *kvi_turn_head(kvi_turn *t);
/** Returns the first turn in the wait queue of t's i-th key. */
kvi_turn *kvi_turn_first(const kvi_turn *t, uint32_t i);
/** t must be the turn of a request with a single key. Returns the next turn in that key's queue, or
 *  NULL. */
kvi_turn *kvi_turn_next(const kvi_turn *t);

static inline bool kvi_turn_is_blocking(const kvi_turn *t)
{
    return kvi_list_empty(&t->link);
}

/** Returns how long t's request waits for an earlier request before it regards that request as
 *  slow. */
static inline uint64_t kvi_turn_patience_ns(const kvi_turn *t)
{
    return t->request->timeout_ns / KVI_TURN_PATIENCE_PART;
}

#endif
