#include "support/certificates.h"

#ifndef KV_WITHOUT_TLS

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

struct kvt_authority {
    EVP_PKEY *key;
    X509 *certificate;
    char *root; /* PEM */
    /* PEM of the authorities between leaves and the root; empty directly below a root */
    char *chain;
};

/* Aborts: a machine that cannot make certificates cannot run any of these tests. */
#define MUST(it)                                                           \
    do {                                                                   \
        if (!(it)) {                                                       \
            fprintf(stderr, "certificates: %s, line %d\n", #it, __LINE__); \
            fputs(ERR_error_string(ERR_get_error(), NULL), stderr);        \
            abort();                                                       \
        }                                                                  \
    } while (0)

static char *text_of(BIO *bio)
{
    char *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    char *text = malloc((size_t)len + 1);

    MUST(text);
    memcpy(text, data, (size_t)len);
    text[len] = '\0';
    BIO_free(bio);
    return text;
}

static char *certificate_text(X509 *x)
{
    BIO *bio = BIO_new(BIO_s_mem());

    MUST(bio && PEM_write_bio_X509(bio, x));
    return text_of(bio);
}

static char *joined(const char *a, const char *b)
{
    size_t cap = strlen(a) + strlen(b) + 1;
    char *text = malloc(cap);

    MUST(text);
    snprintf(text, cap, "%s%s", a, b);
    return text;
}

static void extend(X509 *x, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX ctx;
    X509_EXTENSION *extension;

    X509V3_set_ctx(&ctx, issuer, x, NULL, NULL, 0);
    extension = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
    MUST(extension && X509_add_ext(x, extension, -1));
    X509_EXTENSION_free(extension);
}

/* Makes a certificate without extensions and signature. issuer NULL: self-issued. */
static X509 *unsigned_certificate(EVP_PKEY *key, X509 *issuer, const char *name, long from_s,
                                  long until_s)
{
    X509 *x = X509_new();
    BIGNUM *serial = BN_new();
    X509_NAME *subject = X509_NAME_new();

    MUST(x && serial && subject && X509_set_version(x, X509_VERSION_3));
    MUST(BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY));
    MUST(BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(x)));
    BN_free(serial);
    MUST(X509_gmtime_adj(X509_getm_notBefore(x), from_s));
    MUST(X509_gmtime_adj(X509_getm_notAfter(x), until_s));
    MUST(X509_set_pubkey(x, key));
    if (name[0] != '\0')
        MUST(X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, (const unsigned char *)name,
                                        -1, -1, 0));
    MUST(X509_set_issuer_name(x, issuer ? X509_get_subject_name(issuer) : subject));
    MUST(X509_set_subject_name(x, subject));
    X509_NAME_free(subject);
    return x;
}

static struct kvt_authority *authority(const struct kvt_authority *upper, const char *name,
                                       const char *alternative)
{
    struct kvt_authority *a = calloc(1, sizeof *a);
    X509 *issuer;

    MUST(a);
    a->key = EVP_EC_gen("P-256");
    MUST(a->key);
    a->certificate =
        unsigned_certificate(a->key, upper ? upper->certificate : NULL, name, -86400, 86400);
    issuer = upper ? upper->certificate : a->certificate;
    extend(a->certificate, issuer, NID_basic_constraints, "critical,CA:TRUE");
    extend(a->certificate, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    extend(a->certificate, issuer, NID_subject_key_identifier, "hash");
    if (alternative)
        extend(a->certificate, issuer, NID_subject_alt_name, alternative);
    MUST(X509_sign(a->certificate, upper ? upper->key : a->key, EVP_sha256()));
    return a;
}

struct kvt_authority *kvt_authority_new(const char *name)
{
    struct kvt_authority *a = authority(NULL, name, NULL);

    a->root = certificate_text(a->certificate);
    a->chain = joined("", "");
    return a;
}

struct kvt_authority *kvt_authority_below(const struct kvt_authority *upper, const char *name)
{
    return kvt_authority_named(upper, name, NULL);
}

struct kvt_authority *kvt_authority_named(const struct kvt_authority *upper, const char *name,
                                          const char *alternative)
{
    struct kvt_authority *a = authority(upper, name, alternative);
    char *own = certificate_text(a->certificate);

    a->root = joined(upper->root, "");
    a->chain = joined(own, upper->chain);
    free(own);
    return a;
}

void kvt_authority_free(struct kvt_authority *a)
{
    if (!a)
        return;
    EVP_PKEY_free(a->key);
    X509_free(a->certificate);
    free(a->root);
    free(a->chain);
    free(a);
}

const char *kvt_authority_pem(const struct kvt_authority *a)
{
    return a->root;
}

struct kvt_pem kvt_certificate(const struct kvt_authority *a, const struct kvt_leaf *leaf)
{
    struct kvt_leaf of = leaf ? *leaf : (struct kvt_leaf){0};
    EVP_PKEY *key = EVP_EC_gen("P-256");
    BIO *bio = BIO_new(BIO_s_mem());
    struct kvt_pem pem;
    char *own;
    X509 *x, *issuer;

    MUST(key && bio);
    if (of.from_s == 0 && of.until_s == 0) {
        of.from_s = -3600;
        of.until_s = 3600;
    }
    x = unsigned_certificate(key, a ? a->certificate : NULL, of.name ? of.name : "node", of.from_s,
                             of.until_s);
    issuer = a ? a->certificate : x;
    extend(x, issuer, NID_basic_constraints, "critical,CA:FALSE");
    if (of.hosts)
        extend(x, issuer, NID_subject_alt_name, of.hosts);
    if (of.usage)
        extend(x, issuer, NID_ext_key_usage, of.usage);
    MUST(X509_sign(x, a ? a->key : key, EVP_sha256()));
    MUST(PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL));
    own = certificate_text(x);
    pem.certificate = joined(own, a ? a->chain : "");
    pem.key = text_of(bio);
    pem.ca = joined(a ? a->root : own, "");
    free(own);
    X509_free(x);
    EVP_PKEY_free(key);
    return pem;
}

void kvt_pem_free(struct kvt_pem *pem)
{
    free(pem->certificate);
    free(pem->key);
    free(pem->ca);
    memset(pem, 0, sizeof *pem);
}

kv_tls kvt_tls_of(const struct kvt_pem *pem)
{
    kv_tls tls = KV_TLS_INIT;

    tls.ca = (kv_slice){pem->ca, strlen(pem->ca)};
    tls.certificate = (kv_slice){pem->certificate, strlen(pem->certificate)};
    tls.key = (kv_slice){pem->key, strlen(pem->key)};
    return tls;
}

void kvt_pem_write(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");

    MUST(f);
    MUST(fputs(text, f) >= 0);
    MUST(fclose(f) == 0);
}

void kvt_pem_replace(const char *path, const char *first, const char *second)
{
    char *text = joined(first, second), *beside = joined(path, ".new");

    kvt_pem_write(beside, text);
    MUST(rename(beside, path) == 0);
    free(beside);
    free(text);
}

#endif
