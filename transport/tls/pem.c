/*
 * Loads a node's certificates and key from their texts into the context, and checks them as
 * peers will. So a certificate that peers would refuse is reported before the node starts to
 * listen.
 *
 * No pass phrase is requested: an encrypted key is an error.
 *
 * Runs on the thread of the caller.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <string.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#define CERTIFICATES_MAX 1024 /* in one text */

/* --- PEM -------------------------------------------------------------------------------------- */

static int no_pass_phrase(char *out, int cap, int writing, void *asked)
{
    (void)out;
    (void)cap;
    (void)writing;
    *(bool *)asked = true;
    return -1;
}

/* Decodes the next certificate of a text. KV_ENOTFOUND: there are no more. */
static int next_certificate(struct kvi_tls *t, const struct kvi_tls_text *text, BIO *bio,
                            unsigned number, X509 **out)
{
    X509 *x = X509_new_ex(t->lib, NULL);
    bool asked = false;
    unsigned long error;

    if (!x)
        return kvi_tls_fail(KV_ENOMEM, "%s: out of memory", text->where);
    if (PEM_read_bio_X509(bio, &x, no_pass_phrase, &asked)) {
        *out = x;
        return KV_OK;
    }
    X509_free(x);
    error = ERR_peek_last_error();
    if (ERR_GET_LIB(error) == ERR_LIB_PEM && ERR_GET_REASON(error) == PEM_R_NO_START_LINE) {
        if (number > 0)
            return KV_ENOTFOUND;
        return kvi_tls_fail(KV_EINVAL,
                            "%s: it contains no certificate (PEM, -----BEGIN CERTIFICATE-----)",
                            text->where);
    }
    return kvi_tls_fail_openssl(KV_EINVAL, text->where);
}

/* Passes each certificate of a text to `use`, which takes ownership. */
static int each_certificate(struct kvi_tls *t, const struct kvi_tls_text *text,
                            int (*use)(struct kvi_tls *t, unsigned number, X509 *x))
{
    BIO *bio = BIO_new_mem_buf(text->slice.data, (int)text->slice.len);
    int err = bio ? KV_OK : kvi_tls_fail(KV_ENOMEM, "%s: out of memory", text->where);

    for (unsigned number = 0; !err; number++) {
        X509 *x = NULL;

        if (number == CERTIFICATES_MAX)
            err = kvi_tls_fail(KV_EINVAL, "%s: more than %d certificates", text->where,
                               CERTIFICATES_MAX);
        else
            err = next_certificate(t, text, bio, number, &x);
        if (!err && !use(t, number, x))
            err = kvi_tls_fail_openssl(KV_EINVAL, text->where);
    }
    BIO_free(bio);
    ERR_clear_error();
    return err == KV_ENOTFOUND ? KV_OK : err;
}

static int trust(struct kvi_tls *t, unsigned number, X509 *x)
{
    int ok = X509_STORE_add_cert(SSL_CTX_get_cert_store(t->ssl), x);

    t->authority_count = number + 1;
    X509_free(x);
    return ok;
}

/* Adds a certificate: the first is the node's own, the others lead to the authority. */
static int present(struct kvi_tls *t, unsigned number, X509 *x)
{
    bool ok = number == 0 ? SSL_CTX_use_certificate(t->ssl, x) == 1
                          : SSL_CTX_add0_chain_cert(t->ssl, x) == 1;

    if (number == 0 || !ok)
        X509_free(x);
    return ok;
}

static int use_key(struct kvi_tls *t, const struct kvi_tls_text *text)
{
    BIO *bio = BIO_new_mem_buf(text->slice.data, (int)text->slice.len);
    bool asked = false;
    EVP_PKEY *key;
    int err = KV_OK;

    if (!bio)
        return kvi_tls_fail(KV_ENOMEM, "%s: out of memory", text->where);
    key = PEM_read_bio_PrivateKey_ex(bio, NULL, no_pass_phrase, &asked, t->lib, NULL);
    if (!key && asked)
        err = kvi_tls_fail(KV_EINVAL, "%s: the key is encrypted: remove its pass phrase",
                           text->where);
    else if (!key)
        err = kvi_tls_fail(KV_EINVAL,
                           "%s: it contains no private key (PEM, -----BEGIN PRIVATE KEY-----)",
                           text->where);
    else if (!X509_check_private_key(SSL_CTX_get0_certificate(t->ssl), key))
        err =
            kvi_tls_fail(KV_EINVAL, "%s: the key does not belong to the certificate", text->where);
    else if (!SSL_CTX_use_PrivateKey(t->ssl, key))
        err = kvi_tls_fail_openssl(KV_EINVAL, text->where);
    EVP_PKEY_free(key);
    BIO_free(bio);
    return err;
}

