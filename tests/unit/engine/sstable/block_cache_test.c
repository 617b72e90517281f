/*
 * The block cache: its contents, its memory, the blocks that it keeps when it is full, and many
 * threads at once.
 */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/sstable/cache_policy.h"
#include "support/sst.h"
#include "support/tags.h"

#define BLOCK_LEN 4000u

static kvt_sst s;
static kvt_memfile file; /* the stored block from which all blocks of these tests are read */
static kvi_sst_handle stored;

static void setup_limit(size_t limit)
{
    static const uint8_t raw[BLOCK_LEN] = {1, 2, 3};
    kvi_buf out, scratch;

    kvt_sst_init(&s, limit);
    kvt_memfile_init(&file);
    kvi_buf_init(&out, &s.mem);
    kvi_buf_init(&scratch, &s.mem);
    cr_assert_eq(kvi_sst_block_encode(&s.ctx, 1, 0, KVI_SST_DATA, KV_COMPRESS_NONE,
                                      kvi_slice_of(raw, sizeof raw), &scratch, &out),
                 KV_OK);
    kvt_memfile_set(&file, out.data, out.len);
    stored = (kvi_sst_handle){0, out.len};
    kvi_buf_deinit(&out);
    kvi_buf_deinit(&scratch);
}

static void setup(void)
{
    setup_limit(1 << 20);
}

static void teardown(void)
{
    kvt_memfile_deinit(&file);
    kvt_sst_deinit(&s);
}

static kvi_sst_block *read_block(void)
{
    kvi_sst_block *b;

    cr_assert_eq(
        kvi_sst_block_read(&s.ctx, &file.base, 1, stored, KVI_SST_DATA, KVI_BUDGET_CACHE, &b),
        KV_OK);
    return b;
}

/* Reads a block through the cache. Returns whether it was a hit. */
static bool touch(uint64_t file_no, uint64_t offset)
{
    kvi_sst_block *b = kvi_sst_cache_get(s.ctx.cache, file_no, offset, NULL);
    bool hit = b != NULL;

    if (!hit) {
        b = read_block();
        kvi_sst_cache_put(s.ctx.cache, file_no, offset, NULL, b);
    }
    kvi_sst_block_unref(b);
    return hit;
}

static bool has(uint64_t file_no, uint64_t offset)
{
    kvi_sst_block *b = kvi_sst_cache_get(s.ctx.cache, file_no, offset, NULL);

    kvi_sst_block_unref(b);
    return b != NULL;
}

static size_t used(void)
{
    return atomic_load(&s.budget.used);
}

Test(cache, returns_inserted_blocks, .init = setup, .fini = teardown)
{
    kvi_sst_block *b = read_block(), *other = read_block(), *got;
    uint64_t hits, misses;

    cr_assert_null(kvi_sst_cache_get(s.ctx.cache, 7, 4096, NULL));
    kvi_sst_cache_put(s.ctx.cache, 7, 4096, NULL, b);
    kvi_sst_cache_put(s.ctx.cache, 7, 4096, NULL, other); /* too late: the cache keeps the first */
    got = kvi_sst_cache_get(s.ctx.cache, 7, 4096, NULL);
    cr_assert_eq(got, b);
    cr_assert_null(kvi_sst_cache_get(s.ctx.cache, 7, 4097, NULL));
    cr_assert_null(kvi_sst_cache_get(s.ctx.cache, 8, 4096, NULL));
    kvi_sst_cache_counts(s.ctx.cache, &hits, &misses);
    cr_assert_eq(hits, 1);
    cr_assert_eq(misses, 3);
    kvi_sst_block_unref(got);
    kvi_sst_block_unref(other);
    kvi_sst_block_unref(b);
}

Test(cache, charges_all_that_it_holds, .init = setup, .fini = teardown)
{
    size_t empty = used(), per_block;

    cr_assert(!touch(1, 0));
    per_block = used() - empty;
    cr_assert(per_block >= BLOCK_LEN + sizeof(kvi_sst_block));
    for (uint64_t i = 1; i < 100; i++)
        touch(1, i * 4096);
    cr_assert_eq(used(), empty + 100 * per_block);
    cr_assert_eq(used(), kvi_budget_held(&s.budget, KVI_BUDGET_CACHE));
    kvi_sst_cache_drop_file(s.ctx.cache, 1);
    cr_assert_eq(used(), empty);
}

