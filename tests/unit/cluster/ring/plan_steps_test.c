/* lib/cluster/ring/plan_steps.c: several changes at once, and which of them need a plan. */
#include "support/failmem.h"
#include "unit/cluster/ring/rings.h"

#define PLAN UINT64_C(0x706c616e)

static kvi_mem mem;
static kvi_ring *ring;

static void setup(void)
{
    kvi_ring *made;

    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, 8, 3, 5, 1);
    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
}

static void teardown(void)
{
    kvi_ring_free(ring);
}

#define STEPS_TEST(name) Test(ring_plan_steps, name, .init = setup, .fini = teardown)

STEPS_TEST(they_lead_to_the_next_epoch_however_many_they_are)
{
    const kvi_ring_step steps[] = {
        {.what = KVI_RING_STEP_WEIGHT, .node_id = id_of(0), .weight = 2 * WEIGHT},
        {.what = KVI_RING_STEP_ZONE, .node_id = id_of(1), .zone = "elsewhere"},
        {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(2)},
        {.what = KVI_RING_STEP_REPLACE, .node_id = id_of(3), .newcomer = id_of(9)},
    };
    kvi_ring *made = NULL;

    add_newcomer(&ring, 9, 0);
    OK(kvi_ring_apply(ring, steps, 4, &made));
    cr_assert_eq(kvi_ring_epoch(made), kvi_ring_epoch(ring) + 1);
    cr_assert_eq(kvi_ring_member_of(made, id_of(0))->weight, 2 * WEIGHT);
    cr_assert_str_eq(kvi_ring_member_of(made, id_of(1))->zone, "elsewhere");
    cr_assert_null(kvi_ring_member_of(made, id_of(2)));
    cr_assert_null(kvi_ring_member_of(made, id_of(3)));
    cr_assert_eq(kvi_ring_member_of(made, id_of(9))->weight, WEIGHT);
    kvi_ring_free(made);
    made = ring;
    OK(kvi_ring_apply(ring, steps, 0, &made));
    cr_assert_null(made);
}

STEPS_TEST(invalid_step_undoes_all)
{
    kvi_ring_step steps[KVI_RING_STEPS_MAX + 1] = {
        {.what = KVI_RING_STEP_WEIGHT, .node_id = id_of(0), .weight = 2 * WEIGHT},
        {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(7)},
    };
    kvi_ring *made = NULL;

    cr_assert_eq(kvi_ring_apply(ring, steps, 2, &made), KV_ENOENT);
    steps[1] = (kvi_ring_step){.what = 9, .node_id = id_of(1)};
    cr_assert_eq(kvi_ring_apply(ring, steps, 2, &made), KV_EINVAL);
    cr_assert_eq(kvi_ring_apply(ring, steps, KVI_RING_STEPS_MAX + 1, &made), KV_ETOOBIG);
    cr_assert_null(made);
}

/* If no data has to move, a plan is complete as soon as it begins. */
STEPS_TEST(plan_has_stages_only_if_data_moves)
{
    const kvi_ring_step heavier = {.what = KVI_RING_STEP_WEIGHT,
                                   .node_id = id_of(0),
                                   .weight = 300},
                        idle = {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(9)},
                        zone = {.what = KVI_RING_STEP_ZONE, .node_id = id_of(0), .zone = "other"};
    kvi_ring *forming = ring_of(&mem, 8, 3, 4, 1), *made = NULL;

    add_newcomer(&ring, 9, 0);
    OK(kvi_ring_plan(ring, PLAN, &idle, 1, &made));
    cr_assert_null(kvi_ring_target(made));
    cr_assert_null(kvi_ring_member_of(made, id_of(9)));
    cr_assert_eq(kvi_ring_plan_id(made), PLAN);
    replace(&ring, made);
    OK(kvi_ring_plan(forming, PLAN, &heavier, 1, &made));
    cr_assert_null(kvi_ring_target(made));
    cr_assert_eq(kvi_ring_member_of(made, id_of(0))->weight, 300);
    kvi_ring_free(made);
    kvi_ring_free(forming);
    OK(kvi_ring_plan(ring, PLAN + 1, &zone, 1, &made)); /* same owners, other primaries */
    cr_assert_not_null(kvi_ring_target(made));
    kvi_ring_free(made);
    OK(kvi_ring_plan(ring, PLAN + 1, &heavier, 1, &made));
    cr_assert_not_null(kvi_ring_target(made));
    cr_assert_eq(kvi_ring_plan_id(made), PLAN + 1);
    replace(&ring, made);
    cr_assert_eq(kvi_ring_plan(ring, PLAN, &heavier, 1, &made), KV_EBUSY);
    OK(kvi_ring_abort(ring, &made));
    cr_assert_eq(kvi_ring_plan_id(made), 0);
    replace(&ring, made);
}

