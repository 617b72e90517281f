/*
 * The gets, scans and snapshots of a twin, and the passing of its time.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/engine/model/impl.h"

#define RESULTS_MAX 1100u /* a kv_get_many() of more keys returns only codes */

/* --- gets --------------------------------------------------------------------------------- */

void kvt_twin_keep_context(kvt_twin *m, const kv_result *r, size_t slot, uint64_t write)
{
    kvt_context *c = &m->contexts[kvt_twin_draw(m, KVT_CONTEXTS)];

    if (kvt_twin_draw(m, 4) > 0)
        return;
    KVI_ASSERT(r->context.len > 0 && r->context.len <= KVT_CONTEXT_MAX);
    c->slot = slot;
    c->write = write;
    c->len = r->context.len;
    memcpy(c->bytes, r->context.data, c->len);
}

/** Gets the key and compares the result with the array. snap and r may be NULL. */
static bool check_get(kvt_twin *m, unsigned space, size_t key, const kvt_snap_held *snap,
                      kv_result *r)
{
    const kvt_version *v = kvt_twin_lookup(m, space, key, snap);
    size_t slot = kvt_history_slot(&m->h, space, key);
    kvi_slice k = m->h.keys[key];
    kv_op op = KV_OP_INIT;
    int err;

    op.snapshot = snap ? snap->snap : NULL;
    kvt_twin_begin_risk(m);
    err = CALL(m, kv_get)(m->spaces[space], k.data, k.len, snap ? &op : NULL, r);
    if (kvt_twin_end_risk(m, err))
        err = kv_get(m->spaces[space], k.data, k.len, &op, r);
    if (!kvt_twin_check_answer(m, "a get", err, r, v, slot))
        return false;
    if (r)
        kvt_twin_keep_context(m, r, slot, v ? v->write : 0);
    return true;
}

bool kvt_twin_check_get(kvt_twin *m, unsigned space, size_t key)
{
    return check_get(m, space, key, NULL, &m->result);
}

bool kvt_twin_get(kvt_twin *m, uint64_t n)
{
    const kvt_snap_held *snap = kvt_twin_draw_snapshot(m);
    unsigned space = kvt_twin_draw_space(m);
    size_t key = kvt_twin_draw_key(m);

    (void)n;
    return check_get(m, space, key, snap, kvt_twin_one_in(m, 8) ? NULL : &m->result);
}

/* Keeps the result of a get. Its lent value must not change while it is kept. */
bool kvt_twin_lend(kvt_twin *m, uint64_t n)
{
    kvt_lent *l = &m->lent[kvt_twin_draw(m, KVT_LENT)];
    unsigned space = kvt_twin_draw_space(m);
    size_t key = kvt_twin_draw_key(m);
    const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);

    (void)n;
    if (l->result.count > 0 &&
        !kvt_twin_check_value(m, "a result that was kept", l->result.values, &l->version, l->slot))
        return false;
    if (v)
        l->version = *v;
    l->slot = kvt_history_slot(&m->h, space, key);
    return check_get(m, space, key, NULL, &l->result);
}

