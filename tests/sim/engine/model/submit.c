/*
 * The asynchronous requests of a twin. Their results must be those of the order of their
 * submission, whichever overtake others or wait for callbacks. So the array takes them in that
 * order when all have ended. A blocking call or a new iterator has its place in that order, too.
 *
 * A request judges expiry at some time between its submission and its callback. Only transactions
 * put expiring values here, because the time of their puts is known.
 */
#include <stdlib.h>
#include <string.h>

#include "api/submitted.h"
#include "sim/engine/model/impl.h"

#define CHANGES_MAX     4u
#define GROUPED_KEY_MAX 200u /* bytes; any session takes a batch of such keys */

/** A put, a delete, or the deletion of the keys from `key` to below `end`. */
typedef struct change {
    unsigned space;
    size_t key, end; /* end 0: one key */
    bool puts;
    uint32_t len;
    int64_t expires_ms;
} change;

typedef struct submitted {
    kvt_twin *twin;
    uint8_t call, condition;
    uint64_t write; /* its number in the array */
    change at;      /* the key of a request that has one */
    change changes[CHANGES_MAX];
    unsigned change_count;
    kv_iter *iter;   /* it was opened in this place, and moves when all requests have ended */
    uint64_t ticket; /* 0: it was refused; UINT64_MAX: it is a blocking call */
    bool canceled;
    unsigned ends; /* calls of its callback */
    int64_t begin_ms, end_ms;
    int err;
    bool full;      /* it was refused, and the store was full then */
    kv_value value; /* the value that was read; it lies in `copy` */
    void *copy;
    int64_t sum;
} submitted;

static void keep_value(submitted *s, kv_value value)
{
    s->copy = malloc(value.len + 1);
    KVI_ASSERT(s->copy);
    s->value = value;
    if (value.len > 0)
        memcpy(s->copy, value.data, value.len);
    s->value.data = s->copy;
}

/** An iterator has the answer of a get in its first entry after a seek. */
static void keep_entry(submitted *s, const kv_entry *e)
{
    if (s->err == KV_OK && !kvi_slice_eq(e->key, s->twin->h.keys[s->at.key]))
        s->err = KV_ENOTFOUND;
    if (s->err == KV_OK)
        keep_value(s, e->value);
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kv_entry e = KV_ENTRY_INIT;
    submitted *s = user;

    s->ends += ticket == s->ticket ? 1 : 2;
    s->end_ms = kvt_machine_now_ms(&s->twin->m);
    s->err = err;
    s->full = kvt_twin_is_full(s->twin, err); /* later requests may free memory */
    s->sum = result->sum;
    if (kv_result_entry(result, 0, &e) == KV_OK)
        keep_entry(s, &e);
    else if (result->count > 0)
        keep_value(s, result->values[0]);
}

/* --- drawing requests --------------------------------------------------------------------- */

/** Draws a key, often one that an earlier request has, and sometimes in another keyspace. */
static change draw_change(kvt_twin *m, const submitted *all, const submitted *s)
{
    change c = {.space = kvt_twin_draw_space(m), .key = kvt_twin_draw_short_key(m)};

    if (s > all && !kvt_twin_one_in(m, 3)) {
        const submitted *e = s - 1 - kvt_twin_draw(m, kvi_min_u64((uint64_t)(s - all), 8));
        const change *near =
            e->change_count > 0 ? &e->changes[kvt_twin_draw(m, e->change_count)] : &e->at;

        c.key = near->key + (near->end > 0 ? kvt_twin_draw(m, near->end - near->key + 1) : 0);
        c.space = kvt_twin_one_in(m, 8) ? c.space : near->space;
    }
    c.puts = !kvt_twin_one_in(m, 3);
    c.len = (uint32_t)kvt_twin_draw(m, KVT_SMALL_LEN);
    return c;
}

static kvi_slice value_of(kvt_twin *m, const submitted *s, const change *c)
{
    return kvi_slice_of(
        kvt_twin_value(m, s->write, kvt_history_slot(&m->h, c->space, c->key), c->len), c->len);
}

