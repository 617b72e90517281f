/*
 * The memtable, compared with a model, and its capacity.
 */
#include "engine/memtable/memtable.h"

#include <criterion/criterion.h>

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "engine/memtable/memtable_node.h"
#include "support/cursors.h"
#include "system/base/bytes.h"
#include "system/base/error.h"
#include "unit/engine/memtable/fixture.h"

static size_t space_for(const kvt_model *m)
{
    size_t bytes = 8;

    for (size_t i = 0; i < m->count; i++)
        bytes += kvi_memtable_need(m->entries[i].key.len, m->entries[i].value.len);
    return bytes;
}

static void add_in_order(const kvt_model *m, const size_t *order, kvt_rng *rng)
{
    for (size_t i = 0; i < m->count;) { /* one by one, and in groups of every size */
        kvi_memtable_addition group[KVI_MEMTABLE_ADDITIONS_MAX];
        uint64_t wanted = 1 + kvt_rng_below(rng, KVI_MEMTABLE_ADDITIONS_MAX);
        unsigned count = 0;

        for (; count < wanted && i < m->count; count++, i++) {
            const kvt_entry *e = &m->entries[order[i]];

            group[count] = (kvi_memtable_addition){.key = e->key, .tag = e->tag};
            group[count].value = kvt_lsm_content(e, &group[count].expires_ms);
            cr_assert(kvi_memtable_claim(table, kvi_memtable_need(e->key.len, e->value.len)));
        }
        kvi_memtable_add_many(table, group, count);
    }
}

static void add_shuffled(const kvt_model *m, kvt_rng *rng)
{
    size_t *order = malloc((m->count + 1) * sizeof *order);

    cr_assert_not_null(order);
    for (size_t i = 0; i < m->count; i++) {
        size_t k = (size_t)kvt_rng_below(rng, i + 1);

        order[i] = order[k];
        order[k] = i;
    }
    add_in_order(m, order, rng);
    free(order);
}

/* Adds the entries one by one, as ascending runs that overlap each other. */
static void add_in_runs(const kvt_model *m, kvt_rng *rng)
{
    size_t runs = 1 + (size_t)kvt_rng_below(rng, 4);

    for (size_t run = 0; run < runs; run++)
        for (size_t i = 0; i < m->count; i++) {
            const kvt_entry *e = &m->entries[i];
            int64_t expires_ms = 0;
            kvi_slice value = kvt_lsm_content(e, &expires_ms);

            if (kvi_mix64(i / 5) % runs != run)
                continue;
            cr_assert(kvi_memtable_claim(table, kvi_memtable_need(e->key.len, e->value.len)));
            kvi_memtable_add(table, e->key, e->tag, expires_ms, value);
        }
}

/* Adds the entries in rounds, each of which has the next version of every key. The keys of a round
 * descend, so other keys come between an entry and the predecessors that it has kept. */
static void add_oldest_first(const kvt_model *m, kvt_rng *rng)
{
    size_t *order = calloc(2 * m->count + 1, sizeof *order), *round_of;

    cr_assert_not_null(order);
    round_of = order + m->count;
    for (size_t i = m->count; i-- > 0;) {
        bool newer = i + 1 < m->count && kvi_slice_eq(m->entries[i].key, m->entries[i + 1].key);

        round_of[i] = newer ? round_of[i + 1] + 1 : kvt_rng_below(rng, 100) ? 2 : 0;
    }
    for (size_t round = 0, done = 0; done < m->count; round++)
        for (size_t i = m->count; i-- > 0;)
            if (round_of[i] == round)
                order[done++] = i;
    add_in_order(m, order, rng);
    free(order);
}

