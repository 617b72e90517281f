/*
 * A request fails at once if too many of its replicas are dead, and waits while they are only
 * suspected. The origin of all requests is the key's first primary.
 */
#include "sim/cluster/requests/one_key.h"
#include "support/awaited.h"

#define AT_ONCE_NS (SECOND / 20)

static const uint8_t calls[] = {KV_REQUEST_GET, KV_REQUEST_PUT, KV_REQUEST_DELETE, KV_REQUEST_BATCH,
                                KV_REQUEST_NEXT};

static uint64_t verdict_ns; /* when the origin has last declared a member dead */

static void step(void *user)
{
    uint64_t deaths = statistics_at(0).deaths;

    (void)user;
    kv_sim_run(sim, 5 * KVI_MS_NS);
    if (statistics_at(0).deaths != deaths)
        verdict_ns = kv_sim_now(sim);
}

/* Gives the origin a timeout that is longer than the detection of a failure. */
static void begin_patiently(void)
{
    const kv_options o = {.size = sizeof o, .listen = "anything", .timeout_ms = 60000};

    begin_one_key();
    close_machine(machine_at[0]);
    OK(kv_sim_open(sim, machine_at[0], &o, &machines[machine_at[0]]));
    kv_sim_run(sim, 30 * SECOND);
}

#define DEAD_TEST(name) Test(dead_replicas, name, .init = begin_patiently, .fini = end_one_key)

static int request(uint8_t call)
{
    const kv_range range = {.size = sizeof range, .prefix = {"{key}", 5}};
    kv_request q = {.size = sizeof q, .call = call};
    kvt_awaited awaited = {.db = at(0), .step = step};
    int err;

    if (call == KV_REQUEST_NEXT) {
        OK(kv_iter_open(at(0), &range, &q.iter));
    } else if (call == KV_REQUEST_BATCH) {
        OK(kv_batch_new(at(0), &q.batch));
        OK(kv_batch_put(q.batch, KEY, "value", 5, NULL));
        OK(kv_batch_delete(q.batch, "{key}", 5));
    } else {
        q.key = (kv_slice){KEY};
        q.value = call == KV_REQUEST_PUT ? (kv_slice){"value", 5} : q.value;
    }
    err = kvt_await(&awaited, &q);
    kvt_awaited_clear(&awaited);
    kv_iter_close(q.iter);
    kv_batch_free(q.batch);
    return err;
}

DEAD_TEST(requests_are_refused_at_once_and_store_nothing)
{
    lose(0, 0);
    for (unsigned i = 0; i < sizeof calls; i++) {
        uint64_t began_ns = kv_sim_now(sim);

        FAILS(request(calls[i]), KV_EUNAVAILABLE, "2 of 3 are dead");
        cr_assert_lt(kv_sim_now(sim) - began_ns, AT_ONCE_NS, "call %u", calls[i]);
    }
    heal();
    cr_assert_eq(holders(at(0)), 0);
}

DEAD_TEST(a_refused_request_makes_the_node_ping_them)
{
    for (unsigned round = 0; round < 3; round++) {
        lose(0, 0);
        kv_sim_heal(sim);
        FAILS(request(KV_REQUEST_PUT), KV_EUNAVAILABLE, "are dead");
        kv_sim_run(sim, AT_ONCE_NS);
        cr_assert_geq(statistics_at(0).members_alive, 3);
        heal();
    }
}

/* A node that is only suspected may respond again soon. */
DEAD_TEST(requests_wait_until_they_are_declared_dead)
{
    for (unsigned i = 0; i < sizeof calls; i++) {
        uint64_t began_ns = kv_sim_now(sim);
        int err;

        isolate_machine(machine_at[0]);
        FAILS(request(calls[i]), KV_EUNAVAILABLE, "2 of 3 are dead");
        cr_assert(kv_sim_now(sim) - began_ns > SECOND && kv_sim_now(sim) - verdict_ns < AT_ONCE_NS,
                  "call %u", calls[i]);
        heal();
        err = request(calls[i]);
        cr_assert(err == KV_OK || err == KV_ENOTFOUND, "call %u: %s", calls[i], kv_error_detail());
    }
}

DEAD_TEST(fallback_replicas_take_a_put_unless_it_asks_for_primaries)
{
    lose(1, 2);
    OK(put_at(0, "value", NULL));
    FAILS(put_at(0, "value", OP(.flags = KV_PRIMARIES_ONLY)), KV_EUNAVAILABLE,
          "w is 2, but too few replicas are alive: 2 of 3");
}

/* A delete without a context reads r replicas, even if w is 1. */
DEAD_TEST(a_delete_needs_living_replicas_to_read)
{
    uint64_t began_ns;

    lose(0, 0);
    began_ns = kv_sim_now(sim);
    FAILS(kv_delete(at(0), KEY, OP(.r = 3, .w = 1), NULL), KV_EUNAVAILABLE, "r is 3");
    cr_assert_lt(kv_sim_now(sim) - began_ns, AT_ONCE_NS);
}
