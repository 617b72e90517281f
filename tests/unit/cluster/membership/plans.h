/*
 * A serving cluster whose ring changes. A stub replaces the code that moves data. run() checks
 * after each millisecond that no two nodes are further apart than adjacent stages of a plan
 * (ring/ring.h).
 */
#ifndef KVT_UNIT_MEMBERSHIP_PLANS_H
#define KVT_UNIT_MEMBERSHIP_PLANS_H

#include "cluster/decisions/impl.h"
#include "cluster/membership/impl.h"
#include "support/nodes.h"

#define EPOCHS_MAX 200u

static struct {
    bool now[NODES_MAX]; /* the node was told to move data */
    bool stuck;          /* no node completes its moves */
    int err;
} moving;

/* For each epoch: the number of stages since the start, from 1; 0: not seen yet. */
static unsigned stage_of[EPOCHS_MAX];
static nodes *n;

static inline unsigned index_of(const kvi_node *node)
{
    unsigned i = 0;

    while (n->m[i].identity.node_id != node->cluster.self)
        i++;
    return i;
}

static inline void move_start(void *user)
{
    const kvi_node *node = user;
    const kvi_ring *ring = kvi_node_ring(node);

    cr_assert_not_null(kvi_ring_target(ring));
    moving.now[index_of(node)] = true;
}

static inline void move_progress(void *user, kvi_wire_progress *out)
{
    const kvi_node *node = user;

    out->complete = moving.now[index_of(node)] && !moving.stuck && !moving.err;
    out->err = moving.err;
    out->bytes = 1000;
    out->bytes_done = out->complete ? 1000 : 400;
    out->partitions = 10;
    out->partitions_done = out->complete ? 10 : 4;
}

static const kvi_mover mover = {move_start, move_progress, NULL, NULL};

static inline void open_node(unsigned i)
{
    nodes_open(n, i);
    n->m[i].node->decisions.mover = &mover;
}

/* --- the invariant ---------------------------------------------------------------------------- */

/* Returns the stage of the plan: 0: no plan; 1: begun; 2: turned. */
static inline unsigned phase(const kvi_ring *ring)
{
    return kvi_ring_target(ring) ? 1 + kvi_ring_is_turned(ring) : 0;
}

/* Returns true if the node is open and a member whose messages the others accept. They ignore a
 * member that was removed, lost or missed, even if it does not know that yet. */
static inline bool counts(unsigned i)
{
    const kvi_node *node = n->m[i].node;

    if (!node || !node->cluster.ring || kvi_local_is_out(&node->local))
        return false;
    for (unsigned k = 0; k < n->count; k++) {
        const kvi_ring *ring = n->m[k].node ? kvi_node_ring(n->m[k].node) : NULL;

        if (ring && kvi_ring_epoch(ring) > kvi_ring_epoch(node->cluster.ring) &&
            (!kvi_ring_member_of(ring, node->cluster.self) ||
             kvi_ring_is_lost(ring, node->cluster.self) ||
             kvi_ring_is_missed(ring, node->cluster.self)))
            return false;
    }
    return true;
}

/* Returns the number of stages up to the epoch of this document. An abort counts as one stage back.
 * Epochs are first seen in ascending order, and each is counted then. */
static inline unsigned steps_before(const kvi_ring *ring)
{
    static unsigned last_phase, steps;
    uint64_t epoch = kvi_ring_epoch(ring);

    cr_assert_lt(epoch, EPOCHS_MAX);
    if (stage_of[epoch] == 0) {
        if (stage_of[0] == 0) {
            last_phase = 0;
            steps = 1;
        }
        stage_of[0] = 1;
        if (last_phase == 1 && phase(ring) == 0)
            steps--;
        else
            steps += (phase(ring) + 3 - last_phase) % 3;
        last_phase = phase(ring);
        stage_of[epoch] = steps;
    }
    return stage_of[epoch];
}

static inline void check_neighbours(void)
{
    unsigned least = UINT32_MAX, most = 0;

    for (unsigned i = 0; i < n->count; i++) {
        unsigned steps = counts(i) ? steps_before(n->m[i].node->cluster.ring) : 0;

        if (steps == 0)
            continue;
        least = steps < least ? steps : least;
        most = steps > most ? steps : most;
    }
    cr_assert(most <= least + 1 || least == UINT32_MAX, "stages %u and %u at once", least, most);
}

static inline void run(unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        nodes_run(n, 1);
        check_neighbours();
    }
}

/* Makes `count` machines. The nodes of the first three form a cluster, which starts to serve. */
static inline void begin(unsigned count)
{
    memset(&moving, 0, sizeof moving);
    memset(stage_of, 0, sizeof stage_of);
    n = nodes_begin(count);
    for (unsigned i = 0; i < 3; i++)
        open_node(i);
    run(3000);
    kvi_node_want_serving(n->m[0].node);
    run(500);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(kvi_ring_stage(n->m[i].node->cluster.ring), KVI_RING_SERVING);
}

