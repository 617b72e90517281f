/*
 * How voters decide on the next ring document: with and without a majority, and if changes are
 * concurrent.
 */
#include "cluster/decisions/impl.h"
#include "cluster/membership/impl.h"
#include "cluster/ring/ring_format.h"
#include "support/nodes.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

/* Starts or ends a network partition. Bit i of side is the side of node i. */
static void part(nodes *n, unsigned side, bool cut)
{
    for (unsigned i = 0; i < n->count; i++)
        for (unsigned k = 0; k < n->count; k++)
            if ((side >> i & 1) != (side >> k & 1))
                n->net.cuts[i * n->count + k] = cut;
}

static bool knows(const nodes *n, unsigned i, const char *space)
{
    return kvi_ring_space_named(kvi_node_ring(n->m[i].node), space) != NULL;
}

static uint32_t voters(const nodes *n, unsigned i)
{
    uint32_t count;

    (void)kvi_ring_voters(kvi_node_ring(n->m[i].node), &count);
    return count;
}

Test(decisions_voters, they_grow_with_the_cluster)
{
    nodes *n = nodes_form(5);

    for (unsigned i = 0; i < 5; i++) {
        cr_assert_eq(voters(n, i), 5);
        cr_assert(kvi_local_is_voter(&n->m[i].node->local));
    }
    nodes_end(n);
}

Test(decisions_voters, the_others_go_on_without_the_creator)
{
    asking a;
    nodes *n = nodes_form(3);

    nodes_close(n, 0);
    nodes_ask(n, 1, &a, "space", NULL);
    nodes_run(n, 1000);
    cr_assert_eq(a.ended, 1);
    OK(a.ask.err);
    kvi_node_want_serving(n->m[2].node);
    nodes_run(n, 1000);
    cr_assert_eq(kvi_ring_stage(kvi_node_ring(n->m[1].node)), KVI_RING_SERVING);
    nodes_open(n, 0);
    nodes_run(n, 5000);
    cr_assert(knows(n, 0, "space"));
    nodes_end(n);
}

Test(decisions_voters, newcomers_are_admitted_without_the_creator)
{
    nodes *n = nodes_begin(4);

    for (unsigned i = 0; i < 3; i++)
        nodes_open(n, i);
    nodes_run(n, 3000);
    nodes_close(n, 0);
    n->seeds[0] = "m2";
    nodes_open(n, 3);
    nodes_run(n, 3000);
    cr_assert_eq(nodes_epoch(n, 3), 4, "%s", kvi_node_joining_detail(n->m[3].node));
    nodes_end(n);
}

Test(decisions_voters, a_minority_changes_nothing)
{
    asking a, b;
    nodes *n = nodes_form(3);

    nodes_close(n, 0);
    nodes_close(n, 1);
    nodes_ask(n, 2, &a, "space", NULL);
    nodes_run(n, 1999);
    cr_assert_eq(a.ended, 0);
    nodes_run(n, 2);
    cr_assert_eq(a.ended, 1);
    cr_assert_eq(a.ask.err, KV_EUNAVAILABLE);
    cr_assert(strstr(a.ask.detail, "voter"), "%s", a.ask.detail);
    cr_assert_eq(nodes_epoch(n, 2), 3);
    nodes_ask(n, 2, &b, "space", NULL);
    nodes_run(n, 500); /* gossip takes up to a second to find it again */
    nodes_open(n, 1);
    nodes_run(n, 1500);
    cr_assert_eq(b.ended, 1, "it came back in time");
    OK(b.ask.err);
    nodes_end(n);
}

