/*
 * The ring changes although the disks of a majority of the voters are slow: a keyspace is created,
 * and a node joins. A seed draws the size of the cluster, which disks are slow, and their latency,
 * from less than the first timeout of a proposer to more than the lifetime of a request.
 *
 * SEED: the first seed. SEEDS / 8 seeds run (sim/scale.h). LOG=1 prints the times.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define WORTH      8u
#define VOTERS_MAX 7u
#define SECOND     KVI_SECOND_NS
/* The limit for each change: this time, and this many times the latency of the disks. */
#define LIMIT_NS   (20 * SECOND)
#define LATENCIES  200u

typedef struct fixture {
    unsigned long long seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[VOTERS_MAX + 1];
    unsigned voters, slow;
    uint64_t latency_ns, begun_ns;
} fixture;

static void start(fixture *w, unsigned machine)
{
    OK(kvt_sim_open(w->sim, (kvt_setup){.creator_asks = true}, machine, &w->db[machine]));
}

static void begin(fixture *w, uint64_t seed)
{
    unsigned first;

    *w = (fixture){.seed = seed};
    kvt_rng_init(&w->rng, seed);
    w->voters = 3 + 2 * (unsigned)kvt_rng_below(&w->rng, 3);
    w->slow = seed % 2 ? w->voters : w->voters / 2 + 1;
    w->latency_ns = (50 + kvt_rng_below(&w->rng, 50)) * KVI_MS_NS << kvt_rng_below(&w->rng, 6);
    w->sim = kvt_sim_new(seed, w->voters + 1, 7);
    for (unsigned i = 0; i < w->voters; i++)
        start(w, i);
    kv_sim_run(w->sim, 10 * SECOND);
    OK(kv_put(w->db[0], "key", 3, "", 0, NULL, NULL));
    kv_sim_run(w->sim, SECOND);
    first = (unsigned)kvt_rng_below(&w->rng, w->voters);
    for (unsigned i = 0; i < w->slow; i++)
        kvi_sim_machine_set_disk_speed(&w->sim->machines[(first + i) % w->voters],
                                       (kvi_sim_disk_speed){.latency_ns = w->latency_ns});
    w->begun_ns = kv_sim_now(w->sim);
}

/* Fails if a change has taken too long. Returns `done`, and then starts the time of the next. */
static bool has_ended(fixture *w, const char *change, bool done)
{
    uint64_t took_ns = kv_sim_now(w->sim) - w->begun_ns;
    char text[200];

    (void)snprintf(text, sizeof text, "SEED=%llu: %s: %u s; %u of %u disks take %u ms", w->seed,
                   change, (unsigned)(took_ns / SECOND), w->slow, w->voters,
                   (unsigned)(w->latency_ns / KVI_MS_NS));
    cr_assert_lt(took_ns, LIMIT_NS + LATENCIES * w->latency_ns, "%s", text);
    if (done && getenv("LOG"))
        fprintf(stderr, "%s\n", text);
    if (done)
        w->begun_ns = kv_sim_now(w->sim);
    return done;
}

static bool create_keyspace(fixture *w)
{
    kv *space;
    int err = kv_space(w->db[kvt_rng_below(&w->rng, w->voters)], "new", NULL, &space);

    cr_assert(err == KV_OK || err == KV_EUNAVAILABLE, "SEED=%llu: %s", w->seed, kv_error_detail());
    if (!err)
        OK(kv_close(space));
    return !err;
}

static bool has_joined(const fixture *w)
{
    const kvi_ring *ring = kvi_node_ring(w->db[w->voters]->store->node);

    return ring && !kvi_ring_target(ring) && kvi_ring_weighted(ring) == w->voters + 1;
}

Test(slow_voters, change_the_ring)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, KVT_SCALED(20u));
    fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&w, seed);
        while (!has_ended(&w, "a keyspace is created", create_keyspace(&w)))
            kv_sim_run(w.sim, 100 * KVI_MS_NS);
        start(&w, w.voters);
        while (!has_ended(&w, "a node joins", has_joined(&w)))
            kv_sim_run(w.sim, SECOND);
        kvt_sim_end(w.sim, w.db, w.voters + 1);
    }
}
