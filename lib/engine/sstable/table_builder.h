/*
 * Writes one SSTable from entries that are added in order. One thread.
 *
 * 1. Entries are added in strictly ascending order; this is asserted.
 * 2. The builder syncs nothing. The caller syncs the file after finish, before anything refers to
 *    it.
 * 3. A data block ends when it reaches block_size, or before a value of four times that size. The
 *    versions of one key may be in two blocks.
 * 4. The builder's buffers are charged as KVI_BUDGET_WORK until the builder is freed.
 */
#ifndef KVI_SSTABLE_TABLE_BUILDER_H
#define KVI_SSTABLE_TABLE_BUILDER_H

#include "engine/sstable/block.h"
#include "engine/sstable/expiry.h"
#include "engine/sstable/tag.h"

#define KVI_SST_WRITE_CHUNK (UINT32_C(256) << 10) /* most bytes buffered before a write */

typedef struct kvi_sst_builder kvi_sst_builder;

typedef struct kvi_sst_builder_options {
    uint64_t file_no;
    uint32_t block_size; /* uncompressed bytes at which a data block ends; not 0 */
    int compression;     /* zstd level, or KV_COMPRESS_NONE */
} kvi_sst_builder_options;

/** The properties of the finished table. The keys belong to the builder. */
typedef struct kvi_sst_built {
    uint64_t file_size, entries, deletes, seq_min, seq_max, raw_bytes;
    kvi_slice smallest, largest;
    kvi_sst_expiry expiry;
    bool loose;
} kvi_sst_built;

/** file must be empty and outlive the builder. */
int kvi_sst_builder_new(const kvi_sst_env *ctx, const kvi_sst_builder_options *o, kvi_os_file *file,
                        kvi_sst_builder **out) KVI_NODISCARD;
/** Sets the current wall clock time, so that expiries close to it are recorded precisely
 *  (expiry.h). Call this before the first entry. */
void kvi_sst_builder_set_time(kvi_sst_builder *b, int64_t now_ms);
/** Marks the table as one of a series of short tables with similar data. Such a table starts no
 *  write-back before its sync. *incompressible passes the number of consecutive incompressible
 *  blocks from each table to the next. *incompressible is 0 at first, and must outlive the builder.
 *  Call this before the first entry. */
void kvi_sst_builder_set_series(kvi_sst_builder *b, uint32_t *incompressible);
/** In an uncompressed table, pads data blocks so that they end at a page boundary, if that takes
 *  little padding. A get then reads, and decrypts, one page instead of two. The table grows by an
 *  eighth at most, and by half an entry for each page on average. */
void kvi_sst_builder_align_blocks(kvi_sst_builder *b);
/** Records in the table that it is compressed less than configured, so that reads are faster. */
void kvi_sst_builder_mark_loose(kvi_sst_builder *b);
/** Stops the compression of data blocks, from the current one on, or resumes it. */
void kvi_sst_builder_pause_compression(kvi_sst_builder *b, bool paused);
/** Frees the builder. b may be NULL. */
void kvi_sst_builder_free(kvi_sst_builder *b);

/** Adds a copy of an entry. After an error only free may follow. KV_ETOOBIG: the entry is larger
 *  than a block may be, or the table's index is full. The latter cannot happen if the caller
 *  finishes tables while kvi_sst_builder_size() is below KVI_SST_BLOCK_MAX. */
int kvi_sst_builder_add(kvi_sst_builder *b, kvi_slice key, uint64_t tag, kvi_slice value)
    KVI_NODISCARD;

/** Declares that the next entry is likely to be read. The block that will contain it is then
 *  cached as soon as it is complete, if the budget has space. */
void kvi_sst_builder_cache_next(kvi_sst_builder *b);

/** The payload of a data block, and the zstd frames in which another table stores it. */
typedef struct kvi_sst_packed {
    kvi_slice raw, frames;
} kvi_sst_packed;

/** Offers the stored block of an input table that contains the next entry, so that the builder need
 *  not compress the same data again. The block is borrowed until that entry is added. If that entry
 *  completes a block that is identical to the offered one, the offered zstd frames are copied,
 *  unless the builder would compress better. */
void kvi_sst_builder_reuse_next(kvi_sst_builder *b, kvi_sst_packed block);

/** Assigns the next entry to the group with the id `group`, which is not 0. When the group ends,
 *  the builder also ends the data block and the encrypted page. So damage to the group cannot
 *  affect later entries or the filter. */
void kvi_sst_builder_group_next(kvi_sst_builder *b, uint8_t group);

/** Returns whether any block of the table was added to the block cache. If the table is discarded,
 *  these blocks should be dropped. */
bool kvi_sst_builder_has_cached(const kvi_sst_builder *b);

/** A missing range: entries that were lost to damage. In sort order, they come after all entries
 *  added so far, and end at (upto, tag). */
typedef struct kvi_sst_missing_range {
    kvi_slice from; /* lower bound of the lost keys */
    /* (upto, tag) is the range's upper bound, taken from the index of the damaged table. */
    kvi_slice upto;
    uint64_t tag;
    uint64_t seq_min, seq_max; /* bounds of the lost entries' sequence numbers */
    /* Payload of a filter that contains all keys of the new table, including the lost ones. If it
     * is empty, there is no such filter, and the new table gets no filter. The filter must be the
     * same for all missing ranges of a table, and is borrowed until finish. */
    kvi_slice filter;
} kvi_sst_missing_range;

/** Adds a placeholder for a range of lost keys, which counts as one entry. Reads of it will return
 *  KV_ECORRUPT. */
int kvi_sst_builder_add_missing_range(kvi_sst_builder *b, const kvi_sst_missing_range *lost)
    KVI_NODISCARD;

/** Returns the estimated file size: the bytes of finished blocks as stored, plus the current data
 *  block and the index without compression. */
uint64_t kvi_sst_builder_size(const kvi_sst_builder *b);
/** Returns the bytes of the index so far, without compression. */
size_t kvi_sst_builder_index_size(const kvi_sst_builder *b);
uint64_t kvi_sst_builder_entries(const kvi_sst_builder *b);

/** Writes the remaining parts of the table. At least one entry must have been added. */
int kvi_sst_builder_finish(kvi_sst_builder *b, kvi_sst_built *out) KVI_NODISCARD;

#endif
