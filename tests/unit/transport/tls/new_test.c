/*
 * TLS of the default transport: valid and invalid certificates and keys.
 */
#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "support/tags.h"
#include "support/text.h"
#include "support/tmpdir.h"

static const kv_slice none = {NULL, 0};

/* Checks that the options are refused, and that the detail contains these words. */
static void wrong(const kv_tls *options, kv_slice key, int err, const char *words)
{
    struct kvi_tls *tls = NULL;

    cr_assert_eq(kvi_tls_new(NULL, options, key, &tls), err, "not %d: %s", err, kv_error_detail());
    cr_assert_null(tls);
    cr_assert_not_null(strstr(kv_error_detail(), words), "%s", kv_error_detail());
    cr_assert_eq(ERR_peek_error(), 0UL, "OpenSSL's error queue is not empty");
}

Test(tls_new, keys, TAGS(clock))
{
    static const char bytes[512] = "a key";
    struct kvi_tls *tls = NULL;

    wrong(NULL, none, KV_EINVAL, "cluster_key has 0 bytes; it must have 16 to 256");
    wrong(NULL, (kv_slice){NULL, 16}, KV_EINVAL, "cluster_key");
    wrong(NULL, (kv_slice){bytes, 15}, KV_EINVAL, "15 bytes");
    wrong(NULL, (kv_slice){bytes, 257}, KV_EINVAL, "257 bytes");
    for (size_t len = 16; len <= 256; len += 240) {
        cr_assert_eq(kvi_tls_new(NULL, NULL, (kv_slice){bytes, len}, &tls), KV_OK);
        kvi_tls_free(tls);
    }
    kvi_tls_free(NULL);
    kvi_tls_session_free(NULL);
}

