/*
 * kv_step() of an ordered store keeps its budget and never sleeps: what has to wait is left for a
 * later step, and kv_next_deadline() and kv_pollfd() say when that is.
 *
 * The clock is simulated: each reading advances it by TICK. A step that sleeps fails the test.
 */
#include <stdlib.h>

#include "api/submitted.h"
#include "engine/lsm/write/write_impl.h"
#include "support/has_cluster.h"
#include "support/readable.h"
#include "unit/api/fixture.h"

#define TICK   UINT64_C(1000)
#define BUDGET UINT64_C(200000)

static kvt_store t;
static kvi_os_executor *host_exec; /* NULL: workers run the jobs */
static unsigned ended, failed;
static uint8_t durability;
static char detail[200];

static void never_sleep(kvi_os_clock *unused, uint64_t ns)
{
    (void)unused;
    cr_assert(false, "slept for %llu ns", (unsigned long long)ns);
}

static void pass_time(kvi_os_clock *unused, uint64_t ns)
{
    (void)unused;
    kvi_sim_clock_advance(&t.env.clock, ns);
}

static void note_end(void *user, uint64_t ticket, int err, const kv_result *r)
{
    (void)user;
    (void)ticket;
    ended++;
    durability = r->durability;
    if (err) {
        failed++;
        (void)snprintf(detail, sizeof detail, "%s", kv_error_detail());
    }
}

/** Opens a stepped store. workers: the test runs the jobs of t.env.exec. */
static void begin_as(kv_options o, bool workers, const kvi_lsm_sizes *shape)
{
    kvi_api_open_env open_env = {.shape = shape, .external_exec = workers, .host_works = !workers};
    static kvi_os_env env;

    ended = failed = 0;
    kvt_machine_start(&t);
    env = t.env.os;
    host_exec = NULL;
    if (!workers) {
        OK(kvi_os_step_executor_new(&t.env.mem, env.clock, NULL, NULL, &host_exec));
        env.exec = host_exec;
    }
    open_env.env = &env;
    o.mode = KV_STEPPED;
    o.memory = 16 << 20;
    o.durability = KV_OS;
    OK(kvi_api_open_over("store", &o, &open_env, &t.db));
    t.env.clock.step_ns = TICK;
    t.env.clock.base.sleep_ns = never_sleep;
}

static void begin(bool workers, const kvi_lsm_sizes *shape)
{
    begin_as((kv_options)KV_OPTIONS_INIT, workers, shape);
}

static void end(void)
{
    t.env.clock.base.sleep_ns = pass_time; /* kv_close() may wait */
    OK(kv_close(t.db));
    kvi_os_step_executor_free(host_exec);
    kvi_sim_env_deinit(&t.env);
}

static int submit_put(unsigned i, size_t len, uint8_t how, uint64_t *ticket)
{
    static char value[16 << 10];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    op.durability = how;
    q.call = KV_REQUEST_PUT;
    q.op = &op;
    q.key = kvi_slice_of(&i, sizeof i);
    q.value = kvi_slice_of(value, len);
    return kv_submit(t.db, &q, note_end, NULL, ticket);
}

/** Steps until nothing is left to do; returns the longest step. */
static uint64_t step_all(void)
{
    uint64_t longest = 0;

    for (unsigned i = 0; kv_next_deadline(t.db) >= 0; i++) {
        uint64_t before = t.env.clock.now_ns;

        cr_assert_lt(i, 1000000);
        OK(kv_step(t.db, BUDGET));
        longest = kvi_max_u64(longest, t.env.clock.now_ns - before);
        kvi_sim_clock_advance(&t.env.clock, (uint64_t)(kv_next_deadline(t.db) + 1));
    }
    return longest;
}

