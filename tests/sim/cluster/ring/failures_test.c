/*
 * Plans and voters respect failures. A seed chooses the nodes, their zones, a plan, and the nodes
 * that fail before or during that plan.
 *
 * 1. No plan moves a replica from a running member to a lost one.
 * 2. After the loss of a majority, the survivors serve every key that one of them had.
 * 3. No swap of one voter for another member would spread the voters more evenly over the zones.
 * 4. A new document has no voter that is down while a running member has no vote.
 */
#define MACHINES 10

#include "api/store.h"
#include "cluster/node/node.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "unit/api/machines.h"

#define KEYS 100u

#define REQUIRE(holds) \
    cr_assert(holds, "SEED=%llu: %s (%s)", (unsigned long long)seed, #holds, kv_error_detail())

static uint64_t seed, ids[MACHINES];
static kvt_rng rng;
static unsigned node_count, zone_count, zones[MACHINES];
static unsigned holders[KEYS]; /* a bit for each primary before the plan */

static unsigned draw(unsigned n)
{
    return (unsigned)kvt_rng_below(&rng, n);
}

static const kvi_ring *ring(void)
{
    return kvi_node_ring(machines[0]->store->node);
}

static void start(unsigned i, uint32_t flags)
{
    machines_zone = (const char *[]){"a", "b", "c"}[zones[i]];
    open_machine_as(i, flags);
    ids[i] = kvi_node_id(machines[i]->store->node);
}

static void add_node(void)
{
    zones[node_count] = draw(zone_count);
    start(node_count++, 0);
}

static unsigned primaries_of(unsigned key)
{
    unsigned n = kvi_ring_space_of(ring(), KVI_RING_SPACE_DEFAULT)->policy.n, found = 0;
    char text[16];
    kvi_slice name = {text, (size_t)snprintf(text, sizeof text, "key%u", key)};
    uint32_t partition = kvi_ring_partition(ring(), kvi_ring_token(ring(), name));

    for (unsigned i = 0; i < node_count; i++)
        found |= (unsigned)kvi_ring_is_primary(ring(), partition, n, ids[i]) << i;
    return found;
}

static void for_each_seed(unsigned nodes_min, unsigned nodes_max, void (*run)(void))
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (seed = first; seed < first + kvt_seeds(20, 12); seed++) {
        kvt_rng_init(&rng, seed);
        machines_mode = draw(2) ? KV_STRONG : KV_AP;
        machines_n = (uint8_t)(1 + draw(3));
        zone_count = 1 + draw(3);
        node_count = 0;
        sim = kvt_sim_new(seed, MACHINES, 8);
        for (unsigned left = nodes_min + draw(nodes_max - nodes_min + 1); left > 0; left--) {
            add_node();
            kv_sim_run(sim, SECOND);
        }
        put_edition(0, KEYS, 1);
        kv_sim_run(sim, 5 * SECOND);
        for (unsigned key = 0; key < KEYS; key++)
            holders[key] = primaries_of(key);
        run();
        end_cluster();
    }
}

/* --- plans ------------------------------------------------------------------------------------ */

/** Begins a join or another plan, and returns when the first node has it. */
static int begin_plan(void)
{
    const kv_policy policy = {
        .size = sizeof policy, .mode = machines_mode, .n = (uint8_t)(machines_n % 3 + 1)};
    const kv_ring_change changes[] = {
        {.size = sizeof *changes, .what = KV_RING_REMOVE, .node = ids[1]},
        {.size = sizeof *changes, .what = KV_RING_WEIGHT, .node = ids[0], .weight = 0},
        {.size = sizeof *changes, .what = KV_RING_ZONE, .node = ids[1], .zone = "d"},
        {.size = sizeof *changes, .what = KV_RING_POLICY, .space = "", .policy = &policy}};
    unsigned kind = draw(7);
    kv_plan plan = {.size = sizeof plan, .changes = &changes[kind % 4], .change_count = 1};
    int err;

    if (kind < 4) {
        err = kv_ring_plan(machines[0], &plan, NULL);
        return err ? err : kv_ring_commit(machines[0], &plan, NULL);
    }
    for (unsigned left = 1 + draw(2); left > 0; left--)
        add_node();
    for (unsigned steps = 0; !kvi_ring_target(ring()); steps++) {
        REQUIRE(steps < 100000);
        kv_sim_run(sim, SECOND / 10000);
    }
    return KV_OK;
}

static void settle(void)
{
    kv_sim_run(sim, 60 * SECOND);
    REQUIRE(!kvi_ring_target(ring()) && !kvi_ring_has_waiting(ring()));
}

