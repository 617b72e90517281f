/*
 * A node is reset to a backup from before a random history of its cluster: nodes join and leave,
 * and keys are overwritten, or deleted and collected. The swarm (swarm/backups.h) has more faults,
 * but its clusters never shrink to one member, and never exchange all members.
 *
 * 1. A checkpoint of one of several members joins as a new node at once. Any other backup stops
 *    when it hears from the cluster. A request that it ends then fails with KV_EUNAVAILABLE.
 * 2. After it was opened again, the node is a member with a new id.
 * 3. In the end each key has its last value, or stays deleted.
 *
 * SEED: the first seed. SEEDS / 50 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/rng.h"
#include "unit/api/fixture.h"

#define SECOND KVI_SECOND_NS
#define KEYS   24u

/* The machines. Each joins at most once, in this order. BACKUP only keeps a disk. */
enum { VICTIM = 0, FOUNDERS = 3, STEPS_MAX = 4, BACKUP = FOUNDERS + STEPS_MAX + 3, MACHINES };

typedef struct fixture {
    unsigned long long seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES];
    unsigned joined, members; /* machines that have ever joined; those that have not left */
    unsigned editions[KEYS];  /* the last value of each key; 0: deleted */
} fixture;

static unsigned below(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

static kvi_node *node_of(const fixture *w, unsigned i)
{
    return w->db[i]->store->node;
}

/* Returns a machine other than VICTIM that runs. There is one. */
static unsigned any_other(fixture *w)
{
    for (;;) {
        unsigned i = 1 + below(w, w->joined - 1);

        if (w->db[i])
            return i;
    }
}

/* The seeds are the machines that run. */
static void start(fixture *w, unsigned i)
{
    kv_options o = KV_OPTIONS_INIT;
    char texts[MACHINES][16];
    const char *seeds[MACHINES];

    for (unsigned k = 0; k < MACHINES; k++) {
        (void)snprintf(texts[k], sizeof texts[k], "m%u", k);
        if (w->db[k])
            seeds[o.seed_count++] = texts[k];
    }
    o.seeds = o.seed_count ? seeds : NULL;
    o.listen = "anything";
    o.start = o.seed_count ? KV_JOIN : KV_CREATE;
    OK(kv_sim_open(w->sim, i, &o, &w->db[i]));
}

static void shut(fixture *w, unsigned i)
{
    if (w->db[i])
        OK(kv_close(w->db[i]));
    w->db[i] = NULL;
}

/* --- the history ------------------------------------------------------------------------------ */

static void join(fixture *w)
{
    start(w, w->joined++);
    w->members++;
    kv_sim_run(w->sim, 20 * SECOND);
}

static void leave(fixture *w, unsigned i)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 120000;
    OK(kv_leave(w->db[i], &op));
    shut(w, i);
    w->members--;
}

static void put(fixture *w, unsigned key)
{
    w->editions[key]++;
    OK(kv_put(w->db[VICTIM], &key, sizeof key, &w->editions[key], sizeof(unsigned), NULL, NULL));
}

static uint64_t tombstones(const fixture *w)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < w->joined; i++)
        if (w->db[i])
            sum += kvt_stats(w->db[i]).tombstones;
    return sum;
}

/* Deletes a third of the keys, and overwrites another. collect: waits until no node remembers the
 * deleted ones. */
static void change_keys(fixture *w, bool collect)
{
    for (unsigned key = 0; key < KEYS; key++) {
        unsigned fate = below(w, 3);

        if (fate == 1)
            put(w, key);
        if (fate == 2) {
            OK(kv_delete(w->db[VICTIM], &key, sizeof key, NULL, NULL));
            w->editions[key] = 0;
        }
    }
    for (unsigned minutes = 0; collect && (minutes < 11 || tombstones(w) > 0); minutes++) {
        cr_assert_lt(minutes, 180, "SEED=%llu: the tombstones stay", w->seed);
        kv_sim_run(w->sim, 60 * SECOND);
    }
}

/* Ends with at least three members besides VICTIM, so the cluster can decide without it. */
static void make_history(fixture *w)
{
    unsigned steps = 1 + below(w, STEPS_MAX), change_at = below(w, steps);

    for (unsigned step = 0; step < steps; step++) {
        if (step == change_at)
            change_keys(w, below(w, 4) != 0);
        if (w->members > 1 && below(w, 3) != 0)
            leave(w, any_other(w));
        else
            join(w);
    }
    while (w->members < 4)
        join(w);
    if (below(w, 4) == 0)
        leave(w, VICTIM);
}

