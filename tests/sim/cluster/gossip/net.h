/*
 * A network of gossip nodes for the test of membership, and nothing else: virtual time, a heap of
 * events, messages that are lost, delayed and reordered, and nodes that die, return, sleep, or are
 * cut off.
 *
 * 1. The same seed gives the same run.
 * 2. A sleeping node gets no calls. Messages to it wait, as they would in a socket. When it wakes,
 *    its tick comes first, as in an event loop that checks its clock.
 * 3. A node that is down loses the messages to it. It returns with a new session id and a greater
 *    incarnation.
 * 4. A verdict is false if a node believes that another one is DEAD that was neither down, nor
 *    asleep, nor cut off for a while. The delay is needed because news of a correct verdict still
 *    spreads. A node that was cut off lately may hold such a belief, but no other may adopt it.
 *    If no message is lost, the same holds for a suspicion.
 * 5. If more than 64 nodes know all addresses, each has 32 neighbours, as in a ring of that size.
 * One thread.
 */
#ifndef KVT_SIM_GOSSIP_NET_H
#define KVT_SIM_GOSSIP_NET_H

#include "cluster/gossip/gossip.h"
#include "system/base/heap.h"
#include "system/base/rng.h"

#define GOSSIP_ROUND_NS   KVI_GOSSIP_PERIOD_NS
#define GOSSIP_LOSS_PPM   100000u
#define GOSSIP_DELAY_MIN  (500 * KVI_US_NS)
#define GOSSIP_DELAY_MAX  (60 * KVI_MS_NS)
#define GOSSIP_PERSIST_NS (5 * KVI_MS_NS)

/** Maximum bytes that a node sends in a round. A round is a period of the network's clock, and may
 *  overlap two periods of the node. */
#define GOSSIP_ROUND_BYTES_MAX (2u * KVI_GOSSIP_PERIOD_MESSAGES * KVI_GOSSIP_MESSAGE_DEFAULT)

typedef struct gossip_net gossip_net;

typedef struct gossip_node {
    gossip_net *net;
    kvi_gossip *g;       /* NULL: down */
    kvi_heap_node timer; /* at the node's deadline */
    uint64_t id, session_id;
    uint64_t wakes_ns;   /* asleep until then; 0: awake */
    uint64_t excused_ns; /* until then, verdicts against the node are not false */
    uint64_t misled_ns;  /* until then, its own verdicts are not false, because it was cut off */
    uint64_t bytes;      /* sent in this round */
    uint32_t incarnation;
    uint32_t side; /* side of the network partition */
    char address[16];
} gossip_node;

struct gossip_net {
    kvi_mem mem;
    kvi_rng rng;
    kvi_heap timers, events;
    gossip_node *nodes;
    uint32_t count;
    uint32_t loss_ppm; /* GOSSIP_LOSS_PPM, unless the test changes it */
    uint64_t now_ns;
    uint64_t round_ends_ns;
    /* Bytes of all nodes in the last round; most bytes of one node in any round. */
    uint64_t bytes, bytes_most;
    uint32_t false_verdicts;
    /* The last false verdict: its time, the node that had it, and about which node. */
    uint64_t unjust_at_ns;
    uint32_t unjust_by, unjust_to;
    uint32_t disagree_a, disagree_b;
    bool by_seed;
};

/** Starts count nodes. by_seed: they know only the address of the first one; otherwise all
 *  addresses. */
void gossip_net_init(gossip_net *net, uint32_t count, bool by_seed, uint64_t seed);
void gossip_net_deinit(gossip_net *net);

/** Runs one round. */
void gossip_net_round(gossip_net *net);

/** Runs rounds until all running nodes agree on the members and their session ids. Returns the
 *  number of rounds; limit + 1: they do not agree. */
uint32_t gossip_net_rounds_to_agree(gossip_net *net, uint32_t limit);
bool gossip_net_agrees(gossip_net *net);

/** Returns the port of a node, for calls by the test. */
kvi_gossip_port gossip_net_port(gossip_node *node);

void gossip_net_kill(gossip_net *net, uint32_t i);
void gossip_net_return(gossip_net *net, uint32_t i);
void gossip_net_sleep(gossip_net *net, uint32_t i, uint64_t ns);

/** Moves a node to a side. Nodes on different sides cannot reach each other. */
void gossip_net_cut(gossip_net *net, uint32_t i, uint32_t side);

#endif
