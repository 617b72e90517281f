/*
 * Opens watches, changes their records and checks their events; see the header for the contract.
 */
#include "cluster/watcher.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/temp_store.h"
#include "system/base/base.h"

#define EVENT_WAIT_MS 30000u

static int wrong(const kv_result *r, uint64_t number)
{
    fprintf(stderr, "kv_bench: the watch of record %" PRIu64 " has a wrong event of kind %u\n",
            number, (unsigned)r->event);
    return KV_ECORRUPT;
}

/** Waits for the next event of a watch. It is an error if none comes. */
static int next_event(kv_watch *watch, kv_result *r)
{
    int err = kv_watch_next(watch, EVENT_WAIT_MS, r);
    if (err == KV_ENOTFOUND)
        fprintf(stderr, "kv_bench: a watch has had no event for %u ms\n", EVENT_WAIT_MS);
    return err;
}

void watcher_close(watcher *w)
{
    for (size_t i = 0; i < w->count; i++)
        kv_watch_close(w->watches[i]);
    free(w->watches);
    *w = (watcher){NULL, 0};
}

int watcher_open(watcher *w, kv *db, const load *l)
{
    char key[RECORD_KEY_LEN];
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    o.key = (kv_slice){key, sizeof key};
    watcher_close(w);
    w->watches = calloc((size_t)l->count, sizeof(kv_watch *));
    if (w->watches == NULL)
        return KV_ENOMEM;
    for (; w->count < l->count; w->count++) {
        record_key(key, l->base + w->count);
        int err = kv_watch_open(db, &o, &w->watches[w->count]);
        if (err != KV_OK)
            return err;
    }
    int err = KV_OK;
    for (size_t i = 0; err == KV_OK && i < w->count; i++) {
        err = next_event(w->watches[i], &r);
        if (err == KV_OK && r.event != KV_EVENT_CURRENT)
            err = wrong(&r, l->base + i);
    }
    kv_result_free(&r);
    return err;
}

/** Returns whether the event has the value that the record had `age` changes ago. */
static bool has_value(const kv_result *r, const load *l, uint64_t number, unsigned age)
{
    unsigned char scratch[LOAD_VALUE_MAX];
    uint64_t named;
    return r->event == KV_EVENT_VALUE && record_number(r->key.data, r->key.len, &named) &&
           named == number && r->count == 1 &&
           record_is_value(r->values[0].data, r->values[0].len, scratch, l->value_size,
                           l->seed - age, number);
}

/** Skips what the previous change may have left: the end of its round and, in an available
 *  keyspace, events with the older value from reads during its put. */
static int await_one(kv_watch *watch, const load *l, uint64_t number, kv_result *r)
{
    for (;;) {
        int err = next_event(watch, r);
        if (err != KV_OK || has_value(r, l, number, 0))
            return err;
        if (r->event == KV_EVENT_VALUE && !has_value(r, l, number, 1) &&
            !has_value(r, l, number, 2))
            return wrong(r, number);
    }
}

int watcher_await(const watcher *w, const load *l, uint64_t *at_ns)
{
    kv_result r = KV_RESULT_INIT;
    int err = KV_OK;
    for (size_t i = 0; err == KV_OK && i < w->count; i++)
        err = await_one(w->watches[i], l, l->base + i, &r);
    *at_ns = clock_ns();
    kv_result_free(&r);
    return err;
}

int watcher_change(kv *db, const load *l, uint64_t *at_ns)
{
    const struct timespec pause = {(time_t)(l->warm_ns / KVI_SECOND_NS),
                                   (long)(l->warm_ns % KVI_SECOND_NS)};
    char key[RECORD_KEY_LEN];
    unsigned char value[LOAD_VALUE_MAX];
    kv_op op = KV_OP_INIT;
    int err = KV_OK;
    op.flags = KV_OVERWRITE;
    nanosleep(&pause, NULL);
    *at_ns = clock_ns();
    for (uint64_t i = 0; err == KV_OK && i < l->count; i++) {
        record_key(key, l->base + i);
        record_value(value, l->value_size, l->seed, l->base + i);
        err = kv_put(db, key, sizeof key, value, l->value_size, &op, NULL);
    }
    return err;
}
