/*
 * An open SSTable. It is immutable and may be read by any thread. Data blocks are read through the
 * cache. A table that was opened as a whole keeps its index, filter and meta block in memory,
 * charged as KVI_BUDGET_TABLE. One that is open in pieces keeps only the meta block
 * (table_pieces.h).
 *
 * 1. The caller that opened the table owns it. Readers ensure that it is not closed while they use
 *    it (the engine's references or epochs).
 * 2. Everything read from the file is checked before it is used. Malformed data causes KV_ECORRUPT
 *    with the file and the offset.
 * 3. The code that uses the entries checks whether their kinds are valid.
 */
#ifndef KVI_SSTABLE_TABLE_H
#define KVI_SSTABLE_TABLE_H

#include "engine/sstable/block.h"
#include "engine/sstable/cursor.h"
#include "engine/sstable/expiry.h"
#include "engine/sstable/table_builder.h"

typedef struct kvi_sst_table kvi_sst_table;

/** Reads the footer, index, filter and meta block. On success the table owns file and closes it
 *  later; on failure file still belongs to the caller. KV_EFORMAT: the table is intact, but has
 *  an unknown table format. */
int kvi_sst_table_open(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                       kvi_sst_table **out) KVI_NODISCARD;
/** Like kvi_sst_table_open(), with a limit on memory. If the index and the filter would take more
 *  than whole_max bytes and are partitioned, the table is opened in pieces: they are read on
 *  demand, through the cache. */
int kvi_sst_table_open_within(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                              size_t whole_max, kvi_sst_table **out) KVI_NODISCARD;
/** These two functions prefetch what kvi_sst_table_open_within() will read.
 *  kvi_sst_table_prefetch_tail() prefetches the end of the file. kvi_sst_table_prefetch_parts()
 *  waits for the footer, and prefetches the other parts. It returns the stored length of the index
 *  and the filter if it has prefetched them, and otherwise 0. */
void kvi_sst_table_prefetch_tail(kvi_os_file *file, uint64_t file_size);
size_t kvi_sst_table_prefetch_parts(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                                    size_t whole_max);
/** Opens a table for which kvi_sst_table_open() has returned KV_ECORRUPT. The parts that can still
 *  be found are read like those of any table, and reads of the others return KV_ECORRUPT.
 *  `recorded` supplies the table's number of entries, and its smallest and largest key. The table's
 *  meta block is not read. */
int kvi_sst_table_open_damaged(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                               const kvi_sst_built *recorded, kvi_sst_table **out) KVI_NODISCARD;
/** Tries to map the file of a table from kvi_sst_table_open_within(), before other threads use it.
 *  From then on, a read uses the mapping if its result may enter the cache, and if it reads a
 *  single short data block or a single short piece of the index or the filter. A reader that must
 *  not wait does not use the mapping. A read from the mapping can raise SIGBUS (os/fs.h). */
void kvi_sst_table_map(kvi_sst_table *t);
/** Starts to measure the decompression cost of the table. Whenever a reader decompresses a small
 *  data block with Huffman codes, the block's stored length is added to *bytes. Readers that bypass
 *  the cache do not count. Calls decoded_often of the kvi_sst_env when *bytes reaches limit. Called
 *  before other threads use the table. *bytes must outlive the table. */
void kvi_sst_table_count_decoding(kvi_sst_table *t, _Atomic uint64_t *bytes, uint64_t limit);
/** NULL is allowed. */
void kvi_sst_table_close(kvi_sst_table *t);

/** Returns whether err of a read means damage: corrupt data, or a file that cannot be read. Other
 *  errors concern the process, for example a lack of memory. */
static inline bool kvi_sst_is_damage(int err)
{
    return err == KV_ECORRUPT || err == KV_EIO || err == KV_EACCES;
}

#define KVI_SST_KEY_TEXT 128u

/** Formats a key for error details and logs, and returns out. The key is quoted, without its
 *  internal prefix, and truncated if it is long. Bytes that are not printable appear as \\xNN. */
const char *kvi_sst_key_text(const kvi_sst_env *ctx, kvi_slice key, char out[KVI_SST_KEY_TEXT]);

/** Appends the range of affected keys to the thread's error detail for err. Returns err. */
int kvi_sst_append_key_range(const kvi_sst_env *ctx, kvi_slice from, kvi_slice upto, int err);

/** Returns the number of bytes that were charged to the memory budget when the table was opened. */
size_t kvi_sst_table_memory(const kvi_sst_table *t);

/** Returns whether the table keeps its whole index and filter in memory, but could be reopened to
 *  read them in pieces. */
bool kvi_sst_table_can_shrink(const kvi_sst_table *t);

/** Removes all blocks of the table from the cache, because its file is about to be deleted. */
void kvi_sst_table_drop_cached(const kvi_sst_table *t);

/** The contents of the meta block. The slices belong to the table. */
typedef struct kvi_sst_meta {
    uint64_t entries, deletes, seq_min, seq_max, raw_bytes;
    uint32_t format; /* table format, from the footer; 0: the footer is damaged */
    kvi_slice smallest, largest;
    kvi_sst_expiry expiry;
    bool loose;
    /* The directories that list the pieces of the index and of the filter; empty if not
     * partitioned. */
    kvi_slice index_pieces, filter_pieces;
} kvi_sst_meta;
const kvi_sst_meta *kvi_sst_table_meta(const kvi_sst_table *t);
/** Reads `expiry` and the flag `loose` (the table is compressed less, for faster reads) from the
 *  meta block of a file, without opening the table. file is borrowed. The other fields of *out are
 *  0. */
