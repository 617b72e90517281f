/*
 * kv_dump() and kv_load(): a loaded store equals the dumped one, in any combination of layouts. A
 * dump that is damaged or truncated anywhere is refused.
 */
#include "api/dump/dump_format.h"
#include "support/tags.h"
#include "system/base/buf.h"
#include "system/base/bytes.h"
#include "unit/api/fixture.h"

static kvt_store t;
static kv *from, *to;
static kvi_buf bytes;
static size_t read_at, limit; /* in bytes; the dump ends at limit */
static kv_dump_report report;

static int take(void *user, const void *data, size_t len)
{
    (void)user;
    return kvi_buf_append(&bytes, data, len);
}

/* Returns pieces of various sizes. */
static int give(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user;
    *len = kvi_min_size(kvi_min_size(capacity, limit - read_at), 1 + read_at % 1000);
    memcpy(out, bytes.data + read_at, *len);
    read_at += *len;
    return KV_OK;
}

static unsigned policy_warnings;

static void count_warnings(void *user, int level, const char *message)
{
    (void)user;
    policy_warnings += level == KV_LOG_WARN && strstr(message, "load-keeps-policy ") == message;
}

static void open_two(uint8_t from_layout, uint8_t to_layout)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    kvt_machine_start(&t);
    kvi_buf_init(&bytes, &t.real);
    report = (kv_dump_report)KV_DUMP_REPORT_INIT;
    policy.ttl_ms = 100000;
    o.policy = &policy;
    o.mode = KV_STEPPED;
    t.env.os.log = count_warnings;
    policy_warnings = 0;
    o.layout = from_layout;
    OK(kvi_api_open("from", &o, &t.env.os, NULL, &from));
    o.layout = to_layout;
    OK(kvi_api_open("to", &o, &t.env.os, NULL, &to));
}

static void begin(void)
{
    open_two(KV_ORDERED, KV_ORDERED);
}

static void end(void)
{
    OK(kv_close(from));
    OK(kv_close(to));
    kvi_buf_deinit(&bytes);
    kvi_sim_env_deinit(&t.env);
}

static int load(kv *db)
{
    read_at = 0;
    limit = bytes.len;
    return kv_load(db, give, NULL, &report);
}

/* --- dump and load ---------------------------------------------------------------------------- */

static int close_in_write(void *db, const void *data, size_t len)
{
    FAILS(kv_close(db), KV_EBUSY, "after that call has returned");
    return take(NULL, data, len);
}

static int close_in_read(void *db, void *out, size_t capacity, size_t *len)
{
    FAILS(kv_close(db), KV_EBUSY, "after that call has returned");
    return give(NULL, out, capacity, len);
}

Test(api_dump, callbacks_cannot_close_the_store, .init = begin, .fini = end)
{
    OK(kv_dump(from, close_in_write, from, NULL));
    read_at = 0;
    limit = bytes.len;
    OK(kv_load(to, close_in_read, to, NULL));
}

static int close_handle_in_write(void *handle, const void *data, size_t len)
{
    OK(kv_close(*(kv **)handle));
    *(kv **)handle = NULL;
    return take(NULL, data, len);
}

static int close_handle_in_read(void *handle, void *out, size_t capacity, size_t *len)
{
    OK(kv_close(*(kv **)handle));
    *(kv **)handle = NULL;
    return give(NULL, out, capacity, len);
}

Test(api_dump, callbacks_may_close_the_keyspace_handle_of_the_call)
{
    for (uint8_t layout = KV_ORDERED; layout <= KV_PLACED; layout++) {
        kv *handle;

        open_two(layout, layout);
        kvt_put(from, "key", "value");
        OK(kv_space(from, "named", NULL, &handle));
        OK(kv_dump(handle, close_handle_in_write, &handle, NULL));
        read_at = 0;
        limit = bytes.len;
        OK(kv_space(to, "named", NULL, &handle));
        OK(kv_load(handle, close_handle_in_read, &handle, NULL));
        cr_assert(kvt_has(to, "key", "value"));
        end();
    }
}

