/*
 * Passes blocking and asynchronous (submitted) calls to the commit log, and builds their results;
 * see serial.h for the contract.
 */
#include "api/key.h"
#include "api/ordered/execute.h"
#include "api/result.h"
#include "api/serial/serial.h"

static uint8_t durability_of(const kvi_api_commit *c, uint8_t asked)
{
    return c->call.synced || !c->call.changes ? asked : KV_MEMORY;
}

/** Fills the result of a write to one key that has succeeded. */
static void fill_written(const kvi_api_commit *c, const kv *db, kvi_slice key,
                         const kvi_api_key_op *ask, kv_result *result)
{
    kvi_api_result_clear(result);
    kvi_api_result_set_context(result, db, key, (kvi_api_version){c->call.version, 0});
    result->durability = durability_of(c, kvi_api_durability(db->store, ask->op));
    result->sum = ask->call == KV_REQUEST_ADD ? c->call.sum : 0;
}

/** Makes `snap` read the state of the store against which a write was refused. The call still owns
 *  that view. */
static void borrow_view(const kvi_api_commit *c, kv_snap *snap)
{
    snap->view.seq = c->call.view->snapshot.seq;
    snap->view.now_ms = c->call.view->snapshot.now_ms;
}

/* --- blocking calls --------------------------------------------------------------------------- */

/** A blocking call to the commit log, on the stack of the thread that waits for it. */
typedef struct blocking {
    kvi_api_owner_call owner;
    kvi_api_commit commit;
} blocking;

static void blocking_done(kvi_commit_call *call)
{
    blocking *b = KVI_CONTAINER_OF(call, blocking, commit.call);

    kvi_api_commit_settle(b->commit.store, call);
    kvi_api_owner_call_end(&b->owner);
}

static void blocking_arrived(kvi_post *post, kvi_node *n)
{
    kvi_commit_log_begin(kvi_node_commit_log(n),
                         &KVI_CONTAINER_OF(post, blocking, owner.post)->commit.call);
}

static int run_blocking(blocking *b)
{
    b->commit.call.done = blocking_done;
    b->owner.post = (kvi_post){.run = blocking_arrived, .for_client = true};
    kvi_api_owner_call_post(b->commit.store, &b->owner);
    return kvi_api_commit_code(&b->commit.call);
}

void kvi_api_serial_follow(kvi_api_store *s, enum kvi_api_access access)
{
    blocking b;

    (void)access;
    if (kvi_api_submitted_none(s))
        return;
    kvi_api_commit_init(&b.commit, s, NULL);
    (void)run_blocking(&b);
    kvi_api_commit_deinit(&b.commit);
}

int kvi_api_serial_write(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op,
                         uint8_t *durability)
{
    blocking b;
    int err;

    kvi_api_commit_init(&b.commit, s, op);
    err = kvi_api_commit_set_writes(&b.commit, w);
    if (!err)
        err = run_blocking(&b);
    if (!err && durability)
        *durability = durability_of(&b.commit, *durability);
    kvi_api_commit_deinit(&b.commit);
    return err;
}

static int get_at(kv *db, kvi_slice key, kv_snap *snap, kv_result *result)
{
    const kv_op op = {.size = sizeof op, .snapshot = snap};

    return kvi_api_ordered_get(db, &(kvi_api_key_op){KV_REQUEST_GET, key, {NULL, 0}, &op}, false,
                               result, NULL);
}

static int get(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kv_snap *snap = NULL;
    int err = kvi_api_turn_await(db->store, ask->op, &snap);

    if (!err)
        err = get_at(db, ask->key, snap, result);
    if (snap)
        kvi_api_snap_unref(snap);
    return err;
}

/** For KV_RETURN_CURRENT: reads the key in the snapshot (view) in which the write was refused. */
static int get_current(const kvi_api_commit *c, kv *db, kvi_slice key, kv_result *result)
{
    kv_snap snap = {.store = db->store};
    int err;

    borrow_view(c, &snap);
    err = get_at(db, key, &snap, result);
    return err && err != KV_ENOTFOUND ? err : kvi_api_commit_code(&c->call);
}

static int write_key(kv *db, kvi_slice key, const kvi_api_key_op *ask, kv_result *result)
{
    blocking b;
    int err;

    kvi_api_commit_init(&b.commit, db->store, ask->op);
    err = kvi_api_commit_set_key_op(&b.commit, db, key, ask);
    if (!err)
        err = run_blocking(&b);
    if (!err)
        kvi_api_count_write(db->store, ask);
    if (!err && result)
        fill_written(&b.commit, db, key, ask, result);
    else if (result && kvi_api_keeps_result(ask, err) && b.commit.call.view)
        err = get_current(&b.commit, db, ask->key, result);
    else
        kvi_api_result_clear(result);
    kvi_api_commit_deinit(&b.commit);
    return err;
}

int kvi_api_serial_run(kv *db, const kvi_api_key_op *ask, kv_result *result)
{
    kvi_api_key key;
    int err;

    if (ask->call == KV_REQUEST_GET)
        return get(db, ask, result);
    err = kvi_api_result_prepare(result, db->store);
    if (!err)
        err = kvi_api_key_init(&key, db, ask->key);
    if (err)
        return err;
    err = write_key(db, kvi_api_key_slice(&key), ask, result);
    kvi_api_key_deinit(&key, db);
    return err;
}

/* --- submitted calls -------------------------------------------------------------------------- */

