/*
 * Verifies a table; see the header for the contract.
 */
#include "engine/sstable/table_verify.h"

#include <inttypes.h>
#include <string.h>

#include "engine/sstable/block_cursor.h"
#include "engine/sstable/table_pieces.h"
#include "engine/sstable/table_readahead.h"
#include "system/base/check.h"
#include "system/base/hash.h"

typedef struct walk {
    kvi_sst_table t; /* the parts read so far; borrows the file */
    kvi_sst_verify_result *out;
    bool has_meta, has_filter, has_index;
    bool whole; /* every entry so far was read, so the totals can be compared with the meta block */

    kvi_sst_readahead bulk;
    kvi_sst_block_cursor index, data;
    uint64_t next_at; /* required offset of the next block, if next_known */
    bool next_known;  /* next_at is known, because the last index entry was valid */
    kvi_buf fence;    /* key of the last index entry; later entries must sort after it */
    uint64_t fence_tag;
    bool fenced;            /* an index entry was read */
    kvi_sst_built seen;     /* totals of the entries; its keys are set at the end */
    kvi_buf smallest, last; /* keys of the first and the last entry */
    uint64_t last_tag;
} walk;

int kvi_sst_verify_result_add(kvi_sst_verify_result *f, int err)
{
    if (err == KV_OK || err == KV_ENOMEM || err == KV_EMFILE)
        return err;
    if (f->problems == 0) {
        const char *detail = kvi_error_detail();
        size_t len = kvi_min_size(strlen(detail), sizeof f->first - 1);

        memcpy(f->first, detail, len);
        f->first[len] = '\0';
    }
    f->problems++;
    return KV_OK;
}

static void count_block(walk *w, uint64_t len)
{
    w->out->blocks++;
    w->out->bytes += len;
}

/* --- the entries of a block --------------------------------------------------------------- */

/* Returns a text that says what is wrong with the current entry of w->data, or NULL if nothing
 * is. */
static const char *entry_fault(const walk *w)
{
    const kvi_cursor *c = &w->data.c;
    unsigned kind = kvi_tag_kind(c->tag);

    if (w->seen.entries > 0 &&
        kvi_entry_cmp(kvi_buf_slice(&w->last), w->last_tag, c->key, c->tag) >= 0)
        return "its entries are out of order";
    if (w->fenced && kvi_entry_cmp(kvi_buf_slice(&w->fence), w->fence_tag, c->key, c->tag) >= 0)
        return "the index expects one of its entries in the previous block";
    if (kvi_entry_cmp(c->key, c->tag, w->index.c.key, w->index.c.tag) > 0)
        return "the index expects one of its entries in the next block";
    if (!kvi_kind_known(kind))
        return "an entry has an unknown kind";
    if (kind == KVI_KIND_PUT_EXPIRING && c->value.len < KVI_EXPIRES_LEN)
        return "a value has no expiry time";
    if (w->has_filter && !kvi_sst_bloom_may_have(&w->t.bloom, kvi_hash64(c->key.data, c->key.len,
                                                                         w->t.ctx->filter_seed)))
        return "the Bloom filter lacks one of its keys";
    return NULL;
}

/* Adds the current entry to the totals. */
static int take_entry(walk *w)
{
    const kvi_cursor *c = &w->data.c;
    kvi_sst_built *s = &w->seen;
    uint64_t seq = kvi_tag_seq(c->tag);
    int err = kvi_buf_set(&w->last, c->key.data, c->key.len);

    if (!err && s->entries == 0)
        err = kvi_buf_set(&w->smallest, c->key.data, c->key.len);
    if (err)
        return err;
    w->last_tag = c->tag;
    s->seq_min = s->entries == 0 ? seq : kvi_min_u64(s->seq_min, seq);
    s->seq_max = kvi_max_u64(s->seq_max, seq);
    s->deletes += kvi_tag_kind(c->tag) == KVI_KIND_DELETE;
    s->raw_bytes += c->key.len + c->value.len;
    s->entries++;
    w->out->entries++;
    return KV_OK;
}

/* Returns whether the current entry's slot in the block header matches its key, so that a search
 * finds the entry. */
static bool has_its_slot(const kvi_sst_block_cursor *bc, kvi_slice first)
{
    const kvi_sst_layout *l = &bc->layout;
    kvi_slice key = bc->c.key;

    return key.len >= l->skip && first.len >= l->skip &&
           (l->skip == 0 || memcmp(key.data, first.data, l->skip) == 0) &&
           kvi_sst_layout_head(l, bc->at) == kvi_sst_head(key, l->skip);
}

