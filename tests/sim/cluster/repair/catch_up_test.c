/*
 * Convergence of a node that returns after it has missed more than a period of anti-entropy can
 * deliver. A seed draws the nodes, the size of the values, and the moment of the return. Every node
 * has all keys.
 *
 * 1. The node receives what it has missed about once.
 * 2. If the holder of its hints stops, is cut off or loses its disk meanwhile, the node gets the
 *    rest by anti-entropy.
 * 3. Over a long distance, and without a rate limit, many small values take few round trips. They
 *    still arrive about once if the node has less memory than the holder of its hints.
 * 4. Delays that vary by a factor of two do not reduce the delivery to a few values per round trip.
 * 5. A node with a slow disk refuses some hints. They add at most a few times what it has missed.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include "sim/cluster/simulation.h"
#include "sim/cluster/space/space_cluster.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define SEEDS     KVT_SCALED(10u)
#define WORTH     2u
#define RATE      (64u << 10) /* kv_options.transfer_rate */
#define MISSED_S  40u         /* seconds to send the missed data at RATE */
#define MISSED    (MISSED_S * RATE)
#define STUCK_S   10u /* seconds until hints count as stuck: lib/OVERLOAD.md */
#define PERIOD_S  10u
#define VALUE_MAX 64000u

#define HEADER_BYTES 120u /* bytes on the network for a hint, beside its value */
#define LARGE_MEMORY ((size_t)32 << 20)

enum holder_fate { STAYS, STAYS_TOO, CRASHES, IS_CUT_OFF, LOSES_DISK, FATES };

/* The options of a node that differ between the tests. 0 selects the default. */
typedef struct limits {
    uint64_t rate;
    size_t memory;
} limits;

static const limits LIMITED_RATE = {.rate = RATE};

static void start(space_cluster *w, unsigned node, limits l)
{
    const kvt_setup setup = {
        .options = {.policy = &w->policy, .transfer_rate = l.rate, .memory = l.memory}};

    OK(kvt_sim_open(w->sim, setup, node, &w->db[node]));
}

