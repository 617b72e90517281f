/*
 * The calls that change the ring: their arguments, on a single node, and their effects, in a
 * cluster of simulated machines. tests/sim/cluster/swarm/swarm_test.c checks that no data is lost.
 */
#define MACHINES 4

#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/ring/ring.h"
#include "support/tags.h"
#include "unit/api/machines.h"
#include "unit/api/placed_fixture.h"

#define RING_TEST(...) Test(api_ring, __VA_ARGS__, .init = begin, .fini = end)

static kv_ring_change change;
static kv_plan plan;
static kv_ring_status status;
static kv_member members[8];
static size_t member_count;

static void look(kv *db)
{
    for (unsigned i = 0; i < 8; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    member_count = 8;
    OK(kv_members(db, members, &member_count));
}

static void plan_of(uint8_t what, uint64_t node)
{
    change = (kv_ring_change)KV_RING_CHANGE_INIT;
    change.what = what;
    change.node = node;
    plan = (kv_plan)KV_PLAN_INIT;
    plan.changes = &change;
    plan.change_count = 1;
}

/* --- a single node ---------------------------------------------------------------------------- */

RING_TEST(invalid_arguments_are_refused_by_name, TAGS(clock))
{
    kv *ordered;

    FAILS(kv_ring_plan(t.db, NULL, NULL), KV_EINVAL, "plan is NULL");
    plan = (kv_plan)KV_PLAN_INIT;
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_plan.changes is NULL");
    plan_of(9, 1);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_ring_change.what");
    plan_of(KV_RING_REMOVE, 0);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_ring_change.node");
    plan_of(KV_RING_REMOVE, 1);
    change.weight = 1;
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_ring_change.weight");
    plan_of(KV_RING_ZONE, 1);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_ring_change.zone");
    plan_of(KV_RING_REPLACE, 1);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_ring_change.newcomer");
    plan.change_count = 65;
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "kv_plan.change_count is 65");
    op.flags = KV_PRIMARIES_ONLY;
    FAILS(kv_ring_abort(t.db, 1, &op), KV_EINVAL, "kv_op.flags");
    FAILS(kv_ring_abort(t.db, 0, NULL), KV_EINVAL, "plan is 0");
    FAILS(kv_ring_lose(t.db, 0, NULL), KV_EINVAL, "node is 0");
    FAILS(kv_ring_progress(t.db, NULL, NULL), KV_EINVAL, "status is NULL");
    OK(kv_open(NULL, NULL, &ordered));
    FAILS(kv_leave(ordered, NULL), KV_ENOTSUP, "standalone");
    OK(kv_close(ordered));
}

static int change_policy(const char *space, const kv_policy *wanted)
{
    int err;

    plan_of(KV_RING_POLICY, 0);
    change.space = space;
    change.policy = wanted;
    err = kv_ring_plan(t.db, &plan, NULL);
    return err ? err : kv_ring_commit(t.db, &plan, NULL);
}

RING_TEST(invalid_changes_of_a_policy_are_refused_by_name)
{
    kv_policy wanted = KV_POLICY_INIT;

    FAILS(change_policy(NULL, &wanted), KV_EINVAL, "kv_ring_change.space");
    FAILS(change_policy("", NULL), KV_EINVAL, "policy must be set");
    FAILS(change_policy("none", &wanted), KV_ENOENT, "no keyspace");
    change.node = 1;
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "node must be 0");
    wanted.r = 4;
    FAILS(change_policy("", &wanted), KV_EINVAL, "kv_policy.r is 4");
    wanted.size = 0;
    FAILS(change_policy("", &wanted), KV_EINVAL, "kv_policy.size");
    FAILS(kv_space_policy(t.db, &wanted), KV_EINVAL, "kv_policy.size");
}

static bool expires(const char *key)
{
    kv_result found = KV_RESULT_INIT;
    bool does;

    OK(kv_get(t.db, key, strlen(key), NULL, &found));
    does = found.values[0].expires_ms != 0;
    kv_result_free(&found);
    return does;
}

static int write_file(void *user, const void *data, size_t len)
{
    return fwrite(data, 1, len, user) == len ? KV_OK : KV_EIO;
}

static int read_file(void *user, void *out, size_t capacity, size_t *len)
{
    *len = fread(out, 1, capacity, user);
    return KV_OK;
}

