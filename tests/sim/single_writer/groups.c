/*
 * The calls of a program that write several keys: batches, range deletes and transactions.
 *
 * The transaction stays open between other calls. Its commit must fail if a version that it has
 * read has changed, and only then.
 */
#include <stdio.h>
#include <string.h>

#include "sim/single_writer/impl.h"

#define WRITES_MAX 4u

static const kvt_version DELETED = {.deleted = true};

/* --- batches and range deletes ------------------------------------------------------------ */

/** A batch that is being filled. It changes the map unless the table refuses it. */
typedef struct filling {
    kv_batch *batch;
    int expected, err;
    char text[KVT_LINE_MAX];
    kvt_write writes[KVT_SLOTS];
} filling;

static void set_slot(kvt_program *p, filling *f, size_t slot, kvt_version v)
{
    f->writes[slot] = (kvt_write){.is_asked = true, .version = v};
    if (!f->expected)
        kvt_history_set(&p->h, slot, v);
}

static kvt_call *begin_write(kvt_program *p, const filling *f, const char *name)
{
    kvt_call *c = kvt_call_begin(p, f->expected, "%s%s", name, f->text);

    c->is_write = true;
    memcpy(c->writes, f->writes, sizeof c->writes);
    return c;
}

static void note_write(filling *f, const char *what, size_t low, size_t high)
{
    size_t len = strlen(f->text);

    if (high == low + 1)
        (void)snprintf(f->text + len, sizeof f->text - len, ", %s %zu", what, low);
    else
        (void)snprintf(f->text + len, sizeof f->text - len, ", %s %zu to below %zu", what, low,
                       high);
}

static void add_write(kvt_program *p, filling *f, size_t slot)
{
    kv_slice key = kvt_key_of(p, slot), value = {NULL, 0};
    kv_op op = KV_OP_INIT;
    kvt_version v = kvt_one_in(p, 3) ? DELETED : kvt_draw_value(p, slot, false, &op, &value);

    note_write(f, v.deleted ? "delete" : "put", slot, slot + 1);
    set_slot(p, f, slot, v);
    if (!f->err)
        f->err = kv_batch_use(f->batch, kvt_space_of(p, slot));
    if (!f->err)
        f->err = v.deleted ? kv_batch_delete(f->batch, key.data, key.len)
                           : kv_batch_put(f->batch, key.data, key.len, value.data, value.len, &op);
}

/** Adds writes to the keys that have the hash tag of a slot, in any keyspace. */
static void add_writes(kvt_program *p, filling *f, size_t slot)
{
    size_t key = slot % KVT_KEYS, group = key - key % KVT_GROUP_KEYS;

    add_write(p, f, slot);
    for (size_t left = kvt_draw(p, WRITES_MAX); left > 0; left--) {
        size_t other = kvt_draw_slot(p);

        add_write(p, f,
                  other - other % KVT_KEYS + (group > 0 ? group + other % KVT_GROUP_KEYS : key));
    }
}

static void add_range(kvt_program *p, filling *f, const kvt_span *s)
{
    note_write(f, "delete range", s->low, s->high);
    for (size_t slot = s->low; slot < s->high; slot++)
        set_slot(p, f, slot, DELETED);
    if (!f->err)
        f->err = kv_batch_use(f->batch, p->spaces[s->space]);
    if (!f->err)
        f->err = kv_batch_delete_range(f->batch, &s->range);
}

static filling begin_batch(kvt_program *p, enum kvt_row row)
{
    filling f = {.expected = p->codes[row]};

    f.err = kv_batch_new(p->spaces[0], &f.batch);
    (void)kvt_history_begin(&p->h, 1);
    return f;
}

static void commit_batch(kvt_program *p, filling *f)
{
    const kv_request q = {.size = sizeof q, .call = KV_REQUEST_BATCH, .batch = f->batch};
    bool blocking = kvt_draw_blocking(p);
    kvt_call *c = begin_write(p, f, blocking ? "batch" : "submitted batch");

    if (f->err || blocking)
        (void)kvt_call_end(p, c, f->err ? f->err : kv_batch_commit(f->batch, NULL, NULL), NULL);
    else
        kvt_call_submit(p, c, p->spaces[0], &q);
    kv_batch_free(f->batch);
}

