/*
 * Random reads and writes, following YCSB (Cooper et al., "Benchmarking cloud serving systems with
 * YCSB", 2010).
 */
#include "engines/mixes.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "system/base/base.h"

#define NEXTS        10u
#define SCAN_MAX     100u /* maximum length of a scan in YCSB E */
#define PAUSE_NS     50000
#define WRITER_INDEX BENCH_THREADS_MAX
#define NS           KVI_SECOND_NS

bool engine_job_run(engine_job *job, team_op *op, uint64_t count, bool in_sequence,
                    unsigned threads, team_outcome *out)
{
    engine_store *s = job->store;
    team_work work = {.context = job,
                      .order = shuffle_make(s->records, s->seed + job->row.kind),
                      .count = count,
                      .limit_ns = job->limit_ns,
                      .value_size = s->value_size,
                      .in_sequence = in_sequence};
    bool ok = engine_store_sessions(s, threads) && team_run(&work, op, threads, out);
    engine_store_end_sessions(s);
    return ok;
}

int engine_put(team_member *m, uint64_t number)
{
    const engine_job *job = m->work->context;
    const engine_store *s = job->store;
    char key[RECORD_KEY_LEN];
    engine_store_key(s, key, number);
    engine_store_value(s, m->value, number, s->latest);
    if (s->paced)
        engine_store_pace(job->store);
    return s->ops->put(s->sessions[m->index], engine_key(key), (kv_slice){m->value, s->value_size});
}

int engine_get(team_member *m, uint64_t number)
{
    const engine_job *job = m->work->context;
    const engine_store *s = job->store;
    char key[RECORD_KEY_LEN];
    kv_slice value;
    engine_store_key(s, key, number);
    int err = s->ops->get(s->sessions[m->index], engine_key(key), &value);
    if (err != KV_OK)
        return err;
    return engine_store_is_value(s, value, m->value, number) ? KV_OK : KV_ECORRUPT;
}

int engine_delete(team_member *m, uint64_t number)
{
    const engine_job *job = m->work->context;
    char key[RECORD_KEY_LEN];
    engine_store_key(job->store, key, number);
    return job->store->ops->erase(job->store->sessions[m->index], engine_key(key));
}

/* ---- random requests -------------------------------------------------------------------- */

/** Returns a random number. Each round draws new ones, or it might read only cached records. */
static uint64_t draw(const engine_job *job, uint64_t i)
{
    return record_random((job->store->seed << 20) + job->store->mixes, i);
}

/** Selects a record with uniform distribution. */
static uint64_t any_record(const engine_job *job, uint64_t random)
{
    return random % job->store->records;
}

static uint64_t hot_record(const engine_job *job, uint64_t random)
{
    return shuffle_at(&job->scatter, zipf_at(&job->hot, random));
}

static int read_random(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    return engine_get(m, any_record(job, draw(job, i)));
}

static int read_zipf(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    return engine_get(m, hot_record(job, draw(job, i)));
}

static int read_missing(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    const engine_store *s = job->store;
    char key[RECORD_KEY_LEN];
    kv_slice value;
    record_missing_key(key, any_record(job, draw(job, i)));
    int err = s->ops->get(s->sessions[m->index], engine_key(key), &value);
    if (err == KV_OK)
        return KV_ECORRUPT;
    return err == KV_ENOTFOUND ? KV_OK : err;
}

/** Reads up to count entries, starting at a record. After the last record that existed when the row
 *  began there may be gaps, because other threads are inserting. */
static int walk(team_member *m, uint64_t from, uint64_t count)
{
    const engine_job *job = m->work->context;
    const engine_store *s = job->store;
    void *session = s->sessions[m->index];
    char start[RECORD_KEY_LEN];
    record_key(start, from);
    int err = s->ops->seek(session, engine_key(start));
    for (uint64_t i = 0; err == KV_OK && i < count; i++) {
        kv_slice key, value;
        uint64_t number;
        err = s->ops->next(session, &key, &value);
        if (err == KV_ENOTFOUND)
            return from + i >= s->records ? KV_OK : KV_ECORRUPT;
        if (err != KV_OK)
            return err;
        if (!record_number(key.data, key.len, &number) || number < from + i ||
            (number != from + i && number < s->records) ||
            !engine_store_is_value(s, value, m->value, number))
            return KV_ECORRUPT;
        if (number >= s->records)
            from = number - i;
    }
    return err;
}

