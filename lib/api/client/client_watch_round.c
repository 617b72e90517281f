/*
 * Drives the rounds of a client's watch by fetches; see client_watch.h for the contract.
 */
#include "api/client/client_watch.h"
#include "api/result.h"
#include "cluster/commits/commit_format.h"

#define WATCH_KEYS_AT_ONCE 64u
#define WATCH_PAGE_ENTRIES 256u
/* Pause between a watch's rounds of reads while it waits for a key to expire. The commit log's time
 * may lag behind the client's estimate, so a round can come too early. */
#define EXPIRY_PAUSE_NS    (20 * KVI_MS_NS)

static kvi_api_client *client_of_watch(const kvi_api_client_watch *w)
{
    return kvi_api_client_of(w->space.store);
}

static uint64_t watch_now_ns(const kvi_api_client_watch *w)
{
    return client_of_watch(w)->service.cluster->now_ns;
}

/* --- the end of a round ----------------------------------------------------------------------- */

static void release_round(kvi_api_client_watch *w)
{
    if (w->snap)
        kvi_api_snap_unref(&w->snap->snap);
    w->snap = NULL;
    w->entries = kvi_field_reader_of(kvi_slice_of(NULL, 0));
    w->is_listing = false;
    kvi_buf_deinit(&w->asked);
    kvi_buf_deinit(&w->answered);
}

void kvi_api_client_watch_put_back(kvi_api_client_watch *w)
{
    w->news |= w->snap != NULL;
    kvi_watch_rounds_put_back(&w->rounds);
    release_round(w);
}

void kvi_api_client_watch_unsubscribe(kvi_api_client_watch *w)
{
    kvi_api_client *c = client_of_watch(w);

    if (!w->subscription)
        return;
    if (w->subscription->handle != 0)
        (void)kvi_map_remove(&c->watches->subscribed, w->subscription->handle);
    kvi_channel_release_handle(&c->channel, w->subscription);
    w->subscription = NULL;
}

/** Saves an error and this thread's error message, for the call that next reads the watch. */
static void keep_error(kvi_api_client_watch *w, int err)
{
    const kvi_mem *mem = w->space.store->env.mem;

    kvi_mem_free(mem, w->detail);
    w->detail = kvi_mem_dup(mem, kvi_error_detail(), strlen(kvi_error_detail()) + 1);
    w->err = err;
}

/* Only the first of several consecutive errors is reported, and the next call then retries at once.
 * After each further error, the watch pauses before it retries. */
void kvi_api_client_watch_fail(kvi_api_client_watch *w, int err)
{
    bool is_first = kvi_watch_rounds_fail(&w->rounds);

    if (is_first)
        keep_error(w, err);
    w->retry_ns = is_first ? 0 : watch_now_ns(w) + KVI_API_CLIENT_WATCH_RETRY_NS;
    release_round(w);
}

static void forget_keys(kvi_api_client_watch *w)
{
    release_round(w);
    kvi_api_client_watch_unsubscribe(w);
    kvi_watch_rounds_deinit(&w->rounds);
    kvi_buf_deinit(&w->listed);
}

void kvi_api_client_watch_stop(kvi_api_client_watch *w)
{
    if (w->fetching)
        kvi_api_fetch_cancel(&w->fetch);
    forget_keys(w);
    kvi_mem_free(w->space.store->env.mem, w->detail);
    w->detail = NULL;
}

/** Handles an error in the watch's current round of reads. KV_ENOENT and KV_ETOOBIG end the
 *  watch. */
static void round_failed(kvi_api_client_watch *w, int err)
{
    if (err != KV_ENOENT && err != KV_ETOOBIG) {
        kvi_api_client_watch_fail(w, err);
        return;
    }
    keep_error(w, err);
    w->ended = true;
    forget_keys(w);
}

/* --- fetches ---------------------------------------------------------------------------------- */

/** Skips the first key of a fetch, because the member cannot read that key, so that the other keys
 *  are still reported. */
static void skip_first_key(kvi_api_client_watch *w, int err)
{
    kvi_field_reader r = kvi_field_reader_of(kvi_buf_slice(&w->asked));

    if (kvi_watch_rounds_skip(&w->rounds, kvi_field_get_bytes(&r, SIZE_MAX)))
        keep_error(w, err);
}

