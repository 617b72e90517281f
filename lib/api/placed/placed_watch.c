/*
 * The implementation of a watch in a sharded cluster node; see watch.h for the contract. The watch
 * runs on the owner thread (coordinator/watch/watch.h), and each call passes it a kvi_watch_wait to
 * receive the next event.
 *
 * The owner thread copies an event into the buffers of the wait. The thread that receives the event
 * only merges the event's siblings, which cannot fail. So no event is lost on its way between the
 * two threads.
 */
#include <stdio.h>

#include "api/placed/placed.h"
#include "api/result.h"
#include "api/watch.h"
#include "cluster/coordinator/watch/watch.h"

typedef struct placed_watch {
    kvi_cluster_watch watch;
    kv_watch *of;
    kvi_post close;
    /* The state of the submitted request, from its beginning until its delivery: */
    kvi_watch_wait wait;
    kvi_api_submitted *call;
} placed_watch;

/* --- events ----------------------------------------------------------------------------------- */

static void wait_init(kvi_watch_wait *wait, const kvi_mem *mem, uint64_t wait_ns,
                      void (*done)(kvi_watch_wait *wait, int err))
{
    *wait = (kvi_watch_wait){.wait_ns = wait_ns, .done = done};
    kvi_buf_init(&wait->bytes, mem);
    kvi_buf_init(&wait->values, mem);
    kvi_buf_init(&wait->sealed, mem);
}

static void wait_deinit(kvi_watch_wait *wait)
{
    kvi_buf_deinit(&wait->bytes);
    kvi_buf_deinit(&wait->values);
    kvi_buf_deinit(&wait->sealed);
}

/** Makes a cleared result point to the event. *a is newly initialized, and receives the values. */
static void show_event(const kv_watch *w, kvi_watch_wait *wait, kvi_api_answer *a,
                       kv_result *result)
{
    result->event = wait->event;
    result->key = kvi_slice_of(wait->key_len > 0 ? wait->bytes.data : NULL, wait->key_len);
    result->context = kvi_buf_slice(&wait->sealed);
    kvi_buf_swap(&a->values, &wait->values);
    a->count = (uint32_t)(a->values.len / sizeof(kv_value));
    if (a->count == 0)
        return;
    memcpy(&a->first, a->values.data, sizeof a->first);
    kvi_api_placed_merge(&w->space, result->key, a);
    if (a->count == 1)
        memcpy(a->values.data, &a->first, sizeof a->first);
    result->values = (const kv_value *)(const void *)a->values.data;
    result->count = a->count;
}

/* --- blocking calls --------------------------------------------------------------------------- */

/** The state of a blocking call, on the caller's stack. */
typedef struct blocking {
    kvi_api_owner_call owner_call;
    placed_watch *side;
    kvi_watch_wait wait;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
} blocking;

static blocking *blocking_of(kvi_post *post)
{
    return KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), blocking, owner_call);
}

static void end_blocking(blocking *b, int err)
{
    b->err = err;
    if (err && err != KV_ENOTFOUND)
        (void)snprintf(b->detail, sizeof b->detail, "%s", kvi_error_detail());
    kvi_api_owner_call_end(&b->owner_call);
}

static void waited(kvi_watch_wait *wait, int err)
{
    end_blocking(KVI_CONTAINER_OF(wait, blocking, wait), err);
}

static void begin_waiting(kvi_post *post, kvi_node *n)
{
    blocking *b = blocking_of(post);

    (void)n;
    kvi_cluster_watch_wait(&b->side->watch, &b->wait);
}

static int run_blocking(blocking *b, void (*run)(kvi_post *post, kvi_node *n))
{
    b->owner_call.post = (kvi_post){.run = run, .for_client = true};
    kvi_api_owner_call_post(b->side->of->space.store, &b->owner_call);
    return b->err && b->err != KV_ENOTFOUND ? kvi_error_set(b->err, "%s", b->detail) : b->err;
}

static int next_event(kv_watch *w, uint64_t wait_ns, kv_result *result)
{
    struct kv_result_private *held = result->held;
    blocking b = {.side = w->side};
    int err;

    wait_init(&b.wait, &held->mem, wait_ns, waited);
    err = run_blocking(&b, begin_waiting);
    if (!err) {
        kvi_api_answer a;

        kvi_api_answer_init(&a, &held->mem);
        show_event(w, &b.wait, &a, result);
        kvi_buf_swap(&held->object, &b.wait.bytes);
        kvi_buf_swap(&held->sealed, &b.wait.sealed);
        kvi_buf_swap(&held->values, &a.values);
        kvi_buf_swap(&held->copy, &a.merged);
        kvi_api_answer_deinit(&a);
    }
    wait_deinit(&b.wait);
    return err;
}

/* --- submitted requests ----------------------------------------------------------------------- */

