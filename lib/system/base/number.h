/*
 * The number that a counter holds (kv_add()): an int64_t as decimal text.
 *
 * 1. Each number has exactly one text: "0", or an optional "-" and digits of which the first is not
 *    0. So two values are the same number only if they have the same bytes.
 * 2. A request carries the delta of an addition in place of a value, as the bytes of an int64_t in
 *    memory. These bytes never leave the process.
 *
 * The functions have no side effects, except that they set the thread's error message.
 */
#ifndef KVI_BASE_NUMBER_H
#define KVI_BASE_NUMBER_H

#include "system/base/slice.h"

#define KVI_NUMBER_LEN_MAX 20u /* the length of INT64_MIN as text */

/** A number and its text. */
typedef struct kvi_number {
    int64_t value;
    uint8_t len;
    char text[KVI_NUMBER_LEN_MAX]; /* the digits, aligned to the end of the array, without a NUL */
} kvi_number;

/** Parses a counter. Returns false unless text is an int64_t in canonical decimal form. */
bool kvi_number_parse(kvi_slice text, int64_t *out) KVI_NODISCARD;

void kvi_number_set(kvi_number *n, int64_t value);

/** Returns the text, which n owns. */
static inline kvi_slice kvi_number_text(const kvi_number *n)
{
    return kvi_slice_of(n->text + sizeof n->text - n->len, n->len);
}

/** Adds delta to a value. If value is NULL, the key has no value, which counts as 0. value may be
 *  the text of *sum. Returns NULL on success. On failure returns a static text, the error detail
 *  for KV_ERANGE, and leaves *sum unchanged. */
const char *kvi_number_try_add(const kvi_slice *value, int64_t delta, kvi_number *sum)
    KVI_NODISCARD;

/** Like kvi_number_try_add(), but returns KV_OK or KV_ERANGE, and sets the error detail. */
int kvi_number_add(const kvi_slice *value, int64_t delta, kvi_number *sum) KVI_NODISCARD;

/** Returns the delta of an add operation. Its `value` holds the delta as a native int64_t. */
static inline int64_t kvi_number_delta(kvi_slice value)
{
    int64_t delta;

    memcpy(&delta, value.data, sizeof delta);
    return delta;
}

#endif
