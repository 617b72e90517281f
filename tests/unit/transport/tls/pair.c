#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "tls/impl.h"

#define ROUNDS_MAX 100000

struct kvi_tls *tls_of_pem(const struct kvt_pem *pem)
{
    kv_tls options = kvt_tls_of(pem);
    struct kvi_tls *tls = NULL;

    cr_assert_eq(kvi_tls_new(NULL, &options, (kv_slice){NULL, 0}, &tls), KV_OK, "%s",
                 kv_error_detail());
    return tls;
}

struct kvi_tls *tls_of_key(const char *key)
{
    struct kvi_tls *tls = NULL;

    cr_assert_eq(kvi_tls_new(NULL, NULL, (kv_slice){key, strlen(key)}, &tls), KV_OK, "%s",
                 kv_error_detail());
    return tls;
}

void tls_dress(struct kvi_tls *tls, const struct kvt_pem *pem)
{
    BIO *certificate = BIO_new_mem_buf(pem->certificate, -1), *key = BIO_new_mem_buf(pem->key, -1);
    X509 *x = PEM_read_bio_X509(certificate, NULL, NULL, NULL);
    EVP_PKEY *k = PEM_read_bio_PrivateKey_ex(key, NULL, NULL, NULL, tls->lib, NULL);

    cr_assert_not_null(x);
    cr_assert_not_null(k);
    cr_assert_eq(SSL_CTX_use_certificate(tls->ssl, x), 1);
    cr_assert_eq(SSL_CTX_use_PrivateKey(tls->ssl, k), 1);
    X509_free(x);
    EVP_PKEY_free(k);
    BIO_free(certificate);
    BIO_free(key);
}

struct tls_pair tls_pair_new(struct kvi_tls *client, struct kvi_tls *server)
{
    struct tls_pair p = {0};

    cr_assert_eq(kvi_tls_session_new(client, true, &p.client), KV_OK);
    cr_assert_eq(kvi_tls_session_new(server, false, &p.server), KV_OK);
    p.client_said = p.server_said = KV_EBUSY;
    return p;
}

void tls_pair_free(struct tls_pair *p)
{
    kvi_tls_session_free(p->client);
    kvi_tls_session_free(p->server);
}

size_t tls_move(struct kvi_tls_session *from, struct kvi_tls_session *to, size_t step)
{
    kv_slice waiting = kvi_tls_pending(from);
    size_t len = waiting.len < step ? waiting.len : step, taken = 0;

    if (len == 0 || kvi_tls_feed(to, waiting.data, len, &taken))
        return 0;
    kvi_tls_sent(from, taken);
    return taken;
}

static void go_on(struct kvi_tls_session *s, int *said, char why[512])
{
    char byte;
    size_t got = 0;
    int err;

    if (*said == KV_EBUSY)
        err = kvi_tls_handshake(s);
    else if (*said == KV_OK)
        err = kvi_tls_read(s, &byte, 1, &got);
    else
        return;
    cr_assert_eq(ERR_peek_error(), 0UL, "OpenSSL's error queue is not empty");
    cr_assert_eq(got, (size_t)0);
    *said = err;
    if (err)
        snprintf(why, 512, "%s", kv_error_detail());
}

void tls_shake(struct tls_pair *p, size_t step)
{
    for (int i = 0; i < ROUNDS_MAX; i++) {
        size_t moved;

        go_on(p->client, &p->client_said, p->client_why);
        moved = tls_move(p->client, p->server, step);
        go_on(p->server, &p->server_said, p->server_why);
        moved += tls_move(p->server, p->client, step);
        if (moved == 0)
            break;
    }
    if (!p->client_said && !p->server_said)
        p->client_why[0] = p->server_why[0] = '\0';
}

struct tls_pair tls_pair_ready(struct kvi_tls *client, struct kvi_tls *server)
{
    struct tls_pair p = tls_pair_new(client, server);

    tls_shake(&p, SIZE_MAX);
    cr_assert(!p.client_said && !p.server_said, "client: \"%s\", server: \"%s\"", p.client_why,
              p.server_why);
    return p;
}

void tls_say(struct kvi_tls_session *from, struct kvi_tls_session *to, const char *words)
{
    char heard[256];
    size_t len = strlen(words), n = 0;

    cr_assert_eq(kvi_tls_write(from, words, len, &n), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(n, len);
    while (tls_move(from, to, SIZE_MAX) > 0)
        continue;
    cr_assert_eq(kvi_tls_read(to, heard, sizeof heard, &n), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(n, len);
    cr_assert_eq(memcmp(heard, words, len), 0);
}

#endif
