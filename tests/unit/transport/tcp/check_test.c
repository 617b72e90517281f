/*
 * TCP keeps the contract of transports: over IPv4 and IPv6, with numeric addresses and host names,
 * in plain text and with TLS.
 */
#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>
#include <uv.h>

#include <kv_sim.h>

#include "support/certificates.h"
#include "support/ports.h"
#include "support/skip.h"
#include "support/tags.h"

#define ENDS KV_TRANSPORT_CHECK_ENDPOINTS

typedef struct fixture {
    kv_tcp_options options;
    kv_tcp *tcp[ENDS];
    char address[ENDS + 1][64]; /* the last address: nothing listens there */
} fixture;

static int make(void *user, unsigned index, kv_transport *out)
{
    fixture *w = user;
    int err = kv_tcp_new(&w->options, &w->tcp[index]);

    return err ? err : kv_tcp_transport(w->tcp[index], out);
}

static void release(void *user, unsigned index, kv_transport *transport)
{
    (void)transport;
    kv_tcp_free(((fixture *)user)->tcp[index]);
}

/* Returns whether libuv has a descriptor for its loop on this system. */
static bool can_be_polled(void)
{
    uv_loop_t loop;
    int fd;

    cr_assert_eq(uv_loop_init(&loop), 0);
    fd = uv_backend_fd(&loop);
    cr_assert_eq(uv_loop_close(&loop), 0);
    return fd >= 0;
}

static void report(void *user, const char *clause, int passed, const char *detail)
{
    bool applies = strcmp(clause, "pollfd and backlog") != 0 || can_be_polled();

    (void)user;
    cr_expect_eq(passed, applies ? 1 : -1, "\"%s\" answers %d: %s", clause, passed, detail);
}

static void check(const char *host, const kv_tcp_options *options)
{
    kv_transport_check_config config = KV_TRANSPORT_CHECK_CONFIG_INIT;
    fixture w;
    uint16_t ports[ENDS + 1];

    memset(&w, 0, sizeof w);
    w.options = *options;
    kvt_free_ports(ports, ENDS + 1);
    for (unsigned i = 0; i <= ENDS; i++)
        (void)snprintf(w.address[i], sizeof w.address[i], "%s:%u", host, (unsigned)ports[i]);
    for (unsigned i = 0; i < ENDS; i++)
        config.addresses[i] = w.address[i];
    config.nobody = w.address[ENDS];
    config.invalid = "127.0.0.1:0";
    config.user = &w;
    config.make = make;
    config.release = release;
    config.report = report;
    config.slack_ms = 500;
    config.patience_ms = 30000; /* sanitizers are slow on a busy machine */
    cr_assert_eq(kv_transport_check(&config), KV_OK, "%s", kv_error_detail());
}

Test(transport_tcp_check, over_ipv4, TAGS(clock))
{
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;

    check("127.0.0.1", &options);
}

Test(transport_tcp_check, over_ipv6, TAGS(clock))
{
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;

    if (!kvt_has_ipv6())
        SKIP("this machine has no IPv6");
    check("[::1]", &options);
}

Test(transport_tcp_check, by_name, TAGS(clock))
{
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;

    check("localhost", &options);
}

#ifndef KV_WITHOUT_TLS

Test(transport_tcp_check, with_a_cluster_key, TAGS(clock))
{
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;

    options.cluster_key = (kv_slice){"0123456789abcdef0123456789abcdef", 32};
    check("127.0.0.1", &options);
}

Test(transport_tcp_check, with_certificates, TAGS(clock))
{
    struct kvt_authority *authority = kvt_authority_new("cluster");
    struct kvt_leaf leaf = {.name = "node", .hosts = "DNS:localhost,IP:127.0.0.1,IP:::1"};
    struct kvt_pem pem = kvt_certificate(authority, &leaf);
    kv_tls tls = kvt_tls_of(&pem);
    kv_tcp_options options = KV_TCP_OPTIONS_INIT;

    options.tls = &tls;
    check("localhost", &options);
    kvt_pem_free(&pem);
    kvt_authority_free(authority);
}

#endif

#endif
