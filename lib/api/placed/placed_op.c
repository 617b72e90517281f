/*
 * Passes requests of a sharded cluster node to the coordinator; see placed.h for the contract.
 */
#include <stdio.h>

#include "api/layout.h"
#include "api/object.h"
#include "api/placed/placed.h"
#include "api/result.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/thread_id.h"

/* --- blocking requests ------------------------------------------------------------------------ */

/* The requests of kvi_api_placed_run_many() that are running. */
typedef struct window {
    const kv *db;
    kvi_api_many *many;
    kvi_request *requests;
    size_t *index_of; /* the index in `many` of each request */
    size_t next;      /* the index of the next request to begin */
    bool discards;    /* the requests are gets that share a result */
    kv_result shared;
    int err; /* the first error that the callback many->end has returned */
    char detail[KVI_ERROR_DETAIL_MAX];
} window;

static kv_result *result_of(window *w, size_t i)
{
    return w->discards ? &w->shared : w->many->results ? &w->many->results[i] : NULL;
}

/* Initializes q as the next request of the multi-key call. Returns false if no request is left. */
static bool window_take(window *w, kvi_request *q)
{
    while (w->next < w->many->count) {
        kvi_api_key_op ask = {.call = w->many->call};
        size_t i = w->next++;
        kv_op op;

        if (w->many->begin(w->many, i, &ask, &op)) {
            kvi_api_request_init(q, w->db, &ask, result_of(w, i));
            w->index_of[q - w->requests] = i;
            return true;
        }
    }
    return false;
}

/* Completes q, which has ended. Returns true if q has been reused for the call's next request. */
static bool window_refill(window *w, kvi_request *q)
{
    const kvi_api_key_op get = {KV_REQUEST_GET, q->key, {NULL, 0}, NULL};
    size_t i = w->index_of[q - w->requests];
    kv_result *result = result_of(w, i);
    bool discarded = q->object.len == 0 && q->entry_count > 0;

    if (!w->err) {
        int err =
            result ? kvi_api_placed_fill_result(w->db, &get, q, result) : kvi_api_request_code(q);

        w->err = w->many->end ? w->many->end(w->many, i, err, discarded ? NULL : result) : err;
        if (w->err)
            (void)snprintf(w->detail, sizeof w->detail, "%s", kvi_error_detail());
    }
    kvi_request_deinit(q);
    return window_take(w, q);
}

/* The requests of a blocking call, on the caller's stack. The caller posts owner_call to the node's
 * thread, which begins the requests in `due`. The caller then receives the ended requests in
 * `handed`. The caller repeats this until no request is left. */
typedef struct waited {
    kvi_api_owner_call owner_call;
    const window *window; /* NULL for a single request */
    kvi_list due, handed;
    /* Used by the owner thread only: */
    kvi_list ended;
    size_t running;
    bool posted;         /* the calling thread is waiting for ended requests */
    bool eager;          /* ended requests are handed to the caller even while others still run */
    bool blocks_results; /* see kvi_request.blocks_results; set by the caller */
} waited;

/* Hands the ended requests to the waiting caller, once all have ended or, with `eager`, once any
 * has. w may be invalid afterwards. */
static void hand_over(waited *w)
{
    if (!w->posted || (w->running > 0 && (!w->eager || kvi_list_empty(&w->ended))))
        return;
    w->posted = false;
    kvi_list_move(&w->handed, &w->ended);
    kvi_api_owner_call_end(&w->owner_call);
}

static void waited_done(kvi_request *q)
{
    waited *w = q->user;

    KVI_ASSERT(w->running > 0);
    w->running--;
    /* Discard the value here, instead of on the caller's thread. Otherwise values would pile up
     * while the caller's thread gets no CPU time. */
    if (w->window && w->window->discards && q->object.len >= w->window->many->discard_from &&
        !kvi_api_placed_discard(w->window->db->store, q))
        w->eager = true;
    kvi_list_push_back(&w->ended, &q->link);
    hand_over(w);
}