static void name_subscription(kvi_api_client_watch *w)
{
    w->subscription->channel = w->fetch.call.m.channel;
    w->subscription->handle = w->fetch.call.m.id;
}

static void watch_fetched(kvi_api_fetch *f, int err)
{
    kvi_api_client_watch *w = f->user;
    uint8_t what = f->call.m.what;

    w->fetching = false;
    if (err && what == KVI_WIRE_CHANNEL_WATCH && f->call.m.id != 0)
        /* Record the subscription's handle, because the member may still create it. */
        name_subscription(w);
    /* The member may have sent and forgotten its changed keys, so all keys must be compared. */
    if (err && what == KVI_WIRE_CHANNEL_CHANGES && f->call.m.id != 0)
        kvi_watch_rounds_mark_all(&w->rounds);
    if (err && what == KVI_WIRE_CHANNEL_WATCH)
        kvi_api_client_watch_unsubscribe(w);
    if (err && f->call.m.handle != 0 && f->call.m.channel != client_of_watch(w)->channel.id)
        kvi_api_client_watch_put_back(w);
    else if ((err == KV_ECORRUPT || err == KV_ETOOBIG) && what == KVI_WIRE_CHANNEL_GET)
        skip_first_key(w, err);
    else if (err == KV_ETOOBIG) /* a value is too large; the listing continues once it is gone */
        kvi_api_client_watch_fail(w, err);
    else if (err)
        round_failed(w, err);
    kvi_api_client_watch_wake(w);
}

static int begin_watch_fetch(kvi_api_client_watch *w,
                             int (*take)(kvi_api_fetch *, int, const kvi_wire_channel_answer *))
{
    w->fetching = true;
    w->fetch.take = take;
    w->fetch.done = watch_fetched;
    w->fetch.user = w;
    kvi_api_fetch_begin(&w->fetch);
    return KVI_PENDING;
}

static int take_subscription(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_watch *w = f->user;
    kvi_api_client *c = client_of_watch(w);

    (void)a;
    if (err)
        return err;
    name_subscription(w);
    if (w->has_missed)
        kvi_watch_rounds_mark_all(&w->rounds);
    w->has_missed = w->news = true;
    return kvi_map_insert(&c->watches->subscribed, f->call.m.id, w);
}

static int subscribe_watch(kvi_api_client_watch *w)
{
    kvi_api_store *s = w->space.store;

    w->subscription = kvi_mem_zalloc(s->env.mem, 1, sizeof *w->subscription);
    if (!w->subscription)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a watch");
    kvi_api_fetch_init(&w->fetch, s, KVI_WIRE_CHANNEL_WATCH, NULL);
    w->fetch.call.m.body = w->key;
    w->fetch.call.m.prefix = (w->of->flags & KV_WATCH_PREFIX) != 0;
    return begin_watch_fetch(w, take_subscription);
}

static bool is_watched(const kvi_api_client_watch *w, kvi_slice key)
{
    return key.len >= w->key.len && key.len > w->space.prefix_len &&
           memcmp(key.data, w->key.data, w->key.len) == 0;
}

static int take_changes(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_field_reader r = kvi_field_reader_of(a->body);
    kvi_api_client_watch *w = f->user;

    if (err)
        return err;
    if (a->numbers[0] != 0)
        kvi_watch_rounds_mark_all(&w->rounds);
    while (kvi_field_left(&r) > 0) {
        kvi_slice key = kvi_field_get_bytes(&r, KVI_LSM_KEY_MAX);

        if (is_watched(w, key))
            kvi_watch_rounds_mark(&w->rounds, key);
    }
    kvi_watch_rounds_retry(&w->rounds);
    if (kvi_watch_rounds_begin(&w->rounds, (int64_t)a->view_ms))
        kvi_buf_clear(&w->listed);
    return KV_OK;
}