bool kvt_twin_get_many(kvt_twin *m, uint64_t n)
{
    const kvt_snap_held *snap = kvt_twin_draw_snapshot(m);
    unsigned space = kvt_twin_draw_space(m);
    bool with_results = n <= RESULTS_MAX && kvt_twin_draw(m, 4) > 0, good;
    kv_result *results = with_results ? calloc(n + 1, sizeof *results) : NULL;
    kv_slice *keys = calloc(n + 1, sizeof *keys);
    size_t *at = calloc(n + 1, sizeof *at);
    int *codes = calloc(n + 1, sizeof *codes);
    kv_op op = KV_OP_INIT;

    KVI_ASSERT(keys && at && codes);
    op.snapshot = snap ? snap->snap : NULL;
    for (size_t i = 0; i < n; i++) {
        /* A long list repeats its beginning, so that its blocks are in the cache. */
        at[i] = i < RESULTS_MAX ? kvt_twin_draw_short_key(m) : at[i % 16];
        keys[i] = m->h.keys[at[i]];
        if (results)
            results[i] = (kv_result)KV_RESULT_INIT;
    }
    good = EXPECT(m, n > KV_GET_MANY_MAX ? KV_ETOOBIG : KV_OK, kv_get_many, m->spaces[space], keys,
                  n, &op, results, codes);
    for (size_t i = 0; good && i < n && n <= KV_GET_MANY_MAX; i++)
        good = kvt_twin_check_answer(m, "kv_get_many", codes[i], results ? &results[i] : NULL,
                                     kvt_twin_lookup(m, space, at[i], snap),
                                     kvt_history_slot(&m->h, space, at[i]));
    for (size_t i = 0; results && i < n; i++)
        kv_result_free(&results[i]);
    m->work += n / 4;
    free(results);
    free(keys);
    free(at);
    free(codes);
    return good;
}

/* --- scans and snapshots ------------------------------------------------------------------ */

bool kvt_twin_scan(kvt_twin *m, uint64_t n)
{
    static const unsigned ways[] = {0, 0, KVT_SCAN_BACK, KVT_SCAN_BACK | KVT_SCAN_GETS};
    const kvt_snap_held *s = kvt_twin_draw_snapshot(m);
    unsigned space = kvt_twin_draw_space(m), how = ways[kvt_twin_draw(m, 4)];
    const char *wrong;
    char why[384];

    (void)n;
    if (s && s->state < m->born[space]) /* the history has an earlier keyspace there */
        s = NULL;
    wrong = kvt_history_compare(&m->h, space, s ? s->state : m->h.writes,
                                s ? s->now_ms : kvt_machine_now_ms(&m->m), m->spaces[space],
                                s ? s->snap : NULL, how, why, sizeof why);
    m->scans++;
    m->work += m->h.key_count / 16;
    return !wrong || kvt_twin_fail(m, "a scan: %s", wrong);
}

bool kvt_twin_snapshot(kvt_twin *m, uint64_t n)
{
    kvt_snap_held *s = &m->snaps[kvt_twin_draw(m, KVT_SNAPS)];

    (void)n;
    if (s->snap) {
        CALL(m, kv_snapshot_free)(s->snap);
        s->snap = NULL;
        return true;
    }
    s->state = m->h.writes;
    s->now_ms = kvt_machine_now_ms(&m->m);
    return EXPECT(m, KV_OK, kv_snapshot, m->m.db, &s->snap);
}

/* --- time --------------------------------------------------------------------------------- */

bool kvt_twin_pass_time(kvt_twin *m, uint64_t n)
{
    kvi_sim_clock_advance(&m->m.env.clock, n);
    return kvt_twin_get(m, 0);
}

/* Advances the time to the last millisecond of some value, then to the next one. */
bool kvt_twin_expire(kvt_twin *m, uint64_t n)
{
    unsigned space = kvt_twin_draw_space(m);
    int64_t now_ms = kvt_machine_now_ms(&m->m);

    (void)n;
    for (unsigned tries = 0; tries < 20; tries++) {
        size_t key = kvt_twin_draw_key(m);
        const kvt_version *v = kvt_twin_lookup(m, space, key, NULL);

        if (!v || v->expires_ms == 0 || v->expires_ms - now_ms > 2 * (int64_t)KVT_SPACE_TTL_MS)
            continue;
        kvi_sim_clock_advance(&m->m.env.clock,
                              (uint64_t)(v->expires_ms - now_ms - 1) * KVT_NS_PER_MS);
        if (!kvt_twin_check_get(m, space, key) || !kvt_twin_walk_over(m, space, key, 2))
            return false;
        kvi_sim_clock_advance(&m->m.env.clock, KVT_NS_PER_MS);
        return kvt_twin_check_get(m, space, key) && kvt_twin_walk_over(m, space, key, 2);
    }
    return true;
}