static int64_t expiry(kv *db, const char *key)
{
    kv_result r = KV_RESULT_INIT;
    int64_t at;

    OK(kv_get(db, key, strlen(key), NULL, &r));
    at = r.values[0].expires_ms;
    kv_result_free(&r);
    return at;
}

static void fill(kv *db)
{
    static char large[300000];
    kv_policy policy = KV_POLICY_INIT;
    kv *space;
    char key[16];

    for (unsigned i = 0; i < 3000; i++) {
        (void)snprintf(key, sizeof key, "%u", i);
        kvt_put_for(db, key, "a value that is long enough to make up several chunks of them",
                    KV_TTL_NONE);
    }
    kvt_put_for(db, "expiring", "value", 0);
    kvt_put_for(db, "empty", "", KV_TTL_NONE);
    OK(kv_put(db, "large", 5, large, sizeof large, NULL, NULL));
    policy.ttl_ms = 5000;
    OK(kv_space(db, "space", &policy, &space));
    kvt_put_for(space, "expiring", "another", 0);
    OK(kv_close(space));
    OK(kv_space(db, "nothing in it", NULL, &space));
    OK(kv_close(space));
}

static void check_same(void)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *a, *b;
    char key[16];

    for (unsigned i = 0; i < 3000; i++) {
        (void)snprintf(key, sizeof key, "%u", i);
        cr_assert(
            kvt_has(to, key, "a value that is long enough to make up several chunks of them"));
        cr_assert_eq(expiry(to, key), 0);
    }
    cr_assert(kvt_has(to, "empty", "") && kvt_has(to, "expiring", "value"));
    cr_assert_eq(expiry(to, "expiring"), expiry(from, "expiring"));
    cr_assert_eq(kv_get(to, "large", 5, NULL, NULL), KV_OK);
    policy.ttl_ms = 5000;
    OK(kv_space(to, "space", &policy, &b));
    OK(kv_space(from, "space", NULL, &a));
    cr_assert(kvt_has(b, "expiring", "another"));
    cr_assert_eq(expiry(b, "expiring"), expiry(a, "expiring"));
    OK(kv_close(a));
    OK(kv_close(b));
}

static void go(uint8_t from_layout, uint8_t to_layout)
{
    kv_dump_report dumped;

    open_two(from_layout, to_layout);
    fill(from);
    OK(kv_dump(from, take, NULL, &report));
    cr_assert(report.spaces == 3 && report.entries == 3004 && report.bytes == bytes.len);
    dumped = report;
    kvt_put(to, "0", "is replaced");
    kvt_put(to, "other", "stays");
    OK(kvi_buf_append(&bytes, "what follows is not read", 24));
    OK(load(to));
    cr_assert(memcmp(&report, &dumped, sizeof report) == 0 && read_at == dumped.bytes);
    check_same();
    OK(load(to)); /* loading it again does no harm */
    check_same();
    cr_assert(kvt_has(to, "other", "stays"));
    end();
}

Test(api_dump, from_ordered_to_ordered)
{
    go(KV_ORDERED, KV_ORDERED);
}

Test(api_dump, from_ordered_to_placed)
{
    go(KV_ORDERED, KV_PLACED);
}

Test(api_dump, from_placed_to_ordered)
{
    go(KV_PLACED, KV_ORDERED);
}

Test(api_dump, loaded_data_survives_power_loss, .init = begin, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;

    fill(from);
    OK(kv_dump(from, take, NULL, NULL));
    OK(kv_close(to));
    o.durability = KV_OS; /* only the end of kv_load() syncs */
    OK(kvi_api_open("to", &o, &t.env.os, NULL, &to));
    OK(load(to));
    OK(kvi_sim_fs_power_off(t.env.fs));
    (void)kv_close(from);
    (void)kv_close(to);
    OK(kvi_sim_env_crash(&t.env, KVI_SIM_DROP, 1));
    OK(kvi_api_open("from", NULL, &t.env.os, NULL, &from));
    OK(kvi_api_open("to", NULL, &t.env.os, NULL, &to));
    check_same();
}

