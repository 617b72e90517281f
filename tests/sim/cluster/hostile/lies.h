/*
 * The messages of a hostile peer: garbage, intercepted messages that are changed and sealed again,
 * replays, and forged envelopes.
 */
#ifndef KVT_SIM_C8_LIES_H
#define KVT_SIM_C8_LIES_H

#include "sim/cluster/swarm/cluster.h"
#include "sim/sim_net.h"

#define C8_HEARD_MAX 256u /* number of intercepted messages that are kept */

typedef struct c8_heard {
    unsigned from, to;
    kvi_buf bytes;
} c8_heard;

enum c8_lie {
    C8_GARBAGE,    /* from an unknown address */
    C8_CHANGED,    /* intercepted, changed, sealed again; from an unknown address */
    C8_IMPOSTOR,   /* intercepted, with a member's identity; from an unknown address */
    C8_OTHER_UUID, /* with the id of another cluster; from a member's address */
    C8_OLD_EPOCH,  /* intercepted, with an old epoch; from an unknown address */
    C8_REPLAY,     /* intercepted, from its original sender */
    C8_DAMAGED,    /* intercepted, changed and not sealed again; from its original sender */
    C8_JOIN,       /* an unknown node asks to join */
    C8_CUT,        /* intercepted, truncated or extended; from an unknown address */
    C8_LIES
};

typedef struct c8_liar {
    c1_cluster *cluster;
    kvt_rng rng;
    c8_heard heard[C8_HEARD_MAX];
    uint64_t count; /* total number of intercepted messages */
    kvi_buf out;
    uint64_t sent[C8_LIES];
} c8_liar;

void c8_liar_init(c8_liar *l, c1_cluster *c, uint64_t seed);
void c8_liar_deinit(c8_liar *l);

/** The callback of kvi_sim_net_tap(). */
void c8_liar_tap(void *liar, unsigned from, unsigned to, kvi_slice message);

/** Sends one message to a random machine. */
void c8_liar_tell(c8_liar *l);

/** Returns a digest of every key and value of an engine. */
uint64_t c8_digest_of_engine(kvi_lsm *lsm);

#endif
