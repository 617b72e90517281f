/*
 * Runs a real writer process (kill_worker.c), and judges its store by its acknowledgements.
 */
#ifndef KVT_INTEGRATION_WRITER_H
#define KVT_INTEGRATION_WRITER_H

#include <stdint.h>

/** Kills the writer this many times, and opens its store after each. */
void kvt_kill_again_and_again(uint64_t seed, int durability, uint64_t kills);

#endif
