/*
 * No second cluster comes about by accident (membership/bootstrap.c, question.c). A founder is an
 * empty node with KV_CREATE and seeds. The seeds of every node have random spaces around them.
 *
 * 1. The stores of a used cluster get into random states. Then founders start, with some of these
 *    stores as seeds, and get a request. A founder that reaches a seed creates no cluster. If that
 *    seed has run, the founder does not create one after the seed has stopped either.
 * 2. Empty nodes that start at about the same time, on a network that loses messages, form one
 *    cluster.
 * 3. A member that has left joins as a new node when it is opened again. It brings no deleted key
 *    back.
 * 4. A backup that cannot serve beside the stores of 1 tells a new client the operator's step.
 *
 * SEED: the first seed. SEEDS / 2 seeds run, and SEEDS / 10 of the kinds 3 and 4 (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/rng.h"
#include "unit/api/fixture.h"

#define SECOND KVI_SECOND_NS
#define KEYS   20u

/* The machines. The members come first. */
enum { MEMBERS_MAX = 4, CLIENT = MEMBERS_MAX, BACKUP, FOUNDER, MACHINES = FOUNDER + 2 };

typedef struct fixture {
    unsigned long long seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES];
    const char *state[MACHINES]; /* of each store, for the report of a failure */
    bool paused[MACHINES];
    unsigned members;
    kv_policy policy;
    uint8_t uuid[KVI_WIRE_UUID_LEN];
} fixture;

static unsigned below(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

static const kvi_ring *ring_of(const fixture *w, unsigned i)
{
    return kvi_node_ring(w->db[i]->store->node);
}

static bool is_in_cluster(const fixture *w, unsigned i)
{
    return ring_of(w, i) && memcmp(kvi_ring_uuid(ring_of(w, i)), w->uuid, sizeof w->uuid) == 0;
}

/* seeds: a bit for each machine. */
static void start(fixture *w, unsigned i, uint8_t how, uint32_t flags, unsigned seeds)
{
    static const char *const SPACES[] = {"", "", "", " ", "\t ", "\r\n"};
    kv_options o = KV_OPTIONS_INIT;
    char texts[MACHINES][16];
    const char *list[MACHINES];

    for (unsigned k = 0; k < MACHINES; k++) {
        const char *before = SPACES[below(w, 6)], *after = SPACES[below(w, 6)];

        (void)snprintf(texts[k], sizeof texts[k], "%sm%u%s", before, k, after);
        if (seeds >> k & 1)
            list[o.seed_count++] = texts[k];
    }
    o.seeds = seeds ? list : NULL;
    o.listen = "anything";
    o.start = how;
    o.flags = flags;
    o.policy = &w->policy;
    OK(kv_sim_open(w->sim, i, &o, &w->db[i]));
}

static void shut(fixture *w, unsigned i)
{
    if (w->paused[i])
        kv_sim_pause(w->sim, i, 0);
    w->paused[i] = false;
    if (w->db[i])
        OK(kv_close(w->db[i]));
    w->db[i] = NULL;
}

static void begin(fixture *w, uint64_t seed)
{
    *w = (fixture){.seed = seed, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->sim = kvt_sim_new(seed, MACHINES, 6);
    w->members = 2 + below(w, MEMBERS_MAX - 1);
    w->policy.n = (uint8_t)(1 + below(w, w->members - 1));
}

static void end(fixture *w)
{
    for (unsigned i = 0; i < MACHINES; i++)
        shut(w, i);
    kv_sim_free(w->sim);
}

static void form_used_cluster(fixture *w)
{
    for (unsigned i = 0; i < w->members; i++) {
        start(w, i, i == 0 ? KV_CREATE : KV_JOIN, 0, i == 0 ? 0 : 1);
        w->state[i] = "member";
    }
    kv_sim_run(w->sim, 3 * SECOND);
    for (unsigned i = 0; i < w->members; i++)
        cr_assert(ring_of(w, i), "SEED=%llu: machine %u has not joined", w->seed, i);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(w->db[0], &key, sizeof key, "value", 5, NULL, NULL));
    memcpy(w->uuid, kvi_ring_uuid(ring_of(w, 0)), sizeof w->uuid);
}

static void leave(fixture *w, unsigned i)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 120000;
    OK(kv_leave(w->db[i], &op));
    w->state[i] = "removed node";
}

