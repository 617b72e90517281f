/*
 * Fetches ranges in which this node has few or no objects, in pages of whole objects instead of key
 * by key; see exchange.h.
 *
 *   a piece waits -> SCAN -> the intake (replica/intake.h) stores its page -> it is durable
 *
 * 1. A piece is a range of tokens within one partition, because a page carries only one tombstone
 *    generation. Tokens are uniform, so earlier pages show how many bytes a range has. A range that
 *    would fill several pages is cut into pieces, which are requested without waiting for each
 *    other.
 * 2. Pieces of incoming partitions are requested in key order across all peers, because the intake
 *    stores sorted pages most cheaply. The pieces of a round or a repair go first. A silent peer
 *    does not delay the pieces of other peers.
 * 3. If a page is far longer than expected and exceeds the memory limit, it is dropped. It is
 *    requested again when memory is free.
 */
#include "cluster/antientropy/exchange.h"
#include "cluster/port/background.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define WIDTH_BITS 20u  /* a range's width is measured in 2^-20 of a partition */
#define WIDTH_MIN  256u /* the least width of a requested range */
#define SEEN_PAGES 8u   /* pages over which the data density of token ranges is averaged */

/* A token range is sized so that the page with its objects has about 1 / FLIGHT_PAGES of the bytes
 * that the link allows in flight, and at most PAGE_BYTES_MAX. */
#define FLIGHT_PAGES   4u
#define PAGE_BYTES_MAX (96u << 10) /* a much longer message needs fragmentation and mmap() */
#define PAGE_SLACK     4096u       /* a SCAN's byte limit is twice the expected size, plus this */
#define PAGE_OVERHEAD  128u        /* bytes of the messages for an empty page */

#define PUSH_AFTER_NS KVI_SECOND_NS /* longest time that a page is buffered for a batch */

typedef struct piece {
    kvi_list link; /* in exchange->waiting or stream.asked */
    kvi_exchange *exchange;
    uint32_t space;
    uint64_t token_from, token_to;
    /* The range begins after this key, whose token is token_from; empty: at that token's first
     * key. */
    kvi_buf after;
    kvi_exchange_density density;
    uint64_t at_least; /* a lower bound of the range's bytes, learnt from an earlier page */
    uint64_t expected; /* the expected bytes of the page, while it is requested */
    kvi_exchange_request request;
    kvi_buf items;
    kvi_intake_page page;
} piece;

/* --- pieces ---------------------------------------------------------------------------------- */

static piece *new_piece(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                        kvi_exchange_density density)
{
    piece *p = kvi_mem_alloc(s->replica->mem, sizeof *p);

    if (!p)
        return NULL;
    *p = (piece){
        .exchange = s, .space = space, .token_from = first, .token_to = last, .density = density};
    kvi_buf_init(&p->after, s->replica->mem);
    kvi_buf_init(&p->items, s->replica->mem);
    s->piece_count++;
    return p;
}

static void free_piece(piece *p)
{
    kvi_exchange *s = p->exchange;

    s->piece_count--;
    kvi_buf_deinit(&p->after);
    kvi_buf_deinit(&p->items);
    kvi_mem_free(s->replica->mem, p);
}

static piece *piece_at(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, piece, link);
}

static bool is_before(const piece *a, const piece *b)
{
    return a->space != b->space ? a->space < b->space : a->token_from < b->token_from;
}

/* Inserts a token range into the list of those to fetch, in key order. Most belong at one end. */
static void enqueue(piece *p)
{
    kvi_list *list = &p->exchange->waiting, *next = list;

    if (!kvi_list_empty(list) && is_before(p, piece_at(list->prev)))
        for (next = list->next; !is_before(p, piece_at(next));)
            next = next->next;
    kvi_list_push_back(next, &p->link);
    p->exchange->waiting_count++;
}

static void dequeue(piece *p)
{
    kvi_list_remove(&p->link);
    p->exchange->waiting_count--;
}