/* --- Verification as by a peer ---------------------------------------------------------------- */

/* Sets t->issuers. A certificate that is trusted by itself is its own authority. */
static bool note_issuers(struct kvi_tls *t, STACK_OF(X509) * chain)
{
    t->issuers = 0;
    for (int i = sk_X509_num(chain) > 1 ? 1 : 0; i < sk_X509_num(chain); i++) {
        unsigned char digest[EVP_MAX_MD_SIZE];
        uint64_t hash;

        if (!X509_digest(sk_X509_value(chain, i), EVP_sha256(), digest, NULL))
            return false;
        memcpy(&hash, digest, sizeof hash);
        t->issuers ^= hash;
    }
    return true;
}

static int look(struct kvi_tls *t, int purpose)
{
    X509_STORE_CTX *ctx = X509_STORE_CTX_new_ex(t->lib, NULL);
    X509_STORE *store = SSL_CTX_get_cert_store(t->ssl);
    STACK_OF(X509) *chain = NULL;
    char why[KVI_TLS_DETAIL_MAX];
    int err = KV_OK;

    SSL_CTX_get0_chain_certs(t->ssl, &chain);
    if (!ctx || !X509_STORE_CTX_init(ctx, store, SSL_CTX_get0_certificate(t->ssl), chain) ||
        !X509_STORE_CTX_set_purpose(ctx, purpose)) {
        err = kvi_tls_fail_openssl(KV_ENOMEM, "cannot check the node's certificate");
    } else {
        X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(ctx);

        X509_VERIFY_PARAM_set_depth(param, KVI_TLS_VERIFY_MAX);
        X509_VERIFY_PARAM_set_auth_level(param, SSL_CTX_get_security_level(t->ssl));
        if (X509_verify_cert(ctx) != 1) {
            kvi_tls_refusal(ctx, "this node's", why);
            err = kv_fail(KV_EINVAL, why);
        } else if (!note_issuers(t, X509_STORE_CTX_get0_chain(ctx))) {
            err = kvi_tls_fail_openssl(KV_ENOMEM, "cannot check the node's certificate");
        } else {
            kvi_tls_expiry_note(t, X509_STORE_CTX_get0_chain(ctx));
            t->role = kvi_tls_role_of_chain(X509_STORE_CTX_get0_chain(ctx));
            if (t->role < 0)
                err = kv_fail(KV_EINVAL, "this node's certificate " KVI_TLS_UNKNOWN_ROLE);
        }
    }
    X509_STORE_CTX_free(ctx);
    return err;
}

int kvi_tls_pem_role(const struct kvi_tls *t, X509 *certificate, STACK_OF(X509) * chain)
{
    X509_STORE_CTX *ctx = X509_STORE_CTX_new_ex(t->lib, NULL);
    int role = -1;

    if (ctx && X509_STORE_CTX_init(ctx, SSL_CTX_get_cert_store(t->ssl), certificate, chain)) {
        X509_STORE_CTX_set_flags(ctx, X509_V_FLAG_NO_CHECK_TIME);
        if (X509_verify_cert(ctx) == 1)
            role = kvi_tls_role_of_chain(X509_STORE_CTX_get0_chain(ctx));
    }
    X509_STORE_CTX_free(ctx);
    ERR_clear_error();
    OPENSSL_thread_stop_ex(t->lib);
    return role;
}

int kvi_tls_pem_use(struct kvi_tls *t, const struct kvi_tls_text texts[KVI_TLS_PARTS])
{
    int err = each_certificate(t, &texts[KVI_TLS_CA], trust);

    if (!err)
        err = each_certificate(t, &texts[KVI_TLS_CERTIFICATE], present);
    if (!err)
        err = use_key(t, &texts[KVI_TLS_KEY]);
    if (!err)
        err = look(t, X509_PURPOSE_SSL_SERVER);
    if (!err)
        err = look(t, X509_PURPOSE_SSL_CLIENT);
    return err;
}

#endif