Test(decisions_voters, of_two_sides_one_goes_on)
{
    asking a, b;
    nodes *n = nodes_form(5);

    part(n, 0x03, true);
    nodes_ask(n, 0, &a, "few", NULL);
    nodes_ask(n, 4, &b, "many", NULL);
    nodes_run(n, 2001);
    cr_assert_eq(a.ask.err, KV_EUNAVAILABLE);
    cr_assert_eq(b.ended, 1);
    OK(b.ask.err);
    cr_assert(!knows(n, 0, "few") && !knows(n, 1, "few") && !knows(n, 0, "many"));
    nodes_run(n, 5000); /* voters forget changes that are no longer requested */
    part(n, 0x03, false);
    nodes_run(n, 20000);
    for (unsigned i = 0; i < 5; i++)
        cr_assert(knows(n, i, "many") && nodes_epoch(n, i) == nodes_epoch(n, 0), "node %u", i);
    nodes_end(n);
}

/* Each voter believes that it can reach no other one, and proposes a document itself. */
Test(decisions_voters, changes_that_meet_all_take_effect)
{
    static const char *const names[] = {"one", "two", "three"};
    asking a[3];
    nodes *n = nodes_form(3);

    for (unsigned i = 0; i < 3; i++)
        for (unsigned k = 0; k < 3; k++)
            if (k != i)
                OK(kv_unreachable(&n->m[i].node->mailbox.base, n->m[k].name));
    nodes_run(n, 1);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(kvi_voters_pick(&n->m[i].node->decisions, 0), n->m[i].identity.node_id);
        nodes_ask(n, i, &a[i], names[i], NULL);
    }
    nodes_run(n, 2000);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(a[i].ended, 1);
        OK(a[i].ask.err);
        cr_assert_eq(nodes_epoch(n, i), 6);
        for (unsigned k = 0; k < 3; k++)
            cr_assert(knows(n, i, names[k]));
    }
    nodes_end(n);
}

/* Another voter has accepted a proposal, but the proposer closes before any node learns that the
 * document is decided. The next proposal must complete it. */
Test(decisions_voters, unannounced_decision_is_finished)
{
    asking a, b;
    uint64_t first;
    unsigned at = 0;
    nodes *n = nodes_form(3);

    first = kvi_voters_pick(&n->m[0].node->decisions, 0);
    while (n->m[at].identity.node_id != first)
        at++;
    nodes_ask(n, at, &a, "unheard", NULL);
    while (n->m[(at + 1) % 3].node->decisions.voted.len < 200) /* a promise has no document */
        nodes_run(n, 1);
    cr_assert_eq(nodes_epoch(n, at), 3);
    nodes_close(n, at);
    cr_assert_eq(a.ask.err, KV_ECANCELED);
    nodes_ask(n, (at + 1) % 3, &b, "next", NULL);
    nodes_run(n, 2000);
    cr_assert_eq(b.ended, 1);
    OK(b.ask.err);
    cr_assert(knows(n, (at + 2) % 3, "unheard") && knows(n, (at + 2) % 3, "next"));
    cr_assert_eq(nodes_epoch(n, (at + 2) % 3), 5);
    nodes_end(n);
}

/* --- competing documents ---------------------------------------------------------------------- */

static struct {
    const kvi_decisions *of;
    int result; /* 1: none yet */
} replacing[NODES_MAX];

static void replaced(kvi_decisions *m, int err)
{
    for (unsigned i = 0; i < NODES_MAX; i++)
        if (replacing[i].of == m)
            replacing[i].result = err;
}

/* Node i proposes a ring document with a new keyspace of this name. */
static void replace(nodes *n, unsigned i, const char *name)
{
    const kvi_ring_policy policy = {1, 1, 1, KV_AP, KV_SIBLINGS, 0};
    kvi_node *node = n->m[i].node;
    kvi_ring *next;

    replacing[i].of = &node->decisions;
    replacing[i].result = 1;
    kvi_node_update_time(node);
    OK(kvi_ring_add_space(kvi_node_ring(node), name, &policy, &next));
    OK(kvi_propose(&node->decisions, next, node->cluster.now_ns + 1000 * MS, replaced));
    kvi_timers_invalidate(&node->cluster);
    kvi_ring_free(next);
}

