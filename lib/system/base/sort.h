/*
 * Sorts in place, without allocating memory: the C library's qsort() may allocate, and all memory
 * must come from the store's own allocator. Heapsort (Williams, "Algorithm 232", 1964): O(n log n)
 * in the worst case, not stable. Pure.
 */
#ifndef KVI_BASE_SORT_H
#define KVI_BASE_SORT_H

#include "system/base/base.h"

#define KVI_SORT_ELEMENT_MAX 16u

/** Works like qsort(). size is at most KVI_SORT_ELEMENT_MAX. */
void kvi_sort(void *base, size_t count, size_t size, int (*cmp)(const void *a, const void *b));

#endif
