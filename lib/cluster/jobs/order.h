/*
 * The order of the requests at their origin: a node's part of the rule in api/order.h. Before its
 * admission, a request waits for the earlier submitted requests that it conflicts with. turn.h
 * defines these conflicts, and a request's *turn*: its place in the order.
 *
 * 1. A blocking call gives up its turn when it begins. So blocking calls of different threads run
 *    concurrently, and need no turn while nothing is submitted.
 * 2. The writes of a hot key do not cost a round each. The proposer of a strong key keeps their
 *    order and batches them (strong/strong.h), so a write begins as soon as its predecessor has
 *    reached the proposer. In other keyspaces, only the last of several waiting puts without a
 *    context is sent. It *replaces* the others, which take effect immediately before it.
 * 3. The wait counts towards the timeout, and fails when too little of the timeout is left, like a
 *    wait for admission (admission.h). But at that point the timeout counts from the last prompt
 *    answer to one of the earlier requests. So the calls of a program do not fail on a healthy
 *    cluster only because they depend on each other. No timeout begins again behind requests that
 *    time out, or while the cluster serves no requests.
 * 4. A blocking call may keep its thread from consuming results. So the requests that it waits for
 *    run one at a time even if the memory for results is full, until that memory is *exhausted*,
 *    which is at twice its limit. If no result can be consumed before the call returns, they run
 *    even then, but with kvi_request.lacks_space. A cluster has no snapshots, so their values
 *    cannot be read later.
 * 5. A submitted request that is alone, or a get among gets, cannot be in another one's way. It
 *    stays *unlisted*, and gets its turn only when a request arrives that may have to wait for it.
 * 6. Requests need different replicas: fallback replicas take a put while reads lack their
 *    primaries. So a slow request that has written nothing (kvi_request.asking_ns) *gives way*
 *    before a later one would be refused: it fails with KV_EUNAVAILABLE. More such requests may
 *    follow, so each is allowed half the time of the last one, and those behind them may wait for
 *    most of their timeouts. A write that was sent cannot give way, because it may still take
 *    effect.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_JOBS_ORDER_H
#define KVI_JOBS_ORDER_H

#include "cluster/jobs/turn.h"

typedef struct kvi_key_order {
    kvi_turns turns;
    /* Starts a request once it waits for no earlier one. */
    void (*begin)(kvi_jobs *jobs, kvi_request *request);
    /* Running requests that have no entry in the per-key queues yet (kvi_request.ordered.link),
     * oldest first. */
    kvi_list unlisted;
    /* The queue entries (turns) of blocking calls that wait for earlier requests. */
    kvi_list blocked;
    /* NULL, or points to the number of bytes that results of submitted requests may still take. */
    const _Atomic ptrdiff_t *result_space;
    /* The one request that may run although the memory for results is full. */
    const kvi_turn *hurried;
} kvi_key_order;

void kvi_key_order_init(kvi_key_order *o, kvi_jobs *jobs, void (*begin)(kvi_jobs *, kvi_request *));
/** Frees the memory of o. No request may be queued in it. */
void kvi_key_order_deinit(kvi_key_order *o);

/** Returns true if a request may have to wait for earlier requests, and so must start through
 *  kvi_key_order_begin(). Any other request may begin at once. */
static inline bool kvi_key_order_applies(const kvi_key_order *o, const kvi_request *request)
{
    return request->order > KVI_ORDER_BLOCKING ||
           (request->order == KVI_ORDER_BLOCKING &&
            !(kvi_list_empty(&o->turns.submitted) && kvi_list_empty(&o->unlisted)));
}

/** Starts a request as soon as no earlier request conflicts with it. */
void kvi_key_order_begin(kvi_key_order *o, kvi_request *request);

/** Reports that a write has reached the Paxos proposer for its key, in a strong keyspace. The
 *  proposer keeps the order, so the next write of that key may begin. */
static inline void kvi_key_order_note_proposed(kvi_request *request)
{
    request->ordered.proposed = true;
    if (request->ordered.turn)
        kvi_turn_note_proposed(request->ordered.turn);
}

/** Returns true if a put was sent in place of earlier puts of its key. Such a put can no longer be
 *  canceled, because the outcome of the earlier puts would then be uncertain. */
static inline bool kvi_key_order_replaces(const kvi_request *request)
{
    return request->ordered.turn && !kvi_list_empty(&request->ordered.turn->replaced);
}

/** Releases the position in the request order that was kept for an iterator's page
 *  (kvi_request.kept_turn), and sets *turn to NULL. *turn may already be NULL. */
void kvi_key_order_leave(kvi_turn **turn);

#endif