STEPS_TEST(plan_without_steps_gives_weight_to_waiting_members)
{
    kvi_ring *made = ring;

    OK(kvi_ring_plan(ring, PLAN, NULL, 0, &made));
    cr_assert_null(made);
    cr_assert_not(kvi_ring_has_waiting(ring));
    add_newcomer(&ring, 8, WEIGHT);
    cr_assert(kvi_ring_has_waiting(ring));
    OK(kvi_ring_plan(ring, PLAN, NULL, 0, &made));
    cr_assert_eq(kvi_ring_member_of(kvi_ring_target(made), id_of(8))->weight, WEIGHT);
    replace(&ring, made);
}

/* Leaving members are not needed to complete the plan. */
STEPS_TEST(voters_are_members_that_stay)
{
    kvi_ring_step steps[3];
    kvi_ring *made = NULL;
    uint32_t count;

    for (unsigned i = 0; i < 3; i++)
        steps[i] = (kvi_ring_step){.what = KVI_RING_STEP_REMOVE, .node_id = id_of(i)};
    OK(kvi_ring_plan(ring, PLAN, steps, 3, &made));
    replace(&ring, made);
    (void)kvi_ring_voters(ring, &count);
    cr_assert_eq(count, 1);
    cr_assert(kvi_ring_is_voter(ring, id_of(3)) || kvi_ring_is_voter(ring, id_of(4)));
    OK(kvi_ring_correct_voters(ring, &made));
    cr_assert_null(made, "that is as it should be");
    OK(kvi_ring_abort(ring, &made));
    (void)kvi_ring_voters(made, &count);
    cr_assert_eq(count, 5);
    kvi_ring_free(made);
}

/* All old members leave. They begin the plan, and the new one completes it, whatever has become of
 * them. */
STEPS_TEST(successor_ends_the_plan_that_it_inherits)
{
    const kvi_ring_step all = {
        .what = KVI_RING_STEP_REPLACE, .node_id = id_of(0), .newcomer = id_of(9)};
    kvi_ring *made = NULL;

    kvi_ring_free(ring);
    ring = ring_of_one(&mem, 6, 3);
    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    add_newcomer(&ring, 9, 0);
    OK(kvi_ring_plan(ring, PLAN, &all, 1, &made));
    replace(&ring, made);
    cr_assert(kvi_ring_is_voter(ring, id_of(0)));
    cr_assert_eq(kvi_ring_mark_lost(ring, id_of(0), &made), KV_EINVAL, "it has all data");
    OK(kvi_ring_turn(ring, &made));
    replace(&ring, made);
    cr_assert(kvi_ring_is_voter(ring, id_of(9)));
    cr_assert_not(kvi_ring_is_voter(ring, id_of(0)));
    OK(kvi_ring_mark_lost(ring, id_of(0), &made));
    replace(&ring, made);
    cr_assert(kvi_ring_is_turned(ring) && kvi_ring_is_voter(ring, id_of(9)));
    (void)print_of(&mem, ring);
    OK(kvi_ring_commit(ring, &made));
    replace(&ring, made);
    cr_assert_eq(kvi_ring_weighted(ring), 1);
}

STEPS_TEST(without_memory_nothing_changes_and_nothing_leaks)
{
    const kvi_ring_step steps[] = {
        {.what = KVI_RING_STEP_WEIGHT, .node_id = id_of(0), .weight = 2 * WEIGHT},
        {.what = KVI_RING_STEP_REMOVE, .node_id = id_of(1), .lost = true},
    };
    kvt_failmem fm;
    kvi_mem limited;
    bool failed = true;

    kvt_failmem_init(&fm, &limited);
    for (size_t n = 0; failed; n++) {
        kvi_ring *base = ring_of(&limited, 6, 3, 4, 1), *served = NULL, *made = NULL,
                 *turned = NULL;
        int err;

        OK(kvi_ring_serve(base, &served));
        kvt_failmem_arm(&fm, n, false);
        err = kvi_ring_plan(served, PLAN, steps, 2, &made);
        if (!err)
            err = kvi_ring_turn(made, &turned);
        failed = kvt_failmem_disarm(&fm);
        cr_assert_eq(err, failed ? KV_ENOMEM : KV_OK);
        kvi_ring_free(turned);
        kvi_ring_free(made);
        kvi_ring_free(served);
        kvi_ring_free(base);
        cr_assert_eq(kvt_failmem_live(&fm), 0);
    }
}
