/*
 * Cuts long envelopes into fragments and reassembles them; see the header for the contract.
 *
 * If a message can carry `most` bytes of payload, an envelope is cut into count = ceil(total /
 * most) pieces. Each except the last has ceil(total / count) <= most bytes, so it fits. The last
 * piece is not empty, because (count - 1) * most < total.
 */
#include "cluster/wire/fragment.h"

#include "system/base/check.h"
#include "system/base/error.h"

/* ---- sending ----------------------------------------------------------------------------- */

int kvi_wire_fragmenter_init(kvi_wire_fragmenter *s, uint64_t id, kvi_buf *envelope,
                             kvi_wire_tail tail, size_t max_message, uint64_t resend_ns)
{
    size_t len = envelope->len + tail.bytes.len, most;

    KVI_ASSERT(len <= KVI_WIRE_ENVELOPE_MAX && resend_ns > 0);
    KVI_ASSERT(tail.owner ? kvi_shared_has(tail.owner, tail.bytes) : tail.bytes.len == 0);
    if (max_message < KVI_WIRE_MAX_MESSAGE_MIN)
        return kvi_error_set(KV_EINVAL,
                             "kv_transport.max_message is %zu, less than the minimum of %u",
                             max_message, KVI_WIRE_MAX_MESSAGE_MIN);
    if (len <= max_message)
        return kvi_error_set(
            KV_EINVAL, "an envelope of %zu bytes needs no fragments, because max_message is %zu",
            len, max_message);
    most = max_message - KVI_WIRE_FRAGMENT_OVERHEAD;
    memset(s, 0, sizeof *s);
    s->head = *envelope;
    kvi_buf_init(envelope, s->head.mem);
    if (tail.owner)
        s->tail = (kvi_wire_tail){kvi_shared_ref(tail.owner), tail.bytes};
    s->len = len;
    s->id = id;
    s->first_ns = s->resend_ns = resend_ns;
    s->window = KVI_WIRE_WINDOW;
    s->count = (uint32_t)((len + most - 1) / most);
    return KV_OK;
}

void kvi_wire_fragmenter_deinit(kvi_wire_fragmenter *s)
{
    kvi_buf_deinit(&s->head);
    kvi_shared_unref(s->tail.owner);
    s->tail.owner = NULL;
}

static uint64_t add_saturating(uint64_t a, uint64_t b)
{
    return a > UINT64_MAX - b ? UINT64_MAX : a + b;
}

static uint64_t patience(const kvi_wire_fragmenter *s, uint32_t resends)
{
    unsigned shift = resends < KVI_WIRE_RESEND_SHIFT ? resends : KVI_WIRE_RESEND_SHIFT;

    if (resends == 0)
        return s->first_ns;
    return s->resend_ns > UINT64_MAX >> shift ? UINT64_MAX : s->resend_ns << shift;
}

static kvi_wire_fragment_in_flight *overdue(kvi_wire_fragmenter *s, uint64_t now_ns)
{
    kvi_wire_fragment_in_flight *first = NULL;

    for (uint32_t i = 0; i < KVI_WIRE_WINDOW; i++) {
        kvi_wire_fragment_in_flight *f = &s->flight[i];

        if (f->used && f->due_ns <= now_ns && (!first || f->due_ns < first->due_ns))
            first = f;
    }
    return first;
}

static kvi_wire_fragment_in_flight *free_flight(kvi_wire_fragmenter *s)
{
    for (uint32_t i = 0; i < KVI_WIRE_WINDOW; i++)
        if (!s->flight[i].used)
            return &s->flight[i];
    return NULL;
}

/* Returns the part of `bytes` between the offsets `from` and `to`, clipped to its length. */
static kvi_slice between(kvi_slice bytes, size_t from, size_t to)
{
    to = kvi_min_size(to, bytes.len);
    return from < to ? kvi_slice_of(kvi_slice_bytes(bytes) + from, to - from)
                     : kvi_slice_of(NULL, 0);
}

