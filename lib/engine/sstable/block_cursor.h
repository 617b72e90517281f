/*
 * A cursor over one uncompressed payload. Code that iterates over a table embeds it by value. Its
 * functions are inline because scans spend most of their time here. One thread.
 *
 * 1. The payload is borrowed and checked during the iteration. Malformed bytes cause KV_ECORRUPT,
 *    never an out-of-bounds read or an endless loop. The caller, which knows the file, sets the
 *    thread's error detail. The order of entries is not checked.
 * 2. The current entry points into the payload. The cursor allocates nothing.
 */
#ifndef KVI_SSTABLE_BLOCK_CURSOR_H
#define KVI_SSTABLE_BLOCK_CURSOR_H

#include "engine/sstable/block_search.h"
#include "engine/sstable/cursor.h"
#include "system/base/check.h"

/* A forward step prefetches the entries this many bytes ahead. */
#define KVI_SST_PREFETCH_BYTES 768u

/** A zeroed struct is a cursor over an empty payload. */
typedef struct kvi_sst_block_cursor {
    kvi_cursor c; /* the current entry; its ops belong to the code that embeds this cursor */
    kvi_sst_layout layout;
    uint32_t at; /* index of the current entry */
} kvi_sst_block_cursor;

/** Switches to another payload, which may be empty. The cursor is not valid until it is positioned.
 *  KV_ECORRUPT: the payload's header is malformed, and the cursor has no entries. */
KVI_NODISCARD static inline int kvi_sst_block_cursor_set(kvi_sst_block_cursor *bc, kvi_slice raw)
{
    bc->c.valid = false;
    bc->layout = (kvi_sst_layout){NULL, 0, 0, 0};
    return raw.len == 0 || kvi_sst_layout_open(raw, &bc->layout) ? KV_OK : KV_ECORRUPT;
}

static inline void kvi_sst_block_cursor_lend(kvi_sst_block_cursor *bc, uint32_t at,
                                             const kvi_sst_entry *e)
{
    bc->c.key = e->key;
    bc->c.tag = e->tag;
    bc->c.value = e->value;
    bc->c.valid = true;
    bc->at = at;
}

/** Prefetches two cache lines, about one short entry, that the cursor will read in later forward
 *  steps. */
static inline void kvi_sst_block_cursor_prefetch(const kvi_sst_block_cursor *bc)
{
    const uint8_t *ahead = kvi_slice_bytes(bc->c.key) + KVI_SST_PREFETCH_BYTES;

    KVI_PREFETCH(ahead);
    KVI_PREFETCH(ahead + KVI_CACHE_LINE);
}

/** Moves to entry i. After an error, or if i is past the last entry, the cursor is not valid. */
KVI_NODISCARD static inline int kvi_sst_block_cursor_to(kvi_sst_block_cursor *bc, uint32_t i)
{
    kvi_sst_entry e;

    bc->c.valid = false;
    if (i >= bc->layout.count)
        return KV_OK;
    if (!kvi_sst_layout_entry(&bc->layout, i, &e))
        return KV_ECORRUPT;
    kvi_sst_block_cursor_lend(bc, i, &e);
    return KV_OK;
}

KVI_NODISCARD static inline int kvi_sst_block_cursor_first(kvi_sst_block_cursor *bc)
{
    return kvi_sst_block_cursor_to(bc, 0);
}

KVI_NODISCARD static inline int kvi_sst_block_cursor_last(kvi_sst_block_cursor *bc)
{
    /* Without entries, the index wraps around, and the cursor becomes invalid. */
    return kvi_sst_block_cursor_to(bc, bc->layout.count - 1);
}

KVI_NODISCARD static inline int kvi_sst_block_cursor_next(kvi_sst_block_cursor *bc)
{
    KVI_ASSERT(bc->c.valid);
    return kvi_sst_block_cursor_to(bc, bc->at + 1);
}

KVI_NODISCARD static inline int kvi_sst_block_cursor_prev(kvi_sst_block_cursor *bc)
{
    KVI_ASSERT(bc->c.valid);
    /* At the first entry, the index wraps around, and the cursor becomes invalid. */
    return kvi_sst_block_cursor_to(bc, bc->at - 1);
}

/** Moves to the first entry at or after (key, tag). */
KVI_NODISCARD static inline int kvi_sst_block_cursor_seek(kvi_sst_block_cursor *bc, kvi_slice key,
                                                          uint64_t tag)
{
    kvi_sst_position p;
    int err = kvi_sst_layout_search(&bc->layout, key, tag, &p);

    bc->c.valid = false;
    if (!err && p.at < bc->layout.count)
        kvi_sst_block_cursor_lend(bc, p.at, &p.entry);
    return err;
}

#endif
