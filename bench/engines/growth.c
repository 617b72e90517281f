/*
 * kv_bench --growth: measures the cost of operations while the data grows and the memory budget
 * stays the same. One store of each engine grows in steps. Each step adds records in random order
 * over the final range of keys. After each step the store settles, is read at random, closed and
 * opened.
 *
 * One thread, as in schedule.h.
 */
#include "engines/engines.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/statvfs.h>

#include "engines/report.h"
#include "system/base/base.h"

#define VALUE_SIZE    100u
/* Upper bound for the size of a store during compaction, relative to its data. */
#define DISK_SPACE    3u
#define FINAL_BUDGETS 100u /* by default, the final data is this many times the memory */

static void print_step(const engine_ops *engine, const engine_outcome *out, size_t memory)
{
    const engine_stalls *s = &out->stalls;
    printf("%10" PRIu64
           " %7.1f %-8s %9.0f %8.2f %8.1f %9.1f %7.2f %7.2f %7.2f %7.2f %8.2f %8.1f %9.2f",
           out->records, (double)out->live_bytes / (double)memory, engine->name, engine_rate(out),
           (double)latency_percentile(&out->team.latency, 0.99) / 1e3,
           (double)latency_percentile(&out->team.latency, 0.9999) / 1e3,
           (double)out->team.latency.max / 1e3, (double)out->written / (double)out->user_bytes,
           (double)out->disk_bytes / (double)(out->records * (RECORD_KEY_LEN + VALUE_SIZE)),
           1e6 / out->grown.gets_per_s, out->grown.get_bytes / 1e3, out->grown.open_ms,
           (double)out->peak_bytes / 1e6, (double)s->ns / 1e9);
    if (s->count > 0)
        printf("  %" PRIu64 " memtable, %" PRIu64 " level 0, %" PRIu64 " log", s->memtable,
               s->level0, s->log);
    printf("\n");
}

static void write_step(FILE *f, const engine_ops *engine, const engine_outcome *out)
{
    fprintf(f, "%" PRIu64 "\t%s\t%.1f\t%.3f\t%.3f\t%.3f\t%.3f\t%.3f", out->records, engine->name,
            engine_rate(out), (double)latency_percentile(&out->team.latency, 0.99) / 1e3,
            (double)latency_percentile(&out->team.latency, 0.9999) / 1e3,
            (double)out->team.latency.max / 1e3, (double)out->written / (double)out->user_bytes,
            (double)out->disk_bytes / (double)(out->records * (RECORD_KEY_LEN + VALUE_SIZE)));
    fprintf(f, "\t%.1f\t%.3f\t%" PRIu64 "\t%" PRIu64 "\t%.6f\t%.0f\n", out->grown.gets_per_s,
            out->grown.open_ms, out->peak_bytes, out->stalls.count, (double)out->stalls.ns / 1e9,
            out->grown.get_bytes);
}

static void begin(const engine_schedule *t, const engine_store *s, FILE *values)
{
    engine_report_engines(t);
    if (values != NULL)
        fprintf(values, "records\tengine\tputs_per_s\tp99_us\tp9999_us\tmax_us\t"
                        "written_per_user_byte\tdisk_per_user_byte\tgets_per_s\topen_ms\t"
                        "peak_bytes\tstalls\tstall_seconds\tread_bytes_per_get\n");
    if (t->options->tsv)
        return;
    printf("\nvalues of %u bytes; memory %.1f MB; each row covers the records added since the "
           "previous one\n\n",
           VALUE_SIZE, (double)s->settings.memory / 1e6);
    printf("%10s %7s %-8s %9s %8s %8s %9s %7s %7s %7s %7s %8s %8s %9s\n", "records", "budgets", "",
           "puts/s", "p99 us", "p99.99", "max us", "w/user", "disk", "get us", "get KB", "open ms",
           "peak MB", "waited s");
}

/** Returns whether there is disk space for the final size of all stores together. */
static bool has_space(const engine_schedule *t)
{
    struct statvfs disk;
    unsigned stores = 0;
    for (unsigned i = 0; i < ENGINES; i++)
        stores += t->there[i];
    double needed =
        (double)t->options->growth * (RECORD_KEY_LEN + VALUE_SIZE) * DISK_SPACE * stores;
    if (statvfs(t->place.dir, &disk) != 0 ||
        needed <= (double)disk.f_bavail * (double)disk.f_frsize)
        return true;
    fprintf(stderr,
            "kv_bench: %s has %.1f GB free, but %u stores of this size may need %.1f GB: reduce "
            "them with --growth and --systems, or choose another directory with --db\n",
            t->place.dir, (double)disk.f_bavail * (double)disk.f_frsize / 1e9, stores,
            needed / 1e9);
    return false;
}

static void show_step(const engine_schedule *t, size_t memory, FILE *values)
{
    for (unsigned i = 0; i < ENGINES; i++) {
        if (t->takes_part[i] && !t->options->tsv)
            print_step(engine_all[i], &t->outcomes[i][0], memory);
        if (t->takes_part[i] && values != NULL)
            write_step(values, engine_all[i], &t->outcomes[i][0]);
    }
    fflush(stdout);
}

/** Runs all steps, except those that would begin after the time limit. */
static bool grow(engine_schedule *t, size_t memory, FILE *values)
{
    uint64_t end = clock_ns() + t->options->seconds * KVI_SECOND_NS;
    for (unsigned step = 0; step < ENGINE_GROWTH_STEPS; step++) {
        if (clock_ns() > end) {
            fprintf(stderr,
                    "kv_bench: the limit of %" PRIu64 " seconds is reached: no further steps\n",
                    t->options->seconds);
            return true;
        }
        if (!engine_schedule_run(t, (engine_row){ENGINE_GROW, 1}, 0))
            return false;
        show_step(t, memory, values);
    }
    return true;
}

bool engine_growth_run(const options *o)
{
    static engine_store s;
    static engine_values values;
    uint64_t data = o->growth * (RECORD_KEY_LEN + VALUE_SIZE);
    size_t memory = o->memory > 0
                        ? o->memory
                        : kvi_max_size((size_t)(data / FINAL_BUDGETS), ENGINE_MEMORY_LEAST);
    engine_amount e = {.records = o->growth, .reads = o->reads};
    engine_schedule *t = engine_schedule_new(o);
    if (t == NULL)
        return false;
    s.seed = o->seed;
    s.value_size = VALUE_SIZE;
    s.settings = (engine_settings){.memory = memory, .data_bytes = data};
    bool ok = has_space(t) && engine_values_open(&values, o);
    if (ok) {
        begin(t, &s, values.out);
        ok = engine_schedule_start(t, &s, &e) && grow(t, memory, values.out);
        ok = engine_schedule_stop(t) && ok;
        ok = engine_values_close(&values, ok) && ok;
    }
    return engine_schedule_free(t) && ok;
}
