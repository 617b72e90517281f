/*
 * Writes to an available keyspace, one situation at a time.
 */
#include "cluster/vclock/object.h"
#include "sim/cluster/requests/one_key.h"

static void add_sibling(unsigned place, const char *value)
{
    OK(put_at(place, value, OP(.context = absent.context, .w = KV_ALL)));
}

ONE_KEY_TEST(writes, an_unreachable_primary_is_bypassed_with_a_hint)
{
    lose(0, 0);
    OK(put_at(4, "value", OP(.w = KV_ALL)));
    cr_assert(answer.acks == 3 && answer.primaries == 2 && answer.fallbacks == 1);
    cr_assert_eq(holders(at(3)), 3);
    cr_assert_eq(replicas[0].hints, 1);
    heal();
    cr_assert_eq(holders(at(3)), 3);
    cr_assert(replicas[0].answer == KV_OK && statistics_at(3).hints == 0);
}

ONE_KEY_TEST(writes, equal_siblings_are_replaced_without_a_context)
{
    add_sibling(0, "same");
    add_sibling(1, "same");
    OK(put_at(2, "next", OP(.w = KV_ALL)));
    cr_assert_eq(holders(at(0)), 3);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(replicas[i].values, 1);
}

ONE_KEY_TEST(writes, a_refusal_returns_the_siblings_and_a_context_that_resolves_them)
{
    kv_result refusal = KV_RESULT_INIT;

    add_sibling(0, "a");
    add_sibling(1, "b");
    cr_assert_eq(kv_put(at(2), KEY, "c", 1, NULL, &refusal), KV_ESIBLINGS);
    cr_assert_eq(refusal.count, 2);
    OK(put_at(1, "c", OP(.context = refusal.context)));
    cr_assert(kvt_has(at(0), "key", "c"));
    kv_result_free(&refusal);
}

ONE_KEY_TEST(writes, siblings_of_several_nodes_are_limited_until_they_are_overwritten)
{
    for (unsigned i = 0; i < KVI_OBJECT_SIBLINGS_CLIENT_MAX + 6; i++) {
        int err =
            kv_put(at(i % 3), KEY, &i, sizeof i, OP(.context = absent.context, .w = KV_ALL), NULL);

        cr_assert_eq(err, i < KVI_OBJECT_SIBLINGS_CLIENT_MAX ? KV_OK : KV_ESIBLINGS, "put %u", i);
    }
    OK(put_at(1, "one", OP(.flags = KV_OVERWRITE)));
}

ONE_KEY_TEST(writes, a_delete_stores_nothing_for_an_absent_key_and_removes_all_siblings)
{
    OK(kv_delete(at(0), KEY, NULL, &answer));
    cr_assert(answer.acks >= 2 && answer.context.len > 0);
    kv_sim_run(sim, SECOND);
    cr_assert_eq(holders(at(0)), 0);
    add_sibling(0, "a");
    add_sibling(1, "b");
    OK(kv_delete(at(3), KEY, NULL, &answer));
    cr_assert_geq(answer.acks, 2);
    cr_assert_eq(kv_get(at(4), KEY, NULL, &answer), KV_ENOTFOUND);
    cr_assert_gt(answer.context.len, 0);
    cr_assert_geq(holders(at(0)), 2);
}

/* All versions of a batch have one dot, which cannot be a timestamp as well. */
ONE_KEY_TEST(writes, a_batch_does_not_mix_siblings_and_last_write_wins)
{
    const kv_policy policy = {.size = sizeof policy, .conflict = KV_LAST_WRITE_WINS};
    kv_batch *batch;
    kv *stamped;

    OK(kv_space(at(0), "stamped", &policy, &stamped));
    OK(kv_batch_new(at(0), &batch));
    OK(kv_batch_put(batch, KEY, "1", 1, NULL));
    OK(kv_batch_use(batch, stamped));
    OK(kv_batch_put(batch, KEY, "2", 1, NULL));
    cr_assert_eq(kv_batch_commit(batch, NULL, NULL), KV_EINVAL);
    cr_assert_eq(holders(at(0)), 0);
    kv_batch_free(batch);
    OK(kv_close(stamped));
}

ONE_KEY_TEST(writes, a_put_is_stored_once_although_its_messages_are_duplicated)
{
    const kv_sim_network twice = {.size = sizeof twice, .duplicate_ppm = 1000000};

    OK(kv_sim_set_network(sim, &twice));
    for (unsigned i = 0; i < 20; i++)
        OK(kv_put(at(3 + i % 2), KEY, &i, sizeof i, OP(.context = absent.context), NULL));
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(holders(at(0)), 3);
    cr_assert_eq(replicas[0].values, 20);
}

/* A fallback replica deletes its object, and with it the dot, when it has delivered the hints. */
ONE_KEY_TEST(writes, a_fallback_replica_does_not_issue_a_dot_twice)
{
    for (unsigned round = 0; round < 2; round++) {
        lose(3, 3);
        OK(put_at(3, round ? "b" : "a", OP(.context = absent.context, .w = 1)));
        cr_assert_eq(answer.fallbacks, 1);
        heal();
        cr_assert_eq(statistics_at(3).hints, 0);
    }
    cr_assert_eq(holders(at(0)), 3);
    cr_assert_eq(replicas[0].values, 2);
}

ONE_KEY_TEST(writes, those_with_the_dot_of_another_node_are_counted)
{
    OK(put_at(0, "a", NULL));
    cr_assert_eq(statistics_at(0).forwards, 0);
    OK(put_at(3, "b", NULL));
    cr_assert(statistics_at(3).forwards == 1 && statistics_at(3).forwards_moved == 0);
    kv_sim_cut(sim, machine_at[3], machine_at[0], 1);
    OK(put_at(3, "c", NULL));
    cr_assert(statistics_at(3).forwards == 2 && statistics_at(3).forwards_moved == 1);
}
