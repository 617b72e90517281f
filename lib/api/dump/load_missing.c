/*
 * Loads the keys that a store lacks; see the header for the contract.
 */
#include "api/dump/load_missing.h"

#include <stdio.h>

#include "api/dump/load_entry.h"
#include "api/layout.h"
#include "api/result.h"
#include "api/wait.h"
#include "engine/lsm/read/read_set.h"
#include "system/base/error.h"

#define VALUES_DIVISOR 8u /* the part of the budget for the values that a window has read (5) */

enum key_state {
    KEY_EXPIRED,  /* the dump's value has expired */
    KEY_MISSING,  /* the key is to be read or written; when the window ends, it was written */
    KEY_PRESENT,  /* the store has a value, which is still to be compared */
    KEY_SAME,     /* the store has the dump's value, and keeps it */
    KEY_DIFFERENT /* the store has another value, and keeps it */
};

typedef struct window {
    kvi_load_missing *m;
    kvi_api_store *store;
    const kvi_dump_entry *entries;
    size_t count;
    uint8_t states[KVI_LOAD_WINDOW]; /* enum key_state */
} window;

/* --- keys that exist ---------------------------------------------------------------------- */

static bool is_same(const kvi_dump_entry *e, const kv_value *v)
{
    return kvi_slice_eq(e->value, kvi_slice_of(v->data, v->len));
}

/* Compares two sets of values (4). */
static enum key_state compare(const kvi_dump_entry *dumped, size_t count, const kv_result *stored)
{
    for (size_t i = 0, k; i < count; i++) {
        for (k = 0; k < stored->count && !is_same(&dumped[i], &stored->values[k]);)
            k++;
        if (k == stored->count)
            return KEY_DIFFERENT;
    }
    for (size_t k = 0, i; k < stored->count; k++) {
        for (i = 0; i < count && !is_same(&dumped[i], &stored->values[k]);)
            i++;
        if (i == count)
            return KEY_DIFFERENT;
    }
    return KEY_SAME;
}

/* Counts a key in its final state, and reports it if it differs. */
static int report(kvi_load_missing *m, kvi_slice key, enum key_state state)
{
    int err;

    m->written += state == KEY_MISSING;
    m->kept += state == KEY_SAME || state == KEY_DIFFERENT;
    m->differing += state == KEY_DIFFERENT;
    if (state != KEY_DIFFERENT || !m->differs)
        return KV_OK;
    kvi_error_clear();
    err = m->differs(m->in->user, m->name, key.data, key.len);
    return err ? kvi_dump_callback_error(m->in, "differs", err) : KV_OK;
}

static kv_op get_op(const kvi_load_missing *m)
{
    kv_op op = KV_OP_INIT;

    /* The put would replace a value that the get has missed (3). */
    if (m->policy->mode == KV_AP && m->policy->conflict == KV_LAST_WRITE_WINS) {
        op.r = KV_ALL;
        op.flags = KV_PRIMARIES_ONLY;
    }
    return op;
}

/* Returns KV_OK for every answer of a get. */
static int failure_of_get(int err)
{
    return err == KV_ENOTFOUND || err == KV_ESIBLINGS ? KV_OK : err;
}

static int get(const kvi_load_missing *m, kvi_slice key, kv_result *found)
{
    kv_op op = get_op(m);

    return failure_of_get(kv_get(m->space, key.data, key.len, &op, found));
}

int kvi_load_missing_find(kvi_load_missing *m, const kvi_dump_entry *siblings, size_t count,
                          kv_result *found, bool *kept)
{
    int err = get(m, siblings->key, found);

    *kept = !err && found->count > 0;
    return *kept ? report(m, siblings->key, compare(siblings, count, found)) : err;
}

/* --- a standalone store ------------------------------------------------------------------- */

typedef struct attempt {
    kvi_key_pool pool; /* has the physical keys, the operations and the read set */
    kvi_lsm_read_set reads;
    kvi_buf value;
    kvi_lsm_op *ops;
    kvi_lsm_write write;
} attempt;

