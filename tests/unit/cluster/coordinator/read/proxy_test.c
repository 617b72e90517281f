/* lib/cluster/coordinator/read/proxy.c: a reader gets keys whose last write is not decided. */
#include "cluster/coordinator/read/proxy.h"

#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/sim_cluster.h"
#include "support/awaited.h"
#include "support/check.h"

#define NODES  3u
#define READER NODES
#define SECOND KVI_SECOND_NS

static kv_sim *sim;
static kv *db[NODES + 1];
static unsigned asked[NODES]; /* with a PROXY_GET */

static void count_asks(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    kvi_wire_header h;
    kvi_wire_reader reader;
    kvi_wire_message m;

    (void)user;
    if (from != READER || kvi_wire_open(envelope, &h, &reader))
        return;
    while (kvi_wire_next(&reader, &m) == KV_OK)
        asked[to] += m.kind == KVI_WIRE_PROXY_GET;
}

static unsigned all_asks(void)
{
    return asked[0] + asked[1] + asked[2];
}

static void begin(void)
{
    static const char *const seeds[] = {"m0"};
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    memset(asked, 0, sizeof asked);
    so.seed = 1;
    so.machines = NODES + 1;
    policy.mode = KV_STRONG;
    OK(kv_sim_new(&so, &sim));
    OK(kv_sim_set_role(sim, READER, KV_ROLE_READER));
    for (unsigned i = 0; i <= NODES; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.flags = i == READER ? KV_CLIENT : 0;
        o.listen = i == READER ? NULL : "here";
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.policy = i == 0 ? &policy : NULL;
        o.seeds = seeds;
        o.seed_count = 1;
        OK(kv_sim_open(sim, i, &o, &db[i]));
    }
    kv_sim_run(sim, 10 * SECOND);
    kvi_sim_net_tap(&sim->net, count_asks, NULL);
}

static void end(void)
{
    for (unsigned i = 0; i <= NODES; i++) {
        if (!db[i])
            continue;
        cr_assert_eq(db[i]->store->node->local.counters.denied, 0);
        OK(kv_close(db[i]));
    }
    kv_sim_free(sim);
}

#define PROXY_TEST(name) Test(coordinator_proxy, name, .init = begin, .fini = end)

static void cut(unsigned a, unsigned b)
{
    kv_sim_cut(sim, a, b, 1);
    kv_sim_cut(sim, b, a, 1);
}

/* Machine 2 misses the write, and the reader cannot reach machine 0. So its two answers differ. */
static void write_without_machine_2(const void *value, size_t len)
{
    OK(kv_put(db[0], "k", 1, "old", 3, NULL, NULL));
    kv_sim_run(sim, SECOND);
    cut(0, 2);
    cut(0, READER);
    OK(kv_put(db[0], "k", 1, value, len, NULL, NULL));
}

static void put_expiring(void)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = 100;
    OK(kv_put(db[0], "k", 1, "v", 1, &op, NULL));
    kv_sim_run(sim, 150 * KVI_MS_NS);
}

PROXY_TEST(a_decided_version_needs_no_proxy)
{
    kv_result result = KV_RESULT_INIT;

    OK(kv_put(db[0], "k", 1, "v", 1, NULL, NULL));
    kv_sim_run(sim, SECOND);
    OK(kv_get(db[READER], "k", 1, NULL, &result));
    cr_assert_eq(all_asks(), 0);
    kv_result_free(&result);
}

PROXY_TEST(the_value_and_the_context_are_those_of_a_get)
{
    enum { LONG = 65536 }; /* needs fragments */
    kv_result result = KV_RESULT_INIT;
    char *value = calloc(1, LONG);
    kv_op op = KV_OP_INIT;

    cr_assert_not_null(value);
    value[LONG - 1] = 'z';
    write_without_machine_2(value, LONG);
    OK(kv_get(db[READER], "k", 1, NULL, &result));
    cr_assert_gt(all_asks(), 0);
    cr_assert(result.values[0].len == LONG && memcmp(result.values[0].data, value, LONG) == 0);
    op.context = result.context;
    OK(kv_put(db[1], "k", 1, "next", 4, &op, NULL));
    cr_assert_eq(kv_put(db[1], "k", 1, "late", 4, &op, NULL), KV_ECONFLICT);
    kv_result_free(&result);
    free(value);
}

PROXY_TEST(an_expired_value_ends)
{
    kv_result result = KV_RESULT_INIT;

    put_expiring();
    cr_assert_eq(kv_get(db[READER], "k", 1, NULL, &result), KV_ENOTFOUND, "%s", kv_error_detail());
    cr_assert_eq(all_asks(), 1);
    kv_result_free(&result);
}

/* Each machine in turn reaches the reader, but no other node. */
PROXY_TEST(the_next_replica_is_asked_if_one_cannot_decide)
{
    unsigned asked_alone = 0;

    for (unsigned alone = 0; alone < NODES; alone++) {
        kv_result result = KV_RESULT_INIT;

        put_expiring();
        cut(alone, (alone + 1) % NODES);
        cut(alone, (alone + 2) % NODES);
        memset(asked, 0, sizeof asked);
        cr_assert_eq(kv_get(db[READER], "k", 1, NULL, &result), KV_ENOTFOUND, "%s",
                     kv_error_detail());
        asked_alone += asked[alone];
        kv_result_free(&result);
        kv_sim_heal(sim);
        kv_sim_run(sim, 10 * SECOND);
    }
    cr_assert_gt(asked_alone, 0);
}

PROXY_TEST(the_get_fails_if_no_replica_can_decide)
{
    kv_result result = KV_RESULT_INIT;
    uint64_t begun;

    put_expiring();
    for (unsigned i = 0; i < NODES; i++)
        cut(i, (i + 1) % NODES);
    begun = kv_sim_now(sim);
    FAILS(kv_get(db[READER], "k", 1, NULL, &result), KV_EUNAVAILABLE, "replica");
    cr_assert_leq(kv_sim_now(sim) - begun, KV_TIMEOUT_DEFAULT_MS * KVI_MS_NS + KVI_MS_NS);
    kv_result_free(&result);
}

PROXY_TEST(both_sides_may_close_during_the_get)
{
    kv_request q = KV_REQUEST_INIT;
    int err = 1;

    put_expiring();
    for (unsigned i = 0; i < NODES; i++)
        cut(i, (i + 1) % NODES);
    q.call = KV_REQUEST_GET;
    q.key = (kv_slice){"k", 1};
    OK(kv_submit(db[READER], &q, kvt_keep_code, &err, NULL));
    kv_sim_run(sim, SECOND);
    cr_assert(err == 1 && asked[0] > 0 && asked[1] > 0 && asked[2] > 0);
    OK(kv_close(db[0]));
    db[0] = NULL;
    kv_sim_run(sim, 10 * KVI_MS_NS);
    OK(kv_close(db[READER]));
    db[READER] = NULL;
    cr_assert_eq(err, KV_ECANCELED);
}
