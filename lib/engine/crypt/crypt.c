/*
 * The keyring and its secrets; see the header for the contract.
 */
#include "engine/crypt/crypt.h"

#include <stdatomic.h>
#include <string.h>

#include "engine/crypt/cipher.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* When the store is opened, only this many of the current key's newest secrets count as current.
 * Tables that use older secrets are re-encrypted, so that new secrets do not fill the keyring. */
#define RENEWED_MAX (KVI_KEYRING_ENTRIES / 2)

typedef struct file_secret {
    uint64_t first_file, seed_mask;
    uint8_t key[KVI_CRYPT_KEY_LEN];
    bool kept;
} file_secret;

struct kvi_crypt {
    const kvi_os_env *env;
    kvi_cipher *cipher;
    kvi_crypt_keys keys;
    bool has_new_key; /* keys.key, the current key, decrypts the keyring */
    bool plain_kept;
    uint8_t store_id[16];
    uint8_t keyring[KVI_KEYRING_LEN];
    uint8_t derived[KVI_CRYPT_KEY_LEN + KVI_KEYRING_CHECK_LEN]; /* wrapping key and key check */
    /* The copy of this struct that is in use since the secret was renewed; NULL: none. */
    _Atomic(kvi_crypt *) renewed;
    /* The list of all copies of this struct that renewals of the secret have made; owned. */
    kvi_crypt *copies;
    uint64_t plain_below, key_from;
    /* Number of the first file since the last key change. key_from is normally the same, but is
     * higher if the keyring had more than RENEWED_MAX secrets under the current key when the store
     * was opened. */
    uint64_t changed_at;
    uint32_t count; /* number of `secrets`; 0: the store is not encrypted */
    /* One extra, because a key change may add a secret to a full keyring. */
    file_secret secrets[KVI_KEYRING_ENTRIES + 1];
};

/** The key material that is needed to read or write a keyring. It is wiped after use. */
typedef struct keyring_work {
    uint8_t derived[KVI_CRYPT_KEY_LEN + KVI_KEYRING_CHECK_LEN];
    uint8_t list[KVI_KEYRING_LIST_LEN + KVI_CRYPT_TRAILER_LEN];
} keyring_work;

int kvi_crypt_new(const kvi_os_env *env, const kvi_crypt_keys *keys, kvi_crypt **out)
{
    kvi_crypt *c = kvi_mem_zalloc(env->mem, 1, sizeof *c);
    int err;

    if (!c)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the store's secrets");
    c->env = env;
    c->keys = *keys;
    err = kvi_cipher_new(env, &c->cipher);
    if (err)
        kvi_mem_free(env->mem, c);
    else
        *out = c;
    return err;
}

void kvi_crypt_free(kvi_crypt *c)
{
    if (!c)
        return;
    kvi_cipher_free(c->cipher);
    for (kvi_crypt *next; c; c = next) {
        const kvi_mem *mem = c->env->mem;

        next = c->copies;
        kvi_cipher_wipe(c, sizeof *c);
        kvi_mem_free(mem, c);
    }
}

kvi_crypt_keys kvi_crypt_keys_of(const kvi_crypt *c)
{
    return c ? c->keys : (kvi_crypt_keys){.accepts_plain = false};
}

void kvi_crypt_forget_keys(kvi_crypt *c)
{
    if (c)
        c->keys = kvi_crypt_keys_of(NULL);
}

/* --- the application's keys ----------------------------------------------------------------- */

static const char *key_option(const kvi_crypt_keys *keys)
{
    return keys->file ? "kv_options.store_key_file" : "kv_options.store_key";
}

static const char *old_key_option(const kvi_crypt_keys *keys)
{
    return keys->old_file ? "old_store_key_file" : "old_store_key";
}

/** Returns the length of the byte order mark before a text, or 0. */
static size_t mark_len(const uint8_t *text, size_t len)
{
    return len > 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
}

bool kvi_crypt_is_zeros(kvi_slice key)
{
    static const char ZEROS[] = {0, '0', '\r', '\n'};
    size_t zeros = mark_len(key.data, key.len);

    while (zeros < key.len && memchr(ZEROS, kvi_slice_bytes(key)[zeros], sizeof ZEROS))
        zeros++;
    return key.len > 0 && zeros == key.len;
}

