/*
 * lib/cluster/node/receive.c: a message that does not come from a member, or is meant for another
 * session of this node, changes nothing except a counter.
 */
#include "support/nodes.h"
#include "support/rng.h"

static void envelope(kvi_buf *b, const nodes *n, const kvi_wire_header *h,
                     const kvi_wire_message *m)
{
    kvi_buf_init(b, &n->mem);
    OK(kvi_wire_begin(b, h));
    if (m)
        OK(kvi_wire_add(b, m));
    kvi_wire_finish(b);
}

/* Delivers these bytes to machine 0, as if from this address, and steps that node only. */
static void give(nodes *n, const char *address, const void *bytes, size_t len)
{
    kv_peer from = KV_PEER_INIT;

    from.address = address;
    from.identity = kvi_slice_of(address, strlen(address));
    OK(kv_deliver(&n->m[0].node->mailbox.base, &from, bytes, len));
    kvi_node_step(n->m[0].node, 0, 1);
}

static void say(nodes *n, const char *address, const kvi_wire_header *h, const kvi_wire_message *m)
{
    kvi_buf b;

    envelope(&b, n, h, m);
    give(n, address, b.data, b.len);
    kvi_buf_deinit(&b);
}

/* The state that refused messages must not change: what the node knows of the cluster, and its
 * disk. */
typedef struct state {
    uint64_t digest, disk;
} state;

static state state_of(const nodes *n)
{
    state s = {.digest = kvi_node_digest(n->m[0].node)};

    OK(kvi_sim_fs_hash(n->m[0].env.fs, &s.disk));
    return s;
}

static void check_same(const nodes *n, const state *before)
{
    state now = state_of(n);

    cr_assert_eq(now.digest, before->digest);
    cr_assert_eq(now.disk, before->disk);
}

static const kvi_wire_message SERVE = {.kind = KVI_WIRE_CHANGE,
                                       .u.change = {.id = 1, .what = KVI_WIRE_CHANGE_SERVE}};

static bool serves(nodes *n)
{
    nodes_run(n, 100);
    return kvi_ring_stage(kvi_node_ring(n->m[0].node)) == KVI_RING_SERVING;
}

Test(node_receive, a_member_may_ask_for_changes)
{
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 1);

    say(n, "m1", &h, &SERVE);
    cr_assert(serves(n));
    nodes_end(n);
}

Test(node_receive, invalid_envelope_is_malformed)
{
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 1);
    uint64_t malformed = n->m[0].node->local.counters.malformed;
    state before = state_of(n);
    kvt_rng rng;
    kvi_buf b;

    envelope(&b, n, &h, &SERVE);
    kvt_rng_init(&rng, 1);
    for (size_t cut = 1; cut < b.len; cut++)
        give(n, "m1", b.data, cut);
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed + b.len - 1);
    for (unsigned i = 0; i < 500; i++) {
        size_t at = (size_t)kvt_rng_below(&rng, b.len);
        unsigned bit = (unsigned)kvt_rng_below(&rng, 8);

        b.data[at] ^= (uint8_t)(1u << bit);
        give(n, "m1", b.data, b.len);
        b.data[at] ^= (uint8_t)(1u << bit);
    }
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed + b.len - 1 + 500);
    check_same(n, &before);
    kvi_buf_deinit(&b);
    cr_assert_not(serves(n));
    nodes_end(n);
}

Test(node_receive, sender_with_no_id_or_the_own_id_is_malformed)
{
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 0);
    uint64_t malformed = n->m[0].node->local.counters.malformed;
    state before = state_of(n);

    say(n, "m0", &h, &SERVE); /* the node's own message, sent to an address that leads back to it */
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed);
    h.from_session_id++;
    say(n, "m0", &h, &SERVE);
    h = nodes_header(n, 1);
    h.from_node = 0;
    say(n, "m1", &h, &SERVE);
    h = nodes_header(n, 1);
    h.from_session_id = 0;
    say(n, "m1", &h, &SERVE);
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed + 3);
    check_same(n, &before);
    cr_assert_not(serves(n));
    nodes_end(n);
}

