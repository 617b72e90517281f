/*
 * Results (api/result.h): buffers are reused, large values are pinned, and contents stay valid
 * until the next call.
 */
#include "unit/api/fixture.h"

#include <stdlib.h>

#define LARGE 5000

static kvt_store t;
static kv_result r;
static uint8_t large[LARGE];

static void begin(void)
{
    r = (kv_result)KV_RESULT_INIT;
    for (size_t i = 0; i < sizeof large; i++)
        large[i] = (uint8_t)(i * 11);
    kvt_store_start(&t, NULL);
}

static void end(void)
{
    kv_result_free(&r);
    kvt_store_end(&t);
}

#define STORE_TEST(name) Test(api_result, name, .init = begin, .fini = end)

STORE_TEST(a_warm_one_allocates_nothing)
{
    uint8_t value[4096] = {1};
    size_t calls;

    OK(kv_put(t.db, "k", 1, value, sizeof value, NULL, &r));
    OK(kv_get(t.db, "k", 1, NULL, &r));
    calls = t.env.alloc.calls;
    for (int i = 0; i < 10; i++) {
        OK(kv_get(t.db, "k", 1, NULL, &r));
        cr_assert_eq(kv_get(t.db, "none", 4, NULL, &r), KV_ENOTFOUND);
    }
    cr_assert_eq(t.env.alloc.calls, calls);
}

STORE_TEST(a_large_value_is_lent_until_the_next_use)
{
    OK(kv_put(t.db, "large", 5, large, sizeof large, NULL, NULL));
    for (int flushed = 0; flushed < 2; flushed++) {
        OK(kv_get(t.db, "large", 5, NULL, &r));
        FAILS(kv_close(t.db), KV_EBUSY, "1 lent values");
        OK(kv_put(t.db, "large", 5, "other", 5, NULL, NULL));
        OK(kv_flush(t.db));
        cr_assert_eq(r.values[0].len, sizeof large);
        cr_assert_arr_eq(r.values[0].data, large, sizeof large, "pinned as it was");
        cr_assert_eq(kv_get(t.db, "none", 4, NULL, &r), KV_ENOTFOUND);
        OK(kv_put(t.db, "large", 5, large, sizeof large, NULL, NULL));
        OK(kv_flush(t.db));
    }
    OK(kv_get(t.db, "large", 5, NULL, &r));
    kv_result_free(&r);
    kvt_store_reopen(&t, NULL);
}

/* The contents of a result, pinned or copied, may be arguments of the call that overwrites it. */
STORE_TEST(its_content_may_be_an_argument)
{
    OK(kv_put(t.db, "large", 5, large, sizeof large, NULL, NULL));
    OK(kv_put(t.db, "small", 5, "large", 5, NULL, NULL));
    OK(kv_get(t.db, "large", 5, NULL, &r));
    OK(kv_put(t.db, "copy", 4, r.values[0].data, r.values[0].len, NULL, &r));
    OK(kv_get(t.db, "copy", 4, NULL, &r));
    cr_assert_arr_eq(r.values[0].data, large, sizeof large);
    OK(kv_get(t.db, "small", 5, NULL, &r));
    OK(kv_get(t.db, r.values[0].data, r.values[0].len, NULL, &r));
    cr_assert_eq(r.values[0].len, sizeof large);
    OK(kv_get(t.db, "small", 5, NULL, &r));
    OK(kv_put(t.db, r.values[0].data, r.values[0].len, r.values[0].data, r.values[0].len, NULL,
              &r));
    cr_assert(kvt_has(t.db, "large", "large"));
}

STORE_TEST(one_result_may_serve_two_stores)
{
    kvt_store other;

    kvt_store_start(&other, NULL);
    OK(kv_put(t.db, "large", 5, large, sizeof large, NULL, NULL));
    OK(kv_put(other.db, "large", 5, large, sizeof large - 1, NULL, NULL));
    OK(kv_get(t.db, "large", 5, NULL, &r));
    OK(kv_get(other.db, "large", 5, NULL, &r));
    cr_assert_eq(r.values[0].len, sizeof large - 1);
    FAILS(kv_close(other.db), KV_EBUSY, "1 lent values");
    OK(kv_get(t.db, "large", 5, NULL, &r));
    kvt_store_end(&other);
}

/* Puts values of len bytes, and occasionally reads the last one into another result, which is
 * then left alone. The contents of those results must be unchanged at the end. */
static void write_beside_idle_results(size_t len, int puts, int idle_max)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_result idle[16];
    uint8_t *value = calloc(1, len);
    kvt_store s;
    int idle_count = 0;

    cr_assert(value && idle_max <= 16);
    o.memory = 4 << 20;
    o.durability = KV_OS;
    kvt_store_start(&s, &o);
    for (int i = 0; i < puts; i++) {
        memcpy(value, &i, sizeof i);
        OK(kv_put(s.db, &i, sizeof i, value, len, NULL, NULL));
        if (i % (puts / idle_max) != 0 || idle_count == idle_max)
            continue;
        idle[idle_count] = (kv_result)KV_RESULT_INIT;
        OK(kv_get(s.db, &i, sizeof i, NULL, &idle[idle_count++]));
    }
    for (int n = 0, i = 0; n < idle_count; n++, i += puts / idle_max) {
        cr_assert_eq(idle[n].values[0].len, len);
        cr_assert_arr_eq(idle[n].values[0].data, &i, sizeof i);
        kv_result_free(&idle[n]);
    }
    kvt_store_end(&s);
    free(value);
}

Test(api_result, idle_ones_keep_no_memtable)
{
    write_beside_idle_results(LARGE, 1600, 16);
}

Test(api_result, idle_results_block_no_write)
{
    write_beside_idle_results(400 << 10, 32, 16);
}

/* The results take more than the budget, and outlive the values that they show. */
Test(api_result, idle_ones_of_a_node_are_copies_and_stop_no_write)
{
    static uint8_t value[400 << 10];
    kv_options o = KV_OPTIONS_INIT;
    kvi_api_open_env open_env = {.env = &t.env.os};
    kv_result idle[16];

    o.layout = KV_PLACED;
    o.mode = KV_STEPPED;
    o.memory = 4 << 20;
    kvt_machine_start(&t);
    OK(kvi_api_open_over("store", &o, &open_env, &t.db));
    for (uint8_t i = 0; i < 16; i++) {
        memset(value, i, sizeof value);
        idle[i] = (kv_result)KV_RESULT_INIT;
        OK(kv_put(t.db, "key", 3, value, sizeof value, NULL, NULL));
        OK(kv_get(t.db, "key", 3, NULL, &idle[i]));
    }
    OK(kv_close(t.db)); /* KV_EBUSY if a value were borrowed */
    for (uint8_t i = 0; i < 16; i++) {
        memset(value, i, sizeof value);
        cr_assert_arr_eq(idle[i].values[0].data, value, sizeof value);
        kv_result_free(&idle[i]);
    }
    kvi_sim_env_deinit(&t.env);
}