/* Makes the envelope of one fragment. The envelope consists of `parts`, the first of which is
 * written into b. */
static int write_fragment(const kvi_wire_fragmenter *s, const kvi_wire_header *header,
                          uint32_t index, kvi_buf *b, kvi_slice parts[KVI_WIRE_FRAGMENT_PARTS])
{
    uint32_t total = (uint32_t)s->len, at = 0, len = 0;
    bool placed = kvi_wire_fragment_range(index, s->count, total, &at, &len);
    kvi_wire_message m = {.kind = KVI_WIRE_FRAGMENT};
    size_t in_tail;
    int err;

    KVI_ASSERT(placed);
    m.u.fragment = (kvi_wire_fragment){s->id, index, s->count, total, {s->head.data, len}};
    err = kvi_wire_begin(b, header);
    if (err)
        return err;
    err = kvi_wire_add_head(b, &m);
    if (err)
        return err;
    parts[1] = between(kvi_buf_slice(&s->head), at, at + len);
    in_tail = at - kvi_min_size(at, s->head.len);
    parts[2] = between(s->tail.bytes, in_tail, in_tail + len - parts[1].len);
    kvi_wire_finish_parts(b, parts + 1, KVI_WIRE_TAIL_PARTS_MAX);
    parts[0] = kvi_buf_slice(b);
    return KV_OK;
}

int kvi_wire_fragmenter_next(kvi_wire_fragmenter *s, const kvi_wire_header *header, uint64_t now_ns,
                             kvi_buf *b, kvi_slice parts[KVI_WIRE_FRAGMENT_PARTS])
{
    kvi_wire_fragment_in_flight *flight = s->failed ? NULL : overdue(s, now_ns);
    kvi_wire_fragment_in_flight next = {true, s->unsent, 0, now_ns, 0};
    int err;

    if (flight) {
        next = *flight;
        if (next.resends == KVI_WIRE_RESENDS_MAX) {
            s->failed = true;
            return KV_ENOTFOUND;
        }
        next.resends++;
    } else if (!s->failed && s->unsent < s->count && s->fresh < s->window) {
        flight = free_flight(s);
    }
    if (!flight) {
        s->retry_ns = 0; /* nothing can be sent now, so a planned retry is obsolete */
        return KV_ENOTFOUND;
    }
    err = write_fragment(s, header, next.index, b, parts);
    if (err) {
        s->retry_ns = add_saturating(now_ns, s->resend_ns);
        return err;
    }
    s->retry_ns = 0;
    next.due_ns = add_saturating(now_ns, patience(s, next.resends));
    if (!flight->used) {
        s->unsent++;
        s->flights++;
        s->fresh++;
    } else if (flight->resends == 0) {
        s->fresh--;
    }
    *flight = next;
    return KV_OK;
}

uint64_t kvi_wire_fragmenter_ack(kvi_wire_fragmenter *s, uint32_t index)
{
    for (uint32_t i = 0; i < KVI_WIRE_WINDOW; i++) {
        kvi_wire_fragment_in_flight *f = &s->flight[i];

        if (f->used && f->index == index) {
            f->used = false;
            s->flights--;
            s->fresh -= f->resends == 0;
            return f->resends == 0 ? f->sent_ns : 0;
        }
    }
    return 0;
}

void kvi_wire_fragmenter_take_back(kvi_wire_fragmenter *s)
{
    KVI_ASSERT(s->unsent > 0);
    (void)kvi_wire_fragmenter_ack(s, --s->unsent);
}

enum kvi_wire_fragmenter_state kvi_wire_fragmenter_state(const kvi_wire_fragmenter *s)
{
    if (s->flights == 0 && s->unsent == s->count)
        return KVI_WIRE_FRAGMENTER_DONE;
    return s->failed ? KVI_WIRE_FRAGMENTER_FAILED : KVI_WIRE_FRAGMENTER_SENDING;
}

