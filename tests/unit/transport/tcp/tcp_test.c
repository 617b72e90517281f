/*
 * TCP between stores: start, connections, failures, flow control, and a host's own event loop.
 * tcp/check_test.c checks the contract of transports, tcp/hostile_test.c covers misbehaving peers.
 */
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* --- options and start -------------------------------------------------------------------- */

Test(transport_tcp, options_are_checked, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    kv_allocator none = KV_ALLOCATOR_INIT;
    kv_transport t = KV_TRANSPORT_INIT;
    kv_tcp_statistics stats = KV_TCP_STATISTICS_INIT;
    kv_tls tls = KV_TLS_INIT;
    kv_tcp *tcp = NULL;

    cr_assert_eq(kv_tcp_new(NULL, NULL), KV_EINVAL);
    o.flags = 1;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    o = (kv_tcp_options)KV_TCP_OPTIONS_INIT;
    o.size--;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    o = (kv_tcp_options)KV_TCP_OPTIONS_INIT;
    o.allocator = &none;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    o = (kv_tcp_options)KV_TCP_OPTIONS_INIT;
    o.advertise = "0.0.0.0:7000";
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    cr_assert_not_null(strstr(kv_error_detail(), "0.0.0.0:7000"));
    o = (kv_tcp_options)KV_TCP_OPTIONS_INIT;
    o.queue_bytes = 65535;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    o = (kv_tcp_options)KV_TCP_OPTIONS_INIT;
    o.tls = &tls;
    o.cluster_key = (kv_slice){"0123456789abcdef", 16};
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    cr_assert_null(tcp);

    cr_assert_eq(kv_tcp_transport(NULL, &t), KV_EINVAL);
    cr_assert_eq(kv_tcp_new(NULL, &tcp), KV_OK);
    cr_assert_eq(kv_tcp_transport(tcp, NULL), KV_EINVAL);
    cr_assert_eq(kv_tcp_stats(tcp, NULL), KV_EINVAL);
    cr_assert_eq(kv_tcp_stats(NULL, &stats), KV_EINVAL);
    stats.size--;
    cr_assert_eq(kv_tcp_stats(tcp, &stats), KV_EINVAL);
    t.size--;
    cr_assert_eq(kv_tcp_transport(tcp, &t), KV_EINVAL);
    kv_tcp_free(tcp);
    kv_tcp_free(NULL);
}

/* Checks that start fails with this error, and that its detail contains both words. */
static void must_refuse(const char *address, int want, const char *word, const char *other)
{
    struct kvt_end *e = kvt_end_new(NULL);

    cr_assert_eq(kvt_end_start(e, address), want, "%s: %s", address, kv_error_detail());
    cr_assert_not_null(strstr(kv_error_detail(), word), "%s", kv_error_detail());
    cr_assert_not_null(strstr(kv_error_detail(), other), "%s", kv_error_detail());
    kvt_ends_close();
}

Test(transport_tcp, start_explains_its_errors, TAGS(clock), .fini = kvt_ends_close)
{
    must_refuse("", KV_EINVAL, "not an address", "host:port");
    must_refuse("127.0.0.1:0", KV_EINVAL, "127.0.0.1:0", "1 to 65535");
    must_refuse("nonsense", KV_EINVAL, "nonsense", "host:port");
    must_refuse("no-such-host.invalid:7000", KV_EINVAL, "no-such-host.invalid:7000", "resolved");
    must_refuse("0.0.0.0:7000", KV_EINVAL, "0.0.0.0:7000", "cluster_key");
    must_refuse("[::]:7000", KV_EINVAL, "[::]:7000", "tls");
    must_refuse("192.0.2.1:7000", KV_EINVAL, "192.0.2.1:7000", "loopback");
}

Test(transport_tcp, a_port_that_is_taken, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_new(NULL);

    cr_assert_eq(kvt_end_start(b, a->address), KV_EINUSE);
    cr_assert_not_null(strstr(kv_error_detail(), a->address), "%s", kv_error_detail());
    cr_assert_eq(kvt_end_start(a, a->address), KV_EINUSE, "started already");
    kvt_end_stop(a);
    cr_assert_eq(kvt_end_start(b, a->address), KV_OK, "%s", kv_error_detail());
    cr_assert_not_null(strstr(b->lines, "3 tcp-listening address=127.0.0.1:"));
}

