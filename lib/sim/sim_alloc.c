/*
 * An allocator that counts and fails; see the header for the contract.
 *
 * Each block is preceded by a header with its size and a canary value derived from the size.
 */
#include "sim/sim_alloc.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/hash.h"

#define JUNK 0xa5

typedef struct head {
    alignas(max_align_t) uint64_t canary;
    size_t bytes;
} head;

static uint64_t canary_of(size_t bytes)
{
    return kvi_mix64((uint64_t)bytes ^ UINT64_C(0x6b76736d616c6c63));
}

/** Adds to a counter, modulo its range, and returns the value before. */
static size_t count_up(const kvi_sim_alloc *a, _Atomic size_t *counter, size_t more)
{
    size_t before;

    if (!a->one_thread)
        return atomic_fetch_add_explicit(counter, more, memory_order_relaxed);
    before = atomic_load_explicit(counter, memory_order_relaxed);
    atomic_store_explicit(counter, before + more, memory_order_relaxed);
    return before;
}

static bool fails(kvi_sim_alloc *a)
{
    size_t call = count_up(a, &a->calls, 1);

    if (call != a->fail_at && !(a->fail_from_then_on && call > a->fail_at))
        return false;
    atomic_fetch_add_explicit(&a->failed, 1, memory_order_relaxed);
    return true;
}

/* Allocates a block and fills it with junk, except the first `kept` bytes, which the caller
 * fills. */
static void *take(kvi_sim_alloc *a, size_t bytes, size_t kept)
{
    size_t now;
    head *h;

    if (fails(a) || bytes > SIZE_MAX - sizeof *h)
        return NULL;
    h = kvi_mem_alloc(a->mem, sizeof *h + bytes);
    if (!h)
        return NULL;
    h->canary = canary_of(bytes);
    h->bytes = bytes;
    memset((char *)(h + 1) + kept, JUNK, bytes - kept);
    (void)count_up(a, &a->blocks, 1);
    now = count_up(a, &a->bytes, bytes) + bytes;
    if (now > atomic_load_explicit(&a->peak, memory_order_relaxed))
        atomic_store_explicit(&a->peak, now, memory_order_relaxed);
    return h + 1;
}

static head *head_of(void *block)
{
    head *h = (head *)block - 1;

    KVI_ASSERT(h->canary == canary_of(h->bytes));
    return h;
}

static void give(kvi_sim_alloc *a, void *block)
{
    head *h = head_of(block);
    size_t blocks = count_up(a, &a->blocks, -(size_t)1);
    size_t bytes = count_up(a, &a->bytes, -h->bytes);

    KVI_ASSERT(blocks > 0 && bytes >= h->bytes);
    h->canary = 0;
    kvi_mem_free(a->mem, h);
}

static void *host_alloc(void *user, size_t bytes)
{
    return take(user, bytes, 0);
}

static void *host_resize(void *user, void *old, size_t bytes)
{
    size_t kept = old ? kvi_min_size(bytes, head_of(old)->bytes) : 0;
    void *block = take(user, bytes, kept);

    if (!block || !old)
        return block;
    memcpy(block, old, kept);
    give(user, old);
    return block;
}

static void host_free(void *user, void *old)
{
    if (old)
        give(user, old);
}

void kvi_sim_alloc_init(kvi_sim_alloc *a, const kvi_mem *mem)
{
    static const kv_allocator none = KV_ALLOCATOR_INIT;

    a->host = none;
    a->host.alloc = host_alloc;
    a->host.resize = host_resize;
    a->host.free = host_free;
    a->host.user = a;
    a->mem = mem;
    atomic_init(&a->calls, 0);
    atomic_init(&a->failed, 0);
    atomic_init(&a->blocks, 0);
    atomic_init(&a->bytes, 0);
    atomic_init(&a->peak, 0);
    a->fail_at = KVI_SIM_ALLOC_NEVER;
    a->fail_from_then_on = false;
    a->one_thread = false;
}

void kvi_sim_alloc_reset(kvi_sim_alloc *a, size_t fail_at, bool from_then_on)
{
    a->fail_at = fail_at;
    a->fail_from_then_on = from_then_on;
    atomic_store_explicit(&a->calls, 0, memory_order_relaxed);
    atomic_store_explicit(&a->failed, 0, memory_order_relaxed);
}
