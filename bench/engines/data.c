/*
 * kv_bench --data: measures engines on real records, a time series, a sorted load and data that
 * expires. It prints Markdown tables for bench/RESULTS.md, which describes the method.
 *
 * A round runs all rows of a workload in order, on a new store. Each figure is the median of the
 * rounds.
 *
 * One thread.
 */
#include "engines/engines.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "engines/expiring.h"
#include "engines/report.h"
#include "system/base/base.h"

#define COLUMNS_MAX    9u
#define EXPIRING_BYTES 1000u /* of a key and its value */
#define MIB            ((size_t)1 << 20)

typedef struct workload {
    const char *name;
    data_source *source; /* NULL: the records expire */
    uint64_t count;      /* records of a generated source, unless --num is given */
    unsigned batch;      /* records in a write */
    unsigned alive;      /* size of the records that have not expired, in memory budgets */
    size_t memory;       /* memory budget, unless --memory is given */
    bool compressed;
} workload;

static const workload loaded[] = {
    {"packages", data_packages, .batch = 1, .memory = 64 * MIB, .compressed = true},
    {"unihan", data_unihan, .batch = 1000, .memory = 64 * MIB, .compressed = true},
    {"sources", data_source_files, .batch = 1, .memory = 64 * MIB, .compressed = true},
    {"series", data_series, 1000000, .batch = 1000, .memory = 64 * MIB, .compressed = true},
    {"sorted", data_sorted, 170000, .batch = 1, .memory = 16 * MIB},
    {.name = NULL}};

static const workload expiring[] = {{"expiring4", .alive = 4, .memory = 4 * MIB},
                                    {"expiring12", .alive = 12, .memory = 4 * MIB},
                                    {.name = NULL}};

/* ---- the figures; one that is not finite does not apply to the engine -------------------- */

static double cpu_us(const engine_outcome *out)
{
    return (double)out->cpu_ns / 1e3 / (double)out->team.ops;
}

static double get_cpu_us(const engine_outcome *out)
{
    return (double)out->get_cpu_ns / 1e3;
}

static double device_mb(const engine_outcome *out)
{
    return (double)out->device_written / 1e6;
}

static double write_amplification(const engine_outcome *out)
{
    return (double)out->device_written / (double)out->user_bytes;
}

/** Returns the write amplification of system calls; HUGE_VAL if the engine writes by mmap(). */
static double call_amplification(const engine_outcome *out)
{
    return out->call_written > 0 ? (double)out->call_written / (double)out->user_bytes : HUGE_VAL;
}

static double table_mb(const engine_outcome *out)
{
    return (double)out->table_bytes / 1e6;
}

static double read_kb(const engine_outcome *out)
{
    return (double)out->device_read / 1e3 / (double)out->team.ops;
}

static double read_amplification(const engine_outcome *out)
{
    return (double)out->device_read / (double)out->user_bytes;
}

static double space_amplification(const engine_outcome *out)
{
    return (double)out->disk_most / (double)out->live_bytes;
}

typedef struct column {
    const char *title; /* NULL: there are no more columns */
    enum engine_kind row;
    double (*figure)(const engine_outcome *out);
    int decimals;
} column;

typedef struct table {
    const workload *workloads; /* the last one has no name */
    enum engine_kind first_row, last_row;
    column columns[COLUMNS_MAX + 1];
} table;

static const table tables[] = {
    {loaded,
     ENGINE_LOAD,
     ENGINE_SEEK_EVICTED,
     {{"put, CPU µs", ENGINE_LOAD, cpu_us, 1},
      {"MB to the device", ENGINE_LOAD, device_mb, 0},
      {"write amplification", ENGINE_LOAD, write_amplification, 2},
      {"compaction, CPU µs", ENGINE_COMPACT, cpu_us, 1},
      {"MB compacted", ENGINE_COMPACT, table_mb, 1},
      {"uncached get, CPU µs", ENGINE_GET_UNCACHED, cpu_us, 1},
      {"cold get, KB read", ENGINE_GET_EVICTED, read_kb, 1},
      {"cold seek, read amplification", ENGINE_SEEK_EVICTED, read_amplification, 1}}},
    {expiring,
     ENGINE_EXPIRE,
     ENGINE_EXPIRE,
     {{"put, CPU µs", ENGINE_EXPIRE, cpu_us, 1},
      {"write amplification, of the device", ENGINE_EXPIRE, write_amplification, 1},
      {"of system calls", ENGINE_EXPIRE, call_amplification, 1},
      {"peak space amplification", ENGINE_EXPIRE, space_amplification, 2},
      {"get, CPU µs", ENGINE_EXPIRE, get_cpu_us, 1}}},
};

/* ---- printing --------------------------------------------------------------------------- */

static void print_head(const table *b)
{
    printf("\n| data | engine |");
    for (const column *c = b->columns; c->title != NULL; c++)
        printf(" %s |", c->title);
    printf("\n|---|---|");
    for (const column *c = b->columns; c->title != NULL; c++)
        printf("--:|");
    printf("\n");
}

