/*
 * What the order of a key's requests may cost in a cluster: the writes of a hot key share their
 * rounds, other keys do not wait, and no wait outlasts a timeout or depends on a callback.
 * sim/single_writer checks the answers.
 */
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/slice.h"

#define NODES   3u
#define CLIENT  NODES
#define MANY    400u
#define MEMORY  (16u << 20)
#define RUNNING 1 /* in place of the code of a request that has not ended */

static kv_sim *sim;
static kv *stores[NODES + 1], *db;
static int codes[MANY + 2];
static uint64_t submitted_ns[MANY + 2], took_ns[MANY + 2];
static unsigned pending, refused; /* `refused` counts the errors that name the memory option */

static void begin_with(uint8_t mode, uint8_t r)
{
    const kv_policy policy = {.size = sizeof policy, .mode = mode, .r = r};
    const kvt_setup setup = {
        .nodes = NODES, .seeds = 2, .policy = &policy, .options.memory = MEMORY};

    sim = kvt_sim_new(1, NODES + 1, 6);
    for (unsigned i = 0; i <= CLIENT; i++) {
        OK(kvt_sim_open(sim, setup, i, &stores[i]));
        kv_sim_run(sim, i + 1 >= NODES ? 5 * KVI_SECOND_NS : 0);
    }
    db = stores[CLIENT];
    OK(kv_put(db, "warm", 4, "", 0, NULL, NULL));
}

static void begin(uint8_t mode)
{
    begin_with(mode, 0);
}

static void end(void)
{
    for (unsigned i = 0; i <= CLIENT; i++)
        (void)kv_sim_crash(sim, i, KV_SIM_PROCESS_END);
    kv_sim_free(sim);
}

static void note_code(void *code, uint64_t ticket, int err, const kv_result *r)
{
    ptrdiff_t i = (int *)code - codes;

    (void)ticket, (void)r;
    *(int *)code = err;
    refused += err == KV_EBUSY && strstr(kv_error_detail(), "raise kv_options.memory");
    took_ns[i] = kv_sim_now(sim) - submitted_ns[i];
    pending--;
}

/** Submits request number i on the key "hot". A put has i as its value. Returns the ticket. */
static uint64_t submit(uint8_t call, unsigned i, const kv_op *op)
{
    kv_request q = {.size = sizeof q, .call = call, .key = {"hot", 3}, .op = op};
    uint64_t ticket;

    q.delta = call == KV_REQUEST_ADD;
    q.value = kvi_slice_of(&i, call == KV_REQUEST_PUT ? sizeof i : 0);
    codes[i] = RUNNING;
    submitted_ns[i] = kv_sim_now(sim);
    pending++;
    OK(kv_submit(db, &q, note_code, &codes[i], &ticket));
    return ticket;
}

/** Returns the time until all requests have ended. */
static uint64_t await_all(void)
{
    uint64_t ns = 0;

    for (; pending > 0; ns += 50 * KVI_US_NS)
        kv_sim_run(sim, 50 * KVI_US_NS);
    return ns;
}

static unsigned hot_value(void)
{
    kv_result r = KV_RESULT_INIT;
    unsigned value;

    OK(kv_get(db, "hot", 3, NULL, &r));
    memcpy(&value, r.values[0].data, sizeof value);
    kv_result_free(&r);
    return value;
}

static void check_shared_rounds(uint8_t mode, uint8_t call)
{
    uint64_t one_ns;

    begin(mode);
    (void)submit(call, 0, NULL);
    one_ns = await_all();
    for (unsigned i = 1; i <= MANY; i++)
        (void)submit(call, i, NULL);
    cr_assert_lt(await_all(), MANY / 10 * one_ns);
    for (unsigned i = 1; i <= MANY; i++)
        OK(codes[i]);
    cr_assert(call != KV_REQUEST_PUT || hot_value() == MANY);
    end();
}

Test(cluster_order, writes_of_a_hot_key_share_their_rounds)
{
    check_shared_rounds(KV_AP, KV_REQUEST_PUT);
    check_shared_rounds(KV_STRONG, KV_REQUEST_PUT);
    check_shared_rounds(KV_STRONG, KV_REQUEST_ADD);
}

