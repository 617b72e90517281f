/*
 * kv_explain(): its arguments, on a single node; its results in a cluster of simulated machines;
 * and its wait in a store with threads.
 */
#include <sched.h>
#include <time.h>

#define MACHINES 4

#include "sim/cluster/simulation.h"
#include "support/tags.h"
#include "unit/api/machines.h"
#include "unit/api/placed_fixture.h"

#define EXPLAIN_TEST(...) Test(api_explain, __VA_ARGS__, .init = begin, .fini = end)

static kv_replica replicas[16];
static size_t count;

/* Asks for as many replicas as fit. */
static int explain_by(kv *db, const char *key, const kv_op *how)
{
    for (size_t i = 0; i < 16; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    count = 16;
    return kv_explain(db, key, strlen(key), how, replicas, &count);
}

static int explain(kv *db, const char *key)
{
    return explain_by(db, key, NULL);
}

/* --- a single node ---------------------------------------------------------------------------- */

EXPLAIN_TEST(a_store_alone_is_the_one_replica)
{
    kv_member me[1] = {KV_MEMBER_INIT};
    size_t members = 1;
    uint64_t version;

    OK(put("key", "value"));
    OK(kv_members(t.db, me, &members));
    OK(explain(t.db, "key"));
    cr_assert_eq(count, 1);
    cr_assert(replicas[0].node == me[0].node && replicas[0].role == KV_PRIMARY);
    cr_assert(replicas[0].state == KV_MEMBER_ALIVE && replicas[0].hints == 0);
    cr_assert(replicas[0].answer == KV_OK && replicas[0].values == 1 && replicas[0].version != 0);
    cr_assert(replicas[0].bytes > 5 && replicas[0].written_ms > 0);
    version = replicas[0].version;
    OK(put("key", "other"));
    OK(explain(t.db, "key"));
    cr_assert_neq(replicas[0].version, version);
    concur("two", 0);
    OK(explain(t.db, "two"));
    cr_assert_eq(replicas[0].values, 2);
    OK(kv_delete(t.db, "key", 3, NULL, NULL));
    OK(explain(t.db, "key"));
    cr_assert(replicas[0].answer == KV_OK && replicas[0].values == 0 && replicas[0].version != 0);
    OK(explain(t.db, "absent"));
    cr_assert(replicas[0].answer == KV_ENOTFOUND && replicas[0].version == 0);
    cr_assert(replicas[0].bytes == 0 && replicas[0].written_ms == 0);
}

EXPLAIN_TEST(a_space_has_its_own_keys)
{
    kv *space;

    OK(put("key", "value"));
    OK(kv_space(t.db, "named", NULL, &space));
    OK(explain(space, "key"));
    cr_assert_eq(replicas[0].answer, KV_ENOTFOUND);
    kvt_put(space, "key", "value");
    OK(explain(space, "key"));
    cr_assert_eq(replicas[0].answer, KV_OK);
    OK(kv_close(space));
}

EXPLAIN_TEST(fills_no_more_than_the_capacity)
{
    OK(put("key", "value"));
    memset(replicas, 0, sizeof replicas);
    count = 0;
    OK(kv_explain(t.db, "key", 3, NULL, replicas, &count));
    cr_assert(count == 1 && replicas[0].node == 0);
    count = 77;
    OK(kv_explain(t.db, "key", 3, NULL, NULL, &count));
    cr_assert_eq(count, 1);
}

EXPLAIN_TEST(invalid_arguments_are_refused_by_name, TAGS(clock))
{
    kv *ordered;

    OK(put("key", "value"));
    count = 1;
    replicas[0] = (kv_replica)KV_REPLICA_INIT;
    FAILS(kv_explain(NULL, "key", 3, NULL, NULL, &count), KV_EINVAL, "handle is NULL");
    FAILS(kv_explain(t.db, NULL, 3, NULL, NULL, &count), KV_EINVAL, "key is NULL");
    FAILS(kv_explain(t.db, "key", 0, NULL, NULL, &count), KV_EINVAL, "key is empty");
    FAILS(kv_explain(t.db, "key", 65536, NULL, NULL, &count), KV_ETOOBIG, "65536");
    FAILS(kv_explain(t.db, "key", 3, NULL, replicas, NULL), KV_EINVAL, "count is NULL");
    replicas[0].flags = 2;
    FAILS(kv_explain(t.db, "key", 3, NULL, replicas, &count), KV_EINVAL, "kv_replica.flags");
    replicas[0].size = 3;
    FAILS(kv_explain(t.db, "key", 3, NULL, replicas, &count), KV_EINVAL, "kv_replica.size is 3");
    op.r = 1;
    FAILS(explain_by(t.db, "key", &op), KV_EINVAL, "kv_op.r has no meaning");
    op = (kv_op)KV_OP_INIT;
    op.flags = KV_OVERWRITE;
    FAILS(explain_by(t.db, "key", &op), KV_EINVAL, "KV_OVERWRITE");
    cr_assert(count == 16 && replicas[0].node == 0, "nothing was filled");
    op.flags = KV_PRIMARIES_ONLY;
    op.timeout_ms = 100;
    OK(explain_by(t.db, "key", &op));
    OK(kv_open(NULL, NULL, &ordered));
    FAILS(explain(ordered, "key"), KV_ENOTSUP, "standalone");
    OK(kv_close(ordered));
}

static void inside(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket, (void)err, (void)result;
    FAILS(kv_explain(t.db, "key", 3, NULL, NULL, &count), KV_EDEADLK, "callback");
    ++*(unsigned *)user;
}

EXPLAIN_TEST(it_waits_so_no_callback_may_call_it)
{
    kv_request q = KV_REQUEST_INIT;
    unsigned ran = 0;

    q.call = KV_REQUEST_GET;
    q.key = kvi_slice_of("key", 3);
    OK(put("key", "value"));
    OK(kv_submit(t.db, &q, inside, &ran, NULL));
    while (ran == 0)
        OK(kv_step(t.db, 0));
}

/* --- a cluster -------------------------------------------------------------------------------- */

#define CLUSTER_TEST(name) Test(api_explain, name, .init = begin_cluster, .fini = end_cluster)

/* Returns the machine of a replica in the last result. */
static unsigned machine_at(size_t place)
{
    cr_assert(place < count && replicas[place].address[0] == 'm');
    return (unsigned)(replicas[place].address[1] - '0');
}

static void cut_off(unsigned machine, int cut)
{
    for (unsigned i = 0; i < MACHINES; i++) {
        if (i == machine)
            continue;
        kv_sim_cut(sim, i, machine, cut);
        kv_sim_cut(sim, machine, i, cut);
    }
    kv_sim_run(sim, 20 * SECOND);
}

static void expect_primaries(unsigned machine)
{
    OK(explain(machines[machine], "key"));
    for (size_t k = 0; k < 3; k++)
        cr_assert(replicas[k].state == KV_MEMBER_ALIVE && replicas[k].answer != KV_EUNAVAILABLE,
                  "at m%u, %s has state %u and answer %d", machine, replicas[k].address,
                  replicas[k].state, replicas[k].answer);
}

/* A client learns only a moment after the first put that the cluster serves. A client or node that
 * has just opened does not know yet which members are alive. */
Test(api_explain, it_waits_for_a_start, .fini = end_cluster)
{
    const char *seed = "m0";
    const kv_options o = {.size = sizeof o, .flags = KV_CLIENT, .seeds = &seed, .seed_count = 1};

    sim = kvt_sim_new(5, MACHINES, 6);
    for (unsigned i = 0; i < 3; i++)
        open_machine(i);
    OK(kv_sim_open(sim, 3, &o, &machines[3]));
    kv_sim_run(sim, 10 * SECOND);
    kvt_put(machines[0], "key", "value");
    expect_primaries(3);
    close_machine(3);
    OK(kv_sim_open(sim, 3, &o, &machines[3]));
    expect_primaries(3);
    close_machine(1);
    open_machine(1);
    expect_primaries(1);
    close_machine(1);
    isolate_machine(1);
    open_machine(1);
    op = (kv_op){.size = sizeof op, .timeout_ms = 10};
    FAILS(explain_by(machines[1], "key", &op), KV_EUNAVAILABLE, "the node ");
}

CLUSTER_TEST(every_node_says_the_same_of_a_key)
{
    kv_replica before[MACHINES];

    FAILS(explain(machines[1], "key"), KV_EUNAVAILABLE, "does not serve yet");
    cr_assert_eq(count, 16, "untouched");
    kvt_put(machines[1], "key", "value");
    kv_sim_run(sim, SECOND);
    for (unsigned i = 0; i < MACHINES; i++) {
        OK(explain(machines[i], "key"));
        cr_assert_eq(count, 4, "three, and the one that is left");
        for (size_t k = 0; k < 4; k++) {
            cr_assert_eq(replicas[k].role, k < 3 ? KV_PRIMARY : KV_FALLBACK);
            cr_assert_eq(replicas[k].state, KV_MEMBER_ALIVE);
            cr_assert_eq(replicas[k].answer, k < 3 ? KV_OK : KV_ENOTFOUND);
            cr_assert_eq(replicas[k].version, k < 3 ? replicas[0].version : 0);
        }
        cr_assert(i == 0 || memcmp(before, replicas, sizeof before) == 0);
        memcpy(before, replicas, sizeof before);
    }
    op = (kv_op)KV_OP_INIT;
    op.flags = KV_PRIMARIES_ONLY;
    OK(explain_by(machines[0], "key", &op));
    cr_assert_eq(count, 3);
}

CLUSTER_TEST(a_strong_keyspace_has_no_fallback_replicas)
{
    kv_policy strong = KV_POLICY_INIT;
    kv *space;

    strong.mode = KV_STRONG;
    OK(kv_space(machines[0], "strong", &strong, &space));
    kvt_put(space, "key", "value");
    OK(explain(space, "key"));
    cr_assert_eq(count, 3);
    OK(kv_close(space));
}

CLUSTER_TEST(offline_node_is_shown_with_its_fallback_replica_and_hints)
{
    unsigned away, fallback_holder, asking;
    uint64_t began;

    kvt_put(machines[0], "key", "before");
    kv_sim_run(sim, SECOND);
    OK(explain(machines[0], "key"));
    away = machine_at(1);
    asking = machine_at(0);
    fallback_holder = machine_at(3);
    cut_off(away, 1);
    kvt_put(machines[asking], "key", "after");
    kv_sim_run(sim, SECOND);
    began = kv_sim_now(sim);
    OK(explain(machines[fallback_holder], "key"));
    cr_assert_lt(kv_sim_now(sim) - began, SECOND, "it waits for nobody who is not there");
    cr_assert(machine_at(1) == away && replicas[1].answer == KV_EUNAVAILABLE);
    cr_assert_eq(replicas[1].state, KV_MEMBER_DEAD);
    cr_assert_eq(replicas[1].hints, 1);
    cr_assert(replicas[3].answer == KV_OK && replicas[3].version == replicas[0].version);
    OK(explain(machines[away], "key"));
    cr_assert(replicas[1].answer == KV_OK && replicas[1].state == KV_MEMBER_ALIVE);
    cr_assert(replicas[0].answer == KV_EUNAVAILABLE && replicas[0].version == 0);
    cut_off(away, 0);
    OK(explain(machines[fallback_holder], "key"));
    cr_assert(replicas[1].answer == KV_OK && replicas[1].version == replicas[0].version);
    cr_assert_eq(replicas[1].hints, 0);
    cr_assert_eq(replicas[3].answer, KV_ENOTFOUND);
}

/* A refused write leaves promises behind, on the replicas that it has reached. */
CLUSTER_TEST(a_strong_keyspace_has_no_fallback_replicas_and_one_version)
{
    unsigned away;
    kv *space;

    policy = (kv_policy)KV_POLICY_INIT;
    policy.mode = KV_STRONG;
    OK(kv_space(machines[0], "strong", &policy, &space));
    kvt_put(space, "key", "value");
    kv_sim_run(sim, SECOND);
    OK(explain(space, "key"));
    cr_assert_eq(count, 3);
    away = machine_at(0) == 0 ? machine_at(1) : machine_at(0);
    for (unsigned i = 0; i < MACHINES; i++)
        kv_sim_cut(sim, i, away, i != away);
    op = (kv_op)KV_OP_INIT;
    for (unsigned i = 0; i < 3; i++) {
        op.condition = KV_IF_ABSENT;
        FAILS(kv_put(space, "key", 3, "other", 5, &op, NULL), KV_ECONFLICT, "KV_IF_ABSENT");
        op.condition = KV_IF_PRESENT;
        FAILS(kv_put(space, "none", 4, "other", 5, &op, NULL), KV_ECONFLICT, "KV_IF_PRESENT");
    }
    kv_sim_heal(sim);
    OK(explain(space, "key"));
    for (size_t i = 0; i < 3; i++)
        cr_assert(replicas[i].answer == KV_OK && replicas[i].version == replicas[0].version);
    OK(explain(space, "none"));
    for (size_t i = 0; i < 3; i++)
        cr_assert_eq(replicas[i].answer, KV_ENOTFOUND);
    OK(kv_close(space));
}

CLUSTER_TEST(it_takes_no_longer_than_the_timeout_of_the_store)
{
    kv_options o = KV_OPTIONS_INIT;
    uint64_t began;
    unsigned asking;

    kvt_put(machines[0], "key", "value");
    kv_sim_run(sim, SECOND);
    OK(explain(machines[0], "key"));
    asking = machine_at(0);
    OK(kv_close(machines[asking]));
    o.listen = "anything";
    o.timeout_ms = 300;
    OK(kv_sim_open(sim, asking, &o, &machines[asking]));
    kv_sim_run(sim, 5 * SECOND);
    kv_sim_pause(sim, machine_at(1), 1);
    kv_sim_pause(sim, machine_at(2), 1);
    began = kv_sim_now(sim);
    OK(explain(machines[asking], "key"));
    cr_assert_leq(kv_sim_now(sim) - began, SECOND * 31 / 100);
    cr_assert(replicas[0].answer == KV_OK && replicas[1].answer == KV_EUNAVAILABLE);
    for (unsigned i = 0; i < MACHINES; i++)
        kv_sim_pause(sim, i, 0);
}

CLUSTER_TEST(paused_node_is_waited_for)
{
    uint64_t began;
    unsigned asking, still;

    kvt_put(machines[0], "key", "value");
    kv_sim_run(sim, SECOND);
    OK(explain(machines[0], "key"));
    asking = machine_at(0);
    still = machine_at(2);
    kv_sim_pause(sim, still, 1);
    op = (kv_op)KV_OP_INIT;
    op.timeout_ms = 200;
    began = kv_sim_now(sim);
    OK(explain_by(machines[asking], "key", &op));
    cr_assert_geq(kv_sim_now(sim) - began, SECOND / 5);
    cr_assert_lt(kv_sim_now(sim) - began, SECOND);
    cr_assert(replicas[0].answer == KV_OK && replicas[1].answer == KV_OK);
    cr_assert_eq(replicas[2].answer, KV_EUNAVAILABLE);
    kv_sim_pause(sim, still, 0);
    kv_sim_run(sim, 20 * SECOND);
}

Test(api_explain, node_that_was_not_admitted_reports_that)
{
    static const char *const seeds[] = {"m1"};
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_options options_of = KV_OPTIONS_INIT;
    kv *db;

    o.seed = 6;
    o.machines = 2;
    OK(kv_sim_new(&o, &sim));
    options_of.listen = "anything";
    options_of.seeds = seeds;
    options_of.seed_count = 1;
    OK(kv_sim_open(sim, 0, &options_of, &db));
    kv_sim_run(sim, SECOND);
    FAILS(explain(db, "key"), KV_EUNAVAILABLE, "not a member of a cluster");
    OK(kv_close(db));
    kv_sim_free(sim);
}

/* --- threads ---------------------------------------------------------------------------------- */

#define NODES   3
#define LIMIT_S 30

/* Returns the number of replicas that have answered. */
static unsigned reported(void)
{
    unsigned n = 0;

    for (size_t i = 0; i < count; i++)
        n += replicas[i].answer != KV_EUNAVAILABLE;
    return n;
}

/* Waits until this node reaches all others. */
static void explain_whole(kv *db)
{
    time_t limit = time(NULL) + LIMIT_S;

    for (;;) {
        OK(explain(db, "key"));
        cr_assert_eq(count, NODES);
        if (reported() == NODES)
            return;
        cr_assert_lt(time(NULL), limit, "it never hears of the others");
        sched_yield();
    }
}

Test(api_explain, nodes_with_threads_of_their_own_answer, TAGS(clock))
{
    static const char *const names[NODES] = {"a", "b", "c"};
    kv_transport transports[NODES] = {KV_TRANSPORT_INIT, KV_TRANSPORT_INIT, KV_TRANSPORT_INIT};
    kv_op all = KV_OP_INIT;
    kv_loop *loop;
    kv *nodes[NODES];

    all.w = KV_ALL;
    all.timeout_ms = LIMIT_S * 1000;
    OK(kv_loop_new(NULL, &loop));
    for (int i = 0; i < NODES; i++) {
        kv_options o = KV_OPTIONS_INIT;

        OK(kv_loop_transport(loop, &transports[i]));
        o.flags = KV_TRUSTED_NETWORK;
        o.listen = names[i];
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.seeds = names;
        o.seed_count = i == 0 ? 0 : 1;
        o.transport = &transports[i];
        OK(kv_open(NULL, &o, &nodes[i]));
    }
    for (int i = 0; i < NODES; i++)
        OK(kv_put(nodes[i], "key", 3, "value", 5, &all, NULL));
    for (int i = 0; i < NODES; i++) {
        explain_whole(nodes[i]);
        for (int k = 0; k < NODES; k++) {
            cr_assert(replicas[k].answer == KV_OK && replicas[k].values == 1);
            cr_assert_eq(replicas[k].version, replicas[0].version);
        }
    }
    for (int i = 0; i < NODES; i++)
        OK(kv_close(nodes[i]));
    kv_loop_free(loop);
}
