/*
 * Compares answers of the store with the array, and records the first difference.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "sim/engine/model/impl.h"
#include "support/size_error.h"

#define RISK_ONE_IN 20u
#define RISK_CALLS  6u

bool kvt_twin_fail(kvt_twin *m, const char *format, ...)
{
    char what[640];
    va_list args;

    if (m->why[0] != '\0')
        return false;
    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args);
    va_end(args);
    (void)snprintf(m->why, sizeof m->why, "SEED=%llu, operation %llu, write %llu: %s",
                   (unsigned long long)m->seed, (unsigned long long)m->ops,
                   (unsigned long long)m->h.writes, what);
    return false;
}

bool kvt_twin_expect(kvt_twin *m, const char *call, int result, int expected)
{
    if (result == expected)
        return kvt_explains_limit(result) ||
               kvt_twin_fail(m, "%s names no option: %s", call, kv_error_detail());
    return kvt_twin_fail(m, "%s answered %d (%s), not %d", call, result,
                         result < KV_ENOTFOUND ? CALL(m, kv_error_detail)()
                                               : CALL(m, kv_strerror)(result),
                         expected);
}

/* --- calls -------------------------------------------------------------------------------- */

void kvt_twin_note_call(kvt_twin *m, const char *name)
{
    size_t at = (uintptr_t)name % KVT_CALL_SLOTS;

    while (m->called[at] && m->called[at] != name)
        at = (at + 1) % KVT_CALL_SLOTS;
    m->called[at] = name;
}

bool kvt_twin_has_called(const kvt_twin *m, const char *name)
{
    for (size_t i = 0; i < KVT_CALL_SLOTS; i++)
        if (m->called[i] && strcmp(m->called[i], name) == 0)
            return true;
    return false;
}

/* --- values ------------------------------------------------------------------------------- */

const kvt_version *kvt_twin_seen(const kvt_twin *m, unsigned space, kvt_life life, size_t key,
                                 uint64_t state, int64_t now_ms)
{
    const kvt_version *v = kvt_history_get(&m->h, space, key, state, now_ms);

    if (life.dropped > 0 && state >= life.dropped)
        return NULL;
    return v && v->write > life.born ? v : NULL;
}

const kvt_version *kvt_twin_lookup(const kvt_twin *m, unsigned space, size_t key,
                                   const kvt_snap_held *snap)
{
    return kvt_twin_seen(m, space, (kvt_life){m->born[space], 0}, key,
                         snap ? snap->state : m->h.writes,
                         snap ? snap->now_ms : kvt_machine_now_ms(&m->m));
}

bool kvt_twin_check_value(kvt_twin *m, const char *call, const kv_value *value,
                          const kvt_version *v, size_t slot)
{
    bool same = kvt_value_is(kvi_slice_of(value->data, value->len), v, slot);

    m->work += v->len / 4096;
    if (same && value->expires_ms == kvt_history_expiry(&m->h, v))
        return true;
    return kvt_twin_fail(m, "%s gave another %s than that of write %llu to key %zu", call,
                         same ? "expiry" : "value", (unsigned long long)v->write,
                         slot % m->h.key_count);
}

bool kvt_twin_check_answer(kvt_twin *m, const char *call, int err, const kv_result *r,
                           const kvt_version *v, size_t slot)
{
    m->checks++;
    if (err != (v ? KV_OK : KV_ENOTFOUND))
        return kvt_twin_fail(m,
                             "%s of key %zu of space %zu answered %d (%s), and write %llu set it",
                             call, slot % m->h.key_count, slot / m->h.key_count, err,
                             err < KV_ENOTFOUND ? kv_error_detail() : kv_strerror(err),
                             v ? (unsigned long long)v->write : 0);
    if (r && r->count != (v ? 1 : 0))
        return kvt_twin_fail(m, "%s gave %u values", call, r->count);
    return !r || !v || kvt_twin_check_value(m, call, &r->values[0], v, slot);
}

bool kvt_twin_check_copy(kvt_twin *m, const char *what, kv *db, int64_t now_ms)
{
    return kvt_twin_check_state(m, what, db, m->h.writes, now_ms);
}

bool kvt_twin_check_state(kvt_twin *m, const char *what, kv *db, uint64_t state, int64_t now_ms)
{
    const char *wrong = NULL;
    char why[384];

    for (unsigned s = 0; !wrong && s < KVT_SPACES; s++) {
        kv *space = db;

        if (s > 0 && !kvt_twin_expect(m, what, kvt_twin_open_space(m, db, s, &space), KV_OK))
            return false;
        wrong = kvt_history_compare(&m->h, s, state, now_ms, space, NULL, 0, why, sizeof why);
        if (s > 0)
            (void)kv_close(space);
        m->scans++;
    }
    return !wrong || kvt_twin_fail(m, "%s: %s", what, wrong);
}

/* --- failures of reads -------------------------------------------------------------------- */

void kvt_twin_begin_risk(kvt_twin *m)
{
    kvi_sim_fs_faults faults = {0};
    size_t at;

    if (!kvt_twin_one_in(m, RISK_ONE_IN))
        return;
    at = (size_t)kvt_twin_draw(m, RISK_CALLS);
    if (!m->habits.disk_fails || kvt_twin_one_in(m, 2)) {
        kvi_sim_alloc_reset(&m->m.env.alloc, at, kvt_twin_one_in(m, 2));
        return;
    }
    faults.fail_call = kvt_twin_one_in(m, 2) ? KVI_SIM_CALL_READ : KVI_SIM_CALL_OPEN;
    faults.fail_with = faults.fail_call == KVI_SIM_CALL_READ ? KV_EIO : KV_EMFILE;
    faults.fail_at = kvi_sim_fs_get_counts(m->m.env.fs)->calls[faults.fail_call] + at / 2;
    m->disk_error = faults.fail_with;
    kvi_sim_fs_set_faults(m->m.env.fs, &faults);
}

bool kvt_twin_end_risk(kvt_twin *m, int err)
{
    kvi_sim_alloc *a = &m->m.env.alloc;
    bool earned = err == KV_ENOMEM ? atomic_load(&a->calls) > a->fail_at
                                   : err != KV_OK && err == m->disk_error;

    kvi_sim_alloc_reset(a, KVI_SIM_ALLOC_NEVER, false);
    if (m->disk_error != KV_OK)
        kvi_sim_fs_set_faults(m->m.env.fs, NULL);
    m->disk_error = KV_OK;
    m->failures += earned;
    return earned;
}