void kvt_program_batch(kvt_program *p)
{
    enum kvt_row row = !kvt_one_in(p, 3)  ? KVT_ROW_BATCH
                       : kvt_one_in(p, 3) ? KVT_ROW_MIXED_BATCH
                                          : KVT_ROW_WIDE_BATCH;
    filling f = begin_batch(p, row);
    size_t slot = kvt_draw_slot(p);

    add_writes(p, &f, slot);
    if (row == KVT_ROW_WIDE_BATCH) {
        add_writes(p, &f, (slot + KVT_GROUP_KEYS) % KVT_SLOTS);
    } else if (row == KVT_ROW_MIXED_BATCH) {
        kvt_span s = kvt_draw_span(p, false);

        add_range(p, &f, &s);
        add_writes(p, &f, slot);
    }
    commit_batch(p, &f);
}

void kvt_program_delete_range(kvt_program *p)
{
    kvt_span s = kvt_draw_span(p, kvt_one_in(p, 6));
    enum kvt_row row = s.wide ? KVT_ROW_WIDE_DELETE_RANGE : KVT_ROW_DELETE_RANGE;
    filling f = begin_batch(p, row);

    add_range(p, &f, &s);
    if (!kvt_one_in(p, 3)) {
        commit_batch(p, &f);
        return;
    }
    kv_batch_free(f.batch);
    (void)begin_write(p, &f, "kv_delete_range");
    (void)kvt_program_end_last(p, kv_delete_range(p->spaces[s.space], &s.range, NULL, NULL));
}

/* --- the transaction ---------------------------------------------------------------------- */

static void begin_reading(kvt_program *p)
{
    if (!p->txn.has_read)
        p->txn.state = p->h.writes;
    p->txn.has_read = true;
}

const kvt_version *kvt_transaction_read(kvt_program *p, size_t slot)
{
    kvt_transaction *t = &p->txn;

    begin_reading(p);
    if (t->written[slot])
        return t->writes[slot].deleted ? NULL : &t->writes[slot];
    t->read[slot] = true;
    return kvt_map_get(p, slot, t->state);
}

static void delete_range_in_txn(kvt_program *p)
{
    const kv_op op = {.size = sizeof op, .txn = p->txn.txn};
    kvt_span s = kvt_draw_span(p, kvt_one_in(p, 6));

    for (size_t slot = s.low; slot < s.high; slot++) {
        p->txn.written[slot] = true;
        p->txn.writes[slot] = DELETED;
    }
    kvt_program_await(p, op.txn);
    (void)KVT_CALL(p, KV_OK, kv_delete_range(p->spaces[s.space], &s.range, &op, NULL),
                   "delete range %zu to below %zu, in the transaction", s.low, s.high);
}

/** Moves an iterator of the transaction to the next value of s, and takes the passed slots out of
 *  s. A page has one entry, so that it is known what it has read. */
static void move_in_txn(kvt_program *p, kv_iter *it, kvt_span *s, bool reverse)
{
    const kv_request q = {.size = sizeof q,
                          .call = reverse ? KV_REQUEST_PREV : KV_REQUEST_NEXT,
                          .limit = 1,
                          .iter = it};
    bool blocking = kvt_draw_blocking(p);
    kv_entry e = KV_ENTRY_INIT;
    kvt_call *c;

    kvt_program_await(p, p->txn.txn);
    c = kvt_call_begin(p, KV_ENOTFOUND, "%s%s, in the transaction", blocking ? "" : "submitted ",
                       reverse ? "previous" : "next");
    c->object = p->txn.txn;
    c->shows_key = true;
    while (!c->shows && s->low < s->high) {
        size_t slot = reverse ? --s->high : s->low++;

        kvt_call_expect_value(c, slot, kvt_transaction_read(p, slot));
    }
    if (c->shows)
        c->expected = KV_OK;
    if (blocking)
        kvt_call_end_move(p, c, reverse ? kv_iter_prev(it, &e) : kv_iter_next(it, &e), &e);
    else
        kvt_call_submit(p, c, p->spaces[s->space], &q);
}

