/*
 * The limits of a value, in each kind of store and by each call that writes one: its length, and a
 * life without an end.
 */
#include <stdlib.h>

#include "system/base/buf.h"
#include "unit/api/fixture.h"

#define MEMORY  ((size_t)4 << 20)
#define LARGEST (MEMORY / 8)

enum kind { ORDERED, PLACED, STRONG, KINDS };

static void start(kvt_store *t, enum kind kind, size_t memory)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kvi_api_open_env open_env = {.env = &t->env.os};

    policy.mode = kind == STRONG ? KV_STRONG : KV_AP;
    o.policy = &policy;
    o.layout = kind == ORDERED ? KV_ORDERED : KV_PLACED;
    o.mode = KV_STEPPED;
    o.memory = memory;
    kvt_machine_start(t);
    OK(kvi_api_open_over("store", &o, &open_env, &t->db));
}

static void not_called(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result;
    cr_assert(false, "a refused request has ended");
}

static int write_dump(void *user, const void *data, size_t len)
{
    return kvi_buf_append(user, data, len);
}

static int read_dump(void *user, void *out, size_t capacity, size_t *len)
{
    kvi_slice *rest = user;

    *len = kvi_min_size(capacity, rest->len);
    memcpy(out, rest->data, *len);
    *rest = kvi_slice_of(kvi_slice_bytes(*rest) + *len, rest->len - *len);
    return KV_OK;
}

/** Dumps a store with a larger budget that has the value, and loads the dump into db. */
static int load(kv *db, enum kind kind, const void *value, size_t len)
{
    kvt_store large;
    kvi_slice rest;
    kvi_buf dump;
    int err;

    start(&large, kind, 2 * MEMORY);
    kvi_buf_init(&dump, &large.real);
    OK(kv_put(large.db, "key", 3, value, len, NULL, NULL));
    OK(kv_dump(large.db, write_dump, &dump, NULL));
    rest = kvi_buf_slice(&dump);
    err = kv_load(db, read_dump, &rest, NULL);
    kvi_buf_deinit(&dump);
    kvt_store_end(&large);
    return err;
}

Test(api_value_limits, no_call_stores_more_than_an_eighth_of_the_budget)
{
    static const uint8_t value[LARGEST + 1];
    kv_request q = KV_REQUEST_INIT;
    kvt_store t;
    kv_batch *b;

    q.call = KV_REQUEST_PUT;
    q.key = kvi_slice_of("key", 3);
    q.value = kvi_slice_of(value, sizeof value);
    for (enum kind kind = ORDERED; kind < KINDS; kind++) {
        start(&t, kind, MEMORY);
        FAILS(kv_put(t.db, "key", 3, value, sizeof value, NULL, NULL), KV_ETOOBIG, "1/8");
        FAILS(kv_submit(t.db, &q, not_called, NULL, NULL), KV_ETOOBIG, "1/8");
        if (kind != STRONG) {
            OK(kv_batch_new(t.db, &b));
            FAILS(kv_batch_put(b, "key", 3, value, sizeof value, NULL), KV_ETOOBIG, "1/8");
            kv_batch_free(b);
        }
        cr_assert_eq(load(t.db, kind, value, sizeof value), KV_ETOOBIG, "%s", kv_error_detail());
        cr_assert(kvt_has(t.db, "key", NULL));
        OK(load(t.db, kind, value, LARGEST));
        OK(kv_put(t.db, "key", 3, value, LARGEST, NULL, NULL));
        OK(kv_get(t.db, "key", 3, NULL, NULL));
        kvt_store_end(&t);
    }
}

/* The call checks the length before it reads the value. */
Test(api_value_limits, no_budget_allows_more_than_64_mib)
{
    kvt_store t;

    start(&t, ORDERED, (size_t)1 << 30);
    FAILS(kv_put(t.db, "key", 3, "", ((size_t)64 << 20) + 1, NULL, NULL), KV_ETOOBIG, "67108864");
    kvt_store_end(&t);
}

static void expect_no_expiry(kv *db, const char *key)
{
    kv_result r = KV_RESULT_INIT;

    OK(kv_get(db, key, strlen(key), NULL, &r));
    cr_assert_eq(r.values[0].expires_ms, 0);
    kv_result_free(&r);
}

/* Each value replaces one that expires, and shares a table with one. */
Test(api_value_limits, a_value_without_an_expiry_outlives_the_longest_ttl)
{
    kv_op brief = KV_OP_INIT, none = KV_OP_INIT;
    kvt_store t;

    brief.ttl_ms = 1000;
    none.ttl_ms = KV_TTL_NONE;
    for (enum kind kind = ORDERED; kind < KINDS; kind++) {
        start(&t, kind, MEMORY);
        OK(kv_put(t.db, "brief", 5, "old", 3, &brief, NULL));
        OK(kv_put(t.db, "default", 7, "old", 3, &brief, NULL));
        OK(kv_put(t.db, "none", 4, "old", 3, &brief, NULL));
        OK(kv_put(t.db, "default", 7, "new", 3, NULL, NULL));
        OK(kv_put(t.db, "none", 4, "new", 3, &none, NULL));
        OK(kv_flush(t.db));
        kvi_sim_clock_jump(&t.env.clock, (int64_t)KV_TTL_MAX + 1);
        kvt_pass_ms(&t, 60000);
        cr_assert(kvt_has(t.db, "brief", NULL));
        (void)kvi_sim_exec_run_all(&t.env.exec, 100000);
        expect_no_expiry(t.db, "default");
        expect_no_expiry(t.db, "none");
        kvt_store_end(&t);
    }
}