/** Prints the median of each column's rounds as one line of the table. Sorts `figures`. */
static void print_line(const table *b, const char *data, const engine_ops *engine,
                       double figures[COLUMNS_MAX][BENCH_REPEAT_MAX], unsigned rounds)
{
    printf("|%s%s | %s |", *data != '\0' ? " " : "", data, engine->name);
    for (size_t i = 0; b->columns[i].title != NULL; i++) {
        double median = engine_median(figures[i], rounds);
        if (isfinite(median))
            printf(" %.*f |", b->columns[i].decimals, median);
        else
            printf(" – |");
    }
    printf("\n");
    fflush(stdout);
}

/** Prints the times of a row for `make bench-release`, unless they are not meaningful. */
static void print_values(const workload *w, enum engine_kind row, const engine_ops *engine,
                         const engine_outcome *out)
{
    if (out->team.ops > 0 && row != ENGINE_GET_EVICTED && row != ENGINE_SEEK_EVICTED)
        printf("%s\t%s\t1\t%s\t%.1f\t%.3f\n", w->name, engine_row_name(row), engine->name,
               engine_rate(out), cpu_us(out));
}

/* ---- measuring -------------------------------------------------------------------------- */

/** Measures a workload with the engines that the schedule has started, and prints their lines. */
static bool run_rounds(engine_schedule *t, const table *b, const workload *w, const char *data)
{
    static double figures[ENGINES][COLUMNS_MAX][BENCH_REPEAT_MAX];
    const options *o = t->options;
    for (unsigned round = 0; round < o->repeat; round++)
        for (enum engine_kind row = b->first_row; row <= b->last_row; row++) {
            if (!engine_schedule_run(t, (engine_row){row, 1}, round))
                return false;
            for (unsigned i = 0; i < ENGINES; i++) {
                const engine_outcome *out = &t->outcomes[i][round];
                for (size_t k = 0; t->takes_part[i] && b->columns[k].title != NULL; k++)
                    if (b->columns[k].row == row)
                        figures[i][k][round] = b->columns[k].figure(out);
                if (t->takes_part[i] && o->tsv)
                    print_values(w, row, engine_all[i], out);
            }
        }
    for (unsigned i = 0; !o->tsv && i < ENGINES; i++)
        if (t->takes_part[i]) {
            print_line(b, data, engine_all[i], figures[i], o->repeat);
            data = "";
        }
    return true;
}

/** d is NULL if the records expire. */
static bool run_workload(engine_schedule *t, const table *b, const workload *w, const data_set *d)
{
    static engine_store s;
    const options *o = t->options;
    size_t memory = o->memory > 0 ? (size_t)kvi_max_u64(o->memory, ENGINE_MEMORY_LEAST) : w->memory;
    uint64_t bytes = d != NULL ? d->user_bytes : (uint64_t)memory * w->alive;
    const engine_amount e = {.data = d,
                             .batch = w->batch,
                             .records = d != NULL ? d->count : bytes / EXPIRING_BYTES,
                             .reads = o->reads};
    char data[128];
    snprintf(data, sizeof data, "`%s`: %" PRIu64 " records, %.0f MB", w->name, e.records,
             (double)bytes / 1e6);
    s.seed = o->seed;
    s.value_size = EXPIRING_BYTES - RECORD_KEY_LEN;
    s.settings = (engine_settings){.memory = memory,
                                   .compressed = w->compressed,
                                   .small_cache = true,
                                   .data_bytes = bytes,
                                   .ttl_ms = d != NULL ? 0 : ENGINE_TTL_SECONDS * KVI_SECOND_MS};
    bool ok = engine_schedule_start(t, &s, &e) && run_rounds(t, b, w, data);
    return engine_schedule_stop(t) && ok;
}

static bool run_table(engine_schedule *t, const table *b)
{
    const options *o = t->options;
    bool ok = true, begun = false;
    for (const workload *w = b->workloads; ok && w->name != NULL; w++) {
        data_set d = {0};
        if (!options_names(o->data, w->name))
            continue;
        if (!begun && !o->tsv)
            print_head(b);
        begun = true;
        ok = w->source == NULL ||
             data_set_init(&d, w->source, o->num > 0 ? o->num : w->count, o->seed);
        ok = ok && run_workload(t, b, w, w->source != NULL ? &d : NULL);
        data_set_deinit(&d);
    }
    return ok;
}

bool engine_data_run(const options *o)
{
    engine_schedule *t = engine_schedule_new(o);
    if (t == NULL)
        return false;
    engine_report_engines(t);
    if (o->tsv)
        printf("group\trow\tthreads\tengine\tops_per_s\tcpu_us_per_op\n");
    bool ok = true;
    for (size_t i = 0; ok && i < sizeof tables / sizeof *tables; i++)
        ok = run_table(t, &tables[i]);
    if (ok && !o->tsv)
        printf("\nAll answers were correct.\n");
    return engine_schedule_free(t) && ok;
}
