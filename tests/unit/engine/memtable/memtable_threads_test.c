/*
 * Threads that add to a memtable while others read.
 */
#include "engine/memtable/memtable.h"

#include <criterion/criterion.h>

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "support/cursors.h"
#include "support/tags.h"
#include "system/base/bytes.h"
#include "unit/engine/memtable/fixture.h"

enum { WRITERS = 4, READERS = 2, ADDED_EACH = 6000, SHARED_KEYS = 500 };

/* Each writer has its own sequence numbers, and all write to the same keys. */
typedef struct writer {
    pthread_t thread;
    uint64_t number;
    _Atomic uint64_t published; /* number of entries it has added */
} writer;

static writer writers[WRITERS];
static bool side_by_side; /* all write to neighbouring keys */
static bool in_groups;    /* each adds groups of ascending keys, between those of the others */
static _Atomic unsigned ready;
static _Atomic unsigned complaints;

static uint64_t seq_of(uint64_t writer_no, uint64_t i)
{
    return i * WRITERS + writer_no + 1;
}

static void key_of(uint64_t writer_no, uint64_t i, uint8_t key[8])
{
    if (in_groups) {
        kvi_put_be64(key, seq_of(writer_no, i));
        return;
    }
    kvi_put_be64(key, side_by_side ? i / 8 : kvi_mix64(kvi_mix64(writer_no + 1) + i) % SHARED_KEYS);
}

static void *write_many(void *arg)
{
    const unsigned count = in_groups ? KVI_MEMTABLE_ADDITIONS_MAX : 1;
    writer *w = arg;

    atomic_fetch_add(&ready, 1);
    while (atomic_load(&ready) < WRITERS) /* all start at the same time */
        sched_yield();
    for (uint64_t i = 0; i < ADDED_EACH; i += count) {
        kvi_memtable_addition group[KVI_MEMTABLE_ADDITIONS_MAX];
        uint8_t keys[KVI_MEMTABLE_ADDITIONS_MAX][8];

        for (unsigned k = 0; k < count; k++) {
            uint64_t tag = kvi_tag(seq_of(w->number, i + k), KVI_KIND_PUT);

            key_of(w->number, i + k, keys[k]);
            group[k] = (kvi_memtable_addition){{keys[k], 8}, {keys[k], 8}, tag, 0};
        }
        if (!kvi_memtable_claim(table, count * kvi_memtable_need(8, 8)))
            abort();
        kvi_memtable_add_many(table, group, count);
        atomic_store_explicit(&w->published, i + count, memory_order_release);
    }
    return NULL;
}

/* Moves over all entries. They must be in order, each with the value of its key, and include
 * everything published before. */
static void walk_once(kvi_cursor *c)
{
    uint64_t published = 0, met = 0, last_tag = 0;
    uint8_t last[8] = {0};

    for (size_t i = 0; i < WRITERS; i++)
        published += atomic_load_explicit(&writers[i].published, memory_order_acquire);
    if (c->ops->first(c) != KV_OK)
        complaints++;
    while (c->valid) {
        if (met > 0 && kvi_entry_cmp(kvi_slice_of(last, 8), last_tag, c->key, c->tag) >= 0)
            complaints++;
        if (!kvi_slice_eq(c->key, c->value))
            complaints++;
        memcpy(last, c->key.data, 8);
        last_tag = c->tag;
        met++;
        if (c->ops->next(c) != KV_OK)
            complaints++;
    }
    if (met < published)
        complaints++;
}

