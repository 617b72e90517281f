/*
 * Authentication by cluster keys: external pre-shared keys (PSK) of TLS 1.3.
 *
 * 1. With a cluster key there are no certificates. A client refuses any certificate
 *    (refuse_certificate), and a server has no certificate to authenticate with, so the handshake
 *    fails without the key.
 * 2. A client offers its first key. A server accepts each of its keys. All keys have the same PSK
 *    identity, the only one that 0.6.0 knows, and OpenSSL tries one key for an identity. So the
 *    server chooses the key by the client's binder (choose_key). The choice grants nothing: OpenSSL
 *    verifies the binder itself.
 * 3. The role of a key is part of its derivation. So both sides agree on it, or the handshake
 *    fails. It is the role of the side that connects, because only a node's key may listen.
 *
 * The callbacks run on the threads of the sessions, and only read the context.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <string.h>

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/params.h>

/* The PSK identity is the same in all clusters. So a peer with another key fails at the binder, and
 * the error says that the keys differ. Both texts are part of the protocol: a change makes nodes
 * incompatible. */
#define KEY_IDENTITY "libkv cluster key 1"
#define KEY_INFO     "libkv cluster key 1: TLS 1.3 external PSK, SHA-256"

#define DIGEST_LEN  KVI_TLS_PSK_LEN
/* A ClientHello that offers one key ends with a list of one binder, and the lengths of both. */
#define BINDERS_LEN (2 + 1 + DIGEST_LEN)

static const unsigned char aes_128_gcm_sha256[] = {0x13, 0x01};

/* --- Derivation ------------------------------------------------------------------------------- */

static bool digest_of(const struct kvi_tls *t, const void *bytes, size_t len, unsigned char *out)
{
    return EVP_Q_digest(t->lib, "SHA256", NULL, bytes, len, out, NULL) == 1;
}

/* Computes the HMAC of bytes. key and out have DIGEST_LEN bytes. */
static bool hmac_of(const struct kvi_tls *t, const unsigned char *key, const void *bytes,
                    size_t len, unsigned char *out)
{
    return EVP_Q_mac(t->lib, "HMAC", NULL, "SHA256", NULL, key, DIGEST_LEN, bytes, len, out,
                     DIGEST_LEN, NULL) != NULL;
}

/* Derives the key of binders (RFC 8446, 4.2.11.2 and 7.1). Each step of HKDF is one HMAC, because
 * its output has the length of a digest. */
static bool derive_binder_key(const struct kvi_tls *t, struct kvi_tls_key *key)
{
    /* Each is an HkdfLabel and the counter of HKDF-Expand. The first has a digest as context. */
    static const char binder_head[] = "\0\040\020tls13 ext binder\040";
    static const char finished[] = "\0\040\016tls13 finished\0\001";
    static const unsigned char no_salt[DIGEST_LEN] = {0};
    unsigned char binder[sizeof binder_head + DIGEST_LEN], early[DIGEST_LEN], base[DIGEST_LEN];
    bool ok;

    memcpy(binder, binder_head, sizeof binder_head);
    binder[sizeof binder - 1] = 1;
    ok = digest_of(t, "", 0, binder + sizeof binder_head - 1) &&
         hmac_of(t, no_salt, key->psk, sizeof key->psk, early) &&
         hmac_of(t, early, binder, sizeof binder, base) &&
         hmac_of(t, base, finished, sizeof finished - 1, key->binder_key);
    OPENSSL_cleanse(early, sizeof early);
    OPENSSL_cleanse(base, sizeof base);
    return ok;
}

static int add_key(struct kvi_tls *t, kv_slice key, int role)
{
    struct kvi_tls_key *out = &t->keys[t->key_count++];
    EVP_KDF *kdf = EVP_KDF_fetch(t->lib, "HKDF", NULL);
    EVP_KDF_CTX *ctx = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
    char digest[] = "SHA256", info[sizeof KEY_INFO + sizeof ", " + KVI_TLS_ROLE_NAME_MAX];
    int info_len = role == KV_ROLE_NODE
                       ? snprintf(info, sizeof info, KEY_INFO)
                       : snprintf(info, sizeof info, KEY_INFO ", %s", kvi_tls_role_name(role));
    unsigned char secret[KVI_TLS_KEY_MAX];
    OSSL_PARAM params[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, secret, key.len),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info, (size_t)info_len),
        OSSL_PARAM_construct_end(),
    };
    int ok;

    out->role = role;
    memcpy(secret, key.data, key.len);
    ok = ctx && EVP_KDF_derive(ctx, out->psk, sizeof out->psk, params) == 1 &&
         derive_binder_key(t, out);
    OPENSSL_cleanse(secret, sizeof secret);
    EVP_KDF_CTX_free(ctx);
    EVP_KDF_free(kdf);
    return ok ? KV_OK : kvi_tls_fail_openssl(KV_ENOTSUP, "cannot derive a key from cluster_key");
}

