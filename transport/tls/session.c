/*
 * TLS of one connection.
 *
 * 1. A failure is permanent: each further call returns the same error and detail. Only the pending
 *    ciphertext, perhaps an alert, can still be sent.
 * 2. OpenSSL's error queue is cleared before each call that SSL_get_error() evaluates, and before
 *    returning.
 * 3. Plaintext is encrypted only if there is space for the whole record and for CONTROL_SPACE
 *    bytes, which are reserved for OpenSSL's own messages (alerts, key updates). So no partly
 *    written record waits inside OpenSSL.
 *
 * Runs on the thread of the caller.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <string.h>

#include <openssl/crypto.h>
#include <openssl/err.h>

#define RECORD_MAX    ((size_t)16 << 10) /* plaintext per record; RFC 8446, 5.1 */
#define RECORD_MORE   ((size_t)64) /* overhead of a record: header, type and tag have 22 bytes */
/* A record shorter than this is written only if it has all the remaining plaintext. */
#define RECORD_LEAST  ((size_t)1 << 10)
#define CONTROL_SPACE ((size_t)1 << 10)

/* --- Errors ----------------------------------------------------------------------------------- */

static int failed(struct kvi_tls_session *s)
{
    ERR_clear_error();
    return kv_fail(s->failed, s->why);
}

/* Fails the session with OpenSSL's error. */
static int fail(struct kvi_tls_session *s)
{
    s->failed = KV_EACCES;
    if (s->no_memory || ERR_GET_REASON(ERR_peek_error()) == ERR_R_MALLOC_FAILURE) {
        s->failed = KV_ENOMEM;
        snprintf(s->why, sizeof s->why, "cannot allocate memory for TLS");
    }
    kvi_tls_explain(s);
    return failed(s);
}

static int fail_by(struct kvi_tls_session *s, int err, const char *why)
{
    s->failed = err;
    snprintf(s->why, sizeof s->why, "%s", why);
    return failed(s);
}

static int not_yet(const struct kvi_tls_session *s)
{
    return s->proved ? KV_OK : kv_fail(KV_EINVAL, "the TLS handshake is not finished");
}

/* --- Creation --------------------------------------------------------------------------------- */

int kvi_tls_session_new(struct kvi_tls *tls, bool client, struct kvi_tls_session **out)
{
    struct kvi_tls_session *s = kvi_tls_alloc(&tls->memory, sizeof *s);
    BIO *bio = NULL;

    if (!s)
        return kv_fail(KV_ENOMEM, "cannot allocate memory for TLS");
    memset(s, 0, sizeof *s);
    s->tls = tls;
    memcpy(s->psk, tls->keys[0].psk, sizeof s->psk);
    s->issuers = tls->issuers;
    /* The peer's role. Only a node may listen. A peer that connects has the role of its key. */
    s->role = client ? KV_ROLE_NODE : tls->keys[0].role;
    s->ssl = SSL_new(tls->ssl);
    if (s->ssl)
        bio = kvi_tls_stream_open(s);
    ERR_clear_error();
    if (!bio) {
        kvi_tls_session_free(s);
        return kv_fail(KV_ENOMEM, "cannot allocate memory for TLS");
    }
    SSL_set_bio(s->ssl, bio, bio);
    SSL_set_app_data(s->ssl, s);
    if (client)
        SSL_set_connect_state(s->ssl);
    else
        SSL_set_accept_state(s->ssl);
    *out = s;
    return KV_OK;
}

void kvi_tls_session_free(struct kvi_tls_session *s)
{
    struct kvi_tls *tls;

    if (!s)
        return;
    tls = s->tls;
    SSL_free(s->ssl);
    ERR_clear_error();
    OPENSSL_thread_stop_ex(tls->lib);
    kvi_tls_queue_deinit(&s->in, &tls->memory);
    kvi_tls_queue_deinit(&s->out, &tls->memory);
    OPENSSL_cleanse(s->psk, sizeof s->psk);
    kvi_tls_release(&tls->memory, s);
}

/* --- Ciphertext ------------------------------------------------------------------------------- */

