/*
 * A new transport has the limits that kv_tcp_new(3) states. The tests of each limit set their own
 * value, so they do not notice a wrong default.
 */
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

Test(transport_tcp_limits, are_those_of_the_manual)
{
    kv_tcp *tcp;

    cr_assert_eq(kv_tcp_new(NULL, &tcp), KV_OK, "%s", kv_error_detail());
    cr_expect_eq(tcp->limits.connect_ms, 5000);
    cr_expect_eq(tcp->limits.backoff_min_ms, 20);
    cr_expect_eq(tcp->limits.backoff_max_ms, 1000);
    cr_expect_eq(tcp->limits.slow_ms, 10000);
    cr_expect_eq(tcp->limits.frame_ms, 30000);
    cr_expect_eq(tcp->limits.handshake_bytes, 64 << 10);
    cr_expect_eq(tcp->limits.handshake_ms, 5000);
    cr_expect_eq(tcp->limits.unproved, 64);
    cr_expect_eq(tcp->limits.idle_ms, 60000);
    cr_expect_eq(tcp->limits.inbound, 8192);
    cr_expect_eq(tcp->limits.peers, 8192);
    kv_tcp_free(tcp);
}

#endif
