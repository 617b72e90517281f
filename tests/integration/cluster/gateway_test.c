/*
 * Clients on TCP at three nodes whose own transport is a kv_loop with the shortest messages that
 * libkv allows (node/gateway.h). Their addresses mean nothing to TCP.
 *
 * Stepped nodes run in one event loop on a thread of the test. The clients are stepped, so the
 * test's own thread may look into them.
 */
#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "support/certificates.h"
#include "support/check.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODES      3u
#define MEMORY     ((size_t)16 << 20)
#define PATIENCE_S 60
#define VALUE_LEN  300000u

#define TEST(...) Test(gateway, __VA_ARGS__, TAGS(clock), .init = begin, .fini = end)
/* Waits until the condition holds. */
#define AWAIT(condition)                                                  \
    for (time_t began = time(NULL); !(condition); (void)poll(NULL, 0, 1)) \
    cr_assert_lt(time(NULL) - began, PATIENCE_S, "never: " #condition)

static const char *const ADDRESSES[NODES] = {"first", "second", "third"};
static const char *const ROLES[] = {"IP:127.0.0.1", "URI:urn:libkv:role:admin",
                                    "URI:urn:libkv:role:writer", "URI:urn:libkv:role:reader"};

static struct {
    kv_loop *loop;
    struct kvt_pem pems[KV_ROLE_READER + 1];
    char listeners[NODES][32];
    kv *nodes[NODES], *client;
    char dir[256];     /* of the client; "": it is in memory */
    unsigned gateways; /* the first nodes have a listener */
    bool stepped;
    pthread_t thread;
    int wake[2];
    atomic_bool stop;
    atomic_bool ignores_timers; /* the event loop steps only when a descriptor is readable */
    atomic_bool pauses, paused; /* it steps no node */
    atomic_uint sessions;       /* of clients, at all nodes */
} w;

static void *event_loop(void *unused)
{
    struct pollfd ready[NODES + 1] = {[NODES] = {w.wake[0], POLLIN, 0}};

    while (!w.stop) {
        int64_t wait_ms = 1000;
        unsigned sessions = 0;

        for (unsigned i = 0; i < NODES && !(w.paused = w.pauses); i++) {
            int64_t ns;

            if (ready[i].revents || !w.ignores_timers)
                (void)kv_step(w.nodes[i], 0);
            ns = kv_next_deadline(w.nodes[i]);
            if (ns >= 0 && !w.ignores_timers && ns / 1000000 < wait_ms)
                wait_ms = (ns + 999999) / 1000000;
            ready[i] = (struct pollfd){kv_pollfd(w.nodes[i]), POLLIN, 0};
            sessions += w.nodes[i]->store->node->peers.client_count;
        }
        w.sessions = sessions;
        (void)poll(ready, w.paused ? 0 : NODES + 1, w.paused ? 1 : (int)wait_ms);
    }
    return unused;
}

static int open_node(unsigned i, int role)
{
    const kv_tls tls = kvt_tls_of(&w.pems[role]);
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;

    OK(kv_loop_transport(w.loop, &transport));
    transport.max_message = 1200;
    o.transport = &transport;
    o.flags = KV_TRUSTED_NETWORK;
    o.memory = MEMORY;
    o.mode = w.stepped ? KV_STEPPED : KV_THREADED;
    o.listen = ADDRESSES[i];
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = ADDRESSES;
    o.seed_count = i == 0 ? 0 : 1;
    o.client_listen = i < w.gateways ? w.listeners[i] : NULL;
    o.tls = i < w.gateways ? &tls : NULL;
    return kv_open(NULL, &o, &w.nodes[i]);
}

/** Opens w.client, whose seeds are the gateways. */
static void open_client(int role)
{
    const char *seeds[NODES] = {w.listeners[0], w.listeners[1], w.listeners[2]};
    const kv_tls tls = kvt_tls_of(&w.pems[role]);
    kv_options o = KV_OPTIONS_INIT;

    o.flags = KV_CLIENT;
    o.mode = KV_STEPPED;
    o.tls = &tls;
    o.seeds = seeds;
    o.seed_count = w.gateways;
    o.timeout_ms = PATIENCE_S * 1000;
    OK(kv_open(w.dir[0] ? w.dir : NULL, &o, &w.client));
    OK(kv_wait_cluster(w.client, NULL));
}

static void close_client(void)
{
    OK(kv_close(w.client));
    w.client = NULL;
}

static bool is_healthy(void)
{
    kv_health health = KV_HEALTH_INIT;
    size_t members = 0;

    (void)kv_step(w.client, 0);
    return kv_members(w.client, NULL, &members) == KV_OK && members == NODES &&
           kv_cluster_health(w.client, NULL, &health, NULL, NULL) == KV_OK && health.problems == 0;
}

/** Starts the cluster, and opens w.client. */
static void serve(bool stepped, unsigned gateways, int role)
{
    w.stepped = stepped;
    w.gateways = gateways;
    for (unsigned i = 0; i < NODES; i++)
        OK(open_node(i, KV_ROLE_NODE));
    if (stepped)
        cr_assert(pipe(w.wake) == 0 && pthread_create(&w.thread, NULL, event_loop, NULL) == 0);
    open_client(role);
    AWAIT(is_healthy());
}

static void begin(void)
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    uint16_t ports[NODES];

    memset(&w, 0, sizeof w);
    kvt_free_ports(ports, NODES);
    for (unsigned i = 0; i < NODES; i++)
        (void)snprintf(w.listeners[i], sizeof w.listeners[i], "127.0.0.1:%u", ports[i]);
    for (int role = KV_ROLE_NODE; role <= KV_ROLE_READER; role++)
        w.pems[role] = kvt_certificate(ca, &(struct kvt_leaf){.hosts = ROLES[role]});
    kvt_authority_free(ca);
    OK(kv_loop_new(NULL, &w.loop));
}

