/*
 * Changes of the ring in the swarm; see the header.
 */
#include "sim/cluster/swarm/changes.h"

#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/replica/stored/key.h"
#include "sim/sim_cluster.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define TURN_MS_MAX 3000u
#define AWAY_MAX    (10 * SWARM_S)
#define ASK_MS_MAX  4000u
#define HEIR_MIN    (10 * SWARM_S) /* least downtime of a machine whose address is taken over */
#define PATIENCE_NS (10 * SWARM_S) /* how long voters wait for a newcomer in an impatient run */
#define WATCH_NS    (2 * SWARM_S)  /* after a join, its plan is polled this long, every LOOK_NS */
#define LOOK_NS     (2 * SWARM_MS)
#define HEIR_MAX    (40 * SWARM_S)

static kvi_node *node_of(const swarm_changes *x, unsigned machine)
{
    const kv *db = x->cluster->machines[machine].db;

    return db ? db->store->node : NULL;
}

/* --- requests to nodes ------------------------------------------------------------------------ */

static void ended(kvi_plan_request *ask)
{
    KVI_CONTAINER_OF(ask, swarm_asking, ask)->busy = false;
}

static void begin(kvi_post *post, kvi_node *n)
{
    swarm_asking *a = KVI_CONTAINER_OF(post, swarm_asking, post);

    if (!n->cluster.ring) {
        a->busy = false;
        return;
    }
    if (a->ask.plan.what == KVI_WIRE_PLAN_BEGIN && a->ask.plan.epoch == 0)
        a->ask.plan.epoch = kvi_ring_epoch(n->cluster.ring);
    kvi_node_ask_plan(n, &a->ask);
}

/* Asks a machine's node to begin or abort a plan, or to leave. The plan gets these steps. */
static void ask_for(swarm_changes *x, unsigned machine, enum kvi_plan_request_kind what,
                    kvi_wire_plan plan, const kvi_wire_step *steps, uint32_t count)
{
    swarm_asking *a = x->asks;
    int err = KV_OK;

    while (a < x->asks + SWARM_ASKS_MAX && a->busy)
        a++;
    if (a == x->asks + SWARM_ASKS_MAX || !node_of(x, machine))
        return;
    kvi_buf_clear(&a->steps);
    for (uint32_t i = 0; i < count && !err; i++)
        err = kvi_wire_steps_put(&a->steps, &steps[i]);
    KVI_ASSERT(err == KV_OK);
    plan.steps = (kvi_wire_items){count, kvi_buf_slice(&a->steps)};
    a->busy = true;
    a->post = (kvi_post){.run = begin};
    kvi_list_init(&a->post.link);
    a->ask = (kvi_plan_request){.what = what,
                                .plan = plan,
                                .timeout_ns = swarm_between(&x->rng, 200, ASK_MS_MAX) * SWARM_MS,
                                .done = ended};
    kvi_node_post(node_of(x, machine), &a->post);
}

/* The same with one step. step NULL: abort this plan. */
static void ask(swarm_changes *x, unsigned machine, enum kvi_plan_request_kind what, uint8_t how,
                const kvi_wire_step *step, uint64_t plan)
{
    ask_for(x, machine, what, (kvi_wire_plan){.what = how, .plan = plan}, step, step ? 1 : 0);
}

/* Finds a machine whose node is a member. Returns false if there is none. */
static bool pick(swarm_changes *x, unsigned *out)
{
    unsigned count = x->cluster->plan->machines, at = (unsigned)kvt_rng_below(&x->rng, count);

    for (unsigned i = 0; i < count; i++) {
        const kvi_node *n = node_of(x, (at + i) % count);

        *out = (at + i) % count;
        if (n && n->cluster.ring && !kvi_local_is_out(&n->local))
            return true;
    }
    return false;
}

static void begin_plan(swarm_changes *x, const kvi_wire_step *step)
{
    unsigned machine;

    if (pick(x, &machine))
        ask(x, machine, KVI_PLAN_REQUEST_CHANGE, KVI_WIRE_PLAN_BEGIN, step,
            kvt_rng_next(&x->rng) | 1);
}

void swarm_changes_begin_policies(swarm_changes *x, const kvi_ring *ring,
                                  const kvi_wire_step *steps, uint32_t count, uint64_t plan)
{
    const kvi_wire_plan p = {
        .what = KVI_WIRE_PLAN_BEGIN, .plan = plan, .epoch = kvi_ring_epoch(ring)};
    unsigned machine;

    if (p.epoch > x->asked_epoch || steps->policy.n > x->asked_n)
        x->asked_n = steps->policy.n;
    x->asked_epoch = kvi_max_u64(x->asked_epoch, p.epoch);
    if (pick(x, &machine))
        ask_for(x, machine, KVI_PLAN_REQUEST_CHANGE, p, steps, count);
}

