/*
 * DIGESTS requests that wait for a slow disk (antientropy/exchange_answer.c).
 */
#include "cluster/antientropy/exchange.h"
#include "unit/cluster/replica/one_replica.h"

#define ANSWER_TEST(name) Test(antientropy_answer, name, .init = begin_default, .fini = end)

static void ask(uint64_t from, uint64_t id)
{
    const kvi_wire_message m = {
        .kind = KVI_WIRE_DIGESTS,
        .u.digests = {
            .id = id, .space = KVI_KEYSPACE_DEFAULT, .token_to = UINT64_MAX, .limit = 10}};

    kvt_receive(t.r, from, &m);
}

/* Lets the disk finish, and returns the number of pages that a node has got. */
static unsigned pages_for(uint64_t node)
{
    unsigned count = 0;

    kvt_effects_run(&t.fx);
    for (size_t i = 0; i < t.fx.sent_count; i++)
        count += t.fx.sent[i].to == node && t.fx.sent[i].m.kind == KVI_WIRE_DIGESTS_ANSWER &&
                 t.fx.sent[i].m.u.digests_answer.err == KV_OK;
    return count;
}

ANSWER_TEST(request_that_is_repeated_while_it_waits_is_read_once)
{
    for (unsigned copy = 0; copy < KVI_EXCHANGE_SENDS; copy++)
        for (uint64_t id = 1; id <= 20; id++)
            ask(2, id);
    ask(3, 1); /* another node may use the same id */
    cr_assert_eq(pages_for(2), 20);
    cr_assert_eq(pages_for(3), 1);

    ask(3, 1); /* the answer may have been lost */
    cr_assert_eq(pages_for(3), 2);
}

/* Node 2 has given up, while node 3 goes on asking. */
ANSWER_TEST(abandoned_requests_are_not_read)
{
    for (uint64_t id = 1; id <= 100; id++)
        ask(2, id);
    for (unsigned seconds = 0; seconds < 10; seconds++) {
        ask(3, 1);
        t.fx.cluster.now_ns += KVT_SECOND;
    }
    cr_assert_eq(pages_for(3), 1);
    cr_assert_lt(pages_for(2), 10);
}

ANSWER_TEST(closing_frees_the_requests_that_wait)
{
    for (uint64_t id = 1; id <= 100; id++)
        ask(2, id);
    kvt_replica_close(&t);
    cr_assert_eq(kvt_failmem_live(&t.fail), 0);
}
