/*
 * The only user of the C library's allocator; see mem.h and pages.h for the contracts.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* MAP_ANONYMOUS, MADV_HUGEPAGE */
#endif
#include "system/base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#ifdef __linux__
#include <malloc.h>
#endif

#include "system/base/check.h"
#include "system/base/pages.h"
#include "system/base/recycler.h"
#include "system/base/thread_id.h"

static void *libc_alloc(void *user, size_t bytes)
{
    (void)user;
    return malloc(bytes);
}

static void *libc_resize(void *user, void *old, size_t bytes)
{
    (void)user;
    return realloc(old, bytes);
}

static void libc_free(void *user, void *old)
{
    (void)user;
    free(old);
}

void kvi_mem_init(kvi_mem *mem, const kv_allocator *host)
{
    static const kv_allocator libc = {
        sizeof(kv_allocator), 0, libc_alloc, libc_resize, libc_free, NULL,
    };

    mem->host = host ? *host : libc;
    mem->own = false;
    mem->recycler = NULL;
    KVI_ASSERT(mem->host.alloc && mem->host.resize && mem->host.free);
}

bool kvi_mem_is_system(const kvi_mem *mem)
{
    return mem->host.alloc == libc_alloc;
}

/* --- recycling ---------------------------------------------------------------------------- */

#ifdef __linux__
#define RECYCLES            (!KVI_ADDRESS_SANITIZER)
#define USABLE_BYTES(block) malloc_usable_size(block)
#else
#define RECYCLES            false
#define USABLE_BYTES(block) ((size_t)0)
#endif

/* The functions system_…() call the C library, and count the blocks for a meter (meter.h). */

static _Atomic size_t *meter_of(const kvi_mem *mem)
{
    return mem->recycler ? mem->recycler->taken : NULL;
}

/* Rounds up to a class, on any thread, so that the requested size tells the class of a block. */
static size_t rounded(const kvi_mem *mem, size_t bytes)
{
    if (!mem->recycler || bytes > KVI_RECYCLER_BLOCK_MAX)
        return bytes;
    return kvi_recycler_class_bytes(kvi_recycler_class_for(bytes));
}

KVI_NOINLINE static void *system_alloc(const kvi_mem *mem, size_t bytes)
{
    void *block = malloc(rounded(mem, bytes));

    if (meter_of(mem) && block)
        atomic_fetch_add_explicit(meter_of(mem), USABLE_BYTES(block), memory_order_relaxed);
    return block;
}

static void *system_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    size_t before = meter_of(mem) && old ? USABLE_BYTES(old) : 0;
    void *block = realloc(old, rounded(mem, bytes));

    if (meter_of(mem) && block)
        atomic_fetch_add_explicit(meter_of(mem), USABLE_BYTES(block) - before,
                                  memory_order_relaxed);
    return block;
}

static void system_free(const kvi_mem *mem, void *block)
{
    if (meter_of(mem))
        atomic_fetch_sub_explicit(meter_of(mem), USABLE_BYTES(block), memory_order_relaxed);
    free(block);
}

void kvi_mem_recycle(kvi_mem *mem, kvi_recycler *r, size_t bytes_max)
{
    *r = (kvi_recycler){.bytes_max = bytes_max};
    if (RECYCLES && kvi_mem_is_system(mem))
        mem->recycler = r;
}

void kvi_mem_enter(const kvi_mem *mem)
{
    if (mem->recycler)
        atomic_store_explicit(&mem->recycler->thread, kvi_thread_id(), memory_order_relaxed);
}

void kvi_mem_leave(const kvi_mem *mem)
{
    if (mem->recycler)
        atomic_store_explicit(&mem->recycler->thread, 0, memory_order_relaxed);
}

void kvi_mem_trim(const kvi_mem *mem)
{
    kvi_recycler *r = mem->recycler;

    for (size_t size_class = 1; r && r->bytes > 0; size_class++)
        while (r->lists[size_class])
            system_free(mem, kvi_recycler_take(r, size_class));
}

/* Returns whether this thread has entered a recycler. No other thread stores this thread's id. */
static bool recycles(const kvi_mem *mem)
{
    return mem->recycler &&
           atomic_load_explicit(&mem->recycler->thread, memory_order_relaxed) == kvi_thread_id();
}

static inline void *recycled_alloc(const kvi_mem *mem, size_t bytes)
{
    void *block = kvi_recycler_take(mem->recycler, kvi_recycler_class_for(bytes));

    return block ? block : system_alloc(mem, bytes);
}

KVI_NOINLINE static void free_unkept(const kvi_mem *mem, void *block, bool is_full)
{
    if (is_full)
        kvi_mem_trim(mem);
    system_free(mem, block);
}

static inline void recycled_free(const kvi_mem *mem, void *block)
{
    size_t size_class = kvi_recycler_class_within(USABLE_BYTES(block));

    if (KVI_UNLIKELY(size_class == 0 || !kvi_recycler_keep(mem->recycler, size_class, block)))
        free_unkept(mem, block, size_class > 0);
}

