/*
 * Reads the pieces of an index and a filter; see the header for the contract.
 */
#include "engine/sstable/table_pieces.h"

#include "engine/sstable/block_cache.h"
#include "engine/sstable/block_search.h"
#include "engine/sstable/codec.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/prefetch.h"

/* --- the directories ---------------------------------------------------------------------- */

static kvi_sst_piece piece_of(const kvi_sst_entry *e, uint32_t first, uint64_t index_at)
{
    const uint8_t *value = e->value.data;

    return (kvi_sst_piece){
        .last = *e,
        .first = first,
        .end = kvi_get_u32(value + KVI_SST_PIECE_END_BLOCK),
        .offset = index_at + kvi_get_u32(value + KVI_SST_PIECE_OFFSET),
        .packed_len = kvi_get_u32(value + KVI_SST_PIECE_PACKED_LEN),
        .raw_len = kvi_get_u32(value + KVI_SST_PIECE_RAW_LEN),
        .checksum = kvi_get_u64(value + KVI_SST_PIECE_CHECKSUM),
    };
}

static uint32_t stored_len(const kvi_sst_piece *p)
{
    return p->packed_len > 0 ? p->packed_len : p->raw_len;
}

/* Returns the length of a piece's header and slots in memory. */
static size_t head_len(const kvi_sst_piece *p)
{
    return KVI_SST_PAYLOAD_HEAD + (size_t)(p->end - p->first) * KVI_SST_SLOT_LEN;
}

/* Returns whether the index piece p lies within the index block, follows the piece `before`, and
 * has plausible lengths. */
static bool piece_fits(const kvi_sst_piece *p, const kvi_sst_piece *before, kvi_sst_handle index)
{
    if (p->end <= p->first || p->raw_len / KVI_SST_ENTRY_MIN < p->end - p->first ||
        p->raw_len > KVI_SST_BLOCK_MAX || head_len(p) + p->raw_len > KVI_SST_BLOCK_MAX ||
        (p->packed_len > 0 && p->raw_len > kvi_sst_unpacked_max(p->packed_len)))
        return false;
    if (p->first > 0 &&
        (p->offset != before->offset + stored_len(before) ||
         kvi_entry_cmp(before->last.key, before->last.tag, p->last.key, p->last.tag) >= 0))
        return false;
    return p->offset + stored_len(p) <= index.offset + index.len - KVI_SST_TRAILER_LEN;
}

/* Parses the directory that lists the pieces of the index. Returns false if it is malformed. */
static bool take_index(kvi_sst_pieces *x, kvi_slice directory, kvi_sst_handle index)
{
    /* Memory that a whole index needs for each data block, beside the block's entry. */
    const size_t per_block = KVI_SST_SLOT_LEN + sizeof(kvi_sst_block_location) + sizeof(uint64_t);
    kvi_sst_piece before = {.end = 0};
    uint64_t bytes = 0;

    if (!kvi_sst_layout_open(directory, &x->directory) || x->directory.count == 0)
        return false;
    for (uint32_t i = 0; i < x->directory.count; i++) {
        kvi_sst_entry e;
        kvi_sst_piece p;

        if (!kvi_sst_layout_entry(&x->directory, i, &e) || e.value.len != KVI_SST_PIECE_LEN)
            return false;
        p = piece_of(&e, before.end, index.offset);
        if (!piece_fits(&p, &before, index))
            return false;
        bytes += p.raw_len;
        before = p;
    }
    x->blocks = before.end;
    x->whole_bytes = (size_t)bytes + x->blocks * per_block;
    return bytes <= KVI_SST_BLOCK_MAX;
}

/* Parses the directory that lists the pieces of the filter. Returns false if it is malformed. */
static bool take_filter(kvi_sst_pieces *x, kvi_slice directory, kvi_sst_handle filter)
{
    const uint8_t *head = directory.data;

    if (directory.len < KVI_SST_FILTER_PIECES_HEAD)
        return false;
    x->filter_at = filter.offset;
    x->lines = kvi_get_u32(head + KVI_SST_FILTER_PIECES_LINES);
    x->probes = kvi_get_u32(head + KVI_SST_FILTER_PIECES_PROBES);
    x->lines_each = kvi_get_u32(head + KVI_SST_FILTER_PIECES_EACH);
    x->sums = head + KVI_SST_FILTER_PIECES_HEAD;
    if (x->lines == 0 || x->lines_each == 0 || x->probes == 0 ||
        x->probes > KVI_SST_BLOOM_PROBES_MAX || filter.len > KVI_SST_BLOCK_MAX ||
        (uint64_t)x->lines * KVI_SST_FILTER_LINE > filter.len)
        return false;
    x->filter_count = (x->lines - 1) / x->lines_each + 1;
    x->whole_bytes += (size_t)filter.len;
    return directory.len - KVI_SST_FILTER_PIECES_HEAD == x->filter_count * sizeof(uint64_t);
}

