/* The simulator as its users see it (kv_sim.h): machines that form a cluster, and their faults. */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/sim_cluster.h"
#include "support/check.h"
#include "system/base/error.h"

#define MACHINES 3
#define MS       KVI_MS_NS
#define SECOND   (1000 * MS)

typedef struct fixture {
    kv_sim *sim;
    kv *db[MACHINES];
    unsigned ended;
    int err; /* of the last request that ended */
} fixture;

static void begin(fixture *s, uint64_t seed, unsigned machines)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    memset(s, 0, sizeof *s);
    o.seed = seed;
    o.machines = machines;
    o.partitions_log2 = 6;
    OK(kv_sim_new(&o, &s->sim));
}

static int open_try(fixture *s, unsigned i)
{
    static const char *const SEEDS[] = {"m0", "m1"};
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = SEEDS;
    o.seed_count = i == 0 ? 0 : 2;
    return kv_sim_open(s->sim, i, &o, &s->db[i]);
}

static void open_one(fixture *s, unsigned i)
{
    OK(open_try(s, i));
}

static size_t members(fixture *s, unsigned i)
{
    size_t count = 0;

    OK(kv_members(s->db[i], NULL, &count));
    return count;
}

/* Opens three machines, and waits until each sees the others as alive. */
static void form(fixture *s, uint64_t seed)
{
    begin(s, seed, MACHINES);
    for (unsigned i = 0; i < MACHINES; i++)
        open_one(s, i);
    kv_sim_run(s->sim, 10 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        cr_assert_eq(members(s, i), MACHINES, "machine %u", i);
}

static void end(fixture *s)
{
    for (unsigned i = 0; i < MACHINES; i++)
        if (s->db[i])
            OK(kv_close(s->db[i]));
    kv_sim_free(s->sim);
}

static int put_within(fixture *s, unsigned i, const char *key, const char *value, uint32_t ms)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = ms;
    op.flags = KV_OVERWRITE;
    return kv_put(s->db[i], key, strlen(key), value, strlen(value), &op, NULL);
}

static void put(fixture *s, unsigned i, const char *key, const char *value)
{
    OK(put_within(s, i, key, value, 0));
}

/* Returns the result of a get at machine i: the value, or the name of the error. */
static const char *get(fixture *s, unsigned i, const char *key)
{
    static char text[128];
    kv_result r = KV_RESULT_INIT;
    int err = kv_get(s->db[i], key, strlen(key), NULL, &r);

    if (err)
        (void)snprintf(text, sizeof text, "%s", kv_strerror(err));
    else
        (void)snprintf(text, sizeof text, "%.*s", (int)r.values[0].len,
                       (const char *)r.values[0].data);
    kv_result_free(&r);
    return text;
}

static void done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    fixture *s = user;

    (void)ticket;
    (void)result;
    s->ended++;
    s->err = err;
}

static void submit_put(fixture *s, unsigned i, const char *key)
{
    kv_request r = KV_REQUEST_INIT;

    r.call = KV_REQUEST_PUT;
    r.key = (kv_slice){key, strlen(key)};
    r.value = (kv_slice){"v", 1};
    OK(kv_submit(s->db[i], &r, done, s, NULL));
}

/* --- a cluster ---------------------------------------------------------------------------- */

