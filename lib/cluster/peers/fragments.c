/*
 * Sends envelopes that are longer than the transport's messages in fragments (wire/fragment.h).
 */
#include "cluster/peers/impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Roughly the fewest bytes that an envelope with one object needs in addition to the object and its
 * key. */
#define OBJECT_OVERHEAD  (KVI_WIRE_HEADER_LEN + 32u)
/* If a full transport refuses a new fragment, the fragment is tried again after this pause, and
 * does not count as sent. After REFUSALS_MAX refusals in a row it does count as sent, so that the
 * transfer of the envelope can fail. */
#define REFUSED_PAUSE_NS (20 * KVI_MS_NS)
#define REFUSALS_MAX     100u
/* A link may always have this many fragments of client requests in flight, however small its send
 * window is. A link that has had no long queue lately may have twice as many. */
#define FLIGHTS_MIN      2u
/* The most fragments of a background envelope, unless the transport's message limit forces more. */
#define PIECES_MAX       512u
/* Added to the round trip to get the retransmission timeout of a fragment. */
#define MARGIN_NS        (100 * KVI_MS_NS)

static void fragmenter_free(kvi_peers *p, kvi_peer *peer, kvi_peer_fragmenter *s)
{
    kvi_list_remove(&s->link);
    KVI_ASSERT(peer->fragmenter_count > 0);
    peer->fragmenter_count--;
    peer->link.flying = 0; /* the next flush recomputes it */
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

/* Returns true if messages of this kind are requests, so that their ids are chosen by this node. */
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

/** Returns true if there is memory for another fragmented envelope of len bytes to the peer. For
 *  fairness, the peer's queued envelopes plus this one must not exceed the memory that is free. */
static bool fits(const kvi_peers *p, const kvi_peer *peer, size_t len)
{
    size_t share =
        p->fragmenter_bytes_max - kvi_min_size(p->fragmenter_bytes, p->fragmenter_bytes_max);

    return len <= share && (peer->fragmenter_count == 0 || peer->fragmenter_bytes + len <= share);
}

static void give_up(kvi_peers *p, kvi_peer *peer)
{
    p->dropped += peer->fragmenter_count;
    kvi_peer_drop_fragmented(p, peer);
}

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
    size_t most = kvi_peers_whole_max(p, peer), len = envelope->len + tail.bytes.len;
    kvi_peer_fragmenter *s = NULL;

    /* If the envelope exceeds the limit by itself, waiting cannot help. */
    if (len > p->fragmenter_bytes_max) {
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
    s->label = peer->first; /* the envelope has no other message, except a client's SESSION */
    if (s->label.background)
        most = (size_t)kvi_min_u64(
            most, kvi_max_u64(kvi_peers_background_window(p, peer) / 2, len / PIECES_MAX));
    if (kvi_wire_fragmenter_init(&s->fragmenter, p->next_fragmenter_id++, envelope, tail, most,
                                 KVI_PEERS_UNMEASURED_NS)) {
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

/* Returns the bytes of the fragments in flight: those of background work if `background` is set,
 * else those of requests. Retransmitted fragments are left out, so that they do not block new
 * ones. */
static uint64_t flying_bytes(const kvi_peer *peer, bool background)
{
    uint64_t bytes = 0;

    KVI_LIST_EACH(n, &peer->fragmenters) {
        const kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);

        if (s->label.background == background)
            bytes += s->fragmenter.fresh * (s->fragmenter.len / s->fragmenter.count);
    }
    return bytes;
}

static bool has_space(const kvi_peers *p, const kvi_peer *peer, const kvi_peer_fragmenter *s,
                      uint64_t now_ns)
{
    uint64_t len = s->fragmenter.len / s->fragmenter.count;
    uint64_t least = (uint64_t)kvi_peers_whole_max(p, peer) * FLIGHTS_MIN *
                     (kvi_link_is_narrow(&peer->link, now_ns) ? 1 : 2);

    return flying_bytes(peer, s->label.background) + len <=
           (s->label.background ? kvi_max_u64(kvi_peers_background_window(p, peer), len)
                                : kvi_max_u64(kvi_link_window(&peer->link, now_ns), least));
}

/* Returns the timeout of a fragment. trip_ns: a round trip of the link; 0: none is known. */
static uint64_t timeout_ns(const kvi_peers *p, const kvi_peer *peer, uint64_t trip_ns)
{
    uint64_t known_ns = p->round_trip_ns ? p->round_trip_ns(p->user, peer->node) : 0;

    return kvi_max_u64(trip_ns + trip_ns / 2, known_ns) +
           (trip_ns ? MARGIN_NS : KVI_PEERS_UNMEASURED_NS);
}

/* Backs off the timeout when a fragment is resent. If the link has given no sample for two
 * timeouts, its round trip may have grown, which only a longer timeout can reveal (Karn and
 * Partridge, "Improving round-trip time estimates in reliable transport protocols", 1987). */
static void note_resent(kvi_link *l, const kvi_wire_fragmenter *s, uint64_t now_ns)
{
    if (now_ns - l->sampled_ns < 2 * s->first_ns)
        return;
    kvi_recent_note_greatest(&l->longest_ns, kvi_min_u64(s->first_ns, KVI_LINK_STALLED_NS), now_ns);
    l->carried = (kvi_recent){0};
}

/** Sends one fragment of an envelope. Frees the envelope if its transfer is complete or has failed.
 *  KV_ENOTFOUND: no fragment is due. Other errors are those of the transport. */
static int send_one(kvi_peers *p, kvi_peer *peer, kvi_peer_fragmenter *s, uint64_t now_ns)
{
    kvi_wire_header header = p->header;
    uint32_t before = s->fragmenter.unsent;
    kvi_slice parts[KVI_WIRE_FRAGMENT_PARTS];
    int err;

    header.to_session_id = peer->session_id;
    s->fragmenter.window = s->fragmenter.fresh + has_space(p, peer, s, now_ns);
    err = kvi_wire_fragmenter_next(&s->fragmenter, &header, now_ns, &p->urgent, parts);
    if (!err) {
        size_t len = parts[0].len + parts[1].len + parts[2].len;

        err = kvi_peers_send_parts(p, peer, parts, KVI_WIRE_FRAGMENT_PARTS, len);
        if (!err)
            kvi_link_count(&peer->link, len, KVI_LINK_FRAGMENT, peer->idle_ns, now_ns);
        if (!err && s->fragmenter.unsent == before)
            note_resent(&peer->link, &s->fragmenter, now_ns);
        s->refusals = err ? s->refusals : 0;
        if (err == KV_EBUSY && s->fragmenter.unsent > before && s->refusals < REFUSALS_MAX) {
            kvi_wire_fragmenter_take_back(&s->fragmenter);
            s->refusals++;
            peer->resume_ns = now_ns + REFUSED_PAUSE_NS;
        }
    } else {
        err = KV_ENOTFOUND;
    }
    /* Close the window, so that no new fragment is sent before the next call. */
    s->fragmenter.window = s->fragmenter.fresh;
    if (kvi_wire_fragmenter_state(&s->fragmenter) != KVI_WIRE_FRAGMENTER_SENDING) {
        p->dropped += kvi_wire_fragmenter_state(&s->fragmenter) == KVI_WIRE_FRAGMENTER_FAILED;
        fragmenter_free(p, peer, s);
    }
    return err;
}

/** Postpones the resending of fragments that still wait in a send queue, behind other traffic. */
static void await_queued(kvi_peers *p, kvi_peer *peer, kvi_wire_fragmenter *s,
                         kvi_peers_queued_fn *is_queued, uint64_t now_ns)
{
    const kvi_link *l = &peer->link;

    if (kvi_wire_fragmenter_due(s) > now_ns)
        return;
    for (kvi_wire_fragment_in_flight *f = s->flight; f < s->flight + KVI_WIRE_WINDOW; f++) {
        if (!f->used || f->resends > 0 || f->due_ns > now_ns)
            continue;
        if (l->sampled_ns - l->took_ns < f->sent_ns && now_ns < l->sampled_ns + s->first_ns)
            /* Postpone the resend, because earlier fragments are still arriving. */
            f->due_ns = l->sampled_ns + s->first_ns;
        else if (is_queued(p, peer, f->sent_ns, now_ns))
            f->due_ns = now_ns + kvi_max_u64((now_ns - f->sent_ns) / 8, REFUSED_PAUSE_NS);
    }
}

/** Sends the fragments that the window allows. The peer reassembles only a few envelopes at a time,
 *  so only the oldest KVI_PEERS_FRAGMENTERS_MAX envelopes of each class are sent. The two classes
 *  are requests and background work. Envelopes of requests are interleaved; background envelopes go
 *  one after the other. */
static void send_fragments(kvi_peers *p, kvi_peer *peer, kvi_peers_queued_fn *is_queued,
                           uint64_t now_ns)
{
    uint64_t longest_ns = kvi_recent_greatest(&peer->link.longest_ns, now_ns, 0);
    uint64_t first_ns = timeout_ns(p, peer, longest_ns);
    uint64_t resend_ns = timeout_ns(p, peer, kvi_min_u64(longest_ns, peer->link.took_ns));
    bool any = true, refused = false;

    if (now_ns < peer->resume_ns)
        return;
    peer->resume_ns = 0;
    if (!waits_for_acks(peer))
        peer->acked_at = now_ns;
    /* After this long without an acknowledgement, the peer has dropped its partial envelopes. */
    if (now_ns - peer->acked_at >= KVI_PEERS_REASSEMBLY_AGE_NS)
        give_up(p, peer);
    KVI_LIST_EACH(n, &peer->fragmenters)
        await_queued(p, peer, &KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link)->fragmenter,
                     is_queued, now_ns);
    while (any && !refused) {
        kvi_list *n = peer->fragmenters.next;
        unsigned seen[2] = {0, 0};

        any = false;
        while (n != &peer->fragmenters && !refused) {
            kvi_peer_fragmenter *s = KVI_CONTAINER_OF(n, kvi_peer_fragmenter, link);
            bool background = s->label.background;
            int err;

            n = n->next;
            if (seen[background]++ >= KVI_PEERS_FRAGMENTERS_MAX)
                continue;
            s->fragmenter.first_ns = first_ns;
            s->fragmenter.resend_ns = resend_ns;
            do
                err = send_one(p, peer, s, now_ns);
            while (!err && background);
            any = any || !err;
            refused = err && err != KV_ENOTFOUND;
        }
    }
    peer->link.flying = flying_bytes(peer, false) + flying_bytes(peer, true);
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
            kvi_link_sample(&peer->link, sent_ns, s->fragmenter.len / s->fragmenter.count, now_ns);
    }
}
