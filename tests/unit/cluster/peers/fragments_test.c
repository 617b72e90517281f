/*
 * Long messages over slow links (lib/cluster/peers/fragments.c): two ends and the messages between
 * them, in simulated time.
 */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/peers/peers.h"
#include "support/check.h"
#include "support/parts.h"
#include "system/base/error.h"

#define MS      KVI_MS_NS
#define SECOND  (1000 * MS)
#define FLIGHTS 4096u
#define LONG_ID 7u

/* A message of the transport that is in flight. */
typedef struct flight {
    uint8_t *bytes;
    size_t len;
    uint64_t at_ns;
} flight;

typedef struct end {
    struct fixture *fixture;
    kvi_peers p;
    kv_transport t;
    kvi_peer *other;
    flight flights[FLIGHTS]; /* messages from this end, in order */
    unsigned first, last;
    uint64_t free_ns; /* when the link can take the next message */
    uint64_t sent_bytes;
    size_t longest; /* length of the longest message */
} end;

typedef struct fixture {
    kvi_mem mem;
    end a, b;
    uint64_t now_ns, delay_ns; /* one way */
    uint64_t ns_per_byte;
    unsigned wholes, smalls; /* long and short messages that have arrived */
    unsigned others;         /* further messages that have arrived without fragments */
    kvi_buf whole;
} fixture;

static int put_on_link(void *self, const char *address, const kv_slice *parts, size_t count,
                       int urgency)
{
    end *e = self;
    fixture *s = e->fixture;
    flight *f = &e->flights[e->last++ % FLIGHTS];

    (void)address, (void)urgency;
    cr_assert(e->last - e->first < FLIGHTS);
    f->bytes = kvt_parts_join(parts, count, &f->len);
    e->free_ns = kvi_max_u64(e->free_ns, s->now_ns) + f->len * s->ns_per_byte;
    f->at_ns = e->free_ns + s->delay_ns;
    e->sent_bytes += f->len;
    e->longest = kvi_max_size(e->longest, f->len);
    return KV_OK;
}

static void end_begin(fixture *s, end *e, uint64_t node)
{
    kvi_peers_init(&e->p, &s->mem, (size_t)64 << 20);
    e->fixture = s;
    e->t = (kv_transport)KV_TRANSPORT_INIT;
    e->t.max_message = (size_t)1 << 20;
    e->t.self = e;
    e->t.send = put_on_link;
    e->p.transport = &e->t;
    e->p.header.from_node = node;
    e->p.header.from_session_id = node;
    OK(kvi_peers_add(&e->p, 3 - node, "other", true, &e->other));
}

static fixture *begin(uint64_t delay_ns, uint64_t ns_per_byte)
{
    fixture *s = calloc(1, sizeof *s);

    cr_assert_not_null(s);
    kvi_mem_init(&s->mem, NULL);
    kvi_buf_init(&s->whole, &s->mem);
    s->now_ns = SECOND;
    s->delay_ns = delay_ns;
    s->ns_per_byte = ns_per_byte;
    end_begin(s, &s->a, 1);
    end_begin(s, &s->b, 2);
    return s;
}

static void finish(fixture *s)
{
    end *ends[2] = {&s->a, &s->b};

    for (unsigned i = 0; i < 2; i++) {
        for (; ends[i]->first < ends[i]->last; ends[i]->first++)
            free(ends[i]->flights[ends[i]->first % FLIGHTS].bytes);
        kvi_peers_deinit(&ends[i]->p);
    }
    kvi_buf_deinit(&s->whole);
    free(s);
}

static void take(fixture *s, end *to, const flight *f)
{
    kvi_wire_header h;
    kvi_wire_reader reader;
    kvi_wire_message m;

    OK(kvi_wire_open(kvi_slice_of(f->bytes, f->len), &h, &reader));
    while (kvi_wire_next(&reader, &m) == KV_OK) {
        if (m.kind == KVI_WIRE_FRAGMENT_ACK)
            kvi_peers_receive_fragment_ack(&to->p, to->other, &m.u.fragment_ack, s->now_ns);
        else if (m.kind == KVI_WIRE_FRAGMENT)
            s->wholes += kvi_peers_receive_fragment(&to->p, to->other, &m.u.fragment, s->now_ns,
                                                    &s->whole) == KV_OK;
        else if (m.kind == KVI_WIRE_GOSSIP)
            s->smalls++;
        else
            s->others += m.kind != KVI_WIRE_RECEIPT;
    }
}