static void waited_begin(kvi_post *post, kvi_node *n)
{
    kvi_api_owner_call *owner_call = KVI_CONTAINER_OF(post, kvi_api_owner_call, post);
    waited *w = KVI_CONTAINER_OF(owner_call, waited, owner_call);

    w->eager =
        w->window && (w->window->next < w->window->many->count || !kvi_list_empty(&w->ended));
    while (!kvi_list_empty(&w->due)) {
        kvi_request *q = KVI_LIST_FIRST(&w->due, kvi_request, link);

        kvi_list_remove(&q->link);
        q->done = waited_done;
        q->user = w;
        q->blocks_results = w->blocks_results;
        w->running++;
        kvi_node_begin(n, q);
    }
    /* Set only after the requests have begun, because a request may end inside kvi_node_begin(). */
    w->posted = true;
    hand_over(w);
}

/* Reduces the timeout of q by waited_ns, the time that q has waited behind the call's other
 * requests. If q has waited for at least half of its timeout, fails q as admission control would
 * (jobs/admission.h), and returns false. */
static bool is_in_time(kvi_request *q, uint64_t waited_ns)
{
    if (waited_ns < q->timeout_ns / 2) {
        q->timeout_ns -= waited_ns;
        return true;
    }
    q->err = KV_EBUSY;
    (void)snprintf(q->detail, sizeof q->detail,
                   "cannot send the request in time: it has waited for %llu ms behind others of "
                   "the same call; ask for fewer keys, or raise the timeout",
                   (unsigned long long)(waited_ns / KVI_MS_NS));
    return false;
}

/* Returns true if the calling thread runs the callbacks, as far as that is known. */
static bool runs_callbacks(const kvi_api_store *s)
{
    uintptr_t stepper = atomic_load_explicit(&s->calls.stepper, memory_order_relaxed);

    return s->callbacks_in_step && (stepper == 0 || stepper == kvi_thread_id());
}

static void run_all(kvi_api_store *s, kvi_request *q, size_t count, window *win)
{
    uint64_t begun_ns = win ? kvi_os_mono_ns(s->env.clock) : 0;
    waited w;

    KVI_ASSERT(count > 0);
    w.window = win;
    w.running = 0;
    w.posted = false;
    w.blocks_results = runs_callbacks(s);
    kvi_list_init(&w.due);
    kvi_list_init(&w.handed);
    kvi_list_init(&w.ended);
    for (size_t i = 0; i < count; i++)
        kvi_list_push_back(&w.due, &q[i].link);
    do {
        w.owner_call.post = (kvi_post){.run = waited_begin, .for_client = true};
        kvi_api_owner_call_post(s, &w.owner_call);
        while (!kvi_list_empty(&w.handed)) {
            bool again;

            q = KVI_LIST_FIRST(&w.handed, kvi_request, link);
            kvi_list_remove(&q->link);
            do
                again = win && window_refill(win, q);
            while (again && !is_in_time(q, kvi_os_mono_ns(s->env.clock) - begun_ns));
            if (again)
                kvi_list_push_back(&w.due, &q->link);
            count -= !again;
        }
    } while (count > 0);
}

void kvi_api_request_run(kvi_api_store *s, kvi_request *q)
{
    run_all(s, q, 1, NULL);
}

void kvi_api_placed_follow(kvi_api_store *s, enum kvi_api_access access)
{
    kvi_request q;

    if (kvi_api_submitted_none(s))
        return;
    kvi_api_request_init_empty(
        &q, &s->root, access == KVI_API_READS ? KVI_REQUEST_SCAN : KVI_REQUEST_DELETE_RANGE, NULL,
        s->env.mem);
    q.order = KVI_ORDER_BARRIER;
    q.timeout_ns = UINT64_MAX; /* needs no timeout: each request that it waits for has one */
    kvi_api_request_run(s, &q);
    kvi_request_deinit(&q);
}

int kvi_api_placed_run_many(const kv *db, kvi_api_many *many)
{
    kvi_api_store *s = db->store;
    window w = {.db = db, .many = many, .shared = KV_RESULT_INIT};
    size_t count = 0, most = kvi_min_size(many->count, many->window);
    int err;

    w.discards = many->call == KV_REQUEST_GET && !many->results;
    w.requests = kvi_mem_alloc(s->env.mem, most * (sizeof *w.requests + sizeof *w.index_of));
    if (!w.requests)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu requests", most);
    w.index_of = (size_t *)(void *)(w.requests + most);
    err = w.discards ? kvi_api_result_prepare(&w.shared, s) : KV_OK;
    while (!err && count < most && window_take(&w, &w.requests[count]))
        count++;
    if (count > 0)
        run_all(s, w.requests, count, &w);
    kv_result_free(&w.shared);
    kvi_mem_free(s->env.mem, w.requests);
    return w.err ? kvi_error_set(w.err, "%s", w.detail) : err;
}

