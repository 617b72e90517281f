/*
 * The format of an encrypted store, which is format 2 of CURRENT and of journals. Everything that
 * is not described here is as in format 1. All numbers are little-endian. Table formats are
 * numbered separately, and an encrypted store may use table format 1 or 2.
 *
 *   box(key, associated data, plaintext) = ciphertext, tag [16], nonce [12]
 *
 * The cipher is AES-256-GCM. A reader takes the nonce as it is stored.
 *
 * KEYRING. Random *secrets* encrypt the files. The application's key encrypts only their list:
 *
 *   keyring (860 bytes) = salt [32], key check [16], box(wrapping key, store id, list),
 *                         checksum u64 (XXH3-64 of the 852 bytes before, seed 0)
 *   wrapping key [32], key check [16]
 *                       = the 48 bytes of HKDF-SHA-256 (RFC 5869) of the application's key, with
 *                         that salt, and with the 15 ASCII bytes "libkv keyring 2" as info
 *   list (776 bytes)    = plain below u64, 16 entries
 *   entry (48 bytes)    = first file number u64, seed mask u64, secret [32]
 *
 * At least one entry is used. The used ones come first, their numbers ascend from at least 1, and
 * the others are zeros. `plain below` is at most the first of these numbers. A table with a number
 * below `plain below` was written before the store was encrypted, and is plaintext. Any other file
 * uses the last entry whose number is not above its own. Nothing in a file says how it is read.
 *
 * An entry with the seed mask of its predecessor was added under the same key, to limit the
 * encryptions with one secret. Any other entry is that of a key change. The manifest always uses
 * the last used entry. The logs that the manifest needs are not older than the last key change.
 *
 * A wrong checksum is damage. With a right checksum, a wrong key check is a wrong key. With a right
 * key check, a wrong tag is damage.
 *
 *   CURRENT (908 bytes) = the first 40 bytes of format 1 with format 2, keyring,
 *                         checksum u64 (XXH3-64 of the 900 bytes before, seed 0)
 *
 * The associated data of all other boxes is their position:
 *
 *   position (48 bytes) = store id [16], file number u64, offset u64, kind u32, count u32, link u64
 *
 * JOURNALS (journal/journal_format.h). The header has format 2, and a copy of the keyring at offset
 * 64, which only a salvage reads. The payload of each record is box(secret, position, payload of
 * format 1). The record's length and checksum are those of the box. In the position, offset and
 * count are those of the record, and kind is that of the journal. Link is 0, except in the second
 * and later records of a manifest: there it is the first 8 bytes of the previous record's tag, so
 * no edit can be left out. In a log, the sequence numbers reveal a missing record.
 *
 * A long note begins with box(secret, position, contents). In the position, offset is that of the
 * note, kind is that of the journal, and the rest is 0. With a wrong tag, the note is not valid.
 *
 * A record with a right checksum and a wrong tag is damage, also after the watermark. Watermarks,
 * other notes and marks are not authenticated. By changing them one can cut off the end of a
 * journal, or revive a record that a crash has cut off.
 *
 * TABLES (sstable/table_format.h). The bytes of a table are cut into parts of 4064 bytes. The last
 * part has 1 to 4064. Each is stored as a page, so that all but the last page have 4096 bytes:
 *
 *   page = box(secret, position, part), magic u32
 *
 * In the position, offset is that of the page in the file, kind is 3, and the rest is 0. The magic
 * number only tells the file from those of other programs. Offsets within the table are those of
 * the plaintext, but its size in the manifest is that of the file. For the table's checksums, the
 * seed of the store is XORed with the entry's seed mask. So a value cannot be made to look like a
 * block or a footer, which a reader would find after the file was truncated.
 */
#ifndef KVI_CRYPT_CRYPT_FORMAT_H
#define KVI_CRYPT_CRYPT_FORMAT_H

#include "system/base/base.h"

#define KVI_CRYPT_FORMAT      2u
#define KVI_CRYPT_KEY_LEN     32u
#define KVI_CRYPT_TAG_LEN     16u
#define KVI_CRYPT_NONCE_LEN   12u
#define KVI_CRYPT_TRAILER_LEN (KVI_CRYPT_TAG_LEN + KVI_CRYPT_NONCE_LEN)

#define KVI_CRYPT_PAGE_MAGIC UINT32_C(0x7065766b) /* "kvep" */
#define KVI_CRYPT_PAGE_KIND  3u
#define KVI_CRYPT_PAGE_LEN   4096u
#define KVI_CRYPT_PART_LEN   4064u

#define KVI_KEYRING_INFO    "libkv keyring 2"
#define KVI_KEYRING_ENTRIES 16u

/* Offsets and lengths in a keyring, in its list, in an entry, and in a position. */
enum {
    KVI_KEYRING_SALT_LEN = 32,
    KVI_KEYRING_AT_CHECK = 32,
    KVI_KEYRING_CHECK_LEN = 16,
    KVI_KEYRING_AT_LIST = 48,
    KVI_KEYRING_AT_CHECKSUM = 852,
    KVI_KEYRING_LEN = 860
};
enum { KVI_KEYRING_LIST_AT_ENTRIES = 8, KVI_KEYRING_LIST_LEN = 776 };
enum {
    KVI_KEYRING_ENTRY_AT_MASK = 8,
    KVI_KEYRING_ENTRY_AT_SECRET = 16,
    KVI_KEYRING_ENTRY_LEN = 48
};
enum {
    KVI_CRYPT_AT_NUMBER = 16,
    KVI_CRYPT_AT_OFFSET = 24,
    KVI_CRYPT_AT_KIND = 32,
    KVI_CRYPT_AT_COUNT = 36,
    KVI_CRYPT_AT_LINK = 40,
    KVI_CRYPT_POSITION_LEN = 48
};

#endif
