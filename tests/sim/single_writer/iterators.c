/*
 * The iterators and snapshots of a program. They stay open between its other calls.
 *
 * The length of a page is not known in advance. So the position of an iterator follows its answers,
 * and the map judges each entry, and each key that was passed over.
 */
#include <string.h>

#include "sim/single_writer/impl.h"

/* --- judging ------------------------------------------------------------------------------ */

/** Returns whether the slot had this value, or none if it is NULL, in a state that c may show. */
static bool may_show(const kvt_program *p, const kvt_call *c, size_t slot, const kv_value *value)
{
    for (uint64_t state = c->cursor->state; state <= c->state; state++) {
        const kvt_version *v = kvt_map_get(p, slot, state);

        if (value ? v && kvt_program_is_value(value, v, slot) : !v)
            return true;
    }
    return false;
}

/** Returns whether the iterator has yet to pass a slot of its range. */
static bool is_ahead(const kvt_cursor *w, size_t slot)
{
    if (slot < w->span.low || slot >= w->span.high)
        return false;
    if (w->unordered)
        return !w->returned[slot];
    return w->reverse ? slot < w->previous : slot >= w->next;
}

/** Requires that the iterator could pass over its slots with low <= slot < high. */
static void judge_gap(kvt_program *p, const kvt_call *c, size_t low, size_t high)
{
    for (size_t slot = low; slot < high; slot++)
        if (is_ahead(c->cursor, slot) && !may_show(p, c, slot, NULL))
            kvt_program_fail(p, c, "it has passed over slot %zu", slot);
}

static void judge_entry(kvt_program *p, const kvt_call *c, const kv_entry *e)
{
    kvt_cursor *w = c->cursor;
    size_t key = kvt_history_rank(&p->h, e->key), slot = w->span.space * KVT_KEYS + key;

    if (key == KVT_KEYS || !kvi_slice_eq(e->key, p->h.keys[key]) || !is_ahead(w, slot)) {
        kvt_program_fail(p, c, "it has returned the key %.*s out of turn", (int)e->key.len,
                         (const char *)e->key.data);
        return;
    }
    if (e->flags)
        kvt_program_fail(p, c, "slot %zu has siblings", slot);
    if (!may_show(p, c, slot, &e->value))
        kvt_program_fail(p, c, "slot %zu has another value or expiry than in the map", slot);
    if (!w->unordered)
        judge_gap(p, c, w->reverse ? slot + 1 : 0, w->reverse ? KVT_SLOTS : slot);
    w->returned[slot] = true;
    w->next = slot + 1;
    w->previous = slot;
}

void kvt_cursor_judge(kvt_program *p, const kvt_call *c)
{
    const kvt_answer *a = &c->answer;
    kvt_cursor *w = c->cursor;

    if ((a->count > 0) != (a->err == KV_OK))
        kvt_program_fail(p, c, "it has returned %u entries", (unsigned)a->count);
    for (uint32_t i = 0; i < a->count; i++)
        judge_entry(p, c, &a->entries[i]);
    if (a->err == KV_OK && !(a->flags & KV_RESULT_LAST))
        return;
    judge_gap(p, c, 0, KVT_SLOTS);
    w->next = w->previous = w->reverse ? 0 : KVT_SLOTS;
    memset(w->returned, true, sizeof w->returned);
}

/* --- moving ------------------------------------------------------------------------------- */

static int refusal_of(const kvt_program *p, const kvt_cursor *w, bool reverse)
{
    return reverse && w->span.wide && !w->in_copy ? p->codes[KVT_ROW_WIDE_BACKWARDS] : KV_OK;
}

static kvt_call *begin_move(kvt_program *p, kvt_cursor *w, bool reverse, const char *form)
{
    kvt_call *c = kvt_call_begin(p, refusal_of(p, w, reverse), "%s%s of iterator %u", form,
                                 reverse ? "previous" : "next", w->number);

    c->cursor = w;
    c->object = w;
    c->only_reads = true;
    if (c->expected)
        return c;
    if (!kvt_is_hashed(p) || w->in_copy)
        c->state = w->state;
    else if (!w->moved || reverse != w->reverse)
        w->state = c->state;
    w->moved = true;
    w->reverse = reverse;
    return c;
}

/** Returns whether there was an entry. */
static bool move(kvt_program *p, kvt_cursor *w, bool reverse)
{
    kvt_call *c = begin_move(p, w, reverse, "");
    kv_entry e = KV_ENTRY_INIT;
    int err = reverse ? kv_iter_prev(w->it, &e) : kv_iter_next(w->it, &e);

    kvt_call_end_move(p, c, err, &e);
    return err == KV_OK && !p->failed;
}

static void move_on(kvt_program *p, kvt_cursor *w)
{
    bool reverse = kvt_one_in(p, 6) ? !w->reverse : w->reverse;
    kv_request q = {.size = sizeof q, .iter = w->it};

    if (kvt_draw_blocking(p)) {
        for (size_t left = 1 + kvt_draw(p, kvt_one_in(p, 4) ? KVT_KEYS : 3); left > 0; left--)
            if (!move(p, w, reverse))
                break;
        return;
    }
    q.call = reverse ? KV_REQUEST_PREV : KV_REQUEST_NEXT;
    q.limit = kvt_draw(p, 4);
    kvt_call_submit(p, begin_move(p, w, reverse, "submitted "), p->spaces[w->span.space], &q);
}

/* --- positioning -------------------------------------------------------------------------- */

static void set_position(kvt_cursor *w, size_t next, size_t previous)
{
    w->next = next;
    w->previous = previous;
    w->moved = false;
    memset(w->returned, false, sizeof w->returned);
}

