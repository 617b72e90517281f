/*
 * Open connections while the files of keys and certificates change. Each test runs with cluster
 * keys and with certificates, and for a caller that listens and one that does not.
 */
#include "support/tcp_ends.h"

#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>

#include "support/rotation.h"
#include "support/tags.h"
#include "system/os/lock.h"

typedef struct side {
    kvt_credentials files;
    struct kvt_end *end;
} side;

static kvt_rotation rotation;
static side caller, callee;
static char target[64]; /* the address that the callee advertises */

static void post(void)
{
    cr_assert_eq(kvt_post(caller.end, target, "message"), KV_OK);
}

static void exchange(void)
{
    post();
    cr_assert(kvt_until_taken(callee.end, callee.end->taken + 1), "%s", caller.end->lines);
}

/* A caller that does not listen reaches the callee as if through a port forward. */
static void connect_both(bool listens)
{
    kv_tcp_options o = kvt_credentials_options(&rotation, &callee.files);
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(target, sizeof target, "127.0.0.1:%u", port);
    o.advertise = listens ? NULL : target;
    callee.end = kvt_end_open(&o);
    o = kvt_credentials_options(&rotation, &caller.files);
    caller.end = listens ? kvt_end_open(&o) : kvt_end_new(&o);
    if (listens)
        memcpy(target, callee.end->address, sizeof target);
    else
        cr_assert_eq(kvt_end_start(caller.end, NULL), KV_OK);
    cr_assert_eq(kvt_post(caller.end, callee.end->address, "question"), KV_OK);
    cr_assert(kvt_until_taken(callee.end, 1));
    if (listens)
        return;
    cr_assert_eq(kvt_post(callee.end, callee.end->from, "answer"), KV_OK);
    cr_assert(kvt_until_taken(caller.end, 1));
}

static void in_each_way(void (*check)(void))
{
    for (unsigned way = 0; way < 4; way++) {
        kvt_rotation_init(&rotation, way % 2);
        kvt_credentials_init(&rotation, &caller.files, 0);
        kvt_credentials_init(&rotation, &callee.files, 1);
        connect_both(way / 2);
        check();
        kvt_ends_close();
        kvt_rotation_deinit(&rotation);
    }
}

static void finish_check(kv_tcp *t)
{
    while (t->checker.state == KVI_TCP_CHECK_RUNNING)
        kvi_os_yield();
    kvi_tcp_credentials_take(t);
}

/* Changes the files, and runs the two checks that reload them. No socket is read meanwhile. */
static void take_step(side *s, unsigned step)
{
    kvt_rotation_step(&rotation, &s->files, step);
    s->end->lines[0] = '\0';
    finish_check(s->end->tcp);
    for (unsigned i = 0; i < 2; i++) {
        s->end->tcp->credentials_at = 0;
        kvi_tcp_credentials_check(s->end->tcp);
        finish_check(s->end->tcp);
    }
    cr_assert_not_null(strstr(s->end->lines, "tcp-credentials-renewed"), "%s", s->end->lines);
}

static void check_locked_out_by(side *s)
{
    for (unsigned step = 1; step <= 3; step++)
        take_step(s, step);
    cr_assert_eq(kvt_stats_of(s->end).connections, 0);
    post();
    cr_assert(kvt_until_unreachable(caller.end, 1));
    cr_assert_eq(callee.end->taken, 1);
}

static void callee_drops(void)
{
    post(); /* it was sent while the credential was valid, but is not delivered */
    check_locked_out_by(&callee);
}

Test(tcp_credentials, a_dropped_one_ends_incoming_connections, TAGS(clock), .fini = kvt_ends_close)
{
    in_each_way(callee_drops);
}

/* With certificates, the caller connects once more before it drops the callee's authority. */
static void caller_drops(void)
{
    if (!rotation.by_key) {
        take_step(&callee, 1);
        take_step(&caller, 1);
        take_step(&caller, 2);
        cr_assert(kvt_until_counted(callee.end, KVI_TCP_ACCEPTED, 2));
    }
    check_locked_out_by(&caller);
}

Test(tcp_credentials, a_dropped_one_ends_outgoing_connections, TAGS(clock), .fini = kvt_ends_close)
{
    in_each_way(caller_drops);
}

static unsigned order; /* a bit for each step: the callee takes it first */

static void rotate(void)
{
    for (unsigned i = 0; i < 6; i++) {
        take_step((order >> i / 2 & 1) == i % 2 ? &caller : &callee, 1 + i / 2);
        exchange();
    }
    cr_assert_eq(caller.end->unreachable, 0);
    cr_assert_eq(kvt_stats_of(caller.end).lost, 0);
    cr_assert_eq(kvt_stats_of(callee.end).failed_handshake, 0);
}

Test(tcp_credentials, a_rotation_in_any_order_is_no_failure, TAGS(clock), .fini = kvt_ends_close)
{
    for (order = 0; order < 8; order++)
        in_each_way(rotate);
}

static void renew_and_add(void)
{
    for (unsigned step = 0; step <= 1; step++) {
        take_step(&caller, step);
        take_step(&callee, step);
        exchange();
    }
    cr_assert_eq(kvt_stats_of(caller.end).connected, 1);
}

Test(tcp_credentials, other_changes_keep_connections, TAGS(clock), .fini = kvt_ends_close)
{
    in_each_way(renew_and_add);
}

static bool has_last_message(void *unused)
{
    (void)unused;
    return strchr(callee.end->log, 'z') != NULL;
}

static void replace_while_blocked(void)
{
    static uint8_t bytes[KVI_TCP_MESSAGE_MAX];
    const kv_slice part = {bytes, sizeof bytes};
    const kv_transport *t = &caller.end->t;

    memset(bytes, 'a', sizeof bytes);
    take_step(&callee, 1);
    take_step(&caller, 1);
    while (kvt_stats_of(caller.end).waiting_bytes == 0)
        cr_assert_eq(t->send(t->self, target, &part, 1, KV_SEND_NORMAL), KV_OK);
    bytes[0] = 'z';
    cr_assert_eq(t->send(t->self, target, &part, 1, KV_SEND_NORMAL), KV_OK);
    take_step(&caller, 2);
    cr_assert(kvt_until(has_last_message, NULL), "%s", callee.end->lines);
    cr_assert_eq(kvt_stats_of(callee.end).failed_frame, 0);
    cr_assert_eq(kvt_stats_of(caller.end).waiting_bytes, 0);
    cr_assert_eq(caller.end->unreachable, 0);
}

Test(tcp_credentials, a_queue_goes_on_with_a_whole_message, TAGS(clock), .fini = kvt_ends_close)
{
    in_each_way(replace_while_blocked);
}

#endif
