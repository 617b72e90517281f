/*
 * Internals of TLS, shared by its files only.
 *
 *   tls/tls.c           the context: protocol settings
 *   tls/key.c       cluster keys
 *   tls/key_file.c  the format of a file with cluster keys
 *   tls/text.c      texts from files and memory
 *   tls/pem.c       certificates and their keys
 *   tls/renew.c     reloads changed files
 *   tls/expiry.c    certificates that expire
 *   tls/session.c   one connection: handshake, reading, writing
 *   tls/stream.c    queues of ciphertext, and OpenSSL's access to them
 *   tls/identity.c  the identity and the role of the peer
 *   tls/errors.c    error messages
 */
#ifndef KVI_TCP_TLS_IMPL_H
#define KVI_TCP_TLS_IMPL_H

#include "attributes.h"
#include "tcp_native.h"
#include "tls/key_file.h"
#include "tls/role.h"
#include "tls/tls.h"
#include "transport_native.h"

#if !defined(KV_WITHOUT_TLS) && !defined(KV_WITHOUT_TCP)
#define KVI_TLS_BUILT 1

#include <openssl/ssl.h>
#include <stdint.h>

#define KVI_TLS_DETAIL_MAX 512 /* kv_fail() truncates to this length */
#define KVI_TLS_PSK_LEN    32  /* the length of a SHA-256 digest, as the cipher suite requires */
#define KVI_TLS_VERIFY_MAX 8   /* certificates between a node's and the root */
#define KVI_TLS_CHAIN_MAX  (KVI_TLS_VERIFY_MAX + 2)
#define KVI_TLS_TEXT_MAX   ((size_t)1 << 20)

#define KVI_TLS_UNKNOWN_ROLE \
    "names an unknown role: urn:libkv:role: must be followed by node, admin, writer or reader"

/* OpenSSL requires the session's context id to match, though no session is stored. */
#define KVI_TLS_SESSION_CONTEXT "libkv"

/* After this many records a new traffic key is derived (RFC 8446, 5.5 allows 2^24.5 records of full
 * length with AES-GCM). */
#define KVI_TLS_RECORDS_PER_KEY ((uint64_t)1 << 23)

/* A cluster key, in the forms that a handshake needs. */
struct kvi_tls_key {
    unsigned char psk[KVI_TLS_PSK_LEN];
    unsigned char binder_key[KVI_TLS_PSK_LEN];
    int role;
};

/* The expiry of a certificate in this side's chain, and when to report it. */
struct kvi_tls_term {
    struct kvi_tls_end end;
    int64_t notice_s; /* when reports begin */
    int64_t next_s;   /* when the pause after the last report ends */
};

struct kvi_tls {
    kv_allocator memory;
    OSSL_LIB_CTX *lib;
    BIO_METHOD *stream;
    bool by_key;
    struct kvi_tls_source *source; /* NULL: nothing is from a file */

    /* Set by kvi_tls_load(): */
    SSL_CTX *ssl;
    struct kvi_tls_key keys[KVI_TLS_KEYS_MAX];
    struct kvi_tls_term terms[KVI_TLS_CHAIN_MAX]; /* this side's certificate is the first */
    unsigned key_count, term_count, authority_count;
    int role;         /* of this side's certificate, or of its first key */
    uint64_t issuers; /* a hash of the authorities in this side's chain */
};

/* A byte queue: data[start, end). Holds at most KVI_TLS_PENDING_MAX bytes. Memory is allocated for
 * the first byte, and freed after the last one if it is larger than KVI_TLS_QUEUE_KEEP. */
struct kvi_tls_queue {
    unsigned char *data;
    size_t start, end, cap;
};

#define KVI_TLS_QUEUE_KEEP ((size_t)32 << 10)

struct kvi_tls_session {
    struct kvi_tls *tls;
    SSL *ssl;
    struct kvi_tls_queue in, out; /* ciphertext */
    kv_slice lent;                /* ciphertext that follows `in` */
    bool proved;                  /* the handshake is complete */
    bool closed;                  /* kvi_tls_close() was called */
    bool no_memory;               /* an allocation failed while OpenSSL wrote to `out` */
    int failed;                   /* not KV_OK: the session has failed, and each further call
                                     returns this */
    char why[KVI_TLS_DETAIL_MAX]; /* detail of that error; empty: only OpenSSL's text is known */
    uint64_t records;             /* number of records written with the current key */
    char identity[KVI_TLS_IDENTITY_MAX + 1];
    int role;                           /* KV_ROLE_… of the peer */
    unsigned char psk[KVI_TLS_PSK_LEN]; /* by_key: the key of this session */
    uint64_t issuers;                   /* the context's `issuers` when the session began */
};

enum { KVI_TLS_CA, KVI_TLS_CERTIFICATE, KVI_TLS_KEY, KVI_TLS_CLUSTER_KEY, KVI_TLS_PARTS };

/* The text of one part of the credentials: authorities, certificate, key or cluster keys. */
struct kvi_tls_text {
    const char *name; /* for error details: "kv_tls.ca" */
    const char *file; /* NULL: the text is in memory */
    kv_slice slice;
    char *owned; /* the content of the file */
    size_t owned_len;
    char where[KVI_TLS_DETAIL_MAX / 2];
};

/* --- tls/tls.c --- */

/** Creates t->ssl from open texts, or from key if that is not empty. The caller frees t->ssl, also
 *  after a failure. Errors as for kvi_tls_new(). */
int kvi_tls_load(struct kvi_tls *t, const struct kvi_tls_text texts[KVI_TLS_PARTS], kv_slice key);

/* --- tls/key.c --- */

