/*
 * Opening a placed store: layout, membership, policies and spaces.
 */
#include "api/store.h"
#include "cluster/node/impl.h"
#include "support/rot.h"
#include "unit/api/placed_fixture.h"
#include <kv_sim.h>

#define PLACED_TEST(name) Test(api_placed_open, name, .init = begin, .fini = end)

/* --- spaces and policies ---------------------------------------------------------------------- */

PLACED_TEST(a_space_is_an_entry_of_the_ring)
{
    kv *space, *again;

    policy.ttl_ms = 1000;
    policy.conflict = KV_LAST_WRITE_WINS;
    OK(kv_space(t.db, "named", &policy, &space));
    kvt_put(space, "key", "value");
    cr_assert(kvt_has(t.db, "key", NULL));
    OK(kv_space(space, "named", NULL, &again));
    cr_assert(kvt_has(again, "key", "value"));
    kvt_pass_ms(&t, 1000);
    cr_assert(kvt_has(again, "key", NULL), "by the default of the space");
    OK(kv_close(again));
    policy.ttl_ms = 999;
    FAILS(kv_space(t.db, "named", &policy, &again), KV_ECONFLICT, "named");
    policy.r = 4;
    FAILS(kv_space(t.db, "other", &policy, &again), KV_EINVAL, "kv_policy.r is 4");
    OK(kv_close(space));
    OK(reopen());
    policy = (kv_policy)KV_POLICY_INIT;
    policy.ttl_ms = 1000;
    policy.conflict = KV_LAST_WRITE_WINS;
    OK(kv_space(t.db, "named", &policy, &space));
    OK(kv_close(space));
}

PLACED_TEST(read_only_node_tells_another_policy_from_a_missing_keyspace)
{
    kv *space;

    OK(kv_space(t.db, "named", &policy, &space));
    OK(kv_close(space));
    options.flags |= KV_READ_ONLY;
    OK(reopen());
    policy.ttl_ms = 1000;
    FAILS(kv_space(t.db, "named", &policy, &space), KV_ECONFLICT,
          "kv_policy.ttl_ms (stored 0, requested 1000)");
    FAILS(kv_space(t.db, "other", &policy, &space), KV_ENOENT, "other");
}

PLACED_TEST(longest_conflict_of_policies_keeps_all_fields_and_the_advice)
{
    const kv_policy strong = {
        .size = sizeof strong, .ttl_ms = KV_TTL_MAX - 1, .n = 1, .mode = KV_STRONG};
    char name[256] = "";
    kv *space;

    policy = (kv_policy){.size = sizeof policy,
                         .ttl_ms = KV_TTL_MAX,
                         .n = 2,
                         .r = KV_ALL,
                         .w = KV_ALL,
                         .conflict = KV_LAST_WRITE_WINS};
    OK(kv_space(t.db, memset(name, 'x', sizeof name - 1), &policy, &space));
    OK(kv_close(space));
    FAILS(
        kv_space(t.db, name, &strong, &space), KV_ECONFLICT,
        "xx\"... has another policy: kv_policy.n (stored 2, requested 1), "
        "kv_policy.r (stored KV_ALL, requested KV_QUORUM), "
        "kv_policy.w (stored KV_ALL, requested KV_QUORUM), "
        "kv_policy.mode (stored KV_AP, requested KV_STRONG), "
        "kv_policy.conflict (stored KV_LAST_WRITE_WINS, requested KV_SIBLINGS), "
        "kv_policy.ttl_ms (stored 31536000000000, requested 31535999999999); pass the stored "
        "policy; mode and conflict are fixed, so to change them, copy the keys to a new keyspace");
}

PLACED_TEST(details_escape_the_name_of_a_keyspace)
{
    char name[256] = "";
    kv *space;

    FAILS(kv_space_drop(t.db, "a\n\"b"), KV_ENOENT, "keyspace \"a\\x0a\\x22b\"");
    OK(kv_space(t.db, memset(name, 1, sizeof name - 1), &policy, &space));
    OK(kv_close(space));
    policy.ttl_ms = 1;
    FAILS(kv_space(t.db, name, &policy, &space), KV_ECONFLICT,
          "\\x01\"... has another policy: kv_policy.ttl_ms (stored 0, requested 1); pass the "
          "stored policy or NULL; kv_ring_plan() changes it");
}

