/*
 * What a KV_SERIALIZABLE cluster of three promises beyond safety: fairness on a hot key, a common
 * expiry, a quick failover, writes beside a broken link, and a transfer within the memory budget.
 *
 * SEED: the first seed. SEEDS: ten times their number. LOG=1 prints the logs of the machines.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define NODES    3u
#define MACHINES (NODES + 1)
#define WORTH    10u
#define SEEDS    3u
#define MEMORY   ((size_t)4 << 20)
#define KEY      "key", 3

typedef struct fixture {
    kv_sim *sim;
    kv *stores[MACHINES];
    unsigned long long seed;
} fixture;

static void open_node(fixture *w, unsigned machine)
{
    const kv_policy policy = {.size = sizeof policy, .mode = KV_SERIALIZABLE};
    const kvt_setup setup = {
        .seeds = NODES,
        .creator_asks = true,
        .options = {.memory = MEMORY, .compression = KV_COMPRESS_NONE, .policy = &policy}};

    OK(kvt_sim_open(w->sim, setup, machine, &w->stores[machine]));
}

static void settle(fixture *w, size_t members)
{
    for (unsigned seconds = 0;; seconds++) {
        kv_ring_status status = KV_RING_STATUS_INIT;
        size_t count = 0;

        cr_assert_lt(seconds, 120, "SEED=%llu: the ring does not settle", w->seed);
        kv_sim_run(w->sim, KVI_SECOND_NS);
        OK(kv_members(w->stores[0], NULL, &count));
        if (count == members && kv_ring_progress(w->stores[0], NULL, &status) == KV_OK &&
            status.stage == KV_RING_SETTLED)
            return;
    }
}

static fixture begin_fixture(uint64_t seed)
{
    fixture w = {.sim = kvt_sim_new(seed, MACHINES, 7), .seed = seed};

    w.sim->workers = seed % 2 ? 2 : 0;
    kvt_use_connections(w.sim);
    for (unsigned i = 0; i < NODES; i++)
        open_node(&w, i);
    settle(&w, NODES);
    for (unsigned i = 0; i < NODES; i++)
        OK(kv_put(w.stores[i], "first", 5, "", 0, NULL, NULL));
    settle(&w, NODES);
    return w;
}

/* --- a hot key -------------------------------------------------------------------------------- */

#define RIVALS       2u /* at each node */
#define RIVALRY_NS   (3 * KVI_SECOND_NS)
#define COMMITS_EACH 30u

/** Increments a number in transactions, from its callbacks. */
typedef struct rival {
    kv *db;
    kv_txn *txn;
    unsigned commits;
    bool stops;
} rival;

static long long number_in(const kv_result *r)
{
    char text[32] = "0";

    if (r->count > 0)
        (void)snprintf(text, sizeof text, "%.*s", (int)r->values->len,
                       (const char *)r->values->data);
    return strtoll(text, NULL, 10);
}

static void submit_in_txn(rival *r, uint8_t call, const char *value, kv_done_fn *done)
{
    const kv_op op = {.size = sizeof op, .txn = r->txn};
    kv_request q = {.size = sizeof q, .call = call, .op = &op};

    if (call != KV_REQUEST_COMMIT)
        q.key = (kv_slice){KEY};
    if (value)
        q.value = (kv_slice){value, strlen(value)};
    OK(kv_submit(r->db, &q, done, r, NULL));
}

static kv_done_fn on_read;

static void on_commit(void *user, uint64_t, int err, const kv_result *)
{
    rival *r = user;

    cr_assert(err == KV_OK || err == KV_ECONFLICT, "%s: %s", kv_strerror(err), kv_error_detail());
    r->commits += err == KV_OK;
    if (!r->stops)
        submit_in_txn(r, KV_REQUEST_GET, NULL, on_read);
}

static void on_put(void *user, uint64_t, int err, const kv_result *)
{
    OK(err);
    submit_in_txn(user, KV_REQUEST_COMMIT, NULL, on_commit);
}

