/*
 * Fuzzes the text of a counter.
 *
 *   input = a value
 *
 * There must be no crash and no read outside of the input. A value is a number exactly if the C
 * library reads it, and prints the same bytes for it. After a refusal the output is unchanged.
 */
#include <stdio.h>
#include <stdlib.h>

#include "system/base/check.h"
#include "system/base/number.h"

#define UNTOUCHED INT64_C(0x5a5a5a5a5a5a5a5a)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    kvi_slice input = kvi_slice_of(data, size);
    char text[2 * KVI_NUMBER_LEN_MAX] = "";
    int64_t value = UNTOUCHED;
    bool is_number = kvi_number_parse(input, &value);
    long long expected;
    kvi_number n;

    if (size > 0)
        memcpy(text, data, kvi_min_size(size, sizeof text - 1));
    expected = strtoll(text, NULL, 10);
    (void)snprintf(text, sizeof text, "%lld", expected);
    KVI_ASSERT(is_number == kvi_slice_eq(input, kvi_slice_of(text, strlen(text))));
    KVI_ASSERT(value == (is_number ? expected : UNTOUCHED));
    kvi_number_set(&n, value);
    KVI_ASSERT(is_number == kvi_slice_eq(input, kvi_number_text(&n)));
    return 0;
}
