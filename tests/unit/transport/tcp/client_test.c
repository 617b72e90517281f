/*
 * Clients that do not listen: their connection carries the answers too. Each case runs in plain
 * text and with TLS.
 */
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "support/rng.h"
#include "support/tags.h"

#define KEY "a key that all of the cluster know"
#ifdef KV_WITHOUT_TLS
#define WAYS 1u
#else
#define WAYS 2u
#endif

static struct kvt_end *node, *client;
static char name[256]; /* of the client, at the node */

static kv_tcp_options options_of(unsigned way)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;

    if (way == 1)
        o.cluster_key = (kv_slice){KEY, strlen(KEY)};
    return o;
}

static struct kvt_end *open_client(const kv_tcp_options *o)
{
    struct kvt_end *e = kvt_end_new(o);

    cr_assert_eq(kvt_end_start(e, NULL), KV_OK, "%s", kv_error_detail());
    return e;
}

/* Sends a message in each direction. */
static void converse(void)
{
    unsigned questions = node->taken, answers = client->taken;

    cr_assert_eq(kvt_post(client, node->address, "question"), KV_OK);
    cr_assert(kvt_until_taken(node, questions + 1), "%s", client->lines);
    (void)snprintf(name, sizeof name, "%s", node->from);
    cr_assert_eq(kvt_post(node, name, "answer"), KV_OK);
    cr_assert(kvt_until_taken(client, answers + 1), "%s", client->lines);
}

static void begin(unsigned way, const char *advertise)
{
    kv_tcp_options o = options_of(way);

    kvt_ends_close();
    client = open_client(&o);
    o.advertise = advertise;
    node = kvt_end_open(&o);
    converse();
}

Test(transport_tcp_client, is_answered_over_its_own_connection, TAGS(clock), .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        begin(way, NULL);
        cr_assert_str_eq(client->from, node->address);
        cr_assert(strncmp(name, "127.0.0.1:", 10) == 0, "%s", name);
        cr_assert_eq(kvt_stats_of(node).connected, 0);
        cr_assert_eq(kvt_stats_of(node).connections, 1);
        cr_assert_eq(kvt_stats_of(client).connections, 1);
        cr_assert_eq(client->tcp->listener_count, 0);
    }
}

Test(transport_tcp_client, ends_without_a_warning_and_leaves_nothing, TAGS(clock),
     .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        char old[sizeof name];

        begin(way, NULL);
        cr_assert_eq(kvt_post(node, name, "unread"), KV_OK); /* makes the close a reset */
        kvt_end_stop(client);
        cr_assert(kvt_until_unreachable(node, 1));
        cr_assert_str_eq(node->who, name);
        cr_assert_null(strstr(node->lines, "error="), "%s", node->lines);
        cr_assert_eq(kvt_stats_of(node).connections, 0);
        cr_assert_eq(node->tcp->inbound_count, 0);

        memcpy(old, name, sizeof old);
        cr_assert_eq(kvt_end_start(client, NULL), KV_OK);
        converse();
        cr_assert_str_neq(name, old);
        cr_assert_eq(kvt_post(node, old, "late"), KV_EUNAVAILABLE);
        cr_assert_eq(kvt_post(node, "127.0.0.1:1#99", "made up"), KV_EUNAVAILABLE);
        cr_assert_eq(kvt_stats_of(node).failed_connect, 0, "the node never connects to a client");
    }
}

Test(transport_tcp_client, connects_again_to_a_node_that_has_restarted, TAGS(clock),
     .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        begin(way, NULL);
        client->tcp->limits.steady_ms = 0;
        kvt_end_stop(node);
        cr_assert(kvt_until_unreachable(client, 1));
        cr_assert_eq(kvt_stats_of(client).connections, 0);
        cr_assert_eq(kvt_end_start(node, node->address), KV_OK);
        converse();
    }
}

static bool node_has_no_peer(void *unused)
{
    (void)unused;
    return node->tcp->peer_count == 0 && client->tcp->inbound_count == 0;
}

Test(transport_tcp_client, only_the_client_closes_an_idle_connection, TAGS(clock),
     .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        begin(way, NULL);
        node->tcp->limits.idle_ms = 1;
        converse();
        client->tcp->limits.idle_ms = 100;
        cr_assert_eq(kvt_post(client, node->address, "last"), KV_OK);
        cr_assert(kvt_until(node_has_no_peer, NULL));
        cr_assert_eq(client->unreachable, 0, "%s", client->lines);
        cr_assert_null(strstr(client->lines, "error="), "%s", client->lines);
    }
}

Test(transport_tcp_client, reaches_a_node_through_a_port_forward, TAGS(clock),
     .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        begin(way, "127.0.0.1:1");
        cr_assert_str_eq(client->from, "127.0.0.1:1");
        cr_assert_eq(kvt_post(client, "127.0.0.1:1", "to the advertised address"), KV_OK);
        cr_assert(kvt_until_taken(node, 2));
        cr_assert_eq(kvt_stats_of(client).connected, 1);
    }
}

