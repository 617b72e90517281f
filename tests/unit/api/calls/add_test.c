/*
 * kv_add(), kv_touch(), KV_RETURN_CURRENT and KV_REQUIRE_CONTEXT: what they return, and what they
 * refuse. Each test runs in an ordered store and in a strong keyspace of one node, with blocking
 * and with submitted calls.
 */
#include "unit/api/placed_fixture.h"

#define LARGE (300u << 10) /* an ordered store lends a value of this length */

static kv *space;
static bool submits;

/** The answer of the last write. */
static struct {
    int err;
    int64_t sum;
    uint32_t count;
    int64_t expires_ms;
    size_t value_len, context_len;
    char value[32], context[256];
    char detail[256];
} got;

static void keep(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket;
    got.err = err;
    got.sum = result->sum;
    got.count = result->count;
    got.value_len = result->count ? result->values[0].len : 0;
    got.expires_ms = result->count ? result->values[0].expires_ms : 0;
    got.context_len = result->context.len;
    memset(got.value, 0, sizeof got.value);
    if (got.value_len > 0)
        memcpy(got.value, result->values[0].data,
               kvi_min_size(got.value_len, sizeof got.value - 1));
    if (got.context_len > 0)
        memcpy(got.context, result->context.data, got.context_len);
    snprintf(got.detail, sizeof got.detail, "%s", err ? kv_error_detail() : "");
}

/** Writes "k" with `op`. */
static int write_key(uint8_t call, const char *value, int64_t delta)
{
    kv_request q = KV_REQUEST_INIT;
    int err;

    q.call = call;
    q.key = kvi_slice_of("k", 1);
    q.value = kvi_slice_of(value, value ? strlen(value) : 0);
    q.delta = delta;
    q.op = &op;
    if (!submits) {
        err = call == KV_REQUEST_ADD     ? kv_add(space, "k", 1, delta, &op, &r)
              : call == KV_REQUEST_TOUCH ? kv_touch(space, "k", 1, &op, &r)
              : call == KV_REQUEST_PUT   ? kv_put(space, "k", 1, value, q.value.len, &op, &r)
                                         : kv_delete(space, "k", 1, &op, &r);
        keep(NULL, 0, err, &r);
        return err;
    }
    got.err = 1;
    err = kv_submit(space, &q, keep, NULL, NULL);
    for (unsigned steps = 0; !err && got.err == 1; steps++) {
        cr_assert_lt(steps, 1000);
        OK(kv_step(t.db, 0));
    }
    return err ? err : got.err;
}

static int add(int64_t delta)
{
    return write_key(KV_REQUEST_ADD, NULL, delta);
}

static void expect_sum(int64_t delta, int64_t sum)
{
    char text[32];

    cr_assert_eq(add(delta), KV_OK, "%s", got.detail);
    cr_assert(got.sum == sum && got.count == 0, "%lld", (long long)got.sum);
    snprintf(text, sizeof text, "%lld", (long long)sum);
    cr_assert(kvt_has(space, "k", text));
}

static void use_context(void)
{
    cr_assert_gt(got.context_len, 0);
    op.condition = KV_ALWAYS;
    op.context = kvi_slice_of(got.context, got.context_len);
}

static int64_t expiry(void)
{
    OK(kv_get(space, "k", 1, NULL, &r));
    return r.values[0].expires_ms;
}

static void in_all_ways(void (*test)(void))
{
    for (unsigned way = 0; way < 4; way++) {
        begin_machine();
        options.layout = way < 2 ? KV_ORDERED : KV_PLACED;
        policy.mode = way < 2 ? 0 : KV_STRONG;
        submits = way % 2;
        OK(reopen());
        OK(kv_space(t.db, "counters", &policy, &space));
        test();
        kv_result_free(&r);
        OK(kv_close(space));
        end();
    }
}

#define ADD_TEST(name)      \
    static void name(void); \
    Test(api_add, name)     \
    {                       \
        in_all_ways(name);  \
    }                       \
    static void name(void)

ADD_TEST(additions_and_puts_share_the_number)
{
    uint64_t puts;

    expect_sum(0, 0);
    expect_sum(5, 5);
    expect_sum(-17, -12);
    kvt_put(space, "k", "100");
    expect_sum(1, 101);
    kvt_delete(space, "k");
    puts = kvt_stats(t.db).puts;
    expect_sum(INT64_MIN, INT64_MIN);
    expect_sum(INT64_MAX, -1);
    OK(kv_add(space, "k", 1, 2, NULL, NULL));
    cr_assert(kvt_has(space, "k", "1"));
    cr_assert_eq(kvt_stats(t.db).puts, puts + 3);
}

