/*
 * Makes the ring document that results from a plan that changes keyspace policies; see policy.h for
 * the rules.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/ring/loss.h"
#include "cluster/ring/policy.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

/* Refuses a quorum that exceeds the number of members with data, because requests would fail at
 * once. Also refuses while a lost member has weight: with a lower n, that member could become the
 * only primary of keys that have other replicas now. */
static int check_members(const kvi_ring *ring, const kvi_ring_policy *policy)
{
    const uint8_t quorums[] = {policy->r, policy->w};
    uint64_t lost = kvi_ring_find_lost_owner(ring);

    for (unsigned i = 0; i < 2; i++)
        if (quorums[i] <= policy->n && quorums[i] > ring->weighted)
            return kvi_error_set(KV_EINVAL,
                                 "%s is %u, but the number of members with data is %" PRIu32
                                 ": add nodes first, or use KV_QUORUM",
                                 i == 0 ? "r" : "w", quorums[i], ring->weighted);
    if (lost != 0)
        return kvi_error_set(
            KV_EINVAL, "node %016" PRIx64 " is lost: remove or replace it before n, r or w changes",
            lost);
    return KV_OK;
}

static int apply_one(const kvi_ring *ring, const kvi_ring_step *step, kvi_ring_space *spaces)
{
    char text[KVI_KEY_TEXT_MAX];
    int err = step->what == KVI_RING_STEP_POLICY
                  ? kvi_ring_check_policy(&step->policy)
                  : kvi_error_set(KV_EINVAL, "a plan changes either members or policies");

    if (err)
        return err;
    for (uint32_t i = 0; i < ring->space_count; i++) {
        const kvi_ring_space *old = &ring->spaces[i];

        if (!kvi_slice_eq(step->space, kvi_slice_of_text(old->name)))
            continue;
        if (!kvi_ring_same_kind(&old->policy, &step->policy))
            return kvi_ring_kind_error(KV_EINVAL, old, &step->policy);
        spaces[i].policy = step->policy;
        spaces[i].changed = old->changed || !kvi_ring_same_policy(&old->policy, &step->policy);
        return kvi_ring_same_quorums(&old->policy, &step->policy)
                   ? KV_OK
                   : check_members(ring, &step->policy);
    }
    return kvi_error_set(KV_ENOENT, "the cluster has no keyspace %s",
                         kvi_name_text(step->space, text, sizeof text));
}

/* Makes the next ring document, with `spaces` as its keyspaces. Sets *out to NULL if no policy
 * changes. */
static int derive(const kvi_ring *ring, const kvi_ring_space *spaces, kvi_ring **out)
{
    kvi_ring_tables tables = kvi_ring_tables_of(ring);
    kvi_ring_head head = kvi_ring_next_head(ring);
    kvi_ring *made = NULL;
    const char *fault;
    int err = KV_OK;

    tables.spaces = spaces;
    for (uint32_t i = 0; i < ring->space_count && !err && !made; i++)
        if (!kvi_ring_same_policy(&ring->spaces[i].policy, &spaces[i].policy))
            err = kvi_ring_derive(ring, &head, &tables, &made);
    if (err)
        return err;
    fault = made ? kvi_ring_spaces_fault(ring, made) : NULL;
    if (fault) {
        kvi_ring_free(made);
        return kvi_error_set(KV_EINVAL, "cannot change the policy: %s", fault);
    }
    *out = made;
    return KV_OK;
}

int kvi_ring_apply_policies(const kvi_ring *ring, const kvi_ring_step *steps, uint32_t count,
                            kvi_ring **out)
{
    kvi_ring_space *spaces;
    int err = kvi_ring_check_idle(ring);

    if (err)
        return err;
    spaces = kvi_mem_dup(ring->mem, ring->spaces, ring->space_count * sizeof *spaces);
    if (!spaces)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the keyspaces of a ring");
    for (uint32_t i = 0; i < count && !err; i++)
        err = apply_one(ring, &steps[i], spaces);
    if (!err)
        err = derive(ring, spaces, out);
    kvi_mem_free(ring->mem, spaces);
    return err;
}
