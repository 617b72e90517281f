/*
 * Prints the tables, and the ratios to the best other engine.
 */
#include "engines/report.h"

#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WORST      5u
#define ROW_COLUMN 26
#define MEDIANS    UINT_MAX /* in place of a round number */

void engine_report_engines(const engine_schedule *t)
{
    const options *o = t->options;
    if (o->tsv)
        return;
    printf("libkv %s and others in %s; seed %" PRIu64 "\n", kv_version(), t->place.dir, o->seed);
    for (size_t i = 0; i < ENGINES; i++)
        if (options_names(o->systems, engine_all[i]->name))
            printf("  %-8s %-7s %s\n", engine_all[i]->name,
                   t->there[i] ? engine_all[i]->version() : "",
                   t->there[i] ? engine_all[i]->note
                               : "left out: its headers were missing at build time; make "
                                 "deps-bench installs them");
}

bool engine_report_begin(engine_report *r, const engine_schedule *t)
{
    r->options = t->options;
    if (!engine_values_open(&r->values, r->options))
        return false;
    if (r->values.out != NULL)
        fprintf(r->values.out,
                "group\trow\tthreads\trecords\tengine\tops\tseconds\tops_per_s\tp50_us\tp99_us\t"
                "p999_us\tp9999_us\tmax_us\tcpu_us_per_op\tdisk_bytes\twritten_per_user_byte\t"
                "peak_bytes\tsettle_seconds\twriter_per_s\tstalls\tstall_seconds\tratio\t"
                "disk_per_live_byte\tmost_disk_per_live_byte\n");
    engine_report_engines(t);
#ifndef BENCH_CURRENT_PEERS
    if (!r->options->tsv)
        printf(
            "The other engines are those of the system, which may be old. If micromamba, mamba or "
            "conda is\ninstalled, make deps-bench adds the current RocksDB and LMDB.\n");
#endif
    return true;
}

void engine_report_group(const engine_report *r, const char *name, const char *what,
                         const engine_store *s, const engine_amount *e)
{
    uint64_t data = e->records * (RECORD_KEY_LEN + s->value_size);
    if (r->options->tsv)
        return;
    printf("\n== %s: %s; %" PRIu64 " records, %.1f MB; memory %.1f MB\n", name, what, e->records,
           (double)data / 1e6, (double)s->settings.memory / 1e6);
}

static double micros(const engine_outcome *out, double share)
{
    return (double)latency_percentile(&out->team.latency, share) / 1e3;
}

static double cpu_micros(const engine_outcome *out)
{
    return (double)out->cpu_ns / 1e3 / (double)out->team.ops;
}

/** Returns the write amplification. Below 0: not available for this row. */
static double amplification(const engine_outcome *out)
{
    return out->user_bytes > 0 ? (double)out->written / (double)out->user_bytes : -1;
}

/** Returns the size of the files relative to that of the existing records. Below 0: unknown, or
 *  there are no records. */
static double per_live_byte(const engine_outcome *out, uint64_t files)
{
    return files > 0 && out->live_bytes > 0 ? (double)files / (double)out->live_bytes : -1;
}

static bool is_judged(const engine_line *l)
{
    return l->engine == &engine_kv;
}

/** Compares the rate of libkv with the best of the others, in one round or using the medians. Both
 *  ratios are 0 if there is no other engine. */
static void compare(const engine_line *lines, size_t count, unsigned round, struct engine_ratio *r)
{
    double own = 0;
    double best = 0;
    double within = 0;
    for (size_t i = 0; i < count; i++) {
        double rate = engine_rate(round == MEDIANS ? lines[i].out : &lines[i].rounds[round]);
        if (is_judged(&lines[i])) {
            own = rate;
            continue;
        }
        if (lines[i].engine->variant)
            continue;
        if (rate > best) {
            best = rate;
            r->best = lines[i].engine->name;
        }
        if ((!lines[i].engine->unbounded || lines[i].out->confined) && rate > within)
            within = rate;
    }
    r->ratio = best > 0 ? own / best : 0;
    r->within = within > 0 ? own / within : 0;
}

/** Prints the lowest and the highest ratio of the single rounds. Prints nothing if there was only
 *  one. */