ADD_TEST(erange_writes_nothing)
{
    static const char *const values[] = {"", "one", "+1", "01", "1 ", "9223372036854775808"};

    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        kvt_put(space, "k", values[i]);
        op.flags = i % 2 ? KV_RETURN_CURRENT : 0;
        cr_assert_eq(add(1), KV_ERANGE, "\"%s\"", values[i]);
        cr_assert(strstr(got.detail, "not an int64_t"), "%s", got.detail);
        cr_assert(got.sum == 0 && got.count == 0 &&
                  kvt_has_failed(kvi_slice_of(got.context, got.context_len)));
        cr_assert(kvt_has(space, "k", values[i]));
    }
    kvt_delete(space, "k");
    expect_sum(INT64_MAX, INT64_MAX);
    cr_assert_eq(add(1), KV_ERANGE);
    cr_assert(strstr(got.detail, "does not fit"), "%s", got.detail);
    expect_sum(-1, INT64_MAX - 1);
}

ADD_TEST(only_the_first_addition_sets_the_expiry)
{
    int64_t first;

    op.ttl_ms = 1000;
    expect_sum(1, 1);
    first = expiry();
    cr_assert_neq(first, 0);
    kvt_pass_ms(&t, 600);
    expect_sum(1, 2);
    op.ttl_ms = KV_TTL_NONE;
    expect_sum(1, 3);
    cr_assert_eq(expiry(), first);
    kvt_pass_ms(&t, 600);
    expect_sum(1, 1);
    op.ttl_ms = 1000;
    expect_sum(1, 2);
    cr_assert_eq(expiry(), 0);
}

static int touch(uint64_t ttl_ms)
{
    op.ttl_ms = ttl_ms;
    return write_key(KV_REQUEST_TOUCH, NULL, 0);
}

ADD_TEST(a_touch_sets_the_expiry_and_keeps_the_value)
{
    static const size_t lengths[] = {0, 5, 5000, LARGE};
    static char value[LARGE];

    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++) {
        int64_t first;

        OK(kv_put(space, "k", 1, memset(value, 'a' + (int)i, LARGE), lengths[i], NULL, NULL));
        OK(touch(1000));
        first = expiry();
        kvt_pass_ms(&t, 600);
        OK(kv_flush(t.db));
        OK(touch(1000));
        cr_assert(first != 0 && expiry() >= first + 600 && expiry() < first + 700);
        kvt_pass_ms(&t, 600);
        OK(touch(i % 2 ? KV_TTL_NONE : 0));
        cr_assert_eq(expiry(), 0);
        cr_assert(kvi_slice_eq(kvi_slice_of(r.values[0].data, r.values[0].len),
                               kvi_slice_of(value, lengths[i])));
    }
}

ADD_TEST(a_touch_brings_no_key_back)
{
    for (unsigned way = 0; way < 3; way++) {
        if (way > 0) {
            kvt_put(space, "k", "v");
            OK(touch(1000));
        }
        if (way == 1)
            kvt_delete(space, "k");
        else
            kvt_pass_ms(&t, 1001);
        cr_assert_eq(touch(KV_TTL_NONE), KV_ENOTFOUND);
        cr_assert(strstr(got.detail, "has no value"), "%s", got.detail);
        cr_assert(got.count == 0 && kvt_has_failed(kvi_slice_of(got.context, got.context_len)) &&
                  kvt_has(space, "k", NULL));
    }
}

ADD_TEST(only_the_holder_of_a_context_can_touch_with_it)
{
    op.condition = KV_IF_PRESENT;
    cr_assert_eq(touch(1000), KV_ECONFLICT);
    op.condition = KV_IF_ABSENT;
    OK(write_key(KV_REQUEST_PUT, "mine", 0));
    op.flags = KV_REQUIRE_CONTEXT | KV_RETURN_CURRENT;
    for (unsigned i = 0; i < 2; i++) {
        use_context();
        OK(touch(1000));
    }
    use_context();
    kvt_put(space, "k", "theirs");
    cr_assert_eq(touch(1000), KV_ECONFLICT);
    cr_assert(strcmp(got.value, "theirs") == 0 && expiry() == 0);
}

ADD_TEST(conditions_and_contexts_work_as_in_a_put)
{
    op.condition = KV_IF_PRESENT;
    cr_assert_eq(add(1), KV_ECONFLICT);
    op.condition = KV_IF_ABSENT;
    expect_sum(1, 1);
    use_context();
    expect_sum(1, 2);
    kvt_put(space, "k", "text");
    cr_assert_eq(add(1), KV_ECONFLICT, "the context is judged before the number");
    cr_assert(got.count == 0 && kvt_has_failed(kvi_slice_of(got.context, got.context_len)));
}

