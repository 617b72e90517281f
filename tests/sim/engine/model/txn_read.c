/*
 * The reads of a twin's transactions (txn.h). A call that fails because of an injected fault
 * is repeated, and must then succeed as if it were the first.
 */
#include "sim/engine/model/txn.h"

#define NEAR_KEYS 16u
#define MANY_MAX  6u

/* --- the model ---------------------------------------------------------------------------- */

static const kvt_version *stored(const kvt_twin *m, size_t slot, uint64_t state, int64_t now_ms)
{
    return kvt_history_get(&m->h, (unsigned)(slot / m->h.key_count), slot % m->h.key_count, state,
                           now_ms);
}

static void fix_state(const kvt_twin *m, kvt_txn *t)
{
    if (t->has_state)
        return;
    t->state = m->h.writes;
    t->now_ms = kvt_machine_now_ms(&m->m);
    t->has_state = true;
}

const kvt_version *kvt_txn_read(kvt_twin *m, kvt_txn *t, size_t slot)
{
    kvt_touch *touch = &t->touches[slot];
    const kvt_version *v = &touch->own;

    fix_state(m, t);
    if (touch->written_in == t->number)
        return v->deleted || (v->expires_ms != 0 && v->expires_ms <= t->now_ms) ? NULL : v;
    v = stored(m, slot, t->state, t->now_ms);
    if (touch->read_in != t->number) {
        touch->read_in = t->number;
        touch->seen = v ? v->write : 0;
        t->read[t->read_count++] = slot;
    }
    return v;
}

bool kvt_txn_conflicts(const kvt_twin *m, const kvt_txn *t)
{
    for (size_t i = 0; i < t->read_count; i++) {
        const kvt_version *v = stored(m, t->read[i], m->h.writes, kvt_machine_now_ms(&m->m));

        if ((v ? v->write : 0) != t->touches[t->read[i]].seen)
            return true;
    }
    return false;
}

static size_t draw_near(kvt_twin *m, const kvt_txn *t)
{
    return (t->home + (size_t)kvt_twin_draw(m, NEAR_KEYS)) % m->h.key_count;
}

size_t kvt_txn_draw_slot(kvt_twin *m, const kvt_txn *t)
{
    unsigned space = kvt_twin_one_in(m, 8) ? kvt_twin_draw_space(m) : t->space;

    return kvt_history_slot(&m->h, space,
                            kvt_twin_one_in(m, 8) ? kvt_twin_draw_key(m) : draw_near(m, t));
}

void kvt_txn_draw_range(kvt_twin *m, const kvt_txn *t, kv_range *range)
{
    size_t low = draw_near(m, t), high = low + (size_t)kvt_twin_draw(m, NEAR_KEYS);

    *range = (kv_range)KV_RANGE_INIT;
    range->from = m->h.keys[low];
    if (high < m->h.key_count)
        range->to = m->h.keys[high];
    if (kvt_twin_one_in(m, 16))
        kvt_twin_draw_range(m, range);
}

/* --- gets --------------------------------------------------------------------------------- */

bool kvt_txn_get(kvt_twin *m, kvt_txn *t)
{
    size_t slot = kvt_txn_draw_slot(m, t);
    kv_result *r = kvt_twin_one_in(m, 8) ? NULL : &m->result;
    kvi_slice k = m->h.keys[slot % m->h.key_count];
    kv *db = m->spaces[slot / m->h.key_count];
    kv_op op = KV_OP_INIT;
    int err;

    op.txn = t->txn;
    if (kvt_twin_draw_submitted(m, db, false)) {
        const kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .key = k, .op = &op};

        err = kvt_await(&m->awaited, &q);
        r = &m->awaited.result;
    } else {
        kvt_twin_begin_risk(m);
        err = kv_get(db, k.data, k.len, &op, r);
        if (kvt_twin_end_risk(m, err))
            err = kv_get(db, k.data, k.len, &op, r);
    }
    return kvt_twin_check_answer(m, "a transaction's get", err, r, kvt_txn_read(m, t, slot), slot);
}

bool kvt_txn_get_many(kvt_twin *m, kvt_txn *t)
{
    size_t count = 1 + (size_t)kvt_twin_draw(m, MANY_MAX), slots[MANY_MAX];
    kv_result all[MANY_MAX], *results = kvt_twin_one_in(m, 4) ? NULL : all;
    kv_slice keys[MANY_MAX];
    kv_op op = KV_OP_INIT;
    int codes[MANY_MAX], err;
    bool good;

    op.txn = t->txn;
    for (size_t i = 0; i < count; i++) {
        size_t key = draw_near(m, t);

        slots[i] = kvt_history_slot(&m->h, t->space, key);
        keys[i] = m->h.keys[key];
        all[i] = (kv_result)KV_RESULT_INIT;
        if (keys[i].len > KVT_KEY_MAX / MANY_MAX)
            count = i + 1; /* several such keys could exceed the limit */
    }
    kvt_twin_begin_risk(m);
    err = kv_get_many(m->spaces[t->space], keys, count, &op, results, codes);
    if (kvt_twin_end_risk(m, err))
        err = kv_get_many(m->spaces[t->space], keys, count, &op, results, codes);
    good = kvt_twin_expect(m, "a transaction's kv_get_many", err, KV_OK);
    for (size_t i = 0; i < count; i++) {
        good = good &&
               kvt_twin_check_answer(m, "a transaction's kv_get_many", codes[i],
                                     results ? &all[i] : NULL, kvt_txn_read(m, t, slots[i]),
                                     slots[i]) &&
               (all[i].context.len == 0 || kvt_twin_fail(m, "a transaction gave a context"));
        kv_result_free(&all[i]);
    }
    return good;
}

