/*
 * See rotation.h.
 */
#include "support/rotation.h"

#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <stdio.h>

#include "support/tmpdir.h"

#define OLD_KEY "the-key-of-last-year\n"
#define NEW_KEY "the-key-of-this-year\n"

void kvt_rotation_init(kvt_rotation *r, bool by_key)
{
    r->by_key = by_key;
    kvt_tmpdir(r->dir, sizeof r->dir);
    r->old_ca = kvt_authority_new("old");
    r->new_ca = kvt_authority_new("new");
}

void kvt_rotation_deinit(kvt_rotation *r)
{
    kvt_authority_free(r->old_ca);
    kvt_authority_free(r->new_ca);
    kvt_rmtree(r->dir);
}

static void install_certificate(const kvt_credentials *c, const struct kvt_authority *authority)
{
    struct kvt_pem pem = kvt_certificate(authority, &(struct kvt_leaf){.hosts = "IP:127.0.0.1"});

    kvt_pem_replace(c->certificate, pem.certificate, "");
    kvt_pem_replace(c->key, pem.key, "");
    kvt_pem_free(&pem);
}

void kvt_rotation_step(const kvt_rotation *r, const kvt_credentials *c, unsigned step)
{
    static const char *const keys[] = {OLD_KEY, OLD_KEY NEW_KEY, NEW_KEY OLD_KEY, NEW_KEY};

    if (r->by_key) {
        kvt_pem_replace(c->keys, keys[step], "");
        return;
    }
    if (step != 2)
        kvt_pem_replace(c->ca, step < 3 ? kvt_authority_pem(r->old_ca) : "",
                        step > 0 ? kvt_authority_pem(r->new_ca) : "");
    if (step % 2 == 0)
        install_certificate(c, step == 0 ? r->old_ca : r->new_ca);
}

void kvt_credentials_init(const kvt_rotation *r, kvt_credentials *c, unsigned number)
{
    (void)snprintf(c->keys, sizeof c->keys, "%s/%u.keys", r->dir, number);
    (void)snprintf(c->ca, sizeof c->ca, "%s/%u.ca", r->dir, number);
    (void)snprintf(c->certificate, sizeof c->certificate, "%s/%u.pem", r->dir, number);
    (void)snprintf(c->key, sizeof c->key, "%s/%u.key", r->dir, number);
    c->tls = (kv_tls)KV_TLS_INIT;
    c->tls.ca_file = c->ca;
    c->tls.certificate_file = c->certificate;
    c->tls.key_file = c->key;
    kvt_rotation_step(r, c, 0);
}

kv_tcp_options kvt_credentials_options(const kvt_rotation *r, const kvt_credentials *c)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;

    o.tls = r->by_key ? NULL : &c->tls;
    o.cluster_key_file = r->by_key ? c->keys : NULL;
    return o;
}

#endif
