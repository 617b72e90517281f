/*
 * The writes of the clients; see clients.h. A value begins with the id of its operation, and an
 * addition changes only the digits below that. A time to live is short, or has as many days as that
 * id. So the value and its expiry together tell each version from all others.
 */
#include <stdlib.h>
#include <string.h>

#include "sim/cluster/serializable/impl.h"
#include "system/base/check.h"

#define DELTA_BITS  31u
#define ID_SHIFT    39u
#define WRITES_MAX  4u
#define TEXT_MAX    32u
#define SOON_MAX_MS 1000u

/** Draws a put or a delete of the slot, and adds it to the event. Returns the value, which is empty
 *  for a delete. */
static kv_slice draw_value(serial_client *c, unsigned slot, char text[TEXT_MAX], uint64_t *ttl_ms)
{
    int64_t value = serial_draw(c, 4) == 0 ? 0 : (int64_t)c->event.id << ID_SHIFT, expiry = 0;
    int len = snprintf(text, TEXT_MAX, "%lld", (long long)value);

    *ttl_ms = 0;
    if (value && serial_draw(c, 100) < c->all->soon_percent) {
        expiry = SERIAL_SOON;
        *ttl_ms = 1 + serial_draw(c, SOON_MAX_MS >> serial_draw(c, 8));
    } else if (value && serial_draw(c, 8) == 0) {
        expiry = c->event.id;
        *ttl_ms = (uint64_t)(expiry * SERIAL_DAY_MS);
    }
    serial_event_set(&c->event, slot, serial_with_expiry(value, expiry));
    return kvi_slice_of(text, value ? (size_t)len : 0);
}

static kv_range draw_range_delete(serial_client *c, unsigned *space)
{
    serial_span span = serial_draw_span(c);

    for (unsigned key = span.low; key < span.high; key++)
        serial_event_set(&c->event, span.space * SERIAL_KEYS + key, 0);
    *space = span.space;
    return serial_range_of(span);
}

/* --- outcomes --------------------------------------------------------------------------------- */

/* A refusal is a read that has found the opposite of the condition. */
static void note_refusal(serial_client *c, const kv_result *r)
{
    serial_event *e = &c->event;
    uint32_t equal = e->equal;
    int64_t current;

    e->equal = e->unequal;
    e->unequal = equal;
    e->sets = e->touches = 0;
    if (!r || r->count == 0)
        return;
    current = serial_number_of(c->all, r->values);
    if ((current == e->seen[c->slot]) != (e->equal != 0))
        serial_clients_report(c->all, "%s %x was refused for a value that meets its condition",
                              e->call, e->id);
    e->unequal = 0;
    serial_event_see(e, c->slot, current);
}

static void notice_transfers(serial_clients *all)
{
    uint64_t bytes = 0;
    bool waits = false;

    for (unsigned i = 0; i < all->cluster->plan->machines; i++) {
        kv_statistics stats = KV_STATISTICS_INIT;
        kv *db = serial_host(all, i)->db;

        if (db && kv_stats(db, &stats) == KV_OK) {
            bytes += stats.copied_bytes;
            waits = waits || stats.waits_for != 0;
        }
    }
    if (waits || bytes != all->copied_bytes)
        all->copied_at = all->clock;
    all->copied_bytes = bytes;
}

/* Only the detail tells that a guest has lost its session. */
static void note_conflict(serial_client *c)
{
    const char *detail = kv_error_detail();
    serial_event conflict = c->event;
    bool is_lost = serial_is_guest(c->all, conflict.machine) && strstr(detail, "session");

    conflict.begin = c->began_at;
    conflict.end = ++c->all->clock;
    if (c->all->logs)
        fprintf(stderr, "    %x conflicts: %s\n", conflict.id, detail);
    notice_transfers(c->all);
    if (c->all->calm || (!is_lost && c->all->copied_at < conflict.begin))
        (void)serial_history_add(&c->all->conflicts, &conflict);
}

static void on_write(void *user, uint64_t, int err, const kv_result *r)
{
    serial_client *c = user;
    serial_clients *all = c->all;
    serial_event *e = &c->event;
    size_t index;

    c->waiting = false;
    all->outcomes[-err]++;
    if (err == KV_ECONFLICT && c->has_receipt) {
        note_conflict(c);
        e->fate = SERIAL_NOTHING;
    } else if (err == (e->touches ? KV_ENOTFOUND : KV_ECONFLICT) && e->equal | e->unequal) {
        note_refusal(c, r);
    } else if (serial_succeeded(c, err)) {
        all->unproven[e->machine] = 0;
        if (e->adds)
            serial_event_see(e, c->slot, r->sum - e->written[c->slot]);
    } else if (err == KV_EUNCERTAIN || err == KV_EIO) {
        e->fate = SERIAL_MAYBE;
        all->unproven[e->machine] += !c->has_receipt;
    } else {
        e->fate = SERIAL_NOTHING;
    }
    index = serial_record(c);
    if (c->has_receipt)
        all->receipts[e->id] = index + 1;
}

