/*
 * A histogram of durations. It is log-linear with 64 cells for each power of two, so percentiles
 * are accurate to 1.6 %, from 1 ns to 18 minutes. It has a fixed size and does not allocate.
 *
 * Each histogram is filled by one thread. Merge them afterwards.
 */
#ifndef BENCH_LATENCY_H
#define BENCH_LATENCY_H

#include <stdint.h>

#define LATENCY_SUB_BITS 6u
#define LATENCY_POWERS   34u /* after the first 64 cells, which are single nanoseconds */
#define LATENCY_CELLS    ((LATENCY_POWERS + 1u) << LATENCY_SUB_BITS)

typedef struct latency {
    uint64_t cells[LATENCY_CELLS];
    uint64_t count;
    uint64_t max; /* exact */
} latency;

void latency_init(latency *l);
void latency_add(latency *l, uint64_t ns);
void latency_merge(latency *into, const latency *from);

/** Returns the duration that the given share (0 to 1) of all samples does not exceed, rounded
 *  up to the end of its cell; 0 if there are none. */
uint64_t latency_percentile(const latency *l, double share);

#endif
