/*
 * The primitives of encryption at rest: AES-256-GCM and HKDF-SHA-256, both from OpenSSL. No other
 * file of lib/ calls OpenSSL. Without KV_WITH_ENCRYPTION, no cipher can be created.
 *
 * 1. No nonce is derived from anything on the disk, because a crash, a refused write or a restored
 *    backup would repeat it. Each cipher draws 96 random bits, and counts up from there.
 * 2. A forked child cannot use its parent's store (os/fork.h), so it never reuses its parent's
 *    nonces.
 * 3. All contexts are created with the cipher, by OpenSSL's allocator. Encrypting and decrypting
 *    allocate nothing.
 *
 * Any thread.
 */
#ifndef KVI_CRYPT_CIPHER_H
#define KVI_CRYPT_CIPHER_H

#include "engine/crypt/crypt_format.h"
#include "system/base/slice.h"
#include "system/os/env.h"

typedef struct kvi_cipher kvi_cipher;

/** Returns KV_OK, or KV_ENOTSUP if this build has no encryption. */
int kvi_cipher_check(void) KVI_NODISCARD;

/** env outlives the cipher. Returns KV_ENOTSUP, KV_ENOMEM, or KV_EIO if no random bytes are
 *  available. */
int kvi_cipher_new(const kvi_os_env *env, kvi_cipher **out) KVI_NODISCARD;
void kvi_cipher_free(kvi_cipher *c);

uint64_t kvi_cipher_encryptions(kvi_cipher *c);

/** Encrypts len bytes in place, and writes the KVI_CRYPT_TRAILER_LEN bytes after them. Returns
 *  KV_EIO if OpenSSL fails. */
int kvi_cipher_encrypt(kvi_cipher *c, const uint8_t key[KVI_CRYPT_KEY_LEN], kvi_slice associated,
                       uint8_t *bytes, size_t len) KVI_NODISCARD;

/** Decrypts len bytes in place. Their trailer must follow them. If the bytes are not authentic,
 *  zeroes them and returns KV_ECORRUPT without setting the thread's error detail. Returns KV_EIO if
 *  OpenSSL fails. */
int kvi_cipher_decrypt(kvi_cipher *c, const uint8_t key[KVI_CRYPT_KEY_LEN], kvi_slice associated,
                       uint8_t *bytes, size_t len) KVI_NODISCARD;

/** Derives len bytes from a key by HKDF. Returns KV_EIO if OpenSSL fails. */
int kvi_cipher_derive(kvi_slice key, kvi_slice salt, kvi_slice info, uint8_t *out, size_t len)
    KVI_NODISCARD;

/** Zeroes key material, in a way that no compiler omits. */
void kvi_cipher_wipe(void *bytes, size_t len);

#endif
