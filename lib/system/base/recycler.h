/*
 * A recycler keeps small blocks that one thread has freed, and hands them to that thread again. A
 * node allocates and frees dozens of blocks for each request, and handles many requests in a step.
 * The C library keeps only a few free blocks of each size for a thread, so it is slow for this.
 *
 * 1. The blocks are those of the C library. So any thread may free a block that came from here, and
 *    the recycler may keep a block that another thread has allocated.
 * 2. Sizes are rounded to classes. A block is kept in the class of its requested size, or, if that
 *    is unknown, in the largest class that it can serve.
 * 3. The kept blocks have at most bytes_max. If one more does not fit, mem.c frees them all, so
 *    that sizes that are no longer needed make way for those that are.
 * 4. A recycler may also keep a few large blocks, the last ones that were freed, up to
 *    large_bytes_max. The C library returns such blocks to the kernel, and each page of the next
 *    large block then causes a fault, which costs several times as much as copying the page.
 *
 * Only mem.c and meter.c use it, on the thread that has entered it (kvi_mem_enter()).
 */
#ifndef KVI_BASE_RECYCLER_H
#define KVI_BASE_RECYCLER_H

#include <stdatomic.h>
#include <string.h>

#include "system/base/base.h"

/* Size classes are FINE bytes apart up to FINE_MAX, and COARSE bytes from there to BLOCK_MAX. */
#define KVI_RECYCLER_FINE      32u
#define KVI_RECYCLER_FINE_MAX  1024u
#define KVI_RECYCLER_COARSE    256u
#define KVI_RECYCLER_BLOCK_MAX 16384u
#define KVI_RECYCLER_FINES     (KVI_RECYCLER_FINE_MAX / KVI_RECYCLER_FINE)
#define KVI_RECYCLER_CLASSES  \
    (1 + KVI_RECYCLER_FINES + \
     (KVI_RECYCLER_BLOCK_MAX - KVI_RECYCLER_FINE_MAX) / KVI_RECYCLER_COARSE)

#define KVI_RECYCLER_LARGE_MIN ((size_t)64 << 10)
/* Most large blocks kept for reuse; enough for one value and the message fragments of one step. */
#define KVI_RECYCLER_LARGES    16u

typedef struct kvi_recycler_large {
    void *block;
    size_t bytes;
} kvi_recycler_large;

/** A recycler that is zeroed, except for its limits, is empty, and belongs to no thread. */
typedef struct kvi_recycler {
    _Atomic uintptr_t thread; /* the thread that may use it; 0: none. All threads read this */
    char apart[KVI_CACHE_LINE];
    size_t bytes, bytes_max;
    /* Counts the bytes that were taken from the C library and not returned (meter.h), or NULL. */
    _Atomic size_t *taken;
    void *lists[KVI_RECYCLER_CLASSES]; /* each block begins with a pointer to the next */
    size_t large_bytes, large_bytes_max;
    unsigned large_count;
    bool large_kept; /* is set whenever a large block is kept; the owner clears it */
    kvi_recycler_large large[KVI_RECYCLER_LARGES]; /* the oldest first */
} kvi_recycler;

/** Returns the largest size class that a block of this size can serve; 0: none. */
static inline size_t kvi_recycler_class_within(size_t bytes)
{
    if (bytes <= KVI_RECYCLER_FINE_MAX)
        return bytes / KVI_RECYCLER_FINE;
    bytes = (bytes - KVI_RECYCLER_FINE_MAX) / KVI_RECYCLER_COARSE + KVI_RECYCLER_FINES;
    return bytes < KVI_RECYCLER_CLASSES ? bytes : 0;
}

/** Returns the smallest size class that can serve a request for 1 to KVI_RECYCLER_BLOCK_MAX
 *  bytes. */
static inline size_t kvi_recycler_class_for(size_t bytes)
{
    if (bytes <= KVI_RECYCLER_FINE_MAX)
        return (bytes + KVI_RECYCLER_FINE - 1) / KVI_RECYCLER_FINE;
    return KVI_RECYCLER_FINES + 1 + (bytes - KVI_RECYCLER_FINE_MAX - 1) / KVI_RECYCLER_COARSE;
}

static inline size_t kvi_recycler_class_bytes(size_t size_class)
{
    if (size_class <= KVI_RECYCLER_FINES)
        return size_class * KVI_RECYCLER_FINE;
    return KVI_RECYCLER_FINE_MAX + (size_class - KVI_RECYCLER_FINES) * KVI_RECYCLER_COARSE;
}

/** Returns the block of this class that was kept last; NULL: there is none. */
static inline void *kvi_recycler_take(kvi_recycler *r, size_t size_class)
{
    void *block = r->lists[size_class];

    if (block) {
        memcpy(&r->lists[size_class], block, sizeof block);
        /* After a burst, the listed blocks are no longer in the CPU cache. */
        KVI_PREFETCH(r->lists[size_class]);
        r->bytes -= kvi_recycler_class_bytes(size_class);
    }
    return block;
}

/** Keeps a freed block for reuse. Returns false if there is no space for it. */
static inline bool kvi_recycler_keep(kvi_recycler *r, size_t size_class, void *block)
{
    size_t bytes = r->bytes + kvi_recycler_class_bytes(size_class);

    if (bytes > r->bytes_max)
        return false;
    memcpy(block, &r->lists[size_class], sizeof block);
    r->lists[size_class] = block;
    r->bytes = bytes;
    return true;
}

#endif
