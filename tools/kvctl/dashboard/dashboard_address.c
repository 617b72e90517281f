/*
 * Parses the addresses of --http and --metrics, and that in the Host header of a request.
 *
 * 1. No name but "localhost" counts. The owner of any other name can make it point to loopback.
 */
#include "dashboard.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#define PORT_DIGITS 5

static bool parse_port(const char *text, int *port)
{
    size_t digits = *text == ':' ? strspn(text + 1, "0123456789") : 0;

    *port = -1;
    if (digits == 0 || digits > PORT_DIGITS || text[1 + digits])
        return *text == '\0';
    *port = (int)strtol(text + 1, NULL, 10);
    return *port <= UINT16_MAX;
}

bool dashboard_parse_address(const char *text, dashboard_address *address, int *port)
{
    bool is_v6 = *text == '[';
    const char *begin = text + is_v6;
    size_t len = strcspn(begin, is_v6 ? "]" : ":");
    char host[INET6_ADDRSTRLEN];

    if (len >= sizeof host || (is_v6 && !begin[len]) || !parse_port(begin + len + is_v6, port))
        return false;
    memcpy(host, begin, len);
    host[len] = '\0';
    memset(address, 0, sizeof *address);
    if (is_v6) {
        address->v6.sin6_family = AF_INET6;
        return inet_pton(AF_INET6, host, &address->v6.sin6_addr) == 1;
    }
    address->v4.sin_family = AF_INET;
    return inet_pton(AF_INET, strcasecmp(host, "localhost") == 0 ? "127.0.0.1" : host,
                     &address->v4.sin_addr) == 1;
}

bool dashboard_parse_loopback(const char *text, dashboard_address *address, int *port)
{
    if (!dashboard_parse_address(text, address, port))
        return false;
    if (address->any.sa_family == AF_INET6)
        return IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr);
    return ntohl(address->v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
}
