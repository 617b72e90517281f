/*
 * kv_bench --disk: measures engines whose data is ten times their page cache, so that the disk
 * limits them. `make bench-disk` runs it on a throttled disk (bench/disk/slow_disk.sh).
 *
 * 1. A cgroup limits the process of an engine to its budget plus a tenth of the data.
 * 2. Reads and writes are those of the block device, with read-ahead and the file system's journal.
 *    So no other program may use the device, and only one store exists at a time.
 * 3. Each row ends when the store has settled. Its bytes and its CPU time include that work, and so
 *    does the throughput of a row that only writes.
 * 4. The load is in key order, because a B-tree would take hours for a random one. The reads follow
 *    the random overwrites, so they find an aged store.
 *
 * One thread.
 */
#include "engines/engines.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "common/memory_limit.h"
#include "engines/report.h"
#include "system/base/base.h"

#define CACHE_DIVISOR   10u
#define SECTOR_BYTES    512u
#define READS_MAX       (UINT64_C(1) << 40) /* so the time limit ends a row */
/* The time limit of the overwrites, in those of other rows. An engine without compactions reaches
 * its steady state sooner. */
#define LSM_OVERWRITE   30u
#define BTREE_OVERWRITE 3u

typedef struct disk_row {
    engine_row row;
    double got, put; /* records, by an average operation */
} disk_row;

static const disk_row rows[] = {
    {{ENGINE_FILLSEQ, 1}, 0, 1},     {{ENGINE_OVERWRITE, 1}, 0, 1},
    {{ENGINE_READRANDOM, 16}, 1, 0}, {{ENGINE_READRANDOM, 1}, 1, 0},
    {{ENGINE_READMISSING, 1}, 0, 0}, {{ENGINE_SEEK, 1}, 10, 0},
    {{ENGINE_SCAN, 1}, 1, 0},        {{ENGINE_YCSB_A, 4}, 0.5, 0.5},
};

/** The counters of a block device. */
typedef struct device_io {
    uint64_t reads, read_sectors, written_sectors;
} device_io;

static bool read_device(const char *dir, device_io *out)
{
    char path[64];
    struct stat st;
    FILE *f = NULL;
    if (stat(dir, &st) == 0) {
        snprintf(path, sizeof path, "/sys/dev/block/%u:%u/stat", major(st.st_dev),
                 minor(st.st_dev));
        f = fopen(path, "re");
    }
    bool ok = f != NULL && fscanf(f, "%" SCNu64 " %*s %" SCNu64 " %*s %*s %*s %" SCNu64,
                                  &out->reads, &out->read_sectors, &out->written_sectors) == 3;
    if (f != NULL)
        fclose(f);
    if (!ok)
        fprintf(stderr, "kv_bench: cannot find the block device of %s: use another --db\n", dir);
    return ok;
}

static void print_ratio(double part, double whole)
{
    if (whole > 0)
        printf(" %7.2f", part / whole);
    else
        printf(" %7s", "-");
}

static void print_row(const disk_row *r, const engine_outcome *out, const device_io *before,
                      const device_io *after)
{
    const latency *l = &out->team.latency;
    bool only_writes = r->put >= 1;
    double ops = (double)out->team.ops, live = (double)out->live_bytes;
    double bytes = ops * live / (double)out->records;
    double read = (double)(after->read_sectors - before->read_sectors) * SECTOR_BYTES;
    double written = (double)(after->written_sectors - before->written_sectors) * SECTOR_BYTES;
    printf("  %-11s %2u %9.0f %8.0f %8.3f %8.3f %8.3f %8.1f %7.1f", engine_row_name(r->row.kind),
           r->row.threads, ops,
           ops * 1e9 / (double)(out->team.ns + (only_writes ? out->settle_ns : 0)),
           (double)latency_percentile(l, 0.5) / 1e6, (double)latency_percentile(l, 0.99) / 1e6,
           (double)latency_percentile(l, 0.999) / 1e6, (double)l->max / 1e6,
           (double)out->cpu_ns / 1e3 / ops);
    print_ratio((double)(after->reads - before->reads), ops);
    print_ratio(read, bytes * (only_writes ? r->put : r->got));
    print_ratio(written, bytes * r->put);
    print_ratio((double)out->disk_bytes, live);
    print_ratio((double)out->disk_most, out->disk_most > 0 ? live : 0);
    printf(" %8.0f %8.1f\n", written / 1e6, (double)out->settle_ns / 1e9);
    engine_report_stalls(&out->stalls);
    fflush(stdout);
}

static bool run_rows(const engine_store *s, const engine_amount *e)
{
    static engine_outcome out;
    engine_process process = {0};
    printf("\n%-16s %9s %8s %8s %8s %8s %8s %7s %7s %7s %7s %7s %7s %8s %8s\n", s->ops->name, "ops",
           "ops/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "CPU us", "reads", "r/user", "w/user",
           "d/live", "most", "wrote MB", "settle s");
    bool ok = engine_process_start(&process, s, e, NULL, 0);
    for (size_t i = 0; ok && i < sizeof rows / sizeof *rows; i++) {
        device_io before, after;
        ok = read_device(s->place->dir, &before) &&
             engine_process_run(&process, rows[i].row, &out) && read_device(s->place->dir, &after);
        if (ok)
            print_row(&rows[i], &out, &before, &after);
    }
    return engine_process_stop(&process) && ok;
}

static bool run_engines(const engine_schedule *t)
{
    static engine_store s;
    const options *o = t->options;
    uint64_t data = o->num * (RECORD_KEY_LEN + o->value_size);
    engine_amount e = {.records = o->num,
                       .reads = READS_MAX,
                       .confined = o->memory + (size_t)(data / CACHE_DIVISOR),
                       .reads_ns = o->seconds * KVI_SECOND_NS};
    s.place = &t->place;
    s.seed = o->seed;
    s.value_size = o->value_size;
    s.settings = (engine_settings){.memory = o->memory, .small_cache = true, .data_bytes = data};
    engine_report_engines(t);
    printf("\n%" PRIu64 " records, %.0f MB; memory budget %.0f MB, with the page cache %.0f MB\n"
           "reads: of the device, per operation; r/user, w/user, d/live: read, write and space\n"
           "amplification; most: the peak of d/live\n",
           o->num, (double)data / 1e6, (double)o->memory / 1e6, (double)e.confined / 1e6);
    for (unsigned i = 0; i < ENGINES; i++) {
        s.ops = engine_all[i];
        e.overwrite_ns = e.reads_ns * (s.ops == &engine_lmdb ? BTREE_OVERWRITE : LSM_OVERWRITE);
        if (t->there[i] && !s.ops->packed_only && !run_rows(&s, &e))
            return false;
    }
    printf("\nAll answers were correct.\n");
    return true;
}

bool engine_disk_run(const options *o)
{
    if (!memory_limit_available()) {
        fputs("kv_bench: cannot limit the page cache: that needs root and memory cgroups\n",
              stderr);
        return false;
    }
    engine_schedule *t = engine_schedule_new(o);
    if (t == NULL)
        return false;
    bool ok = run_engines(t);
    return engine_schedule_free(t) && ok;
}