void swarm_changes_abort(swarm_changes *x, uint64_t plan)
{
    unsigned machine;

    if (pick(x, &machine))
        ask(x, machine, KVI_PLAN_REQUEST_CHANGE, KVI_WIRE_PLAN_ABORT, NULL, plan);
}

/* --- members ---------------------------------------------------------------------------------- */

/* Returns the machine of a live node; plan->machines: there is none. */
static unsigned machine_of(const swarm_changes *x, uint64_t node)
{
    unsigned i = 0;

    while (i < x->cluster->plan->machines &&
           (x->cluster->machines[i].node != node || x->cluster->machines[i].dead))
        i++;
    return i;
}

/* Returns true if the member is a client. It is one until the other nodes know that clients need
 * not be members (guests.h). */
static bool is_guest(const swarm_changes *x, const kvi_ring_member *m)
{
    char address[16];

    for (unsigned i = 0; i < SWARM_GUESTS; i++) {
        (void)snprintf(address, sizeof address, "m%u", x->cluster->plan->machines + i);
        if (strcmp(m->address, address) == 0)
            return true;
    }
    return false;
}

static bool is_dead(const swarm_changes *x, const kvi_ring_member *m)
{
    return !is_guest(x, m) && (m->lost || machine_of(x, m->node_id) == x->cluster->plan->machines);
}

unsigned swarm_changes_keepers(const swarm_changes *x, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *m = kvi_ring_members(ring, &count);
    unsigned keepers = 0;

    for (uint32_t i = 0; i < count; i++)
        keepers += m[i].weight > 0 && !m[i].missed && !is_dead(x, &m[i]);
    return keepers;
}

/* Returns the number of members that must keep data (2). A request for a policy may take effect
 * after its timeout. Two members stay in any case, so that the oracle sees their messages. */
static unsigned count_needed(const swarm_changes *x, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    uint64_t n = x->asked_epoch >= kvi_ring_epoch(ring) ? x->asked_n : 0;

    for (uint32_t i = 0; i < count; i++)
        n = kvi_max_u64(n, spaces[i].policy.n);
    return (unsigned)kvi_max_u64(n, 2);
}

bool swarm_changes_are_idle(const swarm_changes *x, const kvi_ring *ring)
{
    for (unsigned i = 0; i < SWARM_ASKS_MAX; i++)
        if (x->asks[i].busy)
            return false;
    return !kvi_ring_target(ring);
}

/* Returns true if a member with data may leave. A pending request or a plan in progress may still
 * remove one. */
static bool can_spare(const swarm_changes *x, const kvi_ring *ring)
{
    return swarm_changes_are_idle(x, ring) &&
           swarm_changes_keepers(x, ring) > count_needed(x, ring);
}

/* Returns true if the voters have to end the plan of this member without help (5). */
static bool is_left_to_voters(const swarm_changes *x, const kvi_ring *ring,
                              const kvi_ring_member *m)
{
    return x->impatient && kvi_ring_is_newcomer(ring, m) && kvi_ring_can_abandon(ring);
}

/* Declares a member lost that never returns, and removes or replaces it. Returns true if it has
 * requested something. */
static bool bury(swarm_changes *x, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *m = kvi_ring_members(ring, &count), *dead = NULL, *fresh = NULL;
    kvi_wire_step step = {.what = KVI_RING_STEP_REMOVE};
    unsigned machine;

    for (uint32_t i = 0; i < count; i++) {
        if (is_dead(x, &m[i]) && is_left_to_voters(x, ring, &m[i]))
            continue;
        if (is_dead(x, &m[i])) /* one that is not yet lost blocks the plan for any other */
            dead = dead && !dead->lost ? dead : &m[i];
        else if (m[i].weight == 0 && !m[i].missed && !is_guest(x, &m[i]))
            fresh = &m[i];
    }
    if (!dead || !pick(x, &machine))
        return false;
    step.node = dead->node_id;
    step.lost = !dead->lost;
    if (kvi_ring_target(ring) || (!dead->lost && swarm_chance(&x->rng, 50))) {
        step.lost = true;
        ask(x, machine, KVI_PLAN_REQUEST_CHANGE, KVI_WIRE_PLAN_LOSE, &step, 0);
        return !kvi_ring_target(ring);
    }
    if (dead->weight > 0 && !fresh && swarm_changes_keepers(x, ring) < count_needed(x, ring))
        return false; /* each key must keep all its replicas */
    if (fresh && dead->weight > 0 &&
        (swarm_chance(&x->rng, 70) || swarm_changes_keepers(x, ring) < count_needed(x, ring))) {
        step.what = KVI_RING_STEP_REPLACE;
        step.newcomer = fresh->node_id;
    }
    begin_plan(x, &step);
    return true;
}