Test(cluster_order, a_long_chain_on_one_key_does_not_time_out)
{
    const kv_op brief = {.size = sizeof brief, .timeout_ms = 200};

    begin(KV_AP);
    for (unsigned i = 0; i <= MANY; i++)
        (void)submit(i % 2 ? KV_REQUEST_GET : KV_REQUEST_PUT, i, &brief);
    cr_assert_gt(await_all(), brief.timeout_ms * KVI_MS_NS);
    for (unsigned i = 0; i <= MANY; i++)
        OK(codes[i]);
    end();
}

/** Replaces the client by one that cannot start while machine 0 is paused. */
static void begin_without_seed(void)
{
    const kvt_setup setup = {.nodes = NODES, .unlisted_clients = true};

    begin(KV_AP);
    OK(kv_sim_crash(sim, CLIENT, KV_SIM_PROCESS_END));
    OK(kv_sim_wipe(sim, CLIENT));
    kv_sim_pause(sim, 0, 1);
    OK(kvt_sim_open(sim, setup, CLIENT, &db));
}

Test(cluster_order, a_chain_that_has_waited_for_the_start_does_not_time_out)
{
    const kv_op patient = {.size = sizeof patient, .timeout_ms = 10000};

    begin_without_seed();
    for (unsigned i = 0; i < 4; i++)
        (void)submit(i % 2 ? KV_REQUEST_GET : KV_REQUEST_PUT, i, &patient);
    kv_sim_run(sim, 6 * KVI_SECOND_NS);
    kv_sim_pause(sim, 0, 0);
    (void)await_all();
    for (unsigned i = 0; i < 4; i++)
        OK(codes[i]);
    end();
}

/** Submits requests that cannot succeed, at a steady rate. In each `period`, the last is a delete
 *  and the others are puts. Each must fail within its timeout. */
static void check_failing_chain(unsigned pause_ms, unsigned period)
{
    static const uint32_t TIMEOUTS_MS[] = {800, 800, 1700, 800, 3100};
    kv_op op = {.size = sizeof op, .flags = KV_PRIMARIES_ONLY, .w = NODES};
    const unsigned count = 60;

    for (unsigned i = 1; i <= count; i++) {
        op.timeout_ms = TIMEOUTS_MS[i % 5];
        (void)submit(i % period ? KV_REQUEST_PUT : KV_REQUEST_DELETE, i, &op);
        kv_sim_run(sim, pause_ms * KVI_MS_NS);
    }
    (void)await_all();
    for (unsigned i = 1; i <= count; i++) {
        cr_assert_neq(codes[i], KV_OK);
        cr_assert_leq(took_ns[i], (TIMEOUTS_MS[i % 5] + 10) * KVI_MS_NS, "request %u took %u ms", i,
                      (unsigned)(took_ns[i] / KVI_MS_NS));
    }
}

Test(cluster_order, no_timeout_begins_again_while_the_node_starts)
{
    for (unsigned pause_ms = 10; pause_ms < 400; pause_ms *= 3) {
        begin_without_seed();
        check_failing_chain(pause_ms, 2);
        kv_sim_pause(sim, 0, 0);
        end();
    }
}

Test(cluster_order, no_timeout_begins_again_behind_requests_that_time_out)
{
    for (unsigned pause_ms = 10; pause_ms < 400; pause_ms *= 3) {
        for (unsigned period = 2; period < 200; period *= 8) {
            begin(KV_AP);
            kv_sim_pause(sim, 2, 1);
            check_failing_chain(pause_ms, period);
            kv_sim_pause(sim, 2, 0);
            end();
        }
    }
}

