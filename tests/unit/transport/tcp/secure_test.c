/*
 * TCP with TLS between stores: only authenticated peers are accepted. The tests of tcp_tls cover
 * TLS itself.
 */
#include "support/tcp_ends.h"

#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "support/certificates.h"
#include "support/names.h"
#include "support/tags.h"

#define KEY       "a key that all of the cluster know"
#define OTHER_KEY "a key that somebody else has found"

static kv_tcp_options with_key(const char *key)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;

    o.cluster_key = (kv_slice){key, strlen(key)};
    return o;
}

/* Opens an end with a certificate of its own. */
static struct kvt_end *open_certified(const struct kvt_authority *authority,
                                      const struct kvt_leaf *leaf)
{
    struct kvt_pem pem = kvt_certificate(authority, leaf);
    kv_tls tls = kvt_tls_of(&pem);
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *e;

    o.tls = &tls;
    e = kvt_end_open(&o);
    kvt_pem_free(&pem);
    return e;
}

/* Checks that messages of a do not reach b, and that both count the reason. */
static void must_fail(struct kvt_end *a, struct kvt_end *b, const char *why)
{
    kvt_hold_pauses(a); /* so that the last log line is about this attempt */
    cr_assert_eq(kvt_post(a, b->address, "secret"), KV_OK, "not known yet");
    cr_assert(kvt_until_counted(a, KVI_TCP_FAILED_HANDSHAKE, 1), "%s", a->lines);
    cr_assert(kvt_until_unreachable(a, 1));
    cr_assert(kvt_until_counted(b, KVI_TCP_FAILED_HANDSHAKE, 1), "%s", b->lines);
    cr_assert_eq(b->taken, 0);
    cr_assert_eq(kvt_stats_of(a).failed_handshake, 1);
    cr_assert_eq(kvt_stats_of(b).accepted, 0);
    cr_assert(strstr(a->lines, why) || strstr(b->lines, why), "not \"%s\": %s%s", why, a->lines,
              b->lines);
    cr_assert_eq(kvt_post(a, b->address, "secret"), KV_EUNAVAILABLE, "not at once again");
}

/* --- with a cluster key ------------------------------------------------------------------- */

Test(transport_tcp_secure, an_idle_connection_is_closed_without_a_failure, TAGS(clock),
     .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *a = kvt_end_open(&o), *b = kvt_end_open(&o);

    kvt_check_idle_close(a, b);
}

