/*
 * The format of a manifest record's payload and of the file CURRENT. Format 1. All numbers are
 * little-endian. Format 2 is that of an encrypted store: see crypt/crypt_format.h. The table
 * format (sstable/table_format.h) is numbered separately, and is stored in field 10.
 *
 * payload = fields…, in any order, each: id u8, then
 *   1 STORE       layout u8, filter seed u64, context seed u64
 *   2 FLUSHED     sequence u64, not 0
 *   3 MIN_LOG     file number u64, not 0
 *   4 NEXT_FILE   file number u64, not 0
 *   5 ADD         level u8, number, size, entries, deletes, lowest sequence, highest sequence
 *                 (varints), smallest key's length varint, its bytes, largest key's length varint,
 *                 its bytes
 *   6 REMOVE      level u8, number varint
 *   7 ADD_RANGE   a range tombstone (memtable/range_tombstones.h): sequence varint, length varint
 *                 and bytes of the range's first key, length varint and bytes of its exclusive end
 *   8 REMOVE_RANGE  sequence varint
 *   9 COPY        u64, not 0: random number of a directory that was made as a copy of another
 *  10 TABLE_FORMAT  u64, absent if it is 1: the format of new tables. No table has a higher one. By
 *                 this field, a release that cannot read the tables refuses the store at the open.
 *
 * An unknown id is KV_EFORMAT, because a manifest that is only partly understood is useless. A
 * record's count is the number of its fields. Fields 1 to 4, 9 and 10 appear at most once in a
 * record.
 *
 * The first record of a manifest is the whole state, and the only one with STORE, COPY and
 * TABLE_FORMAT. Each further record is one edit. Removes take effect before adds, whatever their
 * order. FLUSHED, MIN_LOG and NEXT_FILE only grow, so the greatest value counts. Each added
 * tombstone is newer than all before it.
 *
 * CURRENT (48 bytes) = magic u32, format u32, store id [16], manifest number u64, zero u64,
 *                      checksum u64 (XXH3-64 of all bytes before, seed 0)
 *
 * The format in CURRENT is that of the whole directory, and is read first. Every later format
 * begins with magic and format, ends with the checksum of everything before it, and is at least as
 * long as this one and at most 4096 bytes.
 */
#ifndef KVI_MANIFEST_MANIFEST_FORMAT_H
#define KVI_MANIFEST_MANIFEST_FORMAT_H

#include "system/base/base.h"

/* Limits of the LSM tree. A manifest that exceeds one is corrupt. */
#define KVI_LSM_KEY_MAX 65600u /* a user's key with its prefix */
#define KVI_LSM_LEVELS  KV_LEVELS

#define KVI_CURRENT_MAGIC   UINT32_C(0x7276766b) /* "kvvr" */
#define KVI_CURRENT_FORMAT  1u
#define KVI_CURRENT_LEN     48u
#define KVI_CURRENT_LEN_MAX 4096u

/* Offsets in CURRENT. The checksum is the last 8 bytes. */
enum {
    KVI_CURRENT_AT_MAGIC = 0,
    KVI_CURRENT_AT_FORMAT = 4,
    KVI_CURRENT_AT_STORE = 8,
    KVI_CURRENT_AT_NUMBER = 24,
    KVI_CURRENT_AT_ZERO = 32,
    KVI_CURRENT_AT_CHECKSUM = 40,
    KVI_CURRENT_AT_KEYRING = 40 /* only in format 2 */
};

enum kvi_manifest_field {
    KVI_MANIFEST_STORE = 1,
    KVI_MANIFEST_FLUSHED = 2,
    KVI_MANIFEST_MIN_LOG = 3,
    KVI_MANIFEST_NEXT_FILE = 4,
    KVI_MANIFEST_ADD = 5,
    KVI_MANIFEST_REMOVE = 6,
    KVI_MANIFEST_ADD_RANGE = 7,
    KVI_MANIFEST_REMOVE_RANGE = 8,
    KVI_MANIFEST_COPY = 9,
    KVI_MANIFEST_TABLE_FORMAT = 10
};

#endif
