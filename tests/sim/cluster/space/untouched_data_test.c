/*
 * Background I/O follows the changes, not the size of the data, apart from one rate-limited
 * verification. Two clusters go through the same phases with the same requests. One has ten times
 * as much untouched data as the other. The further bytes that it reads or writes in a phase,
 * divided by its further data, are the *passes* of that phase.
 *
 * In a cluster, kv_delete_range() writes no range tombstone. A dropped keyspace does.
 */
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/cluster/space/space_cluster.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

/* SMALL_BYTES fill a bucket of each Merkle tree and a sampling of the engine, so that these cost
 * both clusters the same. */
#define NODES        3u
#define SMALL_BYTES  (2u << 20) /* of untouched data */
#define VALUE_MAX    30000u
#define CHANGES      6u         /* of each kind in a phase */
#define RATE         (2u << 20) /* of verification, as kv_cluster(7) states it */
#define SLACK_PASSES 0.1
/* A repair that happens in only one of the clusters reads a bucket at each node: 0.1 passes. */
#define LEAST_SLACK  0.15

typedef struct traffic {
    uint64_t read, written;
} traffic;

typedef struct fixture {
    space_cluster c;
    const char *space; /* of the untouched data and the changes; NULL: the default keyspace */
    uint32_t next_key;
    traffic total;
    uint64_t peak; /* the most bytes that a node has read in a second of pass() */
} fixture;

/* Takes the counts of a disk, which do not survive a restart. Returns the bytes read. */
static uint64_t count(fixture *w, unsigned node)
{
    kvi_sim_fs *fs = w->c.sim->machines[node].env.fs;
    kvi_sim_fs_counts counts = *kvi_sim_fs_get_counts(fs);

    kvi_sim_fs_reset_counts(fs);
    w->total.read += counts.read_bytes;
    w->total.written += counts.written_bytes;
    return counts.read_bytes;
}

static void pass(fixture *w, unsigned seconds)
{
    for (; seconds > 0; seconds--) {
        kv_sim_run(w->c.sim, SPACE_S);
        for (unsigned i = 0; i < NODES; i++)
            w->peak = kvi_max_u64(w->peak, count(w, i));
    }
}

/* Lets time pass without the CPU time of gossip. */
static void skip(fixture *w, uint64_t ns)
{
    for (unsigned i = 0; i < NODES; i++)
        kv_sim_pause(w->c.sim, i, 1);
    kv_sim_run(w->c.sim, ns);
    for (unsigned i = 0; i < NODES; i++)
        kv_sim_pause(w->c.sim, i, 0);
}

static void start(fixture *w, unsigned node)
{
    static const kvi_lsm_sizes shape = {.segment_bytes = 64 << 10, .table_bytes = 4 << 20};
    static const char *const seeds[] = {"m0"};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.start = kv_sim_now(w->c.sim) == w->c.begun_ns ? KV_CREATE : KV_JOIN;
    o.seeds = seeds;
    o.seed_count = node > 0;
    o.memory = 4u << 20;
    OK(kvi_sim_open_sized(w->c.sim, node, &o, &shape, &w->c.db[node]));
    pass(w, 2);
}

static kv *open_space(fixture *w, const char *name)
{
    kv *db = w->c.db[0];

    if (name)
        OK(kv_space(w->c.db[0], name, NULL, &db));
    return db;
}

static void close_space(fixture *w, kv *db)
{
    if (db != w->c.db[0])
        OK(kv_close(db));
}

static void put(fixture *w, kv *db, uint32_t key, size_t len, uint64_t ttl_ms)
{
    static uint64_t value[VALUE_MAX / 8 + 1];
    kv_op op = KV_OP_INIT;

    for (size_t i = 0; i <= len / 8; i++)
        value[i] = kvt_rng_next(&w->c.rng);
    op.ttl_ms = ttl_ms;
    OK(kv_put(db, &key, sizeof key, value, len, &op, NULL));
}

static void begin(fixture *w, uint64_t seed, size_t bytes)
{
    size_t len;
    kv *db;

    *w = (fixture){.c = {.seed = seed, .nodes = NODES}, .space = seed % 2 ? "named" : NULL};
    kvt_rng_init(&w->c.rng, seed);
    len = VALUE_MAX >> space_draw(&w->c, 4);
    w->c.sim = kvt_sim_new(seed, NODES, 4);
    w->c.begun_ns = kv_sim_now(w->c.sim);
    for (unsigned i = 0; i < NODES; i++)
        start(w, i);
    db = open_space(w, w->space);
    for (uint32_t i = 0; i < bytes / len; i++)
        put(w, db, ~i, len, 0);
    close_space(w, db);
    for (unsigned i = 0; i < NODES; i++)
        OK(kv_compact(w->c.db[i], NULL, NULL, NULL, NULL));
    pass(w, 120);
}

/* --- phases ----------------------------------------------------------------------------------- */

/* Leaves 2 * CHANGES keys without a value. */
static void make_garbage(fixture *w)
{
    kv *db = open_space(w, w->space);

    for (unsigned i = 0; i < CHANGES; i++) {
        uint32_t key = w->next_key++;

        put(w, db, key, i == 0 ? VALUE_MAX : 100, 0);
        OK(kv_delete(db, &key, sizeof key, NULL, NULL));
        put(w, db, w->next_key++, i == 0 ? VALUE_MAX : 100, 1000);
    }
    close_space(w, db);
    pass(w, 2);
}