Test(decisions_voters, of_two_documents_one_wins)
{
    int mine, theirs;
    nodes *n = nodes_form(3);

    replace(n, 0, "mine");
    replace(n, 1, "theirs");
    nodes_run(n, 1000);
    mine = replacing[0].result;
    theirs = replacing[1].result;
    cr_assert((mine == KV_OK && theirs == KV_ECONFLICT) ||
                  (theirs == KV_OK && mine == KV_ECONFLICT),
              "%d %d", mine, theirs);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(nodes_epoch(n, i), 4);
        cr_assert_eq(knows(n, i, "mine"), mine == KV_OK);
        cr_assert_eq(knows(n, i, "theirs"), theirs == KV_OK);
    }
    nodes_end(n);
}

/* Each proposal expires after a few rounds, and all voters begin the next one at once. */
Test(decisions_voters, distant_rivals_leave_each_other_time)
{
    const kvi_sim_link_shape far = {.far_ns = 200 * MS};
    nodes *n = nodes_form(5);
    uint64_t epoch = nodes_epoch(n, 0);
    unsigned names = 0, ms = 0;
    char name[16];

    OK(kvi_sim_links_shape(&n->net.links, &far));
    nodes_run(n, 10000); /* the nodes learn their round trips */
    for (; nodes_epoch(n, 0) == epoch; ms += 10) {
        cr_assert_lt(ms, 30000, "no document is decided");
        for (unsigned i = 0; i < n->count; i++) {
            if (kvi_propose_is_busy(&n->m[i].node->decisions) || n->m[i].node->local.next ||
                ms < 200 * i)
                continue;
            snprintf(name, sizeof name, "s%u", names++);
            replace(n, i, name);
        }
        nodes_run(n, 10);
    }
    nodes_end(n);
}

Test(decisions_voters, queue_for_one_document_is_enough)
{
    kvi_sim_link_shape narrow = {.rate = 100000};
    nodes *n = nodes_form(5);
    kvi_buf document;
    char name[64];

    for (unsigned i = 0; i < 16; i++) { /* so the document is much longer than other messages */
        snprintf(name, sizeof name, "s%059u", i);
        replace(n, 0, name);
        nodes_run(n, 100);
        OK(replacing[0].result);
    }
    kvi_buf_init(&document, &n->mem);
    OK(kvi_ring_encode(kvi_node_ring(n->m[0].node), &document));
    narrow.queue_bytes = document.len + document.len / 2;
    kvi_buf_deinit(&document);
    OK(kvi_sim_links_shape(&n->net.links, &narrow));
    replace(n, 0, "space");
    nodes_run(n, 1001);
    OK(replacing[0].result);
    nodes_end(n);
}

Test(decisions_voters, proposal_that_no_voter_received_is_unavailable)
{
    nodes *n = nodes_form(3);

    part(n, 0x01, true);
    replace(n, 0, "mine");
    nodes_run(n, 999);
    cr_assert_eq(replacing[0].result, 1);
    nodes_run(n, 2);
    cr_assert_eq(replacing[0].result, KV_EUNAVAILABLE);
    nodes_end(n);
}

Test(decisions_voters, possibly_accepted_proposal_is_uncertain)
{
    nodes *n = nodes_form(3);

    replace(n, 0, "mine");
    while (!n->m[0].node->decisions.proposal.sent)
        nodes_run(n, 1);
    part(n, 0x01, true);
    nodes_run(n, 1001);
    cr_assert_eq(replacing[0].result, KV_EUNCERTAIN);
    nodes_end(n);
}

