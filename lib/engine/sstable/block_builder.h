/*
 * Builds the uncompressed payload of a data or index block from entries that are added in order.
 * One thread.
 *
 * 1. Entries are added in strictly ascending order. The table builder, which sees all entries,
 *    asserts that.
 * 2. Entries are written at their final position, after a gap for the slots, so finishing the block
 *    moves nothing.
 * 3. A failed add leaves the payload unchanged.
 * 4. There is space for a trailer after the payload, so a large block can be written from this
 *    buffer.
 */
#ifndef KVI_SSTABLE_BLOCK_BUILDER_H
#define KVI_SSTABLE_BLOCK_BUILDER_H

#include "engine/sstable/tag.h"
#include "system/base/buf.h"

typedef struct kvi_sst_block_builder {
    /* The first `gap` bytes are reserved for the header and the slots; the entries follow. */
    kvi_buf bytes;
    kvi_buf places; /* u32 for each entry: its offset after the gap */
    /* Bytes reserved before the entries: 0, or enough for the payload's header and a slot for each
     * entry. */
    size_t gap;
    uint32_t count;
} kvi_sst_block_builder;

void kvi_sst_block_builder_init(kvi_sst_block_builder *b, const kvi_mem *mem);
void kvi_sst_block_builder_deinit(kvi_sst_block_builder *b);

/** Adds a copy of the entry. KV_ENOMEM; KV_ETOOBIG: the payload would exceed KVI_SST_BLOCK_MAX. */
int kvi_sst_block_builder_add(kvi_sst_block_builder *b, kvi_slice key, uint64_t tag,
                              kvi_slice value) KVI_NODISCARD;

/** Returns the length of the payload if it were finished now. */
size_t kvi_sst_block_builder_len(const kvi_sst_block_builder *b);

/** Completes the payload and returns it. The payload belongs to the builder and is valid until the
 *  builder is reset, which must be the next call. If there are entries, the payload is followed by
 *  KVI_SST_TRAILER_LEN bytes of space for a trailer. */
kvi_slice kvi_sst_block_builder_finish(kvi_sst_block_builder *b);

/** Copies the finished payload raw to out, and inserts `pad` zero bytes between the slots and the
 *  first entry. */
int kvi_sst_block_pad(kvi_slice raw, size_t pad, kvi_buf *out) KVI_NODISCARD;

void kvi_sst_block_builder_reset(kvi_sst_block_builder *b);

/** Replaces key, the last one of a block, by a shorter one that sorts after it and before next, the
 *  first key of the next block. Returns false and keeps key if there is no such key. */
bool kvi_sst_shorten_key(kvi_buf *key, kvi_slice next);

#endif
