/*
 * A position in a table's index; see the header for the contract.
 */
#include "engine/sstable/table_finder.h"

#include "engine/sstable/block_search.h"
#include "engine/sstable/table_pieces.h"
#include "system/base/check.h"
#include "system/base/error.h"

void kvi_sst_finder_init(kvi_sst_finder *f, const kvi_sst_table *t, enum kvi_sst_read how)
{
    const kvi_sst_table *substitute = t->pieces ? atomic_load(&t->pieces->substitute) : NULL;

    f->t = substitute ? substitute : t;
    f->how = how;
    f->valid = false;
    f->piece = NULL;
}

void kvi_sst_finder_release(kvi_sst_finder *f)
{
    if (f->piece)
        kvi_sst_block_unref(f->piece);
    f->piece = NULL;
}

/* --- a whole index ------------------------------------------------------------------------ */

/* Moves to a block by its number. A number beyond either end makes the finder invalid. */
static int to_block(kvi_sst_finder *f, uint32_t block)
{
    f->valid = block < f->t->index.count;
    if (f->valid)
        f->place = kvi_sst_table_place(f->t, block);
    return KV_OK;
}

/* Moves to the block that contains the byte at offset. */
static int to_offset(kvi_sst_finder *f, uint64_t offset)
{
    const kvi_sst_index *index = &f->t->index;
    uint32_t low = 0, high = index->count;

    if (offset >= f->t->data_end)
        return kvi_sst_table_report_damage(f->t, kvi_sst_table_bad_index(f->t));
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;

        if (index->places[middle].offset <= offset)
            low = middle;
        else
            high = middle;
    }
    return to_block(f, low);
}

/* --- an index in pieces ------------------------------------------------------------------- */

static int load_piece(kvi_sst_finder *f, uint32_t piece_no)
{
    kvi_sst_piece p;
    bool valid;
    int err;

    if (f->piece && f->piece_no == piece_no)
        return KV_OK;
    kvi_sst_finder_release(f);
    err = kvi_sst_pieces_index(f->t, piece_no, f->how, &f->piece);
    if (err)
        return err;
    valid = kvi_sst_layout_open(kvi_sst_block_raw(f->piece), &f->entries);
    KVI_ASSERT(valid);
    p = kvi_sst_pieces_describe(f->t, piece_no);
    f->piece_no = piece_no;
    f->first = p.first;
    f->end = p.end;
    return KV_OK;
}

/* Loads piece piece_no of the index, and moves to `block`, which that piece describes. */
static int to_block_of(kvi_sst_finder *f, uint32_t piece_no, uint32_t block)
{
    kvi_sst_handle at;
    kvi_sst_entry e;
    int err = load_piece(f, piece_no);

    if (err)
        return err;
    if (block - f->first >= f->entries.count ||
        !kvi_sst_layout_entry(&f->entries, block - f->first, &e) ||
        !kvi_sst_index_value(e.value, f->t->data_end, &at))
        return kvi_sst_table_bad_index(f->t);
    f->place = (kvi_sst_place){block, at, NULL};
    f->valid = true;
    return KV_OK;
}

static int seek_in_pieces(kvi_sst_finder *f, kvi_slice key, uint64_t tag)
{
    uint32_t piece_no = kvi_sst_pieces_search(f->t, key, tag);
    kvi_sst_position p;
    int err;

    if (piece_no == f->t->pieces->directory.count)
        return KV_OK;
    err = load_piece(f, piece_no);
    if (err)
        return err;
    if (kvi_sst_layout_search(&f->entries, key, tag, &p) != KV_OK)
        return kvi_sst_table_bad_index(f->t);
    return to_block_of(f, piece_no, f->first + p.at);
}

/* Moves to the block that contains the byte at offset. The directory of the index's pieces has no
 * offsets of data blocks, so the binary search must read each piece that it tries. */
static int to_offset_in_pieces(kvi_sst_finder *f, uint64_t offset)
{
    uint32_t low = 0, high = f->t->pieces->directory.count;
    int err = KV_OK;

    while (!err && high - low > 1) {
        uint32_t middle = low + (high - low) / 2;

        err = to_block_of(f, middle, kvi_sst_pieces_describe(f->t, middle).first);
        *(!err && f->place.at.offset <= offset ? &low : &high) = middle;
    }
    if (!err)
        err = to_block_of(f, low, kvi_sst_pieces_describe(f->t, low).first);
    while (!err && f->place.at.offset + f->place.at.len <= offset && f->place.block + 1 < f->end)
        err = to_block_of(f, low, f->place.block + 1);
    f->valid = !err;
    return err;
}