static void for_seeds(void (*run)(fixture *w), uint64_t worth, uint64_t fallback)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(worth, fallback);
    fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&w, seed);
        run(&w);
        end(&w);
    }
}

/* --- founders beside a cluster ---------------------------------------------------------------- */

/* Leaves stores of each kind, and often no voter. Machine 0 is the first voter. */
static void disturb(fixture *w)
{
    unsigned removed = below(w, 2 * w->members), original = below(w, w->members);

    start(w, CLIENT, KV_JOIN, KV_CLIENT, 1);
    w->state[CLIENT] = "client";
    OK(kv_wait_cluster(w->db[CLIENT], NULL));
    OK(kv_checkpoint(w->db[original], "backup"));
    kvt_copy_dir_to(w->sim, original, "backup", BACKUP, KVT_STORE_DIR);
    if (removed < w->members)
        leave(w, removed);
    for (unsigned i = 0; i < w->members; i++)
        if (i != removed && below(w, 3) < (i == 0 ? 2u : 1u))
            shut(w, i);
    if (removed < w->members && below(w, 2) == 0) {
        shut(w, removed);
        start(w, removed, KV_JOIN, 0, 0);
        w->state[removed] = "removed node that was opened again";
    }
    w->state[BACKUP] = below(w, 2) == 0 ? "copy" : "restored backup";
    if (w->state[BACKUP][0] == 'r')
        start(w, BACKUP, KV_JOIN, KV_RESTORED, 0);
    else
        start(w, BACKUP, KV_JOIN, 0, (1u << w->members) - 1);
    kv_sim_run(w->sim, below(w, 2) * 20 * SECOND);
    for (unsigned i = 0; i < FOUNDER; i++) {
        w->paused[i] = w->db[i] && below(w, 6) == 0;
        kv_sim_pause(w->sim, i, w->paused[i]);
    }
}

/* Returns one of the seeds that has an open store, and if `runs` is not paused; or MACHINES. */
static unsigned open_seed(const fixture *w, unsigned seeds, bool runs)
{
    for (unsigned i = 0; i < FOUNDER; i++)
        if (seeds >> i & 1 && w->db[i] && !(runs && w->paused[i]))
            return i;
    return MACHINES;
}

static void expect_no_cluster_of_its_own(fixture *w, unsigned founder, unsigned seed,
                                         const char *when)
{
    if (seed == MACHINES)
        return;
    (void)kv_put(w->db[founder], "new", 3, "value", 5, NULL, NULL);
    cr_assert(!ring_of(w, founder) || is_in_cluster(w, founder),
              "SEED=%llu: machine %u has created a second cluster %s its seed m%u, a %s%s", w->seed,
              founder, when, seed, w->paused[seed] ? "paused " : "", w->state[seed]);
}

static void found_beside_cluster(fixture *w)
{
    unsigned seeds[MACHINES], told_by[MACHINES];

    form_used_cluster(w);
    disturb(w);
    for (unsigned i = FOUNDER; i < MACHINES; i++) {
        seeds[i] = 1u << below(w, FOUNDER);
        seeds[i] |= below(w, 2) << i; /* its own address */
        seeds[i] |= below(w, 2) == 0 ? 1u << below(w, FOUNDER) : 0;
        told_by[i] = open_seed(w, seeds[i], true);
        start(w, i, KV_CREATE, 0, seeds[i]);
    }
    kv_sim_run(w->sim, 15 * SECOND);
    for (unsigned i = FOUNDER; i < MACHINES; i++)
        expect_no_cluster_of_its_own(w, i, open_seed(w, seeds[i], false), "beside");
    for (unsigned i = 0; i < FOUNDER; i++)
        shut(w, i);
    kv_sim_run(w->sim, 15 * SECOND);
    for (unsigned i = FOUNDER; i < MACHINES; i++)
        expect_no_cluster_of_its_own(w, i, told_by[i], "after the end of");
}

Test(founders, no_cluster_is_created_beside_a_seed_that_has_one)
{
    for_seeds(found_beside_cluster, 2, KVT_SCALED(100u));
}