/** Makes a change in a batch, or else by a blocking call with op. */
static int make_change(kvt_twin *m, const submitted *s, const change *c, kv_batch *b, kv_op *op)
{
    kvi_slice k = m->h.keys[c->key], v = value_of(m, s, c);
    const kv_range range = {.size = sizeof range, .from = k, .to = m->h.keys[c->end]};
    const kv_op plain = {.size = sizeof plain, .txn = op->txn};
    kv *db = m->spaces[c->space];
    int err = b ? kv_batch_use(b, db) : KV_OK;

    op->ttl_ms =
        c->expires_ms ? (uint64_t)(c->expires_ms - kvt_machine_now_ms(&m->m)) : KV_TTL_NONE;
    if (err)
        return err;
    if (c->end > 0)
        return b ? kv_batch_delete_range(b, &range) : kv_delete_range(db, &range, &plain, NULL);
    if (!c->puts)
        return b ? kv_batch_delete(b, k.data, k.len)
                 : CALL(m, kv_delete)(db, k.data, k.len, &plain, NULL);
    return b ? kv_batch_put(b, k.data, k.len, v.data, v.len, op)
             : CALL(m, kv_put)(db, k.data, k.len, v.data, v.len, op, NULL);
}

/** Fills a batch, or else a transaction. A range comes first and no key twice, so that each change
 *  is one operation of the engine. */
static bool fill(kvt_twin *m, const submitted *all, submitted *s, kv_batch *b, kv_txn *txn)
{
    for (uint64_t left = 1 + kvt_twin_draw(m, CHANGES_MAX); left > 0; left--) {
        change c = draw_change(m, all, s);
        kv_op op = {.size = sizeof op, .txn = txn};
        bool fits = m->h.keys[c.key].len <= GROUPED_KEY_MAX;
        int err;

        if (s->change_count == 0 && kvt_twin_deletes_ranges(m) && kvt_twin_one_in(m, 4)) {
            c.end = c.key + 1 + kvt_twin_draw(m, 3);
            c.key -= c.key > 0 && kvt_twin_one_in(m, 2);
            fits = c.end < m->h.key_count && m->h.keys[c.end].len <= GROUPED_KEY_MAX &&
                   m->h.keys[c.key].len <= GROUPED_KEY_MAX;
        } else if (txn && c.puts && kvt_twin_one_in(m, 2)) {
            c.expires_ms = kvt_machine_now_ms(&m->m) + 1 + (int64_t)kvt_twin_draw(m, 8);
            c.len = (uint32_t)kvi_max_u64(c.len, 8); /* see is_expiring_zero() */
        }
        for (unsigned i = 0; i < s->change_count; i++)
            fits &= s->changes[i].end > 0 || s->changes[i].key != c.key;
        err = fits ? make_change(m, s, &c, b, &op) : KV_EBUSY;
        if (err == KV_OK)
            s->changes[s->change_count++] = c;
        else if (err != KV_EBUSY) /* other transactions may have all memory */
            return kvt_twin_expect(m, "filling a submitted write", err, KV_OK);
    }
    return true;
}

static bool await(kvt_twin *m, const submitted *s)
{
    return s->ticket == 0 || kvt_twin_await(m, &s->ends);
}

/** Opens an iterator before the key, in the place of s. */
static bool open_in_turn(kvt_twin *m, const submitted *s, kv_txn *txn, kv_iter **it)
{
    const kv_range range = {.size = sizeof range, .txn = txn};
    kvi_slice k = m->h.keys[s->at.key];
    bool renews = !txn && kvt_twin_one_in(m, 3);
    kv *db = m->spaces[s->at.space];

    return (!renews || EXPECT(m, KV_OK, kv_iter_open, db, NULL, it)) &&
           (renews ? EXPECT(m, KV_OK, kv_iter_renew, *it, kvt_twin_one_in(m, 2) ? &range : NULL)
                   : EXPECT(m, KV_OK, kv_iter_open, db, &range, it)) &&
           EXPECT(m, KV_OK, kv_iter_seek, *it, k.data, k.len);
}

