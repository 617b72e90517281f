/*
 * Ranks with a Zipf distribution and the constant 0.99 that YCSB uses. Rank 0 is the most frequent.
 * Pure.
 */
#ifndef BENCH_ZIPF_H
#define BENCH_ZIPF_H

#include <stdint.h>

typedef struct zipf {
    double count, alpha, zeta, eta, second;
} zipf;

/** Takes time proportional to count, which must be at least 2. */
zipf zipf_make(uint64_t count);
/** Maps a uniformly distributed random number to a rank below count. */
uint64_t zipf_at(const zipf *z, uint64_t random);

#endif
