/*
 * Handles incoming gossip messages, and treats other traffic from a member as a sign of life. See
 * gossip_impl.h.
 */
#include "cluster/gossip/gossip_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Where the answers to a message go: normally to the sender's known address. If the sender has no
 * slot in the gossip table, or its slot has another session or address, the answers go to the
 * address that the message names. So a node that runs on an old copy of a directory gets the
 * answer, and learns of the newer session. */
typedef struct reply_to {
    kvi_gossip_slot *slot; /* NULL: the sender could not be added to the table of members */
    uint64_t node;
    const char *address;
    char named[KVI_GOSSIP_ADDRESS_MAX + 1];
} reply_to;

static void reply(kvi_gossip *g, const reply_to *to, const kvi_gossip_outgoing *letter,
                  const kvi_gossip_port *port)
{
    /* If the address is not the sender's known one, send with node id 0 (any node). A failure to
     * reach that address then does not count against the known node. */
    uint64_t node = to->address == to->named ? 0 : to->node;

    kvi_gossip_send(g, to->slot, node, to->address, letter, port);
}

static void answer_ping(kvi_gossip *g, const kvi_gossip_message *m, const reply_to *to,
                        const kvi_gossip_port *port)
{
    kvi_gossip_outgoing pong = {.kind = KVI_GOSSIP_PONG, .seq = m->seq, .answer = true};

    pong.subject = g->node_id;
    reply(g, to, &pong, port);
}

/* Updates the round-trip time and its deviation by Jacobson's estimator. */
static void measure(kvi_gossip_slot *s, uint64_t rtt_ns)
{
    uint32_t us = (uint32_t)kvi_min_u64(kvi_max_u64(rtt_ns / 1000, 1), UINT32_MAX / 8);
    uint32_t error = us > s->rtt_us ? us - s->rtt_us : s->rtt_us - us;

    s->rtt_recent_us = s->rtt_us == 0 ? us : (uint32_t)kvi_min_u64(us, s->rtt_last_us);
    s->rtt_last_us = us;
    if (s->rtt_us == 0) {
        s->rtt_us = us;
        s->rtt_dev_us = us / 2;
        return;
    }
    s->rtt_dev_us = (uint32_t)((UINT64_C(3) * s->rtt_dev_us + error) / 4);
    s->rtt_us = (uint32_t)kvi_max_u64((UINT64_C(7) * s->rtt_us + us) / 8, 1);
}

/* As a relay, forwards the target's pong to the node that requested the indirect probe. */
static void pass_on(kvi_gossip *g, const kvi_gossip_message *m, const kvi_gossip_port *port)
{
    for (uint32_t i = 0; i < KVI_GOSSIP_RELAYS_MAX; i++) {
        kvi_gossip_relay *relay = &g->relays[i];
        kvi_gossip_outgoing pong = {.kind = KVI_GOSSIP_PONG, .answer = true};
        kvi_gossip_slot *s;

        if (relay->for_node == 0 || relay->seq != m->seq || relay->target != m->sender.node)
            continue;
        s = kvi_gossip_table_find(&g->table, relay->for_node);
        pong.seq = relay->for_seq;
        pong.subject = relay->target;
        relay->for_node = 0;
        if (s)
            kvi_gossip_send(g, s, s->node, s->address, &pong, port);
        return;
    }
}

static void take_pong(kvi_gossip *g, const kvi_gossip_message *m, kvi_gossip_slot *from,
                      const kvi_gossip_port *port)
{
    bool direct = m->subject == m->sender.node;

    if (direct && from)
        from->misses = 0;
    if (m->seq == 0)
        return;
    /* Measure the round trip even if the pong is late. */
    if (direct && from && from->probe_seq == m->seq) {
        measure(from, g->now_ns - from->probe_ns);
        from->probe_seq = 0;
    }
    if (g->probe.node == m->subject && g->probe.seq == m->seq) {
        g->probe.answered = true;
    } else if (direct) {
        pass_on(g, m, port);
    }
}

static kvi_gossip_relay *free_relay(kvi_gossip *g)
{
    for (uint32_t i = 0; i < KVI_GOSSIP_RELAYS_MAX; i++) {
        if (g->relays[i].for_node == 0)
            return &g->relays[i];
    }
    return NULL;
}

