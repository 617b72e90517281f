/*
 * Gets with KV_NO_WAIT (api/calls/op.c) use no file, and keep the order of calls. The store is
 * stepped, and its worker runs only when the test lets it.
 */
#include "api/order.h"
#include "support/has_cluster.h"
#include "unit/api/fixture.h"

static kvt_store t;
static unsigned pending;

/** Opens a store with empty caches. One table has "a" and "b", in different blocks. */
static void begin(uint8_t layout)
{
    static const char value[20000];
    const kvi_api_open_env open_env = {.env = &t.env.os, .external_exec = true};
    kv_options o = {.size = sizeof o, .durability = KV_OS, .layout = layout, .mode = KV_STEPPED};

    kvt_store_start(&t, &o);
    OK(kv_put(t.db, "a", 1, value, sizeof value, NULL, NULL));
    OK(kv_put(t.db, "b", 1, value, sizeof value, NULL, NULL));
    OK(kv_flush(t.db));
    OK(kv_close(t.db));
    kvi_sim_env_restart(&t.env);
    o.workers = 1;
    OK(kvi_api_open_over("store", &o, &open_env, &t.db));
}

static void step_and_work(void)
{
    OK(kv_step(t.db, KVI_MS_NS));
    if (kvi_sim_exec_run_all(&t.env.exec, 1) == 0)
        kvt_pass_ms(&t, 1);
}

static void await_all(void)
{
    while (pending > 0)
        step_and_work();
}

static void end(void)
{
    kvt_store_end(&t);
}

static void note_end(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user, (void)ticket, (void)r;
    OK(err);
    pending--;
}

static void submit(uint8_t call, const char *key, uint8_t durability)
{
    const kv_op op = {.size = sizeof op, .durability = durability};
    const kv_request q = {.size = sizeof q, .call = call, .key = {key, 1}, .op = &op};

    OK(kv_submit(t.db, &q, note_end, NULL, NULL));
    pending++;
}

static int get_now(const char *key, kv_snap *snapshot)
{
    const kv_op op = {.size = sizeof op, .flags = KV_NO_WAIT, .snapshot = snapshot};
    const kvi_sim_fs_counts *counts = kvi_sim_fs_get_counts(t.env.fs);
    uint64_t before = counts->calls[KVI_SIM_CALL_ANY];
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(t.db, key, 1, &op, &r);

    cr_assert_eq(counts->calls[KVI_SIM_CALL_ANY], before, "the get has used a file");
    cr_assert_eq(r.count, err == KV_OK);
    cr_assert_eq(kvt_has_failed(r.context), err == KV_EBUSY);
    kv_result_free(&r);
    return err;
}

Test(api_no_wait, only_memory_answers)
{
    begin(KV_ORDERED);
    FAILS(get_now("a", NULL), KV_EBUSY, "wait for the disk");
    submit(KV_REQUEST_GET, "a", KV_DEFAULT);
    await_all();
    OK(get_now("a", NULL));
    FAILS(get_now("b", NULL), KV_EBUSY, "wait for the disk");
    cr_assert_eq(get_now("c", NULL), KV_ENOTFOUND);
    cr_assert_eq(kvt_stats(t.db).failed_busy, 0);
    end();
}

Test(api_no_wait, get_overtakes_all_but_the_writes_of_its_key)
{
    kv_snap *before;

    begin(KV_ORDERED);
    submit(KV_REQUEST_PUT, "x", KV_DEFAULT);
    await_all();
    OK(kv_snapshot(t.db, &before));
    submit(KV_REQUEST_GET, "x", KV_DEFAULT);
    submit(KV_REQUEST_PUT, "y", KV_DEFAULT);
    FAILS(get_now("y", NULL), KV_EBUSY, "wait for a submitted write");
    cr_assert_eq(get_now("y", before), KV_ENOTFOUND);
    OK(get_now("x", NULL));
    await_all();
    OK(get_now("y", NULL));
    kv_snapshot_free(before);
    end();
}

Test(api_no_wait, durable_write_is_not_reported_before_its_sync)
{
    begin(KV_ORDERED);
    submit(KV_REQUEST_PUT, "x", KV_DISK);
    while (kvi_api_has_earlier(t.db->store, KVI_API_READS))
        step_and_work();
    FAILS(get_now("x", NULL), KV_EBUSY, "wait for the disk");
    await_all();
    OK(get_now("x", NULL));
    end();
}

Test(api_no_wait, node_never_answers)
{
    NEEDS_CLUSTER();
    begin(KV_PLACED);
    submit(KV_REQUEST_GET, "a", KV_DEFAULT);
    await_all();
    FAILS(get_now("a", NULL), KV_EBUSY, "wait for the cluster");
    end();
}
