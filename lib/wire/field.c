/*
 * The fields that only messages have; see the header for the contract.
 */
#include "wire/field.h"

#include "wire/wire_format.h"

void kvi_wire_put_detail(kvi_field_writer *w, kvi_slice detail)
{
    detail.len = kvi_min_size(detail.len, KVI_WIRE_DETAIL_MAX);
    kvi_field_put_bytes(w, detail, KVI_WIRE_DETAIL_MAX);
}

void kvi_wire_put_items(kvi_field_writer *w, kvi_wire_items items)
{
    if (items.count > KVI_WIRE_ITEMS_MAX) {
        kvi_field_writer_fail(w, KV_ETOOBIG, "it has too many items");
        return;
    }
    kvi_field_put_varint(w, items.count);
    kvi_field_put_bytes(w, items.bytes, KVI_WIRE_ENVELOPE_MAX);
}

kvi_wire_items kvi_wire_get_items(kvi_field_reader *c)
{
    kvi_wire_items items = {0, {NULL, 0}};

    items.count = (uint32_t)kvi_field_get_varint(c, KVI_WIRE_ITEMS_MAX);
    items.bytes = kvi_field_get_bytes(c, KVI_WIRE_ENVELOPE_MAX);
    return items;
}