int kvi_exchange_fetch(kvi_exchange *s, uint32_t space, uint64_t first, uint64_t last,
                       kvi_exchange_density density)
{
    piece *p = new_piece(s, space, first, last, density);

    if (!p)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to fetch a range");
    enqueue(p);
    return KV_OK;
}

void kvi_exchange_fetch_drop(kvi_exchange *s)
{
    while (!kvi_list_empty(&s->waiting)) {
        piece *p = piece_at(s->waiting.next);

        dequeue(p);
        free_piece(p);
    }
}

/* --- estimates ------------------------------------------------------------------------------- */

static unsigned width_shift(const kvi_exchange *s)
{
    return 64 - WIDTH_BITS - s->bits;
}

static uint64_t width_to(const piece *p, uint64_t token)
{
    return ((token - p->token_from) >> width_shift(p->exchange)) + 1;
}

static uint64_t page_bytes(const kvi_exchange *s)
{
    return kvi_min_u64(kvi_exchange_allowed(s) / FLIGHT_PAGES, PAGE_BYTES_MAX);
}

/* Returns the bytes that the peer is expected to have in the token range p. */
static uint64_t estimate(const piece *p)
{
    const kvi_exchange_stream *stream = &p->exchange->all->stream;
    uint64_t width = width_to(p, p->token_to);

    if (stream->space == p->space)
        return stream->seen_bytes * width / stream->seen_width;
    return p->density.bytes > 0 ? p->density.bytes * width >> WIDTH_BITS : page_bytes(p->exchange);
}

static uint64_t expected_of(const piece *p)
{
    uint64_t bytes = kvi_min_u64(estimate(p), 3 * page_bytes(p->exchange) / 2);

    return kvi_max_u64(bytes, p->at_least) + PAGE_OVERHEAD;
}

/* Updates the estimate of bytes per token: a page of `bytes` bytes has covered the token range p up
 * to `token`. */
static void learn(const piece *p, uint64_t token, uint64_t bytes)
{
    kvi_exchange_stream *stream = &p->exchange->all->stream;

    if (stream->space != p->space)
        stream->seen_bytes = stream->seen_width = 0;
    stream->space = p->space;
    stream->seen_bytes += bytes - stream->seen_bytes / SEEN_PAGES;
    stream->seen_width += width_to(p, token) - stream->seen_width / SEEN_PAGES;
}

/* Cuts a waiting token range to about one page, and queues the rest after it. If memory is short,
 * the range stays whole, and is fetched page by page. */
static void cut(piece *p)
{
    kvi_exchange *s = p->exchange;
    uint64_t bytes = estimate(p), width = width_to(p, p->token_to), last;
    piece *rest;

    if (bytes <= 3 * page_bytes(s) / 2 || width <= (uint64_t)2 * WIDTH_MIN)
        return;
    width = kvi_max_u64(width * page_bytes(s) / bytes, WIDTH_MIN);
    last = p->token_from + (width << width_shift(s)) - 1;
    rest = new_piece(s, p->space, last + 1, p->token_to, p->density);
    if (rest) {
        p->token_to = last;
        enqueue(rest);
    }
}

/* --- storing --------------------------------------------------------------------------------- */

static bool overlaps(const piece *p, uint32_t space, uint64_t first, uint64_t last)
{
    return p->space == space && p->token_from <= last && p->token_to >= first;
}

/* Returns true if pages with tokens from first to last are still to arrive. This is a callback of
 * the intake (replica/intake.h), the module that stores fetched pages. */
