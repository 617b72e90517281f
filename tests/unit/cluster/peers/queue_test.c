/*
 * What a node sends while a link has a long queue (peers/peers.h, 10 to 12). The transport only
 * counts, and the tests say what the receipts have shown.
 */
#include <criterion/criterion.h>

#include "cluster/peers/impl.h"
#include "support/check.h"

#define QUEUE_TEST(name) Test(peers_queue, name, .init = begin, .fini = end)

#define MS KVI_MS_NS

static kvi_mem mem;
static kvi_peers peers;
static kvi_peer *peer;
static kv_transport transport;
static uint64_t now_ns;
static unsigned sent[2]; /* by urgency */
static size_t sent_bytes[2];
static int answer;         /* of the transport */
static bool one_at_a_time; /* it is full after each message */

static int count(void *self, const char *address, const kv_slice *parts, size_t n, int urgency)
{
    (void)self, (void)address;
    if (answer)
        return answer;
    sent[urgency]++;
    for (size_t i = 0; i < n; i++)
        sent_bytes[urgency] += parts[i].len;
    answer = one_at_a_time ? KV_EBUSY : KV_OK;
    return KV_OK;
}

static void begin(void)
{
    kvi_mem_init(&mem, NULL);
    kvi_peers_init(&peers, &mem, (size_t)1 << 20);
    transport = (kv_transport)KV_TRANSPORT_INIT;
    transport.max_message = (size_t)1 << 20;
    transport.send = count;
    peers.transport = &transport;
    OK(kvi_peers_add(&peers, 2, "other", true, &peer));
    now_ns = KVI_MINUTE_NS;
    answer = KV_OK;
    one_at_a_time = false;
    for (unsigned i = 0; i < 2; i++)
        sent_bytes[i] = sent[i] = 0;
}

static void end(void)
{
    kvi_peers_deinit(&peers);
}

/* Lets a receipt return now that has waited in a queue for this long. */
static void find_queue(uint64_t ns)
{
    peer->link.confirmed_ns = now_ns - ns;
    peer->link.returned_ns = now_ns;
    peers.long_queue_until_ns = ns > KVI_LINK_LONG_QUEUE_NS ? now_ns + KVI_SECOND_NS : 0;
}

static void step_with(size_t len)
{
    static const uint8_t BYTES[2 * KVI_PEERS_FRAGMENT_MAX];
    const kvi_wire_message m = {.kind = KVI_WIRE_GOSSIP, .u.gossip = {{BYTES, len}}};

    kvi_peers_send(&peers, peer, &m);
    kvi_peers_flush(&peers, now_ns);
}

QUEUE_TEST(refused_fragment_is_tried_again_shortly)
{
    answer = KV_EBUSY;
    step_with(KVI_PEERS_FRAGMENT_MAX + 1);
    answer = KV_OK;
    cr_assert_gt(kvi_peers_deadline(&peers), now_ns, "the node would spin");
    cr_assert_leq(kvi_peers_deadline(&peers), now_ns + 50 * MS);
    kvi_peers_flush(&peers, kvi_peers_deadline(&peers));
    cr_assert_gt(sent[KV_SEND_NORMAL], 0);
}

QUEUE_TEST(envelope_is_dropped_if_the_transport_stays_full)
{
    const uint64_t end_ns = now_ns + 2 * KVI_PEERS_REASSEMBLY_AGE_NS;

    answer = KV_EBUSY;
    step_with(KVI_PEERS_FRAGMENT_MAX + 1);
    cr_assert_eq(peers.fragmenter_count, 1);
    while (peers.fragmenter_count > 0) {
        now_ns = kvi_max_u64(now_ns + MS, kvi_peers_deadline(&peers));
        cr_assert_lt(now_ns, end_ns, "the envelope is kept for ever");
        kvi_peers_flush(&peers, now_ns);
    }
}

/* The transport takes one fragment at a time, and each is acknowledged when it has left. */
QUEUE_TEST(transport_with_room_for_one_fragment_is_kept_busy)
{
    const uint64_t each_ns = 300 * MS, begun_ns = now_ns;
    kvi_wire_fragment_ack ack = {.id = peers.next_fragmenter_id};
    uint64_t left_ns = now_ns + each_ns;

    transport.max_message = KVI_PEERS_FRAGMENT_MAX / 32;
    one_at_a_time = true;
    for (step_with(KVI_PEERS_FRAGMENT_MAX); peers.fragmenter_count > 0;) {
        now_ns = kvi_min_u64(left_ns, kvi_peers_deadline(&peers));
        if (now_ns == left_ns) {
            kvi_peers_receive_fragment_ack(&peers, peer, &ack, now_ns);
            ack.index++;
            answer = KV_OK;
            left_ns = UINT64_MAX;
        }
        kvi_peers_flush(&peers, now_ns);
        if (left_ns == UINT64_MAX && answer == KV_EBUSY)
            left_ns = now_ns + each_ns;
        cr_assert_leq(now_ns - begun_ns, (ack.index + 1) * (each_ns + 50 * MS), "the link is idle");
    }
    cr_assert_eq(sent[KV_SEND_NORMAL], ack.index);
    cr_assert_gt(ack.index, 32);
}

QUEUE_TEST(short_messages_share_an_envelope_while_requests_wait)
{
    uint64_t first_ns = now_ns;

    find_queue(500 * MS);
    peers.crowded = true;
    for (unsigned i = 0; i < 10; i++, now_ns += MS)
        step_with(20);
    cr_assert_eq(sent[KV_SEND_NORMAL] + sent[KV_SEND_URGENT], 0);
    cr_assert_eq(kvi_peers_deadline(&peers), first_ns + KVI_PEERS_HOLD_MAX_NS);
    kvi_peers_flush(&peers, kvi_peers_deadline(&peers));
    cr_assert_eq(sent[KV_SEND_NORMAL], 1);
    cr_assert_eq(kvi_peers_deadline(&peers), UINT64_MAX);
}

QUEUE_TEST(nothing_else_is_held)
{
    find_queue(500 * MS);
    step_with(20);
    cr_assert_eq(sent[KV_SEND_NORMAL], 1, "no request waits");
    peers.crowded = true;
    step_with(KVI_PEERS_HOLD_BYTES);
    cr_assert_eq(sent[KV_SEND_NORMAL], 2, "the outbox is long");
    find_queue(KVI_LINK_LONG_QUEUE_NS);
    step_with(20);
    cr_assert_eq(sent[KV_SEND_NORMAL], 3, "the queue is short");
}

QUEUE_TEST(few_short_messages_overtake_long_ones)
{
    step_with(KVI_PEERS_LONG_BYTES);
    step_with(20);
    cr_assert_eq(sent[KV_SEND_URGENT], 0, "there is no queue");
    find_queue(500 * MS);
    for (unsigned i = 0; i < 100; i++)
        step_with(20);
    cr_assert_gt(sent[KV_SEND_URGENT], 0);
    cr_assert_leq(sent_bytes[KV_SEND_URGENT], KVI_PEERS_LONG_BYTES / 10);
    cr_assert_eq(sent[KV_SEND_NORMAL] + sent[KV_SEND_URGENT], 102);
}

QUEUE_TEST(receipt_does_not_overtake)
{
    const kvi_wire_receipt asked = {.sent_ns = 1};

    step_with(KVI_PEERS_LONG_BYTES);
    find_queue(500 * MS);
    kvi_peers_receive_receipt(&peers, peer, &asked, now_ns);
    kvi_peers_flush(&peers, now_ns);
    cr_assert(sent[KV_SEND_NORMAL] == 2 && sent[KV_SEND_URGENT] == 0);
}
