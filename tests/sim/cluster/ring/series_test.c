/*
 * The progress of plans that follow each other without a pause. A seed draws changes of weights,
 * zones and n, aborts some plans, and asks any member for the progress. Always, at each member:
 *
 * 1. A plan has the partitions that kv_ring_plan() has shown. All have moved once it has turned.
 * 2. No more bytes have moved than the new owners had at its start, or have been sent since. So
 *    the reports about an earlier plan do not count.
 * 3. Without a plan, nothing is to move.
 *
 * SEED: the first seed. SEEDS / 100 seeds run (sim/scale.h). LOG=1 prints the logs.
 */
#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/ring/plan_cluster.h"
#include "sim/scale.h"

#define MEMBERS    5u
#define PLANS      5u
#define PLANS_MAX  50u
#define KEYS       200u
#define VALUE_LEN  1500u
#define RATE       (64u << 10) /* kv_options.transfer_rate */
#define SIZE_ERROR 0.15        /* covers keys and versions, too */
#define STEP_NS    (2 * KVI_MS_NS)
#define PLAN_NS    (60 * KVI_SECOND_NS)

static plan_cluster fixture, *const w = &fixture;
static unsigned turns; /* plans that were seen turned, and have moved partitions */

static void fill(void)
{
    uint8_t value[VALUE_LEN];

    for (unsigned key = 0; key < KEYS; key++) {
        for (unsigned i = 0; i < VALUE_LEN; i++)
            value[i] = (uint8_t)plan_draw(w, 256);
        PLAN_OK(w, kv_put(w->db[0][0], &key, sizeof key, value, sizeof value, NULL, NULL));
    }
}

static uint64_t received(void)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < MEMBERS; i++)
        bytes += w->db[i][0]->store->node->local.counters.received_bytes;
    return bytes;
}

/* A new owner may still have the copies that the plan before has taken from it. */
static uint64_t stored_at_new_owners(const kvi_ring *ring)
{
    unsigned placement = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->placement;
    uint64_t bytes = 0;

    for (unsigned key = 0; key < KEYS; key++) {
        uint32_t p = kvi_ring_partition(ring, kvi_ring_token(ring, kvi_slice_of(&key, sizeof key)));
        uint64_t nodes[KVI_RING_HOLDERS_MAX];
        unsigned old, count = kvi_ring_holders(ring, p, placement, nodes, &old);

        for (unsigned k = old; k < count; k++)
            for (unsigned i = 0; i < MEMBERS; i++)
                if (w->node[i] == nodes[k] && plan_has_copy(w, i, 0, key, NULL))
                    bytes += VALUE_LEN;
    }
    return bytes;
}

/* Machines 0 to 2 keep a weight, so that r and w can always be met. */
static void commit_any(kv_plan *plan)
{
    static const char *const zones[] = {"a", "b", "c"};
    static const uint8_t kinds[] = {KV_RING_WEIGHT, KV_RING_WEIGHT, KV_RING_ZONE, KV_RING_POLICY};
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_policy policy = KV_POLICY_INIT;
    unsigned machine = plan_draw(w, MEMBERS);

    change.what = kinds[plan_draw(w, sizeof kinds / sizeof *kinds)];
    if (change.what == KV_RING_POLICY) {
        unsigned space = plan_draw(w, w->spaces);

        PLAN_OK(w, kv_space_policy(plan_space(w, 0, space), &policy));
        policy.n = (uint8_t)(2 + plan_draw(w, 4));
        policy.r = policy.w = 0;
        change.space = space ? "strong" : "";
        change.policy = &policy;
    } else {
        change.node = w->node[machine];
    }
    if (change.what == KV_RING_WEIGHT)
        change.weight = (uint16_t)(100 * (plan_draw(w, 4) + (machine < 3)));
    if (change.what == KV_RING_ZONE)
        change.zone = zones[plan_draw(w, sizeof zones / sizeof *zones)];
    *plan = (kv_plan)KV_PLAN_INIT;
    plan->changes = &change;
    plan->change_count = 1;
    PLAN_OK(w, kv_ring_plan(w->db[0][0], plan, NULL));
    PLAN_OK(w, kv_ring_commit(w->db[0][0], plan, NULL));
    plan->changes = NULL;
}

/* Returns true if the member has the plan turned. most: the bytes that can have moved. */
static bool judge(unsigned machine, const kv_plan *plan, uint64_t most)
{
    const kvi_ring *ring = plan_ring(w, machine);
    bool turned = kvi_ring_is_turned(ring);
    kvi_plan_state s;

    kvi_progress_state(&w->db[machine][0]->store->node->decisions, &s);
    if (!kvi_ring_target(ring))
        PLAN_MUST(w, s.bytes == 0 && s.partitions == 0, "machine %u shows an earlier plan",
                  machine);
    if (!kvi_ring_target(ring) || s.plan != plan->id)
        return false;
    PLAN_MUST(w, s.partitions == plan->partitions, "wrong count: %u partitions, not %u",
              (unsigned)s.partitions, (unsigned)plan->partitions);
    PLAN_MUST(w, !turned || s.partitions_done == s.partitions,
              "wrong count: %u partitions of %u have moved", (unsigned)s.partitions_done,
              (unsigned)s.partitions);
    PLAN_MUST(w, turned || (double)s.bytes_done <= (double)most * (1 + SIZE_ERROR),
              "wrong share: %u bytes have moved, of at most %u", (unsigned)s.bytes_done,
              (unsigned)most);
    return turned;
}

static void run_plan(void)
{
    uint64_t before = received(), had = 0, end_ns = kv_sim_now(w->sim) + PLAN_NS;
    unsigned abort_at = plan_draw(w, 4) == 0 ? 1 + plan_draw(w, 500) : 0;
    bool turned = false;
    kv_plan plan;

    commit_any(&plan);
    if (kvi_ring_target(plan_ring(w, 0)))
        had = stored_at_new_owners(plan_ring(w, 0));
    for (unsigned step = 1; kvi_ring_target(plan_ring(w, 0)); step++) {
        kv_ring_status status = KV_RING_STATUS_INIT;

        PLAN_MUST(w, kv_sim_now(w->sim) < end_ns, "the plan does not end");
        for (unsigned i = 0; i < MEMBERS; i++)
            turned |= judge(i, &plan, had + received() - before);
        if (step == abort_at) {
            int err = kv_ring_abort(w->db[0][0], plan.id, NULL);

            PLAN_MUST(w, !err || err == KV_EBUSY, "the abort fails: %s", kv_error_detail());
        }
        if (plan_draw(w, 100) == 0)
            PLAN_OK(w, kv_ring_progress(w->db[plan_draw(w, MEMBERS)][0], NULL, &status));
        kv_sim_run(w->sim, STEP_NS);
    }
    turns += turned && plan.partitions > 0;
}

Test(series, each_plan_shows_its_own_progress)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(100, 3);

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        plan_init(w, seed);
        w->rate = RATE;
        plan_form(w, MEMBERS, seed % 2);
        fill();
        turns = 0;
        /* The first plans of a seed may all be aborted, or move nothing. */
        for (unsigned i = 0; i < PLANS || turns == 0; i++) {
            PLAN_MUST(w, i < PLANS_MAX, "no sample shows a turned plan that moves partitions");
            run_plan();
        }
        plan_deinit(w);
    }
}
