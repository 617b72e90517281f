/* Batches, iterators, snapshots, transactions and watches. No call of JavaScript waits for the disk
   or the network. */
#include "addon.h"

#include <stdlib.h>

static void release(const object *o)
{
    kv_batch_free(o->batch);
    kv_iter_close(o->iter);
    kv_snapshot_free(o->snapshot);
    kv_txn_free(o->txn);
    kv_watch_close(o->watch);
}

napi_value addon_adopt(napi_env env, store *s, const object *made)
{
    napi_value handle = NULL;
    object *o = malloc(sizeof *o);

    if (!o) {
        release(made);
        return NULL;
    }
    *o = *made;
    o->link = &s->objects;
    if ((o->next = s->objects))
        o->next->link = &o->next;
    s->objects = o;
    napi_create_external(env, o, NULL, NULL, &handle);
    return handle;
}

/* Hands over what a call has made, or throws the call's error. */
static napi_value adopt(napi_env env, store *s, int err, const object *made)
{
    if (err != KV_OK)
        return addon_throw(env, err);
    napi_value handle = addon_adopt(env, s, made);

    return handle ? handle : addon_throw(env, kv_fail(KV_ENOMEM, "no memory for an object"));
}

void addon_free_objects(store *s)
{
    for (object *o; (o = s->objects); free(o)) {
        /* A snapshot must outlive its requests, and kv_close() would cancel them too late. */
        if (o->snapshot)
            addon_finish_requests(s);
        s->objects = o->next;
        release(o);
    }
}

/* free(object) */
napi_value addon_free(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;

    addon_arguments(env, info, 1, &handle);
    object *o = addon_pointer(env, handle);

    if ((*o->link = o->next))
        o->next->link = o->link;
    release(o);
    free(o);
    return NULL;
}

/* snapshot(store). It would wait for submitted writes, so the caller lets them complete first. */
napi_value addon_snapshot(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;
    object made = {0};

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    return adopt(env, s, kv_snapshot(s->space, &made.snapshot), &made);
}

static kv_range range_of(napi_env env, napi_value from)
{
    kv_range range = KV_RANGE_INIT;

    range.from = addon_buffer(env, addon_field(env, from, "from"));
    range.to = addon_buffer(env, addon_field(env, from, "to"));
    range.prefix = addon_buffer(env, addon_field(env, from, "prefix"));
    return range;
}

static size_t longest_bound(const kv_range *range)
{
    size_t len = range->from.len > range->to.len ? range->from.len : range->to.len;

    return len > range->prefix.len ? len : range->prefix.len;
}

/* iterator(store, range, view). The view is a snapshot, a transaction or undefined. */
napi_value addon_iterator(napi_env env, napi_callback_info info)
{
    napi_value args[3];
    object made = {0};

    addon_arguments(env, info, 3, args);
    store *s = addon_pointer(env, args[0]);
    kv_range range = range_of(env, args[1]);
    const object *view = addon_pointer(env, args[2]);

    range.snapshot = view ? view->snapshot : NULL;
    range.txn = view ? view->txn : NULL;
    int err = kv_iter_open(s->space, &range, &made.iter);

    return err == KV_OK ? adopt(env, s, err, &made)
                        : addon_throw_for_key(env, err, longest_bound(&range));
}

/* seek(iterator, key) */
napi_value addon_seek(napi_env env, napi_callback_info info)
{
    napi_value args[2];

    addon_arguments(env, info, 2, args);
    const object *o = addon_pointer(env, args[0]);
    kv_slice key = addon_buffer(env, args[1]);

    return addon_throw_for_key(env, kv_iter_seek(o->iter, key.data, key.len), key.len);
}

/* batch(store) */
napi_value addon_batch(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;
    object made = {0};

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    return adopt(env, s, kv_batch_new(s->space, &made.batch), &made);
}

/* batchAdd(batch, key, isPut, value, ttl) */
napi_value addon_batch_add(napi_env env, napi_callback_info info)
{
    napi_value args[5];
    kv_op op = KV_OP_INIT;
    bytes key, value;

    addon_arguments(env, info, 5, args);
    const object *o = addon_pointer(env, args[0]);
    int err = addon_bytes_init(&key, env, args[1]);

    if (err == KV_OK && addon_flag(env, args[2])) {
        op.ttl_ms = addon_number(env, args[4]);
        if ((err = addon_bytes_init(&value, env, args[3])) == KV_OK)
            err = kv_batch_put(o->batch, key.slice.data, key.slice.len, value.slice.data,
                               value.slice.len, &op);
        addon_bytes_deinit(&value);
    } else if (err == KV_OK) {
        err = kv_batch_delete(o->batch, key.slice.data, key.slice.len);
    }
    addon_bytes_deinit(&key);
    return addon_throw_for_key(env, err, key.slice.len);
}

/* batchClear(batch, range) */
napi_value addon_batch_clear(napi_env env, napi_callback_info info)
{
    napi_value args[2];

    addon_arguments(env, info, 2, args);
    const object *o = addon_pointer(env, args[0]);
    kv_range range = range_of(env, args[1]);

    return addon_throw_for_key(env, kv_batch_delete_range(o->batch, &range), longest_bound(&range));
}

/* transaction(store) */
napi_value addon_transaction(napi_env env, napi_callback_info info)
{
    napi_value handle = NULL;
    object made = {0};

    addon_arguments(env, info, 1, &handle);
    store *s = addon_pointer(env, handle);

    return adopt(env, s, kv_txn_new(s->space, &made.txn), &made);
}

/* watch(store, { key, isPrefix, changesOnly, memory }). In a cluster, it returns a promise. */
napi_value addon_watch(napi_env env, napi_callback_info info)
{
    kv_watch_options options = KV_WATCH_OPTIONS_INIT;
    napi_value args[2];
    object made = {0};

    addon_arguments(env, info, 2, args);
    store *s = addon_pointer(env, args[0]);

    options.key = addon_buffer(env, addon_field(env, args[1], "key"));
    options.memory = (size_t)addon_number(env, addon_field(env, args[1], "memory"));
    if (addon_flag(env, addon_field(env, args[1], "isPrefix")))
        options.flags |= KV_WATCH_PREFIX;
    if (addon_flag(env, addon_field(env, args[1], "changesOnly")))
        options.flags |= KV_WATCH_CHANGES;
    if (s->options.store.mode != KV_STEPPED)
        return addon_open_watch_in_pool(s, &options);
    int err = kv_watch_open(s->space, &options, &made.watch);

    return err == KV_OK ? adopt(env, s, err, &made)
                        : addon_throw_for_key(env, err, options.key.len);
}