Test(sim_cluster, forms_and_takes_calls_that_wait)
{
    uint64_t before;
    fixture s;

    form(&s, 1);
    before = kv_sim_now(s.sim);
    put(&s, 1, "key", "value");
    cr_assert_gt(kv_sim_now(s.sim), before, "the simulation went on meanwhile");
    cr_assert_lt(kv_sim_now(s.sim), before + SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        cr_assert_str_eq(get(&s, i, "key"), "value");
    end(&s);
}

Test(sim_cluster, takes_requests_and_runs_their_callbacks)
{
    fixture s;

    form(&s, 1);
    for (unsigned i = 0; i < 30; i++) {
        char key[8];

        (void)snprintf(key, sizeof key, "k%u", i);
        submit_put(&s, i % MACHINES, key);
    }
    cr_assert_eq(s.ended, 0);
    kv_sim_run(s.sim, 2 * SECOND);
    cr_assert_eq(s.ended, 30);
    cr_assert_eq(s.err, KV_OK);
    end(&s);
}

static uint64_t run_of(uint64_t seed)
{
    kv_sim_network storm = KV_SIM_NETWORK_INIT;
    uint64_t trace;
    fixture s;

    storm.loss_ppm = storm.duplicate_ppm = storm.slow_ppm = 20000;
    storm.slow_ns = 20 * MS;
    form(&s, seed);
    OK(kv_sim_set_network(s.sim, &storm));
    put(&s, 0, "a", "1");
    OK(kv_sim_crash(s.sim, 1, KV_SIM_POWER_LOSS));
    s.db[1] = NULL;
    (void)put_within(&s, 2, "b", "2", 1000);
    open_one(&s, 1);
    submit_put(&s, 1, "c");
    kv_sim_run(s.sim, 5 * SECOND);
    trace = kv_sim_trace(s.sim);
    end(&s);
    return trace;
}

Test(sim_cluster, a_seed_is_a_run)
{
    uint64_t first = run_of(7);

    cr_assert_eq(run_of(7), first);
    cr_assert_neq(run_of(8), first);
}

/* --- the network -------------------------------------------------------------------------- */

Test(sim_cluster, a_call_that_waits_ends_by_time_though_nothing_comes)
{
    uint64_t before;
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "old");
    for (unsigned i = 1; i < MACHINES; i++) {
        kv_sim_cut(s.sim, 0, i, 1);
        kv_sim_cut(s.sim, i, 0, 1);
    }
    before = kv_sim_now(s.sim);
    cr_assert_neq(put_within(&s, 0, "key", "new", 300), KV_OK);
    cr_assert(kv_sim_now(s.sim) < before + SECOND, "%llu ms",
              (unsigned long long)((kv_sim_now(s.sim) - before) / MS));
    before = kv_sim_now(s.sim);
    cr_assert_str_eq(get(&s, 0, "key"), kv_strerror(KV_EUNAVAILABLE));
    cr_assert(kv_sim_now(s.sim) <= before + 6 * SECOND);
    kv_sim_heal(s.sim);
    kv_sim_run(s.sim, 30 * SECOND);
    put(&s, 0, "key", "new");
    cr_assert_str_eq(get(&s, 2, "key"), "new");
    end(&s);
}

Test(sim_cluster, one_way_partition_excludes_a_node)
{
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    kv_sim_cut(s.sim, 2, 0, 1);
    kv_sim_cut(s.sim, 2, 1, 1);
    kv_sim_run(s.sim, 30 * SECOND);
    cr_assert_str_eq(get(&s, 0, "key"), "value");
    put(&s, 1, "key", "another");
    cr_assert_str_eq(get(&s, 2, "key"), kv_strerror(KV_EUNAVAILABLE));
    end(&s);
}

/* --- machines ----------------------------------------------------------------------------- */

Test(sim_cluster, acknowledged_writes_survive_any_crash_of_all_nodes)
{
    fixture s;

    form(&s, 11);
    for (unsigned round = 0; round < 6; round++) {
        char value[8];

        (void)snprintf(value, sizeof value, "v%u", round);
        put(&s, round % MACHINES, "key", value);
        for (unsigned i = 0; i < MACHINES; i++) {
            OK(kv_sim_crash(s.sim, i, round % 2 ? KV_SIM_PROCESS_END : KV_SIM_POWER_LOSS));
            s.db[i] = NULL;
        }
        for (unsigned i = 0; i < MACHINES; i++)
            open_one(&s, i);
        kv_sim_run(s.sim, 10 * SECOND);
        cr_assert_eq(members(&s, 2), MACHINES);
        cr_assert_str_eq(get(&s, (round + 1) % MACHINES, "key"), value);
    }
    end(&s);
}