int kvi_crypt_check_new_key(const kvi_crypt_keys *keys)
{
    if (!kvi_crypt_is_zeros(keys->key))
        return KV_OK;
    return kvi_error_set(KV_EINVAL,
                         "cannot use %s as a new key: it has only zeros, so anyone can guess it; "
                         "use random bytes",
                         key_option(keys));
}

/* --- files ---------------------------------------------------------------------------------- */

static const kvi_crypt *in_force(const kvi_crypt *c)
{
    const kvi_crypt *renewed = atomic_load_explicit(&c->renewed, memory_order_acquire);

    return renewed ? renewed : c;
}

const uint8_t *kvi_crypt_keyring(const kvi_crypt *c)
{
    return c && c->count > 0 ? in_force(c)->keyring : NULL;
}

uint64_t kvi_crypt_newest_from(const kvi_crypt *c)
{
    return c && c->count > 0 ? c->key_from : 0;
}

bool kvi_crypt_lacks_key(const kvi_crypt *c, uint64_t file_no)
{
    return c && c->count > 0 && file_no < c->changed_at;
}

uint64_t kvi_crypt_secret_from(const kvi_crypt *c)
{
    c = c ? in_force(c) : NULL;
    return c && c->count > 0 ? c->secrets[c->count - 1].first_file : 0;
}

uint64_t kvi_crypt_encryptions(const kvi_crypt *c)
{
    return kvi_cipher_encryptions(c->cipher);
}

bool kvi_crypt_covers(const kvi_crypt *c, uint64_t file_no)
{
    return c && c->count > 0 && file_no >= c->plain_below;
}

static uint32_t index_in(const kvi_crypt *c, uint64_t file_no)
{
    uint32_t i = c->count - 1;

    KVI_ASSERT(kvi_crypt_covers(c, file_no));
    while (i > 0 && c->secrets[i].first_file > file_no)
        i--;
    return i;
}

uint32_t kvi_crypt_secret_of(const kvi_crypt *c, uint64_t file_no)
{
    return index_in(in_force(c), file_no);
}

static const file_secret *secret_in_force(const kvi_crypt *c, uint64_t file_no)
{
    c = in_force(c);
    return &c->secrets[index_in(c, file_no)];
}

uint64_t kvi_crypt_seed_mask(const kvi_crypt *c, uint64_t file_no)
{
    return kvi_crypt_covers(c, file_no) ? secret_in_force(c, file_no)->seed_mask : 0;
}

static kvi_slice encode_position(const kvi_crypt *c, const kvi_crypt_position *at,
                                 uint8_t out[KVI_CRYPT_POSITION_LEN])
{
    memcpy(out, c->store_id, sizeof c->store_id);
    kvi_put_u64(out + KVI_CRYPT_AT_NUMBER, at->file_no);
    kvi_put_u64(out + KVI_CRYPT_AT_OFFSET, at->offset);
    kvi_put_u32(out + KVI_CRYPT_AT_KIND, at->kind);
    kvi_put_u32(out + KVI_CRYPT_AT_COUNT, at->count);
    kvi_put_u64(out + KVI_CRYPT_AT_LINK, at->link);
    return kvi_slice_of(out, KVI_CRYPT_POSITION_LEN);
}

int kvi_crypt_encrypt(const kvi_crypt *c, const kvi_crypt_position *at, uint8_t *bytes, size_t len)
{
    uint8_t position[KVI_CRYPT_POSITION_LEN];

    KVI_ASSERT(c->count > 0 && at->file_no >= kvi_crypt_newest_from(c));
    return kvi_cipher_encrypt(c->cipher, secret_in_force(c, at->file_no)->key,
                              encode_position(c, at, position), bytes, len);
}

int kvi_crypt_decrypt(const kvi_crypt *c, const kvi_crypt_position *at, uint8_t *bytes, size_t len)
{
    uint8_t position[KVI_CRYPT_POSITION_LEN];

    return kvi_cipher_decrypt(c->cipher, secret_in_force(c, at->file_no)->key,
                              encode_position(c, at, position), bytes, len);
}

/* --- reading a keyring ---------------------------------------------------------------------- */

static uint8_t *list_entry(keyring_work *w, uint32_t i)
{
    return w->list + KVI_KEYRING_LIST_AT_ENTRIES + (size_t)i * KVI_KEYRING_ENTRY_LEN;
}

