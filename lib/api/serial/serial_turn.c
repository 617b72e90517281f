/*
 * The snapshots that the commit log takes, and the calls that wait for them; see serial.h for the
 * contract.
 *
 * Reads share a reserved snapshot until the owner thread asks the commit log to take it, or until a
 * write is posted to the node. So the snapshot is taken only after all of these reads have begun.
 */
#include <stdio.h>

#include "api/ordered/execute.h"
#include "api/serial/serial.h"
#include "api/txn_state.h"

enum turn_state { TURN_RESERVED, TURN_TAKEN, TURN_FAILED };

/** A snapshot that the commit log takes for reads. The node holds a reference from when the request
 *  is posted until it has ended. */
typedef struct turn {
    kv_snap snap;
    kvi_post post;
    kvi_commit_call call;
    _Atomic(enum turn_state) state; /* changed under calls.lock */
    kvi_list parked;  /* list of calls, linked by kvi_api_submitted.link; requires calls.lock */
    kvi_list waiters; /* waiter.link; only the owner thread uses it */
} turn;

/** A blocking call that waits until a snapshot is taken. The struct is on the calling thread's
 *  stack. */
typedef struct waiter {
    kvi_api_owner_call call;
    kvi_list link;
    turn *turn;
    /* The function that this waiter posts also requests the snapshot, which saves waking the owner
     * thread again. */
    bool begins;
} waiter;

static turn *turn_of(const kv_snap *snap)
{
    return KVI_CONTAINER_OF((kv_snap *)(uintptr_t)snap, turn, snap);
}

uint64_t kvi_api_turn_position(const kv_snap *snap)
{
    return turn_of(snap)->call.view->position;
}

void kvi_api_turn_free(kv_snap *snap)
{
    turn *t = turn_of(snap);

    kvi_commit_view_unref(t->call.view);
    kvi_mem_free(snap->store->env.mem, t);
}

/* --- on the owner thread ---------------------------------------------------------------------- */

void kvi_api_serial_hand_to_runner(kvi_api_store *s, kvi_api_submitted *call)
{
    kvi_list_push_back(&s->runner.waiting, &call->link);
    /* The get has its own snapshot, so it may overtake any request. */
    if (kvi_api_is_plain_get(call))
        kvi_list_push_back(&s->runner.candidates[0], &call->ordered.candidate);
}

static bool reads(const kvi_api_submitted *call)
{
    return kvi_api_is_page(call->ask.call) ||
           (!kvi_api_has_object(call) && kvi_api_reads_key(call));
}

/** Hands the runner the calls that have waited for a snapshot. If taking the snapshot has failed,
 *  moves the calls that need it to `failed` instead. */
static void release_parked(kvi_api_store *s, turn *t, kvi_list *failed)
{
    kvi_os_mutex_lock(&s->calls.lock);
    t->state = t->call.err ? TURN_FAILED : TURN_TAKEN;
    s->serial_state.reads_ready |= !kvi_list_empty(&t->parked);
    while (!kvi_list_empty(&t->parked)) {
        kvi_api_submitted *call = KVI_LIST_FIRST(&t->parked, kvi_api_submitted, link);

        if (t->call.err && reads(call)) {
            kvi_list_push_back(failed, &kvi_api_runner_take_one(call)->link);
        } else {
            kvi_list_remove(&call->link);
            kvi_api_serial_hand_to_runner(s, call);
        }
    }
    kvi_os_mutex_unlock(&s->calls.lock);
}

static void turn_done(kvi_commit_call *call)
{
    turn *t = KVI_CONTAINER_OF(call, turn, call);
    kvi_api_store *s = t->snap.store;
    kvi_list failed;

    kvi_api_commit_settle(s, call);
    if (!call->err) {
        t->snap.view.seq = call->view->snapshot.seq;
        t->snap.view.now_ms = call->view->snapshot.now_ms;
    }
    kvi_list_init(&failed);
    release_parked(s, t, &failed);
    KVI_LIST_EACH_SAFE(l, &failed) {
        kvi_list_remove(l);
        kvi_api_execute_end(KVI_CONTAINER_OF(l, kvi_api_submitted, link),
                            kvi_api_commit_code(call));
    }
    KVI_LIST_EACH_SAFE(l, &t->waiters)
        kvi_api_owner_call_end(&KVI_CONTAINER_OF(l, waiter, link)->call);
    kvi_api_snap_unref(&t->snap);
}

static void turn_arrived(kvi_post *post, kvi_node *n)
{
    turn *t = KVI_CONTAINER_OF(post, turn, post);
    kvi_api_store *s = t->snap.store;

    kvi_os_mutex_lock(&s->calls.lock);
    if (s->serial_state.shared == &t->snap)
        s->serial_state.shared = NULL;
    kvi_os_mutex_unlock(&s->calls.lock);
    kvi_commit_log_begin(kvi_node_commit_log(n), &t->call);
}

static void waiter_arrived(kvi_post *post, kvi_node *n)
{
    waiter *w = KVI_CONTAINER_OF(post, waiter, call.post);
    turn *t = w->turn;

    if (t->state != TURN_RESERVED) {
        kvi_api_owner_call_end(&w->call);
        return;
    }
    kvi_list_push_back(&t->waiters, &w->link);
    if (w->begins)
        kvi_commit_log_begin(kvi_node_commit_log(n), &t->call);
}

/* --- reserving -------------------------------------------------------------------------------- */

/** Allocates a snapshot that is yet to be taken, with one reference for the caller and one for the
 *  node. Returns NULL if out of memory. */
