/*
 * Background I/O follows the changes, and not the size of the data. A small workload runs twice:
 * beside some records that it never touches, and beside ten times as many. Its keys lie on both
 * sides of the records, or among them. Rounds end with flushes, restarts, crashes and idle hours.
 *
 * 1. The larger store reads and writes at most twice as many bytes as the smaller one.
 * 2. In both, the bytes written are in proportion to the changes.
 * 3. A store at rest reads and writes nothing, and has no spare log segments.
 *
 * The sizes are in the proportions of the defaults. SEED: the first seed. SEEDS / 300 pairs run
 * (sim/scale.h). LOG=1 prints each one.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "sim/engine/machine.h"
#include "sim/scale.h"
#include "system/base/bytes.h"

#define SEEDS 6u   /* one for each workload */
#define WORTH 300u /* costs as much as this many seeds of the cluster swarm */

#define MEMTABLE     (32u << 10)
#define LEVEL_TABLES 24u
#define RECORDS      1000u /* of the smaller store */
#define RECORD_LEN   1000u
#define GROUPS       1000u /* each has the items of one user */
#define ITEMS        8u
#define ITEM_LEN     40u
#define LARGE_LEN    (40u << 10)
#define ROUNDS       30u
#define ROUND_BYTES  (16u << 10) /* of changes */
#define TTL_MS       20000u
#define HOUR_NS      (3600 * KVI_SECOND_NS)
#define KEY_LEN      8u
#define PREFIX_LEN   6u

#define ENTRY_FRAME   40u         /* bytes that the formats add to an entry */
#define AMPLIFICATION 7u          /* the log, the flush, and a merge for each doubling of a run */
#define SESSION_BYTES (32u << 10) /* written for a restart, whatever has changed */

enum workload { OVERWRITES, DELETES, RANGE_DELETES, EXPIRY, LARGE_VALUES, MIXED, WORKLOADS };

typedef struct cost {
    uint64_t read, written;
} cost;

typedef struct trial {
    kvt_machine m;
    kvt_plan plan;
    kvt_rng choices, values; /* the choices are the same in both stores */
    enum workload workload;
    bool among; /* the items lie among the records */
    uint32_t steps, sessions;
    uint64_t changed; /* bytes */
    char name[100];
} trial;

#define MUST(t, call) cr_assert_eq(call, KV_OK, "%s: %s: %s", (t)->name, #call, kv_error_detail())

static void check_at_most(const trial *t, const char *what, uint64_t is, uint64_t most)
{
    cr_expect(is <= most, "%s: %llu %s, not %llu", t->name, (unsigned long long)is, what,
              (unsigned long long)most);
}

/* --- the workload ------------------------------------------------------------------------- */

static void put(trial *t, const char *key, size_t len, uint32_t ttl_ms)
{
    static uint8_t value[LARGE_LEN];
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    for (size_t at = 0; at < len; at += 8)
        kvi_put_u64(value + at, kvt_rng_next(&t->values));
    MUST(t, kv_put(t->m.db, key, KEY_LEN, value, len, &op, NULL));
    t->changed += ENTRY_FRAME + KEY_LEN + len;
    (void)kvi_sim_exec_run_all(&t->m.env.exec, SIZE_MAX);
}

/** Returns the key of an item, which is valid until the next call. Steps visit scattered groups. */
static const char *item_key(const trial *t, uint32_t step, uint32_t item)
{
    static char key[32];

    (void)snprintf(key, sizeof key, "%c%04ui%02u", t->among ? 'r' : 's', step * 617 % GROUPS, item);
    return key;
}

static void delete_item(trial *t, uint32_t step, uint32_t item)
{
    MUST(t, kv_delete(t->m.db, item_key(t, step, item), KEY_LEN, NULL, NULL));
    t->changed += ENTRY_FRAME + KEY_LEN;
}

/** Writes the items of a group, and disposes of older ones in the manner of the workload. */
static void change_group(trial *t, enum workload how)
{
    uint32_t step = t->steps++;
    kv_range items = KV_RANGE_INIT;

    if (how == LARGE_VALUES) {
        put(t, item_key(t, step, 0), LARGE_LEN, 0);
        delete_item(t, step / 2, 0);
        return;
    }
    if (how == RANGE_DELETES) {
        items.prefix = kvi_slice_of(item_key(t, step / 2, 0), PREFIX_LEN);
        MUST(t, kv_delete_range(t->m.db, &items, NULL, NULL));
        t->changed += ITEMS * (ENTRY_FRAME + KEY_LEN);
    }
    for (uint32_t item = 0; item < ITEMS; item++) {
        put(t, item_key(t, step, item), ITEM_LEN, how == EXPIRY ? TTL_MS : 0);
        if (how == OVERWRITES)
            put(t, item_key(t, step / 2, item), ITEM_LEN, 0);
        else if (how == DELETES)
            delete_item(t, step / 2, item);
    }
}

