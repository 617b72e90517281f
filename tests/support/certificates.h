/*
 * Certificate authorities, keys and certificates for tests of TLS. They are made in memory (EC
 * P-256), a few per millisecond, so the repository holds nothing that expires.
 *
 * 1. All texts are PEM and end with NUL. kvt_tls_of() passes them as slices, kvt_pem_write() writes
 *    them to files.
 * 2. An error in here fails the test. No function returns one.
 * 3. Without TLS (KV_WITHOUT_TLS) only this header exists.
 */
#ifndef KVT_SUPPORT_CERTIFICATES_H
#define KVT_SUPPORT_CERTIFICATES_H

#include <kv.h>

struct kvt_authority;

/** A certificate and its key. The caller owns it and frees it with kvt_pem_free(). */
struct kvt_pem {
    char *certificate; /* followed by those of the intermediate authorities, if there are any */
    char *key;
    char *ca; /* the root certificate that it chains to */
};

/** The contents of a certificate. All zero: valid now, for no particular host. */
struct kvt_leaf {
    const char *name;  /* the subject's CN; NULL: "node"; empty: no subject at all */
    const char *hosts; /* subjectAltName: "DNS:a.example,IP:127.0.0.1"; NULL: none */
    const char *usage; /* extendedKeyUsage: "serverAuth"; NULL: none, so all are allowed */
    /* Validity in seconds from now. Both 0: from an hour ago to an hour from now. Expired: -7200,
     * -3600. */
    long from_s, until_s;
};

/** Makes a self-signed root. Free it with kvt_authority_free(). */
struct kvt_authority *kvt_authority_new(const char *name);

/** Makes an intermediate authority, signed by upper. Certificates that it signs include its own.
 *  upper must outlive it. */
struct kvt_authority *kvt_authority_below(const struct kvt_authority *upper, const char *name);

/** Like kvt_authority_below(), with a subjectAltName as in kvt_leaf.hosts. */
struct kvt_authority *kvt_authority_named(const struct kvt_authority *upper, const char *name,
                                          const char *alternative);

void kvt_authority_free(struct kvt_authority *a);

/** Returns the root's certificate, which lives as long as the authority. */
const char *kvt_authority_pem(const struct kvt_authority *a);

/** Makes a key and signs its certificate. a NULL: self-signed, as its own authority. leaf NULL: all
 *  zero. */
struct kvt_pem kvt_certificate(const struct kvt_authority *a, const struct kvt_leaf *leaf);

void kvt_pem_free(struct kvt_pem *pem);

/** Returns the texts as a TLS option. pem still owns them. */
kv_tls kvt_tls_of(const struct kvt_pem *pem);

/** Writes one text to a file. */
void kvt_pem_write(const char *path, const char *text);

/** Replaces a file at once by a new one, with one text after the other. */
void kvt_pem_replace(const char *path, const char *first, const char *second);

#endif
