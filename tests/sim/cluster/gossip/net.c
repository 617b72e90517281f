/*
 * See net.h.
 */
#include "sim/cluster/gossip/net.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/peers/neighbours.h"
#include "system/base/hash.h"

#define DISTANCES 16u /* of a node's neighbours */

/* News of a node's death may still spread for this long after the node was away. */
#define EXCUSED_NS (30 * GOSSIP_ROUND_NS)

typedef struct event {
    kvi_heap_node heap; /* time of the event */
    uint32_t to;
    uint64_t session_id;  /* persisted: valid only for this session */
    uint64_t from;        /* message: its sender */
    uint32_t incarnation; /* persisted: the incarnation; 0: the event is a message */
    size_t len;
    uint8_t body[];
} event;

static gossip_node *node_at(const gossip_net *net, const char *address)
{
    unsigned long i = strtoul(address + 1, NULL, 10);

    cr_assert(address[0] == 'n' && i < net->count, "an address of no node: %s", address);
    return &net->nodes[i];
}

static void push_event(gossip_net *net, event *e, uint64_t when_ns)
{
    cr_assert_eq(kvi_heap_push(&net->events, &e->heap, when_ns), KV_OK);
}

static void port_send(void *user, uint64_t node, const char *address, kvi_slice body)
{
    gossip_node *from = user;
    gossip_net *net = from->net;
    gossip_node *to = node_at(net, address);
    event *e;

    cr_assert(body.len <= KVI_GOSSIP_MESSAGE_DEFAULT, "a message of %zu bytes", body.len);
    cr_assert(node == 0 || node == to->id, "a message to another's address");
    from->bytes += body.len;
    if (kvi_rng_below(&net->rng, 1000000) < net->loss_ppm || from->side != to->side)
        return;
    e = calloc(1, sizeof *e + body.len);
    cr_assert(e != NULL);
    e->to = (uint32_t)(to - net->nodes);
    e->from = from->id;
    e->len = body.len;
    memcpy(e->body, body.data, body.len);
    push_event(net, e,
               net->now_ns + GOSSIP_DELAY_MIN +
                   kvi_rng_below(&net->rng, GOSSIP_DELAY_MAX - GOSSIP_DELAY_MIN));
}

static gossip_node *node_of(gossip_net *net, uint64_t id)
{
    for (uint32_t i = 0; i < net->count; i++) {
        if (net->nodes[i].id == id)
            return &net->nodes[i];
    }
    return NULL;
}

static void port_changed(void *user, uint64_t node, enum kvi_gossip_state state)
{
    gossip_node *judge = user;
    gossip_net *net = judge->net;
    bool accuses = state == KVI_GOSSIP_DEAD || (state == KVI_GOSSIP_SUSPECT && net->loss_ppm == 0);
    gossip_node *accused;

    if (!accuses || judge->side != 0 || judge->misled_ns > net->now_ns)
        return;
    accused = node_of(net, node);
    if (!accused->g || accused->side != judge->side || accused->excused_ns > net->now_ns)
        return;
    net->false_verdicts++;
    net->unjust_at_ns = net->now_ns;
    net->unjust_by = (uint32_t)(judge - net->nodes);
    net->unjust_to = (uint32_t)(accused - net->nodes);
}

static void port_persist(void *user, uint32_t incarnation)
{
    gossip_node *node = user;
    event *e = calloc(1, sizeof *e);

    cr_assert(e != NULL);
    e->to = (uint32_t)(node - node->net->nodes);
    e->session_id = node->session_id;
    e->incarnation = incarnation;
    push_event(node->net, e, node->net->now_ns + GOSSIP_PERSIST_NS);
}

static void port_claimed(void *user, uint64_t session_id, kvi_slice address, bool stop)
{
    (void)address;
    (void)stop;
    cr_assert_fail("node %llu has no second opening %llx",
                   (unsigned long long)((gossip_node *)user)->id, (unsigned long long)session_id);
}

kvi_gossip_port gossip_net_port(gossip_node *node)
{
    kvi_gossip_port port = {node, port_send, port_changed, port_persist, port_claimed};

    return port;
}

/* Sets the node's timer to its deadline, or to the moment at which it wakes. */
static void set_timer(gossip_net *net, gossip_node *node)
{
    uint64_t due = kvi_gossip_deadline(node->g);

    if (node->wakes_ns > due)
        due = node->wakes_ns;
    if (due < net->now_ns)
        due = net->now_ns;
    if (kvi_heap_queued(&node->timer))
        kvi_heap_change(&net->timers, &node->timer, due);
    else
        cr_assert_eq(kvi_heap_push(&net->timers, &node->timer, due), KV_OK);
}

