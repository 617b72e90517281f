/*
 * Reads the parts of a table other than its data blocks: footer, meta block, index and filter (see
 * table_read.h for the contract). Each part is verified before the locations in it are used.
 */
#include <inttypes.h>

#include "engine/sstable/table_read.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

/* Offsets in a footer. */
enum {
    FOOTER_INDEX = 0,
    FOOTER_FILTER = 16,
    FOOTER_META = 32,
    FOOTER_FORMAT = 48,
    FOOTER_MAGIC = 52,
    FOOTER_CHECKSUM = 56
};

static kvi_sst_handle get_handle(const uint8_t *p)
{
    return (kvi_sst_handle){kvi_get_u64(p), kvi_get_u64(p + sizeof(uint64_t))};
}

/* Returns whether the block ends exactly at `end`. */
static bool ends_at(kvi_sst_handle at, uint64_t end)
{
    return at.len >= KVI_SST_TRAILER_LEN && at.len <= end && at.offset == end - at.len;
}

/* Returns whether the parts are contiguous: data blocks, filter, index, meta block, footer. */
static bool footer_fits(const kvi_sst_parts *f)
{
    if (!ends_at(f->meta, f->at) || !ends_at(f->index, f->meta.offset))
        return false;
    if (f->filter.len == 0)
        return f->filter.offset == 0;
    return ends_at(f->filter, f->index.offset);
}

int kvi_sst_table_read_footer(kvi_sst_table *t, kvi_sst_parts *out)
{
    uint8_t bytes[KVI_SST_FOOTER_LEN];
    size_t got = 0;
    uint64_t size;
    kvi_sst_parts f;
    int err = t->file->ops->size(t->file, &size);

    if (err)
        return err;
    if (size < sizeof bytes)
        return kvi_error_set(KV_ECORRUPT,
                             "table %06" PRIu64 ".sst: %" PRIu64 " bytes are too few for a table",
                             t->file_no, size);
    f.at = size - sizeof bytes;
    err = t->file->ops->read(t->file, f.at, bytes, sizeof bytes, &got);
    if (err)
        return err;
    if (got < sizeof bytes || kvi_get_u32(bytes + FOOTER_MAGIC) != KVI_SST_MAGIC)
        return kvi_sst_block_corrupt(t->file_no, f.at, KVI_SST_FOOTER,
                                     "it is not the footer of a table");
    if (kvi_get_u64(bytes + FOOTER_CHECKSUM) !=
        kvi_hash64(bytes, FOOTER_CHECKSUM,
                   kvi_sst_block_seed(kvi_sst_store_seed(t->ctx, t->file_no), t->file_no, f.at,
                                      KVI_SST_FOOTER)))
        return kvi_sst_block_corrupt(t->file_no, f.at, KVI_SST_FOOTER,
                                     "the checksum does not match");
    t->meta.format = kvi_get_u32(bytes + FOOTER_FORMAT);
    if (t->meta.format == 0 || t->meta.format > KVI_SST_FORMAT)
        return kvi_error_set(KV_EFORMAT,
                             "table %06" PRIu64 ".sst: the file has table format %" PRIu32
                             ", but this libkv supports only 1 to %u",
                             t->file_no, t->meta.format, KVI_SST_FORMAT);
    f.index = get_handle(bytes + FOOTER_INDEX);
    f.filter = get_handle(bytes + FOOTER_FILTER);
    f.meta = get_handle(bytes + FOOTER_META);
    if (!footer_fits(&f))
        return kvi_sst_block_corrupt(t->file_no, f.at, KVI_SST_FOOTER,
                                     "the positions of the table's blocks are invalid");
    t->index_at = f.index;
    t->data_end = f.filter.len > 0 ? f.filter.offset : f.index.offset;
    KVI_ASSERT(t->data_end < f.at);
    *out = f;
    return KV_OK;
}

/* --- the meta block ----------------------------------------------------------------------- */

/* Returns the field of m for the meta block's numeric property `id`, or NULL if id is no such
 * property. */
static uint64_t *meta_number(kvi_sst_meta *m, uint32_t id)
{
    switch (id) {
    case KVI_SST_META_ENTRIES:
        return &m->entries;
    case KVI_SST_META_DELETES:
        return &m->deletes;
    case KVI_SST_META_SEQ_MIN:
        return &m->seq_min;
    case KVI_SST_META_SEQ_MAX:
        return &m->seq_max;
    case KVI_SST_META_RAW_BYTES:
        return &m->raw_bytes;
    default:
        return NULL;
    }
}

/* Returns the field of m for the meta block's time property `id`, or NULL if id is no such
 * property. */
static int64_t *meta_time(kvi_sst_meta *m, uint32_t id)
{
    if (id == KVI_SST_META_STALE_MS)
        return &m->expiry.stale_ms;
    return id == KVI_SST_META_DEAD_MS ? &m->expiry.dead_ms : NULL;
}

