/*
 * Outgoing messages: their limit per period, and the records that each carries. See gossip_impl.h.
 *
 * Records that were sent less often go first, and a record that was sent often enough is sent no
 * more. So the cost of a message depends on what it carries, not on the number of members.
 */
#include "cluster/gossip/gossip_impl.h"
#include "system/base/check.h"

static kvi_gossip_record record_of(const kvi_gossip_slot *s)
{
    kvi_gossip_record r = {
        .node = s->node,
        .session_id = s->session_id,
        .by = s->by,
        .incarnation = s->incarnation,
        .state = (enum kvi_gossip_state)s->state,
        .address = kvi_slice_of(s->address, s->address_len),
    };

    return r;
}

/* Returns the number of parts of an outgoing digest: about one for every eight members, or the
 * minimum if no records have differed lately. */
static uint32_t parts_reported(const kvi_gossip *g)
{
    uint32_t n = 4;

    if (kvi_gossip_is_calm(g))
        return n;
    while (n < KVI_GOSSIP_SUMS_MAX && n < g->table.count / 8)
        n *= 2;
    return n;
}

/* Returns the hash sum of one part of the gossip digest, including this node's own gossip
 * record. */
static uint32_t own_sum(const kvi_gossip *g, uint32_t part)
{
    uint32_t sum = g->table.sums[part];

    if (part == kvi_gossip_part_of(g->node_id))
        sum += kvi_gossip_sum_of(g->node_id, g->session_id, g->incarnation, KVI_GOSSIP_ALIVE);
    return sum;
}

static void fold(const kvi_gossip *g, uint32_t count, uint32_t *sums)
{
    KVI_ASSERT(count > 0 && (count & (count - 1)) == 0);
    memset(sums, 0, count * sizeof *sums);
    for (uint32_t i = 0; i < KVI_GOSSIP_SUMS_MAX; i++)
        sums[i & (count - 1)] += own_sum(g, i);
}

bool kvi_gossip_differs(const kvi_gossip *g, const kvi_gossip_message *m)
{
    uint32_t sums[KVI_GOSSIP_SUMS_MAX];

    if (m->sum_count == 0)
        return false;
    fold(g, m->sum_count, sums);
    for (uint32_t i = 0; i < m->sum_count; i++) {
        if (sums[i] != kvi_gossip_sum(m, i))
            return true;
    }
    return false;
}

static void write_beats(kvi_gossip *g, kvi_gossip_writer *w)
{
    kvi_gossip_table *t = &g->table;
    uint32_t sent = 0;

    if (t->count > KVI_GOSSIP_BEATS_MEMBERS)
        return;
    for (uint32_t i = 0; i < t->count && sent < KVI_GOSSIP_MESSAGE_BEATS; i++) {
        const kvi_gossip_slot *s = &t->slots[t->by_id[g->beat_cursor++ % t->count]];
        uint64_t beat = kvi_max_u64(s->beat, s->reported_beat);

        if (s->state != KVI_GOSSIP_ALIVE || beat == 0)
            continue;
        if (!kvi_gossip_write_beat(w, s->node, beat))
            return;
        sent++;
    }
}

/* Writes the member records of those parts of the digest whose sums differ from the sums in m.
 * Starts at a random part. */
static void write_differing(kvi_gossip *g, kvi_gossip_writer *w, const kvi_gossip_message *m)
{
    uint32_t sums[KVI_GOSSIP_SUMS_MAX];
    uint32_t start = (uint32_t)kvi_rng_below(&g->rng, KVI_GOSSIP_SUMS_MAX);

    fold(g, m->sum_count, sums);
    for (uint32_t n = 0; n < KVI_GOSSIP_SUMS_MAX; n++) {
        uint32_t part = (start + n) % KVI_GOSSIP_SUMS_MAX, at = part & (m->sum_count - 1);

        if (sums[at] == kvi_gossip_sum(m, at))
            continue;
        for (uint32_t i = g->table.parts[part].first; i != KVI_GOSSIP_NONE;) {
            const kvi_gossip_slot *s = &g->table.slots[i];
            kvi_gossip_record r = record_of(s);

            if (s->sum != 0 && !kvi_gossip_write_record(w, &r))
                return;
            i = s->part_next;
        }
    }
}

static void write_queued(kvi_gossip *g, kvi_gossip_writer *w)
{
    kvi_gossip_table *t = &g->table;
    kvi_gossip_slot *sent[KVI_GOSSIP_MESSAGE_RECORDS_MAX], *s;
    uint32_t limit = KVI_GOSSIP_RECORD_SENDS_MIN + (kvi_gossip_log2(t->count) + 1) / 2;
    uint32_t n = 0;

    while (n < KVI_GOSSIP_MESSAGE_RECORDS_MAX && (s = kvi_gossip_table_unqueue(t)) != NULL) {
        kvi_gossip_record r = record_of(s);

        if (!kvi_gossip_write_record(w, &r)) {
            kvi_gossip_table_requeue(t, s, limit);
            break;
        }
        s->sends++;
        sent[n++] = s;
    }
    /* Requeue the sent records only now, so that no record appears in the message twice. */
    for (uint32_t i = 0; i < n; i++)
        kvi_gossip_table_requeue(t, sent[i], limit);
}