/* --- messages ----------------------------------------------------------------------------- */

Test(transport_tcp, counts_messages_and_names_the_sender, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    kv_tcp_statistics s;

    cr_assert_eq(kvt_post(a, b->address, "hello"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    cr_assert_str_eq(b->from, a->address);
    cr_assert_str_eq(b->identity, "", "plain text proves nothing");
    cr_assert_eq(b->len, 5);
    s = kvt_stats_of(a);
    cr_assert_eq(s.messages_sent, 1);
    cr_assert_eq(s.bytes_sent, KVI_TCP_HELLO_HEAD + strlen(a->address) + KVI_TCP_FRAME_HEAD + 5);
    cr_assert_eq(s.connected, 1);
    cr_assert_eq(s.connections, 1);
    cr_assert_eq(s.waiting_bytes, 0);
    s = kvt_stats_of(b);
    cr_assert_eq(s.messages_received, 1);
    cr_assert_eq(s.accepted, 1);
    cr_assert_eq(s.connections, 1);
    kvt_end_stop(a);
    cr_assert_eq(kvt_stats_of(a).connections, 0);
    cr_assert_eq(kvt_stats_of(a).messages_sent, 1, "since kv_tcp_new()");
}

Test(transport_tcp, messages_sent_together_take_one_write_and_one_read, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    kv_tcp_statistics before_a, before_b;

    cr_assert_eq(kvt_post(a, b->address, "first"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    before_a = kvt_stats_of(a);
    before_b = kvt_stats_of(b);
    for (unsigned i = 0; i < 100; i++) {
        kv_slice parts[2] = {{"abc", 3}, {"defg", 4}};

        cr_assert_eq(a->t.send(a->t.self, b->address, parts, 2, KV_SEND_NORMAL), KV_OK);
    }
    cr_assert_eq(kvt_stats_of(a).writes, before_a.writes, "nothing leaves before flush");
    a->t.flush(a->t.self);
    cr_assert_eq(kvt_stats_of(a).writes, before_a.writes + 1);
    cr_assert(kvt_until_taken(b, 101));
    cr_assert_eq(kvt_stats_of(b).reads, before_b.reads + 1);
}

Test(transport_tcp, parts_are_judged, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    char *big = calloc(1, KVI_TCP_MESSAGE_MAX);
    kv_slice parts[65];

    for (unsigned i = 0; i < 65; i++)
        parts[i] = (kv_slice){"p", 1};
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 65, 0), KV_EINVAL);
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 0, 0), KV_EINVAL);
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 64, 0), KV_OK);
    parts[0] = (kv_slice){NULL, 0};
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 1, 0), KV_EINVAL);
    parts[0] = (kv_slice){big, KVI_TCP_MESSAGE_MAX};
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 1, 0), KV_OK);
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 2, 0), KV_EINVAL);
    parts[0] = (kv_slice){big, SIZE_MAX};
    cr_assert_eq(a->t.send(a->t.self, b->address, parts, 2, 0), KV_EINVAL, "no overflow");
    a->t.flush(a->t.self);
    cr_assert(kvt_until_taken(b, 2));
    cr_assert_eq(b->len, KVI_TCP_MESSAGE_MAX);
    free(big);
}

Test(transport_tcp, by_a_name_that_is_looked_up, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    char name[64];

    (void)snprintf(name, sizeof name, "localhost%s", strrchr(b->address, ':'));
    cr_assert_eq(kvt_post(a, name, "x"), KV_OK, "it waits");
    cr_assert(kvt_until_taken(b, 1), "also where [::1] comes first, and nobody is there");
    cr_assert_eq(a->unreachable, 0);
}

/* --- unreachable peers -------------------------------------------------------------------- */