static void print_range(const engine_line *lines, size_t count, unsigned rounds)
{
    double least = HUGE_VAL;
    double most = 0;
    for (unsigned i = 0; i < rounds; i++) {
        struct engine_ratio r;
        compare(lines, count, i, &r);
        least = fmin(least, r.ratio);
        most = fmax(most, r.ratio);
    }
    if (rounds > 1)
        printf(" (%.2f to %.2f)", least, most);
}

static void write_values(FILE *f, const char *group, engine_row row, const engine_line *l,
                         double ratio)
{
    const engine_outcome *out = l->out;
    fprintf(f, "%s\t%s\t%u\t%" PRIu64 "\t%s\t%" PRIu64 "\t%.6f\t%.1f\t%.3f\t%.3f\t%.3f\t%.3f\t%.3f",
            group, engine_row_name(row.kind), row.threads, out->records, l->engine->name,
            out->team.ops, (double)out->team.ns / 1e9, engine_rate(out), micros(out, 0.5),
            micros(out, 0.99), micros(out, 0.999), micros(out, 0.9999),
            (double)out->team.latency.max / 1e3);
    fprintf(f, "\t%.3f\t%" PRIu64 "\t%.3f\t%" PRIu64 "\t%.3f\t%.0f\t%" PRIu64 "\t%.6f\t%.3f",
            cpu_micros(out), out->disk_bytes, amplification(out), out->peak_bytes,
            (double)out->settle_ns / 1e9, out->writer_rate, out->stalls.count,
            (double)out->stalls.ns / 1e9, is_judged(l) ? ratio : 0);
    fprintf(f, "\t%.3f\t%.3f\n", per_live_byte(out, out->disk_bytes),
            per_live_byte(out, out->disk_most));
}

/** Prints a dash if factor is below 0. */
static void print_factor(double factor)
{
    if (factor < 0)
        printf(" %6s", "-");
    else
        printf(" %6.2f", factor);
}

static void print_line(const engine_line *l)
{
    const engine_outcome *out = l->out;
    printf("  %-*s %9.0f %8.2f %8.2f %8.2f %8.1f %9.1f %8.2f %8.1f", ROW_COLUMN - 2,
           l->engine->name, engine_rate(out), micros(out, 0.5), micros(out, 0.99),
           micros(out, 0.999), micros(out, 0.9999), (double)out->team.latency.max / 1e3,
           cpu_micros(out), (double)out->disk_bytes / 1e6);
    print_factor(per_live_byte(out, out->disk_bytes));
    print_factor(per_live_byte(out, out->disk_most));
    print_factor(amplification(out));
    printf(" %8.1f", (double)out->peak_bytes / 1e6);
    if (out->writer_rate > 0)
        printf("  during %.0f writes/s", out->writer_rate);
    if (out->conflicts > 0)
        printf("  %" PRIu64 " conflicts", out->conflicts);
}

void engine_report_stalls(const engine_stalls *s)
{
    if (s->count > 0)
        printf("  %*s%" PRIu64 " stalls, %.1f ms in total: %" PRIu64 " for the memtable, %" PRIu64
               " for level 0, %" PRIu64 " for the log\n",
               ROW_COLUMN, "", s->count, (double)s->ns / 1e6, s->memtable, s->level0, s->log);
}

/** Prints the ratio of the processor times, which is meaningful even if other programs use the
 *  machine. */
static void print_cpu_ratio(const engine_line *own, const engine_line *lines, size_t count,
                            const char *best)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(lines[i].engine->name, best) == 0 && lines[i].out->cpu_ns > 0)
            printf(", %.2f of its CPU time", cpu_micros(own->out) / cpu_micros(lines[i].out));
}

/** Returns the median, over the rounds, of the rate of a relative to that of b. The engines of a
 *  round run seconds apart, so a drift of the machine affects it less than a ratio of medians. */
static double median_ratio(const engine_line *a, const engine_line *b, unsigned rounds)
{
    double ratios[BENCH_REPEAT_MAX] = {0};
    for (unsigned i = 0; i < rounds; i++)
        ratios[i] = engine_rate(&a->rounds[i]) / engine_rate(&b->rounds[i]);
    return engine_median(ratios, rounds);
}

/** Prints a line that compares libkv or a variant with each other engine, and with itself without
 *  compression. */
