/*
 * Most or all nodes of a cluster are restored from backups that lack the last changes of the ring.
 * The restored nodes change the ring in another way. Then the nodes and the client that know the
 * lost changes return. Each seed chooses the nodes and the changes.
 *
 * Each keyspace has a key whose value is the name of the keyspace. The nodes that return must
 * report the fork and keep their keyspaces, and are then stopped. In the end all other stores must
 * list the same keyspaces, none may have the value of another, and those from the backups and from
 * after the restore must have their own.
 */
#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/answers/behind.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/simulation.h"
#include "support/rng.h"

#define MACHINES 7
#include "unit/api/machines.h"

#define NEWCOMER 5u /* the machine of a node that joins later */
#define CLIENT   6u
#define NAMES    16u

typedef struct history {
    kvt_rng rng;
    unsigned long long seed;
    unsigned nodes, names;
    bool must_exist[NAMES];
    bool restored[NEWCOMER];
    uint64_t ids[NEWCOMER], lost_epoch;
} history;

static unsigned draw(history *h, unsigned below)
{
    return (unsigned)kvt_rng_below(&h->rng, below);
}

static void start(unsigned machine, uint32_t flags)
{
    const kvt_setup setup = {
        .nodes = CLIENT, .seeds = 3, .creator_asks = true, .options.flags = flags};

    OK(kvt_sim_open(sim, setup, machine, &machines[machine]));
}

static void stop(unsigned machine)
{
    if (machines[machine])
        OK(kv_close(machines[machine]));
    machines[machine] = NULL;
}

static kv *any_node(history *h)
{
    unsigned machine = draw(h, h->nodes);

    while (!machines[machine])
        machine = (machine + 1) % h->nodes;
    return machines[machine];
}

/* Creates a keyspace, and writes its name into it. Every running node is a replica. */
static void create_space(history *h, bool must_exist)
{
    const char name[2] = {(char)('a' + h->names), '\0'};
    kv_policy policy = KV_POLICY_INIT;
    kv *db = any_node(h), *space;

    policy.n = (uint8_t)h->nodes;
    cr_assert_eq(kv_space(db, name, &policy, &space), KV_OK, "seed %llu: %s", h->seed,
                 kv_error_detail());
    kv_sim_run(sim, SECOND);
    cr_assert_eq(kv_put(space, "name", 4, name, 1, NULL, NULL), KV_OK, "seed %llu: %s", h->seed,
                 kv_error_detail());
    OK(kv_close(space));
    h->must_exist[h->names++] = must_exist;
}

static void note_ids(history *h)
{
    kv_member members[MACHINES];
    size_t count = kvt_members(machines[0], members, MACHINES);

    for (size_t i = 0; i < count; i++)
        h->ids[members[i].address[1] - '0'] = members[i].node;
}

static void begin(history *h)
{
    sim = kvt_sim_new(h->seed, MACHINES, 7);
    h->nodes = draw(h, 3) == 0 ? 5 : 3;
    for (unsigned i = 0; i < h->nodes; i++)
        start(i, 0);
    kv_sim_run(sim, 6 * SECOND);
    put_edition(0, 1, 1);
    create_space(h, true);
    note_ids(h);
    start(CLIENT, 0);
    for (unsigned i = 0; i < h->nodes; i++)
        OK(kv_checkpoint(machines[i], "backup"));
}

/* Makes changes that the backups lack, and stops all stores. */
static void make_lost_changes(history *h)
{
    for (unsigned i = 1 + draw(h, 4); i > 0; i--)
        create_space(h, false);
    if (draw(h, 4) == 0)
        OK(kv_space_drop(any_node(h), "b"));
    kv_sim_run(sim, 3 * SECOND);
    h->lost_epoch = kvi_ring_epoch(kvi_node_ring(machines[0]->store->node));
    for (unsigned i = 0; i < MACHINES; i++)
        stop(i);
}

static void restore_most(history *h)
{
    unsigned first = draw(h, h->nodes), count = h->nodes - draw(h, h->nodes / 2 + 1);

    if (count == h->nodes && draw(h, 2) == 0)
        count--;
    for (unsigned i = 0; i < count; i++) {
        unsigned machine = (first + i) % h->nodes;

        h->restored[machine] = true;
        kvt_copy_dir(sim, machine, "backup", KVT_STORE_DIR);
        start(machine, KV_RESTORED);
    }
    kv_sim_run(sim, 8 * SECOND);
    if (draw(h, 3) > 0)
        return;
    for (unsigned i = 0; i < h->nodes; i++) { /* the flag is needed while members are away */
        stop(i);
        if (h->restored[i])
            start(i, count < h->nodes ? KV_RESTORED : 0);
    }
    kv_sim_run(sim, 8 * SECOND);
}

