/*
 * Key maps and their pool: compared with plain arrays, with failed allocations, and their memory.
 */
#include "system/base/key_map.h"

#include <criterion/criterion.h>

#include "support/check.h"
#include "support/failmem.h"
#include "support/rng.h"

#define KEYS  200u
#define LIMIT ((size_t)1 << 20)

static kvt_failmem fm;
static kvi_mem mem;
static kvi_budget budget;
static kvi_key_pool pool;
static kvi_key_map map;
static uint8_t key_bytes[KEYS + 1][40];
static const uint8_t zeros[LIMIT];

static void set_up(void)
{
    kvt_failmem_init(&fm, &mem);
    kvi_budget_init(&budget, LIMIT);
    kvi_key_pool_init(&pool, &mem, &budget, LIMIT);
    kvi_key_map_init(&map, &pool);
}

static void tear_down(void)
{
    kvi_key_pool_deinit(&pool);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
    cr_assert(atomic_load(&budget.used) == 0 && atomic_load(&budget.lent) == 0);
}

#define MAP_TEST(name) Test(base_key_map, name, .init = set_up, .fini = tear_down)

/** The keys ascend with i, and have many lengths. */
static kvi_slice key(size_t i)
{
    key_bytes[i][0] = (uint8_t)i;
    return kvi_slice_of(key_bytes[i], 1 + i * 7 % sizeof key_bytes[i]);
}

static void clear(void)
{
    kvi_key_map_init(&map, &pool);
    kvi_key_pool_clear(&pool);
}

/** lens: of the value of each key, plus 1; 0: it has no node. */
static void compare_nodes(const size_t *lens)
{
    const kvi_key_node *next = kvi_key_map_first(&map), *below = NULL;
    size_t count = 0;

    for (size_t i = 0; i < KEYS; i++) {
        cr_assert(kvi_key_map_below(&map, key(i)) == below);
        cr_assert(kvi_key_map_from(&map, key(i)) == next);
        cr_assert(kvi_key_map_find(&map, key(i)) == (lens[i] ? next : NULL));
        if (lens[i] == 0)
            continue;
        cr_assert(next && next->note == (int64_t)lens[i]);
        cr_assert(kvi_slice_eq(next->value, kvi_slice_of(zeros, lens[i] - 1)));
        below = next;
        next = kvi_key_node_next(next);
        count++;
    }
    cr_assert(!next && map.count == count);
}

MAP_TEST(puts_and_removals_match_an_array)
{
    size_t lens[KEYS] = {0};
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned turn = 0; turn < 1000; turn++) {
        size_t i = (size_t)kvt_rng_below(&rng, KEYS), len = (size_t)kvt_rng_below(&rng, 100);

        if (turn % 20 == 0) {
            size_t end = kvi_min_size(i + len / 4, KEYS);

            kvi_key_map_remove(&map, key(i), key(end));
            memset(lens + i, 0, (end - i) * sizeof *lens);
        } else {
            OK(kvi_key_map_put(&map, key(i), kvi_slice_of(zeros, len), (int64_t)len + 1));
            lens[i] = len + 1;
        }
        if (turn % 10 == 0)
            compare_nodes(lens);
    }
}

static void compare_spans(const bool *in)
{
    size_t spans = 0;

    for (size_t i = 0; i < KEYS; i++) {
        cr_assert_eq(kvi_key_spans_have(&map, key(i)), in[i]);
        if (i + 2 <= KEYS)
            cr_assert_eq(kvi_key_spans_meet(&map, key(i), key(i + 2)), in[i] || in[i + 1]);
        spans += in[i] && (i == 0 || !in[i - 1]);
    }
    cr_assert_eq(map.count, spans, "spans that touch are one");
}

MAP_TEST(spans_match_an_array_and_a_failed_addition_changes_nothing)
{
    unsigned failures = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned round = 0; round < 10; round++) {
        bool in[KEYS] = {false};

        for (unsigned turn = 0; turn < 60; turn++) {
            size_t i = (size_t)kvt_rng_below(&rng, KEYS);
            size_t end = kvi_min_size(i + 1 + (size_t)kvt_rng_below(&rng, turn % 9 ? 3 : 30), KEYS);
            int err;

            pool.limit = turn % 3 == 0 ? pool.counted + turn / 2 : LIMIT;
            err = kvi_key_spans_add(&map, key(i), key(end));
            cr_assert(err == KV_OK || err == KV_ETOOBIG);
            failures += err != KV_OK;
            for (; !err && i < end; i++)
                in[i] = true;
            compare_spans(in);
        }
        clear();
    }
    cr_assert_gt(failures, 0);
}

MAP_TEST(replaced_values_and_growing_spans_take_no_more_memory)
{
    for (unsigned turn = 0; turn < 1000; turn++)
        OK(kvi_key_map_put(&map, key(0), kvi_slice_of(zeros, 100 - turn % 50), 0));
    cr_assert_eq(pool.counted, 101);
    clear();
    for (size_t i = 0; i < KEYS / 2; i++) {
        OK(kvi_key_spans_add(&map, key(KEYS / 2 + i), key(KEYS / 2 + i + 1)));
        OK(kvi_key_spans_add(&map, key(KEYS / 2 - i - 1), key(KEYS / 2 - i)));
    }
    cr_assert_lt(pool.counted, 200);
}

MAP_TEST(cleared_pool_keeps_small_blocks_up_to_a_limit)
{
    for (unsigned round = 0; round < 2; round++) {
        kvt_failmem_arm(&fm, round == 0 ? SIZE_MAX : 0, true);
        for (size_t i = 0; i < 50; i++)
            OK(kvi_key_map_put(&map, key(i), kvi_slice_of(zeros, i * 100), 0));
        clear();
    }
    FAILS(kvi_key_map_put(&map, key(0), kvi_slice_of(zeros, 9000), 0), KV_ENOMEM, "allocate");
    cr_assert(kvt_failmem_disarm(&fm) && map.count == 0 && pool.counted == 0);
    for (size_t i = 0; i < KEYS; i++)
        OK(kvi_key_map_put(&map, key(i), kvi_slice_of(zeros, i == 0 ? 9000 : 4000), 0));
    cr_assert_gt(atomic_load(&budget.lent), (size_t)KEYS * 4000);
    clear();
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}
