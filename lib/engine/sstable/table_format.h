/*
 * The file format of an SSTable: table formats 1 and 2, which differ only in "Columns" below. All
 * numbers are little-endian. Encryption is independent of the table format: an encrypted store
 * keeps these bytes in pages (crypt/crypt_format.h).
 *
 *     table  = data block…, filter block, index block, meta block, footer; without gaps
 *     block  = payload, trailer
 *     trailer (16 bytes) = compression u8, kind u8, zero u16, raw length u32, checksum u64
 *
 * The checksum is the XXH3-64 of the payload and the trailer's first 8 bytes, which include the
 * kind. Its seed, kvi_sst_block_seed(), depends on the store, the file and the offset of the block.
 * So a block in the wrong place is detected like a corrupt one.
 *
 * Data and index blocks (uncompressed payload):
 *     count u32, skip u32 (length of the prefix that all keys share),
 *     slot u64 for each entry: its offset in the payload | its head << 32,
 *     padding: any number of zeros, by which a block can end with a page of the file,
 *     entry…: key length varint, tag u64, key, value (up to the next entry or the payload's end)
 *
 * The head of an entry consists of the four bytes of its key after the shared prefix, as a
 * big-endian number, padded with zeros. So slots are sorted like entries, and a search compares few
 * keys.
 *
 * Columns (table format 2): a data block with compression 2 is one zstd frame of the bytes below.
 * They decode to the payload above, without padding, and the trailer has its raw length. Neither
 * the columns nor the payload have more than 8192 bytes.
 *     count u16, skip u16, the lengths of the first five columns u16, seven columns
 *
 * Each column has one item for each entry, and nothing else:
 *     1. the length of the prefix that its key shares with the previous key, varint
 *     2. the length of the rest of its key, varint
 *     3. the length of its value, varint
 *     4. d = its sequence number minus the previous one, as the varint 2d, or -2d - 1 if d < 0
 *     5. the rest of its key. If that has at most 4 bytes, and the key is as long as the previous
 *        one, the byte at the same place in that key is subtracted from each, modulo 256.
 *     6. its kind u8 (tag = sequence number << 8 | kind)
 *     7. its value
 * Before the first entry, the previous key is empty and the previous sequence number is 0. A table
 * of format 2 may also have blocks of compression 0 (none) and 1 (zstd frames of the payload).
 *
 * Index block: one entry for each data block. An index entry sorts at or after every entry of its
 * block, and before every entry of the next block. Its key is either the last key of the block,
 * with the tag of the last entry, or a key between that and the first key of the next block, with
 * tag 0.
 *     value = offset varint, stored length (including the trailer) varint
 *
 * Missing ranges: if a data block was lost to damage before this table was written, a block of kind
 * LOST with a payload of one byte takes its place. The index refers to it as to any other block, so
 * a read of the missing range finds that the data block is missing. No data block is that short.
 * The table's filter, if it has one, also contains the lost keys.
 *
 * Filter block: lines of 64 bytes (512 bits), then line count u32, probes u8, zero[3]. See bloom.h.
 *
 * Meta block: the table's properties as (id varint, length varint, bytes), sorted by id. Readers
 * skip unknown ids.
 *
 * Pieces: two optional properties are directories, by which a reader can read and verify a part of
 * the index or the filter alone. A reader that skips them reads these blocks whole. The checksum of
 * a piece is the XXH3-64 of its stored bytes, with the seed of a block of its kind at its offset. A
 * table with missing ranges has no directories.
 *
 * A piece of the index is a run of its entries, without their slots. A compressed index block is a
 * series of zstd frames: one for the header and the slots, then one for each piece. The directory
 * has the form of an index block's payload, with the key and tag of each piece's last entry.
 *     value = number of data blocks up to the piece's end u32, offset in the index block u32,
 *             compressed length u32 (0: not compressed), raw length u32, checksum u64
 *
 * A piece of the filter is a run of its lines. All but the last have the same length.
 *     directory = line count u32, probes u32, lines in a piece u32, checksum u64 for each piece
 *
 * Footer (64 bytes, at the end of the file):
 *     index offset u64, index length u64,
 *     filter offset u64, filter length u64 (0 and 0: no filter),
 *     meta offset u64, meta length u64, format u32, magic u32,
 *     checksum u64 (XXH3-64 of the first 56 bytes, with the seed of a FOOTER block at its offset)
 */