KVI_NOINLINE static void *recycled_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    size_t before = USABLE_BYTES(old);
    void *block;

    if (before >= rounded(mem, bytes))
        return before / 2 < bytes ? old : system_resize(mem, old, bytes);
    block = recycled_alloc(mem, bytes);
    if (block) {
        memcpy(block, old, before);
        recycled_free(mem, old);
    }
    return block;
}

/* --- blocks ------------------------------------------------------------------------------- */

/* The host application's functions may contain cancellation points, and the caller may hold locks
 * (os/cancel.h). */
static int defer_cancel(void)
{
    int state = PTHREAD_CANCEL_ENABLE;

    (void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    return state;
}

/* The functions unrecycled_…() are not inlined, so that their callers need no stack frame. */

KVI_NOINLINE static void *unrecycled_alloc(const kvi_mem *mem, size_t bytes)
{
    void *ptr;
    int state;

    KVI_ASSERT(bytes > 0);
    if (KVI_LIKELY(kvi_mem_is_system(mem)))
        return system_alloc(mem, bytes);
    if (mem->own)
        return mem->host.alloc(mem->host.user, bytes);
    state = defer_cancel();
    ptr = mem->host.alloc(mem->host.user, bytes);
    (void)pthread_setcancelstate(state, NULL);
    return ptr;
}

static bool is_recycled(const kvi_mem *mem, size_t bytes)
{
    return bytes - 1 < KVI_RECYCLER_BLOCK_MAX && recycles(mem);
}

/* Most blocks are in a fine class. The compiler finds that in fewer steps if it is tested apart. */
static inline bool is_fine(size_t bytes)
{
    return KVI_LIKELY(bytes - 1 < KVI_RECYCLER_FINE_MAX);
}

static inline void *alloc(const kvi_mem *mem, size_t bytes)
{
    if (KVI_UNLIKELY(!recycles(mem)))
        return unrecycled_alloc(mem, bytes);
    if (is_fine(bytes))
        return recycled_alloc(mem, bytes);
    return bytes - 1 < KVI_RECYCLER_BLOCK_MAX ? recycled_alloc(mem, bytes)
                                              : unrecycled_alloc(mem, bytes);
}

void *kvi_mem_alloc(const kvi_mem *mem, size_t bytes)
{
    return alloc(mem, bytes);
}

KVI_FLATTEN void *kvi_mem_zalloc(const kvi_mem *mem, size_t count, size_t size)
{
    void *ptr;
    size_t bytes;

    if (__builtin_mul_overflow(count, size, &bytes))
        return NULL;
    bytes = kvi_max_size(bytes, 1);
    ptr = alloc(mem, bytes);
    return ptr ? memset(ptr, 0, bytes) : NULL;
}

KVI_NOINLINE static void *unrecycled_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    void *ptr;
    int state;

    KVI_ASSERT(bytes > 0);
    if (KVI_LIKELY(kvi_mem_is_system(mem)))
        return system_resize(mem, old, bytes);
    if (mem->own)
        return mem->host.resize(mem->host.user, old, bytes);
    state = defer_cancel();
    ptr = mem->host.resize(mem->host.user, old, bytes);
    (void)pthread_setcancelstate(state, NULL);
    return ptr;
}

void *kvi_mem_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    if (!is_recycled(mem, bytes))
        return unrecycled_resize(mem, old, bytes);
    return old ? recycled_resize(mem, old, bytes) : recycled_alloc(mem, bytes);
}

KVI_NOINLINE static void unrecycled_free(const kvi_mem *mem, void *ptr)
{
    int state;

    if (KVI_LIKELY(kvi_mem_is_system(mem))) {
        system_free(mem, ptr);
    } else if (mem->own) {
        mem->host.free(mem->host.user, ptr);
    } else {
        state = defer_cancel();
        mem->host.free(mem->host.user, ptr);
        (void)pthread_setcancelstate(state, NULL);
    }
}

void kvi_mem_free_block(const kvi_mem *mem, void *ptr)
{
    if (recycles(mem))
        recycled_free(mem, ptr);
    else
        unrecycled_free(mem, ptr);
}

static inline void keep_sized(const kvi_mem *mem, void *ptr, size_t bytes)
{
    if (KVI_UNLIKELY(!kvi_recycler_keep(mem->recycler, kvi_recycler_class_for(bytes), ptr)))
        free_unkept(mem, ptr, true);
}

void kvi_mem_free_sized(const kvi_mem *mem, void *ptr, size_t bytes)
{
#if defined(KVI_CHECK_LOCKS) && defined(__linux__) /* in the builds of the tests */
    KVI_ASSERT(ptr && (!kvi_mem_is_system(mem) || USABLE_BYTES(ptr) >= rounded(mem, bytes)));
#endif
    if (KVI_LIKELY(recycles(mem))) {
        if (is_fine(bytes)) {
            keep_sized(mem, ptr, bytes);
            return;
        }
        if (bytes - 1 < KVI_RECYCLER_BLOCK_MAX) {
            keep_sized(mem, ptr, bytes);
            return;
        }
    }
    unrecycled_free(mem, ptr);
}

