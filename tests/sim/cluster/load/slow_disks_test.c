/*
 * Backpressure: imports that offer more than the disks can take. The writers must be slowed down
 * evenly, so no put fails or takes long, and the disks stay busy. A seed draws the size of the
 * values, the number of puts in flight, their origin and durability, and the latency of the disks.
 * Writers that overwrite their own keys through random origins must not create siblings.
 *
 * SEED: the first seed. SEEDS: 32 times their number. LOG=1 prints what each import has measured.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/rng.h"
#include "unit/api/fixture.h"

#define NODES         3u
#define CLIENT        NODES
#define WRITERS       32u
#define VALUE_MAX     100000u
#define MEMORY        ((size_t)4 << 20)
#define DISK_RATE     (UINT64_C(4) << 20)
#define FAST_RATE     (5 * DISK_RATE)
#define OVERWRITES    6u /* puts of one key */
#define SEEDS_PART    32u
/* Limit of the bytes of disk time for each byte of a value: log, flush, compactions, latency. */
#define AMPLIFICATION 12u

typedef struct writer {
    struct import *import;
    uint64_t begun_ns;
    unsigned puts;
} writer;

typedef struct import {
    uint64_t seed;
    kvt_rng rng;
    unsigned machines, origin, writers;
    size_t value_len;
    uint8_t durability;
    uint64_t latency_ns;
    bool overwrites, no_client;
    kv_sim *sim;
    kv *db[NODES + 1];
    writer writer[WRITERS];
    uint64_t value[VALUE_MAX / 8];
    uint64_t end_ns;
    unsigned running, failed;
    uint64_t bytes, longest_ns; /* of the puts that have succeeded, and of any */
    char text[400];             /* the plan and the results */
} import;

static void put(writer *w);

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    writer *w = user;
    import *t = w->import;

    (void)ticket;
    t->running--;
    if (err && getenv("LOG"))
        fprintf(stderr, "%s: %s\n", kv_strerror(err), kv_error_detail());
    t->failed += t->overwrites ? err == KV_ESIBLINGS : err != KV_OK;
    /* The next put need not replace a value that fewer than w primaries hold: take a new key. */
    if (err == KV_EUNCERTAIN || (!err && result->fallbacks > 0))
        w->puts += OVERWRITES;
    t->bytes += err ? 0 : t->value_len;
    t->longest_ns = kvi_max_u64(t->longest_ns, kv_sim_now(t->sim) - w->begun_ns);
    if (kv_sim_now(t->sim) < t->end_ns)
        put(w);
}

static void put(writer *w)
{
    import *t = w->import;
    uint64_t key = kvt_rng_next(&t->rng);
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){&key, sizeof key};
    q.value = (kv_slice){t->value, t->value_len};
    if (t->overwrites) {
        key = (uint64_t)(w->puts++ / OVERWRITES) * WRITERS + (uint64_t)(w - t->writer);
        t->origin = (unsigned)kvt_rng_below(&t->rng, t->machines);
        t->value[0]++; /* equal values would not count as siblings */
        if (kvt_rng_below(&t->rng, 3) == 0)
            q.value.len = sizeof t->value[0];
    }
    w->begun_ns = kv_sim_now(t->sim);
    OK(kv_submit(t->db[t->origin], &q, answered, w, NULL));
    t->running++;
}

/* At most VALUE_MAX bytes are in flight, so one limit of the latency fits all plans. */
static void draw(import *t, uint64_t seed, unsigned machines)
{
    static const size_t LENGTHS[] = {3000, VALUE_MAX, 20000};

    *t = (import){.seed = seed, .machines = machines, .value_len = LENGTHS[seed % 3]};
    kvt_rng_init(&t->rng, seed);
    t->origin = (unsigned)kvt_rng_below(&t->rng, machines);
    t->durability = kvt_rng_below(&t->rng, 4) == 0 ? KV_DISK : KV_OS;
    t->writers = (unsigned)kvi_min_u64(VALUE_MAX / t->value_len, WRITERS);
    if (kvt_rng_below(&t->rng, 2) == 0 && t->durability == KV_OS)
        t->writers = 1;
    t->latency_ns = kvt_rng_below(&t->rng, 8 * KVI_MS_NS);
    for (size_t i = 0; i < VALUE_MAX / 8; i++)
        t->value[i] = kvt_rng_next(&t->rng);
}

