/*
 * The figures of kv_ring_redundancy(), against the keys that are really lost.
 *
 * Each keyspace has one key in every partition, so the figures must be exact. A seed chooses the
 * number of nodes, their zones and weights, the disks that are lost, and the plan that follows.
 */
#define MACHINES 6

#include "api/store.h"
#include "cluster/node/node.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "unit/api/machines.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define BITS       7u
#define PARTITIONS (1u << BITS)
#define SPACES     4u /* the default one, and those with 1, 2 and 3 replicas */

#define SAME(a, b) \
    cr_assert_eq(a, b, "seed %" PRIu64 ": " #a " is %u, not %u", seed, (unsigned)(a), (unsigned)(b))

static const char *const NAMES[SPACES] = {"", "single", "double", "strong"};

static uint64_t seed, ids[MACHINES];
static kvt_rng rng;
static unsigned node_count;
static uint32_t keys[PARTITIONS];
static kv_ring_change changes[MACHINES];
static size_t change_count;

typedef struct figures {
    kv_redundancy of[SPACES + 1];
} figures;

static figures preview(size_t with_changes)
{
    figures f;
    size_t count = SPACES + 1;

    for (size_t i = 0; i < count; i++)
        f.of[i] = (kv_redundancy)KV_REDUNDANCY_INIT;
    OK(kv_ring_redundancy(machines[0], changes, with_changes, NULL, f.of, &count));
    for (unsigned s = 0; s < SPACES; s++)
        cr_assert_str_eq(f.of[s].name, NAMES[s]);
    return f;
}

static kv_ring_change *add_change(uint8_t what, unsigned machine)
{
    changes[change_count] =
        (kv_ring_change){.size = sizeof *changes, .what = what, .node = ids[machine]};
    return &changes[change_count++];
}

static void settle(void)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    for (unsigned i = 0; i < 60 && status.stage != KV_RING_SETTLED; i++) {
        kv_sim_run(sim, 5 * SECOND);
        OK(kv_ring_progress(machines[0], NULL, &status));
    }
    SAME(status.stage, KV_RING_SETTLED);
}

/** Begins a plan with the changes. Returns their preview. */
static figures commit(void)
{
    kv_plan plan = {.size = sizeof plan, .changes = changes, .change_count = change_count};
    figures f = preview(change_count);

    OK(kv_ring_plan(machines[0], &plan, NULL));
    OK(kv_ring_commit(machines[0], &plan, NULL));
    change_count = 0;
    return f;
}

static figures carry_out(void)
{
    figures f = commit();

    settle();
    return f;
}

static kv *open_space(const char *name, unsigned n)
{
    const kv_policy policy = {
        .size = sizeof policy, .n = (uint8_t)n, .mode = n == 3 ? KV_STRONG : KV_AP};
    kv *space;

    OK(kv_space(machines[0], name, &policy, &space));
    return space;
}

static void put_keys(void)
{
    const kvi_ring *ring = kvi_node_ring(machines[0]->store->node);

    for (uint32_t key = 0; key < 40 * PARTITIONS; key++)
        keys[kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(&key, sizeof key)))] = key;
    for (unsigned s = 1; s < SPACES; s++) {
        kv *space = open_space(NAMES[s], s);

        for (unsigned p = 0; p < PARTITIONS; p++)
            OK(kv_put(space, &keys[p], sizeof *keys, "v", 1, NULL, NULL));
        OK(kv_close(space));
    }
    kv_sim_run(sim, 30 * SECOND);
}

static void begin(void)
{
    kvt_rng_init(&rng, seed);
    node_count = 3 + (unsigned)kvt_rng_below(&rng, MACHINES - 2);
    change_count = 0;
    sim = kvt_sim_new(seed, MACHINES, BITS);
    for (unsigned i = 0; i < node_count; i++) {
        open_machine(i);
        ids[i] = kvi_node_id(machines[i]->store->node);
    }
    kv_sim_run(sim, 10 * SECOND);
    put_keys();
}