uint64_t kvi_wire_fragmenter_due(const kvi_wire_fragmenter *s)
{
    uint64_t due = UINT64_MAX;

    if (kvi_wire_fragmenter_state(s) != KVI_WIRE_FRAGMENTER_SENDING)
        return UINT64_MAX;
    if (s->retry_ns != 0 ||
        (s->unsent < s->count && s->fresh < s->window && s->flights < KVI_WIRE_WINDOW))
        return s->retry_ns;
    for (uint32_t i = 0; i < KVI_WIRE_WINDOW; i++)
        if (s->flight[i].used)
            due = kvi_min_u64(due, s->flight[i].due_ns);
    return due;
}

/* ---- receiving --------------------------------------------------------------------------- */

void kvi_wire_reassembler_init(kvi_wire_reassembler *g, const kvi_mem *mem,
                               const kvi_wire_reassembler_limits *limits)
{
    KVI_ASSERT(limits->envelopes >= 1 && limits->envelopes <= KVI_WIRE_REASSEMBLIES_MAX);
    memset(g, 0, sizeof *g);
    g->mem = mem;
    g->limits = *limits;
}

/* Empties a reassembly slot whose bytes were freed or handed over. */
static void vacate(kvi_wire_reassembler *g, kvi_wire_reassembly *slot)
{
    KVI_ASSERT(slot->used && g->held >= slot->bytes_len);
    g->held -= slot->bytes_len;
    if (g->limits.pool)
        g->limits.pool->held -= slot->bytes_len;
    g->slots_used--;
    memset(slot, 0, sizeof *slot);
}

static void drop(kvi_wire_reassembler *g, kvi_wire_reassembly *slot)
{
    kvi_mem_free(g->mem, slot->bytes);
    vacate(g, slot);
}

void kvi_wire_reassembler_deinit(kvi_wire_reassembler *g)
{
    kvi_wire_reassembler_reset(g);
}

void kvi_wire_reassembler_reset(kvi_wire_reassembler *g)
{
    for (uint32_t i = 0; i < KVI_WIRE_REASSEMBLIES_MAX; i++)
        if (g->slot[i].used)
            drop(g, &g->slot[i]);
    g->done_count = g->done_next = 0;
}

static kvi_wire_reassembly *slot_of(kvi_wire_reassembler *g, uint64_t id)
{
    for (uint32_t i = 0; i < KVI_WIRE_REASSEMBLIES_MAX; i++)
        if (g->slot[i].used && g->slot[i].id == id)
            return &g->slot[i];
    return NULL;
}

static bool is_done(const kvi_wire_reassembler *g, uint64_t id)
{
    for (uint32_t i = 0; i < g->done_count; i++)
        if (g->done[i] == id)
            return true;
    return false;
}

static void note_done(kvi_wire_reassembler *g, uint64_t id)
{
    g->done[g->done_next] = id;
    g->done_next = (g->done_next + 1) % KVI_WIRE_REASSEMBLED_IDS_MAX;
    if (g->done_count < KVI_WIRE_REASSEMBLED_IDS_MAX)
        g->done_count++;
}

