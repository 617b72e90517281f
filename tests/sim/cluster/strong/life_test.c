/*
 * Strong keyspaces (KV_STRONG) over the life of a cluster: backups of one node or of all, and nodes
 * that continue from them.
 */
#define MACHINES 3

#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/register_clients.h"
#include "sim/scale.h"
#include "unit/api/machines.h"

#define KEYS 24u

/* The value that each key must have: the last one that was read or written; 0: not known. */
static unsigned known[KEYS];

static void begin_strong(void)
{
    memset(known, 0, sizeof known);
    machines_mode = KV_STRONG;
    begin_cluster();
}

#define LIFE_TEST(name) Test(strong_life, name, .init = begin_strong, .fini = end_cluster)

/* Cuts a machine off from the others. */
static void isolate(unsigned machine)
{
    kv_sim_heal(sim);
    isolate_machine(machine);
}

/* Reads a key, then replaces its value if nothing has come between. Returns true if the write has
 * succeeded. Fails if the value read is not the one that was known before. */
static bool replace(unsigned machine, unsigned i, unsigned next)
{
    kv_op op = KV_OP_INIT;
    kv_result r = KV_RESULT_INIT;
    char key[16];
    unsigned found;
    int err;

    (void)snprintf(key, sizeof key, "key%u", i);
    op.timeout_ms = 1000;
    err = kv_get(machines[machine], key, strlen(key), &op, &r);
    if (!err) {
        memcpy(&found, r.values->data, sizeof found);
        cr_assert(known[i] == 0 || found == known[i], "%s was %u, and is %u again", key, known[i],
                  found);
        known[i] = found;
        op.context = r.context;
        err = kv_put(machines[machine], key, strlen(key), &next, sizeof next, &op, &r);
    }
    kv_result_free(&r);
    cr_assert(err == KV_OK || err == KV_EUNAVAILABLE, "%s: %s", key, kv_error_detail());
    known[i] = err ? known[i] : next;
    return err == KV_OK;
}

/* Each pair of machines in turn is on its own. Before that all are connected for pause_ns. Returns
 * the number of writes that have succeeded. */
static unsigned replace_by_pairs(unsigned first, uint64_t pause_ns)
{
    unsigned done = 0;

    for (unsigned away = MACHINES; away-- > 0;) { /* first the one with the newest data */
        kv_sim_heal(sim);
        kv_sim_run(sim, pause_ns);
        isolate(away);
        for (unsigned i = 0; i < KEYS; i++)
            done += replace((away + 1) % MACHINES, i, first + away);
    }
    kv_sim_heal(sim);
    return done;
}

static void continue_from_backups(void)
{
    for (unsigned i = 0; i < MACHINES; i++) {
        close_machine(i);
        kvt_copy_dir(sim, i, "backup", KVT_STORE_DIR);
    }
    for (unsigned i = 0; i < MACHINES; i++)
        open_machine_as(i, KV_RESTORED);
}

/* The checkpoints are of different moments. So the replicas of a key have different versions, and
 * have forgotten promises for later ones. */
LIFE_TEST(a_cluster_restored_from_checkpoints_of_different_moments_has_one_value)
{
    unsigned edition = 1;

    for (unsigned i = 0; i < MACHINES; i++) {
        for (unsigned k = 0; k < 4; k++)
            put_edition(k % MACHINES, KEYS, edition++);
        OK(kv_checkpoint(machines[i], "backup"));
    }
    continue_from_backups();
    (void)replace_by_pairs(100, 0);
    kv_sim_run(sim, 60 * SECOND);
    cr_assert_eq(replace_by_pairs(200, 10 * SECOND), MACHINES * KEYS);
}

/* Returns the number of keys that an iterator finds; -1: it has failed. */
static int count_keys(unsigned machine)
{
    kv_iter *it;
    int count = 0, err;

    OK(kv_iter_open(machines[machine], NULL, &it));
    while ((err = kv_iter_next(it, NULL)) == KV_OK)
        count++;
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? count : -1;
}