static void ping_for(kvi_gossip *g, const kvi_gossip_message *m, const reply_to *to,
                     const kvi_gossip_port *port)
{
    kvi_gossip_slot *s = kvi_gossip_table_find(&g->table, m->subject);
    kvi_gossip_relay *relay = free_relay(g);
    kvi_gossip_outgoing nack = {.kind = KVI_GOSSIP_NACK, .seq = m->seq, .answer = true};
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING, .subject = m->subject, .answer = true};

    nack.subject = m->subject;
    if (!s || !s->address || !relay) {
        reply(g, to, &nack, port);
        return;
    }
    /* Extend the used part of `relays` if this slot was just past it. */
    if (relay == &g->relays[g->relays_end])
        g->relays_end++;
    relay->for_node = to->node;
    relay->for_seq = m->seq;
    relay->target = s->node;
    relay->seq = ping.seq = kvi_gossip_next_seq(g);
    /* If the target stays silent, this node's negative answer must reach the requesting node before
     * that node's gossip period ends. */
    relay->due_ns = g->now_ns + kvi_min_u64(kvi_gossip_timeout_ns(g, s),
                                            KVI_GOSSIP_TIMEOUT_RELAY(g->period_ns));
    kvi_gossip_send(g, s, s->node, s->address, &ping, port);
}

/* Requests missing records at once by sending a digest. Otherwise digests are compared only once
 * per period. A node that has just started would then need a minute to get the records of 1,000
 * members, and a whole period to get the record of a dead member. */
static void fetch(kvi_gossip *g, kvi_gossip_slot *sender, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing sync = {.kind = KVI_GOSSIP_SYNC, .fetch = true};
    kvi_gossip_slot *s = kvi_gossip_pick(g, 0);

    if (!s)
        s = sender;
    if (s)
        kvi_gossip_send(g, s, s->node, s->address, &sync, port);
}

/* Answers a message. fresh: the message had a gossip record of a member for which this node had
 * none. */
static void act(kvi_gossip *g, const kvi_gossip_message *m, const reply_to *to, bool fresh,
                const kvi_gossip_port *port)
{
    kvi_gossip_outgoing more = {.answer = true, .differ = m};

    switch (m->kind) {
    case KVI_GOSSIP_PING:
    case KVI_GOSSIP_PONG:
        if (m->kind == KVI_GOSSIP_PING)
            answer_ping(g, m, to, port);
        else
            take_pong(g, m, to->slot, port);
        if (fresh && g->fetches == 0)
            fetch(g, to->slot, port);
        break;
    case KVI_GOSSIP_PING_REQUEST:
        ping_for(g, m, to, port);
        break;
    case KVI_GOSSIP_NACK:
        if (g->probe.node == m->subject && g->probe.seq == m->seq && m->seq != 0)
            g->probe.nacks++;
        break;
    case KVI_GOSSIP_SYNC:
    case KVI_GOSSIP_SYNC_ANSWER:
        if (!kvi_gossip_differs(g, m))
            break;
        /* While its records agree with those of other nodes, this node sends coarse digests, which
         * have few hash sums. Each such sum covers more records than an answer can hold, so ask
         * again with a full digest. */
        fresh |= kvi_gossip_is_calm(g);
        g->differed = g->period;
        more.kind = m->kind == KVI_GOSSIP_SYNC ? KVI_GOSSIP_SYNC_ANSWER : KVI_GOSSIP_TELL;
        if (fresh && m->kind == KVI_GOSSIP_SYNC_ANSWER)
            fetch(g, to->slot, port);
        else
            reply(g, to, &more, port);
        break;
    case KVI_GOSSIP_TELL:
    default:
        break;
    }
    /* If the sender is recorded as suspected or dead, or its message is outdated, ping it so that
     * it can refute the record. After a PING, the pong has already carried that record. */
    if (to->slot && (to->slot->behind || to->slot->state != KVI_GOSSIP_ALIVE) &&
        m->kind != KVI_GOSSIP_PING)
        kvi_gossip_ping_now(g, to->slot, port);
}

static bool lacks(const kvi_gossip *g, uint64_t node)
{
    const kvi_gossip_slot *s = kvi_gossip_table_find(&g->table, node);

    return s && s->state == KVI_GOSSIP_UNKNOWN;
}

/* Merges the records and heartbeats of a message. Returns true if this node lacked one of the
 * records. */
