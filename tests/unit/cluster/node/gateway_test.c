/*
 * lib/cluster/node/gateway.c: which relayed envelopes a member accepts.
 * integration/cluster/gateway_test.c has the gateway and its clients.
 */
#include "support/nodes.h"

#define CLIENT_ID 77u
#define NAME      "127.0.0.1:5000#1"

static void seal(kvi_buf *b, const nodes *n, const kvi_wire_header *h, const kvi_wire_message *m)
{
    kvi_buf_init(b, &n->mem);
    OK(kvi_wire_begin(b, h));
    OK(kvi_wire_add(b, m));
    kvi_wire_finish(b);
}

/** What reaches machine 0: a RELAY from machine 1, with the SESSION of a client. */
typedef struct parcel {
    const char *address;
    uint8_t sender_role, client_role;
    kvi_wire_header outer, inner;
    kvi_wire_message message;
    kvi_slice name;
} parcel;

static parcel usual(nodes *n)
{
    parcel p = {.address = "m1",
                .client_role = KV_ROLE_READER,
                .outer = nodes_header(n, 1),
                .inner = nodes_header(n, 1),
                .message = {.kind = KVI_WIRE_SESSION, .u.session = {{"(none)", 6}, .next = 1}},
                .name = kvi_slice_of_text(NAME)};

    p.inner.from_node = CLIENT_ID;
    return p;
}

/** Delivers the parcel, and returns the client's session, or NULL. */
static const kvi_peer *give(nodes *n, const parcel *p)
{
    kvi_wire_message m = {.kind = KVI_WIRE_RELAY,
                          .u.relay = {.address = p->name, .role = p->client_role}};
    kv_peer from = KV_PEER_INIT;
    kvi_buf inner, outer;

    seal(&inner, n, &p->inner, &p->message);
    m.u.relay.envelope = kvi_buf_slice(&inner);
    seal(&outer, n, &p->outer, &m);
    from.address = p->address;
    from.identity = kvi_slice_of_text(p->address);
    from.role = p->sender_role;
    OK(kv_deliver(&n->m[0].node->mailbox.base, &from, outer.data, outer.len));
    kvi_node_step(n->m[0].node, 0, 0);
    kvi_buf_deinit(&inner);
    kvi_buf_deinit(&outer);
    return kvi_peers_find(&n->m[0].node->peers, CLIENT_ID);
}

#define IS_REFUSED(counter, ...)                                        \
    do {                                                                \
        uint64_t before = n->m[0].node->local.counters.counter;         \
        parcel p = usual(n);                                            \
                                                                        \
        __VA_ARGS__;                                                    \
        cr_assert_null(give(n, &p));                                    \
        cr_assert_eq(n->m[0].node->local.counters.counter, before + 1); \
    } while (0)

Test(node_gateway, only_a_member_can_vouch_for_a_client)
{
    nodes *n = nodes_form(3);
    const parcel valid = usual(n);
    const kvi_peer *session;

    IS_REFUSED(denied, p.sender_role = KV_ROLE_ADMIN);
    IS_REFUSED(strangers, p.outer.from_node = CLIENT_ID + 1);
    IS_REFUSED(strangers, p.address = "m2");
    IS_REFUSED(foreign, p.outer.uuid[0] ^= 1);
    session = give(n, &valid);
    cr_assert(session && session->client && session->role == KV_ROLE_READER);
    cr_assert(strstr(session->address, ")" NAME), "%s", session->address);
    nodes_end(n);
}

Test(node_gateway, a_relayed_envelope_never_counts_as_that_of_a_member)
{
    nodes *n = nodes_form(3);

    IS_REFUSED(misdirected, p.client_role = KV_ROLE_NODE);
    IS_REFUSED(denied, p.client_role = KV_ROLE_ADMIN, p.inner = nodes_header(n, 2));
    IS_REFUSED(strangers, p.message = (kvi_wire_message){.kind = KVI_WIRE_RELAY});
    IS_REFUSED(malformed, p.name = kvi_slice_of("", 0));
    IS_REFUSED(malformed, p.name = kvi_slice_of("a\0b", 3));
    nodes_end(n);
}
