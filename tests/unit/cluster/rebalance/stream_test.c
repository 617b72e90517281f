/*
 * The stream of pages by which a newcomer gets its partitions: each object crosses the network
 * once, and the window, the rate and the requests of clients limit it. How long a move takes:
 * tests/sim/cluster/ring/moving_test.c.
 */
#include "cluster/port/background.h"
#include "unit/cluster/rebalance/plant.h"

#define KEYS    200u
#define DONORS  7u /* a bit for each */
#define STEP_NS (KVI_MS_NS / 4)

static kvt_change c;
static char keys[KEYS][16];
static size_t value_len;

static kvi_replication *newcomer(void)
{
    return c.cl->nodes[c.newcomer].r;
}

static void store(const char *key, unsigned nodes)
{
    static const char value[20000];
    const kvi_sibling s = {.dot = {{77, 1}, 1}, .value = {value, value_len}};

    plant_sibling(&c, key, nodes, &s, 0);
}

enum spread { ALL_PARTITIONS, ONE_PARTITION, ONE_TOKEN };

/* Stores the keys on the three old owners, and begins the plan. */
static void begin(enum spread spread, size_t len)
{
    char first[16];

    value_len = len;
    kvt_change_begin(&c, 6, 4, 3);
    kvt_change_moving_key(&c, 0, first);
    for (unsigned i = 0; i < KEYS; i++) {
        if (spread == ALL_PARTITIONS)
            kvt_change_moving_key(&c, i, keys[i]);
        else if (spread == ONE_PARTITION)
            neighbour(&c, first, i, keys[i]);
        else
            (void)snprintf(keys[i], sizeof keys[i], "{%.8s}%u", first, i);
        store(keys[i], DONORS);
    }
    kvt_change_adopt_all(&c, KVT_BEGUN);
    kvt_cluster_run_ns(c.cl, SECOND); /* the trees are built */
    memset(c.cl->delivered, 0, sizeof c.cl->delivered);
}

static kvi_rebalance_progress progress(void)
{
    kvi_rebalance_progress moved;

    kvi_incoming_progress(&newcomer()->incoming, &moved);
    return moved;
}

/* Runs until the newcomer has all keys, and returns how long that took. each may be NULL. */
static uint64_t fetch_all(void (*each)(void))
{
    uint64_t begin_ns = c.cl->now_ns;

    kvi_incoming_start(&newcomer()->incoming);
    while (!progress().complete) {
        cr_assert_lt(c.cl->now_ns - begin_ns, 60 * SECOND, "the newcomer does not get its keys");
        if (each)
            each();
        kvt_cluster_run_ns(c.cl, STEP_NS);
    }
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(has_key(&c, c.newcomer, keys[i]), "the newcomer lacks %s", keys[i]);
    return c.cl->now_ns - begin_ns;
}

static void end(void)
{
    kvt_change_end(&c);
}

Test(rebalance_stream, each_partition_comes_from_one_donor, .fini = end)
{
    begin(ALL_PARTITIONS, 10);
    (void)fetch_all(NULL);
    cr_assert_leq(c.cl->delivered[KVI_WIRE_SCAN], progress().partitions_all,
                  "a partition was fetched twice");
    cr_assert_eq(c.cl->delivered[KVI_WIRE_READ], 0);
}

/* New owners get the writes of clients from the beginning of a plan. */
Test(rebalance_stream, a_few_own_keys_do_not_prevent_pages, .fini = end)
{
    begin(ONE_PARTITION, 10);
    for (unsigned i = 0; i < KEYS; i += 50)
        store(keys[i], 1u << c.newcomer);
    (void)fetch_all(NULL);
    cr_assert_eq(c.cl->delivered[KVI_WIRE_READ], 0, "keys were fetched one by one");
}

static unsigned asked_most;

static void note_asked(void)
{
    asked_most = (unsigned)kvi_max_u64(asked_most, newcomer()->exchange.stream.asked_count);
}

Test(rebalance_stream, pages_of_one_partition_do_not_wait_for_each_other, .fini = end)
{
    begin(ONE_PARTITION, 2000);
    asked_most = 0;
    (void)fetch_all(note_asked);
    cr_assert_geq(asked_most, 3, "one page at a time");
}

Test(rebalance_stream, keys_of_one_token_take_several_pages, .fini = end)
{
    begin(ONE_TOKEN, 2000);
    (void)fetch_all(NULL);
    cr_assert(c.cl->delivered[KVI_WIRE_SCAN] > 2 && c.cl->delivered[KVI_WIRE_SCAN] < KEYS / 2, "%u",
              (unsigned)c.cl->delivered[KVI_WIRE_SCAN]);
}