RING_TEST(a_new_time_to_live_spares_stored_keys_and_old_dumps)
{
    kv_policy wanted = KV_POLICY_INIT;
    FILE *dump = tmpfile();
    kv *named;

    cr_assert_not_null(dump);
    OK(kv_space(t.db, "named", NULL, &named));
    OK(put("old", "value"));
    OK(kv_dump(t.db, write_file, dump, NULL));
    wanted.n = 3;
    wanted.ttl_ms = 3600000;
    OK(change_policy("", &wanted));
    OK(change_policy("named", &wanted));
    OK(put("new", "value"));
    cr_assert(expires("new") && !expires("old"));
    rewind(dump);
    OK(kv_load(t.db, read_file, dump, NULL));
    cr_assert(!expires("old"));
    OK(kv_space_policy(named, &wanted));
    cr_assert(wanted.n == 3 && wanted.w == KV_QUORUM && wanted.ttl_ms == 3600000);
    OK(kv_space_drop(t.db, "named"));
    FAILS(kv_space_policy(named, &wanted), KV_ENOENT, "dropped");
    OK(kv_close(named));
    cr_assert_eq(fclose(dump), 0);
}

RING_TEST(the_only_node_stays)
{
    OK(put("key", "value"));
    look(t.db);
    plan_of(KV_RING_REMOVE, members[0].node);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_EINVAL, "last member");
    FAILS(kv_leave(t.db, NULL), KV_EINVAL, "last member");
    FAILS(kv_ring_lose(t.db, members[0].node, NULL), KV_EINVAL, "this node itself");
    plan_of(KV_RING_REMOVE, 77);
    FAILS(kv_ring_plan(t.db, &plan, NULL), KV_ENOENT, "not a member");
    status = (kv_ring_status)KV_RING_STATUS_INIT;
    OK(kv_ring_progress(t.db, NULL, &status));
    cr_assert(status.stage == KV_RING_SETTLED && status.waiting == 0, "%s", status.why);
    OK(get("key"));
}

/* --- a cluster -------------------------------------------------------------------------------- */

#define CLUSTER_TEST(name) Test(api_ring, name, .init = begin_cluster, .fini = end_cluster)
#define KEYS               200u

static void put_all(void)
{
    char key[16], value[100];

    memset(value, 'v', sizeof value);
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        OK(kv_put(machines[i % 3], key, strlen(key), value, sizeof value, NULL, NULL));
    }
}

static void check_all(unsigned machine)
{
    kv_result found = KV_RESULT_INIT;
    char key[16];

    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        OK(kv_get(machines[machine], key, strlen(key), NULL, &found));
        cr_assert_eq(found.values[0].len, 100);
    }
    kv_result_free(&found);
}

static uint8_t stage(unsigned machine)
{
    status = (kv_ring_status)KV_RING_STATUS_INIT;
    OK(kv_ring_progress(machines[machine], NULL, &status));
    return status.stage;
}

static void settle(unsigned machine)
{
    for (unsigned i = 0; i < 600 && (stage(machine) != KV_RING_SETTLED || status.waiting); i++)
        kv_sim_run(sim, SECOND / 10);
    cr_assert(status.stage == KV_RING_SETTLED && status.waiting == 0, "%s", status.why);
}

static uint64_t node_at(unsigned machine)
{
    char address[16];

    (void)snprintf(address, sizeof address, "m%u", machine);
    look(machines[machine == 0]);
    for (size_t i = 0; i < member_count; i++)
        if (strcmp(members[i].address, address) == 0)
            return members[i].node;
    cr_assert_fail("no member at %s", address);
    return 0;
}

