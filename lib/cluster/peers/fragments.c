/*
 * Sends envelopes that are longer than the transport's messages in fragments (wire/fragment.h).
 */
#include "cluster/peers/impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* About the least length of an envelope with one object, without the object and its key. */
#define OBJECT_OVERHEAD  (KVI_WIRE_HEADER_LEN + 32u)
/* The pause after a fragment was taken back, and how often that is done in a row (12). */
#define REFUSED_PAUSE_NS (20 * KVI_MS_NS)
#define REFUSALS_MAX     100u

static void fragmenter_free(kvi_peers *p, kvi_peer *peer, kvi_peer_fragmenter *s)
{
    kvi_list_remove(&s->link);
    KVI_ASSERT(peer->fragmenter_count > 0);
    peer->fragmenter_count--;
    peer->fragmenter_bytes -= s->fragmenter.len;
    p->fragmenter_bytes -= s->fragmenter.len;
    p->fragmenter_count--;
    kvi_wire_fragmenter_deinit(&s->fragmenter);
    kvi_mem_free(p->mem, s);
}

void kvi_peer_drop_fragmented(kvi_peers *p, kvi_peer *peer)
{
    while (!kvi_list_empty(&peer->fragmenters))
        fragmenter_free(p, peer, KVI_LIST_FIRST(&peer->fragmenters, kvi_peer_fragmenter, link));
}

void kvi_peer_note_oversized(kvi_peers *p, kvi_peer *peer, kvi_wire_label label, size_t bytes)
{
    bool first = !peer->too_long || bytes < peer->too_long;

    p->dropped++;
    if (first)
        peer->too_long = bytes;
    if (p->oversized_count < KVI_PEERS_OVERSIZED_MAX)
        p->oversized[p->oversized_count++] = (kvi_peers_oversized){peer->node, label, bytes, first};
}

bool kvi_peer_refuses(const kvi_peer *peer, uint64_t bytes)
{
    return peer->too_long && bytes + OBJECT_OVERHEAD >= peer->too_long;
}

bool kvi_peer_is_sending(const kvi_peer *peer, const kvi_wire_message *m)
{
    kvi_wire_label label;

    if (peer->fragmenter_count == 0)
        return false;
    label = kvi_wire_label_of(m);
    KVI_LIST_EACH(n, &peer->fragmenters) {
        const kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

        if (label.id != 0 && s->label.kind == label.kind && s->label.id == label.id)
            return true;
    }
    return false;
}

/* Returns true if this node sends requests of this kind, so the ids are its own. */
static bool is_request(enum kvi_wire_kind kind)
{
    return kvi_wire_row_of(kind)->id_use == KVI_WIRE_ID_LONG_REQUEST;
}

bool kvi_peer_in_transit(const kvi_peer *peer, uint64_t id, uint64_t now_ns)
{
    KVI_LIST_EACH(n, &peer->fragmenters) {
        const kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

        if (s->label.id == id && is_request(s->label.kind))
            return now_ns < peer->acked_at + KVI_PEERS_STALLED_NS;
    }
    for (uint32_t i = 0; peer->reassembler && i < KVI_WIRE_REASSEMBLIES_MAX; i++) {
        const kvi_wire_reassembly *g = &peer->reassembler->slot[i];

        if (g->used && g->label.id == id && !is_request(g->label.kind) &&
            now_ns - g->touched_ns < KVI_PEERS_STALLED_NS)
            return true;
    }
    return false;
}

static bool waits_for_acks(const kvi_peer *peer)
{
    KVI_LIST_EACH(n, &peer->fragmenters)
        if (KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link)->fragmenter.flights > 0)
            return true;
    return false;
}

/** Returns true if there is space for another long envelope of len bytes to the peer. One peer uses
 *  at most as much as it leaves to the others, or one envelope. */
static bool fits(const kvi_peers *p, const kvi_peer *peer, size_t len)
{
    size_t share =
        p->fragmenter_bytes_max - kvi_min_size(p->fragmenter_bytes, p->fragmenter_bytes_max);

    return len <= share && (peer->fragmenter_count == 0 || peer->fragmenter_bytes + len <= share);
}

/** Drops all long envelopes to the peer, and counts them as lost. */
static void give_up(kvi_peers *p, kvi_peer *peer)
{
    p->dropped += peer->fragmenter_count;
    kvi_peer_drop_fragmented(p, peer);
}

/** Drops the envelopes to peers that have acknowledged nothing for KVI_PEERS_STALLED_NS. */
static void drop_stalled(kvi_peers *p)
{
    KVI_MAP_EACH(i, &p->map) {
        kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        if (peer->fragmenter_count > 0 && waits_for_acks(peer) &&
            p->now_ns >= peer->acked_at + KVI_PEERS_STALLED_NS)
            give_up(p, peer);
    }
}