/* Only one checkpoint has the keys. */
LIFE_TEST(an_iterator_in_a_restored_cluster_finds_all_keys_or_fails)
{
    cr_assert_eq(kv_get(machines[0], "none", 4, NULL, NULL), KV_ENOTFOUND); /* now it serves */
    for (unsigned i = 0; i < MACHINES; i++) {
        if (i == MACHINES - 1)
            put_edition(0, KEYS, 1);
        OK(kv_checkpoint(machines[i], "backup"));
    }
    continue_from_backups();
    isolate(MACHINES - 1);
    cr_assert_eq(count_keys(0), -1);
    kv_sim_heal(sim);
    kv_sim_run(sim, 30 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        cr_assert_eq(count_keys(i), KEYS);
}

/* The node has forgotten writes that only one other replica has, which is then cut off. */
LIFE_TEST(a_node_that_continues_from_its_backup_has_no_vote_at_first)
{
    put_edition(0, KEYS, 1);
    kv_sim_run(sim, 10 * SECOND);
    OK(kv_checkpoint(machines[1], "backup"));
    isolate(0);
    put_edition(1, KEYS, 2);
    for (unsigned i = 0; i < KEYS; i++)
        known[i] = 2;
    close_machine(1);
    kvt_copy_dir(sim, 1, "backup", KVT_STORE_DIR);
    open_machine_as(1, KV_RESTORED);
    isolate(2);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_not(replace(i % 2, i, 3), "key%u", i);
    OK(kv_sim_crash(sim, 1, KV_SIM_POWER_LOSS));
    open_machine(1);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_not(replace(i % 2, i, 3), "key%u", i);
    kv_sim_heal(sim);
    kv_sim_run(sim, 60 * SECOND);
    cr_assert_eq(replace_by_pairs(100, 10 * SECOND), MACHINES * KEYS);
}

/* Its last session had no time to compare anything, and this one has no network. */
Test(strong_life, the_only_node_continues_from_its_backup_at_once)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_options of_node = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    OK(kv_sim_new(&o, &sim));
    policy.mode = KV_STRONG;
    policy.n = 1;
    of_node.policy = &policy;
    of_node.start = KV_CREATE;
    of_node.listen = "anything";
    OK(kv_sim_open(sim, 0, &of_node, &machines[0]));
    put_edition(0, KEYS, 1);
    close_machine(0);
    of_node.flags = KV_RESTORED;
    OK(kv_sim_open(sim, 0, &of_node, &machines[0]));
    close_machine(0);
    of_node = (kv_options)KV_OPTIONS_INIT;
    OK(kv_sim_open(sim, 0, &of_node, &machines[0]));
    kv_sim_run(sim, SECOND);
    cr_assert_eq(count_keys(0), KEYS);
    end_cluster();
}

/* The same without KV_RESTORED. The node must not answer from what it has. */
LIFE_TEST(an_old_image_of_a_node_shows_no_old_value)
{
    close_machine(1);
    open_machine(1);
    kv_sim_run(sim, 10 * SECOND);
    put_edition(0, KEYS, 1);
    kv_sim_run(sim, 10 * SECOND);
    close_machine(1);
    kvt_copy_dir(sim, 1, KVT_STORE_DIR, "image");
    open_machine(1);
    kv_sim_run(sim, 70 * SECOND); /* sessions that start within a minute cannot be told apart */
    isolate(0);
    put_edition(1, KEYS, 2);
    for (unsigned i = 0; i < KEYS; i++)
        known[i] = 2;
    close_machine(1);
    kvt_copy_dir(sim, 1, "image", KVT_STORE_DIR);
    open_machine(1);
    isolate(2);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_not(replace(i % 2, i, 3), "key%u", i);
    kv_sim_heal(sim);
    kv_sim_run(sim, 20 * SECOND);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(replace(0, i, 4), "key%u", i);
}

/* The replicas of some keys differ when a third one is cut off. No answer has to wait until that
 * one is considered dead. */
