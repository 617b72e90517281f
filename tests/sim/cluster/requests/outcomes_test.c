/*
 * The members' statistics have the outcomes of a client's requests (remote/outcomes.h): each one
 * once, also those that have reached no node, and those of a client that closes at once.
 */
#include "cluster/remote/outcomes.h"
#include "cluster/wire/remote_format.h"
#include "sim/cluster/liveness/sick_cluster.h"

#define SEEDS    KVT_SCALED(5u)
#define WORTH    4u
#define REQUESTS 40u

static kv_statistics stats_of(kv *db)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    OK(kv_stats(db, &stats));
    return stats;
}

/* Returns the sums over the first count nodes. */
static kvi_outcomes reported_to(sick_cluster *w, unsigned count)
{
    kvi_outcomes sum = {0};

    for (unsigned i = 0; i < count; i++) {
        const kv_statistics s = stats_of(w->db[i]);

        sum.gets += s.client_gets;
        sum.writes += s.client_writes;
        sum.failures += s.client_failures;
        sum.get_latency.count += s.client_get_latency.count;
        sum.write_latency.sum_ns += s.client_write_latency.sum_ns;
        for (unsigned b = 0; b < KV_LATENCY_BUCKETS; b++)
            sum.write_latency.buckets[b] += s.client_write_latency.buckets[b];
    }
    return sum;
}

static void make_requests(sick_cluster *w)
{
    for (unsigned i = 0; i < REQUESTS; i++) {
        sick_submit(w, w->nodes, KV_REQUEST_PUT, i, 20);
        sick_submit(w, w->nodes, KV_REQUEST_GET, REQUESTS + i, 0);
        kv_sim_run(w->sim, 50 * MS);
    }
    sick_await(w);
}

static void check_successes(uint64_t seed)
{
    kv_statistics own;
    kvi_outcomes sum;
    sick_cluster w;

    sick_init(&w, seed);
    sick_begin(&w);
    make_requests(&w);
    OK(kv_put(w.db[w.nodes], "last", 4, "", 0, NULL, NULL));
    own = stats_of(w.db[w.nodes]);
    OK(kv_close(w.db[w.nodes]));
    w.db[w.nodes] = NULL;
    kv_sim_run(w.sim, SECOND);
    sum = reported_to(&w, w.nodes);
    SICK_ASSERT(&w, sum.writes == REQUESTS + 2, "%u writes", (unsigned)sum.writes);
    SICK_ASSERT(&w, sum.gets == REQUESTS, "%u gets", (unsigned)sum.gets);
    cr_assert_eq(sum.failures, 0);
    cr_assert_eq(sum.get_latency.count, REQUESTS);
    cr_assert_eq(sum.write_latency.sum_ns, own.put_latency.sum_ns);
    cr_assert_eq(
        memcmp(sum.write_latency.buckets, own.put_latency.buckets, sizeof own.put_latency.buckets),
        0);
    sick_end(&w);
}

static void check_outage(uint64_t seed)
{
    kvi_outcomes before, after;
    sick_cluster w;

    sick_init(&w, seed);
    sick_begin(&w);
    for (unsigned i = 1; i < w.nodes; i++) {
        OK(kv_sim_crash(w.sim, i, KV_SIM_POWER_LOSS));
        w.db[i] = NULL;
    }
    kv_sim_run(w.sim, 30 * SECOND);
    before = reported_to(&w, 1);
    make_requests(&w);
    kv_sim_run(w.sim, 2 * SECOND);
    after = reported_to(&w, 1);
    SICK_ASSERT(&w, w.failed == 2 * REQUESTS, "%u requests have failed", w.failed);
    SICK_ASSERT(&w, after.failures == w.failed, "%u are reported", (unsigned)after.failures);
    cr_assert_eq(after.writes, before.writes);
    cr_assert_eq(after.gets, 0);
    sick_end(&w);
}

Test(requests_outcomes, each_success_is_counted_once)
{
    kvt_each_seed(WORTH, SEEDS, check_successes);
}

Test(requests_outcomes, failures_in_an_outage_are_no_writes)
{
    kvt_each_seed(WORTH, SEEDS, check_outage);
}

Test(requests_outcomes, histogram_ends_at_its_first_malformed_number)
{
    /* Bucket 3 has 2 samples. Then comes bucket 256, which does not exist, or half a number. */
    static const uint8_t beyond[] = {100, 60, 3, 2, 0x80, 0x02, 1, 4, 1}, cut[] = {100, 0x80};
    static kvi_outcome_sums sums;
    kv_latency gets = {0}, writes = {0};

    kvi_outcomes_receive(&sums, &(kvi_wire_outcomes){.get_latency = {beyond, sizeof beyond},
                                                     .write_latency = {cut, sizeof cut}});
    kvi_histogram_add_to(&sums.get_latency, &gets);
    kvi_histogram_add_to(&sums.write_latency, &writes);
    cr_assert(gets.count == 2 && gets.buckets[3] == 2 && gets.max_ns == 60);
    cr_assert(writes.count == 0 && writes.sum_ns == 0);
}