void kvi_peer_send_fragmented(kvi_peers *p, kvi_peer *peer, kvi_buf *envelope, kvi_wire_tail tail)
{
    size_t most = kvi_peers_whole_max(p), len = envelope->len + tail.bytes.len;
    kvi_peer_fragmenter *s = NULL;

    if (len > p->fragmenter_bytes_max) { /* it would not fit later, either */
        kvi_peer_note_oversized(p, peer, peer->first, len);
        return;
    }
    if (!fits(p, peer, len))
        drop_stalled(p);
    if (fits(p, peer, len) && (peer->fragmenter_count < KVI_PEERS_FRAGMENTERS_MAX ||
                               peer->fragmenter_bytes + len <= KVI_PEERS_FRAGMENTERS_BYTES))
        s = kvi_mem_zalloc(p->mem, 1, sizeof *s);
    if (!s) {
        p->dropped++;
        return;
    }
    s->label = peer->first; /* the only message, except a client's SESSION */
    if (kvi_wire_fragmenter_init(&s->fragmenter, p->next_fragmenter_id++, envelope, tail, most,
                                 KVI_WIRE_TIMEOUT_UNMEASURED_NS)) {
        kvi_mem_free(p->mem, s);
        p->dropped++;
        return;
    }
    s->fragmenter.window = 0; /* nothing is sent before kvi_peers_send_fragments() */
    kvi_list_push_back(&peer->fragmenters, &s->link);
    peer->fragmenter_count++;
    peer->fragmenter_bytes += len;
    p->fragmenter_bytes += len;
    p->fragmenter_count++;
}

/* Returns the number of fragments in flight. Fragments that were sent again count as lost, so they
 * do not hold up others. */
static uint32_t flights_of(const kvi_peer *peer)
{
    uint32_t flights = 0;

    KVI_LIST_EACH(n, &peer->fragmenters)
        flights += KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link)->fragmenter.fresh;
    return flights;
}

/** Sends one fragment of an envelope, and frees the envelope if that was complete or has failed.
 *  KV_ENOTFOUND: no fragment is due. Other errors are those of the transport. */
static int send_one(kvi_peers *p, kvi_peer *peer, kvi_peer_fragmenter *s, uint64_t now_ns)
{
    kvi_wire_header header = p->header;
    uint32_t before = s->fragmenter.unsent;
    kvi_slice parts[KVI_WIRE_FRAGMENT_PARTS];
    int err;

    header.to_session_id = peer->session_id;
    s->fragmenter.window =
        s->fragmenter.fresh + (flights_of(peer) < kvi_wire_window_size(&peer->window));
    err = kvi_wire_fragmenter_next(&s->fragmenter, &header, now_ns, &p->urgent, parts);
    if (!err) {
        size_t len = parts[0].len + parts[1].len + parts[2].len;

        err = kvi_peers_send_parts(p, peer, parts, KVI_WIRE_FRAGMENT_PARTS, len);
        kvi_link_count(&peer->link, err ? 0 : len, now_ns);
        if (err)
            kvi_wire_window_refused(&peer->window, now_ns);
        else if (s->fragmenter.unsent == before)
            kvi_wire_window_resent(&peer->window, now_ns);
        s->refusals = err ? s->refusals : 0;
        if (err == KV_EBUSY && s->fragmenter.unsent > before && s->refusals < REFUSALS_MAX) {
            kvi_wire_fragmenter_take_back(&s->fragmenter);
            s->refusals++;
            peer->resume_ns = now_ns + REFUSED_PAUSE_NS;
        }
    } else {
        err = KV_ENOTFOUND;
    }
    s->fragmenter.window = s->fragmenter.fresh; /* none is due before the next acknowledgement */
    if (kvi_wire_fragmenter_state(&s->fragmenter) != KVI_WIRE_FRAGMENTER_SENDING) {
        p->dropped += kvi_wire_fragmenter_state(&s->fragmenter) == KVI_WIRE_FRAGMENTER_FAILED;
        fragmenter_free(p, peer, s);
    }
    return err;
}

/** Postpones the repetition of fragments that are still in a queue, behind other traffic. */
static void await_queued(kvi_peers *p, kvi_peer *peer, kvi_wire_fragmenter *s,
                         kvi_peers_queued_fn *is_queued, uint64_t now_ns)
{
    if (kvi_wire_fragmenter_due(s) > now_ns)
        return;
    for (kvi_wire_fragment_in_flight *f = s->flight; f < s->flight + KVI_WIRE_WINDOW; f++)
        if (f->used && f->resends == 0 && f->due_ns <= now_ns &&
            is_queued(p, peer, f->sent_ns, now_ns))
            f->due_ns = now_ns + kvi_max_u64((now_ns - f->sent_ns) / 8, KVI_LINK_QUEUE_NS);
}