Test(api_placed_open, weak_policy_logs_a_warning, .init = begin_machine, .fini = end)
{
    kv *space;

    options.policy = &policy;
    policy.n = 1;
    OK(reopen());
    cr_assert_eq(warnings, 0);
    policy.n = 3;
    OK(kv_space(t.db, "many", &policy, &space));
    cr_assert_eq(warnings, 1, "three replicas, one node");
    OK(kv_close(space));
    policy.r = policy.w = 1;
    OK(kv_space(t.db, "few", &policy, &space));
    cr_assert_eq(warnings, 4, "that, r + w, and w");
    OK(kv_close(space));
}

Test(api_placed_open, the_default_space_is_as_it_was_created, .init = begin_machine, .fini = end)
{
    options.policy = &policy;
    policy.n = 2;
    policy.w = KV_ALL;
    OK(reopen());
    cr_assert_eq(warnings, 1);
    OK(reopen());
    policy.w = 0;
    FAILS(reopen(), KV_ECONFLICT,
          "the default keyspace has another policy: kv_policy.w (stored KV_ALL, requested "
          "KV_QUORUM); pass the stored policy or NULL; kv_ring_plan() changes it");
    policy.w = KV_ALL;
    OK(reopen());
    options.policy = NULL;
    OK(reopen());
}

/* --- the timeout ------------------------------------------------------------------------------ */

static kv_sim *sim;
static uint64_t begun;

/* Checks that the last call took this time in milliseconds, and starts the measurement of the
 * next. */
static void check_took(const char *call, uint64_t ms)
{
    uint64_t took = (kv_sim_now(sim) - begun) / KVI_MS_NS;

    cr_assert(took >= ms && took < ms + 50, "%s took %llu ms, not %llu", call,
              (unsigned long long)took, (unsigned long long)ms);
    begun = kv_sim_now(sim);
}

/* The node can never join a cluster. */
Test(api_placed_open, calls_that_name_no_timeout_take_that_of_the_store)
{
    static const char *const seeds[] = {"m1"};
    static const kv_slice key = {"key", 3};
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_result result = KV_RESULT_INIT;
    kv_entry entry = KV_ENTRY_INIT;
    kv_op how = KV_OP_INIT;
    kv *db, *space;
    kv_iter *iter;
    int code;

    so.machines = 2;
    OK(kv_sim_new(&so, &sim));
    o.listen = "anything";
    o.seeds = seeds;
    o.seed_count = 1;
    o.timeout_ms = 300;
    OK(kv_sim_open(sim, 0, &o, &db));
    begun = kv_sim_now(sim);
    cr_assert_eq(kv_get(db, "key", 3, NULL, NULL), KV_EUNAVAILABLE);
    check_took("kv_get", 300);
    cr_assert_eq(kv_put(db, "key", 3, "value", 5, &how, NULL), KV_EUNAVAILABLE);
    check_took("kv_put with a kv_op", 300);
    (void)kv_get_many(db, &key, 1, NULL, &result, &code);
    cr_assert_eq(code, KV_EUNAVAILABLE);
    check_took("kv_get_many", 300);
    OK(kv_iter_open(db, NULL, &iter));
    cr_assert_eq(kv_iter_next(iter, &entry), KV_EUNAVAILABLE);
    kv_iter_close(iter);
    check_took("kv_iter_next", 300);
    cr_assert_eq(kv_space(db, "space", NULL, &space), KV_EUNAVAILABLE);
    check_took("kv_space", 300);
    cr_assert_eq(kv_leave(db, NULL), KV_EUNAVAILABLE);
    check_took("kv_leave", 300);
    how.timeout_ms = 500;
    cr_assert_eq(kv_put(db, "key", 3, "value", 5, &how, NULL), KV_EUNAVAILABLE);
    check_took("kv_put with a timeout", 500);
    kv_result_free(&result);
    OK(kv_close(db));
    kv_sim_free(sim);
}