int kvi_tls_feed(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken)
{
    size_t capacity = 0;

    if (s->failed)
        return failed(s);
    if (kvi_tls_queue_reserve(&s->in, &s->tls->memory, len, &capacity))
        return fail_by(s, KV_ENOMEM, "cannot allocate memory for TLS");
    if (capacity > len)
        capacity = len;
    kvi_tls_queue_put(&s->in, bytes, capacity);
    *taken = capacity;
    return KV_OK;
}

void kvi_tls_lend(struct kvi_tls_session *s, kv_slice bytes)
{
    s->lent = bytes;
}

void kvi_tls_end_lend(struct kvi_tls_session *s)
{
    kv_slice rest = s->lent;
    size_t taken = 0;

    s->lent = (kv_slice){NULL, 0};
    if (rest.len > 0 && kvi_tls_feed(s, rest.data, rest.len, &taken) == KV_OK && taken < rest.len)
        (void)fail_by(s, KV_EACCES, "TLS accepts no more data");
}

kv_slice kvi_tls_pending(const struct kvi_tls_session *s)
{
    if (s->out.start == s->out.end)
        return (kv_slice){NULL, 0};
    return (kv_slice){s->out.data + s->out.start, s->out.end - s->out.start};
}

void kvi_tls_sent(struct kvi_tls_session *s, size_t len)
{
    kvi_tls_queue_drop(&s->out, &s->tls->memory, len);
}

/* --- The handshake ---------------------------------------------------------------------------- */

/* OpenSSL has checked the peer against the context as it was when the session began. Returns true
 * if the present one accepts the peer too, and in the same role. */
static bool is_still_accepted(const struct kvi_tls_session *s)
{
    if (SSL_get_SSL_CTX(s->ssl) == s->tls->ssl)
        return true;
    if (s->tls->by_key)
        return kvi_tls_key_is_accepted(s->tls, s->psk);
    return kvi_tls_pem_role(s->tls, SSL_get0_peer_certificate(s->ssl),
                            SSL_get_peer_cert_chain(s->ssl)) == s->role;
}

/* Checks again, after OpenSSL's own checks, that the peer has authenticated as required. */
static int prove(struct kvi_tls_session *s)
{
    X509 *peer = SSL_get0_peer_certificate(s->ssl);

    if (SSL_version(s->ssl) != TLS1_3_VERSION)
        return fail_by(s, KV_EACCES, "the peer does not support TLS 1.3");
    if (s->tls->by_key) {
        if (peer || !SSL_session_reused(s->ssl))
            return fail_by(s, KV_EACCES, "the peer has not proved that it has the cluster key");
        snprintf(s->identity, sizeof s->identity, "cluster-key");
    } else {
        if (!peer || SSL_get_verify_result(s->ssl) != X509_V_OK || SSL_session_reused(s->ssl))
            return fail_by(s, KV_EACCES, "the peer has not proved its identity with a certificate");
        kvi_tls_identify(peer, s->identity);
        if (s->identity[0] == '\0')
            return fail_by(s, KV_ENOMEM, "cannot allocate memory for TLS");
        s->role = kvi_tls_role_of_chain(SSL_get0_verified_chain(s->ssl));
        if (s->role < 0)
            return fail_by(s, KV_EACCES, "the peer's certificate " KVI_TLS_UNKNOWN_ROLE);
    }
    if (!is_still_accepted(s))
        return fail_by(s, KV_EACCES, KVI_TLS_REVOKED);
    s->proved = true;
    return KV_OK;
}

int kvi_tls_handshake(struct kvi_tls_session *s)
{
    int err, done;

    if (s->failed)
        return failed(s);
    if (s->proved)
        return KV_OK;
    ERR_clear_error();
    done = SSL_do_handshake(s->ssl);
    switch (SSL_get_error(s->ssl, done)) {
    case SSL_ERROR_NONE:
        err = prove(s);
        break;
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE:
        err = KV_EBUSY;
        break;
    case SSL_ERROR_ZERO_RETURN:
        err = fail_by(s, KV_EACCES, "the peer closed the connection during the handshake");
        break;
    default:
        err = fail(s);
    }
    ERR_clear_error();
    OPENSSL_thread_stop_ex(s->tls->lib);
    return err;
}