/** Like KVT_CALL(), for a call that positions an iterator. */
#define POSITION(p, w, expected, call, ...) \
    (kvt_call_begin((p), (expected), __VA_ARGS__)->object = (w), kvt_program_end_last((p), (call)))

static void seek(kvt_program *p, kvt_cursor *w)
{
    size_t slot = w->span.space * KVT_KEYS + kvt_draw_slot(p) % KVT_KEYS;
    kv_slice key = kvt_key_of(p, slot);

    if (w->unordered || kvt_one_in(p, 4)) {
        if (POSITION(p, w, refusal_of(p, w, true), kv_iter_seek_last(w->it),
                     "seek iterator %u to its end", w->number))
            set_position(w, KVT_SLOTS, KVT_SLOTS);
    } else if (POSITION(p, w, KV_OK, kv_iter_seek(w->it, key.data, key.len),
                        "seek iterator %u to slot %zu", w->number, slot)) {
        set_position(w, slot, slot);
    }
}

static void renew(kvt_program *p, kvt_cursor *w)
{
    (void)POSITION(p, w, KV_OK, kv_iter_renew(w->it, NULL), "renew iterator %u", w->number);
    set_position(w, 0, KVT_SLOTS);
    if (!w->on_snapshot)
        w->state = p->h.writes;
}

/** Opens an iterator, or renews it with another range of its keyspace. */
static void open_cursor(kvt_program *p, kvt_cursor *w)
{
    kvt_span s = kvt_draw_span(p, kvt_one_in(p, 3));
    const kvt_snapshot *snapshot = kvt_draw_snapshot(p);
    enum kvt_row row = !s.wide     ? KVT_ROW_ITERATOR
                       : s.bounded ? KVT_ROW_WIDE_BOUNDS
                                   : KVT_ROW_WIDE_FORWARDS;

    if (w->it && s.space != w->span.space)
        return;
    s.range.snapshot = snapshot ? snapshot->snap : NULL;
    if (!POSITION(p, w, p->codes[row],
                  w->it ? kv_iter_renew(w->it, &s.range)
                        : kv_iter_open(p->spaces[s.space], &s.range, &w->it),
                  "%s iterator %u over %zu to below %zu%s", w->it ? "renew" : "open", w->number,
                  s.low, s.high, snapshot ? ", at a snapshot" : ""))
        return;
    w->span = s;
    w->unordered = s.wide && kvt_is_hashed(p);
    w->on_snapshot = snapshot != NULL;
    w->state = snapshot ? snapshot->state : p->h.writes;
    w->reverse = !w->unordered && kvt_one_in(p, 3);
    set_position(w, 0, KVT_SLOTS);
}

static void close_cursor(kvt_cursor *w)
{
    kv_iter_close(w->it);
    w->it = NULL;
}

void kvt_program_iterate(kvt_program *p)
{
    unsigned number = (unsigned)kvt_draw(p, KVT_CURSORS);
    kvt_cursor *w = &p->cursors[number];
    size_t kind = kvt_draw(p, 10);

    w->number = number;
    if (w->it && kind < 2) { /* its request goes on */
        close_cursor(w);
        return;
    }
    kvt_program_await(p, w);
    if (w->failed)
        close_cursor(w);
    w->failed = false;
    if (!w->it || kind == 2)
        open_cursor(p, w);
    else if (kind == 3)
        renew(p, w);
    else if (kind < 6)
        seek(p, w);
    if (w->it && !w->failed && !kvt_one_in(p, 4))
        move_on(p, w);
}

void kvt_program_scan(kvt_program *p, kv *db, unsigned space)
{
    kvt_cursor w = {.number = KVT_CURSORS, .state = p->h.writes, .in_copy = db != p->spaces[space]};

    w.span = (kvt_span){.space = space, .low = space * KVT_KEYS, .high = (space + 1) * KVT_KEYS};
    w.unordered = kvt_is_hashed(p) && !w.in_copy;
    if (!KVT_CALL(p, KV_OK, kv_iter_open(db, NULL, &w.it), "scan keyspace %u%s", space,
                  w.in_copy ? " of the copy" : ""))
        return;
    while (move(p, &w, false))
        ;
    kv_iter_close(w.it);
}

/* --- snapshots ---------------------------------------------------------------------------- */

void kvt_program_release_readers(kvt_program *p, uint64_t from_state)
{
    for (kvt_cursor *w = p->cursors; w < p->cursors + KVT_CURSORS; w++)
        if (w->state >= from_state)
            close_cursor(w);
    for (kvt_snapshot *s = p->snapshots; s < p->snapshots + KVT_SNAPSHOTS; s++)
        if (s->state >= from_state) {
            kv_snapshot_free(s->snap);
            s->snap = NULL;
        }
}

void kvt_program_snapshot(kvt_program *p)
{
    kvt_snapshot *s = &p->snapshots[kvt_draw(p, KVT_SNAPSHOTS)];

    if (s->snap)
        kvt_program_await(p, s->snap);
    kv_snapshot_free(s->snap);
    *s = (kvt_snapshot){.state = p->h.writes};
    if (!kvt_one_in(p, 4))
        (void)KVT_CALL(p, p->codes[KVT_ROW_SNAPSHOT], kv_snapshot(p->spaces[0], &s->snap),
                       "snapshot");
}

const kvt_snapshot *kvt_draw_snapshot(kvt_program *p)
{
    const kvt_snapshot *s = &p->snapshots[kvt_draw(p, KVT_SNAPSHOTS)];

    return s->snap && kvt_one_in(p, 3) ? s : NULL;
}
