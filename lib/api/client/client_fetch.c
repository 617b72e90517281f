/*
 * One call to the member, and the snapshots that such calls take and read; see client.h for the
 * contract.
 */
#include "api/client/client.h"
#include "api/txn_state.h"
#include "cluster/commits/commit_format.h"

/* --- bodies ----------------------------------------------------------------------------------- */

int kvi_api_entry_next(kvi_field_reader *r, kvi_lsm_entry *out)
{
    kvi_commit_op op;

    if (!kvi_commit_op_next(r, &op) || op.number < 0 ||
        (op.kind == KVI_OP_PUT ? op.value.len < KVI_KEYSPACE_VERSION_LEN
                               : op.kind != KVI_OP_DELETE || op.value.len > 0))
        return kvi_error_set(KV_ECORRUPT, "the answer of a member is malformed");
    *out = (kvi_lsm_entry){op.key, op.value, op.number, 0};
    kvi_keyspace_take_version(&out->value, &out->seq);
    return KV_OK;
}

int kvi_api_bounds_encode(kvi_buf *body, kvi_slice from, kvi_slice to)
{
    int err;

    kvi_buf_clear(body);
    err = kvi_commit_string_append(body, from);
    return err ? err : kvi_commit_string_append(body, to);
}

/* --- the end of a fetch ----------------------------------------------------------------------- */

/** Passes the commit log's time from the last answer to the engine and to transactions, which
 *  compute expiry times with it. */
static void take_time(kvi_api_client *c)
{
    atomic_store_explicit(&c->store->client_state.time_ms, c->channel.time_ms,
                          memory_order_relaxed);
    if (c->offset_ms != c->channel.offset_ms) {
        c->offset_ms = c->channel.offset_ms;
        kvi_lsm_give_time(c->store->lsm, 1, c->offset_ms);
    }
}

/** Records the outcome of the call that asked the member to take a snapshot. */
static void settle_snapshot(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client *c = kvi_api_client_of(f->store);
    kvi_api_client_snap *snap = f->snap;
    kvi_channel_release *release = snap->release;
    bool taken = a && a->has_view;

    snap->channel = f->call.m.channel;
    snap->handle = f->call.m.id;
    if (!taken || !a->kept)
        snap->release = NULL;
    if (release) {
        *release = (kvi_channel_release){.channel = snap->channel, .handle = snap->handle};
        if (!a && snap->handle != 0) /* no answer came, so the member may still take the snapshot */
            kvi_channel_release_handle(&c->channel, release);
        else if (!snap->release)
            kvi_mem_free(f->store->env.mem, release);
    }
    if (taken) {
        snap->snap.view.now_ms = (int64_t)a->view_ms;
        return;
    }
    snap->err = err ? err : kvi_error_set(KV_ECORRUPT, "the answer of a member has no snapshot");
    (void)snprintf(snap->detail, sizeof snap->detail, "%s", kvi_error_detail());
}

static void wake_waiters(kvi_api_client_snap *snap, kvi_list *waiters, bool taken)
{
    while (!kvi_list_empty(waiters)) {
        kvi_api_fetch *f = KVI_LIST_FIRST(waiters, kvi_api_fetch, held.link);

        kvi_list_remove(&f->held.link);
        if (taken)
            kvi_api_fetch_begin(f);
        else
            f->done(f, kvi_error_set(snap->err, "%s", snap->detail));
    }
}

static void end_taking(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_snap *snap = f->snap;
    bool reported = f != &snap->reservation || !kvi_list_empty(&snap->waiters);
    kvi_list waiters;
    bool taken;

    /* The member may have released the snapshot after sending the first page, so that page cannot
     * be fetched again. If there is no memory for it, the snapshot fails. */
    if (a && f == &snap->reservation && kvi_buf_reserve(&snap->page, a->body.len) != KV_OK) {
        err = KV_ENOMEM;
        a = NULL;
    }
    taken = a && a->has_view;
    kvi_api_snap_ref(&snap->snap);
    kvi_list_init(&waiters);
    kvi_list_move(&waiters, &snap->waiters);
    settle_snapshot(f, err, a);
    if (!taken)
        err = snap->err;
    else if (f->take)
        err = f->take(f, err, a);
    snap->state = taken                       ? KVI_API_SNAP_TAKEN
                  : snap->retries && reported ? KVI_API_SNAP_NEW
                                              : KVI_API_SNAP_FAILED;
    f->done(f, err);
    wake_waiters(snap, &waiters, taken);
    kvi_api_snap_unref(&snap->snap);
}

static void fetch_ended(kvi_channel_call *call, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_fetch *f = KVI_CONTAINER_OF(call, kvi_api_fetch, call);

    f->in_channel = false;
    if (a)
        take_time(kvi_api_client_of(f->store));
    if (f->takes)
        end_taking(f, err, a);
    else
        f->done(f, a && f->take ? f->take(f, err, a) : err);
}

/* --- the beginning ---------------------------------------------------------------------------- */

