/*
 * The calls of a program on single keys: gets, puts, deletes, additions and touches, with
 * conditions, contexts, snapshots and the transaction.
 */
#include <string.h>

#include "sim/single_writer/impl.h"

#define MANY_MAX 6u

/** A call, and its effect on the map. */
typedef struct key_call {
    kv_request q;
    kv_op op;
    size_t slot;
    const kvt_snapshot *snapshot;
    bool stale;          /* its context is that of another version */
    kvt_version version; /* that it writes */
} key_call;

/* --- drawing ------------------------------------------------------------------------------ */

static bool was_written_since(const kvt_program *p, size_t slot, uint64_t state)
{
    const kvt_versions *all = &p->h.versions[slot];

    return all->count > 0 && all->at[all->count - 1].write > state;
}

/* Where a context is no condition, a stale one asks for siblings. So the writer passes none. */
static void draw_context(kvt_program *p, key_call *k)
{
    const kvt_known *known = &p->known[k->slot];

    if (known->context.len == 0 || known->state < p->settled_state ||
        (p->codes[KVT_ROW_CONDITION] && was_written_since(p, k->slot, known->state)))
        return;
    k->op.context = known->context;
    k->stale = !kvt_map_is_unchanged(p, k->slot, known->state);
}

static void draw_write(kvt_program *p, key_call *k)
{
    if (k->q.call == KV_REQUEST_PUT)
        k->version = kvt_draw_value(p, k->slot, !k->op.txn, &k->op, &k->q.value);
    else if (k->q.call == KV_REQUEST_DELETE)
        k->version.deleted = true;
    else
        k->version.expires_ms = kvt_draw_expiry(p, &k->op);
    if (k->q.call == KV_REQUEST_ADD)
        k->q.delta = (int64_t)kvt_draw(p, 200) - 100;
    if (kvt_one_in(p, p->codes[KVT_ROW_CONDITION] ? 30 : 5))
        k->op.condition = kvt_one_in(p, 2) ? KV_IF_ABSENT : KV_IF_PRESENT;
    else if (!k->op.txn && kvt_one_in(p, 3))
        draw_context(p, k);
    if (kvt_one_in(p, p->codes[KVT_ROW_CONDITION] ? 30 : 3))
        k->op.flags = KV_RETURN_CURRENT;
}

/* --- the map's answer --------------------------------------------------------------------- */

static const kvt_version *read_slot(kvt_program *p, size_t slot, bool in_txn,
                                    const kvt_snapshot *snapshot)
{
    if (in_txn)
        return kvt_transaction_read(p, slot);
    return kvt_map_get(p, slot, snapshot ? snapshot->state : p->h.writes);
}

static int refusal_of(const kvt_program *p, const key_call *k)
{
    bool updates = k->q.call == KV_REQUEST_ADD || k->q.call == KV_REQUEST_TOUCH;
    int err = p->codes[updates ? KVT_ROW_UPDATE : KVT_ROW_KEY];

    return !err && (k->op.condition || k->op.flags) ? p->codes[KVT_ROW_CONDITION] : err;
}

static int add_to(kvt_write *w, size_t slot, const kvt_version *old)
{
    char text[KVT_NUMBER_TEXT];
    int64_t number = 0;

    if (old && !kvt_version_number(old, slot, &number))
        return KV_ERANGE;
    if (old)
        w->version.expires_ms = old->expires_ms;
    w->version.numeric = true;
    w->version.number = number + w->delta;
    w->version.len = (uint32_t)kvt_number_text(w->version.number, text).len;
    return KV_OK;
}

int kvt_write_decide(kvt_write *w, size_t slot, const kvt_version *old)
{
    if (w->condition == (old ? KV_IF_ABSENT : KV_IF_PRESENT))
        return KV_ECONFLICT;
    if (w->call == KV_REQUEST_TOUCH && !old)
        return KV_ENOTFOUND;
    if (w->call == KV_REQUEST_TOUCH)
        w->version = kvt_version_touched(*old, w->version.expires_ms);
    return w->call == KV_REQUEST_ADD ? add_to(w, slot, old) : KV_OK;
}

static void apply_write(kvt_program *p, key_call *k, kvt_call *c)
{
    bool blind = !k->op.condition && (k->q.call == KV_REQUEST_PUT || k->version.deleted);
    const kvt_version *old = k->op.txn && blind ? NULL : read_slot(p, k->slot, k->op.txn, NULL);
    kvt_write w = {.is_asked = true,
                   .call = k->q.call,
                   .condition = k->op.condition,
                   .has_context = k->op.context.len > 0,
                   .delta = k->q.delta,
                   .version = k->version};

    c->is_write = !k->op.txn;
    c->writes[k->slot] = w;
    c->expected = k->stale ? KV_ECONFLICT : kvt_write_decide(&w, k->slot, old);
    if (c->expected == KV_ECONFLICT && k->op.flags) {
        kvt_call_expect_value(c, k->slot, old);
        c->has_context = !k->op.txn;
        c->returns_current = true;
    }
    if (c->expected)
        return;
    c->sum = k->q.call == KV_REQUEST_ADD ? w.version.number : 0;
    if (k->op.txn) {
        p->txn.written[k->slot] = true;
        p->txn.writes[k->slot] = w.version;
        return;
    }
    c->state = kvt_history_begin(&p->h, 1);
    c->has_context = true;
    kvt_history_set(&p->h, k->slot, w.version);
}