static void stay_idle(trial *t, uint64_t ns)
{
    do {
        uint64_t pause_ns;

        (void)kvi_sim_exec_run_all(&t->m.env.exec, SIZE_MAX);
        pause_ns = kvi_min_u64(kvi_sim_exec_timer_ns(&t->m.env.exec), ns);
        kvi_sim_clock_advance(&t->m.env.clock, pause_ns);
        ns -= pause_ns;
    } while (ns > 0);
}

static void end_round(trial *t)
{
    enum { CRASH, RESTART, IDLE_HOUR, FLUSH, ENDINGS = 8 };
    uint64_t ending = kvt_rng_below(&t->choices, ENDINGS);

    if (ending == CRASH) {
        kvt_machine_kill(&t->m);
    } else if (ending == RESTART) {
        MUST(t, kvt_machine_close(&t->m));
        kvi_sim_env_restart(&t->m.env);
    } else if (ending == FLUSH) {
        MUST(t, kv_flush(t->m.db));
    }
    if (!t->m.db) {
        MUST(t, kvt_machine_open(&t->m));
        t->sessions++;
    }
    stay_idle(t, ending == IDLE_HOUR ? HOUR_NS : kvt_rng_below(&t->choices, 2 * KVI_SECOND_NS));
}

/* --- the costs ---------------------------------------------------------------------------- */

static cost cost_since(const trial *t, cost before)
{
    const kvi_sim_fs_counts *counts = kvi_sim_fs_get_counts(t->m.env.fs);

    return (cost){counts->read_bytes - before.read, counts->written_bytes - before.written};
}

static void begin(trial *t, uint64_t seed, uint32_t records)
{
    *t = (trial){.workload = (enum workload)(seed % WORKLOADS), .among = seed / WORKLOADS % 2 == 0};
    (void)snprintf(t->name, sizeof t->name, "SEED=%llu: workload %d %s %u records",
                   (unsigned long long)seed, t->workload, t->among ? "among" : "around", records);
    kvt_rng_init(&t->choices, seed);
    kvt_rng_init(&t->values, ~seed);
    kvt_plan_tiny(&t->plan);
    t->plan.shape = (kvi_lsm_sizes){.memtable_bytes = MEMTABLE,
                                    .write_bytes = 2 * LARGE_LEN,
                                    .segment_bytes = MEMTABLE / 2,
                                    .idle_log_bytes = MEMTABLE / 4,
                                    .table_bytes = MEMTABLE,
                                    .level_tables = LEVEL_TABLES};
    t->plan.options.memory = 64 << 20; /* for as many range tombstones as by default */
    t->plan.options.durability = KV_OS;
    t->plan.options.compression = kvt_rng_below(&t->choices, 4) ? KV_COMPRESS_NONE : 0;
    kvt_machine_init(&t->m, &t->plan, kvt_rng_next(&t->choices));
    MUST(t, kvt_machine_open(&t->m));
    for (uint32_t n = 0, each = records / GROUPS; n < records; n++) {
        char key[32];

        (void)snprintf(key, sizeof key, "r%04ur%02u", n / each, n % each);
        put(t, key, RECORD_LEN, 0);
    }
    MUST(t, kv_compact(t->m.db, NULL, NULL, NULL, NULL));
    stay_idle(t, HOUR_NS);
    t->changed = 0;
}

static void check_rest(trial *t)
{
    cost before = cost_since(t, (cost){0, 0}), idle;

    stay_idle(t, 24 * HOUR_NS);
    idle = cost_since(t, before);
    check_at_most(t, "bytes of I/O on an idle day", idle.read + idle.written, 0);
    check_at_most(t, "spare log segments", t->m.db->store->lsm->spare_count, 0);
}

static cost run(trial *t, uint64_t seed, uint32_t records)
{
    cost c;

    begin(t, seed, records);
    c = cost_since(t, (cost){0, 0});
    for (uint64_t round = 1; round <= ROUNDS; round++) {
        enum workload drawn = (enum workload)kvt_rng_below(&t->choices, MIXED);

        put(t, "a count.", 8, 0); /* so each flush spans the records */
        while (t->changed < round * ROUND_BYTES)
            change_group(t, t->workload == MIXED ? drawn : t->workload);
        end_round(t);
    }
    stay_idle(t, HOUR_NS);
    c = cost_since(t, c);
    if (kvt_env_u64("LOG", 0))
        fprintf(stderr, "%s: %.1f bytes read and %.1f written for each\n", t->name,
                (double)c.read / (double)t->changed, (double)c.written / (double)t->changed);
    check_at_most(t, "bytes written for the changes", c.written,
                  AMPLIFICATION * t->changed + t->sessions * (uint64_t)SESSION_BYTES);
    check_rest(t);
    MUST(t, kvt_machine_close(&t->m));
    kvt_machine_deinit(&t->m);
    return c;
}

Test(model, untouched_data_costs_no_io)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static trial t;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        cost small = run(&t, seed, RECORDS), large = run(&t, seed, 10 * RECORDS);

        check_at_most(&t, "bytes read", large.read, 2 * small.read);
        check_at_most(&t, "bytes written", large.written, 2 * small.written);
    }
}
