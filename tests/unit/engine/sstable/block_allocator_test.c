/* The allocator of blocks: allocations never overlap before they are freed. */
#include "engine/sstable/block_allocator.h"

#include <criterion/criterion.h>
#include <pthread.h>
#include <string.h>

#include "support/failmem.h"
#include "support/rng.h"
#include "support/tags.h"

#define MEMORY ((size_t)4 << 20) /* reserved in chunks of 256 KiB */

typedef struct taken {
    uint8_t *ptr;
    size_t bytes;
    kvi_sst_chunk *chunk;
    uint8_t mark;
} taken;

static kvi_mem mem;
static kvi_sst_block_allocator *arena;

static void setup(void)
{
    kvi_mem_init(&mem, NULL);
    cr_assert_eq(kvi_sst_block_allocator_new(&mem, MEMORY, NULL, &arena), KV_OK);
}

static void teardown(void)
{
    kvi_sst_block_allocator_free(arena);
}

static void take(taken *t, size_t bytes, uint8_t mark)
{
    t->bytes = bytes;
    t->ptr = kvi_sst_block_allocator_alloc(arena, &t->bytes, &t->chunk);
    cr_assert_not_null(t->ptr);
    cr_assert_eq((uintptr_t)t->ptr % alignof(max_align_t), 0);
    cr_assert(t->bytes >= bytes && t->bytes < bytes + KVI_SST_CELL);
    memset(t->ptr, mark, t->bytes);
    t->mark = mark;
}

static void give(taken *t)
{
    /* All bytes equal the first. TSan checks each byte of a loop, but a comparison as a whole. */
    cr_assert(t->ptr[0] == t->mark && memcmp(t->ptr, t->ptr + 1, t->bytes - 1) == 0,
              "somebody else wrote in these %zu bytes", t->bytes);
    kvi_sst_block_allocator_release(arena, t->ptr, t->bytes, t->chunk);
    t->ptr = NULL;
}

/* Allocates and frees blocks of one size, of all sizes, and of sizes that get a mapping of their
 * own. */
static void churn(uint64_t seed, size_t steps)
{
    static const size_t most[] = {KVI_SST_CELL, 4400, 40000, 200000};
    taken all[100] = {0};
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    for (size_t i = 0; i < steps; i++) {
        taken *t = &all[kvt_rng_below(&rng, 100)];

        if (t->ptr)
            give(t);
        else
            take(t, 1 + (size_t)kvt_rng_below(&rng, most[i * 4 / steps]), (uint8_t)i);
    }
    for (size_t i = 0; i < 100; i++)
        if (all[i].ptr)
            give(&all[i]);
}

Test(sst_arena, allocated_blocks_do_not_overlap, .init = setup, .fini = teardown)
{
    for (uint64_t seed = 1; seed <= 5; seed++)
        churn(seed, 4000);
}

static void *churn_thread(void *seed)
{
    churn((uintptr_t)seed, 2000);
    return NULL;
}

Test(sst_arena, serves_threads_side_by_side, TAGS(clock), .init = setup, .fini = teardown)
{
    pthread_t threads[4];

    for (uintptr_t i = 0; i < 4; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, churn_thread, (void *)(10 + i)), 0);
    for (int i = 0; i < 4; i++)
        cr_assert_eq(pthread_join(threads[i], NULL), 0);
}

/* A full cache evicts the oldest block for each new one of about the same size. The allocator must
 * reuse that memory; the distinct addresses show how much it has used in total. */
Test(sst_arena, reuses_freed_blocks, .init = setup, .fini = teardown)
{
    enum { LIVE = 500, ALL = 50 * LIVE };
    static taken ring[LIVE];
    uint8_t *seen[ALL / LIVE * 40];
    size_t chunks = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 3);
    memset(ring, 0, sizeof ring);
    for (size_t i = 0; i < ALL; i++) {
        taken *t = &ring[i % LIVE];
        size_t k = 0;

        if (t->ptr)
            give(t);
        take(t, 4200 + (size_t)kvt_rng_below(&rng, 300), (uint8_t)i);
        while (k < chunks && seen[k] != (uint8_t *)t->chunk)
            k++;
        cr_assert_lt(k, sizeof seen / sizeof seen[0]);
        seen[k] = (uint8_t *)t->chunk;
        chunks += k == chunks;
    }
    cr_assert_leq(chunks, (size_t)LIVE * 4608 / (256 << 10) + 2, "%zu chunks", chunks);
    for (size_t i = 0; i < LIVE; i++)
        give(&ring[i]);
}

/* Adjacent free blocks are merged, so that memory of many small blocks can hold large ones. */
Test(sst_arena, joins_adjacent_free_blocks, .init = setup, .fini = teardown)
{
    static taken small[60], large[3];

    for (size_t i = 0; i < 60; i++)
        take(&small[i], 4096, (uint8_t)i);
    cr_assert_eq(small[0].chunk, small[59].chunk);
    for (size_t i = 0; i < 45; i++) /* in scattered order */
        give(&small[i * 7 % 45]);
    for (size_t i = 0; i < 3; i++) {
        take(&large[i], 15 * 4096, 1);
        cr_assert_eq(large[i].chunk, small[59].chunk);
    }
    for (size_t i = 0; i < 3; i++)
        give(&large[i]);
    for (size_t i = 45; i < 60; i++)
        give(&small[i]);
}

/* A failed allocation changes nothing. */
Test(sst_arena, no_memory_is_null)
{
    kvt_failmem host;
    kvi_mem own;
    size_t n, bytes;

    kvt_failmem_init(&host, &own);
    for (n = 0;; n++) {
        kvi_sst_chunk *chunk;
        void *ptr = NULL;

        kvt_failmem_arm(&host, n, false);
        if (kvi_sst_block_allocator_new(&own, MEMORY, NULL, &arena) == KV_OK) {
            bytes = 5000;
            ptr = kvi_sst_block_allocator_alloc(arena, &bytes, &chunk);
            if (ptr)
                kvi_sst_block_allocator_release(arena, ptr, bytes, chunk);
            kvi_sst_block_allocator_free(arena);
        }
        if (!kvt_failmem_disarm(&host))
            break;
        cr_assert_null(ptr);
        cr_assert_eq(kvt_failmem_live(&host), 0);
    }
    cr_assert_eq(n, 5);
}