static int seek_next(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    return walk(m, any_record(job, draw(job, i)), NEXTS);
}

/** Reads in `reads` percent of the calls, otherwise updates. The low bits of the random number
 *  decide which, the high bits select the record. */
static int read_or_update(team_member *m, uint64_t i, unsigned reads)
{
    const engine_job *job = m->work->context;
    uint64_t random = draw(job, i);
    uint64_t number = hot_record(job, random);
    return random % 2000 / 20 < reads ? engine_get(m, number) : engine_put(m, number);
}

static int ycsb_a(team_member *m, uint64_t i)
{
    return read_or_update(m, i, 50);
}

static int ycsb_b(team_member *m, uint64_t i)
{
    return read_or_update(m, i, 95);
}

static int ycsb_e(team_member *m, uint64_t i)
{
    engine_job *job = m->work->context;
    uint64_t random = draw(job, i);
    if (random % 100 < 95)
        return walk(m, hot_record(job, random), random / 100 % SCAN_MAX + 1);
    return engine_put(m, job->store->records + atomic_fetch_add(&job->store->insertions, 1));
}

/** Half of the calls are reads, the others are read-modify-writes. */
static int ycsb_f(team_member *m, uint64_t i)
{
    const engine_job *job = m->work->context;
    uint64_t random = draw(job, i);
    uint64_t number = hot_record(job, random);
    int err = engine_get(m, number);
    return err != KV_OK || random % 2 == 0 ? err : engine_put(m, number);
}

team_op *engine_mix_of(enum engine_kind kind)
{
    static team_op *const mixes[ENGINE_KINDS] = {
        [ENGINE_READRANDOM] = read_random,
        [ENGINE_READZIPF] = read_zipf,
        [ENGINE_READMISSING] = read_missing,
        [ENGINE_SEEK] = seek_next,
        [ENGINE_YCSB_A] = ycsb_a,
        [ENGINE_YCSB_B] = ycsb_b,
        [ENGINE_YCSB_C] = read_zipf,
        [ENGINE_YCSB_E] = ycsb_e,
        [ENGINE_YCSB_F] = ycsb_f,
    };
    return mixes[kind];
}

/* ---- the background writer -------------------------------------------------------------- */

static void *write_on(void *argument)
{
    engine_job *job = argument;
    const engine_store *s = job->store;
    const struct timespec pause = {0, PAUSE_NS};
    const team_work work = {.context = job};
    team_member m = {.work = &work, .index = WRITER_INDEX, .value = malloc(s->value_size + 1)};
    uint64_t begin = clock_ns();
    bool ok = m.value != NULL;
    while (ok && !atomic_load(&job->stop)) {
        uint64_t due =
            (uint64_t)((double)(clock_ns() - begin) / (double)NS * (double)job->write_rate);
        for (; ok && job->writes < due && !atomic_load(&job->stop); job->writes++)
            ok = engine_put(&m, shuffle_at(&job->scatter, job->writes % s->records)) == KV_OK;
        nanosleep(&pause, NULL);
    }
    job->writing_ns = clock_ns() - begin;
    atomic_store(&job->failed, !ok);
    free(m.value);
    return NULL;
}

bool engine_writer_start(engine_job *job)
{
    if (pthread_create(&job->writer, NULL, write_on, job) == 0)
        return true;
    fprintf(stderr, "kv_bench: cannot start the writer\n");
    return false;
}

bool engine_writer_stop(engine_job *job, double *rate)
{
    atomic_store(&job->stop, true);
    pthread_join(job->writer, NULL);
    *rate = (double)job->writes * 1e9 / (double)job->writing_ns;
    return !atomic_load(&job->failed);
}
