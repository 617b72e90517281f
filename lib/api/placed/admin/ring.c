/*
 * Changes of the ring: plans (estimate, commit, abort, progress), lost members, and leaving. The
 * node passes each request to the cluster (membership/plans.c) while the caller waits.
 *
 * A plan is sent as its list of changes. Its id is a hash of the changes and the ring's epoch, so
 * nothing is stored between kv_ring_plan() and kv_ring_commit(), and a repeated commit refers to
 * the same plan.
 */
#include <stdio.h>

#include "api/check.h"
#include "api/placed/admin/plan_estimate.h"
#include "api/placed/admin/redundancy.h"
#include "api/placed/placed.h"
#include "system/base/error.h"
#include "system/base/hash.h"
#include "system/os/cancel.h"

static_assert(sizeof((kv_ring_status){0}.why) >= KVI_BLOCKER_TEXT_MAX, "a reason fits");
static_assert(KV_RING_CHANGES_MAX == KVI_RING_STEPS_MAX, "what is taken can be sent");
static_assert((int)KV_RING_WEIGHT == KVI_RING_STEP_WEIGHT &&
                  (int)KV_RING_ZONE == KVI_RING_STEP_ZONE &&
                  (int)KV_RING_REMOVE == KVI_RING_STEP_REMOVE &&
                  (int)KV_RING_REPLACE == KVI_RING_STEP_REPLACE &&
                  (int)KV_RING_POLICY == KVI_RING_STEP_POLICY &&
                  KV_RING_POLICY == KVI_WIRE_STEP_POLICY,
              "changes have the numbers of steps");

/* --- requests to the node --------------------------------------------------------------------- */

typedef struct asking {
    kvi_api_owner_call owner_call;
    kvi_plan_request ask;
    kvi_node *node; /* used by the owner thread only */
    kvi_buf steps;  /* encoded steps of ask.plan */
    /* KVI_PLAN_REQUEST_PROGRESS fills the fields below with the node's state at the end of the
     * request. */
    kvi_plan_state state;
    bool settled, awaited, turned;
    kvi_buf document;
    int err; /* the result of encoding the document */
} asking;

static void read_state(asking *x)
{
    const kvi_ring *ring = kvi_node_ring(x->node);

    kvi_node_plan_state(x->node, &x->state);
    x->settled = !kvi_ring_target(ring);
    x->turned = kvi_ring_is_turned(ring);
    x->awaited = kvi_ring_has_waiting(ring);
    x->err = kvi_ring_encode(ring, &x->document);
}

static void done(kvi_plan_request *ask)
{
    asking *x = KVI_CONTAINER_OF(ask, asking, ask);

    if (!ask->err && ask->what == KVI_PLAN_REQUEST_PROGRESS)
        read_state(x);
    kvi_api_owner_call_end(&x->owner_call);
}

static void run(kvi_post *post, kvi_node *n)
{
    asking *x =
        KVI_CONTAINER_OF(KVI_CONTAINER_OF(post, kvi_api_owner_call, post), asking, owner_call);

    x->node = n;
    kvi_node_ask_plan(n, &x->ask);
}

static void asking_init(asking *x, const kv *db)
{
    memset(x, 0, sizeof *x);
    kvi_buf_init(&x->steps, db->store->env.mem);
    kvi_buf_init(&x->document, db->store->env.mem);
}

static void asking_deinit(asking *x)
{
    kvi_buf_deinit(&x->steps);
    kvi_buf_deinit(&x->document);
}

static int add_step(asking *x, const kvi_wire_step *step)
{
    x->ask.plan.steps.count++;
    return kvi_wire_steps_put(&x->steps, step);
}

static int ask(const kv *db, asking *x, enum kvi_plan_request_kind what, const kv_op *op)
{
    x->ask.what = what;
    x->ask.timeout_ns = kvi_api_timeout_ns(db->store, op);
    x->ask.done = done;
    x->ask.plan.steps.bytes = kvi_buf_slice(&x->steps);
    kvi_api_owner_call_run(db->store, &x->owner_call, run);
    if (x->ask.err)
        return kvi_error_set(x->ask.err, "%s", x->ask.detail);
    return x->err ? kvi_error_set(x->err, "cannot allocate memory for a copy of the ring") : KV_OK;
}

/* --- arguments -------------------------------------------------------------------------------- */

