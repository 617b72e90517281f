/*
 * Socket options of TCP connections.
 */
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>

static int option_of(int fd, int level, int name)
{
    int value = 0;
    socklen_t len = sizeof value;

    cr_assert_eq(getsockopt(fd, level, name, &value, &len), 0);
    return value;
}

/* Returns whether the descriptor is an end of a connection to this port. */
static bool is_connection(int fd, uint16_t port)
{
    struct sockaddr_in own = {0}, peer = {0};
    socklen_t own_len = sizeof own, peer_len = sizeof peer;

    return getsockname(fd, (struct sockaddr *)&own, &own_len) == 0 &&
           getpeername(fd, (struct sockaddr *)&peer, &peer_len) == 0 &&
           peer.sin_family == AF_INET && (own.sin_port == port || peer.sin_port == port);
}

/* With TCP_USER_TIMEOUT, Linux ignores TCP_KEEPCNT, and closes an idle connection at the first
 * probe after that time. So it must be later than the second probe. */
Test(transport_tcp_listen, an_idle_connection_survives_a_lost_probe, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b = kvt_end_open(NULL);
    uint16_t port = htons((uint16_t)atoi(strrchr(b->address, ':') + 1));
    unsigned ends = 0;

    cr_assert_eq(kvt_post(a, b->address, "x"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    for (int fd = 0; fd < 1024; fd++) {
        if (!is_connection(fd, port))
            continue;
        ends++;
        cr_assert_eq(option_of(fd, SOL_SOCKET, SO_KEEPALIVE), 1);
        cr_assert_gt(option_of(fd, IPPROTO_TCP, TCP_USER_TIMEOUT),
                     1000 * (option_of(fd, IPPROTO_TCP, TCP_KEEPIDLE) +
                             option_of(fd, IPPROTO_TCP, TCP_KEEPINTVL)));
    }
    cr_assert_eq(ends, 2);
}

#endif
