/*
 * The messages of a hostile peer: garbage, intercepted messages that are changed and sealed again,
 * replays, and forged envelopes.
 */
#ifndef KVT_SIM_HOSTILE_LIES_H
#define KVT_SIM_HOSTILE_LIES_H

#include "sim/cluster/swarm/cluster.h"
#include "sim/sim_net.h"

#define HOSTILE_HEARD_MAX 256u /* number of intercepted messages that are kept */

typedef struct hostile_heard {
    unsigned from, to;
    kvi_buf bytes;
} hostile_heard;

enum hostile_lie {
    HOSTILE_GARBAGE,    /* from an unknown address */
    HOSTILE_CHANGED,    /* intercepted, changed, sealed again; from an unknown address */
    HOSTILE_IMPOSTOR,   /* intercepted, with a member's identity; from an unknown address */
    HOSTILE_OTHER_UUID, /* with the id of another cluster; from a member's address */
    HOSTILE_OLD_EPOCH,  /* intercepted, with an old epoch; from an unknown address */
    HOSTILE_REPLAY,     /* intercepted, from its original sender */
    HOSTILE_DAMAGED,    /* intercepted, changed and not sealed again; from its original sender */
    HOSTILE_JOIN,       /* an unknown node asks to join */
    HOSTILE_CUT,        /* intercepted, truncated or extended; from an unknown address */
    HOSTILE_LIES
};

typedef struct hostile_liar {
    swarm_cluster *cluster;
    kvt_rng rng;
    hostile_heard heard[HOSTILE_HEARD_MAX];
    uint64_t count; /* total number of intercepted messages */
    kvi_buf out;
    uint64_t sent[HOSTILE_LIES];
} hostile_liar;

void hostile_liar_init(hostile_liar *l, swarm_cluster *c, uint64_t seed);
void hostile_liar_deinit(hostile_liar *l);

/** The callback of kvi_sim_net_tap(). */
void hostile_liar_tap(void *liar, unsigned from, unsigned to, kvi_slice message);

/** Sends one message to a random machine. */
void hostile_liar_tell(hostile_liar *l);

/** Returns a digest of every key and value of an engine. */
uint64_t hostile_digest_of_engine(kvi_lsm *lsm);

#endif