static int run_into(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kvi_request q;
    int err = kvi_api_result_prepare(result, db->store);

    if (err) {
        kvi_api_result_clear(result);
        return err;
    }
    kvi_api_request_init(&q, db, ask, result);
    kvi_api_request_run(db->store, &q);
    err = kvi_api_placed_fill_result(db, ask, &q, result);
    kvi_request_deinit(&q);
    return err;
}

int kvi_api_placed_run(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kv_result own = KV_RESULT_INIT;
    int err;

    if (result)
        return run_into(db, ask, result);
    /* The caller wants no result, but finding the error code may need a result's buffers. */
    err = run_into(db, ask, &own);
    kv_result_free(&own);
    return err;
}

/* --- submitted requests ----------------------------------------------------------------------- */

static void submitted_done(kvi_request *q)
{
    kvi_api_submitted_end_placed(KVI_CONTAINER_OF(q, kvi_api_submitted, placed.request));
}

void kvi_api_placed_begin(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin);
    kvi_request *q = &call->placed.request;

    q->result_space = &call->space.store->calls.result_space;
    q->order = KVI_ORDER_SUBMITTED;
    q->done = submitted_done;
    kvi_node_begin(n, q);
}

void kvi_api_placed_end(kvi_api_submitted *call, int err)
{
    kvi_request *q = &call->placed.request;

    q->err = err;
    if (err)
        (void)snprintf(q->detail, sizeof q->detail, "%s", kvi_error_detail());
    kvi_api_submitted_end(call, 0, false);
}

/** Resumes a page request that has waited because undelivered results were at their limit. */
static void continue_page(kvi_api_submitted *call, kvi_node *n)
{
    kvi_list_remove(&call->link);
    call->placed.begin.run(&call->placed.begin, n);
}

static void resume_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_store *s = KVI_CONTAINER_OF(post, kvi_api_store, resume);

    s->resume_posted = false;
    while (!kvi_list_empty(&s->paused_pages) && !kvi_api_results_are_full(s))
        continue_page(KVI_LIST_FIRST(&s->paused_pages, kvi_api_submitted, link), n);
    kvi_coordinator_resume(kvi_node_coordinator(n));
}

void kvi_api_placed_resume(kvi_api_store *s)
{
    if (!s->node || atomic_exchange(&s->resume_posted, true))
        return;
    s->resume = (kvi_post){.run = resume_arrived, .for_client = true};
    kvi_node_post(s->node, &s->resume);
}

/* Runs on the owner thread, the only thread that completes calls. So a call that is still pending
 * stays valid while this function runs. */
static void cancel_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.cancel);
    kvi_api_submitted_state *c = &call->space.store->calls;
    bool orphan, ended;

    kvi_os_mutex_lock(&c->lock);
    call->cancel_posted = false;
    orphan = call->orphan;
    ended = call->state == KVI_API_SUBMITTED_ENDED;
    kvi_os_mutex_unlock(&c->lock);
    if (!ended && (call->ask.call == KV_REQUEST_NEXT || call->ask.call == KV_REQUEST_PREV))
        /* Stops the further requests that an iterator's page may need. */
        kvi_api_object_call_of(call)->canceled = true;
    if (orphan)
        kvi_api_submitted_free(call);
    else if (!ended && call->placed.cancel_elsewhere)
        call->placed.cancel_elsewhere(call);
    else if (!ended && call->ask.call == KV_REQUEST_WATCH)
        kvi_api_placed_watch_cancel(call->watch);
    else if (!ended && !kvi_list_empty(&call->link))
        continue_page(call, n);
    else if (!ended)
        kvi_coordinator_cancel(kvi_node_coordinator(n), &call->placed.request);
}

void kvi_api_placed_cancel(kvi_api_submitted *call)
{
    kvi_list_init(&call->placed.cancel.link);
    call->placed.cancel.run = cancel_arrived;
    call->placed.cancel.for_client = false;
    kvi_node_post(call->space.store->node, &call->placed.cancel);
}
