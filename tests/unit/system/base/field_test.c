/* lib/system/base/field.h: encodes and decodes fields, accepts the shortest form only, and keeps
 * the first error. */
#include "system/base/field.h"

#include <criterion/criterion.h>

#include "system/base/error.h"

static kvi_field_reader over(const void *bytes, size_t len)
{
    return kvi_field_reader_of(kvi_slice_of(bytes, len));
}

Test(field, counted_length_equals_written_length)
{
    uint8_t bytes[100];
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};
    kvi_field_reader c;
    size_t counted = 0;

    for (int pass = 0; pass < 2; pass++) {
        kvi_field_put_u8(&w, 200);
        kvi_field_put_u64(&w, UINT64_C(0x0102030405060708));
        kvi_field_put_varint(&w, UINT64_MAX);
        kvi_field_put_varint(&w, UINT32_MAX);
        kvi_field_put_varint(&w, UINT16_MAX);
        kvi_field_put_err(&w, KV_ECORRUPT);
        kvi_field_put_err(&w, -INT32_MAX);
        kvi_field_put_u8(&w, true);
        kvi_field_put_bytes(&w, kvi_slice_of("abc", 3), 3);
        kvi_field_put_bytes(&w, kvi_slice_of(NULL, 0), 0);
        if (pass == 0)
            counted = w.len;
        cr_assert_eq(w.err, KV_OK);
        w.p = pass == 0 ? bytes : w.p;
    }
    cr_assert_eq(w.p, bytes + counted);

    c = over(bytes, counted);
    cr_assert_eq(kvi_field_get_u8(&c), 200);
    cr_assert_eq(kvi_field_get_u64(&c), UINT64_C(0x0102030405060708));
    cr_assert_eq(kvi_field_get_varint64(&c), UINT64_MAX);
    cr_assert_eq(kvi_field_get_varint32(&c), UINT32_MAX);
    cr_assert_eq(kvi_field_get_varint16(&c), UINT16_MAX);
    cr_assert_eq(kvi_field_get_err(&c), KV_ECORRUPT);
    cr_assert_eq(kvi_field_get_err(&c), -INT32_MAX);
    cr_assert(kvi_field_get_bool(&c));
    cr_assert(kvi_slice_eq(kvi_field_get_bytes(&c, 3), kvi_slice_of("abc", 3)));
    cr_assert_eq(kvi_field_get_bytes(&c, 0).len, 0);
    cr_assert(kvi_field_reader_finish(&c));
}

Test(field, writers_refuse_values_over_a_limit)
{
    kvi_field_writer w = {NULL, 0, KV_OK, NULL};

    kvi_field_put_bytes(&w, kvi_slice_of("abcd", 4), 3);
    cr_assert_eq(w.err, KV_ETOOBIG);
    kvi_field_put_err(&w, 1);
    cr_assert_eq(w.err, KV_ETOOBIG, "the first fault stays");
    w = (kvi_field_writer){NULL, 0, KV_OK, NULL};
    kvi_field_put_err(&w, 1);
    cr_assert_eq(w.err, KV_EINVAL);
    w = (kvi_field_writer){NULL, 0, KV_OK, NULL};
    kvi_field_put_err(&w, INT32_MIN);
    cr_assert_eq(w.err, KV_EINVAL);
}

Test(field, nothing_is_read_past_the_end)
{
    static const uint8_t bytes[8] = {0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80};
    kvi_field_reader c;

    c = over(bytes, 0);
    cr_assert(kvi_field_get_u8(&c) == 0 && c.why);
    c = over(bytes, 7);
    cr_assert(kvi_field_get_u64(&c) == 0 && c.why);
    c = over(bytes, 8);
    cr_assert(kvi_field_get_varint64(&c) == 0 && c.why);
    c = over("\x05"
             "abcd",
             5);
    cr_assert(kvi_field_get_bytes(&c, 100).len == 0 && c.why);
    cr_assert_eq(kvi_field_get_u8(&c), 0, "and nothing from then on");
    cr_assert_not(kvi_field_reader_finish(&c));
}

