/*
 * A cluster grows from one node while it serves: no request fails, and each read returns the last
 * acknowledged value. Nodes start in waves, all of a wave at once. The test also checks how soon
 * they are members, and what the growth costs a node.
 *
 * NODES: the final size, up to 1,000. SEED: another run.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/wire/envelope.h"
#include "sim/cluster/swarm/changes.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "support/tags.h"

#define NODES_DEFAULT 104u
#define KEYS          KVT_SCALED(600u)
#define WAVE_MIN      100u /* nodes; a larger cluster doubles */
#define S             KVI_SECOND_NS
#define PAUSE_NS      (S / 100) /* between two requests */
#define JOIN_NS       (5 * S)   /* longest time until the nodes of a wave are members */
/* Longest time until the new members have their data, and the donors have dropped it. */
#define SETTLE_NS     (60 * S)

typedef struct cluster {
    kv_sim *sim;
    kv *db[KV_SIM_MACHINES_MAX];
    unsigned count, serving; /* open nodes; the first ones, which clients use */
    kvt_rng rng;
    unsigned version[2][KEYS]; /* the last acknowledged one, AP and strong; 0: the key is absent */
    unsigned versions, requests, split_lines;
    uint64_t documents, deltas, delta_bytes; /* messages RING and RING_DELTA */
    /* [from][to]: a message about the change of the ring was sent. */
    bool sent[KV_SIM_MACHINES_MAX][KV_SIM_MACHINES_MAX];
} cluster;

static kvi_node *node_of(const cluster *c, unsigned i)
{
    return c->db[i]->store->node;
}

static void count_lines(void *user, int level, const char *line)
{
    (void)level;
    ((cluster *)user)->split_lines += strstr(line, "partitions-split") != NULL;
}

static void count_messages(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    cluster *c = user;
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    OK(kvi_wire_open(envelope, &header, &reader));
    while (kvi_wire_next(&reader, &m) == KV_OK && to < c->count) {
        c->documents += m.kind == KVI_WIRE_RING;
        c->deltas += m.kind == KVI_WIRE_RING_DELTA;
        c->delta_bytes += m.kind == KVI_WIRE_RING_DELTA ? m.u.ring_delta.bytes.len : 0;
        c->sent[from][to] |= m.kind == KVI_WIRE_RING || m.kind == KVI_WIRE_RING_DELTA ||
                             m.kind == KVI_WIRE_PROGRESS_ASK || m.kind == KVI_WIRE_PROGRESS ||
                             m.kind == KVI_WIRE_PROGRESS_VIA || m.kind == KVI_WIRE_ADOPTED ||
                             (m.kind == KVI_WIRE_TREE && m.u.tree.spans.count == 0);
    }
}

/* Returns the most nodes that one node has exchanged such messages with. */
static unsigned most_sent(const cluster *c)
{
    unsigned most = 0;

    for (unsigned a = 0; a < c->count; a++) {
        unsigned count = 0;

        for (unsigned b = 0; b < c->count; b++)
            count += c->sent[a][b] || c->sent[b][a];
        most = count > most ? count : most;
    }
    return most;
}

static void open_node(cluster *c)
{
    /* With one replica, a single node serves. The keyspaces of the test have three. */
    const kv_policy policy = {.size = sizeof policy, .n = 1};
    const kvt_setup setup = {.creator_asks = true,
                             .policy = &policy,
                             .options = {.memory = 16u << 20, .compression = KV_COMPRESS_NONE}};

    OK(kvt_sim_open(c->sim, setup, c->count, &c->db[c->count]));
    c->count++;
}

/* --- load ------------------------------------------------------------------------------------- */

static kv *open_space(kv *db, bool strong)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *space = NULL;

    policy.mode = strong ? KV_STRONG : KV_AP;
    OK(kv_space(db, strong ? "strong" : "ap", &policy, &space));
    return space;
}

