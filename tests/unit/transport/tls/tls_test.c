/*
 * TLS of the default transport: which peers are accepted and which are refused, and that both sides
 * get the reason.
 */
#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <pthread.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "support/rng.h"
#include "support/tags.h"

#define KEY       "sixteen bytes or more"
#define OTHER_KEY "another key altogether"

static bool says(const char *text, const char *part)
{
    return strstr(text, part) != NULL;
}

static void slice_is(kv_slice s, const char *text)
{
    cr_assert_eq(s.len, strlen(text), "%.*s", (int)s.len, (const char *)s.data);
    cr_assert_eq(memcmp(s.data, text, s.len), 0, "%.*s", (int)s.len, (const char *)s.data);
}

/* --- accepted --------------------------------------------------------------------------------- */

Test(tls, by_certificate, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem one = kvt_certificate(ca, &(struct kvt_leaf){.name = "one"});
    struct kvt_pem two = kvt_certificate(ca, &(struct kvt_leaf){.name = "two, \n\"odd\""});
    struct kvi_tls *client = tls_of_pem(&one), *server = tls_of_pem(&two);
    struct tls_pair p = tls_pair_ready(client, server);

    slice_is(kvi_tls_identity(p.server), "CN=one");
    slice_is(kvi_tls_identity(p.client), "CN=two\\, \\0A\\\"odd\\\"");
    cr_assert(kvi_tls_covers_host(p.client, "any.example"));
    tls_say(p.client, p.server, "there");
    tls_say(p.server, p.client, "and back");
    tls_pair_free(&p);
    kvi_tls_free(client);
    kvi_tls_free(server);
    kvt_pem_free(&one);
    kvt_pem_free(&two);
    kvt_authority_free(ca);
}

Test(tls, by_key, TAGS(clock))
{
    struct kvi_tls *client = tls_of_key(KEY), *server = tls_of_key(KEY);
    struct tls_pair p = tls_pair_ready(client, server);

    slice_is(kvi_tls_identity(p.server), "cluster-key");
    slice_is(kvi_tls_identity(p.client), "cluster-key");
    cr_assert(kvi_tls_covers_host(p.server, "any.example"));
    tls_say(p.client, p.server, "there");
    tls_say(p.server, p.client, "and back");
    tls_pair_free(&p);
    kvi_tls_free(client);
    kvi_tls_free(server);
}