static turn *turn_new(kvi_api_store *s, const kv_op *op)
{
    turn *t = kvi_mem_zalloc(s->env.mem, 1, sizeof *t);

    if (!t) {
        kvi_error_note("cannot allocate %zu bytes for a snapshot", sizeof *t);
        return NULL;
    }
    kvi_api_snap_init(&t->snap, s);
    kvi_api_snap_ref(&t->snap);
    t->post = (kvi_post){.run = turn_arrived, .for_client = true};
    t->call.kind = KVI_COMMIT_READ;
    t->call.timeout_ns = kvi_api_timeout_ns(s, op);
    t->call.done = turn_done;
    kvi_list_init(&t->post.link);
    kvi_list_init(&t->parked);
    kvi_list_init(&t->waiters);
    return t;
}

static bool is_usable(const kv_snap *snap)
{
    return snap && turn_of(snap)->state != TURN_FAILED;
}

/** Makes *held refer to t. *held was NULL or referred to a failed snapshot, so no snapshot of the
 *  engine has to be released. */
static void replace(kv_snap **held, turn *t)
{
    if (*held)
        kvi_api_snap_unref(*held);
    *held = &t->snap;
}

/** Does the work of kvi_api_turn_reserve(), under calls.lock. Sets *wake if the node must be
 *  woken. */
static int reserve_locked(kvi_api_store *s, const kv_op *op, kv_snap **held, bool *wake)
{
    turn *t = s->serial_state.shared ? turn_of(s->serial_state.shared) : NULL;

    if (is_usable(*held))
        return KV_OK;
    if (t && t->call.timeout_ns == kvi_api_timeout_ns(s, op)) {
        kvi_api_snap_ref(&t->snap);
    } else {
        t = turn_new(s, op);
        if (!t)
            return KV_ENOMEM;
        s->serial_state.shared = &t->snap;
        *wake = kvi_node_post_locked(s->node, &t->post);
    }
    replace(held, t);
    return KV_OK;
}

int kvi_api_turn_reserve(kvi_api_store *s, const kv_op *op, kv_snap **held)
{
    bool wake = false;
    int err;

    kvi_os_mutex_lock(&s->calls.lock);
    err = s->calls.closing ? kvi_error_set(KV_ECANCELED, "the store is being closed")
                           : reserve_locked(s, op, held, &wake);
    kvi_os_mutex_unlock(&s->calls.lock);
    if (wake)
        kvi_node_wake(s->node);
    return err;
}

static int wait_for(turn *t, bool begins)
{
    waiter w = {
        .call.post = {.run = waiter_arrived, .for_client = true}, .turn = t, .begins = begins};

    if (t->state == TURN_RESERVED)
        kvi_api_owner_call_post(t->snap.store, &w.call);
    return kvi_api_commit_code(&t->call);
}

int kvi_api_turn_await(kvi_api_store *s, const kv_op *op, kv_snap **held)
{
    turn *t;

    if (is_usable(*held))
        return wait_for(turn_of(*held), false);
    t = turn_new(s, op);
    if (!t)
        return KV_ENOMEM;
    replace(held, t);
    return wait_for(t, true);
}

int kvi_api_turn_outcome(const kv_snap *snap, bool waits)
{
    turn *t = turn_of(snap);

    return t->state == TURN_RESERVED && !waits ? KVI_PENDING : wait_for(t, false);
}

/* --- submitted calls -------------------------------------------------------------------------- */

static void refusal_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_submitted *call = KVI_CONTAINER_OF(post, kvi_api_submitted, ordered.post);

    (void)n;
    kvi_api_execute_end(call, kvi_error_set(call->ordered.err, "%s", call->ordered.detail));
}

/** Asks the owner thread to end a call with err and this thread's error detail. The caller cannot
 *  end the call itself, because that takes calls.lock, which the caller already holds. Returns like
 *  kvi_node_post_locked(). */
static bool refuse(kvi_api_store *s, kvi_api_submitted *call, int err)
{
    call->state = KVI_API_SUBMITTED_RUNNING;
    call->ordered.err = err;
    (void)snprintf(call->ordered.detail, sizeof call->ordered.detail, "%s", kvi_error_detail());
    call->ordered.post = (kvi_post){.run = refusal_arrived, .for_client = true};
    return kvi_node_post_locked(s->node, &call->ordered.post);
}

/** Returns the address of the field that holds a call's snapshot, or NULL if the library need not
 *  reserve one. */
static kv_snap **turn_slot(kvi_api_submitted *call)
{
    if (call->op.txn)
        return &call->op.txn->turn;
    if (kvi_api_has_object(call))
        return call->ordered.iter_turn;
    return call->op.snapshot ? NULL : &call->ordered.turn;
}

bool kvi_api_turn_enqueue(kvi_api_store *s, kvi_api_submitted *call)
{
    kv_snap **held = turn_slot(call);
    const kv_snap *snap = call->op.snapshot ? call->op.snapshot : call->ordered.iter_snap;
    bool wake = false;
    int err;

    if (held && reads(call) && !is_usable(*held)) {
        err = reserve_locked(s, &call->op, held, &wake);
        if (err)
            return refuse(s, call, err);
        if (call->op.txn)
            call->op.txn->reads.borrowed = &(*held)->view;
    }
    if (call->ordered.turn)
        call->op.snapshot = call->ordered.turn;
    if (held)
        snap = *held;
    err = snap ? kvi_api_turn_outcome(snap, false) : KV_OK;
    if (err == KVI_PENDING) {
        kvi_list_push_back(&turn_of(snap)->parked, &call->link);
        return wake;
    }
    if (err && reads(call))
        return refuse(s, call, err);
    kvi_api_serial_hand_to_runner(s, call);
    return true;
}
