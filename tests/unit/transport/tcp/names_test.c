/*
 * Host names: those that no server answers for, those with several numeric addresses, and those of
 * this host.
 */
#include "support/skip.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>

#include "support/names.h"
#include "support/tags.h"

static void forget(void)
{
    kvt_ends_close();
    kvt_names_give_up(); /* ends the threads of abandoned lookups */
}

/* Opens an end that listens at this host, at a free port. */
static struct kvt_end *open_at(const char *host)
{
    struct kvt_end *e = kvt_end_new(NULL);
    char address[64];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "%s:%u", host, (unsigned)port);
    cr_assert_eq(kvt_end_start(e, address), KV_OK, "%s", kv_error_detail());
    return e;
}

static const char *port_of(const struct kvt_end *e)
{
    return strrchr(e->address, ':');
}

/* Looks up more names than libuv has threads. They differ in the port only, and each is looked up
 * separately. */
Test(transport_tcp_names, unanswered_lookups_delay_no_other, TAGS(clock), .fini = forget,
     .timeout = 20)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    char name[64];

    kvt_name_is("silent.test", "?");
    for (unsigned i = 1; i <= 20; i++) {
        (void)snprintf(name, sizeof name, "silent.test:%u", i);
        cr_assert_eq(kvt_post(a, name, "x"), KV_OK);
    }
    (void)snprintf(name, sizeof name, "localhost%s", port_of(b));
    cr_assert_eq(kvt_post(a, name, "1"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    cr_assert_eq(a->unreachable, 0, "the others still wait");
    kvt_end_stop(a); /* does not wait for the lookups */
    cr_assert_eq(kvt_stats_of(a).lost, 20);
    cr_assert_eq(kvt_end_start(a, a->address), KV_OK);
    cr_assert_eq(kvt_post(a, name, "2"), KV_OK);
    cr_assert(kvt_until_taken(b, 2));
}

Test(transport_tcp_names, repeated_address_of_a_name_counts_once, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b;
    char address[64];

    kvt_name_is("twice.test", "127.0.0.1 127.0.0.2 127.0.0.1 127.0.0.1 127.0.0.3");
    b = open_at("twice.test");
    for (unsigned host = 1; host <= 3; host++) {
        (void)snprintf(address, sizeof address, "127.0.0.%u%s", host, port_of(b));
        cr_assert_eq(kvt_post(a, address, "x"), KV_OK);
        cr_assert(kvt_until_taken(b, host));
    }
}

Test(transport_tcp_names, another_node_comes_before_this_one, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_new(NULL);
    char address[64];

    kvt_name_is("all.test", "127.0.0.1 127.0.0.2");
    (void)snprintf(address, sizeof address, "127.0.0.2%s", port_of(a));
    cr_assert_eq(kvt_end_start(b, address), KV_OK, "%s", kv_error_detail());
    (void)snprintf(address, sizeof address, "all.test%s", port_of(a));
    cr_assert_eq(kvt_post(a, address, "1"), KV_OK);
    cr_assert_eq(kvt_post(b, address, "2"), KV_OK);
    cr_assert(kvt_until_taken(a, 1));
    cr_assert(kvt_until_taken(b, 1));
    cr_assert_str_eq(a->log, "2");
    cr_assert_str_eq(b->log, "1");
    kvt_end_stop(b);
    kvt_end_stop(a);
    cr_assert_eq(kvt_end_start(a, a->address), KV_OK);
    cr_assert_eq(kvt_post(a, address, "3"), KV_OK);
    cr_assert(kvt_until_taken(a, 2), "nobody else is there");
}

Test(transport_tcp_names, all_numbers_of_a_name_are_listened_at, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b;
    char address[64];
    unsigned taken = 0;

    kvt_name_is("here.test", "127.0.0.1 192.0.2.7 127.0.0.2");
    b = open_at("here.test"); /* 192.0.2.7 does not belong to this host */
    for (unsigned i = 1; i <= 2; i++) {
        (void)snprintf(address, sizeof address, "127.0.0.%u%s", i, port_of(b));
        cr_assert_eq(kvt_post(a, address, "x"), KV_OK);
        cr_assert(kvt_until_taken(b, ++taken));
    }
    if (!kvt_has_ipv6())
        SKIP("this machine has no IPv6");
    kvt_name_is("localhost", "::1 127.0.0.1");
    b = open_at("localhost");
    (void)snprintf(address, sizeof address, "[::1]%s", port_of(b));
    cr_assert_eq(kvt_post(a, address, "x"), KV_OK);
    (void)snprintf(address, sizeof address, "127.0.0.1%s", port_of(b));
    cr_assert_eq(kvt_post(a, address, "x"), KV_OK);
    cr_assert(kvt_until_taken(b, 2));
}

/* Sends a text until it is received, despite the pauses between attempts to connect. */
static bool insist(struct kvt_end *a, const char *to, const char *text, struct kvt_end *b)
{
    unsigned taken = b->taken;

    for (unsigned i = 0; i < 100000 && b->taken == taken; i++) {
        if (atomic_load(&a->tcp->count[KVI_TCP_WAITING_BYTES]) == 0)
            (void)kvt_post(a, to, text);
        kvt_turn();
    }
    return b->taken > taken;
}

Test(transport_tcp_names, another_number_is_tried_after_a_reroute, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL), *c = kvt_end_new(NULL);
    char address[64], name[64];

    (void)snprintf(address, sizeof address, "127.0.0.2%s", port_of(b));
    (void)snprintf(name, sizeof name, "moves.test%s", port_of(b));
    cr_assert_eq(kvt_end_start(c, address), KV_OK, "%s", kv_error_detail());
    kvt_name_is("moves.test", "127.0.0.1 127.0.0.2");
    cr_assert(insist(a, name, "1", b));
    a->t.reroute(a->t.self, name, 1);
    cr_assert(insist(a, name, "2", c), "the next number");
    kvt_name_is("moves.test", "127.0.0.1");
    cr_assert(insist(a, name, "3", c), "a connection is kept");
    a->t.reroute(a->t.self, name, 1);
    a->t.reroute(a->t.self, name, 1);
    a->t.reroute(a->t.self, "nobody.test:7", 1);
    cr_assert(insist(a, name, "4", b), "it was looked up again");
    kvt_hold_pauses(a);
    /* The next pause only doubles the last one, so it may be over before a test can see it. */
    a->t.reroute(a->t.self, name, 1);
    kvi_tcp_peer_end_backoff(a->tcp, name);
    cr_assert(insist(a, name, "5", b));
    for (unsigned i = 0; i < 5; i++) { /* the name service still has the old address */
        a->t.reroute(a->t.self, name, 1);
        cr_assert_eq(kvt_post(a, name, "x"), KV_EUNAVAILABLE, "not at once");
        kvi_tcp_peer_end_backoff(a->tcp, name);
        cr_assert(insist(a, name, "5", b));
    }
    cr_assert_eq(a->unreachable, 0);
}

