/*
 * Statistics (api/stats.c, api/counters.h), and the waits that they count (api/wait.c).
 */
#include <pthread.h>
#include <sched.h>

#include "api/latency.h"
#include "support/tags.h"
#include "unit/api/one_store.h"

#define STORE_TEST(name) Test(api_stats, name, .init = begin_small, .fini = end)

STORE_TEST(requests_are_counted_if_they_succeed)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_iter *it;
    kv_snap *snap;
    kv_batch *b;

    OK(kv_stats(t.db, &s));
    cr_assert(s.gets == 0 && s.puts == 0 && s.deletes == 0 && s.batches == 0 &&
              s.user_bytes_written == 0);
    kvt_put(t.db, "key", "value");
    kvt_put(t.db, "k", "v");
    kvt_delete(t.db, "key");
    cr_assert(kvt_has(t.db, "k", "v") && kvt_has(t.db, "key", NULL));
    cr_assert_eq(kv_put(t.db, "", 0, "v", 1, NULL, NULL), KV_EINVAL);
    cr_assert_eq(kv_get(t.db, "", 0, NULL, NULL), KV_EINVAL);
    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_put(b, "a", 1, "bc", 2, NULL));
    OK(kv_batch_delete(b, "ab", 2));
    OK(kv_batch_commit(b, NULL, NULL));
    kv_batch_free(b);
    OK(kv_iter_open(t.db, NULL, &it));
    OK(kv_snapshot(t.db, &snap));
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.gets, 2);
    cr_assert_eq(s.gets_found, 1);
    cr_assert_eq(s.puts, 3);
    cr_assert_eq(s.deletes, 2);
    cr_assert_eq(s.batches, 1);
    cr_assert_eq(s.user_bytes_written, 8 + 2 + 3 + 3 + 2);
    cr_assert_eq(s.iterators, 1);
    cr_assert_eq(s.snapshots, 1);
    kv_iter_close(it);
    kv_snapshot_free(snap);
    OK(kv_stats(t.db, &s));
    cr_assert(s.iterators == 0 && s.snapshots == 0);
    cr_assert_eq(s.memory_limit, (uint64_t)64 << 20);
    cr_assert_gt(s.log_bytes, 0);
    cr_assert_eq(s.size, sizeof s);
}

STORE_TEST(wrong_arguments_are_named)
{
    kv_statistics s = KV_STATISTICS_INIT;

    FAILS(kv_stats(NULL, &s), KV_EINVAL, "the handle is NULL");
    FAILS(kv_stats(t.db, NULL), KV_EINVAL, "stats is NULL");
    s.size = 9;
    FAILS(kv_stats(t.db, &s), KV_EINVAL, "kv_statistics.size is 9");
    s = (kv_statistics)KV_STATISTICS_INIT;
    s.flags = 1;
    FAILS(kv_stats(t.db, &s), KV_EINVAL, "kv_statistics.flags has 0x1");
}

/* There is only one thread, so flushes run only when a writer waits. */
STORE_TEST(waiting_writer_is_counted_in_stalls)
{
    static uint8_t value[4000];
    kv_statistics s = KV_STATISTICS_INIT;
    kv_result r = KV_RESULT_INIT;

    t.env.clock.step_ns = 1000;
    for (uint32_t i = 0; i < 300; i++) {
        memset(value, (int)i, sizeof value);
        OK(kv_put(t.db, &i, sizeof i, value, sizeof value, NULL, NULL));
    }
    OK(kv_stats(t.db, &s));
    cr_assert_gt(s.stalls, 0);
    cr_assert_gt(s.stall_ns, 0);
    cr_assert_gt(s.flushes, 0);
    for (uint32_t i = 0; i < 300; i++) {
        memset(value, (int)i, sizeof value);
        OK(kv_get(t.db, &i, sizeof i, NULL, &r));
        cr_assert_arr_eq(r.values[0].data, value, sizeof value);
    }
    kv_result_free(&r);
}

/* --- latencies -------------------------------------------------------------------------------- */

/* Each reading of the clock advances it by a microsecond. A timed call reads it twice, so it
 * takes one. */
