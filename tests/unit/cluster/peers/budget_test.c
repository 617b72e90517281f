/* The memory of peers: all of it is charged to the budget, and has limits however many peers are
 * slow. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/transport_allocator.h"
#include "cluster/peers/peers.h"
#include "support/nodes.h"
#include "system/base/error.h"

#define SECOND  KVI_SECOND_NS
#define PEERS   64u
#define LARGE   ((size_t)1 << 20)
#define POOL    (3 * LARGE)
/* What a silent peer costs at most. */
#define PER_ONE (sizeof(kvi_peer) + sizeof(kvi_wire_reassembler) + (8u << 10))

typedef struct fixture {
    kvi_mem mem, lent;
    kvi_budget budget;
    kvi_transport_allocator lender;
    kvi_peers p;
    kv_transport t;
    kvi_peer *peers[PEERS];
    uint8_t *value;
} fixture;

/* A link that takes everything and delivers nothing. */
static int swallow(void *self, const char *address, const kv_slice *parts, size_t count,
                   int urgency)
{
    (void)self, (void)address, (void)parts, (void)count, (void)urgency;
    return KV_OK;
}

static fixture *begin(void)
{
    fixture *s = calloc(1, sizeof *s);

    cr_assert_not_null(s);
    s->value = calloc(1, LARGE);
    cr_assert_not_null(s->value);
    kvi_mem_init(&s->mem, NULL);
    kvi_budget_init(&s->budget, (size_t)64 << 20);
    kvi_transport_allocator_init(&s->lender, &s->mem, &s->budget);
    kvi_mem_init(&s->lent, &s->lender.allocator);
    kvi_peers_init(&s->p, &s->lent, 2 * LARGE);
    s->p.fragmenter_bytes_max = s->p.reassembly_pool.bytes = POOL;
    s->t = (kv_transport)KV_TRANSPORT_INIT;
    s->t.max_message = 64 << 10;
    s->t.send = swallow;
    s->p.transport = &s->t;
    for (unsigned i = 0; i < PEERS; i++)
        OK(kvi_peers_add(&s->p, i + 2, "slow", true, &s->peers[i]));
    return s;
}

static void finish(fixture *s)
{
    kvi_peers_deinit(&s->p);
    cr_assert_eq(kvi_budget_held(&s->budget, KVI_BUDGET_NET), 0);
    free(s->value);
    free(s);
}

static size_t held(const fixture *s)
{
    return kvi_budget_held(&s->budget, KVI_BUDGET_NET);
}

static void say(fixture *s, unsigned i, size_t len)
{
    kvi_wire_message m = {.kind = KVI_WIRE_GOSSIP, .u.gossip = {{s->value, len}}};

    kvi_peers_send(&s->p, s->peers[i], &m);
}

Test(peers_budget, large_values_to_slow_peers_have_one_limit)
{
    fixture *s = begin();

    for (unsigned i = 0; i < PEERS; i++) {
        say(s, i, LARGE - 1000);
        kvi_peers_flush(&s->p, SECOND);
        cr_assert_leq(held(s), POOL + PEERS * PER_ONE + (256 << 10), "after %u peers", i + 1);
    }
    cr_assert_eq(s->p.fragmenter_count, 3);
    cr_assert_eq(s->p.dropped, PEERS - 3);
    kvi_peers_flush(&s->p, SECOND + KVI_PEERS_STALLED_NS);
    say(s, PEERS - 1, LARGE - 1000);
    kvi_peers_flush(&s->p, SECOND + KVI_PEERS_STALLED_NS);
    cr_assert_eq(s->peers[PEERS - 1]->fragmenter_count, 1,
                 "peers that are silent hold up the others");
    finish(s);
}

Test(peers_budget, one_slow_peer_leaves_memory_to_the_others)
{
    fixture *s = begin();

    for (unsigned i = 0; i < 6; i++)
        say(s, 0, LARGE - 1000);
    say(s, 1, LARGE - 1000);
    kvi_peers_flush(&s->p, SECOND);
    cr_assert_eq(s->peers[1]->fragmenter_count, 1);
    finish(s);
}

/* The first fragment of an envelope from peer i. */
static int fragment(fixture *s, unsigned i, uint64_t now_ns)
{
    kvi_wire_fragment f = {.id = i + 1, .count = 20, .total_len = LARGE - 1000};
    kvi_buf whole;
    uint32_t at, len;

    cr_assert(kvi_wire_fragment_range(0, f.count, f.total_len, &at, &len));
    f.bytes = kvi_slice_of(s->value, len);
    kvi_buf_init(&whole, &s->lent);
    return kvi_peers_receive_fragment(&s->p, s->peers[i], &f, now_ns, &whole);
}

Test(peers_budget, large_values_from_slow_peers_have_one_limit)
{
    unsigned taken = 0;
    fixture *s = begin();

    for (unsigned i = 0; i < PEERS; i++) {
        int err = fragment(s, i, SECOND);

        cr_assert(err == KVI_PENDING || err == KV_EBUSY);
        taken += err == KVI_PENDING;
        kvi_peers_flush(&s->p, SECOND);
        cr_assert_leq(held(s), POOL + PEERS * PER_ONE, "after %u peers", i + 1);
    }
    cr_assert_eq(taken, 3);
    kvi_peers_flush(&s->p, SECOND + KVI_PEERS_STALLED_NS);
    cr_assert_eq(fragment(s, PEERS - 1, SECOND + KVI_PEERS_STALLED_NS), KVI_PENDING,
                 "peers that are silent hold up the others");
    finish(s);
}

Test(peers_budget, outboxes_give_their_memory_back)
{
    fixture *s = begin();
    size_t before = held(s);

    for (unsigned i = 0; i < PEERS; i++)
        say(s, i, 60000);
    cr_assert_geq(held(s), before + PEERS * (size_t)60000);
    kvi_peers_flush(&s->p, SECOND);
    cr_assert_leq(held(s), before + PEERS * (size_t)KVI_PEERS_OUTBOX_KEPT_BYTES);
    finish(s);
}

Test(peers_budget, a_node_counts_its_peers_and_limits_them_by_its_budget)
{
    nodes *n = nodes_form(2);

    for (unsigned i = 0; i < 2; i++) {
        const kvi_peers *p = &n->m[i].node->peers;
        size_t limit = n->m[i].budget.limit;

        cr_assert_geq(kvi_budget_held(&n->m[i].budget, KVI_BUDGET_NET),
                      n->m[i].node->meter.charged + p->map.count * p->peer_bytes);
        cr_assert_gt(p->map.count, 0);
        cr_assert_leq(p->fragmenter_bytes_max, limit / 2);
        cr_assert_leq(p->reassembly_pool.bytes, limit / 2);
        cr_assert_leq(p->clients_max * p->peer_bytes, limit / 16);
    }
    nodes_end(n);
}
