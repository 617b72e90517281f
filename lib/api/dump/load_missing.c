/*
 * Loads the keys that a store lacks; see the header for the contract.
 */
#include "api/dump/load_missing.h"

#include "api/dump/load_entry.h"
#include "api/layout.h"
#include "api/result.h"
#include "api/wait.h"
#include "engine/lsm/read/read_set.h"
#include "system/base/error.h"

/* The values held by one group of gets may use 1/8 of the memory budget. */
#define VALUES_DIVISOR 8u

enum key_state {
    KEY_EXPIRED, /* the dump's value has expired */
    /* The store has no known value; as a final state, it means that the dump's value was
     * written. */
    KEY_MISSING,
    KEY_PRESENT,  /* the store has a value, which is not yet compared with the dump's */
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

/* Compares the dump's values of a key with the store's, ignoring their order and their expiry
 * times. */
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

/* Counts the outcome for a key. Reports the key if its stored value differs from the dump's. */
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

    /* Ask all primaries, because the following put would overwrite any value that this get fails to
     * see. */
    if (m->policy->mode == KV_AP && m->policy->conflict == KV_LAST_WRITE_WINS) {
        op.r = KV_ALL;
        op.flags = KV_PRIMARIES_ONLY;
    }
    return op;
}

/* Returns the error of a get. A missing key and siblings do not count as errors here. */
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
    kvi_key_pool pool; /* holds the memory of the physical keys, the operations and the read set */
    kvi_lsm_read_set reads;
    kvi_buf value;
    kvi_lsm_op *ops;
    kvi_lsm_write write;
    kv_snap *turn; /* NULL, or the snapshot that the commit log has taken */
} attempt;

static int take_physical_key(kvi_key_pool *pool, const kv *space, kvi_slice key, uint8_t **out)
{
    int err = kvi_key_pool_take_briefly(pool, space->prefix_len + key.len, out);

    if (err)
        return err;
    memcpy(*out, space->prefix, space->prefix_len);
    memcpy(*out + space->prefix_len, key.data, key.len);
    return KV_OK;
}

/* Looks up the key of dump entry i in the attempt's snapshot. If the key has a value, compares the
 * entry with it. Otherwise adds the entry to the write. */
static int examine(window *w, attempt *a, size_t i, int64_t now_ms)
{
    const kv *space = w->m->space;
    const kvi_dump_entry *e = &w->entries[i];
    kvi_lsm_get g = {{NULL, space->prefix_len + e->key.len}, w->m->last_seq, now_ms, false};
    kvi_lsm_value found;
    uint8_t *key;
    int err = take_physical_key(&a->pool, space, e->key, &key);

    if (err)
        return err;
    g.key.data = key;
    err = kvi_lsm_get_value(w->store->lsm, &g, &a->value, &found);
    if (err == KV_ENOTFOUND) {
        a->ops[a->write.count++] = kvi_load_lsm_op(w->store, e, g.key);
        return kvi_lsm_read_set_add_key(&a->reads, g.key);
    }
    if (!err) {
        kvi_api_take_version(w->store, &found.data, &found.seq);
        w->states[i] = kvi_slice_eq(found.data, e->value) ? KEY_SAME : KEY_DIFFERENT;
        kvi_lsm_value_release(&found);
    }
    return err;
}

/* Makes one attempt to write the missing keys. Returns KV_ECONFLICT or KVI_STALE if one of them was
 * written concurrently. */