/* Runs first in each public call of this file, and is the call's cancellation point. If the program
 * was built with an older kv_op, converts *given into `own`, and points *given there. */
static int check(const kv *db, const kv_op **given, kv_op *own)
{
    kvi_os_cancel_point();
    *given = KVI_CURRENT_STRUCT(*given, own);
    return kvi_api_check_cluster_call(db, *given, "changes of the ring");
}

/* Checks that a call which changes the ring is valid and allowed. */
static int check_may(const kv *db, const kv_op **op, kv_op *own)
{
    int err = check(db, op, own);

    return err ? err : kvi_api_check_writable(db->store);
}

/* Returns the reason if a field is missing or belongs to another kind of change; NULL: the
 * change is valid. */
static const char *wrong_field(const kv_ring_change *c, bool may_lose)
{
    bool is_policy = c->what == KV_RING_POLICY;

    if (c->what == 0 || c->what > KV_RING_POLICY)
        return "what is not one of KV_RING_WEIGHT to KV_RING_POLICY";
    if (c->what == KV_RING_LOSE && !may_lose)
        return "what is KV_RING_LOSE, which is only for kv_ring_redundancy()";
    if ((c->node == 0) != is_policy)
        return is_policy ? "node must be 0 for KV_RING_POLICY" : "node is 0, which is not a member";
    if ((c->space != NULL) != is_policy || (c->policy != NULL) != is_policy)
        return "space and policy must be set for KV_RING_POLICY, and only for it";
    if (c->space && strlen(c->space) > KVI_RING_NAME_MAX)
        return "space is longer than 255 bytes";
    if (c->weight != 0 && c->what != KV_RING_WEIGHT)
        return "weight is only for KV_RING_WEIGHT";
    if ((c->newcomer != 0) != (c->what == KV_RING_REPLACE))
        return "newcomer must be set for KV_RING_REPLACE, and only for it";
    if ((c->zone != NULL) != (c->what == KV_RING_ZONE))
        return "zone must be set for KV_RING_ZONE, and only for it";
    if (c->zone && strlen(c->zone) > KVI_RING_ZONE_MAX)
        return "zone is longer than 63 bytes";
    return NULL;
}

static int check_change(const kv_ring_change *c, bool may_lose)
{
    int err = kvi_api_check_struct("kv_ring_change", c->size, sizeof *c, c->flags, 0);
    const char *wrong;

    if (!err)
        err = kvi_api_check_reserved(c->reserved, sizeof c->reserved, "kv_ring_change.reserved");
    if (err)
        return err;
    wrong = wrong_field(c, may_lose);
    return wrong ? kvi_error_set(KV_EINVAL, "kv_ring_change.%s", wrong) : KV_OK;
}

static int check_plan(const kv_plan *plan)
{
    int err = kvi_api_check_not_null(plan, "plan");

    if (!err)
        err = kvi_api_check_struct("kv_plan", plan->size, sizeof *plan, plan->flags, 0);
    if (!err)
        err = kvi_api_check_not_null(plan->changes, "kv_plan.changes");
    if (!err && (plan->change_count == 0 || plan->change_count > KV_RING_CHANGES_MAX))
        err = kvi_error_set(KV_EINVAL, "kv_plan.change_count is %zu; it must be 1 to %u",
                            plan->change_count, KV_RING_CHANGES_MAX);
    for (size_t i = 0; !err && i < plan->change_count; i++)
        err = check_change(&plan->changes[i], false);
    return err;
}

static int check_moves(const kv_plan *plan)
{
    if (!plan->moves)
        return KV_OK;
    return kvi_api_check_array("kv_ring_move", plan->moves, plan->move_count, sizeof *plan->moves);
}

/* A plan and its changes, converted from the structs of a program built with an older header. */
typedef struct plan_copy {
    kv_plan plan;
    kv_ring_change changes[KV_RING_CHANGES_MAX];
} plan_copy;

/* Converts an older program's plan and its changes to the current layout, like
 * KVI_CURRENT_STRUCT(). Invalid structs stay unconverted, and check_plan() refuses them. */
