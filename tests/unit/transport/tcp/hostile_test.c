/*
 * TCP and misbehaving peers: strangers, garbage, and peers that never read or never complete a
 * handshake or a message. Each is refused and counted, and other peers are not affected.
 */
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define SELF "127.0.0.1:9" /* the address that strangers claim to have */

/* Checks that e still receives from a well-behaved peer. */
static void others_are_unharmed(struct kvt_end *e)
{
    struct kvt_end *honest = kvt_end_open(NULL);
    unsigned before = e->taken;

    cr_assert_eq(kvt_post(honest, e->address, "honest"), KV_OK);
    cr_assert(kvt_until_taken(e, before + 1));
    cr_assert_str_eq(e->from, honest->address);
}

static struct kvt_end *open_with(void (*change)(struct kvi_tcp_limits *))
{
    struct kvt_end *e = kvt_end_open(NULL);

    change(&e->tcp->limits); /* before the first connection */
    return e;
}

/* --- not libkv ---------------------------------------------------------------------------- */

/* Sends these bytes. The connection must end, and be counted under `what`. */
static void must_end(struct kvt_end *e, bool greet, const void *bytes, size_t len,
                     enum kvi_tcp_counter what)
{
    uint64_t before = atomic_load(&e->tcp->count[what]);
    unsigned taken = e->taken;
    int fd = kvt_connect(e);

    if (greet)
        cr_assert(kvt_greet(fd, SELF) && kvt_frame(fd, "ok"));
    (void)kvt_write(fd, bytes, len);
    cr_assert(kvt_until_closed(fd), "the connection goes on");
    cr_assert_eq(atomic_load(&e->tcp->count[what]), before + 1);
    cr_assert_eq(e->taken, taken + (greet ? 1 : 0));
    (void)close(fd);
}

Test(transport_tcp_hostile, strangers_are_refused, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    static const char request[] = "GET / HTTP/1.1\r\nHost: x\r\n\r\n";
    static const char other[] = "kvtc\x02\x04"
                                "a:80";
    static const char nowhere[] = "kvtc\x01\x04"
                                  "a:0x";
    static const char client_hello[] = "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03";

    must_end(e, false, request, sizeof request - 1, KVI_TCP_FAILED_HANDSHAKE);
    must_end(e, false, other, sizeof other - 1, KVI_TCP_FAILED_HANDSHAKE);
    must_end(e, false, nowhere, sizeof nowhere - 1, KVI_TCP_FAILED_HANDSHAKE);
    must_end(e, false, client_hello, sizeof client_hello - 1, KVI_TCP_FAILED_HANDSHAKE);
    cr_assert_eq(e->taken, 0);
    cr_assert_not_null(strstr(e->lines, "2 tcp-connection-refused from=127.0.0.1:"), "%s",
                       e->lines);
    others_are_unharmed(e);
}

Test(transport_tcp_hostile, invalid_frames, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);

    must_end(e, true, "\0\0\0\0", 4, KVI_TCP_FAILED_FRAME);
    must_end(e, true, "\x01\0\x10\0", 4, KVI_TCP_FAILED_FRAME);
    must_end(e, true, "\xff\xff\xff\xff", 4, KVI_TCP_FAILED_FRAME);
    cr_assert_not_null(strstr(e->lines, "2 tcp-connection-ended peer=" SELF), "%s", e->lines);
    cr_assert_eq(kvt_stats_of(e).connections, 0);
    others_are_unharmed(e);
}

Test(transport_tcp_hostile, garbage_of_all_kinds, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    uint8_t bytes[512];
    uint32_t seed = 1;

    for (unsigned round = 0; round < 200; round++) {
        int fd = kvt_connect(e);

        for (size_t i = 0; i < sizeof bytes; i++) {
            seed = seed * 1664525u + 1013904223u;
            bytes[i] = (uint8_t)(seed >> 24);
        }
        if (round % 2)
            (void)kvt_greet(fd, SELF);
        (void)kvt_write(fd, bytes, 1 + seed % sizeof bytes);
        (void)shutdown(fd, SHUT_WR);
        cr_assert(kvt_until_closed(fd));
        (void)close(fd);
    }
    cr_assert_eq(kvt_stats_of(e).connections, 0);
    cr_assert_eq(e->tcp->inbound_count, 0);
    others_are_unharmed(e);
}

/* --- pieces ------------------------------------------------------------------------------- */