static bool expects(void *user, uint32_t space, uint64_t first, uint64_t last)
{
    const kvi_exchanges *all = user;
    const piece end = {.space = space, .token_from = last};

    KVI_LIST_EACH(l, &all->stream.asked)
        if (overlaps(piece_at(l), space, first, last))
            return true;
    KVI_LIST_EACH(e, &all->running) {
        const kvi_list *list = &KVI_CONTAINER_OF(e, kvi_exchange, link)->waiting;

        for (kvi_list *l = list->next; l != list && !is_before(&end, piece_at(l)); l = l->next)
            if (overlaps(piece_at(l), space, first, last))
                return true;
    }
    return false;
}

void kvi_exchange_fetch_init(kvi_exchanges *all)
{
    kvi_list_init(&all->stream.asked);
    all->stream.push_ns = UINT64_MAX;
    all->replica->intake.expects = expects;
    all->replica->intake.user = all;
}

static void page_stored(kvi_intake_page *page)
{
    piece *p = KVI_CONTAINER_OF(page, piece, page);
    kvi_exchange *s = p->exchange;

    s->counts.compared += page->items.count;
    s->counts.different += page->items.count;
    s->counts.received += page->received;
    s->counts.bytes += page->bytes;
    s->counts.failed += page->failed;
    if (page->err) /* the store refuses writes, so more pages would be useless */
        kvi_exchange_abort(s, kvi_exchange_here(page->err));
    else if (page->failed > 0)
        kvi_exchange_note_incomplete(s, p->space, p->token_from, p->token_to,
                                     kvi_exchange_here(KV_EBUSY));
    if (p->space != s->stored_space ? p->space > s->stored_space : p->token_to > s->stored_token) {
        s->stored_space = p->space;
        s->stored_token = p->token_to;
    }
    s->held_bytes -= p->items.len;
    s->all->stream.held_bytes -= p->items.len;
    free_piece(p);
    kvi_exchange_wake(s);
}

static void take_page(piece *p, const kvi_wire_scan_answer *m)
{
    kvi_exchanges *all = p->exchange->all;
    kvi_replica *r = all->replica;
    const kvi_tree expected = {.keys = p->density.keys, .bytes = p->density.bytes};

    p->exchange->held_bytes += p->items.len;
    all->stream.held_bytes += p->items.len;
    all->stream.push_ns = kvi_min_u64(all->stream.push_ns, r->cluster->now_ns + PUSH_AFTER_NS);
    p->page = (kvi_intake_page){.space = p->space,
                                .generation = m->generation,
                                .items = {m->items.count, kvi_buf_slice(&p->items)},
                                .done = page_stored};
    kvi_trees_expect(p->exchange->trees, p->space, p->token_from, kvi_tree_weight(&expected));
    kvi_intake_add(&r->intake, &p->page);
}

/* --- the answer ------------------------------------------------------------------------------ */

/* Checks that the page is in order and within the requested range, and finds its last entry. */
static int check_page(const piece *p, const kvi_wire_scan_answer *m, kvi_wire_entry *last)
{
    const kvi_ring *ring = p->exchange->replica->cluster->ring;
    kvi_wire_items_iter it;
    kvi_wire_entry entry;

    *last = (kvi_wire_entry){.token = p->token_from, .key = kvi_buf_slice(&p->after)};
    kvi_wire_items_begin(&it, m->items);
    while (kvi_wire_entries_next(&it, &entry)) {
        bool past = entry.token != last->token ? entry.token > last->token
                                               : kvi_slice_cmp(entry.key, last->key) > 0;

        if (!past || entry.token > p->token_to || entry.token != kvi_ring_token(ring, entry.key))
            return kvi_error_set(KV_ECORRUPT, "a node has sent objects that were not requested");
        *last = entry;
    }
    if (m->more && m->items.count == 0)
        return kvi_error_set(KV_ECORRUPT,
                             "a node has sent an empty page, although more entries follow");
    return KV_OK;
}

/* Returns true if the peer has missed a tombstone collection. The peer's page then has a lower
 * tombstone generation than this node accepts, so all objects in the page would be refused. Also
 * sends such a peer the current generation, because it may not get it from any other node. */
