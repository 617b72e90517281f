/*
 * Recognizes transient objects, and leads scans to them; see the header for the contract.
 */
#include "cluster/tombstones/transient.h"

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/object_format.h"
#include "system/base/field.h"

static void skip_number(kvi_field_reader *in)
{
    while (kvi_field_get_u8(in) & 0x80)
        continue;
}

/* This runs for each write, so it skips through the bytes (object_format.h) without decoding. */
KVI_FLATTEN bool kvi_transient_is(kvi_slice object)
{
    kvi_field_reader in = kvi_field_reader_of(object);
    uint64_t siblings = 1;
    unsigned dots;
    bool lww;

    if (object.len == 0)
        return false;
    lww = kvi_field_get_u16(&in) >> 8 & KVI_OBJECT_LWW;
    dots = lww ? 1 : kvi_field_get_u8(&in);
    if (dots >= KVI_GC_PRUNE_ACTORS)
        return true;
    for (; dots > 0; dots--) {
        (void)kvi_field_get_u64(&in);
        skip_number(&in);
        skip_number(&in);
    }
    if (!lww)
        siblings = kvi_field_get_varint64(&in);
    while (siblings > 0) {
        if (!lww) {
            skip_number(&in);
            skip_number(&in);
        }
        /* These two bytes are the sibling's flags and the first byte of its expiry. Both are 0 for
         * a value that never expires. */
        if (kvi_field_get_u16(&in) != 0 || in.why)
            break;
        if (--siblings == 0)
            return false;
        skip_number(&in);
        (void)kvi_field_get_bytes(&in, SIZE_MAX);
    }
    return true;
}

kvi_transient_cursor kvi_transient_cursor_of(const kvi_ring *ring, uint32_t space,
                                             uint32_t partition)
{
    uint64_t first = kvi_ring_first_token(ring, partition);

    return (kvi_transient_cursor){space, false, first, first | UINT64_MAX >> kvi_ring_bits(ring)};
}

int kvi_transient_next(const kvi_transient_index *index, kvi_transient_cursor *c, kvi_pager *pager)
{
    uint64_t first = c->first, last = c->last;
    int err;

    if (c->ended || !index->find(index->user, c->space, &first, &last))
        return KV_ENOTFOUND;
    err = kvi_key_range(&pager->from, &pager->to, c->space, first, kvi_slice_of(NULL, 0), last);
    if (err)
        return err;
    c->ended = last == c->last;
    c->first = last + 1;
    return KV_OK;
}
