/*
 * The calls that take any number of keys keep the memory budget, and kv_get_many() keeps its
 * guarantees although it reads only a window of its keys at a time.
 */
#define MACHINES 3

#include <stdlib.h>

#include "api/store.h"
#include "unit/api/machines.h"

#define BUDGET ((size_t)4 << 20)

static kvt_store t;
static kv_slice keys[KV_GET_MANY_MAX];
static int codes[KV_GET_MANY_MAX];
static uint8_t *names;
static const uint8_t value[100000];

/** Makes count different keys of len bytes each. */
static void make_keys(uint32_t count, size_t len)
{
    names = calloc(count, len);
    cr_assert_not_null(names);
    for (uint32_t i = 0; i < count; i++) {
        memcpy(names + i * len, &i, sizeof i);
        keys[i] = kvi_slice_of(names + i * len, len);
    }
}

static void begin_store(uint8_t layout)
{
    kv_options o = KV_OPTIONS_INIT;

    o.memory = BUDGET;
    o.layout = layout;
    o.mode = KV_STEPPED;
    o.durability = KV_OS;
    kvt_store_start(&t, &o);
}

static void end_store(void)
{
    kvt_store_end(&t);
    free(names);
}

/* --- memory ----------------------------------------------------------------------------------- */

static kvi_buf dump;
static size_t dump_read;

static int write_dump(void *user, const void *data, size_t len)
{
    (void)user;
    return kvi_buf_append(&dump, data, len);
}

static int read_dump(void *user, void *out, size_t capacity, size_t *len)
{
    (void)user;
    *len = kvi_min_size(capacity, dump.len - dump_read);
    memcpy(out, dump.data + dump_read, *len);
    dump_read += *len;
    return KV_OK;
}

#define WITHIN_BUDGET(call)                                                               \
    do {                                                                                  \
        t.env.alloc.peak = 0;                                                             \
        OK(call);                                                                         \
        cr_assert_leq(t.env.alloc.peak, BUDGET + BUDGET / 4, "%s takes %zu bytes", #call, \
                      (size_t)t.env.alloc.peak);                                          \
    } while (0)

/** Stores every step-th of count keys, and asks for all of them. */
static void check_memory(uint8_t layout, uint32_t count, uint32_t step, size_t key_len,
                         size_t value_len)
{
    begin_store(layout);
    make_keys(count, key_len);
    for (uint32_t i = 0; i < count; i += step)
        OK(kv_put(t.db, keys[i].data, key_len, value, value_len, NULL, NULL));
    WITHIN_BUDGET(kv_get_many(t.db, keys, count, NULL, NULL, codes));
    for (uint32_t i = 0; i < count; i++)
        cr_assert_eq(codes[i], i % step == 0 ? KV_OK : KV_ENOTFOUND, "key %u", (unsigned)i);
    kvi_buf_init(&dump, &t.real);
    dump_read = 0;
    WITHIN_BUDGET(kv_dump(t.db, write_dump, NULL, NULL));
    WITHIN_BUDGET(kv_load(t.db, read_dump, NULL, NULL));
    dump_read = 0;
    WITHIN_BUDGET(kv_load_missing(t.db, read_dump, NULL, NULL, NULL));
    kvi_buf_deinit(&dump);
    end_store();
}

Test(api_get_many_budget, large_values_are_not_kept)
{
    check_memory(KV_ORDERED, 150, 1, 4, sizeof value);
    check_memory(KV_PLACED, 150, 1, 4, sizeof value);
}

Test(api_get_many_budget, many_keys_take_no_more_memory)
{
    check_memory(KV_ORDERED, KV_GET_MANY_MAX, 7, 4, 8);
    check_memory(KV_PLACED, KV_GET_MANY_MAX / 4, 7, 4, 8);
}

Test(api_get_many_budget, long_keys_are_not_copied_at_once)
{
    check_memory(KV_ORDERED, 8000, 50, 1000, 8);
    check_memory(KV_PLACED, 8000, 50, 1000, 8);
}

/* Each iterator is in its third page, which would have 256 KiB if it were the only one. */
Test(api_get_many_budget, pages_of_many_iterators_stay_small)
{
    kv_iter *iters[60];

    begin_store(KV_PLACED);
    make_keys(600, 4);
    for (uint32_t i = 0; i < 600; i++)
        OK(kv_put(t.db, keys[i].data, keys[i].len, value, 1000, NULL, NULL));
    for (size_t i = 0; i < 60; i++) {
        OK(kv_iter_open(t.db, NULL, &iters[i]));
        for (unsigned entries = 0; entries < 200; entries++)
            WITHIN_BUDGET(kv_iter_next(iters[i], NULL));
    }
    for (size_t i = 0; i < 60; i++)
        kv_iter_close(iters[i]);
    end_store();
}

/* --- one state of a standalone store ---------------------------------------------------------- */

#define SEVERAL 5000u /* keys: several windows */

static kv_allocator *allocator, real_allocator;

/** At the first allocation after the first window, changes half of the keys, and has the others
 *  expire and removed. */
