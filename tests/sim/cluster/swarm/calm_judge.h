/*
 * Judges the answers of a calm seed (calm.h). The clients record each request before they send
 * it, and after it has returned.
 *
 * 1. A request may fail only in a way that it has earned: KV_ENOTFOUND, KV_ESIBLINGS in a keyspace
 *    with siblings, and KV_ECONFLICT if it has a condition or a context in a strong keyspace.
 *    Over distance the workers may ask more of a key than it can do in time. Then a request may be
 *    refused with KV_EBUSY or, in a strong keyspace, KV_EUNAVAILABLE, but is never KV_EUNCERTAIN.
 *    That promise ends at CALM_STRONG_WRITERS writers of a strong key ("Overload" in
 *    kv_cluster(7)). More distant ones outbid each other for longer than a timeout. Then a write
 *    may be uncertain, and a scan unavailable. Rule 2 still holds.
 * 2. The keys of strong keyspaces are linearizable (kv_history_check()).
 * 3. In the other keyspaces a majority reads and writes, and no fallback replica is needed. So a
 *    read returns only values that were written, none that was replaced before the read began, and
 *    every acknowledged one unless some write can have replaced it.
 * 4. In a run with restarts (restarts.h), no two writes of a key in those keyspaces are concurrent.
 *    So no request has earned KV_ESIBLINGS. A receipt counts a fallback replica only if the write
 *    began at another machine before an absent node was known to be back.
 *
 * Times are the numbers of the calls of this file.
 */
#ifndef KVT_SIM_SWARM_CALM_JUDGE_H
#define KVT_SIM_SWARM_CALM_JUDGE_H

#include <kv_sim.h>

#define CALM_STRONG_WRITERS 64u

enum calm_kind { CALM_SIBLINGS, CALM_LWW, CALM_STRONG, CALM_KINDS };

typedef struct calm_op {
    uint32_t key; /* identifies the keyspace, too */
    enum calm_kind kind;
    unsigned machine; /* of a worker's request */
    uint8_t call;
    bool conditional, overwrites;
    uint32_t read; /* the get whose context a write was given; 0: none */
    /* Set by the judge: */
    uint64_t begin, end, recorded;
    int err;
    uint32_t *values, count; /* of a read: the numbers of the puts */
    uint64_t seen_at; /* of a put: the first begin of a write whose context has it; 0: none */
    uint64_t gone_at; /* of a put: the first end of a write that must replace it; 0: none */
} calm_op;

typedef struct calm_judge {
    calm_op *ops; /* by their numbers, from 1 */
    uint32_t count, cap;
    uint64_t now;
    bool far;
    bool past_limit;  /* it is far, and its only key is strong and has too many writers (1) */
    bool restarts;    /* the run has planned restarts, and must have no siblings */
    unsigned absent;  /* the machine of the node that was closed last */
    uint64_t back_at; /* when all knew that `absent` was back; UINT64_MAX: not yet */
    kv_history *history;
    char why[1024]; /* the first violation; empty: none */
} calm_judge;

void calm_judge_init(calm_judge *j);
void calm_judge_deinit(calm_judge *j);

/** Records a violation. */
void calm_fail(calm_judge *j, const char *format, ...) __attribute__((format(printf, 2, 3)));

/** Returns the number of the next request. The value of a put begins with it, in decimal. */
static inline uint32_t calm_next(const calm_judge *j)
{
    return j->count + 1;
}

/** Records that q is about to be sent, and returns its number. op has key, kind and read. */
uint32_t calm_begin(calm_judge *j, calm_op op, const kv_request *q);
/** Records the answer. result may be NULL for a write and after an error. */
void calm_end(calm_judge *j, uint32_t number, int err, const kv_result *result);
/** Ends a get that has no answer, and is not to be judged. */
void calm_forget(calm_judge *j, uint32_t number);

/** Judges all requests, which have ended. */
void calm_check(calm_judge *j);

#endif
