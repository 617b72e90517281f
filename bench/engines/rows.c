/*
 * Runs the measurements of the benchmark, which are the rows of its table; see the header for the
 * contract.
 */
#include "engines/rows.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engines/disk_gauge.h"
#include "engines/mixes.h"
#include "engines/queue.h"
#include "engines/transfers.h"

#define BATCH         100u
#define SCAN_SAMPLE   32u /* one in SCAN_SAMPLE steps is timed, unless they wait for the disk */
#define WARM_THREADS  2u
#define QUEUE_BACKLOG 5000u
#define GROWN_ROUNDS  5u
#define REOPENINGS    5u
#define REOPEN_WRITES 1000u /* before each reopening, so that the log is not empty */

static const char *const names[ENGINE_KINDS] = {
    [ENGINE_FILLSEQ] = "fillseq",
    [ENGINE_FILLRANDOM] = "fillrandom",
    [ENGINE_FILLBATCH] = "fillbatch",
    [ENGINE_FILLSYNC] = "fillsync",
    [ENGINE_FILLSETTLE] = "fillsettle",
    [ENGINE_QUEUE] = "queue",
    [ENGINE_LONG_QUEUE] = "longqueue",
    [ENGINE_OVERWRITE] = "overwrite",
    [ENGINE_DELETE] = "delete",
    [ENGINE_READRANDOM] = "readrandom",
    [ENGINE_READZIPF] = "readzipf",
    [ENGINE_READMISSING] = "readmissing",
    [ENGINE_SEEK] = "seek10",
    [ENGINE_SCAN] = "scan",
    [ENGINE_READWRITING] = "readwriting",
    [ENGINE_YCSB_A] = "ycsb-a",
    [ENGINE_YCSB_B] = "ycsb-b",
    [ENGINE_YCSB_C] = "ycsb-c",
    [ENGINE_YCSB_E] = "ycsb-e",
    [ENGINE_YCSB_F] = "ycsb-f",
    [ENGINE_REOPEN] = "reopen",
    [ENGINE_RECOVER] = "recover",
    [ENGINE_GROW] = "grow",
    [ENGINE_TRANSFER] = "transfer",
    [ENGINE_TRANSFER_SYNC] = "transfersync",
    [ENGINE_LOAD] = "load",
    [ENGINE_COMPACT] = "compact",
    [ENGINE_GET_UNCACHED] = "getuncached",
    [ENGINE_GET_EVICTED] = "getevicted",
    [ENGINE_SEEK_EVICTED] = "seekevicted",
    [ENGINE_EXPIRE] = "expire",
};

const char *engine_row_name(enum engine_kind kind)
{
    return names[kind];
}

bool engine_is_transfer(enum engine_kind kind)
{
    return kind == ENGINE_TRANSFER || kind == ENGINE_TRANSFER_SYNC;
}

double engine_rate(const engine_outcome *out)
{
    return (double)out->team.ops * 1e9 / (double)(out->team.ns > 0 ? out->team.ns : 1);
}