static void write_records(kvi_gossip *g, kvi_gossip_writer *w, kvi_gossip_slot *s,
                          const kvi_gossip_outgoing *letter)
{
    /* The record about the receiver goes first if its state is SUSPECT or DEAD, or if the record is
     * newer than the receiver's last message. Only the receiver can refute that record. */
    if (s && s->state != KVI_GOSSIP_UNKNOWN && (s->state != KVI_GOSSIP_ALIVE || s->behind)) {
        kvi_gossip_record r = record_of(s);

        s->behind = !kvi_gossip_write_record(w, &r);
    }
    if (letter->report) {
        kvi_gossip_record r = record_of(s);

        r.state = KVI_GOSSIP_SUSPECT;
        r.by = letter->report->by;
        (void)kvi_gossip_write_record(w, &r); /* it fits, as the message has no digest */
    }
    if (letter->differ)
        write_differing(g, w, letter->differ);
    write_queued(g, w);
}

/* Returns the counter to which a message is charged, to limit the messages per gossip period.
 * Distant nodes have their own counter, because hundreds of them may contact a node that has just
 * restarted. With a shared limit, that node could not answer the probes of its neighbours. */
static uint32_t *counter_of(kvi_gossip *g, const kvi_gossip_slot *to,
                            const kvi_gossip_outgoing *letter)
{
    if (letter->fetch)
        return &g->fetches;
    return to && kvi_gossip_is_distant(g, to) ? &g->sent_distant : &g->sent;
}

void kvi_gossip_send(kvi_gossip *g, kvi_gossip_slot *s, uint64_t node, const char *address,
                     const kvi_gossip_outgoing *letter, const kvi_gossip_port *port)
{
    const uint32_t for_answers = KVI_GOSSIP_PERIOD_MESSAGES - KVI_GOSSIP_PERIOD_OWN;
    uint32_t *used = counter_of(g, s, letter);
    uint32_t limit = letter->fetch    ? KVI_GOSSIP_PERIOD_FETCHES
                     : letter->answer ? for_answers
                                      : KVI_GOSSIP_PERIOD_MESSAGES;
    bool lean = letter->answer && *used >= for_answers / 2;
    bool sums = letter->kind == KVI_GOSSIP_SYNC || letter->kind == KVI_GOSSIP_SYNC_ANSWER;
    uint32_t ours[KVI_GOSSIP_SUMS_MAX];
    uint32_t sum_count = sums ? parts_reported(g) : 0;
    kvi_gossip_message header = {.kind = letter->kind, .seq = letter->seq};
    kvi_gossip_writer w;

    if (!address || *used >= limit)
        return;
    ++*used;
    header.subject = letter->subject;
    header.heartbeat = ++g->beat;
    header.sender.node = g->node_id;
    header.sender.session_id = g->session_id;
    header.sender.incarnation = g->incarnation;
    header.sender.state = KVI_GOSSIP_ALIVE;
    header.sender.address = kvi_slice_of(g->address, g->address_len);
    kvi_gossip_write_begin(&w, g->out, g->message_max, &header);
    if (sums)
        fold(g, sum_count, ours);
    kvi_gossip_write_sums(&w, ours, sum_count);
    kvi_gossip_write_beats(&w);
    if (!lean && (letter->kind == KVI_GOSSIP_PING || letter->kind == KVI_GOSSIP_PONG))
        write_beats(g, &w);
    kvi_gossip_write_records(&w);
    if (!lean)
        write_records(g, &w, s, letter);
    port->send(port->user, node, address, kvi_gossip_write_finish(&w));
}

void kvi_gossip_ping_now(kvi_gossip *g, kvi_gossip_slot *s, const kvi_gossip_port *port)
{
    kvi_gossip_outgoing ping = {.kind = KVI_GOSSIP_PING, .subject = s->node};

    if (s->contacted == g->period)
        return;
    s->contacted = g->period;
    kvi_gossip_send(g, s, s->node, s->address, &ping, port);
}

static bool may_be_picked(const kvi_gossip_slot *s, uint64_t except)
{
    return s && s->state == KVI_GOSSIP_ALIVE && s->node != except && s->address;
}

kvi_gossip_slot *kvi_gossip_pick(kvi_gossip *g, uint64_t except)
{
    kvi_gossip_table *t = &g->table;
    uint32_t count = g->neighbour_count, first;

    if (t->alive == 0)
        return NULL;
    first = count > 0 ? (uint32_t)kvi_rng_below(&g->rng, count) : 0;
    for (uint32_t i = 0; i < count; i++) {
        kvi_gossip_slot *s = kvi_gossip_table_find(t, g->neighbours[(first + i) % count].node);

        if (may_be_picked(s, except))
            return s;
    }
    for (uint32_t i = 0; i < KVI_GOSSIP_PICK_DRAWS; i++) {
        kvi_gossip_slot *s = &t->slots[t->by_id[kvi_rng_below(&g->rng, t->count)]];

        if (may_be_picked(s, except))
            return s;
    }
    return NULL;
}