static void check_window(void)
{
    const kvi_exchanges *all = &newcomer()->exchange;

    cr_assert_leq(all->stream.held_bytes, all->bytes_max * 5 / 4, "the window is exceeded");
}

/* The estimate is made far too low, so that each page is longer than expected. */
static void expect_too_little(void)
{
    newcomer()->exchange.stream.seen_bytes = 0;
    check_window();
}

Test(rebalance_stream, long_pages_stay_within_the_window, .fini = end)
{
    begin(ALL_PARTITIONS, 20000);
    newcomer()->exchange.bytes_max = 100000;
    (void)fetch_all(expect_too_little);
}

static void check_bytes_done(void)
{
    cr_assert_geq(progress().bytes_done, newcomer()->exchange.stream.held_bytes,
                  "pages that wait for the intake do not count as moved");
}

Test(rebalance_stream, the_rate_limits_the_bytes, .fini = end)
{
    uint64_t took_ns;

    begin(ALL_PARTITIONS, 1000);
    c.cl->nodes[c.newcomer].fx.cluster.transfer.rate = KEYS * 1000 / 2;
    took_ns = fetch_all(check_bytes_done);
    cr_assert(took_ns > 18 * SECOND / 10 && took_ns < 3 * SECOND, "two seconds of bytes take %u ms",
              (unsigned)(took_ns / KVI_MS_NS));
}

static uint64_t nearly_done_ns; /* the last time at which over a tenth of the keys was missing */

static void note_time(void)
{
    unsigned missing = 0;

    for (unsigned i = 0; i < KEYS; i += 5)
        missing += !has_key(&c, c.newcomer, keys[i]);
    if (missing > KEYS / 50)
        nearly_done_ns = c.cl->now_ns;
}

static void crowd(void)
{
    note_time();
    kvi_background_note_crowd(&c.cl->nodes[c.newcomer].fx.cluster);
}

Test(rebalance_stream, the_stream_yields_to_clients_but_goes_on, .fini = end)
{
    uint64_t begin_ns, alone_ns;

    begin(ALL_PARTITIONS, 10000);
    begin_ns = c.cl->now_ns;
    (void)fetch_all(note_time);
    alone_ns = nearly_done_ns - begin_ns;
    end();
    begin(ALL_PARTITIONS, 10000);
    kvt_cluster_run_ns(c.cl, SECOND + SECOND / 8 - c.cl->now_ns % SECOND); /* its turn is over */
    begin_ns = c.cl->now_ns;
    (void)fetch_all(crowd);
    cr_assert_gt(nearly_done_ns - begin_ns, 3 * alone_ns, "the stream does not yield: %llu %llu",
                 (unsigned long long)(nearly_done_ns - begin_ns), (unsigned long long)alone_ns);
}

/* The plan still waits for the donor, but has only to compare when that returns. */
Test(rebalance_stream, other_donors_copy_the_share_of_an_absent_one, .fini = end)
{
    begin(ALL_PARTITIONS, 10);
    kvt_cluster_crash(c.cl, 1);
    kvi_incoming_start(&newcomer()->incoming);
    kvt_cluster_run_ns(c.cl, SECOND);
    cr_assert(progress().err == KV_OK && !progress().complete); /* nothing is known of it yet */
    kvt_cluster_notice(c.cl, c.newcomer);
    kvt_cluster_run_ns(c.cl, SECOND);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(has_key(&c, c.newcomer, keys[i]));
    cr_assert(!progress().complete && progress().err == KV_EUNAVAILABLE &&
              progress().unreached == 2);
    kvt_cluster_reopen(c.cl, 1);
    kvt_cluster_notice(c.cl, c.newcomer);
    (void)fetch_all(NULL);
}

/* Only the partition that has failed is left, and the plan waits for it. */
Test(rebalance_stream, a_page_that_cannot_be_read_is_requested_again, .fini = end)
{
    begin(ALL_PARTITIONS, 10);
    store(keys[0], 1u << c.newcomer);
    kvt_change_moving_key(&c, KEYS, keys[0]);
    store(keys[0], 1u << 0); /* no other donor can replace this one */
    kvt_effects_fail(&c.cl->nodes[0].fx, KVT_SCAN, 0, SIZE_MAX, KV_ECORRUPT);
    kvi_incoming_start(&newcomer()->incoming);
    kvt_cluster_run_ns(c.cl, 15 * SECOND);
    cr_assert(!progress().complete, "a partition counts as complete");
    cr_assert(progress().err == KV_ECORRUPT && progress().unreached == 1, "%d", progress().err);
    kvt_effects_fail(&c.cl->nodes[0].fx, KVT_SCAN, 0, 0, KV_OK);
    (void)fetch_all(NULL);
}