static void end(void)
{
    (void)kv_close(w.client);
    w.stop = true;
    if (w.wake[1] != 0) {
        close(w.wake[1]);
        pthread_join(w.thread, NULL);
        close(w.wake[0]);
    }
    for (unsigned i = 0; i < NODES; i++)
        (void)kv_close(w.nodes[i]);
    kv_loop_free(w.loop);
    if (w.dir[0])
        kvt_rmtree(w.dir);
    for (int role = KV_ROLE_NODE; role <= KV_ROLE_READER; role++)
        kvt_pem_free(&w.pems[role]);
}

/** Writes a value to this many replicas, and reads it from as many. */
static void round_trip(uint8_t replicas, size_t len)
{
    static uint8_t value[VALUE_LEN];
    kv_result result = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    for (size_t i = 0; i < len; i++)
        value[i] = (uint8_t)(i * 7 + len);
    op.flags = KV_OVERWRITE;
    op.w = replicas;
    OK(kv_put(w.client, "key", 3, value, len, &op, NULL));
    op = (kv_op)KV_OP_INIT;
    op.r = replicas;
    OK(kv_get(w.client, "key", 3, &op, &result));
    cr_assert(result.values->len == len && memcmp(result.values->data, value, len) == 0);
    kv_result_free(&result);
}

static kv_statistics stats_of(unsigned i)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    OK(kv_node_stats(w.client, w.nodes[i]->store->node->cluster.self, NULL, &stats));
    return stats;
}

/* Some of these envelopes fit a message of the transport, but only if they are not relayed. */
TEST(values_of_any_length_reach_all_replicas)
{
    serve(false, 1, KV_ROLE_WRITER);
    for (size_t len = 700; len < 1300; len += 13)
        round_trip(NODES, len);
    round_trip(NODES, VALUE_LEN);
    for (unsigned i = 0; i < NODES; i++) {
        kv_statistics stats = stats_of(i);

        cr_assert_eq(stats.sends_failed + stats.received_malformed + stats.received_denied, 0);
        cr_assert_eq(stats.tcp.accepted, i == 0);
    }
}

TEST(a_request_makes_the_descriptor_of_a_stepped_gateway_readable)
{
    serve(true, 1, KV_ROLE_NODE);
    round_trip(NODES, VALUE_LEN);
    w.ignores_timers = true;
    for (size_t len = 1; len < 20; len++)
        round_trip(NODES, len);
}

