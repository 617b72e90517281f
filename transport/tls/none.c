/*
 * Replaces TLS if libkv is built without it. Only for the linker: no context can be created, so the
 * other functions are never called.
 */
#include "tls/impl.h"

#ifndef KVI_TLS_BUILT

static int no_tls(void)
{
    return kv_fail(
        KV_ENOTSUP,
        "this libkv was built without TLS: it supports neither certificates nor cluster keys");
}

int kvi_tls_new(const kv_allocator *memory, const kv_tls *tls, kv_slice cluster_key,
                struct kvi_tls **out)
{
    (void)memory;
    (void)tls;
    (void)cluster_key;
    (void)out;
    return no_tls();
}

int kvi_tls_new_with_key_file(const kv_allocator *memory, const char *path, struct kvi_tls **out)
{
    (void)path;
    return kvi_tls_new(memory, NULL, (kv_slice){NULL, 0}, out);
}

bool kvi_tls_check_files(struct kvi_tls *tls)
{
    (void)tls;
    return false;
}

int kvi_tls_renew(struct kvi_tls *tls, const char *host)
{
    (void)tls;
    (void)host;
    return no_tls();
}

struct kvi_tls_summary kvi_tls_summary_of(const struct kvi_tls *tls)
{
    (void)tls;
    return (struct kvi_tls_summary){false, 0, 0, "", KV_ROLE_NODE, 0};
}

const struct kvi_tls_end *kvi_tls_end_to_report(struct kvi_tls *tls, int64_t now_s)
{
    (void)tls;
    (void)now_s;
    return NULL;
}

void kvi_tls_free(struct kvi_tls *tls)
{
    (void)tls;
}

int kvi_tls_session_new(struct kvi_tls *tls, bool client, struct kvi_tls_session **out)
{
    (void)tls;
    (void)client;
    (void)out;
    return no_tls();
}

void kvi_tls_session_free(struct kvi_tls_session *s)
{
    (void)s;
}

int kvi_tls_feed(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken)
{
    (void)s;
    (void)bytes;
    (void)len;
    (void)taken;
    return no_tls();
}

void kvi_tls_lend(struct kvi_tls_session *s, kv_slice bytes)
{
    (void)s;
    (void)bytes;
}

void kvi_tls_end_lend(struct kvi_tls_session *s)
{
    (void)s;
}

int kvi_tls_handshake(struct kvi_tls_session *s)
{
    (void)s;
    return no_tls();
}

int kvi_tls_read(struct kvi_tls_session *s, void *out, size_t capacity, size_t *got)
{
    (void)s;
    (void)out;
    (void)capacity;
    (void)got;
    return no_tls();
}

int kvi_tls_write(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken)
{
    (void)s;
    (void)bytes;
    (void)len;
    (void)taken;
    return no_tls();
}

void kvi_tls_close(struct kvi_tls_session *s)
{
    (void)s;
}

kv_slice kvi_tls_pending(const struct kvi_tls_session *s)
{
    (void)s;
    return (kv_slice){NULL, 0};
}

void kvi_tls_sent(struct kvi_tls_session *s, size_t len)
{
    (void)s;
    (void)len;
}

kv_slice kvi_tls_identity(const struct kvi_tls_session *s)
{
    (void)s;
    return (kv_slice){NULL, 0};
}

int kvi_tls_role(const struct kvi_tls_session *s)
{
    (void)s;
    return KV_ROLE_READER;
}

bool kvi_tls_is_revoked(const struct kvi_tls_session *s)
{
    (void)s;
    return false;
}

bool kvi_tls_is_superseded(const struct kvi_tls_session *s)
{
    (void)s;
    return false;
}

bool kvi_tls_covers_host(const struct kvi_tls_session *s, const char *host)
{
    (void)s;
    (void)host;
    return false;
}

#endif