/* Runs both ends and the links until this time. */
static void run(fixture *s, uint64_t until_ns)
{
    for (;;) {
        end *ends[2] = {&s->a, &s->b};
        uint64_t next = until_ns;

        for (unsigned i = 0; i < 2; i++) {
            end *e = ends[i];

            kvi_peers_flush(&e->p, s->now_ns);
            if (e->first < e->last)
                next = kvi_min_u64(next, e->flights[e->first % FLIGHTS].at_ns);
            next = kvi_min_u64(next, kvi_max_u64(kvi_peers_deadline(&e->p), s->now_ns + 1));
        }
        s->now_ns = next;
        for (unsigned i = 0; i < 2; i++)
            while (ends[i]->first < ends[i]->last &&
                   ends[i]->flights[ends[i]->first % FLIGHTS].at_ns <= s->now_ns) {
                flight *f = &ends[i]->flights[ends[i]->first++ % FLIGHTS];

                take(s, ends[1 - i], f);
                free(f->bytes);
            }
        if (s->now_ns >= until_ns)
            return;
    }
}

/* Sends an object of len bytes from a to b, as the answer to a read with this id. */
static void send_long(fixture *s, uint64_t id, size_t len)
{
    kvi_wire_message m = {.kind = KVI_WIRE_READ_ANSWER};
    uint8_t *bytes = calloc(1, len);

    cr_assert_not_null(bytes);
    m.u.read_answer.id = id;
    m.u.read_answer.holds = KVI_WIRE_HOLDS_OBJECT;
    m.u.read_answer.object = kvi_slice_of(bytes, len);
    kvi_peers_send(&s->a.p, s->a.other, &m);
    free(bytes);
}

static void send_small(fixture *s)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GOSSIP, .u.gossip = {{"x", 1}}};

    kvi_peers_send(&s->a.p, s->a.other, &m);
}

Test(peers_fragments, long_message_is_sent_once_at_any_latency)
{
    static const uint64_t delays[] = {MS / 10, 50 * MS, 500 * MS, 1500 * MS};

    for (unsigned i = 0; i < sizeof delays / sizeof *delays; i++) {
        fixture *s = begin(delays[i], 0);
        size_t len = (size_t)8 << 20;

        /* The first fragments may be repeated until a round trip was measured. */
        send_long(s, LONG_ID, (size_t)2 << 20);
        for (unsigned k = 0; k < 60 && s->a.p.fragmenter_count + (k == 0) > 0; k++)
            run(s, s->now_ns + SECOND);
        cr_assert_eq(s->wholes, 1);
        s->a.sent_bytes = 0;
        send_long(s, LONG_ID + 1, len);
        run(s, s->now_ns + 60 * SECOND);
        cr_assert_eq(s->wholes, 2);
        cr_assert(s->a.sent_bytes < len + len / 50, "%llu bytes were sent for %zu",
                  (unsigned long long)s->a.sent_bytes, len);
        finish(s);
    }
}

/* Sends a COLLECT with keys of len bytes in all. Unlike an answer to a read, it has no label. */
static void send_keys(fixture *s, uint64_t id, size_t len)
{
    static const uint8_t key[KVI_WIRE_KEY_MAX];
    kvi_wire_message m = {.kind = KVI_WIRE_COLLECT, .u.collect = {.id = id, .generation = 1}};
    kvi_buf items;

    kvi_buf_init(&items, &s->mem);
    for (size_t at = 0; at < len; at += sizeof key, m.u.collect.items.count++) {
        const kvi_wire_digest digest = {.key = {key, kvi_min_size(len - at, sizeof key)}};

        OK(kvi_wire_digests_put(&items, &digest));
    }
    m.u.collect.items.bytes = kvi_buf_slice(&items);
    kvi_peers_send(&s->a.p, s->a.other, &m);
    kvi_buf_deinit(&items);
}