static void check_gets(const kvt_model *m, kvt_rng *rng)
{
    for (size_t i = 0; i < m->count; i++) {
        uint64_t max_tag = kvt_rng_below(rng, 3) ? kvt_rng_below(rng, 1001 << 8) : KVI_TAG_NEWEST;
        kvi_slice key = m->entries[i].key;
        const kvt_entry *want;
        uint64_t tag = 0;
        kvi_slice value;

        if (kvt_rng_below(rng, 4) == 0)
            key.len--;
        want = key.len > 0 ? kvt_model_get(m, key, max_tag) : NULL;
        cr_assert_eq(get(key, max_tag, &tag, &value), want != NULL, "entry %zu", i);
        if (want)
            cr_assert(kvt_entry_same(want, key, tag, value), "entry %zu", i);
    }
}

static void check_shape(uint64_t seed, const kvt_shape *shape,
                        void add(const kvt_model *, kvt_rng *))
{
    const char *wrong;
    kvi_cursor *c;
    kvt_model m;
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    kvt_model_random(&m, &rng, shape);
    kvt_lsm_fit(&m);
    start(space_for(&m));
    add(&m, &rng);
    cr_assert_eq(kvi_memtable_count(table), m.count);
    check_levels();
    check_gets(&m, &rng);
    cr_assert_eq(kvi_memtable_cursor(table, &mem, &c), KV_OK);
    wrong = kvt_cursor_check(c, &m, &rng, 20000);
    cr_assert_null(wrong, "%s", wrong);
    c->ops->close(c);
    kvi_memtable_unref(table);
    table = NULL;
    kvt_model_deinit(&m);
}

Test(memtable, agrees_with_a_model, .init = setup, .fini = teardown)
{
    static const kvt_shape shapes[] = {
        {0, 4, 1, 4, 2},        /* empty */
        {1, 1, 1, 0, 1},        /* one entry */
        {300, 5, 3, 20, 2},     /* short keys: some are prefixes of others */
        {20000, 12, 4, 60, 8},  /* many */
        {500, 40, 3, 30, 1},    /* long common prefixes */
        {3, 2, 3000, 12, 2},    /* few keys with many versions */
        {50, 200, 2, 5000, 200} /* large keys and values */
    };

    for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++) {
        check_shape(i + 1, &shapes[i], add_shuffled);
        check_shape(i + 1, &shapes[i], add_in_runs);
        check_shape(i + 1, &shapes[i], add_oldest_first);
    }
}

/* Each get is compared with the state at its sequence number. */
Test(memtable, follows_a_model_through_a_hundred_thousand_operations, .init = setup,
     .fini = teardown)
{
    enum { KEYS = 700, OPERATIONS = 100000 };
    static uint64_t newest[KEYS], before[KEYS];
    kvt_rng rng;

    memset(newest, 0, sizeof newest);
    memset(before, 0, sizeof before);
    kvt_rng_init(&rng, 77);
    start((size_t)32 << 20);
    for (uint64_t seq = 1; seq <= OPERATIONS; seq++) {
        size_t n = (size_t)kvt_rng_below(&rng, KEYS);
        uint64_t tag = 0;
        uint8_t key[8];
        kvi_slice value;

        kvi_put_be64(key, n * n);
        if (kvt_rng_below(&rng, 2)) {
            kvt_entry e = {{key, sizeof key}, kvi_tag(seq, KVI_KIND_PUT), {&n, sizeof n}};

            kvt_lsm_add(table, &e);
            before[n] = newest[n];
            newest[n] = e.tag;
            continue;
        }
        cr_assert_eq(get(kvi_slice_of(key, sizeof key), KVI_TAG_NEWEST, &tag, &value),
                     newest[n] != 0);
        cr_assert_eq(tag, newest[n]);
        if (newest[n] == 0)
            continue;
        cr_assert(value.len == sizeof n && memcmp(value.data, &n, sizeof n) == 0);
        tag = 0;
        cr_assert_eq(get(kvi_slice_of(key, sizeof key), newest[n] - 1, &tag, &value),
                     before[n] != 0);
        cr_assert_eq(tag, before[n]);
    }
}

