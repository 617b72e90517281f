/*
 * A clone joins beside its running original, which it cannot reach. The keyspace has one replica,
 * so the clone keeps deleted keys if it takes the original for gone (identity/copied_original.c).
 * It depends on the members' reports, and these pause at each point of its wait in turn.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "cluster/identity/identity.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "unit/api/fixture.h"

#define SECOND  KVI_SECOND_NS
#define KEYS    24u
#define WAIT_NS KVI_COPIED_DATA_ASK_NS
#define GAP_NS  (WAIT_NS / 3)

enum { ORIGINAL = 1, CLONE = 3, MACHINES };

typedef struct fixture {
    kv_sim *sim;
    kv *db[MACHINES];
} fixture;

static void start(fixture *w, unsigned i)
{
    static const char *const seeds[] = {"m0", "m2"};
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    policy.n = 1;
    o.policy = &policy;
    o.listen = "anything";
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = seeds;
    o.seed_count = i == 0 ? 0 : 2;
    OK(kv_sim_open(w->sim, i, &o, &w->db[i]));
}

static uint64_t tombstones(const fixture *w)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < CLONE; i++)
        sum += kvt_stats(w->db[i]).tombstones;
    return sum;
}

/* Gives the clone a directory with the original's keys, which the cluster then forgets. */
static void begin(fixture *w)
{
    w->sim = kvt_sim_new(1, MACHINES, 4);
    w->sim->workers = 1; /* so no step may use the disk */
    for (unsigned i = 0; i < CLONE; i++)
        start(w, i);
    kv_sim_run(w->sim, 30 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(w->db[0], &key, sizeof key, "old", 3, NULL, NULL));
    OK(kv_checkpoint(w->db[ORIGINAL], "backup"));
    OK(kv_sim_restore(w->sim, ORIGINAL, "backup", CLONE));
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_delete(w->db[0], &key, sizeof key, NULL, NULL));
    for (unsigned minutes = 0; minutes < 11 || tombstones(w) > 0; minutes++) {
        cr_assert_lt(minutes, 180, "the tombstones stay");
        kv_sim_run(w->sim, 60 * SECOND);
    }
}

static void end(fixture *w)
{
    kvt_sim_end(w->sim, w->db, MACHINES);
}

static void cut_clone_from_reporters(fixture *w, bool cut)
{
    for (unsigned i = 0; i < CLONE; i++)
        if (i != ORIGINAL)
            kvt_cut_link(w->sim, CLONE, i, cut);
}

static void join_with_gap_at(uint64_t gap_at)
{
    size_t members = 0;
    fixture w = {0};

    begin(&w);
    kvt_cut_link(w.sim, CLONE, ORIGINAL, true);
    start(&w, CLONE);
    kv_sim_run(w.sim, gap_at);
    cut_clone_from_reporters(&w, true);
    kv_sim_run(w.sim, GAP_NS);
    cut_clone_from_reporters(&w, false);
    kv_sim_run(w.sim, WAIT_NS);
    kv_sim_heal(w.sim);
    kv_sim_run(w.sim, 3 * WAIT_NS);
    OK(kv_members(w.db[0], NULL, &members));
    cr_assert_eq(members, MACHINES);
    for (unsigned key = 0; key < KEYS; key++) {
        int err = kv_get(w.db[CLONE], &key, sizeof key, NULL, NULL);

        cr_assert_eq(err, KV_ENOTFOUND, "gap at %u s: key %u %s", (unsigned)(gap_at / SECOND), key,
                     err ? kv_error_detail() : "is back");
    }
    end(&w);
}

Test(clone, a_gap_in_the_reports_on_its_original_brings_no_key_back)
{
    for (uint64_t gap_at = 0; gap_at <= WAIT_NS; gap_at += GAP_NS / 2)
        join_with_gap_at(gap_at);
}
