/*
 * The recycler's classes and its limit, and its use by kvi_mem.
 */
#include "system/base/recycler.h"

#include <criterion/criterion.h>

#include "system/base/mem.h"

Test(base_recycler, a_class_serves_all_that_it_is_chosen_for)
{
    for (size_t bytes = 1; bytes <= KVI_RECYCLER_BLOCK_MAX; bytes++) {
        size_t taken = kvi_recycler_class_for(bytes), kept = kvi_recycler_class_within(bytes);

        cr_assert(taken < KVI_RECYCLER_CLASSES && kvi_recycler_class_bytes(taken) >= bytes &&
                      kvi_recycler_class_bytes(taken - 1) < bytes &&
                      kvi_recycler_class_bytes(kept) <= bytes,
                  "%zu bytes", bytes);
    }
    cr_assert_eq(kvi_recycler_class_within(2 * (size_t)KVI_RECYCLER_BLOCK_MAX), 0);
}

Test(base_recycler, blocks_are_kept_within_the_limit)
{
    kvi_recycler r = {.bytes_max = 2 * kvi_recycler_class_bytes(1)};
    char blocks[3][KVI_RECYCLER_FINE];

    cr_assert(kvi_recycler_keep(&r, 1, blocks[0]) && kvi_recycler_keep(&r, 1, blocks[1]));
    cr_assert(!kvi_recycler_keep(&r, 1, blocks[2]));
    cr_assert_null(kvi_recycler_take(&r, 2));
    cr_assert_eq(kvi_recycler_take(&r, 1), blocks[1]);
    cr_assert_eq(kvi_recycler_take(&r, 1), blocks[0]);
    cr_assert(!kvi_recycler_take(&r, 1) && r.bytes == 0);
}

Test(base_recycler, only_a_thread_that_has_entered_keeps_blocks)
{
    kvi_recycler r;
    kvi_mem mem;
    char *block = NULL;

    kvi_mem_init(&mem, NULL);
    kvi_mem_recycle(&mem, &r, 4096);
    kvi_mem_free(&mem, kvi_mem_alloc(&mem, 100));
    cr_assert_eq(r.bytes, 0);
    kvi_mem_enter(&mem);
    for (size_t bytes = 1; bytes < 2 * (size_t)KVI_RECYCLER_BLOCK_MAX; bytes *= 3) {
        block = kvi_mem_resize(&mem, block, bytes);
        cr_assert(bytes == 1 || (block[0] == 'x' && block[bytes / 3 - 1] == 'x'));
        memset(block, 'x', bytes);
        cr_assert_leq(r.bytes, 4096);
    }
    kvi_mem_free(&mem, block);
    kvi_mem_free(&mem, kvi_mem_alloc(&mem, 100));
    cr_assert_eq(r.bytes > 0, mem.recycler != NULL);
    kvi_mem_leave(&mem);
    kvi_mem_trim(&mem);
    cr_assert_eq(r.bytes, 0);
}

/* The sized call trusts that a block has all of its class, however it was allocated. */
Test(base_recycler, block_that_is_freed_by_its_size_serves_all_of_its_class)
{
    kvi_recycler r;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_mem_recycle(&mem, &r, 1 << 16);
    for (size_t bytes = 1; bytes <= (size_t)2 * KVI_RECYCLER_FINE_MAX; bytes++) {
        size_t most = kvi_recycler_class_bytes(kvi_recycler_class_for(bytes));
        void *blocks[3] = {kvi_mem_alloc(&mem, bytes),
                           kvi_mem_resize(&mem, kvi_mem_alloc(&mem, 3 * bytes), bytes)};

        kvi_mem_enter(&mem);
        blocks[2] = kvi_mem_resize(&mem, kvi_mem_alloc(&mem, bytes - bytes / 8), bytes);
        for (unsigned i = 0; i < 3; i++) {
            char *again;

            kvi_mem_free_sized(&mem, blocks[i], bytes);
            again = kvi_mem_alloc(&mem, most);
            cr_assert(again == blocks[i] || !mem.recycler || bytes > KVI_RECYCLER_FINE_MAX);
            memset(again, 'x', most);
            kvi_mem_free_sized(&mem, again, most);
        }
        kvi_mem_leave(&mem);
        kvi_mem_trim(&mem);
    }
}
