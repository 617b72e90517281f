/*
 * Changes of the policy of a keyspace: n, r, w and ttl_ms.
 *
 * 1. A change of n, r or w is a plan (ring.h) whose target has the same owners and the new policy.
 *    Each document has its own quorums. So a write needs the old w of the old primaries and the new
 *    w of the new ones, and reads use the new r only after the plan's cutover.
 * 2. Every new primary compares its data with every old primary. That includes a node that stays a
 *    primary: it may have missed a write, and the new r need not overlap the old w.
 * 3. Such a plan changes no members, and all keyspaces that it changes have the same old n and the
 *    same new n. So these keyspaces have one placement, KVI_RING_CHANGING. Only
 *    kvi_ring_force_new() lets such a plan remove lost members, too.
 * 4. A change of ttl_ms needs no plan, only a new document. While a single member has all data, no
 *    policy change needs a plan.
 * 5. Once its policy has changed, a keyspace is marked `changed` for good. Programs that still pass
 *    its old policy or quorums are then accepted.
 * 6. In a policy that a program passes, an n of 0 stands for the n of the keyspace. With an n of 0,
 *    a new named keyspace gets the n of the default keyspace, and a new default keyspace gets
 *    KVI_RING_N_DEFAULT. No other field depends on another keyspace.
 * 7. KV_SERIALIZABLE is a mode of the default keyspace only, and the document then has no other
 *    keyspace. Its ttl_ms is fixed, because each member takes it from its own options.
 *
 * These functions are pure, and run on any thread.
 */
#ifndef KVI_RING_POLICY_H
#define KVI_RING_POLICY_H

#include "cluster/ring/ring.h"
#include "system/base/error.h"

#define KVI_RING_N_DEFAULT 3u

/* The error texts for a node whose mode does not fit the cluster, with what the operator can do. */
#define KVI_RING_NEEDS_MODE                                                               \
    "the cluster has the mode KV_SERIALIZABLE, but this node does not: set that mode in " \
    "kv_options.policy, which needs a release after 0.5.0"
#define KVI_RING_LACKS_MODE                                                                     \
    "this node has the mode KV_SERIALIZABLE, but the cluster does not: pass the policy of the " \
    "cluster in kv_options.policy, or use other seeds"

/** Returns the policy `wanted`. If wanted.n is 0, which means "unspecified", the result has the
 *  argument n instead. */
static inline kvi_ring_policy kvi_ring_policy_with_n(kvi_ring_policy wanted, uint8_t n)
{
    wanted.n = wanted.n ? wanted.n : n;
    return wanted;
}

/** Returns the policy that a new named keyspace gets. wanted NULL: all defaults. */
kvi_ring_policy kvi_ring_new_space_policy(const kvi_ring *ring, const kvi_ring_policy *wanted);

/** Returns KV_EINVAL if r or w is greater than n. An n of 0 is not checked. */
int kvi_ring_check_quorums(const kvi_ring_policy *policy) KVI_NODISCARD;

static inline bool kvi_ring_same_quorums(const kvi_ring_policy *a, const kvi_ring_policy *b)
{
    return a->n == b->n && a->r == b->r && a->w == b->w;
}

static inline bool kvi_ring_same_policy(const kvi_ring_policy *a, const kvi_ring_policy *b)
{
    return kvi_ring_same_quorums(a, b) && a->mode == b->mode && a->conflict == b->conflict &&
           a->ttl_ms == b->ttl_ms;
}

/** Returns true if two policies agree in the fields that determine how values are stored. No
 *  planned change of the ring alters these fields. */
static inline bool kvi_ring_same_kind(const kvi_ring_policy *a, const kvi_ring_policy *b)
{
    return a->mode == b->mode && a->conflict == b->conflict &&
           (a->mode != KV_SERIALIZABLE || a->ttl_ms == b->ttl_ms);
}

/** Returns true if a keyspace with this policy needs a majority of its primaries. It has no
 *  fallback replicas, so losing that majority can lose acknowledged writes. */
