/*
 * A read must not judge an earlier state of the store by a later time. Otherwise it misses a lease
 * that was renewed in time, and so was never absent.
 */
#include "unit/api/one_store.h"

#define LEASE_MS  300u
#define LARGE_LEN 200000u

static int64_t (*real_wall_ms)(kvi_os_clock *c);

static void put_lease(uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    OK(kv_put(t.db, "lease", 5, "held", 4, &op, NULL));
}

static void begin(void)
{
    kv_options o = KV_OPTIONS_INIT;

    o.mode = KV_STEPPED;
    o.memory = (size_t)4 << 20;
    kvt_store_start(&t, &o);
    put_lease(LEASE_MS);
}

/** The reader is delayed before it reads the clock. Meanwhile the holder renews the lease. */
static int64_t delayed_wall_ms(kvi_os_clock *c)
{
    c->wall_ms = real_wall_ms;
    put_lease(KV_TTL_MAX);
    kvt_pass_ms(&t, LEASE_MS);
    return c->wall_ms(c);
}

static void delay_the_reader(void)
{
    real_wall_ms = t.env.clock.base.wall_ms;
    t.env.clock.base.wall_ms = delayed_wall_ms;
}

Test(api_expiry, a_delayed_get_finds_a_renewed_lease, .init = begin, .fini = end)
{
    delay_the_reader();
    OK(kv_get(t.db, "lease", 5, NULL, NULL));
}

Test(api_expiry, a_delayed_get_of_many_keys_finds_a_renewed_lease, .init = begin, .fini = end)
{
    const kv_slice key = {"lease", 5};
    int code;

    delay_the_reader();
    OK(kv_get_many(t.db, &key, 1, NULL, NULL, &code));
    OK(code);
}

static void count_value(void *found, uint64_t ticket, int err, const kv_result *r)
{
    (void)ticket;
    cr_assert((err == KV_OK || err == KV_ECONFLICT) && r && r->count == 1, "%d: no value", err);
    ++*(unsigned *)found;
}

/** The large values fill the limit of undelivered results, so the blocking put postpones the other
 *  reads. Their version of the lease then expires, and a compaction comes across it. */
Test(api_expiry, postponed_reads_find_a_renewed_lease, .init = begin, .fini = end)
{
    static const char large[LARGE_LEN];
    const kv_op if_absent = {
        .size = sizeof if_absent, .condition = KV_IF_ABSENT, .flags = KV_RETURN_CURRENT};
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = {"large", 5}};
    unsigned found = 0;

    OK(kv_flush(t.db));
    OK(kv_put(t.db, "large", 5, large, sizeof large, NULL, NULL));
    for (unsigned i = 0; i < 20; i++)
        OK(kv_submit(t.db, &q, count_value, &found, NULL));
    q.key = (kv_slice){"lease", 5};
    OK(kv_submit(t.db, &q, count_value, &found, NULL));
    q.call = KV_REQUEST_PUT;
    q.op = &if_absent;
    OK(kv_submit(t.db, &q, count_value, &found, NULL));
    OK(kv_step(t.db, 0));
    put_lease(KV_TTL_MAX);
    cr_assert_lt(found, 20);
    kvt_pass_ms(&t, LEASE_MS);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    while (kv_next_deadline(t.db) == 0)
        OK(kv_step(t.db, 0));
    cr_assert_eq(found, 22);
}
