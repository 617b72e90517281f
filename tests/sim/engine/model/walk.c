/*
 * The iterators of a twin: the expected position of each, and the expected result of its next move.
 *
 * 1. Any call may follow any other, also after the end of the range and after a failure.
 * 2. An entry must stay valid until the iterator's next call, whatever the store does meanwhile.
 * 3. After a failed move, further moves may fail until a seek or a renewal. A move that succeeds
 *    must continue from the position before the failure.
 */
#include "sim/engine/model/impl.h"

static bool check_entry(kvt_twin *m, const kvt_walk *w, const char *call)
{
    if (!kvi_slice_eq(w->entry.key, m->h.keys[w->key]))
        return kvt_twin_fail(m, "%s of state %llu gave key %zu, not %zu of write %llu", call,
                             (unsigned long long)w->state, kvt_history_rank(&m->h, w->entry.key),
                             w->key, (unsigned long long)w->version.write);
    return kvt_twin_check_value(m, call, &w->entry.value, &w->version,
                                kvt_history_slot(&m->h, w->space, w->key));
}

/** Checks the entry that the iterator has lent, before a call ends that loan. */
static bool end_loan(kvt_twin *m, kvt_walk *w)
{
    bool lent = w->lends;

    w->lends = false;
    return !lent || check_entry(m, w, "an idle iterator");
}

/* --- opening and renewing ----------------------------------------------------------------- */

/** Opens or renews the iterator. range NULL: all keys, or its old range. */
static bool start(kvt_twin *m, kvt_walk *w, kv_range *range, const kvt_snap_held *snap)
{
    static const kv_range all = KV_RANGE_INIT;
    kvt_walk then = *w;
    int r;

    if (range)
        range->snapshot = snap ? snap->snap : NULL;
    if (range || !w->it) {
        kvt_twin_keys_of(m, range ? range : &all, &then.low, &then.high);
        then.on_snap = range && snap;
        then.state = then.on_snap ? snap->state : 0;
        then.now_ms = then.on_snap ? snap->now_ms : 0;
    }
    if (!then.on_snap) {
        then.state = m->h.writes;
        then.now_ms = kvt_machine_now_ms(&m->m);
    }
    if (!w->it)
        then.life = (kvt_life){m->born[w->space], 0};
    then.where = KVT_FRESH;
    then.failures = 0;
    kvt_twin_begin_risk(m);
    r = w->it ? CALL(m, kv_iter_renew)(w->it, range)
              : CALL(m, kv_iter_open)(m->spaces[w->space], range, &then.it);
    if (kvt_twin_end_risk(m, r))
        return true; /* the iterator is unchanged */
    *w = then;
    return kvt_twin_expect(m, "opening or renewing an iterator", r, KV_OK);
}

/** lent: the iterator's entry is still valid, and may serve as a bound. */
static bool start_anywhere(kvt_twin *m, kvt_walk *w, bool lent)
{
    kv_range range;

    if (!w->it)
        w->space = kvt_twin_draw_space(m);
    if (kvt_twin_one_in(m, 3))
        return start(m, w, NULL, NULL);
    kvt_twin_draw_range(m, &range);
    if (lent && kvt_twin_one_in(m, 4))
        *(kvt_twin_one_in(m, 2) ? &range.from : &range.to) = w->entry.key;
    return start(m, w, &range, kvt_twin_draw_snapshot(m));
}

void kvt_twin_walk_close(kvt_twin *m, kvt_walk *w)
{
    CALL(m, kv_iter_close)(w->it);
    w->it = NULL;
    w->lends = false;
}

/* --- seeking and moving ------------------------------------------------------------------- */

static void position_before(kvt_walk *w, size_t key)
{
    w->where = KVT_BEFORE;
    w->key = kvi_min_size(kvi_max_size(key, w->low), w->high);
    w->failures = 0;
}

static bool seek(kvt_twin *m, kvt_walk *w, kvi_slice key)
{
    position_before(w, kvt_history_rank(&m->h, key));
    return EXPECT(m, KV_OK, kv_iter_seek, w->it, key.data, key.len);
}

/** Moves the expected position. Returns the version that the iterator must return, or NULL at the
 *  end. */
static const kvt_version *advance(kvt_twin *m, kvt_walk *w, bool back)
{
    size_t at = w->where == KVT_FRESH ? (back ? w->high : w->low) : w->key;
    const kvt_version *v = NULL;

    if (!back && w->where == KVT_AT)
        at++;
    while (!v && (back ? at > w->low : at < w->high)) {
        if (back)
            at--;
        v = kvt_twin_seen(m, w->space, w->life, at, w->state, w->now_ms);
        if (!back && !v)
            at++;
    }
    w->where = v ? KVT_AT : KVT_BEFORE;
    w->key = v ? at : back ? w->low : w->high;
    return v;
}