Test(api_placed_open, requests_name_the_flag_that_a_transport_without_identities_needs)
{
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_peer from = KV_PEER_INIT;
    kv_inbox *inbox;
    kv *db;

    OK(kv_sim_new(&so, &sim));
    o.listen = "anything";
    o.start = KV_CREATE;
    OK(kv_sim_open(sim, 0, &o, &db));
    inbox = &db->store->node->mailbox.base;
    from.address = "peer";
    cr_assert_eq(kv_deliver(inbox, &from, "x", 1), KV_EACCES);
    FAILS(kv_put(db, "key", 3, "value", 5, NULL, NULL), KV_EUNAVAILABLE, "KV_TRUSTED_NETWORK");
    from.identity = kvi_slice_of("peer", 4);
    OK(kv_deliver(inbox, &from, "x", 1));
    FAILS(kv_put(db, "key", 3, "value", 5, NULL, NULL), KV_EUNAVAILABLE, "forming");
    cr_assert_null(strstr(kv_error_detail(), "KV_TRUSTED_NETWORK"));
    OK(kv_close(db));
    kv_sim_free(sim);
}

/* A member's background work normally writes records, and syncs them. */
Test(api_placed_open, read_only_member_may_idle)
{
    static const char *const seeds[] = {"m0"};
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv *db[3];

    so.machines = 3;
    so.partitions_log2 = 4;
    OK(kv_sim_new(&so, &sim));
    o.listen = "anything";
    o.seeds = seeds;
    o.seed_count = 1;
    for (unsigned i = 0; i < 3; i++) {
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        OK(kv_sim_open(sim, i, &o, &db[i]));
    }
    for (char key[] = "a"; key[0] <= 'h'; key[0]++)
        kvt_put(db[0], key, "value");
    kv_sim_run(sim, 6 * KVI_SECOND_NS);
    OK(kv_close(db[2]));
    o = (kv_options)KV_OPTIONS_INIT;
    o.flags = KV_READ_ONLY;
    OK(kv_sim_open(sim, 2, &o, &db[2]));
    kv_sim_run(sim, 100 * KVI_SECOND_NS);
    cr_assert(kvt_has(db[2], "a", "value"));
    for (unsigned i = 0; i < 3; i++)
        OK(kv_close(db[i]));
    kv_sim_free(sim);
}

/* --- the directory of a client ---------------------------------------------------------------- */

static int discard(void *user, const void *data, size_t len)
{
    (void)user, (void)data, (void)len;
    return KV_OK;
}

static kv *server;
static kv_options as_client;

/* Machine 0 is a cluster with one key, and machine 1 is empty. */
static void begin_node(void)
{
    static const char *const seeds[] = {"m0"};
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy one = KV_POLICY_INIT;

    so.machines = 2;
    OK(kv_sim_new(&so, &sim));
    one.n = 1;
    o.policy = &one;
    o.listen = "anything";
    o.start = KV_CREATE;
    OK(kv_sim_open(sim, 0, &o, &server));
    kvt_put(server, "key", "value");
    as_client = (kv_options)KV_OPTIONS_INIT;
    as_client.flags = KV_CLIENT;
    as_client.seeds = seeds;
    as_client.seed_count = 1;
}

static void end_node(void)
{
    OK(kv_close(server));
    kv_sim_free(sim);
}

#define CLIENT_TEST(name) Test(api_placed_open, name, .init = begin_node, .fini = end_node)

/* A client has no data, so only its cluster may answer a request. */
CLIENT_TEST(client_without_a_network_refuses_requests_and_stays_a_client)
{
    static const uint32_t flags[] = {0, KV_READ_ONLY, KV_FROZEN, KV_SALVAGE};
    kv_options o = KV_OPTIONS_INIT;
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv *db, *space;

    OK(kv_sim_open(sim, 1, &as_client, &db));
    cr_assert(kvt_has(db, "key", "value"));
    OK(kv_close(db));
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        o.flags = flags[i];
        OK(kv_sim_open(sim, 1, &o, &db));
        FAILS(kv_get(db, "key", 3, NULL, NULL), KV_EUNAVAILABLE, "KV_CLIENT");
        FAILS(kv_dump(db, discard, NULL, NULL), KV_EUNAVAILABLE, "KV_CLIENT");
        cr_assert_neq(kv_space(db, "named", NULL, &space), KV_OK);
        cr_assert_neq(kv_put(db, "key", 3, "other", 5, NULL, NULL), KV_OK);
        OK(kv_verify(db, &report));
        OK(kv_close(db));
        OK(kv_sim_open(sim, 1, &as_client, &db));
        cr_assert(kvt_has(db, "key", "value"));
        OK(kv_close(db));
    }
}

