/*
 * Many TLS handshakes at once (tcp.h, 6). With a time limit of 0, a step handles one event. Each
 * test runs with a cluster key and with certificates.
 */
#include "support/tcp_ends.h"

#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <stdio.h>

#include "support/rotation.h"
#include "support/tags.h"

#define CALLERS_MAX 100 /* more than limits.unproved */

static kvt_rotation rotation;
static kvt_credentials files[2];
static struct kvt_end *caller, *callee;

static void in_each_way(void (*check)(void))
{
    for (unsigned by_key = 0; by_key < 2; by_key++) {
        struct kvt_end **ends[] = {&caller, &callee};

        kvt_rotation_init(&rotation, by_key);
        for (unsigned i = 0; i < 2; i++) {
            kv_tcp_options o;

            kvt_credentials_init(&rotation, &files[i], i);
            o = kvt_credentials_options(&rotation, &files[i]);
            *ends[i] = kvt_end_open(&o);
            (*ends[i])->tcp->limits.handshake_step_us = 0;
        }
        check();
        kvt_ends_close();
        kvt_rotation_deinit(&rotation);
    }
}

/* Steps once, and checks that the step has answered at most one message of a handshake. A complete
 * handshake is followed by one more write, of the hello. */
static void step(struct kvt_end *e)
{
    kv_tcp_statistics before = kvt_stats_of(e), after;

    cr_assert_eq(e->t.step(e->t.self, e->tcp->handshakes ? UINT64_MAX : 100000), KV_OK);
    after = kvt_stats_of(e);
    cr_assert_leq(after.connected - before.connected, 1);
    cr_assert_leq(after.writes - before.writes, 1 + after.connected - before.connected);
    if (e->tcp->handshakes)
        cr_assert_eq(e->t.next(e->t.self), 0);
}

/* Makes count peers, each of which leads to the callee. Their names are never resolved. */
static void call(unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct kvi_tcp_peer *p;
        char name[32];

        (void)snprintf(name, sizeof name, "peer%u.test:9", i);
        cr_assert_eq(kvi_tcp_peer_create(caller->tcp, name, kvi_tcp_peer_hash(name), &p), KV_OK);
        cr_assert(kvi_tcp_address_parse(callee->address, &p->address));
        cr_assert_eq(kvt_post(caller, name, "message"), KV_OK);
    }
}

/* Lets the caller send the first message of each handshake, while the callee does not step. */
static void begin_handshakes(unsigned count)
{
    uint64_t wanted = kvt_stats_of(caller).writes + count;

    call(count);
    while (kvt_stats_of(caller).writes < wanted)
        step(caller);
}

static void all_arrive(void)
{
    begin_handshakes(CALLERS_MAX);
    while (callee->taken < CALLERS_MAX && caller->unreachable == 0) {
        step(callee);
        step(caller);
    }
    cr_assert_eq(callee->taken, CALLERS_MAX, "%s%s", caller->lines, callee->lines);
    cr_assert_eq(kvt_stats_of(callee).refused_connections, 0);
}

Test(tcp_handshakes, each_step_does_one_and_none_starves, TAGS(clock), .fini = kvt_ends_close,
     .timeout = 120)
{
    in_each_way(all_arrive);
}

static void callers_give_up(void)
{
    begin_handshakes(20);
    kvt_end_stop(caller);
    cr_assert(kvt_until_counted(callee, KVI_TCP_FAILED_RESET, 20), "%s", callee->lines);
    cr_assert_eq(kvt_stats_of(callee).writes, 0);
}

Test(tcp_handshakes, none_is_begun_for_a_peer_that_has_given_up, TAGS(clock),
     .fini = kvt_ends_close, .timeout = 120)
{
    in_each_way(callers_give_up);
}

static void callee_restarts(void)
{
    begin_handshakes(20);
    while (!callee->tcp->accept_after)
        step(callee);
    kvt_end_stop(callee);
    cr_assert(!callee->tcp->handshakes && !callee->tcp->accept_after);
    cr_assert_eq(kvt_end_start(callee, callee->address), KV_OK);
    cr_assert_eq(kvt_post(caller, callee->address, "message"), KV_OK);
    cr_assert(kvt_until_taken(callee, 1));
}

Test(tcp_handshakes, a_stop_empties_the_queue, TAGS(clock), .fini = kvt_ends_close, .timeout = 120)
{
    in_each_way(callee_restarts);
}

#endif