Test(sim_cluster, crash_takes_no_time_and_ends_requests_in_flight)
{
    uint64_t before;
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    submit_put(&s, 1, "a");
    submit_put(&s, 1, "b");
    before = kv_sim_now(s.sim);
    OK(kv_sim_crash(s.sim, 1, KV_SIM_POWER_LOSS));
    s.db[1] = NULL;
    cr_assert_eq(kv_sim_now(s.sim), before);
    cr_assert_eq(s.ended, 2);
    cr_assert(s.err == KV_ECANCELED || s.err == KV_EUNCERTAIN, "%s", kv_strerror(s.err));
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_eq(s.ended, 2);
    cr_assert_str_eq(get(&s, 2, "key"), "value");
    /* Without an open store: only the disk is affected. */
    OK(kv_sim_crash(s.sim, 1, KV_SIM_POWER_LOSS));
    open_one(&s, 1);
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 1, "key"), "value");
    end(&s);
}

Test(sim_cluster, a_store_closed_by_the_host_is_opened_again)
{
    fixture s;

    form(&s, 1);
    put(&s, 1, "key", "value");
    cr_assert_eq(open_try(&s, 1), KV_EOPEN);
    OK(kv_close(s.db[1]));
    s.db[1] = NULL;
    kv_sim_run(s.sim, SECOND);
    open_one(&s, 1);
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 1, "key"), "value");
    OK(kv_close(s.db[1])); /* also directly after the previous close */
    open_one(&s, 1);
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 1, "key"), "value");
    end(&s);
}

Test(sim_cluster, a_machine_that_is_paused_goes_on_where_it_was)
{
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    kv_sim_pause(s.sim, 2, 1);
    submit_put(&s, 2, "other");
    kv_sim_run(s.sim, 20 * SECOND);
    cr_assert_eq(s.ended, 0, "it stands still");
    put(&s, 0, "key", "without it");
    kv_sim_pause(s.sim, 2, 0);
    kv_sim_run(s.sim, 20 * SECOND);
    cr_assert_eq(s.ended, 1);
    cr_assert_str_eq(get(&s, 2, "key"), "without it");
    kv_sim_pause(s.sim, 1, 1);
    OK(kv_sim_crash(s.sim, 1, KV_SIM_PROCESS_END));
    open_one(&s, 1); /* a restarted machine is not paused */
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 1, "key"), "without it");
    end(&s);
}

static uint64_t dead_member(fixture *s)
{
    kv_member all[MACHINES + 1];
    size_t count = MACHINES + 1;

    for (size_t i = 0; i < count; i++)
        all[i] = (kv_member)KV_MEMBER_INIT;
    OK(kv_members(s->db[0], all, &count));
    for (size_t i = 0; i < count; i++)
        if (all[i].state == KV_MEMBER_DEAD)
            return all[i].node;
    return 0;
}

Test(sim_cluster, a_machine_without_its_disk_joins_as_another_node)
{
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    cr_assert_eq(kv_sim_wipe(s.sim, 2), KV_EOPEN);
    OK(kv_sim_crash(s.sim, 2, KV_SIM_POWER_LOSS));
    OK(kv_sim_wipe(s.sim, 2));
    open_one(&s, 2);
    kv_sim_run(s.sim, 60 * SECOND);
    cr_assert_str_eq(get(&s, 2, "key"), "value");
    OK(kv_ring_lose(s.db[0], dead_member(&s), NULL));
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_eq(members(&s, 2), MACHINES, "it has taken the place of the one that is gone");
    end(&s);
}

