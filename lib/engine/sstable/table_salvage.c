/*
 * Reads the intact parts of a damaged table; see the header for the contract.
 */
#include "engine/sstable/table_salvage.h"

#include "system/base/check.h"
#include "system/base/error.h"

int kvi_sst_table_salvage_open(kvi_sst_table_salvage *s, const kvi_sst_env *ctx, kvi_os_file *file,
                               uint64_t file_no, const kvi_sst_built *recorded)
{
    int err;

    *s = (kvi_sst_table_salvage){.t = {.ctx = ctx, .file = file, .file_no = file_no}};
    err = kvi_sst_table_rebuild_index(&s->t, recorded);
    if (err)
        kvi_sst_table_salvage_close(s);
    return err;
}

void kvi_sst_table_salvage_close(kvi_sst_table_salvage *s)
{
    kvi_sst_block_unref(s->block);
    s->block = NULL;
    kvi_sst_index_deinit(&s->t.index, s->t.ctx);
    kvi_sst_table_release_parts(&s->t);
}

kvi_sst_fence kvi_sst_table_salvage_fence(const kvi_sst_table_salvage *s, uint32_t block)
{
    kvi_sst_entry e = {{NULL, 0}, {NULL, 0}, 0};
    bool whole = kvi_sst_layout_entry(&s->t.index.layout, block, &e);

    KVI_ASSERT(whole); /* the index was verified */
    return (kvi_sst_fence){e.key, e.tag};
}

kvi_slice kvi_sst_table_salvage_filter(const kvi_sst_table_salvage *s)
{
    return s->t.filter ? kvi_sst_block_raw(s->t.filter) : kvi_slice_of(NULL, 0);
}

bool kvi_sst_table_salvage_is_lost(const kvi_sst_table_salvage *s, uint32_t block)
{
    kvi_sst_handle at = kvi_sst_index_handle(&s->t.index, block);
    kvi_sst_block *b;
    int err = KV_ECORRUPT;

    if (at.len == KVI_SST_LOST_LEN)
        err = kvi_sst_block_read(s->t.ctx, s->t.file, s->t.file_no, at, KVI_SST_LOST,
                                 KVI_BUDGET_WORK, &b);
    if (!err)
        kvi_sst_block_unref(b);
    return err == KV_OK;
}

/* Returns whether the entries are sorted and lie between the upper bounds (fences) that the index
 * gives for the previous block and for this one. */
static bool in_order(kvi_sst_table_salvage *s, uint32_t block)
{
    kvi_sst_block_cursor *bc = &s->entries;
    kvi_sst_fence end = kvi_sst_table_salvage_fence(s, block), last = {{NULL, 0}, 0};
    bool any = block > 0;
    int err = kvi_sst_block_cursor_first(bc);

    if (any)
        last = kvi_sst_table_salvage_fence(s, block - 1);
    if (err || !bc->c.valid)
        return false;
    while (!err && bc->c.valid) {
        if ((any && kvi_entry_cmp(last.key, last.tag, bc->c.key, bc->c.tag) >= 0) ||
            !kvi_kind_known(kvi_tag_kind(bc->c.tag)))
            return false;
        last = (kvi_sst_fence){bc->c.key, bc->c.tag};
        any = true;
        err = kvi_sst_block_cursor_next(bc);
    }
    return !err && kvi_entry_cmp(last.key, last.tag, end.key, end.tag) <= 0;
}

int kvi_sst_table_salvage_read(kvi_sst_table_salvage *s, uint32_t block)
{
    kvi_sst_handle at = kvi_sst_index_handle(&s->t.index, block);
    int err;

    KVI_ASSERT(block < s->t.index.count);
    kvi_sst_block_unref(s->block);
    s->block = NULL;
    s->entries = (kvi_sst_block_cursor){0};
    err = kvi_sst_table_check_gap(&s->t, block);
    if (!err)
        err = kvi_sst_block_read(s->t.ctx, s->t.file, s->t.file_no, at, KVI_SST_DATA,
                                 KVI_BUDGET_WORK, &s->block);
    if (err)
        return err;
    err = kvi_sst_block_cursor_set(&s->entries, kvi_sst_block_raw(s->block));
    if (!err && in_order(s, block))
        return kvi_sst_block_cursor_first(&s->entries);
    s->entries = (kvi_sst_block_cursor){0};
    return kvi_sst_table_bad_data(&s->t, at.offset);
}