Test(transport_tcp_names, a_doubt_ends_no_right_connection, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL), *c = kvt_end_new(NULL);
    char address[64], name[64];

    (void)snprintf(address, sizeof address, "127.0.0.2%s", port_of(b));
    (void)snprintf(name, sizeof name, "moves.test%s", port_of(b));
    cr_assert_eq(kvt_end_start(c, address), KV_OK, "%s", kv_error_detail());
    kvt_name_is("moves.test", "127.0.0.1");
    cr_assert(insist(a, name, "1", b));
    for (unsigned i = 0; i < 5; i++) {
        a->t.reroute(a->t.self, name, 0);
        cr_assert(insist(a, name, "2", b));
    }
    cr_assert_eq(kvt_stats_of(a).connected, 1);
    kvt_name_is("moves.test", "127.0.0.2");
    for (unsigned i = 0; i < 10000 && c->taken == 0; i++) {
        a->t.reroute(a->t.self, name, 0);
        (void)kvt_post(a, name, "3");
        kvt_turn();
    }
    cr_assert_gt(c->taken, 0);
    cr_assert_eq(kvt_stats_of(a).connected, 2);
}

Test(transport_tcp_names, a_name_that_moves_leads_to_others_first, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_new(NULL), *c = kvt_end_new(NULL);
    char address[64], name[64];

    (void)snprintf(address, sizeof address, "127.0.0.2%s", port_of(a));
    cr_assert_eq(kvt_end_start(b, address), KV_OK, "%s", kv_error_detail());
    (void)snprintf(address, sizeof address, "127.0.0.3%s", port_of(a));
    cr_assert_eq(kvt_end_start(c, address), KV_OK, "%s", kv_error_detail());
    (void)snprintf(name, sizeof name, "moves.test%s", port_of(a));
    kvt_name_is("moves.test", "127.0.0.3");
    cr_assert(insist(a, name, "1", c));
    kvt_name_is("moves.test", "127.0.0.1 127.0.0.2");
    for (unsigned i = 0; i < 10000 && a->taken + b->taken == 0; i++) {
        a->t.reroute(a->t.self, name, 0);
        (void)kvt_post(a, name, "2");
        kvt_turn();
    }
    cr_assert_gt(b->taken, 0);
    cr_assert_eq(a->taken, 0, "it sends to itself");
}

/* Otherwise peers that try all numeric addresses could reach the other program. */
Test(transport_tcp_names, all_numbers_of_a_name_have_to_be_free, TAGS(clock), .fini = forget)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_new(NULL);
    char address[64];

    kvt_name_is("here.test", "127.0.0.2 127.0.0.1");
    (void)snprintf(address, sizeof address, "here.test%s", port_of(a));
    cr_assert_eq(kvt_end_start(b, address), KV_EINUSE);
    kvt_end_stop(a);
    cr_assert_eq(kvt_end_start(b, address), KV_OK, "%s", kv_error_detail());
}

Test(transport_tcp_names, name_for_loopback_is_logged, TAGS(clock), .fini = forget)
{
    kvt_name_is("db1.test", "127.0.1.1");
    cr_assert_not_null(strstr(open_at("db1.test")->lines, "2 tcp-loopback-only address=db1.test:"));
    cr_assert_null(strstr(open_at("127.0.1.1")->lines, "loopback"));
    cr_assert_null(strstr(open_at("localhost")->lines, "loopback"));
}

#endif
