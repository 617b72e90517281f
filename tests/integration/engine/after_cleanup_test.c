/*
 * OpenSSL cleans up at the exit of a program that has used it. A later exit handler may still open
 * a store. Each test has a process of its own.
 */
#include <kv.h>

#include "engine/crypt/cipher.h"
#include "support/check.h"
#include "support/skip.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#ifndef KV_WITHOUT_TLS

#include <openssl/crypto.h>
#include <openssl/evp.h>

static char dir[512];

static void begin(void)
{
    unsigned char digest[EVP_MAX_MD_SIZE];

    kvt_tmpdir(dir, sizeof dir);
    cr_assert(EVP_Digest("text", 4, digest, NULL, EVP_sha256(), NULL));
    OPENSSL_cleanup();
}

static void end(void)
{
    kvt_rmtree(dir);
}

Test(after_cleanup, open_fails_if_it_needs_openssl, TAGS(clock), .init = begin, .fini = end)
{
    const kv_slice key = {"a key of 32 bytes, and no secret", 32};
    kv_options encrypted = KV_OPTIONS_INIT, node = KV_OPTIONS_INIT;
    kv *db;

    if (OPENSSL_VERSION_MAJOR >= 4 && OPENSSL_init_crypto(0, NULL))
        SKIP("this OpenSSL stays usable after its cleanup");
    encrypted.store_key = key;
    if (kvi_cipher_check() == KV_OK)
        FAILS(kv_open(dir, &encrypted, &db), KV_ENOTSUP, "OpenSSL cannot be initialized");
    node.listen = "127.0.0.1:0";
    node.start = KV_CREATE;
    node.cluster_key = key;
    FAILS(kv_open(NULL, &node, &db), KV_ENOTSUP, "OpenSSL cannot be initialized");
    OK(kv_open(dir, NULL, &db));
    OK(kv_close(db));
}

#endif
