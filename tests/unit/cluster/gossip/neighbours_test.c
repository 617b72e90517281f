/* lib/cluster/gossip/neighbours.c, and what the other files do for a node that has neighbours. */
#include <stdlib.h>

#include "recorder.h"

/* The node under test is 1. Nodes 2 to LAST_NEAR are its neighbours, and the others are distant. */
#define WARD      2u
#define LAST_NEAR 31u
#define DISTANT   100u
#define LAST      200u
#define STRANGER  (LAST + 1)

typedef struct net {
    recorder r;
    bool down[STRANGER + 1];
    unsigned got[STRANGER + 1]; /* messages to each node; 0: to a seed */
} net;

/* Counts the messages that were sent, and answers the pings to nodes that are up. */
static void answer(net *n)
{
    for (uint32_t i = 0; i < n->r.sent_count; i++) {
        const sent *s = &n->r.sent[i];

        n->got[s->node]++;
        if (s->m.kind == KVI_GOSSIP_PING && s->node != 0 && !n->down[s->node])
            deliver(&n->r, KVI_GOSSIP_PONG, s->node, s->m.seq, s->node, NULL, 0);
        else if (s->m.kind == KVI_GOSSIP_PING_REQUEST && !n->down[s->node])
            deliver(&n->r, KVI_GOSSIP_NACK, s->node, s->m.seq, s->m.subject, NULL, 0);
    }
    n->r.sent_count = 0;
}

static void run(net *n, unsigned seconds)
{
    uint64_t until = n->r.now + seconds * SECOND;

    while (kvi_gossip_deadline(n->r.g) <= until) {
        n->r.now = kvi_max_u64(n->r.now, kvi_gossip_deadline(n->r.g));
        kvi_gossip_tick(n->r.g, n->r.now, &n->r.port);
        n->r.now += 1000;
        answer(n);
    }
    n->r.now = kvi_max_u64(n->r.now, until);
}

static void hear(net *n, uint64_t node, enum kvi_gossip_state state)
{
    tell(&n->r, WARD, record(node, 1, state));
    answer(n);
}

/* Starts a node that has the ring document, but no records. */
static net *start(void)
{
    static const char *const seeds[] = {"seed"};
    kvi_gossip_peer members[LAST];
    kvi_gossip_neighbour neighbours[LAST_NEAR - 1];
    net *n = calloc(1, sizeof *n);

    cr_assert(n != NULL);
    recorder_init(&n->r);
    for (uint64_t node = 1; node <= LAST; node++)
        members[node - 1] = (kvi_gossip_peer){node, "there"};
    for (uint64_t node = 2; node <= LAST_NEAR; node++)
        neighbours[node - 2] = (kvi_gossip_neighbour){node, node == WARD};
    cr_assert_eq(kvi_gossip_set_seeds(n->r.g, seeds, 1), KV_OK);
    cr_assert_eq(kvi_gossip_set_members(n->r.g, members, LAST, &n->r.port), KV_OK);
    cr_assert_eq(kvi_gossip_set_neighbours(n->r.g, neighbours, LAST_NEAR - 1), KV_OK);
    return n;
}

/* Starts a node that knows all members to be alive. */
static net *settled(void)
{
    net *n = start();

    for (uint64_t node = 2; node <= LAST; node++)
        hear(n, node, KVI_GOSSIP_ALIVE);
    run(n, 30); /* until these records are passed on */
    memset(n->got, 0, sizeof n->got);
    return n;
}

static void end(net *n)
{
    recorder_deinit(&n->r);
    free(n);
}

static enum kvi_gossip_state state_of(const net *n, uint64_t node)
{
    return kvi_gossip_state(n->r.g, node);
}

Test(gossip_neighbours, only_they_get_messages)
{
    net *n = settled();

    n->down[DISTANT] = true;
    hear(n, DISTANT, KVI_GOSSIP_SUSPECT);
    hear(n, DISTANT, KVI_GOSSIP_DEAD);
    cr_assert_eq(state_of(n, DISTANT), KVI_GOSSIP_SUSPECT, "it had no time to refute");
    run(n, KVI_GOSSIP_SUSPICION_PERIODS);
    hear(n, DISTANT, KVI_GOSSIP_DEAD);
    cr_assert_eq(state_of(n, DISTANT), KVI_GOSSIP_DEAD);
    kvi_gossip_ping_all(n->r.g, n->r.now, &n->r.port);
    run(n, 1000);
    for (unsigned node = 0; node <= LAST; node++)
        cr_assert_eq(n->got[node] > 0, node >= 2 && node <= LAST_NEAR, "node %u got %u messages",
                     node, n->got[node]);
    end(n);
}

Test(gossip_neighbours, without_them_all_members_are_probed)
{
    net *n = settled();

    cr_assert_eq(kvi_gossip_set_neighbours(n->r.g, NULL, 0), KV_OK);
    run(n, 2 * LAST);
    for (unsigned node = 2; node <= LAST; node++)
        cr_assert_gt(n->got[node], 0, "node %u", node);
    end(n);
}

Test(gossip_neighbours, a_ward_is_suspected_within_three_periods)
{
    for (unsigned wait = 0; wait < LAST_NEAR; wait++) {
        net *n = settled();

        run(n, wait);
        n->down[WARD] = true;
        run(n, 3);
        cr_assert_eq(state_of(n, WARD), KVI_GOSSIP_SUSPECT, "the ward is not suspected");
        end(n);
    }
}