/* Each node has neighbours at the same random distances, in both directions. The distances differ,
 * and are below half the number of nodes. */
static void set_neighbours(gossip_net *net, uint32_t i)
{
    kvi_gossip_neighbour list[2 * DISTANCES];
    uint32_t band = (net->count - 1) / 2 / DISTANCES;

    for (uint32_t k = 0; k < DISTANCES; k++) {
        uint32_t distance = 1 + k * band + (uint32_t)(kvi_mix64(k) % band);

        list[k] = (kvi_gossip_neighbour){net->nodes[(i + distance) % net->count].id, k == 0};
        list[DISTANCES + k] =
            (kvi_gossip_neighbour){net->nodes[(i + net->count - distance) % net->count].id, false};
    }
    cr_assert_eq(kvi_gossip_set_neighbours(net->nodes[i].g, list, 2 * DISTANCES), KV_OK);
}

static void start(gossip_net *net, uint32_t i)
{
    gossip_node *node = &net->nodes[i];
    kvi_gossip_port port = gossip_net_port(node);
    const char *seed = net->nodes[0].address;
    kvi_gossip_peer *peers;

    node->session_id = kvi_rng_next(&net->rng) | 1;
    kvi_gossip_config config = {
        .node_id = node->id,
        .session_id = node->session_id,
        .incarnation = ++node->incarnation,
        .address = node->address,
        .seed = kvi_rng_next(&net->rng),
    };
    cr_assert_eq(kvi_gossip_new(&node->g, &net->mem, &config, net->now_ns), KV_OK);
    if (net->by_seed) {
        cr_assert_eq(kvi_gossip_set_seeds(node->g, &seed, 1), KV_OK);
    } else {
        peers = calloc(net->count, sizeof *peers);
        cr_assert(peers != NULL);
        for (uint32_t j = 0; j < net->count; j++) {
            peers[j].node = net->nodes[j].id;
            peers[j].address = net->nodes[j].address;
        }
        cr_assert_eq(kvi_gossip_set_members(node->g, peers, net->count, &port), KV_OK);
        free(peers);
        if (net->count > KVI_NEIGHBOURS_ALL_MAX)
            set_neighbours(net, i);
    }
    set_timer(net, node);
}

void gossip_net_init(gossip_net *net, uint32_t count, bool by_seed, uint64_t seed)
{
    memset(net, 0, sizeof *net);
    kvi_mem_init(&net->mem, NULL);
    kvi_rng_init(&net->rng, seed);
    kvi_heap_init(&net->timers, &net->mem);
    kvi_heap_init(&net->events, &net->mem);
    net->nodes = calloc(count, sizeof *net->nodes);
    cr_assert(net->nodes != NULL);
    net->count = count;
    net->by_seed = by_seed;
    net->loss_ppm = GOSSIP_LOSS_PPM;
    net->now_ns = GOSSIP_ROUND_NS;
    net->round_ends_ns = net->now_ns + GOSSIP_ROUND_NS;
    for (uint32_t i = 0; i < count; i++) {
        net->nodes[i].net = net;
        net->nodes[i].id = kvi_mix64(i + 1);
        (void)snprintf(net->nodes[i].address, sizeof net->nodes[i].address, "n%u", i);
    }
    for (uint32_t i = 0; i < count; i++)
        start(net, i);
}

void gossip_net_deinit(gossip_net *net)
{
    kvi_heap_node *n;

    while ((n = kvi_heap_pop(&net->events)) != NULL)
        free(KVI_CONTAINER_OF(n, event, heap));
    for (uint32_t i = 0; i < net->count; i++)
        kvi_gossip_free(net->nodes[i].g);
    kvi_heap_deinit(&net->events);
    kvi_heap_deinit(&net->timers);
    free(net->nodes);
}

static void excuse(gossip_net *net, gossip_node *node, uint64_t until_ns)
{
    (void)net;
    if (node->excused_ns < until_ns)
        node->excused_ns = until_ns;
}

void gossip_net_kill(gossip_net *net, uint32_t i)
{
    gossip_node *node = &net->nodes[i];

    kvi_heap_remove(&net->timers, &node->timer);
    kvi_gossip_free(node->g);
    node->g = NULL;
    node->wakes_ns = 0;
}

void gossip_net_return(gossip_net *net, uint32_t i)
{
    excuse(net, &net->nodes[i], net->now_ns + EXCUSED_NS);
    start(net, i);
}

void gossip_net_sleep(gossip_net *net, uint32_t i, uint64_t ns)
{
    gossip_node *node = &net->nodes[i];

    node->wakes_ns = net->now_ns + ns;
    excuse(net, node, node->wakes_ns + EXCUSED_NS);
    set_timer(net, node);
}