static void expect_get(kvt_program *p, kvt_call *c, size_t slot, bool in_txn,
                       const kvt_snapshot *snapshot)
{
    kvt_call_expect_value(c, slot, read_slot(p, slot, in_txn, snapshot));
    c->expected = c->shows ? KV_OK : KV_ENOTFOUND;
    c->has_context = !in_txn;
    c->only_reads = c->returns_current = true;
    c->at_snapshot = snapshot != NULL;
    c->reads_latest = !in_txn && !snapshot;
    if (snapshot)
        c->state = snapshot->state;
}

/* --- the calls ---------------------------------------------------------------------------- */

static int block(kv *db, const kv_request *q, kv_result *r)
{
    switch (q->call) {
    case KV_REQUEST_GET:
        return kv_get(db, q->key.data, q->key.len, q->op, r);
    case KV_REQUEST_PUT:
        return kv_put(db, q->key.data, q->key.len, q->value.data, q->value.len, q->op, r);
    case KV_REQUEST_DELETE:
        return kv_delete(db, q->key.data, q->key.len, q->op, r);
    case KV_REQUEST_ADD:
        return kv_add(db, q->key.data, q->key.len, q->delta, q->op, r);
    default:
        return kv_touch(db, q->key.data, q->key.len, q->op, r);
    }
}

static kvt_call *begin(kvt_program *p, const key_call *k, bool blocking)
{
    static const char *const NAMES[] = {[KV_REQUEST_GET] = "get",
                                        [KV_REQUEST_PUT] = "put",
                                        [KV_REQUEST_DELETE] = "delete",
                                        [KV_REQUEST_ADD] = "add",
                                        [KV_REQUEST_TOUCH] = "touch"};
    static const char *const CONDITIONS[] = {"", ", if absent", ", if present"};
    kvt_call *c = kvt_call_begin(
        p, refusal_of(p, k), "%s%s of slot %zu, %zu bytes%s%s%s%s", blocking ? "" : "submitted ",
        NAMES[k->q.call], k->slot, k->q.value.len, CONDITIONS[k->op.condition],
        k->op.context.len > 0 ? ", with a context" : "", k->snapshot ? ", at a snapshot" : "",
        k->op.txn ? ", in the transaction" : "");

    c->slot = k->slot;
    c->on_key = true;
    c->only_reads = k->q.call == KV_REQUEST_GET;
    c->object = k->op.txn ? (const void *)k->op.txn : k->op.snapshot;
    return c;
}

void kvt_program_key_call(kvt_program *p, uint8_t call, bool in_txn)
{
    key_call k = {.q = KV_REQUEST_INIT, .op = KV_OP_INIT, .slot = kvt_draw_slot(p)};
    bool blocking = kvt_draw_blocking(p);
    kv_result r = KV_RESULT_INIT;
    uint8_t context[1024];
    kvt_call *c;

    k.q.call = call;
    k.q.key = kvt_key_of(p, k.slot);
    k.q.op = &k.op;
    k.op.txn = in_txn ? p->txn.txn : NULL;
    if (in_txn && blocking)
        kvt_program_await(p, k.op.txn);
    if (call != KV_REQUEST_GET)
        draw_write(p, &k);
    else if (!in_txn && (k.snapshot = kvt_draw_snapshot(p)) != NULL)
        k.op.snapshot = k.snapshot->snap;
    if (k.op.context.len > 0) { /* backpressure awaits answers, which replace the known one */
        KVI_ASSERT(k.op.context.len <= sizeof context);
        k.op.context.data = memcpy(context, k.op.context.data, k.op.context.len);
    }
    c = begin(p, &k, blocking);
    if (!c->expected && call == KV_REQUEST_GET)
        expect_get(p, c, k.slot, in_txn, k.snapshot);
    else if (!c->expected)
        apply_write(p, &k, c);
    if (blocking)
        (void)kvt_call_end(p, c, block(kvt_space_of(p, k.slot), &k.q, &r), &r);
    else
        kvt_call_submit(p, c, kvt_space_of(p, k.slot), &k.q);
    kv_result_free(&r);
}

void kvt_program_get_many(kvt_program *p, bool in_txn)
{
    const kvt_snapshot *snapshot = in_txn ? NULL : kvt_draw_snapshot(p);
    const kv_op op = {.size = sizeof op,
                      .snapshot = snapshot ? snapshot->snap : NULL,
                      .txn = in_txn ? p->txn.txn : NULL};
    size_t count = 1 + kvt_draw(p, MANY_MAX), slots[MANY_MAX];
    size_t first = kvt_draw_slot(p) / KVT_KEYS * KVT_KEYS;
    kv_result results[MANY_MAX];
    kv_slice keys[MANY_MAX];
    int codes[MANY_MAX];
    kvt_call *all;
    bool read;

    for (size_t i = 0; i < count; i++) {
        slots[i] = first + kvt_draw_slot(p) % KVT_KEYS;
        keys[i] = kvt_key_of(p, slots[i]);
        results[i] = (kv_result)KV_RESULT_INIT;
    }
    if (in_txn)
        kvt_program_await(p, op.txn);
    all = kvt_call_begin(p, p->codes[KVT_ROW_KEY], "get of %zu keys%s%s", count,
                         snapshot ? ", at a snapshot" : "", in_txn ? ", in the transaction" : "");
    all->only_reads = true;
    all->at_snapshot = snapshot != NULL;
    read = kvt_program_end_last(
        p, kv_get_many(kvt_space_of(p, first), keys, count, &op, results, codes));
    for (size_t i = 0; i < count; i++) {
        if (read) {
            kvt_call *c = kvt_call_begin(p, KV_OK, "its result for slot %zu", slots[i]);

            expect_get(p, c, slots[i], in_txn, snapshot);
            (void)kvt_call_end(p, c, codes[i], &results[i]);
        }
        kv_result_free(&results[i]);
    }
}