ADD_TEST(a_conflict_returns_the_current_version)
{
    op.flags = KV_RETURN_CURRENT;
    for (uint8_t call = KV_REQUEST_PUT; call <= KV_REQUEST_ADD; call++) {
        const char *value = call == KV_REQUEST_PUT ? "8" : NULL;
        int64_t delta = call == KV_REQUEST_ADD;

        kvt_delete(space, "k");
        op.context = kvi_slice_of(NULL, 0);
        op.condition = KV_IF_PRESENT;
        cr_assert_eq(write_key(call, value, delta), KV_ECONFLICT);
        cr_assert_eq(got.count, 0);
        use_context();
        kvt_put(space, "k", "7");
        cr_assert_eq(write_key(call, value, delta), KV_ECONFLICT);
        cr_assert(got.count == 1 && strcmp(got.value, "7") == 0, "%s", got.value);
        cr_assert(strstr(got.detail, "was written since"), "%s", got.detail);
        use_context();
        cr_assert_eq(write_key(call, value, delta), KV_OK);
        cr_assert_eq(got.count, 0);
        cr_assert(kvt_has(space, "k", call == KV_REQUEST_DELETE ? NULL : "8"));
    }
}

ADD_TEST(the_current_value_may_be_large_or_expire)
{
    static char large[LARGE];

    op.ttl_ms = 1000;
    OK(kv_put(space, "k", 1, memset(large, 'x', LARGE), LARGE, &op, NULL));
    op.flags = KV_RETURN_CURRENT;
    op.condition = KV_IF_ABSENT;
    cr_assert_eq(add(1), KV_ECONFLICT);
    cr_assert(got.value_len == LARGE && got.value[0] == 'x' && got.expires_ms == expiry());
    kvt_pass_ms(&t, 1100);
    op.condition = KV_IF_PRESENT;
    cr_assert_eq(add(1), KV_ECONFLICT);
    cr_assert_eq(got.count, 0);
}

ADD_TEST(the_result_may_hold_the_arguments)
{
    kvt_put(space, "k", "one");
    OK(kv_get(space, "k", 1, NULL, &r));
    kvt_put(space, "k", "two");
    op.flags = KV_RETURN_CURRENT;
    for (int expected = KV_ECONFLICT, i = 0; i < 2; i++, expected = KV_OK) {
        op.context = r.context;
        cr_assert_eq(kv_put(space, "k", 1, r.values[0].data, 2, &op, &r), expected);
    }
    cr_assert(kvt_has(space, "k", "tw"));
    op.context = kvi_slice_of(NULL, 0);
    op.condition = KV_IF_ABSENT;
    cr_assert_eq(kv_delete(space, "k", 1, &op, NULL), KV_ECONFLICT);
}

ADD_TEST(a_lost_context_writes_nothing_if_it_is_required)
{
    for (uint8_t call = KV_REQUEST_PUT; call <= KV_REQUEST_ADD; call++) {
        const char *value = call == KV_REQUEST_PUT ? "3" : NULL;

        OK(kv_put(space, "k", 1, "1", 1, NULL, &r));
        kvt_put(space, "k", "2");
        op.flags = KV_REQUIRE_CONTEXT;
        op.context = r.context;
        cr_assert_eq(write_key(call, value, 0), KV_ECONFLICT);
        op.context = kvi_slice_of(got.context, got.context_len);
        FAILS(write_key(call, value, 0), KV_EINVAL, "that of a failed call");
        op.context = kvi_slice_of(NULL, 0);
        FAILS(write_key(call, value, 0), KV_EINVAL, "kv_op.context is empty");
        cr_assert(kvt_has(space, "k", "2"));
        OK(kv_get(space, "k", 1, NULL, &r));
        op.context = r.context;
        OK(write_key(call, value, 0));
    }
}

Test(api_add, an_available_keyspace_can_require_the_context, .init = begin, .fini = end)
{
    op.flags = KV_REQUIRE_CONTEXT;
    FAILS(put("k", "1"), KV_EINVAL, "kv_op.context is empty");
    cr_assert_eq(kv_get(t.db, "k", 1, NULL, &r), KV_ENOTFOUND);
    op.context = r.context;
    OK(put("k", "1"));
}

