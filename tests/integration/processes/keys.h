/*
 * A fixed set of keys that are written with versions 1, 2 … in order, and checks of them. A failed
 * check is a failed assertion.
 */
#ifndef KVT_INTEGRATION_METAL_KEYS_H
#define KVT_INTEGRATION_METAL_KEYS_H

#include "integration/processes/nodes.h"

#define METAL_KEYS       60u
#define METAL_TIMEOUT_MS (KVT_SLOW * 3000u)

/** Returns the name of key i, which is valid until the next call. */
const char *metal_key_of(unsigned i);
const char *metal_text_of(unsigned i, unsigned version);

/** Returns a request with the default timeout METAL_TIMEOUT_MS. */
metal_request metal_in_time(void);

/** Writes this version of all keys, at the running nodes in turn. No write may fail or be late, and
 *  each must have at least two replicas. */
void metal_write_keys(metal *m, unsigned version, const metal_request *like);

/** Requires that a read at node from r replicas returns this version of every key. */
void metal_read_keys(metal *m, unsigned node, unsigned version, uint8_t r, uint32_t flags);

/** Requires that every node has this version of every key in its own copy, at the latest when the
 *  timeout of the last write has passed. */
void metal_all_have(metal *m, unsigned version);

/** Starts three nodes that see each other. */
metal *metal_three(void);

#endif
