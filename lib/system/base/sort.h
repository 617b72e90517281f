/*
 * Sorts in place, without allocating memory: the C library's qsort() may allocate, and all memory
 * must come from the store's own allocator. Heapsort (Williams, "Algorithm 232", 1964): O(n log n)
 * in the worst case, not stable. Also searches sorted arrays. Pure.
 */
#ifndef KVI_BASE_SORT_H
#define KVI_BASE_SORT_H

#include "system/base/base.h"

#define KVI_SORT_ELEMENT_MAX 16u

/** Works like qsort(). size is at most KVI_SORT_ELEMENT_MAX. */
void kvi_sort(void *base, size_t count, size_t size, int (*cmp)(const void *a, const void *b));

static inline size_t kvi_lower_bound(const void *base, size_t count, size_t size, size_t offset,
                                     size_t width, uint64_t key)
{
    size_t low = 0, high = count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const void *at = (const char *)base + middle * size + offset;

        if ((width == sizeof(uint64_t) ? *(const uint64_t *)at : *(const uint32_t *)at) < key)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/** Binary search in an array of `type` that is sorted by `field`, a uint32_t or uint64_t. Returns
 *  the index of the first element whose field is at least key, or count. */
#define KVI_LOWER_BOUND(type, field, array, count, key) \
    kvi_lower_bound(array, count, sizeof *(array), offsetof(type, field), sizeof(array)->field, key)

/** Like KVI_LOWER_BOUND(), for a sorted array of uint32_t or uint64_t. */
#define KVI_LOWER_BOUND_OF(array, count, key) \
    kvi_lower_bound(array, count, sizeof *(array), 0, sizeof *(array), key)

#endif