/* --- Plaintext -------------------------------------------------------------------------------- */

int kvi_tls_read(struct kvi_tls_session *s, void *out, size_t capacity, size_t *got)
{
    int err = s->failed ? failed(s) : not_yet(s);
    size_t done = 0;

    while (!err && done < capacity) {
        size_t n = 0;
        int ok;

        ERR_clear_error();
        ok = SSL_read_ex(s->ssl, (char *)out + done, capacity - done, &n);
        switch (SSL_get_error(s->ssl, ok)) {
        case SSL_ERROR_NONE:
            done += n;
            continue;
        case SSL_ERROR_WANT_READ:
        case SSL_ERROR_WANT_WRITE:
            capacity = done;
            break;
        case SSL_ERROR_ZERO_RETURN:
            err = KV_ENOTFOUND;
            break;
        default:
            err = fail(s);
        }
    }
    ERR_clear_error();
    if (err && done == 0)
        return err;
    *got = done; /* the next call reports an end or a failure */
    return KV_OK;
}

/* Changes the traffic key if it is due. The notice to the peer is sent with the next record. */
static int renew(struct kvi_tls_session *s)
{
    if (s->records < KVI_TLS_RECORDS_PER_KEY)
        return KV_OK;
    if (!SSL_key_update(s->ssl, SSL_KEY_UPDATE_NOT_REQUESTED))
        return fail(s);
    s->records = 0;
    return KV_OK;
}

int kvi_tls_write(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken)
{
    int err = s->failed ? failed(s) : not_yet(s);
    size_t done = 0;

    if (!err && s->closed)
        err = kv_fail(KV_EINVAL, "the TLS stream is closed");
    while (!err && done < len) {
        size_t left = len - done, records = left / RECORD_MAX + 1, capacity = 0, n = 0;

        if (kvi_tls_queue_reserve(&s->out, &s->tls->memory,
                                  left + records * RECORD_MORE + CONTROL_SPACE, &capacity)) {
            err = fail_by(s, KV_ENOMEM, "cannot allocate memory for TLS");
            break;
        }
        capacity =
            capacity > RECORD_MORE + CONTROL_SPACE ? capacity - RECORD_MORE - CONTROL_SPACE : 0;
        if (left > RECORD_MAX)
            left = RECORD_MAX;
        if (capacity < left && capacity < RECORD_LEAST)
            break;
        err = renew(s);
        ERR_clear_error();
        if (!err && !SSL_write_ex(s->ssl, (const char *)bytes + done,
                                  capacity < left ? capacity : left, &n))
            err = fail(s);
        done += n;
        s->records++;
    }
    ERR_clear_error();
    if (err)
        return err;
    *taken = done;
    return KV_OK;
}

void kvi_tls_close(struct kvi_tls_session *s)
{
    if (s->failed || !s->proved || s->closed)
        return;
    s->closed = true;
    ERR_clear_error();
    SSL_shutdown(s->ssl); /* the one record that this writes fits into CONTROL_SPACE */
    ERR_clear_error();
}

/* --- The peer --------------------------------------------------------------------------------- */

kv_slice kvi_tls_identity(const struct kvi_tls_session *s)
{
    return (kv_slice){s->identity, strlen(s->identity)};
}

int kvi_tls_role(const struct kvi_tls_session *s)
{
    return s->role;
}

bool kvi_tls_is_revoked(const struct kvi_tls_session *s)
{
    return s->proved && !is_still_accepted(s);
}

bool kvi_tls_is_superseded(const struct kvi_tls_session *s)
{
    if (s->tls->by_key)
        return CRYPTO_memcmp(s->psk, s->tls->keys[0].psk, sizeof s->psk) != 0;
    return s->issuers != s->tls->issuers;
}

bool kvi_tls_covers_host(const struct kvi_tls_session *s, const char *host)
{
    bool may = s->proved && (s->tls->by_key || kvi_tls_certificate_covers_host(
                                                   SSL_get0_peer_certificate(s->ssl), host));

    ERR_clear_error();
    return may;
}

#endif