/* Reads a key at a random node, and then may write or delete it. */
static void use_key(cluster *c, bool strong, unsigned number, bool writes)
{
    kv *space = open_space(c->db[kvt_rng_below(&c->rng, c->serving)], strong);
    unsigned *version = &c->version[strong][number];
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    int err = kv_get(space, &number, sizeof number, NULL, &r);

    cr_assert_eq(err, *version ? KV_OK : KV_ENOTFOUND, "%u nodes: get of %u: %s: %s", c->count,
                 number, kv_strerror(err), kv_error_detail());
    cr_assert(err || memcmp(r.values->data, version, sizeof *version) == 0, "key %u is old",
              number);
    op.context = r.context;
    if (writes) {
        *version = *version && kvt_rng_below(&c->rng, 8) == 0 ? 0 : ++c->versions;
        err = *version ? kv_put(space, &number, sizeof number, version, sizeof *version, &op, NULL)
                       : kv_delete(space, &number, sizeof number, &op, NULL);
        cr_assert_eq(err, KV_OK, "%u nodes: write of %u: %s: %s", c->count, number,
                     kv_strerror(err), kv_error_detail());
    }
    c->requests += 1u + writes;
    kv_result_free(&r);
    OK(kv_close(space));
}

static void use_all(cluster *c, bool writes)
{
    for (unsigned i = 0; i < 2 * KEYS; i++)
        use_key(c, i % 2, i / 2, writes);
}

/* Sends requests until `done`. Returns the time that has passed. */
static uint64_t load_until(cluster *c, bool (*done)(const cluster *), uint64_t most_ns,
                           const char *what)
{
    uint64_t start = kv_sim_now(c->sim);

    while (!done(c)) {
        cr_assert_leq(kv_sim_now(c->sim) - start, most_ns, "%u nodes are not %s in time", c->count,
                      what);
        for (unsigned i = 0; i < 10; i++) {
            use_key(c, i % 2, (unsigned)kvt_rng_below(&c->rng, KEYS), true);
            kv_sim_run(c->sim, PAUSE_NS);
        }
    }
    return kv_sim_now(c->sim) - start;
}

/* --- growth ----------------------------------------------------------------------------------- */

static bool all_joined(const cluster *c)
{
    for (unsigned i = c->serving; i < c->count; i++)
        if (!node_of(c, i)->cluster.ring)
            return false;
    return true;
}

static bool all_own_data(const cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        const kvi_ring *ring = node_of(c, i)->cluster.ring;

        if (kvi_ring_weighted(ring) != c->count || kvi_ring_target(ring))
            return false;
    }
    return true;
}

static bool no_orphans(const cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        if (swarm_has_orphans(node_of(c, i)))
            return false;
    return true;
}

static size_t document_len(const cluster *c)
{
    kvi_buf bytes;
    size_t len;

    kvi_buf_init(&bytes, &c->sim->mem);
    OK(kvi_ring_encode(node_of(c, 0)->cluster.ring, &bytes));
    len = bytes.len;
    kvi_buf_deinit(&bytes);
    return len;
}

static void grow(cluster *c, unsigned count)
{
    uint64_t epoch = kvi_ring_epoch(node_of(c, 0)->cluster.ring), joined, moved, cleared;
    double start = kvt_seconds();

    c->documents = c->deltas = c->delta_bytes = 0;
    memset(c->sent, 0, sizeof c->sent);
    while (c->count < count)
        open_node(c);
    joined = load_until(c, all_joined, JOIN_NS, "members");
    c->serving = c->count;
    moved = load_until(c, all_own_data, SETTLE_NS, "owners");
    cleared = load_until(c, no_orphans, SETTLE_NS, "rid of the data of others");
    use_all(c, false);
    fprintf(
        stderr,
        "growth: %u nodes, a document of %zu bytes: members after %.1f s, owners after %.1f s "
        "more, old data deleted after "
        "%.1f s more; %llu epochs, %llu whole documents, %llu deltas of %llu bytes, to at most %u "
        "nodes from one; %u requests "
        "so far; took %.1f s\n",
        count, document_len(c), (double)joined / S, (double)moved / S, (double)cleared / S,
        (unsigned long long)(kvi_ring_epoch(node_of(c, 0)->cluster.ring) - epoch),
        (unsigned long long)c->documents, (unsigned long long)c->deltas,
        (unsigned long long)c->delta_bytes, most_sent(c), c->requests, kvt_seconds() - start);
}

