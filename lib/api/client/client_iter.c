/*
 * The iterators of a client. In a KV_SERIALIZABLE cluster, an iterator is a cursor
 * (client_cursor.h), whose entries a transaction merges with its own writes. In a sharded cluster,
 * it is an iterator of placed_iter.c. An iterator that is opened before the mode of the cluster is
 * known has the state for both kinds.
 */
#include "api/check.h"
#include "api/client/client_cursor.h"
#include "api/page.h"
#include "api/range.h"
#include "api/txn/txn_iter.h"
#include "api/txn_state.h"

/** The state of an iterator in a KV_SERIALIZABLE cluster. */
typedef struct member_walk {
    kvi_api_cursor cursor;
    kvi_api_txn_iter *in_txn;
    bool owns_snapshot;
} member_walk;

typedef struct kvi_api_client_iter {
    kv space; /* the keyspace's handle, without a key prefix */
    kvi_api_placed_iter *placed;
    /* The error of a seek in `placed` while the cluster's mode was unknown, or KV_OK. */
    int refused;
    member_walk walk;
    bool walks;
} client_iter;

static client_iter *client_iter_of(kvi_api_placed_iter *w)
{
    return (void *)w;
}

static enum kvi_api_client_mode mode_of(const client_iter *it)
{
    return it->space.store->client_state.mode;
}

/** Returns the iterator's handle with the key prefix of a KV_SERIALIZABLE cluster, even if the mode
 *  is still unknown. */
static kv physical_space(const client_iter *it)
{
    kv space = it->space;

    kvi_api_set_prefix(&space);
    return space;
}

/* --- opening ---------------------------------------------------------------------------------- */

static void walk_deinit(member_walk *w)
{
    kvi_api_txn_iter_free(w->in_txn);
    kvi_api_cursor_deinit(&w->cursor);
}

/** Gives *out a reference to the snapshot in which `range` is to be read. Sets *is_new if the
 *  member has not been asked to take it yet. */
static int snapshot_for(kvi_api_store *s, const kv_range *range, kvi_api_client_snap **out,
                        bool *is_new)
{
    int err = range->txn ? kvi_api_object_check_idle(&range->txn->object) : KV_OK;

    *is_new = !err && !range->snapshot && !(range->txn && range->txn->turn);
    *out = kvi_api_client_snap_of(range->snapshot);
    if (!err && range->txn)
        err = kvi_api_client_txn_snap(range->txn, out);
    if (*out)
        kvi_api_snap_ref(&(*out)->snap);
    else if (!err)
        *out = kvi_api_client_snap_new(s, KVI_WIRE_KEEP_IF_MORE, true);
    return err || *out ? err : KV_ENOMEM;
}

/* Asks the member for the snapshot. If the caller may block, waits until the snapshot is taken, so
 * that the iterator shows no write that another node makes after this call. */
static int take_new_snapshot(kvi_api_store *s, kvi_api_cursor *cursor)
{
    int err = kvi_api_cursor_prefetch(cursor);

    if (err) { /* forget the page request, because a transaction may keep the snapshot */
        kvi_buf_clear(&cursor->snap->asked);
        return err;
    }
    if (kvi_api_is_serial_client(s) && !kvi_api_is_event_loop(s))
        return kvi_api_client_snap_await(cursor->snap);
    kvi_api_client_snap_reserve(cursor->snap);
    return KV_OK;
}

/** Gives an iterator a new cursor over the bounds. After a failure the iterator is unchanged. */
static int begin_walk(client_iter *it, const kv_range *range, const kvi_lsm_bounds *b)
{
    kvi_api_store *s = it->space.store;
    member_walk w = {.owns_snapshot = !range->snapshot && !range->txn};
    kvi_api_client_snap *snap;
    bool is_new;
    int err = snapshot_for(s, range, &snap, &is_new);

    if (err)
        return err;
    err = kvi_api_cursor_init(&w.cursor, snap, b, physical_space(it).prefix_len);
    kvi_api_snap_unref(&snap->snap);
    if (!err && range->txn)
        err = kvi_api_txn_iter_new(range->txn, b, &w.in_txn);
    if (!err && is_new)
        err = take_new_snapshot(s, &w.cursor);
    if (err || it->walks)
        walk_deinit(err ? &w : &it->walk);
    if (err)
        return err;
    it->walk = w;
    it->walks = true;
    return KV_OK;
}

static int walk_range(client_iter *it, const kv_range *range)
{
    const kv space = physical_space(it);
    kvi_api_bounds b;
    int err = kvi_api_bounds_init(&b, &space, range);

    if (err)
        return err;
    err = begin_walk(it, range, &b.physical);
    kvi_api_bounds_deinit(&b, &space);
    return err;
}

static void client_iter_close(kvi_api_placed_iter *w)
{
    client_iter *it = client_iter_of(w);

    if (it->placed)
        kvi_api_placed_iterators.close(it->placed);
    if (it->walks)
        walk_deinit(&it->walk);
    kvi_mem_free(it->space.store->env.mem, it);
}

