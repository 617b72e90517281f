/*
 * Turns TLS errors into messages that the user can act on.
 *
 * 1. The first error is the reason; those that OpenSSL adds later are consequences.
 * 2. Control characters in names from certificates are escaped, so a detail stays one line,
 *    whatever a peer's certificate contains.
 *
 * One thread at a time may use a session.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <openssl/err.h>

int kvi_tls_fail(int err, const char *fmt, ...)
{
    char detail[KVI_TLS_DETAIL_MAX];
    va_list args;

    va_start(args, fmt);
    vsnprintf(detail, sizeof detail, fmt, args);
    va_end(args);
    return kv_fail(err, detail);
}

static const char *openssl_says(unsigned long error)
{
    const char *reason = error ? ERR_reason_error_string(error) : NULL;

    return reason ? reason : "OpenSSL gives no reason";
}

int kvi_tls_fail_openssl(int err, const char *what)
{
    unsigned long error = ERR_peek_error();

    if (ERR_GET_REASON(error) == ERR_R_MALLOC_FAILURE)
        return kvi_tls_fail(KV_ENOMEM, "%s: out of memory", what);
    return kvi_tls_fail(err, "%s: %s", what, openssl_says(error));
}

size_t kvi_tls_name(const X509_NAME *name, char *out, size_t cap)
{
    BIO *bio = BIO_new(BIO_s_mem());
    size_t len = 0, n;
    char *text = NULL;

    out[0] = '\0';
    if (!bio)
        return 0;
    if (name && X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253) >= 0) {
        len = (size_t)BIO_get_mem_data(bio, &text);
        n = len < cap - 1 ? len : cap - 1;
        if (n > 0)
            memcpy(out, text, n);
        out[n] = '\0';
    }
    BIO_free(bio);
    return len;
}

/* --- Certificates ----------------------------------------------------------------------------- */

const char *kvi_tls_moment(const ASN1_TIME *time, char out[32])
{
    struct tm tm;

    if (!time || !ASN1_TIME_to_tm(time, &tm) || !strftime(out, 32, "%Y-%m-%d %H:%M:%S UTC", &tm))
        return "a time that cannot be read";
    return out;
}

static void unknown_authority(X509 *x, const char *whose, const char *subject, char *out)
{
    char issuer[KVI_TLS_NAME_MAX];

    if (X509_NAME_cmp(X509_get_subject_name(x), X509_get_issuer_name(x)) == 0) {
        snprintf(out, KVI_TLS_DETAIL_MAX,
                 "%s certificate comes from an untrusted authority (\"%s\", self-signed)", whose,
                 subject);
        return;
    }
    kvi_tls_name(X509_get_issuer_name(x), issuer, sizeof issuer);
    snprintf(out, KVI_TLS_DETAIL_MAX,
             "%s certificate is signed by an untrusted authority (subject \"%s\", issuer \"%s\")",
             whose, subject, issuer);
}

static bool trusts_name(X509_STORE_CTX *ctx, const X509_NAME *name)
{
    X509_OBJECT *found = X509_STORE_CTX_get_obj_by_subject(ctx, X509_LU_X509, name);
    bool trusts = found != NULL;

    X509_OBJECT_free(found);
    return trusts;
}

void kvi_tls_refusal(X509_STORE_CTX *ctx, const char *whose, char out[KVI_TLS_DETAIL_MAX])
{
    int error = X509_STORE_CTX_get_error(ctx);
    X509 *x = X509_STORE_CTX_get_current_cert(ctx);
    const char *of = X509_STORE_CTX_get_error_depth(ctx) > 0 ? " authority's" : "";
    char subject[KVI_TLS_NAME_MAX], when[32];

    if (!x)
        x = X509_STORE_CTX_get0_cert(ctx);
    kvi_tls_name(x ? X509_get_subject_name(x) : NULL, subject, sizeof subject);
    switch (x ? error : X509_V_ERR_UNSPECIFIED) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        snprintf(out, KVI_TLS_DETAIL_MAX, "%s%s certificate has expired (subject \"%s\", until %s)",
                 whose, of, subject, kvi_tls_moment(X509_get0_notAfter(x), when));
        break;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        snprintf(out, KVI_TLS_DETAIL_MAX,
                 "%s%s certificate is not valid yet, or this machine's clock is wrong (subject "
                 "\"%s\", from %s)",
                 whose, of, subject, kvi_tls_moment(X509_get0_notBefore(x), when));
        break;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        if (!trusts_name(ctx, X509_get_issuer_name(x)))
            unknown_authority(x, whose, subject, out);
        else
            snprintf(out, KVI_TLS_DETAIL_MAX,
                     "%s certificate is signed by an untrusted authority that has the name of a "
                     "trusted one (subject \"%s\")",
                     whose, subject);
        break;
    case X509_V_ERR_INVALID_PURPOSE:
        snprintf(out, KVI_TLS_DETAIL_MAX,
                 "%s%s certificate may not be used for this: nodes are servers and clients, so "
                 "extendedKeyUsage must name both or be absent (subject \"%s\")",
                 whose, of, subject);
        break;
    default:
        snprintf(out, KVI_TLS_DETAIL_MAX, "%s%s certificate is refused: %s (subject \"%s\")", whose,
                 of, X509_verify_cert_error_string(error), subject);
    }
}

