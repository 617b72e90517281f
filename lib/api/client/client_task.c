/*
 * The submitted requests of a client; see client.h for the contract.
 *
 * A request begins when it reaches the owner thread, so the channel gets the requests in the order
 * of their submission. Those of one transaction run one after the other, because each may depend on
 * the writes before it.
 */
#include "api/check.h"
#include "api/client/client.h"
#include "api/result.h"
#include "api/space_use.h"
#include "api/txn_state.h"

static kvi_api_client *client_of_task(const kvi_api_client_task *t)
{
    return kvi_api_client_of(t->call->space.store);
}

/* --- running ---------------------------------------------------------------------------------- */

void kvi_api_client_task_fetch(kvi_api_client_task *t, void (*done)(kvi_api_fetch *f, int err))
{
    kvi_api_fetch *f = &t->work.fetch;

    t->fetches = true;
    f->call.result_space = &t->call->space.store->calls.result_space;
    f->done = done;
    f->user = t;
    kvi_api_fetch_begin(f);
}

static void task_fetched(kvi_api_fetch *f, int err)
{
    kvi_api_client_task *t = f->user;

    /* The durability that the write has reached is stored twice, because a transaction reads it
     * from call->op, while a batch reads it from the request. */
    if (!err && kvi_api_has_object(t->call))
        t->call->op.durability = t->call->placed.request.reached = t->work.durability;
    kvi_api_client_task_end(t, err);
}

static void start_task(kvi_api_client_task *t)
{
    const kvi_request *refusal = &t->call->placed.request;
    int err = t->iter ? KVI_AGAIN : kvi_api_client_call_try(&t->work);

    if (err == KVI_AGAIN && refusal->err)
        err = kvi_error_set(refusal->err, "%s", refusal->detail);
    if (err != KVI_AGAIN)
        kvi_api_client_task_end(t, err);
    else if (t->iter)
        t->run_page(t);
    else
        kvi_api_client_task_fetch(t, task_fetched);
}

/** Starts a task that is now first in its transaction. A task may end at once and start the next,
 *  so this function loops instead of recursing over a possibly long queue. */
static void start_in_turn(kvi_api_client *c, kvi_api_client_task *t)
{
    kvi_list_push_back(&c->ready, &t->held.link);
    if (c->starts_tasks)
        return;
    c->starts_tasks = true;
    while (!kvi_list_empty(&c->ready)) {
        t = KVI_LIST_FIRST(&c->ready, kvi_api_client_task, held.link);
        kvi_list_remove(&t->held.link);
        start_task(t);
    }
    c->starts_tasks = false;
}

/** Fails the later reads of a transaction whose snapshot has failed. If these reads took a new
 *  snapshot now, they would see writes that were submitted after them. */
static void refuse_followers(const kv_txn *txn, int err)
{
    KVI_LIST_EACH(l, &txn->tasks) {
        kvi_request *q = &KVI_CONTAINER_OF(l, kvi_api_client_task, link)->call->placed.request;

        q->err = err;
        (void)snprintf(q->detail, sizeof q->detail, "%s", kvi_error_detail());
    }
}

static bool has_lost_snapshot(const kvi_api_client_task *t, int err)
{
    const kvi_api_client_snap *snap = t->fetches ? t->work.fetch.snap : NULL;

    return err && snap && (snap->state == KVI_API_SNAP_NEW || snap->state == KVI_API_SNAP_FAILED);
}

void kvi_api_client_task_end(kvi_api_client_task *t, int err)
{
    kvi_api_client *c = client_of_task(t);
    kvi_api_submitted *call = t->call;
    kv_txn *txn = kvi_list_empty(&t->link) ? NULL : call->op.txn;
    bool was_first = txn && txn->tasks.next == &t->link;
    kvi_api_client_task *next = NULL;

    kvi_list_remove(&t->link);
    if (was_first && !kvi_list_empty(&txn->tasks)) {
        next = KVI_LIST_FIRST(&txn->tasks, kvi_api_client_task, link);
        if (has_lost_snapshot(t, err))
            refuse_followers(txn, err);
    }
    if (t->result.count > 0)
        call->result_bytes = t->result.held->copy.cap;
    kvi_api_placed_end(call, err);
    if (next)
        start_in_turn(c, next);
}

static void task_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin);
    kvi_api_client_task *t = call->placed.task;
    bool is_first = !call->op.txn || kvi_list_empty(&call->op.txn->tasks);

    (void)n;
    if (call->op.txn)
        kvi_list_push_back(&call->op.txn->tasks, &t->link);
    if (is_first)
        start_task(t);
}