int kvi_sst_pieces_open(kvi_sst_table *t, const kvi_sst_parts *parts)
{
    bool filtered = parts->filter.len > 0 && !t->ctx->ignore_filters;
    kvi_sst_pieces x = {.blocks = 0};
    size_t count;

    if (!take_index(&x, t->meta.index_pieces, parts->index) ||
        (filtered && !take_filter(&x, t->meta.filter_pieces, parts->filter)))
        return kvi_sst_block_corrupt(t->file_no, parts->meta.offset, KVI_SST_META,
                                     "its directory of pieces is malformed");
    count = (size_t)x.directory.count + x.filter_count;
    x.bytes = sizeof x + count * sizeof *x.slots;
    t->pieces = kvi_mem_alloc(t->ctx->mem, x.bytes);
    if (!t->pieces)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a table's index", x.bytes);
    memcpy(t->pieces, &x, sizeof x);
    for (size_t i = 0; i < count; i++)
        atomic_init(&t->pieces->slots[i].block, NULL);
    kvi_budget_charge(t->ctx->budget, KVI_BUDGET_TABLE, x.bytes);
    return KV_OK;
}

kvi_sst_piece kvi_sst_pieces_describe(const kvi_sst_table *t, uint32_t piece)
{
    const kvi_sst_layout *directory = &t->pieces->directory;
    uint32_t first = 0;
    kvi_sst_entry e;
    bool valid;

    if (piece > 0) { /* the value of an entry ends where the next entry begins */
        const uint8_t *next = directory->base + (uint32_t)kvi_sst_layout_slot(directory, piece);

        first = kvi_get_u32(next - KVI_SST_PIECE_LEN + KVI_SST_PIECE_END_BLOCK);
    }
    valid = kvi_sst_layout_entry(directory, piece, &e);
    KVI_ASSERT(valid);
    return piece_of(&e, first, t->index_at.offset);
}

uint32_t kvi_sst_pieces_search(const kvi_sst_table *t, kvi_slice key, uint64_t tag)
{
    kvi_sst_position p;
    int err = kvi_sst_layout_search(&t->pieces->directory, key, tag, &p);

    KVI_ASSERT(err == KV_OK); /* all entries were parsed when the table was opened */
    return p.at;
}

/* Returns the file offset of a piece of the index or filter. The index pieces have the lower
 * numbers, and the filter pieces follow. */
static uint64_t offset_of(const kvi_sst_table *t, uint32_t piece)
{
    const kvi_sst_pieces *x = t->pieces;

    if (piece < x->directory.count)
        return kvi_sst_pieces_describe(t, piece).offset;
    return x->filter_at +
           (uint64_t)(piece - x->directory.count) * x->lines_each * KVI_SST_FILTER_LINE;
}

void kvi_sst_pieces_close(kvi_sst_table *t)
{
    kvi_sst_pieces *x = t->pieces;

    if (!x)
        return;
    for (uint32_t i = 0; i < x->directory.count + x->filter_count; i++)
        /* The acquire load ensures that if the cache has just cleared the slot, its store happens
         * before the slot's memory is freed. */
        if (atomic_load_explicit(&x->slots[i].block, memory_order_acquire))
            kvi_sst_cache_detach(t->ctx->cache, t->file_no, offset_of(t, i), &x->slots[i]);
    kvi_budget_release(t->ctx->budget, KVI_BUDGET_TABLE, x->bytes);
    kvi_mem_free(t->ctx->mem, x);
    t->pieces = NULL;
}

/* --- reading a piece ---------------------------------------------------------------------- */

/* The location of a piece's stored bytes. */
typedef struct extent {
    enum kvi_sst_block_kind kind;
    uint64_t offset, checksum;
    size_t len;
} extent;

/* Reads and verifies the stored bytes. */
static int read_extent(const kvi_sst_table *t, const extent *e, enum kvi_sst_read how, uint8_t *to)
{
    const struct kvi_os_file_ops *ops = t->file->ops;
    const uint8_t *mapped =
        how == KVI_SST_READ_CACHED ? kvi_sst_table_mapped(t, e->offset, e->len) : NULL;
    size_t got = e->len;
    int err = KV_OK;

    if (mapped)
        memcpy(to, mapped, e->len);
    else if (how != KVI_SST_READ_AT_ONCE)
        err = ops->read(t->file, e->offset, to, e->len, &got);
    else if (!kvi_sst_table_read_at_once(t, e->offset, to, e->len))
        return KVI_AGAIN;
    if (err)
        return err;
    if (got < e->len)
        return kvi_sst_block_corrupt(t->file_no, e->offset, e->kind, "the file ends within it");
    if (kvi_sst_block_sum(t->ctx, t->file_no, e->offset, e->kind, kvi_slice_of(to, e->len)) !=
        e->checksum)
        return kvi_sst_block_corrupt(t->file_no, e->offset, e->kind, "the checksum does not match");
    return KV_OK;
}

