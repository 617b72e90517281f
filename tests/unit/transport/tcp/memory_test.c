/*
 * The memory of the TCP transport: what it allocates, and allocations that fail.
 */
#include "support/failmem.h"
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

Test(transport_tcp, warm_it_allocates_nothing, TAGS(clock), .fini = kvt_ends_close)
{
    kvt_failmem fm;
    kvi_mem mem;
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *a, *b;
    size_t before = 0;
    char text[3000];

    memset(text, 't', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    kvt_failmem_init(&fm, &mem);
    o.allocator = &mem.host;
    a = kvt_end_open(&o);
    b = kvt_end_open(&o);
    for (unsigned i = 1; i <= 200; i++) {
        if (i == 100)
            before = kvt_failmem_calls(&fm);
        cr_assert_eq(kvt_post(a, b->address, text), KV_OK);
        cr_assert_eq(kvt_post(b, a->address, text), KV_OK);
        cr_assert(kvt_until_taken(b, i));
        cr_assert(kvt_until_taken(a, i));
    }
    cr_assert_eq(kvt_failmem_calls(&fm), before);
    kvt_ends_close();
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}

Test(transport_tcp, survives_running_out_of_memory_anywhere, TAGS(clock), .fini = kvt_ends_close)
{
    kvt_failmem fm;
    kvi_mem mem;
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *a, *b;
    kv_tcp *tcp = NULL;
    unsigned fails;

    kvt_failmem_init(&fm, &mem);
    o.allocator = &mem.host;
    for (fails = 1; fails < 10; fails++) {
        kvt_failmem_arm(&fm, fails - 1, false);
        if (kv_tcp_new(&o, &tcp) == KV_OK)
            break;
        cr_assert_null(tcp);
        cr_assert_eq(kvt_failmem_live(&fm), 0);
    }
    cr_assert_gt(fails, 1);
    kv_tcp_free(tcp);
    (void)kvt_failmem_disarm(&fm);
    a = kvt_end_open(&o);
    b = kvt_end_open(&o);
    a->tcp->limits.backoff_min_ms = a->tcp->limits.backoff_max_ms = 1;
    for (fails = 1; fails < 40; fails++) {
        unsigned taken = b->taken;

        kvt_failmem_arm(&fm, fails - 1, false);
        (void)kvt_post(a, b->address, "x");
        for (unsigned i = 0; i < 5; i++)
            kvt_turn();
        (void)kvt_failmem_disarm(&fm);
        for (unsigned i = 0; i < 10000 && b->taken == taken; i++) {
            (void)kvt_post(a, b->address, "y");
            kvt_turn();
        }
        cr_assert_gt(b->taken, taken, "it recovers");
        kvt_end_stop(b);
        cr_assert_eq(kvt_end_start(b, b->address), KV_OK);
    }
    kvt_ends_close();
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}

#endif