/** Decides whether a range is valid. placed_err is the result of checking it by the rules of a
 *  sharded cluster. If these rules refuse a range that a KV_SERIALIZABLE cluster may accept, waits
 *  until the mode of the cluster is known, and updates *mode. */
static int judge_range(kvi_api_store *s, int placed_err, enum kvi_api_client_mode *mode)
{
    char detail[KVI_ERROR_DETAIL_MAX];
    int err;

    if (placed_err != KV_EINVAL || *mode != KVI_API_MODE_UNKNOWN)
        return placed_err;
    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    err = kvi_api_learn_mode(s, NULL);
    *mode = s->client_state.mode;
    return err || *mode == KVI_API_MODE_SERIAL ? err : kvi_error_set(placed_err, "%s", detail);
}

static int client_iter_open(const kv *db, const kv_range *range, kvi_api_placed_iter **out)
{
    enum kvi_api_client_mode mode = db->store->client_state.mode;
    client_iter *it = kvi_mem_zalloc(db->store->env.mem, 1, sizeof *it);
    int err = KV_OK;

    if (!it)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for an iterator", sizeof *it);
    it->space = *db;
    if (mode != KVI_API_MODE_SERIAL)
        err = kvi_api_placed_iterators.open(db, range, &it->placed);
    err = judge_range(db->store, err, &mode);
    if (!err && mode != KVI_API_MODE_PLAIN)
        err = walk_range(it, range);
    if (err)
        client_iter_close((void *)it);
    else
        *out = (void *)it;
    return err;
}

static int renew_member_walk(client_iter *it)
{
    const kvi_api_cursor *c = &it->walk.cursor;
    kv_range range = KV_RANGE_INIT;

    if (it->walk.in_txn)
        return kvi_api_txn_iter_rewind(it->walk.in_txn);
    range.snapshot = it->walk.owns_snapshot ? NULL : &c->snap->snap;
    return begin_walk(it, &range,
                      &(kvi_lsm_bounds){kvi_buf_slice(&c->from), kvi_buf_slice(&c->to)});
}

static int client_iter_renew(kvi_api_placed_iter *w, const kv_range *range)
{
    client_iter *it = client_iter_of(w);
    enum kvi_api_client_mode mode = mode_of(it);
    int err =
        mode == KVI_API_MODE_SERIAL ? KV_OK : kvi_api_placed_iterators.renew(it->placed, range);

    it->refused = KV_OK;
    err = judge_range(it->space.store, err, &mode);
    if (err || mode == KVI_API_MODE_PLAIN)
        return err;
    return range ? walk_range(it, range) : renew_member_walk(it);
}

static kv_txn *client_iter_txn(const kvi_api_placed_iter *w)
{
    const client_iter *it = (const void *)w;

    return it->walk.in_txn ? kvi_api_txn_iter_txn(it->walk.in_txn) : NULL;
}

/* --- seeking ---------------------------------------------------------------------------------- */

static int seek_physical(client_iter *it, kvi_slice key)
{
    return it->walk.in_txn ? kvi_api_txn_iter_seek(it->walk.in_txn, key)
                           : kvi_api_cursor_seek(&it->walk.cursor, key);
}

static int client_iter_seek(kvi_api_placed_iter *w, kvi_slice key)
{
    client_iter *it = client_iter_of(w);
    enum kvi_api_client_mode mode = mode_of(it);
    const kv space = physical_space(it);
    kvi_api_key physical;
    int err = KV_OK;

    if (mode != KVI_API_MODE_SERIAL)
        err = kvi_api_placed_iterators.seek(it->placed, key);
    it->refused = mode == KVI_API_MODE_UNKNOWN ? err : KV_OK;
    if (mode == KVI_API_MODE_PLAIN)
        return err;
    err = kvi_api_key_init(&physical, &space, key);
    if (err)
        return err;
    err = seek_physical(it, kvi_api_key_slice(&physical));
    kvi_api_key_deinit(&physical, &space);
    return err;
}

static int client_iter_seek_last(kvi_api_placed_iter *w)
{
    client_iter *it = client_iter_of(w);
    enum kvi_api_client_mode mode = mode_of(it);
    int err = mode == KVI_API_MODE_SERIAL ? KV_OK : kvi_api_placed_iterators.seek_last(it->placed);

    it->refused = mode == KVI_API_MODE_UNKNOWN ? err : KV_OK;
    return mode == KVI_API_MODE_PLAIN ? err : seek_physical(it, kvi_buf_slice(&it->walk.cursor.to));
}

static int check_followed(const client_iter *it)
{
    if (!it->refused)
        return KV_OK;
    return kvi_error_set(it->refused, "the last seek, which was made before the client knew its "
                                      "cluster, has failed: seek or renew the iterator again");
}

/* --- moving ----------------------------------------------------------------------------------- */