static void make_new_changes(history *h)
{
    unsigned other = draw(h, 4);

    if (other == 0) {
        start(NEWCOMER, 0);
        kv_sim_run(sim, 3 * SECOND);
    }
    for (unsigned i = 1 + draw(h, 3); i > 0; i--)
        create_space(h, true);
    for (unsigned i = 0; other == 1 && i < h->nodes; i++)
        if (!h->restored[i])
            cr_assert_eq(kv_ring_lose(any_node(h), h->ids[i], NULL), KV_OK, "seed %llu: %s",
                         h->seed, kv_error_detail());
    for (unsigned i = 0; i < h->nodes; i++) {
        if (h->restored[i])
            continue;
        start(i, 0);
        if (other == 1) { /* it obeys no notice of removal, also after a restart */
            kv_sim_run(sim, 5 * SECOND);
            stop(i);
            start(i, 0);
        }
    }
}

/* The client writes to the last lost keyspace as soon as it is open, by its stored document. */
static void reopen_client(const history *h)
{
    char name[2] = {'a', '\0'};
    kv *space;

    for (unsigned i = 0; i < h->names; i++)
        if (!h->must_exist[i] && (name[0] == 'a' || h->seed % 2 == 0))
            name[0] = (char)('a' + i);
    start(CLIENT, 0);
    if (kv_space(machines[CLIENT], name, NULL, &space))
        return;
    if (kv_put(space, "name", 4, name, 1, NULL, NULL) != KV_OK)
        kv_sim_run(sim, SECOND);
    OK(kv_close(space));
}

static void check_space(const history *h, unsigned machine, const char *name)
{
    kv_result r = KV_RESULT_INIT;
    kv *space;
    int err;

    OK(kv_space(machines[machine], name, NULL, &space));
    err = kv_get(space, "name", 4, NULL, &r);
    cr_assert_leq(r.count, 1, "seed %llu: wrong keyspace: %s at m%u has the value of another too",
                  h->seed, name, machine);
    cr_assert(err == KV_OK || (err == KV_ENOTFOUND && !h->must_exist[name[0] - 'a']),
              "seed %llu: cannot read %s at m%u: %s", h->seed, name, machine, kv_error_detail());
    for (size_t i = 0; !err && i < r.count; i++)
        cr_assert_eq(*(const char *)r.values[i].data, name[0],
                     "seed %llu: wrong keyspace: %s at m%u has the value of another", h->seed, name,
                     machine);
    kv_result_free(&r);
    OK(kv_close(space));
}

/* Checks the keyspaces that a store lists. Returns a bit for each. */
static unsigned check_store(const history *h, unsigned machine)
{
    kv_space_info spaces[NAMES];
    size_t count = NAMES;
    unsigned listed = 0;

    for (unsigned i = 0; i < NAMES; i++)
        spaces[i] = (kv_space_info)KV_SPACE_INFO_INIT;
    OK(kv_spaces(machines[machine], spaces, &count));
    for (size_t i = 0; i < count; i++) {
        if (spaces[i].name[0] == '\0')
            continue;
        listed |= 1u << (spaces[i].name[0] - 'a');
        check_space(h, machine, spaces[i].name);
    }
    for (unsigned i = 0; i < h->names; i++)
        cr_assert(!h->must_exist[i] || (listed >> i & 1),
                  "seed %llu: wrong keyspaces: m%u lacks %c", h->seed, machine, 'a' + i);
    return listed;
}

static void end_fork(const history *h)
{
    for (unsigned i = 0; i < h->nodes; i++) {
        kv_health health = KV_HEALTH_INIT;

        if (h->restored[i])
            continue;
        cr_assert_eq(kvi_ring_epoch(kvi_node_ring(machines[i]->store->node)), h->lost_epoch,
                     "seed %llu: m%u has followed a fork", h->seed, i);
        OK(kv_cluster_health(machines[i], NULL, &health, NULL, NULL));
        cr_assert(health.problems & KV_HEALTH_FORK, "seed %llu: %s", h->seed, health.why);
        stop(i);
    }
    /* The stopped members have never answered the restarted ones, and may keep hints for them. So
     * until then a restarted primary refuses a get whose other primaries are all stopped. */
    kv_sim_run(sim, KVI_BEHIND_NS);
}

