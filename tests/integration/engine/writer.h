/*
 * Runs a real writer process (kill_worker.c), and judges its store by its acknowledgements.
 */
#ifndef KVT_INTEGRATION_WRITER_H
#define KVT_INTEGRATION_WRITER_H

#include <stdint.h>

/** Kills the writer this many times, and opens its store after each. */
void kvt_kill_again_and_again(uint64_t seed, int durability, uint64_t kills);

/** Opens frozen views beside a writer at full speed, which is killed and restarted now and then.
 *  release: a commit that `make upgrade` has built; NULL: this version, also with KV_MAP_FILES. */
void kvt_read_beside_writer(uint64_t seed, const char *release, unsigned views);

#endif
