/* Changes of the policy, as documents. */
#include "cluster/ring/policy.h"

#include <string.h>

#include "cluster/ring/ring_format.h"
#include "unit/cluster/ring/rings.h"

#define POLICY_TEST(name) Test(ring_policy, name, .init = begin, .fini = end)

static kvi_mem mem;
static kvi_ring *ring, *made; /* four members; the default keyspace has n 1, and "two" has n 2 */

static kvi_ring_step step_to(const char *space, unsigned n)
{
    return (kvi_ring_step){.what = KVI_RING_STEP_POLICY,
                           .space = {space, strlen(space)},
                           .policy = {.n = (uint8_t)n, .r = KV_QUORUM, .w = KV_QUORUM}};
}

static void begin(void)
{
    const kvi_ring_step two = step_to("two", 2);

    kvi_mem_init(&mem, NULL);
    ring = ring_of(&mem, 7, 1, 4, 2);
    OK(kvi_ring_serve(ring, &made));
    replace(&ring, made);
    OK(kvi_ring_add_space(ring, "two", &two.policy, &made));
    replace(&ring, made);
}

static void end(void)
{
    kvi_ring_free(ring);
}

/* Goes on with the new document as another node would get it. Returns its format. */
static unsigned adopt(int err)
{
    kvi_buf delta, bytes;
    unsigned format;

    OK(err);
    kvi_buf_init(&delta, &mem);
    kvi_buf_init(&bytes, &mem);
    OK(kvi_ring_delta(ring, made, &delta));
    kvi_ring_free(made);
    OK(kvi_ring_patch(ring, kvi_buf_slice(&delta), &bytes));
    OK(kvi_ring_decode(&mem, kvi_buf_slice(&bytes), &made));
    replace(&ring, made);
    format = bytes.data[KVI_RING_AT_FORMAT];
    kvi_buf_deinit(&delta);
    kvi_buf_deinit(&bytes);
    return format;
}

static int plan(kvi_ring_step step)
{
    return kvi_ring_plan(ring, 5, &step, 1, &made);
}

static unsigned n_of(const kvi_ring *document, const char *space)
{
    return kvi_ring_effective_n(document, kvi_ring_space_named(ring, space)->placement);
}

static bool accepts(const char *space, kvi_ring_step step)
{
    return kvi_ring_accepts_policy(ring, kvi_ring_space_named(ring, space), &step.policy);
}

static void expect_refused(int err, int wanted, const char *text)
{
    cr_assert_eq(err, wanted);
    cr_assert_not_null(strstr(kvi_error_detail(), text), "%s", kvi_error_detail());
}

POLICY_TEST(each_document_of_a_plan_has_its_own_n)
{
    kvi_ring_step other = step_to("", 1);

    cr_assert_eq(adopt(plan(step_to("", 3))), 6);
    cr_assert_eq(plan(step_to("two", 3)), KV_EBUSY);
    adopt(kvi_ring_split(ring, &made));
    adopt(kvi_ring_add_space(ring, "one", &other.policy, &made));
    adopt(kvi_ring_turn(ring, &made));
    cr_assert(n_of(ring, "") == 1 && n_of(kvi_ring_target(ring), "") == 3);
    cr_assert(n_of(ring, "one") == 1 && n_of(kvi_ring_target(ring), "one") == 1);
    cr_assert_eq(adopt(kvi_ring_commit(ring, &made)), 6);
    cr_assert(n_of(ring, "") == 3 && accepts("", other) && !accepts("two", other));
    other.policy.mode = KV_STRONG;
    cr_assert(!accepts("", other));
}

POLICY_TEST(an_abort_leaves_no_trace)
{
    adopt(plan(step_to("", 3)));
    cr_assert(accepts("", step_to("", 3)));
    cr_assert_eq(adopt(kvi_ring_abort(ring, &made)), 1);
    cr_assert(n_of(ring, "") == 1 && !accepts("", step_to("", 3)));
    cr_assert(!kvi_ring_is_holder(ring, 0, KVI_RING_CHANGING, kvi_ring_owner(ring, 0)));
    cr_assert(!kvi_ring_must_compare(ring, 0, KVI_RING_CHANGING, kvi_ring_owner(ring, 0)));
}