/* Returns the next key, from *from on, of those that share one bucket of the hash index. */
static void colliding_key(uint8_t key[8], uint64_t *from)
{
    for (;; ++*from) {
        kvi_put_be64(key, *from);
        if ((kvi_memtable_hash(kvi_slice_of(key, 8)) & table->index_mask) == 0)
            break;
    }
    ++*from;
}

Test(memtable, keys_that_share_a_bucket_are_found_all_the_same, .init = setup, .fini = teardown)
{
    enum { KEYS = 100 };
    uint8_t keys[KEYS][8], absent[8];
    uint64_t from = 0, tag;
    kvi_slice value;

    start((size_t)64 << 10);
    for (size_t turn = 0; turn < 3; turn++) {
        for (size_t i = 0; i < KEYS; i++) {
            kvt_entry e = {{keys[i], 8}, kvi_tag(1 + turn * KEYS + i, KVI_KIND_PUT), {"v", 1}};

            if (turn == 0)
                colliding_key(keys[i], &from);
            kvt_lsm_add(table, &e);
        }
        for (size_t i = 0; i < KEYS; i++) {
            cr_assert(get(kvi_slice_of(keys[i], 8), KVI_TAG_NEWEST, &tag, &value));
            cr_assert_eq(kvi_tag_seq(tag), 1 + turn * KEYS + i);
            cr_assert(get(kvi_slice_of(keys[i], 8), KVI_TAG_SEEK(1 + i), &tag, &value));
            cr_assert_eq(kvi_tag_seq(tag), 1 + i);
            cr_assert_not(get(kvi_slice_of(keys[i], 8), KVI_TAG_SEEK(i), &tag, &value));
        }
    }
    colliding_key(absent, &from);
    cr_assert_not(get(kvi_slice_of(absent, 8), KVI_TAG_NEWEST, &tag, &value));
}

/* An entry keeps one of its own key as its predecessor if two threads add them at once. */
Test(memtable, overwrite_does_not_start_at_an_entry_of_its_key, .init = setup, .fini = teardown)
{
    start((size_t)64 << 10);
    for (uint64_t seq = 1; seq <= 200; seq++) {
        uint32_t at = kvi_memtable_link_next(table, 0, 0);
        uint32_t older = at ? kvi_memtable_link_next(table, at, 0) : 0;
        kvt_entry e = {{"the only key", 12}, kvi_tag(seq, KVI_KIND_PUT), {"v", 1}};

        if (older != 0)
            atomic_store(&kvi_memtable_node_at(table, at)->start_low, older);
        kvt_lsm_add(table, &e);
        cr_assert_neq(kvi_memtable_link_next(table, 0, 0), at, "the entries are out of order");
    }
}

Test(memtable, expiry_precedes_the_value, .init = setup, .fini = teardown)
{
    uint64_t tag;
    kvi_slice value;

    start(4096);
    cr_assert(kvi_memtable_claim(table, kvi_memtable_need(1, KVI_EXPIRES_LEN + 3)));
    kvi_memtable_add(table, kvi_slice_of("k", 1), kvi_tag(9, KVI_KIND_PUT_EXPIRING), 123456789,
                     kvi_slice_of("abc", 3));
    cr_assert(get(kvi_slice_of("k", 1), KVI_TAG_NEWEST, &tag, &value));
    cr_assert_eq(tag, kvi_tag(9, KVI_KIND_PUT_EXPIRING));
    cr_assert_eq(value.len, KVI_EXPIRES_LEN + 3);
    cr_assert_eq(kvi_get_u64(value.data), 123456789);
    cr_assert_arr_eq(kvi_slice_bytes(value) + KVI_EXPIRES_LEN, "abc", 3);
}

/* --- capacity ----------------------------------------------------------------------------- */

