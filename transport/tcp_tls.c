/*
 * The TLS context: one group of settings for all sessions, in an OpenSSL library context of its
 * own.
 *
 * 1. Each setting that OpenSSL's system-wide configuration may have put into a new SSL_CTX is set
 *    again here, in particular the trusted authorities.
 * 2. With a cluster key there are no certificates. A client refuses any certificate
 *    (refuse_certificate), and a server has no certificate to authenticate with, so the handshake
 *    fails without the key.
 * 3. OpenSSL keeps a random number generator per thread and library context, and frees it when the
 *    thread ends. Threads may outlive a context, so each call that has used random numbers frees it
 *    (OPENSSL_thread_stop_ex).
 *
 * Any thread may call kvi_tls_new() and kvi_tls_free(). The callbacks run on the threads of the
 * sessions, and only read the context.
 */
#include "standard_fds.h"
#include "struct_size.h"
#include "tcp_tls_impl.h"

#ifdef KVI_TLS_BUILT

#include <string.h>

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/kdf.h>
#include <openssl/params.h>

/* The PSK identity is the same in all clusters. So a peer with another key fails at the binder, and
 * the error says that the keys differ. Both texts are part of the protocol: a change makes nodes
 * incompatible. */
#define KEY_IDENTITY "libkv cluster key 1"
#define KEY_INFO     "libkv cluster key 1: TLS 1.3 external PSK, SHA-256"

#define SECURITY_LEVEL 2 /* 112 bits: RSA with at least 2048 bits, no SHA-1 */

/* OpenSSL requires the session's context id to match, though no session is stored. */
static const unsigned char session_context[] = {'l', 'i', 'b', 'k', 'v'};
static const unsigned char aes_128_gcm_sha256[] = {0x13, 0x01};

/* --- Cluster key ------------------------------------------------------------------------------ */

static int derive(struct kvi_tls *t, kv_slice key)
{
    EVP_KDF *kdf = EVP_KDF_fetch(t->lib, "HKDF", NULL);
    EVP_KDF_CTX *ctx = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
    char digest[] = "SHA256", info[] = KEY_INFO;
    unsigned char secret[KVI_TLS_KEY_MAX];
    OSSL_PARAM params[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, secret, key.len),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info, sizeof info - 1),
        OSSL_PARAM_construct_end(),
    };
    int ok;

    memcpy(secret, key.data, key.len);
    ok = ctx && EVP_KDF_derive(ctx, t->psk, sizeof t->psk, params) == 1;
    OPENSSL_cleanse(secret, sizeof secret);
    EVP_KDF_CTX_free(ctx);
    EVP_KDF_free(kdf);
    return ok ? KV_OK : kvi_tls_fail_openssl(KV_ENOTSUP, "cannot derive a key from cluster_key");
}

/* Returns the key in the form that OpenSSL requires: a session to resume. A new one for each
 * connection, because it becomes part of the connection. */
static SSL_SESSION *key_session(SSL *ssl, const struct kvi_tls *t)
{
    const SSL_CIPHER *cipher = SSL_CIPHER_find(ssl, aes_128_gcm_sha256);
    SSL_SESSION *session = SSL_SESSION_new();

    if (session && cipher && SSL_SESSION_set1_master_key(session, t->psk, sizeof t->psk) &&
        SSL_SESSION_set_cipher(session, cipher) &&
        SSL_SESSION_set1_id_context(session, session_context, sizeof session_context) &&
        SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION))
        return session;
    SSL_SESSION_free(session);
    return NULL;
}

static int offer_key(SSL *ssl, const EVP_MD *md, const unsigned char **identity, size_t *len,
                     SSL_SESSION **out)
{
    const struct kvi_tls_session *s = SSL_get_app_data(ssl);

    *out = NULL;
    if (md && !EVP_MD_is_a(md, "SHA256"))
        return 0;
    *out = key_session(ssl, s->tls);
    *identity = (const unsigned char *)KEY_IDENTITY;
    *len = sizeof KEY_IDENTITY - 1;
    return *out != NULL;
}