int kvi_tls_verify(int ok, X509_STORE_CTX *ctx)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(ctx, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct kvi_tls_session *s = ssl ? SSL_get_app_data(ssl) : NULL;

    if (!ok && s && s->why[0] == '\0')
        kvi_tls_refusal(ctx, "the peer's", s->why);
    return ok;
}

/* --- Handshakes ------------------------------------------------------------------------------- */

enum { BY_BOTH, BY_KEY, BY_CERTIFICATE };

#define NOT_TLS   "the peer does not use TLS: it uses plain text, or is not a libkv node"
#define NOT_1_3   "the peer does not support TLS 1.3"
#define OTHER_KEY "the cluster key differs from the peer's, or has another role there"
#define NO_KEY    "the peer has no cluster key: it uses certificates, or is not a member"

static const struct {
    int reason, by;
    const char *words;
} known[] = {
    /* Detected by this side: */
    {SSL_R_WRONG_VERSION_NUMBER, BY_BOTH, NOT_TLS},
    {SSL_R_HTTP_REQUEST, BY_BOTH, NOT_TLS},
    {SSL_R_HTTPS_PROXY_REQUEST, BY_BOTH, NOT_TLS},
    {SSL_R_UNKNOWN_PROTOCOL, BY_BOTH, NOT_TLS},
    {SSL_R_UNSUPPORTED_PROTOCOL, BY_BOTH, NOT_1_3},
    {SSL_R_VERSION_TOO_LOW, BY_BOTH, NOT_1_3},
    {SSL_R_WRONG_SSL_VERSION, BY_BOTH, NOT_1_3},
    {SSL_R_BINDER_DOES_NOT_VERIFY, BY_KEY, OTHER_KEY},
    {SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, BY_KEY, NO_KEY},
    {SSL_R_NO_SHARED_CIPHER, BY_KEY, NO_KEY},
    {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, BY_CERTIFICATE,
     "the peer has no certificate: it uses a cluster key, or is not a member"},
    {SSL_R_DECRYPTION_FAILED_OR_BAD_RECORD_MAC, BY_BOTH,
     "received data was modified in transit, or is not from the peer"},
    /* Detected by the peer, which sent an alert: */
    {SSL_R_TLSV1_ALERT_PROTOCOL_VERSION, BY_BOTH, NOT_1_3},
    {SSL_R_SSLV3_ALERT_ILLEGAL_PARAMETER, BY_KEY, OTHER_KEY},
    {SSL_R_TLSV1_ALERT_DECRYPT_ERROR, BY_KEY, OTHER_KEY},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE, BY_KEY, NO_KEY},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE, BY_CERTIFICATE,
     "the peer refuses the handshake: it may use a cluster key instead of certificates"},
    {SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED, BY_KEY,
     "the peer requires a certificate: it does not use the cluster key"},
    {SSL_R_TLSV1_ALERT_UNKNOWN_CA, BY_CERTIFICATE,
     "the peer refuses this node's certificate: it is signed by an authority that the peer does "
     "not trust"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED, BY_CERTIFICATE,
     "the peer refuses this node's certificate: it has expired, according to the peer's clock"},
    {SSL_R_SSLV3_ALERT_BAD_CERTIFICATE, BY_CERTIFICATE,
     "the peer refuses this node's certificate: it is invalid, or not yet valid according to the "
     "peer's clock"},
    {SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE, BY_CERTIFICATE,
     "the peer refuses this node's certificate: it may not be used for this"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, BY_CERTIFICATE,
     "the peer refuses this node's certificate"},
    {SSL_R_TLSV1_ALERT_DECRYPT_ERROR, BY_CERTIFICATE,
     "the peer refuses this node's certificate: a signature is wrong"},
};

void kvi_tls_explain(struct kvi_tls_session *s)
{
    unsigned long error = ERR_peek_error();
    int by = s->tls->by_key ? BY_KEY : BY_CERTIFICATE;

    if (s->why[0] != '\0')
        return;
    for (size_t i = 0; ERR_GET_LIB(error) == ERR_LIB_SSL && i < sizeof known / sizeof known[0]; i++)
        if (known[i].reason == ERR_GET_REASON(error) &&
            (known[i].by == BY_BOTH || known[i].by == by)) {
            snprintf(s->why, sizeof s->why, "%s", known[i].words);
            return;
        }
    if (!ERR_reason_error_string(error) && ERR_GET_REASON(error) >= SSL_AD_REASON_OFFSET)
        snprintf(s->why, sizeof s->why, "TLS failed: the peer sent alert %d",
                 ERR_GET_REASON(error) - SSL_AD_REASON_OFFSET);
    else
        snprintf(s->why, sizeof s->why, "TLS failed: %s", openssl_says(error));
}

#endif