STORE_TEST(timed_requests_are_in_the_histograms)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_batch *b;

    OK(kv_stats(t.db, &s));
    cr_assert(s.get_latency.count == 0 && s.put_latency.count == 0 && s.delete_latency.count == 0 &&
              s.batch_latency.count == 0 && s.page_latency.count == 0);
    cr_assert_eq(s.sync_latency.count, s.log_syncs);
    t.env.clock.step_ns = 1000;
    kvt_put(t.db, "key", "value");
    kvt_put(t.db, "other", "value");
    kvt_delete(t.db, "other");
    cr_assert(kvt_has(t.db, "key", "value"));
    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_put(b, "a", 1, "bc", 2, NULL));
    OK(kv_batch_commit(b, NULL, NULL));
    kv_batch_free(b);
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.put_latency.count, 2, "all, of a store that syncs");
    cr_assert_eq(s.delete_latency.count, 1);
    cr_assert_eq(s.batch_latency.count, 1);
    cr_assert_eq(s.get_latency.count, 1, "the first one of those that are sampled");
    cr_assert_eq(s.get_latency.sum_ns, 1000);
    cr_assert_eq(s.get_latency.max_ns, 1000);
    cr_assert_eq(kv_latency_percentile(&s.get_latency, 100), 1000);
    cr_assert_geq(s.put_latency.sum_ns, 2 * 3000, "with the sync in it");
    cr_assert_eq(s.sync_latency.count, s.log_syncs);
    cr_assert_gt(s.sync_latency.sum_ns, 0);
}

STORE_TEST(quick_requests_are_timed_by_sampling)
{
    enum { GETS = 100 * KV_LATENCY_SAMPLE };
    kv_statistics s = KV_STATISTICS_INIT;

    kvt_put(t.db, "key", "value");
    for (unsigned i = 0; i < GETS; i++)
        OK(kv_get(t.db, "key", 3, NULL, NULL));
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.gets, GETS);
    cr_assert(s.get_latency.count >= 90 && s.get_latency.count <= 110, "%llu",
              (unsigned long long)s.get_latency.count);
}

/* --- failures --------------------------------------------------------------------------------- */

STORE_TEST(failures_are_counted_by_their_code)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_op op = KV_OP_INIT;

    op.condition = KV_IF_PRESENT;
    cr_assert_eq(kv_put(t.db, "key", 3, "v", 1, &op, NULL), KV_ECONFLICT);
    cr_assert_eq(kv_put(t.db, "key", 3, "v", 1, &op, NULL), KV_ECONFLICT);
    cr_assert_eq(kv_put(t.db, "", 0, "v", 1, NULL, NULL), KV_EINVAL);
    cr_assert_eq(kv_get(t.db, "none", 4, NULL, NULL), KV_ENOTFOUND);
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.failed_conflict, 2);
    cr_assert(s.failed_storage == 0 && s.failed_busy == 0 && s.failed_canceled == 0 &&
              s.failed_unavailable == 0 && s.failed_uncertain == 0 && s.failed_timeouts == 0 &&
              s.siblings_found == 0 && s.siblings_refused == 0);
    cr_assert_eq(s.put_latency.count, 0, "what fails is not timed");
}

/* For each error code: the counter that it increments, in a get and in a write. */
STORE_TEST(every_code_has_its_field)
{
    static const struct {
        int err;
        size_t field[2];
    } cases[] = {
#define BOTH(field) {offsetof(kv_statistics, field), offsetof(kv_statistics, field)}
        {KV_EUNAVAILABLE, BOTH(failed_unavailable)},
        {KV_EUNCERTAIN, BOTH(failed_uncertain)},
        {KV_EBUSY, BOTH(failed_busy)},
        {KV_ECANCELED, BOTH(failed_canceled)},
        {KV_ECONFLICT, BOTH(failed_conflict)},
        {KV_EIO, BOTH(failed_storage)},
        {KV_ECORRUPT, BOTH(failed_storage)},
        {KV_ENOSPC, BOTH(failed_storage)},
        {KV_EMFILE, BOTH(failed_storage)},
        {KV_ENOMEM, BOTH(failed_storage)},
        {KV_ESIBLINGS,
         {offsetof(kv_statistics, siblings_found), offsetof(kv_statistics, siblings_refused)}},
#undef BOTH
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        for (unsigned writes = 0; writes < 2; writes++) {
            kv_statistics before = KV_STATISTICS_INIT, after = KV_STATISTICS_INIT;
            uint64_t a, b;

            OK(kv_stats(t.db, &before));
            kvi_api_latency_end(t.db->store, writes ? KVI_API_TIME_PUT : KVI_API_TIME_GET,
                                KVI_API_UNTIMED, cases[i].err);
            OK(kv_stats(t.db, &after));
            memcpy(&a, (char *)&before + cases[i].field[writes], sizeof a);
            memcpy(&b, (char *)&after + cases[i].field[writes], sizeof b);
            cr_assert_eq(b, a + 1, "%s", kv_strerror(cases[i].err));
        }
    }
}