static void expect_splits(cluster *c)
{
    kv_ring_status status = KV_RING_STATUS_INIT;
    unsigned splits = 0;

    while (64u << splits < c->count)
        splits++;
    OK(kv_ring_progress(c->db[c->count - 1], NULL, &status));
    cr_assert(status.stage == KV_RING_SETTLED && status.waiting == 0, "%s", status.why);
    cr_assert(status.splits == splits && status.ring_partitions == 1024u << splits);
    cr_assert_geq(c->split_lines, splits * 3);
}

static cluster *begin(unsigned nodes)
{
    const uint64_t seed = kvt_env_u64("SEED", 1);
    cluster *c = calloc(1, sizeof *c);

    cr_assert(c && nodes > 3);
    kvt_rng_init(&c->rng, seed);
    c->sim = kvt_sim_new_logged(seed, nodes, 0, count_lines, c);
    kvi_sim_net_tap(&c->sim->net, count_messages, c);
    open_node(c);
    c->serving = 1;
    return c;
}

static void end(cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        OK(kv_close(c->db[i]));
    kv_sim_free(c->sim);
    free(c);
}

Test(growth, from_one_node_without_a_failed_request, TAGS(slow))
{
    unsigned nodes = (unsigned)kvt_env_u64("NODES", NODES_DEFAULT);
    cluster *c = begin(nodes);

    use_all(c, true);
    grow(c, 3);
    while (c->count < nodes - 1)
        grow(c, (unsigned)kvi_min_size(c->count + kvi_max_size(WAVE_MIN, c->count), nodes - 1));
    grow(c, nodes); /* the cost of a single join */
    cr_assert_eq(c->documents, 0, "members have got whole documents");
    cr_assert_leq(most_sent(c), 64 + nodes / 50, "one node has told too many others");
    expect_splits(c);
    end(c);
}

/* --- faults ----------------------------------------------------------------------------------- */

#define LARGE 70u /* nodes: enough for delegates (decisions/delegates.c) */

static void run_until(cluster *c, bool (*done)(const cluster *), unsigned seconds)
{
    for (unsigned i = 0; i < 10 * seconds && !done(c); i++)
        kv_sim_run(c->sim, S / 10);
    cr_assert(done(c), "the ring has not changed within %u s", seconds);
}

static bool all_admitted(const cluster *c)
{
    return all_joined(c) && all_own_data(c);
}

/* Returns the machine of a member that is neither a voter nor the seed. */
static unsigned bystander(const cluster *c)
{
    unsigned i = 1;

    while (kvi_ring_is_voter(node_of(c, 0)->cluster.ring, kvi_node_id(node_of(c, i))))
        i++;
    return i;
}

/* Lost messages cut off whole branches of the tree, and the reports of whole groups. */
Test(growth, a_plan_of_a_large_ring_waits_for_each_member_and_survives_losses)
{
    kv_sim_network lossy = KV_SIM_NETWORK_INIT;
    kv_ring_status status = KV_RING_STATUS_INIT;
    cluster *c = begin(LARGE + 1);
    unsigned away;

    while (c->count < LARGE)
        open_node(c);
    run_until(c, all_admitted, 10);
    use_key(c, false, 0, true);
    away = bystander(c);
    kv_sim_pause(c->sim, away, 1);
    open_node(c);
    kv_sim_run(c->sim, 3 * S);
    OK(kv_ring_progress(c->db[0], NULL, &status));
    cr_assert(status.stage == KV_RING_WAITING && status.waiting == 1, "%s", status.why);
    cr_assert_eq(status.waits_for, kvi_node_id(node_of(c, away)));
    lossy.loss_ppm = 200000;
    OK(kv_sim_set_network(c->sim, &lossy));
    kv_sim_pause(c->sim, away, 0);
    run_until(c, all_admitted, 60);
    end(c);
}
