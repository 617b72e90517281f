/*
 * Fetches a range of which this node has nothing, in pages of whole objects instead of key by key;
 * see exchange.h.
 *
 *   SCAN -> a page -> an update for each object, several at once -> one sync for all -> a pause
 *        -> SCAN …
 *
 * The pause is as long as the page took, up to KVI_EXCHANGE_FETCH_PAUSE_MAX_NS. So whatever the
 * bottleneck is, on this node or on the peer, clients have about half of it.
 */
#include "antientropy/exchange.h"
#include "base/check.h"
#include "base/error.h"

/* An object that is being written. */
typedef struct piece {
    kvi_exchange *sync;
    kvi_object incoming; /* borrows from the page */
    bool young;
    kvi_update update;
} piece;

static uint64_t now_of(const kvi_exchange *s)
{
    return s->replica->cluster->now_ns;
}

static void ask_page(kvi_exchange *s)
{
    s->fetch.resume_ns = UINT64_MAX;
    s->fetch.asked_ns = now_of(s);
    kvi_exchange_send_request(s);
}

void kvi_exchange_fetch_begin(kvi_exchange *s, const kvi_exchange_range *range)
{
    kvi_exchange_fetch *f = &s->fetch;

    f->active = true;
    f->space = range->space;
    kvi_exchange_tokens(range, &f->token_from, &f->token_to);
    kvi_buf_clear(&f->after);
    if (now_of(s) < f->rest_ns)
        f->resume_ns = f->rest_ns;
    else
        ask_page(s);
}

static void leave(kvi_exchange *s)
{
    s->fetch.active = false;
    kvi_buf_deinit(&s->fetch.page);
}

/* --- the end of a page ------------------------------------------------------------------------ */

static void page_synced(kvi_store_sync *y)
{
    kvi_exchange *s = KVI_CONTAINER_OF(y, kvi_exchange, fetch.sync);
    kvi_exchange_fetch *f = &s->fetch;
    uint64_t now = now_of(s);

    f->syncing = false;
    f->rest_ns = now + kvi_min_u64(now - f->asked_ns, KVI_EXCHANGE_FETCH_PAUSE_MAX_NS);
    if (y->err == KV_ECANCELED)
        s->replica->closing = true;
    if (!s->err && !y->err) {
        if (f->more)
            f->resume_ns = f->rest_ns;
        else
            leave(s);
    }
    s->step_done(s, y->err);
}

/* All objects of the page are readable. Waits until they are durable, too, before the next page. */
static void end_page(kvi_exchange *s)
{
    kvi_replica *r = s->replica;
    kvi_exchange_fetch *f = &s->fetch;

    f->syncing = true;
    f->sync.seq = r->cluster->logged ? r->updates->last_seq : 0;
    f->sync.done = page_synced;
    r->effects->ops->sync(r->effects, &f->sync);
}

/* --- objects ---------------------------------------------------------------------------------- */

static void pump(kvi_exchange *s);

static void free_piece(piece *p)
{
    const kvi_mem *mem = p->sync->replica->mem;

    p->sync->fetch.in_flight--;
    kvi_update_release(&p->update, mem);
    kvi_object_deinit(&p->incoming);
    kvi_mem_free(mem, p);
}

static int piece_decide(kvi_update *u)
{
    piece *p = u->user;

    return kvi_key_repair_merge(p->sync, &u->items[0], &p->incoming, &p->young);
}

static void piece_done(kvi_update *u, int err)
{
    piece *p = u->user;
    kvi_exchange *s = p->sync;

    if (err == KV_ECANCELED)
        s->replica->closing = true;
    if (!err) {
        s->counts.young += p->young;
        s->counts.received += u->items[0].changed;
        s->counts.bytes += u->items[0].changed ? u->items[0].bytes.len : 0;
    } else {
        s->counts.failed++;
    }
    free_piece(p);
    if (s->err || kvi_key_repair_store_refuses(err)) /* more pages would be useless */
        s->step_done(s, err);
    else
        pump(s);
}