Test(api_steps, a_step_ends_when_its_time_is_over)
{
    begin(false, &kvt_small_sizes);
    for (unsigned i = 0; i < 500; i++)
        OK(submit_put(i, 1000, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended > 0 && ended < 500, "%u", ended);
    cr_assert_eq(kv_next_deadline(t.db), 0);
    cr_assert(readable(kv_pollfd(t.db)));
    /* This includes background work: 500 KB caused several flushes and compactions. */
    cr_assert_leq(step_all(), BUDGET + 50 * TICK);
    cr_assert_eq(ended, 500);
    cr_assert_eq(failed, 0);
    cr_assert_gt(kvt_stats(t.db).compactions, 2);
    cr_assert(!readable(kv_pollfd(t.db)));
    cr_assert_eq(kv_next_deadline(t.db), -1);
    end();
}

Test(api_steps, throttled_requests_go_on_in_a_later_step)
{
    kvi_lsm *l;
    unsigned before;

    begin(true, NULL);
    l = t.db->store->lsm;
    kvi_lsm_segment_run(l); /* so that no put waits for a worker */
    atomic_store(&l->level0_count, l->shape.level0_stall - 1); /* as seen by writers */
    kvi_lsm_throttle_compacted(l, 500 * KVI_MS_NS, 1000 * 1000, 0, 0);
    for (unsigned i = 0; i < 40; i++)
        OK(submit_put(i, 1000, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended > 0 && ended < 40, "%u", ended);
    before = ended;
    cr_assert_gt(kv_next_deadline(t.db), (int64_t)(10 * TICK));
    cr_assert(!readable(kv_pollfd(t.db)));
    OK(kv_step(t.db, BUDGET));
    cr_assert_eq(ended, before);
    kvi_sim_clock_advance(&t.env.clock, (uint64_t)kv_next_deadline(t.db));
    cr_assert_eq(kv_next_deadline(t.db), 0);
    OK(kv_step(t.db, BUDGET));
    cr_assert_gt(ended, before);
    (void)step_all();
    cr_assert(ended == 40 && failed == 0);
    atomic_store(&l->level0_count, 0);
    end();
}

Test(api_steps, get_does_not_wait_for_the_delay_of_an_earlier_put)
{
    kv_request get = KV_REQUEST_INIT;
    kvi_lsm *l;

    begin(true, NULL);
    l = t.db->store->lsm;
    kvi_lsm_segment_run(l);
    atomic_store(&l->level0_count, l->shape.level0_stall - 1);
    kvi_lsm_throttle_compacted(l, 500 * KVI_MS_NS, 1000, 0, 0);
    get.call = KV_REQUEST_GET;
    get.key = (kv_slice){"absent", 6};
    OK(submit_put(0, 1000, 0, NULL));
    OK(kv_submit(t.db, &get, note_end, NULL, NULL));
    OK(submit_put(1, 1000, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert_eq(ended, 2);
    (void)step_all();
    cr_assert_eq(ended, 3);
    atomic_store(&l->level0_count, 0);
    end();
}

/* The puts arrive faster than flushes may write, so they are throttled and then wait for space. */
Test(api_steps, no_store_sleeps_in_a_step_because_of_its_write_rate)
{
    kv_options o = KV_OPTIONS_INIT;

    o.write_rate = 64 << 10;
    o.compression = KV_COMPRESS_NONE;
    for (o.layout = KV_ORDERED; o.layout <= kvt_last_layout(); o.layout++) {
        begin_as(o, false, &kvt_small_sizes);
        for (unsigned sent = 0, steps = 0; ended < 300; steps++) {
            int64_t wait;

            cr_assert_lt(steps, 100000, "layout %u: %u puts have ended", o.layout, ended);
            while (sent < 300 && sent < ended + 4)
                OK(submit_put(sent++, 16 << 10, 0, NULL));
            OK(kv_step(t.db, BUDGET));
            wait = kv_next_deadline(t.db);
            kvi_sim_clock_advance(&t.env.clock, sent == ended || wait < 0 ? 0 : (uint64_t)wait);
        }
        cr_assert(kvt_stats(t.db).rate_wait_ns > 0 &&
                  kvt_stats(t.db).stalls + kvt_stats(t.db).slowed > 0);
        end();
    }
}

/** Submits puts until the engine has no space for one. Returns their number. */
static unsigned fill(uint64_t *last)
{
    unsigned n = 0, before = ended;

    do {
        cr_assert_lt(n, 1000);
        OK(submit_put(n++, 4000, 0, last));
        OK(kv_step(t.db, BUDGET));
    } while (ended == before + n);
    cr_assert_eq(ended, before + n - 1);
    return n;
}

Test(api_steps, a_write_without_space_waits_for_the_workers)
{
    unsigned n;

    begin(true, &kvt_small_sizes);
    n = fill(NULL);
    cr_assert_eq(kv_next_deadline(t.db), -1);
    cr_assert(!readable(kv_pollfd(t.db)));
    OK(submit_put(n, 10, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert_eq(ended, n - 1, "requests begin in order");
    (void)kvi_sim_exec_run_all(&t.env.exec, 100000);
    cr_assert_eq(kv_next_deadline(t.db), 0);
    cr_assert(readable(kv_pollfd(t.db)));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended == n + 1 && failed == 0);
    cr_assert_gt(kvt_stats(t.db).stalls, 0);
    end();
}

Test(api_steps, only_calls_on_its_key_wait_for_a_write_without_space)
{
    unsigned last, other = UINT32_MAX;

    begin(true, &kvt_small_sizes);
    last = fill(NULL) - 1;
    cr_assert_eq(kv_get(t.db, &other, sizeof other, NULL, NULL), KV_ENOTFOUND);
    cr_assert_eq(kv_next_deadline(t.db), -1, "the write still waits");
    t.env.clock.base.sleep_ns = pass_time;
    OK(kv_get(t.db, &last, sizeof last, NULL, NULL));
    OK(kv_delete(t.db, &last, sizeof last, NULL, NULL));
    cr_assert(ended == last && readable(kv_pollfd(t.db)));
    (void)step_all();
    cr_assert(ended == last + 1 && failed == 0);
    cr_assert_eq(kv_get(t.db, &last, sizeof last, NULL, NULL), KV_ENOTFOUND);
    end();
}

Test(api_steps, blocking_write_waits_for_throttled_writes)
{
    const unsigned last = 39;
    kvi_lsm *l;

    begin(true, NULL);
    l = t.db->store->lsm;
    kvi_lsm_segment_run(l);
    atomic_store(&l->level0_count, l->shape.level0_stall - 1);
    kvi_lsm_throttle_compacted(l, 500 * KVI_MS_NS, 1000 * 1000, 0, 0);
    for (unsigned i = 0; i <= last; i++)
        OK(submit_put(i, 1000, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended < last && kv_next_deadline(t.db) > 0);
    t.env.clock.base.sleep_ns = pass_time;
    OK(kv_delete(t.db, &last, sizeof last, NULL, NULL));
    (void)step_all();
    cr_assert(ended == last + 1 && failed == 0);
    cr_assert_eq(kv_get(t.db, &last, sizeof last, NULL, NULL), KV_ENOTFOUND);
    atomic_store(&l->level0_count, 0);
    end();
}

Test(api_steps, a_write_without_space_can_be_canceled)
{
    uint64_t last;
    unsigned n;

    begin(true, &kvt_small_sizes);
    n = fill(&last);
    OK(kv_cancel(t.db, last));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended == n && failed == 1 && strstr(detail, "kv_cancel"), "%s", detail);
    OK(submit_put(n, 4000, 0, NULL));
    OK(kv_step(t.db, BUDGET));
    cr_assert_eq(ended, n);
    (void)kvi_sim_exec_run_all(&t.env.exec, 100000);
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended == n + 1 && failed == 1);
    (void)fill(NULL); /* kv_close() must end a request that waits for space */
    end();
    cr_assert(failed == 2 && strstr(detail, "kv_close"), "%s", detail);
}

Test(api_steps, a_sync_is_the_workers)
{
    uint64_t syncs;

    begin(true, NULL);
    for (unsigned i = 0; i < 10; i++)
        OK(submit_put(i, 10, KV_DISK, NULL));
    syncs = kvt_stats(t.db).log_syncs;
    OK(kv_step(t.db, BUDGET));
    OK(submit_put(10, 10, KV_DISK, NULL)); /* too late for the sync in progress */
    OK(kv_step(t.db, BUDGET));
    cr_assert_eq(ended, 0);
    cr_assert_eq(kv_next_deadline(t.db), -1);
    cr_assert_eq(kvt_stats(t.db).log_syncs, syncs);
    (void)kvi_sim_exec_run_all(&t.env.exec, 100000);
    cr_assert(readable(kv_pollfd(t.db)));
    OK(kv_step(t.db, BUDGET));
    cr_assert(ended == 10 && failed == 0 && durability == KV_DISK);
    end(); /* kv_close() syncs the written requests and runs their callbacks */
    cr_assert(ended == 11 && failed == 0);
}

/* With the rest of its request, the largest value exceeds the limit for all requests together. */
Test(api_steps, the_largest_value_is_taken_alone)
{
    kv_request q = KV_REQUEST_INIT;
    size_t largest;
    char *value;

    begin(false, NULL);
    largest = t.db->store->value_max;
    cr_assert_geq(largest, t.db->store->budget.limit / KVI_API_SUBMITTED_BUDGET_DIVISOR);
    value = calloc(1, largest);
    cr_assert_not_null(value);
    q.call = KV_REQUEST_PUT;
    q.key = kvi_slice_of("key", 3);
    q.value = kvi_slice_of(value, largest);
    OK(kv_put(t.db, "key", 3, value, largest, NULL, NULL));
    OK(kv_submit(t.db, &q, note_end, NULL, NULL));
    FAILS(kv_submit(t.db, &q, note_end, NULL, NULL), KV_EBUSY, "call kv_step() more often");
    (void)step_all();
    cr_assert(ended == 1 && failed == 0);
    free(value);
    end();
}
