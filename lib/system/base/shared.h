/*
 * A shared buffer: large bytes that several holders keep alive, so that no holder needs its own
 * copy.
 *
 * 1. The bytes do not change or move while a holder has a reference.
 * 2. The last kvi_shared_unref() frees them. Their allocator outlives all holders.
 *
 * One thread takes and drops all references. Any thread may read the bytes.
 */
#ifndef KVI_BASE_SHARED_H
#define KVI_BASE_SHARED_H

#include "system/base/buf.h"

/** Buffers shorter than this are copied instead of shared. Such a copy takes a few microseconds,
 *  and does not keep the original buffer alive. */
#define KVI_SHARED_MIN ((size_t)128 << 10)

typedef struct kvi_shared {
    kvi_buf buf;
    uint32_t refs;
} kvi_shared;

/** Moves the bytes of b into a shared buffer with one reference, and leaves b empty. The bytes stay
 *  at their address. Returns NULL if memory is lacking; then b is unchanged. */
kvi_shared *kvi_shared_take(kvi_buf *b) KVI_NODISCARD;

/** Adds a reference, and returns s. */
static inline kvi_shared *kvi_shared_ref(kvi_shared *s)
{
    s->refs++;
    return s;
}

/** The part of kvi_shared_unref() that is not inline: drops a reference to s, which is not NULL. */
void kvi_shared_drop(kvi_shared *s);

/** Drops a reference. The last one frees the bytes. NULL is allowed. */
static inline void kvi_shared_unref(kvi_shared *s)
{
    if (KVI_UNLIKELY(s))
        kvi_shared_drop(s);
}

/** Returns true if all these bytes are in s. */
bool kvi_shared_has(const kvi_shared *s, kvi_slice bytes);

#endif