/* --- iterators ---------------------------------------------------------------------------- */

static bool check_entry(kvt_twin *m, const kvt_walk *w)
{
    if (!kvi_slice_eq(w->entry.key, m->h.keys[w->key]))
        return kvt_twin_fail(m, "a transaction's iterator gave key %zu, not %zu",
                             kvt_history_rank(&m->h, w->entry.key), w->key);
    return kvt_twin_check_value(m, "a transaction's iterator", &w->entry.value, &w->version,
                                kvt_history_slot(&m->h, w->space, w->key));
}

bool kvt_txn_end_loan(kvt_twin *m, kvt_txn *t)
{
    bool lent = t->walk.lends;

    t->walk.lends = false;
    return !lent || check_entry(m, &t->walk);
}

static int open_or_renew(kvt_twin *m, kvt_walk *w, const kv_range *range)
{
    return w->it ? kv_iter_renew(w->it, range) : kv_iter_open(m->spaces[w->space], range, &w->it);
}

static bool start(kvt_twin *m, kvt_txn *t)
{
    kvt_walk *w = &t->walk;
    kv_range range;
    int err;

    if (w->space != t->space || kvt_twin_one_in(m, 4))
        kvt_twin_walk_close(m, w);
    kvt_txn_draw_range(m, t, &range);
    range.txn = t->txn;
    kvt_twin_keys_of(m, &range, &w->low, &w->high);
    fix_state(m, t);
    w->space = t->space;
    w->state = t->number;
    w->where = KVT_FRESH;
    kvt_twin_begin_risk(m);
    err = open_or_renew(m, w, &range);
    if (kvt_twin_end_risk(m, err))
        err = open_or_renew(m, w, &range);
    return kvt_twin_expect(m, "opening or renewing a transaction's iterator", err, KV_OK);
}

static bool move(kvt_twin *m, kvt_txn *t, bool back)
{
    int (*call)(kv_iter *, kv_entry *) = back ? kv_iter_prev : kv_iter_next;
    bool submits = kvt_twin_draw_submitted(m, m->m.db, false);
    kvt_walk *w = &t->walk;
    size_t at = w->where == KVT_FRESH ? (back ? w->high : w->low) : w->key;
    const kvt_version *v = NULL;
    int err;

    at += !back && w->where == KVT_AT;
    while (!v && (back ? at > w->low : at < w->high)) {
        w->key = back ? --at : at++;
        v = kvt_txn_read(m, t, kvt_history_slot(&m->h, w->space, w->key));
    }
    w->where = v ? KVT_AT : KVT_BEFORE;
    w->key = v ? w->key : at;
    w->entry = (kv_entry)KV_ENTRY_INIT;
    if (submits) {
        err = kvt_await_entry(&m->awaited, w->it, back ? KV_REQUEST_PREV : KV_REQUEST_NEXT,
                              &w->entry);
    } else {
        kvt_twin_begin_risk(m);
        err = call(w->it, &w->entry);
        if (kvt_twin_end_risk(m, err))
            err = call(w->it, &w->entry);
    }
    m->checks++;
    w->lends = v && !err && !submits;
    if (v)
        w->version = *v;
    return kvt_twin_expect(m, "a move of a transaction's iterator", err,
                           v ? KV_OK : KV_ENOTFOUND) &&
           (!v || check_entry(m, w));
}

static bool seek(kvt_twin *m, kvt_txn *t)
{
    kvt_walk *w = &t->walk;
    kvi_slice key =
        kvt_twin_one_in(m, 4) ? kvt_twin_draw_bound(m, m->bounds[0]) : m->h.keys[draw_near(m, t)];

    w->where = KVT_BEFORE;
    w->key = kvi_min_size(kvi_max_size(kvt_history_rank(&m->h, key), w->low), w->high);
    return EXPECT(m, KV_OK, kv_iter_seek, w->it, key.data, key.len);
}

/* The walk's `state` is the number of the use of the transaction that it belongs to. */
bool kvt_txn_walk(kvt_twin *m, kvt_txn *t)
{
    kvt_walk *w = &t->walk;
    uint64_t dice = kvt_twin_draw(m, 32);
    bool good = kvt_txn_end_loan(m, t), back = kvt_twin_one_in(m, 2);

    if (good && w->it && w->state != t->number)
        good = EXPECT(m, KV_EINVAL, kv_iter_next, w->it, NULL);
    if (good && (!w->it || w->state != t->number || dice < 2))
        good = start(m, t);
    if (good && dice == 2) {
        w->where = KVT_FRESH;
        good = EXPECT(m, KV_OK, kv_iter_renew, w->it, NULL);
    } else if (good && dice == 3) {
        w->where = KVT_BEFORE;
        w->key = w->high;
        good = EXPECT(m, KV_OK, kv_iter_seek_last, w->it);
    } else if (good && dice < 10) {
        good = seek(m, t);
    }
    for (uint64_t left = 1 + kvt_twin_draw(m, dice % 2 ? 8 : 2); good && left > 0; left--)
        good = kvt_txn_is_large(t) || move(m, t, back);
    return good;
}