/* Stores one property. Returns false if a number has the wrong length. */
static bool meta_take(kvi_sst_meta *m, uint32_t id, kvi_slice bytes)
{
    uint64_t *number = meta_number(m, id);
    int64_t *ms = meta_time(m, id);

    if (number) {
        if (bytes.len != sizeof *number)
            return false;
        *number = kvi_get_u64(bytes.data);
    } else if (ms) {
        if (bytes.len != sizeof *ms)
            return false;
        *ms = (int64_t)kvi_get_u64(bytes.data);
    } else if (id == KVI_SST_META_SMALLEST) {
        m->smallest = bytes;
    } else if (id == KVI_SST_META_LARGEST) {
        m->largest = bytes;
    } else if (id == KVI_SST_META_INDEX_PIECES) {
        m->index_pieces = bytes;
    } else if (id == KVI_SST_META_FILTER_PIECES) {
        m->filter_pieces = bytes;
    } else if (id == KVI_SST_META_LOOSE) {
        m->loose = true;
    }
    return true;
}

/* Parses all properties. Returns false if they are malformed or a required one is missing. */
static bool meta_parse(kvi_slice raw, kvi_sst_meta *m)
{
    const uint8_t *p = raw.data;
    const uint8_t *end = p + raw.len;
    uint32_t last_id = 0;
    unsigned ours = 0; /* number of properties with ids from 1 to KVI_SST_META_LARGEST */

    while (p < end) {
        uint32_t id, len;

        p = kvi_get_varint32(p, end, &id);
        if (p)
            p = kvi_get_varint32(p, end, &len);
        if (!p || len > (size_t)(end - p) || id <= last_id ||
            !meta_take(m, id, kvi_slice_of(p, len)))
            return false;
        if (id <= KVI_SST_META_LARGEST)
            ours++;
        last_id = id;
        p += len;
    }
    return ours == KVI_SST_META_LARGEST;
}

static bool meta_is_valid(const kvi_sst_meta *m)
{
    return m->entries > 0 && m->deletes <= m->entries && m->seq_min <= m->seq_max &&
           m->seq_max <= KVI_SEQ_MAX && kvi_slice_cmp(m->smallest, m->largest) <= 0 &&
           m->expiry.stale_ms >= 0 && m->expiry.dead_ms >= 0;
}

/* --- the other parts ---------------------------------------------------------------------- */

static int read_part(const kvi_sst_table *t, kvi_sst_handle at, enum kvi_sst_block_kind kind,
                     kvi_sst_block **out)
{
    return kvi_sst_block_read(t->ctx, t->file, t->file_no, at, kind, KVI_BUDGET_TABLE, out);
}

int kvi_sst_table_read_meta(kvi_sst_table *t, kvi_sst_handle at)
{
    int err = read_part(t, at, KVI_SST_META, &t->meta_block);

    if (err)
        return err;
    if (!meta_parse(kvi_sst_block_raw(t->meta_block), &t->meta) || !meta_is_valid(&t->meta))
        return kvi_sst_block_corrupt(t->file_no, at.offset, KVI_SST_META,
                                     "its properties are inconsistent");
    return KV_OK;
}

int kvi_sst_meta_read(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                      kvi_sst_meta *out)
{
    kvi_sst_table t = {.ctx = ctx, .file = file, .file_no = file_no};
    kvi_sst_parts parts = {};
    int err = kvi_sst_table_read_footer(&t, &parts);

    if (!err)
        err = kvi_sst_table_read_meta(&t, parts.meta);
    if (!err)
        *out = (kvi_sst_meta){.expiry = t.meta.expiry, .loose = t.meta.loose};
    kvi_sst_table_release_parts(&t);
    return err;
}

int kvi_sst_table_read_index(kvi_sst_table *t, kvi_sst_handle at)
{
    return read_part(t, at, KVI_SST_INDEX, &t->index_block);
}

int kvi_sst_table_read_filter(kvi_sst_table *t, kvi_sst_handle at)
{
    int err = read_part(t, at, KVI_SST_FILTER, &t->filter);

    if (err)
        return err;
    if (kvi_sst_bloom_open(kvi_sst_block_raw(t->filter), &t->bloom) != KV_OK)
        return kvi_sst_block_corrupt(t->file_no, at.offset, KVI_SST_FILTER,
                                     "it is not a valid filter");
    return KV_OK;
}

void kvi_sst_table_release_parts(kvi_sst_table *t)
{
    kvi_sst_block_unref(t->index_block);
    kvi_sst_block_unref(t->filter);
    kvi_sst_block_unref(t->meta_block);
    kvi_mem_free(t->ctx->mem, t->gaps);
    t->gaps = NULL;
    t->index_block = t->filter = t->meta_block = NULL;
}
