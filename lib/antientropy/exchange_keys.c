/*
 * Compares the keys of a range that differs: one page of digests from each node, both in the order
 * of (token, key); see exchange.h.
 *
 * A page ends at its limits or with the range, so the two pages may end at different keys. Keys are
 * compared up to the first end, and the next pages begin there.
 */
#include "antientropy/exchange.h"
#include "base/check.h"
#include "base/error.h"

typedef struct kvi_exchange_side side;

static uint64_t token_of(const kvi_exchange *s, kvi_slice key)
{
    return kvi_ring_token(s->replica->cluster->ring, key);
}

static int compare(uint64_t a_token, kvi_slice a, uint64_t b_token, kvi_slice b)
{
    if (a_token != b_token)
        return a_token < b_token ? -1 : 1;
    return kvi_slice_cmp(a, b);
}

/* --- pages ----------------------------------------------------------------------------------- */

/* Advances to the next digest of a page. Refuses digests of the peer that are out of order or
 * outside the range. */
static int advance(const kvi_exchange *s, side *of)
{
    const kvi_exchange_keys *k = &s->keys;
    kvi_wire_digest next;
    uint64_t token;

    if (!kvi_wire_digests_next(&of->it, &next)) {
        of->any = false;
        return KV_OK;
    }
    token = token_of(s, next.key);
    if (token > k->token_to || compare(of->token, of->next.key, token, next.key) >= 0)
        return kvi_error_set(KV_ECORRUPT,
                             "a node has sent digests of keys that were not requested");
    of->any = true;
    of->next = next;
    of->token = token;
    return KV_OK;
}

static int open_side(const kvi_exchange *s, side *of, uint32_t count, const kvi_buf *items,
                     bool more)
{
    kvi_wire_items_begin(&of->it, (kvi_wire_items){count, kvi_buf_slice(items)});
    of->more = more;
    of->next.key = kvi_buf_slice(&s->keys.after); /* the position before the first digest */
    of->token = s->keys.token_from;
    return advance(s, of);
}

/* Opens the two pages, if both have arrived. */
static int open_pages(kvi_exchange *s)
{
    kvi_exchange_keys *k = &s->keys;
    int err;

    if (k->reading || s->id)
        return KV_OK;
    if (k->own.err || k->theirs_err) { /* the other ranges can still be compared */
        s->counts.failed++;
        k->active = false;
        return KV_OK;
    }
    err = open_side(s, &k->sides[0], k->own.count, &k->own.items, k->own.more);
    if (!err)
        err = open_side(s, &k->sides[1], k->theirs_count, &k->theirs, k->theirs_more);
    k->ready = err == KV_OK;
    return err;
}

static void own_read(kvi_digests *d)
{
    kvi_exchange *s = KVI_CONTAINER_OF(d, kvi_exchange, keys.own);

    s->keys.reading = false;
    if (d->err == KV_ECANCELED) {
        s->replica->closing = true;
        s->step_done(s, d->err);
    } else {
        s->step_done(s, s->err ? KV_OK : open_pages(s));
    }
}

int kvi_exchange_keys_answered(kvi_exchange *s, const kvi_wire_digests_answer *m)
{
    kvi_exchange_keys *k = &s->keys;
    int err = kvi_buf_set(&k->theirs, m->items.bytes.data, m->items.bytes.len);

    k->theirs_err = m->err;
    k->theirs_count = m->items.count;
    k->theirs_more = m->more;
    return err ? err : open_pages(s);
}

static int ask_pages(kvi_exchange *s)
{
    kvi_exchange_keys *k = &s->keys;
    kvi_replica *r = s->replica;
    int err;

    k->ready = false;
    k->own.done = own_read;
    err = kvi_digests_read(&k->own, r->effects, kvi_digests_seed(r->cluster->ring), k->space,
                           k->token_from, kvi_buf_slice(&k->after), k->token_to,
                           KVI_DIGESTS_LIMIT_MAX);
    k->reading = err == KV_OK;
    if (!err)
        kvi_exchange_send_request(s);
    return err;
}

int kvi_exchange_keys_begin(kvi_exchange *s, const kvi_exchange_range *range)
{
    kvi_exchange_keys *k = &s->keys;

    k->active = true;
    k->space = range->space;
    kvi_exchange_tokens(range, &k->token_from, &k->token_to);
    kvi_buf_clear(&k->after);
    return ask_pages(s);
}