static int ask_changes(kvi_api_client_watch *w)
{
    w->snap = kvi_api_client_snap_new(w->space.store, KVI_WIRE_KEEP_ALWAYS, false);
    if (!w->snap)
        return KV_ENOMEM;
    w->news = false;
    kvi_api_fetch_init(&w->fetch, w->space.store, KVI_WIRE_CHANNEL_CHANGES, NULL);
    w->fetch.call.m.channel = w->subscription->channel;
    w->fetch.call.m.handle = w->subscription->handle;
    w->fetch.snap = w->snap;
    return begin_watch_fetch(w, take_changes);
}

static int take_watched_entries(kvi_api_fetch *f, int err, const kvi_wire_channel_answer *a)
{
    kvi_api_client_watch *w = f->user;

    if (!err)
        err = kvi_buf_set(&w->answered, a->body.data, a->body.len);
    if (err)
        return err;
    w->keys = kvi_field_reader_of(kvi_buf_slice(&w->asked));
    w->entries = kvi_field_reader_of(kvi_buf_slice(&w->answered));
    w->is_listing = f->call.m.what == KVI_WIRE_CHANNEL_PAGE;
    w->more = a->more;
    return KV_OK;
}

static int ask_entries(kvi_api_client_watch *w, uint8_t what)
{
    kvi_api_fetch_init(&w->fetch, w->space.store, what, NULL);
    w->fetch.call.m.body = kvi_buf_slice(&w->asked);
    w->fetch.call.m.limit = WATCH_PAGE_ENTRIES;
    if (w->reader == &w->request)
        w->fetch.call.result_space = &w->space.store->calls.result_space;
    w->fetch.snap = w->snap;
    return begin_watch_fetch(w, take_watched_entries);
}

static int ask_keys(kvi_api_client_watch *w)
{
    kvi_slice keys[WATCH_KEYS_AT_ONCE];
    size_t count = kvi_watch_rounds_peek(&w->rounds, keys, WATCH_KEYS_AT_ONCE);
    int err = KV_OK;

    kvi_buf_clear(&w->asked);
    for (size_t i = 0; !err && i < count && w->asked.len < KVI_LSM_KEY_MAX; i++)
        err = kvi_commit_string_append(&w->asked, keys[i]);
    return err ? err : ask_entries(w, KVI_WIRE_CHANNEL_GET);
}

static int ask_listing(kvi_api_client_watch *w)
{
    size_t skip = w->space.prefix_len;
    kvi_api_key end;
    int err = kvi_api_key_init(&end, &w->space,
                               kvi_slice_of(kvi_slice_bytes(w->key) + skip, w->key.len - skip));

    if (err)
        return err;
    kvi_api_key_to_prefix_end(&end);
    err = kvi_api_bounds_encode(&w->asked, w->listed.len > 0 ? kvi_buf_slice(&w->listed) : w->key,
                                kvi_api_key_slice(&end));
    kvi_api_key_deinit(&end, &w->space);
    return err ? err : ask_entries(w, KVI_WIRE_CHANNEL_PAGE);
}

/* --- events ----------------------------------------------------------------------------------- */

static int fill_event(const kvi_api_client_watch *w, const kvi_lsm_entry *e, kv_result *result)
{
    size_t skip = w->space.prefix_len;
    int err = kvi_api_result_prepare(result, w->space.store);

    if (!err)
        err = kvi_buf_set(&result->held->ordered_key, kvi_slice_bytes(e->key) + skip,
                          e->key.len - skip);
    if (!err)
        err = kvi_api_client_fill(result, &w->space, e->key, e);
    if (err && err != KV_ENOTFOUND)
        return err;
    result->key = kvi_buf_slice(&result->held->ordered_key);
    return KV_OK;
}

/** Passes the next entry of the last fetch to the watch's current round. KVI_AGAIN: the entry
 *  causes no event. */
