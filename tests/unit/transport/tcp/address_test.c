/*
 * Addresses as text: which are valid, and how they are parsed.
 */
#include <criterion/criterion.h>

#include <arpa/inet.h>
#include <string.h>

#include "support/tags.h"
#include "tcp/address.h"

Test(transport_tcp_address, good_ones, TAGS(clock))
{
    static const struct {
        const char *text, *host;
        unsigned port;
        int family; /* 0: a name */
    } good[] = {
        {"127.0.0.1:7000", "127.0.0.1", 7000, AF_INET},
        {"0.0.0.0:1", "0.0.0.0", 1, AF_INET},
        {"255.255.255.255:65535", "255.255.255.255", 65535, AF_INET},
        {"[::1]:7000", "::1", 7000, AF_INET6},
        {"[::]:80", "::", 80, AF_INET6},
        {"[2001:db8::7]:443", "2001:db8::7", 443, AF_INET6},
        {"localhost:7000", "localhost", 7000, 0},
        {"a:1", "a", 1, 0},
        {"node-1.db_x.example:10", "node-1.db_x.example", 10, 0},
        {"3com.example:10", "3com.example", 10, 0},
        {"1.2.3.4.example:10", "1.2.3.4.example", 10, 0},
    };

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        struct kvi_tcp_address a;

        cr_assert(kvi_tcp_address_parse(good[i].text, &a), "%s", good[i].text);
        cr_assert_str_eq(a.host, good[i].host);
        cr_assert_eq(a.port, good[i].port);
        cr_assert_eq(a.is_number, good[i].family != 0, "%s", good[i].text);
        if (a.is_number)
            cr_assert_eq(a.number.any.sa_family, good[i].family);
        if (good[i].family == AF_INET6)
            cr_assert_eq(ntohs(a.number.v6.sin6_port), good[i].port);
        if (good[i].family == AF_INET)
            cr_assert_eq(ntohs(a.number.v4.sin_port), good[i].port);
    }
}

Test(transport_tcp_address, bad_ones, TAGS(clock))
{
    static const char *const bad[] = {
        "",
        ":",
        ":80",
        "a",
        "a:",
        "a:0",
        "a:00",
        "a:080",
        "a:65536",
        "a:99999",
        "a:100000",
        "a:-1",
        "a:+1",
        "a: 1",
        "a:1 ",
        " a:1",
        "a b:1",
        "a:1:2",
        "::1:80",
        "::1",
        "[::1]",
        "[::1]:",
        "[::1:80",
        "::1]:80",
        "[]:80",
        "[a]:80",
        "[127.0.0.1]:80",
        "[::1]x:80",
        "[::g]:80",
        "[::1%lo]:80",
        "[fe80::1%1]:80",
        "[::ffff:127.0.0.1]:80",
        "127.1:80",
        "127.0.0.256:80",
        "127.0.0.01:80",
        "1.2.3:80",
        "1.2.3.4.5:80",
        "2130706433:80",
        "0x7f000001x.1:80",
        "-a:80",
        ".a:80",
        "a..b:80",
        "a.:80",
        "a/b:80",
        "a%n:80",
        "\x01:80",
        "\xc3\xa4:80",
        "a\n:80",
        "a:8\n",
        "%s%n%s",
        ":::::",
        "/../",
        "a:8a",
        "tcp://a:80",
        "a@b:80",
        "*:80",
    };
    struct kvi_tcp_address a, before;

    memset(&a, 0x5a, sizeof a);
    before = a;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        cr_assert_not(kvi_tcp_address_parse(bad[i], &a), "\"%s\"", bad[i]);
    cr_assert_eq(memcmp(&a, &before, sizeof a), 0, "untouched");
}