/* --- differences ----------------------------------------------------------------------------- */

static bool breaks_off(const side *of)
{
    return of->more && !of->any;
}

/* Returns true if the pages were compared as far as both go. */
static bool is_through(const side *own, const side *theirs)
{
    return (!own->any && !theirs->any) || breaks_off(own) || breaks_off(theirs);
}

/* Returns true if the peer would refuse this node's object. It can still send a longer one. */
static bool is_too_long(const kvi_exchange *s, const kvi_wire_digest *own)
{
    const kvi_cluster *c = s->replica->cluster;

    return s->purpose != KVI_EXCHANGE_INCOMING && c->too_long &&
           c->too_long(c->user, s->peer, own->bytes + own->key.len);
}

/* Returns true if the exchange repairs a key that only one node has. c: as in compare_next(). */
static bool is_wanted(const kvi_exchange *s, int c)
{
    return c < 0 ? s->purpose != KVI_EXCHANGE_INCOMING : s->purpose != KVI_EXCHANGE_ORPHANS;
}

/* Returns true if the exchange is about this token. The range of a keyspace without slots may
 * include partitions that the two nodes do not share. */
static bool is_included(const kvi_exchange *s, uint64_t token)
{
    uint32_t partition = kvi_ring_partition(s->replica->cluster->ring, token);

    return s->purpose > KVI_EXCHANGE_REPAIR ||
           kvi_trees_compares(s->trees, s->peer, s->keys.space, partition);
}

/* Compares the lowest key that is left, and starts to repair it if the nodes differ. */
static int compare_next(kvi_exchange *s)
{
    kvi_exchange_keys *k = &s->keys;
    side *own = &k->sides[0], *theirs = &k->sides[1], *first;
    bool outgoing = s->purpose == KVI_EXCHANGE_ORPHANS, included;
    uint64_t bytes;
    int c, err = KV_OK;

    if (own->any && theirs->any)
        c = compare(own->token, own->next.key, theirs->token, theirs->next.key);
    else
        c = own->any ? -1 : 1;
    first = c <= 0 ? own : theirs;
    included = is_included(s, first->token);
    s->counts.compared += included;
    if (included && (c != 0 ? is_wanted(s, c) : own->next.digest != theirs->next.digest)) {
        s->counts.different++;
        bytes = kvi_max_u64(c <= 0 ? own->next.bytes : 0, c >= 0 ? theirs->next.bytes : 0);
        if (c <= 0 && is_too_long(s, &own->next))
            s->counts.failed++;
        else
            err = kvi_key_repair_begin(s, k->space, first->token, first->next.key, bytes,
                                       c >= 0 && !outgoing);
    }
    if (!err && c <= 0)
        err = advance(s, own);
    if (!err && c >= 0)
        err = advance(s, theirs);
    return err;
}

static bool can_start_repair(const kvi_exchange *s)
{
    return s->repair_count < KVI_KEY_REPAIRS_MAX && s->repair_bytes < KVI_KEY_REPAIRS_BYTES_MAX;
}

/* Requests the next pages if a limit has ended one of these: they begin where it ended, because
 * later keys were not compared. Otherwise the range is complete. */
static int next_pages(kvi_exchange *s)
{
    kvi_exchange_keys *k = &s->keys;
    const side *ended = breaks_off(&k->sides[0]) ? &k->sides[0] : &k->sides[1];

    if (!breaks_off(ended)) {
        k->active = k->ready = false;
        return KV_OK;
    }
    k->token_from = ended->token;
    if (kvi_buf_set(&k->after, ended->next.key.data, ended->next.key.len))
        return KV_ENOMEM;
    return ask_pages(s);
}

int kvi_exchange_keys_pump(kvi_exchange *s)
{
    kvi_exchange_keys *k = &s->keys;
    int err = KV_OK;

    KVI_ASSERT(k->ready);
    while (!err && can_start_repair(s) && !is_through(&k->sides[0], &k->sides[1]))
        err = compare_next(s);
    return err || !is_through(&k->sides[0], &k->sides[1]) ? err : next_pages(s);
}