static void set_rate(import *t, unsigned machine, uint64_t rate)
{
    kvi_sim_machine_set_disk_speed(&t->sim->machines[machine],
                                   (kvi_sim_disk_speed){rate, t->latency_ns});
}

static void open_machines(import *t)
{
    static const char *const SEED_NODES[] = {"m0"};
    static const kvi_lsm_sizes REAL = {0};

    t->sim = kvt_sim_new(t->seed, t->machines, 6);
    for (unsigned i = 0; i < t->machines; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.memory = t->overwrites ? 2 * MEMORY : MEMORY;
        o.durability = t->durability;
        o.compression = KV_COMPRESS_NONE;
        if (t->machines > 1) {
            o.listen = "m";
            o.start = i ? KV_JOIN : KV_CREATE;
            o.seeds = SEED_NODES;
            o.seed_count = 1;
            o.flags = i == CLIENT && !t->no_client ? KV_CLIENT : 0;
        }
        OK(kvi_sim_open_sized(t->sim, i, &o, &REAL, &t->db[i]));
    }
    kv_sim_run(t->sim, 5 * KVI_SECOND_NS);
    OK(kv_put(t->db[t->origin], "first", 5, "", 0, NULL, NULL));
    kv_sim_run(t->sim, KVI_SECOND_NS);
}

/* machines: 1 for a standalone store. Otherwise the last one is a client. */
static void begin(import *t, uint64_t seed, unsigned machines)
{
    draw(t, seed, machines);
    open_machines(t);
}

static void run(import *t, unsigned seconds)
{
    t->end_ns = kv_sim_now(t->sim) + seconds * KVI_SECOND_NS;
    for (unsigned i = 0; i < t->writers; i++) {
        t->writer[i].import = t;
        put(&t->writer[i]);
    }
    while (t->running > 0)
        kv_sim_run(t->sim, KVI_SECOND_NS);
    (void)snprintf(
        t->text, sizeof t->text,
        "SEED=%llu: %u x %zu B%s from machine %u of %u: %u KB/s, %u failed, the longest %u ms",
        (unsigned long long)t->seed, t->writers, t->value_len,
        t->durability == KV_DISK ? ", synced," : "", t->origin, t->machines,
        (unsigned)(t->bytes / seconds / 1000), t->failed, (unsigned)(t->longest_ns / KVI_MS_NS));
    if (getenv("LOG"))
        fprintf(stderr, "%s\n", t->text);
    cr_assert_eq(t->failed, 0, "%s", t->text);
}

static void end(import *t)
{
    kvt_sim_end(t->sim, t->db, t->machines);
}

static void each_seed(void (*check)(import *t, uint64_t seed))
{
    static import t;
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0; i == 0 || i < kvt_env_u64("SEEDS", 1) / SEEDS_PART; i++)
        check(&t, first + i);
}

static void import_evenly(import *t, uint64_t longest_ns)
{
    const unsigned seconds = 60;

    for (unsigned i = 0; i < t->machines && i < NODES; i++)
        set_rate(t, i, DISK_RATE);
    run(t, seconds);
    cr_assert_leq(t->longest_ns, longest_ns, "%s", t->text);
    cr_assert_geq(t->bytes, seconds * DISK_RATE / AMPLIFICATION, "%s", t->text);
    for (unsigned i = 0; i < t->machines && i < NODES; i++)
        cr_assert_eq(kvt_stats(t->db[i]).stalls_level0, 0, "%s", t->text);
    end(t);
}

static void check_store(import *t, uint64_t seed)
{
    begin(t, seed, 1);
    import_evenly(t, 2 * KVI_SECOND_NS);
}

static void check_cluster(import *t, uint64_t seed)
{
    begin(t, seed, NODES + 1);
    import_evenly(t, 4 * KVI_SECOND_NS);
}

