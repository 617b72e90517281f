/*
 * Free ports of the loopback address, for tests that listen.
 */
#ifndef KVT_PORTS_H
#define KVT_PORTS_H

#include <stdint.h>

/** Fills ports with count (at most 16) ports at which no program listens, by IPv4 or IPv6. */
void kvt_free_ports(uint16_t *ports, unsigned count);

/** Returns whether the machine has the address ::1. */
bool kvt_has_ipv6(void);

#endif