static kv_statistics tombstones(const fixture *w)
{
    kv_statistics all = KV_STATISTICS_INIT;

    for (unsigned i = 0; i < NODES && w->c.db[i]; i++) {
        all.tombstones += space_stats(&w->c, i).tombstones;
        all.tombstones_removed += space_stats(&w->c, i).tombstones_removed;
    }
    return all;
}

/* Requires that all tombstones are removed, so that no cluster passes by reading too little. */
static void await_collection(fixture *w)
{
    uint64_t removed = tombstones(w).tombstones_removed;

    pass(w, 90);
    skip(w, 11 * KVI_MINUTE_NS);
    pass(w, 120);
    removed = tombstones(w).tombstones_removed - removed;
    SPACE_REQUIRE(&w->c, removed == 2 * CHANGES, "%u tombstones were removed", (unsigned)removed);
}

static void restarts(fixture *w)
{
    make_garbage(w);
    for (unsigned i = 0; i < NODES; i++) {
        space_close(&w->c, i);
        (void)count(w, i);
        start(w, i);
    }
    await_collection(w);
}

static void crashes(fixture *w)
{
    make_garbage(w);
    for (unsigned i = 0; i < NODES; i++) {
        OK(kv_sim_crash(w->c.sim, i, KV_SIM_POWER_LOSS));
        start(w, i);
    }
    await_collection(w);
}

static void deletes(fixture *w)
{
    make_garbage(w);
    await_collection(w);
}

/* The replicas differ in each comparison, because a write is always in flight. */
static void hot_key(fixture *w)
{
    kv_sim_network usual = KV_SIM_NETWORK_INIT, slow = usual;
    uint64_t end_ns = kv_sim_now(w->c.sim) + 30 * SPACE_S;
    kv *db = open_space(w, w->space);

    slow.delay_min_ns = 20 * KVI_MS_NS;
    slow.delay_max_ns = 100 * KVI_MS_NS;
    OK(kv_sim_set_network(w->c.sim, &slow));
    while (kv_sim_now(w->c.sim) < end_ns)
        put(w, db, w->next_key, 10, 0);
    OK(kv_sim_set_network(w->c.sim, &usual));
    w->next_key++;
    close_space(w, db);
    pass(w, 10);
}

static void dropped_keyspace(fixture *w)
{
    kv *db = open_space(w, "dropped");

    for (uint32_t key = 0; key < CHANGES; key++)
        put(w, db, key, 1000, 0);
    close_space(w, db);
    OK(kv_space_drop(w->c.db[0], "dropped"));
    pass(w, 120);
}

static void absent_peer(fixture *w)
{
    make_garbage(w);
    space_close(&w->c, NODES - 1);
    pass(w, 150);
    skip(w, 11 * KVI_MINUTE_NS);
    pass(w, 90);
    SPACE_REQUIRE(&w->c, tombstones(w).tombstones >= 2 * CHANGES, "%u tombstones are counted",
                  (unsigned)tombstones(w).tombstones);
}

static void idle_hours(fixture *w)
{
    for (unsigned i = 0; i < 4; i++) {
        skip(w, 4 * KVI_HOUR_NS);
        pass(w, 40);
    }
}

static const struct phase {
    const char *name;
    void (*run)(fixture *w);
    unsigned passes; /* one for the tables, and one for the Merkle trees */
    bool limited;    /* its reads must stay within RATE */
} PHASES[] = {
    {"restarts", restarts, 2, true},        {"deletes and expiry", deletes, 0, false},
    {"a hot key", hot_key, 0, false},       {"a dropped keyspace", dropped_keyspace, 0, false},
    {"16 idle hours", idle_hours, 0, true}, {"16 more idle hours", idle_hours, 2, true},
    {"crashes", crashes, 2, false},         {"an absent peer", absent_peer, 0, false},
};

static double passes_of(uint64_t small, uint64_t large)
{
    return ((double)large - (double)small) / (9.0 * SMALL_BYTES * NODES);
}

static bool holds(const struct phase *p, fixture *small, fixture *large)
{
    double read, written, slack = p->passes ? SLACK_PASSES * (1 + 2 * p->passes) : LEAST_SLACK;
    bool good;

    small->total = large->total = (traffic){0, 0};
    large->peak = 0;
    p->run(small);
    p->run(large);
    read = passes_of(small->total.read, large->total.read);
    written = passes_of(small->total.written, large->total.written);
    good = read <= p->passes + slack && read >= p->passes - slack && written <= SLACK_PASSES &&
           (!p->limited || large->peak <= RATE * 3 / 2);
    if (!good || getenv("LOG"))
        printf("%s: %.2f passes read (%u KiB, %u KiB), %.2f written, at most %u KiB/s%s\n", p->name,
               read, (unsigned)(small->total.read >> 10), (unsigned)(large->total.read >> 10),
               written, (unsigned)(large->peak >> 10), good ? "" : ": wrong");
    return good;
}

static void compare(uint64_t seed)
{
    static fixture small, large;
    unsigned wrong = 0;

    begin(&small, seed, SMALL_BYTES);
    begin(&large, seed, 10 * SMALL_BYTES);
    for (size_t i = 0; i < sizeof PHASES / sizeof *PHASES; i++)
        wrong += !holds(&PHASES[i], &small, &large);
    space_end(&small.c);
    space_end(&large.c);
    SPACE_REQUIRE(&large.c, wrong == 0, "background I/O follows the data in %u phases", wrong);
}

Test(node_untouched_data, background_io_follows_the_changes)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_env_u64("SEEDS", 8) / 100 + 1;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        compare(seed);
}