/* Returns true if a machine may die permanently, because every write has another safe replica. */
static bool can_lose_replica(const swarm_changes *x)
{
    const swarm_plan *p = x->cluster->plan;

    return !x->died && !p->rot && !p->unreadable && !p->single;
}

/* Returns true if a machine may be missing for a while. A disk that failed permanently may have
 * held the only copy of some data, and so may this machine's disk until it is back. Until then no
 * other disk may lose anything (swarm_plan.unreadable). */
static bool can_miss(const swarm_changes *x, unsigned machine)
{
    const swarm_cluster *c = x->cluster;

    if (x->ends || !can_lose_replica(x) || swarm_cluster_up(c) < 3)
        return false;
    for (unsigned i = 0; i < c->plan->machines; i++)
        if (c->machines[i].ailing || c->machines[i].rotten)
            return false;
    return c->machines[machine].db != NULL;
}

/* Gives a new machine the address of one that goes down, and thereby its place in the ring. The old
 * one returns at another address, with all its data, as the same node (decisions/missed.c). */
static bool take_place(swarm_changes *x, unsigned heir)
{
    swarm_cluster *c = x->cluster;
    unsigned away = (unsigned)kvt_rng_below(&x->rng, c->plan->machines);
    char address[sizeof c->machines->address];

    if (!can_miss(x, away))
        return true;
    memcpy(address, c->machines[away].address, sizeof address);
    swarm_cluster_kill(c, away, swarm_chance(&x->rng, 50));
    c->machines[away].up_at = kv_sim_now(c->sim) + swarm_between(&x->rng, HEIR_MIN, HEIR_MAX);
    x->died = true;
    x->heirs++;
    return swarm_cluster_rename(c, away, NULL) && swarm_cluster_rename(c, heir, address);
}

/* Wipes the disks of machines whose nodes have left, and starts them again as new nodes. */
static bool come_back(swarm_changes *x, unsigned i)
{
    swarm_machine *m = &x->cluster->machines[i];
    const kvi_node *n = node_of(x, i);
    uint64_t now = kv_sim_now(x->cluster->sim);

    if (n && kvi_local_is_out(&n->local)) {
        swarm_cluster_kill(x->cluster, i, swarm_chance(&x->rng, 70));
        m->dead = true;
        x->leaves++;
    }
    if (!m->dead)
        return true;
    if (x->joins_at[i] == 0)
        x->joins_at[i] = now + swarm_between(&x->rng, 0, AWAY_MAX);
    if (x->joins_at[i] > now)
        return true;
    x->joins_at[i] = 0;
    x->joins++;
    x->watch_until = now + WATCH_NS;
    if (x->cluster->plan->days & 1u << SWARM_DAY_MOVES && !take_place(x, i))
        return false;
    return swarm_cluster_renew(x->cluster, i);
}

/* --- changes ---------------------------------------------------------------------------------- */

/* Lets a machine die permanently: once per run, and not if other disks may lose the same data,
 * before or after. */
static void die(swarm_changes *x, unsigned machine)
{
    if (!can_lose_replica(x) || !x->cluster->machines[machine].db ||
        swarm_cluster_up(x->cluster) < 2)
        return;
    x->died = true;
    x->deaths++;
    swarm_cluster_kill(x->cluster, machine, false);
    x->cluster->machines[machine].dead = true;
}

/* Shortens the times after which the voters abort a plan, and lets a newcomer die now and then. */
static void try_patience(swarm_changes *x)
{
    for (unsigned i = 0; i < x->cluster->plan->machines; i++) {
        const kvi_ring *ring = swarm_cluster_ring(x->cluster);
        kvi_node *n = node_of(x, i);
        const kvi_ring_member *m = n && ring ? kvi_ring_member_of(ring, n->cluster.self) : NULL;

        if (n)
            n->decisions.hostage_ns = n->decisions.silent_ns = PATIENCE_NS;
        if (m && !x->ends && kvi_ring_is_newcomer(ring, m) && swarm_chance(&x->rng, 50))
            die(x, i);
    }
}