/* A node with a thread of its own has no ring yet when kv_open() returns. */
Test(api_dump, a_placed_store_is_loaded_as_soon_as_it_is_open, TAGS(clock), .init = begin,
     .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv *placed;

    kvt_put(from, "key", "value");
    OK(kv_dump(from, take, NULL, NULL));
    policy.ttl_ms = 100000;
    o.policy = &policy;
    o.layout = KV_PLACED;
    OK(kv_open(NULL, &o, &placed));
    OK(load(placed));
    cr_assert(kvt_has(placed, "key", NULL), "the simulated clock is long ago");
    OK(kv_close(placed));
}

/* --- siblings --------------------------------------------------------------------------------- */

static void put_siblings(kv *db)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    cr_assert_eq(kv_get(db, "key", 3, NULL, &r), KV_ENOTFOUND);
    op.context = r.context;
    OK(kv_put(db, "key", 3, "one", 3, &op, NULL));
    OK(kv_put(db, "key", 3, "two", 3, &op, NULL));
    kv_result_free(&r);
}

Test(api_dump, siblings_stay_siblings)
{
    kv_result r = KV_RESULT_INIT;

    open_two(KV_PLACED, KV_PLACED);
    put_siblings(from);
    kvt_put(to, "key", "is replaced");
    OK(kv_dump(from, take, NULL, &report));
    cr_assert_eq(report.entries, 1);
    for (int i = 0; i < 2; i++) {
        OK(load(to));
        cr_assert_eq(kv_get(to, "key", 3, NULL, &r), KV_ESIBLINGS);
        cr_assert_eq(r.count, 2);
    }
    kv_result_free(&r);
    end();
}

Test(api_dump, a_strong_keyspace_stays_strong)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *space;

    open_two(KV_PLACED, KV_PLACED);
    policy.mode = KV_STRONG;
    OK(kv_space(from, "strong", &policy, &space));
    kvt_put(space, "key", "value");
    OK(kv_close(space));
    OK(kv_dump(from, take, NULL, &report));
    OK(load(to));
    OK(kv_space(to, "strong", &policy, &space));
    cr_assert(kvt_has(space, "key", "value"));
    OK(kv_close(space));
    end();
}

Test(api_dump, an_ordered_store_refuses_siblings)
{
    open_two(KV_PLACED, KV_ORDERED);
    put_siblings(from);
    OK(kv_dump(from, take, NULL, NULL));
    FAILS(load(to), KV_ESIBLINGS, "the key \"key\" has 2 values");
    end();
}

/* --- keyspaces that exist --------------------------------------------------------------------- */

/* Those with n 0 are of standalone stores. */
static const kv_policy POLICIES[] = {
    {.size = sizeof(kv_policy)},
    {.size = sizeof(kv_policy), .ttl_ms = 5000},
    {.size = sizeof(kv_policy), .n = 1},
    {.size = sizeof(kv_policy), .n = 3, .ttl_ms = 5000},
    {.size = sizeof(kv_policy), .n = 1, .conflict = KV_LAST_WRITE_WINS},
    {.size = sizeof(kv_policy), .n = 1, .mode = KV_STRONG},
};

static void load_into_existing(const kv_policy *dumped, const kv_policy *kept)
{
    kv *a, *b;

    open_two(dumped->n ? KV_PLACED : KV_ORDERED, kept->n ? KV_PLACED : KV_ORDERED);
    OK(kv_space(from, "space", dumped, &a));
    OK(kv_space(to, "space", kept, &b));
    OK(kv_close(b));
    kvt_put(a, "key", "100");
    OK(kv_dump(from, take, NULL, NULL));
    OK(load(to));
    OK(kv_space(to, "space", kept, &b)); /* fails if the policy has changed */
    cr_assert(kvt_has(b, "key", "100"));
    cr_assert_eq(expiry(b, "key"), expiry(a, "key"));
    cr_assert_eq(policy_warnings,
                 dumped->n && kept->n ? dumped != kept : dumped->ttl_ms != kept->ttl_ms);
    OK(kv_close(a));
    OK(kv_close(b));
    end();
}