static void on_read(void *user, uint64_t, int err, const kv_result *result)
{
    char next[32];

    OK(err == KV_ENOTFOUND ? KV_OK : err);
    (void)snprintf(next, sizeof next, "%lld", number_in(result) + 1);
    submit_in_txn(user, KV_REQUEST_PUT, next, on_put);
}

static void compete(uint64_t seed)
{
    fixture w = begin_fixture(seed);
    rival rivals[NODES * RIVALS] = {};
    unsigned commits[NODES] = {}, total = 0;
    kv_result r = KV_RESULT_INIT;

    for (unsigned i = 0; i < NODES * RIVALS; i++) {
        rivals[i].db = w.stores[i % NODES];
        OK(kv_txn_new(rivals[i].db, &rivals[i].txn));
        submit_in_txn(&rivals[i], KV_REQUEST_GET, NULL, on_read);
    }
    kv_sim_run(w.sim, RIVALRY_NS);
    for (unsigned i = 0; i < NODES * RIVALS; i++)
        rivals[i].stops = true;
    kv_sim_run(w.sim, KVI_SECOND_NS);
    for (unsigned i = 0; i < NODES * RIVALS; i++) {
        commits[i % NODES] += rivals[i].commits;
        total += rivals[i].commits;
        kv_txn_free(rivals[i].txn);
    }
    for (unsigned i = 0; i < NODES; i++)
        cr_assert(commits[i] >= COMMITS_EACH && commits[i] >= total / (4 * NODES),
                  "SEED=%llu: the nodes have committed %u, %u and %u", w.seed, commits[0],
                  commits[1], commits[2]);
    OK(kv_get(w.stores[0], KEY, NULL, &r));
    cr_assert_eq(number_in(&r), total, "SEED=%llu", w.seed);
    kv_result_free(&r);
    kvt_sim_end(w.sim, w.stores, MACHINES);
}

Test(serializable_service, every_node_wins_transactions_on_a_hot_key)
{
    kvt_each_seed(WORTH, SEEDS, compete);
}

/* --- expiry ----------------------------------------------------------------------------------- */

#define TTL_MS  4000u
#define LATE_MS 1500u /* "about a second" */

/** Puts a value that expires, and returns the simulation's time before that, in ms. */
static uint64_t put_expiring(fixture *w)
{
    const kv_op op = {.size = sizeof op, .ttl_ms = TTL_MS};
    uint64_t begin_ms = kv_sim_now(w->sim) / KVI_MS_NS;

    OK(kv_put(w->stores[w->seed % NODES], KEY, "1", 1, &op, NULL));
    return begin_ms;
}

static void check_lifetime(const fixture *w, uint64_t begin_ms)
{
    uint64_t lived_ms = kv_sim_now(w->sim) / KVI_MS_NS - begin_ms;

    cr_assert(lived_ms + 2 >= TTL_MS && lived_ms <= TTL_MS + LATE_MS,
              "SEED=%llu: the value has lived for %llu ms", w->seed, (unsigned long long)lived_ms);
}

/* Each get begins after the previous one, so none may find the value again. */
static void poll_expiry(uint64_t seed)
{
    fixture w = begin_fixture(seed);
    uint64_t begin_ms = put_expiring(&w);
    unsigned turn = 0;
    int err;

    while ((err = kv_get(w.stores[turn++ % NODES], KEY, NULL, NULL)) == KV_OK &&
           kv_sim_now(w.sim) / KVI_MS_NS <= begin_ms + TTL_MS + LATE_MS)
        kv_sim_run(w.sim, 7 * KVI_MS_NS);
    check_lifetime(&w, begin_ms);
    cr_assert_eq(err, KV_ENOTFOUND);
    for (unsigned i = 0; i < 2 * NODES; i++)
        cr_assert_eq(kv_get(w.stores[turn++ % NODES], KEY, NULL, NULL), KV_ENOTFOUND, "SEED=%llu",
                     w.seed);
    kvt_sim_end(w.sim, w.stores, MACHINES);
}