/* --- calls on one key or range ---------------------------------------------------------------- */

static void submit_value(serial_client *c, kv_op *op)
{
    kv_request q = {.size = sizeof q, .key = serial_key_name(c->slot % SERIAL_KEYS), .op = op};
    char text[TEXT_MAX];
    kv_slice value = draw_value(c, c->slot, text, &op->ttl_ms);

    q.call = value.len > 0 ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
    if (value.len > 0)
        q.value = value;
    serial_submit(c, serial_store_of(c, c->slot), &q, on_write);
}

void serial_put_or_delete(serial_client *c)
{
    kv_op op = serial_draw_op(c);

    c->slot = serial_draw_slot(c);
    submit_value(c, &op);
}

/* The context is that of the last get of this key, at whichever node. */
void serial_write_conditionally(serial_client *c)
{
    kv_op op = serial_draw_op(c);
    const serial_context *context;

    c->slot = serial_draw_slot(c);
    context = &c->all->contexts[c->slot];
    op.flags = serial_draw(c, 2) ? KV_RETURN_CURRENT : 0;
    if (context->len > 0 && serial_draw(c, 3) != 0) {
        op.context = kvi_slice_of(context->bytes, context->len);
        serial_event_see(&c->event, c->slot, context->value);
    } else if (serial_draw(c, 2)) {
        op.condition = KV_IF_ABSENT;
        serial_event_see(&c->event, c->slot, 0);
    } else {
        op.condition = KV_IF_PRESENT;
        c->event.unequal = 1u << c->slot;
    }
    submit_value(c, &op);
}

void serial_add(serial_client *c)
{
    const kv_op op = serial_draw_op(c);
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_ADD, .op = &op};

    c->slot = serial_draw_slot(c);
    q.key = serial_key_name(c->slot % SERIAL_KEYS);
    q.delta = 1 + (int64_t)kvt_rng_below(&c->all->rng, UINT64_C(1) << DELTA_BITS);
    c->event.adds = 1u << c->slot;
    c->event.written[c->slot] = q.delta;
    serial_submit(c, serial_store_of(c, c->slot), &q, on_write);
}

void serial_touch(serial_client *c)
{
    kv_op op = serial_draw_op(c);
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_TOUCH, .op = &op};

    c->slot = serial_draw_slot(c);
    q.key = serial_key_name(c->slot % SERIAL_KEYS);
    op.ttl_ms = (uint64_t)(c->event.id * SERIAL_DAY_MS);
    c->event.touches = c->event.unequal = 1u << c->slot;
    c->event.written[c->slot] = serial_with_expiry(0, c->event.id);
    serial_submit(c, serial_store_of(c, c->slot), &q, on_write);
}

static kv_slice receipt_key(const serial_client *c, char key[TEXT_MAX])
{
    return kvi_slice_of(key, (size_t)snprintf(key, TEXT_MAX, SERIAL_RECEIPTS "%04x", c->event.id));
}

static kv_slice receipt_value(size_t len)
{
    static char filling[SWARM_LONGEST];

    KVI_ASSERT(len <= sizeof filling);
    return kvi_slice_of(memset(filling, SERIAL_FILLING, len), len);
}

/* Two of them at one host would meet backpressure. */
void serial_put_largest(serial_client *c)
{
    const kv_op op = serial_draw_op(c);
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_PUT, .op = &op};
    char key[TEXT_MAX];

    if (c->all->largest_left == 0)
        return;
    for (unsigned i = 0; i < c->all->count; i++)
        if (c->all->clients[i].puts_largest && c->all->clients[i].waiting)
            return;
    c->all->largest_left--;
    c->has_receipt = c->puts_largest = true;
    q.key = receipt_key(c, key);
    q.value = receipt_value(swarm_plan_longest(c->all->cluster->plan) - serial_draw(c, 3));
    serial_submit(c, serial_store_of(c, 0), &q, on_write);
}