Test(cluster_order, a_canceled_put_replaces_no_other)
{
    for (uint64_t after_ns = 0; after_ns < 20 * KVI_MS_NS;
         after_ns += 50 * KVI_US_NS + after_ns / 4) {
        uint64_t second, last;

        begin(KV_AP);
        (void)submit(KV_REQUEST_PUT, 0, NULL);
        second = submit(KV_REQUEST_PUT, 1, NULL);
        (void)submit(KV_REQUEST_PUT, 2, NULL);
        last = submit(KV_REQUEST_PUT, 3, NULL);
        kv_sim_run(sim, after_ns);
        (void)kv_cancel(db, second);
        (void)kv_cancel(db, last);
        (void)await_all();
        cr_assert(codes[1] == KV_OK || codes[1] == KV_ECANCELED);
        OK(codes[2]);
        if (codes[3] != KV_EUNCERTAIN)
            cr_assert_eq(hot_value(), codes[3] == KV_OK ? 3 : 2);
        end();
    }
}

Test(cluster_order, a_stuck_write_holds_up_only_its_key_and_only_within_the_timeout)
{
    const kv_op all = {.size = sizeof all, .flags = KV_PRIMARIES_ONLY, .w = NODES};
    const kv_op brief = {.size = sizeof brief, .timeout_ms = 100};

    begin(KV_AP);
    kv_sim_pause(sim, 2, 1);
    (void)submit(KV_REQUEST_PUT, 0, &all);
    OK(kv_get(db, "warm", 4, NULL, NULL));
    cr_assert_eq(kv_get(db, "hot", 3, &brief, NULL), KV_EBUSY);
    cr_assert_eq(codes[0], RUNNING);
    (void)await_all();
    kv_sim_pause(sim, 2, 0);
    end();
}

Test(cluster_order, a_stuck_page_delays_a_write_but_does_not_fail_it)
{
    kv_request page = {.size = sizeof page, .call = KV_REQUEST_NEXT};

    begin_with(KV_AP, NODES);
    kv_sim_pause(sim, 2, 1);
    OK(kv_iter_open(db, NULL, &page.iter));
    codes[0] = RUNNING;
    pending++;
    OK(kv_submit(db, &page, note_code, &codes[0], NULL));
    kv_iter_close(page.iter);
    (void)submit(KV_REQUEST_PUT, 1, NULL);
    (void)await_all();
    cr_assert_eq(codes[0], KV_EUNAVAILABLE);
    OK(codes[1]);
    kv_sim_pause(sim, 2, 0);
    end();
}

/* No callback runs during a blocking call of a stepped store, so the results stay full. */
Test(cluster_order, a_blocking_write_follows_a_get_that_waits_for_space)
{
    static char large[60000];
    const kv_request get = {.size = sizeof get, .call = KV_REQUEST_GET, .key = {"large", 5}};

    begin(KV_AP);
    OK(kv_put(db, "large", 5, large, sizeof large, NULL, NULL));
    OK(kv_put(db, "hot", 3, "", 0, NULL, NULL));
    for (unsigned i = 1; i <= 100; i++, pending++)
        OK(kv_submit(db, &get, note_code, &codes[i], NULL));
    (void)submit(KV_REQUEST_GET, 0, NULL);
    OK(kv_delete(db, "hot", 3, NULL, NULL));
    (void)await_all();
    for (unsigned i = 0; i <= 100; i++)
        OK(codes[i]);
    end();
}

#define LARGE 60000u

/** Submits requests 1 to MANY on the key "large", each of which returns its value. */
static void submit_large_reads(uint8_t call)
{
    static char large[LARGE];
    const kv_op if_absent = {
        .size = sizeof if_absent, .flags = KV_RETURN_CURRENT, .condition = KV_IF_ABSENT};
    const kv_request q = {.size = sizeof q,
                          .call = call,
                          .key = {"large", 5},
                          .op = call == KV_REQUEST_PUT ? &if_absent : NULL};

    OK(kv_put(db, "large", 5, large, sizeof large, NULL, NULL));
    for (unsigned i = 1; i <= MANY; i++, pending++)
        OK(kv_submit(db, &q, note_code, &codes[i], NULL));
}

static void check_reads_of_one_value(uint8_t mode, uint8_t call, int answer)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    begin(mode);
    submit_large_reads(call);
    OK(kv_delete(db, "large", 5, NULL, NULL));
    OK(kv_stats(db, &stats));
    cr_assert_lt(stats.memory_used, MEMORY / 2);
    (void)await_all();
    for (unsigned i = 1; i <= MANY; i++)
        cr_assert_eq(codes[i], answer, "request %u is %s", i, kv_strerror(codes[i]));
    end();
}