static void cancel_task(kvi_api_submitted *call)
{
    kvi_api_client_task *t = call->placed.task;
    const kv_txn *txn = call->op.txn;

    if (!t->fetches) {
        kvi_list_remove(&t->held.link);
        kvi_api_client_task_end(t, kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()"));
    } else if (!txn || !t->work.fetch.takes || t->link.next == &txn->tasks) {
        /* The fetch can be canceled, because it does not take a snapshot that later requests of its
         * transaction need. */
        kvi_api_fetch_cancel(&t->work.fetch);
    }
}

/* --- before the mode is known ----------------------------------------------------------------- */

static void task_free(kvi_api_submitted *call)
{
    kvi_api_client_task *t = call->placed.task;
    kvi_api_store *s = call->space.store;

    if (!t)
        return;
    call->placed.task = NULL;
    call->placed.cancel_elsewhere = NULL;
    if (t->work.ask)
        kvi_api_space_use_unref(call->space.use);
    kvi_api_client_call_deinit(&t->work);
    kv_result_free(&t->result);
    kvi_mem_free(s->env.mem, t);
    kvi_budget_charge_lent(&s->budget, KVI_BUDGET_WORK, sizeof *t, 0);
}

static int prepare_key_op(kvi_api_submitted *call, enum kvi_api_client_mode mode)
{
    kvi_api_client_task *t;
    int err = mode == KVI_API_MODE_PLAIN ? KV_OK : kvi_api_client_task_add(call, mode);

    if (err || mode != KVI_API_MODE_SERIAL)
        return err;
    t = call->placed.task;
    err = kvi_api_client_learn(&call->space, &call->op);
    if (!err)
        err = kvi_api_client_call_set_key_op(&t->work, &call->space, &call->ask, &t->result);
    if (t->work.ask)
        kvi_api_space_use_ref(call->space.use);
    return err;
}

/** Prepares a call again now that the mode of the cluster is known, as kv_submit() would have
 *  done. */
static int prepare_again(kvi_api_submitted *call)
{
    kvi_api_object_call *c = kvi_api_object_call_of(call);
    size_t admitted;
    int err;

    kvi_api_placed_set_begin(call, kvi_api_placed_begin);
    if (!kvi_api_has_object(call))
        return prepare_key_op(call, call->space.store->client_state.mode);
    admitted = c->batch_bytes;
    err = kvi_api_client_learn(&call->space, &call->op);
    if (!err)
        err = c->object->ops->prepare(call);
    c->batch_bytes = admitted;
    return err;
}

static void held_task_goes(kvi_api_held *held, int err)
{
    kvi_api_client_task *t = KVI_CONTAINER_OF(held, kvi_api_client_task, held);
    uint64_t left_ns = kvi_api_held_time_left(client_of_task(t), held);
    kvi_api_submitted *call = t->call;

    task_free(call);
    call->op.timeout_ms = (uint32_t)(left_ns / KVI_MS_NS);
    call->placed.request.timeout_ns = left_ns;
    if (!err)
        err = prepare_again(call);
    if (err)
        kvi_api_placed_end(call, err);
    else
        call->placed.begin.run(&call->placed.begin, call->space.store->node);
}

static void held_task_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, placed.begin);
    kvi_api_client_task *t = call->placed.task;

    (void)n;
    t->held.go = held_task_goes;
    kvi_api_client_hold(client_of_task(t), &t->held,
                        kvi_api_timeout_ns(call->space.store, &call->op));
}

/* --- submitting and delivering ---------------------------------------------------------------- */

int kvi_api_client_task_add(kvi_api_submitted *call, enum kvi_api_client_mode mode)
{
    kvi_api_store *s = call->space.store;
    kvi_api_client_task *t = kvi_mem_alloc(s->env.mem, sizeof *t);

    if (!t)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a request", sizeof *t);
    kvi_budget_charge_lent(&s->budget, KVI_BUDGET_WORK, 0, sizeof *t);
    t->call = call;
    t->result = (kv_result)KV_RESULT_INIT;
    t->iter = NULL;
    t->fetches = false;
    kvi_list_init(&t->held.link);
    kvi_list_init(&t->link);
    kvi_api_client_call_init(&t->work, s, &call->op);
    call->placed.task = t;
    call->placed.cancel_elsewhere = cancel_task;
    kvi_api_placed_set_begin(call, mode == KVI_API_MODE_UNKNOWN ? held_task_arrived : task_arrived);
    return KV_OK;
}

int kvi_api_client_prepare(kvi_api_submitted *call, const kvi_api_writes *w)
{
    int err = kvi_api_client_task_add(call, KVI_API_MODE_SERIAL);

    return err ? err : kvi_api_client_call_set_writes(&call->placed.task->work, w);
}

int kvi_api_client_submitted_init(kvi_api_submitted *call)
{
    int err = kvi_api_placed_layout()->call_init(call);

    /* Watches and calls on batches, iterators or transactions have no key. */
    if (err || call->ask.key.len == 0)
        return err;
    err = prepare_key_op(call, call->space.store->client_state.mode);
    if (err)
        kvi_api_client_submitted_deinit(call);
    return err;
}

void kvi_api_client_submitted_deinit(kvi_api_submitted *call)
{
    task_free(call);
    kvi_api_placed_layout()->call_deinit(call);
}

void kvi_api_client_deliver(kvi_api_submitted *call)
{
    kvi_api_client_task *t = call->placed.task;
    int err;

    if (!t) {
        kvi_api_placed_layout()->deliver(call);
        return;
    }
    /* Release the keyspace before the callback, because the application may drop the keyspace once
     * the callback has run. */
    if (t->work.ask)
        kvi_api_space_use_unref(call->space.use);
    call->space.use = NULL;
    if (call->op.txn)
        kvi_api_objects_return(call);
    err = kvi_api_request_code(&call->placed.request);
    if (err && err != KV_ENOTFOUND && !kvi_api_keeps_result(&call->ask, err))
        kvi_api_result_clear(&t->result);
    kvi_api_call_back(call, err, &t->result);
}
