/*
 * How a voter decides on a request about a plan (membership/requests.h): it checks the request, and
 * makes the document with which the plan begins or is aborted. advance.c takes the plan through its
 * stages.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/decisions/impl.h"
#include "cluster/ring/loss.h"
#include "system/base/check.h"
#include "system/base/error.h"

typedef struct steps {
    kvi_ring_step step[KVI_RING_STEPS_MAX];
    char zones[KVI_RING_STEPS_MAX][KVI_RING_ZONE_MAX + 1];
    uint32_t count;
} steps;

static int read_steps(const kvi_wire_plan *plan, steps *out)
{
    kvi_wire_items_iter it;
    kvi_wire_step s;

    out->count = 0;
    kvi_wire_items_begin(&it, plan->steps);
    while (kvi_wire_steps_next(&it, &s)) {
        char *zone = out->zones[out->count];

        if (s.zone.len > KVI_RING_ZONE_MAX ||
            (s.zone.len > 0 && memchr(s.zone.data, '\0', s.zone.len)))
            return kvi_error_set(KV_EINVAL, "the zone is malformed");
        if (s.zone.len > 0)
            memcpy(zone, s.zone.data, s.zone.len);
        zone[s.zone.len] = '\0';
        out->step[out->count++] = (kvi_ring_step){.what = s.what,
                                                  .lost = s.lost,
                                                  .weight = s.weight,
                                                  .node_id = s.node,
                                                  .newcomer = s.newcomer,
                                                  .zone = zone,
                                                  .space = s.space,
                                                  .policy = kvi_decisions_policy(&s.policy)};
    }
    return KV_OK;
}

/** Checks that all members have the current document. A plan may not begin before that, because no
 *  two members may be more than one stage of a plan apart (ring/ring.h). */
static int check_all_have_document(kvi_decisions *d, const steps *s)
{
    char why[KVI_BLOCKER_TEXT_MAX];
    kvi_blocker blocker;

    if (kvi_ring_stage(d->cluster->ring) == KVI_RING_FORMING ||
        kvi_progress_find_blocker(d, s->step, s->count, &blocker) == 0)
        return KV_OK;
    kvi_progress_poll(d);
    (void)kvi_obstacle_explain(d, &blocker, why, sizeof why);
    return kvi_error_set(KV_EUNAVAILABLE, "a change of the ring needs all members: %s", why);
}

static int decide_begin(kvi_decisions *d, const kvi_wire_plan *plan, const steps *s, kvi_ring **out)
{
    const kvi_ring *ring = d->cluster->ring;
    int err;

    if (kvi_ring_plan_id(ring) == plan->plan) {
        *out = NULL; /* the plan has begun already; the request is a repetition */
        return KV_OK;
    }
    if (kvi_ring_target(ring))
        return kvi_error_set(KV_EBUSY, "another plan to change the ring is in progress: wait until "
                                       "it is complete, or abort it");
    if (kvi_ring_epoch(ring) != plan->epoch)
        return kvi_error_set(
            KV_ECONFLICT,
            "make a new plan, because the ring has changed since this one was made: epoch %" PRIu64
            " is now %" PRIu64,
            plan->epoch, kvi_ring_epoch(ring));
    err = check_all_have_document(d, s);
    if (!err)
        err = kvi_ring_plan(ring, plan->plan, s->step, s->count, out);
    if (err || !*out || !kvi_ring_target(*out))
        return err;
    err = d->mover
              ? kvi_ring_check_receivers(*out, kvi_ring_target(*out))
              : kvi_error_set(KV_ENOTSUP,
                              "the store was opened without a network, so it cannot move data");
    if (err)
        kvi_ring_free(*out);
    return err;
}

static int decide_abort(const kvi_decisions *d, const kvi_wire_plan *plan, kvi_ring **out)
{
    const kvi_ring *ring = d->cluster->ring;

    if (kvi_ring_plan_id(ring) != plan->plan) {
        *out = NULL; /* the plan has been aborted already */
        return KV_OK;
    }
    if (!kvi_ring_target(ring))
        return kvi_error_set(KV_EBUSY, "the change of the ring is already complete");
    return kvi_ring_abort(ring, out);
}

/** Returns true if a ring document has moved the reads of a ring change back to the old owners, but
 *  a reachable member has not yet reported having that document. That member may still read from
 *  the new owners. */
static bool is_turning_back(const kvi_decisions *d)
{
    const kvi_ring *ring = d->cluster->ring;
    uint32_t count;
    const kvi_ring_member *member = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; d->turned_plan == kvi_ring_plan_id(ring) && i < count; i++, member++) {
        kvi_report report;

        kvi_progress_report_of(d, member->node_id, &report);
        if (!member->lost && !member->missed && kvi_local_reaches(d->local, member->node_id) &&
            report.progress.epoch != kvi_ring_epoch(ring))
            return true;
    }
    return false;
}

int kvi_plan_lose(const kvi_decisions *d, uint64_t node, kvi_ring **out)
{
    if (!kvi_ring_loss_aborts(d->cluster->ring, node) || !is_turning_back(d))
        return kvi_ring_lose(d->cluster->ring, node, out);
    return kvi_error_set(KV_EUNAVAILABLE, "a change of the ring is being undone; try again");
}

/** Refuses to declare a member lost while the member is still reachable, because a lost member can
 *  never return. */
static int check_lost(const kvi_decisions *d, const steps *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        uint64_t node = s->step[i].node_id;

        if (!s->step[i].lost)
            continue;
        if (node == d->cluster->self)
            return kvi_error_set(
                KV_EINVAL, "node %016" PRIx64 " is not lost: it is answering this request", node);
        if (kvi_local_reaches(d->local, node))
            return kvi_error_set(KV_EUNAVAILABLE,
                                 "node %016" PRIx64
                                 " is not lost: it still answers, or did a moment "
                                 "ago; stop it first",
                                 node);
    }
    return KV_OK;
}

int kvi_plan_decide(kvi_decisions *d, const kvi_wire_plan *plan, kvi_ring **out)
{
    steps s;
    int err = read_steps(plan, &s);

    if (!err)
        err = check_lost(d, &s);
    if (err)
        return err;
    switch (plan->what) {
    case KVI_WIRE_PLAN_BEGIN:
        return decide_begin(d, plan, &s, out);
    case KVI_WIRE_PLAN_ABORT:
        return decide_abort(d, plan, out);
    case KVI_WIRE_PLAN_LOSE:
    default:
        KVI_ASSERT(s.count == 1);
        err = kvi_plan_lose(d, s.step[0].node_id, out);
        if (err == KV_EUNAVAILABLE)
            kvi_progress_poll(d);
        return err;
    }
}

bool kvi_plan_declares_lost(const kvi_wire_plan *plan, uint64_t *node)
{
    steps s;

    if (plan->what != KVI_WIRE_PLAN_LOSE || read_steps(plan, &s) != KV_OK || s.count != 1)
        return false;
    *node = s.step[0].node_id;
    return true;
}
