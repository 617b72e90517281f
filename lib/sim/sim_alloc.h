/*
 * An allocator for the code under test. It counts calls and outstanding memory, and fails the call
 * that a test chooses.
 *
 * 1. Every alloc and every resize is a call. Calls are numbered from 0 since init or reset.
 * 2. Memory is filled with junk, and a resize always moves the block. So code that relies on zeroed
 *    memory or on the old address fails, and fails with every seed.
 * 3. The canary of a block is checked when the block is freed.
 *
 * Any thread may allocate and free, unless one_thread is set. The settings change only while no
 * thread allocates or frees. Memory comes from the plain allocator passed to init.
 */
#ifndef KVI_SIM_ALLOC_H
#define KVI_SIM_ALLOC_H

#include <stdatomic.h>

#include "system/base/mem.h"

typedef struct kvi_sim_alloc {
    kv_allocator host; /* pass this to the code under test */
    const kvi_mem *mem;
    _Atomic size_t calls;
    _Atomic size_t failed;
    _Atomic size_t blocks, bytes; /* allocated and not yet freed */
    _Atomic size_t peak;          /* highest `bytes`; exact with one thread. A test may reset it */
    /* Failure settings. */
    size_t fail_at; /* number of the call that fails; KVI_SIM_ALLOC_NEVER: none */
    bool fail_from_then_on;
    /* No two threads call at a time, so the counters need no atomic instructions. */
    bool one_thread;
} kvi_sim_alloc;

#define KVI_SIM_ALLOC_NEVER SIZE_MAX

/** mem is borrowed. a must not move while a->host is in use. */
void kvi_sim_alloc_init(kvi_sim_alloc *a, const kvi_mem *mem);

/** Restarts the count of calls at 0, and sets which call fails. */
void kvi_sim_alloc_reset(kvi_sim_alloc *a, size_t fail_at, bool from_then_on);

#endif