/* Compares entry i with the snapshot of the attempt, or adds it to the write. */
static int examine(window *w, attempt *a, size_t i, int64_t now_ms)
{
    const kv *space = w->m->space;
    const kvi_dump_entry *e = &w->entries[i];
    kvi_lsm_get g = {{NULL, space->prefix_len + e->key.len}, w->m->last_seq, now_ms, false};
    kvi_lsm_value found;
    uint8_t *key;
    int err = kvi_key_pool_take_briefly(&a->pool, g.key.len, &key);

    if (err)
        return err;
    memcpy(key, space->prefix, space->prefix_len);
    memcpy(key + space->prefix_len, e->key.data, e->key.len);
    g.key.data = key;
    err = kvi_lsm_get_value(w->store->lsm, &g, &a->value, &found);
    if (err == KV_ENOTFOUND) {
        a->ops[a->write.count++] = kvi_load_lsm_op(e, g.key);
        return kvi_lsm_read_set_add_key(&a->reads, g.key);
    }
    if (!err) {
        w->states[i] = kvi_slice_eq(found.data, e->value) ? KEY_SAME : KEY_DIFFERENT;
        kvi_lsm_value_release(&found);
    }
    return err;
}

/* Returns KV_ECONFLICT or KVI_STALE if another write has met one of the missing keys. */
static int try_ordered(window *w, attempt *a)
{
    int64_t now_ms;
    uint8_t *ops;
    int err = kvi_key_pool_take_briefly(&a->pool, w->count * sizeof *a->ops, &ops);

    if (err)
        return err;
    a->ops = (kvi_lsm_op *)(void *)ops;
    a->write = (kvi_lsm_write){.ops = a->ops};
    w->m->last_seq = kvi_lsm_read_set_seq(&a->reads);
    now_ms = kvi_load_now_ms(w->store);
    for (size_t i = 0; !err && i < w->count; i++)
        if (w->states[i] == KEY_MISSING)
            err = examine(w, a, i, now_ms);
    if (err || a->write.count == 0)
        return err;
    err = kvi_lsm_read_set_check(&a->reads, &a->write);
    if (!err)
        err = kvi_api_write(w->store, &a->write);
    if (err == KVI_STALE)
        kvi_api_await_write(w->store, kvi_lsm_read_set_blocker(&a->reads));
    else if (!err)
        w->m->last_seq = a->write.last_seq;
    return err;
}

static int load_ordered(window *w)
{
    kvi_api_store *s = w->store;
    int err = KVI_STALE;
    attempt a;

    kvi_key_pool_init(&a.pool, s->env.mem, &s->budget, s->budget.limit);
    kvi_lsm_read_set_init(&a.reads, s->lsm, &a.pool);
    kvi_buf_init(&a.value, s->env.mem);
    for (unsigned tries = 0; err == KVI_STALE || err == KV_ECONFLICT; tries++) {
        err = tries < KVI_API_TRIES_MAX ? try_ordered(w, &a) : kvi_api_conflict_error();
        kvi_lsm_read_set_clear(&a.reads);
        kvi_key_pool_clear(&a.pool);
    }
    kvi_buf_deinit(&a.value);
    kvi_lsm_read_set_deinit(&a.reads);
    kvi_key_pool_deinit(&a.pool);
    return err;
}

/* --- a cluster ---------------------------------------------------------------------------- */

/* The gets or the puts of a window. */
typedef struct requests {
    kvi_api_refill refill;
    window *w;
    kvi_request *q;
    size_t count;
    uint16_t entry_of[KVI_LOAD_WINDOW]; /* the index of each request's entry */
    kvi_buf *contexts;                  /* the context of each entry's get */
    kv_result found;
    int err;                           /* the first failure */
    char detail[KVI_ERROR_DETAIL_MAX]; /* the detail of the first failure */
} requests;

static void add_request(requests *r, size_t i, uint8_t call, const kv_op *op)
{
    const kvi_dump_entry *e = &r->w->entries[i];
    bool gets = call == KV_REQUEST_GET;
    kvi_api_key_op ask = {call, e->key, gets ? kvi_slice_of(NULL, 0) : e->value, op};

    r->w->store->layout->request_init(&r->q[r->count], r->w->m->space, &ask,
                                      gets ? &r->found : NULL);
    r->entry_of[r->count++] = (uint16_t)i;
}

static int take_get(requests *r, kvi_request *q, size_t i)
{
    window *w = r->w;
    kvi_api_key_op ask = {KV_REQUEST_GET, w->entries[i].key, {NULL, 0}, NULL};
    bool discarded = q->object.len == 0;
    int err = failure_of_get(w->store->layout->fill_result(w->m->space, &ask, q, &r->found));

    if (err)
        return err;
    if (r->found.count == 0)
        return kvi_buf_set(&r->contexts[i], r->found.context.data, r->found.context.len);
    w->states[i] = (uint8_t)(discarded ? KEY_PRESENT : compare(&w->entries[i], 1, &r->found));
    return KV_OK;
}

static int take_put(requests *r, const kvi_request *q, size_t i)
{
    if (q->err != KV_ECONFLICT)
        return r->w->store->layout->request_code(q);
    r->w->states[i] = KEY_PRESENT;
    return KV_OK;
}

