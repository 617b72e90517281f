/*
 * Short forms for tests of watches. Events are written as text: "k=v" for a value, "-k" for a key
 * that is gone, "." for KV_EVENT_CURRENT, "?" for KV_EVENT_MISSED, and "!" with the number of an
 * error. A space follows each.
 */
#ifndef KVT_UNIT_API_WATCH_FIXTURE_H
#define KVT_UNIT_API_WATCH_FIXTURE_H

#include "unit/api/fixture.h"

#define KVT_EVENTS_MAX 256u

typedef struct kvt_events {
    char text[KVT_EVENTS_MAX];
} kvt_events;

static inline kv_watch *kvt_watch(kv *db, const char *key, uint32_t flags)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_watch *w;

    o.key = (kv_slice){key, strlen(key)};
    o.flags = flags;
    OK(kv_watch_open(db, &o, &w));
    return w;
}

static inline void kvt_events_add(kvt_events *e, int err, const kv_result *r)
{
    size_t len = strlen(e->text), left = sizeof e->text - len;
    char *end = e->text + len;

    if (err)
        (void)snprintf(end, left, "!%d ", -err);
    else if (r->event == KV_EVENT_VALUE)
        (void)snprintf(end, left, "%.*s=%.*s ", (int)r->key.len, (const char *)r->key.data,
                       (int)r->values[0].len, (const char *)r->values[0].data);
    else if (r->event == KV_EVENT_GONE)
        (void)snprintf(end, left, "-%.*s ", (int)r->key.len, (const char *)r->key.data);
    else
        (void)snprintf(end, left, "%s ", r->event == KV_EVENT_CURRENT ? "." : "?");
}

/** Takes up to `most` events without waiting. Stops after an error. */
static inline kvt_events kvt_events_take(kv_watch *w, unsigned most)
{
    kv_result r = KV_RESULT_INIT;
    kvt_events e = {{0}};
    int err = KV_OK;

    for (unsigned i = 0; i < most && !err; i++) {
        err = kv_watch_next(w, 0, &r);
        if (err != KV_ENOTFOUND)
            kvt_events_add(&e, err, &r);
    }
    kv_result_free(&r);
    return e;
}

/** Requires that the next `most` events, or all if there are fewer, are these. */
#define NEXT_EVENTS(w, most, expected)                                            \
    do {                                                                          \
        kvt_events taken_ = kvt_events_take((w), (most));                         \
        cr_assert_str_eq(taken_.text, (expected), "events: \"%s\"", taken_.text); \
    } while (0)

#define EVENTS(w, expected) NEXT_EVENTS((w), 100000, (expected))

/** Puts the keys "k00000" and so on, with first <= number < end. */
static inline void kvt_put_numbered(kv *db, unsigned first, unsigned end, const char *value)
{
    for (unsigned i = first; i < end; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%05u", i);
        kvt_put(db, key, value);
    }
}

static inline int kvt_submit_watch(kv *db, kv_watch *w, kv_done_fn *done, void *user,
                                   uint64_t *ticket)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_WATCH;
    q.watch = w;
    return kv_submit(db, &q, done, user, ticket);
}

#endif