Test(cache, grows_its_tables_and_charges_them, .init = setup, .fini = teardown)
{
    size_t blocks = 0;

    kvi_sst_cache_free(s.ctx.cache);
    s.budget.limit = (size_t)64 << 20;
    cr_assert_eq(kvi_sst_cache_new(&s.mem, &s.budget, s.ctx.epoch, NULL, &s.ctx.cache), KV_OK);
    for (uint64_t i = 0; i < 8000; i++)
        touch(i, i);
    for (uint64_t i = 0; i < 8000; i++)
        blocks += has(i, i);
    cr_assert_eq(blocks, 8000);
    cr_assert(used() > 8000 * (sizeof(kvi_sst_block) + BLOCK_LEN + sizeof(void *)));
}

Test(cache, never_passes_the_limit, .init = setup, .fini = teardown)
{
    kvt_rng rng;

    kvt_rng_init(&rng, 3);
    for (size_t i = 0; i < 20000; i++) {
        touch(kvt_rng_below(&rng, 4), kvt_rng_below(&rng, 1000));
        cr_assert(used() <= s.budget.limit, "%zu of %zu after %zu", used(), s.budget.limit, i);
    }
    cr_assert(used() > s.budget.limit - 3 * BLOCK_LEN, "%zu unused", s.budget.limit - used());
}

/* With the 65th block of a shard its hash tables grow, here by more than the budget has left. */
Test(cache, never_passes_the_limit_while_it_grows, .init = setup, .fini = teardown)
{
    size_t empty = used(), blocks = 0;

    for (uint64_t i = 0; blocks <= 64; i++) {
        if (kvi_sst_policy_hash(1, i) / (UINT64_MAX / KVI_SST_CACHE_SHARDS + 1) != 3)
            continue;
        if (blocks == 64)
            s.budget.limit = used() + (used() - empty) / blocks + 100;
        touch(1, i);
        blocks++;
    }
    cr_assert(used() <= s.budget.limit, "%zu of %zu", used(), s.budget.limit);
}

Test(cache, releases_memory_that_others_reserve, .init = setup, .fini = teardown)
{
    size_t half = s.budget.limit / 2;

    for (uint64_t i = 0; i < 1000; i++)
        touch(1, i);
    cr_assert_eq(kvi_budget_reserve(&s.budget, KVI_BUDGET_MEMTABLE, half), KV_OK);
    cr_assert(used() <= s.budget.limit);
    cr_assert(kvi_budget_held(&s.budget, KVI_BUDGET_CACHE) > half - 20 * BLOCK_LEN);
    for (uint64_t i = 0; i < 1000; i++)
        touch(2, i);
    cr_assert(used() <= s.budget.limit);
    kvi_budget_release(&s.budget, KVI_BUDGET_MEMTABLE, half);
}

/* While memtables come and go, the cache does not take the memory that they need again. */
Test(cache, leaves_memory_for_the_next_memtable, .init = setup, .fini = teardown)
{
    size_t half = s.budget.limit / 2, blocks = s.budget.limit / BLOCK_LEN;

    cr_assert_eq(kvi_budget_reserve(&s.budget, KVI_BUDGET_MEMTABLE, half), KV_OK);
    for (uint64_t i = 0; i < blocks; i++)
        touch(1, i);
    kvi_budget_release(&s.budget, KVI_BUDGET_MEMTABLE, half);
    for (uint64_t i = 0; i < blocks; i++)
        touch(2, i);
    cr_assert(used() < s.budget.limit - half / 2, "%zu of %zu", used(), s.budget.limit);
    for (uint64_t i = 0; i < 8 * blocks; i++)
        touch(3, i);
    cr_assert(used() > s.budget.limit - 3 * BLOCK_LEN, "%zu unused", s.budget.limit - used());
}