static int note_entry(kvi_api_client_watch *w, kv_result *result)
{
    kvi_lsm_entry e;
    int err = kvi_api_entry_next(&w->entries, &e);

    if (!err && !w->is_listing)
        e.key = kvi_field_get_bytes(&w->keys, SIZE_MAX);
    if (!err && !is_watched(w, e.key))
        err = kvi_error_set(KV_ECORRUPT, "the answer of a member has a key that is not watched");
    if (!err)
        err = fill_event(w, &e, result);
    /* Reserve first, because nothing may fail once the event counts as reported. */
    if (!err && w->is_listing)
        err = kvi_buf_reserve(&w->listed, e.key.len + 1);
    if (!err)
        err = kvi_watch_rounds_note(&w->rounds, e.key, e.seq, e.expires_ms, &result->event);
    if (!err && w->is_listing) {
        memcpy(w->listed.data, e.key.data, e.key.len);
        w->listed.data[e.key.len] = 0;
        w->listed.len = e.key.len + 1;
    }
    /* Free the memory, because the application may not read the watch again for a long time. */
    if (kvi_field_left(&w->entries) == 0)
        kvi_buf_deinit(&w->answered);
    return err || result->event ? err : KVI_AGAIN;
}

uint64_t kvi_api_client_watch_due_ns(const kvi_api_client_watch *w)
{
    int64_t left_ms = kvi_watch_rounds_next_expiry_ms(&w->rounds);
    uint64_t now_ns = watch_now_ns(w);

    if (w->rounds.failing)
        return w->retry_ns;
    if (w->news || !w->subscription)
        return 0;
    if (left_ms == KVI_WATCH_NEVER)
        return UINT64_MAX;
    left_ms -= client_of_watch(w)->channel.time_ms + (int64_t)(now_ns / KVI_MS_NS);
    now_ns += left_ms > 0 ? kvi_min_u64((uint64_t)left_ms, UINT32_MAX) * KVI_MS_NS : 0;
    return kvi_max_u64(now_ns, w->retry_ns);
}

static int begin_watch_round(kvi_api_client_watch *w)
{
    if (w->subscription && w->subscription->channel != client_of_watch(w)->channel.id)
        kvi_api_client_watch_unsubscribe(w);
    if ((w->reader->opens && w->subscription) || kvi_api_client_watch_due_ns(w) > watch_now_ns(w))
        return KV_ENOTFOUND;
    return w->subscription ? ask_changes(w) : subscribe_watch(w);
}

static int end_watch_round(kvi_api_client_watch *w, kv_result *result)
{
    bool is_current = kvi_watch_rounds_end(&w->rounds);

    release_round(w);
    w->retry_ns =
        watch_now_ns(w) + (w->rounds.failing ? KVI_API_CLIENT_WATCH_RETRY_NS : EXPIRY_PAUSE_NS);
    result->event = is_current ? KV_EVENT_CURRENT : 0;
    return is_current ? KV_OK : KVI_AGAIN;
}

static int take_watch_step(kvi_api_client_watch *w, kv_result *result)
{
    if (kvi_field_left(&w->entries) > 0)
        return note_entry(w, result);
    if (w->is_listing && !w->more) {
        kvi_watch_rounds_end_listing(&w->rounds);
        kvi_buf_deinit(&w->listed);
    }
    w->is_listing = false;
    switch (kvi_watch_rounds_step(&w->rounds)) {
    case KVI_WATCH_IDLE:
        return begin_watch_round(w);
    case KVI_WATCH_MISSED:
        kvi_watch_rounds_note_missed(&w->rounds);
        result->event = KV_EVENT_MISSED;
        return KV_OK;
    case KVI_WATCH_READ:
        return ask_keys(w);
    case KVI_WATCH_LIST:
        return ask_listing(w);
    case KVI_WATCH_END:
        break;
    }
    return end_watch_round(w, result);
}

int kvi_api_client_watch_read(kvi_api_client_watch *w)
{
    kv_result *result = w->reader->result;
    int err = KVI_AGAIN;

    while (err == KVI_AGAIN && !w->err) {
        err = w->fetching ? KVI_PENDING : take_watch_step(w, result);
        if (err)
            kvi_api_result_clear(result);
        if (err < 0 && err != KV_ENOTFOUND) {
            round_failed(w, err);
            err = KVI_AGAIN;
        }
    }
    if (err != KVI_AGAIN)
        return err;
    err = kvi_error_set(w->err, "%s", w->detail ? w->detail : "the watch has failed");
    if (!w->ended)
        w->err = KV_OK;
    return err;
}
