/*
 * Fuzzes the check of kvctl dashboard for the Host header of a request.
 *
 *   input = the value of the header
 *
 * There must be no crash and no read outside of the input. An accepted value has no letters but
 * those of "localhost", and its address is one of loopback.
 */
#include <stdlib.h>
#include <string.h>

#include "../../tools/kvctl/dashboard/dashboard.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_right(const char *text, const dashboard_address *address, int port)
{
    const char *rest = text + (strncasecmp(text, "localhost", 9) == 0 ? 9 : 0);

    if (port < -1 || port > 65535)
        return false;
    if (address->any.sa_family == AF_INET6)
        return IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr) &&
               !text[strspn(text, "[]:.0123456789")];
    return ntohl(address->v4.sin_addr.s_addr) >> 24 == 127 &&
           !rest[strspn(rest, rest == text ? ":.0123456789" : ":0123456789")];
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = calloc(size + 1, 1);
    dashboard_address address;
    int port;

    if (!text)
        return 0;
    memcpy(text, data, size);
    if (dashboard_parse_loopback(text, &address, &port) && !is_right(text, &address, port))
        abort();
    free(text);
    return 0;
}