Test(cache, reclaims_all_that_is_not_pinned, .init = setup, .fini = teardown)
{
    size_t empty = used(), pinned_bytes = 0;
    kvi_sst_block *pinned[20];

    for (uint64_t i = 0; i < 100; i++)
        touch(1, i);
    for (uint64_t i = 0; i < 20; i++) {
        pinned[i] = kvi_sst_cache_get(s.ctx.cache, 1, i, NULL);
        cr_assert_not_null(pinned[i]);
        pinned_bytes += pinned[i]->charged;
    }
    cr_assert(kvi_sst_cache_reclaim(s.ctx.cache, 1) > 0);
    cr_assert(kvi_sst_cache_reclaim(s.ctx.cache, 10 * BLOCK_LEN) >= 10 * BLOCK_LEN);
    (void)kvi_sst_cache_reclaim(s.ctx.cache, SIZE_MAX);
    cr_assert_eq(used(), empty + pinned_bytes);
    cr_assert_eq(kvi_sst_cache_reclaim(s.ctx.cache, 1), 0);
    for (uint64_t i = 0; i < 20; i++) {
        cr_assert(has(1, i), "a pinned block is still there for others");
        kvi_sst_block_unref(pinned[i]);
    }
    (void)kvi_sst_cache_reclaim(s.ctx.cache, SIZE_MAX);
    cr_assert_eq(used(), empty);
}

Test(cache, declines_if_nothing_can_be_evicted, .init = setup, .fini = teardown)
{
    kvi_sst_block *b;
    size_t empty = used();

    kvi_budget_charge(&s.budget, KVI_BUDGET_MEMTABLE, s.budget.limit);
    b = read_block();
    kvi_sst_cache_put(s.ctx.cache, 1, 0, NULL, b);
    cr_assert(!has(1, 0));
    cr_assert_eq(kvi_budget_held(&s.budget, KVI_BUDGET_CACHE), empty + b->charged);
    kvi_sst_block_unref(b);
    kvi_budget_release(&s.budget, KVI_BUDGET_MEMTABLE, s.budget.limit);
    cr_assert_eq(used(), empty);
}

Test(cache, drops_one_file_and_leaves_pinned_blocks_alive, .init = setup, .fini = teardown)
{
    kvi_sst_block *b;

    for (uint64_t i = 0; i < 50; i++) {
        touch(1, i);
        touch(2, i);
    }
    b = kvi_sst_cache_get(s.ctx.cache, 1, 7, NULL);
    kvi_sst_cache_drop_file(s.ctx.cache, 1);
    for (uint64_t i = 0; i < 50; i++) {
        cr_assert(!has(1, i));
        cr_assert(has(2, i));
    }
    cr_assert_eq(b->len, BLOCK_LEN);
    cr_assert_eq(b->data[2], 3);
    kvi_sst_block_unref(b);
}

/* --- slots -------------------------------------------------------------------------------- */

Test(cache, slots_lead_to_blocks_only_while_they_are_cached, .init = setup, .fini = teardown)
{
    kvi_sst_slot slot = {NULL}, second = {NULL};
    kvi_sst_block *b = read_block(), *other;

    cr_assert_null(kvi_sst_cache_peek(&slot));
    kvi_sst_cache_put(s.ctx.cache, 1, 0, &slot, b);
    kvi_sst_block_unref(b);
    cr_assert_eq(kvi_sst_cache_peek(&slot), b);
    kvi_sst_cache_detach(s.ctx.cache, 1, 0, &slot);
    cr_assert_null(kvi_sst_cache_peek(&slot));
    cr_assert(has(1, 0));
    kvi_sst_block_unref(kvi_sst_cache_get(s.ctx.cache, 1, 0, &second));
    cr_assert_eq(kvi_sst_cache_peek(&second), b);
    other = read_block();
    kvi_sst_cache_put(s.ctx.cache, 1, 0, &slot, other); /* the table is open twice */
    kvi_sst_block_unref(other);
    cr_assert_eq(kvi_sst_cache_peek(&slot), b,
                 "the slot keeps its block, which the last caller gets");
    cr_assert_null(kvi_sst_cache_peek(&second));
    kvi_sst_block_unref(kvi_sst_cache_get(s.ctx.cache, 1, 0, &slot));
    cr_assert_eq(kvi_sst_cache_peek(&slot), b);
    (void)kvi_sst_cache_reclaim(s.ctx.cache, SIZE_MAX);
    cr_assert_null(kvi_sst_cache_peek(&slot));
}

