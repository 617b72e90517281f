/*
 * The memory of the TCP transport: what it allocates, and allocations that fail.
 */
#include "support/tags.h"
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef struct counter {
    unsigned allocs, left; /* left: allocations until one fails; 0: none fails */
    int alive;
} counter;

static void *count_alloc(void *user, size_t bytes)
{
    counter *c = user;

    if (c->left > 0 && --c->left == 0)
        return NULL;
    c->allocs++;
    c->alive++;
    return malloc(bytes);
}

static void *count_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    return realloc(old, bytes);
}

static void count_free(void *user, void *old)
{
    ((counter *)user)->alive -= old != NULL;
    free(old);
}

static kv_allocator counting(counter *c)
{
    kv_allocator a = KV_ALLOCATOR_INIT;

    a.alloc = count_alloc;
    a.resize = count_resize;
    a.free = count_free;
    a.user = c;
    return a;
}

Test(transport_tcp, warm_it_allocates_nothing, TAGS(clock), .fini = kvt_ends_close)
{
    counter c = {0};
    kv_allocator allocator = counting(&c);
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *a, *b;
    unsigned before = 0;
    char text[3000];

    memset(text, 't', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    o.allocator = &allocator;
    a = kvt_end_open(&o);
    b = kvt_end_open(&o);
    for (unsigned i = 1; i <= 200; i++) {
        if (i == 100)
            before = c.allocs;
        cr_assert_eq(kvt_post(a, b->address, text), KV_OK);
        cr_assert_eq(kvt_post(b, a->address, text), KV_OK);
        cr_assert(kvt_until_taken(b, i));
        cr_assert(kvt_until_taken(a, i));
    }
    cr_assert_eq(c.allocs, before);
    kvt_ends_close();
    cr_assert_eq(c.alive, 0);
}

Test(transport_tcp, survives_running_out_of_memory_anywhere, TAGS(clock), .fini = kvt_ends_close)
{
    counter c = {0};
    kv_allocator allocator = counting(&c);
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    struct kvt_end *a, *b;
    kv_tcp *tcp = NULL;
    unsigned fails;

    o.allocator = &allocator;
    for (fails = 1; fails < 10; fails++) {
        c.left = fails;
        if (kv_tcp_new(&o, &tcp) == KV_OK)
            break;
        cr_assert_null(tcp);
        cr_assert_eq(c.alive, 0);
    }
    cr_assert_gt(fails, 1);
    kv_tcp_free(tcp);
    c.left = 0;
    a = kvt_end_open(&o);
    b = kvt_end_open(&o);
    a->tcp->limits.backoff_min_ms = a->tcp->limits.backoff_max_ms = 1;
    for (fails = 1; fails < 40; fails++) {
        unsigned taken = b->taken;

        c.left = fails;
        (void)kvt_post(a, b->address, "x");
        for (unsigned i = 0; i < 5; i++)
            kvt_turn();
        c.left = 0;
        for (unsigned i = 0; i < 10000 && b->taken == taken; i++) {
            (void)kvt_post(a, b->address, "y");
            kvt_turn();
        }
        cr_assert_gt(b->taken, taken, "it recovers");
        kvt_end_stop(b);
        cr_assert_eq(kvt_end_start(b, b->address), KV_OK);
    }
    kvt_ends_close();
    cr_assert_eq(c.alive, 0);
}

#endif