/* --- the return ------------------------------------------------------------------------------- */

/* Keeps a get in progress for most of the time. */
static void read_until_it_stops(fixture *w)
{
    uint64_t end_ns = kv_sim_now(w->sim) + 60 * SECOND;

    for (unsigned key = 0; !kvi_local_is_out(&node_of(w, VICTIM)->local); key = (key + 1) % KEYS) {
        int err = kv_get(w->db[VICTIM], &key, sizeof key, NULL, NULL);

        cr_assert(err == KV_OK || err == KV_ENOTFOUND || err == KV_EUNAVAILABLE,
                  "SEED=%llu: a get has failed with %s", w->seed, kv_strerror(err));
        cr_assert_lt(kv_sim_now(w->sim), end_ns, "SEED=%llu: the old node does not stop", w->seed);
        kv_sim_run(w->sim, KVI_MS_NS);
    }
}

static void expect_last_editions(const fixture *w, unsigned at)
{
    kv_op op = KV_OP_INIT;

    op.r = KV_ALL;
    for (unsigned key = 0; key < KEYS; key++) {
        kv_result r = KV_RESULT_INIT;
        int err = kv_get(w->db[at], &key, sizeof key, &op, &r);

        cr_assert(w->editions[key] ? err == KV_OK && r.count == 1 &&
                                         !memcmp(r.values[0].data, &w->editions[key], sizeof key)
                                   : err == KV_ENOTFOUND,
                  "SEED=%llu: key %u is lost, or is back: %s", w->seed, key, kv_strerror(err));
        kv_result_free(&r);
    }
}

static void come_back(fixture *w, uint64_t former, bool knows_that_it_is_a_copy)
{
    unsigned other = any_other(w);
    const kvi_ring_member *member;

    start(w, VICTIM);
    if (!knows_that_it_is_a_copy) {
        read_until_it_stops(w);
        shut(w, VICTIM);
        start(w, VICTIM);
    }
    if (below(w, 2) == 0) { /* before it has joined */
        shut(w, VICTIM);
        start(w, VICTIM);
    }
    cr_assert_neq(kvi_node_id(node_of(w, VICTIM)), former, "SEED=%llu: the node has kept its id",
                  w->seed);
    kv_sim_run(w->sim, 120 * SECOND);
    if (kvi_ring_member_of(kvi_node_ring(node_of(w, other)), former))
        OK(kv_ring_lose(w->db[other], former, NULL));
    kv_sim_run(w->sim, 60 * SECOND);
    member = kvi_ring_member_of(kvi_node_ring(node_of(w, other)), kvi_node_id(node_of(w, VICTIM)));
    cr_assert(member && member->weight > 0, "SEED=%llu: the node has not joined", w->seed);
    OK(kv_repair(w->db[VICTIM], NULL, NULL));
    expect_last_editions(w, VICTIM);
    expect_last_editions(w, other);
}

static void run(uint64_t seed)
{
    fixture w = {.seed = seed};
    bool checkpoint, alone;
    uint64_t former;

    kvt_rng_init(&w.rng, seed);
    w.sim = kvt_sim_new(seed, MACHINES, 7);
    while (w.members < FOUNDERS)
        join(&w);
    for (unsigned key = 0; key < KEYS; key++)
        put(&w, key);
    for (unsigned leavers = below(&w, FOUNDERS); leavers > 0; leavers--)
        leave(&w, any_other(&w));
    former = kvi_node_id(node_of(&w, VICTIM));
    alone = w.members == 1;
    checkpoint = below(&w, 3) == 0;
    if (checkpoint)
        OK(kv_checkpoint(w.db[VICTIM], "backup"));
    OK(kv_sim_copy_disk(w.sim, VICTIM, BACKUP));
    make_history(&w);
    shut(&w, VICTIM);
    OK(checkpoint ? kv_sim_restore(w.sim, BACKUP, "backup", VICTIM)
                  : kv_sim_copy_disk(w.sim, BACKUP, VICTIM));
    come_back(&w, former, checkpoint && !alone);
    for (unsigned i = 0; i < MACHINES; i++)
        shut(&w, i);
    kv_sim_free(w.sim);
}

Test(history, a_backup_of_any_age_joins_as_a_new_node)
{
    kvt_each_seed(50, KVT_SCALED(12u), run);
}
