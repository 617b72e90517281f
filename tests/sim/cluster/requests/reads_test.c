/*
 * Gets and kv_explain() in an available keyspace, one situation at a time.
 */
#include "sim/cluster/requests/one_key.h"

ONE_KEY_TEST(reads, a_fallback_replica_counts_only_if_it_has_the_key)
{
    OK(put_at(0, "a", OP(.w = KV_ALL)));
    lose(0, 1);
    cr_assert_eq(kv_get(at(3), KEY, OP(.r = 2), NULL), KV_EUNAVAILABLE);
    OK(kv_get(at(3), KEY, OP(.r = 1), NULL));
    cr_assert_eq(kv_get(at(3), "{key}absent", 11, OP(.r = 1), NULL), KV_ENOTFOUND);
    lose(2, 2);
    cr_assert_eq(kv_get(at(3), KEY, OP(.r = 1), NULL), KV_EUNAVAILABLE);
    OK(put_at(3, "b", NULL));
    cr_assert(kvt_has(at(3), "key", "b"));
    cr_assert_eq(kv_get(at(3), KEY, OP(.r = 1, .flags = KV_PRIMARIES_ONLY), NULL), KV_EUNAVAILABLE);
}

ONE_KEY_TEST(reads, another_replica_is_asked_if_one_is_silent)
{
    uint64_t began_ns;

    OK(put_at(0, "a", OP(.w = KV_ALL)));
    OK(kv_get(at(4), KEY, NULL, NULL));
    cr_assert_eq(statistics_at(4).hedged_reads, 0);
    kv_sim_cut(sim, machine_at[0], machine_at[4], 1);
    began_ns = kv_sim_now(sim);
    OK(kv_get(at(4), KEY, NULL, NULL));
    cr_assert_lt(kv_sim_now(sim) - began_ns, 50 * KVI_MS_NS);
    cr_assert_eq(statistics_at(4).hedged_reads, 1);
}

ONE_KEY_TEST(reads, explain_describes_the_versions_of_other_nodes)
{
    OK(put_at(0, "a", OP(.context = absent.context, .w = KV_ALL)));
    OK(put_at(1, "b", OP(.context = absent.context, .w = KV_ALL)));
    cr_assert_eq(holders(at(0)), 3);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(replicas[i].values == 2 && replicas[i].bytes == replicas[0].bytes &&
                  replicas[i].written_ms > 0);
    OK(kv_delete(at(0), KEY, OP(.w = KV_ALL), NULL));
    cr_assert_eq(holders(at(4)), 3);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(replicas[i].values == 0 && replicas[i].version != 0);
}

ONE_KEY_TEST(reads, explain_describes_a_keyspace_of_last_write_wins)
{
    const kv_policy policy = {.size = sizeof policy, .conflict = KV_LAST_WRITE_WINS};
    kv *stamped;

    OK(kv_space(at(2), "stamped", &policy, &stamped));
    kvt_put(stamped, "key", "a");
    OK(kv_put(stamped, KEY, "b", 1, OP(.w = KV_ALL), NULL));
    cr_assert_eq(holders(stamped), 3);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(replicas[i].values == 1 && replicas[i].written_ms > 0);
    cr_assert_eq(holders(at(2)), 0);
    OK(kv_close(stamped));
}