/* Returns the bytes of an import in which one disk has this rate, and the others are fast. */
static uint64_t import_beside(import *t, uint64_t rate)
{
    open_machines(t);
    for (unsigned i = 0; i < NODES; i++)
        set_rate(t, i, i == 0 ? rate : FAST_RATE);
    run(t, 10);
    set_rate(t, 0, FAST_RATE);
    kv_sim_run(t->sim, KVI_MINUTE_NS);
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(kvt_stats(t->db[i]).hints, 0, "%s", t->text);
    end(t);
    return t->bytes;
}

/* The first seconds are slower, until the replica is throttled and has said so. */
static void check_one_slow(import *t, uint64_t seed)
{
    uint64_t usual, percent = 60;

    draw(t, seed, NODES + 1);
    /* A throttled node forwards its own writes, as a client does. That round trip limits a single
     * writer of small values, so it is compared with a client of fast replicas. Without forwarding
     * it would reach about 60 % of that, so the limit is higher. */
    if (t->origin == 0 && t->writers == 1 && t->value_len < 10000) {
        t->origin = CLIENT;
        percent = 65;
    }
    usual = import_beside(t, FAST_RATE);
    draw(t, seed, NODES + 1);
    cr_assert_geq(import_beside(t, FAST_RATE / 10), usual * percent / 100,
                  "one replica slows the quorum: %s", t->text);
}

/* A fast replica stops while the slow one is throttled, so the quorum needs the slow one. */
static void check_failover(import *t, uint64_t seed)
{
    const unsigned seconds = 30;
    const uint64_t rate = FAST_RATE / 10;
    unsigned stopped;

    begin(t, seed, NODES + 1);
    for (unsigned i = 0; i < NODES; i++)
        set_rate(t, i, i == 0 ? rate : FAST_RATE);
    run(t, 10);
    stopped = t->origin == 1 ? 2 : 1;
    kv_sim_pause(t->sim, stopped, 1);
    t->bytes = 0;
    run(t, seconds);
    /* The disk also has to take the writes that it has missed. */
    cr_assert_geq(t->bytes, seconds * rate / AMPLIFICATION / 2, "%s", t->text);
    kv_sim_pause(t->sim, stopped, 0);
    end(t);
}

/* The replicas are so slow that they refuse objects, so a coordinator may lack the last value.
 * Some puts time out at this rate, so only those that meet siblings count as failed. */
static void check_overwrites(import *t, uint64_t seed)
{
    const unsigned seconds = 60;
    const uint64_t rate = 1000000;

    draw(t, seed, NODES + 1);
    t->overwrites = true;
    t->value_len = VALUE_MAX;
    t->writers = 8;
    t->no_client = seed % 2 == 0; /* so each key has a fallback replica */
    open_machines(t);
    for (unsigned i = 0; i < t->machines; i++)
        set_rate(t, i, rate);
    run(t, seconds);
    cr_assert_geq(t->bytes, seconds * rate / AMPLIFICATION, "%s", t->text);
    end(t);
}

Test(slow_disks, store_slows_its_writers_evenly)
{
    each_seed(check_store);
}

Test(slow_disks, cluster_slows_its_writers_evenly)
{
    each_seed(check_cluster);
}

Test(slow_disks, one_slow_replica_does_not_slow_the_quorum)
{
    each_seed(check_one_slow);
}

/* Few seeds put a single writer of small values at the slow machine. */
Test(slow_disks, slow_replica_forwards_its_own_writes)
{
    static import t;

    check_one_slow(&t, 629089848);
}

Test(slow_disks, throttled_replica_joins_the_quorum_at_a_failover)
{
    each_seed(check_failover);
}

/* Few seeds let a repair (214) or a tree build (217) read large values at the slow replica. */
Test(slow_disks, background_reads_yield_to_a_throttled_quorum)
{
    static import t;

    check_failover(&t, 214);
    check_failover(&t, 217);
}

/* With this seed, a repair begins to read a second after the engine has lifted its limit. */
Test(slow_disks, repair_yields_between_two_periods_of_throttling)
{
    static import t;

    check_failover(&t, 629089855);
}

Test(slow_disks, sequential_puts_replace_each_other)
{
    each_seed(check_overwrites);
}

/* With this seed, a flush keeps a witness's disk busy for 2 seconds after throttling has ended. */
Test(slow_disks, busy_disk_does_not_count_as_hanging)
{
    static import t;

    check_overwrites(&t, 1332);
}