/** Completes a request with its key or its object. */
static bool prepare(kvt_twin *m, const submitted *all, submitted *s, kv_request *q, kv_op *op)
{
    bool reads = s->call == KV_REQUEST_GET || s->call == KV_REQUEST_NEXT;

    if ((s->call == KV_REQUEST_COMMIT || (reads && kvt_twin_one_in(m, 6))) &&
        !EXPECT(m, KV_OK, kv_txn_new, m->m.db, &op->txn))
        return false;
    if (!reads && m->plan.options.durability != KV_MEMORY && kvt_twin_one_in(m, 4))
        op->durability = KV_DISK;
    if (s->call == KV_REQUEST_NEXT) {
        q->op = NULL;
        q->limit = 1;
        return open_in_turn(m, s, op->txn, &q->iter);
    }
    if (s->call == KV_REQUEST_BATCH || s->call == KV_REQUEST_COMMIT)
        return (op->txn || EXPECT(m, KV_OK, kv_batch_new, m->m.db, &q->batch)) &&
               fill(m, all, s, q->batch, op->txn);
    q->key = m->h.keys[s->at.key];
    if (reads)
        return true;
    s->at.puts = s->call != KV_REQUEST_DELETE;
    s->changes[s->change_count++] = s->at;
    op->ttl_ms = s->at.puts ? KV_TTL_NONE : 0;
    q->delta = s->call == KV_REQUEST_ADD;
    if (s->call == KV_REQUEST_PUT)
        q->value = value_of(m, s, &s->at);
    if (s->call == KV_REQUEST_PUT && kvt_twin_one_in(m, 3)) {
        op->condition = s->condition = KV_IF_ABSENT;
        op->flags = KV_RETURN_CURRENT;
    }
    return true;
}

/** Returns true for a 0 that expires: a sum would not tell whether it came before the expiry. */
static bool is_expiring_zero(const kvt_twin *m, const change *c)
{
    const kvt_version *v = kvt_twin_lookup(m, c->space, c->key, NULL);
    int64_t number = 1;

    return v && v->expires_ms != 0 &&
           kvt_version_number(v, kvt_history_slot(&m->h, c->space, c->key), &number) && number == 0;
}

static bool submit_one(kvt_twin *m, const submitted *all, submitted *s, bool small)
{
    static const uint8_t calls[] = {
        KV_REQUEST_GET, KV_REQUEST_GET,    KV_REQUEST_GET,  KV_REQUEST_GET,   KV_REQUEST_GET,
        KV_REQUEST_PUT, KV_REQUEST_PUT,    KV_REQUEST_PUT,  KV_REQUEST_BATCH, KV_REQUEST_COMMIT,
        KV_REQUEST_ADD, KV_REQUEST_DELETE, KV_REQUEST_NEXT, KV_REQUEST_TOUCH};
    kv_op op = KV_OP_INIT;
    kv_request q = {.size = sizeof q, .op = &op};
    bool good;

    q.call = s->call = calls[kvt_twin_draw(m, sizeof calls)];
    if (s->call == KV_REQUEST_ADD && is_expiring_zero(m, &s->at))
        q.call = s->call = KV_REQUEST_GET;
    if (!small) /* the least budget refuses the largest values */
        s->at.len = (uint32_t)kvi_min_u64(kvt_twin_draw_len(m), m->plan.options.memory / 8);
    good = prepare(m, all, s, &q, &op);
    if (good) {
        int r = CALL(m, kv_submit)(m->spaces[s->at.space], &q, on_done, s, &s->ticket);

        good = (r == KV_EBUSY && s > all) || kvt_twin_expect(m, "kv_submit", r, KV_OK);
    }
    kv_iter_close(q.iter);
    kv_batch_free(q.batch);
    kv_txn_free(op.txn);
    return good;
}

static void get_in_turn(kvt_twin *m, submitted *s)
{
    kvi_slice k = m->h.keys[s->at.key];
    kv_result r = KV_RESULT_INIT;
    kv *db = m->spaces[s->at.space];

    if (kvt_twin_one_in(m, 4))
        (void)CALL(m, kv_get_many)(db, &k, 1, NULL, &r, &s->err);
    else
        s->err = CALL(m, kv_get)(db, k.data, k.len, NULL, &r);
    s->end_ms = kvt_machine_now_ms(&m->m);
    if (r.count > 0)
        keep_value(s, r.values[0]);
    kv_result_free(&r);
}