/* Each node has all nodes as seeds, including itself, and the network is slow. */
Test(node_receive, forming_cluster_counts_no_message_as_foreign)
{
    nodes *n = nodes_begin(3);

    n->net.knobs = (kvi_sim_net_knobs){.delay_min_ns = 500 * MS, .delay_max_ns = 1000 * MS};
    for (n->seed_count = 0; n->seed_count < 3; n->seed_count++)
        n->seeds[n->seed_count] = n->m[n->seed_count].name;
    for (unsigned i = 0; i < 3; i++) {
        nodes_open(n, i);
        nodes_run(n, 300);
    }
    nodes_run(n, 30000);
    for (unsigned i = 0; i < 3; i++) {
        const kvi_membership_counters *c = &n->m[i].node->local.counters;

        cr_assert_eq(kvi_ring_weighted(kvi_node_ring(n->m[i].node)), 3);
        cr_assert_eq(c->strangers + c->malformed + c->foreign, 0);
    }
    nodes_end(n);
}

Test(node_receive, strangers_are_counted)
{
    nodes *n = nodes_form(3);
    uint64_t strangers = n->m[0].node->local.counters.strangers;
    uint64_t foreign = n->m[0].node->local.counters.foreign;
    state before = state_of(n);
    kvi_wire_header h = nodes_header(n, 1);

    h.uuid[3] ^= 1; /* of another cluster */
    say(n, "m1", &h, &SERVE);
    h = nodes_header(n, 1);
    h.from_node++; /* no member */
    say(n, "m1", &h, &SERVE);
    h = nodes_header(n, 1);
    say(n, "m2", &h, &SERVE); /* sent by a member in the name of another one */
    h = nodes_header(n, 1);
    memset(h.uuid, 0, sizeof h.uuid); /* a node without a cluster may not ask for this */
    say(n, "m1", &h, &SERVE);
    cr_assert_eq(n->m[0].node->local.counters.strangers, strangers + 3);
    cr_assert_eq(n->m[0].node->local.counters.foreign, foreign + 1);
    check_same(n, &before);
    cr_assert_not(serves(n));
    nodes_end(n);
}

Test(node_receive, an_address_that_is_named_is_the_members_proved_or_not)
{
    uint64_t strangers;
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 1);
    kv_peer from = KV_PEER_INIT;
    kvi_buf b;

    n->m[0].node->mailbox.trusted = true;
    envelope(&b, n, &h, &SERVE);
    strangers = n->m[0].node->local.counters.strangers;
    from.address = "of a copy"; /* as a copy of the member's directory would have */
    OK(kv_deliver(&n->m[0].node->mailbox.base, &from, b.data, b.len));
    cr_assert_not(serves(n));
    cr_assert_gt(n->m[0].node->local.counters.strangers, strangers);
    from.address = NULL; /* the transport does not know the address */
    OK(kv_deliver(&n->m[0].node->mailbox.base, &from, b.data, b.len));
    kvi_buf_deinit(&b);
    cr_assert(serves(n));
    nodes_end(n);
}

Test(node_receive, messages_for_another_session_are_ignored)
{
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 1);
    uint64_t sent = n->net.sent;
    state before = state_of(n);

    h.to_session_id++;
    h.epoch = 1000; /* the epoch must be ignored, too */
    h.from_session_id++;
    say(n, "m1", &h, &SERVE);
    cr_assert_eq(n->m[0].node->local.counters.misdirected, 1);
    check_same(n, &before);
    cr_assert_eq(n->net.sent, sent + 1, "who says it is told who is here");
    say(n, "m1", &h, &SERVE);
    cr_assert_eq(n->net.sent, sent + 1, "not each time");
    cr_assert_eq(n->m[0].node->local.counters.misdirected, 2);
    cr_assert_not(serves(n));
    nodes_run(n, 1000);
    say(n, "m1", &h, &SERVE);
    cr_assert_eq(n->m[0].node->local.counters.misdirected, 3);
    h = nodes_header(n, 1);
    h.to_session_id = 0; /* any session */
    say(n, "m1", &h, &SERVE);
    cr_assert(serves(n));
    nodes_end(n);
}