Test(sim_cluster, wall_clocks_jump_and_all_clocks_drift)
{
    kv_op op = KV_OP_INIT;
    kvi_os_clock *clock;
    int64_t wall;
    uint64_t mono;
    fixture s;

    form(&s, 1);
    clock = &s.sim->machines[1].clock;
    wall = kvi_os_wall_ms(clock);
    mono = kvi_os_mono_ns(clock);
    kv_sim_clock_jump(s.sim, 1, -3600000);
    cr_assert_eq(kvi_os_wall_ms(clock), wall - 3600000);
    cr_assert_eq(kvi_os_mono_ns(clock), mono);
    kv_sim_clock_drift(s.sim, 1, 400000);
    cr_assert_eq(kvi_os_mono_ns(clock), mono, "only from now on");
    kv_sim_run(s.sim, SECOND);
    cr_assert_eq(kvi_os_mono_ns(clock), mono + 1400 * MS);
    cr_assert_eq(kvi_os_wall_ms(clock), wall - 3600000 + 1400);
    kv_sim_clock_drift(s.sim, 1, -400000);
    kv_sim_run(s.sim, SECOND);
    cr_assert_eq(kvi_os_mono_ns(clock), mono + 2000 * MS);
    put(&s, 1, "key", "value");
    cr_assert_str_eq(get(&s, 0, "key"), "value");
    op.ttl_ms = 1000;
    OK(kv_put(s.db[0], "mortal", 6, "x", 1, &op, NULL));
    cr_assert_str_eq(get(&s, 0, "mortal"), "x");
    kv_sim_run(s.sim, 2 * SECOND);
    cr_assert_str_eq(get(&s, 0, "mortal"), kv_strerror(KV_ENOTFOUND));
    end(&s);
}

Test(sim_cluster, disks_fail_at_the_configured_rate)
{
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    kv_sim_disk_errors(s.sim, 2, 1000000);
    put(&s, 0, "key", "on two");
    cr_assert_str_eq(get(&s, 0, "key"), "on two");
    OK(kv_sim_crash(s.sim, 2, KV_SIM_POWER_LOSS));
    s.db[2] = NULL;
    open_one(&s, 2);
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 2, "key"), "on two");
    end(&s);
}

/* The disk hangs, but the machine does not. The others consider it alive and do not have to wait
 * for it. */
Test(sim_cluster, a_disk_that_hangs_goes_on_where_it_was)
{
    kv_op op = KV_OP_INIT;
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    kv_sim_disk_pause(s.sim, 2, 1);
    op.w = KV_ALL;
    op.timeout_ms = 500;
    cr_assert_eq(kv_put(s.db[0], "key", 3, "on two", 6, &op, NULL), KV_EUNCERTAIN);
    kv_sim_disk_pause(s.sim, 2, 0);
    kv_sim_run(s.sim, 10 * SECOND);
    OK(kv_put(s.db[0], "key", 3, "on all", 6, &op, NULL));
    kv_sim_disk_pause(s.sim, 2, 1);
    submit_put(&s, 2, "other");
    kv_sim_run(s.sim, SECOND);
    OK(kv_sim_crash(s.sim, 2, KV_SIM_POWER_LOSS));
    open_one(&s, 2);
    kv_sim_run(s.sim, 10 * SECOND);
    cr_assert_str_eq(get(&s, 2, "key"), "on all");
    end(&s);
}

static void get_elsewhere(void *user, uint64_t ticket, int err, const kv_result *result)
{
    fixture *s = user;

    (void)ticket;
    (void)result;
    OK(err);
    s->ended++;
    cr_assert_eq(kv_put(s->db[0], "own", 3, "x", 1, NULL, NULL), KV_EDEADLK);
    /* The two other machines are not inside a callback. */
    cr_assert_str_eq(get(s, 1, "outer"), "v");
}

Test(sim_cluster, a_call_that_waits_inside_a_run)
{
    kv_request r = KV_REQUEST_INIT;
    uint64_t before;
    fixture s;

    form(&s, 1);
    r.call = KV_REQUEST_PUT;
    r.key = (kv_slice){"outer", 5};
    r.value = (kv_slice){"v", 1};
    OK(kv_submit(s.db[0], &r, get_elsewhere, &s, NULL));
    before = kv_sim_now(s.sim);
    kv_sim_run(s.sim, SECOND);
    cr_assert_eq(kv_sim_now(s.sim), before + SECOND);
    cr_assert_eq(s.ended, 1);
    end(&s);
}