static int try_ordered(window *w, attempt *a)
{
    int64_t now_ms;
    uint8_t *ops;
    int err = kvi_key_pool_take_briefly(&a->pool, w->count * sizeof *a->ops, &ops);

    if (!err)
        err = w->store->layout->await_snapshot(w->store, NULL, &a->turn);
    if (err)
        return err;
    a->reads.borrowed = a->turn ? &a->turn->view : NULL;
    a->ops = (kvi_lsm_op *)(void *)ops;
    a->write = (kvi_lsm_write){.ops = a->ops};
    w->m->last_seq = kvi_lsm_read_set_seq(&a->reads);
    now_ms = kvi_lsm_read_set_snapshot(&a->reads)->now_ms;
    for (size_t i = 0; !err && i < w->count; i++)
        if (w->states[i] == KEY_MISSING)
            err = examine(w, a, i, now_ms);
    if (err || a->write.count == 0)
        return err;
    if (kvi_api_has_commit_log(w->store))
        return w->store->layout->log_write(
            w->store,
            &(kvi_api_writes){
                .ops = a->ops, .count = a->write.count, .reads = &a->reads, .read_at = a->turn},
            NULL, NULL);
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
    attempt a = {.turn = NULL};

    kvi_key_pool_init(&a.pool, s->env.mem, &s->budget, s->budget.limit);
    kvi_lsm_read_set_init(&a.reads, s->lsm, &a.pool);
    kvi_buf_init(&a.value, s->env.mem);
    for (unsigned tries = 0; err == KVI_STALE || err == KV_ECONFLICT; tries++) {
        err = tries < KVI_API_TRIES_MAX ? try_ordered(w, &a) : kvi_api_conflict_error();
        kvi_lsm_read_set_clear(&a.reads);
        kvi_key_pool_clear(&a.pool);
        if (a.turn)
            kvi_api_snap_unref(a.turn);
        a.turn = NULL;
    }
    kvi_buf_deinit(&a.value);
    kvi_lsm_read_set_deinit(&a.reads);
    kvi_key_pool_deinit(&a.pool);
    return err;
}

/* --- a cluster ---------------------------------------------------------------------------- */

/* The concurrent gets, or puts, for one group (window) of the dump's entries. */
typedef struct requests {
    kvi_api_many many;
    window *w;
    kvi_buf *contexts; /* for each entry, the causal context that its get has returned */
} requests;

static bool begin_get(kvi_api_many *many, size_t i, kvi_api_key_op *ask, kv_op *op)
{
    const window *w = KVI_CONTAINER_OF(many, requests, many)->w;

    *op = get_op(w->m);
    ask->key = w->entries[i].key;
    ask->op = op;
    return w->states[i] == KEY_MISSING;
}

static int end_get(kvi_api_many *many, size_t i, int err, const kv_result *found)
{
    requests *r = KVI_CONTAINER_OF(many, requests, many);

    if (failure_of_get(err))
        return err;
    if (found && found->count == 0)
        return kvi_buf_set(&r->contexts[i], found->context.data, found->context.len);
    r->w->states[i] = (uint8_t)(found ? compare(&r->w->entries[i], 1, found) : KEY_PRESENT);
    return KV_OK;
}

static bool begin_put(kvi_api_many *many, size_t i, kvi_api_key_op *ask, kv_op *op)
{
    const requests *r = KVI_CONTAINER_OF(many, requests, many);
    window *w = r->w;

    if (w->states[i] == KEY_MISSING && !kvi_load_put_op(w->store, &w->entries[i], op))
        w->states[i] = KEY_EXPIRED;
    if (w->states[i] != KEY_MISSING)
        return false;
    if (w->m->policy->mode == KV_STRONG)
        op->condition = KV_IF_ABSENT;
    else
        op->context = kvi_buf_slice(&r->contexts[i]);
    *ask = (kvi_api_key_op){KV_REQUEST_PUT, w->entries[i].key, w->entries[i].value, op};
    return true;
}

static int end_put(kvi_api_many *many, size_t i, int err, const kv_result *found)
{
    (void)found;
    if (err != KV_ECONFLICT)
        return err;
    KVI_CONTAINER_OF(many, requests, many)->w->states[i] = KEY_PRESENT;
    return KV_OK;
}

/* Reads the keys that have not expired, and then puts those that are missing. */
static int get_and_put(window *w, kvi_buf *contexts)
{
    const kvi_api_store *s = w->store;
    requests r = {.w = w, .contexts = contexts};
    size_t gets = 0, share;
    int err;

    for (size_t i = 0; i < w->count; i++)
        gets += w->states[i] == KEY_MISSING;
    if (gets == 0)
        return KV_OK;
    share = s->budget.limit / VALUES_DIVISOR / gets;
    r.many = (kvi_api_many){KV_REQUEST_GET, w->count, w->count, NULL, share, begin_get, end_get};
    err = s->layout->run_many(w->m->space, &r.many);
    r.many = (kvi_api_many){KV_REQUEST_PUT, w->count, w->count, NULL, 0, begin_put, end_put};
    return err ? err : s->layout->run_many(w->m->space, &r.many);
}

