/*
 * Membership despite lost messages. Clusters of 5, 64 and 1,000 gossip nodes run on a network
 * that loses a tenth of all messages and delays the others at random. They agree on the members
 * within 3 log2(n) + 10 rounds after a join, after deaths and after returns. A node that sleeps
 * declares no other node dead. A network partition heals, and the nodes that return from it spread
 * no false deaths, and no false suspicions. The bytes that a node sends are bounded.
 *
 * SEED: the first seed. SEEDS / 500 runs of the small networks (sim/scale.h). NODES: the size of
 * the network in which nodes have neighbours.
 */
#include <criterion/criterion.h>

#include "sim/cluster/gossip/net.h"
#include "sim/scale.h"
#include "support/rng.h"
#include "support/tags.h"

#define LARGE KVT_SCALED(1000u)

/* News of a join is spread for this long. */
#define SETTLE_ROUNDS 20u

/* Average bytes per node and round while nothing happens except lost messages. */
#define STEADY_BYTES_MAX 4096u

#define SLEEP_NS         (10 * KVI_SECOND_NS)
#define PARTITION_ROUNDS 300u
/* Dead nodes are probed at least every 30 s. */
#define NOTICE_ROUNDS    30u

#define SEEDS_DEFAULT 4u
#define WORTH         500u /* costs as much as this many seeds of the cluster swarm */

/* Returns the number of rounds until all nodes must agree: 3 log2(n) + 10, rounded down. */
static uint32_t limit_of(uint32_t n)
{
    uint32_t limit = 10;

    for (uint64_t cube = (uint64_t)n * n * n; cube > 1; cube /= 2)
        limit++;
    return limit;
}

static void run(gossip_net *net, uint32_t rounds)
{
    for (uint32_t i = 0; i < rounds; i++)
        gossip_net_round(net);
}

static void must_agree(gossip_net *net, uint32_t more, uint64_t seed, const char *what)
{
    uint32_t limit = limit_of(net->count) + more;
    uint32_t rounds = gossip_net_rounds_to_agree(net, limit);

    cr_assert(rounds <= limit, "SEED=%llu, %u nodes, %s: node %u is wrong about node %u after %u",
              (unsigned long long)seed, net->count, what, net->disagree_a, net->disagree_b, limit);
}

static void must_be_just(const gossip_net *net, uint64_t seed, const char *what)
{
    cr_assert_eq(net->false_verdicts, 0,
                 "SEED=%llu, %u nodes, %s: %u false verdicts, the last by node %u on node %u at "
                 "%llu ms",
                 (unsigned long long)seed, net->count, what, net->false_verdicts, net->unjust_by,
                 net->unjust_to, (unsigned long long)(net->unjust_at_ns / KVI_MS_NS));
}

/* All nodes join, one in twenty dies, and those return. */
static void life(uint32_t count, bool by_seed, uint64_t seed)
{
    uint32_t dying = (count + 19) / 20;
    gossip_net net;

    gossip_net_init(&net, count, by_seed, seed);
    must_agree(&net, 0, seed, by_seed ? "join by a seed" : "join by the list");
    run(&net, SETTLE_ROUNDS);
    cr_assert(net.bytes / count <= STEADY_BYTES_MAX, "SEED=%llu, %u nodes: %llu bytes a node",
              (unsigned long long)seed, count, (unsigned long long)(net.bytes / count));
    /* While all nodes join at once, the seed node answers only as many as its budget allows. So
     * verdicts from that time do not count. */
    net.false_verdicts = 0;
    for (uint32_t i = 1; i <= dying; i++)
        gossip_net_kill(&net, i * 3);
    must_agree(&net, 0, seed, "death");
    for (uint32_t i = 1; i <= dying; i++)
        gossip_net_return(&net, i * 3);
    must_agree(&net, 0, seed, "return");
    run(&net, count < LARGE ? SETTLE_ROUNDS : 5);
    cr_assert(gossip_net_agrees(&net),
              "SEED=%llu, %u nodes: node %u is wrong about node %u at the end",
              (unsigned long long)seed, count, net.disagree_a, net.disagree_b);
    must_be_just(&net, seed, "life");
    gossip_net_deinit(&net);
}

/* One node suspects another, then sleeps for 10 s, like a few others. No other node may be declared
 * dead. */
static void sleepers(uint32_t count, uint64_t seed)
{
    gossip_net net;
    kvi_gossip_port port;

    gossip_net_init(&net, count, false, seed);
    must_agree(&net, 0, seed, "join");
    run(&net, SETTLE_ROUNDS);
    net.false_verdicts = 0;
    port = gossip_net_port(&net.nodes[1]);
    kvi_gossip_suspect(net.nodes[1].g, net.now_ns, net.nodes[2].id, &port);
    for (uint32_t i = 1; i < count; i += 8)
        gossip_net_sleep(&net, i, SLEEP_NS);
    run(&net, (uint32_t)(SLEEP_NS / GOSSIP_ROUND_NS) + 1);
    must_be_just(&net, seed, "sleep");
    must_agree(&net, 0, seed, "waking");
    run(&net, SETTLE_ROUNDS);
    must_be_just(&net, seed, "waking");
    cr_assert(gossip_net_agrees(&net), "SEED=%llu: node %u is wrong about node %u after a sleep",
              (unsigned long long)seed, net.disagree_a, net.disagree_b);
    gossip_net_deinit(&net);
}

