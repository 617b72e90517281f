/*
 * What the files of a workload (workload.h) share. A function that returns bool returns false after
 * it has described a failure in `why`.
 */
#ifndef KVT_SIM_WORKLOAD_IMPL_H
#define KVT_SIM_WORKLOAD_IMPL_H

#include <stdarg.h>
#include <stdio.h>

#include "sim/engine/power/session_fault.h"
#include "sim/engine/power/workload.h"
#include "system/base/hash.h"

static inline bool fail(kvt_workload *w, const char *format, ...)
{
    char what[900];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args);
    va_end(args);
    (void)snprintf(w->why, sizeof w->why, "SEED=%llu, write %llu: %s", (unsigned long long)w->seed,
                   (unsigned long long)w->h.writes, what);
    return false;
}

static inline uint64_t draw(kvt_workload *w, uint64_t n)
{
    return kvt_rng_below(&w->rng, n);
}

static inline void note(kvt_workload *w, uint64_t what)
{
    if (w->tracing)
        w->trace = kvi_mix64(w->trace * UINT64_C(0x9e3779b97f4a7c15) + what);
}

/** Adds the result of a call to the trace. It must be the expected one. */
static inline bool expect(kvt_workload *w, const char *call, int result, int expected)
{
    note(w, (uint64_t)(int64_t)result);
    if (result == expected)
        return true;
    w->interrupted = w->mishaps && kvt_mishap_explains(w->m.env.fs, result);
    return fail(w, "%s answered %d (%s), not %d", call, result, kv_error_detail(), expected);
}

static inline kvi_slice key_of(const kvt_workload *w, size_t key)
{
    return w->h.keys[key];
}

/** Some keys are written more often, so that they have many versions. */
static inline size_t draw_key(kvt_workload *w)
{
    return (size_t)draw(w, draw(w, 3) == 0 ? 24 : w->h.key_count);
}

bool kvt_workload_put(kvt_workload *w, uint64_t ttl_ms, uint8_t condition);
bool kvt_workload_add(kvt_workload *w);
bool kvt_workload_delete(kvt_workload *w);
bool kvt_workload_delete_range(kvt_workload *w);
bool kvt_workload_batch(kvt_workload *w);
bool kvt_workload_transactions(kvt_workload *w);

#endif