/* For the keys that the store already has, compares the stored values with those in the dump. A key
 * that has been deleted since it was found stays deleted, and counts as different. */
static int compare_present(window *w)
{
    kv_result found = KV_RESULT_INIT;
    int err = KV_OK;

    for (size_t i = 0; !err && i < w->count; i++) {
        if (w->states[i] != KEY_PRESENT)
            continue;
        err = get(w->m, w->entries[i].key, &found);
        w->states[i] = (uint8_t)compare(&w->entries[i], 1, &found);
    }
    kv_result_free(&found);
    return err;
}

static int load_placed(window *w)
{
    const kvi_mem *mem = w->store->env.mem;
    kvi_buf *contexts = kvi_mem_alloc(mem, w->count * sizeof *contexts);
    int err;

    if (!contexts)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %zu contexts", w->count);
    for (size_t i = 0; i < w->count; i++)
        kvi_buf_init(&contexts[i], mem);
    err = get_and_put(w, contexts);
    for (size_t i = 0; i < w->count; i++)
        kvi_buf_deinit(&contexts[i]);
    kvi_mem_free(mem, contexts);
    return err ? err : compare_present(w);
}

/* --- a client of a serializable cluster --------------------------------------------------- */

static int end_member_get(kvi_api_many *many, size_t i, int err, const kv_result *found)
{
    window *w = KVI_CONTAINER_OF(many, requests, many)->w;

    if (!err)
        w->states[i] = (uint8_t)compare(&w->entries[i], 1, found);
    return failure_of_get(err);
}

/* Writes all missing keys in one write. KV_ECONFLICT: one of them has a value by now. */
static int put_missing(window *w, kvi_key_pool *pool)
{
    const kv space = kvi_api_prefixed(w->m->space);
    kvi_api_writes writes = {.if_absent = true};
    uint8_t *bytes, *key;
    int err = kvi_key_pool_take_briefly(pool, w->count * sizeof *writes.ops, &bytes);
    kvi_lsm_op *ops = err ? NULL : (kvi_lsm_op *)(void *)bytes;

    for (size_t i = 0; !err && i < w->count; i++) {
        const kvi_dump_entry *e = &w->entries[i];

        if (w->states[i] != KEY_MISSING)
            continue;
        err = take_physical_key(pool, &space, e->key, &key);
        if (!err)
            ops[writes.count++] =
                kvi_load_lsm_op(w->store, e, kvi_slice_of(key, space.prefix_len + e->key.len));
    }
    writes.ops = ops;
    return err || writes.count == 0 ? err
                                    : w->store->layout->log_write(w->store, &writes, NULL, NULL);
}

static int load_through_member(window *w)
{
    kvi_api_store *s = w->store;
    requests r = {.many = {.call = KV_REQUEST_GET,
                           .count = w->count,
                           .window = w->count,
                           .begin = begin_get,
                           .end = end_member_get},
                  .w = w};
    int err = KV_ECONFLICT;
    kvi_key_pool pool;

    kvi_key_pool_init(&pool, s->env.mem, &s->budget, s->budget.limit);
    for (unsigned tries = 0; err == KV_ECONFLICT; tries++) {
        err = tries < KVI_API_TRIES_MAX ? s->layout->run_many(w->m->space, &r.many)
                                        : kvi_api_conflict_error();
        if (!err)
            err = put_missing(w, &pool);
        kvi_key_pool_clear(&pool);
    }
    kvi_key_pool_deinit(&pool);
    return err;
}

/* --- windows ------------------------------------------------------------------------------ */

static int load_window(window *w)
{
    int64_t now_ms = kvi_load_now_ms(w->store);
    int err;

    for (size_t i = 0; i < w->count; i++)
        w->states[i] = kvi_load_has_expired(&w->entries[i], now_ms) ? KEY_EXPIRED : KEY_MISSING;
    if (!w->store->layout->run_many)
        err = load_ordered(w);
    else
        err = kvi_api_hashes_keys(w->store) ? load_placed(w) : load_through_member(w);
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