Test(node_receive, a_member_that_lies_about_the_ring_is_not_believed)
{
    nodes *n = nodes_form(3);
    kvi_wire_header h;
    kvi_wire_message m = {.kind = KVI_WIRE_RING, .u.ring = {{"nonsense", 8}}};
    uint64_t malformed = n->m[0].node->local.counters.malformed;
    uint64_t misdirected = n->m[0].node->local.counters.misdirected;
    kvi_ring *newer;
    kvi_buf document;
    state before;

    kvi_node_want_serving(n->m[0].node); /* members of an unused cluster may move to another */
    nodes_run(n, 1000);
    cr_assert(serves(n));
    h = nodes_header(n, 1);
    OK(kvi_ring_rezone(kvi_node_ring(n->m[0].node), h.from_node, "another", &newer));
    kvi_buf_init(&document, &n->mem);
    OK(kvi_ring_encode(newer, &document));
    before = state_of(n);
    say(n, "m1", &h, &m);
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed + 1);
    m = (kvi_wire_message){.kind = KVI_WIRE_JOIN_ANSWER,
                           .u.join_answer = {0, {NULL, 0}, kvi_buf_slice(&document), 0}};
    say(n, "m1", &h, &m);
    cr_assert_eq(n->m[0].node->local.counters.misdirected, misdirected + 1, "it is late at best");
    check_same(n, &before);
    kvi_ring_free(newer);
    kvi_buf_deinit(&document);
    nodes_end(n);
}

Test(node_receive, a_fragment_in_a_fragment_is_malformed)
{
    static const uint8_t BYTES[2000];
    nodes *n = nodes_form(3);
    kvi_wire_header h = nodes_header(n, 1);
    kvi_wire_message m = {.kind = KVI_WIRE_FRAGMENT};
    uint64_t malformed = n->m[0].node->local.counters.malformed;
    kvi_buf inner;

    m.u.fragment = (kvi_wire_fragment){9, 0, 2, 4000, {BYTES, 2000}};
    envelope(&inner, n, &h, &m);
    for (unsigned i = 0; i < 2; i++) {
        uint32_t at, len;

        cr_assert(kvi_wire_fragment_range(i, 2, (uint32_t)inner.len, &at, &len));
        m.u.fragment = (kvi_wire_fragment){8, i, 2, (uint32_t)inner.len, {inner.data + at, len}};
        say(n, "m1", &h, &m);
    }
    cr_assert_eq(n->m[0].node->local.counters.malformed, malformed + 1);
    kvi_buf_deinit(&inner);
    nodes_end(n);
}

/* The request of a founder, which a forming cluster does not challenge. */
static kvi_wire_message join_of(uint64_t node, const char *address)
{
    kvi_wire_message m = {.kind = KVI_WIRE_JOIN};

    m.u.join = (kvi_wire_join){node, 100, {NULL, 0}, {address, strlen(address)}, 1};
    return m;
}

Test(node_receive, joining_node_needs_an_identity_and_an_address)
{
    nodes *n = nodes_form(2);
    kvi_wire_header h = nodes_header(n, 1);
    kvi_wire_message m;
    state before;
    char zone[KVI_RING_ZONE_MAX + 2];

    memset(h.uuid, 0, sizeof h.uuid);
    h.from_node = 77;
    h.to_session_id = 0;
    before = state_of(n);
    m = join_of(77, "");
    say(n, "x", &h, &m);
    m = join_of(0, "x");
    say(n, "x", &h, &m);
    m = join_of(77, "x");
    m.u.join.address = (kvi_slice){"a\0b", 3};
    say(n, "x", &h, &m);
    memset(zone, 'z', sizeof zone);
    m = join_of(77, "x");
    m.u.join.zone = kvi_slice_of(zone, sizeof zone);
    say(n, "x", &h, &m);
    m = join_of(n->m[1].identity.node_id, "x"); /* a member already, at another address */
    say(n, "x", &h, &m);
    kvi_node_step(n->m[0].node, 0, 1);
    check_same(n, &before);
    nodes_run(n, 5);
    cr_assert_eq(nodes_epoch(n, 0), 2);
    m = join_of(77, "x");
    say(n, "x", &h, &m);
    nodes_run(n, 100);
    cr_assert_not_null(kvi_ring_member_of(kvi_node_ring(n->m[0].node), 77));
    nodes_end(n);
}