static void run(uint64_t seed, bool with_client)
{
    history h = {.seed = seed};
    unsigned listed, first = 0;

    kvt_rng_init(&h.rng, seed);
    begin(&h);
    make_lost_changes(&h);
    restore_most(&h);
    make_new_changes(&h);
    if (with_client)
        reopen_client(&h);
    kv_sim_run(sim, 15 * SECOND);
    end_fork(&h);
    while (!machines[first])
        first++;
    listed = check_store(&h, first);
    for (unsigned i = first + 1; i < MACHINES; i++)
        cr_assert(!machines[i] || check_store(&h, i) == listed,
                  "seed %llu: wrong keyspaces: m%u lists others than m%u", h.seed, i, first);
    end_cluster();
}

static void run_seeds(uint64_t first, bool with_client)
{
    first = kvt_env_u64("SEED", first);
    for (uint64_t i = 0; i < kvt_env_u64("SEEDS", 12); i++)
        run(first + i, with_client);
}

Test(lost_history, nodes_return)
{
    run_seeds(1, false);
}

Test(lost_history, a_client_returns_too)
{
    run_seeds(101, true);
}

/* Restored nodes that know of no era give the id of a lost keyspace to the next one. */
Test(lost_history, a_running_client_refuses_an_id_that_is_used_again)
{
    history h = {.seed = 1};
    kv *lost;

    kvt_rng_init(&h.rng, h.seed);
    begin(&h);
    create_space(&h, false);
    OK(kv_space(machines[CLIENT], "b", NULL, &lost));
    for (unsigned i = 0; i < h.nodes; i++)
        stop(i);
    for (unsigned i = 0; i < h.nodes; i++) {
        kvt_copy_dir(sim, i, "backup", KVT_STORE_DIR);
        start(i, KV_RESTORED);
        machines[i]->store->node->watermarks.lineage.era = 0;
    }
    kv_sim_run(sim, 8 * SECOND);
    create_space(&h, true);
    kv_sim_run(sim, 3 * SECOND);
    cr_assert_eq(kv_put(lost, "name", 4, "b", 1, NULL, NULL), KV_ENOENT, "wrong keyspace");
    check_space(&h, 0, "c");
    OK(kv_close(lost));
    end_cluster();
}

/* Snapshots do not know that they are old, so they skip no ids. The client hears of that only
 * during its request. */
Test(lost_history, a_request_in_flight_reaches_no_other_keyspace)
{
    for (unsigned round = 0; round < 4; round++) {
        history h = {.seed = kvt_env_u64("SEED", 1) + round};
        kv_policy policy = KV_POLICY_INIT;
        kv *lost, *other;

        kvt_rng_init(&h.rng, h.seed);
        policy.mode = round % 2 ? KV_STRONG : KV_AP;
        begin(&h);
        for (unsigned i = 0; i < h.nodes; i++)
            kvt_copy_dir(sim, i, KVT_STORE_DIR, "files");
        OK(kv_space(machines[CLIENT], "b", &policy, &lost));
        OK(kv_put(lost, "name", 4, "b", 1, NULL, NULL));
        kv_sim_pause(sim, CLIENT, 1);
        for (unsigned i = 0; i < h.nodes; i++)
            stop(i);
        for (unsigned i = 0; i < h.nodes; i++) {
            kvt_copy_dir(sim, i, "files", KVT_STORE_DIR);
            start(i, 0);
        }
        kv_sim_run(sim, 8 * SECOND);
        OK(kv_space(machines[0], "c", &policy, &other));
        OK(kv_put(other, "name", 4, "c", 1, NULL, NULL));
        kv_sim_pause(sim, CLIENT, 0);
        cr_assert_neq(round / 2 ? kv_get(lost, "name", 4, NULL, NULL)
                                : kv_put(lost, "name", 4, "b", 1, NULL, NULL),
                      KV_OK, "seed %llu: wrong keyspace", h.seed);
        check_space(&h, 0, "c");
        OK(kv_close(lost));
        OK(kv_close(other));
        end_cluster();
    }
}
