/*
 * The writes of the clients; see clients.h. A value begins with the id of its operation, and an
 * addition changes only the digits below that.
 */
#include <string.h>

#include "sim/cluster/serializable/impl.h"

#define DELTA_BITS 36u
#define ID_SHIFT   44u
#define WRITES_MAX 4u
#define TEXT_MAX   32u
#define DAY_MS     86400000u

/** Draws a put or a delete of the slot, and adds it to the event. Returns the value, which is empty
 *  for a delete. */
static kv_slice draw_value(c12_client *c, unsigned slot, char text[TEXT_MAX])
{
    int64_t value = c12_draw(c, 4) == 0 ? 0 : (int64_t)c->event.id << ID_SHIFT;
    int len = snprintf(text, TEXT_MAX, "%lld", (long long)value);

    c12_event_set(&c->event, slot, value);
    return kvi_slice_of(text, value ? (size_t)len : 0);
}

static kv_range draw_range_delete(c12_client *c, unsigned *space)
{
    c12_span span = c12_draw_span(c);

    for (unsigned key = span.low; key < span.high; key++)
        c12_event_set(&c->event, span.space * C12_KEYS + key, 0);
    *space = span.space;
    return c12_range_of(span);
}

/* --- outcomes --------------------------------------------------------------------------------- */

/* A refusal is a read that has found the opposite of the condition. */
static void note_refusal(c12_client *c, const kv_result *r)
{
    c12_event *e = &c->event;
    uint32_t equal = e->equal;
    int64_t current;

    e->equal = e->unequal;
    e->unequal = equal;
    e->sets = 0;
    if (!r || r->count == 0)
        return;
    current = c12_number_of(c->all, r->values);
    if ((current == e->seen[c->slot]) != (e->equal != 0))
        c12_clients_report(c->all, "%s %x was refused for a value that meets its condition",
                           e->call, e->id);
    e->unequal = 0;
    c12_event_see(e, c->slot, current);
}

static void on_write(void *user, uint64_t, int err, const kv_result *r)
{
    c12_client *c = user;
    c12_clients *all = c->all;
    c12_event *e = &c->event;
    size_t index;

    c->waiting = false;
    all->outcomes[-err]++;
    if (err == KV_ECONFLICT && e->equal | e->unequal) {
        if (c->has_receipt)
            e->fate = C12_NOTHING;
        else
            note_refusal(c, r);
    } else if (c12_succeeded(c, err)) {
        all->unproven[e->machine] = 0;
        if (e->adds)
            c12_event_see(e, c->slot, r->sum - e->written[c->slot]);
    } else if (err == KV_EUNCERTAIN || err == KV_EIO) {
        e->fate = C12_MAYBE;
        all->unproven[e->machine] += !c->has_receipt;
    } else {
        e->fate = C12_NOTHING;
    }
    index = c12_record(c);
    if (c->has_receipt)
        all->receipts[e->id] = index + 1;
}

/* --- calls on one key or range ---------------------------------------------------------------- */

static void submit_value(c12_client *c, const kv_op *op)
{
    kv_request q = {.size = sizeof q, .key = c12_key_name(c->slot % C12_KEYS), .op = op};
    char text[TEXT_MAX];
    kv_slice value = draw_value(c, c->slot, text);

    q.call = value.len > 0 ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
    if (value.len > 0)
        q.value = value;
    c12_submit(c, c12_store_of(c, c->slot), &q, on_write);
}

void c12_put_or_delete(c12_client *c)
{
    const kv_op op = c12_draw_op(c);

    c->slot = c12_draw_slot(c);
    submit_value(c, &op);
}

/* The context is that of the last get of this key, at whichever node. */
void c12_write_conditionally(c12_client *c)
{
    kv_op op = c12_draw_op(c);
    const c12_context *context;

    c->slot = c12_draw_slot(c);
    context = &c->all->contexts[c->slot];
    op.flags = c12_draw(c, 2) ? KV_RETURN_CURRENT : 0;
    if (context->len > 0 && c12_draw(c, 3) != 0) {
        op.context = kvi_slice_of(context->bytes, context->len);
        c12_event_see(&c->event, c->slot, context->value);
    } else if (c12_draw(c, 2)) {
        op.condition = KV_IF_ABSENT;
        c12_event_see(&c->event, c->slot, 0);
    } else {
        op.condition = KV_IF_PRESENT;
        c->event.unequal = 1u << c->slot;
    }
    submit_value(c, &op);
}