Test(serializable_service, all_nodes_agree_on_an_expiry)
{
    kvt_each_seed(WORTH, SEEDS, poll_expiry);
}

static void watch_expiry(uint64_t seed)
{
    static const uint8_t EVENTS[] = {KV_EVENT_VALUE, KV_EVENT_CURRENT, KV_EVENT_GONE};
    const kv_watch_options o = {.size = sizeof o, .key = {KEY}};
    fixture w = begin_fixture(seed);

    for (unsigned i = 0; i < NODES; i++) {
        uint64_t begin_ms = put_expiring(&w);
        kv_result r = KV_RESULT_INIT;
        kv_watch *watch;

        OK(kv_watch_open(w.stores[i], &o, &watch));
        for (size_t k = 0; k < sizeof EVENTS; k++) {
            OK(kv_watch_next(watch, 2 * TTL_MS, &r));
            cr_assert_eq(r.event, EVENTS[k], "SEED=%llu: event %zu at m%u", w.seed, k, i);
        }
        check_lifetime(&w, begin_ms);
        kv_result_free(&r);
        kv_watch_close(watch);
        for (unsigned k = 0; k < NODES; k++)
            cr_assert_eq(kv_get(w.stores[k], KEY, NULL, NULL), KV_ENOTFOUND, "SEED=%llu", w.seed);
    }
    kvt_sim_end(w.sim, w.stores, MACHINES);
}

Test(serializable_service, a_watch_sees_an_expiry_in_an_idle_cluster)
{
    kvt_each_seed(WORTH, SEEDS, watch_expiry);
}

/* --- writers that do not rest ----------------------------------------------------------------- */

/** Adds to a counter, from its callbacks. */
typedef struct adder {
    kv_sim *sim;
    kv *db;
    uint64_t last_ns, longest_ns; /* the last answer, and the longest wait for one */
    int64_t sum;
    bool stops;
} adder;

static kv_done_fn on_added;

static void add(adder *a)
{
    const kv_request q = {.size = sizeof q, .call = KV_REQUEST_ADD, .key = {KEY}, .delta = 1};

    a->last_ns = kv_sim_now(a->sim);
    OK(kv_submit(a->db, &q, on_added, a, NULL));
}

static void on_added(void *user, uint64_t, int err, const kv_result *)
{
    adder *a = user;

    OK(err);
    a->sum++;
    a->longest_ns = kvi_max_u64(a->longest_ns, kv_sim_now(a->sim) - a->last_ns);
    if (!a->stops)
        add(a);
}

static void start_adders(fixture *w, adder adders[NODES], unsigned except)
{
    for (unsigned i = 0; i < NODES; i++) {
        adders[i] = (adder){.sim = w->sim, .db = w->stores[i]};
        if (i != except)
            add(&adders[i]);
    }
}

/** Stops the adders, and checks that none has waited longer, and that each addition counts once. */
static void check_adders(fixture *w, adder adders[NODES], kv *reader, uint64_t limit_ms)
{
    kv_result r = KV_RESULT_INIT;
    int64_t sum = 0;

    for (unsigned i = 0; i < NODES; i++)
        adders[i].stops = true;
    kv_sim_run(w->sim, 2 * KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS);
    for (unsigned i = 0; i < NODES; i++) {
        cr_assert_leq(adders[i].longest_ns, limit_ms * KVI_MS_NS,
                      "SEED=%llu: m%u has waited %.0f ms", w->seed, i,
                      (double)adders[i].longest_ns / 1e6);
        sum += adders[i].sum;
    }
    OK(kv_get(reader, KEY, NULL, &r));
    cr_assert_eq(number_in(&r), sum, "SEED=%llu", w->seed);
    kv_result_free(&r);
}

#define FAILOVER_MS 300u

