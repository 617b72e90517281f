/*
 * A position in the index of an open table, whether that index is loaded as a whole or in pieces.
 * The position gives the location of one data block. Private to this folder. One thread.
 *
 * 1. A move returns KV_OK, KVI_AGAIN (only if `how` says so), or another error, which has been
 *    passed to kvi_sst_table_report_damage(). After KV_OK, `valid` says whether there is such a
 *    block. A step past either end leaves the place unchanged.
 * 2. If a piece is damaged, the move continues in the table's substitute, a second instance with a
 *    rebuilt index (table_pieces.h), and changes `t`. The blocks of the substitute may have other
 *    numbers and lengths.
 */
#ifndef KVI_SSTABLE_TABLE_FINDER_H
#define KVI_SSTABLE_TABLE_FINDER_H

#include "engine/sstable/table_read.h"

typedef struct kvi_sst_finder {
    const kvi_sst_table *t;
    enum kvi_sst_read how;
    bool valid;
    kvi_sst_place place;
    /* If the index is in pieces: the current piece, which describes the blocks [first, end). */
    uint32_t piece_no, first, end;
    kvi_sst_block *piece; /* holds a reference; may be NULL */
    kvi_sst_layout entries;
} kvi_sst_finder;

void kvi_sst_finder_init(kvi_sst_finder *f, const kvi_sst_table *t, enum kvi_sst_read how);

/** Drops the reference to the current piece of the index, and keeps the position. May be called at
 *  any time, and must be called before the finder is discarded. */
void kvi_sst_finder_release(kvi_sst_finder *f);

/** Moves to the only block that may contain (key, tag). */
int kvi_sst_finder_seek(kvi_sst_finder *f, kvi_slice key, uint64_t tag) KVI_NODISCARD;
/** Moves to the data block that contains the byte at this offset of the file. */
int kvi_sst_finder_seek_offset(kvi_sst_finder *f, uint64_t offset) KVI_NODISCARD;
/** Moves to the first or the last block. */
int kvi_sst_finder_to_end(kvi_sst_finder *f, bool first) KVI_NODISCARD;
/** Moves to the next or the previous block. */
int kvi_sst_finder_step(kvi_sst_finder *f, bool forward) KVI_NODISCARD;

/** Returns the offset at which the block that may contain key ends. Returns UINT64_MAX if the
 *  loaded piece of the index does not describe that block. */
uint64_t kvi_sst_finder_end_of(const kvi_sst_finder *f, kvi_slice key);

/** Like kvi_sst_table_report_block(), for the finder's current block. */
int kvi_sst_finder_report(const kvi_sst_finder *f, int err);

#endif
