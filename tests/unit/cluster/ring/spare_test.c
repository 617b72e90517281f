/* lib/cluster/ring/spare.c: joins that give no replica to an old member. */
#include "cluster/ring/spare.h"
#include "unit/cluster/ring/rings.h"

#define PLAN UINT64_C(0x706c616e)

static kvi_mem mem;

/* Returns a serving ring with the usual plan for the newcomers, which follow `count` members. */
static kvi_ring *joining(unsigned count, unsigned zones, unsigned newcomers)
{
    kvi_ring *ring, *made = NULL;

    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, 8, 3, count, zones);
    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    for (unsigned i = count; i < count + newcomers; i++) {
        char texts[2][32];
        kvi_ring_member m = member(i, zones, texts);

        m.weight = 0;
        m.wanted = WEIGHT;
        OK(kvi_ring_join(ring, &m, &made));
        replace(&ring, made);
    }
    OK(kvi_ring_plan(ring, PLAN, NULL, 0, &made));
    replace(&ring, made);
    return ring;
}

static bool any_member(const void *user, const kvi_ring_member *m)
{
    (void)user;
    (void)m;
    return true;
}

/* Counts the replicas that the plan gives to member i. */
static unsigned gains(const kvi_ring *ring, unsigned i)
{
    unsigned count = 0;

    for (uint32_t p = 0; p < partitions_of(ring); p++)
        count += kvi_ring_is_primary(kvi_ring_target(ring), p, 3, id_of(i)) &&
                 !kvi_ring_is_primary(ring, p, 3, id_of(i));
    return count;
}

static void check_decodes(const kvi_ring *ring)
{
    kvi_ring *read = NULL;
    kvi_buf bytes;

    kvi_buf_init(&bytes, &mem);
    OK(kvi_ring_encode(ring, &bytes));
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&bytes), &read));
    kvi_ring_free(read);
    kvi_buf_deinit(&bytes);
}

/* Returns true if the usual plan gives an old member replicas. */
static bool check_join(unsigned count, unsigned zones, unsigned newcomers)
{
    kvi_ring *usual = joining(count, zones, newcomers), *ring = NULL;
    unsigned before = 0, even = 3 * partitions_of(usual) / (count + newcomers);

    OK(kvi_ring_spare(usual, &ring));
    cr_assert(ring && kvi_ring_epoch(ring) == kvi_ring_epoch(usual));
    cr_assert(kvi_ring_plan_id(ring) == PLAN && moved(ring, usual) == 0);
    check_decodes(ring);
    for (unsigned i = 0; i < count; i++) {
        before += gains(usual, i);
        cr_assert_eq(gains(ring, i), 0);
    }
    for (unsigned i = count; i < count + newcomers; i++)
        cr_assert_geq(gains(ring, i), even / 3, "%u members and %u more in %u zones: %u of %u",
                      count, newcomers, zones, gains(ring, i), even);
    cr_assert_eq(kvi_ring_find_gainer(usual, any_member, NULL) != 0, before > 0);
    cr_assert_eq(kvi_ring_find_gainer(ring, any_member, NULL), 0);
    kvi_ring_free(ring);
    kvi_ring_free(usual);
    return before > 0;
}

Test(ring_spare, only_newcomers_get_replicas)
{
    unsigned needed = 0;

    for (unsigned count = 2; count <= 9; count++)
        for (unsigned zones = 1; zones <= 5; zones++)
            for (unsigned newcomers = 1; newcomers <= 3; newcomers += 2)
                needed += check_join(count, zones, newcomers);
    cr_assert_gt(needed, 20);
}

Test(ring_spare, other_plans_stay_as_they_are)
{
    const kvi_ring_step step = {.what = KVI_RING_STEP_WEIGHT, .node_id = id_of(0), .weight = 300};
    kvi_ring *ring = joining(5, 3, 1), *made = NULL;

    OK(kvi_ring_abort(ring, &made));
    replace(&ring, made);
    OK(kvi_ring_plan(ring, PLAN, &step, 1, &made));
    replace(&ring, made);
    OK(kvi_ring_spare(ring, &made));
    cr_assert_null(made);
    kvi_ring_free(ring);
}