static void lose_one(void)
{
    unsigned lost = 2 + draw(node_count - 2);
    bool during = draw(2);

    if (during)
        REQUIRE(begin_plan() == KV_OK);
    close_machine(lost);
    kv_sim_run(sim, 15 * SECOND);
    REQUIRE(kv_ring_lose(machines[0], ids[lost], NULL) == KV_OK);
    if (!during)
        REQUIRE(begin_plan() == KV_OK || strstr(kv_error_detail(), "is lost: remove or replace"));
    settle();
    if (kvi_ring_space_of(ring(), KVI_RING_SPACE_DEFAULT)->policy.n > machines_n)
        return; /* the plan has only added replicas */
    for (unsigned key = 0; key < KEYS; key++)
        REQUIRE(!(primaries_of(key) & ~holders[key] & 1u << lost));
}

Test(ring_failures, no_plan_gives_keys_to_a_lost_member)
{
    for_each_seed(4, 6, lose_one);
}

/** Stops all nodes but the first, and sometimes one more that has the same document. */
static void stop_majority(void)
{
    unsigned other = 1 + draw(node_count - 1);
    const kvi_ring *its = kvi_node_ring(machines[other]->store->node);
    uint32_t voters;

    (void)kvi_ring_voters(ring(), &voters);
    for (unsigned i = 1; i < node_count; i++)
        if (i != other || !its || !kvi_ring_member_of(ring(), ids[i]) ||
            (voters < 5 && kvi_ring_is_voter(ring(), ids[i])))
            close_machine(i);
}

static void lose_majority(void)
{
    unsigned survivors = 0, kept = 0;
    bool turns = draw(2);

    REQUIRE(begin_plan() == KV_OK);
    while (turns && kvi_ring_target(ring()) && !kvi_ring_is_turned(ring()))
        kv_sim_run(sim, SECOND / 10000);
    stop_majority();
    kv_sim_run(sim, 30 * SECOND);
    for (unsigned at = 0; at < node_count; at++)
        for (unsigned i = 0; machines[at] && i < node_count; i++)
            if (!machines[i] && kvi_ring_member_of(ring(), ids[i]))
                REQUIRE(kv_ring_lose(machines[at], ids[i], NULL) == KV_EUNAVAILABLE);
    for (unsigned i = 0; i < node_count; i++) {
        if (!machines[i])
            continue;
        survivors |= 1u << i;
        close_machine(i);
        start(i, KV_RESTORED);
    }
    settle();
    for (unsigned key = 0; key < KEYS; key++) {
        REQUIRE(!(primaries_of(key) & ~survivors));
        kept += (holders[key] & survivors) != 0;
    }
    REQUIRE(count_edition(0, KEYS, 1) >= kept);
}

Test(ring_failures, survivors_of_a_plan_serve_their_keys)
{
    for_each_seed(4, 6, lose_majority);
}

/* --- voters ----------------------------------------------------------------------------------- */

static void judge_voters(void)
{
    unsigned in_zone[3] = {0};

    for (unsigned i = 0; i < node_count; i++)
        in_zone[zones[i]] += kvi_ring_is_voter(ring(), ids[i]);
    for (unsigned spare = 0; spare < node_count; spare++)
        for (unsigned i = 0; machines[spare] && i < node_count; i++)
            if (kvi_ring_is_voter(ring(), ids[i]) && !kvi_ring_is_voter(ring(), ids[spare]))
                REQUIRE(machines[i] && in_zone[zones[i]] <= in_zone[zones[spare]] + 1);
}

static void stop_and_return(void)
{
    unsigned down = 1 + draw(node_count - 1);
    uint64_t epoch;
    kv *space;

    judge_voters();
    close_machine(down);
    kv_sim_run(sim, 30 * SECOND);
    REQUIRE(kv_space(machines[0], "new", NULL, &space) == KV_OK);
    OK(kv_close(space));
    judge_voters();
    for (unsigned i = 0; seed % 2 && i < node_count; i++) { /* as in an upgrade */
        if (i == down)
            continue;
        close_machine(i);
        start(i, 0);
    }
    start(down, 0);
    settle();
    judge_voters();
    epoch = kvi_ring_epoch(ring());
    settle();
    REQUIRE(kvi_ring_epoch(ring()) == epoch);
}

Test(ring_failures, voters_run_and_are_spread_over_the_zones)
{
    for_each_seed(4, MACHINES, stop_and_return);
}
