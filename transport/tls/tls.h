/*
 * TLS 1.3 without a socket: ciphertext goes in and out through memory, so the owner of the
 * connection decides how to wait (OpenSSL with a BIO of our own). Both sides authenticate, with
 * certificates or with a key that all nodes share (an external PSK; RFC 8446, 4.2.11).
 *
 * 1. Only TLS 1.3, and only with authentication of both sides. No tickets, no resumption, no early
 *    data, no renegotiation. Each handshake includes a fresh Diffie-Hellman exchange (forward
 *    secrecy): a key that leaks later does not decrypt earlier traffic.
 * 2. A session buffers at most KVI_TLS_PENDING_MAX bytes of ciphertext in each direction. The
 *    caller feeds as much as fits, and takes what is pending.
 * 3. No signal is raised or handled, and no terminal is asked for a pass phrase. The system's
 *    OpenSSL configuration has no effect: all TLS settings are overridden, and neither its
 *    providers nor its list of authorities are used. A context leaves no data in a thread, and the
 *    thread's OpenSSL error queue is empty after each call.
 * 4. The library's copies of key material are wiped before their memory is freed.
 *
 * Limits: OpenSSL allocates from the C library, whatever allocator is given here (about 50 KiB per
 * session). Only sessions and their ciphertext use the allocator. If the host has not initialized
 * OpenSSL, the first context does so for the whole process, as OpenSSL does by itself: its
 * configuration is read for other users of the default context. But no exit handler is installed
 * (OPENSSL_INIT_NO_ATEXIT), because threads of open stores may be inside OpenSSL while the process
 * exits.
 *
 * The cluster key must have at least 16 bytes from a random number generator. A pass phrase is not
 * enough: an eavesdropper could guess it offline from a recorded handshake. The holder of a key can
 * impersonate any node to the peers that connect with that key.
 *
 * A context may be used by several threads, a session by one at a time. kv_fail() sets all error
 * details. If libkv is built without TLS, kvi_tls_new() returns KV_ENOTSUP.
 */
#ifndef KVI_TCP_TLS_H
#define KVI_TCP_TLS_H

#include <kv.h>
#include <stdint.h>

#define KVI_TLS_PENDING_MAX  ((size_t)256 << 10)
#define KVI_TLS_IDENTITY_MAX 255
#define KVI_TLS_NAME_MAX     160 /* length of a subject in an error message */
#define KVI_TLS_KEY_MIN      16  /* length of a cluster key in bytes */
#define KVI_TLS_KEY_MAX      256

#define KVI_TLS_REVOKED "the peer's key or certificate is no longer accepted"

struct kvi_tls;
struct kvi_tls_session;

/** Creates a context from certificates (tls) or from the cluster key; exactly one is given. Copies
 *  everything. memory (NULL: the C library's) must outlive the context. KV_EINVAL: a text is not a
 *  valid certificate or key, certificate and key do not match, the cluster key has the wrong
 *  length, or peers would refuse the certificate, because it has expired, is from another
 *  authority, or must not be used by servers and clients; KV_ENOENT, KV_EACCES, KV_EIO, KV_EMFILE:
 *  a file cannot be read; KV_ENOMEM; KV_ENOTSUP. */
int kvi_tls_new(const kv_allocator *memory, const kv_tls *tls, kv_slice cluster_key,
                struct kvi_tls **out);
/** Like kvi_tls_new(), with the cluster keys of a file (tls/key_file.h). */
int kvi_tls_new_with_key_file(const kv_allocator *memory, const char *path, struct kvi_tls **out);
/** Frees a context. Its sessions must be freed first. NULL is allowed. */
void kvi_tls_free(struct kvi_tls *tls);

/** Checks the context's files, and may wait for the disk. The second call that finds a change reads
 *  them, and returns true. Other threads may use the context meanwhile, but not check or renew
 *  it. */
bool kvi_tls_check_files(struct kvi_tls *tls);
/** Loads the files after a check has returned true, for all handshakes that end later. host: that
 *  of this node's address, which a new certificate must cover; NULL: none. KV_OK: renewed.
 *  KV_ENOTFOUND: there is nothing to report. Other errors, as for kvi_tls_new(): the changed files
 *  are refused, and the context is unchanged. No other thread may use the context or its sessions
 *  meanwhile. */
int kvi_tls_renew(struct kvi_tls *tls, const char *host);

struct kvi_tls_summary {
    bool has_files;
    unsigned keys, authorities; /* numbers of accepted keys and authorities; one of them is 0 */
    const char *until; /* expiry of this side's certificate; valid until the next renewal */
    int role;          /* KV_ROLE_… of this side; a renewal keeps it */
    uint64_t ends_s;   /* earliest expiry in this side's chain, in seconds since 1970; 0: none */
};