typedef struct kvi_api_submitted_commit {
    kvi_api_commit commit;
    kvi_api_submitted *call;
    /* Under calls.lock: the call is still at the commit log, and was not yet passed to the
     * runner. */
    bool at_log;
} submitted_commit;

/** For KV_RETURN_CURRENT: passes a refused write to the runner, which reads the key in the snapshot
 *  in which the write was refused. */
static void pass_refused(submitted_commit *c)
{
    kvi_api_submitted *call = c->call;
    kvi_api_store *s = call->space.store;

    borrow_view(&c->commit, &call->ordered.own);
    memcpy(call->ordered.detail, c->commit.call.detail, sizeof call->ordered.detail);
    kvi_os_mutex_lock(&s->calls.lock);
    call->op.snapshot = &call->ordered.own;
    c->at_log = false;
    s->serial_state.reads_ready = true;
    kvi_api_serial_hand_to_runner(s, call);
    kvi_os_mutex_unlock(&s->calls.lock);
}

static void submitted_done(kvi_commit_call *ended)
{
    submitted_commit *c = KVI_CONTAINER_OF(ended, submitted_commit, commit.call);
    kvi_api_submitted *call = c->call;
    kvi_api_store *s = call->space.store;

    kvi_api_commit_settle(s, ended);
    if (kvi_api_keeps_result(&call->ask, ended->err) && ended->view) {
        pass_refused(c);
        return;
    }
    /* Store the durability that was reached, so that the batch or transaction can report it. */
    if (!ended->err && kvi_api_has_object(call))
        call->op.durability = durability_of(&c->commit, kvi_api_durability(s, &call->op));
    else if (!ended->err)
        fill_written(&c->commit, &call->space, kvi_api_key_of(call), &call->ask,
                     &call->ordered.result);
    kvi_api_execute_end(call, kvi_api_commit_code(ended));
}

static void submitted_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, ordered.post);

    kvi_commit_log_begin(kvi_node_commit_log(n), &call->ordered.commit->commit.call);
}

static int add_commit(kvi_api_submitted *call)
{
    kvi_api_store *s = call->space.store;
    submitted_commit *c = kvi_mem_alloc(s->env.mem, sizeof *c);

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a request", sizeof *c);
    kvi_api_commit_init(&c->commit, s, &call->op);
    c->commit.call.done = submitted_done;
    c->call = call;
    c->at_log = true;
    call->ordered.commit = c;
    return KV_OK;
}

int kvi_api_serial_prepare(kvi_api_submitted *call, const kvi_api_writes *w)
{
    int err = add_commit(call);

    return err ? err : kvi_api_commit_set_writes(&call->ordered.commit->commit, w);
}

int kvi_api_serial_call_init(kvi_api_submitted *call)
{
    int err = kvi_api_ordered_layout()->call_init(call);

    /* Watches and the calls on a batch, an iterator or a transaction have no key. */
    if (err || call->ask.key.len == 0 || !kvi_api_is_write(call))
        return err;
    err = add_commit(call);
    if (!err)
        err = kvi_api_commit_set_key_op(&call->ordered.commit->commit, &call->space,
                                        kvi_api_key_of(call), &call->ask);
    if (err)
        kvi_api_serial_call_deinit(call);
    return err;
}

void kvi_api_serial_call_deinit(kvi_api_submitted *call)
{
    submitted_commit *c = call->ordered.commit;

    if (c)
        /* The snapshot, ordered.own, is borrowed, so call_deinit must not drop it. */
        call->op.snapshot = NULL;
    kvi_api_ordered_layout()->call_deinit(call);
    if (call->ordered.turn)
        kvi_api_snap_unref(call->ordered.turn);
    if (c) {
        kvi_api_commit_deinit(&c->commit);
        kvi_mem_free(call->space.store->env.mem, c);
    }
}

bool kvi_api_serial_enqueue(kvi_api_store *s, kvi_api_submitted *call)
{
    if (!call->ordered.commit)
        return kvi_api_turn_enqueue(s, call);
    s->serial_state.shared = NULL;
    call->ordered.post = (kvi_post){.run = submitted_arrived, .for_client = true};
    return kvi_node_post_locked(s->node, &call->ordered.post);
}

static void cancel_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_store *s = KVI_CONTAINER_OF(post, kvi_api_store, serial_state.cancel);

    kvi_os_mutex_lock(&s->calls.lock);
    s->serial_state.cancel_posted = false;
    kvi_os_mutex_unlock(&s->calls.lock);
    kvi_commit_log_cancel_due(kvi_node_commit_log(n));
}

/* A submitted write may end and be freed as soon as calls.lock is released. So the cancellation is
 * not posted through the call's own memory. Instead, all cancellations share one kvi_post in the
 * store, and the node is woken under the lock. */
bool kvi_api_serial_cancel_begin(kvi_api_submitted *call)
{
    kvi_api_store *s = call->space.store;
    kvi_api_serial_state *state = &s->serial_state;

    if (!call->ordered.commit || !call->ordered.commit->at_log)
        return kvi_api_ordered_layout()->cancel_begin(call);
    call->ordered.commit->commit.call.canceled = true;
    if (!state->cancel_posted) {
        state->cancel_posted = true;
        state->cancel = (kvi_post){.run = cancel_arrived, .for_client = true};
        if (kvi_node_post_locked(s->node, &state->cancel))
            kvi_node_wake(s->node);
    }
    return false;
}
