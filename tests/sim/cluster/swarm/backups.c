/*
 * Nodes that forget, in the swarm; see the header.
 */
#include "sim/cluster/swarm/backups.h"

#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/swarm/keys.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define BACKUP_DIR "backup"
#define TURN_NS    (100 * SWARM_MS)
#define SPREAD_NS  (3 * SWARM_S) /* until all nodes have heard from each other, and stored that */

static swarm_cluster *cluster_of(const swarm_backups *b)
{
    return b->clients->cluster;
}

static const kvi_node *node_of(const swarm_backups *b, unsigned machine)
{
    const kv *db = cluster_of(b)->machines[machine].db;

    return db ? db->store->node : NULL;
}

static unsigned other_than(swarm_backups *b, unsigned machine)
{
    unsigned count = cluster_of(b)->plan->machines;

    return (machine + 1 + (unsigned)kvt_rng_below(&b->rng, count - 1)) % count;
}

static void isolate(swarm_backups *b, unsigned machine)
{
    swarm_cluster *c = cluster_of(b);

    for (unsigned i = 0; i < c->plan->machines; i++) {
        kv_sim_cut(c->sim, machine, i, i != machine);
        kv_sim_cut(c->sim, i, machine, i != machine);
    }
}

/* Lets the clients of both keyspaces work, without faults. */
static void traffic(swarm_backups *b, uint64_t ns)
{
    swarm_cluster *c = cluster_of(b);
    uint64_t end = kv_sim_now(c->sim) + ns;

    while (kv_sim_now(c->sim) < end) {
        kv *spaces[SWARM_MACHINES_MAX];

        swarm_cluster_open_strong(c);
        for (unsigned i = 0; i < c->plan->machines; i++)
            spaces[i] = c->machines[i].strong;
        if (swarm_chance(&b->rng, 30))
            kvt_register_clients_ask(b->registers, spaces);
        swarm_policies_step(b->policies);
        swarm_clients_step(b->clients);
        kv_sim_run(c->sim, 1 + kvt_rng_below(&b->rng, 2 * TURN_NS));
    }
}

/* --- backups ---------------------------------------------------------------------------------- */

static void take_backup(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    unsigned machine = (unsigned)kvt_rng_below(&b->rng, c->plan->machines);
    bool synced_only = c->plan->durability == KV_DISK && swarm_chance(&b->rng, 50);
    int err;

    if (c->machines[machine].dead)
        return;
    kvi_sim_fs_free(b->image);
    b->image = NULL;
    b->machine = machine;
    b->node = c->machines[machine].node;
    c->judged[SWARM_COUNT_BACKUPS]++;
    if (swarm_chance(&b->rng, 40)) {
        kvt_copy_dir(c->sim, machine, KVT_STORE_DIR, BACKUP_DIR);
        return;
    }
    err = kvi_sim_fs_crash_copy(c->sim->machines[machine].env.fs,
                                synced_only ? KVI_SIM_DROP : KVI_SIM_KEEP, 0, &b->image);
    KVI_ASSERT(err == KV_OK);
}

static void put_back(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    kvi_sim_machine *m = &c->sim->machines[b->machine];
    int err;

    /* The machine may have left since its backup, and joined again as another node. */
    b->reset = c->machines[b->machine].node = b->node;
    b->node = 0;
    c->judged[SWARM_COUNT_RESETS]++;
    if (!b->image) {
        kvt_copy_dir(c->sim, b->machine, BACKUP_DIR, KVT_STORE_DIR);
        return;
    }
    err = kv_sim_wipe(c->sim, b->machine);
    KVI_ASSERT(err == KV_OK);
    kvi_sim_fs_free(m->env.fs);
    m->env.fs = b->image;
    b->image = NULL;
    kvi_sim_env_restart(&m->env);
}

/* Opens the restored directory and closes it again: without a network, or with one in which no
 * member can be reached. */
static bool inspect(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    c->judged[SWARM_COUNT_INSPECTIONS]++;
    if (swarm_chance(&b->rng, 25)) {
        isolate(b, b->machine);
        if (!swarm_cluster_open(c, b->machine))
            return false;
        kv_sim_run(c->sim, swarm_between(&b->rng, 1, 1500) * SWARM_MS);
        swarm_cluster_kill(c, b->machine, swarm_chance(&b->rng, 70));
        return true;
    }
    o.memory = (size_t)32 << 20;
    swarm_keys_set(c->sim, b->machine, &o);
    if (kv_sim_open(c->sim, b->machine, &o, &db) == KV_OK && kv_close(db) == KV_OK)
        return true;
    (void)snprintf(c->why, sizeof c->why, "a backup cannot be inspected: %s", kv_error_detail());
    return false;
}

/* --- forgetting ------------------------------------------------------------------------------- */

/* Restarts the other nodes, which then know of the reset one only what they have stored. */
static bool restart_others(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);

    kv_sim_run(c->sim, SPREAD_NS);
    for (unsigned i = 0; i < c->plan->machines; i++) {
        if (i == b->machine)
            continue;
        swarm_cluster_kill(c, i, swarm_chance(&b->rng, 50));
        if (!swarm_cluster_open(c, i))
            return false;
    }
    return true;
}