Test(memtable, a_table_made_for_one_entry_takes_it, .init = setup, .fini = teardown)
{
    for (size_t len = 0; len < 70; len++) {
        size_t need = kvi_memtable_need(1 + len, 2 * len);
        uint8_t bytes[256] = {0};

        start(need);
        cr_assert(kvi_memtable_claim(table, need));
        cr_assert_not(kvi_memtable_claim(table, 1));
        kvi_memtable_add(table, kvi_slice_of(bytes, 1 + len), kvi_tag(1, KVI_KIND_PUT), 0,
                         kvi_slice_of(bytes, 2 * len));
        cr_assert(kvi_memtable_claimed(table) <= need);
        kvi_memtable_unref(table);
        table = NULL;
    }
}

Test(memtable, unused_space_of_an_entry_is_returned, .init = setup, .fini = teardown)
{
    const size_t capacity = 100000;
    size_t need = kvi_memtable_need(8, 20), count = 0;
    uint8_t key[8];

    start(capacity);
    while (kvi_memtable_claim(table, need)) {
        size_t before = kvi_memtable_claimed(table);

        cr_assert(before >= need && before <= capacity);
        kvi_put_be64(key, count++);
        kvi_memtable_add(table, kvi_slice_of(key, sizeof key), kvi_tag(count, KVI_KIND_PUT), 0,
                         kvi_slice_of(key, 0));
        cr_assert(kvi_memtable_claimed(table) <= before);
    }
    cr_assert(capacity - kvi_memtable_claimed(table) < need);
    cr_assert(count > 2 * (capacity / need), "%zu entries", count);
    cr_assert_eq(kvi_memtable_count(table), count);
    for (size_t i = 0; i < count; i++) {
        kvi_slice value;
        uint64_t tag;

        kvi_put_be64(key, i);
        cr_assert(get(kvi_slice_of(key, sizeof key), KVI_TAG_NEWEST, &tag, &value));
        cr_assert_eq(kvi_tag_seq(tag), i + 1);
    }
}

Test(memtable, it_is_charged_from_birth_to_the_last_reference, .init = setup, .fini = teardown)
{
    kvi_cursor *c;

    start(100000);
    cr_assert(kvi_budget_held(&budget, KVI_BUDGET_MEMTABLE) >= 100000);
    cr_assert(kvi_budget_held(&budget, KVI_BUDGET_MEMTABLE) <= 100000 + 100000 / 16);
    kvi_memtable_ref(table);
    kvi_memtable_unref(table);
    cr_assert_eq(kvi_memtable_cursor(table, &mem, &c), KV_OK);
    kvi_memtable_unref(table);
    table = NULL;
    cr_assert(kvi_budget_held(&budget, KVI_BUDGET_MEMTABLE) >= 100000, "a cursor holds it");
    cr_assert_eq(c->ops->first(c), KV_OK);
    cr_assert_not(c->valid);
    cr_assert_eq(c->ops->last(c), KV_OK);
    cr_assert_not(c->valid);
    c->ops->close(c);
    cr_assert_eq(kvi_budget_held(&budget, KVI_BUDGET_MEMTABLE), 0);
}

Test(memtable, no_memory_leaves_nothing_behind, .init = setup, .fini = teardown)
{
    kvi_memtable *m = NULL;
    kvi_cursor *c = NULL;
    size_t n = 0;

    cr_assert_eq(kvi_memtable_new(&mem, &budget, (size_t)256 << 20, &m), KV_ENOMEM);
    for (;; n++) {
        int err;

        kvt_failmem_arm(&failmem, n, false);
        err = kvi_memtable_new(&mem, &budget, 5000, &m);
        if (!err && kvi_memtable_cursor(m, &mem, &c) == KV_OK)
            c->ops->close(c);
        if (!err)
            kvi_memtable_unref(m);
        if (!kvt_failmem_disarm(&failmem))
            break;
        cr_assert_eq(kvt_failmem_live(&failmem), 0);
        cr_assert_eq(atomic_load(&budget.used), 0);
    }
    cr_assert_eq(n, 3);
}
