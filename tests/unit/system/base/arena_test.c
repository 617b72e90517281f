/*
 * Arenas: blocks keep their contents wherever they are, and the region spares the parent.
 */
#include "system/base/arena.h"

#include <criterion/criterion.h>
#include <string.h>

#include "support/failmem.h"
#include "support/rng.h"

#define ARENA_TEST(name) Test(base_arena, name, .init = begin, .fini = end)

#define BLOCKS 12u

static kvt_failmem failmem;
static kvi_mem parent;
static kvi_arena arena;
static KVI_ARENA_REGION(region, 1024);

static void begin(void)
{
    kvt_failmem_init(&failmem, &parent);
    kvi_arena_init(&arena, &parent, region, sizeof region);
}

static void end(void)
{
    kvi_arena_deinit(&arena);
    cr_assert_eq(kvt_failmem_live(&failmem), 0);
}

ARENA_TEST(the_last_block_grows_and_is_used_again_without_the_parent)
{
    void *first = kvi_mem_alloc(&arena.mem, 1);

    for (unsigned i = 0; i < 100; i++) {
        void *block = kvi_mem_resize(&arena.mem, NULL, 10);

        cr_assert_eq(kvi_mem_resize(&arena.mem, block, 900), block);
        kvi_mem_free(&arena.mem, block);
    }
    kvi_mem_free(&arena.mem, first);
    cr_assert_eq(kvt_failmem_calls(&failmem), 0);
}

ARENA_TEST(a_block_is_unchanged_if_the_parent_fails)
{
    char *block = kvi_mem_dup(&arena.mem, "text", 5);

    kvt_failmem_arm(&failmem, 0, true);
    cr_assert_null(kvi_mem_alloc(&arena.mem, sizeof region));
    cr_assert_null(kvi_mem_resize(&arena.mem, block, SIZE_MAX));
    cr_assert_str_eq(block, "text");
    kvi_mem_free(&arena.mem, block);
}

ARENA_TEST(blocks_keep_their_contents)
{
    uint8_t *blocks[BLOCKS] = {NULL};
    size_t lens[BLOCKS] = {0};
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned step = 1; step <= 20000; step++) {
        uint8_t i = (uint8_t)kvt_rng_below(&rng, BLOCKS);
        size_t len = kvt_rng_below(&rng, 3) ? 1 + (size_t)kvt_rng_below(&rng, 200) : 0;

        if (len == 0)
            kvi_mem_free(&arena.mem, blocks[i]);
        blocks[i] = len ? kvi_mem_resize(&arena.mem, blocks[i], len) : NULL;
        cr_assert_eq((uintptr_t)blocks[i] % alignof(max_align_t), 0);
        for (size_t k = 0; k < len; k++) {
            if (k < lens[i] && blocks[i][k] != i)
                cr_assert_fail("step %u: byte %zu of a block has changed", step, k);
            blocks[i][k] = i;
        }
        lens[i] = len;
        if (step % 40 > 0)
            continue;
        for (i = 0; i < BLOCKS; i++) { /* begins again, because the region is used up */
            kvi_mem_free(&arena.mem, blocks[i]);
            blocks[i] = NULL;
            lens[i] = 0;
        }
        end();
        begin();
    }
}
