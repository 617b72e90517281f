/* lib/cluster/wire/codec.h: lists of items and error details keep their limits. */
#include "cluster/wire/codec.h"

#include <criterion/criterion.h>

static kvi_field_reader over(const void *bytes, size_t len)
{
    return kvi_field_reader_of(kvi_slice_of(bytes, len));
}

static kvi_wire_items read_list(kvi_field_reader *c)
{
    kvi_wire_items items;

    kvi_wire_list(KVI_WIRE_READING(c), &items);
    return items;
}

Test(wire_codec, long_detail_is_truncated)
{
    static char text[KVI_WIRE_DETAIL_MAX + 10];
    kvi_slice detail = kvi_slice_of(text, sizeof text);
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};

    kvi_wire_detail(KVI_WIRE_WRITING(&w), &detail);
    cr_assert_eq(detail.len, sizeof text, "an encoder changes nothing");
    cr_assert_eq(w.err, KV_OK);
    cr_assert_eq(w.len, kvi_varint_len(KVI_WIRE_DETAIL_MAX) + KVI_WIRE_DETAIL_MAX);
}

Test(wire_codec, items_are_read_as_written)
{
    kvi_wire_items items = {3, {"items", 5}};
    uint8_t bytes[100];
    kvi_field_writer w = {bytes, 0, KV_OK, NULL};
    kvi_field_reader c;

    kvi_wire_list(KVI_WIRE_WRITING(&w), &items);
    c = over(bytes, w.len);
    items = read_list(&c);
    cr_assert_eq(items.count, 3);
    cr_assert(kvi_slice_eq(items.bytes, kvi_slice_of("items", 5)));
    cr_assert(kvi_field_reader_finish(&c));
}

Test(wire_codec, items_keep_their_limit)
{
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};
    kvi_wire_items many = {KVI_WIRE_ITEMS_MAX + 1, {NULL, 0}};
    kvi_field_reader c;

    kvi_wire_list(KVI_WIRE_WRITING(&w), &many);
    cr_assert_eq(w.err, KV_ETOOBIG);
    c = over("\x81\x80\x80\x08\x00", 5); /* one more than KVI_WIRE_ITEMS_MAX */
    cr_assert(read_list(&c).count == 0 && c.why);
    c = over("\x80\x80\x80\x08\x00", 5);
    cr_assert(read_list(&c).count == KVI_WIRE_ITEMS_MAX && !c.why);
}

Test(wire_codec, a_struct_is_checked_once_and_only_if_its_fields_are_valid)
{
    uint8_t bytes[1];
    kvi_field_writer counts = {NULL, 0, KV_OK, NULL}, writes = {bytes, 0, KV_OK, NULL};
    kvi_field_reader c = over("", 0);

    cr_assert(kvi_wire_checks(KVI_WIRE_WRITING(&counts)));
    cr_assert_not(kvi_wire_checks(KVI_WIRE_WRITING(&writes)));
    kvi_wire_err(KVI_WIRE_WRITING(&counts), &(int32_t){1});
    cr_assert_not(kvi_wire_checks(KVI_WIRE_WRITING(&counts)));
    cr_assert(kvi_wire_checks(KVI_WIRE_READING(&c)));
    kvi_wire_u8(KVI_WIRE_READING(&c), bytes);
    cr_assert_not(kvi_wire_checks(KVI_WIRE_READING(&c)));
}
