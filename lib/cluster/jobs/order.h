/*
 * The order of the requests at their origin: a node's part of the rule in api/order.h. Before its
 * admission, a request waits for the earlier submitted requests that it conflicts with. turn.h says
 * which these are.
 *
 * 1. A blocking call gives up its turn when it begins. So blocking calls of different threads run
 *    concurrently, and need no turn while nothing is submitted.
 * 2. The writes of a hot key do not cost a round each. The proposer of a strong key keeps their
 *    order and batches them (strong/strong.h, 3 and 19), so a write begins as soon as the one
 *    before it is there. In other keyspaces, only the last of several waiting puts without a
 *    context is sent. It *replaces* the others, which take effect immediately before it.
 * 3. The wait counts towards the timeout, and ends like one for admission (admission.h, 3). But if
 *    the earlier requests are still being answered promptly then, the timeout begins again. So the
 *    calls of a program do not fail on a healthy cluster only because they depend on each other.
 *    No timeout begins again behind requests that time out, or while the cluster serves none.
 * 4. A blocking call may keep its thread from consuming results. So the requests that it waits for
 *    run although results are full, one at a time, until these are *exhausted*: at twice their
 *    limit. A cluster has no snapshots, so a further read cannot keep its value anywhere. If no
 *    result can be consumed before the call returns, such a get fails at once with KV_EBUSY. A
 *    write still runs, and fails likewise in place of returning the current value.
 * 5. A submitted request that is alone, or a get among gets, cannot be in another one's way. It
 *    stays *unlisted*, and gets its turn only when a request arrives that may have to wait for it.
 * 6. Outside strong keyspaces, fallback replicas take a write even while gets lack replicas. So if
 *    a write would be refused behind such gets, they fail with KV_EUNAVAILABLE instead. More gets
 *    may follow, so each further one gets at most half of the time that the write has left.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_JOBS_ORDER_H
#define KVI_JOBS_ORDER_H

#include "cluster/jobs/turn.h"

typedef struct kvi_key_order {
    kvi_turns turns;
    void (*begin)(kvi_jobs *jobs, kvi_request *request); /* starts a request in its turn */
    kvi_list unlisted;                     /* kvi_request.ordered.link, the oldest first */
    kvi_list blocked;                      /* the turns of the blocking calls that wait */
    const _Atomic ptrdiff_t *result_space; /* that of the submitted requests, or NULL */
    uint64_t gave_way_ns;                  /* when a get has last given way (6) */
    const kvi_turn *hurried;               /* the request that runs although results are full */
    bool hurried_without_space;            /* results were exhausted, so it must return no value */
} kvi_key_order;

void kvi_key_order_init(kvi_key_order *o, kvi_jobs *jobs, void (*begin)(kvi_jobs *, kvi_request *));
/** Frees the memory of o, which has no turns. */
void kvi_key_order_deinit(kvi_key_order *o);

/** Returns true if a request needs kvi_key_order_begin(). Otherwise it may begin at once. */
static inline bool kvi_key_order_applies(const kvi_key_order *o, const kvi_request *request)
{
    return request->order > KVI_ORDER_BLOCKING ||
           (request->order == KVI_ORDER_BLOCKING &&
            !(kvi_list_empty(&o->turns.submitted) && kvi_list_empty(&o->unlisted)));
}

/** Starts a request in its turn. */
void kvi_key_order_begin(kvi_key_order *o, kvi_request *request);

/** Reports that a write has reached the proposer of its strong key (2). */
static inline void kvi_key_order_note_proposed(kvi_request *request)
{
    request->ordered.proposed = true;
    if (request->ordered.turn)
        kvi_turn_note_proposed(request->ordered.turn);
}

/** Returns true if a put has been sent in the place of others (2). It cannot be canceled any more,
 *  because that would leave their outcome uncertain. */
static inline bool kvi_key_order_replaces(const kvi_request *request)
{
    return request->ordered.turn && !kvi_list_empty(&request->ordered.turn->replaced);
}

/** Ends a turn that a page has kept (kvi_request.kept_turn), and sets *turn to NULL. It may be NULL
 *  already. */
void kvi_key_order_leave(kvi_turn **turn);

#endif