/* Gives node i a forged vote of node 1 about its proposal. */
static void lie(nodes *n, unsigned i, bool granted, uint64_t seen, const kvi_buf *document)
{
    kvi_proposal *p = &n->m[i].node->decisions.proposal;
    kvi_wire_vote vote = {.epoch = p->epoch,
                          .counter = p->paxos.ballot.counter,
                          .granted = granted,
                          .seen_counter = seen,
                          .seen_node = n->m[1].identity.node_id,
                          .document = kvi_buf_slice(document)};

    kvi_propose_receive_vote(&n->m[i].node->decisions, n->m[1].identity.node_id, &vote);
    kvi_timers_invalidate(&n->m[i].node->cluster);
}

/* A voter lies: it claims to have accepted an outdated document, and to have seen a ballot near the
 * highest possible one. */
Test(decisions_voters, lying_voter_blocks_nothing)
{
    nodes *n = nodes_form(3);
    kvi_buf stale, none;

    kvi_buf_init(&stale, &n->mem);
    kvi_buf_init(&none, &n->mem);
    OK(kvi_ring_encode(kvi_node_ring(n->m[0].node), &stale));
    part(n, 0x02, true);
    replace(n, 0, "mine");
    lie(n, 0, true, 1, &stale);
    nodes_run(n, 40); /* shorter than the pause before the next attempt */
    OK(replacing[0].result);
    replace(n, 0, "more");
    lie(n, 0, false, UINT64_MAX / 2 - 1, &none);
    nodes_run(n, 40);
    OK(replacing[0].result);
    cr_assert(knows(n, 2, "mine"));
    kvi_buf_deinit(&stale);
    nodes_end(n);
}

/* --- durable votes ------------------------------------------------------------------------ */

/* Asks node i for a promise about this epoch, at a ballot of node 0 with this counter. Returns true
 * if it gives one. */
static bool promises(nodes *n, unsigned i, uint64_t epoch, uint64_t counter)
{
    const kvi_paxos_request ask = {
        KVI_PAXOS_PREPARE, {counter, n->m[0].identity.node_id}, {NULL, 0}};
    kvi_decisions *m = &n->m[i].node->decisions;
    kvi_buf before;
    bool changed;

    kvi_buf_init(&before, &n->mem);
    OK(kvi_buf_set(&before, m->voted.data, m->voted.len));
    kvi_vote_cast(m, n->m[0].identity.node_id, epoch, &ask);
    changed = !kvi_slice_eq(kvi_buf_slice(&before), kvi_buf_slice(&m->voted));
    kvi_buf_deinit(&before);
    nodes_run(n, 3);
    return changed;
}

Test(decisions_voters, a_promise_outlives_its_node)
{
    nodes *n = nodes_form(3);

    cr_assert(promises(n, 2, 4, 1000));
    nodes_close(n, 2);
    nodes_open(n, 2);
    cr_assert_not(promises(n, 2, 4, 999));
    cr_assert(promises(n, 2, 4, 1001));
    cr_assert_not(promises(n, 2, 4, UINT64_MAX / 2), "nobody could go above it");
    cr_assert_not(promises(n, 2, 3, 2000), "that is decided");
    cr_assert_not(promises(n, 2, 5, 2000), "the one before is not");
    nodes_end(n);
}

Test(decisions_voters, voter_that_cannot_write_abstains)
{
    kvi_sim_fs_faults faults = {.error_ppm = {[KVI_SIM_CALL_SYNC] = 1000000}};
    asking a;
    nodes *n = nodes_form(3);

    nodes_close(n, 0);
    kvi_sim_fs_set_faults(n->m[1].env.fs, &faults);
    nodes_ask(n, 2, &a, "space", NULL);
    nodes_run(n, 2001);
    cr_assert_eq(a.ask.err, KV_EUNAVAILABLE, "one vote of three");
    cr_assert_eq(nodes_epoch(n, 2), 3);
    kvi_sim_fs_set_faults(n->m[1].env.fs, NULL);
    kvi_node_close(n->m[1].node);
    n->m[1].node = NULL;
    (void)kvi_lsm_close(n->m[1].lsm);
    kvi_sim_env_restart(&n->m[1].env);
    nodes_end(n);
}

