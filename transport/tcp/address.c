/*
 * Parses, formats and resolves addresses; see the header for the contract.
 */
#include "tcp/address.h"

#include <stdio.h>
#include <string.h>

#include "transport_native.h"

#define NAME_MAX_LEN  253 /* length of a host name (RFC 1035) */
#define LABEL_MAX_LEN 63  /* length of each part between its dots (RFC 1035) */
#define PORT_DIGITS   5

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool is_of_name(char c)
{
    return is_digit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '-' || c == '_';
}

static bool parse_port(const char *text, uint16_t *out)
{
    unsigned port = 0, digits = 0;

    if (text[0] == '0')
        return false;
    for (; is_digit(text[digits]) && digits < PORT_DIGITS; digits++)
        port = port * 10 + (unsigned)(text[digits] - '0');
    if (digits == 0 || text[digits] != '\0' || port > UINT16_MAX)
        return false;
    *out = (uint16_t)port;
    return true;
}

/* Checks for letters, digits, hyphens and underscores between dots. A name whose last part is a
 * number is refused: it is a misspelled numeric address, which resolvers interpret differently. */
static bool is_name(const char *host)
{
    size_t len = strlen(host), label = 0;
    bool only_digits = true;

    if (len > NAME_MAX_LEN || host[0] == '-')
        return false;
    for (size_t i = 0; i < len; i++) {
        if (host[i] == '.') {
            if (label == 0)
                return false;
            label = 0;
            only_digits = true;
            continue;
        }
        if (!is_of_name(host[i]) || ++label > LABEL_MAX_LEN)
            return false;
        only_digits = only_digits && is_digit(host[i]);
    }
    return label > 0 && !only_digits;
}

static bool parse_v4(struct kvi_tcp_address *a)
{
    if (inet_pton(AF_INET, a->host, &a->number.v4.sin_addr) != 1)
        return false;
    a->number.v4.sin_family = AF_INET;
    a->number.v4.sin_port = htons(a->port);
    return true;
}

static bool parse_v6(struct kvi_tcp_address *a)
{
    if (inet_pton(AF_INET6, a->host, &a->number.v6.sin6_addr) != 1 ||
        IN6_IS_ADDR_V4MAPPED(&a->number.v6.sin6_addr))
        return false;
    a->number.v6.sin6_family = AF_INET6;
    a->number.v6.sin6_port = htons(a->port);
    return true;
}

bool kvi_tcp_address_parse(const char *text, struct kvi_tcp_address *out)
{
    struct kvi_tcp_address a;
    size_t len = strnlen(text, KVI_TCP_ADDRESS_MAX + 1), host_len;
    const char *colon = len > KVI_TCP_ADDRESS_MAX ? NULL : strrchr(text, ':');
    bool brackets = text[0] == '[';

    if (!colon || colon == text || !parse_port(colon + 1, &a.port))
        return false;
    host_len = (size_t)(colon - text);
    if (brackets && (host_len < 3 || colon[-1] != ']'))
        return false;
    memset(&a.number, 0, sizeof a.number);
    if (brackets)
        host_len -= 2;
    memcpy(a.host, text + (brackets ? 1 : 0), host_len);
    a.host[host_len] = '\0';
    a.is_number = brackets ? parse_v6(&a) : parse_v4(&a);
    if (!a.is_number && (brackets || !is_name(a.host)))
        return false;
    *out = a;
    return true;
}

socklen_t kvi_tcp_sockaddr_len(const union kvi_tcp_sockaddr *number)
{
    return number->any.sa_family == AF_INET6 ? sizeof number->v6 : sizeof number->v4;
}

bool kvi_tcp_sockaddr_is_loopback(const union kvi_tcp_sockaddr *number)
{
    if (number->any.sa_family == AF_INET6)
        return IN6_IS_ADDR_LOOPBACK(&number->v6.sin6_addr);
    return ntohl(number->v4.sin_addr.s_addr) >> 24 == 127;
}

