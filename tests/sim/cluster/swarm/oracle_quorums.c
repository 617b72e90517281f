/*
 * Finds the policies that a request may have used, and whether the primaries of two requests
 * overlap; see oracle.h.
 */
#include "api/store.h"
#include "cluster/node/node.h"
#include "sim/cluster/swarm/oracle.h"
#include "system/base/check.h"

/* Returns r or w as a number of replicas. */
static uint8_t resolve(uint8_t asked, uint8_t by_default, uint8_t n)
{
    uint8_t count = asked ? asked : by_default;

    return count == KV_QUORUM ? (uint8_t)(n / 2 + 1) : count > n ? n : count;
}

static void note_policy(swarm_oracle *o, const kvi_ring_policy *p)
{
    const swarm_quorums seen = {p->n, resolve(0, p->r, p->n), resolve(0, p->w, p->n),
                                kv_sim_now(o->cluster->sim)};
    swarm_quorums *q = o->policies;

    while (q->n != 0 && (q->n != seen.n || q->r != seen.r || q->w != seen.w))
        q++;
    KVI_ASSERT(q < o->policies + SWARM_POLICIES_MAX - 1);
    *q = seen;
}

void oracle_note_policies(swarm_oracle *o, unsigned machine)
{
    const swarm_cluster *c = o->cluster;
    const kv *db =
        c->plan->policies && machine < c->plan->machines ? c->machines[machine].db : NULL;

    for (const kvi_ring *ring = db ? kvi_node_ring(db->store->node) : NULL; ring;
         ring = kvi_ring_target(ring))
        note_policy(o, &kvi_ring_space_of(ring, KVI_RING_SPACE_DEFAULT)->policy);
}

void oracle_set_quorums(swarm_oracle *o, swarm_op *op)
{
    const swarm_plan *plan = o->cluster->plan;

    if (!plan->policies)
        note_policy(o, &(kvi_ring_policy){.n = (uint8_t)plan->n, .r = KV_QUORUM, .w = KV_QUORUM});
    for (unsigned i = 0; i < plan->machines; i++)
        oracle_note_policies(o, i);
    op->r = op->w = UINT8_MAX;
    for (unsigned i = 0; o->policies[i].n != 0; i++) {
        const swarm_quorums *q = &o->policies[i];

        if (q->seen_ns < op->begin_ns)
            continue;
        op->policies |= UINT64_C(1) << i;
        op->r = (uint8_t)kvi_min_size(op->r, resolve(op->asked_r, q->r, q->n));
        op->w = (uint8_t)kvi_min_size(op->w, resolve(op->asked_w, q->w, q->n));
    }
}

/* Returns how many primaries must have an acknowledged write when a later read uses this policy. */
static unsigned count_holders(const swarm_oracle *o, const swarm_op *write, unsigned policy)
{
    const swarm_quorums *q = &o->policies[policy];
    uint64_t bit = UINT64_C(1) << policy;

    if (write->policies == bit || write->primaries == 0)
        return write->primaries;
    return write->policies & bit ? resolve(write->asked_w, q->w, q->n) : q->n;
}

bool oracle_overlaps(const swarm_oracle *o, const swarm_op *later, const swarm_op *write)
{
    unsigned forgotten = write->begin_ns <= o->cluster->forgot_at; /* by one of the primaries */

    for (unsigned i = 0; o->policies[i].n != 0; i++) {
        const swarm_quorums *q = &o->policies[i];

        if (later->policies >> i & 1 &&
            count_holders(o, write, i) + resolve(later->asked_r, q->r, q->n) <= q->n + forgotten)
            return false;
    }
    return true;
}