CLUSTER_TEST(a_plan_is_shown_and_then_carried_out)
{
    kv_ring_move moves[20];
    uint64_t partitions = 0, bytes = 0, node = node_at(1);

    put_all();
    for (unsigned i = 0; i < 20; i++)
        moves[i] = (kv_ring_move)KV_RING_MOVE_INIT;
    plan_of(KV_RING_WEIGHT, node);
    change.weight = 300;
    FAILS(kv_ring_commit(machines[0], &plan, NULL), KV_EINVAL, "kv_ring_plan()");
    plan.moves = moves;
    plan.move_count = 20;
    OK(kv_ring_plan(machines[2], &plan, NULL));
    cr_assert(plan.id != 0 && plan.epoch > 0 && plan.seconds > 0);
    for (size_t i = 0; i < plan.move_count; i++) {
        cr_assert(moves[i].from != moves[i].to && moves[i].partitions > 0);
        partitions += moves[i].partitions;
        bytes += moves[i].bytes;
    }
    cr_assert(partitions == plan.partitions && bytes <= plan.bytes);
    cr_assert(plan.bytes > 1000 && plan.bytes < 3 * KEYS * 1000, "%llu",
              (unsigned long long)plan.bytes);
    cr_assert_eq(stage(0), KV_RING_SETTLED, "only shown");
    OK(kv_ring_commit(machines[0], &plan, NULL));
    OK(kv_ring_commit(machines[3], &plan, NULL)); /* a repeated commit has no effect */
    settle(3);
    cr_assert_eq(status.plan, plan.id);
    look(machines[3]);
    for (size_t i = 0; i < member_count; i++)
        cr_assert_eq(members[i].weight, members[i].node == node ? 300 : 100);
    check_all(3);
    change.weight = 100;
    FAILS(kv_ring_commit(machines[0], &plan, NULL), KV_EINVAL, "its changes");
}

CLUSTER_TEST(a_plan_is_given_up_or_is_of_another_ring)
{
    kv_plan later;

    put_all();
    plan_of(KV_RING_WEIGHT, node_at(1));
    OK(kv_ring_plan(machines[0], &plan, NULL));
    later = plan;
    OK(kv_ring_commit(machines[0], &plan, NULL));
    OK(kv_ring_abort(machines[2], plan.id, NULL));
    settle(0);
    look(machines[0]);
    for (size_t i = 0; i < member_count; i++)
        cr_assert_eq(members[i].weight, 100);
    FAILS(kv_ring_commit(machines[0], &later, NULL), KV_ECONFLICT, "the ring has changed since");
    OK(kv_ring_abort(machines[2], plan.id, NULL)); /* the plan was never started */
}

/* The application has canceled nothing, so no call may return KV_ECANCELED. */
static void check_unavailable(kv *db, const char *why)
{
    size_t count = 0;

    FAILS(kv_put(db, "key", 3, "value", 5, NULL, NULL), KV_EUNAVAILABLE, why);
    FAILS(kv_get(db, "key", 3, NULL, NULL), KV_EUNAVAILABLE, why);
    FAILS(kv_wait_cluster(db, NULL), KV_EUNAVAILABLE, why);
    FAILS(kv_explain(db, "key", 3, NULL, NULL, &count), KV_EUNAVAILABLE, why);
    if (!db->store->traits.data_is_remote)
        FAILS(kv_repair(db, NULL, NULL), KV_EUNAVAILABLE, why);
}

CLUSTER_TEST(node_leaves_and_its_machine_joins_again)
{
    kv_op how = KV_OP_INIT;

    put_all();
    how.timeout_ms = 60000;
    OK(kv_leave(machines[3], &how));
    look(machines[0]);
    cr_assert_eq(member_count, 3);
    check_unavailable(machines[3], "was removed");
    OK(kv_leave(machines[3], &how)); /* it has left already */
    OK(kv_close(machines[3]));
    OK(kv_sim_wipe(sim, 3));
    check_all(0);
    open_machine(3);
    kv_sim_run(sim, SECOND);
    settle(0);
    look(machines[3]);
    cr_assert_eq(member_count, 4);
    for (size_t i = 0; i < member_count; i++)
        cr_assert(members[i].weight == 100 && members[i].partitions > 0);
    check_all(3);
}

CLUSTER_TEST(a_client_takes_requests_and_keeps_nothing)
{
    kv_result result = KV_RESULT_INIT;
    kv_op how = KV_OP_INIT;

    put_all();
    how.timeout_ms = 60000;
    OK(kv_leave(machines[3], &how));
    OK(kv_close(machines[3]));
    OK(kv_sim_wipe(sim, 3));
    open_machine_as(3, KV_CLIENT);
    for (unsigned session = 0; session < 2; session++) { /* it stays a client after a restart */
        kv_sim_run(sim, 5 * SECOND);
        cr_assert_eq(stage(0), KV_RING_SETTLED);
        look(machines[3]);
        cr_assert_eq(member_count, 3, "a client is no member");
        for (size_t i = 0; i < member_count; i++)
            cr_assert(members[i].partitions > 0 && members[i].state == KV_MEMBER_ALIVE);
        OK(kv_put(machines[3], "another", 7, "value", 5, NULL, &result));
        cr_assert_eq(result.durability, KV_DISK);
        kv_result_free(&result);
        check_all(3);
        OK(kv_close(machines[3]));
        open_machine(3);
    }
    OK(kv_leave(machines[3], &how));
    look(machines[0]);
    cr_assert_eq(member_count, 3);
}