Test(transport_tcp_address, long_ones, TAGS(clock))
{
    struct kvi_tcp_address a;
    char text[300];

    memset(text, 'a', sizeof text);
    memcpy(text + 63, ":80", 4);
    cr_assert(kvi_tcp_address_parse(text, &a), "a label of 63 bytes");
    memset(text, 'a', sizeof text);
    memcpy(text + 64, ":80", 4);
    cr_assert_not(kvi_tcp_address_parse(text, &a), "one of 64");
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = i % 2 ? '.' : 'a';
    memcpy(text + 253, ":8", 3);
    cr_assert(kvi_tcp_address_parse(text, &a), "255 bytes");
    memcpy(text + 253, ":80", 4);
    cr_assert_not(kvi_tcp_address_parse(text, &a), "256 bytes");
    memset(text, 'a', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    cr_assert_not(kvi_tcp_address_parse(text, &a), "without an end");
}

static union kvi_tcp_sockaddr number(const char *text)
{
    struct kvi_tcp_address a;

    cr_assert(kvi_tcp_address_parse(text, &a), "%s", text);
    cr_assert(a.is_number);
    return a.number;
}

Test(transport_tcp_address, numbers, TAGS(clock))
{
    static const struct {
        const char *text;
        bool loopback, any;
    } numbers[] = {
        {"127.0.0.1:7", true, false},  {"127.255.0.3:7", true, false},
        {"126.0.0.1:7", false, false}, {"128.0.0.1:7", false, false},
        {"0.0.0.0:7", false, true},    {"10.0.0.1:7", false, false},
        {"[::1]:7", true, false},      {"[::2]:7", false, false},
        {"[::]:7", false, true},       {"[fe80::1]:7", false, false},
    };
    char text[KVI_TCP_SOCKADDR_TEXT];

    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        union kvi_tcp_sockaddr n = number(numbers[i].text);

        cr_assert_eq(kvi_tcp_sockaddr_is_loopback(&n), numbers[i].loopback, "%s", numbers[i].text);
        cr_assert_eq(kvi_tcp_sockaddr_is_any(&n), numbers[i].any, "%s", numbers[i].text);
        kvi_tcp_sockaddr_text(&n, text);
        cr_assert_str_eq(text, numbers[i].text);
        for (size_t j = 0; j < sizeof numbers / sizeof numbers[0]; j++) {
            union kvi_tcp_sockaddr other = number(numbers[j].text);

            cr_assert_eq(kvi_tcp_sockaddr_equal(&n, &other), i == j);
        }
    }
    {
        union kvi_tcp_sockaddr a = number("127.0.0.1:7"), b = number("127.0.0.1:8");

        cr_assert_not(kvi_tcp_sockaddr_equal(&a, &b));
        a = number("[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535");
        kvi_tcp_sockaddr_text(&a, text);
        cr_assert_str_eq(text, "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535");
    }
}

Test(transport_tcp_address, resolving, TAGS(clock))
{
    union kvi_tcp_sockaddr found[KVI_TCP_SOCKADDRS_MAX];
    struct kvi_tcp_address a;
    const char *why = NULL;
    unsigned count;

    cr_assert(kvi_tcp_address_parse("10.1.2.3:7", &a));
    cr_assert_eq(kvi_tcp_resolve(&a, found, &why), 1);
    cr_assert(kvi_tcp_sockaddr_equal(&found[0], &a.number));
    cr_assert(kvi_tcp_address_parse("localhost:77", &a));
    count = kvi_tcp_resolve(&a, found, &why);
    cr_assert_geq(count, 1);
    for (unsigned i = 0; i < count; i++) {
        cr_assert(kvi_tcp_sockaddr_is_loopback(&found[i]));
        cr_assert_eq(found[i].any.sa_family == AF_INET ? found[i].v4.sin_port
                                                       : found[i].v6.sin6_port,
                     htons(77));
    }
    cr_assert(kvi_tcp_address_parse("no-such-host.invalid:7", &a));
    cr_assert_eq(kvi_tcp_resolve(&a, found, &why), 0);
    cr_assert_not_null(why);
}