static void iterate_in_txn(kvt_program *p)
{
    kvt_span s = kvt_draw_span(p, kvt_one_in(p, 3));
    bool reverse = kvt_one_in(p, 2);
    kv_iter *it;

    s.range.txn = p->txn.txn;
    kvt_program_await(p, s.range.txn);
    begin_reading(p);
    if (!KVT_CALL(p, KV_OK, kv_iter_open(p->spaces[s.space], &s.range, &it),
                  "open an iterator over %zu to below %zu, in the transaction", s.low, s.high))
        return;
    for (size_t left = kvt_draw(p, 4); left > 0; left--)
        move_in_txn(p, it, &s, reverse);
    kv_iter_close(it);
}

static int apply_commit(kvt_program *p)
{
    const kvt_transaction *t = &p->txn;

    for (size_t slot = 0; slot < KVT_SLOTS; slot++)
        if (t->read[slot] && !kvt_map_is_unchanged(p, slot, t->state))
            return KV_ECONFLICT;
    (void)kvt_history_begin(&p->h, 1);
    for (size_t slot = 0; slot < KVT_SLOTS; slot++)
        if (t->written[slot])
            kvt_history_set(&p->h, slot, t->writes[slot]);
    return KV_OK;
}

void kvt_program_drop_transaction(kvt_program *p)
{
    if (p->txn.txn)
        kvt_program_await(p, p->txn.txn);
    kv_txn_free(p->txn.txn);
    p->txn = (kvt_transaction){.txn = NULL};
}

static void commit(kvt_program *p)
{
    const kv_op op = {.size = sizeof op, .txn = p->txn.txn};
    const kv_request q = {.size = sizeof q, .call = KV_REQUEST_COMMIT, .op = &op};
    bool blocking = kvt_draw_blocking(p);
    kvt_call *c;

    kvt_program_await(p, op.txn);
    if (p->txn.failed || p->in_doubt) { /* the map does not know its writes */
        kvt_program_drop_transaction(p);
        return;
    }
    c = kvt_call_begin(p, apply_commit(p), "%scommit", blocking ? "" : "submitted ");
    c->is_write = true;
    for (size_t slot = 0; slot < KVT_SLOTS; slot++)
        c->writes[slot] = (kvt_write){p->txn.written[slot], .version = p->txn.writes[slot]};
    if (blocking)
        (void)kvt_call_end(p, c, kv_txn_commit(op.txn, NULL, NULL), NULL);
    else
        kvt_call_submit(p, c, p->spaces[0], &q);
    kvt_program_drop_transaction(p);
}

void kvt_program_transact(kvt_program *p)
{
    static const uint8_t CALLS[] = {KV_REQUEST_GET,    KV_REQUEST_GET,  KV_REQUEST_PUT,
                                    KV_REQUEST_PUT,    KV_REQUEST_PUT,  KV_REQUEST_ADD,
                                    KV_REQUEST_DELETE, KV_REQUEST_TOUCH};
    size_t kind = kvt_draw(p, 16);

    if (!p->txn.txn && !KVT_CALL(p, p->codes[KVT_ROW_TRANSACTION],
                                 kv_txn_new(p->spaces[0], &p->txn.txn), "new transaction"))
        return;
    p->in_txn = true;
    if (kind < KVT_COUNT(CALLS))
        kvt_program_key_call(p, CALLS[kind], true);
    else if (kind == 8)
        kvt_program_get_many(p, true);
    else if (kind == 9)
        delete_range_in_txn(p);
    else if (kind < 12)
        iterate_in_txn(p);
    else
        commit(p);
    p->in_txn = false;
}
