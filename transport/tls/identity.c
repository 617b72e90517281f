/*
 * The identity in a peer's certificate: its name, its role, and the hosts that it is valid for.
 *
 * 1. Two certificates of the authority with different subjects never have the same identity.
 * 2. A list of hosts that cannot be decoded contains no host, but is not treated as absent.
 * 3. A role is a URI among the subject's alternative names. No certificate has one by chance, as it
 *    might have the unit "admin". An authority cannot pass on more than its own role.
 *
 * Pure.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <string.h>

#include <openssl/evp.h>
#include <openssl/x509v3.h>

#define HOST_MAX 255
#define ROLE_URI "urn:libkv:role:"

void kvi_tls_identify(X509 *certificate, char identity[KVI_TLS_IDENTITY_MAX + 1])
{
    size_t len =
        kvi_tls_name(X509_get_subject_name(certificate), identity, KVI_TLS_IDENTITY_MAX + 1);
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned digest_len = 0;
    int at;

    if (len > 0 && len <= KVI_TLS_IDENTITY_MAX)
        return;
    identity[0] = '\0';
    if (!X509_digest(certificate, EVP_sha256(), digest, &digest_len))
        return;
    at = snprintf(identity, KVI_TLS_IDENTITY_MAX + 1, "sha256:");
    for (unsigned i = 0; i < digest_len; i++)
        at += snprintf(identity + at, (size_t)(KVI_TLS_IDENTITY_MAX + 1 - at), "%02x", digest[i]);
}

static bool begins_with(const char *text, size_t len, const char *prefix)
{
    return len >= strlen(prefix) && kvi_transport_same_letters(text, prefix, strlen(prefix));
}

/* Returns -1 for a URI of libkv that names no role, so that a typing error grants nothing. */
static int role_of_uri(const ASN1_IA5STRING *uri)
{
    const char *text = (const char *)ASN1_STRING_get0_data(uri);
    size_t len = (size_t)ASN1_STRING_length(uri), at = sizeof ROLE_URI - 1;

    if (!begins_with(text, len, "urn:libkv:") && !begins_with(text, len, "libkv:"))
        return KV_ROLE_NODE;
    if (!begins_with(text, len, ROLE_URI))
        return -1;
    return kvi_tls_role_named(text + at, len - at);
}

static int weaker(int a, int b)
{
    return a < 0 || b < 0 ? -1 : a > b ? a : b;
}

int kvi_tls_role_of_chain(STACK_OF(X509) * chain)
{
    int role = sk_X509_num(chain) > 0 ? KV_ROLE_NODE : -1;

    for (int i = 0; i < sk_X509_num(chain); i++) {
        int found = 0;
        GENERAL_NAMES *names =
            X509_get_ext_d2i(sk_X509_value(chain, i), NID_subject_alt_name, &found, NULL);

        if (!names && found != -1)
            return -1;
        for (int j = 0; j < sk_GENERAL_NAME_num(names); j++) {
            const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, j);

            if (name->type == GEN_URI)
                role = weaker(role, role_of_uri(name->d.uniformResourceIdentifier));
        }
        GENERAL_NAMES_free(names);
    }
    return role;
}

/* Returns 1 if the certificate lists hosts, 0 if not, -1 if the list cannot be decoded. */
static int lists_hosts(X509 *certificate)
{
    int found = 0;
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, &found, NULL);
    int hosts = 0;

    if (!names)
        return found == -1 ? 0 : -1;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type = sk_GENERAL_NAME_value(names, i)->type;
        if (type == GEN_DNS || type == GEN_IPADD)
            hosts = 1;
    }
    GENERAL_NAMES_free(names);
    return hosts;
}

/* Ignores an IPv6 zone ("fe80::1%eth0"), which names the interface to the host, not the host. */
static bool is_number(const char *host, char plain[HOST_MAX + 1])
{
    unsigned char bytes[16];
    size_t len = strcspn(host, "%");

    memcpy(plain, host, len);
    plain[len] = '\0';
    return inet_pton(AF_INET, host, bytes) == 1 || inet_pton(AF_INET6, plain, bytes) == 1;
}

bool kvi_tls_certificate_covers_host(X509 *certificate, const char *host)
{
    size_t len = strlen(host);
    char plain[HOST_MAX + 1];
    int listed = lists_hosts(certificate);

    if (listed <= 0)
        return listed == 0;
    if (len == 0 || len > HOST_MAX)
        return false;
    if (is_number(host, plain))
        return X509_check_ip_asc(certificate, plain, 0) == 1;
    return X509_check_host(certificate, host, len,
                           X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
                               X509_CHECK_FLAG_NEVER_CHECK_SUBJECT,
                           NULL) == 1;
}

#endif
