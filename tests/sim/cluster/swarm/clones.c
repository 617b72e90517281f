/*
 * Clones in the swarm, and what the parts of copies.h share. A seed starts one of three clones:
 *
 *   beside    from a checkpoint of any moment, while its original runs. It may reach only the other
 *             nodes at first.
 *   instead   from a checkpoint, after the disk of its original was lost. With one replica it has
 *             the only copy of its keys, and those that were deleted since may return.
 *   removed   from the directory of a node that was cut off as it began a collection, and was then
 *             declared lost.
 *
 * The keys share few hash tags, so that most partitions have both deleted and other keys.
 */
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/tombstones/gc.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/equal_replicas.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/swarm/copies.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define TAGS         8u
#define TRIES        10u
#define COLLECT_NS   (KVI_GC_GRACE_MS * SWARM_MS + 3 * KVI_GC_PAUSE_NS)
#define SETTLE_STEPS 600u
#define STEP_NS      (500 * SWARM_MS)
#define CLONE_DIR    "clone"

/* --- the keys --------------------------------------------------------------------------------- */

static size_t key_of(unsigned i, char out[24])
{
    return (size_t)snprintf(out, 24, SWARM_GUEST_KEY "{t%u}%u", i % TAGS, i);
}

static kv *any_store(swarm_copies *x)
{
    kv *db = NULL;

    while (!db)
        db = x->cluster->machines[kvt_rng_below(&x->rng, x->plan->machines)].db;
    return db;
}

