/* lib/wire/field.c: lists of items and error details keep their limits. */
#include "wire/field.h"

#include <criterion/criterion.h>

#include "wire/wire_format.h"

static kvi_field_reader over(const void *bytes, size_t len)
{
    return kvi_field_reader_of(kvi_slice_of(bytes, len));
}

Test(wire_field, a_detail_is_cut)
{
    static char text[KVI_WIRE_DETAIL_MAX + 10];
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};

    kvi_wire_put_detail(&w, kvi_slice_of(text, sizeof text));
    cr_assert_eq(w.err, KV_OK);
    cr_assert_eq(w.len, kvi_varint_len(KVI_WIRE_DETAIL_MAX) + KVI_WIRE_DETAIL_MAX);
}

Test(wire_field, items_are_read_as_written)
{
    kvi_wire_items items = {3, {"items", 5}};
    uint8_t bytes[100];
    kvi_field_writer w = {bytes, 0, KV_OK, NULL};
    kvi_field_reader c;

    kvi_wire_put_items(&w, items);
    c = over(bytes, w.len);
    items = kvi_wire_get_items(&c);
    cr_assert_eq(items.count, 3);
    cr_assert(kvi_slice_eq(items.bytes, kvi_slice_of("items", 5)));
    cr_assert(kvi_field_reader_finish(&c));
}

Test(wire_field, items_keep_their_limit)
{
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};
    kvi_wire_items many = {KVI_WIRE_ITEMS_MAX + 1, {NULL, 0}};
    kvi_field_reader c;

    kvi_wire_put_items(&w, many);
    cr_assert_eq(w.err, KV_ETOOBIG);
    c = over("\x81\x80\x80\x08\x00", 5); /* one more than KVI_WIRE_ITEMS_MAX */
    cr_assert(kvi_wire_get_items(&c).count == 0 && c.why);
    c = over("\x80\x80\x80\x08\x00", 5);
    cr_assert(kvi_wire_get_items(&c).count == KVI_WIRE_ITEMS_MAX && !c.why);
}
