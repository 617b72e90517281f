/*
 * The calls of a strong keyspace (KV_STRONG): what each returns, and what it refuses. The cluster
 * has one node, so every answer is there at once. tests/sim/cluster/strong/strong_test.c has
 * concurrent clients.
 */
#include "unit/api/placed_fixture.h"

static kv *space;

static void begin_strong(void)
{
    begin();
    policy.mode = KV_STRONG;
    OK(kv_space(t.db, "strong", &policy, &space));
}

static void end_strong(void)
{
    kv_result_free(&r);
    OK(kv_close(space));
    end();
}

#define STRONG_TEST(name) Test(api_strong, name, .init = begin_strong, .fini = end_strong)

static int try_put(const char *key, const char *value)
{
    return kv_put(space, key, strlen(key), value, strlen(value), &op, &r);
}

static int erase(const char *key)
{
    return kv_delete(space, key, strlen(key), &op, &r);
}

/* Reads the key and keeps the context for the next write. */
static int look(const char *key)
{
    static uint8_t context[256];
    int err = kv_get(space, key, strlen(key), NULL, &r);

    op.context = keep_context(context, sizeof context);
    return err;
}

STRONG_TEST(get_returns_the_last_write)
{
    cr_assert(kvt_has(space, "k", NULL));
    OK(try_put("k", "one"));
    cr_assert(kvt_has(space, "k", "one"));
    OK(try_put("k", ""));
    cr_assert(kvt_has(space, "k", ""));
    OK(erase("k"));
    cr_assert(kvt_has(space, "k", NULL));
    OK(erase("k"));
    OK(try_put("k", "two"));
    cr_assert(kvt_has(space, "k", "two"));
    cr_assert(kvt_has(t.db, "k", NULL), "another keyspace");
}

STRONG_TEST(conditions_hold_when_the_write_takes_effect)
{
    op.condition = KV_IF_PRESENT;
    FAILS(try_put("k", "one"), KV_ECONFLICT, "KV_IF_PRESENT: the key has no value");
    FAILS(erase("k"), KV_ECONFLICT, "KV_IF_PRESENT");
    op.condition = KV_IF_ABSENT;
    OK(try_put("k", "one"));
    FAILS(try_put("k", "two"), KV_ECONFLICT, "KV_IF_ABSENT: the key has a value");
    FAILS(erase("k"), KV_ECONFLICT, "KV_IF_ABSENT");
    cr_assert(kvt_has(space, "k", "one"));
    op.condition = KV_IF_PRESENT;
    OK(try_put("k", "two"));
    OK(erase("k"));
    op.condition = KV_IF_ABSENT;
    OK(try_put("k", "three"));
    cr_assert(kvt_has(space, "k", "three"));
}

STRONG_TEST(a_context_allows_one_write)
{
    OK(try_put("k", "one"));
    OK(look("k"));
    OK(try_put("k", "two"));
    FAILS(try_put("k", "three"), KV_ECONFLICT, "context");
    FAILS(erase("k"), KV_ECONFLICT, "context");
    cr_assert(kvt_has(space, "k", "two"));
    OK(look("k"));
    OK(erase("k"));
    FAILS(try_put("k", "three"), KV_ECONFLICT, "context");
}

STRONG_TEST(a_put_returns_the_context_for_the_next)
{
    uint8_t context[256];

    OK(try_put("k", "one"));
    for (unsigned i = 0; i < 10; i++) {
        op.context = keep_context(context, sizeof context);
        OK(try_put("k", "again"));
    }
    FAILS(try_put("k", "late"), KV_ECONFLICT, "context");
}

STRONG_TEST(a_context_without_a_value_waits_for_none)
{
    cr_assert_eq(look("k"), KV_ENOTFOUND);
    OK(try_put("k", "one"));
    FAILS(try_put("k", "two"), KV_ECONFLICT, "context");
    OK(kv_delete(space, "k", 1, NULL, NULL));
    OK(try_put("k", "two"));
}

STRONG_TEST(a_context_is_for_its_key)
{
    OK(try_put("k", "one"));
    OK(look("k"));
    FAILS(try_put("another", "two"), KV_EINVAL, "context");
}

STRONG_TEST(values_expire)
{
    op.ttl_ms = 1000;
    OK(try_put("k", "one"));
    OK(try_put("other", "one"));
    op.ttl_ms = 0;
    op.condition = KV_IF_ABSENT;
    FAILS(try_put("k", "two"), KV_ECONFLICT, "KV_IF_ABSENT");
    kvt_pass_ms(&t, 999);
    cr_assert(kvt_has(space, "k", "one"));
    kvt_pass_ms(&t, 1);
    OK(try_put("k", "two"));
    cr_assert(kvt_has(space, "other", NULL));
    kvt_pass_ms(&t, 10000);
    cr_assert(kvt_has(space, "k", "two"));
}

STRONG_TEST(it_survives_a_restart)
{
    OK(try_put("k", "one"));
    OK(try_put("gone", "one"));
    OK(erase("gone"));
    OK(kv_close(space));
    OK(reopen());
    OK(kv_space(t.db, "strong", NULL, &space));
    cr_assert(kvt_has(space, "k", "one"));
    cr_assert(kvt_has(space, "gone", NULL));
    op.condition = KV_IF_PRESENT;
    OK(try_put("k", "two"));
    FAILS(try_put("gone", "two"), KV_ECONFLICT, "KV_IF_PRESENT");
    cr_assert(kvt_has(space, "k", "two"));
}