/* Gets a key that a writer has published. The result must be that entry or a newer one. */
static void get_once(kvt_rng *rng)
{
    writer *w = &writers[kvt_rng_below(rng, WRITERS)];
    uint64_t published = atomic_load_explicit(&w->published, memory_order_acquire);
    uint64_t i, tag = 0;
    uint8_t key[8];
    kvi_slice value;

    if (published == 0)
        return;
    i = kvt_rng_below(rng, 4) ? published - 1 : kvt_rng_below(rng, published);
    key_of(w->number, i, key);
    if (!get(kvi_slice_of(key, 8), KVI_TAG_NEWEST, &tag, &value) ||
        kvi_tag_seq(tag) < seq_of(w->number, i) || memcmp(value.data, key, 8) != 0)
        complaints++;
    if (!get(kvi_slice_of(key, 8), KVI_TAG_SEEK(seq_of(w->number, i)), &tag, &value) ||
        kvi_tag_seq(tag) != seq_of(w->number, i))
        complaints++;
}

static bool all_done(void)
{
    for (size_t i = 0; i < WRITERS; i++)
        if (atomic_load(&writers[i].published) < ADDED_EACH)
            return false;
    return true;
}

static void *read_many(void *arg)
{
    kvi_cursor *c;
    kvt_rng rng;
    bool done;

    kvt_rng_init(&rng, (uint64_t)(uintptr_t)arg);
    if (kvi_memtable_cursor(table, &mem, &c) != KV_OK)
        abort();
    do {
        done = all_done();
        walk_once(c);
        for (int i = 0; i < 300; i++)
            get_once(&rng);
    } while (!done);
    c->ops->close(c);
    return NULL;
}

static void check_all_there(void)
{
    uint64_t met = 0;
    kvi_cursor *c;

    cr_assert_eq(kvi_memtable_count(table), WRITERS * ADDED_EACH);
    check_levels();
    cr_assert_eq(kvi_memtable_cursor(table, &mem, &c), KV_OK);
    for (uint64_t w = 0; w < WRITERS; w++) {
        for (uint64_t i = 0; i < ADDED_EACH; i++) {
            uint8_t key[8];
            kvi_slice value;
            uint64_t tag, want = kvi_tag(seq_of(w, i), KVI_KIND_PUT);

            key_of(w, i, key);
            cr_assert(get(kvi_slice_of(key, 8), want, &tag, &value));
            cr_assert_eq(tag, want);
            cr_assert_eq(c->ops->seek(c, kvi_slice_of(key, 8), want), KV_OK);
            cr_assert(c->valid && c->tag == want);
        }
    }
    cr_assert_eq(c->ops->first(c), KV_OK);
    for (; c->valid; met++)
        cr_assert_eq(c->ops->next(c), KV_OK);
    cr_assert_eq(met, WRITERS * ADDED_EACH);
    c->ops->close(c);
}

static void run_threads(size_t reader_count)
{
    pthread_t readers[READERS];

    start((size_t)4 << 20);
    atomic_store(&complaints, 0);
    atomic_store(&ready, 0);
    for (size_t i = 0; i < WRITERS; i++) {
        writers[i].number = i;
        atomic_store(&writers[i].published, 0);
    }
    for (size_t i = 0; i < WRITERS; i++)
        cr_assert_eq(pthread_create(&writers[i].thread, NULL, write_many, &writers[i]), 0);
    for (size_t i = 0; i < reader_count; i++)
        cr_assert_eq(pthread_create(&readers[i], NULL, read_many, (void *)(uintptr_t)(i + 1)), 0);
    for (size_t i = 0; i < WRITERS; i++)
        pthread_join(writers[i].thread, NULL);
    for (size_t i = 0; i < reader_count; i++)
        pthread_join(readers[i], NULL);
    cr_assert_eq(atomic_load(&complaints), 0);
    check_all_there();
}

Test(memtable, threads_add_while_others_read, TAGS(clock), .init = setup, .fini = teardown)
{
    side_by_side = in_groups = false;
    run_threads(READERS);
}

Test(memtable, threads_add_at_the_same_place, TAGS(clock), .init = setup, .fini = teardown)
{
    side_by_side = true;
    for (int turn = 0; turn < 10; turn++) {
        in_groups = turn % 2 == 1;
        run_threads(0);
        kvi_memtable_unref(table);
        table = NULL;
    }
}
