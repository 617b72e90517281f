/*
 * Splits the partitions of the swarm's cluster while it serves, on every third seed, and checks on
 * all seeds that no generation (replica/stored/generations.h) falls: neither by a split nor by a
 * restart.
 *
 * So few machines fill only a tiny ring. So a voter is told to split, at random times, up to
 * C1_SPLIT_BITS_MAX. Few collections succeed during the faults, so that voter also learns a new
 * generation of one key before each split.
 */
#ifndef KVT_SIM_C1_SPLITS_H
#define KVT_SIM_C1_SPLITS_H

#include "cluster/node/node.h"
#include "sim/cluster/swarm/oracle.h"

#define C1_SPLIT_BITS_MAX 10u

typedef struct c1_splits {
    c1_cluster *cluster;
    kvt_rng rng;
    kvi_post post;
    bool posted;
    uint64_t split_at;
    /* For each machine: the node that was last seen there, and the generations of its keys. */
    uint64_t nodes[C1_MACHINES_MAX], generations[C1_MACHINES_MAX][C1_KEYS];
    uint64_t token_seed, tokens[C1_KEYS]; /* of the keys, if has_tokens */
    bool has_tokens;
} c1_splits;

void c1_splits_init(c1_splits *s, c1_cluster *c, uint64_t seed);
/** Lets a voter split the partitions, if that is due. */
void c1_splits_step(c1_splits *s);
/** Reports a generation that is lower than at the last call. */
void c1_splits_check(c1_splits *s, c1_oracle *oracle);

#endif
