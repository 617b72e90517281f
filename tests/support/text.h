/*
 * Slices of string literals.
 */
#ifndef KVT_SUPPORT_TEXT_H
#define KVT_SUPPORT_TEXT_H

#include "system/base/slice.h"

/** Returns the bytes of s without the terminating zero. They are borrowed. */
static inline kvi_slice text(const char *s)
{
    return kvi_slice_of_text(s);
}

#endif
