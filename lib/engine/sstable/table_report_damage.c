/*
 * Reports damaged tables and the affected keys, to the engine and in the thread's error detail
 * (table.h, table_read.h).
 */
#include <stdio.h>
#include <string.h>

#include "engine/sstable/table_read.h"
#include "system/base/error.h"
#include "system/base/key_text.h"

static_assert(KVI_SST_KEY_TEXT >= KVI_KEY_TEXT_MAX, "the text of any key fits");

int kvi_sst_table_report_damage(const kvi_sst_table *t, int err)
{
    if (KVI_UNLIKELY(kvi_sst_is_damage(err)) && t->ctx->damaged)
        t->ctx->damaged(t->ctx->user, t->file_no);
    return err;
}

int kvi_sst_table_bad_index(const kvi_sst_table *t)
{
    return kvi_sst_block_corrupt(t->file_no, t->index_at.offset, KVI_SST_INDEX,
                                 "its entries are malformed");
}

int kvi_sst_table_bad_data(const kvi_sst_table *t, uint64_t offset)
{
    return kvi_sst_block_corrupt(t->file_no, offset, KVI_SST_DATA, "its entries are malformed");
}

const char *kvi_sst_key_text(const kvi_sst_env *ctx, kvi_slice key, char out[KVI_SST_KEY_TEXT])
{
    size_t from = ctx->internal_prefix_len ? ctx->internal_prefix_len(key) : 0;

    if (ctx->crypt) {
        (void)snprintf(out, KVI_SST_KEY_TEXT, "(%zu bytes)", key.len - kvi_min_size(from, key.len));
        return out;
    }
    if (from >= key.len)
        return kvi_key_text(kvi_slice_of(NULL, 0), out);
    return kvi_key_text(kvi_slice_of(kvi_slice_bytes(key) + from, key.len - from), out);
}

/** Returns the index's key for the block, which is not less than any key in the block. */
static kvi_slice end_of(const kvi_sst_table *t, uint32_t block)
{
    kvi_sst_entry e = {{NULL, 0}, {NULL, 0}, 0};

    /* Cannot fail: the index was verified. */
    (void)kvi_sst_layout_entry(&t->index.layout, block, &e);
    return e.key;
}

int kvi_sst_append_key_range(const kvi_sst_env *ctx, kvi_slice from, kvi_slice upto, int err)
{
    char why[KVI_ERROR_DETAIL_MAX], first[KVI_SST_KEY_TEXT], last[KVI_SST_KEY_TEXT];

    (void)snprintf(why, sizeof why, "%s", kvi_error_detail());
    return kvi_error_set(err, "%s; it has the keys from %s to %s", why,
                         kvi_sst_key_text(ctx, from, first), kvi_sst_key_text(ctx, upto, last));
}

int kvi_sst_table_report_block(const kvi_sst_table *t, uint32_t block, int err)
{
    if (!kvi_sst_is_damage(err))
        return err;
    err = kvi_sst_append_key_range(t->ctx, block > 0 ? end_of(t, block - 1) : t->meta.smallest,
                                   end_of(t, block), err);
    return kvi_sst_table_report_damage(t, err);
}