static void begin(space_cluster *w, uint64_t seed, limits l)
{
    *w = (space_cluster){.seed = seed, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->nodes = 3 + space_draw(w, 2);
    w->policy.n = (uint8_t)w->nodes;
    w->sim = kvt_sim_new(seed, w->nodes, 4);
    for (unsigned i = 0; i < w->nodes; i++)
        start(w, i, l);
    kv_sim_run(w->sim, 5 * SPACE_S);
    OK(kv_put(w->db[0], "first", 5, "", 0, NULL, NULL));
}

/* The last node is away while the first `holders` nodes write values of len bytes. */
static void miss(space_cluster *w, unsigned holders, unsigned keys, unsigned len)
{
    static uint64_t value[VALUE_MAX / 8];

    space_close(w, w->nodes - 1);
    kv_sim_run(w->sim, 10 * SPACE_S);
    for (unsigned key = 0; key < keys; key++) {
        for (unsigned i = 0; i < len / 8; i++)
            value[i] = kvt_rng_next(&w->rng);
        OK(kv_put(w->db[key % holders], &key, sizeof key, value, len, NULL, NULL));
    }
    kv_sim_run(w->sim, (10000 + space_draw(w, 1000 * PERIOD_S)) * KVI_MS_NS);
}

/* The node is cut off first, so that no other replica answers for it. */
static void expect_keys(space_cluster *w, unsigned node, unsigned keys)
{
    kv_op op = KV_OP_INIT;

    op.r = 1;
    for (unsigned i = 0; i < node; i++)
        kvt_cut_link(w->sim, i, node, true);
    for (unsigned key = 0; key < keys; key++)
        SPACE_REQUIRE(w, kv_get(w->db[node], &key, sizeof key, &op, NULL) == KV_OK,
                      "the node lacks key %u of %u", key, keys);
}

static void run_seed(uint64_t seed)
{
    static space_cluster fixture;
    enum holder_fate fate = (enum holder_fate)(seed % FATES);
    space_cluster *w = &fixture;
    unsigned node, len, keys;
    double times;

    begin(w, seed, LIMITED_RATE);
    node = w->nodes - 1;
    len = VALUE_MAX >> space_draw(w, 4);
    keys = MISSED / len;
    miss(w, fate == STAYS_TOO ? 2 : 1, keys, len);
    start(w, node, LIMITED_RATE);
    kv_sim_run(w->sim, (2 + space_draw(w, MISSED_S / 2)) * SPACE_S);
    if (fate == CRASHES) {
        OK(kv_sim_crash(w->sim, 0, KV_SIM_POWER_LOSS));
        w->db[0] = NULL;
    } else if (fate == IS_CUT_OFF) {
        kvt_cut_link(w->sim, 0, node, true);
    } else if (fate == LOSES_DISK) {
        kv_sim_disk_errors(w->sim, 0, 1000000);
    }
    kv_sim_run(w->sim, (STUCK_S + 2 * PERIOD_S + MISSED_S) * SPACE_S);
    times = (double)space_stats(w, node).bytes_received / MISSED;
    SPACE_REQUIRE(w, fate > STAYS_TOO || times < 1.2,
                  "the node has received %.2f times what it had missed", times);
    expect_keys(w, node, keys);
    if (fate == LOSES_DISK) {
        OK(kv_sim_crash(w->sim, 0, KV_SIM_PROCESS_END));
        w->db[0] = NULL;
    }
    space_end(w);
}

Test(convergence, returning_node_receives_what_it_missed_once)
{
    kvt_each_seed(WORTH, SEEDS, run_seed);
}

/* What a distant node has missed, and in how many round trips its hints must be delivered. */
typedef struct far_case {
    unsigned keys, len, jitter_percent, trips;
    double times;            /* limit of the received bytes, relative to the missed ones */
    kvi_sim_disk_speed disk; /* of the node; zeros: no limit */
} far_case;

static far_case draw_far_case(space_cluster *w)
{
    far_case small = {.keys = 12000, .trips = 100, .times = 1.2};

    if (w->seed % 3 == 0)
        return (far_case){
            .keys = 3000, .len = 1000, .jitter_percent = 100, .trips = 300, .times = 1.2};
    if (w->seed % 5 == 0)
        return (far_case){
            .keys = 4000, .len = 1000, .trips = 5000, .times = 4, .disk = {300000, 20 * KVI_MS_NS}};
    small.len = 400u >> space_draw(w, 4);
    small.jitter_percent = space_draw(w, 10);
    return small;
}

static void run_far_seed(uint64_t seed)
{
    static space_cluster fixture;
    space_cluster *w = &fixture;
    kv_sim_network far = KV_SIM_NETWORK_INIT;
    unsigned node, trips = 0;
    far_case f;
    double times;

    begin(w, seed, (limits){.memory = seed % 2 ? LARGE_MEMORY : 0});
    node = w->nodes - 1;
    f = draw_far_case(w);
    miss(w, 1, f.keys, f.len);
    far.delay_min_ns = (50 + space_draw(w, 150)) * KVI_MS_NS;
    far.delay_max_ns = far.delay_min_ns + far.delay_min_ns * f.jitter_percent / 100;
    OK(kv_sim_set_network(w->sim, &far));
    kvi_sim_machine_set_disk_speed(&w->sim->machines[node], f.disk);
    start(w, node, (limits){0});
    while (space_stats(w, 0).hints > 0) {
        kv_sim_run(w->sim, far.delay_min_ns + far.delay_max_ns);
        trips += space_stats(w, 0).hints < f.keys;
        SPACE_REQUIRE(w, trips <= f.trips && kv_sim_now(w->sim) < KVI_HOUR_NS,
                      "%u hints are left after %u round trips", (unsigned)space_stats(w, 0).hints,
                      trips);
    }
    times = (double)space_stats(w, node).bytes_received / (f.keys * (f.len + HEADER_BYTES));
    SPACE_REQUIRE(w, times < f.times, "the node has received %.2f times what it had missed", times);
    expect_keys(w, node, f.keys);
    space_end(w);
}

Test(convergence, distant_node_catches_up_in_few_round_trips)
{
    kvt_each_seed(WORTH, SEEDS, run_far_seed);
}