static bool learn_all(kvi_gossip *g, const kvi_gossip_message *m, const kvi_gossip_port *port)
{
    const uint8_t *at = m->records;
    bool fresh = false;
    kvi_gossip_record record;

    for (uint32_t i = 0; i < m->record_count; i++) {
        bool lacked;

        kvi_gossip_next_record(m, &at, &record);
        lacked = lacks(g, record.node);
        if (kvi_gossip_merge(g, &record, m, port) != KVI_GOSSIP_MERGE_ACCEPTED || !lacked)
            continue;
        fresh = true;
        /* Other nodes have this record already, so send it only once, at the lowest priority. */
        if (m->kind == KVI_GOSSIP_SYNC_ANSWER)
            kvi_gossip_table_queue(&g->table, kvi_gossip_table_find(&g->table, record.node),
                                   KVI_GOSSIP_RECORD_SENDS_MAX - 1);
    }
    at = m->beats;
    for (uint32_t i = 0; i < m->beat_count; i++) {
        kvi_gossip_slot *s;
        uint64_t node, beat;

        kvi_gossip_next_beat(m, &at, &node, &beat);
        s = kvi_gossip_table_find(&g->table, node);
        if (s)
            s->reported_beat = kvi_max_u64(s->reported_beat, beat);
    }
    return fresh;
}

static kvi_gossip_slot *learn_sender(kvi_gossip *g, const kvi_gossip_message *m,
                                     const kvi_gossip_port *port)
{
    enum kvi_gossip_merge_result learnt = kvi_gossip_merge(g, &m->sender, m, port);
    kvi_gossip_slot *s = kvi_gossip_table_find(&g->table, m->sender.node);

    if (!s)
        return NULL;
    /* Duplicates, reordered messages and those of another session are not signs of life. */
    if (s->session_id == m->sender.session_id && m->heartbeat > s->beat) {
        s->beat = m->heartbeat;
        s->heard_ns = g->now_ns;
        s->behind = learnt == KVI_GOSSIP_MERGE_OLD;
    } else if (s->session_id != m->sender.session_id) {
        s->behind = true;
    }
    return s;
}

/* Returns true if the slot has the sender's session and address. The session alone is not enough: a
 * slot restored after this node's restart has the address from the ring document. */
static bool is_known_sender(const kvi_gossip_slot *s, const kvi_gossip_record *sender)
{
    return s && s->session_id == sender->session_id &&
           kvi_slice_eq(sender->address, kvi_slice_of(s->address, s->address_len));
}

bool kvi_gossip_is_from(kvi_slice body, const char *address)
{
    kvi_gossip_message m;

    return kvi_gossip_decode(body, &m) == KV_OK &&
           kvi_slice_eq(m.sender.address, kvi_slice_of_text(address));
}

int kvi_gossip_receive(kvi_gossip *g, uint64_t now_ns, uint64_t from, kvi_slice body,
                       const kvi_gossip_port *port)
{
    kvi_gossip_message m;
    reply_to to;
    bool fresh;
    int r = kvi_gossip_decode(body, &m);

    if (r != KV_OK)
        return r;
    if (m.sender.node != from)
        return kvi_error_set(
            KV_ECORRUPT, "a gossip message names another sender than the node that has sent it");
    kvi_gossip_set_time(g, now_ns);
    /* Answer even a ping that is meant for the node that had this address before. If members have
     * swapped their addresses, such pings may be all that they receive from each other. The pong
     * names this node, so it does not count as an answer of the intended node. */
    if (from == g->node_id)
        return KV_OK;
    fresh = lacks(g, from);
    (void)learn_sender(g, &m, port);
    fresh |= learn_all(g, &m, port);
    /* The slot is looked up only now, because merging records moves slots. */
    to.slot = kvi_gossip_table_find(&g->table, from);
    to.node = from;
    to.address = is_known_sender(to.slot, &m.sender) ? to.slot->address : to.named;
    if (to.address == to.named) {
        memcpy(to.named, m.sender.address.data, m.sender.address.len);
        to.named[m.sender.address.len] = '\0';
    }
    act(g, &m, &to, fresh, port);
    return KV_OK;
}

void kvi_gossip_sign_of_life(kvi_gossip *g, uint64_t now_ns, uint64_t node, uint64_t session_id,
                             const kvi_gossip_port *port)
{
    kvi_gossip_slot *s;

    kvi_gossip_set_time(g, now_ns);
    s = kvi_gossip_table_find(&g->table, node);
    if (!s)
        return;
    if (s->session_id == session_id) {
        s->heard_ns = g->now_ns;
        if (s->state == KVI_GOSSIP_ALIVE && s->misses < KVI_GOSSIP_MISSES_MAX)
            return;
    }
    /* The member seems to be away, but has sent a message. It may not know that it is suspected, it
     * may have restarted, or the link may work again. A ping resolves each case. */
    kvi_gossip_ping_now(g, s, port);
}

void kvi_gossip_suspect(kvi_gossip *g, uint64_t now_ns, uint64_t node, const kvi_gossip_port *port)
{
    kvi_gossip_slot *s;

    kvi_gossip_set_time(g, now_ns);
    s = kvi_gossip_table_find(&g->table, node);
    if (s)
        kvi_gossip_suspect_slot(g, s, port);
}