static int derive(kvi_slice key, const uint8_t *keyring, keyring_work *w)
{
    return kvi_cipher_derive(key, kvi_slice_of(keyring, KVI_KEYRING_SALT_LEN),
                             kvi_slice_of(KVI_KEYRING_INFO, sizeof KVI_KEYRING_INFO - 1),
                             w->derived, sizeof w->derived);
}

/** Derives the wrapping key. Returns KV_EKEY, without setting the thread's error detail, if the
 *  keyring was made for another key. */
static int try_key(kvi_slice key, const uint8_t *keyring, keyring_work *w)
{
    int err = key.len > 0 ? derive(key, keyring, w) : KV_EKEY;

    if (!err && memcmp(w->derived + KVI_CRYPT_KEY_LEN, keyring + KVI_KEYRING_AT_CHECK,
                       KVI_KEYRING_CHECK_LEN) != 0)
        return KV_EKEY;
    return err;
}

/** Returns whether key would open the keyring if its text were changed as follows: a byte order
 *  mark and trailing blanks are removed, and line ends become CRLF if crlf is set, or else LF. If
 *  ended is set, the last line gets a line end, too. */
static bool matches_as(kvi_slice key, bool crlf, bool ended, const uint8_t *keyring,
                       keyring_work *w)
{
    static const char BLANKS[] = {'\n', '\r', ' ', '\t'};
    const uint8_t *p = key.data;
    size_t end = key.len, len = 0;

    while (end > 0 && memchr(BLANKS, p[end - 1], sizeof BLANKS))
        end--;
    for (size_t i = mark_len(p, end); i < end + ended && len + 2 <= sizeof w->list; i++) {
        uint8_t byte = i < end ? p[i] : '\n';

        if (byte == '\n' && crlf)
            w->list[len++] = '\r';
        if (byte != '\r')
            w->list[len++] = byte;
    }
    return end > 0 && try_key(kvi_slice_of(w->list, len), keyring, w) == KV_OK;
}

/** Returns KV_EKEY. A text editor may have changed the key file invisibly, for example its line
 *  ending. If undoing such a change makes the key match, the thread's error detail says so. */
static int wrong_key(const kvi_crypt *c, const uint8_t *keyring, keyring_work *w)
{
    for (unsigned i = 0; i < 8; i++) {
        bool crlf = i & 1, ended = i & 2, old = i & 4;

        if (matches_as(old ? c->keys.old_key : c->keys.key, crlf, ended, keyring, w))
            return kvi_error_set(
                KV_EKEY,
                "cannot decrypt the store: %s differs from its key only in line "
                "ends, trailing blanks or a byte order mark; save it with %s line ends, %s one at "
                "its end, and without such blanks or mark",
                old ? old_key_option(&c->keys) : key_option(&c->keys), crlf ? "CRLF" : "LF",
                ended ? "with" : "without");
    }
    if (c->keys.old_key.len > 0)
        return kvi_error_set(KV_EKEY, "cannot decrypt the store: its key is neither %s nor %s",
                             key_option(&c->keys), old_key_option(&c->keys));
    return kvi_error_set(KV_EKEY, "cannot decrypt the store: its key is not %s",
                         key_option(&c->keys));
}

/** Loads the secrets from the decrypted list of a keyring. Returns KV_ECORRUPT, without setting the
 *  thread's error detail, if the list is not valid. */
static int decode_list(kvi_crypt *c, keyring_work *w)
{
    uint64_t plain_below = kvi_get_u64(w->list), previous = 0;
    uint32_t count = 0;

    for (uint32_t i = 0; i < KVI_KEYRING_ENTRIES; i++) {
        uint64_t first = kvi_get_u64(list_entry(w, i));

        if (first == 0)
            continue;
        if (i != count++ || first <= previous || first < plain_below)
            return KV_ECORRUPT;
        previous = first;
    }
    if (count == 0)
        return KV_ECORRUPT;
    c->plain_below = plain_below;
    c->count = count;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *entry = list_entry(w, i);

        c->secrets[i] = (file_secret){.first_file = kvi_get_u64(entry),
                                      .seed_mask = kvi_get_u64(entry + KVI_KEYRING_ENTRY_AT_MASK)};
        memcpy(c->secrets[i].key, entry + KVI_KEYRING_ENTRY_AT_SECRET, KVI_CRYPT_KEY_LEN);
    }
    for (uint32_t i = 0; i < count; i++)
        if (i == 0 || c->secrets[i].seed_mask != c->secrets[i - 1].seed_mask)
            c->key_from = c->changed_at = c->secrets[i].first_file;
        else if (i + RENEWED_MAX == count)
            c->key_from = c->secrets[i].first_file;
    return KV_OK;
}

