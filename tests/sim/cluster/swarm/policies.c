/*
 * Changes of policies in the swarm; see the header, to which the numbers in parentheses refer.
 */
#include "sim/cluster/swarm/policies.h"

#include <stdio.h>
#include <string.h>

#include "cluster/ring/policy.h"

#define PAUSE_MAX_NS (8 * SWARM_S)
#define DOOM_MAX_NS  (150 * SWARM_MS) /* from the request for a plan to that for its abort */
#define WAIT_STEP_NS (500 * SWARM_MS)
#define WAIT_STEPS   600u
#define BOTH_SPACES  3u /* a bit for each */

static const char *const NAMES[SWARM_SPACES] = {"", SWARM_STRONG};

static const kvi_ring_policy *policy_of(const kvi_ring *ring, unsigned space)
{
    return &kvi_ring_space_named(ring, NAMES[space])->policy;
}

/* Draws r and w for the n of a policy (1, 2). Like the clients, it avoids r = 1 if disks corrupt
 * data. */
static void draw_quorums(swarm_policies *x, kvi_wire_policy *p)
{
    const swarm_plan *plan = x->changes->cluster->plan;

    p->r = p->w = KV_QUORUM;
    if (p->mode == KV_STRONG || swarm_chance(&x->rng, 35))
        return;
    p->w = (uint8_t)swarm_between(&x->rng, plan->single ? 1 : 2, p->n);
    p->r = (uint8_t)(p->n - p->w + 1);
    if (p->r == 1 && plan->rot)
        p->r = 2;
    if (p->r == p->n && swarm_chance(&x->rng, 50))
        p->r = KV_ALL;
    if (p->w == p->n && swarm_chance(&x->rng, 50))
        p->w = KV_ALL;
}

/* Returns 0 if too few members keep data (1, 2). */
static unsigned draw_n(swarm_policies *x, const kvi_ring *ring)
{
    unsigned least = x->changes->cluster->plan->single ? 1 : 2;
    uint64_t most = kvi_min_u64(swarm_changes_keepers(x->changes, ring), SWARM_N_MAX);

    return least <= most ? (unsigned)swarm_between(&x->rng, least, most) : 0;
}

/* Requests a plan, and returns its id. spaces: a bit for each keyspace that gets this n. */
static uint64_t begin_plan(swarm_policies *x, const kvi_ring *ring, unsigned spaces, unsigned n)
{
    uint64_t plan = kvt_rng_next(&x->rng) | 1;
    kvi_wire_step steps[SWARM_SPACES];
    uint32_t count = 0;

    for (unsigned i = 0; i < SWARM_SPACES; i++) {
        if (!(spaces >> i & 1))
            continue;
        steps[count] = (kvi_wire_step){.what = KVI_WIRE_STEP_POLICY,
                                       .space = kvi_slice_of(NAMES[i], strlen(NAMES[i])),
                                       .policy = kvi_requests_wire_policy(policy_of(ring, i))};
        steps[count].policy.n = (uint8_t)n;
        draw_quorums(x, &steps[count++].policy);
    }
    swarm_changes_begin_policies(x->changes, ring, steps, count, plan);
    return plan;
}

static void begin_any_plan(swarm_policies *x, const kvi_ring *ring)
{
    unsigned n = draw_n(x, ring), old = policy_of(ring, 0)->n;
    unsigned spaces = swarm_chance(&x->rng, 65) ? 1 : 2;
    uint64_t plan;

    if (n == 0)
        return;
    /* clones.c needs one n for both. */
    if (old == policy_of(ring, 1)->n &&
        (x->changes->cluster->plan->copies || swarm_chance(&x->rng, 75)))
        spaces = BOTH_SPACES;
    plan = begin_plan(x, ring, spaces, n);
    x->doomed = swarm_chance(&x->rng, 25) ? plan : 0;
}

/* Counts what has become of the plans since the last document. */
static void count_plans(swarm_policies *x, const kvi_ring *ring)
{
    uint64_t *judged = x->changes->cluster->judged;

    if (kvi_ring_epoch(ring) <= x->epoch)
        return;
    for (unsigned i = 0; i < SWARM_SPACES; i++) {
        const kvi_ring_policy *now = policy_of(ring, i);

        if (x->epoch != 0 && !kvi_ring_same_policy(now, &x->last[i]))
            judged[now->n > x->last[i].n   ? SWARM_COUNT_MORE_REPLICAS
                   : now->n < x->last[i].n ? SWARM_COUNT_FEWER_REPLICAS
                                           : SWARM_COUNT_OTHER_QUORUMS]++;
        x->last[i] = *now;
    }
    judged[SWARM_COUNT_POLICY_ABORTS] += x->changing && kvi_ring_plan_id(ring) == 0;
    x->changing = kvi_ring_effective_n(ring, KVI_RING_CHANGING) > 0;
    x->epoch = kvi_ring_epoch(ring);
}

void swarm_policies_step(swarm_policies *x)
{
    const swarm_cluster *c = x->changes->cluster;
    const kvi_ring *ring = c->plan->policies ? swarm_cluster_ring(c) : NULL;
    uint64_t now = kv_sim_now(c->sim);

    if (!ring || !kvi_ring_space_named(ring, SWARM_STRONG))
        return;
    count_plans(x, ring);
    if (now < x->due_ns)
        return;
    if (kvi_ring_target(ring) && x->doomed == kvi_ring_plan_id(ring)) {
        swarm_changes_abort(x->changes, x->doomed);
        x->doomed = 0;
    } else if (swarm_changes_are_idle(x->changes, ring)) {
        begin_any_plan(x, ring);
    } else {
        return;
    }
    x->due_ns = now + kvt_rng_below(&x->rng, x->doomed ? DOOM_MAX_NS : PAUSE_MAX_NS);
}

bool swarm_policies_change(swarm_policies *x, unsigned n)
{
    swarm_cluster *c = x->changes->cluster;
    char why[200] = "";

    if (!c->plan->policies)
        return true;
    if (n == 0)
        n = draw_n(x, swarm_cluster_ring(c));
    for (unsigned i = 0; i < WAIT_STEPS; i++) {
        const kvi_ring *ring = swarm_cluster_ring(c);

        count_plans(x, ring);
        if (policy_of(ring, 0)->n != n && swarm_changes_are_idle(x->changes, ring))
            (void)begin_plan(x, ring, BOTH_SPACES, n);
        else if (swarm_changes_settled(x->changes, why, sizeof why))
            return true;
        kv_sim_run(c->sim, WAIT_STEP_NS);
    }
    (void)snprintf(c->why, sizeof c->why, "stuck: n does not become %u: %s", n, why);
    return false;
}

void swarm_policies_init(swarm_policies *x, swarm_changes *changes)
{
    *x = (swarm_policies){.changes = changes};
    kvt_rng_init(&x->rng, changes->cluster->plan->seed ^ UINT64_C(0x51756f72756d));
    x->due_ns = kvt_rng_below(&x->rng, PAUSE_MAX_NS);
}
