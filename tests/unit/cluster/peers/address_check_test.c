/*
 * lib/cluster/peers/address_check.c: a node notices that an address leads to another node, and only
 * then gives up the connection.
 */
#include "cluster/peers/address_check.h"

#include "support/nodes.h"

/* A transport that reaches the machines of a cluster by name, for one machine. It connects at the
 * first message, and keeps the connection until reroute() is called, even if the name service names
 * another machine since. */
typedef struct names {
    kv_transport net;      /* the transport below, which has the real addresses */
    unsigned reported[3];  /* for each name, the machine that the name service returns */
    unsigned connected[3]; /* for each name, the machine that the connection leads to */
    unsigned rerouted, looked_up;
} names;

static int by_name(void *self, const char *address, const kv_slice *parts, size_t count,
                   int urgency)
{
    const names *s = self;
    char number[8];

    (void)snprintf(number, sizeof number, "m%u", s->connected[address[1] - '0']);
    return s->net.send(s->net.self, number, parts, count, urgency);
}

static void look_up_again(void *self, const char *address, int certain)
{
    names *s = self;
    unsigned i = (unsigned)(address[1] - '0');

    s->rerouted += certain != 0;
    s->looked_up += certain == 0;
    s->connected[i] = s->reported[i];
}

static int start(void *self, kv_inbox *inbox, const kv_host *host, const char *listen)
{
    const names *s = self;

    return s->net.start(s->net.self, inbox, host, listen);
}

static int step(void *self, uint64_t timeout_ns)
{
    const names *s = self;

    return s->net.step(s->net.self, timeout_ns);
}

static void wake(void *self)
{
    const names *s = self;

    s->net.wake(s->net.self);
}

static void stop(void *self)
{
    const names *s = self;

    s->net.stop(s->net.self);
}

/* Forms a cluster of three nodes. Node 0 reaches the others by name. */
static nodes *form(names *s)
{
    nodes *n = nodes_begin(3);

    *s = (names){.net = n->m[0].transport, .reported = {0, 1, 2}, .connected = {0, 1, 2}};
    n->m[0].transport = (kv_transport)KV_TRANSPORT_INIT;
    n->m[0].transport.max_message = s->net.max_message;
    n->m[0].transport.self = s;
    n->m[0].transport.start = start;
    n->m[0].transport.send = by_name;
    n->m[0].transport.step = step;
    n->m[0].transport.wake = wake;
    n->m[0].transport.stop = stop;
    n->m[0].transport.reroute = look_up_again;
    for (unsigned i = 0; i < 3; i++)
        nodes_open(n, i);
    nodes_run(n, 3000);
    cr_assert_eq(kvi_ring_weighted(kvi_node_ring(n->m[0].node)), 3);
    return n;
}

static kvi_peer *peer_of(const nodes *n, unsigned other)
{
    return kvi_peers_find(&n->m[0].node->peers, n->m[other].identity.node_id);
}

Test(peers_address_check, right_addresses_are_kept)
{
    names s;
    nodes *n = form(&s);

    nodes_run(n, 10000);
    cr_assert_eq(s.rerouted, 0);
    cr_assert_eq(peer_of(n, 1)->address_check_token, 0, "it has answered");
    nodes_end(n);
}

/* Restarts node 1 while its name leads to another machine, which may be machine 0 itself. Node 0
 * must notice that, and reconnect. */
static void restart_behind(unsigned other)
{
    names s;
    nodes *n = form(&s);

    nodes_close(n, 1);
    s.connected[1] = s.reported[1] = other;
    nodes_open(n, 1);
    nodes_run(n, 2000);
    cr_assert_geq(s.rerouted, 1);
    s.reported[1] = 1;
    nodes_run(n, 1000);
    cr_assert_eq(s.connected[1], 1);
    s.rerouted = 0;
    nodes_run(n, 10000);
    cr_assert_eq(s.rerouted, 0);
    cr_assert_eq(kvi_gossip_state(n->m[0].node->gossip, n->m[1].identity.node_id),
                 KVI_GOSSIP_ALIVE);
    nodes_end(n);
}

Test(peers_address_check, an_address_of_another_member_is_noticed)
{
    restart_behind(2);
}

Test(peers_address_check, an_address_of_this_node_is_noticed)
{
    restart_behind(0);
}

