/*
 * The gets and iterations of the clients, and the final reads; see clients.h. All reads of an
 * operation are one event, which ends with the first answer.
 */
#include <string.h>

#include "sim/cluster/serializable/impl.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define PAGE_MAX 4u

static void see(serial_client *c, unsigned slot, int64_t value)
{
    serial_event *e = &c->event;

    if (e->equal >> slot & 1 && e->seen[slot] != value)
        serial_clients_report(c->all, "%s %x at m%u has read %llx, and then %llx", e->call, e->id,
                              e->machine, (long long)e->seen[slot], (long long)value);
    serial_event_see(e, slot, value);
}

static void note_answer(serial_client *c)
{
    if (!c->has_read)
        c->event.end = ++c->all->clock;
    c->has_read = true;
}

/* --- gets ------------------------------------------------------------------------------------- */

static void on_get(void *user, uint64_t, int err, const kv_result *r)
{
    serial_client *c = user;
    serial_context *context = &c->all->contexts[c->slot];
    int64_t value;

    c->waiting = false;
    if (!serial_succeeded(c, err == KV_ENOTFOUND ? KV_OK : err))
        return;
    value = err == KV_OK ? serial_number_of(c->all, r->values) : 0;
    note_answer(c);
    see(c, c->slot, value);
    if (c->txn || c->snapshot || c->scratch || c->failed)
        return;
    KVI_ASSERT(r->context.len > 0 && r->context.len <= sizeof context->bytes);
    *context = (serial_context){.len = r->context.len, .value = value};
    memcpy(context->bytes, r->context.data, r->context.len);
}

/* A snapshot must outlive a submitted get, but its machine may crash at any time. */
void serial_get(serial_client *c)
{
    const kv_op op = serial_draw_op(c);
    kv_request q = {.size = sizeof q, .call = KV_REQUEST_GET, .op = &op};
    kv_result r = KV_RESULT_INIT;

    c->slot = serial_draw_slot(c);
    q.key = serial_key_name(c->slot % SERIAL_KEYS);
    if (!c->snapshot) {
        serial_submit(c, serial_store_of(c, c->slot), &q, on_get);
        return;
    }
    on_get(c, 0, kv_get(serial_store_of(c, c->slot), q.key.data, q.key.len, &op, &r), &r);
    kv_result_free(&r);
}

/* --- iterations ------------------------------------------------------------------------------- */

/** Passes the unread keys up to this one, or all if it is SERIAL_KEYS. The others have no value. */
static void pass_keys(serial_client *c, unsigned last, int64_t value)
{
    serial_span *s = &c->unread;

    while (s->low < s->high) {
        unsigned key = c->reverse ? --s->high : s->low++;

        see(c, s->space * SERIAL_KEYS + key, key == last ? value : 0);
        if (key == last)
            break;
    }
}

static void on_page(void *user, uint64_t, int err, const kv_result *r)
{
    serial_client *c = user;

    c->waiting = false;
    if (!serial_succeeded(c, err == KV_ENOTFOUND ? KV_OK : err))
        return;
    note_answer(c);
    for (uint32_t i = 0; i < r->count; i++) {
        kv_entry e = KV_ENTRY_INIT;
        unsigned key = kv_result_entry(r, i, &e) ? SERIAL_KEYS : serial_key_named(e.key);

        if (key < c->unread.low || key >= c->unread.high) {
            serial_clients_report(c->all, "%s %x has returned a key out of its range or order",
                                  c->event.call, c->event.id);
            return;
        }
        pass_keys(c, key, serial_number_of(c->all, &e.value));
    }
    if (err == KV_ENOTFOUND || r->flags & KV_RESULT_LAST)
        pass_keys(c, SERIAL_KEYS, 0);
    else if (serial_draw(c, 5) == 0)
        c->unread.high = c->unread.low; /* the reader stops early */
}

void serial_read_page(serial_client *c)
{
    const kv_request q = {.size = sizeof q,
                          .call = c->reverse ? KV_REQUEST_PREV : KV_REQUEST_NEXT,
                          .limit = serial_draw(c, PAGE_MAX),
                          .iter = c->iterator};

    serial_submit(c, serial_store_of(c, c->unread.space * SERIAL_KEYS), &q, on_page);
}

