/*
 * Requests that wait at their origin (jobs/admission.h), and hints that share a narrow link with
 * requests (port/background.h). The loaded seeds of the swarm (load.h) judge floods.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "cluster/node/replication.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"
#include "unit/api/fixture.h"

#define MACHINES 3u
#define RATE     100000u /* bytes that a machine sends in a second */
#define BYTES    1000u   /* of a value */
#define HINTS    1000u
#define SECOND   KVI_SECOND_NS

static kv_sim *sim;
static kv *db[MACHINES];
static uint64_t transfer_rate; /* of the nodes that are opened next */
static unsigned pending, stored, busy, canceled, failed, last_key;

static void open_one(unsigned i)
{
    const kvt_setup setup = {
        .creator_asks = true,
        .options = {.durability = KV_OS, .memory = 64u << 20, .transfer_rate = transfer_rate}};

    OK(kvt_sim_open(sim, setup, i, &db[i]));
}

static void begin(void)
{
    pending = stored = busy = canceled = failed = last_key = 0;
    sim = kvt_sim_new(1, MACHINES, 7);
    for (unsigned i = 0; i < MACHINES; i++)
        open_one(i);
    kv_sim_run(sim, 10 * SECOND);
    cr_assert_eq(kv_put(db[0], "first", 5, "", 0, NULL, NULL), KV_OK);
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
    transfer_rate = 0;
}

static void narrow_links(void)
{
    const kvi_sim_link_shape shape = {.far_ns = 5 * KVI_MS_NS, .rate = RATE};

    cr_assert_eq(kvi_sim_links_shape(&sim->net.links, &shape), KV_OK);
}

static void ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    pending--;
    stored += err == KV_OK;
    busy += err == KV_EBUSY;
    canceled += err == KV_ECANCELED;
    failed += err != KV_OK && err != KV_EBUSY && err != KV_ECANCELED;
}

/* Submits puts of new keys at machine 0, and returns the last ticket. */
static uint64_t submit_within(unsigned count, uint32_t timeout_ms)
{
    static const char value[BYTES];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    uint64_t ticket = 0;

    op.timeout_ms = timeout_ms;
    q.op = &op;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){&last_key, sizeof last_key};
    q.value = (kv_slice){value, sizeof value};
    for (; count > 0; count--, pending++) {
        last_key++;
        cr_assert_eq(kv_submit(db[0], &q, ended, NULL, &ticket), KV_OK);
    }
    return ticket;
}

static uint64_t submit(unsigned count)
{
    return submit_within(count, 0);
}

static uint64_t hints_left(void)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < 2; i++)
        sum += kvt_stats(db[i]).hints;
    return sum;
}

static uint64_t bytes_sent(unsigned machine)
{
    return kvt_stats(db[machine]).bytes_sent;
}

/* Lets machine 2 miss HINTS puts, and return over narrow links. */
static void leave_hints(void)
{
    cr_assert_eq(kv_close(db[2]), KV_OK);
    kv_sim_run(sim, 10 * SECOND);
    (void)submit(HINTS);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_eq(stored, HINTS);
    cr_assert_geq(hints_left(), HINTS);
    kv_sim_run(sim, 30 * SECOND); /* the origin forgets how fast the links were */
    narrow_links();
    open_one(2);
    stored = 0;
}

Test(overload, burst_on_a_lan_is_not_refused, .init = begin, .fini = end)
{
    (void)submit(1000);
    kv_sim_run(sim, 20 * KVI_MS_NS);
    cr_assert_geq(stored, 100, "the window grows slowly");
    kv_sim_run(sim, 2 * SECOND);
    cr_assert_eq(stored, 1000);
}

/* The links become longer, while gossip still has the round-trip time of the LAN. */
Test(overload, a_longer_distance_is_no_queue, .init = begin, .fini = end)
{
    const kvi_sim_link_shape shape = {.far_ns = 125 * KVI_MS_NS};

    cr_assert_eq(kvi_sim_links_shape(&sim->net.links, &shape), KV_OK);
    (void)submit(500);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert_eq(stored, 500, "%u puts are refused on idle links", busy);
}

Test(overload, refused_and_canceled_puts_have_written_nothing, .init = begin, .fini = end)
{
    unsigned found = 0;

    narrow_links();
    cr_assert_eq(kv_cancel(db[0], submit(500)), KV_OK);
    kv_sim_run(sim, 5 * SECOND);
    cr_assert(pending == 0 && failed == 0 && canceled == 1 && busy > 0);
    for (unsigned key = 1; key <= last_key; key++) {
        kv_result result = KV_RESULT_INIT;

        found += kv_get(db[1], &key, sizeof key, NULL, &result) != KV_ENOTFOUND;
        kv_result_free(&result);
    }
    cr_assert_eq(found, stored);
}