Test(cache, peeked_block_stays_until_the_epoch_is_left, .init = setup, .fini = teardown)
{
    size_t empty = kvt_failmem_live(&s.failmem), nothing = used();
    kvi_sst_slot slot = {NULL};
    kvi_epoch_section section;
    kvi_sst_block *b = read_block();

    kvi_sst_cache_put(s.ctx.cache, 1, 0, &slot, b);
    kvi_sst_block_unref(b);
    section = kvi_epoch_enter(s.ctx.epoch);
    cr_assert_eq(kvi_sst_cache_peek(&slot), b);
    (void)kvi_sst_cache_reclaim(s.ctx.cache, SIZE_MAX);
    cr_assert_eq(used(), nothing, "what others need is given back at once");
    (void)kvi_epoch_poll(s.ctx.epoch);
    cr_assert_eq(kvt_failmem_live(&s.failmem), empty + 1);
    cr_assert_eq(b->data[2], 3);
    kvi_epoch_leave(s.ctx.epoch, section);
    (void)kvi_epoch_poll(s.ctx.epoch);
    cr_assert_eq(kvt_failmem_live(&s.failmem), empty);
}

/* A reader may take a reference between the eviction of a block and its release. The budget still
 * counts that memory. */
/* A reader that sleeps inside of an epoch delays the release of all evicted blocks. Their number
 * must stay limited. */
Test(cache, admits_no_block_while_evicted_ones_cannot_be_freed, .init = setup, .fini = teardown)
{
    kvi_epoch_section sleeper = kvi_epoch_enter(s.ctx.epoch);
    size_t capacity = s.budget.limit / BLOCK_LEN;

    for (uint64_t i = 0; i < 20 * capacity; i++) {
        touch(1, i / 2); /* a block is admitted at its second read */
        cr_assert_lt(kvt_failmem_live(&s.failmem), capacity + capacity / 8 + 100, "after %zu",
                     (size_t)i);
    }
    kvi_epoch_leave(s.ctx.epoch, sleeper);
    for (uint64_t i = 0; i < 4 && !touch(2, 1); i++)
        ;
    cr_assert(has(2, 1), "nobody comes in any more");
}

Test(cache, charges_evicted_blocks_while_they_are_pinned, .init = setup, .fini = teardown)
{
    kvi_sst_slot slot = {NULL};
    size_t nothing = used();
    kvi_epoch_section section;
    kvi_sst_block *b = read_block();

    kvi_sst_cache_put(s.ctx.cache, 1, 0, &slot, b);
    kvi_sst_block_unref(b);
    section = kvi_epoch_enter(s.ctx.epoch);
    b = kvi_sst_cache_peek(&slot);
    (void)kvi_sst_cache_reclaim(s.ctx.cache, SIZE_MAX);
    cr_assert_eq(used(), nothing);
    kvi_sst_block_ref(b);
    kvi_epoch_leave(s.ctx.epoch, section);
    (void)kvi_epoch_poll(s.ctx.epoch);
    cr_assert_eq(used(), nothing + b->charged);
    kvi_sst_block_unref(b);
    cr_assert_eq(used(), nothing);
}

/* Blocks that are read only once do not displace others in a full cache. */
Test(cache, block_read_once_evicts_no_other, .init = setup, .fini = teardown)
{
    size_t fits = s.budget.limit / (BLOCK_LEN + sizeof(kvi_sst_block)), kept = 0, missing = 0;

    for (uint64_t i = 0; i < 2 * fits; i++)
        missing += !touch(1, i);
    cr_assert_eq(missing, 2 * fits);
    for (uint64_t i = 0; i < fits / 2; i++)
        kept += has(1, i);
    cr_assert_eq(kept, fits / 2);
    cr_assert(!touch(2, 0));
    cr_assert(!touch(2, 0));
    cr_assert(touch(2, 0), "it came back, and came in");
}

/* A hot set of a third of the cache is read again and again, while blocks of ten times the cache
 * size are read once. */
Test(cache, keeps_the_hot_set_through_a_scan, .init = setup, .fini = teardown)
{
    size_t fits = s.budget.limit / (BLOCK_LEN + sizeof(kvi_sst_block));
    uint64_t hot = fits / 3;
    size_t kept = 0;

    for (int round = 0; round < 4; round++) {
        for (uint64_t i = 0; i < hot; i++)
            touch(1, i);
    }
    for (uint64_t i = 0; i < 10 * fits; i++)
        touch(2, i);
    for (uint64_t i = 0; i < hot; i++)
        kept += has(1, i);
    cr_assert(kept * 100 >= hot * 95, "%zu of %zu", kept, (size_t)hot);
}