static inline bool kvi_ring_needs_majority(const kvi_ring_policy *policy)
{
    return policy->mode == KV_STRONG || policy->mode == KV_SERIALIZABLE;
}

/** Returns true if the policy of a keyspace was ever changed, or the plan in progress changes it.
 *  The ring must have the keyspace. */
static inline bool kvi_ring_policy_is_changed(const kvi_ring *ring, uint32_t space)
{
    return kvi_ring_space_of(ring->target ? ring->target : ring, space)->changed;
}

/** Returns true if the policy of any keyspace was changed, or is changed by the plan in
 *  progress. */
bool kvi_ring_has_changed_policy(const kvi_ring *ring);

/** Returns true if a program may open the keyspace with the policy `wanted`. Normally `wanted` must
 *  equal the keyspace's policy. Once the keyspace's policy was changed, only the fields that
 *  kvi_ring_same_kind() compares must be equal. */
bool kvi_ring_accepts_policy(const kvi_ring *ring, const kvi_ring_space *space,
                             const kvi_ring_policy *wanted);

/** A text that lists the fields in which two policies differ, each with both values. It is empty if
 *  they are equal. */
typedef struct kvi_ring_differences {
    char text[336];
} kvi_ring_differences;

kvi_ring_differences kvi_ring_policy_differences(const kvi_ring_policy *stored,
                                                 const kvi_ring_policy *requested);

/** Returns KV_ECONFLICT if kvi_ring_accepts_policy() is false. wanted may have an n of 0. The error
 *  detail has the fields that cause the conflict, and says how to change them. */
int kvi_ring_match_policy(const kvi_ring *ring, const kvi_ring_space *space,
                          const kvi_ring_policy *wanted) KVI_NODISCARD;

/** Returns err, and sets an error detail that lists the unchangeable fields (kvi_ring_same_kind())
 *  in which `wanted` differs from the keyspace's policy. */
int kvi_ring_kind_error(int err, const kvi_ring_space *space, const kvi_ring_policy *wanted)
    KVI_NODISCARD;

/** Returns KV_ECONFLICT if the cluster is KV_SERIALIZABLE and a node is not, or the reverse. Such a
 *  node cannot be a member, because it stores its data in another way. */
int kvi_ring_match_serializable(const kvi_ring *ring, bool serializable) KVI_NODISCARD;

/** Returns KV_ENOTSUP, for a request that a client began in another mode, before learning that the
 *  cluster is KV_SERIALIZABLE. */
KVI_NODISCARD static inline int kvi_ring_serializable_error(void)
{
    return kvi_error_set(KV_ENOTSUP, "the cluster is KV_SERIALIZABLE, but the client has begun "
                                     "with one of another mode: open it again");
}

/* --- for this folder -------------------------------------------------------------------------- */

int kvi_ring_policy_error(int err, const kvi_ring_space *space, const kvi_ring_policy *wanted)
    KVI_NODISCARD;

/** Does what kvi_ring_apply() does, if one of the steps is a KVI_RING_STEP_POLICY. KV_ENOENT: no
 *  such keyspace. KV_EINVAL has three causes: the steps change members, mode or conflict; they name
 *  keyspaces that differ in their old or new n; or the members could not serve the new policy.
 *  KV_EBUSY: a plan is in progress. */
int kvi_ring_apply_policies(const kvi_ring *ring, const kvi_ring_step *steps, uint32_t count,
                            kvi_ring **out) KVI_NODISCARD;

/** Returns why the keyspaces of target cannot replace those of ring, or NULL if they can. Both
 *  documents must have the same number of keyspaces. */
const char *kvi_ring_spaces_fault(const kvi_ring *ring, const kvi_ring *target);

/** Returns true if changing to the policies of target needs a plan: some n, r or w changes, and
 *  more than one member has data. */
bool kvi_ring_policies_need_plan(const kvi_ring *ring, const kvi_ring *target);

/** If the plan changes a keyspace's n, r or w, sets that keyspace's placement to KVI_RING_CHANGING.
 *  Does so in the new ring document and in the plan's target ring. */
void kvi_ring_place_spaces(kvi_ring *ring);

#endif
