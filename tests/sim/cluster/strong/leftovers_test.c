/*
 * Requests to a strong keyspace (KV_STRONG) that find what others have left: a value that has
 * expired by some clocks, or a write that only one replica has accepted. Public headers alone.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "support/awaited.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

#define MACHINES 5
#define MS       KVI_MS_NS
#define SECOND   (1000 * MS)

static kv_sim *sim;
static kv *db[MACHINES], *space[MACHINES];

static void begin(void)
{
    kv_policy policy = KV_POLICY_INIT;

    sim = kvt_sim_new(0, MACHINES, 7);
    kvt_sim_form(sim, (kvt_setup){}, db, MACHINES, 3 * SECOND);
    policy.mode = KV_STRONG;
    for (unsigned i = 0; i < MACHINES; i++)
        cr_assert_eq(kv_space(db[i], "strong", &policy, &space[i]), KV_OK, "%s", kv_error_detail());
}

static void end(void)
{
    for (unsigned i = 0; i < MACHINES; i++) {
        cr_assert_eq(kv_close(space[i]), KV_OK);
        cr_assert_eq(kv_close(db[i]), KV_OK);
    }
    kv_sim_free(sim);
}

#define LEFTOVERS_TEST(name) Test(strong_leftovers, name, .init = begin, .fini = end)

static int put(unsigned machine, const char *key, const kv_op *op, kv_result *result)
{
    return kv_put(space[machine], key, strlen(key), "value", 5, op, result);
}

static int get(unsigned machine, const char *key)
{
    return kv_get(space[machine], key, strlen(key), NULL, NULL);
}

/* --- expired values --------------------------------------------------------------------------- */

/* Puts a value that lives for 10 s, and lets 9 s pass. By the clock of machine 1 it has expired. */
static void put_expiring(kv_result *result)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = 10000;
    cr_assert_eq(put(0, "key", &op, result), KV_OK);
    kv_sim_run(sim, 9 * SECOND);
    kv_sim_clock_jump(sim, 1, 1500);
}

LEFTOVERS_TEST(a_write_refused_because_of_an_expiry_ends_the_value)
{
    kv_op op = KV_OP_INIT;

    put_expiring(NULL);
    op.condition = KV_IF_PRESENT;
    cr_assert_eq(put(1, "key", &op, NULL), KV_ECONFLICT);
    cr_assert_eq(get(0, "key"), KV_ENOTFOUND, "the value that did not exist is there again");
}

LEFTOVERS_TEST(a_context_refused_because_of_an_expiry_stays_refused)
{
    kv_result seen = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    put_expiring(&seen);
    op.context = seen.context;
    cr_assert_eq(put(1, "key", &op, NULL), KV_ECONFLICT);
    cr_assert_eq(put(0, "key", &op, NULL), KV_ECONFLICT, "the version is the current one again");
    kv_result_free(&seen);
}

static void submit(unsigned machine, uint8_t call, const char *key, const kv_op *op, int *err)
{
    kv_request q = KV_REQUEST_INIT;

    *err = 1;
    q.call = call;
    q.key = (kv_slice){key, strlen(key)};
    if (call == KV_REQUEST_PUT)
        q.value = (kv_slice){"new", 3};
    q.op = op;
    cr_assert_eq(kv_submit(space[machine], &q, kvt_keep_code, err, NULL), KV_OK);
}

/* Both requests replace the expired value, and both come from the same node. */
LEFTOVERS_TEST(a_put_is_not_mistaken_for_a_get_that_ends_a_value)
{
    kv_op expiring = KV_OP_INIT, absent = KV_OP_INIT;

    expiring.ttl_ms = 20;
    absent.condition = KV_IF_ABSENT;
    for (unsigned i = 0; i < 200; i++) {
        unsigned machine = i % MACHINES;
        int put_err, get_err;
        char key[16];

        (void)snprintf(key, sizeof key, "%u", i);
        cr_assert_eq(put(i % 3, key, &expiring, NULL), KV_OK);
        kv_sim_run(sim, 50 * MS);
        submit(machine, KV_REQUEST_GET, key, NULL, &get_err);
        kv_sim_run(sim, i % 8 * MS / 4);
        submit(machine, KV_REQUEST_PUT, key, &absent, &put_err);
        kv_sim_run(sim, 200 * MS);
        cr_assert_eq(put_err, KV_OK);
        cr_assert_eq(get((machine + 1) % MACHINES, key), KV_OK, "%s: an acknowledged put is lost",
                     key);
    }
}

/* --- unfinished writes ------------------------------------------------------------------------ */

/* Lists the machines that may store the key, its three replicas first. */
static void find(const char *key, unsigned machines[MACHINES])
{
    kv_replica replicas[MACHINES];
    size_t count = MACHINES;

    for (unsigned i = 0; i < MACHINES; i++)
        replicas[i] = (kv_replica)KV_REPLICA_INIT;
    cr_assert_eq(kv_explain(db[0], key, strlen(key), NULL, replicas, &count), KV_OK);
    cr_assert_eq(count, MACHINES);
    for (unsigned i = 0; i < MACHINES; i++)
        machines[i] = (unsigned)(replicas[i].address[1] - '0');
}

/* The nearest replica of the second writer has a newer version than the majority. */
LEFTOVERS_TEST(a_condition_is_decided_in_spite_of_an_unfinished_write)
{
    kv_op op = KV_OP_INIT;
    unsigned at[MACHINES];
    int err;

    cr_assert_eq(put(0, "key", NULL, NULL), KV_OK);
    find("key", at);
    cr_assert_eq(put(at[0], "key", NULL, NULL), KV_OK);
    kv_sim_run(sim, SECOND);
    submit(at[3], KV_REQUEST_PUT, "key", NULL, &err);
    kv_sim_run(sim, 14 * MS / 10); /* until the promises are there, but no version is accepted */
    kv_sim_cut(sim, at[3], at[1], 1);
    kv_sim_cut(sim, at[3], at[2], 1);
    kv_sim_run(sim, 2 * MS);
    op.condition = KV_IF_ABSENT;
    op.timeout_ms = 1000;
    cr_assert_eq(put(at[0], "key", &op, NULL), KV_ECONFLICT, "%s", kv_error_detail());
    kv_sim_heal(sim);
    kv_sim_run(sim, 6 * SECOND);
    cr_assert_neq(err, 1);
}
