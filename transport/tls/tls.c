/*
 * The TLS context: one group of settings for all sessions, in an OpenSSL library context of its
 * own.
 *
 * 1. Each setting that OpenSSL's system-wide configuration may have put into a new SSL_CTX is set
 *    again here, in particular the trusted authorities.
 * 2. OpenSSL keeps a random number generator per thread and library context, and frees it when the
 *    thread ends. Threads may outlive a context, so each call that has used random numbers frees it
 *    (OPENSSL_thread_stop_ex).
 *
 * Any thread may call kvi_tls_new() and kvi_tls_free().
 */
#include "struct_size.h"
#include "tls/impl.h"
#include "transport_native.h"

#ifdef KVI_TLS_BUILT

#include <string.h>

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#define SECURITY_LEVEL 2 /* 112 bits: RSA with at least 2048 bits, no SHA-1 */

/* --- Settings --------------------------------------------------------------------------------- */

#if OPENSSL_VERSION_MAJOR >= 4
typedef const X509 checked_certificate;
#else
typedef X509 checked_certificate;
#endif

/* Without key identifiers, OpenSSL takes the first authority with the right name for the issuer.
 * During a rotation the old and the new one may have that name, so the signature must decide. */
static int has_issued(X509_STORE_CTX *ctx, checked_certificate *x, checked_certificate *issuer)
{
    int verdict = X509_check_issued(issuer, x);
    bool has_signed;

    (void)ctx;
    ERR_set_mark(); /* SSL_get_error() would take a wrong signature for a failed session */
    /* OpenSSL checks the key usage later, and then names it as the reason. */
    has_signed = (verdict == X509_V_OK || verdict == X509_V_ERR_KEYUSAGE_NO_CERTSIGN) &&
                 X509_verify(x, X509_get0_pubkey(issuer)) == 1;
    ERR_pop_to_mark();
    return has_signed;
}