static bool is_outdated(const piece *p, const kvi_wire_scan_answer *m)
{
    kvi_generations *g = &p->exchange->replica->generations;

    if (m->generation >= kvi_generations_floor(g, p->token_from))
        return false;
    kvi_generations_send(g, p->exchange->peer, p->token_from);
    return true;
}

/* Shortens a token range so that it ends at the last entry of the fetched page, and queues the rest
 * as a new range. The next page is expected to be about as long as this one. An estimate from the
 * width of the range could be far too low, because all keys of a hash tag have one token.
 * KV_ENOMEM. */
static int queue_rest(piece *p, const kvi_wire_entry *last, uint64_t bytes)
{
    piece *rest = new_piece(p->exchange, p->space, last->token, p->token_to, p->density);

    if (!rest)
        return KV_ENOMEM;
    if (kvi_buf_set(&rest->after, last->key.data, last->key.len)) {
        free_piece(rest);
        return KV_ENOMEM;
    }
    rest->at_least = kvi_min_u64(bytes, page_bytes(p->exchange));
    p->token_to = last->token;
    enqueue(rest);
    return KV_OK;
}

/* Removes a token range from the requested ones. The rate limiter was charged the expected size of
 * the page. That charge is now corrected to `bytes`, the real size of the answer. */
static void end_request(piece *p, uint64_t bytes)
{
    kvi_exchange *s = p->exchange;

    kvi_list_remove(&p->link);
    s->asked_bytes -= p->expected;
    s->all->stream.asked_bytes -= p->expected;
    s->all->stream.asked_count--;
    kvi_background_pay(s->replica->cluster, p->expected, bytes);
}

static bool has_space_for(const kvi_exchanges *all, uint64_t bytes)
{
    uint64_t held = all->stream.held_bytes, most = all->bytes_max;

    return held == 0 || held + bytes <= most + most / 4;
}

static void page_answered(kvi_exchange_request *q, const kvi_wire_message *answer)
{
    piece *p = KVI_CONTAINER_OF(q, piece, request);
    const kvi_wire_scan_answer *m = &answer->u.scan_answer;
    kvi_exchange *s = p->exchange;
    size_t bytes = m->items.bytes.len;
    kvi_wire_entry last;
    int err;

    end_request(p, bytes + PAGE_OVERHEAD);
    if (m->err || is_outdated(p, m)) { /* only this range fails; the exchange continues */
        kvi_exchange_fail(s, p->space, p->token_from, p->token_to,
                          kvi_exchange_there(m->err ? m->err : KV_EBUSY));
        free_piece(p);
        return;
    }
    err = check_page(p, m, &last);
    if (!err)
        learn(p, m->more ? last.token : p->token_to, bytes);
    if (!err && !has_space_for(s->all, bytes)) {
        p->at_least = bytes;
        enqueue(p);
        return;
    }
    if (!err && m->more)
        err = queue_rest(p, &last, bytes);
    if (!err)
        err = kvi_buf_set(&p->items, m->items.bytes.data, bytes);
    if (err)
        kvi_exchange_abort(s, (kvi_exchange_problem){err, err == KV_ECORRUPT});
    else
        kvi_generations_adopt(&s->replica->generations, p->token_from, m->generation);
    if (err || m->items.count == 0)
        free_piece(p);
    else
        take_page(p, m);
}

/* --- requests -------------------------------------------------------------------------------- */

/* Sends or resends the SCAN for a token range. If the page is now expected to exceed the request's
 * byte limit, the peer may have dropped its answer for lack of memory. The resend then fails with
 * KV_EBUSY, and the range is queued again with the new size estimate. */
