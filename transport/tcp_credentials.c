/*
 * Checks the node's keys and certificates every limits.credentials_ms, and logs what TLS finds:
 * renewed files, refused files, and certificates that end; see tcp.h.
 *
 * 1. When a renewal is logged, no connection is left whose peer the new files do not accept.
 * 2. A store suspects a node that ends a connection to it. So in a rotation it is always the side
 *    that has opened a connection that replaces it: when it begins to use another key or authority,
 *    which is before the peer drops the old one, and when it drops the peer's former authority.
 *
 * A check of unchanged files costs one stat() for each. A transport whose credentials can neither
 * change nor end has no checks.
 */
#include "tcp.h"

#ifndef KV_WITHOUT_TCP

#include <stdio.h>
#include <time.h>

#include "tcp_tls_role.h"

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
    if (now.has_files || now.keys == 0)
        plan_check(t);
}

void kvi_tcp_credentials_check(kv_tcp *t)
{
    int err;

    if (t->now < t->credentials_at) {
        kvi_tcp_due(t, t->credentials_at);
        return;
    }
    err = kvi_tls_renew(t->tls, t->own_address.host[0] ? t->own_address.host : NULL);
    if (!err) {
        kvi_tcp_peers_renew(t); /* first, because the end of a client's reader fails its writer */
        kvi_tcp_inbound_end_revoked(t);
        report_renewal(t);
    } else if (err != KV_ENOTFOUND) {
        kvi_tcp_log(t, KV_LOG_WARN, "tcp-renewal-refused", "error", kv_error_detail(), NULL);
    }
    log_ends(t);
    plan_check(t);
}

#endif