/* A keyspace that does not exist has no value. Another client of this host may be using it. */
void serial_drop_scratch(serial_client *c)
{
    int err;

    c->all->drops++;
    err = kv_space_drop(serial_store_of(c, 0), SERIAL_SCRATCH_NAME);
    if (err == KV_ENOENT) {
        serial_event_see(&c->event, SERIAL_SCRATCH, 0);
        (void)serial_record(c);
    } else if (err != KV_EBUSY) {
        serial_event_set(&c->event, SERIAL_SCRATCH, 0);
        on_write(c, 0, err, NULL);
    }
}

void serial_delete_range(serial_client *c)
{
    const kv_op op = serial_draw_op(c);
    unsigned space;
    const kv_range range = draw_range_delete(c, &space);

    on_write(c, 0, kv_delete_range(serial_store_of(c, space * SERIAL_KEYS), &range, &op, NULL),
             NULL);
}

/* --- batches and transactions ----------------------------------------------------------------- */

/** Adds a put to the client's batch or transaction, or a delete if the value is empty. */
static int stage(serial_client *c, kv *db, kv_slice key, kv_slice value, uint64_t ttl_ms)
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

static int stage_range_delete(serial_client *c)
{
    const kv_op op = {.size = sizeof op, .txn = c->txn};
    unsigned space;
    const kv_range range = draw_range_delete(c, &space);
    kv *db = serial_store_of(c, space * SERIAL_KEYS);
    int err;

    if (c->txn)
        return kv_delete_range(db, &range, &op, NULL);
    err = kv_batch_use(c->batch, db);
    return err ? err : kv_batch_delete_range(c->batch, &range);
}

/* Half of a transaction's writes go to keys that it has read, which includes inserts into its
 * ranges. */
static int stage_value(serial_client *c)
{
    unsigned slot = serial_draw_slot(c);
    char text[TEXT_MAX];
    uint64_t ttl_ms;
    kv_slice value;

    if (c->event.equal && serial_draw(c, 2))
        while (!(c->event.equal >> slot & 1))
            slot = (slot + 1) % SERIAL_SLOTS;
    value = draw_value(c, slot, text, &ttl_ms);
    return stage(c, serial_store_of(c, slot), serial_key_name(slot % SERIAL_KEYS), value, ttl_ms);
}

static int stage_receipt(serial_client *c)
{
    char key[TEXT_MAX];
    kv_slice value = receipt_value(1 + serial_draw(c, c->all->padding));

    return stage(c, serial_store_of(c, 0), receipt_key(c, key), value,
                 serial_draw(c, 4) == 0 ? SERIAL_DAY_MS : 0);
}

static void stage_and_submit(serial_client *c, uint8_t call)
{
    const kv_op op = serial_draw_op(c);
    const kv_request q = {.size = sizeof q, .call = call, .op = &op, .batch = c->batch};
    int err = stage_receipt(c);

    c->has_receipt = true;
    for (unsigned left = 1 + serial_draw(c, WRITES_MAX); !err && left > 0; left--)
        err = serial_draw(c, 10) == 0 ? stage_range_delete(c) : stage_value(c);
    if (!serial_succeeded(c, err))
        return;
    c->event.begin = ++c->all->clock;
    c->event.end = 0;
    serial_submit(c, serial_store_of(c, 0), &q, on_write);
}

void serial_batch(serial_client *c)
{
    if (serial_succeeded(c, kv_batch_new(serial_store_of(c, 0), &c->batch)))
        stage_and_submit(c, KV_REQUEST_BATCH);
}

void serial_commit(serial_client *c)
{
    stage_and_submit(c, KV_REQUEST_COMMIT);
}

/* --- the causes of conflicts ------------------------------------------------------------------ */

static bool has_cause(const serial_history *h, const serial_event *conflict)
{
    for (unsigned slot = 0; slot < SERIAL_SLOTS; slot++)
        if (conflict->equal >> slot & 1 && serial_expiry_of(conflict->seen[slot]) == SERIAL_SOON)
            return true;
    for (const serial_event *e = h->events; e < h->events + h->count; e++)
        if (serial_event_writes(e) & conflict->equal && e->fate != SERIAL_NOTHING &&
            e->begin < conflict->end && (e->end > conflict->begin || e->fate != SERIAL_DONE))
            return true;
    return false;
}

void serial_clients_judge_conflicts(serial_clients *all)
{
    const serial_history *conflicts = &all->conflicts;

    for (const serial_event *e = conflicts->events; e < conflicts->events + conflicts->count; e++)
        if (!has_cause(&all->history, e))
            serial_clients_report(all, "%s %x at m%u has conflicted without cause", e->call, e->id,
                                  e->machine);
}