/* Opens the node that has forgotten, and notes its ring document. Without one it has no data. */
static bool open_again(swarm_backups *b)
{
    const kvi_ring *ring;

    if (!swarm_cluster_open(cluster_of(b), b->machine))
        return false;
    ring = node_of(b, b->machine) ? node_of(b, b->machine)->cluster.ring : NULL;
    b->reset_epoch = ring ? kvi_ring_epoch(ring) : UINT64_MAX;
    return true;
}

/* Starts the node that has forgotten where it reaches only a member that has just joined. That one
 * dies before it has data, and is declared lost later (changes.h). */
static bool open_beside_newcomer(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    unsigned machine = swarm_plan_all_machines(c->plan) - 1;
    kv_options o = KV_OPTIONS_INIT;
    bool opened;
    kv *db;
    int err;

    o.listen = "anything";
    o.seeds = (const char *const[]){c->machines[other_than(b, b->machine)].address};
    o.seed_count = 1;
    err = kv_sim_open(c->sim, machine, &o, &db);
    KVI_ASSERT(err == KV_OK);
    kv_sim_run(c->sim, SPREAD_NS);
    isolate(b, machine);
    kv_sim_cut(c->sim, machine, b->machine, false);
    kv_sim_cut(c->sim, b->machine, machine, false);
    opened = open_again(b);
    kv_sim_run(c->sim, 2 * SPREAD_NS);
    err = kv_sim_crash(c->sim, machine, KV_SIM_POWER_LOSS) || kv_sim_wipe(c->sim, machine);
    KVI_ASSERT(!err);
    return opened;
}

/* Starts the node that has forgotten, at first perhaps without a member that it can reach. Then
 * cuts off another one. */
static bool come_back(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);

    kv_sim_heal(c->sim);
    if (swarm_chance(&b->rng, 25)) {
        bool logged = c->plan->durability != KV_MEMORY;

        isolate(b, b->machine);
        c->machines[b->machine].unwarned = logged;
        if (!(logged && swarm_chance(&b->rng, 40) ? open_beside_newcomer(b) : open_again(b)))
            return false;
        traffic(b, swarm_between(&b->rng, 500, 3000) * SWARM_MS);
        kv_sim_heal(c->sim);
    } else if (!open_again(b)) {
        return false;
    }
    traffic(b, swarm_between(&b->rng, 0, 600) * SWARM_MS);
    isolate(b, other_than(b, b->machine));
    traffic(b, swarm_between(&b->rng, 2000, 4000) * SWARM_MS);
    kv_sim_heal(c->sim);
    b->clients->resting = 0;
    return true;
}

/* Returns true if the ring could make no decision without the node of the backup, now or after the
 * plan in progress. */
static bool is_only_voter(const swarm_backups *b)
{
    const kvi_ring *ring = node_of(b, b->machine)->cluster.ring;

    for (; ring; ring = kvi_ring_target(ring)) {
        uint32_t count;
        const uint64_t *voters = kvi_ring_voters(ring, &count);

        if (count == 1 && voters[0] == b->node)
            return true;
    }
    return false;
}

/* The copy runs until it has noticed its age, and then the operator finds the right disk. For the
 * only voter, no majority would be left to admit its copy; disaster_test.c restores such a one. */
static bool reset_by_mistake(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    uint64_t node = c->machines[b->machine].node;
    kvi_sim_fs *right;
    int err;

    swarm_cluster_kill(c, b->machine, swarm_chance(&b->rng, 40));
    err = kvi_sim_fs_crash_copy(c->sim->machines[b->machine].env.fs, KVI_SIM_KEEP, 0, &right);
    KVI_ASSERT(err == KV_OK);
    put_back(b);
    b->image = right;
    kv_sim_heal(c->sim);
    if (!open_again(b))
        return false;
    traffic(b, swarm_between(&b->rng, 2000, 4000) * SWARM_MS);
    b->clients->resting = 0;
    if (!kvi_local_is_out(&node_of(b, b->machine)->local))
        return true; /* the backup lacks no synced write */
    c->judged[SWARM_COUNT_RESETS_NOTICED]++;
    swarm_cluster_kill(c, b->machine, true);
    b->node = node;
    put_back(b);
    return swarm_cluster_open(c, b->machine);
}

static bool reset_disk(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    unsigned inspections = swarm_chance(&b->rng, 40) ? 0 : 1u << kvt_rng_below(&b->rng, 5);

    traffic(b, SPREAD_NS);
    if (swarm_chance(&b->rng, 50)) {
        c->judged[SWARM_COUNT_COLLECTED_SINCE_BACKUP] += swarm_collector_sweep(b->collector);
    } else {
        isolate(b, other_than(b, b->machine));
        traffic(b, swarm_between(&b->rng, 1000, 4000) * SWARM_MS);
    }
    if (is_only_voter(b) || swarm_chance(&b->rng, 15))
        return reset_by_mistake(b);
    swarm_cluster_kill(c, b->machine, swarm_chance(&b->rng, 40));
    put_back(b);
    while (inspections-- > 0)
        if (!inspect(b))
            return false;
    return (swarm_chance(&b->rng, 70) || restart_others(b)) && come_back(b);
}

