/*
 * Several changes at once, as one plan; see ring.h for the contract.
 */
#include "cluster/ring/policy.h"
#include "cluster/ring/preference.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"

/* Returns the ring document after one step of a plan. `last` is the document before the step, and
 * `made` is the step's result. If `made` is NULL, returns `last`. Otherwise frees `last`, and
 * returns `made`. All steps give their result the epoch of `ring` plus 1. */
static kvi_ring *go_on(const kvi_ring *ring, kvi_ring *last, kvi_ring *made)
{
    if (!made)
        return last;
    kvi_ring_free(last);
    made->head.epoch = ring->head.epoch + 1;
    if (made->target)
        made->target->head.epoch = made->head.epoch;
    return made;
}

static int apply_one(const kvi_ring *ring, const kvi_ring_step *s, kvi_ring **out)
{
    uint32_t at;
    /* kvi_ring_leave() accepts a node that is not a member, but a plan's step must refuse such a
     * node. */
    int err = kvi_ring_require_member(ring, s->node_id, &at);

    if (err)
        return err;
    switch (s->what) {
    case KVI_RING_STEP_WEIGHT:
        return kvi_ring_reweight(ring, s->node_id, s->weight, out);
    case KVI_RING_STEP_ZONE:
        return kvi_ring_rezone(ring, s->node_id, s->zone, out);
    case KVI_RING_STEP_REMOVE:
        return kvi_ring_leave(ring, s->node_id, out);
    case KVI_RING_STEP_REPLACE:
        return kvi_ring_replace(ring, s->node_id, s->newcomer, out);
    case KVI_RING_STEP_REPLACE_MISSED:
        return kvi_ring_replace_missed(ring, s->node_id, s->newcomer, out);
    default:
        return kvi_error_set(KV_EINVAL, "a change of the ring has an unknown kind");
    }
}

int kvi_ring_apply(const kvi_ring *ring, const kvi_ring_step *steps, uint32_t count, kvi_ring **out)
{
    kvi_ring *last = NULL;

    if (count > KVI_RING_STEPS_MAX)
        return kvi_error_set(KV_ETOOBIG, "a plan has a fixed limit of %u changes",
                             KVI_RING_STEPS_MAX);
    for (uint32_t i = 0; i < count; i++)
        if (steps[i].what == KVI_RING_STEP_POLICY)
            return kvi_ring_apply_policies(ring, steps, count, out);
    for (uint32_t i = 0; i < count; i++) {
        kvi_ring *made = NULL;
        int err = apply_one(last ? last : ring, &steps[i], &made);

        if (err) {
            kvi_ring_free(last);
            return err;
        }
        last = go_on(ring, last, made);
    }
    *out = last;
    return KV_OK;
}

int kvi_ring_join_all(const kvi_ring *ring, const kvi_ring_member *members, uint32_t count,
                      kvi_ring **out)
{
    kvi_ring *last = NULL;
    int err = kvi_ring_join(ring, &members[0], &last);

    if (err)
        return err;
    for (uint32_t i = 1; i < count; i++) {
        kvi_ring *made = NULL;

        if (!kvi_ring_join(last ? last : ring, &members[i], &made))
            last = go_on(ring, last, made);
    }
    *out = last;
    return KV_OK;
}

/* Returns the first member that requests a weight and is not marked as absent; NULL: none. */
static const kvi_ring_member *first_waiting(const kvi_ring *ring)
{
    for (uint32_t i = 0; i < ring->member_count; i++)
        if (ring->members[i].wanted > 0 && !ring->members[i].missed)
            return &ring->members[i];
    return NULL;
}

bool kvi_ring_has_waiting(const kvi_ring *ring)
{
    return first_waiting(ring) != NULL;
}

int kvi_ring_admit_waiting(const kvi_ring *ring, kvi_ring **out)
{
    const kvi_ring_member *m;
    kvi_ring *last = NULL;

    while ((m = first_waiting(last ? last : ring)) != NULL) {
        kvi_ring *made = NULL;
        int err = kvi_ring_reweight(last ? last : ring, m->node_id, m->wanted, &made);

        if (err) {
            kvi_ring_free(last);
            return err;
        }
        last = go_on(ring, last, made);
    }
    *out = last;
    return KV_OK;
}

/* Returns true if each partition has the same primaries in both documents, for each keyspace, so
 * that no data has to move. */
static bool same_places(const kvi_ring *a, const kvi_ring *b)
{
    unsigned seen = 0;

    for (uint32_t i = 0; i < a->space_count; i++) {
        unsigned n = a->spaces[i].policy.n;

        if (seen >> n & 1)
            continue;
        seen |= 1u << n;
        for (uint32_t p = 0; p < a->partitions; p++) {
            uint64_t x[KVI_RING_N_MAX], y[KVI_RING_N_MAX];
            unsigned count = kvi_ring_walk(a, p, n, x, n);

            if (kvi_ring_walk(b, p, n, y, n) != count)
                return false;
            for (unsigned k = 0; k < count; k++)
                if (!kvi_ring_is_primary(b, p, n, x[k]))
                    return false;
        }
    }
    return true;
}

/* Returns true if each partition's preference list has the same nodes in both documents. Always
 * true in a ring that was never split, where any member can be a fallback replica. */
static bool same_lists(const kvi_ring *a, const kvi_ring *b)
{
    for (uint32_t p = 0; kvi_preference_is_bounded(a) && p < a->partitions; p++) {
        kvi_preference x = kvi_preference_of(a, p), y = kvi_preference_of(b, p);

        if (x.count != y.count)
            return false;
        for (unsigned k = 0; k < x.count; k++)
            if (!kvi_preference_has(&y, x.nodes[k]))
                return false;
    }
    return true;
}

/* Returns true if all voters of ring remain members in target and are not marked as absent
 * (`missed`) there. These voters decide on the document that follows ring, so they must also
 * receive that document. */
static bool voters_stay(const kvi_ring *ring, const kvi_ring *target)
{
    for (uint32_t i = 0; i < ring->head.voter_count; i++)
        if (!kvi_ring_member_of(target, ring->head.voters[i]) ||
            kvi_ring_is_missed(target, ring->head.voters[i]))
            return false;
    return true;
}

int kvi_ring_plan(const kvi_ring *ring, uint64_t plan, const kvi_ring_step *steps, uint32_t count,
                  kvi_ring **out)
{
    uint64_t lost[KVI_RING_STEPS_MAX];
    uint32_t lost_count = 0;
    kvi_ring *target = NULL;
    int err;

    if (ring->target)
        return kvi_error_set(KV_EBUSY, "another plan to change the ring is in progress: wait until "
                                       "it is complete, or abort it");
    err = count > 0 ? kvi_ring_apply(ring, steps, count, &target)
                    : kvi_ring_admit_waiting(ring, &target);
    if (err || !target) {
        if (!err)
            *out = NULL;
        return err;
    }
    target->head.plan = plan;
    if (voters_stay(ring, target) && (ring->head.stage == KVI_RING_FORMING ||
                                      (!kvi_ring_policies_need_plan(ring, target) &&
                                       same_places(ring, target) && same_lists(ring, target)))) {
        *out = target;
        return KV_OK;
    }
    for (uint32_t i = 0; i < count; i++)
        if (steps[i].lost)
            lost[lost_count++] = steps[i].node_id;
    err = kvi_ring_begin(ring, target, lost, lost_count, out);
    kvi_ring_free(target);
    return err;
}

uint64_t kvi_ring_plan_id(const kvi_ring *ring)
{
    return ring->head.plan;
}