CLUSTER_TEST(a_client_leaves_at_any_moment_of_its_start)
{
    kv_op how = KV_OP_INIT;

    how.timeout_ms = 60000;
    put_all();
    OK(kv_leave(machines[3], &how));
    for (uint64_t ns = 0; ns < SECOND; ns += ns / 4 + SECOND / 10000) {
        OK(kv_close(machines[3]));
        OK(kv_sim_wipe(sim, 3));
        open_machine_as(3, KV_CLIENT);
        kv_sim_run(sim, ns);
        OK(kv_leave(machines[3], NULL));
        kv_sim_run(sim, 2 * SECOND);
        check_unavailable(machines[3], "has left");
        look(machines[0]);
        cr_assert_eq(member_count, 3);
    }
}

CLUSTER_TEST(a_dead_node_is_declared_lost_and_replaced)
{
    uint64_t dead = node_at(3);
    kv_op how = KV_OP_INIT;

    put_all();
    how.timeout_ms = 500;
    FAILS(kv_ring_lose(machines[0], dead, &how), KV_EUNAVAILABLE, "still answers");
    OK(kv_sim_crash(sim, 3, KV_SIM_POWER_LOSS));
    machines[3] = NULL;
    kv_sim_run(sim, 20 * SECOND);
    plan_of(KV_RING_REMOVE, dead);
    OK(kv_ring_plan(machines[0], &plan, NULL));
    FAILS(kv_ring_commit(machines[0], &plan, &how), KV_EUNAVAILABLE, "declare it lost");
    OK(kv_ring_lose(machines[1], dead, NULL));
    look(machines[0]);
    for (size_t i = 0; i < member_count; i++)
        cr_assert_eq(members[i].state, members[i].node == dead ? KV_MEMBER_LOST : KV_MEMBER_ALIVE);
    OK(kv_sim_wipe(sim, 3));
    open_machine(3);
    plan_of(KV_RING_REMOVE, dead);
    for (unsigned i = 0; i < 100; i++) {
        int err = kv_ring_plan(machines[0], &plan, NULL);

        if (err && strstr(kv_error_detail(), "is not a member"))
            break; /* the newcomer has taken its place */
        OK(err);
        if (kv_ring_commit(machines[0], &plan, NULL) == KV_OK)
            break;
        kv_sim_run(sim, SECOND);
    }
    kv_sim_run(sim, 10 * SECOND); /* the joining node had to wait until there was disk space */
    settle(0);
    look(machines[3]);
    cr_assert_eq(member_count, 4);
    for (size_t i = 0; i < member_count; i++)
        cr_assert(members[i].node != dead && members[i].weight == 100);
    check_all(3);
}

/* A node whose disk has failed cannot store the document that admits the newcomer, and ignores it.
 * The other members report that it is alive. */
Test(api_ring, a_newcomer_avoids_a_coordinator_that_ignores_it, .fini = end_cluster)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    unsigned failed = 0;
    char key[16];

    o.machines = MACHINES;
    o.partitions_log2 = 6;
    OK(kv_sim_new(&o, &sim));
    for (unsigned i = 0; i < 3; i++)
        open_machine(i);
    kv_sim_run(sim, 4 * SECOND);
    put_edition(1, 10, 1);
    kv_sim_disk_errors(sim, 0, 1000000);
    put_edition(1, 10, 2);
    open_machine(3);
    kv_sim_run(sim, 5 * SECOND);
    for (unsigned i = 0; i < 30; i++) {
        (void)snprintf(key, sizeof key, "new%u", i);
        failed += kv_put(machines[3], key, strlen(key), "v", 1, NULL, NULL) != KV_OK;
    }
    cr_assert_leq(failed, 1);
    OK(kv_sim_crash(sim, 0, KV_SIM_PROCESS_END));
    machines[0] = NULL;
}
