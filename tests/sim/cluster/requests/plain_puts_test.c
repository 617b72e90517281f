/*
 * Puts without a context in a cluster whose three nodes are all replicas. They replace each other,
 * at whichever nodes they are made (coordinator/write/write.h, 2).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <string.h>

#include "support/sim_builder.h"
#include "system/base/base.h"
#include "unit/api/fixture.h"

#define MACHINES 3u
#define KEYS     12u
#define MS       KVI_MS_NS

static kv_sim *sim;
static kv *db[MACHINES];
static unsigned pending;

static void begin(void)
{
    const kvt_setup setup = {.seeds = MACHINES, .creator_asks = true, .options.durability = KV_OS};

    sim = kvt_sim_new(1, MACHINES, 7);
    kvt_sim_form(sim, setup, db, MACHINES, 10000 * MS);
    cr_assert_eq(kv_put(db[0], "first", 5, "", 0, NULL, NULL), KV_OK);
    kv_sim_run(sim, 1000 * MS);
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
}

static void set_network(uint64_t delay_min_ns, uint64_t delay_max_ns, uint32_t duplicate_ppm)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    network.delay_min_ns = delay_min_ns;
    network.delay_max_ns = delay_max_ns;
    network.duplicate_ppm = duplicate_ppm;
    cr_assert_eq(kv_sim_set_network(sim, &network), KV_OK);
}

static void succeeded(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    cr_assert_eq(err, KV_OK, "a put has failed: %s", kv_error_detail());
    pending--;
}

/* The put has no KV_OVERWRITE, so it fails if it meets siblings. */
static void submit(unsigned machine, unsigned key, unsigned value)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){&key, sizeof key};
    q.value = (kv_slice){&value, sizeof value};
    cr_assert_eq(kv_submit(db[machine], &q, succeeded, NULL, NULL), KV_OK);
    pending++;
}

/* Returns how long the submitted puts take. */
static uint64_t await_all(void)
{
    uint64_t begun = kv_sim_now(sim);

    while (pending > 0)
        kv_sim_run(sim, MS / 10);
    return kv_sim_now(sim) - begun;
}

static unsigned only_value(unsigned key)
{
    kv_result result = KV_RESULT_INIT;
    kv_op all = KV_OP_INIT;
    unsigned value;
    int err;

    all.r = KV_ALL;
    err = kv_get(db[0], &key, sizeof key, &all, &result);
    cr_assert_eq(err, KV_OK, "key %u has %u values instead of one", key, result.count);
    memcpy(&value, result.values[0].data, sizeof value);
    kv_result_free(&result);
    return value;
}

Test(plain_puts, a_put_at_any_replica_takes_two_round_trips, .init = begin, .fini = end)
{
    set_network(5 * MS, 5 * MS, 0);
    for (unsigned i = 0; i < KEYS * MACHINES; i++) {
        submit(i % MACHINES, i / MACHINES, i);
        cr_assert_lt(await_all(), 22 * MS);
        kv_sim_run(sim, 20 * MS);
    }
}

Test(plain_puts, concurrent_puts_leave_one_value, .init = begin, .fini = end)
{
    set_network(MS / 10, 3 * MS, 300000);
    for (unsigned round = 0; round < 40; round++) {
        for (unsigned i = 0; i < KEYS * MACHINES; i++) {
            submit((i + round) % MACHINES, i / MACHINES, round * MACHINES + i % MACHINES);
            kv_sim_run(sim, round % 4 * MS / 3);
        }
        await_all();
        kv_sim_run(sim, 20 * MS);
        for (unsigned key = 0; key < KEYS; key++)
            cr_assert_eq(only_value(key) / MACHINES, round);
    }
}

/* The third replica gets a put after its client has the answer, so its own next one is stale. */
Test(plain_puts, a_put_replaces_one_that_its_node_has_not_seen, .init = begin, .fini = end)
{
    set_network(MS, MS, 0);
    for (unsigned i = 0; i < KEYS * 2 * MACHINES; i++) {
        submit(i % MACHINES, i / (2 * MACHINES), i);
        await_all();
    }
    for (unsigned key = 0; key < KEYS; key++)
        cr_assert_eq(only_value(key), (key + 1) * 2 * MACHINES - 1);
}

/* Machine 0 puts a series, while the first put of it meets those of the other machines. */
Test(plain_puts, puts_of_one_node_keep_their_order, .init = begin, .fini = end)
{
    set_network(MS, MS, 0);
    for (unsigned key = 0; key < 4 * KEYS; key++) {
        unsigned last = 8 + key % 8, value;

        submit(1, key, 0);
        submit(2, key, 0);
        kv_sim_run(sim, MS / 10);
        for (unsigned i = 1; i <= last; i++) {
            submit(0, key, i);
            kv_sim_run(sim, MS / 4);
        }
        await_all();
        value = only_value(key);
        cr_assert(value == last || value == 0, "put %u has replaced put %u", value, last);
    }
}

Test(plain_puts, a_silent_issuer_delays_only_the_first_puts, .init = begin, .fini = end)
{
    kv_sim_pause(sim, 1, 1);
    for (unsigned i = 0; i < 4 * KEYS; i++)
        submit(0, i % KEYS, i);
    cr_assert_lt(await_all(), 300 * MS);
    for (unsigned key = 0; key < KEYS; key++)
        submit(0, key, 100);
    cr_assert_lt(await_all(), 20 * MS);
    kv_sim_pause(sim, 1, 0);
    kv_sim_run(sim, 2000 * MS);
    for (unsigned key = 0; key < KEYS; key++)
        cr_assert_eq(only_value(key), 100);
}
