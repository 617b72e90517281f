/*
 * Kills the process of a store, and opens the store again; see the header for the contract.
 */
#include "engines/crash.h"

#include <string.h>

#include "common/child_call.h"
#include "engines/mixes.h"

/** The memory that a child process changes and returns. */
typedef struct crash {
    engine_store store;
    const engine_amount *amount;
    engine_outcome out;
} crash;

static bool run(engine_store *s, team_op *op, uint64_t count, team_outcome *out)
{
    engine_job job = {.store = s, .row = {ENGINE_RECOVER, 1}};
    return engine_job_run(&job, op, count, false, 1, out);
}

/** Leaves the store open. */
static bool fill(void *user)
{
    crash *c = user;
    if (!engine_store_begin(&c->store, false))
        return false;
    c->store.records = c->amount->records;
    return run(&c->store, engine_put, c->store.records, &c->out.team);
}

static bool recover(void *user)
{
    static team_outcome ignored;
    crash *c = user;
    engine_store *s = &c->store;
    engine_outcome *out = &c->out;
    memset(out, 0, sizeof *out);
    engine_peak_reset();
    engine_usage before = engine_usage_now();
    uint64_t begin = clock_ns();
    if (!engine_store_open(s) || !run(s, engine_get, 1, &ignored))
        return false;
    out->team.ns = clock_ns() - begin;
    out->team.ops = 1;
    latency_add(&out->team.latency, out->team.ns);
    out->cpu_ns = engine_usage_now().cpu_ns - before.cpu_ns;
    out->records = s->records;
    out->peak_bytes = engine_peak();
    out->disk_bytes = engine_store_disk(s);
    return run(s, engine_get, s->records, &ignored) && engine_store_close(s);
}

bool engine_crash_run(engine_store *s, const engine_amount *e, engine_outcome *out)
{
    static crash c;
    c.store = *s;
    c.amount = e;
    bool ok = child_call(fill, &c, sizeof c);
    c.store.db = NULL; /* it was open in the child */
    ok = ok && child_call(recover, &c, sizeof c);
    *s = c.store;
    *out = c.out;
    return engine_store_drop(s) && ok;
}
