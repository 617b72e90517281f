/*
 * How long it takes to move data: for a join, a leave and a wiped node, from the start until the
 * old owners have deleted their copies. Over distance or with loss that is at most three times as
 * long as on a LAN, plus 20 s. Afterwards each node has exactly the keys that it owns.
 *
 * SEED: another run. KEYS, VALUE, SPACES and WRITES: other sizes. If KEYS is set, the test prints
 * its results.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "kv_sim.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define S          KVI_SECOND_NS
#define POLL_NS    (S / 10)
#define MACHINES   4u
#define NEWEST     (MACHINES - 1)
#define SPACE_KEYS 5u /* of each second named keyspace; the others are empty */

enum change { JOIN, LEAVE, WIPE, REPAIR };
enum network { LAN, FAR, LOSSY };

typedef struct shape {
    unsigned keys, value_len, spaces;
    unsigned writes; /* between two polls of the change */
    uint64_t rate;
} shape;

typedef struct cluster {
    kv_sim *sim;
    kv *db[MACHINES];
    shape shape;
    unsigned keys; /* written to the default keyspace */
    char *value;
} cluster;

static kvi_node *node_of(const cluster *c, unsigned i)
{
    return c->db[i]->store->node;
}

static void open_node(cluster *c, unsigned i, bool creates)
{
    const kvt_setup setup = {.joins = !creates,
                             .options = {.flags = KV_TRUSTED_NETWORK,
                                         .transfer_rate = c->shape.rate,
                                         .memory = 16u << 20,
                                         .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(c->sim, setup, i, &c->db[i]));
}

static void put(cluster *c, kv *space, unsigned i)
{
    kv_op op = KV_OP_INIT;
    char key[24];

    op.durability = KV_OS;
    op.flags = KV_OVERWRITE;
    (void)snprintf(key, sizeof key, "%u", i);
    OK(kv_put(space, key, strlen(key), c->value, c->shape.value_len, &op, NULL));
}

static void begin(cluster *c, shape sizes, unsigned nodes)
{
    sizes.keys = (unsigned)kvt_env_u64("KEYS", sizes.keys);
    sizes.value_len = (unsigned)kvt_env_u64("VALUE", sizes.value_len);
    sizes.spaces = (unsigned)kvt_env_u64("SPACES", sizes.spaces);
    sizes.writes = (unsigned)kvt_env_u64("WRITES", sizes.writes);
    *c = (cluster){.shape = sizes, .value = calloc(1, sizes.value_len)};
    c->sim = kvt_sim_new(kvt_env_u64("SEED", 1), MACHINES, 0);
    for (unsigned i = 0; i < nodes; i++)
        open_node(c, i, i == 0);
    kv_sim_run(c->sim, 3 * S);
    while (c->keys < sizes.keys)
        put(c, c->db[0], c->keys++);
    for (unsigned i = 0; i < sizes.spaces; i++) {
        char name[16];
        kv *space;

        (void)snprintf(name, sizeof name, "space%u", i);
        OK(kv_space(c->db[0], name, NULL, &space));
        for (unsigned k = 0; k < i % 2 * SPACE_KEYS; k++)
            put(c, space, i * SPACE_KEYS + k);
        OK(kv_close(space));
    }
}

static void end(cluster *c)
{
    kvt_sim_end(c->sim, c->db, MACHINES);
    free(c->value);
}

/* Counts the objects of a node by its trees. Returns false if some are not built. */
static bool count_objects(const cluster *c, unsigned i, uint64_t *count)
{
    const kvi_trees *t = &node_of(c, i)->replication->trees;

    for (uint32_t k = 0; k < t->count; k++) {
        const kvi_trees_space *space = &t->spaces[k];

        if (space->summarized && !space->whole.known)
            return false;
        *count += space->summarized ? space->whole.tree.keys : 0;
        for (uint32_t p = 0; p < space->count; p++)
            *count += space->slots[p].known ? space->slots[p].tree.keys : 0;
    }
    return true;
}

/* Returns true if the first nodes have the new ring, no orphaned data, and three copies of each
 * key. */
static bool is_over(const cluster *c, enum change change)
{
    uint64_t objects = 0, last = node_of(c, NEWEST)->cluster.self;

    for (unsigned i = 0; i < (change == LEAVE ? NEWEST : MACHINES); i++) {
        const kvi_ring *ring = node_of(c, i)->cluster.ring;
        const kvi_ring_member *member = ring ? kvi_ring_member_of(ring, last) : NULL;

        if (!ring || kvi_ring_target(ring) || (member && member->weight > 0) == (change == LEAVE) ||
            node_of(c, i)->replication->orphans.given != kvi_ring_epoch(ring) ||
            !count_objects(c, i, &objects))
            return false;
    }
    return objects == 3 * (c->keys + (uint64_t)c->shape.spaces / 2 * SPACE_KEYS);
}

static void set_network(cluster *c, enum network network)
{
    kv_sim_network net = KV_SIM_NETWORK_INIT;

    net.delay_min_ns = net.delay_max_ns = network == FAR ? 40 * KVI_MS_NS : 0;
    net.loss_ppm = network == LOSSY ? 100000 : 0;
    OK(kv_sim_set_network(c->sim, &net));
}

static void begin_change(cluster *c, enum change change)
{
    kv_ring_change removal = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    if (change == LEAVE) {
        removal.what = KV_RING_REMOVE;
        removal.node = node_of(c, NEWEST)->cluster.self;
        plan.changes = &removal;
        plan.change_count = 1;
        OK(kv_ring_plan(c->db[0], &plan, NULL));
        OK(kv_ring_commit(c->db[0], &plan, NULL));
        return;
    }
    if (change == WIPE) {
        OK(kv_close(c->db[NEWEST]));
        OK(kv_sim_wipe(c->sim, NEWEST));
    }
    open_node(c, NEWEST, false);
}

/* Leaves the cluster open, and returns how long the change took. */
static uint64_t run(cluster *c, shape sizes, enum change change, enum network network)
{
    uint64_t begin_ns;

    begin(c, sizes, change == JOIN ? NEWEST : MACHINES);
    set_network(c, network);
    kv_sim_run(c->sim, 3 * S);
    begin_ns = kv_sim_now(c->sim);
    begin_change(c, change);
    while (!is_over(c, change)) {
        const kvi_ring *ring = node_of(c, 0)->cluster.ring;

        cr_assert_lt(kv_sim_now(c->sim) - begin_ns, 300 * S, "the change does not end");
        for (unsigned i = 0; i < c->shape.writes && kvi_ring_target(ring); i++) {
            put(c, c->db[0], c->keys++);
            ring = node_of(c, 0)->cluster.ring;
        }
        kv_sim_run(c->sim, POLL_NS);
    }
    return kv_sim_now(c->sim) - begin_ns;
}

/* One of three nodes misses a write of each key and as many new keys, and the hints expire. Returns
 * how long its kv_repair() takes. That is also what a restored node does. */
static uint64_t run_repair(cluster *c, shape sizes, enum network network)
{
    kv_op op = KV_OP_INIT;
    uint64_t begin_ns;

    begin(c, sizes, NEWEST);
    OK(kv_close(c->db[NEWEST - 1]));
    kv_sim_run(c->sim, 10 * S);
    for (unsigned i = 0; i < 2 * c->keys; i++)
        put(c, c->db[0], i);
    for (unsigned i = 0; i < NEWEST; i++)
        kv_sim_clock_jump(c->sim, i, 2 * KVI_HINTS_AGE_MAX_MS);
    kv_sim_run(c->sim, 30 * S);
    set_network(c, network);
    open_node(c, NEWEST - 1, false);
    kv_sim_run(c->sim, S);
    begin_ns = kv_sim_now(c->sim);
    op.timeout_ms = 300000;
    OK(kv_repair(c->db[NEWEST - 1], &op, NULL));
    cr_assert_eq(node_of(c, 0)->replication->replica.stats.hints_settled, 0);
    return kv_sim_now(c->sim) - begin_ns;
}

static void expect_no_waiting(shape sizes, enum change change)
{
    uint64_t took_ns[LOSSY + 1];
    cluster c;

    for (enum network network = LAN; network <= LOSSY; network++) {
        took_ns[network] =
            change == REPAIR ? run_repair(&c, sizes, network) : run(&c, sizes, change, network);
        if (getenv("KEYS"))
            fprintf(stderr, "moving: change %d, network %d: %.1f s\n", change, network,
                    (double)took_ns[network] / 1e9);
        end(&c);
        cr_assert_leq(took_ns[network], 3 * took_ns[LAN] + 20 * S,
                      "the change takes %.1f s on network %d, and %.1f s on a LAN",
                      (double)took_ns[network] / 1e9, network, (double)took_ns[LAN] / 1e9);
    }
}

static const shape USUAL = {.keys = 500, .value_len = 100, .spaces = 16, .writes = 1};

Test(moving, a_join_does_not_wait_for_round_trips)
{
    expect_no_waiting(USUAL, JOIN);
}

Test(moving, a_leave_does_not_wait_for_round_trips)
{
    expect_no_waiting(USUAL, LEAVE);
}

Test(moving, a_wiped_node_does_not_wait_for_round_trips)
{
    expect_no_waiting(USUAL, WIPE);
}

Test(moving, a_repair_does_not_wait_for_round_trips)
{
    expect_no_waiting((shape){.keys = 200, .value_len = 100}, REPAIR);
}

/* The newcomer gets three quarters of 800 KB. */
Test(moving, a_join_keeps_to_the_transfer_rate)
{
    cluster c;
    uint64_t took_ns = run(&c, (shape){.keys = 200, .value_len = 4000, .rate = 100000}, JOIN, FAR);

    end(&c);
    cr_assert(took_ns > 5 * S && took_ns < 12 * S, "six seconds of bytes take %.1f s",
              (double)took_ns / 1e9);
}

/* The received bytes go neither through the log nor through a compaction, even while clients
 * write. */
Test(moving, a_new_owner_writes_each_byte_about_once)
{
    const shape sizes = {.keys = 800, .value_len = 2000, .writes = 2};
    kv_statistics s = KV_STATISTICS_INIT;
    uint64_t written, objects = 0;
    cluster c;

    (void)run(&c, sizes, JOIN, LAN);
    OK(kv_stats(c.db[NEWEST], &s));
    cr_assert(count_objects(&c, NEWEST, &objects));
    written = s.log_bytes + s.flush_bytes + s.compaction_write_bytes;
    cr_assert_leq(written, 3 * objects * c.shape.value_len / 2,
                  "the new node has written %llu bytes for %llu values",
                  (unsigned long long)written, (unsigned long long)objects);
    end(&c);
}