static void ask_waiting_backup(fixture *w)
{
    const kvi_identity *backup;

    form_used_cluster(w);
    disturb(w);
    w->paused[BACKUP] = false;
    kv_sim_pause(w->sim, BACKUP, 0);
    start(w, FOUNDER, KV_JOIN, KV_CLIENT, 1u << BACKUP);
    if (kv_wait_cluster(w->db[FOUNDER], NULL) == KV_OK)
        return;
    /* A copy that was admitted waits for no operator, and neither does a node that has a ring. */
    backup = &w->db[BACKUP]->store->node->identity;
    if (backup->probation.on ||
        (!ring_of(w, BACKUP) && !backup->copy.audit && !backup->copy.deleted))
        cr_assert(strstr(kv_error_detail(), "start them") || strstr(kv_error_detail(), "stop the"),
                  "SEED=%llu: a %s names no step: %s", w->seed, w->state[BACKUP],
                  kv_error_detail());
}

Test(founders, waiting_backup_names_the_step_to_clients)
{
    for_seeds(ask_waiting_backup, 10, KVT_SCALED(20u));
}

/* --- empty nodes ------------------------------------------------------------------------------ */

/* Each seed of a founder is empty, or never starts. One founder is a seed of all. */
static void start_together(fixture *w)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    unsigned count = 2 + below(w, MACHINES - 2), founder = below(w, count);

    network.loss_ppm = below(w, 2) * 50000;
    OK(kv_sim_set_network(w->sim, &network));
    for (unsigned i = 0; i < count; i++) {
        unsigned seeds = below(w, 1u << MACHINES) | 1u << founder;

        start(w, i, i == founder || below(w, 3) == 0 ? KV_CREATE : KV_JOIN, 0, seeds);
        kv_sim_run(w->sim, below(w, 400) * KVI_MS_NS);
    }
    kv_sim_run(w->sim, 45 * SECOND);
    if (ring_of(w, 0))
        memcpy(w->uuid, kvi_ring_uuid(ring_of(w, 0)), sizeof w->uuid);
    for (unsigned i = 0; i < count; i++)
        cr_assert(is_in_cluster(w, i), "SEED=%llu: machine %u of %u is in %s cluster", w->seed, i,
                  count, ring_of(w, i) ? "another" : "no");
}

Test(founders, empty_nodes_that_start_together_form_one_cluster)
{
    for_seeds(start_together, 2, KVT_SCALED(100u));
}

/* --- removed nodes ---------------------------------------------------------------------------- */

static uint64_t tombstones(fixture *w)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < w->members; i++)
        if (w->db[i])
            sum += kvt_stats(w->db[i]).tombstones;
    return sum;
}

/* Deletes the even keys, and waits until no node remembers them. */
static void delete_half(fixture *w, unsigned at)
{
    for (unsigned key = 0; key < KEYS; key += 2)
        OK(kv_delete(w->db[at], &key, sizeof key, NULL, NULL));
    for (unsigned minutes = 0; minutes < 11 || tombstones(w) > 0; minutes++) {
        cr_assert_lt(minutes, 180, "SEED=%llu: the tombstones stay", w->seed);
        kv_sim_run(w->sim, 60 * SECOND);
    }
}

static void return_after_removal(fixture *w)
{
    unsigned i = below(w, w->members), other = (i + 1) % w->members;
    bool deletes = below(w, 2) == 0;
    const kvi_ring_member *member;
    uint64_t former;

    form_used_cluster(w);
    former = w->db[i]->store->node->cluster.self;
    leave(w, i);
    shut(w, i);
    if (deletes)
        delete_half(w, other);
    start(w, i, below(w, 2) == 0 ? KV_CREATE : KV_JOIN, 0, below(w, 2) << other);
    kv_sim_run(w->sim, 120 * SECOND);
    member = kvi_ring_member_of(ring_of(w, other), w->db[i]->store->node->cluster.self);
    cr_assert(member && member->node_id != former && member->weight > 0,
              "SEED=%llu: the removed node has not joined as a new one", w->seed);
    for (unsigned key = 0; key < KEYS; key++)
        cr_assert_eq(kv_get(w->db[i], &key, sizeof key, NULL, NULL),
                     deletes && key % 2 == 0 ? KV_ENOTFOUND : KV_OK,
                     "SEED=%llu: key %u is lost, or is back", w->seed, key);
}

Test(founders, removed_node_joins_as_a_new_one)
{
    for_seeds(return_after_removal, 10, KVT_SCALED(20u));
}