Test(tls_new, texts, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("ours"), *strange = kvt_authority_new("theirs");
    struct kvt_pem good = kvt_certificate(ca, NULL), other = kvt_certificate(ca, NULL);
    struct kvt_pem old = kvt_certificate(ca, &(struct kvt_leaf){"late", NULL, NULL, -7200, -3600});
    struct kvt_pem young = kvt_certificate(ca, &(struct kvt_leaf){"soon", NULL, NULL, 3600, 7200});
    struct kvt_pem half = kvt_certificate(ca, &(struct kvt_leaf){.usage = "serverAuth"});
    const kv_tls right = kvt_tls_of(&good);
    kv_tls t = right;

    wrong(&t, text("sixteen bytes or more"), KV_EINVAL, "use only one of them");
    t.size--;
    wrong(&t, none, KV_EINVAL, "kv_tls.size");
    t = right, t.flags = 1;
    wrong(&t, none, KV_EINVAL, "kv_tls.flags has 0x1");
    t = right, t.ca = none;
    wrong(&t, none, KV_EINVAL, "kv_tls.ca: neither a file nor a text");
    t = right, t.certificate.len = 0;
    wrong(&t, none, KV_EINVAL, "kv_tls.certificate: neither");
    t = right, t.key.data = NULL;
    wrong(&t, none, KV_EINVAL, "kv_tls.key: neither");
    t = right, t.ca = t.key;
    wrong(&t, none, KV_EINVAL, "kv_tls.ca: it contains no certificate");
    t = right,
    t.certificate = text("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    wrong(&t, none, KV_EINVAL, "kv_tls.certificate: ");
    t = right, t.certificate.len /= 2;
    wrong(&t, none, KV_EINVAL, "kv_tls.certificate: ");
    t = right, t.key = t.certificate;
    wrong(&t, none, KV_EINVAL, "kv_tls.key: it contains no private key");
    t = right, t.key = text(other.key);
    wrong(&t, none, KV_EINVAL, "the key does not belong to the certificate");
    t = right, t.ca = text(kvt_authority_pem(strange));
    wrong(&t, none, KV_EINVAL, "this node's certificate is signed by an untrusted authority");
    t = kvt_tls_of(&old);
    wrong(&t, none, KV_EINVAL, "this node's certificate has expired (subject \"CN=late\", until 2");
    t = kvt_tls_of(&young);
    wrong(&t, none, KV_EINVAL, "this node's certificate is not valid yet");
    t = kvt_tls_of(&half);
    wrong(&t, none, KV_EINVAL, "this node's certificate may not be used for this");
    kvt_pem_free(&good);
    kvt_pem_free(&other);
    kvt_pem_free(&old);
    kvt_pem_free(&young);
    kvt_pem_free(&half);
    kvt_authority_free(ca);
    kvt_authority_free(strange);
}

/* While a cluster changes its authority, both are trusted. */
Test(tls_new, two_authorities, TAGS(clock))
{
    struct kvt_authority *first = kvt_authority_new("2025"), *second = kvt_authority_new("2026");
    struct kvt_pem one = kvt_certificate(first, NULL), two = kvt_certificate(second, NULL);
    char both[8192];
    kv_tls options[2] = {kvt_tls_of(&one), kvt_tls_of(&two)};
    struct kvi_tls *tls[2];
    struct tls_pair p;

    snprintf(both, sizeof both, "of %s%sand words between\n%s", "last year\n", one.ca, two.ca);
    for (int i = 0; i < 2; i++) {
        options[i].ca = text(both);
        cr_assert_eq(kvi_tls_new(NULL, &options[i], none, &tls[i]), KV_OK, "%s", kv_error_detail());
    }
    p = tls_pair_ready(tls[0], tls[1]);
    tls_pair_free(&p);
    kvi_tls_free(tls[0]);
    kvi_tls_free(tls[1]);
    kvt_pem_free(&one);
    kvt_pem_free(&two);
    kvt_authority_free(first);
    kvt_authority_free(second);
}

Test(tls_new, an_encrypted_key, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("ours");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    BIO *plain = BIO_new_mem_buf(pem.key, -1), *bio = BIO_new(BIO_s_mem());
    EVP_PKEY *key = PEM_read_bio_PrivateKey(plain, NULL, NULL, NULL);
    kv_tls t = kvt_tls_of(&pem);
    char *data = NULL, pass[] = "secret";

    cr_assert_eq(PEM_write_bio_PKCS8PrivateKey(bio, key, EVP_aes_128_cbc(), pass, 6, NULL, NULL),
                 1);
    t.key.len = (size_t)BIO_get_mem_data(bio, &data);
    t.key.data = data;
    wrong(&t, none, KV_EINVAL, "kv_tls.key: the key is encrypted");
    EVP_PKEY_free(key);
    BIO_free(plain);
    BIO_free(bio);
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

static void put(const char *dir, const char *name, const char *what, char path[256])
{
    snprintf(path, 256, "%s/%s", dir, name);
    kvt_pem_write(path, what);
}

Test(tls_new, files, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("ours");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    char dir[128], ca_file[256], certificate[256], key[256], empty[256], gone[256], named[32];
    kv_tls t = KV_TLS_INIT;
    struct kvi_tls *tls = NULL;

    kvt_tmpdir(dir, sizeof dir);
    put(dir, "ca.pem", pem.ca, ca_file);
    put(dir, "node.pem", pem.certificate, certificate);
    put(dir, "node.key", pem.key, key);
    put(dir, "empty", "", empty);
    snprintf(gone, sizeof gone, "%s/gone.pem", dir);
    t.ca_file = ca_file;
    t.certificate_file = certificate;
    t.key_file = key;
    cr_assert_eq(kvi_tls_new(NULL, &t, none, &tls), KV_OK, "%s", kv_error_detail());
    kvi_tls_free(tls);
    t.ca_file = gone;
    wrong(&t, none, KV_ENOENT, "gone.pem\": No such file or directory");
    snprintf(named, sizeof named, "kv_tls.ca_file \"%.3s", dir);
    wrong(&t, none, KV_ENOENT, named);
    t.ca_file = dir;
    wrong(&t, none, KV_EINVAL, "not a regular file");
    t.ca_file = empty;
    wrong(&t, none, KV_EINVAL, "empty, or over 1 MiB");
    t.ca_file = ca_file;
    t.key_file = certificate;
    wrong(&t, none, KV_EINVAL, "it contains no private key");
    t.key_file = pem.key; /* the slashes in it decide which error of the system it is */
    cr_assert_neq(kvi_tls_new(NULL, &t, none, &tls), KV_OK);
    cr_assert(strstr(kv_error_detail(), "not a path") && !strstr(kv_error_detail(), "BEGIN"));
    kvt_rmtree(dir);
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

Test(tls_new, a_file_that_the_user_may_not_read, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("ours");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    kv_tls t = KV_TLS_INIT;
    uid_t user = geteuid();
    char dir[128], key[256];

    kvt_tmpdir(dir, sizeof dir);
    put(dir, "node.key", pem.key, key);
    t.ca = (kv_slice){pem.ca, strlen(pem.ca)};
    t.certificate = (kv_slice){pem.certificate, strlen(pem.certificate)};
    cr_assert_eq(chmod(dir, 0755), 0);
    cr_assert_eq(chmod(key, 0), 0);
    t.key_file = key;
    cr_assert_eq(seteuid(user == 0 ? 65534 : user), 0); /* root may read everything */
    wrong(&t, none, KV_EACCES, "node.key\": Permission denied");
    cr_assert_eq(seteuid(user), 0);
    kvt_rmtree(dir);
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

#endif