Test(transport_tcp_hostile, a_stream_may_be_cut_anywhere, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    uint8_t stream[KVI_TCP_HELLO_MAX + 100];
    size_t len = kvi_tcp_hello_write(stream, SELF);

    for (unsigned i = 1; i <= 5; i++) {
        kvi_tcp_frame_head(stream + len, i);
        memset(stream + len + KVI_TCP_FRAME_HEAD, (int)('a' + i), i);
        len += KVI_TCP_FRAME_HEAD + i;
    }
    for (size_t cut = 1; cut < len; cut++) {
        int fd = kvt_connect(e);
        unsigned before = e->taken;

        cr_assert(kvt_write(fd, stream, cut));
        kvt_turn();
        kvt_turn();
        cr_assert(kvt_write(fd, stream + cut, len - cut));
        cr_assert(kvt_until_taken(e, before + 5), "cut at %zu", cut);
        cr_assert_eq(e->len, 5);
        cr_assert_eq(memcmp(e->last, "fffff", 5), 0);
        (void)close(fd);
    }
}

Test(transport_tcp_hostile, large_messages_in_small_pieces, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    size_t len = KVI_TCP_FRAME_HEAD + KVI_TCP_MESSAGE_MAX, at = 0;
    uint8_t *frame = malloc(2 * len);
    int fd = kvt_connect(e);
    uint64_t sum = 0;

    for (unsigned i = 0; i < 2; i++) {
        kvi_tcp_frame_head(frame + i * len, KVI_TCP_MESSAGE_MAX);
        for (size_t j = KVI_TCP_FRAME_HEAD; j < len; j++) {
            frame[i * len + j] = (uint8_t)(j * 31 + i);
            sum += frame[i * len + j];
        }
    }
    cr_assert(kvt_greet(fd, SELF));
    while (at < 2 * len) {
        size_t piece = 2 * len - at < 7001 ? 2 * len - at : 7001;

        cr_assert(kvt_write(fd, frame + at, piece));
        kvt_turn();
        at += piece;
    }
    cr_assert(kvt_until_taken(e, 2));
    cr_assert_eq(e->sum, sum);
    free(frame);
    (void)close(fd);
}

/* An announced length allocates no memory before the bytes arrive. */
Test(transport_tcp_hostile, announced_length_allocates_no_memory, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    uint8_t head[KVI_TCP_FRAME_HEAD + 1] = {0};
    int fds[40];

    kvi_tcp_frame_head(head, KVI_TCP_MESSAGE_MAX);
    for (unsigned i = 0; i < 40; i++) {
        fds[i] = kvt_connect(e);
        cr_assert(kvt_greet(fds[i], SELF));
        cr_assert(kvt_write(fds[i], head, sizeof head));
    }
    cr_assert(kvt_until_counted(e, KVI_TCP_ACCEPTED, 40));
    for (unsigned i = 0; i < 40; i++)
        (void)close(fds[i]);
    cr_assert(kvt_until_counted(e, KVI_TCP_FAILED_RESET, 40));
    cr_assert_eq(kvt_stats_of(e).connections, 0);
}

/* --- too slow ----------------------------------------------------------------------------- */

static void shorten_proof(struct kvi_tcp_limits *l)
{
    l->handshake_ms = 50;
}

Test(transport_tcp_hostile, half_a_hello, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = open_with(shorten_proof);
    int silent = kvt_connect(e), half = kvt_connect(e);

    cr_assert(kvt_write(half, "kvtc", 4));
    cr_assert(kvt_until_closed(silent));
    cr_assert(kvt_until_closed(half));
    cr_assert_eq(kvt_stats_of(e).failed_slow, 2);
    cr_assert_eq(e->tcp->unproved_count, 0);
    (void)close(silent);
    (void)close(half);
    others_are_unharmed(e);
}

static void shorten_frames(struct kvi_tcp_limits *l)
{
    l->frame_ms = 100;
}

