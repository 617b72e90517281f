/*
 * A network with faults. Each node advertises an address of the proxy, which forwards the bytes to
 * the port at which the node listens. A connecting node sends a hello with its own address (the
 * plain text of transport/tcp/format.h), so the proxy knows which link and direction it is.
 *
 *     proxy_stall   holds all bytes back and delivers them when the link is healed, as after lost
 *                   and repeated packets. New connections seem to succeed.
 *     proxy_cut     resets all connections of the link, also new ones, and drops the bytes in
 *                   flight
 *     proxy_reset   does the same once
 *     proxy_delay   gives a link a latency, which is no fault
 *
 * procs_turn() runs it, on its own thread.
 */
#ifndef KVT_INTEGRATION_PROCESSES_PROXY_H
#define KVT_INTEGRATION_PROCESSES_PROXY_H

#include <poll.h>

#include "integration/processes/nodes.h"

#define PROXY_FDS_MAX 512u

typedef struct procs_proxy procs_proxy;

/** ports: where the nodes listen. addresses: receives the addresses that they must advertise. */
procs_proxy *proxy_new(unsigned nodes, const unsigned *ports, char (*addresses)[PROCS_ADDRESS_MAX]);
void proxy_free(procs_proxy *p);

void proxy_stall(procs_proxy *p, unsigned from, unsigned to);
void proxy_cut(procs_proxy *p, unsigned from, unsigned to);
void proxy_reset(procs_proxy *p, unsigned from, unsigned to);
void proxy_heal(procs_proxy *p, unsigned from, unsigned to);
void proxy_heal_all(procs_proxy *p);
/** Holds the bytes that one node sends to another for between ms and twice that time. */
void proxy_delay(procs_proxy *p, unsigned from, unsigned to, unsigned ms);

/** Fills in the descriptors to poll and returns their number. After poll(), pass the same array to
 *  proxy_turn(). */
unsigned proxy_wants(procs_proxy *p, struct pollfd fds[PROXY_FDS_MAX]);
/** Returns the timeout for that poll(): at most wait_ms, and less if delayed bytes are due. */
unsigned proxy_wait_ms(const procs_proxy *p, unsigned wait_ms);
void proxy_turn(procs_proxy *p, const struct pollfd *fds, unsigned count);

#endif
