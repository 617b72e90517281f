/*
 * Blocks: the unit of reading, verification and caching. table_format.h documents their encoding.
 *
 * A kvi_sst_block is a block in memory. It is decompressed, verified, immutable and
 * reference-counted. A thread with a reference may read it without a lock. Its memory is charged to
 * the budget when it is created, and released under the same consumer id with the last reference.
 */
#ifndef KVI_SSTABLE_BLOCK_H
#define KVI_SSTABLE_BLOCK_H

#include <stdatomic.h>

#include "engine/sstable/table_env.h"
#include "engine/sstable/table_format.h"
#include "system/base/buf.h"
#include "system/base/epoch.h"
#include "system/base/list.h"
#include "system/os/fs.h"

typedef struct kvi_sst_handle {
    uint64_t offset;
    uint64_t len; /* stored length, including the trailer */
} kvi_sst_handle;

typedef struct kvi_sst_block kvi_sst_block;

/** Points to the cached copy of one data block of an open table, or is NULL. Only the cache writes
 *  to it (block_cache.h). */
typedef struct kvi_sst_slot {
    _Atomic(kvi_sst_block *) block;
} kvi_sst_slot;

/** The cache's fields, embedded in each block so that caching allocates nothing. The cache
 *  synchronizes access. */
typedef struct kvi_sst_cache_node {
    kvi_sst_block *chain; /* next block in the hash bucket */
    kvi_sst_slot *slot;   /* the slot that points to this block, or NULL */
    uint64_t file_no, offset;
    kvi_list queue;
    kvi_retired retired; /* defers the free after an eviction until lock-free readers are done */
    bool in_main;
    bool budget_released; /* its bytes were released from the budget, although it still exists */
} kvi_sst_cache_node;

struct kvi_sst_block {
    kvi_sst_cache_node node;
    const kvi_sst_env *ctx;
    kvi_sst_chunk *chunk; /* the chunk of ctx->arena that contains this block */
    size_t charged; /* size in memory, which the budget counts until node.budget_released is set */
    enum kvi_budget_consumer consumer; /* owner of the block's memory in the budget */
    _Atomic uint32_t refs;
    /* The fields that a cache hit uses are adjacent, directly before the data. */
    _Atomic uint8_t freq; /* requests since the block was queued, up to a small maximum */
    bool huffman;         /* the block was compressed with Huffman codes */
    uint32_t len;         /* length of data */
    uint8_t data[];       /* the decompressed payload */
};

static inline kvi_slice kvi_sst_block_raw(const kvi_sst_block *b)
{
    return kvi_slice_of(b->data, b->len);
}

/** Prefetches the part of the payload that a search reads first, the slots (table_format.h), while
 *  the block's header is being loaded. */
static inline void kvi_sst_block_prefetch(const kvi_sst_block *b)
{
    for (size_t at = 0; at < (size_t)5 * KVI_CACHE_LINE; at += KVI_CACHE_LINE)
        KVI_PREFETCH(b->data + at);
}

/** Returns the seed of a block's checksum. */
uint64_t kvi_sst_block_seed(uint64_t store_seed, uint64_t file_no, uint64_t offset,
                            enum kvi_sst_block_kind kind);

/** Returns the checksum of bytes that are stored at offset. */
uint64_t kvi_sst_block_sum(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                           enum kvi_sst_block_kind kind, kvi_slice bytes);

/** Returns KV_ECORRUPT. The thread's error detail contains the file, the offset and kind of the
 *  block, and why. */
int kvi_sst_block_corrupt(uint64_t file_no, uint64_t offset, enum kvi_sst_block_kind kind,
                          const char *why);

/** Reads, verifies and decompresses one block, and returns it with one reference for the caller.
 *  The budget counts its memory for `consumer`. If the caller knows the file's size, it must have
 *  checked that `at` lies within the file. After KV_ECORRUPT, the thread's error detail names the
 *  file and the offset. Any thread. */
int kvi_sst_block_read(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                       kvi_sst_handle at, enum kvi_sst_block_kind kind,
                       enum kvi_budget_consumer consumer, kvi_sst_block **out) KVI_NODISCARD;