Test(api_dump, existing_keyspace_keeps_any_policy_and_a_difference_is_logged)
{
    const size_t count = sizeof POLICIES / sizeof *POLICIES;

    for (size_t i = 0; i < count * count; i++)
        load_into_existing(&POLICIES[i / count], &POLICIES[i % count]);
}

/* Of three siblings, all except the one at `lasting` expire between the dump and the load. */
static void load_expired_siblings(const kv_policy *kept, size_t lasting)
{
    static const char *const values[] = {"a", "b", "c", NULL};
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    kv *a, *b;

    open_two(KV_PLACED, kept->n ? KV_PLACED : KV_ORDERED);
    OK(kv_space(from, "space", NULL, &a));
    OK(kv_space(to, "space", kept, &b));
    cr_assert_eq(kv_get(a, "key", 3, NULL, &r), KV_ENOTFOUND);
    op.context = r.context;
    for (size_t i = 0; values[i]; i++) {
        op.ttl_ms = i == lasting ? KV_TTL_NONE : 1000;
        OK(kv_put(a, "key", 3, values[i], 1, &op, NULL));
    }
    kv_result_free(&r);
    OK(kv_dump(from, take, NULL, NULL));
    kvt_pass_ms(&t, 2000);
    OK(load(to));
    cr_assert(kvt_has(b, "key", values[lasting]));
    OK(kv_close(a));
    OK(kv_close(b));
    end();
}

Test(api_dump, expired_siblings_do_not_count_under_any_policy)
{
    for (size_t i = 0; i < sizeof POLICIES / sizeof *POLICIES; i++)
        for (size_t lasting = 0; lasting <= 3; lasting++)
            load_expired_siblings(&POLICIES[i], lasting);
}

Test(api_dump, strong_keyspace_gets_all_keys_except_those_with_siblings)
{
    const kv_policy strong = {.size = sizeof strong, .mode = KV_STRONG};
    kv *a, *b;

    open_two(KV_PLACED, KV_PLACED);
    OK(kv_space(from, "space", NULL, &a));
    OK(kv_space(to, "space", &strong, &b));
    put_siblings(a);
    for (char key[] = "a"; *key <= 'z'; ++*key)
        kvt_put(a, key, "value");
    OK(kv_dump(from, take, NULL, NULL));
    FAILS(load(to), KV_ESIBLINGS, "skipped 1, first \"key\"");
    cr_assert(kvt_has(b, "key", NULL));
    for (char key[] = "a"; *key <= 'z'; ++*key)
        cr_assert(kvt_has(b, key, "value"));
    OK(kv_close(a));
    OK(kv_close(b));
    end();
}

/* --- consistency ------------------------------------------------------------------------------ */

static int take_and_write(void *user, const void *data, size_t len)
{
    kvt_put(from, "0", "later");
    kvt_put(from, "zzz", "later");
    return take(user, data, len);
}

Test(api_dump, dump_is_a_consistent_snapshot, .init = begin, .fini = end)
{
    fill(from);
    OK(kv_dump(from, take_and_write, NULL, NULL));
    OK(load(to));
    cr_assert(kvt_has(to, "0", "a value that is long enough to make up several chunks of them"),
              "what was written meanwhile is in the dump");
    cr_assert(kvt_has(to, "zzz", NULL), "what was written meanwhile is in the dump");
}

/* --- damaged dumps ---------------------------------------------------------------------------- */

Test(api_dump, every_byte_counts, .init = begin, .fini = end)
{
    kv *space;

    kvt_put(from, "key", "value");
    OK(kv_space(from, "space", NULL, &space));
    kvt_put(space, "key", "another");
    OK(kv_close(space));
    OK(kv_dump(from, take, NULL, NULL));
    for (size_t i = 0; i < bytes.len; i++) {
        int err;

        bytes.data[i] ^= 0x10;
        err = load(to);
        cr_assert(err == KV_ECORRUPT || err == KV_EFORMAT, "byte %zu: %d", i, err);
        bytes.data[i] ^= 0x10;
    }
    for (limit = 0; limit < bytes.len; limit++) {
        read_at = 0;
        FAILS(kv_load(to, give, NULL, &report), KV_ECORRUPT, "the dump is truncated");
        cr_assert_eq(report.bytes, limit);
    }
    OK(load(to));
    cr_assert(kvt_has(to, "key", "value"));
}