static int read_packed(const kvi_sst_table *t, const extent *e, enum kvi_sst_read how, uint8_t *raw,
                       size_t raw_len)
{
    kvi_sst_block *packed;
    int err = kvi_sst_block_alloc(t->ctx, KVI_BUDGET_WORK, e->len, &packed);

    if (err)
        return err;
    err = read_extent(t, e, how, packed->data);
    if (!err && (err = kvi_sst_decompress(t->ctx->codec, kvi_sst_block_raw(packed), raw,
                                          raw_len)) == KV_ECORRUPT)
        err = kvi_sst_block_corrupt(t->file_no, e->offset, e->kind, "it cannot be decompressed");
    kvi_sst_block_unref(packed);
    return err;
}

/* Skips one index entry and sets *key. Returns NULL if it is malformed. */
static const uint8_t *skip_entry(const uint8_t *p, const uint8_t *end, kvi_slice *key)
{
    uint32_t len;

    p = kvi_get_varint32(p, end, &len);
    if (!p || (size_t)(end - p) < sizeof(uint64_t) || len > (size_t)(end - p) - sizeof(uint64_t))
        return NULL;
    *key = kvi_slice_of(p + sizeof(uint64_t), len);
    p += sizeof(uint64_t) + len;
    for (int varints = 2; varints > 0; varints -= *p++ < 0x80)
        if (p == end)
            return NULL;
    return p;
}

/* Writes the header and the slot array in front of the entries of an index piece. Returns false if
 * the entries are malformed. */
static bool add_slots(kvi_sst_block *b, const kvi_sst_piece *piece)
{
    const uint8_t *p = b->data + head_len(piece), *end = b->data + b->len;
    uint32_t count = piece->end - piece->first;
    kvi_slice key, last = piece->last.key;
    size_t skip;

    if (!skip_entry(p, end, &key))
        return false;
    skip = kvi_sst_common_prefix(key.data, last.data, kvi_min_size(key.len, last.len));
    kvi_put_u32(b->data, count);
    kvi_put_u32(b->data + sizeof count, (uint32_t)skip);
    for (size_t i = 0; i < count; i++) {
        uint64_t at = (uint64_t)(p - b->data);

        p = skip_entry(p, end, &key);
        if (!p)
            return false;
        kvi_put_u64(b->data + KVI_SST_PAYLOAD_HEAD + i * KVI_SST_SLOT_LEN,
                    (uint64_t)kvi_sst_head(key, skip) << 32 | at);
    }
    return p == end && kvi_slice_eq(key, last);
}

static int read_index(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how,
                      kvi_sst_block **out)
{
    const kvi_sst_piece p = kvi_sst_pieces_describe(t, piece);
    const extent e = {KVI_SST_INDEX, p.offset, p.checksum, stored_len(&p)};
    uint8_t *entries;
    int err;

    if (how == KVI_SST_READ_AT_ONCE && p.raw_len > KVI_SST_AT_ONCE_MAX) {
        if (kvi_sst_table_may_hint(t))
            kvi_os_prefetch(t->file, e.offset, e.offset + e.len);
        return KVI_AGAIN;
    }
    err = kvi_sst_block_alloc(t->ctx, KVI_BUDGET_CACHE, head_len(&p) + p.raw_len, out);
    if (err)
        return err;
    entries = (*out)->data + head_len(&p);
    err = p.packed_len > 0 ? read_packed(t, &e, how, entries, p.raw_len)
                           : read_extent(t, &e, how, entries);
    if (!err && !add_slots(*out, &p))
        err = kvi_sst_table_bad_index(t);
    return err;
}

static int read_filter(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how,
                       kvi_sst_block **out)
{
    const kvi_sst_pieces *x = t->pieces;
    uint32_t i = piece - x->directory.count;
    const extent e = {
        KVI_SST_FILTER,
        offset_of(t, piece),
        kvi_get_u64(x->sums + i * sizeof(uint64_t)),
        kvi_min_size(x->lines_each, x->lines - i * x->lines_each) * KVI_SST_FILTER_LINE,
    };
    int err = kvi_sst_block_alloc(t->ctx, KVI_BUDGET_CACHE, e.len, out);

    return err ? err : read_extent(t, &e, how, (*out)->data);
}

