/*
 * The secrets of an encrypted store (format: crypt_format.h). A store that was opened without a key
 * has no kvi_crypt. A function accepts a NULL kvi_crypt only if its comment says so.
 *
 * 1. The number of a file alone decides whether it is encrypted, and by which secret. So a plain
 *    file cannot be substituted for an encrypted one.
 * 2. A key change adds a secret for all later files. So the old key, together with any earlier copy
 *    of the store, decrypts none of the later files.
 * 3. A keyring is encrypted once, and then copied. A log file is reused only under the same
 *    keyring. So a torn write of its new header cannot damage the header's copy of the keyring,
 *    whose bytes stay the same.
 * 4. The application's keys are borrowed until kvi_crypt_forget_keys(), and are never kept.
 * 5. A *renewal* adds a secret under the same key while the store is open (lsm/renewal.h). Unlike a
 *    key change, it marks no file for rewriting. A renewal changes a copy of the secrets, and the
 *    copy then replaces the original atomically.
 *
 * One thread until the keys are forgotten. Afterwards any thread may use the secrets, and one at a
 * time may renew them.
 */
#ifndef KVI_CRYPT_CRYPT_H
#define KVI_CRYPT_CRYPT_H

#include "engine/crypt/crypt_format.h"
#include "system/base/slice.h"
#include "system/os/env.h"

#define KVI_CRYPT_STORE_KEY_MIN 16u
#define KVI_CRYPT_STORE_KEY_MAX 256u

typedef struct kvi_crypt kvi_crypt;

typedef struct kvi_crypt_keys {
    kvi_slice key;      /* empty: the store is not encrypted */
    kvi_slice old_key;  /* the previous key, which also opens the store; may be empty */
    bool accepts_plain; /* KV_ENCRYPT_EXISTING */
    /* The paths of the files that have the keys (lsm/recovery/key_file.h); NULL: none. */
    const char *file, *old_file;
} kvi_crypt_keys;

/** Returns whether an encryption key consists only of zero bytes or '0' digits. That is often a
 *  buffer that was not filled, or a file whose contents a crash has lost. */
bool kvi_crypt_is_zeros(kvi_slice key);

/** Returns KV_EINVAL if keys->key consists only of zeros, and so must not become a store's key. */
int kvi_crypt_check_new_key(const kvi_crypt_keys *keys) KVI_NODISCARD;

/** The position of a ciphertext in the store. It is authenticated, so bytes that were moved
 *  elsewhere do not decrypt. */
typedef struct kvi_crypt_position {
    uint64_t file_no, offset;
    uint32_t kind, count;
    uint64_t link;
} kvi_crypt_position;

/** Creates the state of a store that has no secret yet. env outlives it. Returns the errors of
 *  kvi_cipher_new(). */
int kvi_crypt_new(const kvi_os_env *env, const kvi_crypt_keys *keys, kvi_crypt **out) KVI_NODISCARD;
/** Wipes the secrets. c may be NULL. */
void kvi_crypt_free(kvi_crypt *c);

/* --- opening a store ------------------------------------------------------------------------ */

/** Replaces the encryption secrets in c by those in `keyring`, which has KVI_KEYRING_LEN bytes. If
 *  keyring is NULL, the store is not encrypted. On failure returns KV_EKEY, KV_ECORRUPT, KV_ENOTSUP
 *  or KV_EIO, and changes nothing. After kvi_crypt_forget_keys(), only the keyring in use is
 *  accepted. c may be NULL. */
int kvi_crypt_unlock(kvi_crypt *c, const uint8_t store_id[16], const uint8_t *keyring)
    KVI_NODISCARD;

/** Returns the application's keys. They are empty after kvi_crypt_forget_keys(), or if c is
 *  NULL. */
kvi_crypt_keys kvi_crypt_keys_of(const kvi_crypt *c);

/** Returns whether the store still has to be changed to the new key: it is not encrypted yet, or
 *  only the old key opens it. Returns false if c is NULL. */
bool kvi_crypt_needs_change(const kvi_crypt *c);

/** Notes that the next keyring must keep the secret that decrypts this table. */
void kvi_crypt_keep(kvi_crypt *c, uint64_t file_no);

