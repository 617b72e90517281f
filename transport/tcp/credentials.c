/*
 * Checks the node's keys and certificates every limits.credentials_ms, and logs what TLS finds:
 * renewed files, refused files, and certificates that expire; see tcp.h.
 *
 * 1. When a renewal is logged, no connection is left whose peer the new files do not accept.
 * 2. A store suspects a node that ends a connection to it. So in a rotation, a connection is always
 *    replaced by the side that has opened it. That side reconnects when it begins to use another
 *    key or authority, which is before the peer drops the old one. It also reconnects when it drops
 *    the peer's former authority.
 * 3. A file system may hang, so a thread of its own checks and reads the files. It wakes the loop
 *    only if it has read a change. If that thread cannot be started, the store's thread checks.
 *
 * A check of unchanged files costs one stat() for each. A transport whose credentials can neither
 * change nor expire has no checks.
 */
#include "tcp/tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdio.h>
#include <time.h>

#include "tls/role.h"

static void log_ends(kv_tcp *t)
{
    int64_t now_s = time(NULL);

    for (const struct kvi_tls_end *end; (end = kvi_tls_end_to_report(t->tls, now_s)) != NULL;) {
        const char *of = end->of_authority ? "authority" : "node";

        if (now_s < end->at_s)
            kvi_tcp_log(t, KV_LOG_WARN, "tcp-certificate-expires", "of", of, "subject",
                        end->subject, "until", end->until, NULL);
        else
            kvi_tcp_log(t, KV_LOG_ERROR, "tcp-certificate-expired", "of", of, "subject",
                        end->subject, "until", end->until, NULL);
    }
}

static void report_renewal(kv_tcp *t)
{
    struct kvi_tls_summary now = kvi_tls_summary_of(t->tls);
    char count[16];

    (void)kv_report_credential(t->inbox, now.role, now.ends_s);
    (void)snprintf(count, sizeof count, "%u", now.keys > 0 ? now.keys : now.authorities);
    if (now.keys > 0)
        kvi_tcp_log(t, KV_LOG_INFO, "tcp-credentials-renewed", "keys", count, NULL);
    else
        kvi_tcp_log(t, KV_LOG_INFO, "tcp-credentials-renewed", "authorities", count, "until",
                    now.until, NULL);
}

static void plan_check(kv_tcp *t)
{
    t->credentials_at = uv_hrtime() + KVI_TCP_MS(t->limits.credentials_ms);
    kvi_tcp_due(t, t->credentials_at);
}

static void check_files(kv_tcp *t)
{
    bool found = kvi_tls_check_files(t->tls);

    t->checker.state = found ? KVI_TCP_CHECK_FOUND : KVI_TCP_CHECK_IDLE;
    if (found)
        kvi_tcp_loop_wake(t);
}

static void *checker_main(void *arg)
{
    kv_tcp *t = arg;

    kvi_tcp_thread_begin("kv-credentials");
    uv_sem_post(&t->checker.named);
    for (uv_sem_wait(&t->checker.asked); !t->checker.stop; uv_sem_wait(&t->checker.asked))
        check_files(t);
    return NULL;
}

static void start_checker(kv_tcp *t)
{
    struct kvi_tcp_checker *c = &t->checker;

    c->stop = false;
    if (uv_sem_init(&c->named, 0) != 0)
        return;
    if (uv_sem_init(&c->asked, 0) == 0) {
        c->started = kvi_tcp_thread_start(checker_main, t, &c->thread);
        if (c->started) {
            uv_sem_wait(&c->named);
            return;
        }
        uv_sem_destroy(&c->asked);
    }
    uv_sem_destroy(&c->named);
}

void kvi_tcp_credentials_stop(kv_tcp *t)
{
    struct kvi_tcp_checker *c = &t->checker;

    if (c->started) {
        c->stop = true;
        uv_sem_post(&c->asked);
        (void)uv_thread_join(&c->thread);
        uv_sem_destroy(&c->asked);
        uv_sem_destroy(&c->named);
    }
    c->started = false;
    c->state = KVI_TCP_CHECK_IDLE;
}

int kvi_tcp_credentials_check_listen(const kv_tcp *t)
{
    struct kvi_tls_summary now;

    if (!t->tls)
        return KV_OK;
    now = kvi_tls_summary_of(t->tls);
    if (now.keys == 0 || now.role == KV_ROLE_NODE)
        return KV_OK;
    return kvi_tcp_fail(
        KV_EACCES,
        "cannot listen: the first key of the file has the role \"%s\", so it is for a client "
        "without an address; only a node listens, and needs a key without a role in the first line",
        kvi_tls_role_name(now.role));
}

void kvi_tcp_credentials_start(kv_tcp *t, const char *advertised)
{
    struct kvi_tls_summary now;

    t->credentials_at = KVI_TCP_NEVER;
    if (!t->tls)
        return;
    if (!advertised || !kvi_tcp_address_parse(advertised, &t->own_address))
        t->own_address.host[0] = '\0';
    log_ends(t);
    now = kvi_tls_summary_of(t->tls);
    (void)kv_report_credential(t->inbox, now.role, now.ends_s);
    if (now.has_files)
        start_checker(t);
    if (now.has_files || now.keys == 0)
        plan_check(t);
}

void kvi_tcp_credentials_check(kv_tcp *t)
{
    if (t->now < t->credentials_at) {
        kvi_tcp_due(t, t->credentials_at);
        return;
    }
    if (t->checker.state == KVI_TCP_CHECK_IDLE) {
        t->checker.state = KVI_TCP_CHECK_RUNNING;
        if (t->checker.started)
            uv_sem_post(&t->checker.asked);
        else
            check_files(t);
    }
    log_ends(t);
    plan_check(t);
}

void kvi_tcp_credentials_take(kv_tcp *t)
{
    int err;

    if (t->checker.state != KVI_TCP_CHECK_FOUND)
        return;
    t->now = uv_hrtime();
    err = kvi_tls_renew(t->tls, t->own_address.host[0] ? t->own_address.host : NULL);
    t->checker.state = KVI_TCP_CHECK_IDLE;
    if (!err) {
        /* Reconnect first: on a client's connection, ending the reader would fail the writer. */
        kvi_tcp_peers_renew(t);
        kvi_tcp_inbound_end_revoked(t);
        report_renewal(t);
    } else if (err != KV_ENOTFOUND) {
        kvi_tcp_log(t, KV_LOG_WARN, "tcp-renewal-refused", "error", kv_error_detail(), NULL);
    }
    log_ends(t);
}

#endif