/* Of the puts that wait in a row with one timeout, only the first one has a timer. */
Test(overload, short_time_outs_end_in_time_behind_long_ones, .init = begin, .fini = end)
{
    uint64_t first;

    narrow_links();
    (void)submit_within(500, 60000);
    first = submit_within(1, 1000);
    (void)submit_within(10, 1000);
    (void)submit_within(10, 60000);
    (void)submit_within(10, 2000);
    kv_sim_run(sim, SECOND / 10);
    cr_assert_eq(kv_cancel(db[0], first), KV_OK);
    kv_sim_run(sim, 9 * SECOND / 10);
    cr_assert(canceled == 1 && busy >= 10, "%u are refused after a second", busy);
    kv_sim_run(sim, SECOND);
    cr_assert(failed == 0 && busy == 20, "%u are refused after two seconds", busy);
}

Test(overload, close_cancels_the_puts_that_wait, .init = begin, .fini = end)
{
    narrow_links();
    (void)submit(500);
    kv_sim_run(sim, SECOND / 2);
    cr_assert_eq(kv_close(db[0]), KV_OK);
    db[0] = NULL;
    cr_assert(pending == 0 && busy == 0 && canceled > 400, "%u were canceled", canceled);
}

Test(overload, hints_take_an_idle_link, .init = begin, .fini = end)
{
    const uint64_t seconds = 6;
    uint64_t sent;

    leave_hints();
    kv_sim_run(sim, 4 * SECOND);
    sent = bytes_sent(0);
    kv_sim_run(sim, seconds * SECOND);
    sent = bytes_sent(0) - sent;
    cr_assert_geq(sent, seconds * RATE * 8 / 10, "%llu bytes", (unsigned long long)sent);
}

/* Returns how long a message would now wait in the longest queue. */
static uint64_t longest_queue_ns(void)
{
    uint64_t empty_ns = sim->world.now_ns;

    for (unsigned i = 0; i < MACHINES * MACHINES; i++)
        empty_ns = kvi_max_u64(empty_ns, sim->net.links.links[i].empty_ns);
    return empty_ns - sim->world.now_ns;
}

/* Anti-entropy would send the same objects, in bursts that take longer than the hints may. */
static void postpone_rounds(void)
{
    for (unsigned i = 0; i < MACHINES; i++)
        db[i]->store->node->replication->exchange.round_ns = UINT64_MAX;
}

Test(overload, put_does_not_wait_behind_all_hints, .init = begin, .fini = end)
{
    leave_hints();
    postpone_rounds();
    for (unsigned i = 0; i < 10; i++) {
        (void)submit(1);
        kv_sim_run(sim, 3 * SECOND / 2);
        cr_assert_eq(stored, i + 1);
        /* A short put may overtake the queue, but a long one would wait in it. */
        cr_assert_lt(longest_queue_ns(), SECOND / 4);
    }
}

Test(overload, hints_keep_to_the_transfer_rate, .fini = end)
{
    const kvi_sim_link_shape fast = {0};
    const uint64_t seconds = 4;
    uint64_t sent;

    transfer_rate = 64 << 10;
    begin();
    leave_hints();
    postpone_rounds();
    cr_assert_eq(kvi_sim_links_shape(&sim->net.links, &fast), KV_OK);
    sent = bytes_sent(0);
    kv_sim_run(sim, seconds * SECOND);
    sent = bytes_sent(0) - sent;
    cr_assert_lt(sent, (seconds + 1) * transfer_rate * 5 / 4, "%u bytes of hints", (unsigned)sent);
    kv_sim_run(sim, 20 * SECOND);
    cr_assert_eq(hints_left(), 0);
}

Test(overload, hints_yield_to_a_flood_but_go_on, .init = begin, .fini = end)
{
    const unsigned seconds = 10, copies = 2;
    uint64_t before;

    leave_hints();
    kv_sim_run(sim, SECOND);
    before = hints_left();
    for (unsigned i = 0; i < 10 * seconds; i++) {
        (void)submit(20);
        kv_sim_run(sim, SECOND / 10);
    }
    cr_assert_eq(failed, 0);
    cr_assert_geq(stored, seconds * RATE / (copies * BYTES) * 7 / 10, "%u puts", stored);
    cr_assert_lt(hints_left() + seconds, before);
}
