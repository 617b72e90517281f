/*
 * Plain puts and gets of a few keys at random nodes and clients, and the check of their answers.
 * Each key has one reader and some writers, which each wait for their answer. The load runs in
 * every procs_turn(), and a violation is a failed assertion.
 *
 * 1. No get returns only values whose puts had ended before an acknowledged put began, if that was
 *    acknowledged before the get began. So no acknowledged put is lost.
 * 2. No request fails, unless the load was lenient during it.
 * 3. There are no siblings, unless the load was lenient during the put of one of them.
 *
 * SEED chooses the nodes of the requests.
 */
#ifndef KVT_INTEGRATION_PROCESSES_PLAIN_LOAD_H
#define KVT_INTEGRATION_PROCESSES_PLAIN_LOAD_H

#include "integration/processes/nodes.h"

typedef struct plain_load plain_load;

/** Starts a load with 1 to 3 writers for each key. It sends no request to the node `avoided`,
 *  which may be PROCS_NODES_MAX. m must outlive it. */
plain_load *plain_load_start(procs *m, unsigned writers, unsigned avoided);

/** Changes the node that gets no further requests. */
void plain_load_avoid(plain_load *l, unsigned avoided);

/** Sets whether requests may fail and leave siblings. At first they may not. */
void plain_load_set_lenient(plain_load *l, bool lenient);

/** Runs until each key has had this many further acknowledged puts, and as many gets. */
void plain_load_run(plain_load *l, unsigned count);

/** Ends the requests, reads each key from all replicas, and frees the load. */
void plain_load_stop(plain_load *l);

#endif