static unsigned unwritten;

static void count_unwritten(void *user, int level, const char *line)
{
    (void)user, (void)level;
    unwritten += strstr(line, "record-not-written") != NULL;
}

/* The only voter decides by writing the document. If that fails, it tries again only when it is
 * asked again, not all the time. */
Test(decisions_voters, sole_voter_that_cannot_write_does_not_spin)
{
    kvi_sim_fs_faults faults = {.error_ppm = {[KVI_SIM_CALL_ANY] = 1000000}};
    nodes *n = nodes_form(1);
    uint64_t tries;
    asking a;

    unwritten = 0;
    n->m[0].env.os.log = count_unwritten;
    kvi_sim_fs_set_faults(n->m[0].env.fs, &faults);
    nodes_ask(n, 0, &a, "one", NULL);
    nodes_run(n, 100);
    cr_assert(a.ended == 1 && a.ask.err == KV_EIO, "from now on the store takes no writes");
    nodes_ask(n, 0, &a, "two", NULL);
    nodes_run(n, 2001);
    cr_assert(a.ended == 1 && a.ask.err == KV_EUNAVAILABLE);
    tries = n->m[0].node->local.unwritten_rings.total;
    cr_assert(tries > 1 && tries < 20, "%llu", (unsigned long long)tries);
    cr_assert_eq(unwritten, 1, "one line of the log is enough");
    kvi_sim_fs_set_faults(n->m[0].env.fs, NULL);
    kvi_node_close(n->m[0].node);
    n->m[0].node = NULL;
    (void)kvi_lsm_close(n->m[0].lsm);
    kvi_sim_env_restart(&n->m[0].env);
    nodes_end(n);
}

/* Replaces the ring document in the store of a closed node. */
static void put_ring(nodes *n, unsigned i, const kvi_buf *document)
{
    nodes_open_engine(&n->m[i]);
    nodes_put_record(&n->m[i], KVI_RECORD_RING, document->data, document->len);
    nodes_close_engine(&n->m[i]);
}

/* Changes the document to the form of older versions, in which the creator of the cluster is the
 * only voter. */
static void forget_voters(const nodes *n, kvi_buf *document)
{
    size_t others = 2 * KVI_RING_VOTER_LEN, at = KVI_RING_HEAD_LEN + KVI_RING_VOTER_LEN, end;

    cr_assert_eq(document->data[KVI_RING_AT_VOTER_COUNT], 3);
    document->data[KVI_RING_AT_VOTER_COUNT] = 1;
    kvi_put_u64(document->data + KVI_RING_HEAD_LEN, n->m[0].identity.node_id);
    document->len -= others;
    memmove(document->data + at, document->data + at + others, document->len - at);
    end = document->len - KVI_RING_CHECKSUM_LEN;
    kvi_put_u64(document->data + end, kvi_hash64(document->data, end, 0));
}

Test(decisions_voters, a_cluster_of_one_voter_opens_and_gets_more)
{
    nodes *n = nodes_form(3);
    kvi_buf document;

    kvi_buf_init(&document, &n->mem);
    OK(kvi_ring_encode(kvi_node_ring(n->m[0].node), &document));
    forget_voters(n, &document);
    for (unsigned i = 0; i < 3; i++)
        nodes_close(n, i);
    for (unsigned i = 0; i < 3; i++)
        put_ring(n, i, &document);
    kvi_buf_deinit(&document);
    for (unsigned i = 1; i < 3; i++)
        nodes_open(n, i);
    nodes_run(n, 100);
    cr_assert_eq(voters(n, 1), 1);
    cr_assert_eq(nodes_epoch(n, 1), 3);
    nodes_open(n, 0);
    nodes_run(n, 5000);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(voters(n, i), 3);
        cr_assert_eq(nodes_epoch(n, i), 4);
    }
    nodes_end(n);
}
