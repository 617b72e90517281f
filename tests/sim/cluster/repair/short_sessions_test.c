/*
 * A node whose sessions are shorter than a pass over its data. Each background scan must continue
 * where the last session has stopped, so that it reaches all data in about as many sessions as the
 * pass needs time. The disk is slow, so that a few megabytes are a large store.
 *
 * SEED: the seed.
 */
#include "api/store.h"
#include "cluster/node/impl.h"
#include "engine/lsm/engine.h"
#include "engine/manifest/file_names.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/space/space_cluster.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rot.h"

#define PATH            "store"
#define BYTES           (12u << 20)
#define VALUE_LEN       4096u
#define PARTITION_BITS  5u
#define ALL_PARTITIONS  UINT32_MAX
#define FIRST_PASS_S    20u /* seconds from a start to the first background scan */
#define VERIFY_FRACTION 4u  /* verification gets a quarter of the disk's time */

enum stop { CLOSE, POWER_LOSS };

static space_cluster fixture, *const w = &fixture;

static void start(unsigned node)
{
    static const char *const SEED_NODES[] = {"m0"};
    static const kvi_lsm_sizes SIZES = {.table_bytes = BYTES / 2};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "m";
    o.start = kv_sim_now(w->sim) == w->begun_ns && node == 0 ? KV_CREATE : KV_JOIN;
    o.policy = &w->policy;
    o.seeds = SEED_NODES;
    o.seed_count = node > 0;
    o.memory = 8u << 20;
    o.durability = KV_OS;
    OK(kvi_sim_open_sized(w->sim, node, &o, &SIZES, &w->db[node]));
}

/* Node 0 gets a disk with this rate in bytes per second. */
static void begin(unsigned nodes, unsigned bytes, uint64_t rate)
{
    kv *space = NULL;

    *w = (space_cluster){.seed = kvt_env_u64("SEED", 1), .nodes = nodes, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, w->seed);
    w->policy.n = (uint8_t)nodes;
    w->sim = kvt_sim_new(w->seed, nodes, PARTITION_BITS);
    w->begun_ns = kv_sim_now(w->sim);
    for (unsigned i = 0; i < nodes; i++)
        start(i);
    kv_sim_run(w->sim, 5 * SPACE_S);
    OK(kv_space(w->db[0], "named", NULL, &space));
    for (uint32_t key = 0; key < bytes / VALUE_LEN; key++)
        OK(kv_put(space, &key, sizeof key, space_value(w, VALUE_LEN).data, VALUE_LEN, NULL, NULL));
    OK(kv_close(space));
    OK(kv_compact(w->db[0], NULL, NULL, NULL, NULL));
    kv_sim_run(w->sim, 2 * KVI_MINUTE_NS);
    kvi_sim_machine_set_disk_speed(&w->sim->machines[0], (kvi_sim_disk_speed){rate, 0});
}

static void run_session(enum stop previous, unsigned seconds)
{
    if (previous == CLOSE)
        space_close(w, 0);
    else
        OK(kv_sim_crash(w->sim, 0, KV_SIM_POWER_LOSS));
    start(0);
    kv_sim_run(w->sim, seconds * SPACE_S);
}

/* --- tables ----------------------------------------------------------------------------------- */

/* Damages a late block of the last table that has data. */
static void damage_the_end(void)
{
    kvi_version *v = kvi_lsm_version_current(w->db[0]->store->lsm);
    const kvi_version_file *last = NULL;
    kvi_file_name name;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            if (f->size > BYTES / 4 && (!last || f->number > last->number))
                last = f;
        }
    cr_assert_not_null(last);
    kvi_file_name_table(name, last->number);
    kvt_rot_flip(w->sim->machines[0].env.fs, PATH, name, last->size / 10 * 9);
    kvi_version_unref(v);
}

/* A single node has no Merkle trees, whose scans would find the damage, too. A session scrubs a
 * sixth of the store, which is less than a table. A power loss may undo half of that. */
static void scrub_in_sessions(enum stop stop)
{
    const unsigned seconds = stop == CLOSE ? 15 : 90, most = stop == CLOSE ? 7 : 13;
    unsigned sessions = 0;

    begin(1, BYTES, BYTES / 6 / seconds * VERIFY_FRACTION);
    damage_the_end();
    for (; sessions < most && space_stats(w, 0).damaged_tables == 0; sessions++)
        run_session(stop, FIRST_PASS_S + seconds);
    SPACE_REQUIRE(w, space_stats(w, 0).damaged_tables == 1 && sessions > 2,
                  "%u damaged tables are found in %u sessions",
                  (unsigned)space_stats(w, 0).damaged_tables, sessions);
    space_end(w);
}

Test(short_sessions, scrubbing_continues_after_a_close)
{
    scrub_in_sessions(CLOSE);
}

Test(short_sessions, scrubbing_continues_after_a_power_loss)
{
    scrub_in_sessions(POWER_LOSS);
}

/* --- trees ------------------------------------------------------------------------------------ */

/* Returns a bit for each partition whose tree this session has built from the data. */
static uint32_t built_trees(void)
{
    const kvi_trees *trees = &w->db[0]->store->node->replication->trees;
    uint32_t built = 0;

    for (uint32_t p = 0; p < 1u << PARTITION_BITS; p++) {
        const kvi_trees_slot *slot = kvi_trees_slot_of(trees, KVI_KEYSPACE_PLACED_NAMED, p);

        built |= (uint32_t)(slot && slot->known && slot->verified) << p;
    }
    return built;
}

static void build_in_sessions(enum stop stop, uint64_t rate, unsigned seconds, unsigned most)
{
    unsigned sessions = 0;
    uint32_t built = 0;

    begin(2, BYTES, rate);
    for (; sessions < most && built != ALL_PARTITIONS; sessions++) {
        run_session(stop, seconds);
        built |= built_trees();
    }
    SPACE_REQUIRE(w, built == ALL_PARTITIONS && sessions > 2, "%u sessions build the trees 0x%x",
                  sessions, (unsigned)built);
    space_end(w);
}

/* A session has the time for an eighth of the trees, beside the scrubbing. */
Test(short_sessions, verification_of_trees_continues_after_a_close)
{
    build_in_sessions(CLOSE, BYTES / 16 * VERIFY_FRACTION * 2 / 8, FIRST_PASS_S + 20, 8);
}

/* No tree survives a power loss. A session has the time to rebuild a quarter of them, less what its
 * start takes on the slow disk. The position is saved after 80 seconds. */
Test(short_sessions, rebuild_of_trees_continues_after_a_power_loss)
{
    build_in_sessions(POWER_LOSS, BYTES / 2 / 100, 100, 16);
}

/* --- cost ------------------------------------------------------------------------------------- */

/* Returns the syncs of an idle node in a session of this length, apart from those of its start. */
static uint64_t idle_syncs(unsigned seconds)
{
    uint64_t syncs;

    run_session(CLOSE, FIRST_PASS_S / 2);
    syncs = space_stats(w, 0).log_syncs;
    kv_sim_run(w->sim, seconds * SPACE_S);
    return space_stats(w, 0).log_syncs - syncs;
}

Test(short_sessions, idle_node_rarely_writes_its_position)
{
    const unsigned hour = 3600;

    begin(1, BYTES / 4, 0);
    cr_assert_eq(idle_syncs(hour), 0, "a short pass needs no position");
    kvi_sim_machine_set_disk_speed(&w->sim->machines[0], (kvi_sim_disk_speed){20000, 0});
    cr_assert_leq(idle_syncs(hour), 8, "the pass takes ten minutes");
    space_end(w);
}