static void request_ended(kvi_watch_wait *wait, int err)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(wait, placed_watch, wait)->call;
    const kvi_api_watch_ops *ops = call->watch->ops;
    kvi_request *q = &call->placed.request;

    if (err == KV_ENOTSUP && ops->redirect && ops->redirect(call))
        return;
    q->err = err;
    if (err)
        (void)snprintf(q->detail, sizeof q->detail, "%s", kvi_error_detail());
    kvi_api_submitted_end(call, wait->bytes.cap, false);
}

static void request_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin);
    placed_watch *side = call->watch->side;

    (void)n;
    side->call = call;
    wait_init(&side->wait, call->space.store->env.mem, KVI_NEVER, request_ended);
    side->wait.result_space = &call->space.store->calls.result_space;
    kvi_cluster_watch_wait(&side->watch, &side->wait);
}

static bool begin_request(kvi_api_submitted *call)
{
    call->placed.begin = (kvi_post){.run = request_arrived, .for_client = true};
    return kvi_node_post_locked(call->space.store->node, &call->placed.begin);
}

void kvi_api_placed_watch_cancel(kv_watch *w)
{
    kvi_cluster_watch_cancel(&((placed_watch *)w->side)->watch);
}

/* Moves the event out of the watch first, because the callback may submit the next request. */
static void deliver_event(kvi_api_submitted *call)
{
    const placed_watch *side = call->watch->side;
    kvi_watch_wait wait = side->wait;
    kv_result result = KV_RESULT_INIT;
    int err = kvi_api_request_code(&call->placed.request);
    kvi_api_answer a;

    kvi_api_answer_init(&a, call->space.store->env.mem);
    if (!err)
        show_event(call->watch, &wait, &a, &result);
    kvi_api_watch_call_back(call, err, &result);
    kvi_api_answer_deinit(&a);
    wait_deinit(&wait);
}

/* --- opening and closing ---------------------------------------------------------------------- */

static void close_arrived(kvi_post *post, kvi_node *n)
{
    placed_watch *side = KVI_CONTAINER_OF(post, placed_watch, close);

    (void)n;
    kvi_cluster_watch_end(&side->watch);
    kvi_api_watch_unref(side->of);
}

static void close_side(kv_watch *w)
{
    placed_watch *side = w->side;

    kvi_api_watch_ref(w);
    side->close = (kvi_post){.run = close_arrived};
    kvi_node_post(w->space.store->node, &side->close);
}

static void free_side(kv_watch *w)
{
    kvi_api_watch_free(w->space.store, w->side, sizeof(placed_watch));
}

static void begin_read(void *node, kvi_request *request)
{
    kvi_node_begin(node, request);
}

/* Ends the wait of kv_watch_open(). If an error has ended the watch meanwhile, it is reported by
 * the first kv_watch_next(). */
static void opened(kvi_watch_wait *wait, int err)
{
    (void)err;
    end_blocking(KVI_CONTAINER_OF(wait, blocking, wait), KV_OK);
}

/* Starts the watch on the owner thread. A watch with KV_WATCH_CHANGES does not list its range
 * first, so the caller waits until the replicas have confirmed the watch's subscriptions. */
static void open_arrived(kvi_post *post, kvi_node *n)
{
    blocking *b = blocking_of(post);
    kvi_cluster_watch *watch = &b->side->watch;
    int err = kvi_cluster_watch_begin(kvi_node_coordinator(n), watch);

    if (err || !watch->forgets)
        end_blocking(b, err);
    else
        kvi_cluster_watch_wait(watch, &b->wait);
}

const kvi_api_watch_ops kvi_api_placed_watches = {.next = next_event,
                                                  .begin = begin_request,
                                                  .deliver = deliver_event,
                                                  .close = close_side,
                                                  .free = free_side};

int kvi_api_placed_watch_open(kv_watch *w)
{
    kvi_api_store *s = w->space.store;
    blocking b = {.wait = {.wait_ns = KVI_NEVER, .opens = true, .done = opened}};
    int err = kvi_api_watch_alloc(s, sizeof *b.side, &w->side);

    if (err)
        return err;
    w->ops = &kvi_api_placed_watches;
    b.side = w->side;
    b.side->of = w;
    b.side->watch = (kvi_cluster_watch){
        .range = {.key = w->key, .space = w->space.space, .prefix = w->flags & KV_WATCH_PREFIX},
        .forgets = w->flags & KV_WATCH_CHANGES,
        .alone = s->read_only,
        .timeout_ns = kvi_api_timeout_ns(s, NULL),
        .memory = &s->watches.memory,
        .limit = w->memory,
        .begin = begin_read,
        .user = s->node};
    err = run_blocking(&b, open_arrived);
    if (err)
        free_side(w);
    return err;
}