bool kvi_tcp_sockaddr_is_any(const union kvi_tcp_sockaddr *number)
{
    if (number->any.sa_family == AF_INET6)
        return IN6_IS_ADDR_UNSPECIFIED(&number->v6.sin6_addr);
    return number->v4.sin_addr.s_addr == htonl(INADDR_ANY);
}

uint16_t kvi_tcp_sockaddr_port(const union kvi_tcp_sockaddr *number)
{
    return ntohs(number->any.sa_family == AF_INET6 ? number->v6.sin6_port : number->v4.sin_port);
}

bool kvi_tcp_sockaddr_equal(const union kvi_tcp_sockaddr *a, const union kvi_tcp_sockaddr *b)
{
    if (a->any.sa_family != b->any.sa_family)
        return false;
    if (a->any.sa_family == AF_INET6)
        return a->v6.sin6_port == b->v6.sin6_port &&
               memcmp(&a->v6.sin6_addr, &b->v6.sin6_addr, sizeof a->v6.sin6_addr) == 0;
    return a->v4.sin_port == b->v4.sin_port && a->v4.sin_addr.s_addr == b->v4.sin_addr.s_addr;
}

void kvi_tcp_sockaddr_text(const union kvi_tcp_sockaddr *number, char out[KVI_TCP_SOCKADDR_TEXT])
{
    char host[INET6_ADDRSTRLEN] = "?";

    if (number->any.sa_family == AF_INET6) {
        (void)inet_ntop(AF_INET6, &number->v6.sin6_addr, host, sizeof host);
        (void)snprintf(out, KVI_TCP_SOCKADDR_TEXT, "[%s]:%u", host,
                       (unsigned)ntohs(number->v6.sin6_port));
    } else {
        (void)inet_ntop(AF_INET, &number->v4.sin_addr, host, sizeof host);
        (void)snprintf(out, KVI_TCP_SOCKADDR_TEXT, "%s:%u", host,
                       (unsigned)ntohs(number->v4.sin_port));
    }
}

static bool is_among(const union kvi_tcp_sockaddr *number, const union kvi_tcp_sockaddr *others,
                     unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        if (kvi_tcp_sockaddr_equal(number, &others[i]))
            return true;
    return false;
}

unsigned kvi_tcp_sockaddrs_of(const struct addrinfo *found, uint16_t port,
                              union kvi_tcp_sockaddr *out)
{
    unsigned count = 0;

    for (; found && count < KVI_TCP_SOCKADDRS_MAX; found = found->ai_next) {
        union kvi_tcp_sockaddr *n = &out[count];

        memset(n, 0, sizeof *n);
        if (found->ai_family == AF_INET && found->ai_addrlen == sizeof n->v4) {
            memcpy(&n->v4, found->ai_addr, sizeof n->v4);
            n->v4.sin_port = htons(port);
        } else if (found->ai_family == AF_INET6 && found->ai_addrlen == sizeof n->v6) {
            memcpy(&n->v6, found->ai_addr, sizeof n->v6);
            n->v6.sin6_port = htons(port);
        } else {
            continue;
        }
        count += !is_among(n, out, count);
    }
    return count;
}

unsigned kvi_tcp_resolve(const struct kvi_tcp_address *address, union kvi_tcp_sockaddr *out,
                         const char **why)
{
    struct addrinfo want, *found = NULL;
    unsigned count;
    int err;

    if (address->is_number) {
        out[0] = address->number;
        return 1;
    }
    memset(&want, 0, sizeof want);
    want.ai_family = AF_UNSPEC;
    want.ai_socktype = SOCK_STREAM;
    (void)kvi_transport_fill_standard(); /* the C library opens files and sockets */
    err = getaddrinfo(address->host, NULL, &want, &found);
    if (err) {
        *why = gai_strerror(err);
        return 0;
    }
    count = kvi_tcp_sockaddrs_of(found, address->port, out);
    freeaddrinfo(found);
    if (count == 0)
        *why = "the name has neither an IPv4 nor an IPv6 address";
    return count;
}