/** Makes a blocking call or opens an iterator. s describes that like a request that has ended. */
static bool call_in_turn(kvt_twin *m, submitted *s)
{
    static const uint8_t calls[] = {KV_REQUEST_NEXT, KV_REQUEST_GET, KV_REQUEST_PUT,
                                    KV_REQUEST_PUT};
    kv_op op = KV_OP_INIT;

    s->ticket = UINT64_MAX;
    s->ends = 1;
    s->call = calls[kvt_twin_draw(m, sizeof calls)];
    if (s->call == KV_REQUEST_NEXT)
        return open_in_turn(m, s, NULL, &s->iter);
    if (s->call == KV_REQUEST_GET) {
        get_in_turn(m, s);
        return true;
    }
    s->changes[s->change_count++] = s->at;
    s->err = make_change(m, s, &s->at, NULL, &op);
    s->full = kvt_twin_is_full(m, s->err);
    return true;
}

static bool cancel_one(kvt_twin *m, submitted *s)
{
    int r;

    if (s->ticket == 0 || s->canceled)
        return true;
    r = CALL(m, kv_cancel)(m->m.db, s->ticket);
    s->canceled = r == KV_OK;
    return (s->canceled && s->ends == 0) || kvt_twin_expect(m, "kv_cancel", r, KV_ENOTFOUND);
}

static void move_iterator(kvt_twin *m, submitted *s)
{
    kv_entry e = KV_ENTRY_INIT;

    s->err = kv_iter_next(s->iter, &e);
    s->end_ms = kvt_machine_now_ms(&m->m);
    keep_entry(s, &e);
}

/* --- judging them ------------------------------------------------------------------------- */

/** Returns the version that the request must have found: saw tells whether it has found any. */
static const kvt_version *version_seen(const kvt_twin *m, const submitted *s, bool saw)
{
    const kvt_version *v =
        kvt_history_get(&m->h, s->at.space, s->at.key, s->write - 1, saw ? s->begin_ms : s->end_ms);

    return v && v->write > m->born[s->at.space] ? v : NULL;
}

static bool check_read(kvt_twin *m, const submitted *s, int err)
{
    const kv_result r = {.count = s->copy != NULL, .values = &s->value};

    return kvt_twin_check_answer(
        m, s->call == KV_REQUEST_NEXT ? "a new iterator" : "a submitted read", err, &r,
        version_seen(m, s, err == KV_OK), kvt_history_slot(&m->h, s->at.space, s->at.key));
}

static bool take_addition(kvt_twin *m, const submitted *s)
{
    size_t slot = kvt_history_slot(&m->h, s->at.space, s->at.key);
    const kvt_version *v = version_seen(m, s, s->err != KV_OK || s->sum != 1);
    int64_t old = 0;
    int expected =
        (v && !kvt_version_number(v, slot, &old)) || old == INT64_MAX ? KV_ERANGE : KV_OK;
    int64_t expires_ms = v ? v->expires_ms : 0;

    kvt_history_begin(&m->h, s->err == KV_OK);
    if (s->err == KV_OK && expected == KV_OK && s->sum != old + 1)
        return kvt_twin_fail(m, "a submitted addition has missed a write");
    if (s->err == KV_OK)
        kvt_history_put_number(&m->h, slot, s->sum, expires_ms);
    return kvt_twin_expect(m, "a submitted addition", s->err, expected);
}

static bool take_touch(kvt_twin *m, const submitted *s)
{
    const kvt_version *v = version_seen(m, s, s->err == KV_OK);
    kvt_version touched = kvt_version_touched(v ? *v : (kvt_version){0}, 0);

    if (!kvt_twin_expect(m, "a submitted touch", s->err, v ? KV_OK : KV_ENOTFOUND))
        return false;
    kvt_history_begin(&m->h, s->err == KV_OK);
    if (s->err == KV_OK)
        kvt_history_set(&m->h, kvt_history_slot(&m->h, s->at.space, s->at.key), touched);
    return true;
}