static int add_keys_of_file(struct kvi_tls *t, const struct kvi_tls_text *text)
{
    struct kvi_tls_key_file file;
    int err = kvi_tls_key_file_decode(text->slice, text->where, &file);

    for (unsigned i = 0; !err && i < file.count; i++)
        err = add_key(t, (kv_slice){file.keys[i].bytes, file.keys[i].len}, file.keys[i].role);
    OPENSSL_cleanse(&file, sizeof file);
    return err;
}

/* --- The handshake ---------------------------------------------------------------------------- */

/* Returns the session's key in the form that OpenSSL requires: a session to resume. A new one for
 * each connection, because it becomes part of the connection. */
static SSL_SESSION *key_session(SSL *ssl, const struct kvi_tls_session *s)
{
    const SSL_CIPHER *cipher = SSL_CIPHER_find(ssl, aes_128_gcm_sha256);
    SSL_SESSION *session = SSL_SESSION_new();

    if (session && cipher && SSL_SESSION_set1_master_key(session, s->psk, sizeof s->psk) &&
        SSL_SESSION_set_cipher(session, cipher) &&
        SSL_SESSION_set1_id_context(session, (const unsigned char *)KVI_TLS_SESSION_CONTEXT,
                                    sizeof KVI_TLS_SESSION_CONTEXT - 1) &&
        SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION))
        return session;
    SSL_SESSION_free(session);
    return NULL;
}

static int offer_key(SSL *ssl, const EVP_MD *md, const unsigned char **identity, size_t *len,
                     SSL_SESSION **out)
{
    *out = NULL;
    if (md && !EVP_MD_is_a(md, "SHA256"))
        return 0;
    *out = key_session(ssl, SSL_get_app_data(ssl));
    *identity = (const unsigned char *)KEY_IDENTITY;
    *len = sizeof KEY_IDENTITY - 1;
    return *out != NULL;
}

/* OpenSSL's message callback, which sees a ClientHello before find_key() runs. If no key matches,
 * the session keeps the first, and OpenSSL refuses the binder. */
static void choose_key(int sent, int version, int type, const void *bytes, size_t len, SSL *ssl,
                       void *unused)
{
    const unsigned char *message = bytes;
    unsigned char transcript[DIGEST_LEN], binder[DIGEST_LEN];
    struct kvi_tls_session *s;
    const struct kvi_tls *t;

    (void)version;
    (void)unused;
    if (sent || type != SSL3_RT_HANDSHAKE || len <= BINDERS_LEN ||
        message[0] != SSL3_MT_CLIENT_HELLO)
        return;
    s = SSL_get_app_data(ssl);
    t = s->tls;
    if (s->proved || !digest_of(t, message, len - BINDERS_LEN, transcript))
        return;
    for (unsigned i = 0; i < t->key_count; i++)
        if (hmac_of(t, t->keys[i].binder_key, transcript, sizeof transcript, binder) &&
            CRYPTO_memcmp(binder, message + len - DIGEST_LEN, DIGEST_LEN) == 0) {
            memcpy(s->psk, t->keys[i].psk, sizeof s->psk);
            s->role = t->keys[i].role;
        }
}

static int find_key(SSL *ssl, const unsigned char *identity, size_t len, SSL_SESSION **out)
{
    *out = NULL;
    if (len != sizeof KEY_IDENTITY - 1 || memcmp(identity, KEY_IDENTITY, len) != 0)
        return 1; /* unknown identity: OpenSSL may try another one */
    *out = key_session(ssl, SSL_get_app_data(ssl));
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

/* --- The context ------------------------------------------------------------------------------ */

int kvi_tls_key_use(struct kvi_tls *t, kv_slice key, const struct kvi_tls_text *file)
{
    int err = key.len == 0 ? add_keys_of_file(t, file) : add_key(t, key, KV_ROLE_NODE);

    if (err)
        return err;
    t->role = t->keys[0].role;
    if (!SSL_CTX_set_ciphersuites(t->ssl, "TLS_AES_128_GCM_SHA256"))
        return kvi_tls_fail_openssl(KV_ENOTSUP, "cannot set up TLS");
    SSL_CTX_set_psk_use_session_callback(t->ssl, offer_key);
    SSL_CTX_set_psk_find_session_callback(t->ssl, find_key);
    SSL_CTX_set_cert_verify_callback(t->ssl, refuse_certificate, NULL);
    if (t->key_count > 1)
        SSL_CTX_set_msg_callback(t->ssl, choose_key);
    return KV_OK;
}

bool kvi_tls_key_is_accepted(const struct kvi_tls *t, const unsigned char psk[KVI_TLS_PSK_LEN])
{
    for (unsigned i = 0; i < t->key_count; i++)
        if (CRYPTO_memcmp(t->keys[i].psk, psk, KVI_TLS_PSK_LEN) == 0)
            return true;
    return false;
}

#endif