static bool request_ended(kvi_api_refill *refill, kvi_request *q)
{
    requests *r = KVI_CONTAINER_OF(refill, requests, refill);
    size_t i = r->entry_of[q - r->q];

    if (!r->err) {
        r->err = q->call == KVI_REQUEST_GET ? take_get(r, q, i) : take_put(r, q, i);
        if (r->err)
            (void)snprintf(r->detail, sizeof r->detail, "%s", kvi_error_detail());
    }
    r->w->store->layout->request_deinit(q);
    return false;
}

static int run_requests(requests *r, bool gets)
{
    kvi_api_store *s = r->w->store;

    if (r->count == 0)
        return KV_OK;
    r->refill = (kvi_api_refill){.ended = request_ended,
                                 .discard = gets,
                                 .discard_from = s->budget.limit / VALUES_DIVISOR / r->count};
    s->layout->request_run_all(s, r->q, r->count, &r->refill);
    r->count = 0;
    return r->err ? kvi_error_set(r->err, "%s", r->detail) : KV_OK;
}

static int get_all(requests *r)
{
    kv_op op = get_op(r->w->m);

    for (size_t i = 0; i < r->w->count; i++)
        if (r->w->states[i] == KEY_MISSING)
            add_request(r, i, KV_REQUEST_GET, &op);
    return run_requests(r, true);
}

static int put_missing(requests *r)
{
    window *w = r->w;

    for (size_t i = 0; i < w->count; i++) {
        kv_op op;

        if (w->states[i] == KEY_MISSING && !kvi_load_put_op(w->store, &w->entries[i], &op))
            w->states[i] = KEY_EXPIRED;
        if (w->states[i] != KEY_MISSING)
            continue;
        if (w->m->policy->mode == KV_STRONG)
            op.condition = KV_IF_ABSENT;
        else
            op.context = kvi_buf_slice(&r->contexts[i]);
        add_request(r, i, KV_REQUEST_PUT, &op);
    }
    return run_requests(r, false);
}

/* Compares the keys that the store has with the dump. A key that has been deleted since it was
 * found stays deleted, and counts as different. */
static int compare_present(window *w, kv_result *found)
{
    int err = KV_OK;

    for (size_t i = 0; !err && i < w->count; i++) {
        if (w->states[i] != KEY_PRESENT)
            continue;
        err = get(w->m, w->entries[i].key, found);
        w->states[i] = (uint8_t)compare(&w->entries[i], 1, found);
    }
    return err;
}

static int load_placed(window *w)
{
    const kvi_mem *mem = w->store->env.mem;
    requests r = {.w = w, .found = KV_RESULT_INIT};
    int err;

    r.q = kvi_mem_alloc(mem, w->count * (sizeof *r.q + sizeof *r.contexts));
    if (!r.q)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu requests", w->count);
    r.contexts = (kvi_buf *)(void *)(r.q + w->count);
    for (size_t i = 0; i < w->count; i++)
        kvi_buf_init(&r.contexts[i], mem);
    err = kvi_api_result_prepare(&r.found, w->store);
    if (!err)
        err = get_all(&r);
    if (!err)
        err = put_missing(&r);
    if (!err)
        err = compare_present(w, &r.found);
    kv_result_free(&r.found);
    for (size_t i = 0; i < w->count; i++)
        kvi_buf_deinit(&r.contexts[i]);
    kvi_mem_free(mem, r.q);
    return err;
}

/* --- windows ------------------------------------------------------------------------------ */

static int load_window(window *w)
{
    int64_t now_ms = kvi_load_now_ms(w->store);
    int err;

    for (size_t i = 0; i < w->count; i++)
        w->states[i] = kvi_load_has_expired(&w->entries[i], now_ms) ? KEY_EXPIRED : KEY_MISSING;
    err = w->store->placed ? load_placed(w) : load_ordered(w);
    for (size_t i = 0; !err && i < w->count; i++) {
        if (w->states[i] == KEY_MISSING)
            kvi_load_count_put(w->store, &w->entries[i]);
        err = report(w->m, w->entries[i].key, (enum key_state)w->states[i]);
    }
    return err;
}

int kvi_load_missing_entries(kvi_load_missing *m, const kvi_dump_entry *entries, size_t count)
{
    window w = {.m = m, .store = m->space->store};
    int err = KV_OK;

    for (size_t at = 0; !err && at < count; at += w.count) {
        w.entries = entries + at;
        w.count = kvi_min_size(count - at, KVI_LOAD_WINDOW);
        err = load_window(&w);
    }
    return err;
}