Test(peers_fragments, message_of_any_length_and_purpose_arrives)
{
    static const uint64_t ids[] = {LONG_ID, KVI_BACKGROUND_ID, KVI_REPLICATION_ID};

    for (unsigned i = 0; i < 2 * sizeof ids / sizeof *ids; i++)
        for (size_t len = 1000; len < 3 * KVI_PEERS_FRAGMENT_MAX; len += len / 4) {
            fixture *s = begin(MS, 1);
            uint64_t id = ids[i / 2], window = kvi_link_window(&s->a.other->link, s->now_ns);

            (i % 2 ? send_keys : send_long)(s, id, len);
            run(s, s->now_ns + 10 * SECOND);
            cr_assert_eq(s->wholes + s->others, 1, "case %u, %zu bytes: not arrived", i, len);
            cr_assert(!kvi_wire_is_background(id) || s->a.longest <= 2 * window + 100,
                      "case %u: %zu bytes were sent at once", i, s->a.longest);
            finish(s);
        }
}

/* Sends an APPLY with these objects, and returns when it has arrived. */
static void apply(fixture *s, kvi_slice objects, kvi_shared *shared)
{
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    unsigned before = s->wholes;

    m.u.apply = (kvi_wire_apply){.id = LONG_ID, .items = {1, objects}, .shared = shared};
    kvi_peers_send(&s->a.p, s->a.other, &m);
    cr_assert(!shared || shared->refs == 2, "the objects were copied");
    run(s, s->now_ns + 10 * SECOND);
    cr_assert_eq(s->wholes, before + 1);
}

Test(peers_fragments, shared_objects_arrive_like_copied_ones_and_are_released)
{
    static uint8_t value[3 * KVI_PEERS_FRAGMENT_MAX];
    const kvi_wire_object object = {1, {"key", 3}, {value, sizeof value}};
    kvi_wire_message m = {.kind = KVI_WIRE_APPLY};
    fixture *s = begin(MS, 1);
    kvi_buf objects, copied;
    kvi_shared *shared;

    for (size_t i = 0; i < sizeof value; i++)
        value[i] = (uint8_t)(i % 251);
    kvi_buf_init(&objects, &s->mem);
    kvi_buf_init(&copied, &s->mem);
    OK(kvi_wire_objects_put(&objects, &object));
    apply(s, kvi_buf_slice(&objects), NULL);
    OK(kvi_buf_set(&copied, s->whole.data, s->whole.len));
    shared = kvi_shared_take(&objects);
    cr_assert_not_null(shared);
    send_small(s); /* an outbox is in the way */
    apply(s, kvi_buf_slice(&shared->buf), shared);
    cr_assert(kvi_slice_eq(kvi_buf_slice(&s->whole), kvi_buf_slice(&copied)));
    cr_assert(s->smalls == 1 && shared->refs == 1);

    m.u.apply =
        (kvi_wire_apply){.id = 1, .items = {1, kvi_buf_slice(&shared->buf)}, .shared = shared};
    kvi_peers_send(&s->a.p, s->a.other, &m);
    kvi_peers_forget(&s->a.p, s->a.other);
    cr_assert_eq(shared->refs, 1, "a peer that is gone holds the objects");
    kvi_shared_unref(shared);
    kvi_buf_deinit(&copied);
    finish(s);
}

