/*
 * A check of the file descriptors that event loops wait for.
 */
#ifndef KVT_SUPPORT_READABLE_H
#define KVT_SUPPORT_READABLE_H

#include <criterion/criterion.h>
#include <poll.h>

/** Returns whether the descriptor is readable now. */
static inline bool readable(int fd)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    int n = poll(&p, 1, 0);

    cr_assert_geq(n, 0);
    return n > 0 && (p.revents & POLLIN);
}

#endif
