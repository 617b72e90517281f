/*
 * Opens and closes a table (table.h). The index of an intact table is loaded as a whole or in
 * pieces. The index of a damaged table is rebuilt.
 */
#include "engine/sstable/block_cache.h"
#include "engine/sstable/table_pieces.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/prefetch.h"

/* Bytes at the end of a table that are prefetched before it is opened. They usually include the
 * meta block, and all of an index that is not partitioned. */
#define TAIL_BYTES (16u << 10)

static int make_index(kvi_sst_table *t)
{
    int err = kvi_sst_index_init(&t->index, t->ctx, kvi_sst_block_raw(t->index_block), t->data_end);

    return err == KV_ECORRUPT ? kvi_sst_table_bad_index(t) : err;
}

/* Frees the table, but not its file or its substitute. The substitute is a second instance of the
 * table, with a rebuilt index (table_pieces.h). */
static void release(kvi_sst_table *t)
{
    for (uint32_t i = 0; i < t->index.count; i++) {
        kvi_sst_block_location *place = &t->index.places[i];

        /* The load has acquire order: if the cache has just cleared the slot, the cache's store
         * must happen before this thread frees the slot. */
        if (atomic_load_explicit(&place->slot.block, memory_order_acquire))
            kvi_sst_cache_detach(t->ctx->cache, t->file_no, place->offset, &place->slot);
    }
    kvi_sst_pieces_close(t);
    kvi_sst_index_deinit(&t->index, t->ctx);
    kvi_sst_table_release_parts(t);
    kvi_budget_release(t->ctx->budget, KVI_BUDGET_TABLE, sizeof *t);
    kvi_mem_free(t->ctx->mem, t);
}

static int read_parts(kvi_sst_table *t, size_t whole_max)
{
    kvi_sst_parts f = {0};
    int err = kvi_sst_table_read_footer(t, &f);

    if (!err)
        err = kvi_sst_table_read_meta(t, f.meta);
    if (!err && t->meta.index_pieces.len > 0)
        err = kvi_sst_pieces_open(t, &f);
    if (err || (t->pieces && t->pieces->whole_bytes > whole_max))
        return err;
    kvi_sst_pieces_close(t);
    err = kvi_sst_table_read_index(t, f.index);
    if (!err)
        err = make_index(t);
    if (!err && f.filter.len > 0 && !t->ctx->ignore_filters)
        err = kvi_sst_table_read_filter(t, f.filter);
    return err;
}

/* Opens a table. For a damaged table, `left` has the table's properties as recorded earlier, and
 * the index is rebuilt. For an intact table, left is NULL. */
static int open_table(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                      const kvi_sst_built *left, size_t whole_max, kvi_sst_table **out)
{
    kvi_sst_table *t = kvi_mem_zalloc(ctx->mem, 1, sizeof *t);
    int err;

    if (!t)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a table", sizeof *t);
    kvi_budget_charge(ctx->budget, KVI_BUDGET_TABLE, sizeof *t);
    t->ctx = ctx;
    t->file = file;
    t->file_no = file_no;
    err = left ? kvi_sst_table_rebuild_index(t, left) : read_parts(t, whole_max);
    if (err) {
        release(t);
        return err;
    }
    KVI_ASSERT((t->index.count > 0 || t->pieces) && (left || t->meta_block));
    /* Report lost key ranges as damage immediately, not only when they are read. */
    if (t->index.incomplete || left)
        (void)kvi_sst_table_report_damage(t, KV_ECORRUPT);
    *out = t;
    return KV_OK;
}

int kvi_sst_table_open(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                       kvi_sst_table **out)
{
    return open_table(ctx, file, file_no, NULL, SIZE_MAX, out);
}

int kvi_sst_table_open_within(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                              size_t whole_max, kvi_sst_table **out)
{
    return open_table(ctx, file, file_no, NULL, whole_max, out);
}

void kvi_sst_table_prefetch_tail(kvi_os_file *file, uint64_t file_size)
{
    kvi_os_prefetch(file, file_size - kvi_min_u64(file_size, TAIL_BYTES), file_size);
}

size_t kvi_sst_table_prefetch_parts(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                                    size_t whole_max)
{
    kvi_sst_table t = {.ctx = ctx, .file = file, .file_no = file_no};
    kvi_sst_parts f;
    uint64_t whole;

    if (kvi_sst_table_read_footer(&t, &f) != KV_OK)
        return 0;
    /* `whole` is the size of the filter and the index on disk. Both are larger in memory, so the
     * open may still decide not to load them after this prefetch. */
    whole = f.meta.offset - t.data_end;
    if (whole > whole_max)
        whole = 0;
    kvi_os_prefetch(file, f.meta.offset - whole, f.at);
    return (size_t)whole;
}

int kvi_sst_table_open_damaged(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                               const kvi_sst_built *recorded, kvi_sst_table **out)
{
    return open_table(ctx, file, file_no, recorded, SIZE_MAX, out);
}

void kvi_sst_table_map(kvi_sst_table *t)
{
    KVI_ASSERT(!t->gaps);
    t->mapping = t->file->ops->mapping;
    if (t->mapping)
        t->mapping->map(t->file);
}

int kvi_sst_table_substitute(const kvi_sst_table *t, const kvi_sst_table **out)
{
    const kvi_sst_meta *m = &t->meta;
    const kvi_sst_built recorded = {
        .entries = m->entries, .smallest = m->smallest, .largest = m->largest};
    kvi_sst_table *mine = NULL, *first = atomic_load(&t->pieces->substitute);
    int err = first ? KV_OK : open_table(t->ctx, t->file, t->file_no, &recorded, SIZE_MAX, &mine);

    if (kvi_sst_is_damage(err))
        err = kvi_sst_append_key_range(t->ctx, m->smallest, m->largest, err);
    if (err)
        return kvi_sst_table_report_damage(t, err);
    if (mine && atomic_compare_exchange_strong(&t->pieces->substitute, &first, mine))
        first = mine;
    else if (mine)
        release(mine);
    *out = first;
    return KV_OK;
}

void kvi_sst_table_close(kvi_sst_table *t)
{
    kvi_sst_table *substitute;
    kvi_os_file *file;

    if (!t)
        return;
    file = t->file;
    substitute = t->pieces ? atomic_load(&t->pieces->substitute) : NULL;
    if (substitute)
        release(substitute);
    release(t);
    (void)file->ops->close(file); /* an error is harmless, because the file was only read */
}