/* Deletes the version that w replicas have, on as many. */
static int delete_key(kv *db, const char *key, size_t len, uint8_t w)
{
    kv_result r = KV_RESULT_INIT;
    kv_op get = KV_OP_INIT, op = KV_OP_INIT;
    int err;

    get.r = op.w = w;
    err = kv_get(db, key, len, &get, &r);
    op.context = r.context;
    if (err == KV_OK)
        err = kv_delete(db, key, len, &op, NULL);
    kv_result_free(&r);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/* Puts a new edition of a key on w replicas, or deletes it. */
static void write_key(swarm_copies *x, unsigned i, bool deletes, uint8_t w)
{
    uint32_t edition = deletes ? 0 : ++x->last_edition;
    kv_op op = KV_OP_INIT;
    char key[24];
    size_t len = key_of(i, key);
    int err = KV_EUNAVAILABLE;

    op.w = w;
    op.flags = KV_OVERWRITE;
    for (unsigned k = 0; err && k < TRIES; k++) {
        kv_sim_run(x->cluster->sim, k * SWARM_S);
        err = deletes ? delete_key(any_store(x), key, len, w)
                      : kv_put(any_store(x), key, len, &edition, sizeof edition, &op, NULL);
    }
    if (err)
        oracle_report(x->oracle, "clone: %s cannot be written: %s", key, kv_error_detail());
    x->editions[i] = edition;
}

/* Deletes some keys, and puts those that were deleted before. */
static void change_keys(swarm_copies *x, uint8_t w)
{
    for (unsigned i = 0; i < SWARM_CLONE_KEYS; i++)
        if (x->editions[i] == 0 || swarm_chance(&x->rng, 40))
            write_key(x, i, x->editions[i] != 0, w);
}

static void judge_keys(swarm_copies *x)
{
    kv_result r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    op.r = KV_ALL;
    for (unsigned i = 0; i < SWARM_CLONE_KEYS; i++) {
        char key[24];
        size_t len = key_of(i, key);
        int err = kv_get(any_store(x), key, len, &op, &r);

        if (x->may_return[i])
            continue;
        if (x->editions[i] == 0 && err != KV_ENOTFOUND)
            oracle_report(x->oracle, "replaced: a clone has brought back %s: %s", key,
                          kv_strerror(err));
        if (x->editions[i] != 0 &&
            (err || memcmp(r.values->data, &x->editions[i], sizeof x->editions[i]) != 0))
            oracle_report(x->oracle, "durable: %s is lost or old after a clone has joined: %s", key,
                          kv_strerror(err));
        x->cluster->judged[SWARM_COUNT_CLONED_DELETES] += x->editions[i] == 0;
    }
    kv_result_free(&r);
}

/* --- machines --------------------------------------------------------------------------------- */

bool swarm_copies_back_up(swarm_copies *x, unsigned machine, const char *dir)
{
    const swarm_machine *m = &x->cluster->machines[machine];
    int err;

    if (!m->db || m->paused)
        return false;
    swarm_cluster_blocking(x->cluster, machine, true);
    err = kv_checkpoint(m->db, dir);
    swarm_cluster_blocking(x->cluster, machine, false);
    if (err && err != KV_EBUSY)
        oracle_report(x->oracle, "machine %u makes no checkpoint: %s", machine, kv_error_detail());
    return err == KV_OK;
}

/* Waits until every machine is a member with its share. Nodes that never return are declared lost,
 * and their machines start empty. */
static void settle(swarm_copies *x)
{
    char why[256] = "";

    x->plan->changes = true;
    swarm_changes_end(x->changes);
    for (unsigned i = 0; i < SETTLE_STEPS; i++) {
        if (i % 4 == 0 && swarm_changes_step(x->changes) == UINT64_MAX)
            break;
        if (swarm_changes_settled(x->changes, why, sizeof why))
            return;
        kv_sim_run(x->cluster->sim, STEP_NS);
    }
    oracle_report(x->oracle, "stuck: the ring is not settled after a clone: %s %s", why,
                  x->cluster->why);
}

/* Starts a machine, which may be a new one, from the clone's directory on another machine. */
static void start_clone(swarm_copies *x, unsigned from, unsigned machine)
{
    swarm_machine *m = &x->cluster->machines[machine];

    if (machine == x->plan->machines) {
        (void)snprintf(m->address, sizeof m->address, "m%u", machine);
        x->plan->machines++;
        kv_sim_clock_jump(x->cluster->sim, machine, x->cluster->aged_ms); /* as all other clocks */
    }
    kvt_copy_dir_to(x->cluster->sim, from, CLONE_DIR, machine, KVT_STORE_DIR);
    x->plan->changes = true;
    m->node = 0;
    m->renewed = true;
    if (!swarm_cluster_open(x->cluster, machine))
        oracle_report(x->oracle, "clone: %s", x->cluster->why);
    x->cluster->judged[SWARM_COUNT_CLONES]++;
}

/* --- the three clones ------------------------------------------------------------------------- */

/* Changes the number of replicas to n; 0: to any number. */
static void change_policy(swarm_copies *x, unsigned n)
{
    if (!swarm_policies_change(x->policies, n))
        oracle_report(x->oracle, "clone: %s", x->cluster->why);
}

static bool is_only_at_original(const swarm_copies *x, unsigned i)
{
    unsigned machines[SWARM_MACHINES_MAX], n;
    char key[24];

    (void)swarm_cluster_preflist(x->cluster, kvi_slice_of(key, key_of(i, key)), machines, &n);
    return n == 1 && machines[0] == x->original;
}

static void clone_beside(swarm_copies *x)
{
    unsigned machine = x->plan->machines;

    if (x->backup_at != UINT64_MAX && !swarm_copies_back_up(x, x->original, CLONE_DIR))
        return;
    change_policy(x, 0);
    change_keys(x, KV_ALL);
    if (swarm_chance(&x->rng, 85))
        kv_sim_run(x->cluster->sim, COLLECT_NS);
    if (swarm_chance(&x->rng, 30))
        kvt_cut_link(x->cluster->sim, machine, x->original, true);
    start_clone(x, x->original, machine);
    kv_sim_run(x->cluster->sim, swarm_between(&x->rng, 1, 90) * SWARM_S);
    kv_sim_heal(x->cluster->sim);
}

static void clone_instead(swarm_copies *x)
{
    uint64_t node = x->cluster->machines[x->original].node;

    if (x->plan->policies) /* the copy may become the only one, so it must lack no write */
        kv_sim_run(x->cluster->sim, REPAIR_ROUNDS_NS);
    if (!swarm_copies_back_up(x, x->original, "last"))
        return;
    kvt_copy_dir(x->cluster->sim, x->original, "last", CLONE_DIR);
    change_policy(x, x->plan->seed / 2 % 2);
    change_keys(x, KV_ALL);
    for (unsigned i = 0; i < SWARM_CLONE_KEYS; i++)
        x->may_return[i] = x->editions[i] == 0 && is_only_at_original(x, i);
    kv_sim_run(x->cluster->sim, COLLECT_NS);
    swarm_cluster_kill(x->cluster, x->original, false);
    kv_sim_run(x->cluster->sim, swarm_between(&x->rng, 0, 2) * 10 * SWARM_S);
    if (swarm_chance(&x->rng, 50) && !swarm_cluster_rename(x->cluster, x->original, NULL))
        oracle_report(x->oracle, "clone: %s", x->cluster->why);
    if (x->plan->seed % 5 == 0) { /* the operator declares the loss first */
        kv_sim_run(x->cluster->sim, 20 * SWARM_S);
        (void)!kv_ring_lose(any_store(x), node, NULL);
    }
    start_clone(x, x->original, x->original);
    if (swarm_cluster_n(x->cluster, KVI_RING_SPACE_DEFAULT) > 1 && swarm_chance(&x->rng, 30))
        return; /* the original is removed before the clone has its place */
    /* The only copy of a register counts only if its node takes the place of the lost one. */
    kv_sim_run(x->cluster->sim, 90 * SWARM_S);
    (void)!kv_ring_lose(any_store(x), node, NULL);
    kv_sim_run(x->cluster->sim, 10 * SWARM_S);
}

static void clone_removed(swarm_copies *x)
{
    kv_sim *sim = x->cluster->sim;
    unsigned clone = x->plan->machines;

    change_keys(x, KV_ALL);
    kv_sim_run(sim, KVI_GC_GRACE_MS * SWARM_MS - 10 * SWARM_S);
    x->waits_for_leader = true;
    for (unsigned i = 0; x->waits_for_leader && i < SETTLE_STEPS; i++)
        kv_sim_run(sim, STEP_NS);
    if (x->waits_for_leader) {
        oracle_report(x->oracle, "collected: no node collects tombstones");
        return;
    }
    kv_sim_run(sim, STEP_NS);
    swarm_cluster_kill(x->cluster, x->original, false);
    x->cluster->machines[x->original].dead = true;
    kvt_copy_dir_to(sim, x->original, KVT_STORE_DIR, SWARM_COPIES_FIRST, CLONE_DIR);
    kv_sim_heal(sim);
    x->plan->changes = true;
    change_keys(x, 1);
    settle(x);
    change_policy(x, 1 + x->plan->seed / 2 % 3);
    kv_sim_run(sim, COLLECT_NS);
    start_clone(x, SWARM_COPIES_FIRST, clone);
    kv_sim_run(sim, 90 * SWARM_S);
    /* With one replica it may stay out, and is replaced by an empty node: kv_recovery(7). */
    if (swarm_cluster_n(x->cluster, KVI_RING_SPACE_DEFAULT) == 1 &&
        x->cluster->machines[clone].db &&
        kvi_local_is_out(&x->cluster->machines[clone].db->store->node->local)) {
        swarm_cluster_kill(x->cluster, clone, true);
        x->cluster->machines[clone].dead = true;
    }
}

/* Returns true if an envelope asks a member to begin a generation. */
static bool begins_collection(kvi_slice message)
{
    kvi_wire_header header;
    kvi_wire_reader reader;
    kvi_wire_message m;

    if (kvi_wire_open(message, &header, &reader))
        return false;
    while (kvi_wire_next(&reader, &m) == KV_OK)
        if (m.kind == KVI_WIRE_COLLECT && !m.u.collect.remove)
            return true;
    return false;
}

/* The oracle sees what the nodes of the cluster send. */
static void tap(void *user, unsigned from, unsigned to, kvi_slice message)
{
    swarm_copies *x = user;

    if (from >= x->plan->machines || x->restores)
        return;
    oracle_tap(x->oracle, from, to, message);
    if (!x->waits_for_leader || !begins_collection(message))
        return;
    x->waits_for_leader = false;
    x->original = from;
    for (unsigned i = 0; i < x->plan->machines; i++)
        if (i != from)
            kvt_cut_link(x->cluster->sim, from, i, true);
}

/* --- the hooks of the swarm ------------------------------------------------------------------- */

void swarm_copies_init(swarm_copies *x, swarm_plan *plan, swarm_oracle *oracle,
                       swarm_policies *policies)
{
    *x = (swarm_copies){.plan = plan,
                        .cluster = oracle->cluster,
                        .oracle = oracle,
                        .changes = policies->changes,
                        .policies = policies};
    kvt_rng_init(&x->rng, plan->seed ^ UINT64_C(0x436f70696573));
    if (plan->copies)
        kvi_sim_net_tap(&x->cluster->sim->net, tap, x);
}

void swarm_copies_begin(swarm_copies *x)
{
    if (!x->plan->copies)
        return;
    change_keys(x, KV_ALL);
    x->original = (unsigned)kvt_rng_below(&x->rng, x->plan->machines);
    x->backup_at = kv_sim_now(x->cluster->sim) + swarm_between(&x->rng, 0, SWARM_FAULTY_NS);
    swarm_changes_end(x->changes); /* the members stay until a clone joins */
    swarm_drill_init(x);
}

void swarm_copies_step(swarm_copies *x)
{
    if (!x->plan->copies)
        return;
    if (kv_sim_now(x->cluster->sim) >= x->backup_at &&
        swarm_copies_back_up(x, x->original, CLONE_DIR))
        x->backup_at = UINT64_MAX;
    swarm_drill_step(x);
}

void swarm_copies_clone(swarm_copies *x)
{
    uint64_t kind = kvt_rng_below(&x->rng, 3);

    if (!x->plan->copies)
        return;
    swarm_drill_end(x);
    if (x->oracle->violations > 0)
        return;
    if (kind == 0)
        clone_instead(x);
    else if (kind == 1 && swarm_cluster_n(x->cluster, KVI_RING_SPACE_DEFAULT) > 1)
        clone_removed(x);
    else
        clone_beside(x);
    settle(x);
    judge_keys(x);
}