static void *change_all(void *user, size_t bytes)
{
    if (codes[0] == KVI_PENDING)
        return real_allocator.alloc(user, bytes);
    *allocator = real_allocator;
    for (uint32_t i = 0; i < SEVERAL; i += 2)
        OK(kv_put(t.db, keys[i].data, keys[i].len, "new", 3, NULL, NULL));
    kvt_pass_ms(&t, 5000);
    OK(kv_compact(t.db, NULL, NULL, NULL, NULL));
    return real_allocator.alloc(user, bytes);
}

/* Each key also lies in a result that is filled before that key is read. */
Test(api_get_many_budget, all_windows_read_one_state)
{
    static kv_result results[SEVERAL];
    static kv_slice in_results[SEVERAL];
    kv_op op = KV_OP_INIT;

    begin_store(KV_ORDERED);
    make_keys(SEVERAL, 4);
    op.ttl_ms = 1000;
    for (uint32_t i = 0; i < SEVERAL; i++) {
        results[i] = (kv_result)KV_RESULT_INIT;
        OK(kv_put(t.db, keys[i].data, 4, keys[i].data, 4, &op, NULL));
    }
    OK(kv_flush(t.db));
    OK(kv_get_many(t.db, keys, SEVERAL, NULL, results, NULL));
    for (uint32_t i = 0; i < SEVERAL; i++)
        in_results[i] = kvi_slice_of(results[SEVERAL - 1 - i].values->data, 4);
    allocator = (kv_allocator *)&t.db->store->env.mem->host;
    real_allocator = *allocator;
    allocator->alloc = change_all;
    codes[0] = KVI_PENDING;
    OK(kv_get_many(t.db, in_results, SEVERAL, NULL, results, codes));
    for (uint32_t i = 0; i < SEVERAL; i++) {
        cr_assert(results[i].count == 1 && results[i].values->len == 4, "key %u", (unsigned)i);
        cr_assert_eq(memcmp(results[i].values->data, keys[SEVERAL - 1 - i].data, 4), 0);
        kv_result_free(&results[i]);
    }
    OK(kv_get_many(t.db, keys, 2, NULL, NULL, codes));
    cr_assert(codes[0] == KV_OK && codes[1] == KV_ENOTFOUND, "the store has changed");
    end_store();
}

/* --- the timeout in a cluster ----------------------------------------------------------------- */

#define TIMEOUT_MS 2000u

/** Gets SEVERAL absent keys while machine 2 does not answer. Returns the code of the call. */
static int get_beside_paused_machine(void)
{
    kv_op op = KV_OP_INIT;
    uint64_t begun_ns = kv_sim_now(sim);
    int err;

    op.timeout_ms = TIMEOUT_MS;
    kv_sim_pause(sim, 2, 1);
    err = kv_get_many(machines[0], keys, SEVERAL, &op, NULL, codes);
    cr_assert_leq(kv_sim_now(sim) - begun_ns, (TIMEOUT_MS + 50) * KVI_MS_NS);
    kv_sim_pause(sim, 2, 0);
    return err;
}

/** Starts a cluster with one replica of each key. Sets the indexes of two keys: one that machine 2
 *  stores, and one that it does not. */
static void begin_single_replicas(uint32_t *slow, uint32_t *quick)
{
    machines_n = 1;
    begin_cluster();
    machines_n = 0;
    kvt_put(machines[0], "first", "the cluster serves from now on");
    make_keys(SEVERAL, 4);
    for (uint32_t i = 0; i < 100; i++) {
        kv_replica replicas[MACHINES] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
        size_t count = MACHINES;

        OK(kv_explain(machines[0], keys[i].data, keys[i].len, NULL, replicas, &count));
        *(strcmp(replicas[0].address, "m2") == 0 ? slow : quick) = i;
    }
    cr_assert_neq(*slow, *quick);
}

Test(api_get_many_budget, slow_keys_delay_no_others_and_share_the_timeout)
{
    uint32_t slow = 0, quick = 0;

    begin_single_replicas(&slow, &quick);
    for (uint32_t i = 0; i < SEVERAL; i++)
        keys[i] = kvi_slice_of(names + 4 * (i == 0 ? slow : quick), 4);
    cr_assert_eq(get_beside_paused_machine(), KV_EUNAVAILABLE);
    for (uint32_t i = 1; i < SEVERAL; i++)
        cr_assert_eq(codes[i], KV_ENOTFOUND, "key %u: %s", (unsigned)i, kv_strerror(codes[i]));

    kv_sim_run(sim, 30 * SECOND);
    for (uint32_t i = 0; i < SEVERAL; i++)
        keys[i] = keys[0];
    cr_assert_eq(get_beside_paused_machine(), KV_EUNAVAILABLE, "the code is that of the first key");
    for (uint32_t i = 0; i < SEVERAL; i++)
        cr_assert(codes[i] == KV_EUNAVAILABLE || codes[i] == KV_EBUSY, "key %u", (unsigned)i);
    end_cluster();
    free(names);
}
