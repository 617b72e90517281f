/*
 * Writes, compacts and reads a data set; see the header for the contract.
 */
#include "engines/data_rows.h"

#include "engines/mixes.h"
#include "system/base/base.h"

#define CACHE_DIVISOR 10u
#define WARMING_SHARE 5u /* a fifth as many gets fill the engine's cache before the measurement */
#define EVICTED_READS 200u
#define SEEK_ENTRIES  10u

/** The context of the operations. */
typedef struct data_job {
    engine_job job; /* is first, because engine_job_run() passes its address */
    const engine_amount *amount;
    uint64_t user_bytes; /* of the keys and values that were written or read */
} data_job;

static bool same(kv_slice a, kv_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static int put_record(team_member *m, uint64_t i)
{
    data_job *j = m->work->context;
    const engine_store *s = j->job.store;
    const data_set *d = j->amount->data;
    kv_slice key = data_key(d, &d->records[i]), value = data_value(d, &d->records[i]);
    j->user_bytes += key.len + value.len;
    if (j->amount->batch == 1)
        return s->ops->put(s->sessions[0], key, value);
    int err = s->ops->batch_put(s->sessions[0], key, value);
    bool full = (i + 1) % j->amount->batch == 0 || i + 1 == d->count;
    return err == KV_OK && full ? s->ops->batch_commit(s->sessions[0]) : err;
}

/** Returns the position in key order of the record that the i-th request of a row reads. */
static size_t any_rank(const data_job *j, uint64_t i)
{
    const engine_store *s = j->job.store;
    return (size_t)(record_random((s->seed << 20) + s->mixes, i) % j->amount->data->count);
}

static int get_any(team_member *m, uint64_t i)
{
    data_job *j = m->work->context;
    const engine_store *s = j->job.store;
    const data_set *d = j->amount->data;
    const data_record *r = &d->sorted[any_rank(j, i)];
    kv_slice value;
    int err = s->ops->get(s->sessions[0], data_key(d, r), &value);
    j->user_bytes += (uint64_t)r->key_len + r->value_len;
    return err != KV_OK || same(value, data_value(d, r)) ? err : KV_ECORRUPT;
}

/** Seeks to start, and verifies that the next `count` entries are the records from `rank` on. */
static int walk(data_job *j, kv_slice start, size_t rank, size_t count)
{
    const engine_store *s = j->job.store;
    const data_set *d = j->amount->data;
    int err = s->ops->seek(s->sessions[0], start);
    for (size_t end = rank + count; err == KV_OK && rank < end; rank++) {
        kv_slice key, value;
        err = s->ops->next(s->sessions[0], &key, &value);
        if (rank == d->count)
            return err == KV_ENOTFOUND ? KV_OK : err == KV_OK ? KV_ECORRUPT : err;
        if (err != KV_OK)
            return err;
        if (!same(key, data_key(d, &d->sorted[rank])) ||
            !same(value, data_value(d, &d->sorted[rank])))
            return KV_ECORRUPT;
        j->user_bytes += key.len + value.len;
    }
    return err;
}

/** Reads one entry more than there are records, to verify that the store has no others. */
static int scan_all(team_member *m, uint64_t i)
{
    data_job *j = m->work->context;
    (void)i;
    return walk(j, ENGINE_FIRST, 0, j->amount->data->count + 1);
}

static int get_evicted(team_member *m, uint64_t i)
{
    const data_job *j = m->work->context;
    engine_store_evict(j->job.store);
    return get_any(m, i);
}

static int seek_evicted(team_member *m, uint64_t i)
{
    data_job *j = m->work->context;
    const data_set *d = j->amount->data;
    size_t rank = any_rank(j, i);
    engine_store_evict(j->job.store);
    return walk(j, data_key(d, &d->sorted[rank]), rank, SEEK_ENTRIES);
}

static bool run(data_job *j, team_op *op, uint64_t count, team_outcome *out)
{
    j->job.store->mixes++;
    return engine_job_run(&j->job, op, count, true, 1, out);
}

static bool load(data_job *j, engine_outcome *out)
{
    engine_store *s = j->job.store;
    if (!engine_store_begin(s, false))
        return false;
    s->records = j->amount->data->count;
    return run(j, put_record, s->records, &out->team) && engine_store_settle(s, &out->settle_ns);
}

/** Times a compaction of the whole store. Counts no operations if the engine has none. */
static bool compact(engine_store *s, engine_outcome *out)
{
    uint64_t begin = clock_ns();
    if (s->ops->compact == NULL)
        return true;
    if (s->ops->compact(s->db) != KV_OK)
        return false;
    out->team.ns = clock_ns() - begin;
    out->team.ops = s->records;
    return engine_store_settle(s, &out->settle_ns);
}

/** Reopens the store with a small budget. The scan brings the tables into the page cache, and the
 *  gets bring their indexes and filters into the engine's cache. */
static bool prepare_reads(data_job *j)
{
    static team_outcome ignored;
    engine_store *s = j->job.store;
    size_t memory = s->settings.memory;
    s->settings.memory =
        (size_t)kvi_max_u64(ENGINE_MEMORY_LEAST, j->amount->data->user_bytes / CACHE_DIVISOR);
    bool ok = engine_store_close(s) && engine_store_open(s);
    s->settings.memory = memory;
    return ok && run(j, scan_all, 1, &ignored) &&
           run(j, get_any, j->amount->reads / WARMING_SHARE, &ignored);
}

static bool run_kind(data_job *j, engine_outcome *out)
{
    enum engine_kind kind = j->job.row.kind;
    if (kind == ENGINE_LOAD)
        return load(j, out);
    if (kind == ENGINE_COMPACT)
        return compact(j->job.store, out);
    if (kind == ENGINE_GET_UNCACHED) /* pays for the compactions that its reads cause */
        return run(j, get_any, j->amount->reads, &out->team) &&
               engine_store_settle(j->job.store, &out->settle_ns);
    return run(j, kind == ENGINE_GET_EVICTED ? get_evicted : seek_evicted, EVICTED_READS,
               &out->team);
}

bool engine_data_row_run(engine_store *s, const engine_amount *e, engine_row row,
                         engine_outcome *out)
{
    data_job j = {.job = {.store = s, .row = row}, .amount = e};
    memset(out, 0, sizeof *out);
    if (row.kind == ENGINE_LOAD && !engine_store_drop(s))
        return false;
    engine_usage before = engine_usage_now();
    if (!run_kind(&j, out))
        return false;
    engine_outcome_usage(out, &before);
    out->user_bytes = j.user_bytes;
    out->table_bytes = engine_store_tables(s);
    return row.kind != ENGINE_COMPACT || prepare_reads(&j);
}