/* Returns the offset of the nth chunk. */
static size_t chunk_at(unsigned n)
{
    size_t at = KVI_DUMP_PREAMBLE_LEN;

    while (n-- > 0)
        at += KVI_DUMP_HEADER_LEN + kvi_get_u32(bytes.data + at + KVI_DUMP_AT_LEN);
    return at;
}

Test(api_dump, missing_chunk_is_detected, .init = begin, .fini = end)
{
    size_t second, third;

    fill(from);
    OK(kv_dump(from, take, NULL, NULL));
    second = chunk_at(2);
    third = chunk_at(3);
    memmove(bytes.data + second, bytes.data + third, bytes.len - third);
    bytes.len -= third - second;
    FAILS(load(to), KV_ECORRUPT, "a checksum does not match");
    cr_assert(report.entries > 0 && report.entries < 3004, "the first chunk is there");
}

/* --- arguments and limits --------------------------------------------------------------------- */

static int refuse_to_take(void *user, const void *data, size_t len)
{
    (void)user, (void)data, (void)len;
    return kv_fail(KV_ENOSPC, "the tape is full");
}

static int refuse_to_give(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user, (void)out, (void)capacity, (void)len;
    return 7;
}

Test(api_dump, errors_are_reported, .init = begin, .fini = end)
{
    static char large[600000];
    kv_options o = KV_OPTIONS_INIT;
    kv *small;

    FAILS(kv_dump(from, NULL, NULL, NULL), KV_EINVAL, "write is NULL");
    FAILS(kv_load(from, NULL, NULL, NULL), KV_EINVAL, "read is NULL");
    report.size = 1;
    FAILS(kv_dump(from, take, NULL, &report), KV_EINVAL, "kv_dump_report.size");
    report.size = sizeof report;
    FAILS(kv_dump(from, refuse_to_take, NULL, NULL), KV_ENOSPC, "the tape is full");
    FAILS(kv_load(to, refuse_to_give, NULL, NULL), KV_EIO, "failed with 7 after 0 bytes");
    OK(kv_put(from, "large", 5, large, sizeof large, NULL, NULL));
    OK(kv_dump(from, take, NULL, NULL));
    o.memory = (size_t)4 << 20;
    o.mode = KV_STEPPED;
    OK(kvi_api_open("small", &o, &t.env.os, NULL, &small));
    FAILS(load(small), KV_ETOOBIG, "value has 600000 bytes");
    OK(kv_close(small));
}

/* --- the policy of a dump --------------------------------------------------------------------- */

Test(api_dump, header_has_the_policy_or_is_refused, .fini = end)
{
    kv_policy policy = KV_POLICY_INIT;
    size_t needed = 0;

    open_two(KV_PLACED, KV_ORDERED);
    kvt_put_for(from, "key", "value", 0);
    OK(kv_dump(from, take, NULL, NULL));
    while (kv_dump_policy(bytes.data, needed, &policy) == KV_ECORRUPT)
        cr_assert(policy.n == 0 && ++needed <= KV_DUMP_HEAD);
    cr_assert(policy.n == 3 && policy.ttl_ms == 100000 && policy.mode == KV_AP);
    for (size_t i = 0; i < needed; i++) {
        int err;

        bytes.data[i] ^= 2;
        err = kv_dump_policy(bytes.data, bytes.len, &policy);
        cr_assert(err == KV_ECORRUPT || err == KV_EFORMAT, "byte %zu: %d", i, err);
        bytes.data[i] ^= 2;
    }
    FAILS(kv_dump_policy(NULL, 1, &policy), KV_EINVAL, "head");
    FAILS(kv_dump_policy(bytes.data, bytes.len, NULL), KV_EINVAL, "policy");
}