Test(api_add, writes_that_take_no_context_fail_if_it_is_required)
{
    kv_batch *batch;

    begin_machine();
    options.layout = KV_ORDERED;
    OK(reopen());
    op.flags = KV_REQUIRE_CONTEXT;
    OK(kv_batch_new(t.db, &batch));
    FAILS(kv_batch_commit(batch, &op, &r), KV_EINVAL, "KV_REQUIRE_CONTEXT");
    kv_batch_free(batch);
    FAILS(kv_delete_range(t.db, NULL, &op, &r), KV_EINVAL, "KV_REQUIRE_CONTEXT");
    OK(kv_txn_new(t.db, &op.txn));
    FAILS(put("k", "1"), KV_EINVAL, "KV_REQUIRE_CONTEXT");
    FAILS(kv_txn_commit(op.txn, &op, &r), KV_EINVAL, "KV_REQUIRE_CONTEXT");
    kv_txn_free(op.txn);
    end();
}

ADD_TEST(what_has_no_meaning_is_refused)
{
    kv_batch *batch;

    FAILS(kv_add(space, "", 0, 1, NULL, NULL), KV_EINVAL, "key is empty");
    submits = true;
    FAILS(write_key(KV_REQUEST_ADD, "1", 1), KV_EINVAL, "kv_request.value has no meaning");
    FAILS(write_key(KV_REQUEST_PUT, "1", 1), KV_EINVAL, "kv_request.delta has no meaning");
    op.flags = KV_RETURN_CURRENT;
    FAILS(kv_get(space, "k", 1, &op, &r), KV_EINVAL, "(KV_RETURN_CURRENT) has no meaning");
    OK(kv_batch_new(t.db, &batch));
    FAILS(kv_batch_commit(batch, &op, &r), KV_EINVAL, "(KV_RETURN_CURRENT) has no meaning");
    kv_batch_free(batch);
    cr_assert(kvt_has(space, "k", NULL));
}

Test(api_add, an_available_keyspace_has_no_additions_or_touches, .init = begin, .fini = end)
{
    FAILS(kv_add(t.db, "k", 1, 1, NULL, &r), KV_ENOTSUP, "kv_add() is not supported in the KV_AP");
    FAILS(kv_touch(t.db, "k", 1, NULL, &r), KV_ENOTSUP, "kv_touch() is not supported in the KV_AP");
    op.flags = KV_RETURN_CURRENT;
    FAILS(put("k", "1"), KV_ENOTSUP, "KV_RETURN_CURRENT is not supported in the KV_AP");
    cr_assert(kvt_has(t.db, "k", NULL));
}

static unsigned locks_until_expiry;

static void expire_at_lock(kvi_os_jitter *hook)
{
    (void)hook;
    if (locks_until_expiry > 0 && --locks_until_expiry == 0)
        kvi_sim_clock_advance(&t.env.clock, 2 * KVI_SECOND_NS);
}

/* The first lock of a touch is that of the engine's writers, which it takes after its read. */
Test(api_add, a_value_that_expires_while_its_touch_waits_stays_expired)
{
    static kvi_os_jitter hook = {expire_at_lock};

    begin_machine();
    t.env.os.jitter = &hook;
    options.layout = KV_ORDERED;
    OK(reopen());
    op.ttl_ms = 1000;
    kvt_put(t.db, "k", "v");
    OK(kv_touch(t.db, "k", 1, &op, NULL));
    op.ttl_ms = KV_TTL_NONE;
    locks_until_expiry = 1;
    cr_assert_eq(kv_touch(t.db, "k", 1, &op, NULL), KV_ENOTFOUND);
    cr_assert(kvt_has(t.db, "k", NULL));
    end();
}

Test(api_add, a_store_that_is_open_for_reading_has_none)
{
    begin_machine();
    options.layout = KV_ORDERED;
    OK(reopen());
    options.flags = KV_READ_ONLY;
    OK(reopen());
    FAILS(kv_add(t.db, "k", 1, 1, NULL, &r), KV_EREADONLY, "reading only");
    end();
}

Test(api_add, a_transaction_adds_to_what_it_sees)
{
    begin_machine();
    options.layout = KV_ORDERED;
    OK(reopen());
    OK(kv_txn_new(t.db, &op.txn));
    kvt_put(t.db, "k", "5");
    OK(kv_add(t.db, "k", 1, 1, &op, &r));
    OK(kv_add(t.db, "k", 1, 1, &op, &r));
    cr_assert(r.sum == 7 && kvt_has(t.db, "k", "5"));
    OK(kv_add(t.db, "k", 1, 10, NULL, &r));
    cr_assert_eq(kv_txn_commit(op.txn, NULL, NULL), KV_ECONFLICT);
    OK(kv_add(t.db, "k", 1, 1, &op, &r));
    OK(kv_txn_commit(op.txn, NULL, NULL));
    cr_assert(kvt_has(t.db, "k", "16"));
    kv_txn_free(op.txn);
    end();
}