/* Starts to write an object. KV_ECORRUPT, KV_ENOMEM. */
static int begin_piece(kvi_exchange *s, const kvi_wire_entry *entry)
{
    kvi_replica *r = s->replica;
    piece *p = kvi_mem_zalloc(r->mem, 1, sizeof *p);
    int err;

    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for an incoming object");
    p->sync = s;
    s->fetch.in_flight++;
    kvi_object_init(&p->incoming, r->mem);
    err = kvi_apply_decode(r, &p->incoming, entry->object);
    if (!err)
        err = kvi_update_init(&p->update, r->mem, 1);
    if (err) {
        free_piece(p);
        return err;
    }
    p->update.token = entry->token;
    p->update.generation = s->fetch.generation;
    p->update.durability = KV_MEMORY; /* the page is synced as a whole */
    p->update.items[0].space = s->fetch.space;
    p->update.items[0].key = entry->key;
    p->update.decide = piece_decide;
    p->update.done = piece_done;
    p->update.user = p;
    kvi_update_begin(r->updates, &p->update);
    return KV_OK;
}

/* Starts the next updates, up to the limit. When none is left, ends the page. */
static void pump(kvi_exchange *s)
{
    kvi_exchange_fetch *f = &s->fetch;
    kvi_wire_entry entry;

    while (f->in_flight < KVI_EXCHANGE_FETCH_UPDATES && kvi_wire_entries_next(&f->it, &entry)) {
        s->counts.compared++;
        s->counts.different++;
        s->counts.failed += begin_piece(s, &entry) != KV_OK;
    }
    if (f->in_flight == 0)
        end_page(s);
}

/* --- the answer ------------------------------------------------------------------------------- */

/* Checks that the page is in order and within the requested range, and sets where the next one
 * begins. */
static int check_page(kvi_exchange *s, const kvi_wire_scan_answer *m)
{
    const kvi_ring *ring = s->replica->cluster->ring;
    kvi_exchange_fetch *f = &s->fetch;
    kvi_slice last = kvi_buf_slice(&f->after);
    kvi_wire_items_iter it;
    kvi_wire_entry entry;

    kvi_wire_items_begin(&it, m->items);
    while (kvi_wire_entries_next(&it, &entry)) {
        bool past = entry.token != f->token_from ? entry.token > f->token_from
                                                 : kvi_slice_cmp(entry.key, last) > 0;

        if (!past || entry.token > f->token_to || entry.token != kvi_ring_token(ring, entry.key))
            return kvi_error_set(KV_ECORRUPT, "a node has sent objects that were not requested");
        f->token_from = entry.token;
        last = entry.key;
    }
    if (m->more && m->items.count == 0)
        return kvi_error_set(KV_ECORRUPT,
                             "a node has sent an empty page, although more entries follow");
    return m->items.count > 0 ? kvi_buf_set(&f->after, last.data, last.len) : KV_OK;
}

/* Returns true if the page is from before a tombstone collection, so that none of its objects would
 * be accepted. Then the peer has missed that collection. Tells it the generation, because it may
 * not learn it from any other node. */
static bool is_outdated(kvi_exchange *s, const kvi_wire_scan_answer *m)
{
    kvi_generations *g = &s->replica->generations;

    if (m->generation >= kvi_generations_floor(g, s->fetch.token_from))
        return false;
    kvi_generations_send(g, s->peer, s->fetch.token_from);
    return true;
}

int kvi_exchange_fetch_answered(kvi_exchange *s, const kvi_wire_scan_answer *m)
{
    kvi_exchange_fetch *f = &s->fetch;
    int err;

    if (m->err || is_outdated(s, m)) { /* the other ranges can still be fetched */
        s->counts.failed++;
        leave(s);
        return KV_OK;
    }
    err = check_page(s, m);
    if (!err)
        err = kvi_buf_set(&f->page, m->items.bytes.data, m->items.bytes.len);
    if (err)
        return err;
    f->more = m->more;
    f->generation = m->generation;
    kvi_generations_adopt(&s->replica->generations, f->token_from, m->generation);
    kvi_wire_items_begin(&f->it, (kvi_wire_items){m->items.count, kvi_buf_slice(&f->page)});
    pump(s);
    return KV_OK;
}

void kvi_exchange_fetch_tick(kvi_exchange *s)
{
    if (s->fetch.active && now_of(s) >= s->fetch.resume_ns)
        ask_page(s);
}