struct kvi_tls_summary kvi_tls_summary_of(const struct kvi_tls *tls);

/** The expiry of a certificate. */
struct kvi_tls_end {
    int64_t at_s; /* seconds since 1970 */
    bool of_authority;
    char subject[KVI_TLS_NAME_MAX], until[32];
};

/** Returns an expiry in this side's chain that is near or past, and due to be reported at now_s, or
 *  NULL if there is no further one. Valid until the next renewal. One thread at a time. */
const struct kvi_tls_end *kvi_tls_end_to_report(struct kvi_tls *tls, int64_t now_s);

/** Creates the session of one connection. client: this side has opened it. KV_ENOMEM. */
int kvi_tls_session_new(struct kvi_tls *tls, bool client, struct kvi_tls_session **out);
void kvi_tls_session_free(struct kvi_tls_session *s);

/** Takes received ciphertext: *taken bytes, as many as fit. If that is not all, kvi_tls_handshake()
 *  or kvi_tls_read() frees space. KV_ENOMEM. */
int kvi_tls_feed(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken);

/** Like kvi_tls_feed(), but the session reads the bytes where they are. They stay unchanged until
 *  kvi_tls_end_lend(), or until the session is freed. Nothing else is fed or lent meanwhile. */
void kvi_tls_lend(struct kvi_tls_session *s, kv_slice bytes);
/** Copies the lent bytes that are still unread. If there is no memory or space for them, the
 *  session fails, and its next call returns KV_ENOMEM or KV_EACCES. */
void kvi_tls_end_lend(struct kvi_tls_session *s);

/** Continues the handshake. KV_OK: complete; KV_EBUSY: needs more data from the peer, after
 *  kvi_tls_pending() has been sent; KV_EACCES: it has failed, the detail gives a reason that the
 *  user can act on (wrong key, expired certificate, unknown authority, …), and an alert may be
 *  pending; KV_ENOMEM. The client completes the handshake before the server has checked the
 *  client's certificate. A refusal is reported by kvi_tls_read(), so a side that only sends must
 *  also read. */
int kvi_tls_handshake(struct kvi_tls_session *s);

/** Decrypts received data. KV_OK: *got bytes; 0: more ciphertext is needed. KV_ENOTFOUND: the peer
 *  has closed the stream properly. KV_EACCES: the data is not from the peer, or the peer has
 *  refused this side (the detail tells which). KV_ENOMEM. If the connection ends without
 *  KV_ENOTFOUND, the stream is truncated, which the caller must detect. */
int kvi_tls_read(struct kvi_tls_session *s, void *out, size_t capacity, size_t *got);

/** Encrypts *taken bytes, as many as fit. KV_EACCES: the session has failed; KV_ENOMEM. */
int kvi_tls_write(struct kvi_tls_session *s, const void *bytes, size_t len, size_t *taken);

/** Closes the stream properly, after the data written so far. When all of kvi_tls_pending() has
 *  been sent, the peer's kvi_tls_read() returns KV_ENOTFOUND. No more data may be written. */
void kvi_tls_close(struct kvi_tls_session *s);

/** Returns the ciphertext to send, valid until the next call. kvi_tls_sent() then removes the bytes
 *  that were sent. */
kv_slice kvi_tls_pending(const struct kvi_tls_session *s);
void kvi_tls_sent(struct kvi_tls_session *s, size_t len);

/** Returns the authenticated identity of the peer, after the handshake; never empty. With
 *  certificates it is the subject as text (RFC 2253), or, if that is empty or longer than
 *  KVI_TLS_IDENTITY_MAX, "sha256:" and the certificate's digest. With a cluster key it is
 *  "cluster-key". Valid as long as the session. */
kv_slice kvi_tls_identity(const struct kvi_tls_session *s);

/** Returns the KV_ROLE_… of the peer, after the handshake. With cluster keys, the side that has
 *  accepted the connection counts as a node. */
int kvi_tls_role(const struct kvi_tls_session *s);

/** Returns true if a renewal has dropped the key or the authority by which the peer has proved its
 *  role. The caller must end the connection. False during the handshake, which checks this. */
bool kvi_tls_is_revoked(const struct kvi_tls_session *s);
/** Returns true if this side would now connect with another key, or with a certificate of another
 *  authority. The peer may soon drop the one that the session has used. */
bool kvi_tls_is_superseded(const struct kvi_tls_session *s);

/** Returns true if the peer may use this host as its address, after the handshake. host: a name, or
 *  a numeric address without brackets. Always true with a cluster key, and if the certificate names
 *  no hosts (subjectAltName). */
bool kvi_tls_covers_host(const struct kvi_tls_session *s, const char *host);

#endif