void serial_iterate(serial_client *c)
{
    kv_range range;

    c->unread = serial_draw_span(c);
    c->reverse = serial_draw(c, 2);
    range = serial_range_of(c->unread);
    range.txn = c->txn;
    range.snapshot = c->snapshot;
    if (serial_succeeded(c, kv_iter_open(serial_store_of(c, c->unread.space * SERIAL_KEYS), &range,
                                         &c->iterator)))
        serial_read_page(c);
}

/* --- the final reads -------------------------------------------------------------------------- */

typedef struct audit {
    serial_clients *all;
    serial_event event;
    bool *found; /* by serial_event.id: its receipt */
    uint64_t digest;
} audit;

static uint64_t digest_bytes(uint64_t digest, const void *data, size_t len)
{
    for (size_t i = 0; i < len; i++)
        digest = digest * 31 + ((const uint8_t *)data)[i];
    return kvi_mix64(digest + len);
}

static bool is_filling(const kv_value *value)
{
    const uint8_t *bytes = value->data;

    return value->len > 0 && bytes[0] == SERIAL_FILLING &&
           memcmp(bytes, bytes + 1, value->len - 1) == 0;
}

/* After the cluster's time has been ahead, a short-lived value may expire between two audits. */
static void note_entry(audit *a, unsigned space, const kv_entry *e)
{
    unsigned key = serial_key_named(e->key);
    int64_t value = key < SERIAL_KEYS ? serial_number_of(a->all, &e->value) : 0;
    char name[32] = "";

    if (serial_expiry_of(value) != SERIAL_SOON) {
        a->digest = digest_bytes(a->digest + space, e->key.data, e->key.len);
        a->digest = kvi_mix64(a->digest + (uint64_t)value) + (uint64_t)e->value.expires_ms;
        a->digest = kvi_mix64(a->digest) + e->value.len;
    } else if (!a->all->cluster->plan->clocks) {
        serial_clients_report(a->all, "m%u has a value long after its expiry", a->event.machine);
    }
    memcpy(name, e->key.data, kvi_min_size(e->key.len, sizeof name - 1));
    if (key < SERIAL_KEYS) {
        serial_event_see(&a->event, space * SERIAL_KEYS + key, value);
    } else if (strncmp(name, SERIAL_RECEIPTS, strlen(SERIAL_RECEIPTS)) == 0) {
        unsigned long id = strtoul(name + strlen(SERIAL_RECEIPTS), NULL, 16);

        KVI_ASSERT(id <= a->all->ids);
        a->found[id] = true;
        if (!is_filling(&e->value))
            serial_clients_report(a->all, "the receipt of operation %lx has other bytes", id);
    }
}

static int audit_space(audit *a, unsigned space)
{
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *it = NULL;
    int err = kv_iter_open(serial_space_of(a->all, a->event.machine, space), NULL, &it);

    while (!err && (err = kv_iter_next(it, &e)) == KV_OK)
        note_entry(a, space, &e);
    kv_iter_close(it);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static void settle_receipts(serial_clients *all, const bool *found)
{
    for (unsigned id = 1; id <= all->ids; id++) {
        serial_event *e = all->receipts[id] ? &all->history.events[all->receipts[id] - 1] : NULL;

        if (e && e->fate == SERIAL_MAYBE)
            e->fate = found[id] ? SERIAL_LATE : SERIAL_NOTHING;
        else if (e && e->fate == SERIAL_DONE && !found[id])
            serial_clients_report(all, "%s %x at m%u was acknowledged, but is lost", e->call, id,
                                  e->machine);
        else if (found[id] && (!e || e->fate == SERIAL_NOTHING))
            serial_clients_report(all, "operation %x has failed, but has taken effect", id);
    }
}

int serial_clients_audit(serial_clients *all, unsigned machine, bool settles, uint64_t *digest)
{
    audit a = {.all = all,
               .event = {.call = "final read",
                         .machine = machine,
                         .begin = ++all->clock,
                         .equal = (1u << SERIAL_SCRATCH) - 1},
               .found = calloc(all->ids + 1, sizeof(bool))};
    int err = KV_OK;

    KVI_ASSERT(a.found);
    for (unsigned space = 0; !err && space < SERIAL_SPACES; space++)
        err = audit_space(&a, space);
    a.event.end = ++all->clock;
    if (!err)
        (void)serial_history_add(&all->history, &a.event);
    memcpy(all->last_state, a.event.seen, sizeof all->last_state);
    if (!err && settles)
        settle_receipts(all, a.found);
    free(a.found);
    *digest = a.digest;
    return err;
}