Test(field, numbers_have_one_form)
{
    static const uint8_t padded[] = {0x85, 0x00}, padded_zero[] = {0x80, 0x00}, two[] = {2},
                         zero[] = {0},
                         wide[] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02},
                         above32[] = {0x80, 0x80, 0x80, 0x80, 0x10}, above16[] = {0x80, 0x80, 0x04},
                         err_max[] = {0xff, 0xff, 0xff, 0xff, 0x07},
                         err_above[] = {0x80, 0x80, 0x80, 0x80, 0x08};
    kvi_field_reader c;

    c = over(padded, sizeof padded);
    cr_assert(kvi_field_get_varint64(&c) == 0 && c.why);
    c = over(padded_zero, sizeof padded_zero);
    cr_assert(kvi_field_get_varint64(&c) == 0 && c.why);
    c = over(zero, sizeof zero);
    cr_assert(kvi_field_get_varint64(&c) == 0 && !c.why);
    c = over(wide, sizeof wide);
    cr_assert(kvi_field_get_varint64(&c) == 0 && c.why);
    c = over(above32, sizeof above32);
    cr_assert(kvi_field_get_varint32(&c) == 0 && c.why);
    c = over(above32, sizeof above32);
    cr_assert_eq(kvi_field_get_varint64(&c), UINT64_C(1) << 32);
    c = over(above16, sizeof above16);
    cr_assert(kvi_field_get_varint16(&c) == 0 && c.why);
    c = over(err_max, sizeof err_max);
    cr_assert(kvi_field_get_err(&c) == -INT32_MAX && !c.why);
    c = over(err_above, sizeof err_above);
    cr_assert(kvi_field_get_err(&c) == 0 && c.why);
    c = over(two, sizeof two);
    cr_assert(!kvi_field_get_bool(&c) && c.why);
}

Test(field, bytes_keep_their_limit)
{
    kvi_field_reader c = over("\x04"
                              "abcd",
                              5);

    cr_assert(kvi_field_get_bytes(&c, 3).len == 0 && c.why);
}

Test(field, bytes_left_over_are_a_fault)
{
    kvi_field_reader c = over("ab", 2);

    (void)kvi_field_get_u8(&c);
    cr_assert_not(kvi_field_reader_finish(&c));
}

Test(field, fixed_widths_are_little_endian)
{
    kvi_field_reader c = over("\x01\x02\x03\x04\x05\x06xyz", 9);

    cr_assert_eq(kvi_field_get_u16(&c), 0x0201);
    cr_assert_eq(kvi_field_get_u32(&c), 0x06050403);
    cr_assert(kvi_slice_eq(kvi_field_get_raw(&c, 2), kvi_slice_of("xy", 2)));
    cr_assert_eq(kvi_field_left(&c), 1);
    cr_assert(kvi_field_get_u16(&c) == 0 && c.why);
}

Test(field, reader_keeps_its_first_error_and_has_no_bytes_left)
{
    kvi_field_reader c = over("ab", 2);

    kvi_field_reader_fail(&c, NULL);
    cr_assert(!c.why && kvi_field_left(&c) == 2);
    kvi_field_reader_fail(&c, "first");
    kvi_field_reader_fail(&c, "second");
    cr_assert_eq(kvi_field_left(&c), 0);
    cr_assert_eq(kvi_field_get_varint64(&c), 0);
    cr_assert_str_eq(c.why, "first");
}

Test(field, varint_of_one_byte_keeps_its_limit)
{
    kvi_field_reader c = over("\x02\x03", 2);

    cr_assert_eq(kvi_field_get_varint(&c, 2), 2);
    cr_assert(kvi_field_get_varint(&c, 2) == 0 && c.why);
}

Test(field, padded_numbers_keep_their_limits)
{
    static const uint8_t five[] = {0x85, 0x80, 0x80, 0x80, 0, 'x'},
                         six[] = {0x85, 0x80, 0x80, 0x80, 0x80, 0},
                         above32[] = {0x80, 0x80, 0x80, 0x80, 0x10};
    kvi_field_reader c = over(five, sizeof five);

    cr_assert(kvi_field_get_padded32(&c, 5) == 5 && !c.why);
    cr_assert(kvi_slice_eq(kvi_field_rest(&c), kvi_slice_of("x", 1)));
    c = over(five, sizeof five);
    cr_assert(kvi_field_get_padded32(&c, 4) == 0 && c.why);
    c = over(six, sizeof six);
    cr_assert(kvi_field_get_padded32(&c, UINT32_MAX) == 0 && c.why);
    c = over(above32, sizeof above32);
    cr_assert(kvi_field_get_padded32(&c, UINT64_MAX) == 0 && c.why);
    c = over(six, sizeof six);
    cr_assert(kvi_field_get_padded64(&c) == 5 && kvi_field_reader_finish(&c));
    c = over(six, sizeof six - 1);
    cr_assert(kvi_field_get_padded64(&c) == 0 && c.why);
}
