/*
 * Recognizes transient objects; see the header for the contract.
 */
#include "cluster/tombstones/transient.h"

#include "cluster/vclock/object_format.h"
#include "system/base/field.h"

static void skip_number(kvi_field_reader *in)
{
    while (kvi_field_get_u8(in) & 0x80)
        continue;
}

/* Runs for each write, and so skips through the bytes (object_format.h) without decoding them. */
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
