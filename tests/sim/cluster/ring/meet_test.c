/*
 * Nodes that all start with KV_CREATE, at about the same time and with some links cut, create
 * several clusters. When the links work again, one cluster remains, with all nodes in it
 * (membership/bootstrap.c). If some clusters were used before, several may remain, but no node
 * gives up data that it has acknowledged. No meeting causes a storm of messages.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rng.h"

#define MACHINES_MAX 6u
#define SECOND       KVI_SECOND_NS
#define MS           KVI_MS_NS
#define PUTS_MAX     16u
#define MESSAGES_MAX 5000u /* of all machines in a second */

typedef struct meeting {
    uint64_t seed;
    kv_sim *sim;
    uint64_t second, messages; /* the messages that were sent in this second */
    kv *machines[MACHINES_MAX];
    unsigned count;
    unsigned seeds; /* the first machines are the seeds of all */
    bool writes;
    bool alone;               /* a cluster serves with one member */
    unsigned wrote[PUTS_MAX]; /* the machine that has acknowledged each key */
    unsigned puts;
    kvt_rng rng;
} meeting;

/* Fails at once, because a storm that grows would never let the simulation end. */
static void count_message(void *user, const kvi_sim_flight *flight)
{
    meeting *m = user;

    if (m->second != kv_sim_now(m->sim) / SECOND) {
        m->second = kv_sim_now(m->sim) / SECOND;
        m->messages = 0;
    }
    if (++m->messages > MESSAGES_MAX)
        cr_assert_fail("SEED=%llu: a storm of messages, the last from machine %u to %u",
                       (unsigned long long)m->seed, flight->from, flight->to);
}

static void begin(meeting *m)
{
    m->sim = kvt_sim_new(m->seed, m->count, 7);
    m->sim->workers = m->seed % 2; /* then no step may use the disk */
    m->sim->net.watch = count_message;
    m->sim->net.watch_user = m;
}

static void end(meeting *m)
{
    kvt_sim_end(m->sim, m->machines, m->count);
}

static void open_machine(meeting *m, unsigned i, bool creates)
{
    static const char *const names[MACHINES_MAX] = {"m0", "m1", "m2", "m3", "m4", "m5"};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    policy.n = 1;
    o.policy = m->alone ? &policy : NULL;
    o.listen = "anything";
    o.start = creates ? KV_CREATE : KV_JOIN;
    o.seeds = names;
    o.seed_count = m->seeds;
    OK(kv_sim_open(m->sim, i, &o, &m->machines[i]));
}

static void cut_some(meeting *m)
{
    uint64_t share = kvt_rng_below(&m->rng, 101);

    for (unsigned a = 0; a < m->count; a++)
        for (unsigned b = 0; b < m->count; b++)
            if (a != b && kvt_rng_below(&m->rng, 100) < share)
                kv_sim_cut(m->sim, a, b, 1);
}

static void put_some(meeting *m)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 200;
    for (unsigned i = 0; i < 3 && m->writes && m->puts < PUTS_MAX; i++) {
        unsigned at = (unsigned)kvt_rng_below(&m->rng, m->count);

        m->wrote[m->puts] = at;
        m->puts +=
            kv_put(m->machines[at], &m->puts, sizeof m->puts, "value", 5, &op, NULL) == KV_OK;
    }
}

/* Returns how many keys are not found where they were acknowledged. Reads may fail for lack of
 * replicas, if some nodes have joined another used cluster. */
static unsigned count_lost(const meeting *m)
{
    unsigned lost = 0;

    for (unsigned key = 0; key < m->puts; key++)
        lost += kv_get(m->machines[m->wrote[key]], &key, sizeof key, NULL, NULL) == KV_ENOTFOUND;
    return lost;
}

/* Returns the number of members if all nodes are in one cluster, otherwise 0. */
static uint32_t members_of_all(const meeting *m)
{
    const kvi_ring *first = kvi_node_ring(m->machines[0]->store->node);
    uint32_t count = 0;

    for (unsigned i = 0; i < m->count; i++) {
        const kvi_ring *ring = kvi_node_ring(m->machines[i]->store->node);

        if (!first || !ring || memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(first), 16) != 0)
            return 0;
    }
    (void)kvi_ring_members(first, &count);
    return count;
}