void kvi_api_fetch_init(kvi_api_fetch *f, kvi_api_store *s, uint8_t what, const kv_op *op)
{
    *f = (kvi_api_fetch){.store = s};
    f->call.m.what = what;
    f->call.timeout_ns = kvi_api_timeout_ns(s, op);
    f->call.done = fetch_ended;
}

static void fetch_may_go(kvi_api_held *held, int err)
{
    kvi_api_fetch *f = KVI_CONTAINER_OF(held, kvi_api_fetch, held);
    kvi_api_client *c = kvi_api_client_of(f->store);

    /* An iterator may have asked for a snapshot before the mode of the cluster was known. */
    if (!err && !kvi_api_is_serial_client(f->store))
        err = kvi_error_set(KV_ENOTSUP, "the cluster has no snapshots");
    else if (!err && c->mismatch)
        err = kvi_error_set(KV_EINVAL, "the client was opened for a KV_SERIALIZABLE cluster, but "
                                       "this one has another mode or kv_policy.ttl_ms: open it "
                                       "again without kv_options.policy");
    if (err) {
        fetch_ended(&f->call, err, NULL);
        return;
    }
    f->in_channel = true;
    f->call.timeout_ns = kvi_api_held_time_left(c, held);
    kvi_channel_begin(&c->channel, &f->call);
}

static void send_fetch(kvi_api_fetch *f)
{
    f->call.m.id = 0;
    f->held.go = fetch_may_go;
    kvi_api_client_hold(kvi_api_client_of(f->store), &f->held, f->call.timeout_ns);
}

static void take_snapshot_with(kvi_api_fetch *f)
{
    kvi_api_client_snap *snap = f->snap;

    snap->state = KVI_API_SNAP_ASKED;
    f->takes = true;
    f->call.m.id = 0;
    f->call.m.keep = snap->keep;
    snap->release = kvi_mem_alloc(f->store->env.mem, sizeof *snap->release);
    if (snap->release)
        send_fetch(f);
    else
        end_taking(f, kvi_error_set(KV_ENOMEM, "cannot allocate memory for a snapshot"), NULL);
}

/* Keeps the iterator's first page, if the member has sent one along with the new snapshot.
 * Otherwise the iterator requests a page when it moves. */
static int take_first_page(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_snap *snap = f->snap;

    snap->more = a->more;
    snap->has_page = !err && snap->asked.len > 0;
    if (snap->has_page) /* the copy cannot fail, because end_taking() has reserved the memory */
        (void)!kvi_buf_set(&snap->page, a->body.data, a->body.len);
    return KV_OK;
}

static void reservation_done(kvi_api_fetch *f, int err)
{
    (void)err;
    kvi_api_snap_unref(&f->snap->snap);
}

static void begin_reservation(kvi_api_client_snap *snap)
{
    kvi_api_fetch *f = &snap->reservation;

    kvi_api_snap_ref(&snap->snap);
    kvi_api_fetch_init(f, snap->snap.store,
                       snap->asked.len > 0 ? KVI_WIRE_CHANNEL_PAGE : KVI_WIRE_CHANNEL_GET, NULL);
    f->call.m.body = kvi_buf_slice(&snap->asked);
    f->call.m.limit = KVI_API_FIRST_PAGE_ENTRIES;
    f->snap = snap;
    f->take = take_first_page;
    f->done = reservation_done;
    take_snapshot_with(f);
}

void kvi_api_fetch_begin(kvi_api_fetch *f)
{
    kvi_api_client_snap *snap = f->snap;

    f->takes = false;
    if (!snap) {
        send_fetch(f);
    } else if (snap->state == KVI_API_SNAP_NEW && !f->awaits) {
        take_snapshot_with(f);
    } else if (snap->state == KVI_API_SNAP_FAILED) {
        snap->state = snap->retries ? KVI_API_SNAP_NEW : KVI_API_SNAP_FAILED;
        f->done(f, kvi_error_set(snap->err, "%s", snap->detail));
    } else if (snap->state != KVI_API_SNAP_TAKEN) {
        kvi_list_push_back(&snap->waiters, &f->held.link);
        if (snap->state == KVI_API_SNAP_NEW)
            begin_reservation(snap);
    } else if (f->awaits) {
        f->done(f, KV_OK);
    } else {
        f->call.m.channel = snap->channel;
        f->call.m.handle = snap->handle;
        send_fetch(f);
    }
}

void kvi_api_fetch_cancel(kvi_api_fetch *f)
{
    if (f->in_channel) {
        kvi_channel_cancel(&kvi_api_client_of(f->store)->channel, &f->call);
        return;
    }
    kvi_list_remove(&f->held.link);
    fetch_ended(&f->call, kvi_error_set(KV_ECANCELED, "canceled by kv_cancel()"), NULL);
}

/* --- blocking calls --------------------------------------------------------------------------- */