Test(transport_tcp_secure, by_key, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *a = kvt_end_open(&o), *b = kvt_end_open(&o);

    cr_assert_eq(kvt_post(a, b->address, "hello"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    cr_assert_str_eq(b->from, a->address);
    cr_assert_str_eq(b->identity, "cluster-key");
    cr_assert_eq(kvt_post(b, a->address, "yes"), KV_OK);
    cr_assert(kvt_until_taken(a, 1));
}

Test(transport_tcp_secure, another_key, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options right = with_key(KEY), wrong = with_key(OTHER_KEY);

    must_fail(kvt_end_open(&wrong), kvt_end_open(&right), "cluster key");
}

Test(transport_tcp_secure, plain_text_is_not_heard, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *plain = kvt_end_open(NULL), *secured = kvt_end_open(&o);

    cr_assert_eq(kvt_post(plain, secured->address, "x"), KV_OK);
    cr_assert(kvt_until_counted(secured, KVI_TCP_FAILED_HANDSHAKE, 1));
    cr_assert(kvt_until_unreachable(plain, 1));
    cr_assert_eq(kvt_post(secured, plain->address, "x"), KV_OK);
    cr_assert(kvt_until_counted(plain, KVI_TCP_FAILED_HANDSHAKE, 1));
    cr_assert(kvt_until_unreachable(secured, 1));
    cr_assert_eq(plain->taken + secured->taken, 0);
}

Test(transport_tcp_secure, a_key_must_have_a_length, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key("too short");
    kv_tcp *tcp = NULL;

    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    cr_assert_null(tcp);
}

Test(transport_tcp_secure, a_key_file_must_exist_and_stand_alone, TAGS(clock),
     .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    kv_tcp *tcp = NULL;

    o.cluster_key_file = "/nonexistent/cluster.key";
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    cr_assert_not_null(strstr(kv_error_detail(), "cluster_key and cluster_key_file are both set"));
    o.cluster_key.len = 0;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_ENOENT);
    cr_assert_not_null(strstr(kv_error_detail(), "cluster_key_file \"/nonexistent/cluster.key\""));
    o.reserved = 1;
    cr_assert_eq(kv_tcp_new(&o, &tcp), KV_EINVAL);
    cr_assert_null(tcp);
}

/* --- with certificates -------------------------------------------------------------------- */

Test(transport_tcp_secure, by_certificate, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf here = {.name = "a", .hosts = "IP:127.0.0.1"}, anywhere = {.name = "b"};
    struct kvt_end *a = open_certified(authority, &here), *b = open_certified(authority, &anywhere);

    cr_assert_eq(kvt_post(a, b->address, "hello"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    cr_assert_str_eq(b->identity, "CN=a");
    cr_assert_eq(kvt_post(b, a->address, "yes"), KV_OK);
    cr_assert(kvt_until_taken(a, 1));
    cr_assert_str_eq(a->identity, "CN=b");
    kvt_ends_close();
    kvt_authority_free(authority);
}

Test(transport_tcp_secure, a_strangers_authority, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_authority *ours = kvt_authority_new("ours"), *theirs = kvt_authority_new("theirs");

    must_fail(open_certified(theirs, NULL), open_certified(ours, NULL), "authority");
    kvt_ends_close();
    kvt_authority_free(ours);
    kvt_authority_free(theirs);
}

/* The certificate of the peer that answers is for another host. */
Test(transport_tcp_secure, another_host_answers, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf elsewhere = {.name = "b", .hosts = "DNS:b.example,IP:127.0.0.2"};
    struct kvt_end *a = open_certified(authority, NULL), *b = open_certified(authority, &elsewhere);

    cr_assert_eq(kvt_post(a, b->address, "secret"), KV_OK);
    cr_assert(kvt_until_unreachable(a, 1));
    cr_assert_eq(kvt_stats_of(a).failed_handshake, 1);
    cr_assert_not_null(strstr(a->lines, "does not cover the host name"), "%s", a->lines);
    cr_assert_eq(b->taken, 0);
    kvt_ends_close();
    kvt_authority_free(authority);
}

/* The name leads to another member at first. */
Test(transport_tcp_secure, a_name_is_looked_up_again_after_another_host, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf other = {.name = "b", .hosts = "DNS:b.test,IP:127.0.0.1"};
    struct kvt_leaf right = {.name = "c", .hosts = "DNS:c.test,IP:127.0.0.1"};
    struct kvt_end *a = open_certified(authority, NULL), *b = open_certified(authority, &other);
    struct kvt_end *c = open_certified(authority, &right);
    char address[64], name[64];

    kvt_end_stop(c);
    (void)snprintf(address, sizeof address, "127.0.0.2%s", strrchr(b->address, ':'));
    (void)snprintf(name, sizeof name, "c.test%s", strrchr(b->address, ':'));
    cr_assert_eq(kvt_end_start(c, address), KV_OK, "%s", kv_error_detail());
    kvt_name_is("c.test", "127.0.0.1");
    cr_assert_eq(kvt_post(a, name, "x"), KV_OK);
    cr_assert(kvt_until_unreachable(a, 1));
    kvt_name_is("c.test", "127.0.0.2");
    for (unsigned i = 0; i < 10000 && c->taken == 0; i++) {
        (void)kvt_post(a, name, "x");
        kvt_turn();
    }
    cr_assert_gt(c->taken, 0, "%s", a->lines);
    cr_assert_eq(b->taken, 0);
    kvt_ends_close();
    kvt_names_give_up();
    kvt_authority_free(authority);
}

/* A member claims an address that its certificate does not cover. */
Test(transport_tcp_secure, a_member_that_lies_about_its_address, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf elsewhere = {.name = "a", .hosts = "DNS:a.example"};
    struct kvt_end *a = open_certified(authority, &elsewhere), *b = open_certified(authority, NULL);

    cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
    cr_assert(kvt_until_unreachable(a, 1));
    cr_assert(kvt_until_counted(b, KVI_TCP_FAILED_HANDSHAKE, 1));
    cr_assert_not_null(strstr(b->lines, "does not cover the host name"), "%s", b->lines);
    cr_assert_eq(b->taken, 0);
    kvt_ends_close();
    kvt_authority_free(authority);
}

static bool has_passed(void *user)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec > *(time_t *)user;
}

static bool has_logged_expiry(void *end)
{
    return strstr(((struct kvt_end *)end)->lines, "tcp-certificate-expired of=node") != NULL;
}

Test(transport_tcp_secure, a_certificate_that_has_expired_meanwhile, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf old = {.name = "a", .from_s = -3600, .until_s = 3};
    /* The first start of TLS in a process is slow, so it must not use up these 3 seconds. */
    struct kvt_end *b = open_certified(authority, NULL), *a = open_certified(authority, &old);
    time_t until = time(NULL) + 4;

    cr_assert_not_null(strstr(a->lines, "tcp-certificate-expires of=node subject=\"CN=a\" until="),
                       "%s", a->lines);
    cr_assert(kvt_until(has_passed, &until));
    cr_assert(kvt_until(has_logged_expiry, a), "%s", a->lines);
    cr_assert_null(strstr(b->lines, "tcp-certificate"), "%s", b->lines);
    a->lines[0] = '\0';
    must_fail(a, b, "expired");
    kvt_ends_close();
    kvt_authority_free(authority);
}

/* --- before authentication ---------------------------------------------------------------- */

Test(transport_tcp_secure, a_handshake_without_end, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *e = kvt_end_open(&o), *honest = kvt_end_open(&o);
    uint8_t record[5 + 16384] = {0x16, 3, 1, 0x40, 0};
    int fd = kvt_connect(e);

    /* A ClientHello of nearly 128 KiB. */
    record[5] = 1;
    record[6] = 1;
    record[7] = 0xff;
    for (unsigned i = 0; i < 7; i++) {
        if (!kvt_write(fd, record, sizeof record))
            break;
        kvt_turn();
        record[5] = record[6] = record[7] = 0;
    }
    cr_assert(kvt_until_closed(fd));
    cr_assert_eq(kvt_stats_of(e).failed_handshake, 1);
    cr_assert_not_null(strstr(e->lines, "the peer sent too much data before"), "%s", e->lines);
    cr_assert_leq(kvt_stats_of(e).bytes_received, 64 << 10);
    cr_assert_eq(kvt_post(honest, e->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(e, 1));
    (void)close(fd);
}

Test(transport_tcp_secure, a_handshake_that_does_not_go_on, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *e = kvt_end_open(&o), *a = kvt_end_open(&o);
    char address[64];
    int listener = kvt_listen(address), fd;

    e->tcp->limits.handshake_ms = 50;
    fd = kvt_connect(e);
    cr_assert(kvt_write(fd, "\x16\x03\x01\x00", 4));
    cr_assert(kvt_until_closed(fd));
    cr_assert_eq(kvt_stats_of(e).failed_slow, 1);
    a->tcp->limits.connect_ms = 50;
    cr_assert_eq(kvt_post(a, address, "x"), KV_OK);
    cr_assert(kvt_until_unreachable(a, 1));
    cr_assert_eq(kvt_stats_of(a).failed_slow, 1);
    (void)close(fd);
    (void)close(listener);
}

/* --- listen addresses --------------------------------------------------------------------- */

Test(transport_tcp_secure, every_address_needs_one_that_peers_can_use, TAGS(clock),
     .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *e = kvt_end_new(&o), *a = kvt_end_open(&o);
    char listen[64], advertise[64];
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(listen, sizeof listen, "0.0.0.0:%u", (unsigned)port);
    (void)snprintf(advertise, sizeof advertise, "127.0.0.1:%u", (unsigned)port);
    cr_assert_eq(kvt_end_start(e, listen), KV_EINVAL);
    cr_assert_not_null(strstr(kv_error_detail(), "advertise"));
    o.advertise = advertise;
    e = kvt_end_new(&o);
    cr_assert_eq(kvt_end_start(e, listen), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kvt_post(e, a->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(a, 1));
    cr_assert_str_eq(a->from, advertise);
    cr_assert_eq(kvt_post(a, a->from, "y"), KV_OK);
    cr_assert(kvt_until_taken(e, 1));
}

/* --- large amounts of data ---------------------------------------------------------------- */

static void keep_sending(struct kvt_end *a, struct kvt_end *b, const char *bytes, size_t len,
                         unsigned count)
{
    kv_slice part = {bytes, len};
    unsigned sent = 0;

    while (sent < count) {
        int err = a->t.send(a->t.self, b->address, &part, 1, 0);

        cr_assert(err == KV_OK || err == KV_EBUSY);
        sent += err == KV_OK;
        a->t.flush(a->t.self);
        if (err || sent % 16 == 0)
            kvt_turn();
    }
}

Test(transport_tcp_secure, bulk_traffic_in_both_directions_with_back_pressure, TAGS(clock),
     .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *a = kvt_end_open(&o), *b = kvt_end_open(&o);
    char *big = malloc(KVI_TCP_MESSAGE_MAX);

    memset(big, 'x', KVI_TCP_MESSAGE_MAX);
    b->refuse = a->address;
    keep_sending(a, b, big, KVI_TCP_MESSAGE_MAX, 14);
    keep_sending(b, a, big, 1000, 1000); /* few, because a peer that is held back for ten seconds is
                                            given up */
    cr_assert(kvt_until_taken(a, 1000));
    cr_assert_eq(b->refused, 1);
    cr_assert_eq(b->taken, 0);
    b->refuse = NULL;
    b->t.resume(b->t.self, a->address);
    keep_sending(b, a, big, 1000, 13000);
    cr_assert(kvt_until_taken(b, 14));
    cr_assert(kvt_until_taken(a, 14000));
    cr_assert_eq(b->sum, UINT64_C(14) * KVI_TCP_MESSAGE_MAX * 'x');
    cr_assert_eq(a->sum, UINT64_C(14000) * 1000 * 'x');
    cr_assert_eq(kvt_stats_of(a).waiting_bytes + kvt_stats_of(b).waiting_bytes, 0);
    free(big);
}

static void send_at_once(struct kvt_end *a, struct kvt_end *b, kv_slice message, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(a->t.send(a->t.self, b->address, &message, 1, 0), KV_OK);
    a->t.flush(a->t.self);
}

/* A read ends within a message, whose rest is decrypted into a small chunk. If the store refuses
 * that message, most of the next read stays in the buffer that all connections share. */
Test(transport_tcp_secure, a_held_connection_keeps_its_bytes_while_others_receive, TAGS(clock),
     .fini = kvt_ends_close)
{
    enum { LEN = 25000, COUNT = 24, ROUNDS = 8 };
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *held = kvt_end_open(&o), *other = kvt_end_open(&o), *to = kvt_end_open(&o);
    char bytes[LEN];
    kv_slice part = {bytes, LEN};

    memset(bytes, 'x', sizeof bytes);
    for (unsigned round = 1; round <= ROUNDS; round++) {
        unsigned taken = to->taken;

        send_at_once(held, to, part, COUNT);
        cr_assert(kvt_until_taken(to, taken + 1));
        to->refuse = held->address;
        taken = to->taken;
        send_at_once(other, to, part, COUNT);
        cr_assert(kvt_until_taken(to, taken + COUNT));
        to->refuse = NULL;
        to->t.resume(to->t.self, held->address);
        kvt_turn();
        cr_assert_null(strstr(to->lines, "tcp-connection-ended"), "%s", to->lines);
        cr_assert(kvt_until_taken(to, round * 2 * COUNT));
    }
    cr_assert_gt(to->refused, 0);
    cr_assert_eq(to->sum, (uint64_t)ROUNDS * 2 * COUNT * LEN * 'x');
}

Test(transport_tcp_secure, at_rest_there_is_nothing_to_do, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = with_key(KEY);
    struct kvt_end *a = kvt_end_open(&o), *b = kvt_end_open(&o);
    struct pollfd p;

    cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    for (unsigned i = 0; i < 5; i++)
        kvt_turn();
    p = (struct pollfd){.fd = b->t.pollfd(b->t.self), .events = POLLIN};
    cr_assert_eq(poll(&p, 1, 0), 0);
    cr_assert_neq(b->t.next(b->t.self), 0);
    cr_assert_eq(kvt_post(a, b->address, "y"), KV_OK);
    cr_assert_eq(poll(&p, 1, 5000), 1);
    cr_assert(kvt_until_taken(b, 2));
}

#endif