/* Does the same with four members, so that no node has all partitions. */
static inline void begin_four(void)
{
    begin(4);
    open_node(3);
    run(5000);
    memset(moving.now, 0, sizeof moving.now);
}

static inline void end(void)
{
    nodes_end(n);
}

/* --- requests --------------------------------------------------------------------------------- */

typedef struct planning {
    kvi_plan_request ask;
    kvi_buf steps;
    bool ended;
} planning;

static inline void planned(kvi_plan_request *ask)
{
    KVI_CONTAINER_OF(ask, planning, ask)->ended = true;
}

static inline void ask_begin(planning *p, unsigned at, enum kvi_plan_request_kind what,
                             unsigned timeout_ms)
{
    kvi_node *node = n->m[at].node;

    p->ended = false;
    p->ask.what = what;
    p->ask.timeout_ns = timeout_ms * MS;
    p->ask.done = planned;
    kvi_node_update_time(node);
    kvi_node_ask_plan(node, &p->ask);
}

static inline void step_of(planning *p, const kvi_wire_step *step)
{
    memset(p, 0, sizeof *p);
    kvi_buf_init(&p->steps, &n->mem);
    if (step) {
        OK(kvi_wire_steps_put(&p->steps, step));
        p->ask.plan.steps = (kvi_wire_items){1, kvi_buf_slice(&p->steps)};
    }
}

static inline void plan(planning *p, unsigned at, const kvi_wire_step *step)
{
    static uint64_t last_plan;

    step_of(p, step);
    p->ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    p->ask.plan.plan = ++last_plan;
    p->ask.plan.epoch = kvi_ring_epoch(n->m[at].node->cluster.ring);
    ask_begin(p, at, KVI_PLAN_REQUEST_CHANGE, 2000);
}

static inline int wait_for(planning *p)
{
    for (unsigned ms = 0; ms < 60000 && !p->ended; ms++)
        run(1);
    cr_assert(p->ended);
    kvi_buf_deinit(&p->steps);
    return p->ask.err;
}

static inline kvi_wire_step weight(unsigned i, uint16_t w)
{
    return (kvi_wire_step){
        .what = KVI_RING_STEP_WEIGHT, .weight = w, .node = n->m[i].identity.node_id};
}

static inline kvi_wire_step removal(unsigned i, bool lost)
{
    return (kvi_wire_step){
        .what = KVI_RING_STEP_REMOVE, .lost = lost, .node = n->m[i].identity.node_id};
}

static inline int abort_plan(unsigned at)
{
    planning p;

    step_of(&p, NULL);
    p.ask.plan.what = KVI_WIRE_PLAN_ABORT;
    p.ask.plan.plan = kvi_ring_plan_id(n->m[at].node->cluster.ring);
    ask_begin(&p, at, KVI_PLAN_REQUEST_CHANGE, 2000);
    return wait_for(&p);
}

static inline int lose(unsigned at, unsigned i)
{
    const kvi_wire_step step = removal(i, true);
    planning p;

    step_of(&p, &step);
    p.ask.plan.what = KVI_WIRE_PLAN_LOSE;
    ask_begin(&p, at, KVI_PLAN_REQUEST_CHANGE, 2000);
    return wait_for(&p);
}

static inline uint16_t weight_of(unsigned at, unsigned i)
{
    const kvi_ring_member *m =
        kvi_ring_member_of(n->m[at].node->cluster.ring, n->m[i].identity.node_id);

    return m ? m->weight : 0;
}

static inline bool has(unsigned at, unsigned i)
{
    return kvi_ring_member_of(n->m[at].node->cluster.ring, n->m[i].identity.node_id) != NULL;
}

static inline void crash(unsigned i)
{
    nodes_close(n, i);
    moving.now[i] = false;
}

/* Returns the voter that drives the plan now. */
static inline unsigned driver(void)
{
    uint64_t first = kvi_voters_pick(&n->m[0].node->decisions, 0);
    unsigned i = 0;

    while (n->m[i].identity.node_id != first)
        i++;
    return i;
}

/* Asks for a keyspace at node i, as kv_space() does. Returns true if the cluster has created it. */
static inline bool asks_for_space(unsigned i, const char *name)
{
    asking a;

    nodes_ask(n, i, &a, name, NULL);
    run(2500);
    return a.ended == 1 && a.ask.err == KV_OK;
}

/* Cuts node i off from all others, or connects it again. */
static inline void cut_node(unsigned i, bool off)
{
    for (unsigned k = 0; k < n->count; k++)
        n->net.cuts[i * n->count + k] = n->net.cuts[k * n->count + i] = off && k != i;
}

#endif