typedef struct awaited_fetch {
    kvi_api_owner_call owner;
    kvi_api_fetch *fetch;
    int err;
    char detail[KVI_ERROR_DETAIL_MAX];
} awaited_fetch;

static void awaited_done(kvi_api_fetch *f, int err)
{
    awaited_fetch *w = f->user;

    w->err = err;
    if (err)
        memcpy(w->detail, kvi_error_detail(), strlen(kvi_error_detail()) + 1);
    kvi_api_owner_call_end(&w->owner);
}

static void awaited_arrived(kvi_post *post, kvi_node *n)
{
    (void)n;
    kvi_api_fetch_begin(KVI_CONTAINER_OF(post, awaited_fetch, owner.post)->fetch);
}

int kvi_api_fetch_run(kvi_api_fetch *f)
{
    awaited_fetch w;

    w.fetch = f;
    w.owner.post = (kvi_post){.run = awaited_arrived, .for_client = true};
    f->done = awaited_done;
    f->user = &w;
    kvi_api_owner_call_post(f->store, &w.owner);
    f->user = NULL;
    if (w.err == KV_ENOTFOUND && !*w.detail)
        return w.err;
    return w.err ? kvi_error_set(w.err, "%s", w.detail) : KV_OK;
}

/* --- snapshots -------------------------------------------------------------------------------- */

kvi_api_client_snap *kvi_api_client_snap_new(kvi_api_store *s, uint8_t keep, bool retries)
{
    kvi_api_client_snap *snap = kvi_mem_zalloc(s->env.mem, 1, sizeof *snap);

    if (!snap) {
        kvi_error_note("cannot allocate %zu bytes for a snapshot", sizeof *snap);
        return NULL;
    }
    kvi_api_snap_init(&snap->snap, s);
    snap->keep = keep;
    snap->retries = retries;
    kvi_buf_init(&snap->asked, s->env.mem);
    kvi_buf_init(&snap->page, s->env.mem);
    kvi_list_init(&snap->waiters);
    return snap;
}

int kvi_api_client_txn_snap(kv_txn *t, kvi_api_client_snap **out)
{
    if (!t->turn) {
        *out = kvi_api_client_snap_new(t->object.store, KVI_WIRE_KEEP_ALWAYS, true);
        if (!*out)
            return KV_ENOMEM;
        t->turn = &(*out)->snap;
        t->reads.borrowed = &t->turn->view;
    }
    *out = kvi_api_client_snap_of(t->turn);
    return KV_OK;
}

static void reservation_arrived(kvi_post *post, kvi_node *n)
{
    kvi_api_client_snap *snap = KVI_CONTAINER_OF(post, kvi_api_client_snap, post);

    (void)n;
    /* If only this posted callback still has a reference, the snapshot's user has freed the
     * snapshot, so no cluster member needs to create it. */
    if (snap->state == KVI_API_SNAP_NEW && snap->snap.refs > 1)
        begin_reservation(snap);
    kvi_api_snap_unref(&snap->snap);
}

void kvi_api_client_snap_reserve(kvi_api_client_snap *snap)
{
    kvi_api_snap_ref(&snap->snap);
    snap->post = (kvi_post){.run = reservation_arrived, .for_client = true};
    kvi_node_post(snap->snap.store->node, &snap->post);
}

int kvi_api_client_snap_await(kvi_api_client_snap *snap)
{
    kvi_api_fetch f;

    if (snap->state == KVI_API_SNAP_TAKEN)
        return KV_OK;
    kvi_api_fetch_init(&f, snap->snap.store, KVI_WIRE_CHANNEL_GET, NULL);
    f.snap = snap;
    f.awaits = true;
    return kvi_api_fetch_run(&f);
}

/* Only queues the release of the member's snapshot, because waking the owner thread would cost more
 * than keeping the snapshot a little longer. The release is sent with the next call to the member,
 * or at the latest by the client's tick, which runs each second. */
void kvi_api_client_snap_free(kv_snap *snap)
{
    kvi_api_client_snap *own = kvi_api_client_snap_of(snap);
    kvi_api_store *s = snap->store;
    kvi_api_client *c = kvi_api_client_of(s);

    if (own->release) {
        kvi_os_mutex_lock(&s->calls.lock);
        kvi_list_push_back(&c->releases, &own->release->link);
        c->any_releases = true;
        kvi_os_mutex_unlock(&s->calls.lock);
    }
    kvi_buf_deinit(&own->asked);
    kvi_buf_deinit(&own->page);
    kvi_mem_free(s->env.mem, own);
}

void kvi_api_client_take_releases(kvi_api_client *c)
{
    if (!c->any_releases)
        return;
    kvi_os_mutex_lock(&c->store->calls.lock);
    KVI_LIST_EACH_SAFE(l, &c->releases)
        kvi_channel_release_handle(&c->channel, KVI_CONTAINER_OF(l, kvi_channel_release, link));
    kvi_list_init(&c->releases);
    c->any_releases = false;
    kvi_os_mutex_unlock(&c->store->calls.lock);
}
