/*
 * kv_explain() tells an expired key from a deleted one in each kind of keyspace, for as long as a
 * replica has anything of it. The replicas replace an expired value by a tombstone after a while.
 */
#include "sim/cluster/liveness/sick_cluster.h"

/* Returns false if the first replica has nothing of the key any more. */
static bool is_explained(kv *db, const char *key, uint32_t values, bool expired)
{
    kv_replica first = KV_REPLICA_INIT;
    size_t count = 1;

    OK(kv_explain(db, key, strlen(key), NULL, &first, &count));
    if (first.answer == KV_ENOTFOUND)
        return false;
    OK(first.answer);
    cr_assert(first.values == values && first.expired == expired, "%s: %u values, expired is %u",
              key, first.values, first.expired);
    return true;
}

static void check_keyspace(uint8_t mode, uint8_t conflict)
{
    kv_op op = KV_OP_INIT;
    kv_result result = KV_RESULT_INIT;
    sick_cluster w;
    kv *db;

    sick_init(&w, kvt_env_u64("SEED", 1));
    w.policy.mode = mode;
    w.policy.conflict = conflict;
    sick_begin(&w);
    db = w.db[0];
    op.ttl_ms = 5000;
    OK(kv_put(db, "expires", 7, "value", 5, &op, NULL));
    OK(kv_put(db, "deleted", 7, "value", 5, &op, NULL));
    OK(kv_delete(db, "deleted", 7, NULL, NULL));
    kv_sim_run(w.sim, SECOND);
    cr_assert(is_explained(db, "expires", 1, false) && is_explained(db, "deleted", 0, false));
    kv_sim_run(w.sim, 10 * SECOND);
    cr_assert(is_explained(db, "expires", 0, true));
    /* In a strong keyspace, a get already writes the tombstone. */
    cr_assert_eq(kv_get(db, "expires", 7, NULL, &result), KV_ENOTFOUND);
    kv_result_free(&result);
    kv_sim_run(w.sim, SECOND);
    cr_assert(is_explained(db, "expires", 0, true));
    for (unsigned steps = 0; is_explained(db, "expires", 0, true); steps++) {
        cr_assert_lt(steps, 720, "the key is never removed");
        (void)is_explained(db, "deleted", 0, false);
        kv_sim_run(w.sim, 5 * SECOND);
    }
    sick_end(&w);
}

Test(requests_expired_or_deleted, with_siblings)
{
    check_keyspace(KV_AP, KV_SIBLINGS);
}

Test(requests_expired_or_deleted, if_the_last_write_wins)
{
    check_keyspace(KV_AP, KV_LAST_WRITE_WINS);
}

Test(requests_expired_or_deleted, in_a_strong_keyspace)
{
    check_keyspace(KV_STRONG, 0);
}