/** Changes the key: adds a secret for the files from first_file on, none of which exists yet, and
 *  makes a keyring for the new key. The keyring omits the secrets that kvi_crypt_keep() has not
 *  marked, but those secrets can still decrypt files in this session. Returns KV_EINVAL for a key
 *  of zeros, KV_EBUSY if the marked secrets fill the keyring, or KV_EIO. After a failure, c can
 *  only be freed. */
int kvi_crypt_change(kvi_crypt *c, const uint8_t store_id[16], uint64_t first_file) KVI_NODISCARD;

/** Discards all encryption secrets, and creates the first secret of a new store. Fails like
 *  kvi_crypt_change(). */
int kvi_crypt_create(kvi_crypt *c, const uint8_t store_id[16]) KVI_NODISCARD;

/** Forgets the encryption keys that were borrowed from the application. c may be NULL. */
void kvi_crypt_forget_keys(kvi_crypt *c);

/* --- renewing the secret -------------------------------------------------------------------- */

/** Begins a renewal of the encryption secret: copies the secrets to *out, which c owns. The caller
 *  then calls kvi_crypt_keep() on the copy for each existing file. */
int kvi_crypt_copy(kvi_crypt *c, kvi_crypt **out) KVI_NODISCARD;
/** Drops the secrets that kvi_crypt_keep() has not marked, adds a new secret for the files from
 *  first_file on, and makes a keyring. Returns KV_EBUSY if the keyring is full, or KV_EIO. */
int kvi_crypt_renew(kvi_crypt *copy, uint64_t first_file) KVI_NODISCARD;
/** Ends a renewal of the encryption secret: c uses the secrets of the copy from now on. The copy's
 *  keyring must be durable. */
void kvi_crypt_use(kvi_crypt *c, kvi_crypt *copy);

/** Returns the number of encryptions in this session. */
uint64_t kvi_crypt_encryptions(const kvi_crypt *c);

/* --- files ---------------------------------------------------------------------------------- */

/** Returns the keyring, or NULL if the store is plain. c may be NULL. */
const uint8_t *kvi_crypt_keyring(const kvi_crypt *c);

/** Returns the first file number used after the last change of the encryption key, or 0 if the
 *  store is not encrypted. It is fixed while the store is open. c may be NULL. */
uint64_t kvi_crypt_newest_from(const kvi_crypt *c);
/** Returns the first file number that is encrypted with the newest secret. That secret may come
 *  from a key change or from a renewal. Returns 0 if there is no secret. */
uint64_t kvi_crypt_secret_from(const kvi_crypt *c);

/** Returns whether the file is encrypted. c may be NULL. */
bool kvi_crypt_covers(const kvi_crypt *c, uint64_t file_no);

/** Returns whether the file is from before the last change of the encryption key, or before the
 *  store was encrypted. Such a file can be forged without the present key. c may be NULL. */
static inline bool kvi_crypt_is_old(const kvi_crypt *c, uint64_t file_no)
{
    return file_no < kvi_crypt_newest_from(c);
}

/** Returns whether the file is unencrypted, or from before the last key change. kvi_crypt_is_old()
 *  is true for these files too. It is also true for files that are re-encrypted only to free
 *  entries of a keyring that holds many secrets. c may be NULL. */
bool kvi_crypt_lacks_key(const kvi_crypt *c, uint64_t file_no);

/** Returns the index of an encrypted file's secret. If that secret was removed from the keyring,
 *  returns the index of a wrong secret. Reads of the file then report damage. */
uint32_t kvi_crypt_secret_of(const kvi_crypt *c, uint64_t file_no);

/** Returns the number that is XORed into the seed of a table's checksums; 0 for an unencrypted
 *  table. */
uint64_t kvi_crypt_seed_mask(const kvi_crypt *c, uint64_t file_no);

/** These functions encrypt and decrypt bytes of a file with that file's secret key, as cipher.h
 *  describes. */
int kvi_crypt_encrypt(const kvi_crypt *c, const kvi_crypt_position *at, uint8_t *bytes, size_t len)
    KVI_NODISCARD;
int kvi_crypt_decrypt(const kvi_crypt *c, const kvi_crypt_position *at, uint8_t *bytes, size_t len)
    KVI_NODISCARD;

#endif
