/*
 * Short ranges that are deleted key by key (api/ordered/short_range.c). The model test compares
 * their results with a model; these tests say when a range still gets its tombstone.
 */
#include "support/text.h"
#include "unit/api/one_store.h"

enum { MANY = 32 };

static int delete_prefix(const char *prefix, const kv_op *op)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = text(prefix);
    return kv_delete_range(t.db, &range, op, NULL);
}

static const char *key_of(const char *prefix, unsigned number)
{
    static char key[32];

    (void)snprintf(key, sizeof key, "%s%04u", prefix, number);
    return key;
}

static void put_keys(const char *prefix, unsigned count, const char *value)
{
    for (unsigned i = 0; i < count; i++)
        kvt_put(t.db, key_of(prefix, i), value);
}

static uint64_t tombstones(void)
{
    return kvt_stats(t.db).deleted_ranges;
}

static void begin(void)
{
    kv_options o = KV_OPTIONS_INIT;

    o.durability = KV_OS;
    kvt_store_start(&t, &o);
    for (unsigned i = 0; i < MANY; i++)
        OK(delete_prefix(key_of("old/", i), NULL));
    cr_assert_eq(tombstones(), MANY);
}

#define SHORT_TEST(name) Test(api_short_range, name, .init = begin, .fini = end)

SHORT_TEST(short_ranges_add_no_tombstone_and_force_no_flush)
{
    uint64_t deletes = kvt_stats(t.db).deletes;
    char prefix[32];

    kvt_put(t.db, "user/", "stays");
    for (unsigned user = 0; user < 200; user++) {
        (void)snprintf(prefix, sizeof prefix, "user/%u/", user);
        put_keys(prefix, user % 4, "value");
        OK(delete_prefix(prefix, NULL));
        cr_assert(kvt_has(t.db, key_of(prefix, 0), NULL));
    }
    (void)kvi_sim_exec_run_all(&t.env.exec, SIZE_MAX);
    cr_assert(kvt_has(t.db, "user/", "stays"));
    cr_assert_eq(tombstones(), MANY);
    cr_assert_eq(kvt_stats(t.db).flushes, 0);
    cr_assert_eq(kvt_stats(t.db).deletes, deletes + 200);
}

SHORT_TEST(many_keys_large_values_and_many_deleted_keys_end_the_read)
{
    static char large[100000];

    put_keys("keys/", 129, "value");
    OK(delete_prefix("keys/", NULL));
    cr_assert_eq(tombstones(), MANY + 1);
    put_keys("large/", 2, memset(large, 'x', sizeof large - 1));
    OK(delete_prefix("large/", NULL));
    cr_assert_eq(tombstones(), MANY + 2);
    put_keys("gone/", 200, "value");
    for (unsigned i = 0; i < 199; i++)
        kvt_delete(t.db, key_of("gone/", i));
    OK(delete_prefix("gone/", NULL));
    cr_assert_eq(tombstones(), MANY + 3);
    cr_assert(kvt_has(t.db, "keys/0128", NULL) && kvt_has(t.db, "large/0001", NULL) &&
              kvt_has(t.db, "gone/0199", NULL));
}

SHORT_TEST(a_durable_delete_of_an_empty_range_syncs_the_deletes_that_emptied_it)
{
    kv_op durable = KV_OP_INIT;

    durable.durability = KV_DISK;
    kvt_put(t.db, "a/1", "value");
    OK(kv_sync(t.db));
    kvt_delete(t.db, "a/1");
    OK(delete_prefix("a/", &durable));
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)kv_close(t.db);
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    OK(kvi_api_open("store", NULL, &t.env.os, NULL, &t.db));
    cr_assert(kvt_has(t.db, "a/1", NULL));
}

SHORT_TEST(a_read_only_store_refuses_even_an_empty_range)
{
    kv_options o = KV_OPTIONS_INIT;
    int refusal;

    o.flags = KV_READ_ONLY;
    kvt_store_reopen(&t, &o);
    refusal = kv_delete(t.db, "a", 1, NULL, NULL);
    cr_assert(refusal < 0 && tombstones() == MANY);
    cr_assert_eq(delete_prefix("a/", NULL), refusal);
}