Test(tls, a_byte_at_a_time, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    struct kvi_tls *tls[2] = {tls_of_pem(&pem), tls_of_key(KEY)};

    for (int i = 0; i < 2; i++) {
        struct tls_pair p = tls_pair_new(tls[i], tls[i]);
        tls_shake(&p, 1);
        cr_assert_eq(p.client_said, KV_OK, "%s", p.client_why);
        cr_assert_eq(p.server_said, KV_OK, "%s", p.server_why);
        tls_say(p.client, p.server, "there");
        tls_pair_free(&p);
        kvi_tls_free(tls[i]);
    }
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

Test(tls, an_authority_between, TAGS(clock))
{
    struct kvt_authority *root = kvt_authority_new("the root");
    struct kvt_authority *upper = kvt_authority_below(root, "upper");
    struct kvt_authority *lower = kvt_authority_below(upper, "lower");
    struct kvt_pem one = kvt_certificate(root, NULL), two = kvt_certificate(lower, NULL);
    struct kvi_tls *a = tls_of_pem(&one), *b = tls_of_pem(&two);
    struct tls_pair p = tls_pair_ready(a, b), q = tls_pair_ready(b, a);

    tls_say(p.client, p.server, "there");
    tls_say(q.client, q.server, "there");
    tls_pair_free(&p);
    tls_pair_free(&q);
    kvi_tls_free(a);
    kvi_tls_free(b);
    kvt_pem_free(&one);
    kvt_pem_free(&two);
    kvt_authority_free(lower);
    kvt_authority_free(upper);
    kvt_authority_free(root);
}

Test(tls, identity_of_a_certificate_without_a_subject, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem one = kvt_certificate(ca, &(struct kvt_leaf){.name = "", .hosts = "DNS:a"});
    struct kvt_pem two = kvt_certificate(ca, &(struct kvt_leaf){.name = "", .hosts = "DNS:b"});
    struct kvi_tls *a = tls_of_pem(&one), *b = tls_of_pem(&two);
    struct tls_pair p = tls_pair_ready(a, b);
    kv_slice first = kvi_tls_identity(p.server), second = kvi_tls_identity(p.client);

    cr_assert_eq(first.len, (size_t)(7 + 64));
    cr_assert_eq(second.len, first.len);
    cr_assert_eq(memcmp(first.data, "sha256:", 7), 0);
    cr_assert_neq(memcmp(first.data, second.data, first.len), 0);
    tls_pair_free(&p);
    kvi_tls_free(a);
    kvi_tls_free(b);
    kvt_pem_free(&one);
    kvt_pem_free(&two);
    kvt_authority_free(ca);
}

Test(tls, hosts_that_a_peer_speaks_for, TAGS(clock))
{
    static const struct {
        const char *hosts, *host;
        bool may;
    } cases[] = {
        {NULL, "a.example", true},
        {NULL, "10.0.0.1", true},
        {"DNS:a.example", "a.example", true},
        {"DNS:a.example", "A.Example", true},
        {"DNS:a.example", "b.example", false},
        {"DNS:a.example", "x.a.example", false},
        {"DNS:a.example", "10.0.0.1", false},
        {"DNS:a.example", "", false},
        {"DNS:*.b.example", "a.b.example", true},
        {"DNS:*.b.example", "a.c.b.example", false},
        {"DNS:n*.b.example", "n1.b.example", false},
        {"DNS:10.0.0.1", "10.0.0.1", false},
        {"DNS:node", "other", false}, /* although the subject's CN is "node" */
        {"IP:10.0.0.1", "10.0.0.1", true},
        {"IP:10.0.0.1", "10.0.0.2", false},
        {"IP:10.0.0.1", "node", false},
        {"IP:::1", "::1", true},
        {"IP:::1", "0:0:0:0:0:0:0:1", true},
        {"IP:fe80::1", "fe80::1%eth0", true},
        {"IP:::1", "::2", false},
        {"DNS:a.example,IP:10.0.0.1", "10.0.0.1", true},
        {"DNS:a.example,IP:10.0.0.1", "a.example", true},
        {"email:a@b.example", "a.example", true}, /* names no host */
    };
    struct kvt_authority *ca = kvt_authority_new("the cluster");

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct kvt_pem pem = kvt_certificate(ca, &(struct kvt_leaf){.hosts = cases[i].hosts});
        struct kvi_tls *tls = tls_of_pem(&pem);
        struct tls_pair p = tls_pair_ready(tls, tls);
        cr_assert_eq(kvi_tls_covers_host(p.client, cases[i].host), cases[i].may, "%s, %s",
                     cases[i].hosts ? cases[i].hosts : "none", cases[i].host);
        cr_assert_eq(kvi_tls_covers_host(p.server, cases[i].host), cases[i].may);
        tls_pair_free(&p);
        kvi_tls_free(tls);
        kvt_pem_free(&pem);
    }
    kvt_authority_free(ca);
}

/* --- refused ---------------------------------------------------------------------------------- */

/* Checks that the handshake fails on both sides, with these reasons. */
static void refused(struct kvi_tls *client, struct kvi_tls *server, const char *client_says,
                    const char *server_says)
{
    struct tls_pair p = tls_pair_new(client, server);

    tls_shake(&p, SIZE_MAX);
    cr_assert_eq(p.client_said, KV_EACCES, "client: %d %s", p.client_said, p.client_why);
    cr_assert_eq(p.server_said, KV_EACCES, "server: %d %s", p.server_said, p.server_why);
    cr_assert(says(p.client_why, client_says), "client: %s", p.client_why);
    cr_assert(says(p.server_why, server_says), "server: %s", p.server_why);
    cr_assert_eq(kvi_tls_handshake(p.server), KV_EACCES);
    cr_assert(says(kv_error_detail(), server_says), "the second time: %s", kv_error_detail());
    tls_pair_free(&p);
}

/* Lets one side present `bad` instead of a valid certificate, first as server, then as client. */
static void bad_certificate(const struct kvt_authority *ca, const struct kvt_pem *bad,
                            const char *finder_says, const char *shower_says)
{
    struct kvt_pem good = kvt_certificate(ca, NULL);
    struct kvi_tls *finder = tls_of_pem(&good), *shower = tls_of_pem(&good);

    tls_dress(shower, bad);
    refused(finder, shower, finder_says, shower_says);
    refused(shower, finder, shower_says, finder_says);
    kvi_tls_free(finder);
    kvi_tls_free(shower);
    kvt_pem_free(&good);
}

Test(tls, expired_and_not_yet_valid, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem old = kvt_certificate(ca, &(struct kvt_leaf){"late", NULL, NULL, -7200, -3600});
    struct kvt_pem young = kvt_certificate(ca, &(struct kvt_leaf){"soon", NULL, NULL, 3600, 7200});

    bad_certificate(ca, &old, "the peer's certificate has expired (subject \"CN=late\", until 2",
                    "the peer refuses this node's certificate: it has expired");
    bad_certificate(ca, &young, "the peer's certificate is not valid yet",
                    "the peer refuses this node's certificate: it is invalid");
    kvt_pem_free(&old);
    kvt_pem_free(&young);
    kvt_authority_free(ca);
}