Test(node_receive, copy_of_a_member_learns_why_it_is_not_admitted)
{
    uint8_t bytes[KVI_RECORD_IDENTITY_LEN];
    kvi_node_config config;
    nodes *n = nodes_begin(3);

    nodes_open(n, 0);
    nodes_open(n, 1);
    nodes_run(n, 2000);
    nodes_open_engine(&n->m[2]);
    kvi_identity_encode(&n->m[1].identity, bytes);
    nodes_put_record(&n->m[2], KVI_RECORD_IDENTITY, bytes, sizeof bytes);
    nodes_identify(&n->m[2]);
    config = nodes_config(n, 2);
    OK(kvi_node_open(&config, &n->m[2].node));
    nodes_run(n, 2000);
    cr_assert_null(kvi_node_ring(n->m[2].node));
    cr_assert(strstr(kvi_node_joining_detail(n->m[2].node), "is a member already"), "%s",
              kvi_node_joining_detail(n->m[2].node));
    cr_assert_eq(nodes_epoch(n, 0), 2);
    nodes_end(n);
}

Test(node_receive, joining_node_accepts_only_answers_of_a_cluster)
{
    static const uint8_t BYTES[2000];
    nodes *n = nodes_begin(2);
    kvi_wire_message m = {.kind = KVI_WIRE_FRAGMENT};
    kvi_wire_header h = {.from_node = 5, .from_session_id = 6};
    kvi_node *node;
    kv_peer from = KV_PEER_INIT;
    kvi_buf b;

    nodes_open(n, 1);
    node = n->m[1].node;
    from.address = "m0";
    from.identity = kvi_slice_of("m0", 2);
    envelope(&b, n, &h, &SERVE);
    OK(kv_deliver(&node->mailbox.base, &from, b.data, b.len));
    kvi_buf_deinit(&b);
    nodes_run(n, 1);
    cr_assert_eq(node->local.counters.misdirected, 1);
    h.uuid[0] = 1;
    envelope(&b, n, &h, &SERVE); /* from a cluster, but not an answer to a joining node */
    OK(kv_deliver(&node->mailbox.base, &from, b.data, b.len));
    kvi_buf_deinit(&b);
    nodes_run(n, 1);
    cr_assert_eq(node->local.counters.misdirected, 2);
    for (unsigned i = 0; i < KVI_PEERS_STRANGERS_MAX + 5; i++) {
        h.from_node = 100 + i;
        m.u.fragment = (kvi_wire_fragment){1, 0, 2, 4000, {BYTES, 2000}};
        envelope(&b, n, &h, &m);
        OK(kv_deliver(&node->mailbox.base, &from, b.data, b.len));
        kvi_buf_deinit(&b);
    }
    nodes_run(n, 1);
    cr_assert_eq(node->peers.strangers, KVI_PEERS_STRANGERS_MAX);
    nodes_open(n, 0);
    nodes_run(n, 10000);
    cr_assert_not_null(kvi_node_ring(node));
    cr_assert_eq(node->peers.strangers, 0, "they are forgotten");
    nodes_end(n);
}

/* A client begins each envelope with a SESSION, also while it asks its seeds for a cluster. */
Test(node_receive, a_client_may_ask_before_there_is_a_cluster)
{
    nodes *n = nodes_begin(2);
    static const char *const seeds[] = {"m1"};
    kvi_node_config config;

    OK(nodes_open_as(n, 1, 0));
    nodes_open_engine(&n->m[0]);
    nodes_identify(&n->m[0]);
    config = nodes_config(n, 0);
    config.seeds = seeds; /* the node asks its seeds before it creates a cluster */
    config.seed_count = 1;
    OK(kvi_node_open(&config, &n->m[0].node));
    nodes_run(n, 500);
    cr_assert_null(kvi_node_ring(n->m[0].node));
    nodes_run(n, 10000);
    cr_assert_not_null(kvi_node_ring(n->m[0].node));
    cr_assert(n->m[1].node->cluster.outside);
    nodes_end(n);
}