/* The link carries 2 MB per second. */
Test(peers_fragments, a_long_message_leaves_the_link_to_short_ones)
{
    fixture *s = begin(10 * MS, 500);
    size_t len = (size_t)16 << 20;
    uint64_t begun, longest = 0, most_ns;

    send_long(s, LONG_ID, (size_t)4 << 20);
    run(s, s->now_ns + 20 * SECOND);
    cr_assert_eq(s->wholes, 1);
    s->a.sent_bytes = 0;
    begun = s->now_ns;
    send_long(s, LONG_ID + 1, len);
    while (s->wholes == 1 && s->now_ns - begun < 60 * SECOND) {
        unsigned before = s->smalls;
        uint64_t asked = s->now_ns;

        send_small(s);
        while (s->smalls == before && s->now_ns - asked < 10 * SECOND)
            run(s, s->now_ns + MS);
        longest = kvi_max_u64(longest, s->now_ns - asked);
        run(s, s->now_ns + 20 * MS);
        cr_assert(s->now_ns - begun < 60 * SECOND, "it does not arrive");
    }
    cr_assert(longest < 400 * MS, "a short message took %llu ms",
              (unsigned long long)(longest / MS));
    cr_assert(s->a.sent_bytes < len + len / 20, "%llu bytes were sent for %zu",
              (unsigned long long)s->a.sent_bytes, len);
    most_ns = len * s->ns_per_byte * 5 / 4;
    cr_assert(s->now_ns - begun < most_ns, "it took %llu ms, not %llu",
              (unsigned long long)((s->now_ns - begun) / MS), (unsigned long long)(most_ns / MS));
    finish(s);
}

/* Each value would fit into one message of the transport. */
Test(peers_fragments, no_message_is_longer_than_a_fragment)
{
    fixture *s = begin(MS, 10);

    for (unsigned i = 0; i < 20; i++)
        send_long(s, LONG_ID + i, (size_t)300 << 10);
    cr_assert_eq(s->a.p.dropped, 0, "%llu were dropped", (unsigned long long)s->a.p.dropped);
    run(s, s->now_ns + 10 * SECOND);
    cr_assert(s->a.longest <= KVI_PEERS_FRAGMENT_MAX, "a short message waits for %zu bytes",
              s->a.longest);
    cr_assert_eq(s->wholes, 20);
    cr_assert_eq(s->a.other->fragmenter_bytes, 0);
    finish(s);
}

Test(peers_fragments, the_rate_of_the_link_is_measured)
{
    static const uint64_t ns_per_byte[] = {20, 100, 2000}; /* 50, 10 and 0.5 MB per second */

    for (unsigned i = 0; i < sizeof ns_per_byte / sizeof *ns_per_byte; i++) {
        fixture *s = begin(5 * MS, ns_per_byte[i]);
        uint64_t real = ns_per_byte[i] * 1000 * 1000, reported;

        for (unsigned k = 0; k < 3; k++) {
            send_long(s, LONG_ID + k, (size_t)16 << 20);
            while (s->wholes <= k)
                run(s, s->now_ns + 10 * MS);
            run(s, s->now_ns + SECOND); /* idle time */
        }
        reported = kvi_link_time_ns(&s->a.other->link, 1000 * 1000, 10 * MS, s->now_ns);
        cr_assert(reported > real * 3 / 4 && reported < real * 3 / 2,
                  "%llu us for a megabyte, not %llu", (unsigned long long)(reported / 1000),
                  (unsigned long long)(real / 1000));
        finish(s);
    }
}

/* The receiver has too little memory for the message. */
Test(peers_fragments, message_too_large_for_the_peer_is_sent_once)
{
    fixture *s = begin(MS, 10);
    size_t len = (size_t)4 << 20;

    s->b.p.reassembly_bytes_max = (size_t)3 << 20;
    send_long(s, LONG_ID, len);
    run(s, s->now_ns + 60 * SECOND);
    cr_assert_eq(s->wholes, 0);
    cr_assert(s->a.sent_bytes < len / 2, "%llu bytes were sent in vain",
              (unsigned long long)s->a.sent_bytes);
    cr_assert_eq(s->a.p.oversized_count, 1);
    cr_assert_eq(s->a.p.oversized[0].label.id, LONG_ID);
    cr_assert(s->a.p.oversized[0].first);
    cr_assert(kvi_peer_refuses(s->a.other, len));
    cr_assert_not(kvi_peer_refuses(s->a.other, len / 2));

    s->a.sent_bytes = 0;
    send_long(s, LONG_ID + 1, len);
    send_long(s, LONG_ID + 2, len / 2);
    run(s, s->now_ns + 10 * SECOND);
    cr_assert_eq(s->wholes, 1, "shorter ones are taken");
    cr_assert(s->a.sent_bytes < len, "%llu bytes were sent again",
              (unsigned long long)s->a.sent_bytes);
    cr_assert_eq(s->a.p.oversized_count, 2);
    cr_assert_not(s->a.p.oversized[1].first, "the log knows");

    s->b.other->reassembler->limits.bytes = (size_t)8 << 20;
    kvi_peer_set_session(&s->a.p, s->a.other, 22); /* a new session with more memory */
    cr_assert_not(kvi_peer_refuses(s->a.other, len));
    send_long(s, LONG_ID + 3, len);
    run(s, s->now_ns + 10 * SECOND);
    cr_assert_eq(s->wholes, 2);
    finish(s);
}