Test(tls, of_a_stranger, TAGS(clock))
{
    struct kvt_authority *ours = kvt_authority_new("ours"), *theirs = kvt_authority_new("theirs");
    struct kvt_authority *alike = kvt_authority_new("ours");
    struct kvt_authority *below = kvt_authority_below(theirs, "below");
    struct kvt_pem strange = kvt_certificate(theirs, NULL), posing = kvt_certificate(alike, NULL);
    struct kvt_pem deep = kvt_certificate(below, NULL);

    bad_certificate(ours, &strange,
                    "signed by an untrusted authority (subject \"CN=node\", issuer "
                    "\"CN=theirs\")",
                    "signed by an authority that the peer does not trust");
    bad_certificate(ours, &deep, "an untrusted authority", "an authority that the peer does not");
    bad_certificate(ours, &posing, "an untrusted authority that has the name of a trusted one",
                    "signed by an authority that the peer does not trust");
    kvt_pem_free(&strange);
    kvt_pem_free(&posing);
    kvt_pem_free(&deep);
    kvt_authority_free(below);
    kvt_authority_free(alike);
    kvt_authority_free(theirs);
    kvt_authority_free(ours);
}

Test(tls, that_signs_itself, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem own = kvt_certificate(NULL, &(struct kvt_leaf){.name = "myself"});
    struct kvi_tls *tls = tls_of_pem(&own); /* valid if all nodes trust exactly this certificate */
    struct tls_pair p = tls_pair_ready(tls, tls);

    bad_certificate(ca, &own, "an untrusted authority (\"CN=myself\", self-signed)",
                    "an authority that the peer does not trust");
    tls_pair_free(&p);
    kvi_tls_free(tls);
    kvt_pem_free(&own);
    kvt_authority_free(ca);
}

Test(tls, for_another_use, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem mail = kvt_certificate(ca, &(struct kvt_leaf){.usage = "emailProtection"});
    struct kvt_pem both = kvt_certificate(ca, &(struct kvt_leaf){.usage = "serverAuth,clientAuth"});
    struct kvi_tls *tls = tls_of_pem(&both);
    struct tls_pair p = tls_pair_ready(tls, tls);

    bad_certificate(ca, &mail, "extendedKeyUsage must name both", "may not be used for this");
    tls_pair_free(&p);
    kvi_tls_free(tls);
    kvt_pem_free(&mail);
    kvt_pem_free(&both);
    kvt_authority_free(ca);
}

Test(tls, another_key, TAGS(clock))
{
    struct kvi_tls *one = tls_of_key(KEY), *two = tls_of_key(OTHER_KEY);

    refused(one, two, "the cluster key differs from the peer's",
            "the cluster key differs from the peer's");
    kvi_tls_free(one);
    kvi_tls_free(two);
}