int kvi_sst_meta_read(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                      kvi_sst_meta *out) KVI_NODISCARD;

/** Returns whether the table has missing ranges: blocks that were already lost when it was written
 *  (table_format.h), or that cannot be found now. */
bool kvi_sst_table_has_missing_ranges(const kvi_sst_table *t);

/** Sets *before to the number of data blocks before the one that may contain key, and *all to the
 *  table's number of data blocks. May read the disk. */
int kvi_sst_table_blocks_before(const kvi_sst_table *t, kvi_slice key, uint32_t *before,
                                uint32_t *all) KVI_NODISCARD;

/** Which parts of a table a get may wait for if they are not in memory. If the get needs a part
 *  that it may not wait for, it prefetches the part and returns KVI_AGAIN. */
enum kvi_sst_wait {
    KVI_SST_WAIT_ALWAYS,
    KVI_SST_WAIT_NEVER,
    KVI_SST_WAIT_NO_FILE, /* does not even read from the OS page cache, and prefetches nothing */
    /* A thread that may block can repeat a get with the following modes in turn. Each mode waits
     * for more of the table to be read from disk. */
    KVI_SST_WAIT_LATER,  /* this stage does not wait for the disk yet */
    KVI_SST_WAIT_FILTER, /* waits for the piece of the filter */
    KVI_SST_WAIT_INDEX,  /* waits for the piece of the index, and skips the filter */
    KVI_SST_WAIT_DATA    /* waits for the piece of the index, and for the data block */
};

typedef struct kvi_sst_get_info {
    /* after KVI_AGAIN: what a retry must be allowed to wait for, to make progress. */
    enum kvi_sst_wait missing;
    bool filter_asked, filter_no;
    bool peeked; /* the block was in the cache; the cache has not counted the hit yet */
    /* Input; may be NULL. Called before the first use of the file. If the callback leaves the
     * caller's memory reclamation epoch, the callback must keep the table open and set
     * `outside`. */
    void (*before_io)(struct kvi_sst_get_info *self);
    bool outside; /* input: the caller is outside the epoch, so it needs a block reference */
} kvi_sst_get_info;

typedef struct kvi_sst_found {
    bool found;
    bool owned; /* the caller owns a reference to block; otherwise the block is borrowed */
    uint64_t tag;
    kvi_slice value; /* points into block */
    /* NULL: the value is in the mapped file, and valid until the table is closed. */
    kvi_sst_block *block;
} kvi_sst_found;

/** Finds the newest entry of key with tag <= max_tag. hash is the hash of key with the store's
 *  filter seed. Sets *info even if it fails. Reads at most one data block. If the block is
 *  borrowed, the caller must finish using it or take a reference before it leaves the epoch of the
 *  table's context. */
int kvi_sst_table_get(kvi_sst_table *t, kvi_slice key, uint64_t hash, uint64_t max_tag,
                      enum kvi_sst_wait wait, kvi_sst_found *out, kvi_sst_get_info *info)
    KVI_NODISCARD;

/** Returns whether the table has a filter that may contain a key with this hash. Returns false if
 *  it cannot read the filter or, with memory_only, would have to wait for the disk. */
bool kvi_sst_table_filter_has(const kvi_sst_table *t, uint64_t hash, bool memory_only);

#define KVI_SST_SCAN_AHEAD (64u << 10) /* the most bytes that a scan reads at once */

/** Prefetches what a scan of a range reads first. Never waits. Returns false if the index is not in
 *  memory, in which case only the index was prefetched. */
bool kvi_sst_table_prefetch(const kvi_sst_table *t, kvi_slice from, kvi_slice to, bool backward);

/** How a cursor reads. CACHED: through the cache. BYPASS_CACHE: with large reads from the disk, for
 *  compaction and verification. SKIP_DAMAGED: like CACHED, but skips damaged blocks. ONE_PASS:
 *  like CACHED, but adds no block to the cache. CACHE_ONLY: a move that needs the file fails with
 *  KVI_AGAIN. */
enum kvi_sst_scan {
    KVI_SST_CACHED,
    KVI_SST_BYPASS_CACHE,
    KVI_SST_SKIP_DAMAGED,
    KVI_SST_ONE_PASS,
    KVI_SST_CACHE_ONLY
};

/* Maximum bytes that a KVI_SST_BYPASS_CACHE cursor reads at once. */
#define KVI_SST_READAHEAD (UINT32_C(256) << 10)

/** Creates a cursor over the table, which must stay open until the cursor is closed. */
int kvi_sst_table_cursor(kvi_sst_table *t, enum kvi_sst_scan how, kvi_cursor **out) KVI_NODISCARD;

/** Moves a cursor of kvi_sst_table_cursor() to the entry that lies at the fraction `share` of the
 *  table's bytes, from 0 to below 1. Entries count by their compressed size. Sets *end to the
 *  fraction at which that entry ends. Reads one data block. */
int kvi_sst_table_cursor_seek_share(kvi_cursor *c, double share, double *end) KVI_NODISCARD;

/** Returns the payload and the zstd frames of the current block of a KVI_SST_BYPASS_CACHE cursor,
 *  valid until the next move. block is the cursor's `block` field. The frames are empty if the
 *  block is stored in another form, or if they are no longer in memory. */
kvi_sst_packed kvi_sst_table_cursor_packed(struct kvi_sst_block_cursor *block);

/** Switches a cursor to another table of the same store, which must stay open until the cursor is
 *  closed. The previous table is no longer used. The cursor is not valid afterwards. */
void kvi_sst_table_cursor_set_table(kvi_cursor *c, const kvi_sst_table *t);

#endif
