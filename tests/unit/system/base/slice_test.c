/*
 * Borrowed bytes: order, equality, prefixes. Empty slices may have no data.
 */
#include "system/base/slice.h"

#include <criterion/criterion.h>

#include "support/text.h"

static const kvi_slice none = {NULL, 0};

Test(base_slice, order_is_that_of_bytes)
{
    /* In ascending order. */
    const kvi_slice sorted[] = {
        none,
        kvi_slice_of("\0", 1),
        kvi_slice_of("\0\0", 2),
        text("a"),
        text("aa"),
        text("ab"),
        text("b"),
        kvi_slice_of("\x7f", 1),
        kvi_slice_of("\x80", 1),
        kvi_slice_of("\xff", 1),
    };
    const size_t count = sizeof sorted / sizeof sorted[0];

    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < count; j++) {
            int c = kvi_slice_cmp(sorted[i], sorted[j]);

            cr_assert((c < 0) == (i < j) && (c > 0) == (i > j), "%zu and %zu", i, j);
            cr_assert(kvi_slice_eq(sorted[i], sorted[j]) == (i == j), "%zu and %zu", i, j);
        }
}

/* For each length and each position of the difference, the order is that of memcmp. */
Test(base_slice, order_holds_at_every_length)
{
    enum { LONGEST = 80 };
    char a[LONGEST], b[LONGEST];

    for (size_t len = 1; len <= LONGEST; len++)
        for (size_t at = 0; at < len; at++) {
            memset(a, 'k', len);
            memset(b, 'k', len);
            b[at] = (char)0x80;                    /* above 'k' as an unsigned byte */
            memset(b + at + 1, 'a', len - at - 1); /* later bytes do not matter */
            cr_assert_lt(kvi_slice_cmp(kvi_slice_of(a, len), kvi_slice_of(b, len)), 0);
            cr_assert_gt(kvi_slice_cmp(kvi_slice_of(b, len), kvi_slice_of(a, len)), 0);
            cr_assert_not(kvi_slice_eq(kvi_slice_of(a, len), kvi_slice_of(b, len)));
            cr_assert(kvi_slice_eq(kvi_slice_of(a, at), kvi_slice_of(b, at)));
            cr_assert_eq(kvi_slice_cmp(kvi_slice_of(a, at), kvi_slice_of(b, at)), 0);
            cr_assert(kvi_slice_head(kvi_slice_of(a, len)) < kvi_slice_head(kvi_slice_of(b, len)) ||
                      at >= sizeof(uint64_t));
        }
    cr_assert_eq(kvi_slice_head(none), 0);
    cr_assert_eq(kvi_slice_head(text("\x01")), UINT64_C(1) << 56);
}

Test(base_slice, empty_equals_empty)
{
    cr_assert(kvi_slice_eq(none, text("")));
    cr_assert_eq(kvi_slice_cmp(none, text("")), 0);
}

Test(base_slice, prefix)
{
    cr_assert(kvi_slice_has_prefix(text("abc"), text("ab")));
    cr_assert(kvi_slice_has_prefix(text("abc"), text("abc")));
    cr_assert(kvi_slice_has_prefix(text("abc"), none));
    cr_assert(kvi_slice_has_prefix(none, none));
    cr_assert_not(kvi_slice_has_prefix(text("abc"), text("abcd")));
    cr_assert_not(kvi_slice_has_prefix(text("abc"), text("b")));
    cr_assert_not(kvi_slice_has_prefix(none, text("a")));
}
