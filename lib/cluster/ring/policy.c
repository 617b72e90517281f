/*
 * Compares the keyspace policies of a ring document with those of its target ring; see the header
 * for the rules.
 */
#include "cluster/ring/policy.h"

#include <string.h>

bool kvi_ring_has_changed_policy(const kvi_ring *ring)
{
    const kvi_ring *last = ring->target ? ring->target : ring;

    for (uint32_t i = 0; i < last->space_count; i++)
        if (last->spaces[i].changed)
            return true;
    return false;
}

bool kvi_ring_accepts_policy(const kvi_ring *ring, const kvi_ring_space *space,
                             const kvi_ring_policy *wanted)
{
    return kvi_ring_policy_is_changed(ring, space->id)
               ? kvi_ring_same_kind(&space->policy, wanted)
               : kvi_ring_same_policy(&space->policy, wanted);
}

/* An unspecified n is that of the default keyspace. If a plan changes that n, take the greater
 * value, which is safe whether the plan completes or not. */
kvi_ring_policy kvi_ring_new_space_policy(const kvi_ring *ring, const kvi_ring_policy *wanted)
{
    static const kvi_ring_policy all_defaults = {.r = KV_QUORUM, .w = KV_QUORUM};
    const kvi_ring *last = ring->target ? ring->target : ring;
    uint8_t now = kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->policy.n;
    uint8_t planned = kvi_ring_space_of(last, KVI_RING_SPACE_DEFAULT)->policy.n;

    return kvi_ring_policy_with_n(wanted ? *wanted : all_defaults, now > planned ? now : planned);
}

static bool is_changing(const kvi_ring *ring, const kvi_ring *target, uint32_t index)
{
    return !kvi_ring_same_quorums(&ring->spaces[index].policy, &target->spaces[index].policy);
}

/* Returns the index of the first keyspace whose n, r or w differs between `ring` and `target`, or
 * space_count if there is none. */
static uint32_t first_changing(const kvi_ring *ring, const kvi_ring *target)
{
    uint32_t i = 0;

    while (i < ring->space_count && !is_changing(ring, target, i))
        i++;
    return i;
}

const char *kvi_ring_spaces_fault(const kvi_ring *ring, const kvi_ring *target)
{
    uint32_t first = first_changing(ring, target);

    for (uint32_t i = 0; i < ring->space_count; i++) {
        const kvi_ring_space *from = &ring->spaces[i], *to = &target->spaces[i];

        if (from->id != to->id || strcmp(from->name, to->name) != 0 ||
            (!to->changed && (from->changed || !kvi_ring_same_policy(&from->policy, &to->policy))))
            return "its target has other keyspaces";
        if (!kvi_ring_same_kind(&from->policy, &to->policy))
            return "a keyspace keeps the mode and the conflict rule that it was created with";
        if (is_changing(ring, target, i) && (from->policy.n != ring->spaces[first].policy.n ||
                                             to->policy.n != target->spaces[first].policy.n))
            return "the keyspaces of one plan must have the same n, before it and after it";
    }
    return NULL;
}

bool kvi_ring_policies_need_plan(const kvi_ring *ring, const kvi_ring *target)
{
    return ring->weighted > 1 && first_changing(ring, target) < ring->space_count;
}

static void place_as_changing(kvi_ring *document, uint32_t index)
{
    kvi_ring_space *space = &document->spaces[index];

    space->placement = KVI_RING_CHANGING;
    document->primaries[KVI_RING_CHANGING] = document->primaries[space->policy.n];
}

void kvi_ring_place_spaces(kvi_ring *ring)
{
    for (uint32_t i = 0; ring->target && i < ring->space_count; i++) {
        if (!is_changing(ring, ring->target, i))
            continue;
        place_as_changing(ring, i);
        place_as_changing(ring->target, i);
    }
}