/* Checks all entries of the block at offset. Reports the first fault. */
static int check_entries(walk *w, kvi_slice raw, uint64_t offset)
{
    kvi_sst_block_cursor *bc = &w->data;
    const char *fault = NULL;
    kvi_slice first = {NULL, 0};
    int err = kvi_sst_block_cursor_set(bc, raw);

    if (!err)
        err = kvi_sst_block_cursor_first(bc);
    if (!err && !bc->c.valid)
        fault = "it has no entries";
    if (!err && !fault)
        first = bc->c.key;
    while (!err && !fault && bc->c.valid) {
        fault = entry_fault(w);
        if (!fault && !has_its_slot(bc, first))
            fault = "a slot does not point to its entry";
        if (fault)
            break;
        err = take_entry(w);
        if (!err)
            err = kvi_sst_block_cursor_next(bc);
    }
    if (err == KV_ECORRUPT)
        return kvi_sst_table_bad_data(&w->t, offset);
    return fault ? kvi_sst_block_corrupt(w->t.file_no, offset, KVI_SST_DATA, fault) : err;
}

/* --- the blocks --------------------------------------------------------------------------- */

static int check_block(walk *w, kvi_sst_handle at)
{
    kvi_sst_block *alone = NULL;
    kvi_slice raw;
    int err = kvi_sst_readahead_block(&w->bulk, at, &raw);

    if (err == KV_EIO) { /* the failure may concern another block in the same large read */
        err = kvi_sst_block_read(w->t.ctx, w->t.file, w->t.file_no, at, KVI_SST_DATA,
                                 KVI_BUDGET_WORK, &alone);
        if (!err)
            raw = kvi_sst_block_raw(alone);
    }
    if (!err)
        err = check_entries(w, raw, at.offset);
    kvi_sst_block_unref(alone);
    return err;
}

/* Reports blocks that are not contiguous. */
static int note_gap(walk *w, enum kvi_sst_block_kind kind, uint64_t offset, const char *why)
{
    w->whole = false;
    return kvi_sst_verify_result_add(w->out,
                                     kvi_sst_block_corrupt(w->t.file_no, offset, kind, why));
}

/* Checks the data block of the current index entry. */
static int visit_block(walk *w)
{
    kvi_sst_handle at;
    int err = KV_OK;

    if (!kvi_sst_index_value(w->index.c.value, w->t.data_end, &at)) {
        w->whole = w->next_known = false;
        return kvi_sst_verify_result_add(w->out, kvi_sst_table_bad_index(&w->t));
    }
    if (w->next_known && at.offset != w->next_at)
        err =
            note_gap(w, KVI_SST_DATA, at.offset, "it does not begin where the previous block ends");
    if (err)
        return err;
    w->next_at = at.offset + at.len;
    w->next_known = true;
    err = check_block(w, at);
    if (!err)
        count_block(w, at.len);
    else
        w->whole = false;
    return kvi_sst_verify_result_add(w->out, err);
}

/* Reports an error of the index cursor as damage of the index. */
static int note_index(walk *w, int err)
{
    if (err == KV_ECORRUPT)
        err = kvi_sst_table_bad_index(&w->t);
    w->whole = w->whole && !err;
    return kvi_sst_verify_result_add(w->out, err);
}

static int visit_blocks(walk *w)
{
    kvi_sst_block_cursor *index = &w->index;
    int err = kvi_sst_block_cursor_set(index, kvi_sst_block_raw(w->t.index_block));

    w->next_at = 0;
    w->next_known = true;
    if (!err)
        err = kvi_sst_block_cursor_first(index);
    while (!err && index->c.valid) {
        err = visit_block(w);
        if (!err)
            err = kvi_buf_set(&w->fence, index->c.key.data, index->c.key.len);
        if (err)
            return err;
        w->fence_tag = index->c.tag;
        w->fenced = true;
        err = kvi_sst_block_cursor_next(index);
    }
    if (err)
        return note_index(w, err);
    if (!w->next_known || w->next_at == w->t.data_end)
        return KV_OK;
    return note_gap(w, KVI_SST_INDEX, w->t.index_at.offset,
                    "the last data block does not end where the data of the table ends");
}

/* --- comparing the totals ----------------------------------------------------------------- */

/* Returns the first property in which two descriptions of a table differ, or NULL. */
static const char *difference(const kvi_sst_built *a, const kvi_sst_built *b)
{
    if (a->file_size != b->file_size)
        return "size";
    if (a->entries != b->entries)
        return "number of entries";
    if (a->deletes != b->deletes)
        return "number of deletes";
    if (a->seq_min != b->seq_min || a->seq_max != b->seq_max)
        return "sequence numbers";
    if (a->raw_bytes != b->raw_bytes)
        return "size of keys and values";
    if (!kvi_slice_eq(a->smallest, b->smallest))
        return "smallest key";
    return kvi_slice_eq(a->largest, b->largest) ? NULL : "largest key";
}

static int note_difference(walk *w, const kvi_sst_built *a, const kvi_sst_built *b,
                           const char *fault)
{
    const char *what = difference(a, b);

    if (!what)
        return KV_OK;
    return kvi_sst_verify_result_add(
        w->out,
        kvi_error_set(KV_ECORRUPT, "table %06" PRIu64 ".sst: %s (%s)", w->t.file_no, fault, what));
}