static int send_scan(kvi_exchange_request *q)
{
    const piece *p = KVI_CONTAINER_OF(q, piece, request);
    kvi_effects *e = p->exchange->replica->effects;
    const kvi_cluster *c = p->exchange->replica->cluster;
    uint64_t bytes = 2 * p->expected + PAGE_SLACK;
    size_t most = kvi_background_yields(c) /* a longer page would delay foreground requests */
                      ? kvi_background_bytes(c, p->exchange->peer, KVI_SCAN_BYTES_MAX)
                      : KVI_SCAN_BYTES_MAX;
    const kvi_wire_message m = {.kind = KVI_WIRE_SCAN,
                                .u.scan = {.id = q->id,
                                           .space = p->space,
                                           .token_from = p->token_from,
                                           .token_to = p->token_to,
                                           .key_after = kvi_buf_slice(&p->after),
                                           .limit = KVI_SCAN_LIMIT_MAX,
                                           .bytes = (uint32_t)kvi_min_u64(bytes, most)}};

    if (q->repeated && expected_of(p) > bytes)
        return KV_EBUSY;
    e->ops->send(e, p->exchange->peer, &m);
    return KV_OK;
}

static void page_failed(kvi_exchange_request *q, kvi_exchange_problem why)
{
    piece *p = KVI_CONTAINER_OF(q, piece, request);

    end_request(p, 0);
    enqueue(p);
    if (why.by_peer)
        kvi_exchange_abort(p->exchange, why);
}

static const kvi_exchange_request_ops PAGE_OPS = {KVI_WIRE_SCAN_ANSWER, send_scan, page_answered,
                                                  page_failed};

/* Requests a page for the first waiting range of an exchange. Returns false if the request cannot
 * be sent yet. */
static bool ask_page(kvi_exchange *s)
{
    kvi_exchange_stream *stream = &s->all->stream;
    uint64_t used = stream->asked_bytes + stream->held_bytes;
    piece *p = piece_at(s->waiting.next);
    int err;

    if (stream->asked_count >= s->all->steps_max || s->asked_bytes >= kvi_exchange_allowed(s))
        return false;
    cut(p);
    p->expected = expected_of(p);
    if ((used > 0 && used + p->expected > s->all->bytes_max) ||
        !kvi_exchange_admit(s->all, p->expected))
        return false;
    err = kvi_exchange_request_begin(s, &p->request, &PAGE_OPS);
    if (err) {
        kvi_exchange_abort(s, kvi_exchange_here(err));
        return false;
    }
    dequeue(p);
    kvi_list_push_back(&stream->asked, &p->link);
    s->asked_bytes += p->expected;
    stream->asked_bytes += p->expected;
    stream->asked_count++;
    return true;
}

static bool wants_page(const kvi_exchange *s)
{
    return s->waiting_count > 0 && !s->aborted.err && !(s->silent && s->asked_bytes > 0);
}

/* Returns the rebalancing exchange whose next range to fetch is first in key order, or NULL. */
static kvi_exchange *lowest_waiting(const kvi_exchanges *all)
{
    kvi_exchange *lowest = NULL;

    KVI_LIST_EACH(l, &all->running) {
        kvi_exchange *s = KVI_CONTAINER_OF(l, kvi_exchange, link);

        if (s->source && wants_page(s) &&
            (!lowest || is_before(piece_at(s->waiting.next), piece_at(lowest->waiting.next))))
            lowest = s;
    }
    return lowest;
}

void kvi_exchange_fetch_advance(kvi_exchanges *all)
{
    kvi_exchange_stream *stream = &all->stream;
    kvi_exchange *s = all->own;
    bool more_come;

    while (s && wants_page(s) && ask_page(s))
        continue;
    while ((s = lowest_waiting(all)) != NULL && ask_page(s))
        continue;
    more_come = stream->asked_count > 0 || all->resume_ns != UINT64_MAX;
    if (stream->push_ns <= all->replica->cluster->now_ns ||
        (stream->push_ns != UINT64_MAX && !more_come)) {
        stream->push_ns = UINT64_MAX;
        kvi_intake_push(&all->replica->intake);
    }
}