/** Compares the figures with the copies that the running nodes have of each key. */
static void judge(const figures *f)
{
    const kv_op op = {.size = sizeof op, .flags = KV_PRIMARIES_ONLY};

    for (unsigned s = 1; s < SPACES; s++) {
        kv *space = open_space(NAMES[s], s);
        unsigned fewest = s, gone = 0;

        for (unsigned p = 0; p < PARTITIONS; p++) {
            kv_replica replicas[] = {KV_REPLICA_INIT, KV_REPLICA_INIT, KV_REPLICA_INIT};
            size_t count = s;
            unsigned copies = 0;

            OK(kv_explain(space, &keys[p], sizeof *keys, &op, replicas, &count));
            for (size_t i = 0; i < count; i++)
                copies += replicas[i].answer == KV_OK && replicas[i].values > 0;
            gone += copies == 0;
            fewest = copies < fewest ? copies : fewest;
        }
        SAME(f->of[s].partitions, PARTITIONS);
        SAME(f->of[s].partitions_lost, gone);
        SAME(f->of[s].replicas, fewest);
        OK(kv_close(space));
    }
}

static void reopen(unsigned count, uint32_t flags)
{
    for (unsigned i = 0; i < count; i++)
        OK(kv_close(machines[i]));
    for (unsigned i = 0; i < count; i++)
        open_machine_as(i, flags);
    settle();
}

/** Loses the disks of all nodes from `left` on. Returns the preview of declaring them lost. */
static figures wipe(unsigned left)
{
    figures f;

    for (unsigned i = left; i < node_count; i++) {
        if (machines[i])
            OK(kv_close(machines[i]));
        machines[i] = NULL;
        OK(kv_sim_wipe(sim, i));
        add_change(KV_RING_LOSE, i);
    }
    kv_sim_run(sim, 30 * SECOND);
    f = preview(change_count);
    change_count = 0;
    return f;
}

/** Like wipe(), for a loss whose declaration costs no further key. */
static figures lose_disks(unsigned left)
{
    figures f = wipe(left), silent = preview(0);

    judge(&f);
    for (unsigned s = 0; s < SPACES; s++) {
        SAME(silent.of[s].partitions_silent, f.of[s].partitions_lost);
        SAME(silent.of[s].replicas_running, f.of[s].replicas);
        SAME(silent.of[s].partitions_lost + silent.of[s].last_loss_partitions, 0);
    }
    return f;
}

/** Returns false if there is no majority, so that the remaining nodes have gone on alone. */
static bool declare_lost(unsigned left)
{
    if (kv_ring_lose(machines[0], ids[left], NULL) == KV_EUNAVAILABLE) {
        for (unsigned at = 0; at < left; at++)
            for (unsigned i = left; i < node_count; i++)
                SAME(kv_ring_lose(machines[at], ids[i], NULL), KV_EUNAVAILABLE);
        reopen(left, KV_RESTORED);
        return false;
    }
    for (unsigned i = left + 1; i < node_count; i++)
        OK(kv_ring_lose(machines[0], ids[i], NULL));
    settle();
    return true;
}

/** Checks that the loss outlasts its members and a restart, but is not one of a later keyspace. */
static void judge_memory(const figures *loss, unsigned left)
{
    figures f;

    reopen(left, 0);
    OK(kv_close(open_space("later", 1)));
    f = preview(0);
    for (unsigned s = 0; s < SPACES; s++) {
        SAME(f.of[s].last_loss_partitions, loss->of[s].partitions_lost);
        SAME(f.of[s].last_loss_ms != 0, loss->of[s].partitions_lost != 0);
    }
    SAME(f.of[SPACES].n, 1);
    SAME(f.of[SPACES].last_loss_partitions, 0);
}

