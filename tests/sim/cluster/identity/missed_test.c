/*
 * A member is cut off and then down, while a new machine gets its address and its place in the
 * ring. When it restarts at another address, it is the same node as before. Data that only its disk
 * had are present, and keys that the others have deleted in the meantime stay deleted
 * (decisions/missed.c).
 */
#define MACHINES 4

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "unit/api/machines.h"

#define KEYS 40u
#define AWAY 1u
#define HEIR 3u

static void open_at(unsigned machine, const char *address)
{
    static const char *const seeds[] = {"m0", "m2"};
    kv_options o = KV_OPTIONS_INIT;

    OK(kv_sim_move(sim, machine, address));
    o.listen = "anything";
    o.start = machine == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = seeds;
    o.seed_count = machine == 0 ? 0 : 2;
    OK(kv_sim_open(sim, machine, &o, &machines[machine]));
}

static void begin_three(void)
{
    sim = kvt_sim_new(5, MACHINES, 6);
    for (unsigned i = 0; i < HEIR; i++)
        open_at(i, NULL);
    kv_sim_run(sim, 10 * SECOND);
}

static size_t name(char key[16], char kind, unsigned i)
{
    return (size_t)snprintf(key, 16, "%c%u", kind, i);
}

static void put_all(unsigned machine, char kind, const kv_op *op)
{
    char key[16];

    for (unsigned i = 0; i < KEYS; i++) {
        size_t len = name(key, kind, i);

        OK(kv_put(machines[machine], key, len, key, len, op, NULL));
    }
}

static void delete_all(unsigned machine, char kind)
{
    char key[16];

    for (unsigned i = 0; i < KEYS; i++)
        OK(kv_delete(machines[machine], key, name(key, kind, i), NULL, NULL));
}

static unsigned count_of(unsigned machine, char kind)
{
    char key[16];
    unsigned count = 0;

    for (unsigned i = 0; i < KEYS; i++)
        count += kv_get(machines[machine], key, name(key, kind, i), NULL, NULL) == KV_OK;
    return count;
}

static uint64_t removed(void)
{
    uint64_t count = 0;

    for (unsigned i = 0; i < MACHINES; i++)
        if (machines[i])
            count += kvt_stats(machines[i]).tombstones_removed;
    return count;
}

static const kvi_ring *ring(void)
{
    return kvi_node_ring(machines[0]->store->node);
}

/* Writes keys of kind 'o' that only this machine receives. */
static void write_alone(unsigned machine)
{
    kv_op one = KV_OP_INIT;

    for (unsigned i = 0; i < HEIR; i++)
        if (i != machine)
            kvt_cut_link(sim, i, machine, true);
    kv_sim_run(sim, 20 * SECOND);
    one.w = 1;
    put_all(machine, 'o', &one);
    OK(kv_sim_crash(sim, machine, KV_SIM_PROCESS_END));
    machines[machine] = NULL;
    kv_sim_heal(sim);
}

Test(missed, member_replaced_while_offline_returns_its_data, .init = begin_three,
     .fini = end_cluster)
{
    uint64_t node = machines[AWAY]->store->node->cluster.self;

    put_all(0, 'd', NULL);
    put_all(0, 'k', NULL);
    kv_sim_run(sim, 5 * SECOND);
    write_alone(AWAY);
    open_at(HEIR, "m1");
    kv_sim_run(sim, 120 * SECOND);
    cr_assert(kvi_ring_is_missed(ring(), node), "nobody has taken its place");
    cr_assert_null(kvi_ring_target(ring()), "the plan waits for it");
    delete_all(0, 'd');
    kv_sim_run(sim, 1800 * SECOND);
    cr_assert_eq(removed(), 0, "deleted keys were forgotten that its disk still has");
    open_at(AWAY, "spare");
    kv_sim_run(sim, 120 * SECOND);
    cr_assert_eq(machines[AWAY]->store->node->cluster.self, node, "it is another node");
    cr_assert(kvi_ring_member_of(ring(), node) && !kvi_ring_is_missed(ring(), node));
    cr_assert_eq(kvi_ring_weighted(ring()), MACHINES);
    for (unsigned i = 0; i < MACHINES; i++) {
        cr_assert_eq(count_of(i, 'o'), KEYS, "machine %u reads %u keys that one disk had", i,
                     count_of(i, 'o'));
        cr_assert_eq(count_of(i, 'k'), KEYS);
        cr_assert_eq(count_of(i, 'd'), 0, "machine %u reads deleted keys", i);
    }
    kv_sim_run(sim, 1800 * SECOND);
    cr_assert_gt(removed(), 0, "deleted keys stay for ever");
}

/* By its old ring document, the node is a replica that has acknowledged every such put. */
Test(missed, a_replaced_member_reads_nothing_by_its_old_ring, .init = begin_three,
     .fini = end_cluster)
{
    kv_op op = KV_OP_INIT;
    char key[16];

    put_all(0, 'k', NULL);
    OK(kv_sim_crash(sim, AWAY, KV_SIM_PROCESS_END));
    open_at(HEIR, "m1");
    kv_sim_run(sim, 120 * SECOND);
    op.w = KV_ALL;
    put_all(0, 'n', &op);
    op.w = 0;
    op.r = 1;
    open_at(AWAY, "spare");
    for (unsigned i = 0; i < 10 * KEYS; i++) {
        OK(kv_get(machines[AWAY], key, name(key, 'n', i % KEYS), &op, NULL));
        kv_sim_run(sim, i * SECOND / 10000);
    }
}

/* The only replica of a strong key is on the disk of the machine that is away. */
Test(missed, a_strong_key_is_never_absent_while_its_only_replica_is_away, .init = begin_three,
     .fini = end_cluster)
{
    kv_policy policy = KV_POLICY_INIT;
    char key[16];
    kv *space;

    policy.mode = KV_STRONG;
    policy.n = 1;
    OK(kv_space(machines[0], "strong", &policy, &space));
    for (unsigned i = 0; i < KEYS; i++)
        OK(kv_put(space, key, name(key, 's', i), "v", 1, NULL, NULL));
    OK(kv_sim_crash(sim, AWAY, KV_SIM_PROCESS_END));
    machines[AWAY] = NULL;
    open_at(HEIR, "m1");
    kv_sim_run(sim, 120 * SECOND);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_neq(kv_get(space, key, name(key, 's', i), NULL, NULL), KV_ENOTFOUND, "%s", key);
    open_at(AWAY, "spare");
    kv_sim_run(sim, 120 * SECOND);
    for (unsigned i = 0; i < KEYS; i++)
        OK(kv_get(space, key, name(key, 's', i), NULL, NULL));
    OK(kv_close(space));
}