Test(sim_cluster, a_call_on_a_machine_that_is_paused_ends_by_time)
{
    uint64_t before;
    fixture s;

    form(&s, 1);
    put(&s, 0, "key", "value");
    kv_sim_pause(s.sim, 1, 1);
    before = kv_sim_now(s.sim);
    cr_assert_neq(put_within(&s, 1, "key", "lost", 500), KV_OK);
    cr_assert(kv_sim_now(s.sim) >= before + 500 * MS && kv_sim_now(s.sim) < before + SECOND, "%llu",
              (unsigned long long)(kv_sim_now(s.sim) - before));
    kv_sim_pause(s.sim, 1, 0);
    kv_sim_run(s.sim, 10 * SECOND);
    put(&s, 1, "key", "again");
    cr_assert_str_eq(get(&s, 2, "key"), "again");
    end(&s);
}

/* --- a single machine --------------------------------------------------------------------- */

Test(sim_cluster, a_store_may_be_alone)
{
    kv_options o = KV_OPTIONS_INIT;
    uint64_t before;
    fixture s;

    begin(&s, 1, 2);
    OK(kv_sim_open(s.sim, 0, NULL, &s.db[0]));
    o.layout = KV_PLACED;
    OK(kv_sim_open(s.sim, 1, &o, &s.db[1]));
    before = kv_sim_now(s.sim);
    put(&s, 1, "key", "placed");
    OK(kv_put(s.db[0], "key", 3, "ordered", 7, NULL, NULL));
    cr_assert_str_eq(get(&s, 0, "key"), "ordered");
    cr_assert_str_eq(get(&s, 1, "key"), "placed");
    cr_assert(kv_sim_now(s.sim) < before + SECOND, "%llu", (unsigned long long)kv_sim_now(s.sim));
    submit_put(&s, 0, "a");
    submit_put(&s, 1, "b");
    kv_sim_run(s.sim, SECOND);
    cr_assert_eq(s.ended, 2);
    for (unsigned i = 0; i < 2; i++) {
        OK(kv_sim_crash(s.sim, i, KV_SIM_POWER_LOSS));
        s.db[i] = NULL;
        OK(kv_sim_open(s.sim, i, NULL, &s.db[i]));
        cr_assert_str_eq(get(&s, i, "key"), i ? "placed" : "ordered");
    }
    end(&s);
}

Test(sim_cluster, a_value_that_is_read_from_the_disk)
{
    kv_options o = KV_OPTIONS_INIT;
    fixture s;

    begin(&s, 1, 1);
    o.layout = KV_PLACED;
    OK(kv_sim_open(s.sim, 0, &o, &s.db[0]));
    put(&s, 0, "key", "value");
    OK(kv_flush(s.db[0]));
    OK(kv_close(s.db[0]));
    OK(kv_sim_open(s.sim, 0, &o, &s.db[0]));
    cr_assert_str_eq(get(&s, 0, "key"), "value");
    cr_assert(kv_sim_now(s.sim) < SECOND);
    end(&s);
}

Test(sim_cluster, options_that_the_simulator_sets_are_ignored)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_transport t = KV_TRANSPORT_INIT;
    kv_allocator a = KV_ALLOCATOR_INIT;
    fixture s;

    begin(&s, 1, 1);
    o.transport = &t; /* the simulator must ignore both, because they cannot work */
    o.allocator = &a;
    o.mode = KV_THREADED;
    o.workers = 9;
    OK(kv_sim_open(s.sim, 0, &o, &s.db[0]));
    OK(kv_put(s.db[0], "key", 3, "value", 5, NULL, NULL));
    cr_assert_str_eq(get(&s, 0, "key"), "value");
    end(&s);
}

Test(sim_cluster, runs_stores_of_any_number)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;
    kv_options k = KV_OPTIONS_INIT;
    kv *db[40];
    kv_sim *sim;

    o.machines = 40;
    OK(kv_sim_new(&o, &sim));
    for (unsigned i = 0; i < 40; i++)
        OK(kv_sim_open(sim, i, &k, &db[i]));
    kv_sim_run(sim, SECOND);
    for (unsigned i = 0; i < 40; i++)
        OK(i % 2 ? kv_close(db[i]) : kv_sim_crash(sim, i, KV_SIM_POWER_LOSS));
    kv_sim_free(sim);
}
