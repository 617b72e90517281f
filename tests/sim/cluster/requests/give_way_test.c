/*
 * A put that is submitted behind a get of its key. The get gives way only if the put would
 * otherwise be refused (jobs/order.h, 6).
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

#define NODES  5u
#define CLIENT NODES
#define MS     KVI_MS_NS

enum { PENDING = 1, PAIRS_MAX = 3 };

static kv_sim *sim;
static kv *db[NODES + 1];

static void begin(void)
{
    const kvt_setup setup = {.nodes = NODES, .creator_asks = true};

    sim = kvt_sim_new(kvt_env_u64("SEED", 1), NODES + 1, 7);
    kvt_sim_form(sim, setup, db, NODES + 1, 10000 * MS);
    OK(kv_put(db[CLIENT], "key", 3, "old", 3, NULL, NULL));
    kv_sim_run(sim, 1000 * MS);
}

static void end(void)
{
    kvt_sim_end(sim, db, NODES + 1);
}

static void pause_two_primaries(int paused)
{
    static kv_replica replicas[NODES];
    size_t count = NODES;

    if (paused) {
        for (size_t i = 0; i < count; i++)
            replicas[i] = (kv_replica)KV_REPLICA_INIT;
        OK(kv_explain(db[CLIENT], "key", 3, NULL, replicas, &count));
    }
    for (size_t i = 0; i < 2; i++)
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
        .size = sizeof get, .call = KV_REQUEST_GET, .key = {"key", 3}, .op = &primaries};
    const kv_request put = {
        .size = sizeof put, .call = KV_REQUEST_PUT, .key = get.key, .value = {"new", 3}};
    int gets[PAIRS_MAX], puts[PAIRS_MAX];

    primaries.flags = KV_PRIMARIES_ONLY;
    pause_two_primaries(1);
    for (unsigned i = 0; i < pairs; i++) {
        gets[i] = puts[i] = PENDING;
        OK(kv_submit(db[CLIENT], &get, note_outcome, &gets[i], NULL));
        OK(kv_submit(db[CLIENT], &put, note_outcome, &puts[i], NULL));
    }
    kv_sim_run(sim, ms * MS);
    pause_two_primaries(0);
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