static int rule(struct kvi_tls *t)
{
    SSL_CTX *c = t->ssl;
    char groups[] = "X25519:P-256:P-384";
    char signatures[] = "ecdsa_secp256r1_sha256:ecdsa_secp384r1_sha384:ecdsa_secp521r1_sha512:"
                        "ed25519:ed448:rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:rsa_pss_rsae_sha512:"
                        "rsa_pss_pss_sha256:rsa_pss_pss_sha384:rsa_pss_pss_sha512:"
                        "RSA+SHA256:RSA+SHA384:RSA+SHA512"; /* the last three are for certificate
                                                               chains only */
    X509_STORE *store = X509_STORE_new();

    if (!store)
        return 0;
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN); /* trust each certificate in ca, even if
                                                               it is not a root */
    X509_STORE_set_check_issued(store, has_issued);
    SSL_CTX_set_cert_store(c, store);
    SSL_CTX_set0_verify_cert_store(c, NULL);
    SSL_CTX_set0_chain_cert_store(c, NULL);
    SSL_CTX_set_verify(c, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, kvi_tls_verify);
    SSL_CTX_set_verify_depth(c, KVI_TLS_VERIFY_MAX);
    SSL_CTX_clear_options(c, SSL_CTX_get_options(c));
    SSL_CTX_set_options(c, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                               SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
    SSL_CTX_set_mode(c, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_session_cache_mode(c, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_security_level(c, SECURITY_LEVEL);
    SSL_CTX_set_read_ahead(c, 0);
    SSL_CTX_set_block_padding(c, 0);
    SSL_CTX_set_quiet_shutdown(c, 0);
    if (!SSL_CTX_set_session_id_context(c, (const unsigned char *)KVI_TLS_SESSION_CONTEXT,
                                        sizeof KVI_TLS_SESSION_CONTEXT - 1))
        return 0;
    return SSL_CTX_set_min_proto_version(c, TLS1_3_VERSION) &&
           SSL_CTX_set_max_proto_version(c, TLS1_3_VERSION) && SSL_CTX_set_num_tickets(c, 0) &&
           SSL_CTX_set_max_early_data(c, 0) && SSL_CTX_set_recv_max_early_data(c, 0) &&
           SSL_CTX_set_ciphersuites(c, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                       "TLS_CHACHA20_POLY1305_SHA256") &&
           SSL_CTX_set1_groups_list(c, groups) && SSL_CTX_set1_sigalgs_list(c, signatures);
}

/* Each library context takes some of the keys for thread-specific data, of which a process has a
 * fixed number. OpenSSL queues no error when they run out. */
static int fail_to_set_up(void)
{
    if (ERR_peek_error() != 0)
        return kvi_tls_fail_openssl(KV_ENOTSUP, "cannot set up TLS");
    return kvi_tls_fail(KV_ENOTSUP,
                        "cannot set up TLS: OpenSSL gives no reason; if the process has "
                        "hundreds of nodes or clients open, close some");
}

int kvi_tls_load(struct kvi_tls *t, const struct kvi_tls_text texts[KVI_TLS_PARTS], kv_slice key)
{
    t->ssl = SSL_CTX_new_ex(t->lib, NULL, TLS_method());
    if (!t->ssl || !rule(t))
        return fail_to_set_up();
    return t->by_key ? kvi_tls_key_use(t, key, &texts[KVI_TLS_CLUSTER_KEY])
                     : kvi_tls_pem_use(t, texts);
}

/* --- Creation --------------------------------------------------------------------------------- */

static int set_up(struct kvi_tls *t, const kv_tls *tls, kv_slice key, const char *key_file)
{
    struct kvi_tls_text texts[KVI_TLS_PARTS];
    int err;

    t->lib = OSSL_LIB_CTX_new();
    t->stream = kvi_tls_stream_new();
    if (!t->lib || !t->stream)
        return fail_to_set_up();
    err = kvi_tls_source_new(t, tls, key_file);
    if (err)
        return err;
    err = kvi_tls_texts_open(texts, tls, key_file, &t->memory);
    if (!err)
        err = kvi_tls_load(t, texts, key);
    kvi_tls_texts_close(texts, &t->memory);
    return err;
}

static int check(const kv_tls *tls, kv_slice key)
{
    if (tls && key.len > 0)
        return kv_fail(KV_EINVAL, "tls and cluster_key are both set: use only one of them");
    if (tls && kvi_transport_struct_check("kv_tls", tls, sizeof *tls) != KV_OK)
        return KV_EINVAL;
    if (!tls && (!key.data || key.len < KVI_TLS_KEY_MIN || key.len > KVI_TLS_KEY_MAX))
        return kvi_tls_fail(KV_EINVAL, "cluster_key has %zu bytes; it must have %d to %d", key.len,
                            KVI_TLS_KEY_MIN, KVI_TLS_KEY_MAX);
    return KV_OK;
}

static int create(const kv_allocator *memory, const kv_tls *tls, kv_slice key, const char *key_file,
                  struct kvi_tls **out)
{
    static const kv_allocator libc = KV_ALLOCATOR_INIT;
    struct kvi_tls *t;
    int err;

    (void)kvi_transport_fill_standard(); /* OpenSSL reads its configuration */
    /* Must precede all other calls, because each of them initializes OpenSSL, or crashes after its
     * cleanup. No exit handler: a store's thread may be in a handshake while the process exits. */
    if (!OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL))
        return kv_fail(KV_ENOTSUP, "cannot set up TLS: OpenSSL cannot be initialized, as after its "
                                   "cleanup at the exit of the process");
    if (!memory)
        memory = &libc;
    t = kvi_tls_alloc(memory, sizeof *t);
    if (!t)
        return kv_fail(KV_ENOMEM, "cannot allocate memory for TLS");
    memset(t, 0, sizeof *t);
    t->memory = *memory;
    t->by_key = !tls;
    ERR_clear_error();
    err = set_up(t, tls, key, key_file);
    ERR_clear_error();
    if (err) {
        kvi_tls_free(t);
        return err;
    }
    OPENSSL_thread_stop_ex(t->lib);
    *out = t;
    return KV_OK;
}

int kvi_tls_new(const kv_allocator *memory, const kv_tls *tls, kv_slice cluster_key,
                struct kvi_tls **out)
{
    kv_tls own;
    int err;

    tls = KVI_TRANSPORT_STRUCT_IN(tls, &own);
    err = check(tls, cluster_key);
    return err ? err : create(memory, tls, cluster_key, NULL, out);
}

int kvi_tls_new_with_key_file(const kv_allocator *memory, const char *path, struct kvi_tls **out)
{
    return create(memory, NULL, (kv_slice){NULL, 0}, path, out);
}

void kvi_tls_free(struct kvi_tls *t)
{
    kv_allocator memory;

    if (!t)
        return;
    memory = t->memory;
    kvi_tls_source_free(t);
    SSL_CTX_free(t->ssl);
    BIO_meth_free(t->stream);
    if (t->lib)
        OPENSSL_thread_stop_ex(t->lib);
    OSSL_LIB_CTX_free(t->lib);
    ERR_clear_error();
    OPENSSL_cleanse(t, sizeof *t);
    kvi_tls_release(&memory, t);
}

#endif