/* The runs of a seed are equal until the writers start, so one of the victims is the sequencer. */
static void fail_over(uint64_t seed)
{
    for (unsigned victim = 0; victim < NODES; victim++) {
        fixture w = begin_fixture(seed);
        adder adders[NODES];

        start_adders(&w, adders, victim);
        kv_sim_run(w.sim, (50 + seed % 50) * KVI_MS_NS);
        OK(kv_sim_crash(w.sim, victim, KV_SIM_PROCESS_END));
        w.stores[victim] = NULL;
        kv_sim_run(w.sim, 2 * FAILOVER_MS * KVI_MS_NS);
        check_adders(&w, adders, w.stores[(victim + 1) % NODES], FAILOVER_MS);
        kvt_sim_end(w.sim, w.stores, MACHINES);
    }
}

Test(serializable_service, writes_resume_soon_after_a_process_is_killed)
{
    kvt_each_seed(WORTH, SEEDS, fail_over);
}

#define BROKEN_LINK_NS (60 * KVI_SECOND_NS)

/* Both ends of the link still reach a majority, so they take the role of sequencer in turn. */
static void break_link(uint64_t seed)
{
    for (unsigned a = 0; a < NODES; a++) {
        fixture w = begin_fixture(seed);
        uint64_t end = kv_sim_now(w.sim) + BROKEN_LINK_NS;

        kvt_cut_link(w.sim, a, (a + 1) % NODES, true);
        for (unsigned turn = 0; kv_sim_now(w.sim) < end; turn++) {
            cr_assert_eq(kv_add(w.stores[turn % NODES], KEY, 1, NULL, NULL), KV_OK,
                         "SEED=%llu: write %u, without the link from m%u: %s", w.seed, turn, a,
                         kv_error_detail());
            kv_sim_run(w.sim, 100 * KVI_MS_NS);
        }
        kvt_sim_end(w.sim, w.stores, MACHINES);
    }
}

Test(serializable_service, a_broken_link_makes_no_write_fail)
{
    kvt_each_seed(5 * WORTH, 1, break_link);
}

#define VALUE_BYTES (16u << 10)
#define VALUES      (4 * MEMORY / VALUE_BYTES)
#define STALL_MS    500u

static void put_values(kv *db)
{
    static char value[VALUE_BYTES];

    for (size_t i = 0; i < VALUES; i++) {
        memcpy(value, &i, sizeof i);
        OK(kv_put(db, &i, sizeof i, value, sizeof value, NULL, NULL));
    }
}

static void check_values(kv *db)
{
    kv_result r = KV_RESULT_INIT;

    for (size_t i = 0; i < VALUES; i++) {
        OK(kv_get(db, &i, sizeof i, NULL, &r));
        cr_assert(r.values->len == VALUE_BYTES && memcmp(r.values->data, &i, sizeof i) == 0);
    }
    kv_result_free(&r);
}

/* The budget is a soft limit, which a node under load may exceed by a quarter (load/load.h). */
static void transfer(uint64_t seed)
{
    fixture w = begin_fixture(seed);
    kv_statistics stats = KV_STATISTICS_INIT;
    adder adders[NODES];

    put_values(w.stores[seed % NODES]);
    start_adders(&w, adders, NODES);
    open_node(&w, NODES);
    settle(&w, MACHINES);
    check_adders(&w, adders, w.stores[NODES], STALL_MS);
    OK(kv_stats(w.stores[NODES], &stats));
    cr_assert_geq(stats.copied_bytes, VALUES * VALUE_BYTES);
    for (unsigned i = 0; i < MACHINES; i++) {
        size_t peak = w.sim->machines[i].env.alloc.peak;

        cr_assert_leq(peak, MEMORY + MEMORY / 4, "SEED=%llu: m%u has allocated %zu KiB", w.seed, i,
                      peak >> 10);
    }
    check_values(w.stores[NODES]);
    kvt_sim_end(w.sim, w.stores, MACHINES);
}

Test(serializable_service, a_transfer_under_load_keeps_to_the_memory_budget)
{
    kvt_each_seed(5 * WORTH, 1, transfer);
}