Test(tls, key_against_certificate, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    struct kvi_tls *key = tls_of_key(KEY), *certificate = tls_of_pem(&pem);

    refused(key, certificate, "uses a certificate instead of the cluster key",
            "it may use a cluster key instead of certificates");
    refused(certificate, key, "it may use a cluster key instead of certificates",
            "the peer has no cluster key: it uses certificates");
    kvi_tls_free(key);
    kvi_tls_free(certificate);
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

/* --- foreign peers ---------------------------------------------------------------------------- */

/* A peer that uses OpenSSL directly, with the given versions, and without a certificate. */
struct stranger {
    SSL_CTX *ctx;
    SSL *ssl;
    BIO *in, *out;
};

static struct stranger stranger_new(bool client, int least, int most)
{
    struct stranger x = {SSL_CTX_new(TLS_method()), NULL, BIO_new(BIO_s_mem()),
                         BIO_new(BIO_s_mem())};

    cr_assert_not_null(x.ctx);
    SSL_CTX_set_min_proto_version(x.ctx, least);
    SSL_CTX_set_max_proto_version(x.ctx, most);
    x.ssl = SSL_new(x.ctx);
    SSL_set_bio(x.ssl, x.in, x.out);
    if (client)
        SSL_set_connect_state(x.ssl);
    else
        SSL_set_accept_state(x.ssl);
    return x;
}

static void stranger_free(struct stranger *x)
{
    SSL_free(x->ssl);
    SSL_CTX_free(x->ctx);
    ERR_clear_error();
}

/* Returns the final result on this side. */
static int stranger_meets(struct stranger *x, struct kvi_tls_session *s)
{
    int err = KV_EBUSY;

    for (int i = 0; i < 10 && err == KV_EBUSY; i++) {
        char bytes[8192];
        int n;
        size_t taken = 0;
        kv_slice waiting = kvi_tls_pending(s);

        if (waiting.len > 0) {
            BIO_write(x->in, waiting.data, (int)waiting.len);
            kvi_tls_sent(s, waiting.len);
        }
        SSL_do_handshake(x->ssl);
        n = BIO_read(x->out, bytes, sizeof bytes);
        if (n > 0)
            cr_assert_eq(kvi_tls_feed(s, bytes, (size_t)n, &taken), KV_OK);
        err = kvi_tls_handshake(s);
    }
    return err;
}

Test(tls, no_older_protocol, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    struct kvi_tls_session *server = NULL;
    struct stranger x = stranger_new(true, TLS1_2_VERSION, TLS1_2_VERSION);

    cr_assert_eq(kvi_tls_session_new(tls, false, &server), KV_OK);
    cr_assert_eq(stranger_meets(&x, server), KV_EACCES);
    cr_assert_str_eq(kv_error_detail(), "the peer does not support TLS 1.3", "%s",
                     kv_error_detail());
    cr_assert_gt(kvi_tls_pending(server).len, (size_t)0, "no alert");
    kvi_tls_session_free(server);
    stranger_free(&x);
    kvi_tls_free(tls);
}

/* A client gets an alert from a server that speaks TLS 1.2 or belongs to another cluster. */
Test(tls, alerts_in_words, TAGS(clock))
{
    static const struct {
        bool by_key;
        unsigned char alert; /* RFC 8446, 6 */
        const char *words;
    } cases[] = {
        {true, 70, "the peer does not support TLS 1.3"},
        {false, 70, "the peer does not support TLS 1.3"},
        {true, 0, "closed the connection during the handshake"},
        {true, 40, "the peer has no cluster key"},
        {true, 47, "the cluster key differs from the peer's"},
        {true, 51, "the cluster key differs from the peer's"},
        {false, 40, "it may use a cluster key"},
        {false, 42, "this node's certificate: it is invalid"},
        {false, 43, "it may not be used for this"},
        {false, 45, "it has expired"},
        {false, 46, "refuses this node's certificate"},
        {false, 48, "an authority that the peer does not trust"},
        {false, 51, "a signature is wrong"},
        {false, 80, "TLS failed: tlsv1 alert internal error"},
        {false, 7, "TLS failed: the peer sent alert 7"},
    };
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    struct kvi_tls *tls[2] = {tls_of_pem(&pem), tls_of_key(KEY)};

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        unsigned char record[] = {21, 3, 3, 0, 2, cases[i].alert ? 2 : 1, cases[i].alert};
        struct kvi_tls_session *client = NULL;
        size_t taken = 0;
        cr_assert_eq(kvi_tls_session_new(tls[cases[i].by_key], true, &client), KV_OK);
        cr_assert_eq(kvi_tls_handshake(client), KV_EBUSY);
        cr_assert_eq(kvi_tls_feed(client, record, sizeof record, &taken), KV_OK);
        cr_assert_eq(kvi_tls_handshake(client), KV_EACCES);
        cr_assert(says(kv_error_detail(), cases[i].words), "alert %d: %s", cases[i].alert,
                  kv_error_detail());
        kvi_tls_session_free(client);
    }
    kvi_tls_free(tls[0]);
    kvi_tls_free(tls[1]);
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

Test(tls, peer_without_credentials_is_refused, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");
    struct kvt_pem pem = kvt_certificate(ca, NULL);
    struct kvi_tls *tls[2] = {tls_of_pem(&pem), tls_of_key(KEY)};
    static const char *const words[2] = {"the peer has no certificate",
                                         "the peer has no cluster key"};

    for (int i = 0; i < 2; i++) {
        struct kvi_tls_session *server = NULL;
        struct stranger x = stranger_new(true, TLS1_3_VERSION, TLS1_3_VERSION);
        cr_assert_eq(kvi_tls_session_new(tls[i], false, &server), KV_OK);
        cr_assert_eq(stranger_meets(&x, server), KV_EACCES);
        cr_assert(says(kv_error_detail(), words[i]), "%s", kv_error_detail());
        kvi_tls_session_free(server);
        stranger_free(&x);
        kvi_tls_free(tls[i]);
    }
    kvt_pem_free(&pem);
    kvt_authority_free(ca);
}

Test(tls, not_tls_at_all, TAGS(clock))
{
    static const char *const openings[] = {
        "GET / HTTP/1.1\r\n\r\n", "CONNECT a:1 HTTP/1.1\r\n\r\n", "kvtcp plain text, not TLS",
        "*1\r\n$4\r\nPING\r\n",   "SSH-2.0-OpenSSH_9.2p1\r\n",
    };
    struct kvi_tls *tls = tls_of_key(KEY);

    for (size_t i = 0; i < 2 * (sizeof openings / sizeof openings[0]); i++) {
        const char *text = openings[i / 2];
        struct kvi_tls_session *s = NULL;
        size_t taken = 0;
        cr_assert_eq(kvi_tls_session_new(tls, i % 2 == 0, &s), KV_OK);
        cr_assert_eq(kvi_tls_handshake(s), KV_EBUSY);
        cr_assert_eq(kvi_tls_feed(s, text, strlen(text), &taken), KV_OK);
        cr_assert_eq(kvi_tls_handshake(s), KV_EACCES, "%s", text);
        cr_assert(says(kv_error_detail(), "the peer does not use TLS"), "%s: %s", text,
                  kv_error_detail());
        kvi_tls_session_free(s);
    }
    kvi_tls_free(tls);
}

/* Random bytes, and a handshake with one byte changed: no peer is accepted, and nothing crashes. */
Test(tls, garbage, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (int i = 0; i < 300; i++) {
        struct tls_pair p = tls_pair_new(tls, tls);
        unsigned char bytes[2048];
        kv_slice hello;
        size_t taken = 0, at;

        cr_assert_eq(kvi_tls_handshake(p.client), KV_EBUSY);
        hello = kvi_tls_pending(p.client);
        cr_assert_lt(hello.len, sizeof bytes);
        memcpy(bytes, hello.data, hello.len);
        at = 5 + (size_t)(kvt_rng_next(&rng) % (hello.len - 5)); /* no MAC covers a record header */
        bytes[at] ^= (unsigned char)(1 + kvt_rng_next(&rng) % 255);
        if (i % 2 == 0)
            for (at = i % 4 == 0 ? 0 : 5; at < hello.len; at++)
                bytes[at] = (unsigned char)kvt_rng_next(&rng);
        cr_assert_eq(kvi_tls_feed(p.server, bytes, hello.len, &taken), KV_OK);
        kvi_tls_sent(p.client, hello.len);
        tls_shake(&p, SIZE_MAX);
        cr_assert(p.client_said != KV_OK || p.server_said != KV_OK, "round %d", i);
        tls_pair_free(&p);
    }
    kvi_tls_free(tls);
}

/* --- the host's own use of OpenSSL ------------------------------------------------------------ */

static void *shake_on_a_thread(void *tls)
{
    struct tls_pair p = tls_pair_ready(tls, tls);

    tls_pair_free(&p);
    return NULL;
}

/* Threads may start and end while they share a context. None keeps data of it. */
Test(tls, threads_share_a_context, TAGS(clock))
{
    struct kvi_tls *tls = tls_of_key(KEY);
    pthread_t threads[4];

    for (int i = 0; i < 4; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, shake_on_a_thread, tls), 0);
    shake_on_a_thread(tls);
    for (int i = 0; i < 4; i++)
        cr_assert_eq(pthread_join(threads[i], NULL), 0);
    kvi_tls_free(tls);
}

#ifndef __APPLE__ /* macOS has no pthread barriers */
/* A thread of the host may outlive the store. The data that OpenSSL kept in it is freed when it
 * ends. */
struct life {
    pthread_barrier_t shaken, ended;
    struct kvi_tls *tls;
};

static void *outlive(void *arg)
{
    struct life *life = arg;

    shake_on_a_thread(life->tls);
    pthread_barrier_wait(&life->shaken);
    pthread_barrier_wait(&life->ended);
    return NULL;
}

Test(tls, a_thread_outlives_the_context, TAGS(clock))
{
    struct life life = {.tls = tls_of_key(KEY)};
    pthread_t thread;

    cr_assert_eq(pthread_barrier_init(&life.shaken, NULL, 2), 0);
    cr_assert_eq(pthread_barrier_init(&life.ended, NULL, 2), 0);
    cr_assert_eq(pthread_create(&thread, NULL, outlive, &life), 0);
    pthread_barrier_wait(&life.shaken);
    kvi_tls_free(life.tls);
    pthread_barrier_wait(&life.ended);
    cr_assert_eq(pthread_join(thread, NULL), 0);
    pthread_barrier_destroy(&life.shaken);
    pthread_barrier_destroy(&life.ended);
}
#endif

#endif