CLIENT_TEST(client_takes_the_flags_of_a_restore)
{
    static const uint32_t flags[] = {KV_RESTORED, KV_NEW_CLUSTER, KV_RESTORED | KV_REJOIN};
    kv *db;

    for (size_t i = 0; i < 2 * sizeof flags / sizeof *flags; i++) {
        as_client.flags = KV_CLIENT | flags[i / 2];
        as_client.listen = i % 2 ? "anything" : NULL;
        OK(kv_sim_open(sim, 1, &as_client, &db));
        cr_assert(kvt_has(db, "key", "value"), "case %zu", i);
        OK(kv_close(db));
    }
}

/* The client would acknowledge writes that the cluster of its seeds never gets. */
CLIENT_TEST(cluster_of_one_node_does_not_open_as_a_client)
{
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.layout = KV_PLACED;
    OK(kv_sim_open(sim, 1, &o, &db));
    kvt_put(db, "key", "other");
    OK(kv_close(db));
    FAILS(kv_sim_open(sim, 1, &as_client, &db), KV_EINVAL, "not of a client");
    as_client.listen = "anything";
    FAILS(kv_sim_open(sim, 1, &as_client, &db), KV_EINVAL, "not of a client");
}

/* --- layouts ---------------------------------------------------------------------------------- */

PLACED_TEST(a_layout_is_kept)
{
    OK(put("key", "value"));
    options.layout = KV_ORDERED;
    FAILS(reopen(), KV_ELAYOUT, "KV_PLACED");
    options.layout = KV_LAYOUT_DEFAULT;
    OK(reopen());
    OK(get("key"));
    cr_assert(t.db->store->traits.node_runs_calls);
}

Test(api_placed_open, an_ordered_store_does_not_become_a_node, .init = begin_machine, .fini = end)
{
    options.layout = KV_LAYOUT_DEFAULT;
    OK(reopen());
    cr_assert(!t.db->store->traits.node_runs_calls);
    options.layout = KV_PLACED;
    FAILS(reopen(), KV_ELAYOUT, "KV_ORDERED");
    options.layout = KV_ORDERED;
    OK(reopen());
}

/* The node's own records are in the first block. */
PLACED_TEST(a_damaged_block_costs_no_more_than_its_keys)
{
    unsigned readable = 0;
    char key[16];

    for (unsigned i = 0; i < 400; i++) {
        (void)snprintf(key, sizeof key, "key-%06u", i);
        OK(put(key, "a value that takes some bytes in a block, so that there are several of them"));
    }
    OK(kv_flush(t.db));
    kv_result_free(&r);
    OK(kv_close(t.db));
    t.db = NULL;
    kvi_sim_env_restart(&t.env);
    kvt_rot_first(t.env.fs, "store", 20);
    OK(reopen());
    for (unsigned i = 0; i < 400; i++) {
        int err;

        (void)snprintf(key, sizeof key, "key-%06u", i);
        err = get(key);
        cr_assert(err == KV_OK || err == KV_ECORRUPT, "%s: %d", key, err);
        readable += err == KV_OK;
    }
    cr_assert_geq(readable, 300);
}

PLACED_TEST(it_is_the_one_member_of_its_cluster)
{
    kv_member m[2] = {KV_MEMBER_INIT, KV_MEMBER_INIT};
    size_t count = 2;
    uint64_t node;

    OK(put("key", "value")); /* so that the ring document is on disk */
    OK(kv_members(t.db, m, &count));
    cr_assert_eq(count, 1);
    cr_assert(m[0].node != 0 && m[0].state == KV_MEMBER_ALIVE && m[0].weight == 100);
    cr_assert(m[0].partitions > 0 && m[0].hints == 0 && m[0].zone[0] == '\0');
    node = m[0].node;
    count = 0;
    OK(kv_members(t.db, m, &count));
    cr_assert_eq(count, 1);
    OK(kv_members(t.db, NULL, &count));
    FAILS(kv_members(t.db, m, NULL), KV_EINVAL, "count is NULL");
    m[1].size = 3;
    count = 2;
    FAILS(kv_members(t.db, m, &count), KV_EINVAL, "kv_member.size is 3");
    cr_assert_eq(count, 2);
    OK(reopen());
    count = 1;
    OK(kv_members(t.db, m, &count));
    cr_assert_eq(m[0].node, node, "an identity is kept");
}