/** Like kvi_sst_block_read(), for a block whose stored bytes are already in memory. Copies them. */
int kvi_sst_block_decode(const kvi_sst_env *ctx, uint64_t file_no, kvi_sst_handle at,
                         enum kvi_sst_block_kind kind, enum kvi_budget_consumer consumer,
                         kvi_slice bytes, kvi_sst_block **out) KVI_NODISCARD;

/** Creates a block with a payload of len bytes, which the caller must fill in before sharing the
 *  block. */
int kvi_sst_block_alloc(const kvi_sst_env *ctx, enum kvi_budget_consumer consumer, size_t len,
                        kvi_sst_block **out) KVI_NODISCARD;

/** Creates a block from a decompressed payload. Copies it. */
int kvi_sst_block_from_payload(const kvi_sst_env *ctx, enum kvi_budget_consumer consumer,
                               kvi_slice raw, kvi_sst_block **out) KVI_NODISCARD;

void kvi_sst_block_ref(kvi_sst_block *b);
/** Drops a reference. The last one frees the block and releases its bytes. NULL is allowed. */
void kvi_sst_block_unref(kvi_sst_block *b);

/* --- stored form -------------------------------------------------------------------------- */

/** A stored block whose checksum has been verified. */
typedef struct kvi_sst_stored {
    kvi_slice payload; /* as stored; points into the caller's bytes */
    enum kvi_sst_compression compression;
    uint32_t raw_len; /* at most KVI_SST_BLOCK_MAX; equal to payload.len if not compressed */
} kvi_sst_stored;

/** Verifies a complete stored block that was read from offset of the file. Allocates nothing. */
int kvi_sst_block_check(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                        enum kvi_sst_block_kind kind, kvi_slice bytes, kvi_sst_stored *out)
    KVI_NODISCARD;

/** Decompresses a block into raw, which receives form->raw_len bytes. Fails like
 *  kvi_sst_decompress(). */
int kvi_sst_block_restore(const kvi_sst_env *ctx, const kvi_sst_stored *form, uint8_t *raw)
    KVI_NODISCARD;

/** Creates a block in memory from its verified stored form. The stored bytes are not needed
 *  afterwards. */
int kvi_sst_block_unpack(const kvi_sst_env *ctx, uint64_t file_no, kvi_sst_handle at,
                         enum kvi_sst_block_kind kind, enum kvi_budget_consumer consumer,
                         const kvi_sst_stored *form, kvi_sst_block **out) KVI_NODISCARD;

/** Appends a stored block to out: the payload, and the trailer. The caller will write it at file
 *  offset `offset`. Unless level is KV_COMPRESS_NONE, compresses the payload if that saves at least
 *  an eighth of its size. scratch is a buffer of the caller for the compressed payload. */
int kvi_sst_block_encode(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                         enum kvi_sst_block_kind kind, int level, kvi_slice raw, kvi_buf *scratch,
                         kvi_buf *out) KVI_NODISCARD;

/** Like kvi_sst_block_encode() for a data block that kvi_sst_columns_encode() accepts. Stores it in
 *  columns, with or without zstd, if that saves an eighth. Sets *plain_len to the length that its
 *  payload would have without zstd. */
int kvi_sst_block_encode_columns(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                                 int level, kvi_slice raw, kvi_buf *scratch, kvi_buf *out,
                                 size_t *plain_len) KVI_NODISCARD;

/** Writes a trailer except for its last field, the checksum. */
void kvi_sst_block_begin_trailer(uint8_t *trailer, enum kvi_sst_block_kind kind,
                                 enum kvi_sst_compression compression, size_t raw_len);

/** Writes the trailer of a stored block directly after its payload, which must have
 *  KVI_SST_TRAILER_LEN bytes of space there. raw_len is the length before compression. */
void kvi_sst_block_put_trailer(const kvi_sst_env *ctx, uint64_t file_no, uint64_t offset,
                               enum kvi_sst_block_kind kind, uint8_t *payload, size_t len,
                               enum kvi_sst_compression compression, size_t raw_len);

#endif