#ifndef KVI_SSTABLE_TABLE_FORMAT_H
#define KVI_SSTABLE_TABLE_FORMAT_H

#include "system/base/base.h"

#define KVI_SST_MAGIC       UINT32_C(0x74736b76) /* "vkst" */
#define KVI_SST_FORMAT      2u /* the newest table format, and the first with columnar blocks */
#define KVI_SST_TRAILER_LEN 16u
#define KVI_SST_FOOTER_LEN  64u
#define KVI_SST_LOST_LEN    (KVI_SST_TRAILER_LEN + 1u)
#define KVI_SST_FILTER_LINE 64u

/* Maximum length of an uncompressed payload in bytes. A value of 64 MiB with its key fits. */
#define KVI_SST_BLOCK_MAX (UINT32_C(80) << 20)

/* Size limit of a block in columnar form, and of the payload that it decodes to. */
#define KVI_SST_COLUMNS_MAX    8192u
/* Longest key suffix that is stored as a numeric difference from the previous key. */
#define KVI_SST_DIFFERENCE_MAX 4u

enum kvi_sst_block_kind {
    KVI_SST_DATA = 1,
    KVI_SST_INDEX = 2,
    KVI_SST_FILTER = 3,
    KVI_SST_META = 4,
    KVI_SST_FOOTER = 5,
    KVI_SST_LOST = 6
};

enum kvi_sst_compression { KVI_SST_PLAIN = 0, KVI_SST_ZSTD = 1, KVI_SST_COLUMNS = 2 };

enum kvi_sst_meta_id {
    KVI_SST_META_ENTRIES = 1,   /* u64 */
    KVI_SST_META_DELETES = 2,   /* u64: tombstones */
    KVI_SST_META_SEQ_MIN = 3,   /* u64 */
    KVI_SST_META_SEQ_MAX = 4,   /* u64 */
    KVI_SST_META_RAW_BYTES = 5, /* u64: total length of keys and values */
    KVI_SST_META_SMALLEST = 6,  /* the table's smallest key */
    KVI_SST_META_LARGEST = 7,   /* key */
    /* Absent in tables written by older versions. See expiry.h. */
    KVI_SST_META_STALE_MS = 8, /* u64 */
    KVI_SST_META_DEAD_MS = 9,  /* u64 */
    /* The lists of the pieces into which the index and the filter are divided. Both are present, or
     * neither. */
    KVI_SST_META_INDEX_PIECES = 10,
    KVI_SST_META_FILTER_PIECES = 11,
    /* Has no value; marks a table with lighter compression, for faster reads
     * (lsm/COMPACTION.md). */
    KVI_SST_META_LOOSE = 12
};

/* The index's directory has one value for each piece of the index. These are the offsets of that
 * value's fields, and the value's length. */
enum {
    KVI_SST_PIECE_END_BLOCK = 0,
    KVI_SST_PIECE_OFFSET = 4,
    KVI_SST_PIECE_PACKED_LEN = 8,
    KVI_SST_PIECE_RAW_LEN = 12,
    KVI_SST_PIECE_CHECKSUM = 16,
    KVI_SST_PIECE_LEN = 24
};

/* Offsets of the fields in the directory that lists the filter's pieces. */
enum {
    KVI_SST_FILTER_PIECES_LINES = 0,
    KVI_SST_FILTER_PIECES_PROBES = 4,
    KVI_SST_FILTER_PIECES_EACH = 8,
    KVI_SST_FILTER_PIECES_HEAD = 12 /* the checksums begin here */
};

#endif