void gossip_net_cut(gossip_net *net, uint32_t i, uint32_t side)
{
    excuse(net, &net->nodes[i], net->now_ns + EXCUSED_NS);
    net->nodes[i].misled_ns = net->now_ns + EXCUSED_NS;
    net->nodes[i].side = side;
}

static void run_timer(gossip_net *net)
{
    gossip_node *node = KVI_CONTAINER_OF(kvi_heap_pop(&net->timers), gossip_node, timer);
    kvi_gossip_port port = gossip_net_port(node);

    node->wakes_ns = 0;
    kvi_gossip_tick(node->g, net->now_ns, &port);
    set_timer(net, node);
}

static void run_event(gossip_net *net)
{
    event *e = KVI_CONTAINER_OF(kvi_heap_pop(&net->events), event, heap);
    gossip_node *node = &net->nodes[e->to];
    kvi_gossip_port port = gossip_net_port(node);

    if (node->wakes_ns > 0) {
        /* After the tick with which it wakes. */
        push_event(net, e, node->wakes_ns + 1);
        return;
    }
    if (node->g && e->incarnation > 0) {
        if (node->session_id == e->session_id) {
            node->incarnation = e->incarnation;
            kvi_gossip_persisted(node->g, e->incarnation);
        }
        set_timer(net, node);
    } else if (node->g) {
        cr_assert_eq(
            kvi_gossip_receive(node->g, net->now_ns, e->from, kvi_slice_of(e->body, e->len), &port),
            KV_OK);
        set_timer(net, node);
    }
    free(e);
}

static void end_round(gossip_net *net)
{
    net->bytes = 0;
    for (uint32_t i = 0; i < net->count; i++) {
        gossip_node *node = &net->nodes[i];

        cr_assert(node->bytes <= GOSSIP_ROUND_BYTES_MAX, "node %u sent %llu bytes in a round", i,
                  (unsigned long long)node->bytes);
        net->bytes += node->bytes;
        net->bytes_most = kvi_max_u64(net->bytes_most, node->bytes);
        node->bytes = 0;
    }
    net->round_ends_ns += GOSSIP_ROUND_NS;
}

void gossip_net_round(gossip_net *net)
{
    for (;;) {
        const kvi_heap_node *timer = kvi_heap_peek(&net->timers);
        const kvi_heap_node *event_node = kvi_heap_peek(&net->events);
        uint64_t timer_ns = timer ? timer->key : UINT64_MAX;
        uint64_t event_ns = event_node ? event_node->key : UINT64_MAX;

        if (kvi_min_u64(timer_ns, event_ns) >= net->round_ends_ns)
            break;
        net->now_ns = kvi_min_u64(timer_ns, event_ns);
        if (timer_ns <= event_ns)
            run_timer(net);
        else
            run_event(net);
    }
    net->now_ns = net->round_ends_ns;
    end_round(net);
}

static bool agrees_on(const gossip_net *net, uint32_t a, uint32_t b)
{
    const gossip_node *one = &net->nodes[a], *other = &net->nodes[b];
    enum kvi_gossip_state state = kvi_gossip_state(one->g, other->id);

    if (!other->g)
        return state == KVI_GOSSIP_DEAD || (net->by_seed && state == KVI_GOSSIP_UNKNOWN);
    /* ALIVE and SUSPECT count as equal: lost messages cause suspicions all the time, and only the
     * verdict matters. */
    return (state == KVI_GOSSIP_ALIVE || state == KVI_GOSSIP_SUSPECT) &&
           kvi_gossip_session_id(one->g, other->id) == other->session_id;
}

bool gossip_net_agrees(gossip_net *net)
{
    /* Starts with the pair that disagreed last, because it probably still does. */
    uint32_t first_a = net->disagree_a, first_b = net->disagree_b;

    if (net->nodes[first_a].g && first_a != first_b && !agrees_on(net, first_a, first_b))
        return false;
    for (uint32_t a = 0; a < net->count; a++) {
        for (uint32_t b = 0; net->nodes[a].g && b < net->count; b++) {
            if (a != b && !agrees_on(net, a, b)) {
                net->disagree_a = a;
                net->disagree_b = b;
                return false;
            }
        }
    }
    return true;
}

uint32_t gossip_net_rounds_to_agree(gossip_net *net, uint32_t limit)
{
    uint32_t rounds = 0;

    while (rounds <= limit) {
        gossip_net_round(net);
        rounds++;
        if (gossip_net_agrees(net))
            return rounds;
    }
    return limit + 1;
}