static void print_ratios(const engine_line *own, const engine_line *lines, size_t count,
                         unsigned rounds)
{
    bool any = false;
    if (own->engine == &engine_kv_plain || (!is_judged(own) && !own->engine->variant))
        return;
    for (const engine_line *l = lines; l < lines + count; l++) {
        if (is_judged(l) || (l->engine->variant && l->engine != &engine_kv_plain))
            continue;
        if (any)
            printf(",");
        else
            printf("  = %-7s", own->engine->name);
        if (l->engine == &engine_kv_plain)
            printf(" %.2f times the time of plain", median_ratio(l, own, rounds));
        else
            printf(" %.2f of %s", median_ratio(own, l, rounds), l->engine->name);
        any = true;
    }
    if (any)
        printf("\n");
}

static void print_row(const struct engine_ratio *r, const engine_line *lines, size_t count,
                      unsigned rounds)
{
    printf("%-*s %9s %8s %8s %8s %8s %9s %8s %8s %6s %6s %6s %8s\n", ROW_COLUMN, r->row, "ops/s",
           "p50 us", "p99 us", "p99.9 us", "p99.99", "max us", "CPU us", "disk MB", "d/live",
           "most", "w/user", "peak MB");
    for (size_t i = 0; i < count; i++) {
        print_line(&lines[i]);
        if (is_judged(&lines[i]) && r->ratio > 0) {
            printf("  %.2f of %s", r->ratio, r->best);
            print_range(lines, count, rounds);
            print_cpu_ratio(&lines[i], lines, count, r->best);
        }
        printf("\n");
        engine_report_stalls(&lines[i].out->stalls);
    }
    for (size_t i = 0; i < count; i++)
        print_ratios(&lines[i], lines, count, rounds);
    fflush(stdout);
}

void engine_report_row(engine_report *r, const char *group, engine_row row,
                       const engine_line *lines, size_t count)
{
    struct engine_ratio ratio = {.best = ""};
    snprintf(ratio.row, sizeof ratio.row, "%s %s:%u", group, engine_row_name(row.kind),
             row.threads);
    compare(lines, count, MEDIANS, &ratio);
    if (ratio.ratio > 0 && r->count < ENGINE_SCORES_MAX)
        r->ratios[r->count++] = ratio;
    if (!r->options->tsv)
        print_row(&ratio, lines, count, r->options->repeat);
    for (size_t i = 0; r->values.out != NULL && i < count; i++)
        write_values(r->values.out, group, row, &lines[i], ratio.ratio);
}

static int by_ratio(const void *a, const void *b)
{
    const struct engine_ratio *x = a;
    const struct engine_ratio *y = b;
    return (x->ratio > y->ratio) - (x->ratio < y->ratio);
}

/** Returns the mean of the ratios, or only of those to engines that keep to the budget. 0: there
 *  are none. */
static double geometric_mean(const engine_report *r, bool within)
{
    double sum = 0;
    size_t count = 0;
    for (size_t i = 0; i < r->count; i++) {
        double ratio = within ? r->ratios[i].within : r->ratios[i].ratio;
        if (ratio > 0) {
            sum += log(ratio);
            count++;
        }
    }
    return count > 0 ? exp(sum / (double)count) : 0;
}

static void print_summary(engine_report *r)
{
    size_t ahead = 0;
    for (size_t i = 0; i < r->count; i++)
        ahead += r->ratios[i].ratio >= 1;
    printf("\nlibkv relative to the best other engine in each row: geometric mean %.2f, faster in "
           "%zu of %zu; relative to the best one that keeps to the budget: %.2f. Lowest ratios:\n",
           geometric_mean(r, false), ahead, r->count, geometric_mean(r, true));
    qsort(r->ratios, r->count, sizeof *r->ratios, by_ratio);
    for (size_t i = 0; i < WORST && i < r->count; i++)
        printf("  %-26s %.2f of %s\n", r->ratios[i].row, r->ratios[i].ratio, r->ratios[i].best);
}

bool engine_report_end(engine_report *r, bool whole)
{
    if (whole && !r->options->tsv) {
        if (r->count > 0)
            print_summary(r);
        printf("All answers were correct.\n");
    }
    return engine_values_close(&r->values, whole);
}