static void run_seed(void)
{
    unsigned left = 1 + (unsigned)kvt_rng_below(&rng, node_count - 1);
    figures f, loss;

    add_change(KV_RING_WEIGHT, 1)->weight = (uint16_t)(30 + kvt_rng_below(&rng, 200));
    for (unsigned i = 1; i < node_count; i++)
        if (kvt_rng_below(&rng, 3) == 0)
            add_change(KV_RING_ZONE, i)->zone = "east";
    f = carry_out();
    judge(&f);
    kv_sim_run(sim, 120 * SECOND); /* the old owners delete their copies */
    loss = lose_disks(left);
    if (declare_lost(left)) {
        for (unsigned i = left; i < node_count; i++)
            add_change(KV_RING_REMOVE, i);
        if (left > 1 && kvt_rng_below(&rng, 2))
            add_change(KV_RING_WEIGHT, 1);
        f = carry_out();
        judge(&f);
    }
    judge_memory(&loss, left);
}

Test(redundancy, previews_count_the_keys_that_are_really_lost)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (seed = first; seed < first + kvt_seeds(30, 8); seed++) {
        begin();
        run_seed();
        end_cluster();
    }
}

Test(redundancy, plan_that_gives_keys_to_a_lost_member_is_refused, .init = begin,
     .fini = end_cluster)
{
    kv_plan plan = {.size = sizeof plan, .changes = changes, .change_count = 1};
    figures loss = lose_disks(node_count - 1), f;

    cr_assert(declare_lost(node_count - 1));
    add_change(KV_RING_REMOVE, 1);
    FAILS(kv_ring_plan(machines[0], &plan, NULL), KV_EINVAL, "which is lost");
    FAILS(kv_leave(machines[1], NULL), KV_EINVAL, "which is lost");
    add_change(KV_RING_REMOVE, node_count - 1);
    f = carry_out();
    judge(&f);
    SAME(f.of[1].partitions_lost, loss.of[1].partitions_lost);
}

Test(redundancy, a_loss_stays_with_its_keyspace_when_n_changes, .init = begin, .fini = end_cluster)
{
    const kv_policy one = {.size = sizeof one, .n = 1}, two = {.size = sizeof two, .n = 2};
    figures f;

    (void)lose_disks(node_count - 1);
    cr_assert(declare_lost(node_count - 1));
    add_change(KV_RING_REMOVE, node_count - 1);
    (void)carry_out();
    changes[change_count++] = (kv_ring_change){
        .size = sizeof *changes, .what = KV_RING_POLICY, .space = NAMES[2], .policy = &one};
    f = carry_out();
    cr_assert(f.of[2].n == 1 && f.of[2].replicas == 1 && f.of[3].replicas > 1);
    changes[0].space = NAMES[1];
    changes[change_count++].policy = &two;
    (void)carry_out();
    f = preview(0);
    cr_assert(f.of[2].n == 1 && f.of[2].last_loss_ms == 0 && f.of[1].last_loss_ms != 0);
}

#define MANY 140u /* keyspaces, so that some have the same kvi_wire_loss_bit() */

static unsigned first_n_of(unsigned i)
{
    return i % 3 == 0 ? 1 : 2;
}

/** Checks that of the keyspaces with a number as their name, those that had one replica have lost
 *  keys, and no others. */
static void judge_many(void)
{
    static kv_redundancy all[SPACES + MANY];
    size_t count = SPACES + MANY;

    for (size_t i = 0; i < count; i++)
        all[i] = (kv_redundancy)KV_REDUNDANCY_INIT;
    OK(kv_ring_redundancy(machines[0], NULL, 0, NULL, all, &count));
    cr_assert_gt(count, MANY);
    for (size_t i = SPACES; i < count; i++)
        cr_assert_eq(all[i].last_loss_ms != 0, first_n_of((unsigned)atoi(all[i].name)) == 1,
                     "the last loss of keyspace %s is wrong", all[i].name);
}