static void change(swarm_changes *x, const kvi_ring *ring)
{
    static const char *const ZONES[] = {"", "east", "west"};
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);
    const kvi_ring_member *m = &members[kvt_rng_below(&x->rng, count)];
    /* A newcomer without data may leave at any time. One that waits for its weight may be about to
     * take the place of a member that is away, and then owns data. */
    bool may_leave = can_spare(x, ring) || (m->weight == 0 && m->wanted == 0);
    kvi_wire_step step = {.what = KVI_RING_STEP_WEIGHT, .node = m->node_id};
    unsigned machine = machine_of(x, m->node_id);

    /* Removed while it is away, a node returns as a new one. */
    if (is_dead(x, m) || is_guest(x, m) || m->missed)
        return;
    switch (kvt_rng_below(&x->rng, 8)) {
    case 0:
        step.what = KVI_RING_STEP_ZONE;
        step.zone = kvi_slice_of(ZONES[1], strlen(ZONES[1]));
        if (strcmp(m->zone, ZONES[1]) == 0)
            step.zone = kvi_slice_of(ZONES[2], strlen(ZONES[2]));
        begin_plan(x, &step);
        break;
    case 1:
    case 2:
        if (!may_leave)
            break;
        step.what = KVI_RING_STEP_REMOVE;
        begin_plan(x, &step);
        break;
    case 3:
    case 4:
        step.what = KVI_RING_STEP_REMOVE;
        if (may_leave)
            ask(x, machine, KVI_PLAN_REQUEST_LEAVE, KVI_WIRE_PLAN_BEGIN, &step, 0);
        break;
    case 5:
        if (may_leave && !x->impatient)
            die(x, machine);
        break;
    default:
        step.weight = m->weight == 0 ? 100 : (uint16_t)(50 * swarm_between(&x->rng, 0, 4));
        if (step.weight > 0 || may_leave)
            begin_plan(x, &step);
        break;
    }
}

static void count_plans(swarm_changes *x, const kvi_ring *ring)
{
    bool moving = kvi_ring_target(ring) != NULL;

    if (kvi_ring_epoch(ring) <= x->epoch)
        return;
    x->epoch = kvi_ring_epoch(ring);
    x->plans += moving && !x->moving;
    x->aborts += !moving && x->moving && kvi_ring_plan_id(ring) == 0;
    x->moving = moving;
}

/* Gives a weight to a member that has none, before the run ends. */
static void give_weight(swarm_changes *x, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *m = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; i < count; i++) {
        const kvi_wire_step step = {
            .what = KVI_RING_STEP_WEIGHT, .weight = 100, .node = m[i].node_id};

        if (m[i].weight == 0 && m[i].wanted == 0 && !is_dead(x, &m[i]) && !is_guest(x, &m[i])) {
            begin_plan(x, &step);
            return;
        }
    }
}

/* Returns true if a node is lost although its disk is intact. No request declares that. */
static bool is_lost_alive(const swarm_changes *x, const kvi_ring *ring)
{
    swarm_cluster *c = x->cluster;

    for (unsigned i = 0; ring && i < c->plan->machines; i++) {
        if (c->machines[i].dead || !kvi_ring_is_lost(ring, c->machines[i].node))
            continue;
        (void)snprintf(c->why, sizeof c->why, "machine %u was declared lost, but has its data", i);
        return true;
    }
    return false;
}

uint64_t swarm_changes_step(swarm_changes *x)
{
    const kvi_ring *ring = swarm_cluster_ring(x->cluster);

    if (is_lost_alive(x, ring))
        return UINT64_MAX;
    for (unsigned i = 0; i < x->cluster->plan->machines; i++)
        if (!come_back(x, i))
            return UINT64_MAX;
    if (x->impatient)
        try_patience(x);
    if (x->impatient && !x->died && !x->ends && kv_sim_now(x->cluster->sim) < x->watch_until)
        return LOOK_NS;
    ring = swarm_cluster_ring(x->cluster);
    if (ring && kvi_ring_stage(ring) == KVI_RING_SERVING) {
        count_plans(x, ring);
        if (bury(x, ring))
            return swarm_between(&x->rng, 100, TURN_MS_MAX) * SWARM_MS;
        if (x->ends && !kvi_ring_target(ring))
            give_weight(x, ring);
        else if (!x->ends && !(x->impatient && x->died) && kvi_ring_target(ring) &&
                 swarm_chance(&x->rng, 8))
            swarm_changes_abort(x, kvi_ring_plan_id(ring));
        for (unsigned i = 0; i < 2 && !x->ends; i++) {
            ring = swarm_cluster_ring(x->cluster); /* the holder of the last one may have died */
            if (ring && (i == 0 ? swarm_chance(&x->rng, 70) : swarm_chance(&x->rng, 30)))
                change(x, ring);
        }
    }
    return swarm_between(&x->rng, 100, TURN_MS_MAX) * SWARM_MS;
}