void *kvi_mem_dup(const kvi_mem *mem, const void *data, size_t len)
{
    void *copy = kvi_mem_alloc(mem, kvi_max_size(len, 1));

    if (copy && len > 0)
        memcpy(copy, data, len);
    return copy;
}

/* Over-allocates by a cache line and a pointer. The returned address is the first aligned one that
 * leaves space for a pointer before it. That pointer is the address of the block, for
 * kvi_mem_free_aligned(). */
void *kvi_mem_zalloc_aligned(const kvi_mem *mem, size_t bytes)
{
    const size_t extra = KVI_CACHE_LINE - 1 + sizeof(void *);
    char *raw, *aligned;

    if (bytes > SIZE_MAX - extra)
        return NULL;
    raw = kvi_mem_alloc(mem, bytes + extra);
    if (!raw)
        return NULL;
    aligned = raw + sizeof(void *);
    aligned += (KVI_CACHE_LINE - (uintptr_t)aligned % KVI_CACHE_LINE) % KVI_CACHE_LINE;
    memcpy(aligned - sizeof raw, &raw, sizeof raw);
    memset(aligned, 0, bytes);
    return aligned;
}

void kvi_mem_free_aligned(const kvi_mem *mem, void *ptr)
{
    char *raw;

    if (!ptr)
        return;
    memcpy(&raw, (char *)ptr - sizeof raw, sizeof raw);
    kvi_mem_free(mem, raw);
}

/* --- large blocks ------------------------------------------------------------------------- */

/* Returns the length of the mapping for a block. From KVI_HUGE_PAGE on, it is a multiple of the
 * huge page size. */
static size_t mapped_len(size_t bytes)
{
    return bytes < KVI_HUGE_PAGE ? bytes : (size_t)kvi_align_up(bytes, KVI_HUGE_PAGE);
}

static char *map(size_t len)
{
    void *ptr = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return ptr == MAP_FAILED ? NULL : ptr;
}

/* Maps memory that is aligned to a huge page. Newer kernels align large mappings themselves. */
static char *map_aligned(size_t len)
{
    char *ptr = map(len);
    size_t before;

    if (!ptr || (uintptr_t)ptr % KVI_HUGE_PAGE == 0)
        return ptr;
    (void)munmap(ptr, len);
    ptr = map(len + KVI_HUGE_PAGE);
    if (!ptr)
        return map(len); /* address space is scarce: accept any alignment */
    before = (size_t)(-(uintptr_t)ptr % KVI_HUGE_PAGE);
    if (before > 0)
        (void)munmap(ptr, before); /* if this fails, only address space is lost */
    (void)munmap(ptr + before + len, KVI_HUGE_PAGE - before);
    return ptr + before;
}

void *kvi_pages_alloc(const kvi_mem *mem, size_t bytes, size_t cleared)
{
    size_t len = mapped_len(bytes), whole;
    char *ptr;

    KVI_ASSERT(bytes > 0 && cleared <= bytes);
    if (!kvi_mem_is_system(mem)) {
        ptr = kvi_mem_alloc(mem, bytes);
        if (ptr && cleared > 0)
            memset(ptr, 0, cleared);
        return ptr;
    }
    if (len < bytes) /* overflow */
        return NULL;
    if (len < KVI_HUGE_PAGE)
        return map(len);
    ptr = map_aligned(len);
    if (!ptr)
        return NULL;
    /* Excludes the last huge page unless all of it was requested. Kernels without huge pages return
     * an error, which is ignored. */
    whole = bytes / KVI_HUGE_PAGE * KVI_HUGE_PAGE;
    (void)madvise(ptr, whole, MADV_HUGEPAGE);
    if (whole < len)
        (void)madvise(ptr + whole, len - whole, MADV_NOHUGEPAGE);
    return ptr;
}

void kvi_pages_free(const kvi_mem *mem, void *ptr, size_t bytes)
{
    int rc;

    if (!kvi_mem_is_system(mem)) {
        kvi_mem_free(mem, ptr);
        return;
    }
    if (!ptr)
        return;
    rc = munmap(ptr, mapped_len(bytes));
    KVI_ASSERT(rc == 0 || errno == ENOMEM);
    /* munmap() fails if it would split a mapping and the process is at its limit of mappings. Then
     * only the pages are released. */
    if (rc < 0)
        (void)madvise(ptr, mapped_len(bytes), MADV_DONTNEED);
}

void kvi_pages_discard(const kvi_mem *mem, void *ptr, size_t bytes)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), before = (size_t)(-(uintptr_t)ptr % page);

    if (kvi_mem_is_system(mem) && bytes >= before + page)
        (void)madvise((char *)ptr + before, (bytes - before) / page * page, MADV_DONTNEED);
}