STRONG_TEST(many_keys_at_once)
{
    const kv_slice keys[3] = {{"a", 1}, {"missing", 7}, {"b", 1}};
    kv_result results[3] = {KV_RESULT_INIT, KV_RESULT_INIT, KV_RESULT_INIT};
    int codes[3];

    OK(try_put("a", "1"));
    OK(try_put("b", "2"));
    OK(kv_get_many(space, keys, 3, NULL, results, codes));
    cr_assert_eq(codes[0], KV_OK);
    cr_assert_eq(codes[1], KV_ENOTFOUND);
    cr_assert_eq(codes[2], KV_OK);
    cr_assert(kvt_slice_is(kvi_slice_of(results[2].values[0].data, 1), "2"));
    for (unsigned i = 0; i < 3; i++)
        kv_result_free(&results[i]);
}

STRONG_TEST(an_iterator_returns_each_key_once)
{
    kv_iter *it;
    kv_entry e = KV_ENTRY_INIT;
    unsigned seen = 0;

    for (unsigned i = 0; i < 300; i++) {
        char key[8];

        (void)snprintf(key, sizeof key, "%u", i);
        OK(try_put(key, key));
        if (i % 3 == 0)
            OK(erase(key));
    }
    OK(kv_iter_open(space, NULL, &it));
    while (kv_iter_next(it, &e) == KV_OK) {
        cr_assert(kvi_slice_eq(e.key, kvi_slice_of(e.value.data, e.value.len)));
        seen++;
    }
    cr_assert_eq(seen, 200);
    kv_iter_close(it);
}

STRONG_TEST(meaningless_options_are_refused)
{
    kv_batch *batch;
    kv *other;

    op.w = 1;
    FAILS(try_put("k", "v"), KV_EINVAL, "kv_op.w");
    op = (kv_op)KV_OP_INIT;
    FAILS(kv_get(space, "k", 1, &(kv_op){sizeof op, .r = 1}, &r), KV_EINVAL, "kv_op.r");
    OK(kv_batch_new(space, &batch));
    OK(kv_batch_put(batch, "k", 1, "v", 1, NULL));
    FAILS(kv_batch_commit(batch, NULL, NULL), KV_ENOTSUP, "write the keys one by one");
    kv_batch_free(batch);
    policy.r = 1;
    FAILS(kv_space(t.db, "other", &policy, &other), KV_EINVAL, "kv_policy.r");
    policy.r = 0;
    policy.conflict = KV_LAST_WRITE_WINS;
    FAILS(kv_space(t.db, "other", &policy, &other), KV_EINVAL, "kv_policy.conflict");
    policy = (kv_policy)KV_POLICY_INIT;
    FAILS(kv_space(t.db, "strong", &policy, &other), KV_ECONFLICT, "strong");
    cr_assert(kvt_has(space, "k", NULL));
}

/* A majority decides in any case, so a program may also ask for it. */
STRONG_TEST(a_majority_may_be_asked_for)
{
    kv *same;

    op.w = KV_QUORUM;
    OK(try_put("k", "v"));
    OK(kv_get(space, "k", 1, &(kv_op){sizeof op, .r = KV_QUORUM}, &r));
    policy.r = policy.w = KV_QUORUM;
    OK(kv_space(t.db, "strong", &policy, &same));
    OK(kv_close(same));
}

static uint8_t dump[1024];
static size_t dump_len, dump_at;

static int take(void *user, const void *data, size_t len)
{
    (void)user;
    cr_assert_leq(len, sizeof dump - dump_len);
    memcpy(dump + dump_len, data, len);
    dump_len += len;
    return KV_OK;
}

static int give(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user;
    *len = kvi_min_size(capacity, dump_len - dump_at);
    memcpy(out, dump + dump_at, *len);
    dump_at += *len;
    return KV_OK;
}

STRONG_TEST(a_dump_has_it_with_its_policy)
{
    dump_len = dump_at = 0;
    OK(try_put("k", "one"));
    OK(try_put("gone", "one"));
    OK(erase("gone"));
    OK(kv_dump(t.db, take, NULL, NULL));
    OK(try_put("k", "two"));
    OK(kv_load(t.db, give, NULL, NULL));
    cr_assert(kvt_has(space, "k", "one"));
    cr_assert(kvt_has(space, "gone", NULL));
    op.condition = KV_IF_ABSENT;
    FAILS(try_put("k", "three"), KV_ECONFLICT, "KV_IF_ABSENT");
}

STRONG_TEST(a_store_that_is_open_for_reading_only_has_it)
{
    kv_iter *it;
    kv_entry e = KV_ENTRY_INIT;

    OK(try_put("k", "one"));
    OK(try_put("gone", "one"));
    OK(erase("gone"));
    OK(kv_close(space));
    options.flags = KV_READ_ONLY;
    OK(reopen());
    OK(kv_space(t.db, "strong", NULL, &space));
    cr_assert(kvt_has(space, "k", "one"));
    cr_assert(kvt_has(space, "gone", NULL));
    FAILS(try_put("k", "two"), KV_EREADONLY, "reading only");
    OK(kv_iter_open(space, NULL, &it));
    OK(kv_iter_next(it, &e));
    cr_assert_eq(kv_iter_next(it, &e), KV_ENOTFOUND);
    kv_iter_close(it);
}