static int find_key(SSL *ssl, const unsigned char *identity, size_t len, SSL_SESSION **out)
{
    const struct kvi_tls_session *s = SSL_get_app_data(ssl);

    *out = NULL;
    if (len != sizeof KEY_IDENTITY - 1 || memcmp(identity, KEY_IDENTITY, len) != 0)
        return 1; /* unknown identity: OpenSSL may try another one */
    *out = key_session(ssl, s->tls);
    return *out != NULL;
}

static int refuse_certificate(X509_STORE_CTX *ctx, void *unused)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(ctx, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct kvi_tls_session *s = ssl ? SSL_get_app_data(ssl) : NULL;
    static const char why[] = "the peer uses a certificate instead of the cluster key";

    (void)unused;
    if (s)
        memcpy(s->why, why, sizeof why);
    X509_STORE_CTX_set_error(ctx, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
}

static int use_key(struct kvi_tls *t, kv_slice key)
{
    int err = derive(t, key);

    if (err)
        return err;
    if (!SSL_CTX_set_ciphersuites(t->ssl, "TLS_AES_128_GCM_SHA256"))
        return kvi_tls_fail_openssl(KV_ENOTSUP, "cannot set up TLS");
    SSL_CTX_set_psk_use_session_callback(t->ssl, offer_key);
    SSL_CTX_set_psk_find_session_callback(t->ssl, find_key);
    SSL_CTX_set_cert_verify_callback(t->ssl, refuse_certificate, NULL);
    return KV_OK;
}

/* --- Settings --------------------------------------------------------------------------------- */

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
    if (!SSL_CTX_set_session_id_context(c, session_context, sizeof session_context))
        return 0;
    return SSL_CTX_set_min_proto_version(c, TLS1_3_VERSION) &&
           SSL_CTX_set_max_proto_version(c, TLS1_3_VERSION) && SSL_CTX_set_num_tickets(c, 0) &&
           SSL_CTX_set_max_early_data(c, 0) && SSL_CTX_set_recv_max_early_data(c, 0) &&
           SSL_CTX_set_ciphersuites(c, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                       "TLS_CHACHA20_POLY1305_SHA256") &&
           SSL_CTX_set1_groups_list(c, groups) && SSL_CTX_set1_sigalgs_list(c, signatures);
}

static int set_up(struct kvi_tls *t, const kv_tls *tls, kv_slice key)
{
    t->lib = OSSL_LIB_CTX_new();
    t->stream = kvi_tls_stream_new();
    t->ssl = t->lib ? SSL_CTX_new_ex(t->lib, NULL, TLS_method()) : NULL;
    if (!t->ssl || !t->stream || !rule(t))
        return kvi_tls_fail_openssl(KV_ENOTSUP, "cannot set up TLS");
    return tls ? kvi_tls_pem_use(t, tls) : use_key(t, key);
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

int kvi_tls_new(const kv_allocator *memory, const kv_tls *tls, kv_slice cluster_key,
                struct kvi_tls **out)
{
    static const kv_allocator libc = KV_ALLOCATOR_INIT;
    struct kvi_tls *t;
    kv_tls own;
    int err;

    tls = KVI_TRANSPORT_STRUCT_IN(tls, &own);
    err = check(tls, cluster_key);
    if (err)
        return err;
    if (!memory)
        memory = &libc;
    t = kvi_tls_alloc(memory, sizeof *t);
    if (!t)
        return kv_fail(KV_ENOMEM, "cannot allocate memory for TLS");
    memset(t, 0, sizeof *t);
    t->memory = *memory;
    t->by_key = !tls;
    (void)kvi_transport_fill_standard(); /* OpenSSL reads its configuration */
    /* Must precede all other calls, because each of them initializes OpenSSL. No exit handler: a
     * store's thread may be in a handshake while the process exits. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    ERR_clear_error();
    err = set_up(t, tls, cluster_key);
    ERR_clear_error();
    if (err) {
        kvi_tls_free(t);
        return err;
    }
    OPENSSL_thread_stop_ex(t->lib);
    *out = t;
    return KV_OK;
}

void kvi_tls_free(struct kvi_tls *t)
{
    kv_allocator memory;

    if (!t)
        return;
    memory = t->memory;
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
