/* The text of a counter (base/number.c), compared with that of the C library. */
#include "system/base/number.h"

#include <criterion/criterion.h>
#include <stdio.h>

#include "support/rng.h"

static void expect_round_trip(int64_t value)
{
    char text[32];
    int64_t parsed = 0;
    kvi_number n;

    snprintf(text, sizeof text, "%lld", (long long)value);
    kvi_number_set(&n, value);
    cr_assert(kvi_slice_eq(kvi_number_text(&n), kvi_slice_of_text(text)), "%s", text);
    cr_assert(kvi_number_parse(kvi_slice_of_text(text), &parsed) && parsed == value, "%s", text);
}

Test(base_number, each_number_has_the_text_of_printf)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    expect_round_trip(0);
    expect_round_trip(INT64_MAX);
    expect_round_trip(INT64_MIN);
    for (unsigned i = 0; i < 2000; i++) {
        int64_t value = (int64_t)(kvt_rng_below(&rng, INT64_MAX) >> i % 63);

        expect_round_trip(value);
        expect_round_trip(-value);
    }
}

Test(base_number, no_other_text_is_a_number)
{
    static const char *const texts[] = {"",    "-",   "-0",  "00",  "01",  "-01", "+1", " 1", "1 ",
                                        "1\n", "1.0", "1e3", "0x1", "--1", "1-",  "/",  ":"};
    static const char *const large[] = {"9223372036854775808", "-9223372036854775809",
                                        "9999999999999999999", "18446744073709551617"};
    int64_t value = 7;

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        cr_assert_not(kvi_number_parse(kvi_slice_of_text(texts[i]), &value), "\"%s\"", texts[i]);
    for (size_t i = 0; i < sizeof large / sizeof *large; i++)
        cr_assert_not(kvi_number_parse(kvi_slice_of_text(large[i]), &value), "%s", large[i]);
    cr_assert_not(kvi_number_parse(kvi_slice_of("1", 2), &value), "a NUL at the end");
    cr_assert_not(kvi_number_parse(kvi_slice_of(NULL, 0), &value));
    cr_assert_eq(value, 7);
}

Test(base_number, a_sum_that_does_not_fit_is_refused)
{
    kvi_number n;
    kvi_slice text;

    cr_assert_eq(kvi_number_add(NULL, INT64_MIN, &n), KV_OK);
    text = kvi_number_text(&n);
    cr_assert_eq(kvi_number_add(&text, -1, &n), KV_ERANGE);
    cr_assert_eq(kvi_number_add(&text, INT64_MAX, &n), KV_OK);
    cr_assert_eq(n.value, -1);
    text = kvi_slice_of_text("1");
    cr_assert_eq(kvi_number_add(&text, INT64_MAX, &n), KV_ERANGE);
    cr_assert_eq(kvi_number_add(&text, INT64_MAX - 1, &n), KV_OK);
    cr_assert_eq(n.value, INT64_MAX);
}