/** Makes the request the next write of the array. Reads and refused requests are empty writes. */
static bool take(kvt_twin *m, const submitted *s)
{
    bool done = s->ticket != 0 && s->err != KV_ECANCELED && !s->full;
    bool refused = s->condition == KV_IF_ABSENT && s->err == KV_ECONFLICT;

    if (s->ends != (s->ticket != 0 ? 1 : 0) || (s->err == KV_ECANCELED && !s->canceled))
        return kvt_twin_fail(m, "a submitted request ended %u times, with %d", s->ends, s->err);
    if (done && s->call == KV_REQUEST_ADD)
        return take_addition(m, s);
    if (done && s->call == KV_REQUEST_TOUCH)
        return take_touch(m, s);
    kvt_history_begin(&m->h, done && !refused ? s->change_count : 0);
    if (!done)
        return true;
    if (s->call == KV_REQUEST_GET || s->call == KV_REQUEST_NEXT)
        return check_read(m, s, s->err);
    if (refused) /* its value may have expired before a postponed read */
        return version_seen(m, s, true)
                   ? check_read(m, s, s->copy ? KV_OK : KV_ENOTFOUND)
                   : kvt_twin_fail(m, "KV_IF_ABSENT has refused an absent key");
    if (s->condition == KV_IF_ABSENT && version_seen(m, s, false))
        return kvt_twin_fail(m, "KV_IF_ABSENT has replaced a value");
    for (const change *c = s->changes; c < s->changes + s->change_count; c++) {
        if (c->end > 0)
            kvt_history_delete_range(&m->h, c->space, c->key, c->end);
        else if (c->puts)
            kvt_history_put(&m->h, c->space, c->key, c->len, c->expires_ms);
        else
            kvt_history_delete(&m->h, c->space, c->key);
    }
    return kvt_twin_expect(m, "a submitted write", s->err, KV_OK);
}

/* --- the operation ------------------------------------------------------------------------ */

static bool submit_all(kvt_twin *m, submitted *all, uint64_t n)
{
    bool good = true;

    for (uint64_t i = 0; good && i < n; i++) {
        submitted *s = &all[i];

        *s = (submitted){
            .twin = m, .write = m->h.writes + 1 + i, .begin_ms = kvt_machine_now_ms(&m->m)};
        s->at = draw_change(m, all, s);
        good =
            i > 0 && kvt_twin_draw(m, n) < 3 ? call_in_turn(m, s) : submit_one(m, all, s, n > 16);
        if (good && kvt_twin_one_in(m, 16))
            good = cancel_one(m, &all[kvt_twin_draw(m, i + 1)]);
        if (good && kvt_twin_one_in(m, 2 * n))
            good = kvt_twin_step(m, 0);
        if (kvt_twin_one_in(m, n))
            kvi_sim_clock_advance(&m->m.env.clock, kvt_twin_draw(m, 8) * KVT_NS_PER_MS);
    }
    for (uint64_t i = 0; good && i < n; i++)
        good = await(m, &all[i]);
    return good;
}

bool kvt_twin_submit(kvt_twin *m, uint64_t n)
{
    _Atomic ptrdiff_t *space = &m->m.db->store->calls.result_space;
    ptrdiff_t withheld = 0;
    submitted *all;
    bool good;

    if ((CALL(m, kv_pollfd)(m->m.db) >= 0) != kvt_twin_has_host_loop(m))
        return kvt_twin_fail(m, "only a store that the host steps must have a descriptor to poll");
    all = calloc(n + 1, sizeof *all);
    KVI_ASSERT(all);
    if (*space > 0 && kvt_twin_one_in(m, 2)) /* so that small results reach their limit, too */
        withheld = *space - 1;
    *space -= withheld;
    good = submit_all(m, all, n);
    *space += withheld;
    if (withheld > 0 && *space <= withheld) /* like a callback that frees result memory */
        kvi_api_runner_wake(m->m.db->store);
    for (uint64_t i = 0; i < n; i++) {
        if (good && all[i].iter)
            move_iterator(m, &all[i]);
        kv_iter_close(all[i].iter);
    }
    if (!good)
        (void)kvt_twin_close(m, false); /* ends the requests, which refer to `all` */
    for (uint64_t i = 0; i < n; i++) {
        good = good && take(m, &all[i]);
        free(all[i].copy);
    }
    free(all);
    m->work += n;
    return good;
}