/** Sends the fragments that the window allows, one of each envelope in turn. Only the
 *  KVI_PEERS_FRAGMENTERS_MAX oldest envelopes take part, because the peer cannot reassemble many
 *  more at a time. */
static void send_fragments(kvi_peers *p, kvi_peer *peer, kvi_peers_queued_fn *is_queued,
                           uint64_t now_ns)
{
    uint64_t known_ns = p->round_trip_ns ? p->round_trip_ns(p->user, peer->node) : 0;
    uint64_t first_ns = kvi_wire_window_first_timeout_ns(&peer->window, known_ns);
    uint64_t resend_ns = kvi_wire_window_timeout_ns(&peer->window, known_ns);
    bool any = true, refused = false;

    if (now_ns < peer->resume_ns)
        return;
    peer->resume_ns = 0;
    if (!waits_for_acks(peer))
        peer->acked_at = now_ns;
    /* The peer has dropped its fragments by now. */
    if (now_ns - peer->acked_at >= KVI_PEERS_REASSEMBLY_AGE_NS)
        give_up(p, peer);
    KVI_LIST_EACH(n, &peer->fragmenters)
        await_queued(p, peer, &KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link)->fragmenter,
                     is_queued, now_ns);
    while (any && !refused) {
        kvi_list *n = peer->fragmenters.next;

        any = false;
        for (unsigned i = 0; i < KVI_PEERS_FRAGMENTERS_MAX && n != &peer->fragmenters && !refused;
             i++) {
            kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);
            int err;

            n = n->next;
            s->fragmenter.first_ns = first_ns;
            s->fragmenter.resend_ns = resend_ns;
            err = send_one(p, peer, s, now_ns);
            any = any || !err;
            refused = err && err != KV_ENOTFOUND;
        }
    }
}

void kvi_peers_send_fragments(kvi_peers *p, kvi_peers_queued_fn *is_queued, uint64_t now_ns)
{
    KVI_MAP_EACH(i, &p->map) {
        kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        if (peer->fragmenter_count > 0)
            send_fragments(p, peer, is_queued, now_ns);
    }
}

uint64_t kvi_peers_fragments_deadline(const kvi_peers *p)
{
    uint64_t first = UINT64_MAX;

    KVI_MAP_EACH(i, &p->map) {
        const kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        KVI_LIST_EACH(n, &peer->fragmenters) {
            const kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

            first = kvi_min_u64(first, peer->resume_ns ? peer->resume_ns
                                                       : kvi_wire_fragmenter_due(&s->fragmenter));
        }
    }
    return first;
}

void kvi_peers_expire(kvi_peers *p)
{
    if (p->now_ns < p->expire_at)
        return;
    p->expire_at = p->now_ns + KVI_PEERS_EXPIRE_NS;
    KVI_MAP_EACH(i, &p->map) {
        kvi_wire_reassembler *gather = ((kvi_peer *)kvi_map_at(&p->map, i)->value)->reassembler;

        if (gather) {
            gather->limits.age_ns =
                p->reassembly_pool.refused ? KVI_PEERS_STALLED_NS : KVI_PEERS_REASSEMBLY_AGE_NS;
            (void)kvi_wire_reassembler_expire(gather, p->now_ns);
            gather->limits.age_ns = KVI_PEERS_REASSEMBLY_AGE_NS;
        }
    }
    p->reassembly_pool.refused = false;
}

/** Handles the report that the peer does not accept an envelope as long as this one. */
static void too_long(kvi_peers *p, kvi_peer *peer, uint64_t id)
{
    KVI_LIST_EACH(n, &peer->fragmenters) {
        kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

        if (s->fragmenter.id == id) {
            kvi_peer_note_oversized(p, peer, s->label, s->fragmenter.len);
            fragmenter_free(p, peer, s);
            return;
        }
    }
}

void kvi_peers_receive_fragment_ack(kvi_peers *p, kvi_peer *peer, const kvi_wire_fragment_ack *ack,
                                    uint64_t now_ns)
{
    if (ack->index == KVI_WIRE_FRAGMENT_TOO_LONG) {
        too_long(p, peer, ack->id);
        return;
    }
    KVI_LIST_EACH(n, &peer->fragmenters) {
        kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

        uint64_t sent_ns =
            s->fragmenter.id == ack->id ? kvi_wire_fragmenter_ack(&s->fragmenter, ack->index) : 0;

        if (s->fragmenter.id == ack->id)
            peer->acked_at = now_ns;
        if (sent_ns != 0)
            kvi_wire_window_acked(&peer->window, sent_ns, now_ns,
                                  s->fragmenter.len / s->fragmenter.count);
    }
}