static bool crash_without_log(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);

    b->machine = (unsigned)kvt_rng_below(&b->rng, c->plan->machines);
    if (swarm_chance(&b->rng, 50) && kv_flush(c->machines[b->machine].db))
        return true;
    isolate(b, other_than(b, b->machine));
    traffic(b, swarm_between(&b->rng, 1000, 3000) * SWARM_MS);
    swarm_cluster_kill(c, b->machine, false);
    c->forgot_at = kv_sim_now(c->sim);
    c->judged[SWARM_COUNT_CRASHES_WITHOUT_LOG]++;
    return come_back(b);
}

/* Returns true if all replicas have all writes afterwards. */
static bool repair(swarm_cluster *c)
{
    int err = KV_OK;

    for (unsigned i = 0; !err && i < c->plan->machines; i++) {
        swarm_cluster_blocking(c, i, true);
        err = kv_repair(c->machines[i].db, NULL, NULL);
        swarm_cluster_blocking(c, i, false);
    }
    return err == KV_OK;
}

/* Returns true if all nodes are members, and have made up for what one has forgotten before. */
static bool may_forget(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    uint64_t hints;
    char why[256];

    for (unsigned i = 0; i < c->plan->machines; i++) {
        const kvi_node *n = node_of(b, i);

        if (!n || !n->cluster.ring || kvi_local_is_out(&n->local) || n->cluster.restored)
            return false;
    }
    if (!swarm_cluster_quiet(c, &hints))
        return false;
    return (b->reset == 0 && c->forgot_at == 0) ||
           (hints == 0 && swarm_changes_settled(b->changes, why, sizeof why) && repair(c));
}

/* Returns true if a ring document, which may be NULL, is newer than the backup. The run then
 * fails. */
static bool is_too_new(swarm_backups *b, unsigned machine, const kvi_ring *ring, const char *verb)
{
    swarm_cluster *c = cluster_of(b);

    if (!ring || kvi_ring_epoch(ring) <= b->reset_epoch)
        return false;
    (void)snprintf(c->why, sizeof c->why,
                   "machine %u has %s a ring document that is newer than its backup", machine,
                   verb);
    return true;
}

bool swarm_backups_watch(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);

    for (unsigned i = 0; i < c->plan->machines; i++) {
        const kvi_node *n = node_of(b, i);

        if (!n || n->cluster.status != KVI_STATUS_DUPLICATE)
            continue;
        if (c->machines[i].node != b->reset) {
            (void)snprintf(c->why, sizeof c->why, "machine %u has stopped, but has lost nothing",
                           i);
            return false;
        }
        if (is_too_new(b, i, n->cluster.ring, "adopted"))
            return false;
        c->judged[SWARM_COUNT_RESETS_NOTICED]++;
        swarm_cluster_kill(c, i, true);
        c->machines[i].unwarned = false;
        c->machines[i].node = 0;
        c->machines[i].renewed = true;
        if (!swarm_cluster_open(c, i))
            return false;
        if (node_of(b, i) && is_too_new(b, i, node_of(b, i)->identity.copy.ring, "kept"))
            return false;
    }
    return true;
}

bool swarm_backups_step(swarm_backups *b)
{
    swarm_cluster *c = cluster_of(b);
    bool logged = c->plan->durability != KV_MEMORY, first = b->due_ns == 0;

    if (!swarm_backups_watch(b))
        return false;
    if (!c->plan->backups || kv_sim_now(c->sim) < b->due_ns)
        return true;
    b->due_ns = kv_sim_now(c->sim) + swarm_between(&b->rng, 500, 10000) * SWARM_MS;
    if (first)
        return true;
    if (logged && (b->node != c->machines[b->machine].node || swarm_chance(&b->rng, 20))) {
        take_backup(b);
        return true;
    }
    if (!swarm_nemesis_end(b->nemesis))
        return false;
    traffic(b, SPREAD_NS);
    if (!may_forget(b))
        return swarm_backups_watch(b);
    return (logged ? reset_disk(b) : crash_without_log(b)) && swarm_backups_watch(b);
}

void swarm_backups_init(swarm_backups *b)
{
    const swarm_plan *plan = cluster_of(b)->plan;

    kvt_rng_init(&b->rng, plan->seed ^ UINT64_C(0x4261636b));
    if (!plan->backups)
        return;
    b->changes->died = true; /* no second replica may be lost */
    if (plan->machines <= plan->n || swarm_chance(&b->rng, 60))
        swarm_changes_end(b->changes);
}

void swarm_backups_deinit(swarm_backups *b)
{
    kvi_sim_fs_free(b->image);
}
