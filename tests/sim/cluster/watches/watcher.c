/*
 * A host with a watch; see the header, to which the numbers in parentheses refer.
 */
#include "sim/cluster/watches/watcher.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "system/base/hash.h"

static void fail(kvt_watcher *w, const char *format, ...) __attribute__((format(printf, 2, 3)));

static void fail(kvt_watcher *w, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    if (!w->why[0])
        (void)vsnprintf(w->why, sizeof w->why, format, args);
    va_end(args);
}

kv_slice kvt_watcher_key(const char *prefix, unsigned key, char out[KVT_WATCHER_KEY_MAX])
{
    return (kv_slice){out, (size_t)snprintf(out, KVT_WATCHER_KEY_MAX, "%s%02u", prefix, key)};
}

static kvt_watched state_of(const kv_result *result)
{
    kvt_watched s = {0, 0};

    for (uint32_t i = 0; i < result->count; i++)
        s.values = kvi_hash64(result->values[i].data, result->values[i].len,
                              s.values + (uint64_t)result->values[i].expires_ms) |
                   1;
    if (result->count > 0)
        s.context = kvi_hash64(result->context.data, result->context.len, 0);
    return s;
}

/* Returns the number of a key; KVT_WATCHER_KEYS: it is outside of the range. */
static unsigned number_of(const kvt_watcher *w, kv_slice name)
{
    char text[KVT_WATCHER_KEY_MAX];

    for (unsigned key = w->first; key < w->first + w->count; key++)
        if (kvt_watcher_key(w->prefix, key, text).len == name.len &&
            memcmp(text, name.data, name.len) == 0)
            return key;
    return KVT_WATCHER_KEYS;
}

static void take_change(kvt_watcher *w, const kv_result *result)
{
    unsigned key = number_of(w, result->key);
    kvt_watched now = state_of(result);

    if (key == KVT_WATCHER_KEYS || (result->event == KV_EVENT_VALUE) != (result->count > 0)) {
        fail(w, "event %u has %u values for the key \"%.*s\"", result->event, result->count,
             (int)result->key.len, (const char *)result->key.data);
        return;
    }
    if (now.values == w->copy[key].values && (!w->restamps || now.context == w->copy[key].context))
        fail(w, "event %u repeats the last one of key %u", result->event, key); /* (1) */
    w->copy[key] = now;
    w->events++;
    if (w->seen)
        w->seen(w, key, result);
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kvt_watcher *w = user;
    bool current = !err && result->event == KV_EVENT_CURRENT;

    (void)ticket;
    w->asking = false;
    if (!w->watch)
        return;
    if (err && (w->err || err == KV_ENOENT || err == KV_ETOOBIG || err == KV_ENOTFOUND))
        fail(w, "%s after %s: %s", kv_strerror(err), kv_strerror(w->err), kv_error_detail());
    else if (current && w->current)
        fail(w, "KV_EVENT_CURRENT ends a round without events"); /* (2) */
    else if (!err && !current)
        take_change(w, result);
    w->current = current;
    w->errors += err != KV_OK;
    if (err || current)
        w->err = err;
    if (!w->sleeps && !w->why[0])
        kvt_watcher_wake(w);
}

void kvt_watcher_wake(kvt_watcher *w)
{
    kv_request q = KV_REQUEST_INIT;

    w->sleeps = false;
    if (!w->watch || w->asking)
        return;
    q.call = KV_REQUEST_WATCH;
    q.watch = w->watch;
    w->asking = kv_submit(w->db, &q, answered, w, NULL) == KV_OK;
    if (!w->asking)
        fail(w, "kv_submit(): %s", kv_error_detail());
}

void kvt_watcher_open(kvt_watcher *w, kv *db)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    char key[KVT_WATCHER_KEY_MAX];

    o.flags = w->count > 1 ? KV_WATCH_PREFIX : 0;
    o.key = w->count > 1 ? (kv_slice){w->prefix, strlen(w->prefix)}
                         : kvt_watcher_key(w->prefix, w->first, key);
    w->db = db;
    w->current = false;
    w->err = KV_OK;
    memset(w->copy, 0, sizeof w->copy);
    if (kv_watch_open(db, &o, &w->watch))
        fail(w, "kv_watch_open(): %s", kv_error_detail());
    kvt_watcher_wake(w);
}

void kvt_watcher_close(kvt_watcher *w)
{
    kv_watch_close(w->watch);
    w->watch = NULL;
}

static int compare_with_get(kvt_watcher *w, unsigned key, uint8_t r)
{
    char text[KVT_WATCHER_KEY_MAX];
    kv_slice name = kvt_watcher_key(w->prefix, key, text);
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    kvt_watched stored;
    int err;

    op.flags = KV_PRIMARIES_ONLY;
    op.r = r;
    err = kv_get(w->db, name.data, name.len, &op, &result);
    stored = state_of(&result);
    kv_result_free(&result);
    if (err && err != KV_ENOTFOUND && err != KV_ESIBLINGS)
        return err;
    if (stored.values != w->copy[key].values ||
        (w->strong && stored.context != w->copy[key].context))
        return KV_ECONFLICT;
    return KV_OK;
}

/* A watch may have read an uncertain write from the only replica that has it. */
int kvt_watcher_compare_key(kvt_watcher *w, unsigned key)
{
    int err = compare_with_get(w, key, 0);

    return err == KV_ECONFLICT && !w->strong && !compare_with_get(w, key, KV_ALL) ? KV_OK : err;
}

int kvt_watcher_compare(kvt_watcher *w, unsigned *key)
{
    for (*key = w->first; *key < w->first + w->count; ++*key) {
        int err = kvt_watcher_compare_key(w, *key);

        if (err)
            return err;
    }
    return w->current ? KV_OK : KV_ECONFLICT;
}
