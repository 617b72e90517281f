/*
 * Lets a replica, the *proxy*, execute a get for a *reader*: a client that may only read
 * (KV_ROLE_READER). A get of a strong keyspace has to propose a version if a write is in progress,
 * or a value has expired (strong/strong.h). A read-only client must not propose, because it could
 * then write any value.
 *
 * 1. The proxy does an ordinary get, and sends its result. The proxy's get begins after the
 *    reader's get has begun, and ends before the reader's get ends. So every answer of a proxy is
 *    linearizable, even an answer to a retransmission.
 * 2. The reader asks the nearest voter of the key, and the next one if that voter is silent or
 *    fails. The reader gives up when all reachable voters have failed, or at its timeout.
 * 3. A proxy ignores retransmissions of a get in progress. Proxied gets wait for admission like the
 *    gets of the proxy's own application, which bounds their memory.
 *
 * The functions never block, and run on the node's owner thread.
 */
#ifndef KVI_COORDINATOR_PROXY_H
#define KVI_COORDINATOR_PROXY_H

#include "cluster/coordinator/impl.h"

/** The longest time for which a replica works on a read-only client's get, whatever the client's
 *  timeout. */
#define KVI_PROXY_TIMEOUT_MAX_MS 60000u

/** Starts a get for a read-only client, by asking a replica to run the get on the client's behalf.
 *  On failure nothing has begun. */
int kvi_proxy_begin(kvi_coordinator *c, kvi_request *request) KVI_NODISCARD;
void kvi_proxy_serve(kvi_coordinator *c, uint64_t from, const kvi_wire_proxy_get *m);

#endif
