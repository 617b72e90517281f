/*
 * The yardstick of --moving: a plain copy of a file through a TCP connection on loopback into
 * another file, which is then synced. It shows how fast the machine is at the time of a run.
 */
#ifndef BENCH_CLUSTER_COPY_H
#define BENCH_CLUSTER_COPY_H

#include <stdint.h>

typedef struct copy_cost {
    uint64_t bytes, wall_ns, cpu_ns;
} copy_cost;

/** Copies at least this many bytes between two temporary files in dir. Returns false, with a
 *  message, if a call failed. */
bool copy_measure(const char *dir, uint64_t bytes, copy_cost *out);

#endif