Test(transport_tcp_client, does_not_report_a_node_that_a_port_forward_reaches, TAGS(clock),
     .fini = kvt_ends_close)
{
    char silent[64];
    int listener = kvt_listen(silent); /* accepts nothing, so no hello comes */
    kv_tcp_options o = options_of(0);

    client = open_client(&o);
    o.advertise = silent;
    node = kvt_end_open(&o);
    cr_assert_eq(kvt_post(client, silent, "too early"), KV_OK);
    converse();
    (void)close(listener);
    cr_assert(kvt_until_counted(client, KVI_TCP_FAILED_RESET, 1), "%s", client->lines);
    kvt_turn();
    cr_assert_eq(client->unreachable, 0);
}

typedef struct direction {
    struct kvt_end *from, *to;
    const char *address, *sender;
    unsigned sent;
    uint64_t sum;
} direction;

/* Sends a message of a random length. Sometimes makes the receiver refuse messages, or resume. */
static void move(direction *d, kvt_rng *rng)
{
    static uint8_t bytes[KVI_TCP_MESSAGE_MAX];
    kv_slice part = {bytes, 1 + kvt_rng_below(rng, kvt_rng_below(rng, 4) ? 2000 : sizeof bytes)};
    uint8_t fill = (uint8_t)kvt_rng_below(rng, 256);
    int err;

    memset(bytes, fill, part.len);
    err = d->from->t.send(d->from->t.self, d->address, &part, 1, KV_SEND_NORMAL);
    cr_assert(err == KV_OK || err == KV_EBUSY, "%s", kv_error_detail());
    d->from->t.flush(d->from->t.self);
    d->sent += err == KV_OK;
    d->sum += err == KV_OK ? fill * (uint64_t)part.len : 0;
    if (kvt_rng_below(rng, 40) == 0)
        d->to->refuse = d->to->refuse ? NULL : d->sender;
    if (!d->to->refuse)
        d->to->t.resume(d->to->t.self, d->sender);
}

/* Keeps the connection to a peer that does not read. Linux would close it after some seconds, which
 * a slow run exceeds. */
static void wait_for_reader(struct kvt_end *e, const char *address)
{
    struct kvi_tcp_peer *peer = kvi_tcp_peer_find(e->tcp, address, kvi_tcp_peer_hash(address));

    cr_assert_not_null(peer);
#ifdef TCP_USER_TIMEOUT
    int no_limit = 0;

    cr_assert_eq(
        setsockopt(peer->conn->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &no_limit, sizeof no_limit), 0);
#endif
}

Test(transport_tcp_client, loses_nothing_while_both_directions_are_full, TAGS(clock),
     .fini = kvt_ends_close)
{
    for (unsigned way = 0; way < WAYS; way++) {
        direction d[2];
        kvt_rng rng;

        kvt_rng_init(&rng, way + 1);
        begin(way, NULL);
        wait_for_reader(node, name);
        wait_for_reader(client, node->address);
        d[0] = (direction){client, node, node->address, name, node->taken, node->sum};
        d[1] = (direction){node, client, name, node->address, client->taken, client->sum};
        for (unsigned i = 0; i < 600; i++) {
            move(&d[kvt_rng_below(&rng, 2)], &rng);
            if (kvt_rng_below(&rng, 4) == 0)
                kvt_turn();
        }
        /* One direction must drain while the other one is held back. */
        for (unsigned i = 0; i < 2; i++) {
            d[1].to->refuse = d[1].sender;
            d[i].to->refuse = NULL;
            d[i].to->t.resume(d[i].to->t.self, d[i].sender);
            cr_assert(kvt_until_taken(d[i].to, d[i].sent), "%s%s", node->lines, client->lines);
            cr_assert_eq(d[i].to->sum, d[i].sum);
            cr_assert_gt(d[i].to->refused, 0);
        }
    }
}

Test(transport_tcp_client, refuses_a_hello_with_an_address, TAGS(clock), .fini = kvt_ends_close)
{
    static const uint8_t hello[] = {'k', 'v', 't', 'c', KVI_TCP_VERSION_CLIENT, 3, 'a', ':', '1'};
    int fd;

    node = kvt_end_open(NULL);
    fd = kvt_connect(node);
    (void)kvt_write(fd, hello, sizeof hello);
    cr_assert(kvt_until_closed(fd));
    cr_assert_eq(kvt_stats_of(node).failed_handshake, 1);
    (void)close(fd);
}

#ifndef KV_WITHOUT_TLS
Test(transport_tcp_client, needs_the_key, TAGS(clock), .fini = kvt_ends_close)
{
    kv_tcp_options o = options_of(1);

    node = kvt_end_open(&o);
    o.cluster_key.len--;
    client = open_client(&o);
    cr_assert_eq(kvt_post(client, node->address, "secret"), KV_OK);
    cr_assert(kvt_until_unreachable(client, 1));
    cr_assert_eq(kvt_stats_of(client).failed_handshake, 1);
    cr_assert_eq(node->taken, 0);
    cr_assert_eq(node->tcp->peer_count, 0);
}
#endif

#endif
