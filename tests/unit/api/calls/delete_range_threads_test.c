/*
 * Range deletes with threads. Each writer replaces all of its keys by a batch that deletes the
 * range and puts new keys. A reader sees exactly one such batch, whatever is flushed and compacted
 * in the meantime.
 */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "kv.h"
#include "support/check.h"
#include "support/tags.h"

#define WRITERS 2u
#define TURNS   1500u
#define KEYS    8u

typedef struct writer {
    kv *db;
    uint8_t name;
    pthread_t thread;
} writer;

static _Atomic uint32_t at_work;

static void replace(const writer *w, kv_batch *b, uint32_t turn)
{
    static const uint8_t filler[400];
    kv_range range = KV_RANGE_INIT;

    range.prefix = (kv_slice){&w->name, 1};
    OK(kv_batch_delete_range(b, &range));
    for (uint8_t i = 0; i < KEYS; i++) {
        /* Different from the keys of the previous batch. */
        uint8_t key[3] = {w->name, i, (uint8_t)(turn % 5)};
        uint8_t value[sizeof turn + sizeof filler];

        memcpy(value, &turn, sizeof turn);
        memcpy(value + sizeof turn, filler, sizeof filler);
        OK(kv_batch_put(b, key, sizeof key, value, sizeof value, NULL));
    }
    OK(kv_batch_commit(b, NULL, NULL));
}

static void *write_turns(void *arg)
{
    const writer *w = arg;
    kv_batch *b;

    OK(kv_batch_new(w->db, &b));
    for (uint32_t turn = 0; turn < TURNS; turn++)
        replace(w, b, turn);
    kv_batch_free(b);
    atomic_fetch_sub(&at_work, 1);
    return NULL;
}

static void check_walk(kv_iter *it, uint8_t name)
{
    kv_range range = KV_RANGE_INIT;
    kv_entry e = KV_ENTRY_INIT;
    uint32_t count = 0, first = 0;

    range.prefix = (kv_slice){&name, 1};
    OK(kv_iter_renew(it, &range));
    while (kv_iter_next(it, &e) == KV_OK) {
        uint32_t turn;

        memcpy(&turn, e.value.data, sizeof turn);
        if (count++ == 0)
            first = turn;
        cr_assert_eq(turn, first, "a walk sees turns %u and %u", first, turn);
    }
    cr_assert(count == 0 || count == KEYS, "a walk sees %u keys of turn %u", count, first);
}

Test(api_delete_range_threads, a_range_is_replaced_as_a_whole, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    writer writers[WRITERS];
    kv_iter *it;
    kv *db;

    o.memory = 8 << 20;
    OK(kv_open(NULL, &o, &db));
    OK(kv_iter_open(db, NULL, &it));
    atomic_store(&at_work, WRITERS);
    for (uint8_t i = 0; i < WRITERS; i++) {
        writers[i] = (writer){.db = db, .name = i};
        cr_assert_eq(pthread_create(&writers[i].thread, NULL, write_turns, &writers[i]), 0);
    }
    for (uint8_t i = 0; atomic_load(&at_work) > 0; i++)
        check_walk(it, i % WRITERS);
    for (uint8_t i = 0; i < WRITERS; i++) {
        cr_assert_eq(pthread_join(writers[i].thread, NULL), 0);
        check_walk(it, i);
    }
    kv_iter_close(it);
    OK(kv_close(db));
}
