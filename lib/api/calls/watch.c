/*
 * kv_watch_open(), kv_watch_next() and kv_watch_close(); see api/watch.h for the contract.
 */
#include "api/watch.h"

#include "api/check.h"
#include "api/layout.h"
#include "api/result.h"
#include "system/os/cancel.h"

static int check_options(const kv_watch_options *o)
{
    int err = kvi_api_check_not_null(o, "options");

    if (!err)
        err = kvi_api_check_struct("kv_watch_options", o->size, sizeof *o, o->flags,
                                   KV_WATCH_PREFIX | KV_WATCH_CHANGES);
    if (!err)
        err = kvi_api_check_bound(o->key, "kv_watch_options.key");
    if (!err && o->key.len == 0 && !(o->flags & KV_WATCH_PREFIX))
        err = kvi_error_set(KV_EINVAL,
                            "kv_watch_options.key is empty; set KV_WATCH_PREFIX to watch all keys");
    return err;
}

static void watch_init(kv_watch *w, const kv *db, const kv_watch_options *o)
{
    uint8_t *key = (uint8_t *)(w + 1);

    w->space = *db;
    w->space.use = NULL;
    memcpy(key, db->prefix, db->prefix_len);
    if (o->key.len > 0)
        memcpy(key + db->prefix_len, o->key.data, o->key.len);
    w->key = kvi_slice_of(key, db->prefix_len + o->key.len);
    w->memory = o->memory > 0 ? o->memory : db->store->budget.limit / KVI_API_WATCH_DIVISOR;
    w->flags = o->flags;
    atomic_init(&w->refs, 1);
}

int kv_watch_open(kv *db, const kv_watch_options *options, kv_watch **out)
{
    kv_watch_options own;
    size_t bytes;
    void *w;
    int err = kvi_api_check_may_block(db);

    kvi_os_cancel_point();
    options = KVI_CURRENT_STRUCT(options, &own);
    if (!err)
        err = check_options(options);
    if (!err)
        err = kvi_api_check_not_null(out, "out");
    if (err)
        return err;
    bytes = sizeof(kv_watch) + db->prefix_len + options->key.len;
    err = kvi_api_watch_alloc(db->store, bytes, &w);
    if (err)
        return err;
    watch_init(w, db, options);
    err = db->store->layout->watch_open(w);
    if (err) {
        kvi_api_watch_free(db->store, w, bytes);
        return err;
    }
    kvi_api_borrow(db->store, KVI_API_LIVE_WATCHES);
    *out = w;
    return KV_OK;
}

/** Waits for an event. Meanwhile this thread is registered as the watch's reader. */
static int read_event(kv_watch *w, uint64_t wait_ns, kv_result *result)
{
    kvi_os_mutex *lock = &w->space.store->calls.lock;
    int err;

    kvi_os_mutex_lock(lock);
    err = kvi_api_watch_check_unused(w);
    w->blocking |= !err;
    kvi_os_mutex_unlock(lock);
    if (err)
        return err;
    err = w->ops->next(w, wait_ns, result);
    kvi_os_mutex_lock(lock);
    w->blocking = false;
    kvi_os_mutex_unlock(lock);
    return err;
}

/** Does the work of kv_watch_next(). too_old: the application's kv_result is of an older version,
 *  and has no field for the event. */
static int next_current(kv_watch *w, uint32_t wait_ms, kv_result *result, bool too_old)
{
    int err = kvi_api_result_check(result);

    if (err)
        return err;
    kvi_api_result_clear(result);
    err = kvi_api_check_not_null(w, "watch");
    if (!err)
        err = kvi_api_check_may_block(&w->space);
    if (!err)
        err = kvi_api_check_not_null(result, "result");
    if (!err && too_old)
        err = kvi_error_set(KV_EINVAL, "kv_result.size is that of an older kv.h, whose result "
                                       "has no field for the event of a watch");
    if (!err)
        err = kvi_api_result_prepare(result, w->space.store);
    if (!err)
        err = read_event(w, wait_ms * KVI_MS_NS, result);
    if (err)
        kvi_api_result_clear(result);
    return kvi_api_result_end(result, err);
}

int kv_watch_next(kv_watch *watch, uint32_t wait_ms, kv_result *result)
{
    kv_result own, *r;
    int err;

    kvi_os_cancel_point();
    r = kvi_api_result_current(result, &own);
    err = next_current(watch, wait_ms, r, result && result->size <= offsetof(kv_result, event));
    kvi_struct_copy_out(result, r);
    return err;
}

void kv_watch_close(kv_watch *watch)
{
    kvi_api_store *s;
    uint64_t ticket;

    if (!watch || kvi_os_forked(&watch->space.store->fork))
        return;
    s = watch->space.store;
    kvi_os_mutex_lock(&s->calls.lock);
    watch->closed = true;
    ticket = watch->call && watch->call->state != KVI_API_SUBMITTED_ENDED ? watch->call->ticket : 0;
    kvi_os_mutex_unlock(&s->calls.lock);
    if (ticket != 0)
        (void)kv_cancel(&s->root, ticket); /* fails only if the request has just ended */
    if (watch->ops->close)
        watch->ops->close(watch);
    kvi_api_watch_unref(watch);
    kvi_api_end_borrow(s, KVI_API_LIVE_WATCHES);
}
