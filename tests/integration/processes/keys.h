/*
 * A fixed set of keys that are written with versions 1, 2 … in order, and checks of them. A failed
 * check is a failed assertion.
 */
#ifndef KVT_INTEGRATION_PROCESSES_KEYS_H
#define KVT_INTEGRATION_PROCESSES_KEYS_H

#include "integration/processes/nodes.h"

#define PROCS_KEYS       60u
#define PROCS_TIMEOUT_MS (KVT_SLOW * 3000u)

/** Returns the name of key i, which is valid until the next call. */
const char *procs_key_of(unsigned i);
const char *procs_text_of(unsigned i, unsigned version);

/** Returns a request with the default timeout PROCS_TIMEOUT_MS. */
procs_request procs_in_time(void);

/** Writes this version of all keys, at the running nodes in turn. No write may fail or be late, and
 *  each must have at least two replicas. */
void procs_write_keys(procs *m, unsigned version, const procs_request *like);

/** Requires that a read at node from r replicas returns this version of every key. */
void procs_read_keys(procs *m, unsigned node, unsigned version, uint8_t r, uint32_t flags);

/** Requires that every node has this version of every key in its own copy, at the latest when the
 *  timeout of the last write has passed. */
void procs_all_have(procs *m, unsigned version);

/** Starts three nodes that see each other. */
procs *procs_three(void);

#endif