/* A byte now and then does not extend the deadline. */
Test(transport_tcp_hostile, a_message_that_does_not_end, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = open_with(shorten_frames);
    int fd = kvt_connect(e), idle = kvt_connect(e);
    uint8_t head[KVI_TCP_FRAME_HEAD];

    cr_assert(kvt_greet(idle, SELF) && kvt_frame(idle, "x"));
    kvi_tcp_frame_head(head, 1000);
    cr_assert(kvt_greet(fd, SELF) && kvt_write(fd, head, sizeof head));
    for (unsigned i = 0; i < 900 && kvt_stats_of(e).failed_slow == 0; i++) {
        (void)kvt_write(fd, "b", 1);
        kvt_turn();
    }
    cr_assert(kvt_until_closed(fd));
    cr_assert_eq(kvt_stats_of(e).failed_slow, 1);
    cr_assert(kvt_frame(idle, "y"), "who only says nothing stays");
    cr_assert(kvt_until_taken(e, 2));
    (void)close(fd);
    (void)close(idle);
}

static void shorten_writing(struct kvi_tcp_limits *l)
{
    l->slow_ms = 100;
}

Test(transport_tcp_hostile, a_peer_that_never_reads, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *e, *other = kvt_end_open(NULL);
    char address[64];
    int listener = kvt_listen(address), err = KV_OK;
    char *message = calloc(1, 100001);
    unsigned sent = 0;
    kv_tcp_statistics s;

    memset(message, 'm', 100000);
    o.queue_bytes = 1 << 20;
    e = kvt_end_open(&o);
    shorten_writing(&e->tcp->limits);
    kvt_hold_pauses(e);
    while (err == KV_OK && sent < 1000) {
        err = kvt_post(e, address, message);
        sent += err == KV_OK;
    }
    cr_assert_eq(err, KV_EBUSY);
    cr_assert_lt(sent, 1000);
    s = kvt_stats_of(e);
    cr_assert_eq(s.refused_busy, 1);
    cr_assert_gt(s.waiting_bytes, 900000);
    cr_assert_leq(s.waiting_bytes, 1 << 20);
    cr_assert_eq(e->t.send(e->t.self, address, &(kv_slice){"h", 1}, 1, KV_SEND_URGENT), KV_OK,
                 "there is room for heartbeats");
    cr_assert_eq(kvt_post(e, other->address, "x"), KV_OK, "others have room");
    cr_assert(kvt_until_taken(other, 1));
    /* The kernel's buffers grow for a while. */
    for (unsigned i = 0; i < 10000 && e->unreachable == 0; i++) {
        (void)kvt_post(e, address, message);
        kvt_turn();
    }
    cr_assert_str_eq(e->who, address);
    s = kvt_stats_of(e);
    cr_assert_eq(s.failed_slow, 1);
    cr_assert_gt(s.lost, 0);
    cr_assert_eq(s.waiting_bytes, 0);
    cr_assert_eq(kvt_post(e, address, "x"), KV_EUNAVAILABLE);
    free(message);
    (void)close(listener);
}

/* Sends messages of 100 KB to this address until one is refused. */
static void fill(struct kvt_end *e, const char *address)
{
    char *message = calloc(1, 100001);
    unsigned sent = 0;

    memset(message, 'm', 100000);
    while (sent < 1000 && kvt_post(e, address, message) == KV_OK)
        sent++;
    cr_assert_lt(sent, 1000);
    free(message);
}

Test(transport_tcp_hostile, peers_that_never_read_share_the_memory, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_new(NULL), *other = kvt_end_open(NULL);
    kv_slice largest = {calloc(1, KVI_TCP_MESSAGE_MAX), KVI_TCP_MESSAGE_MAX};
    const size_t limit = 4 << 20;
    char address[5][64];
    int listener[5];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address[0], 64, "127.0.0.1:%u", (unsigned)port);
    e->memory = limit;
    cr_assert_eq(kvt_end_start(e, address[0]), KV_OK);
    for (unsigned i = 0; i < 5; i++) {
        listener[i] = kvt_listen(address[i]);
        cr_assert_eq(kvt_post(e, address[i], "x"), KV_OK);
        kvt_turn();
        fill(e, address[i]);
        if (i == 0)
            cr_assert_gt(kvt_stats_of(e).waiting_bytes, limit * 2 / 3, "one may have most of it");
        /* Each peer may keep the message that showed that it is slow. */
        cr_assert_leq(e->tcp->pool.queued, limit + (i + 1) * ((size_t)128 << 10));
    }
    cr_assert_eq(kvt_post(e, other->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(other, 1));
    for (unsigned i = 1; i < 20; i++) { /* the other peer is still served */
        cr_assert_eq(e->t.send(e->t.self, other->address, &largest, 1, KV_SEND_NORMAL), KV_OK);
        e->t.flush(e->t.self);
        cr_assert(kvt_until_taken(other, i + 1));
    }
    for (unsigned i = 0; i < 5; i++)
        (void)close(listener[i]);
    free((void *)(uintptr_t)largest.data);
}