Test(redundancy, a_loss_stays_with_its_keyspace_among_many, .init = begin, .fini = end_cluster)
{
    const kv_policy ttl = {.size = sizeof ttl, .ttl_ms = 1000};
    char names[MANY][8];

    for (unsigned i = 0; i < MANY; i++) {
        (void)snprintf(names[i], sizeof names[i], "%u", i);
        OK(kv_close(open_space(names[i], first_n_of(i))));
    }
    (void)wipe(node_count - 1);
    cr_assert(declare_lost(node_count - 1));
    add_change(KV_RING_REMOVE, node_count - 1);
    (void)carry_out();
    for (unsigned i = 0; i < MANY; i += 17) {
        changes[change_count++] = (kv_ring_change){
            .size = sizeof *changes, .what = KV_RING_POLICY, .space = names[i], .policy = &ttl};
        (void)carry_out();
    }
    judge_many();
    OK(kv_space_drop(machines[0], names[1]));
    reopen(node_count - 1, 0);
    judge_many();
}

/** Begins a plan that gives partitions to the last node: its join, or the removal of another. */
static void begin_plan(bool joins)
{
    size_t count;

    if (joins) {
        open_machine(node_count);
        ids[node_count] = kvi_node_id(machines[node_count]->store->node);
        node_count++;
    } else {
        add_change(KV_RING_REMOVE, 1);
        (void)commit();
    }
    while (!kvi_ring_target(kvi_node_ring(machines[0]->store->node)))
        kv_sim_run(sim, SECOND / 1000);
    OK(kv_close(machines[node_count - 1]));
    machines[node_count - 1] = NULL;
    if (!joins)
        SAME(kv_ring_redundancy(machines[0], changes, 1, NULL, NULL, &count), KV_EBUSY);
}

static bool is_only_voter(unsigned machine)
{
    uint32_t count;
    const uint64_t *voters = kvi_ring_voters(kvi_node_ring(machines[0]->store->node), &count);

    return count == 1 && voters[0] == ids[machine];
}

/* Without a majority the plan goes on, and also removes the lost member. */
Test(redundancy, loss_of_a_new_owner_costs_only_the_keys_that_it_had)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (seed = first; seed < first + kvt_seeds(12, 4); seed++) {
        figures loss, after;
        bool has_majority;

        begin();
        begin_plan(seed % 2 && node_count < MACHINES);
        has_majority = !is_only_voter(node_count - 1);
        loss = has_majority ? lose_disks(node_count - 1) : wipe(node_count - 1);
        SAME(declare_lost(node_count - 1), has_majority);
        judge(&loss);
        after = preview(0);
        if (has_majority)
            judge(&after);
        else
            SAME(after.of[1].partitions_lost, 0); /* each partition has a running owner again */
        judge_memory(&loss, node_count - 1);
        end_cluster();
    }
}

Test(redundancy, wrong_arguments_are_refused, .init = begin, .fini = end_cluster)
{
    kv_plan plan = {.size = sizeof plan, .changes = add_change(KV_RING_LOSE, 1), .change_count = 1};
    kv *db = machines[0];
    size_t count = 1;

    SAME(kv_ring_plan(db, &plan, NULL), KV_EINVAL);
    SAME(kv_ring_redundancy(db, NULL, 1, NULL, NULL, &count), KV_EINVAL);
    SAME(kv_ring_redundancy(db, changes, KV_RING_CHANGES_MAX + 1, NULL, NULL, &count), KV_EINVAL);
    SAME(kv_ring_redundancy(db, NULL, 0, NULL, NULL, NULL), KV_EINVAL);
    SAME(kv_ring_redundancy(db, NULL, 0, NULL, &(kv_redundancy){0}, &count), KV_EINVAL);
    changes->node = 1;
    SAME(kv_ring_redundancy(db, changes, 1, NULL, NULL, &count), KV_ENOENT);
    OK(kv_ring_redundancy(db, NULL, 0, NULL, NULL, &count));
    SAME(count, SPACES);
}