static int try_move(client_iter *it, bool reverse, kv_entry *entry)
{
    kvi_api_cursor *c = &it->walk.cursor;
    const kvi_api_walk walk = {c, kvi_api_cursor_move, kvi_api_cursor_seek};
    kv_txn *txn = client_iter_txn((void *)it);
    kvi_lsm_entry e;
    int err;

    /* A transaction needs the snapshot's time even to read its own writes, so the snapshot must
     * exist first. */
    if (txn && !kvi_api_cursor_has_snapshot(c))
        return KVI_AGAIN;
    if (txn)
        (void)kvi_lsm_read_set_snapshot(&txn->reads);
    err = it->walk.in_txn ? kvi_api_txn_iter_move(it->walk.in_txn, &walk, reverse, &e)
                          : kvi_api_cursor_move(c, reverse, &e);
    if (err || !entry)
        return err;
    entry->flags = 0;
    entry->key = kvi_slice_of(kvi_slice_bytes(e.key) + c->prefix_len, e.key.len - c->prefix_len);
    entry->value = (kv_value){e.value.data, e.value.len,
                              kvi_lsm_expiry_date(it->space.store->lsm, e.expires_ms), 0};
    return KV_OK;
}

static int client_iter_move(kvi_api_placed_iter *w, bool reverse, kv_entry *entry)
{
    client_iter *it = client_iter_of(w);
    int err = kvi_api_learn_mode(it->space.store, NULL);

    if (!err && mode_of(it) == KVI_API_MODE_PLAIN) {
        err = check_followed(it);
        return err ? err : kvi_api_placed_iterators.move(it->placed, reverse, entry);
    }
    while (!err && (err = try_move(it, reverse, entry)) == KVI_AGAIN)
        err = kvi_api_cursor_fetch_now(&it->walk.cursor);
    return err;
}

/* --- submitted pages -------------------------------------------------------------------------- */

/** The argument that kvi_api_page_fill() passes to its move callback. It saves the last move's
 *  result, because kvi_api_page_fill() does not return that result if the page has entries. */
typedef struct page_move {
    client_iter *it;
    bool reverse;
    int err;
} page_move;

static int move_for_page(void *user, kv_entry *entry)
{
    page_move *m = user;

    m->err = try_move(m->it, m->reverse, entry);
    return m->err;
}

static void run_client_page(kvi_api_client_task *t);

static void page_fetched(kvi_api_fetch *f, int err)
{
    kvi_api_client_task *t = f->user;

    /* The iterator has already moved past the page's entries, so deliver them despite the error. */
    if (err)
        kvi_api_client_task_end(t, kvi_api_object_call_of(t->call)->result.count > 0 ? KV_OK : err);
    else
        run_client_page(t);
}

static bool pauses_pages(const kvi_api_client *c)
{
    return !c->stopped && kvi_api_results_are_full(c->store);
}

void kvi_api_client_pages_resume(kvi_api_client *c)
{
    while (!kvi_list_empty(&c->paused) && !pauses_pages(c)) {
        kvi_api_client_task *t = KVI_LIST_FIRST(&c->paused, kvi_api_client_task, held.link);

        kvi_list_remove(&t->held.link);
        kvi_service_due(&c->service, 0); /* the page's callback may be due */
        run_client_page(t);
    }
}

static void run_client_page(kvi_api_client_task *t)
{
    kvi_api_client *c = kvi_api_client_of(t->call->space.store);
    page_move m = {t->iter, t->call->ask.call == KV_REQUEST_PREV, KV_OK};
    int err;

    /* Pause the request for a page only after its snapshot is taken. Otherwise the page could show
     * writes that were submitted later. */
    if (pauses_pages(c) && t->iter->walk.cursor.snap->state == KVI_API_SNAP_TAKEN &&
        kvi_api_object_call_of(t->call)->result.count == 0) {
        t->fetches = false;
        kvi_list_push_back(&c->paused, &t->held.link);
        return;
    }
    err = kvi_api_page_fill(t->call, move_for_page, &m);
    if (m.err != KVI_AGAIN) {
        kvi_api_client_task_end(t, err);
        return;
    }
    kvi_api_cursor_ask(&t->iter->walk.cursor, &t->work.fetch, &t->call->op);
    kvi_api_client_task_fetch(t, page_fetched);
}

static int client_iter_prepare(kvi_api_submitted *call, kvi_api_placed_iter *w)
{
    client_iter *it = client_iter_of(w);
    enum kvi_api_client_mode mode = mode_of(it);
    int err;

    if (mode == KVI_API_MODE_PLAIN) {
        err = check_followed(it);
        return err ? err : kvi_api_placed_iterators.prepare(call, it->placed);
    }
    err = kvi_api_client_task_add(call, mode);
    if (err)
        return err;
    call->placed.task->iter = it;
    call->placed.task->run_page = run_client_page;
    return KV_OK;
}

const kvi_api_placed_iter_ops kvi_api_client_iterators = {
    .open = client_iter_open,
    .close = client_iter_close,
    .renew = client_iter_renew,
    .seek = client_iter_seek,
    .seek_last = client_iter_seek_last,
    .move = client_iter_move,
    .prepare = client_iter_prepare,
    .txn = client_iter_txn,
};