/* --- the end ---------------------------------------------------------------------------------- */

void swarm_changes_end(swarm_changes *x)
{
    x->ends = true;
}

bool swarm_has_orphans(kvi_node *n)
{
    kvi_lsm_bounds all = {0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    bool found = false;
    int err = kvi_lsm_iter_open(n->storage.lsm, &all, KVI_LSM_SEQ_LATEST, &it);

    KVI_ASSERT(err == KV_OK);
    while (!found && kvi_lsm_iter_next(it, &e) == KV_OK) {
        kvi_slice key;
        uint64_t token;
        uint32_t space;

        found = kvi_key_parse_data(e.key, &space, &token, &key) == KV_OK &&
                !kvi_cluster_holds(&n->cluster, space, token);
    }
    kvi_lsm_iter_close(it);
    return found;
}

/* The search takes none of the disk's time. It is repeated more often than a slow disk could serve
 * it, so the node would never get to delete what it finds. */
static bool keeps_orphans(const swarm_changes *x, unsigned i)
{
    bool found = swarm_has_orphans(node_of(x, i));

    (void)kvi_sim_fs_take_traffic(x->cluster->sim->machines[i].env.fs);
    return found;
}

/* Returns what is wrong with a machine at the end; NULL: nothing. */
static const char *fault_of(const swarm_changes *x, unsigned i, const kvi_ring *ring)
{
    const kvi_node *n = node_of(x, i);
    const kvi_ring_member *m = n ? kvi_ring_member_of(ring, n->cluster.self) : NULL;

    if (!n || x->cluster->machines[i].dead)
        return "is down";
    if (!m)
        return kvi_local_is_out(&n->local) ? "was removed" : "is no member";
    if (m->weight == 0)
        return "has no weight";
    if (!n->cluster.ring || kvi_ring_epoch(n->cluster.ring) != kvi_ring_epoch(ring))
        return "has an older document";
    return NULL;
}

/* Returns which member the ring waits for, according to the node that knows most about it. */
static const char *awaited(const swarm_changes *x)
{
    static kvi_plan_state best;

    best = (kvi_plan_state){.blockers = UINT32_MAX};
    for (unsigned i = 0; i < x->cluster->plan->machines; i++) {
        const kvi_node *n = node_of(x, i);
        kvi_plan_state state;

        if (!n || !n->cluster.ring || kvi_local_is_out(&n->local))
            continue;
        kvi_node_plan_state(n, &state);
        if (state.blockers < best.blockers)
            best = state;
    }
    return best.why;
}

bool swarm_changes_settled(swarm_changes *x, char *why, size_t size)
{
    const kvi_ring *ring = swarm_cluster_ring(x->cluster);
    uint32_t count = 0;

    for (unsigned i = 0; ring && i < x->cluster->plan->machines; i++) {
        const char *fault = fault_of(x, i, ring);

        if (!fault)
            continue;
        (void)snprintf(why, size, "machine %u %s; %s", i, fault, awaited(x));
        return false;
    }
    for (unsigned i = 0; i < SWARM_ASKS_MAX; i++)
        if (x->asks[i].busy) { /* a node that has asked to leave would still do so */
            (void)snprintf(why, size, "something is still asked for");
            return false;
        }
    if (ring)
        (void)kvi_ring_members(ring, &count);
    if (!ring || count != x->cluster->plan->machines || kvi_ring_target(ring) ||
        kvi_ring_has_waiting(ring)) {
        (void)snprintf(why, size, "%u members, and %s plan is under way; %s", (unsigned)count,
                       ring && kvi_ring_target(ring) ? "a" : "no", awaited(x));
        return false;
    }
    for (unsigned i = 0; i < x->cluster->plan->machines; i++)
        if (keeps_orphans(x, i)) {
            (void)snprintf(why, size, "machine %u keeps what others own", i);
            return false;
        }
    return true;
}

void swarm_changes_init(swarm_changes *x, swarm_cluster *c, uint64_t seed)
{
    memset(x, 0, sizeof *x);
    x->cluster = c;
    x->impatient = kvi_mix64(seed) % 3 == 0;
    kvt_rng_init(&x->rng, seed ^ UINT64_C(0x52696e67));
    for (unsigned i = 0; i < SWARM_ASKS_MAX; i++)
        kvi_buf_init(&x->asks[i].steps, &c->mem);
}

void swarm_changes_deinit(swarm_changes *x)
{
    for (unsigned i = 0; i < SWARM_ASKS_MAX; i++) {
        KVI_ASSERT(!x->asks[i].busy);
        kvi_buf_deinit(&x->asks[i].steps);
    }
}
