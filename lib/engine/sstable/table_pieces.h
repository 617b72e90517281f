/*
 * The index and the filter of a table that is open in pieces. Only their directories
 * (table_format.h) stay in memory. The pieces are read through the cache, like data blocks. Private
 * to this folder. Any thread.
 *
 * 1. In memory, a piece of the index has the layout of an index block.
 * 2. A damaged piece loses no entry, and the table is reported as damaged. Without a piece of the
 *    filter, a get reads the index. Without a piece of the index, readers use the table's
 *    substitute: a second instance of the table, with a rebuilt index. The substitute stays open
 *    until the table is closed.
 */
#ifndef KVI_SSTABLE_TABLE_PIECES_H
#define KVI_SSTABLE_TABLE_PIECES_H

#include "engine/sstable/table_read.h"

struct kvi_sst_pieces {
    kvi_sst_layout directory; /* lists the pieces of the index; borrows the meta block */
    uint32_t blocks;          /* number of data blocks */
    /* These fields describe the filter. filter_count is 0 if the table has none. `sums` points into
     * the meta block. */
    uint64_t filter_at;
    uint32_t filter_count, lines, lines_each, probes;
    const uint8_t *sums;
    /* A score that rises when a get finds its key in this table, and falls when it does not. */
    _Atomic uint8_t hits;
    /* Second instance of the table, opened if a piece is damaged; borrows the file. */
    _Atomic(kvi_sst_table *) substitute;
    size_t whole_bytes; /* estimated memory of the whole index and filter */
    size_t bytes;       /* size of this struct, charged as KVI_BUDGET_TABLE */
    /* A cache slot for each piece of the index, followed by one for each piece of the filter. */
    kvi_sst_slot slots[];
};

/** Sets t->pieces from the meta block's directories, which list the pieces of the index and the
 *  filter. KV_ECORRUPT: the directories are malformed. */
int kvi_sst_pieces_open(kvi_sst_table *t, const kvi_sst_parts *parts) KVI_NODISCARD;
/** Frees t->pieces, which may be NULL. If the table had a substitute instance
 *  (t->pieces->substitute), the caller has already released it. */
void kvi_sst_pieces_close(kvi_sst_table *t);

/** Describes one piece of a table's index. It is an entry in the directory of those pieces. */
typedef struct kvi_sst_piece {
    kvi_sst_entry last;  /* key and tag of the piece's last entry */
    uint32_t first, end; /* the piece indexes the data blocks [first, end) */
    uint64_t offset;     /* offset of the piece in the file */
    uint32_t packed_len; /* compressed length of the piece; 0: it is not compressed */
    uint32_t raw_len;
    uint64_t checksum;
} kvi_sst_piece;

kvi_sst_piece kvi_sst_pieces_describe(const kvi_sst_table *t, uint32_t piece);

/** Returns the number of the index piece that would list the block containing (key, tag), or the
 *  number of pieces if there is none. */
uint32_t kvi_sst_pieces_search(const kvi_sst_table *t, kvi_slice key, uint64_t tag);

/** Returns a piece of the index, with a reference for the caller. Does not report damage. */
int kvi_sst_pieces_index(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how,
                         kvi_sst_block **out) KVI_NODISCARD;

/** Sets *may_have to whether the filter may contain the hash. The table must have a filter. Returns
 *  KV_OK, KVI_AGAIN, or an error if the piece cannot be read. Does not report damage. */
int kvi_sst_pieces_ask_filter(const kvi_sst_table *t, uint64_t hash, enum kvi_sst_read how,
                              bool *may_have) KVI_NODISCARD;

/** Reads all pieces from the disk, and compares them with the whole index and filter, which t must
 *  have loaded. KV_ECORRUPT: they differ. */
int kvi_sst_pieces_verify(const kvi_sst_table *t) KVI_NODISCARD;

#endif