static int read_keyring(kvi_crypt *c, const uint8_t store_id[16], const uint8_t *keyring,
                        keyring_work *w)
{
    int err = try_key(c->keys.key, keyring, w);
    bool has_new_key = err == KV_OK;

    if (err == KV_EKEY)
        err = try_key(c->keys.old_key, keyring, w);
    if (err == KV_EKEY)
        return wrong_key(c, keyring, w);
    memcpy(w->list, keyring + KVI_KEYRING_AT_LIST, sizeof w->list);
    if (!err)
        err = kvi_cipher_decrypt(c->cipher, w->derived, kvi_slice_of(store_id, 16), w->list,
                                 KVI_KEYRING_LIST_LEN);
    if (!err)
        err = decode_list(c, w);
    if (err)
        return err == KV_ECORRUPT ? kvi_error_set(err, "the store's keyring was altered") : err;
    c->has_new_key = has_new_key;
    memcpy(c->store_id, store_id, sizeof c->store_id);
    memcpy(c->keyring, keyring, sizeof c->keyring);
    memcpy(c->derived, w->derived, sizeof c->derived);
    return KV_OK;
}

static int unlock_plain(kvi_crypt *c)
{
    if (!c || (c->count == 0 && c->keys.key.len == 0)) /* the store was opened without encryption */
        return KV_OK;
    if (!c->keys.accepts_plain)
        return kvi_error_set(
            KV_EKEY,
            "cannot use %s: the store is not encrypted; add KV_ENCRYPT_EXISTING to convert it",
            key_option(&c->keys));
    c->count = 0;
    c->has_new_key = false;
    return KV_OK;
}

int kvi_crypt_unlock(kvi_crypt *c, const uint8_t store_id[16], const uint8_t *keyring)
{
    keyring_work w;
    int err;

    if (!keyring)
        return unlock_plain(c);
    err = kvi_cipher_check();
    if (err)
        return err;
    if (!c)
        return kvi_error_set(KV_EKEY, "cannot decrypt the store: it is encrypted, but "
                                      "kv_options.store_key is not set, nor store_key_file");
    if (kvi_get_u64(keyring + KVI_KEYRING_AT_CHECKSUM) !=
        kvi_hash64(keyring, KVI_KEYRING_AT_CHECKSUM, 0))
        return kvi_error_set(KV_ECORRUPT, "the checksum of the store's keyring does not match");
    if (c->count > 0 && memcmp(keyring, in_force(c)->keyring, sizeof c->keyring) == 0 &&
        memcmp(store_id, c->store_id, sizeof c->store_id) == 0)
        return KV_OK;
    err = read_keyring(c, store_id, keyring, &w);
    kvi_cipher_wipe(&w, sizeof w);
    return err;
}

/* --- changing the key ----------------------------------------------------------------------- */

bool kvi_crypt_needs_change(const kvi_crypt *c)
{
    return c && !c->has_new_key;
}

void kvi_crypt_keep(kvi_crypt *c, uint64_t file_no)
{
    if (kvi_crypt_covers(c, file_no))
        c->secrets[index_in(c, file_no)].kept = true;
    else
        c->plain_kept = true;
}

static int encode_list(const kvi_crypt *c, keyring_work *w)
{
    uint32_t count = 0;

    memset(w->list, 0, sizeof w->list);
    kvi_put_u64(w->list, c->plain_kept ? c->plain_below : 0);
    for (const file_secret *s = c->secrets; s < c->secrets + c->count; s++) {
        uint8_t *entry;

        if (!s->kept)
            continue;
        if (count == KVI_KEYRING_ENTRIES)
            return kvi_error_set(
                KV_EBUSY,
                "cannot change the store's key: it has tables of %u keys, and cannot "
                "read some of each earlier one; check the disk",
                count);
        entry = list_entry(w, count++);
        kvi_put_u64(entry, s->first_file);
        kvi_put_u64(entry + KVI_KEYRING_ENTRY_AT_MASK, s->seed_mask);
        memcpy(entry + KVI_KEYRING_ENTRY_AT_SECRET, s->key, sizeof s->key);
    }
    return KV_OK;
}

