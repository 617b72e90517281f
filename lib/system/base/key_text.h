/*
 * Shows a key or a name in an error detail or in the log. Whatever its bytes are, the text is one
 * short line.
 *
 * Pure.
 */
#ifndef KVI_BASE_KEY_TEXT_H
#define KVI_BASE_KEY_TEXT_H

#include "system/base/slice.h"

#define KVI_KEY_TEXT_MAX 128u

/** Writes the key in quotes, and returns out. A long key is truncated. Quotes, backslashes and
 *  bytes that are not printable appear as \\xNN. */
const char *kvi_key_text(kvi_slice key, char out[KVI_KEY_TEXT_MAX]);

/** Like kvi_key_text(), for the name of a keyspace or a key that the user must recognize. Truncates
 *  the name only if it does not fit into `size` bytes. `size` must be at least 6. */
const char *kvi_name_text(kvi_slice name, char *out, size_t size);

#endif