/** Puts key into the context or, if that is empty, the keys of the file. */
int kvi_tls_key_use(struct kvi_tls *t, kv_slice key, const struct kvi_tls_text *file);
bool kvi_tls_key_is_accepted(const struct kvi_tls *t, const unsigned char psk[KVI_TLS_PSK_LEN]);

/* --- tls/renew.c --- */

/** Sets t->source if there are files. Must precede their first reading, so that no change is
 *  missed. KV_ENOMEM. */
int kvi_tls_source_new(struct kvi_tls *t, const kv_tls *tls, const char *key_file);
void kvi_tls_source_free(struct kvi_tls *t);

/* --- tls/expiry.c --- */

/** Sets t->terms from this side's verified chain. */
void kvi_tls_expiry_note(struct kvi_tls *t, STACK_OF(X509) * chain);

/* --- tls/text.c --- */

/** Sets the texts of tls and of key_file, which may be NULL, and reads those that are in files.
 *  Errors as for kvi_tls_new(). The texts must be closed also after a failure. */
int kvi_tls_texts_open(struct kvi_tls_text texts[KVI_TLS_PARTS], const kv_tls *tls,
                       const char *key_file, const kv_allocator *memory);
/** Wipes and frees the texts that were read from files. Accepts texts that are zeroed or closed. */
void kvi_tls_texts_close(struct kvi_tls_text texts[KVI_TLS_PARTS], const kv_allocator *memory);

/* --- tcp_tls_file.c, in the folder of each system --- */

/** Describes a file, and changes whenever the file is written or replaced. Has no padding. */
struct kvi_tls_stamp {
    int64_t error, inode, size, mtime_s, mtime_ns, ctime_s, ctime_ns;
};

struct kvi_tls_stamp kvi_tls_file_stamp(const char *path);
/** Reads the file of a text, and sets its slice. */
int kvi_tls_file_read(struct kvi_tls_text *t, const kv_allocator *memory);
/** Writes the current directory and a slash, or an empty text if the directory has no name. */
void kvi_tls_current_directory(char out[KVI_TCP_PATH_MAX + 1]);
bool kvi_tls_path_is_absolute(const char *path);

/* --- tls/pem.c --- */

/** Puts certificates and key into the context, and checks that peers will accept them. Errors as
 *  for kvi_tls_new(). */
int kvi_tls_pem_use(struct kvi_tls *t, const struct kvi_tls_text texts[KVI_TLS_PARTS]);
/** Returns the role that the context's authorities give a certificate, whether or not it has
 *  expired; -1: they do not accept it. chain: intermediate certificates, or NULL. */
int kvi_tls_pem_role(const struct kvi_tls *t, X509 *certificate, STACK_OF(X509) * chain);

/* --- tls/stream.c --- */

void *kvi_tls_alloc(const kv_allocator *memory, size_t bytes);
void kvi_tls_release(const kv_allocator *memory, void *old);

/** Makes space for len more bytes, within the limit of KVI_TLS_PENDING_MAX. *capacity is the space
 *  available then, possibly less than len. KV_ENOMEM, without a detail. */
int kvi_tls_queue_reserve(struct kvi_tls_queue *q, const kv_allocator *memory, size_t len,
                          size_t *capacity);
/** Appends bytes to space that was reserved. */
void kvi_tls_queue_put(struct kvi_tls_queue *q, const void *bytes, size_t len);
/** Removes the first len bytes, or all if there are fewer. */
void kvi_tls_queue_drop(struct kvi_tls_queue *q, const kv_allocator *memory, size_t len);
void kvi_tls_queue_deinit(struct kvi_tls_queue *q, const kv_allocator *memory);

/** Creates the method by which OpenSSL reads a session's `in` and writes its `out`. NULL: no
 *  memory. */
BIO_METHOD *kvi_tls_stream_new(void);
/** Creates the BIO of a session, which belongs to the caller. NULL: no memory. */
BIO *kvi_tls_stream_open(struct kvi_tls_session *s);

/* --- tls/identity.c --- */

/** Writes the identity in a certificate. */
void kvi_tls_identify(X509 *certificate, char identity[KVI_TLS_IDENTITY_MAX + 1]);
/** Returns the weakest role that a certificate of a verified chain names; -1: one names a role that
 *  is unknown. */
int kvi_tls_role_of_chain(STACK_OF(X509) * chain);
/** Returns true if the certificate is valid for host. */
bool kvi_tls_certificate_covers_host(X509 *certificate, const char *host);

/* --- tls/errors.c --- */

/** kv_fail() with a format. */
int kvi_tls_fail(int err, const char *fmt, ...) KVI_TCP_PRINTF(2, 3);

/** kv_fail() with the text `what`, a colon, and the first error in OpenSSL's queue, such as "…: no
 *  start line". */
int kvi_tls_fail_openssl(int err, const char *what);

/** Writes a name as text (RFC 2253), truncated to cap - 1 bytes. Returns its full length; 0:
 *  none. */
size_t kvi_tls_name(const X509_NAME *name, char *out, size_t cap);

/** Returns a time as text, in out or in static storage. */
const char *kvi_tls_moment(const ASN1_TIME *time, char out[32]);

/** Writes why ctx has refused its current certificate. whose: "the peer's". */
void kvi_tls_refusal(X509_STORE_CTX *ctx, const char *whose, char out[KVI_TLS_DETAIL_MAX]);

/** OpenSSL's verify callback. Writes the reason of a refusal into the session's why. */
int kvi_tls_verify(int ok, X509_STORE_CTX *ctx);

/** Sets the session's why from OpenSSL's error queue, if it is empty. */
void kvi_tls_explain(struct kvi_tls_session *s);

#endif /* KVI_TLS_BUILT */
#endif
