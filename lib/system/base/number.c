/*
 * The text of a counter; see the header for the contract.
 */
#include "system/base/number.h"

#include "system/base/error.h"

#define DIGITS_MAX (KVI_NUMBER_LEN_MAX - 1) /* 19 digits always fit into a uint64_t */

bool kvi_number_parse(kvi_slice text, int64_t *out)
{
    const uint8_t *bytes = kvi_slice_bytes(text);
    size_t first = text.len > 0 && bytes[0] == '-' ? 1 : 0;
    uint64_t magnitude = 0;

    if (text.len == first || text.len - first > DIGITS_MAX || (bytes[first] == '0' && text.len > 1))
        return false;
    for (size_t i = first; i < text.len; i++) {
        if (bytes[i] < '0' || bytes[i] > '9')
            return false;
        magnitude = magnitude * 10 + (uint64_t)(bytes[i] - '0');
    }
    if (magnitude > (uint64_t)INT64_MAX + first)
        return false;
    *out = first ? -(int64_t)(magnitude - 1) - 1 : (int64_t)magnitude;
    return true;
}

void kvi_number_set(kvi_number *n, int64_t value)
{
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    size_t at = sizeof n->text;

    do {
        n->text[--at] = (char)('0' + magnitude % 10);
        magnitude /= 10;
    } while (magnitude > 0);
    if (value < 0)
        n->text[--at] = '-';
    n->value = value;
    n->len = (uint8_t)(sizeof n->text - at);
}

const char *kvi_number_try_add(const kvi_slice *value, int64_t delta, kvi_number *sum)
{
    int64_t old = 0;

    if (value && !kvi_number_parse(*value, &old))
        return "cannot add to the key: its value is not an int64_t in decimal, such as \"-12\", "
               "without a plus sign, spaces or leading zeros";
    if (delta > 0 ? old > INT64_MAX - delta : old < INT64_MIN - delta)
        return "cannot add to the key: the sum does not fit into an int64_t";
    kvi_number_set(sum, old + delta);
    return NULL;
}

int kvi_number_add(const kvi_slice *value, int64_t delta, kvi_number *sum)
{
    const char *why = kvi_number_try_add(value, delta, sum);

    return why ? kvi_error_set(KV_ERANGE, "%s", why) : KV_OK;
}