Test(transport_tcp, refused_connection_is_reported_at_once, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);
    char nobody[64];
    uint16_t port;
    int first;

    kvt_free_ports(&port, 1);
    (void)snprintf(nobody, sizeof nobody, "127.0.0.1:%u", (unsigned)port);
    first = kvt_post(a, nobody, "x");
    if (first == KV_OK)
        cr_assert(kvt_until_unreachable(a, 1));
    else
        cr_assert_eq(first, KV_EUNAVAILABLE);
    for (unsigned i = 0; i < 10000 && kvt_stats_of(a).refused_unreachable < 900; i++)
        if (kvt_post(a, nobody, "x") == KV_OK) /* a new attempt to connect */
            kvt_turn();
    cr_assert_geq(kvt_stats_of(a).refused_unreachable, 900);
    cr_assert_leq(kvt_stats_of(a).failed_connect, 20, "it is left alone for a while");
    cr_assert_eq(kvt_stats_of(a).waiting_bytes, 0);
    cr_assert_not_null(strstr(a->lines, "2 tcp-connect-failed peer=127.0.0.1:"), "%s", a->lines);
    cr_assert_not_null(strstr(a->lines, "error=\"connection refused\" count=1 total=1"), "%s",
                       a->lines);
}

Test(transport_tcp, a_name_that_cannot_be_resolved, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_new(NULL);
    char address[64];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    kvt_hold_pauses(a);
    cr_assert_eq(kvt_end_start(a, address), KV_OK);
    cr_assert_eq(kvt_post(a, "no-such-host.invalid:7000", "x"), KV_OK);
    cr_assert(kvt_until_unreachable(a, 1));
    cr_assert_str_eq(a->who, "no-such-host.invalid:7000");
    cr_assert_eq(kvt_stats_of(a).failed_resolve, 1);
    cr_assert_eq(kvt_stats_of(a).lost, 1);
    cr_assert_eq(kvt_post(a, "no-such-host.invalid:7000", "x"), KV_EUNAVAILABLE);
}

Test(transport_tcp, stops_while_a_name_is_looked_up, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);

    for (unsigned i = 0; i < 20; i++) {
        char name[64];

        (void)snprintf(name, sizeof name, "no-such-host-%u.invalid:7000", i);
        cr_assert_eq(kvt_post(a, name, "x"), KV_OK);
    }
    kvt_end_stop(a);
    cr_assert_eq(kvt_stats_of(a).lost, 20);
    cr_assert_eq(kvt_end_start(a, a->address), KV_OK);
}

Test(transport_tcp, plain_text_is_sent_only_to_loopback, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);

    cr_assert_eq(kvt_post(a, "192.0.2.1:7000", "x"), KV_EUNAVAILABLE);
    cr_assert_eq(kvt_post(a, "0.0.0.0:7000", "x"), KV_EUNAVAILABLE);
    cr_assert_eq(kvt_stats_of(a).failed_connect, 2);
    cr_assert_not_null(strstr(a->lines, "cluster_key"), "%s", a->lines);
}

