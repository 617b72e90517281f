/*
 * The voters of a register; see the header for the contract.
 */
#include "cluster/strong/electorate.h"

#include "system/base/check.h"
#include "system/base/error.h"

static_assert(KVI_RING_HOLDERS_MAX <= KVI_PAXOS_VOTERS_MAX, "each holder can be a voter");

static unsigned index_of(kvi_electorate *e, uint64_t node)
{
    unsigned i = 0;

    while (i < e->count && e->nodes[i] != node)
        i++;
    if (i == e->count)
        e->nodes[e->count++] = node;
    return i;
}

/* Adds the partition's primaries to e, as its group of voters with index `at`. `document` is the
 * current ring, or the target ring of its plan. */
static void add_group(const kvi_cluster *cluster, const kvi_ring *document, uint32_t partition,
                      unsigned placement, kvi_electorate *e, unsigned at)
{
    kvi_paxos_group *group = &e->groups[at];
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned count = kvi_ring_primaries(document, partition, placement, nodes), living = 0;

    for (unsigned i = 0; i < count; i++) {
        group->members |= UINT32_C(1) << index_of(e, nodes[i]);
        living += !kvi_ring_is_lost(cluster->ring, nodes[i]);
    }
    e->living[at] = living;
    group->quorum = (unsigned)kvi_min_size(count / 2 + 1, living);
}

int kvi_electorate_find(const kvi_cluster *cluster, uint32_t space, uint64_t token,
                        kvi_electorate *out)
{
    const kvi_ring *ring = cluster->ring, *target = kvi_ring_target(ring);
    const kvi_ring_space *s = kvi_cluster_space_of(cluster, space);
    uint32_t partition = kvi_ring_partition(ring, token);

    if (!s)
        return kvi_cluster_no_space_error(cluster, space);
    *out = (kvi_electorate){.epoch = kvi_ring_epoch(ring)};
    add_group(cluster, ring, partition, s->placement, out, 0);
    if (target)
        add_group(cluster, target, partition, s->placement, out, 1);
    return KV_OK;
}

void kvi_electorate_need_all(kvi_electorate *e)
{
    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++)
        e->groups[i].quorum = e->living[i];
}

static bool has(const kvi_electorate *e, const kvi_paxos_group *group, uint64_t node)
{
    for (unsigned i = 0; i < e->count; i++)
        if (e->nodes[i] == node)
            return group->members >> i & 1;
    return false;
}

static bool same_group(const kvi_electorate *a, unsigned i, const kvi_electorate *b, unsigned j)
{
    const kvi_paxos_group *x = &a->groups[i], *y = &b->groups[j];

    if (a->living[i] != b->living[j] || kvi_count_bits(x->members) != kvi_count_bits(y->members))
        return false;
    for (unsigned k = 0; k < a->count; k++)
        if ((x->members >> k & 1) && !has(b, y, a->nodes[k]))
            return false;
    return true;
}

bool kvi_electorate_equal(const kvi_electorate *a, const kvi_electorate *b)
{
    return a->count == b->count && memcmp(a->nodes, b->nodes, a->count * sizeof *a->nodes) == 0 &&
           memcmp(a->groups, b->groups, sizeof a->groups) == 0;
}

bool kvi_electorate_overlap(const kvi_electorate *a, const kvi_electorate *b)
{
    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++)
        for (unsigned j = 0; j < KVI_PAXOS_GROUPS; j++)
            if (a->groups[i].quorum > 0 && same_group(a, i, b, j))
                return true;
    return false;
}

uint32_t kvi_electorate_wanted(const kvi_electorate *e, uint32_t voters)
{
    uint32_t wanted = 0;

    for (unsigned i = 0; i < KVI_PAXOS_GROUPS; i++)
        if (!kvi_paxos_group_is_quorum(&e->groups[i], voters))
            wanted |= e->groups[i].members;
    return wanted & ~voters;
}