static bool move(kvt_twin *m, kvt_walk *w, bool back)
{
    const char *call = back ? "kv_iter_prev" : "kv_iter_next";
    kv_entry *e = kvt_twin_one_in(m, 16) ? NULL : &w->entry;
    const kvt_version *v;
    int r;

    w->entry = (kv_entry)KV_ENTRY_INIT;
    w->lends = false;
    kvt_twin_begin_risk(m);
    r = back ? CALL(m, kv_iter_prev)(w->it, e) : CALL(m, kv_iter_next)(w->it, e);
    if (kvt_twin_end_risk(m, r) || (w->failures >> -r & 1)) {
        w->failures |= 1u << -r;
        return true;
    }
    v = advance(m, w, back);
    m->checks++;
    if (!kvt_twin_expect(m, call, r, v ? KV_OK : KV_ENOTFOUND))
        return false;
    if (!v || !e)
        return true;
    w->version = *v;
    w->lends = true;
    return check_entry(m, w, call);
}

/** Moves by one submitted request. limit 0: by as many entries as fit. */
static bool move_by_page(kvt_twin *m, kvt_walk *w, bool back, uint64_t limit)
{
    const kv_request q = {.size = sizeof q,
                          .call = back ? KV_REQUEST_PREV : KV_REQUEST_NEXT,
                          .limit = limit,
                          .iter = w->it};
    const kv_result *page = &m->awaited.result;
    int r = kvt_await(&m->awaited, &q);

    kvt_twin_note_call(m, "kv_result_entry");
    w->lends = false;
    m->work += page->count / 8;
    for (uint32_t i = 0; i < page->count; i++) {
        const kvt_version *v = advance(m, w, back);

        if (!v)
            return kvt_twin_fail(m, "a page has an entry after the last one");
        w->version = *v;
        w->entry = m->awaited.entries[i];
        if (!check_entry(m, w, "a page"))
            return false;
    }
    if ((r == KV_ENOTFOUND || (page->flags & KV_RESULT_LAST)) && advance(m, w, back))
        return kvt_twin_fail(m, "a page is the last one, but there are more entries");
    return r == KV_ENOTFOUND || kvt_twin_expect(m, "a page", r, KV_OK);
}

static bool move_by(kvt_twin *m, kvt_walk *w, bool back, uint64_t steps)
{
    bool good = true;

    if (w->failures == 0 && kvt_twin_draw_submitted(m, m->m.db, false))
        return move_by_page(m, w, back, kvt_twin_one_in(m, 16) ? 0 : steps);
    for (uint64_t i = 0; good && i < steps; i++)
        good = move(m, w, back);
    m->work += steps / 8;
    return good;
}

/* --- operations --------------------------------------------------------------------------- */

static bool walk_once(kvt_twin *m, kvt_walk *w)
{
    uint64_t dice = kvt_twin_draw(m, w->failures != 0 ? 60 : 100);
    bool lent = w->lends, back = kvt_twin_one_in(m, 2);

    if (!end_loan(m, w))
        return false;
    if (!w->it || dice < 7)
        return start_anywhere(m, w, lent);
    if (dice < 9) {
        kvt_twin_walk_close(m, w);
        return true;
    }
    if (dice < 15) {
        position_before(w, w->high);
        return EXPECT(m, KV_OK, kv_iter_seek_last, w->it);
    }
    if (dice < 40)
        return seek(m, w, lent && dice < 18 ? w->entry.key : kvt_twin_draw_bound(m, m->bounds[0]));
    return move_by(m, w, back, 1 + kvt_twin_draw(m, dice == 99 ? 200 : dice % 2 ? 8 : 2));
}

bool kvt_twin_walk(kvt_twin *m, uint64_t n)
{
    (void)n;
    return walk_once(m, &m->walks[kvt_twin_draw(m, m->habits.walks)]);
}

bool kvt_twin_walk_on(kvt_twin *m, uint64_t n)
{
    kvt_walk *w = &m->walks[kvt_twin_draw(m, m->habits.walks)];
    bool good = true;

    for (uint64_t i = 0; good && i < n; i++)
        good = walk_once(m, w);
    m->work += n / 2;
    return good;
}

bool kvt_twin_walk_over(kvt_twin *m, unsigned space, size_t key, uint64_t n)
{
    kvt_walk *w = &m->walks[kvt_twin_draw(m, m->habits.walks)];
    kv_range all = KV_RANGE_INIT;

    if (!end_loan(m, w))
        return false;
    if (!w->it || w->space != space || w->life.dropped > 0) {
        kvt_twin_walk_close(m, w);
        w->space = space;
    }
    /* Often the iterator keeps its old state, and has to pass the newer entries. */
    if ((!w->it || kvt_twin_draw(m, 4) > 0) && !start(m, w, &all, NULL))
        return false;
    return !w->it ||
           (seek(m, w, m->h.keys[key]) && move_by(m, w, false, n) && move_by(m, w, true, n + 1));
}