/* Merged siblings can be longer than all messages that this node may send in fragments. */
Test(peers_fragments, message_too_large_for_this_node_is_reported)
{
    fixture *s = begin(MS, 10);
    size_t len = (size_t)4 << 20;

    s->a.p.fragmenter_bytes_max = (size_t)3 << 20;
    send_long(s, LONG_ID, len);
    run(s, s->now_ns + SECOND);
    cr_assert_eq(s->a.sent_bytes, 0);
    cr_assert_eq(s->a.p.oversized_count, 1, "the request would wait in vain");
    cr_assert_eq(s->a.p.oversized[0].label.id, LONG_ID);
    cr_assert(kvi_peer_refuses(s->a.other, len));
    send_long(s, LONG_ID + 1, len / 2);
    run(s, s->now_ns + 10 * SECOND);
    cr_assert_eq(s->wholes, 1, "shorter ones are sent");
    finish(s);
}

Test(peers_fragments, message_in_flight_is_not_sent_again)
{
    fixture *s = begin(100 * MS, 100);
    size_t len = (size_t)4 << 20;

    cr_assert_not(kvi_peer_in_transit(s->b.other, LONG_ID, s->now_ns));
    send_long(s, LONG_ID, len);
    run(s, s->now_ns + 200 * MS);
    cr_assert(kvi_peer_in_transit(s->b.other, LONG_ID, s->now_ns), "who has asked sees it come");
    cr_assert_not(kvi_peer_in_transit(s->b.other, LONG_ID + 1, s->now_ns));
    cr_assert_not(kvi_peer_in_transit(s->a.other, LONG_ID, s->now_ns), "the id is not a's");
    for (unsigned i = 0; i < 5; i++) {
        send_long(s, LONG_ID, len);
        run(s, s->now_ns + 10 * MS);
    }
    run(s, s->now_ns + 20 * SECOND);
    cr_assert_eq(s->wholes, 1, "it was sent %u times", s->wholes);
    cr_assert(s->a.sent_bytes < len + len / 4, "%llu bytes were sent for %zu",
              (unsigned long long)s->a.sent_bytes, len);
    cr_assert_not(kvi_peer_in_transit(s->b.other, LONG_ID, s->now_ns));
    send_long(s, LONG_ID, len); /* requested again, because the receiver lost the answer */
    run(s, s->now_ns + 20 * SECOND);
    cr_assert_eq(s->wholes, 2);
    finish(s);
}

/* A link may carry short messages only. */
Test(peers_fragments, unacknowledged_message_is_counted_as_lost)
{
    fixture *s = begin(100 * SECOND, 0);

    send_long(s, LONG_ID, (size_t)1 << 20);
    run(s, s->now_ns + 40 * SECOND);
    cr_assert_eq(s->a.other->fragmenter_count, 0);
    cr_assert_eq(s->a.p.dropped, 1);
    finish(s);
}

Test(peers_fragments, an_answer_that_has_stalled_is_not_awaited)
{
    fixture *s = begin(100 * MS, 100);

    send_long(s, LONG_ID, (size_t)16 << 20);
    run(s, s->now_ns + 400 * MS);
    cr_assert(kvi_peer_in_transit(s->b.other, LONG_ID, s->now_ns));
    cr_assert_not(kvi_peer_in_transit(s->b.other, LONG_ID, s->now_ns + KVI_PEERS_STALLED_NS));
    finish(s);
}