/* With a skewed load, the hit rate must be about the share of the hottest blocks. */
Test(cache, hits_a_skewed_load_well, .init = setup, .fini = teardown)
{
    size_t hits = 0, asked = 0;
    kvt_rng rng;

    kvt_rng_init(&rng, 5);
    for (size_t i = 0; i < 60000; i++) {
        /* Four fifths of the reads go to 120 of 10,000 blocks. */
        bool hot = kvt_rng_below(&rng, 10) < 8;
        bool hit = touch(1, hot ? kvt_rng_below(&rng, 120) : 1000 + kvt_rng_below(&rng, 10000));

        if (i >= 20000) {
            hits += hit;
            asked++;
        }
    }
    cr_assert(hits * 100 >= asked * 78, "%zu of %zu", hits, asked);
}

Test(cache, comes_with_all_its_memory_or_not_at_all, .init = setup, .fini = teardown)
{
    size_t live = kvt_failmem_live(&s.failmem), before = used();
    bool failed = true;
    size_t n;

    for (n = 0; failed; n++) {
        kvi_sst_cache *c = NULL;
        int err;

        kvt_failmem_arm(&s.failmem, n, false);
        err = kvi_sst_cache_new(&s.mem, &s.budget, s.ctx.epoch, NULL, &c);
        failed = kvt_failmem_disarm(&s.failmem);
        /* Ghosts are optional: the cache also works without memory for them. */
        cr_assert(err == KV_OK ? c != NULL : err == KV_ENOMEM && failed && !c);
        kvi_sst_cache_free(c);
        cr_assert_eq(kvt_failmem_live(&s.failmem), live);
        cr_assert_eq(used(), before);
    }
    cr_assert(n > KVI_SST_CACHE_SHARDS);
}

Test(cache, keeps_working_if_it_cannot_grow, .init = setup, .fini = teardown)
{
    kvi_sst_block *b[200];

    kvi_sst_cache_free(s.ctx.cache);
    s.budget.limit = (size_t)16 << 20;
    cr_assert_eq(kvi_sst_cache_new(&s.mem, &s.budget, s.ctx.epoch, NULL, &s.ctx.cache), KV_OK);
    for (uint64_t i = 0; i < 1500; i += 200) {
        for (size_t j = 0; j < 200; j++)
            b[j] = read_block();
        kvt_failmem_arm(&s.failmem, 0, true);
        for (size_t j = 0; j < 200; j++)
            kvi_sst_cache_put(s.ctx.cache, 1, i + j, NULL, b[j]);
        (void)kvt_failmem_disarm(&s.failmem);
        for (size_t j = 0; j < 200; j++)
            kvi_sst_block_unref(b[j]);
    }
    for (uint64_t i = 0; i < 1600; i++)
        cr_assert(has(1, i));
}

/* --- threads ------------------------------------------------------------------------------ */

#define THREADS 4

static void *hammer(void *arg)
{
    uint64_t seed = *(uint64_t *)arg;
    kvi_sst_block *held[8] = {NULL};
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    for (size_t i = 0; i < 5000; i++) {
        uint64_t file_no = kvt_rng_below(&rng, 3), offset = kvt_rng_below(&rng, 200);
        size_t slot = (size_t)kvt_rng_below(&rng, 8);
        kvi_sst_block *b;

        kvi_sst_block_unref(held[slot]);
        held[slot] = NULL;
        b = kvi_sst_cache_get(s.ctx.cache, file_no, offset, NULL);
        if (!b) {
            b = read_block();
            kvi_sst_cache_put(s.ctx.cache, file_no, offset, NULL, b);
        }
        cr_assert(b->len == BLOCK_LEN && b->data[2] == 3);
        held[slot] = b;
        if (kvt_rng_below(&rng, 500) == 0)
            kvi_sst_cache_drop_file(s.ctx.cache, file_no);
        if (kvt_rng_below(&rng, 100) == 0)
            (void)kvi_sst_cache_reclaim(s.ctx.cache, 10 * BLOCK_LEN);
    }
    for (size_t i = 0; i < 8; i++)
        kvi_sst_block_unref(held[i]);
    return NULL;
}

Test(cache, serves_many_threads, TAGS(clock), .init = setup, .fini = teardown)
{
    pthread_t threads[THREADS];
    uint64_t seeds[THREADS];

    for (size_t i = 0; i < THREADS; i++) {
        seeds[i] = i;
        cr_assert_eq(pthread_create(&threads[i], NULL, hammer, &seeds[i]), 0);
    }
    for (size_t i = 0; i < THREADS; i++)
        cr_assert_eq(pthread_join(threads[i], NULL), 0);
    (void)touch(9, 9);
    cr_assert(used() <= s.budget.limit);
}