TEST(sessions_at_all_members_end_with_the_connection)
{
    serve(true, 1, KV_ROLE_WRITER);
    for (unsigned i = 0; i < 10; i++) {
        round_trip(NODES, 1);
        AWAIT(w.sessions == NODES);
        close_client();
        AWAIT(w.sessions == 0);
        open_client(KV_ROLE_WRITER);
    }
}

/** Sends the far members a message that the client's library would not send. */
static void is_denied(kvi_wire_message m)
{
    for (unsigned i = 1; i < NODES; i++) {
        uint64_t before = stats_of(i).received_denied;

        kvi_node_send(w.client->store->node, w.nodes[i]->store->node->cluster.self, &m);
        AWAIT(stats_of(i).received_denied == before + 1);
    }
}

TEST(a_far_member_enforces_the_role_of_the_certificate)
{
    const kvi_wire_message task = {.kind = KVI_WIRE_TASK,
                                   .u.call = {.id = 1, .what = KVI_WIRE_CALL_VERIFY}};

    serve(false, 1, KV_ROLE_READER);
    FAILS(kv_put(w.client, "key", 3, "", 0, NULL, NULL), KV_EACCES, "needs the role \"writer\"");
    is_denied(task);
    close_client();
    open_client(KV_ROLE_WRITER);
    is_denied(task);
    close_client();
    open_client(KV_ROLE_NODE);
    is_denied((kvi_wire_message){.kind = KVI_WIRE_RING, .u.ring.document = {"ring", 4}});
}

TEST(a_client_goes_on_at_another_gateway)
{
    unsigned used;

    serve(false, 2, KV_ROLE_WRITER);
    round_trip(NODES, 1);
    used = strcmp(w.client->store->node->gateway.address, w.listeners[0]) == 0 ? 0 : 1;
    OK(kv_close(w.nodes[used]));
    w.nodes[used] = NULL;
    round_trip(NODES - 1, 2);
    cr_assert_str_eq(w.client->store->node->gateway.address, w.listeners[1 - used]);
}

/* It has the addresses of the members before it learns that it needs a gateway. */
TEST(a_client_with_a_directory_finds_its_gateway_again)
{
    kvt_tmpdir(w.dir, sizeof w.dir);
    serve(false, 1, KV_ROLE_WRITER);
    round_trip(NODES, 1);
    close_client();
    open_client(KV_ROLE_WRITER);
    round_trip(NODES, VALUE_LEN);
}

TEST(a_gateway_that_is_not_stepped_pauses_its_clients)
{
    static const uint8_t junk[64 << 10];
    const kv_transport *t;
    kv_statistics stats = KV_STATISTICS_INIT;
    uint64_t before, sent = 0;
    kv_tcp_statistics tcp = KV_TCP_STATISTICS_INIT;

    serve(true, 1, KV_ROLE_READER);
    t = &w.client->store->node->transport;
    w.pauses = true;
    AWAIT(w.paused);
    OK(kv_stats(w.nodes[0], &stats));
    before = stats.memory_used;
    for (unsigned i = 0; i < 2 * MEMORY / sizeof junk; i++) {
        sent += t->send(t->self, w.listeners[0], &(kv_slice){junk, sizeof junk}, 1, 0) == KV_OK;
        t->flush(t->self);
        OK(t->step(t->self, 100000));
    }
    AWAIT(kv_tcp_stats(w.nodes[0]->store->tcp, &tcp) == KV_OK && tcp.held_back > 0);
    OK(kv_stats(w.nodes[0], &stats));
    cr_assert_lt(stats.memory_used, before + MEMORY / 8);
    w.pauses = false;
    AWAIT(stats_of(0).received_malformed == sent);
}

TEST(a_listener_that_cannot_start_fails_the_open)
{
    w.gateways = 2;
    FAILS(open_node(0, KV_ROLE_ADMIN), KV_EACCES, "client_listen: the certificate has the role");
    OK(open_node(0, KV_ROLE_NODE));
    strcpy(w.listeners[1], w.listeners[0]);
    FAILS(open_node(1, KV_ROLE_NODE), KV_EINUSE, "kv_options.client_listen: cannot listen at");
    strcpy(w.listeners[1], "nonsense");
    FAILS(open_node(1, KV_ROLE_NODE), KV_EINVAL, "is not an address");
}

#endif
