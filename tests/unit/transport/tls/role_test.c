/*
 * The roles that TLS gives to keys and certificates.
 */
#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "support/check.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODE_KEY   "the-key-of-the-nodes"
#define CLIENT_KEY "the-key-of-a-client"
#define ROLE       "URI:urn:libkv:role:"

static char dir[512], path[600];
static struct kvt_authority *ca;

static void begin(void)
{
    kvt_tmpdir(dir, sizeof dir);
    (void)snprintf(path, sizeof path, "%s/keys", dir);
    ca = kvt_authority_new("the cluster");
}

static void end(void)
{
    kvt_authority_free(ca);
    kvt_rmtree(dir);
}

#define ROLE_TEST(...) Test(tls_role, __VA_ARGS__, .init = begin, .fini = end)

static struct kvi_tls *of_keys(const char *keys)
{
    struct kvi_tls *tls;

    kvt_pem_replace(path, keys, "");
    OK(kvi_tls_new_with_key_file(NULL, path, &tls));
    return tls;
}

static struct kvi_tls *of_names(const struct kvt_authority *signer, const char *names)
{
    struct kvt_pem pem =
        kvt_certificate(signer, &(struct kvt_leaf){.name = "admin", .hosts = names});
    struct kvi_tls *tls = tls_of_pem(&pem);

    kvt_pem_free(&pem);
    return tls;
}

/** Returns the role that the node gives the client; -1: it refuses the client. Frees both. */
static int role_at(struct kvi_tls *node, struct kvi_tls *client)
{
    struct tls_pair p = tls_pair_new(client, node);
    int role = -1;

    tls_shake(&p, 4096);
    if (p.server_said == KV_OK) {
        role = kvi_tls_role(p.server);
        cr_assert_eq(kvi_tls_role(p.client), KV_ROLE_NODE);
        cr_assert_eq(kvi_tls_summary_of(client).role, role);
    }
    tls_pair_free(&p);
    kvi_tls_free(node);
    kvi_tls_free(client);
    return role;
}

static int role_of_key(const char *line)
{
    struct kvi_tls *node = of_keys(NODE_KEY "\n" CLIENT_KEY "1 admin\n" CLIENT_KEY
                                            "2 writer\n" CLIENT_KEY " reader\n");

    return role_at(node, of_keys(line));
}

static int role_of_names(const struct kvt_authority *signer, const char *names)
{
    return role_at(of_names(ca, NULL), of_names(signer, names));
}

ROLE_TEST(a_key_has_the_role_of_its_line, TAGS(clock))
{
    cr_assert_eq(role_of_key(NODE_KEY), KV_ROLE_NODE);
    cr_assert_eq(role_of_key(NODE_KEY " node"), KV_ROLE_NODE);
    cr_assert_eq(role_of_key(CLIENT_KEY "1 admin"), KV_ROLE_ADMIN);
    cr_assert_eq(role_of_key(CLIENT_KEY "2 writer"), KV_ROLE_WRITER);
    cr_assert_eq(role_of_key(CLIENT_KEY " reader"), KV_ROLE_READER);
    cr_assert_eq(role_at(of_keys(NODE_KEY " node"), tls_of_key(NODE_KEY)), KV_ROLE_NODE);
}

ROLE_TEST(a_client_cannot_give_its_key_another_role, TAGS(clock))
{
    cr_assert_eq(role_of_key(CLIENT_KEY), -1);
    cr_assert_eq(role_of_key(CLIENT_KEY " admin"), -1);
    cr_assert_eq(role_of_key(NODE_KEY " reader"), -1);
}

ROLE_TEST(a_certificate_has_the_weakest_role_of_its_chain, TAGS(clock))
{
    struct kvt_authority *writers = kvt_authority_named(ca, "writers", ROLE "writer");

    cr_assert_eq(role_of_names(ca, NULL), KV_ROLE_NODE);
    cr_assert_eq(role_of_names(ca, "DNS:reader,URI:spiffe://example.org/reader"), KV_ROLE_NODE);
    cr_assert_eq(role_of_names(ca, ROLE "admin"), KV_ROLE_ADMIN);
    cr_assert_eq(role_of_names(ca, "IP:127.0.0.1,URI:URN:LIBKV:role:writer"), KV_ROLE_WRITER);
    cr_assert_eq(role_of_names(ca, ROLE "reader," ROLE "node"), KV_ROLE_READER);
    cr_assert_eq(role_of_names(writers, NULL), KV_ROLE_WRITER);
    cr_assert_eq(role_of_names(writers, ROLE "admin"), KV_ROLE_WRITER);
    cr_assert_eq(role_of_names(writers, ROLE "reader"), KV_ROLE_READER);
    kvt_authority_free(writers);
}

ROLE_TEST(a_mistyped_role_grants_nothing, TAGS(clock))
{
    static const char *const names[] = {ROLE "read", ROLE "Reader", ROLE, "URI:urn:libkv:reader",
                                        "URI:libkv:role:reader"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        struct kvt_pem pem = kvt_certificate(ca, &(struct kvt_leaf){.hosts = names[i]});
        struct kvi_tls *client = of_names(ca, NULL), *unused;
        kv_tls texts = kvt_tls_of(&pem);

        FAILS(kvi_tls_new(NULL, &texts, (kv_slice){NULL, 0}, &unused), KV_EINVAL, "unknown role");
        tls_dress(client, &pem);
        cr_assert_eq(role_at(of_names(ca, NULL), client), -1, "%s", names[i]);
        kvt_pem_free(&pem);
    }
}

ROLE_TEST(a_renewal_keeps_the_role, TAGS(clock))
{
    struct kvi_tls *node = of_keys(NODE_KEY "\n");

    kvt_pem_replace(path, CLIENT_KEY " reader\n", NODE_KEY "\n");
    cr_assert_eq(tls_check_and_renew(node, NULL), KV_ENOTFOUND);
    FAILS(tls_check_and_renew(node, NULL), KV_EINVAL,
          "has the role \"reader\" instead of \"node\"");
    kvt_pem_replace(path, NODE_KEY "\n", CLIENT_KEY " reader\n");
    cr_assert_eq(tls_check_and_renew(node, NULL), KV_ENOTFOUND);
    OK(tls_check_and_renew(node, NULL));
    cr_assert_eq(role_at(node, of_keys(CLIENT_KEY " reader")), KV_ROLE_READER);
}

ROLE_TEST(a_credential_ends_with_the_first_certificate_of_its_chain, TAGS(clock))
{
    enum { DAY_S = 86400 }; /* the life of an authority */
    uint64_t now = (uint64_t)time(NULL);
    struct kvt_pem pem = kvt_certificate(ca, &(struct kvt_leaf){.until_s = 10 * DAY_S});
    struct kvi_tls *longer = tls_of_pem(&pem), *key = tls_of_key(NODE_KEY);

    cr_assert_lt(kvi_tls_summary_of(longer).ends_s - (now + DAY_S / 2), DAY_S);
    cr_assert_eq(kvi_tls_summary_of(key).ends_s, 0);
    kvi_tls_free(longer);
    kvi_tls_free(key);
    kvt_pem_free(&pem);
}

#endif