/* --- too many ----------------------------------------------------------------------------- */

static void few_unproved(struct kvi_tcp_limits *l)
{
    l->unproved = 4;
}

Test(transport_tcp_hostile, many_that_do_not_prove_themselves, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = open_with(few_unproved);
    int fds[7];

    for (unsigned i = 0; i < 7; i++)
        fds[i] = kvt_connect(e);
    for (unsigned i = 0; i < 3; i++)
        cr_assert(kvt_until_closed(fds[i]), "the oldest go");
    cr_assert_eq(kvt_stats_of(e).refused_connections, 3);
    cr_assert_eq(e->tcp->unproved_count, 4);
    cr_assert(kvt_greet(fds[6], SELF) && kvt_frame(fds[6], "x"));
    cr_assert(kvt_until_taken(e, 1));
    others_are_unharmed(e);
    for (unsigned i = 0; i < 7; i++)
        (void)close(fds[i]);
}

Test(transport_tcp_hostile, the_nodes_that_were_sent_to_may_connect_at_once, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *e = open_with(few_unproved), *b = kvt_end_open(NULL), *c = kvt_end_open(NULL);
    int fds[7];

    cr_assert_eq(kvt_post(e, b->address, "x"), KV_OK);
    cr_assert_eq(kvt_post(e, c->address, "x"), KV_OK);
    for (unsigned i = 0; i < 7; i++)
        fds[i] = kvt_connect(e);
    cr_assert(kvt_until_closed(fds[0]));
    cr_assert_eq(e->tcp->unproved_count, 4 + 2);
    for (unsigned i = 0; i < 7; i++)
        (void)close(fds[i]);
}

static void few_inbound(struct kvi_tcp_limits *l)
{
    l->inbound = 3;
}

Test(transport_tcp_hostile, many_connections, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = open_with(few_inbound);
    int fds[5];

    for (unsigned i = 0; i < 3; i++) {
        fds[i] = kvt_connect(e);
        if (i < 2)
            cr_assert(kvt_greet(fds[i], SELF));
    }
    cr_assert(kvt_until_counted(e, KVI_TCP_ACCEPTED, 2));
    fds[3] = kvt_connect(e);
    cr_assert(kvt_until_closed(fds[2]), "who has not proved himself makes room");
    cr_assert(kvt_greet(fds[3], SELF));
    cr_assert(kvt_until_counted(e, KVI_TCP_ACCEPTED, 3));
    fds[4] = kvt_connect(e);
    cr_assert(kvt_until_closed(fds[4]), "else the new one goes");
    cr_assert_eq(kvt_stats_of(e).refused_connections, 2);
    cr_assert(kvt_frame(fds[0], "x"));
    cr_assert(kvt_until_taken(e, 1));
    for (unsigned i = 0; i < 5; i++)
        (void)close(fds[i]);
}

/* --- outbound connections ----------------------------------------------------------------- */

Test(transport_tcp_hostile, peer_with_another_protocol_is_unreachable, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    char address[64];
    int listener = kvt_listen(address), fd;

    cr_assert_eq(kvt_post(e, address, "x"), KV_OK);
    fd = accept(listener, NULL, NULL);
    cr_assert_geq(fd, 0);
    cr_assert(kvt_write(fd, "SSH-2.0-x\r\n", 11));
    cr_assert(kvt_until_unreachable(e, 1));
    cr_assert_eq(kvt_stats_of(e).failed_frame, 1);
    (void)close(fd);
    (void)close(listener);
}

Test(transport_tcp_hostile, peer_that_always_disconnects_is_retried_with_back_off, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    char address[64];
    int listener = kvt_listen(address);

    kvt_hold_pauses(e);
    for (unsigned i = 1; i <= 3; i++) {
        int fd;

        cr_assert_eq(kvt_post(e, address, "x"), KV_OK);
        fd = accept(listener, NULL, NULL);
        (void)close(fd);
        cr_assert(kvt_until_unreachable(e, i));
        cr_assert_eq(kvt_post(e, address, "x"), KV_EUNAVAILABLE, "not at once");
        kvi_tcp_peer_end_backoff(e->tcp, address);
    }
    cr_assert_eq(kvt_stats_of(e).failed_reset, 3);
    (void)close(listener);
}

#endif
