/*
 * Addresses as text, "host:port", "1.2.3.4:port" or "[::1]:port", and as socket addresses. In
 * names, `number` stands for a numeric address.
 *
 * 1. The text may come from a peer, so any text can be parsed, quickly, with a clear result.
 * 2. Each numeric address has one spelling: no leading zeros, no "127.1", no IPv4 within IPv6. An
 *    address with a zone ("fe80::1%eth0") is refused, because it has a meaning on one host only.
 * 3. A numeric host is never looked up.
 *
 * Pure, except kvi_tcp_resolve(), which may block.
 */
#ifndef KVI_TCP_ADDRESS_H
#define KVI_TCP_ADDRESS_H

#include <stddef.h>
#include <stdint.h>

#include "tcp_native.h"

#define KVI_TCP_ADDRESS_MAX   255 /* bytes of text */
#define KVI_TCP_SOCKADDRS_MAX 8   /* numeric addresses per host name; further ones are ignored */
#define KVI_TCP_SOCKADDR_TEXT 56  /* buffer size for the longest numeric address with its port */

struct addrinfo;

/** A numeric address with its port, as a socket takes it. */
union kvi_tcp_sockaddr {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

struct kvi_tcp_address {
    char host[KVI_TCP_ADDRESS_MAX + 1]; /* a name, or a numeric address without brackets */
    uint16_t port;
    bool is_number;                /* host is numeric */
    union kvi_tcp_sockaddr number; /* set if is_number */
};

/** Returns true if the text is an address. *out is set only then. */
bool kvi_tcp_address_parse(const char *text, struct kvi_tcp_address *out);

socklen_t kvi_tcp_sockaddr_len(const union kvi_tcp_sockaddr *number);
bool kvi_tcp_sockaddr_is_loopback(const union kvi_tcp_sockaddr *number);
/** Returns true for 0.0.0.0 and [::], which stand for all addresses of this host. */
bool kvi_tcp_sockaddr_is_any(const union kvi_tcp_sockaddr *number);
uint16_t kvi_tcp_sockaddr_port(const union kvi_tcp_sockaddr *number);
bool kvi_tcp_sockaddr_equal(const union kvi_tcp_sockaddr *a, const union kvi_tcp_sockaddr *b);
/** Writes the text that kvi_tcp_address_parse() accepts. */
void kvi_tcp_sockaddr_text(const union kvi_tcp_sockaddr *number, char out[KVI_TCP_SOCKADDR_TEXT]);

/** Copies at most KVI_TCP_SOCKADDRS_MAX different results of a lookup, and returns their number. A
 *  lookup repeats an address for each line of /etc/hosts that has it. */
unsigned kvi_tcp_sockaddrs_of(const struct addrinfo *found, uint16_t port,
                              union kvi_tcp_sockaddr *out);

/** Finds the numeric addresses of an address, and returns their number. 0: it cannot be resolved,
 *  and *why is the reason, in static storage. Blocks if the host is a name. */
unsigned kvi_tcp_resolve(const struct kvi_tcp_address *address, union kvi_tcp_sockaddr *out,
                         const char **why);

#endif