Test(transport_tcp, a_peer_goes_and_comes_back, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    bool sent = false;

    cr_assert_eq(kvt_post(a, b->address, "1"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    kvt_end_stop(b);
    cr_assert(kvt_until_unreachable(a, 1), "though nothing is sent");
    cr_assert_str_eq(a->who, b->address);
    cr_assert_eq(kvt_stats_of(a).failed_reset, 1);
    cr_assert_eq(kvt_stats_of(a).connections, 0);
    cr_assert_eq(kvt_end_start(b, b->address), KV_OK);
    for (unsigned i = 0; i < 10000 && !sent; i++) {
        sent = kvt_post(a, b->address, "2") == KV_OK;
        kvt_turn();
    }
    cr_assert(sent);
    cr_assert(kvt_until_taken(b, 2));
    cr_assert_eq(a->unreachable, 1);
}

/* After a failed attempt the next one would follow an hour later. A connection from the peer shows
 * that the peer is there again. */
Test(transport_tcp, peer_that_connects_is_answered_at_once, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_new(NULL), *b = kvt_end_open(NULL);
    char address[64];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    kvt_hold_pauses(a);
    cr_assert_eq(kvt_end_start(a, address), KV_OK);
    kvt_end_stop(b);
    (void)kvt_post(a, b->address, "x");
    cr_assert(kvt_until_counted(a, KVI_TCP_FAILED_CONNECT, 1));
    cr_assert_eq(kvt_post(a, b->address, "x"), KV_EUNAVAILABLE);
    cr_assert_eq(kvt_end_start(b, b->address), KV_OK);
    cr_assert_eq(kvt_post(b, a->address, "1"), KV_OK);
    cr_assert(kvt_until_taken(a, 1));
    cr_assert_eq(kvt_post(a, b->address, "2"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
}

Test(transport_tcp, addresses_are_forgotten, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_new(NULL), *b = kvt_end_open(NULL);
    uint16_t ports[8];
    char nobody[64];

    kvt_free_ports(ports, 8);
    a->tcp->limits.peers = 3;
    (void)snprintf(nobody, sizeof nobody, "127.0.0.1:%u", (unsigned)ports[7]);
    cr_assert_eq(kvt_end_start(a, nobody), KV_OK);
    cr_assert_eq(kvt_post(a, b->address, "1"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    for (unsigned i = 0; i < 7; i++) {
        (void)snprintf(nobody, sizeof nobody, "127.0.0.1:%u", (unsigned)ports[i]);
        cr_assert_neq(kvt_post(a, nobody, "x"), KV_EBUSY);
        cr_assert(kvt_until_counted(a, KVI_TCP_FAILED_CONNECT, i + 1));
        kvt_turn();
    }
    cr_assert_eq(a->tcp->peer_count, 3);
    cr_assert_eq(kvt_post(a, b->address, "2"), KV_OK);
    cr_assert(kvt_until_taken(b, 2));
    cr_assert_eq(kvt_stats_of(a).connected, 1, "who is connected stays");
}

Test(transport_tcp, an_idle_connection_is_closed_without_a_failure, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);

    kvt_check_idle_close(a, b);
}

/* --- flow control ------------------------------------------------------------------------- */

Test(transport_tcp, refused_sender_waits_alone_and_in_order, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL), *c = kvt_end_open(NULL);

    b->refuse = a->address;
    for (unsigned i = 0; i < 26; i++) {
        char text[3] = {(char)('a' + i), '-', '\0'};

        cr_assert_eq(kvt_post(a, b->address, text), KV_OK);
        cr_assert_eq(kvt_post(c, b->address, "X"), KV_OK);
        kvt_turn();
    }
    cr_assert(kvt_until_taken(b, 26));
    cr_assert_eq(b->refused, 1);
    cr_assert_eq(kvt_stats_of(b).held_back, 1);
    b->t.resume(b->t.self, c->address);
    kvt_turn();
    cr_assert_eq(b->refused, 1, "that was somebody else");
    b->t.resume(b->t.self, a->address);
    cr_assert_eq(b->t.next(b->t.self), 0);
    b->t.resume(b->t.self, a->address);
    kvt_turn();
    cr_assert_eq(b->refused, 2, "still no room");
    b->refuse = NULL;
    b->taken = 0;
    memset(b->log, 0, sizeof b->log);
    b->t.resume(b->t.self, a->address);
    cr_assert(kvt_until_taken(b, 26));
    cr_assert_str_eq(b->log, "abcdefghijklmnopqrstuvwxyz");
}

/* A connection stays open while the store refuses its messages, even for longer than the time that
 * one message may take. */
Test(transport_tcp, back_pressure_does_not_time_out_a_connection, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_new(NULL);
    char *big = malloc(KVI_TCP_MESSAGE_MAX);
    kv_slice part = {big, KVI_TCP_MESSAGE_MAX};
    uint16_t port;
    char address[64];

    memset(big, 'b', KVI_TCP_MESSAGE_MAX);
    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    b->tcp->limits.frame_ms = 1;
    cr_assert_eq(kvt_end_start(b, address), KV_OK);
    b->refuse = a->address;
    cr_assert_eq(kvt_post(a, b->address, "1"), KV_OK);
    for (unsigned i = 0; i < 4; i++)
        cr_assert_eq(a->t.send(a->t.self, b->address, &part, 1, 0), KV_OK);
    a->t.flush(a->t.self);
    for (unsigned i = 0; i < 50; i++)
        kvt_turn();
    cr_assert_eq(b->refused, 1);
    cr_assert_eq(kvt_stats_of(b).failed_slow, 0);
    b->refuse = NULL;
    b->tcp->limits.frame_ms = KVT_PATIENCE_MS;
    b->t.resume(b->t.self, a->address);
    cr_assert(kvt_until_taken(b, 5));
    free(big);
}

/* --- a host's own loop -------------------------------------------------------------------- */

/* Runs both ends as kv.h describes for event loops: step, next, poll. Returns true if the counter
 * has reached `want`, without waiting. */
static bool poll_both(struct kvt_end *a, struct kvt_end *b, const unsigned *counter, unsigned want)
{
    struct kvt_end *e[2] = {a, b};
    struct pollfd p[2];
    int64_t wait_ns = -1;

    for (unsigned i = 0; i < 2; i++) {
        int64_t next;

        cr_assert_eq(e[i]->t.step(e[i]->t.self, 0), KV_OK);
        e[i]->t.flush(e[i]->t.self);
        p[i] = (struct pollfd){.fd = e[i]->t.pollfd(e[i]->t.self), .events = POLLIN};
        next = e[i]->t.next(e[i]->t.self);
        if (next >= 0 && (wait_ns < 0 || next < wait_ns))
            wait_ns = next;
    }
    if (*counter >= want)
        return true;
    if (wait_ns < 0 || wait_ns > 5 * (int64_t)KVI_SECOND_NS)
        wait_ns = 5 * (int64_t)KVI_SECOND_NS;
    cr_assert(poll(p, 2, (int)(((uint64_t)wait_ns + KVI_MS_NS - 1) / KVI_MS_NS)) > 0 ||
                  wait_ns < 5 * (int64_t)KVI_SECOND_NS,
              "it sleeps, and there is something to do");
    return false;
}

Test(transport_tcp, driven_by_poll_it_never_sleeps_over_anything, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    char *big = malloc(KVI_TCP_MESSAGE_MAX);
    kv_slice part = {big, KVI_TCP_MESSAGE_MAX};

    memset(big, 'x', KVI_TCP_MESSAGE_MAX);
    for (unsigned i = 1; i <= 500; i++) {
        cr_assert_eq(kvt_post(a, b->address, "ping"), KV_OK);
        while (!poll_both(a, b, &b->taken, i))
            ;
        cr_assert_eq(kvt_post(b, a->address, "pong"), KV_OK);
        while (!poll_both(a, b, &a->taken, i))
            ;
    }
    /* More than the kernel's buffers hold, so an end has to wait until it can write. In between it
     * is held back. */
    for (unsigned i = 0; i < 14; i++) {
        cr_assert_eq(a->t.send(a->t.self, b->address, &part, 1, 0), KV_OK);
        cr_assert_eq(b->t.send(b->t.self, a->address, &part, 1, 0), KV_OK);
    }
    b->refuse = a->address;
    while (!poll_both(a, b, &b->refused, 1))
        ;
    while (!poll_both(a, b, &a->taken, 514))
        ;
    b->refuse = NULL;
    b->t.resume(b->t.self, a->address);
    while (!poll_both(a, b, &b->taken, 514))
        ;
    free(big);
}

/* No step was called yet, so libuv's loop has not run. */
Test(transport_tcp, a_first_step_may_wait, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *e = kvt_end_open(NULL);
    struct pollfd p = {.fd = e->t.pollfd(e->t.self), .events = POLLIN};
    int fd = kvt_connect(e);

    for (unsigned i = 0; i < 10 && kvt_stats_of(e).accepted == 0; i++) {
        if (i == 0)
            cr_assert(kvt_greet(fd, "127.0.0.1:9"));
        cr_assert_eq(poll(&p, 1, 5000), 1, "a connection shows");
        cr_assert_eq(e->t.step(e->t.self, UINT64_MAX), KV_OK);
    }
    cr_assert_eq(kvt_stats_of(e).accepted, 1);
    (void)close(fd);
    kvt_end_stop(e);
    cr_assert_eq(kvt_end_start(e, e->address), KV_OK);
    e->t.wake(e->t.self);
    cr_assert_eq(poll(&p, 1, 5000), 1);
    cr_assert_eq(e->t.step(e->t.self, UINT64_MAX), KV_OK);
}

Test(transport_tcp, at_rest_there_is_nothing_to_do, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    struct pollfd p;

    cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    for (unsigned i = 0; i < 5; i++)
        kvt_turn();
    p = (struct pollfd){.fd = b->t.pollfd(b->t.self), .events = POLLIN};
    cr_assert_eq(poll(&p, 1, 0), 0);
    cr_assert_neq(b->t.next(b->t.self), 0);
    b->t.wake(b->t.self);
    b->t.wake(b->t.self);
    cr_assert_eq(poll(&p, 1, 0), 1);
    cr_assert_eq(b->t.step(b->t.self, UINT64_MAX), KV_OK);
    cr_assert_eq(poll(&p, 1, 0), 0);
}

#endif
