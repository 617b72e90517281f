/*
 * The rows of the calls on clusters, which a standalone store must refuse, and on transports. See
 * guest.h.
 */
#include "integration/guest/guest.h"

#include <stdlib.h>

#include "support/ports.h"
#include "support/tmpdir.h"

#define NO_NODE 1u /* an id that no member has */

/* KV_EBUSY: the member runs the task of the other actor, or the plan has cut over. */
#define TASK(call)                                              \
    EXPECT(guest.role == GUEST_STANDALONE ? KV_ENOTSUP : KV_OK, \
           guest.role == GUEST_STANDALONE ? KV_ENOTSUP : KV_EBUSY, call)

static uint64_t peer(void)
{
    return guest.peer_id ? guest.peer_id : NO_NODE;
}

static void members(guest_actor *a)
{
    kv_member member = KV_MEMBER_INIT;
    kv_replica replica = KV_REPLICA_INIT;
    kv_slice key = guest_cold_key(a);
    size_t count = 1;

    CLUSTER_ONLY(kv_wait_cluster(guest.db, NULL));
    CLUSTER_ONLY(kv_members(guest.db, &member, &count));
    count = 1;
    ONLY_IF(!IS_ORDERED, KV_ENOTSUP,
            kv_explain(guest.db, key.data, key.len, NULL, &replica, &count));
}

static void health(guest_actor *a)
{
    a->health.size = sizeof a->health;
    a->stats.size = sizeof a->stats;
    CLUSTER_ONLY(kv_cluster_health(guest.db, NULL, &a->health, NULL, NULL));
    CLUSTER_ONLY(kv_node_stats(guest.db, peer(), NULL, &a->stats));
}

static void repair(guest_actor *a)
{
    ONLY_IF(guest.role == GUEST_NODE, KV_ENOTSUP, kv_repair(guest.db, NULL, NULL));
}

static void tasks(guest_actor *a)
{
    const char *name = strrchr(guest_path(a, "task", 0), '/') + 1;

    TASK(kv_node_repair(guest.db, peer(), NULL, NULL));
    TASK(kv_node_verify(guest.db, peer(), NULL, NULL));
    TASK(kv_node_compact(guest.db, peer(), NULL, NULL));
    TASK(kv_node_checkpoint(guest.db, peer(), name, NULL));
    kvt_rmtree(a->path);
}

static void visitors(guest_actor *a)
{
    (void)a;
    if (guest.role == GUEST_NODE)
        guest_receive_visitors(GUEST_INPUT(CONNECTIONS));
}

static void make_plan(guest_actor *a, uint16_t weight, kv_plan *plan, kv_ring_change *change)
{
    change->what = KV_RING_WEIGHT;
    change->node = peer();
    change->weight = weight;
    plan->changes = change;
    plan->change_count = 1;
    CLUSTER_ONLY(kv_ring_plan(guest.db, plan, NULL));
}

static void plan(guest_actor *a)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan planned = KV_PLAN_INIT;
    kv_ring_status status = KV_RING_STATUS_INIT;
    size_t count = 0;

    make_plan(a, 90, &planned, &change);
    CLUSTER_ONLY(kv_ring_redundancy(guest.db, &change, 1, NULL, NULL, &count));
    CLUSTER_ONLY(kv_ring_progress(guest.db, NULL, &status));
    EXPECT(KV_ENOTSUP, guest.role == GUEST_STANDALONE ? KV_ENOTSUP : KV_ENOENT,
           kv_ring_lose(guest.db, NO_NODE, NULL));
}

/* Partitions move while the loop steps. Each run has another weight. */
static void change_ring(guest_actor *a)
{
    static uint16_t weight = 100;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan planned = KV_PLAN_INIT;

    make_plan(a, weight -= 10, &planned, &change);
    if (CLUSTER_ONLY(kv_ring_commit(guest.db, &planned, NULL)) == KV_OK)
        guest_await_ring(a);
}

static void leave(guest_actor *a)
{
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan planned = KV_PLAN_INIT;

    make_plan(a, 100, &planned, &change);
    CLUSTER_ONLY(kv_ring_commit(guest.db, &planned, NULL));
    TASK(kv_ring_abort(guest.db, planned.id, NULL));
    CLUSTER_ONLY(kv_leave(guest.db, NULL));
}

/* --- A transport of the application --------------------------------------------------------- */

/* The transport of the library that the application's own one passes everything to. */
static kv_transport inner;
static kv_inbox *own_inbox;
static _Atomic bool has_reported;

#define IN_TRANSPORT(call) (guest_note_use(#call), (void)(call))

static int own_start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    own_inbox = inbox;
    IN_TRANSPORT(kv_report_credential(inbox, KV_ROLE_NODE, 0));
    return inner.start(self, inbox, host, listen);
}

static int own_step(void *self, uint64_t timeout_ns)
{
    kv_peer from = KV_PEER_INIT;

    if (!atomic_exchange(&has_reported, true)) {
        IN_TRANSPORT(kv_deliver(own_inbox, &from, "noise", 5));
        IN_TRANSPORT(kv_unreachable(own_inbox, guest.addresses[2]));
        IN_TRANSPORT(kv_connect_failed(own_inbox, guest.addresses[2], KV_EUNAVAILABLE, "no route"));
    }
    return inner.step(self, timeout_ns);
}

/* Runs a cluster of one node on the transport. */
static void run_on(guest_actor *a, const kv_transport *transport)
{
    kv_options o = guest_options(GUEST_STANDALONE, NULL);
    char address[32];
    uint16_t port;
    kv *db = NULL;

    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    o.listen = address;
    o.start = KV_CREATE;
    o.flags = KV_TRUSTED_NETWORK;
    o.timeout_ms = GUEST_TIMEOUT_MS;
    o.transport = transport;
    o.policy = &guest_one_replica;
    if (MUST(kv_open(NULL, &o, &db)) == KV_OK)
        MUST(kv_put(db, "key", 3, "value", 5, NULL, NULL));
    MUST(kv_close(db));
}

static void transports(guest_actor *a)
{
    kv_tcp_statistics stats = KV_TCP_STATISTICS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_loop *loop = NULL;
    kv_tcp *tcp = NULL;

    MUST(kv_loop_new(NULL, &loop));
    MUST(kv_loop_transport(loop, &transport));
    run_on(a, &transport);
    DO(kv_loop_free(loop));
    MUST(kv_tcp_new(NULL, &tcp));
    transport = (kv_transport)KV_TRANSPORT_INIT;
    MUST(kv_tcp_transport(tcp, &transport));
    inner = transport;
    has_reported = false;
    transport.start = own_start;
    transport.step = own_step;
    run_on(a, &transport);
    MUST(kv_tcp_stats(tcp, &stats));
    DO(kv_tcp_free(tcp));
    EXPECT(KV_EIO, KV_EIO, kv_fail(KV_EIO, "cannot send"));
    DO(kv_close_on_fork(guest.peers_fd, 1));
    DO(kv_close_on_fork(guest.peers_fd, 0));
}

const guest_row guest_cluster_rows[] = {
    {"members", members, 0},
    {"health", health, 0},
    {"repair", repair, GUEST_LOOP_ONLY},
    {"tasks", tasks, 0},
    {"visitors", visitors, GUEST_USES(CONNECTIONS) | GUEST_LOOP_ONLY},
    {"plan", plan, 0},
    {"transports", transports, GUEST_LOOP_ONLY},
    {"change_ring", change_ring, GUEST_LAST},
    {"leave", leave, GUEST_LAST},
    {NULL, NULL, 0},
};