static int read_piece(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how,
                      kvi_sst_block **out)
{
    kvi_sst_block *b = NULL;
    int err = piece < t->pieces->directory.count ? read_index(t, piece, how, &b)
                                                 : read_filter(t, piece, how, &b);

    if (err) {
        kvi_sst_block_unref(b);
        return how == KVI_SST_READ_AT_ONCE ? KVI_AGAIN : err;
    }
    *out = b;
    return KV_OK;
}

/* Returns a piece of the table's index or filter, with a reference for the caller. Takes no lock if
 * the piece's slot already points to the cached piece. */
static int fetch(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how, kvi_sst_block **out)
{
    kvi_sst_slot *slot = &t->pieces->slots[piece];
    kvi_epoch_section section = kvi_epoch_enter(t->ctx->epoch);
    kvi_sst_block *b = kvi_sst_cache_peek(slot);
    int err = KV_OK;

    if (b)
        kvi_sst_block_ref(b);
    kvi_epoch_leave(t->ctx->epoch, section);
    if (!b && how == KVI_SST_READ_NOTHING)
        return KVI_AGAIN;
    if (!b)
        b = kvi_sst_cache_find(t->ctx->cache, t->file_no, offset_of(t, piece), slot);
    if (!b) {
        err = read_piece(t, piece, how, &b);
        if (!err && how != KVI_SST_READ_UNCACHED)
            kvi_sst_cache_put(t->ctx->cache, t->file_no, offset_of(t, piece), slot, b);
    }
    if (!err)
        *out = b;
    return err;
}

int kvi_sst_pieces_index(const kvi_sst_table *t, uint32_t piece, enum kvi_sst_read how,
                         kvi_sst_block **out)
{
    KVI_ASSERT(piece < t->pieces->directory.count);
    return fetch(t, piece, how, out);
}

int kvi_sst_pieces_ask_filter(const kvi_sst_table *t, uint64_t hash, enum kvi_sst_read how,
                              bool *may_have)
{
    const kvi_sst_pieces *x = t->pieces;
    uint32_t line = kvi_sst_bloom_line(hash, x->lines);
    kvi_sst_block *b;
    kvi_sst_bloom one;
    int err = fetch(t, x->directory.count + line / x->lines_each, how, &b);

    if (err)
        return err;
    one = (kvi_sst_bloom){b->data + (size_t)(line % x->lines_each) * KVI_SST_FILTER_LINE, 1,
                          x->probes};
    *may_have = kvi_sst_bloom_may_have(&one, hash);
    kvi_sst_block_unref(b);
    return KV_OK;
}

/* --- verifying ---------------------------------------------------------------------------- */

/* Returns whether the piece has the same entries as the whole index, and a lookup of each entry in
 * the directory of pieces finds this piece. */
static bool equals_index(const kvi_sst_table *t, uint32_t piece, const kvi_sst_block *b)
{
    const kvi_sst_piece p = kvi_sst_pieces_describe(t, piece);
    kvi_sst_layout whole, part;

    if (!kvi_sst_layout_open(kvi_sst_block_raw(t->index_block), &whole) ||
        !kvi_sst_layout_open(kvi_sst_block_raw(b), &part) || whole.count != t->pieces->blocks)
        return false;
    for (uint32_t i = 0; i < part.count; i++) {
        kvi_sst_entry x, y;

        if (!kvi_sst_layout_entry(&whole, p.first + i, &x) || !kvi_sst_layout_entry(&part, i, &y) ||
            x.tag != y.tag || !kvi_slice_eq(x.key, y.key) || !kvi_slice_eq(x.value, y.value) ||
            kvi_sst_pieces_search(t, x.key, x.tag) != piece ||
            (i + 1 == part.count && x.tag != p.last.tag))
            return false;
    }
    return true;
}

int kvi_sst_pieces_verify(const kvi_sst_table *t)
{
    const kvi_sst_pieces *x = t->pieces;
    /* The filter's pieces are the same bytes in the file as the whole filter, so only the filter's
     * parameters can differ. */
    bool same =
        x->filter_count == 0 || (x->lines == t->bloom.line_count && x->probes == t->bloom.probes);

    for (uint32_t i = 0; same && i < x->directory.count + x->filter_count; i++) {
        kvi_sst_block *b;
        int err = read_piece(t, i, KVI_SST_READ_UNCACHED, &b);

        if (err)
            return err;
        same = i >= x->directory.count || equals_index(t, i, b);
        kvi_sst_block_unref(b);
    }
    if (same)
        return KV_OK;
    return kvi_sst_block_corrupt(t->file_no, t->index_at.offset, KVI_SST_INDEX,
                                 "the directory of pieces does not match it or the filter");
}
