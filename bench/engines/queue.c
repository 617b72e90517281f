/*
 * Runs the turns of a queue; see the header for the contract.
 */
#include "engines/queue.h"

#include <stdio.h>

#include "system/base/base.h"

/* A fixed number of turns would take minutes with an engine whose turns get slower. */
#define RUN_NS (500 * KVI_MS_NS)

static int turn(team_member *m, uint64_t head)
{
    const engine_store *s = ((const engine_job *)m->work->context)->store;
    kv_slice key, value;
    uint64_t number;
    int err = engine_put(m, head + s->records);
    if (err == KV_OK)
        err = s->ops->seek(s->sessions[0], ENGINE_FIRST);
    if (err == KV_OK)
        err = s->ops->next(s->sessions[0], &key, &value);
    if (err != KV_OK)
        return err;
    if (!record_number(key.data, key.len, &number) || number != head ||
        !engine_store_is_value(s, value, m->value, number))
        return KV_ECORRUPT;
    return engine_delete(m, head);
}

static bool run_turns(engine_job *job, team_outcome *out)
{
    static unsigned char value[BENCH_VALUE_MAX];
    const team_work work = {.context = job};
    team_member m = {.work = &work, .value = value};
    uint64_t begin = clock_ns();
    int err = KV_OK;
    latency_init(&out->latency);
    for (out->ops = out->ns = 0; err == KV_OK && out->ns < RUN_NS; out->ops++) {
        err = turn(&m, out->ops);
        uint64_t ns = clock_ns() - begin;
        latency_add(&out->latency, ns - out->ns);
        out->ns = ns;
    }
    if (err != KV_OK)
        fprintf(stderr, "kv_bench: %s: turn %llu of the queue: %s\n", job->store->ops->name,
                (unsigned long long)out->ops, kv_strerror(err));
    return err == KV_OK;
}

bool engine_queue_run(engine_job *job, uint64_t backlog, team_outcome *out)
{
    engine_store *s = job->store;
    if (!engine_store_begin(s, false))
        return false;
    s->records = backlog;
    bool ok = engine_job_run(job, engine_put, backlog, true, 1, out) &&
              engine_store_sessions(s, 1) && run_turns(job, out);
    engine_store_end_sessions(s);
    return ok;
}