POLICY_TEST(a_time_to_live_takes_one_document_and_the_same_policy_none)
{
    kvi_ring_step step = step_to("two", 2);

    OK(plan(step));
    cr_assert_null(made);
    step.policy.ttl_ms = 7;
    adopt(plan(step));
    cr_assert(!kvi_ring_target(ring) && kvi_ring_space_named(ring, "two")->policy.ttl_ms == 7);
}

POLICY_TEST(the_only_member_needs_no_stages)
{
    for (unsigned i = 1; i < 4; i++)
        leave(&ring, i);
    adopt(plan(step_to("", 3)));
    cr_assert(!kvi_ring_target(ring) && kvi_ring_space_named(ring, "")->policy.n == 3);
}

POLICY_TEST(the_preview_has_the_added_replicas)
{
    const kvi_ring_step step = step_to("", 3);
    kvi_ring_move *moves;
    uint32_t count;
    uint64_t added = 0;

    OK(kvi_ring_apply(ring, &step, 1, &made));
    OK(kvi_ring_compare(ring, made, &moves, &count));
    for (uint32_t i = 0; i < count; i++)
        added += moves[i].from == 0 ? moves[i].partitions : 0;
    cr_assert_eq(added, UINT64_C(2) * partitions_of(ring));
    kvi_mem_free(&mem, moves);
    kvi_ring_free(made);
}

POLICY_TEST(impossible_changes_are_refused)
{
    kvi_ring_step steps[2] = {step_to("", 3), step_to("two", 3)};

    expect_refused(plan(step_to("none", 3)), KV_ENOENT, "\"none\"");
    expect_refused(plan(step_to("", 9)), KV_EINVAL, "n must be");
    expect_refused(kvi_ring_apply(ring, steps, 2, &made), KV_EINVAL, "the same n");
    steps[0] = (kvi_ring_step){.what = KVI_RING_STEP_REMOVE, .node_id = id_of(1)};
    expect_refused(kvi_ring_apply(ring, steps, 2, &made), KV_EINVAL, "either members or");
    steps[1].policy.conflict = KV_LAST_WRITE_WINS;
    expect_refused(plan(steps[1]), KV_EINVAL, "conflict");
    steps[0] = step_to("", 5);
    steps[0].policy.w = 5;
    expect_refused(plan(steps[0]), KV_EINVAL, "add nodes first");
    adopt(kvi_ring_mark_lost(ring, id_of(1), &made));
    expect_refused(plan(step_to("two", 1)), KV_EINVAL, "is lost");
}

static const kvi_ring_policy SERIALIZABLE = {3, KV_QUORUM, KV_QUORUM, KV_SERIALIZABLE, 0, 0};

static void begin_serializable(void)
{
    kvi_ring_params p = params(7, 3);

    kvi_mem_init(&mem, NULL);
    p.policy = SERIALIZABLE;
    OK(kvi_ring_create(&mem, &p, &ring));
}

Test(ring_policy, a_serializable_ring_has_format_7_and_one_keyspace, .init = begin_serializable,
     .fini = end)
{
    kvi_ring_step step = step_to("", 5);

    cr_assert_eq(adopt(kvi_ring_serve(ring, &made)), 7);
    expect_refused(kvi_ring_add_space(ring, "named", &step.policy, &made), KV_ENOTSUP,
                   "another mode");
    expect_refused(plan(step), KV_EINVAL, "mode (stored KV_SERIALIZABLE, requested KV_AP)");
    step.policy.mode = KV_SERIALIZABLE;
    cr_assert_eq(adopt(plan(step)), 7);
    cr_assert(kvi_ring_is_serializable(ring) && kvi_ring_has_changed_policy(ring));
    OK(kvi_ring_match_policy(ring, kvi_ring_space_named(ring, ""), &SERIALIZABLE));
    step.policy.ttl_ms = 1000;
    expect_refused(plan(step), KV_EINVAL, "ttl_ms (stored 0, requested 1000)");
    expect_refused(kvi_ring_match_policy(ring, kvi_ring_space_named(ring, ""), &step.policy),
                   KV_ECONFLICT, "only n can change");
    OK(kvi_ring_match_serializable(ring, true));
    expect_refused(kvi_ring_match_serializable(ring, false), KV_ECONFLICT, "this node does not");
}

POLICY_TEST(no_named_keyspace_is_serializable)
{
    expect_refused(kvi_ring_add_space(ring, "named", &SERIALIZABLE, &made), KV_EINVAL,
                   "a whole cluster");
    expect_refused(kvi_ring_match_serializable(ring, true), KV_ECONFLICT, "the cluster does not");
}
