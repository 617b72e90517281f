/*
 * The only user of the C library's allocator; see the header for the contract.
 */
#include "system/base/mem.h"

#include <stdlib.h>
#include <string.h>

#include "base_native.h"
#include "system/base/check.h"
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

#define RECYCLES (KVI_NATIVE_KNOWS_BLOCK_BYTES && !KVI_ADDRESS_SANITIZER)

/* The functions system_…() call the C library, and add the allocated blocks to the count of a
 * memory meter (meter.h). */

static _Atomic size_t *meter_of(const kvi_mem *mem)
{
    return mem->recycler ? mem->recycler->taken : NULL;
}

/* Rounds a size up to a size class of the recycler. Threads that do not recycle round too, so that
 * any block's requested size identifies its class. */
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
        atomic_fetch_add_explicit(meter_of(mem), kvi_native_block_bytes(block),
                                  memory_order_relaxed);
    return block;
}

static void *system_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    size_t before = meter_of(mem) && old ? kvi_native_block_bytes(old) : 0;
    void *block = realloc(old, rounded(mem, bytes));

    if (meter_of(mem) && block)
        atomic_fetch_add_explicit(meter_of(mem), kvi_native_block_bytes(block) - before,
                                  memory_order_relaxed);
    return block;
}

static void system_free(const kvi_mem *mem, void *block)
{
    if (meter_of(mem))
        atomic_fetch_sub_explicit(meter_of(mem), kvi_native_block_bytes(block),
                                  memory_order_relaxed);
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

static void *take_large(kvi_recycler *r, unsigned at)
{
    void *block = r->large[at].block;

    r->large_bytes -= r->large[at].bytes;
    r->large_count--;
    memmove(&r->large[at], &r->large[at + 1], (r->large_count - at) * sizeof *r->large);
    return block;
}

void kvi_mem_trim(const kvi_mem *mem)
{
    kvi_recycler *r = mem->recycler;

    for (size_t size_class = 1; r && r->bytes > 0; size_class++)
        while (r->lists[size_class])
            system_free(mem, kvi_recycler_take(r, size_class));
    while (r && r->large_count > 0)
        system_free(mem, take_large(r, 0));
}

/* Returns whether this thread is the one that may reuse freed blocks (kvi_mem_enter()). No other
 * thread stores this thread's id. */
static bool recycles(const kvi_mem *mem)
{
    return mem->recycler &&
           atomic_load_explicit(&mem->recycler->thread, memory_order_relaxed) == kvi_thread_id();
}

static bool recycles_large(const kvi_mem *mem, size_t bytes)
{
    return bytes >= KVI_RECYCLER_LARGE_MIN && recycles(mem) &&
           bytes <= mem->recycler->large_bytes_max;
}

/* Allocates a large block, from the recycler if it has one. Prefers the block that was freed last,
 * which is the likeliest to be in the CPU's cache. A reused block may be up to 1.5 times the
 * requested size. */
static void *alloc_large(const kvi_mem *mem, size_t bytes)
{
    kvi_recycler *r = mem->recycler;

    for (unsigned i = r->large_count; i-- > 0;)
        if (r->large[i].bytes >= bytes && r->large[i].bytes - bytes <= bytes / 2)
            return take_large(r, i);
    return system_alloc(mem, bytes);
}

/* Frees a block of the C library that fits none of the recycler's size classes. */
static void free_unclassed(const kvi_mem *mem, void *block)
{
    kvi_recycler *r = mem->recycler;
    size_t bytes = recycles(mem) ? kvi_native_block_bytes(block) : 0;

    if (!recycles_large(mem, bytes)) {
        system_free(mem, block);
        return;
    }
    while (r->large_count == KVI_RECYCLER_LARGES || r->large_bytes + bytes > r->large_bytes_max)
        system_free(mem, take_large(r, 0));
    r->large[r->large_count++] = (kvi_recycler_large){block, bytes};
    r->large_bytes += bytes;
    r->large_kept = true;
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
    free_unclassed(mem, block);
}

static inline void recycled_free(const kvi_mem *mem, void *block)
{
    size_t size_class = kvi_recycler_class_within(kvi_native_block_bytes(block));

    if (KVI_UNLIKELY(size_class == 0 || !kvi_recycler_keep(mem->recycler, size_class, block)))
        free_unkept(mem, block, size_class > 0);
}

KVI_NOINLINE static void *recycled_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    size_t before = kvi_native_block_bytes(old);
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

/* The functions unrecycled_…() are not inlined, so that their callers need no stack frame. They
 * defer cancellation (os/cancel.h): the host application's functions may contain cancellation
 * points, and the caller may hold locks. */

KVI_NOINLINE static void *unrecycled_alloc(const kvi_mem *mem, size_t bytes)
{
    void *ptr;
    int state;

    KVI_ASSERT(bytes > 0);
    if (KVI_LIKELY(kvi_mem_is_system(mem)))
        return recycles_large(mem, bytes) ? alloc_large(mem, bytes) : system_alloc(mem, bytes);
    if (mem->own)
        return mem->host.alloc(mem->host.user, bytes);
    state = kvi_native_cancel_defer();
    ptr = mem->host.alloc(mem->host.user, bytes);
    kvi_native_cancel_restore(state);
    return ptr;
}

static bool is_recycled(const kvi_mem *mem, size_t bytes)
{
    return bytes - 1 < KVI_RECYCLER_BLOCK_MAX && recycles(mem);
}

/* Returns whether a size is in the recycler's small, finely spaced classes. Most sizes are, and a
 * separate test for them compiles to fewer instructions. */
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

    /* FreeBSD 14 hides ckd_mul() from a program that defines _POSIX_C_SOURCE. */
    if (size != 0 && count > SIZE_MAX / size)
        return NULL;
    bytes = kvi_max_size(count * size, 1);
    ptr = alloc(mem, bytes);
    return ptr ? memset(ptr, 0, bytes) : NULL;
}

KVI_NOINLINE static void *unrecycled_resize(const kvi_mem *mem, void *old, size_t bytes)
{
    void *ptr;
    int state;

    KVI_ASSERT(bytes > 0);
    if (KVI_LIKELY(kvi_mem_is_system(mem)))
        return old ? system_resize(mem, old, bytes) : unrecycled_alloc(mem, bytes);
    if (mem->own)
        return mem->host.resize(mem->host.user, old, bytes);
    state = kvi_native_cancel_defer();
    ptr = mem->host.resize(mem->host.user, old, bytes);
    kvi_native_cancel_restore(state);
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
        free_unclassed(mem, ptr);
    } else if (mem->own) {
        mem->host.free(mem->host.user, ptr);
    } else {
        state = kvi_native_cancel_defer();
        mem->host.free(mem->host.user, ptr);
        kvi_native_cancel_restore(state);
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
#if defined(KVI_CHECK_LOCKS) && KVI_NATIVE_KNOWS_BLOCK_BYTES /* only in test builds */
    KVI_ASSERT(ptr &&
               (!kvi_mem_is_system(mem) || kvi_native_block_bytes(ptr) >= rounded(mem, bytes)));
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