/* The two halves of the network are separate for five minutes. Each declares the other dead, and
 * revokes that after the partition. */
static void partition(uint32_t count, uint64_t seed)
{
    gossip_net net;

    gossip_net_init(&net, count, false, seed);
    must_agree(&net, 0, seed, "join");
    run(&net, SETTLE_ROUNDS);
    net.false_verdicts = 0;
    for (uint32_t i = 0; i < count / 2; i++)
        gossip_net_cut(&net, i, 1);
    run(&net, PARTITION_ROUNDS);
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t j = 0; j < count; j++)
            cr_assert(net.nodes[i].side == net.nodes[j].side ||
                          kvi_gossip_state(net.nodes[i].g, net.nodes[j].id) == KVI_GOSSIP_DEAD,
                      "SEED=%llu: node %u holds node %u for alive across the cut",
                      (unsigned long long)seed, i, j);
    }
    for (uint32_t i = 0; i < count / 2; i++)
        gossip_net_cut(&net, i, 0);
    must_agree(&net, NOTICE_ROUNDS, seed, "healing");
    run(&net, SETTLE_ROUNDS);
    cr_assert(gossip_net_agrees(&net),
              "SEED=%llu: node %u is wrong about node %u after a partition",
              (unsigned long long)seed, net.disagree_a, net.disagree_b);
    gossip_net_deinit(&net);
}

/* A minority is cut off for ever longer times, in which it declares the others dead. It may also
 * sleep before it returns, so that these verdicts are still to be sent. */
static void return_often(uint32_t count, uint32_t minority, uint32_t loss_ppm, uint64_t seed)
{
    uint32_t shortest = (loss_ppm > 0 ? 10 : 2) + (uint32_t)(seed % 4);
    gossip_net net;

    gossip_net_init(&net, count, false, seed);
    net.loss_ppm = loss_ppm;
    must_agree(&net, 0, seed, "join");
    run(&net, SETTLE_ROUNDS);
    net.false_verdicts = 0;
    for (uint32_t rounds = shortest; rounds<PARTITION_ROUNDS; rounds *= loss_ppm> 0 ? 2 : 4) {
        for (uint32_t i = 0; i < minority; i++)
            gossip_net_cut(&net, i, 1);
        run(&net, rounds);
        for (uint32_t i = 0; i < minority; i++) {
            if (seed % 2)
                gossip_net_sleep(&net, i, SLEEP_NS);
            gossip_net_cut(&net, i, 0);
        }
        /* Three nodes send so few probes that all of one interval may get lost. */
        must_agree(&net, (uint32_t)(SLEEP_NS / GOSSIP_ROUND_NS) + 2 * NOTICE_ROUNDS, seed,
                   "return from a minority");
        run(&net, NOTICE_ROUNDS + SETTLE_ROUNDS);
        must_be_just(&net, seed, "return from a minority");
    }
    gossip_net_deinit(&net);
}

/* Only without lost messages is every suspicion of a healthy node false. */
static void returning(uint32_t count, uint32_t minority, uint64_t seed)
{
    return_often(count, minority, GOSSIP_LOSS_PPM, seed);
    return_often(count, minority, 0, seed);
}

#define EACH_SEED(seed)                                                               \
    for (uint64_t seed = kvt_env_u64("SEED", 1),                                      \
                  last = seed + kvt_seeds(WORTH, getenv("SEED") ? 1 : SEEDS_DEFAULT); \
         seed < last; seed++)

Test(membership, five)
{
    EACH_SEED(seed) {
        life(5, false, seed);
        life(5, true, seed);
    }
}

Test(membership, sixty_four)
{
    EACH_SEED(seed) {
        life(64, false, seed);
        life(64, true, seed);
    }
}

Test(membership, with_neighbours)
{
    uint32_t count = (uint32_t)kvt_env_u64("NODES", 70);
    uint64_t seed = kvt_env_u64("SEED", 1);

    life(count, false, seed);
    sleepers(count, seed);
    partition(count, seed);
    returning(count, 1, seed);
    returning(count, count / 4, seed);
}

Test(membership, thousand_by_list, TAGS(slow))
{
    uint64_t seed = kvt_env_u64("SEED", 1);
    gossip_net net;

    gossip_net_init(&net, LARGE, false, seed);
    must_agree(&net, 0, seed, "join by the list");
    must_be_just(&net, seed, "join by the list");
    gossip_net_deinit(&net);
}

Test(membership, thousand_by_seed, TAGS(slow))
{
    life(LARGE, true, kvt_env_u64("SEED", 1));
}

Test(membership, sleepers)
{
    EACH_SEED(seed) {
        sleepers(5, seed);
        sleepers(64, seed);
    }
}

Test(membership, partition)
{
    EACH_SEED(seed) {
        partition(5, seed);
        partition(64, seed);
    }
}

Test(membership, returning)
{
    EACH_SEED(seed) {
        returning(3, 1, seed);
        returning(5, 1, seed);
        returning(5, 2, seed);
        returning(64, 1, seed);
        returning(64, 16, seed);
    }
}