static const kv_plan *current_plan(const kv_plan *given, plan_copy *own)
{
    const kv_plan *plan = KVI_CURRENT_STRUCT(given, &own->plan);
    const kv_ring_change *changes = plan && plan->size == sizeof *plan ? plan->changes : NULL;

    if (!changes || changes->size >= sizeof *changes || plan->change_count > KV_RING_CHANGES_MAX ||
        kvi_api_check_array("kv_ring_change", changes, plan->change_count, sizeof *changes))
        return plan;
    own->plan = *plan;
    own->plan.changes = own->changes;
    for (size_t i = 0; i < plan->change_count; i++)
        (void)kvi_struct_copy_in(kvi_struct_array_at(changes, i), &own->changes[i],
                                 sizeof *changes);
    return &own->plan;
}

/* --- plans ------------------------------------------------------------------------------------ */

static int add_changes(const kv *db, asking *x, const kv_plan *plan)
{
    int err = KV_OK;

    for (size_t i = 0; i < plan->change_count && !err; i++) {
        kvi_ring_step s;

        err = kvi_api_plan_step(db->store, &plan->changes[i], &s);
        if (!err)
            err = add_step(x, &(kvi_wire_step){.what = s.what,
                                               .weight = s.weight,
                                               .node = s.node_id,
                                               .newcomer = s.newcomer,
                                               .zone = {s.zone, s.zone ? strlen(s.zone) : 0},
                                               .space = s.space,
                                               .policy = kvi_requests_wire_policy(&s.policy)});
    }
    return err;
}

/* Warns in the log of guarantees that the plan's new keyspace policies do not give. */
static void warn_of_policies(const kv *db, const kv_plan *plan)
{
    for (size_t i = 0; i < plan->change_count; i++) {
        const kv_ring_change *c = &plan->changes[i];
        kvi_ring_step s;

        if (c->what == KV_RING_POLICY && kvi_api_plan_step(db->store, c, &s) == KV_OK)
            kvi_api_policy_warn(&db->store->env, c->space, &s.policy, s.policy.n);
    }
}

static uint64_t name_of(const asking *x, uint64_t epoch)
{
    return kvi_hash64(x->steps.data, x->steps.len, epoch) | 1;
}

int kv_ring_plan(kv *db, kv_plan *given, const kv_op *op)
{
    kv_op own_op;
    int err = check(db, &op, &own_op);
    const kv_plan *plan;
    kv_plan made;
    plan_copy own;
    asking x;

    plan = current_plan(given, &own);
    if (!err)
        err = check_plan(plan);
    if (!err)
        err = check_moves(plan);
    if (err)
        return err;
    made = *plan;
    asking_init(&x, db);
    err = add_changes(db, &x, plan);
    if (!err)
        err = ask(db, &x, KVI_PLAN_REQUEST_PROGRESS, op);
    if (!err)
        err = kvi_api_plan_estimate(db->store, op, kvi_buf_slice(&x.document), x.state.stored,
                                    x.state.rate, &made);
    if (!err) {
        made.id = name_of(&x, made.epoch);
        made.changes = given->changes;
        kvi_struct_copy_out(given, &made);
    }
    asking_deinit(&x);
    return err;
}

int kv_ring_redundancy(kv *db, const kv_ring_change *changes, size_t change_count, const kv_op *op,
                       kv_redundancy *spaces, size_t *count)
{
    const kv_plan given = {.size = sizeof given,
                           .changes = change_count > 0 ? changes : NULL,
                           .change_count = change_count};
    plan_copy own;
    const kv_plan *plan = current_plan(&given, &own);
    kv_op own_op;
    int err = check(db, &op, &own_op);

    if (!err && change_count > KV_RING_CHANGES_MAX)
        err = kvi_error_set(KV_EINVAL, "change_count is %zu; it must be at most %u", change_count,
                            KV_RING_CHANGES_MAX);
    if (!err && change_count > 0)
        err = kvi_api_check_not_null(plan->changes, "changes");
    for (size_t i = 0; !err && i < change_count; i++)
        err = check_change(&plan->changes[i], true);
    if (!err)
        err = kvi_api_check_not_null(count, "count");
    if (!err && spaces)
        err = kvi_api_check_array("kv_redundancy", spaces, *count, sizeof *spaces);
    return err ? err : kvi_api_redundancy(db->store, plan, op, spaces, count);
}