/* Handles an error in a piece of the index. If it means damage, switches f->t to an instance of the
 * table with a rebuilt index, and returns KV_OK. A finder that must not wait gets KVI_AGAIN
 * instead. */
static int substitute(kvi_sst_finder *f, int err)
{
    kvi_sst_finder_release(f);
    if (!kvi_sst_is_damage(err))
        return err;
    if (f->how == KVI_SST_READ_AT_ONCE || f->how == KVI_SST_READ_NOTHING)
        return KVI_AGAIN;
    return kvi_sst_table_substitute(f->t, &f->t);
}

/* --- moves -------------------------------------------------------------------------------- */

int kvi_sst_finder_seek(kvi_sst_finder *f, kvi_slice key, uint64_t tag)
{
    int err;

    f->valid = false;
    if (f->t->pieces) {
        err = seek_in_pieces(f, key, tag);
        if (!err || (err = substitute(f, err)) != KV_OK)
            return err;
    }
    return to_block(f, kvi_sst_index_search(&f->t->index, key, tag));
}

int kvi_sst_finder_seek_offset(kvi_sst_finder *f, uint64_t offset)
{
    int err;

    f->valid = false;
    if (f->t->pieces) {
        err = to_offset_in_pieces(f, offset);
        if (!err || (err = substitute(f, err)) != KV_OK)
            return err;
    }
    return to_offset(f, offset);
}

int kvi_sst_finder_to_end(kvi_sst_finder *f, bool first)
{
    const kvi_sst_pieces *x = f->t->pieces;
    int err;

    f->valid = false;
    if (x) {
        err = first ? to_block_of(f, 0, 0) : to_block_of(f, x->directory.count - 1, x->blocks - 1);
        if (!err || (err = substitute(f, err)) != KV_OK)
            return err;
    }
    return to_block(f, first ? 0 : f->t->index.count - 1);
}

int kvi_sst_finder_step(kvi_sst_finder *f, bool forward)
{
    const kvi_sst_handle from = f->place.at;
    uint32_t next = forward ? f->place.block + 1 : f->place.block - 1; /* wraps around below 0 */
    int err;

    if (!f->t->pieces)
        return to_block(f, next);
    f->valid = false;
    if (next >= f->t->pieces->blocks)
        return KV_OK;
    err = to_block_of(f, f->piece_no + (next >= f->end) - (next < f->first), next);
    if (!err || (err = substitute(f, err)) != KV_OK)
        return err;
    return to_offset(f, forward ? from.offset + from.len : from.offset - 1);
}

/* --- questions ---------------------------------------------------------------------------- */

uint64_t kvi_sst_finder_end_of(const kvi_sst_finder *f, kvi_slice key)
{
    const kvi_sst_index *index = &f->t->index;
    kvi_sst_position p;
    kvi_sst_handle at;

    if (!f->t->pieces) {
        uint32_t block = kvi_sst_index_search(index, key, KVI_TAG_NEWEST);

        return index->places[block < index->count ? block + 1 : block].offset;
    }
    if (!f->piece || kvi_sst_layout_search(&f->entries, key, KVI_TAG_NEWEST, &p) != KV_OK ||
        p.at == f->entries.count || !kvi_sst_index_value(p.entry.value, f->t->data_end, &at))
        return UINT64_MAX;
    return at.offset + at.len;
}

int kvi_sst_finder_report(const kvi_sst_finder *f, int err)
{
    const kvi_sst_table *t = f->t;
    kvi_slice from = t->meta.smallest, upto;
    kvi_sst_entry e;

    if (!t->pieces || !kvi_sst_is_damage(err))
        return kvi_sst_table_report_block(t, f->place.block, err);
    if (f->piece_no > 0)
        from = kvi_sst_pieces_describe(t, f->piece_no - 1).last.key;
    upto = kvi_sst_pieces_describe(t, f->piece_no).last.key;
    if (f->piece) { /* the index piece is loaded, and its entries give a narrower key range */
        uint32_t i = f->place.block - f->first;

        if (i > 0 && kvi_sst_layout_entry(&f->entries, i - 1, &e))
            from = e.key;
        if (kvi_sst_layout_entry(&f->entries, i, &e))
            upto = e.key;
    }
    return kvi_sst_table_report_damage(t, kvi_sst_append_key_range(t->ctx, from, upto, err));
}