static void judge(const meeting *m, unsigned *failed, unsigned *puts)
{
    uint32_t members = members_of_all(m);
    unsigned lost = count_lost(m);

    *puts += m->puts;
    if (lost == 0 && (members == m->count || m->writes))
        return;
    ++*failed;
    fprintf(stderr,
            "meet: SEED=%llu: %u of %u machines, %u of them seeds, are in one cluster; %u of %u "
            "keys are lost\n",
            (unsigned long long)m->seed, (unsigned)members, m->count, m->seeds, lost, m->puts);
}

static void meet(uint64_t seed, bool writes, unsigned *failed, unsigned *puts)
{
    meeting m = {.seed = seed, .writes = writes};

    kvt_rng_init(&m.rng, seed);
    m.count = 3 + (unsigned)kvt_rng_below(&m.rng, MACHINES_MAX - 2);
    m.seeds = 2 + (unsigned)kvt_rng_below(&m.rng, m.count - 1);
    begin(&m);
    cut_some(&m);
    for (unsigned i = 0; i < m.count; i++) {
        open_machine(&m, i, i < m.seeds);
        kv_sim_run(m.sim, kvt_rng_below(&m.rng, 2000) * MS);
    }
    for (unsigned i = 0; i < 4; i++) {
        kv_sim_run(m.sim, kvt_rng_below(&m.rng, 5000) * MS);
        for (unsigned k = 0; m.sim->workers > 0 && k < m.count; k++)
            OK(kv_flush(m.machines[k])); /* so that a read needs the disk */
        kv_sim_heal(m.sim);
        put_some(&m);
        if (i < 3)
            cut_some(&m);
    }
    kv_sim_run(m.sim, 60 * SECOND);
    judge(&m, failed, puts);
    end(&m);
}

static unsigned meet_all(bool writes)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(2, KVT_SCALED(50u));
    unsigned failed = 0, puts = 0;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        meet(seed, writes, &failed, &puts);
    cr_assert_eq(failed, 0, "%u of %u seeds failed", failed, (unsigned)seeds);
    cr_assert(!writes || puts > 0 || seeds < 10, "no put was acknowledged, so none can be lost");
    return puts;
}

Test(meet, nodes_that_all_create_end_up_in_one_cluster)
{
    (void)meet_all(false);
}

Test(meet, no_node_discards_acknowledged_writes)
{
    fprintf(stderr, "meet: %u puts were acknowledged\n", meet_all(true));
}

/* Each seed of the last machine has a used cluster of its own, and asks for another proof. */
static void meet_used_clusters(uint64_t seed)
{
    meeting m = {
        .seed = seed, .count = 3 + (unsigned)(seed / 2 % (MACHINES_MAX - 2)), .alone = true};
    unsigned last = m.count - 1;
    uint32_t admitted = 0, members;

    begin(&m);
    for (unsigned i = 0; i < last; i++) {
        open_machine(&m, i, true);
        OK(kv_put(m.machines[i], "key", 3, "value", 5, NULL, NULL));
    }
    m.seeds = last;
    open_machine(&m, last, seed % 2 == 0);
    kv_sim_run(m.sim, 30 * SECOND);
    for (unsigned i = 0; i < last; i++) {
        (void)kvi_ring_members(kvi_node_ring(m.machines[i]->store->node), &members);
        admitted += members - 1;
    }
    cr_assert(admitted == 1 && kvi_node_ring(m.machines[last]->store->node),
              "SEED=%llu: %u clusters have admitted the node", (unsigned long long)seed,
              (unsigned)admitted);
    end(&m);
}

Test(meet, a_node_with_seeds_in_several_clusters_joins_one)
{
    kvt_each_seed(20, KVT_SCALED(40u), meet_used_clusters);
}