static int by_value(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

double engine_median(double *values, unsigned count)
{
    qsort(values, count, sizeof *values, by_value);
    return values[(count - 1) / 2];
}

void engine_outcome_usage(engine_outcome *out, const engine_usage *before)
{
    engine_usage now = engine_usage_now();
    out->cpu_ns = now.cpu_ns - before->cpu_ns;
    out->device_written = now.device_written - before->device_written;
    out->device_read = now.device_read - before->device_read;
    out->call_written = now.call_written - before->call_written;
}

/* ---- writing ---------------------------------------------------------------------------- */

static int put_batch(team_member *m, uint64_t batch)
{
    engine_job *job = m->work->context;
    const engine_store *s = job->store;
    void *session = s->sessions[m->index];
    const shuffle order = shuffle_make(s->records, s->seed);
    for (uint64_t i = batch * BATCH; i < (batch + 1) * BATCH && i < s->records; i++) {
        char key[RECORD_KEY_LEN];
        uint64_t number = shuffle_at(&order, i);
        record_key(key, number);
        engine_store_value(s, m->value, number, s->latest);
        int err = s->ops->batch_put(session, engine_key(key), (kv_slice){m->value, s->value_size});
        if (err != KV_OK)
            return err;
    }
    return s->ops->batch_commit(session);
}

static bool fill(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    engine_store *s = job->store;
    enum engine_kind kind = job->row.kind;
    bool sync = kind == ENGINE_FILLSYNC;
    if (!engine_store_begin(s, sync))
        return false;
    s->records = sync ? e->sync_records : e->records;
    if (kind == ENGINE_FILLBATCH) {
        uint64_t batches = (s->records + BATCH - 1) / BATCH;
        if (!engine_job_run(job, put_batch, batches, true, job->row.threads, &out->team))
            return false;
        out->team.ops = s->records;
    } else if (!engine_job_run(job, engine_put, s->records, kind == ENGINE_FILLSEQ,
                               job->row.threads, &out->team)) {
        return false;
    }
    /* For small synced writes the system counts the whole folios that contain them, so the write
     * amplification would be meaningless. */
    if (!sync)
        out->user_bytes = s->records * (RECORD_KEY_LEN + s->value_size);
    return true;
}

static bool overwrite(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    engine_store *s = job->store;
    job->limit_ns = e->overwrite_ns;
    s->latest++;
    if (!engine_job_run(job, engine_put, s->records, false, job->row.threads, &out->team))
        return false;
    if (out->team.ops == s->records)
        s->least = s->latest;
    out->user_bytes = out->team.ops * (RECORD_KEY_LEN + s->value_size);
    return true;
}

/* ---- scanning --------------------------------------------------------------------------- */

static bool wrong(const engine_store *s, const char *what, uint64_t at)
{
    fprintf(stderr, "kv_bench: %s: %s at record %llu\n", s->ops->name, what,
            (unsigned long long)at);
    return false;
}

static bool scan_steps(engine_store *s, uint64_t until_ns, team_outcome *out)
{
    static unsigned char scratch[BENCH_VALUE_MAX];
    if (s->ops->seek(s->sessions[0], ENGINE_FIRST) != KV_OK)
        return wrong(s, "the scan does not start", 0);
    for (;; out->ops++) {
        kv_slice key, value;
        uint64_t number;
        bool sampled = s->confined || out->ops % SCAN_SAMPLE == 0;
        uint64_t begin = sampled ? clock_ns() : 0;
        if (begin > until_ns)
            return true;
        int err = s->ops->next(s->sessions[0], &key, &value);
        if (sampled)
            latency_add(&out->latency, clock_ns() - begin);
        if (err == KV_ENOTFOUND && out->ops == s->records)
            return true;
        if (err != KV_OK)
            return wrong(s, "the scan ended early", out->ops);
        if (!record_number(key.data, key.len, &number) || number != out->ops ||
            !engine_store_is_value(s, value, scratch, number))
            return wrong(s, "the scan returned a wrong record", out->ops);
    }
}

static bool scan(engine_store *s, uint64_t limit_ns, team_outcome *out)
{
    latency_init(&out->latency);
    out->ops = 0;
    if (!engine_store_sessions(s, 1))
        return false;
    uint64_t begin = clock_ns();
    bool ok = scan_steps(s, limit_ns > 0 ? begin + limit_ns : UINT64_MAX, out);
    out->ns = clock_ns() - begin;
    engine_store_end_sessions(s);
    return ok;
}

/** Deletes all records, then checks that a scan finds none. */
static bool delete_all(engine_job *job, engine_outcome *out)
{
    engine_store *s = job->store;
    static team_outcome ignored;
    if (!engine_job_run(job, engine_delete, s->records, false, job->row.threads, &out->team))
        return false;
    s->records = 0;
    return scan(s, 0, &ignored);
}

/* ---- reopening -------------------------------------------------------------------------- */

/** Measures the time from opening to the first result, after a close that left data in the log. */
static bool reopen(engine_job *job, team_outcome *out)
{
    engine_store *s = job->store;
    static team_outcome ignored;
    latency_init(&out->latency);
    out->ops = out->ns = 0;
    s->latest++;
    for (unsigned i = 0; i < REOPENINGS; i++) {
        uint64_t writes = s->records < REOPEN_WRITES ? s->records : REOPEN_WRITES;
        if (!engine_job_run(job, engine_put, writes, false, 1, &ignored) || !engine_store_close(s))
            return false;
        uint64_t begin = clock_ns();
        if (!engine_store_open(s) || !engine_job_run(job, engine_get, 1, false, 1, &ignored))
            return false;
        uint64_t ns = clock_ns() - begin;
        latency_add(&out->latency, ns);
        out->ns += ns;
        out->ops++;
    }
    return true;
}

/* ---- growing ---------------------------------------------------------------------------- */

static int put_next(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    return engine_put(m, job->store->records + i);
}

/** Grows the store to the next of 1, 2, 5, 10 … hundredths of all records. Keys are in random
 *  order. */
static bool grow(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    static const unsigned parts[ENGINE_GROWTH_STEPS] = {100, 50, 20, 10, 5, 2, 1};
    engine_store *s = job->store;
    if (s->db == NULL && !engine_store_begin(s, false))
        return false;
    s->scatter = shuffle_make(e->records, s->seed);
    unsigned step = 0;
    while (step + 1 < ENGINE_GROWTH_STEPS && e->records / parts[step] <= s->records)
        step++;
    uint64_t more = e->records / parts[step] - s->records;
    if (!engine_job_run(job, put_next, more, true, 1, &out->team))
        return false;
    s->records += more;
    out->user_bytes = more * (RECORD_KEY_LEN + s->value_size);
    return true;
}

/** Measures reading and opening at the current size. The gets are divided into rounds, of which the
 *  median counts: the first one fills the caches. */
static bool look_back(engine_job *job, const engine_amount *e, engine_grown *out)
{
    static engine_outcome reads;
    static team_outcome opening;
    uint64_t count = (e->reads + GROWN_ROUNDS - 1) / GROWN_ROUNDS;
    double rates[GROWN_ROUNDS], bytes[GROWN_ROUNDS];
    for (unsigned i = 0; i < GROWN_ROUNDS; i++) {
        uint64_t before = engine_usage_now().read;
        job->store->mixes++;
        if (!engine_job_run(job, engine_mix_of(ENGINE_READRANDOM), count, true, 1, &reads.team))
            return false;
        rates[i] = engine_rate(&reads);
        bytes[i] = (double)(engine_usage_now().read - before) / (double)count;
    }
    if (!reopen(job, &opening))
        return false;
    out->gets_per_s = engine_median(rates, GROWN_ROUNDS);
    out->get_bytes = engine_median(bytes, GROWN_ROUNDS);
    out->open_ms = (double)latency_percentile(&opening.latency, 0.5) / 1e6;
    return true;
}

/* ---- one row ---------------------------------------------------------------------------- */

bool engine_is_fill(enum engine_kind kind)
{
    return kind <= ENGINE_LONG_QUEUE;
}

static bool only_reads(enum engine_kind kind)
{
    return (kind >= ENGINE_READRANDOM && kind <= ENGINE_SCAN) || kind == ENGINE_YCSB_C;
}

static bool mix(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    engine_store *s = job->store;
    if (!only_reads(job->row.kind))
        s->latest++;
    s->mixes++;
    job->hot = zipf_make(s->records);
    job->scatter = shuffle_make(s->records, s->seed + 1);
    job->limit_ns = e->reads_ns;
    job->write_rate = e->write_rate;
    uint64_t count = job->row.kind == ENGINE_YCSB_E || job->row.kind == ENGINE_SEEK
                         ? (e->reads + 3) / 4 /* each operation reads several records */
                         : e->reads;
    if (job->row.kind != ENGINE_READWRITING)
        return engine_job_run(job, engine_mix_of(job->row.kind), count, true, job->row.threads,
                              &out->team);
    bool ok = engine_store_sessions(s, BENCH_THREADS_MAX + 1) && engine_writer_start(job);
    if (ok) {
        team_work work = {
            .context = job, .order = job->scatter, .count = count, .value_size = s->value_size};
        ok = team_run(&work, engine_get, job->row.threads, &out->team);
        ok = engine_writer_stop(job, &out->writer_rate) && ok;
        out->team.ops += (uint64_t)(out->writer_rate * (double)out->team.ns / 1e9);
    }
    engine_store_end_sessions(s);
    return ok;
}

static bool run_kind(engine_job *job, const engine_amount *e, engine_outcome *out)
{
    enum engine_kind kind = job->row.kind;
    if (kind == ENGINE_QUEUE || kind == ENGINE_LONG_QUEUE)
        return engine_queue_run(job, kind == ENGINE_QUEUE ? QUEUE_BACKLOG : e->records, &out->team);
    if (engine_is_fill(kind))
        return fill(job, e, out);
    if (kind == ENGINE_GROW)
        return grow(job, e, out);
    if (engine_is_transfer(kind))
        return engine_transfers_run(job, e, out);
    if (kind == ENGINE_OVERWRITE)
        return overwrite(job, e, out);
    if (kind == ENGINE_DELETE)
        return delete_all(job, out);
    if (kind == ENGINE_SCAN)
        return scan(job->store, e->reads_ns, &out->team);
    return kind == ENGINE_REOPEN ? reopen(job, &out->team) : mix(job, e, out);
}

bool engine_rows_fill(engine_store *s, const engine_amount *e)
{
    static engine_outcome ignored;
    engine_job first = {.store = s, .row = {ENGINE_FILLRANDOM, 1}};
    uint64_t ns;
    return fill(&first, e, &ignored) && engine_store_settle(s, &ns);
}

/** Fills a store for rows that need one, unless an earlier row has filled it. For rows that read,
 *  also warms the caches. */
static bool prepare(engine_job *job, const engine_amount *e)
{
    engine_store *s = job->store;
    static engine_outcome ignored;
    if (engine_is_fill(job->row.kind) || job->row.kind == ENGINE_GROW)
        return true;
    if (engine_is_transfer(job->row.kind))
        return engine_transfers_prepare(job, e);
    if ((s->db == NULL || s->settings.sync || s->records < e->records) && !engine_rows_fill(s, e))
        return false;
    if (!e->warms || s->warm || job->row.kind < ENGINE_READRANDOM || job->row.kind == ENGINE_REOPEN)
        return true;
    s->warm = true;
    return engine_job_run(job, engine_get, s->records, false, WARM_THREADS, &ignored.team);
}

/** Closes and opens the store, and reads back everything that was synced. */
static bool verify_synced(engine_job *job)
{
    static team_outcome ignored;
    engine_store *s = job->store;
    return engine_store_close(s) && engine_store_open(s) &&
           engine_job_run(job, engine_get, s->records, false, 1, &ignored);
}

/** Adds the store's current counters to sum, or subtracts them. They are subtracted before a row,
 *  except if it fills a new store. */
static void count_stalls(const engine_store *s, engine_stalls *sum, bool add)
{
    engine_stalls now = {0};
    if (s->ops->stalls == NULL)
        return;
    s->ops->stalls(s->db, &now);
    /* UINT64_MAX acts as -1, because unsigned numbers wrap around. */
    uint64_t sign = add ? 1 : UINT64_MAX;
    sum->count += sign * now.count;
    sum->ns += sign * now.ns;
    sum->memtable += sign * now.memtable;
    sum->level0 += sign * now.level0;
    sum->log += sign * now.log;
}

/** Runs a row, and waits until the store has settled. *after: the resource use at that
 *  time. */
static bool run_and_settle(engine_job *job, const engine_amount *e, engine_outcome *out,
                           engine_usage *after)
{
    engine_store *s = job->store;
    bool gauged = job->row.kind == ENGINE_OVERWRITE;
    engine_disk_gauge gauge;
    if (gauged && !engine_disk_gauge_start(&gauge, s))
        return false;
    bool ok = run_kind(job, e, out);
    if (ok && job->row.kind != ENGINE_REOPEN)
        count_stalls(s, &out->stalls, true);
    ok = ok && engine_store_settle(s, &out->settle_ns);
    if (gauged)
        out->disk_most = engine_disk_gauge_stop(&gauge);
    *after = engine_usage_now();
    s->warm = false;
    return ok;
}

bool engine_row_run(engine_store *s, const engine_amount *e, engine_row row, engine_outcome *out)
{
    engine_job job = {.store = s, .row = row};
    memset(out, 0, sizeof *out);
    if (!prepare(&job, e))
        return false;
    engine_peak_reset();
    if (!engine_is_fill(row.kind) && row.kind != ENGINE_REOPEN && s->db != NULL)
        count_stalls(s, &out->stalls, false);
    engine_usage before = engine_usage_now(), after;
    /* Reads can cause compactions, which would take the disk from the next row. */
    if (!only_reads(row.kind) || s->confined) {
        if (!run_and_settle(&job, e, out, &after))
            return false;
    } else {
        if (!run_kind(&job, e, out))
            return false;
        after = engine_usage_now();
        count_stalls(s, &out->stalls, true);
    }
    s->records += atomic_exchange(&s->insertions, 0);
    if (row.kind == ENGINE_FILLSETTLE)
        out->team.ns += out->settle_ns;
    out->cpu_ns = after.cpu_ns - before.cpu_ns;
    out->written = after.written - before.written;
    out->records = s->records;
    out->live_bytes = s->records * (RECORD_KEY_LEN + s->value_size);
    out->confined = s->confined;
    out->disk_bytes = engine_store_disk(s);
    out->peak_bytes = engine_peak();
    out->ok = row.kind == ENGINE_FILLSYNC    ? verify_synced(&job)
              : engine_is_transfer(row.kind) ? engine_transfers_verify(&job, e)
              : row.kind == ENGINE_GROW      ? look_back(&job, e, &out->grown)
                                             : true;
    return out->ok;
}