Test(cluster_order, reads_of_one_value_share_their_space_before_a_blocking_write)
{
    check_reads_of_one_value(KV_AP, KV_REQUEST_GET, KV_OK);
    check_reads_of_one_value(KV_STRONG, KV_REQUEST_GET, KV_OK);
    check_reads_of_one_value(KV_STRONG, KV_REQUEST_PUT, KV_ECONFLICT);
}

/* Each key has a value of its own, which is large for odd keys. */
static void check_refusal_of_reads(uint8_t mode, uint8_t call, int answer)
{
    static char large[LARGE];
    const kv_op if_absent = {
        .size = sizeof if_absent, .flags = KV_RETURN_CURRENT, .condition = KV_IF_ABSENT};
    kv_request q = {
        .size = sizeof q, .call = call, .op = call == KV_REQUEST_PUT ? &if_absent : NULL};
    const unsigned count = MANY / 2;
    unsigned answered = 0;

    begin(mode);
    refused = 0;
    for (unsigned i = 0; i < count; i++) {
        memcpy(large, &i, sizeof i);
        OK(kv_put(db, &i, sizeof i, large, i % 2 ? sizeof large : sizeof i, NULL, NULL));
    }
    for (unsigned i = 0; i < count; i++, pending++) {
        q.key = kvi_slice_of(&i, sizeof i);
        OK(kv_submit(db, &q, note_code, &codes[i], NULL));
        OK(kv_delete(db, &i, sizeof i, NULL, NULL));
    }
    (void)await_all();
    for (unsigned i = 0; i < count; i += 2) {
        cr_assert_eq(codes[i], answer, "request %u is %s", i, kv_strerror(codes[i]));
        answered += codes[i + 1] == answer;
    }
    cr_assert_geq(answered, MEMORY / 4 / LARGE);
    cr_assert_leq(answered, MEMORY / 4 / LARGE + 1);
    cr_assert_eq(answered + refused, count / 2);
    end();
}

Test(cluster_order, blocking_writes_keep_only_as_many_large_values_as_fit)
{
    check_refusal_of_reads(KV_AP, KV_REQUEST_GET, KV_OK);
    check_refusal_of_reads(KV_STRONG, KV_REQUEST_GET, KV_OK);
    check_refusal_of_reads(KV_STRONG, KV_REQUEST_PUT, KV_ECONFLICT);
}

Test(cluster_order, a_blocking_write_spends_no_space_on_reads_that_it_need_not_follow)
{
    const kv_request erase = {.size = sizeof erase, .call = KV_REQUEST_DELETE, .key = {"large", 5}};

    begin(KV_AP);
    OK(kv_put(db, "hot", 3, "", 0, NULL, NULL));
    submit_large_reads(KV_REQUEST_GET);
    pending++;
    OK(kv_submit(db, &erase, note_code, &codes[MANY + 1], NULL));
    (void)submit(KV_REQUEST_GET, 0, NULL);
    OK(kv_delete(db, "hot", 3, NULL, NULL));
    (void)await_all();
    for (unsigned i = 0; i <= MANY + 1; i++)
        OK(codes[i]);
    end();
}

Test(cluster_order, requests_outlast_blocking_calls_that_hold_up_their_callbacks)
{
    const kv_request erase = {.size = sizeof erase, .call = KV_REQUEST_DELETE, .key = {"large", 5}};
    const kv_op all = {.size = sizeof all, .r = NODES};

    begin(KV_AP);
    submit_large_reads(KV_REQUEST_GET);
    pending++;
    OK(kv_submit(db, &erase, note_code, &codes[0], NULL));
    kv_sim_pause(sim, 2, 1);
    cr_assert_eq(kv_get(db, "warm", 4, &all, NULL), KV_EUNAVAILABLE);
    kv_sim_pause(sim, 2, 0);
    (void)await_all();
    for (unsigned i = 0; i <= MANY; i++)
        OK(codes[i]);
    end();
}