Test(api_stats_alone, a_broken_disk_is_a_failure_of_storage)
{
    kvi_sim_fs_faults f = {
        .fail_call = KVI_SIM_CALL_SYNC, .from_then_on = true, .fail_with = KV_EIO};
    kv_statistics s = KV_STATISTICS_INIT;

    kvt_store_start(&t, NULL);
    f.fail_at = kvi_sim_fs_get_counts(t.env.fs)->calls[KVI_SIM_CALL_SYNC];
    kvi_sim_fs_set_faults(t.env.fs, &f);
    cr_assert_eq(kv_put(t.db, "key", 3, "v", 1, NULL, NULL), KV_EIO);
    OK(kv_stats(t.db, &s));
    cr_assert_eq(s.failed_storage, 1);
    cr_assert_eq(s.put_latency.count, 0);
    kvi_sim_fs_set_faults(t.env.fs, NULL);
    cr_assert_eq(kv_close(t.db), KV_EIO);
    kvi_sim_env_deinit(&t.env);
}

static int wait_for_figure(kv *db, const uint64_t *field, kv_statistics *s)
{
    for (unsigned i = 0; i < 100000; i++) {
        OK(kv_stats(db, s));
        if (*field > 0)
            return KV_OK;
        sched_yield();
    }
    return KV_EUNAVAILABLE;
}

/* Three replicas are required, but there is only one node. */
Test(api_stats_alone, cluster_that_never_forms_is_unavailable, TAGS(clock))
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_op op = KV_OP_INIT;
    kv_loop *loop;
    kv *db;

    OK(kv_loop_new(NULL, &loop));
    OK(kv_loop_transport(loop, &transport));
    o.listen = "alone";
    o.start = KV_CREATE;
    o.flags = KV_TRUSTED_NETWORK;
    o.transport = &transport;
    OK(kv_open(NULL, &o, &db));
    op.timeout_ms = 10;
    cr_assert_eq(kv_put(db, "key", 3, "v", 1, &op, NULL), KV_EUNAVAILABLE);
    OK(kv_stats(db, &s));
    cr_assert(s.failed_unavailable == 1 && s.put_latency.count == 0);
    OK(wait_for_figure(db, &s.failed_timeouts, &s));
    cr_assert_eq(s.failed_timeouts, 1);
    OK(kv_close(db));
    kv_loop_free(loop);
}

/* --- ordered stores --------------------------------------------------------------------------- */

STORE_TEST(cluster_counters_are_zero_in_an_ordered_store)
{
    kv_statistics s = KV_STATISTICS_INIT;
    kv_tcp_statistics none = KV_TCP_STATISTICS_INIT;

    kvt_put(t.db, "key", "value");
    OK(kv_stats(t.db, &s));
    cr_assert(s.messages_sent == 0 && s.members == 0 && s.ring_epoch == 0 && s.hints == 0);
    cr_assert_arr_eq(&s.tcp, &none, sizeof none);
}

enum { THREADS = 4, ROUNDS = 500 };

static void *put_own(void *db)
{
    uint64_t self = (uint64_t)(uintptr_t)&self;

    for (uint32_t i = 0; i < ROUNDS; i++) {
        uint64_t key[2] = {self, i};

        if (kv_put(db, key, sizeof key, "v", 1, NULL, NULL) ||
            kv_get(db, key, sizeof key, NULL, NULL))
            return db;
    }
    return NULL;
}

Test(api_stats_threads, no_count_is_lost, TAGS(clock))
{
    kv_statistics s = KV_STATISTICS_INIT;
    pthread_t threads[THREADS];
    kv *db;

    OK(kv_open(NULL, NULL, &db));
    for (int i = 0; i < THREADS; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, put_own, db), 0);
    for (int i = 0; i < THREADS; i++) {
        void *failed;

        cr_assert_eq(pthread_join(threads[i], &failed), 0);
        cr_assert_null(failed);
    }
    OK(kv_stats(db, &s));
    cr_assert_eq(s.puts, THREADS * ROUNDS);
    cr_assert_eq(s.gets, THREADS * ROUNDS);
    cr_assert_eq(s.gets_found, THREADS * ROUNDS);
    cr_assert_eq(s.user_bytes_written, THREADS * ROUNDS * 17);
    OK(kv_close(db));
}
