/*
 * Splits the partitions of the swarm's cluster while it serves, on every third seed, and checks on
 * all seeds that no generation (replica/stored/generations.h) falls: neither by a split nor by a
 * restart.
 *
 * So few machines fill only a tiny ring. So a voter is told to split, at random times, up to
 * SWARM_SPLIT_BITS_MAX. Few collections succeed during the faults, so that voter also learns a new
 * generation of one key before each split.
 */
#ifndef KVT_SIM_SWARM_SPLITS_H
#define KVT_SIM_SWARM_SPLITS_H

#include "cluster/node/node.h"
#include "sim/cluster/swarm/oracle.h"

#define SWARM_SPLIT_BITS_MAX 10u

typedef struct swarm_splits {
    swarm_cluster *cluster;
    kvt_rng rng;
    kvi_post post;
    bool posted;
    uint64_t split_at;
    /* For each machine: the node that was last seen there, and the generations of its keys. */
    uint64_t nodes[SWARM_MACHINES_MAX], generations[SWARM_MACHINES_MAX][SWARM_KEYS];
    uint64_t token_seed, tokens[SWARM_KEYS]; /* of the keys, if has_tokens */
    bool has_tokens;
} swarm_splits;

void swarm_splits_init(swarm_splits *s, swarm_cluster *c, uint64_t seed);
/** Lets a voter split the partitions, if that is due. */
void swarm_splits_step(swarm_splits *s);
/** Reports a generation that is lower than at the last call. */
void swarm_splits_check(swarm_splits *s, swarm_oracle *oracle);

#endif
