/*
 * Claims on hot keys: who waits, and for how long.
 */
#include <criterion/criterion.h>

#include "cluster/commits/priority.h"
#include "support/check.h"

#define HOLD_NS KVI_CLAIM_NS

typedef struct contest {
    kvi_mem mem;
    kvi_priority priority;
    kvi_buf ops; /* a conditional put of the key "a", and another of "b" */
} contest;

static void begin_contest(contest *c)
{
    kvi_mem_init(&c->mem, NULL);
    kvi_priority_init(&c->priority, &c->mem);
    kvi_buf_init(&c->ops, &c->mem);
    for (const char *key = "ab"; *key; key++) {
        OK(kvi_commit_op_append(&c->ops, &(kvi_commit_op){KVI_OP_IF_VERSION, 1, {key, 1}, {"", 0}},
                                0));
        OK(kvi_commit_op_append(&c->ops, &(kvi_commit_op){KVI_OP_PUT, 0, {key, 1}, {"", 0}}, 0));
    }
}

static void end_contest(contest *c)
{
    kvi_priority_deinit(&c->priority);
    kvi_buf_deinit(&c->ops);
}

static uint64_t delay_of(contest *c, uint64_t node, uint64_t now_ns)
{
    return kvi_priority_delay(&c->priority, node, kvi_buf_slice(&c->ops), now_ns);
}

Test(priority, losers_go_first_in_their_order_even_on_different_keys)
{
    contest c;

    begin_contest(&c);
    kvi_priority_lost(&c.priority, 2, kvi_slice_of("a", 1), HOLD_NS);
    kvi_priority_lost(&c.priority, 3, kvi_slice_of("b", 1), HOLD_NS);
    cr_assert(delay_of(&c, 1, 1) > 0 && delay_of(&c, 3, 1) > 0 && delay_of(&c, 2, 1) == 0);
    kvi_priority_won(&c.priority, 2, kvi_buf_slice(&c.ops));
    cr_assert(delay_of(&c, 1, 1) > 0 && delay_of(&c, 3, 1) == 0);
    kvi_priority_won(&c.priority, 3, kvi_buf_slice(&c.ops));
    cr_assert_eq(delay_of(&c, 1, 1), 0);
    end_contest(&c);
}

Test(priority, an_unused_claim_ends_and_the_next_one_is_longer_up_to_a_limit)
{
    uint64_t now_ns = 1;
    contest c;

    begin_contest(&c);
    for (uint64_t hold_ns = HOLD_NS; hold_ns < 8 * KVI_CLAIM_MAX_NS; hold_ns *= 2) {
        kvi_priority_lost(&c.priority, 2, kvi_slice_of("a", 1), HOLD_NS);
        cr_assert_eq(delay_of(&c, 1, now_ns), now_ns + kvi_min_u64(hold_ns, KVI_CLAIM_MAX_NS));
        now_ns = delay_of(&c, 1, now_ns);
        cr_assert_eq(delay_of(&c, 1, now_ns), 0);
    }
    end_contest(&c);
}
