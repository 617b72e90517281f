/*
 * When a lost register is copied from the page of the other replicas, and when it is decided again
 * (repair/table_repair_registers.h). Each test breaks one condition for a copy.
 */
#include "cluster/repair/table_repair_registers.h"
#include "cluster/replica/answers/vote.h"
#include "support/replica.h"

#define LOST_TEST(name) Test(repair_lost_registers, name, .init = begin, .fini = end)

#define FENCE 7u

static kvt_replica t;
static kvi_vote_log votes;
static kvi_lost_register lost;
static kvi_buf theirs;
static char text[16];
static bool refreshed;

static int refuse_refresh(void *user, kvi_refresh *refresh)
{
    (void)user;
    refreshed = refresh->regains;
    return KV_EUNAVAILABLE;
}

static void done(kvi_lost_register *l, int err)
{
    cr_assert_eq(err, l->written ? KV_OK : KV_EUNAVAILABLE);
}

static void begin_generation(uint64_t generation)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GENERATION};

    m.u.generation.range = kvi_ring_range(t.fx.cluster.ring, lost.entry.token);
    m.u.generation.generation = generation;
    kvt_receive(t.r, 2, &m);
    kvt_effects_run(&t.fx);
}

static void set_their_ballot(uint64_t counter)
{
    const kvi_sibling s = {.dot = {{3, KVI_REGISTER_WRITE}, counter}, .value = kvt_text("value")};
    kvi_object o;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_clear(&theirs);
    OK(kvi_register_write(&o, &s));
    OK(kvi_object_encode(&o, &theirs));
    kvi_object_deinit(&o);
    lost.entry.object = kvi_buf_slice(&theirs);
}

static void begin(void)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *next = NULL;

    kvt_replica_start(&t, 1);
    lost = (kvi_lost_register){.replica = &t.r->replica,
                               .space = kvi_ring_next_space_id(t.fx.cluster.ring),
                               .unanimous = true,
                               .generation = FENCE,
                               .fence = FENCE,
                               .done = done};
    OK(kvi_ring_add_space(t.fx.cluster.ring, "strong", &policy, &next));
    kvt_effects_set_ring(&t.fx, next);
    lost.epoch = kvi_ring_epoch(next);
    lost.entry.key = kvt_key_where(&t, true, 2, 0, text);
    lost.entry.token = kvt_token(&t, lost.entry.key);
    kvi_buf_init(&theirs, &t.fx.mem);
    set_their_ballot(5);
    begin_generation(FENCE);
    memset(&votes, 0, sizeof votes);
    t.r->replica.votes = &votes;
    t.r->replica.proposer.refresh = refuse_refresh;
    refreshed = false;
}

static void end(void)
{
    kvi_buf_deinit(&theirs);
    kvt_replica_end(&t);
}

static bool is_copied(void)
{
    kvt_effects_fail(&t.fx, KVT_READ, 0, 1, KV_ECORRUPT);
    OK(kvi_lost_register_repair(&lost));
    kvt_effects_run(&t.fx);
    cr_assert_neq(lost.written, refreshed);
    return lost.written;
}

LOST_TEST(one_that_all_others_had_before_the_fence_is_copied)
{
    cr_assert(is_copied());
}

LOST_TEST(not_if_the_others_differ)
{
    lost.unanimous = false;
    cr_assert_not(is_copied());
}

LOST_TEST(not_from_a_page_before_the_fence)
{
    lost.generation = FENCE - 1;
    cr_assert_not(is_copied());
}

LOST_TEST(not_if_another_generation_was_begun_elsewhere)
{
    lost.generation = FENCE + 1;
    cr_assert_not(is_copied());
}

LOST_TEST(not_if_a_collection_has_begun_since_the_page)
{
    begin_generation(FENCE + 1);
    cr_assert_not(is_copied());
}

LOST_TEST(not_if_the_version_may_not_be_durable)
{
    set_their_ballot(kvi_register_first_of(FENCE));
    cr_assert_not(is_copied());
}

LOST_TEST(not_during_a_plan)
{
    kvt_begin_plan(&t);
    lost.epoch = kvi_ring_epoch(t.fx.cluster.ring);
    cr_assert_not(is_copied());
}

LOST_TEST(not_from_a_page_of_another_ring)
{
    kvt_begin_plan(&t);
    kvt_abort_plan(&t);
    cr_assert_not(is_copied());
}

LOST_TEST(not_if_this_node_has_voted_since_the_fence)
{
    kvi_wire_message m = {.kind = KVI_WIRE_REGISTER};

    m.u.reg = (kvi_wire_register){.id = 1,
                                  .epoch = lost.epoch,
                                  .space = lost.space,
                                  .token = lost.entry.token,
                                  .what = KVI_WIRE_REGISTER_PREPARE,
                                  .node = 3,
                                  .key = lost.entry.key};
    kvt_receive(t.r, 3, &m);
    kvt_effects_run(&t.fx);
    cr_assert_not(is_copied());
}