/* The transport reports nothing and no node restarts, but the change is noticed within about a
 * minute. */
Test(peers_address_check, a_silent_change_is_noticed)
{
    names s;
    nodes *n = form(&s);

    s.connected[1] = 2;
    nodes_run(n, 65000);
    cr_assert_eq(s.rerouted, 1);
    cr_assert_eq(s.connected[1], 1);
    nodes_end(n);
}

/* Several nodes have exchanged their addresses, so the answer does not arrive either. */
Test(peers_address_check, without_an_answer_the_name_is_looked_up_again)
{
    names s;
    nodes *n = form(&s);

    n->net.cuts[2 * n->count + 0] = true;
    kvi_peer_recheck_address(peer_of(n, 1));
    s.connected[1] = 2;
    s.reported[1] = 2;
    nodes_run(n, 3000);
    cr_assert_gt(s.looked_up, 1);
    cr_assert_eq(s.rerouted, 0);
    s.reported[1] = 1;
    nodes_run(n, 7000);
    cr_assert_eq(s.connected[1], 1);
    nodes_end(n);
}

/* The member's address now belongs to a node of another cluster, or of none. */
Test(peers_address_check, an_address_of_a_stranger_is_noticed)
{
    names s;
    nodes *n = form(&s);
    kvi_wire_header h = {.from_node = 77, .from_session_id = 78};
    kvi_wire_identify answer = {.answer = true};
    kvi_peer *peer = peer_of(n, 1);

    kvi_peer_recheck_address(peer);
    kvi_address_check_send(&n->m[0].node->local, peer);
    answer.token = peer->address_check_token + 1;
    kvi_address_check_receive(&n->m[0].node->local, &h, "m9", &answer);
    cr_assert_eq(s.rerouted, 0, "it guesses");
    answer.token = 0;
    kvi_address_check_receive(&n->m[0].node->local, &h, "m9", &answer);
    cr_assert_eq(s.rerouted, 0, "no question is open for others");
    answer.token = peer->address_check_token;
    kvi_address_check_receive(&n->m[0].node->local, &h, "m9", &answer);
    cr_assert_eq(s.rerouted, 1);
    kvi_address_check_receive(&n->m[0].node->local, &h, "m9", &answer);
    cr_assert_eq(s.rerouted, 1, "the answer came twice");
    nodes_end(n);
}

/* Otherwise the next ping could be up to a second away. */
Test(peers_address_check, a_member_that_a_request_needs_is_greeted_at_once)
{
    nodes *n = nodes_form(2);
    uint64_t other = n->m[0].identity.node_id;

    for (unsigned i = 0; i < 5; i++) {
        nodes_close(n, 1);
        nodes_run(n, 50);
        nodes_open(n, 1);
        cr_assert_not(kvi_node_can_reach(n->m[1].node, other));
        cr_assert_eq(kvi_node_deadline(n->m[1].node), 0);
        kvi_node_step(n->m[1].node, 0, 1);
        (void)kvi_node_can_reach(n->m[1].node, other); /* steps call this, too */
        cr_assert_neq(kvi_node_deadline(n->m[1].node), 0, "it would not sleep any more");
        nodes_run(n, 5);
        cr_assert(kvi_node_can_reach(n->m[1].node, other), "opening %u", i);
        cr_assert_not(n->m[1].node->wanted, "opening %u: the request's ping was not sent", i);
    }
    nodes_end(n);
}

/* Node 1 is offline, and node 2 has returned at its address. */
Test(peers_address_check, a_member_at_the_address_of_a_dead_one_keeps_its_connection)
{
    names s;
    nodes *n = form(&s);

    nodes_close(n, 1);
    nodes_close(n, 2);
    nodes_run(n, 10000);
    kvi_sim_net_transport(&n->net.endpoints[1], &n->m[2].transport);
    (void)snprintf(n->m[2].name, sizeof n->m[2].name, "m1");
    nodes_open(n, 2);
    nodes_run(n, 10000);
    cr_assert_str_eq(peer_of(n, 2)->address, "m1");
    s.rerouted = 0;
    nodes_run(n, 130000);
    cr_assert_eq(s.rerouted, 0, "its connection was ended %u times", s.rerouted);
    nodes_end(n);
}