LIFE_TEST(replica_that_has_just_failed_blocks_no_request)
{
    uint64_t began;

    put_edition(0, KEYS, 1);
    kv_sim_run(sim, 10 * SECOND);
    isolate(2);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(replace(i % 2, i, 2));
    isolate(1);
    began = kv_sim_now(sim);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert(replace(2, i, 3), "key%u", i);
    cr_assert_lt(kv_sim_now(sim) - began, KEYS * SECOND / 2);
}

/* The last writer of a key proposes the next version without asking first. */
LIFE_TEST(an_uncertain_write_counts_the_replicas_that_have_it)
{
    kv_op op = KV_OP_INIT;
    kv_result r = KV_RESULT_INIT;

    put_edition(0, 1, 1);
    isolate(0);
    op.timeout_ms = 1000;
    FAILS(kv_put(machines[0], "key0", 4, "other", 5, &op, &r), KV_EUNCERTAIN, "proposed");
    cr_assert(r.acks == 1 && r.primaries == 1 && r.durability == KV_DISK);
    kv_result_free(&r);
}

/* --- clients while nodes are replaced by their backups ---------------------------------------- */

#define MS (SECOND / 1000)

typedef struct run {
    kvt_rng rng;
    kvt_register_clients clients;
    bool imaged[MACHINES];
} run;

static unsigned draw(run *r, unsigned n)
{
    return (unsigned)kvt_rng_below(&r->rng, n);
}

static void crash(run *r, unsigned machine)
{
    if (machines[machine])
        OK(kv_sim_crash(sim, machine, draw(r, 2) ? KV_SIM_POWER_LOSS : KV_SIM_PROCESS_END));
    machines[machine] = NULL;
}

static void restart_all(void)
{
    kv_sim_heal(sim);
    for (unsigned i = 0; i < MACHINES; i++)
        if (!machines[i])
            open_machine(i);
}

static void ask_for(run *r, unsigned rounds)
{
    for (unsigned i = 0; i < rounds; i++) {
        kvt_register_clients_ask(&r->clients, machines);
        kv_sim_run(sim, (1 + draw(r, 60)) * MS);
    }
}

/* Puts back an image of a machine's disk, once all nodes have compared their data. */
static void restore_one(run *r)
{
    unsigned machine = draw(r, MACHINES);

    restart_all();
    kv_sim_run(sim, 30 * SECOND);
    if (!r->imaged[machine])
        return;
    ask_for(r, 10);
    crash(r, machine);
    kvt_copy_dir(sim, machine, "image", KVT_STORE_DIR);
    open_machine_as(machine, KV_RESTORED);
}

static void disturb(run *r)
{
    unsigned a = draw(r, MACHINES);

    switch (draw(r, 8)) {
    case 0:
        isolate(a);
        break;
    case 1:
        kv_sim_cut(sim, a, draw(r, MACHINES), 1);
        break;
    case 2:
        crash(r, a);
        break;
    case 3:
        if (machines[a])
            kvt_copy_dir(sim, a, KVT_STORE_DIR, "image");
        r->imaged[a] = r->imaged[a] || machines[a];
        break;
    case 4:
        restore_one(r);
        break;
    default:
        restart_all();
        break;
    }
}

static void run_seed(uint64_t seed)
{
    run r = {.imaged = {false}};
    const char *wrong;

    begin_strong();
    kvt_rng_init(&r.rng, seed);
    kvt_register_clients_init(&r.clients, seed, MACHINES);
    for (unsigned i = 0; i < 60; i++) {
        ask_for(&r, 5);
        disturb(&r);
    }
    restart_all();
    kv_sim_run(sim, 30 * SECOND);
    cr_assert(!kvt_register_clients_busy(&r.clients));
    wrong = kvt_register_clients_check(&r.clients);
    cr_assert_null(wrong, "SEED=%llu SEEDS=1: %s", (unsigned long long)seed, wrong);
    cr_assert_gt(r.clients.answered, 300);
    end_cluster();
    kvt_register_clients_deinit(&r.clients);
}

Test(strong_life, every_history_is_linearizable)
{
    uint64_t first = kvt_env_u64("SEED", 1), count = kvt_seeds(10, 10);

    for (uint64_t seed = first; seed < first + KVT_SCALED(count) + 1; seed++)
        run_seed(seed);
}