int kv_ring_commit(kv *db, const kv_plan *plan, const kv_op *op)
{
    kv_op own_op;
    int err = check_may(db, &op, &own_op);
    plan_copy own;
    asking x;

    plan = current_plan(plan, &own);
    if (!err)
        err = check_plan(plan);
    if (err)
        return err;
    asking_init(&x, db);
    err = add_changes(db, &x, plan);
    if (!err && plan->id != name_of(&x, plan->epoch))
        err = kvi_error_set(KV_EINVAL, "kv_plan differs from what kv_ring_plan() returned for its "
                                       "changes: call kv_ring_plan() again");
    x.ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    x.ask.plan.plan = plan->id;
    x.ask.plan.epoch = plan->epoch;
    if (!err)
        err = ask(db, &x, KVI_PLAN_REQUEST_CHANGE, op);
    if (!err)
        warn_of_policies(db, plan);
    asking_deinit(&x);
    return err;
}

int kv_ring_abort(kv *db, uint64_t plan, const kv_op *op)
{
    kv_op own_op;
    int err = check_may(db, &op, &own_op);
    asking x;

    if (!err && plan == 0)
        err = kvi_error_set(KV_EINVAL, "plan is 0, which is not a plan");
    if (err)
        return err;
    asking_init(&x, db);
    x.ask.plan.what = KVI_WIRE_PLAN_ABORT;
    x.ask.plan.plan = plan;
    err = ask(db, &x, KVI_PLAN_REQUEST_CHANGE, op);
    asking_deinit(&x);
    return err;
}

/* --- progress --------------------------------------------------------------------------------- */

static uint8_t stage_of(const asking *x)
{
    if (x->settled)
        return x->awaited ? KV_RING_WAITING : KV_RING_SETTLED;
    return x->turned ? KV_RING_TURNED : KV_RING_MOVING;
}

static void fill_status(kv_ring_status *out, const asking *x)
{
    const kvi_plan_state *s = &x->state;
    kv_ring_status init = KV_RING_STATUS_INIT;

    *out = init;
    out->stage = stage_of(x);
    out->epoch = s->epoch;
    out->plan = s->plan;
    out->bytes = s->bytes;
    out->bytes_moved = s->bytes_done;
    out->partitions = s->partitions;
    out->partitions_moved = s->partitions_done;
    out->ring_partitions = s->ring_partitions;
    out->splits = s->splits;
    out->waits_for = s->waits_for;
    out->waiting = s->blockers;
    (void)snprintf(out->why, sizeof out->why, "%s", s->why);
}

int kv_ring_progress(kv *db, const kv_op *op, kv_ring_status *given)
{
    kv_ring_status own, *status = KVI_CURRENT_STRUCT(given, &own);
    kv_op own_op;
    int err = check(db, &op, &own_op);
    asking x;

    if (!err)
        err = kvi_api_check_not_null(status, "status");
    if (!err)
        err =
            kvi_api_check_struct("kv_ring_status", status->size, sizeof *status, status->flags, 0);
    if (err)
        return err;
    asking_init(&x, db);
    err = ask(db, &x, KVI_PLAN_REQUEST_PROGRESS, op);
    if (!err)
        fill_status(status, &x);
    kvi_struct_copy_out(given, status);
    asking_deinit(&x);
    return err;
}

/* --- lost and leaving members ----------------------------------------------------------------- */

int kv_ring_lose(kv *db, uint64_t node, const kv_op *op)
{
    const kvi_wire_step step = {.what = KVI_RING_STEP_REMOVE, .lost = true, .node = node};
    kv_op own_op;
    int err = check_may(db, &op, &own_op);
    asking x;

    if (!err && (node == 0 || node == kvi_node_id(db->store->node)))
        err = kvi_error_set(KV_EINVAL, "node is %s",
                            node == 0 ? "0, which is not a member"
                                      : "this node itself, which cannot be lost");
    if (err)
        return err;
    asking_init(&x, db);
    x.ask.plan.what = KVI_WIRE_PLAN_LOSE;
    err = add_step(&x, &step);
    if (!err)
        err = ask(db, &x, KVI_PLAN_REQUEST_CHANGE, op);
    asking_deinit(&x);
    return err;
}

int kv_leave(kv *db, const kv_op *op)
{
    kvi_wire_step step = {.what = KVI_RING_STEP_REMOVE};
    kv_op own_op;
    int err = check_may(db, &op, &own_op);
    asking x;

    if (err)
        return err;
    step.node = kvi_node_id(db->store->node);
    asking_init(&x, db);
    x.ask.plan.what = KVI_WIRE_PLAN_BEGIN;
    err = add_step(&x, &step);
    if (!err)
        err = ask(db, &x, KVI_PLAN_REQUEST_LEAVE, op);
    asking_deinit(&x);
    return err;
}
