/*
 * Spans: the fast path by which an iterator steps forward within one block. A span consists of the
 * entries after the current one that come before the entries of all other sources, before the upper
 * bound, and before the next edge of a range tombstone. Each of these limits is converted once to a
 * *head*, a number made of the first key bytes after the block's common prefix
 * (sstable/block_entry.h). A step then compares two numbers, and moves only the block's cursor
 * (sstable/cursor.h, invariant 7).
 *
 * 1. A step returns only a visible value that has no expiry time, is not large, and has another key
 *    than the entry before it. At any other entry the step changes nothing, and the general move of
 *    iter.c continues.
 * 2. `span` is valid only at ITER_ON_ENTRY. Each general move that ends at ITER_ON_ENTRY sets
 *    `span`.
 * 3. Entries that writers add to a memtable meanwhile are too new, so they do not end a span.
 *
 * Inline, because scans spend most of their time here. Called by iter.c, on the iterator's thread.
 */
#ifndef KVI_LSM_ITER_SPAN_H
#define KVI_LSM_ITER_SPAN_H

#include "engine/lsm/iter/iter_impl.h"
#include "system/base/shortcut.h"

/** Ends the span before `key`. `key` is never below the current entry. So if `key` lacks the
 *  block's common prefix, it is above the whole block, and the span stays unchanged. */
static inline void kvi_lsm_span_limit(kvi_lsm_span *s, kvi_slice key)
{
    size_t skip = s->block->layout.skip;

    if (key.len >= skip && kvi_bytes_cmp(key.data, s->block->c.key.data, skip) == 0)
        s->head_limit = kvi_min_u64(s->head_limit, kvi_sst_head(key, skip));
}

/** Called after a move in iter.c has returned an entry. Determines which of the next entries in the
 *  same block the fast path, kvi_lsm_span_step(), may return. That move must have checked the entry
 *  against the range tombstones (it->filter), because the check positions each part of the filter
 *  at the entry's key. */
static inline void kvi_lsm_span_begin(kvi_lsm_iter *it)
{
    kvi_sst_block_cursor *b = it->c->block;
    kvi_lsm_span *s = &it->span;

    s->block = NULL;
    /* Only a malformed block has a key that is shorter than its common prefix. */
    if (!b || it->lent || b->at + 1 == b->layout.count || b->c.key.len < b->layout.skip ||
        !kvi_shortcut(it->l->env.shortcuts, KVI_SHORTCUT_STEP_IN_BLOCK))
        return;
    *s = (kvi_lsm_span){.block = b, .head_limit = UINT64_MAX};
    if (it->c->second)
        kvi_lsm_span_limit(s, it->c->second->key);
    if (kvi_sst_layout_head(&b->layout, b->at + 1) >= s->head_limit) {
        s->block = NULL; /* the span is empty, as is usual if the sources interleave */
        return;
    }
    if (it->to.len > 0)
        kvi_lsm_span_limit(s, kvi_buf_slice(&it->to));
    for (uint32_t i = 0; i < it->filter.count; i++) {
        const struct kvi_lsm_range_filter_part *part = &it->filter.of[i];

        s->seq_min = kvi_max_u64(s->seq_min, part->newest);
        if (part->place < part->ranges->edge_count)
            kvi_lsm_span_limit(s, part->ranges->edges[part->place]);
    }
}

/** Moves to the next entry of the span, the entries that the current block alone can supply, and
 *  returns it in *out without a copy. Returns false if the span has ended. Called after
 *  kvi_lsm_iter_enter(). */
static inline bool kvi_lsm_span_step(kvi_lsm_iter *it, kvi_lsm_entry *out)
{
    kvi_sst_block_cursor *b;
    kvi_sst_entry e;
    uint32_t at, head;
    uint64_t seq;

    /* `asked` means that another thread wants this iterator's view released. That thread may change
     * `place` and free the block. */
    if (atomic_load_explicit(&it->asked, memory_order_acquire) || it->place != ITER_ON_ENTRY)
        return false;
    b = it->span.block;
    if (!b || b->at + 1 == b->layout.count)
        return false;
    at = b->at + 1;
    head = kvi_sst_layout_head(&b->layout, at);
    if (head >= it->span.head_limit || !kvi_sst_layout_entry(&b->layout, at, &e))
        return false;
    seq = kvi_tag_seq(e.tag);
    if (seq > it->seq || seq < it->span.seq_min)
        return false;
    if (kvi_tag_kind(e.tag) != KVI_KIND_PUT || e.value.len > KVI_LSM_ITER_VALUE_KEPT_MAX)
        return false;
    if (head == kvi_sst_layout_head(&b->layout, b->at) && kvi_slice_eq(e.key, b->c.key))
        return false;
    kvi_sst_block_cursor_lend(b, at, &e);
    kvi_sst_block_cursor_prefetch(b);
    kvi_lsm_iter_count_step(it);
    if (out)
        *out = (kvi_lsm_entry){e.key, e.value, 0, seq};
    return true;
}

#endif