Test(gossip_neighbours, a_suspicion_is_passed_on_at_once_but_not_without_limit)
{
    net *n = settled();

    for (unsigned i = 0; i <= KVI_GOSSIP_PERIOD_PUSHES; i++) {
        unsigned announced = 0;

        hear(n, DISTANT + i, KVI_GOSSIP_SUSPECT);
        kvi_gossip_tick(n->r.g, n->r.now, &n->r.port);
        for (uint32_t k = 0; k < n->r.sent_count; k++) {
            const kvi_gossip_message *m = &n->r.sent[k].m;
            const uint8_t *at = m->records;
            kvi_gossip_record r;

            for (uint32_t left = m->record_count; left > 0; left--) {
                kvi_gossip_next_record(m, &at, &r);
                announced += r.node == DISTANT + i && r.state == KVI_GOSSIP_SUSPECT;
            }
        }
        cr_assert_eq(announced, i < KVI_GOSSIP_PERIOD_PUSHES ? KVI_GOSSIP_RELAYS : 0,
                     "the suspicion was passed on %u times", announced);
        answer(n);
    }
    end(n);
}

Test(gossip_neighbours, a_distant_suspect_is_left_to_its_neighbours_at_first)
{
    net *n = settled();

    n->down[DISTANT] = n->down[LAST_NEAR] = true;
    hear(n, LAST_NEAR, KVI_GOSSIP_SUSPECT);
    hear(n, DISTANT, KVI_GOSSIP_SUSPECT);
    while (state_of(n, LAST_NEAR) != KVI_GOSSIP_DEAD)
        run(n, 1);
    cr_assert_eq(n->got[DISTANT], 0);
    run(n, 20);
    cr_assert_eq(state_of(n, DISTANT), KVI_GOSSIP_DEAD);
    cr_assert_gt(n->got[DISTANT], 0, "declared dead without a ping");
    end(n);
}

/* No other node is left to probe the distant members, or to notice their return. */
Test(gossip_neighbours, isolated_node_probes_all_members)
{
    net *n = settled();

    for (unsigned node = 2; node <= LAST; node++)
        n->down[node] = true;
    run(n, 2000);
    for (unsigned node = 2; node <= LAST; node++)
        cr_assert_eq(state_of(n, node), KVI_GOSSIP_DEAD, "node %u is not declared dead", node);
    memset(n->got, 0, sizeof n->got);
    run(n, 4 * LAST);
    for (unsigned node = 2; node <= LAST; node++)
        cr_assert_gt(n->got[node], 0, "dead node %u is not probed", node);
    cr_assert_gt(n->got[0], 0);
    end(n);
}

Test(gossip_neighbours, distant_nodes_cannot_use_up_the_answers_to_them)
{
    net *n = settled();

    for (uint64_t node = DISTANT; node <= LAST; node++)
        deliver(&n->r, KVI_GOSSIP_PING, node, 1, 1, NULL, 0);
    cr_assert_lt(n->r.sent_count, KVI_GOSSIP_PERIOD_MESSAGES);
    deliver(&n->r, KVI_GOSSIP_PING, LAST_NEAR, 1, 1, NULL, 0);
    cr_assert(find_sent(&n->r, KVI_GOSSIP_PONG, LAST_NEAR));
    end(n);
}

Test(gossip_neighbours, a_probe_of_an_ended_session_does_not_count_against_the_next)
{
    net *n = settled();
    kvi_gossip_record next = record(WARD, 2, KVI_GOSSIP_ALIVE);

    n->down[WARD] = true;
    while (n->r.g->probe.node != WARD)
        run(n, 1);
    next.session_id++;
    tell(&n->r, LAST_NEAR, next);
    run(n, 1);
    cr_assert_eq(state_of(n, WARD), KVI_GOSSIP_ALIVE);
    end(n);
}

Test(gossip_neighbours, a_stranger_that_has_ended_is_forgotten)
{
    net *n = settled();

    hear(n, STRANGER, KVI_GOSSIP_ALIVE);
    n->down[STRANGER] = true;
    run(n, 3 * LAST + (unsigned)(KVI_GOSSIP_FORGET_NS / SECOND));
    cr_assert_eq(state_of(n, STRANGER), KVI_GOSSIP_UNKNOWN);
    end(n);
}

Test(gossip_neighbours, a_node_that_has_just_started_asks_for_records_at_once)
{
    net *n = start();

    deliver(&n->r, KVI_GOSSIP_PONG, DISTANT, 0, DISTANT, NULL, 0);
    cr_assert(find_sent(&n->r, KVI_GOSSIP_SYNC, DISTANT));
    end(n);
}

Test(gossip_neighbours, their_round_trips_stand_for_those_of_distant_members)
{
    net *n = settled();

    run(n, 2 * LAST_NEAR);
    cr_assert_gt(kvi_gossip_round_trip_us(n->r.g, DISTANT), 0);
    cr_assert_eq(kvi_gossip_round_trip_us(n->r.g, DISTANT),
                 kvi_gossip_round_trip_us(n->r.g, LAST_NEAR));
    end(n);
}