void c12_add(c12_client *c)
{
    const kv_op op = c12_draw_op(c);
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_ADD, .op = &op};

    c->slot = c12_draw_slot(c);
    q.key = c12_key_name(c->slot % C12_KEYS);
    q.delta = 1 + (int64_t)kvt_rng_below(&c->all->rng, UINT64_C(1) << DELTA_BITS);
    c->event.adds = 1u << c->slot;
    c->event.written[c->slot] = q.delta;
    c12_submit(c, c12_store_of(c, c->slot), &q, on_write);
}

void c12_delete_range(c12_client *c)
{
    const kv_op op = c12_draw_op(c);
    unsigned space;
    const kv_range range = draw_range_delete(c, &space);

    on_write(c, 0, kv_delete_range(c12_store_of(c, space * C12_KEYS), &range, &op, NULL), NULL);
}

/* --- batches and transactions ----------------------------------------------------------------- */

/** Adds a put to the client's batch or transaction, or a delete if the value is empty. */
static int stage(c12_client *c, kv *db, kv_slice key, kv_slice value, uint64_t ttl_ms)
{
    const kv_op op = {.size = sizeof op, .ttl_ms = value.len > 0 ? ttl_ms : 0, .txn = c->txn};
    int err;

    if (c->txn)
        return value.len > 0 ? kv_put(db, key.data, key.len, value.data, value.len, &op, NULL)
                             : kv_delete(db, key.data, key.len, &op, NULL);
    err = kv_batch_use(c->batch, db);
    if (err)
        return err;
    return value.len > 0 ? kv_batch_put(c->batch, key.data, key.len, value.data, value.len, &op)
                         : kv_batch_delete(c->batch, key.data, key.len);
}

static int stage_range_delete(c12_client *c)
{
    const kv_op op = {.size = sizeof op, .txn = c->txn};
    unsigned space;
    const kv_range range = draw_range_delete(c, &space);
    kv *db = c12_store_of(c, space * C12_KEYS);
    int err;

    if (c->txn)
        return kv_delete_range(db, &range, &op, NULL);
    err = kv_batch_use(c->batch, db);
    return err ? err : kv_batch_delete_range(c->batch, &range);
}

/* Half of a transaction's writes go to keys that it has read, which includes inserts into its
 * ranges. */
static int stage_value(c12_client *c)
{
    unsigned slot = c12_draw_slot(c);
    char text[TEXT_MAX];

    if (c->event.equal && c12_draw(c, 2))
        while (!(c->event.equal >> slot & 1))
            slot = (slot + 1) % C12_SLOTS;
    return stage(c, c12_store_of(c, slot), c12_key_name(slot % C12_KEYS), draw_value(c, slot, text),
                 0);
}

static int stage_receipt(c12_client *c)
{
    static char filling[C12_PADDING_MAX];
    char key[TEXT_MAX];
    int key_len = snprintf(key, sizeof key, C12_RECEIPTS "%04x", c->event.id);
    size_t len = 1 + c12_draw(c, c->all->padding);

    memset(filling, C12_FILLING, len);
    return stage(c, c12_store_of(c, 0), kvi_slice_of(key, (size_t)key_len),
                 kvi_slice_of(filling, len), c12_draw(c, 4) == 0 ? DAY_MS : 0);
}

static void stage_and_submit(c12_client *c, uint8_t call)
{
    const kv_op op = c12_draw_op(c);
    const kv_request q = {.size = sizeof q, .call = call, .op = &op, .batch = c->batch};
    int err = stage_receipt(c);

    c->has_receipt = true;
    for (unsigned left = 1 + c12_draw(c, WRITES_MAX); !err && left > 0; left--)
        err = c12_draw(c, 10) == 0 ? stage_range_delete(c) : stage_value(c);
    if (!c12_succeeded(c, err))
        return;
    c->event.begin = ++c->all->clock;
    c->event.end = 0;
    c12_submit(c, c12_store_of(c, 0), &q, on_write);
}

void c12_batch(c12_client *c)
{
    if (c12_succeeded(c, kv_batch_new(c12_store_of(c, 0), &c->batch)))
        stage_and_submit(c, KV_REQUEST_BATCH);
}

void c12_commit(c12_client *c)
{
    stage_and_submit(c, KV_REQUEST_COMMIT);
}