/* Compares the entries with the meta block, and the meta block with `recorded`, the table's
 * description in the manifest. Skips a comparison if one side is not available. */
static int check_accounts(walk *w, const kvi_sst_built *recorded, uint64_t plain_size)
{
    uint64_t file_size = kvi_crypt_file_stored_size(w->t.ctx->crypt, w->t.file_no, plain_size);
    const kvi_sst_meta *m = &w->t.meta;
    kvi_sst_built claimed = *recorded;
    int err = KV_OK;

    if (w->has_meta) {
        claimed = (kvi_sst_built){file_size,    m->entries,  m->deletes, m->seq_min, m->seq_max,
                                  m->raw_bytes, m->smallest, m->largest, m->expiry,  m->loose};
    } else {
        claimed.file_size = file_size;
        claimed.raw_bytes = w->seen.raw_bytes;
    }
    if (w->whole) {
        w->seen.file_size = claimed.file_size;
        w->seen.smallest = kvi_buf_slice(&w->smallest);
        w->seen.largest = kvi_buf_slice(&w->last);
        err = note_difference(w, &w->seen, &claimed, "its entries do not match its meta block");
    }
    claimed.raw_bytes = recorded->raw_bytes;
    if (!err)
        err = note_difference(w, &claimed, recorded, "it does not match the manifest");
    return err;
}

/* --- the parts ---------------------------------------------------------------------------- */

/* Records the result of reading a part. Sets *has to whether the part can be used. */
static int note_part(walk *w, int err, kvi_sst_handle at, bool *has)
{
    *has = err == KV_OK;
    if (*has)
        count_block(w, at.len);
    return kvi_sst_verify_result_add(w->out, err);
}

static int check_parts(walk *w, const kvi_sst_parts *parts)
{
    kvi_sst_table *t = &w->t;
    int err = note_part(w, kvi_sst_table_read_meta(t, parts->meta), parts->meta, &w->has_meta);

    w->out->bytes += KVI_SST_FOOTER_LEN;
    if (!err && parts->filter.len > 0 && !t->ctx->ignore_filters)
        err = note_part(w, kvi_sst_table_read_filter(t, parts->filter), parts->filter,
                        &w->has_filter);
    if (!err)
        err = note_part(w, kvi_sst_table_read_index(t, parts->index), parts->index, &w->has_index);
    return err;
}

/* Checks the pieces of the index and the filter. Skips the check if the index, the filter or the
 * meta block is damaged, so that the same damage is not counted twice. */
static int check_pieces(walk *w, const kvi_sst_parts *parts)
{
    bool filtered = parts->filter.len > 0 && !w->t.ctx->ignore_filters;
    int err;

    if (!w->has_meta || !w->has_index || filtered != w->has_filter ||
        w->t.meta.index_pieces.len == 0)
        return KV_OK;
    err = kvi_sst_pieces_open(&w->t, parts);
    if (!err)
        err = kvi_sst_pieces_verify(&w->t);
    kvi_sst_pieces_close(&w->t);
    return kvi_sst_verify_result_add(w->out, err);
}

static int check_table(walk *w, const kvi_sst_built *recorded)
{
    kvi_sst_parts parts;
    int err = kvi_sst_table_read_footer(&w->t, &parts);

    if (err) /* without the footer, the other parts cannot be located */
        return kvi_sst_verify_result_add(w->out, err);
    err = check_parts(w, &parts);
    w->whole = w->has_index;
    if (!err && w->has_index)
        err = visit_blocks(w);
    if (!err && w->whole)
        err = check_pieces(w, &parts);
    return err ? err : check_accounts(w, recorded, parts.at + KVI_SST_FOOTER_LEN);
}

int kvi_sst_table_verify(const kvi_sst_env *ctx, kvi_os_file *file, uint64_t file_no,
                         const kvi_sst_built *recorded, kvi_sst_verify_result *out)
{
    walk w = {.t = {.ctx = ctx, .file = file, .file_no = file_no}, .out = out};
    int err;

    kvi_sst_readahead_init(&w.bulk, &w.t, UINT32_MAX);
    kvi_buf_init(&w.fence, ctx->mem);
    kvi_buf_init(&w.smallest, ctx->mem);
    kvi_buf_init(&w.last, ctx->mem);
    err = check_table(&w, recorded);
    KVI_ASSERT(err == KV_OK || err == KV_ENOMEM || err == KV_EMFILE);
    kvi_buf_deinit(&w.fence);
    kvi_buf_deinit(&w.smallest);
    kvi_buf_deinit(&w.last);
    kvi_sst_readahead_deinit(&w.bulk);
    kvi_sst_table_release_parts(&w.t);
    return err;
}
