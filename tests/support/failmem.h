/*
 * An allocator that counts its allocations and fails on demand: the Nth call alone, or all from the
 * Nth on. Any thread.
 *
 *     for (size_t n = 0;; n++) {
 *         kvt_failmem_arm(&fm, n, false);
 *         ... the call under test: KV_ENOMEM, or it works ...
 *         if (!kvt_failmem_disarm(&fm))
 *             break;
 *     }
 */
#ifndef KVT_SUPPORT_FAILMEM_H
#define KVT_SUPPORT_FAILMEM_H

#include <stdatomic.h>

#include "system/base/mem.h"

typedef struct kvt_failmem {
    _Atomic size_t calls; /* allocating calls since it was armed */
    _Atomic size_t live;  /* allocations not freed */
    _Atomic bool failed;
    _Atomic size_t fail_at; /* SIZE_MAX: never */
    _Atomic bool keep_failing;
} kvt_failmem;

/** Makes mem use this allocator. It never fails until it is armed. */
void kvt_failmem_init(kvt_failmem *f, kvi_mem *mem);

/** Makes allocation number at (0: the next) fail. keep: all later ones fail too. */
void kvt_failmem_arm(kvt_failmem *f, size_t at, bool keep);

/** Stops failing. Returns whether an allocation has failed. */
bool kvt_failmem_disarm(kvt_failmem *f);

/** Returns the number of allocating calls since the last arm or disarm. */
static inline size_t kvt_failmem_calls(kvt_failmem *f)
{
    return atomic_load(&f->calls);
}

static inline size_t kvt_failmem_live(kvt_failmem *f)
{
    return atomic_load(&f->live);
}

#endif
