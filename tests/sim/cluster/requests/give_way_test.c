/*
 * A put that is submitted behind calls on its key that lack their replicas. These give way, but
 * only if the put would otherwise be refused (jobs/order.h, 6).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

#define NODES   5u
#define CLIENT  NODES
#define MS      KVI_MS_NS
#define KEY     "{tag}key"
#define KEY_LEN (sizeof KEY - 1)

enum { PENDING = 1, PAIRS_MAX = 3, CHAIN = 40 };

static kv_sim *sim;
static kv *db[NODES + 1];

static void begin(void)
{
    const kvt_setup setup = {.nodes = NODES, .creator_asks = true};

    sim = kvt_sim_new(kvt_env_u64("SEED", 1), NODES + 1, 7);
    kvt_sim_form(sim, setup, db, NODES + 1, 10000 * MS);
    OK(kv_put(db[CLIENT], KEY, KEY_LEN, "old", 3, NULL, NULL));
    kv_sim_run(sim, 1000 * MS);
}

static void end(void)
{
    kvt_sim_end(sim, db, NODES + 1);
}

static void pause_primaries(size_t number, int paused)
{
    static kv_replica replicas[NODES];
    size_t count = NODES;

    if (paused) {
        for (size_t i = 0; i < count; i++)
            replicas[i] = (kv_replica)KV_REPLICA_INIT;
        OK(kv_explain(db[CLIENT], KEY, KEY_LEN, NULL, replicas, &count));
    }
    for (size_t i = 0; i < number; i++)
        kv_sim_pause(sim, (unsigned)(replicas[i].address[1] - '0'), paused);
}

static void note_outcome(void *outcome, uint64_t, int err, const kv_result *result)
{
    bool is_new = result->count > 0 && *(const char *)result->values[0].data == 'n';

    *(int *)outcome = is_new ? KV_ECONFLICT : err; /* no get may see the later put */
}

/* Pauses two primaries for `ms`, and submits pairs of a get and a put. Returns the outcome of the
 * first get. The puts must succeed. */
static int gets_before_puts(unsigned ms, unsigned pairs)
{
    kv_op primaries = KV_OP_INIT;
    const kv_request get = {
        .size = sizeof get, .call = KV_REQUEST_GET, .key = {KEY, KEY_LEN}, .op = &primaries};
    const kv_request put = {
        .size = sizeof put, .call = KV_REQUEST_PUT, .key = get.key, .value = {"new", 3}};
    int gets[PAIRS_MAX], puts[PAIRS_MAX];

    primaries.flags = KV_PRIMARIES_ONLY;
    pause_primaries(2, 1);
    for (unsigned i = 0; i < pairs; i++) {
        gets[i] = puts[i] = PENDING;
        OK(kv_submit(db[CLIENT], &get, note_outcome, &gets[i], NULL));
        OK(kv_submit(db[CLIENT], &put, note_outcome, &puts[i], NULL));
    }
    kv_sim_run(sim, ms * MS);
    pause_primaries(2, 0);
    kv_sim_run(sim, 5000 * MS);
    for (unsigned i = 0; i < pairs; i++)
        cr_assert_eq(puts[i], KV_OK, "put %u is %s", i, kv_strerror(puts[i]));
    return gets[0];
}

Test(give_way, a_get_that_lacks_its_primaries_gives_way, .init = begin, .fini = end)
{
    cr_assert_eq(gets_before_puts(6000, 1), KV_EUNAVAILABLE);
}

Test(give_way, several_gets_share_the_time_of_a_put, .init = begin, .fini = end)
{
    cr_assert_eq(gets_before_puts(6000, PAIRS_MAX), KV_EUNAVAILABLE);
}

Test(give_way, a_get_that_is_only_slow_keeps_its_turn, .init = begin, .fini = end)
{
    cr_assert_eq(gets_before_puts(1000, 1), KV_OK);
}

/* Pauses some primaries, submits `count` calls that need one of them, and then a put.
 * KV_REQUEST_BATCH stands for a range delete. */
static void check_chain_without(uint8_t paused, uint8_t call, unsigned count, uint32_t timeout_ms)
{
    const kv_op op = {.size = sizeof op,
                      .flags = KV_PRIMARIES_ONLY,
                      .timeout_ms = timeout_ms,
                      .w = paused == 1 ? KV_ALL : 0};
    const kv_range range = {.size = sizeof range, .prefix = {KEY, KEY_LEN}};
    const kv_request put = {
        .size = sizeof put, .call = KV_REQUEST_PUT, .key = range.prefix, .value = {"new", 3}};
    int outcomes[CHAIN], outcome = PENDING;
    kv_result r = KV_RESULT_INIT;

    pause_primaries(paused, 1);
    for (unsigned i = 0; i < count; i++) {
        kv_request q = {.size = sizeof q, .call = call, .op = &op};

        if (call == KV_REQUEST_BATCH) {
            OK(kv_batch_new(db[CLIENT], &q.batch));
            OK(kv_batch_delete_range(q.batch, &range));
        } else {
            q.key = put.key;
        }
        outcomes[i] = PENDING;
        OK(kv_submit(db[CLIENT], &q, note_outcome, &outcomes[i], NULL));
        kv_batch_free(q.batch);
    }
    OK(kv_submit(db[CLIENT], &put, note_outcome, &outcome, NULL));
    kv_sim_run(sim, 5000 * MS);
    cr_assert_eq(outcome, KV_OK, "the put is %s", kv_strerror(outcome));
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(outcomes[i], KV_EUNAVAILABLE, "call %u is %s", i, kv_strerror(outcomes[i]));
    pause_primaries(paused, 0);
    kv_sim_run(sim, 20000 * MS);
    OK(kv_get(db[CLIENT], KEY, KEY_LEN, NULL, &r));
    cr_assert_eq(r.values[0].len, 3);
    cr_assert_arr_eq(r.values[0].data, "new", 3);
    kv_result_free(&r);
}

Test(give_way, a_get_with_a_long_timeout_gives_way, .init = begin, .fini = end)
{
    check_chain_without(2, KV_REQUEST_GET, 1, 60000);
}

Test(give_way, a_chain_of_deletes_gives_way, .init = begin, .fini = end)
{
    check_chain_without(2, KV_REQUEST_DELETE, CHAIN, 0);
}

Test(give_way, a_chain_of_range_deletes_gives_way, .init = begin, .fini = end)
{
    check_chain_without(2, KV_REQUEST_BATCH, 3, 0);
}

Test(give_way, a_put_that_needs_its_primaries_gives_way, .init = begin, .fini = end)
{
    check_chain_without(2, KV_REQUEST_PUT, 3, 0);
}

/* Its read succeeds, but its deletes lack a replica. */
Test(give_way, a_range_delete_that_cannot_write_gives_way, .init = begin, .fini = end)
{
    check_chain_without(1, KV_REQUEST_BATCH, 2, 0);
}