static int begin(kvi_wire_reassembler *g, const kvi_wire_fragment *f, kvi_wire_reassembly **out)
{
    size_t bits_len = ((size_t)f->count + 7) / 8, bytes_len = f->total_len + bits_len;
    kvi_wire_reassembly_pool *pool = g->limits.pool;
    kvi_wire_reassembly *slot = g->slot;
    uint8_t *bytes;

    if (bytes_len > g->limits.bytes)
        return kvi_error_set(
            KV_ETOOBIG,
            "another node sends an envelope of %u bytes in fragments, more than the limit of %zu; "
            "raise kv_options.memory",
            f->total_len, g->limits.bytes);
    if (g->slots_used == g->limits.envelopes || bytes_len > g->limits.bytes - g->held)
        return kvi_error_set(KV_EBUSY,
                             "no more fragments fit: %u envelopes of another node with %zu bytes "
                             "are being reassembled",
                             g->slots_used, g->held);
    if (pool && bytes_len > pool->bytes - kvi_min_size(pool->held, pool->bytes)) {
        pool->refused = true;
        return kvi_error_set(
            KV_EBUSY, "envelopes of other nodes, %zu bytes, are being put together", pool->held);
    }
    bytes = kvi_mem_alloc(g->mem, bytes_len);
    if (!bytes)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for fragments", bytes_len);
    memset(bytes + f->total_len, 0, bits_len);
    while (slot->used)
        slot++;
    *slot = (kvi_wire_reassembly){.used = true,
                                  .id = f->id,
                                  .count = f->count,
                                  .total_len = f->total_len,
                                  .bytes = bytes,
                                  .bytes_len = bytes_len};
    g->held += bytes_len;
    if (pool)
        pool->held += bytes_len;
    g->slots_used++;
    *out = slot;
    return KV_OK;
}

/* Copies fragment f into the envelope. Returns false if f is a duplicate. */
static bool put(kvi_wire_reassembly *slot, const kvi_wire_fragment *f, uint32_t at)
{
    uint8_t *bits = slot->bytes + slot->total_len + f->index / 8;
    unsigned bit = 1u << f->index % 8;

    if (*bits & bit)
        return false;
    *bits = (uint8_t)(*bits | bit);
    memcpy(slot->bytes + at, f->bytes.data, f->bytes.len);
    if (at == 0)
        slot->label = kvi_wire_peek(f->bytes);
    slot->have++;
    return true;
}

static void hand_over(kvi_wire_reassembler *g, kvi_wire_reassembly *slot, kvi_buf *whole)
{
    kvi_buf_deinit(whole);
    whole->mem = g->mem;
    whole->data = slot->bytes;
    whole->len = slot->total_len;
    whole->cap = slot->bytes_len;
    note_done(g, slot->id);
    vacate(g, slot);
}

int kvi_wire_reassembler_add(kvi_wire_reassembler *g, const kvi_wire_fragment *fragment,
                             uint64_t now_ns, kvi_buf *whole)
{
    kvi_wire_reassembly *slot;
    uint32_t at = 0, len = 0;
    int err;

    (void)kvi_wire_reassembler_expire(g, now_ns);
    if (!kvi_wire_fragment_range(fragment->index, fragment->count, fragment->total_len, &at,
                                 &len) ||
        fragment->bytes.len != len)
        return kvi_error_set(KV_ECORRUPT,
                             "a fragment from another node has a wrong index or length");
    if (is_done(g, fragment->id))
        return KVI_PENDING;
    slot = slot_of(g, fragment->id);
    if (!slot) {
        err = begin(g, fragment, &slot);
        if (err)
            return err;
    }
    if (slot->count != fragment->count || slot->total_len != fragment->total_len)
        return kvi_error_set(KV_ECORRUPT, "fragments from another node contradict each other");
    if (put(slot, fragment, at))
        slot->touched_ns = now_ns;
    if (slot->have < slot->count)
        return KVI_PENDING;
    hand_over(g, slot, whole);
    return KV_OK;
}

static uint64_t end_of(const kvi_wire_reassembler *g, const kvi_wire_reassembly *slot)
{
    return add_saturating(slot->touched_ns, g->limits.age_ns);
}

uint32_t kvi_wire_reassembler_expire(kvi_wire_reassembler *g, uint64_t now_ns)
{
    uint32_t dropped = 0;

    for (uint32_t i = 0; g->slots_used > 0 && i < KVI_WIRE_REASSEMBLIES_MAX; i++) {
        if (!g->slot[i].used || now_ns < end_of(g, &g->slot[i]))
            continue;
        drop(g, &g->slot[i]);
        dropped++;
    }
    return dropped;
}
