/*
 * The bytes that a voter stores and shows (replica/answers/vote.h). It passes them on without
 * encoding them again if they have no ballots (replica/stored/register.h, 4). The proposers are
 * nodes 3 and 4.
 */
#include "cluster/replica/answers/vote.h"
#include "unit/cluster/replica/one_replica.h"

static kvi_wire_register like; /* what all requests share */
static char text[16];

static void begin(void)
{
    const kvi_ring_policy policy = {.n = 3, .r = KV_QUORUM, .w = KV_QUORUM, .mode = KV_STRONG};
    kvi_ring *ring = NULL;

    kvt_replica_start(&t, 1);
    like.space = kvi_ring_next_space_id(t.fx.cluster.ring);
    OK(kvi_ring_add_space(t.fx.cluster.ring, "strong", &policy, &ring));
    kvt_effects_set_ring(&t.fx, ring);
    like.epoch = kvi_ring_epoch(t.fx.cluster.ring);
    like.key = kvt_key_where(&t, true, 2, 0, text);
    like.token = kvt_token(&t, like.key);
}

/* Delivers a request, and returns its answer, which is granted. */
static const kvi_wire_register_answer *ask(uint8_t what, kvi_paxos_ballot ballot, kvi_slice version)
{
    kvi_wire_message m = {.kind = KVI_WIRE_REGISTER, .u.reg = like};
    const kvi_wire_message *last;

    m.u.reg.id = t.next_id++;
    m.u.reg.what = what;
    m.u.reg.counter = ballot.counter;
    m.u.reg.node = ballot.node;
    m.u.reg.version = version;
    kvt_receive(t.r, ballot.node == 4 ? 4 : 3, &m);
    kvt_effects_run(&t.fx);
    last = &kvt_effects_sent(&t.fx, t.fx.sent_count - 1)->m;
    cr_assert(last->kind == KVI_WIRE_REGISTER_ANSWER && last->u.reg_answer.id == m.u.reg.id);
    cr_assert(last->u.reg_answer.granted);
    return &last->u.reg_answer;
}

/* Proposes the version with the dot (3, counter) with this ballot, and requires that the voter has
 * exactly these two. smuggled: a promise that is in the proposed bytes; 0: none. */
static void propose(uint64_t counter, kvi_paxos_ballot ballot, uint64_t smuggled)
{
    const kvi_sibling s = {.dot = {{3, KVI_REGISTER_WRITE}, counter}, .value = kvt_text("value")};
    const kvi_slice none = {NULL, 0};
    const kvi_wire_register_answer *a;
    kvi_buf version, sent;
    kvi_object o;

    kvi_object_init(&o, &t.fx.mem);
    kvi_buf_init(&version, &t.fx.mem);
    kvi_buf_init(&sent, &t.fx.mem);
    OK(kvi_register_write(&o, &s));
    OK(kvi_object_encode(&o, &version));
    if (smuggled) {
        const kvi_register ballots = {{counter, 3}, {smuggled, 4}};

        OK(kvi_register_put(&o, &ballots));
    }
    OK(kvi_object_encode(&o, &sent));
    (void)ask(KVI_WIRE_REGISTER_ACCEPT, ballot, kvi_buf_slice(&sent));
    a = ask(KVI_WIRE_REGISTER_READ, (kvi_paxos_ballot){0, 0}, none);
    cr_assert(a->seen_counter == ballot.counter && a->seen_node == ballot.node,
              "the register has another ballot");
    cr_assert(kvi_slice_eq(a->version, kvi_buf_slice(&version)), "the answer has other bytes");
    a = ask(KVI_WIRE_REGISTER_PREPARE, (kvi_paxos_ballot){0, 3}, none);
    cr_assert_eq(a->counter, ballot.counter + 2, "the register has another promise");
    kvi_buf_deinit(&sent);
    kvi_buf_deinit(&version);
    kvi_object_deinit(&o);
}

Test(replica_vote_bytes, a_voter_stores_only_its_ballots_and_shows_none, .init = begin, .fini = end)
{
    propose(5, (kvi_paxos_ballot){5, 3}, 0);
    propose(5, (kvi_paxos_ballot){15, 4}, 0);
    propose(25, (kvi_paxos_ballot){25, 3}, 99);
    propose(25, (kvi_paxos_ballot){35, 4}, 99);
}