/** Adds a random secret, and encrypts the list of secrets with the wrapping key. */
static int add_secret(kvi_crypt *c, uint64_t first_file, uint64_t seed_mask, keyring_work *w)
{
    file_secret *added = &c->secrets[c->count++];
    int err;

    *added = (file_secret){.first_file = first_file, .seed_mask = seed_mask, .kept = true};
    err = c->env->rand->fill(c->env->rand, added->key, sizeof added->key);
    if (!err)
        err = encode_list(c, w);
    if (!err)
        err = kvi_cipher_encrypt(c->cipher, c->derived, kvi_slice_of(c->store_id, 16), w->list,
                                 KVI_KEYRING_LIST_LEN);
    memcpy(c->keyring + KVI_KEYRING_AT_CHECK, c->derived + KVI_CRYPT_KEY_LEN,
           KVI_KEYRING_CHECK_LEN);
    if (!err)
        memcpy(c->keyring + KVI_KEYRING_AT_LIST, w->list, sizeof w->list);
    kvi_put_u64(c->keyring + KVI_KEYRING_AT_CHECKSUM,
                kvi_hash64(c->keyring, KVI_KEYRING_AT_CHECKSUM, 0));
    return err;
}

int kvi_crypt_change(kvi_crypt *c, const uint8_t store_id[16], uint64_t first_file)
{
    uint64_t seed_mask = 0;
    keyring_work w = {.derived = {0}};
    int err = kvi_crypt_check_new_key(&c->keys);

    KVI_ASSERT(c->count <= KVI_KEYRING_ENTRIES && first_file > kvi_crypt_secret_from(c));
    if (c->count == 0)
        c->plain_below = first_file;
    c->key_from = c->changed_at = first_file;
    c->has_new_key = true;
    memcpy(c->store_id, store_id, sizeof c->store_id);
    if (!err)
        err = kvi_os_rand_numbers(c->env->rand, &seed_mask, 1);
    if (!err)
        err = c->env->rand->fill(c->env->rand, c->keyring, KVI_KEYRING_SALT_LEN);
    if (!err)
        err = derive(c->keys.key, c->keyring, &w);
    memcpy(c->derived, w.derived, sizeof c->derived);
    if (!err)
        err = add_secret(c, first_file, seed_mask, &w);
    kvi_cipher_wipe(&w, sizeof w);
    return err;
}

int kvi_crypt_create(kvi_crypt *c, const uint8_t store_id[16])
{
    /* Drop any secrets read from another store that was in the directory before it was locked. */
    c->count = 0;
    return kvi_crypt_change(c, store_id, 1);
}

/* --- renewing the secret -------------------------------------------------------------------- */

int kvi_crypt_copy(kvi_crypt *c, kvi_crypt **out)
{
    kvi_crypt *copy = kvi_mem_alloc(c->env->mem, sizeof *copy);

    if (!copy)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the store's secrets");
    memcpy(copy, in_force(c), sizeof *copy);
    copy->plain_kept = false;
    for (uint32_t i = 0; i < copy->count; i++) /* new files may still use the last secret */
        copy->secrets[i].kept = i + 1 == copy->count;
    copy->copies = c->copies;
    *out = c->copies = copy;
    return KV_OK;
}

int kvi_crypt_renew(kvi_crypt *copy, uint64_t first_file)
{
    uint32_t count = 0;
    keyring_work w;
    int err;

    for (uint32_t i = 0; i < copy->count; i++)
        if (copy->secrets[i].kept)
            copy->secrets[count++] = copy->secrets[i];
    copy->count = count;
    if (count + 1 >= KVI_KEYRING_ENTRIES) /* keep one entry free for a key change */
        return kvi_error_set(KV_EBUSY, "cannot add a secret: the keyring is full; reopen the "
                                       "store, and call kv_compact()");
    err = add_secret(copy, first_file, copy->secrets[count - 1].seed_mask, &w);
    kvi_cipher_wipe(&w, sizeof w);
    return err;
}

void kvi_crypt_use(kvi_crypt *c, kvi_crypt *copy)
{
    atomic_store_explicit(&c->renewed, copy, memory_order_release);
}
