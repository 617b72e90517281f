/*
 * The index of ranges finds what a search of all ranges finds, in few steps.
 */
#include "support/check.h"
#include "support/failmem.h"
#include "support/rng.h"
#include "watch/index.h"

#define RANGES  60u
#define KEY_MAX 4u
#define MANY    10000u

typedef struct entry {
    kvi_watch_range range;
    uint8_t key[KEY_MAX];
    bool added;
    unsigned visits;
} entry;

static void count_visit(void *user, kvi_watch_range *range)
{
    (void)user;
    KVI_CONTAINER_OF(range, entry, range)->visits++;
}

static kvi_slice draw_key(kvt_rng *rng, uint8_t *bytes)
{
    size_t len = (size_t)kvt_rng_below(rng, KEY_MAX + 1);

    for (size_t i = 0; i < len; i++)
        bytes[i] = kvt_rng_below(rng, 2) ? 0xff : 0;
    return kvi_slice_of(bytes, len);
}

static bool contains(const kvi_watch_range *r, kvi_slice key)
{
    return r->prefix ? kvi_slice_has_prefix(key, r->key) : kvi_slice_eq(key, r->key);
}

static void check_lookups(kvi_watch_index *x, entry *all, kvt_rng *rng)
{
    uint8_t bytes[2][KEY_MAX];
    kvi_slice from = draw_key(rng, bytes[0]), to = draw_key(rng, bytes[1]);
    uint32_t space = (uint32_t)kvt_rng_below(rng, 2);
    bool ranged = kvi_slice_cmp(from, to) < 0;

    if (ranged)
        kvi_watch_index_overlap(x, space, from, to, count_visit, NULL);
    else
        kvi_watch_index_match(x, space, from, count_visit, NULL);
    for (entry *e = all; e < all + RANGES; e++) {
        kvi_slice key = e->range.key;
        bool inside = ranged && kvi_slice_cmp(from, key) < 0 && kvi_slice_cmp(key, to) < 0;
        bool found = e->added && e->range.space == space && (inside || contains(&e->range, from));

        cr_assert_eq(e->visits, found ? 1 : 0);
        cr_assert(!e->added || kvi_watch_index_find(x, &e->range));
        e->visits = 0;
    }
}

Test(watch_index, lookups_find_what_a_search_of_all_ranges_finds)
{
    entry all[RANGES];
    kvi_watch_index x;
    kvt_failmem fm;
    kvt_rng rng;
    kvi_mem mem;

    memset(all, 0, sizeof all);
    kvt_rng_init(&rng, 1);
    kvt_failmem_init(&fm, &mem);
    kvi_watch_index_init(&x, &mem);
    for (unsigned i = 0; i < 4000; i++) {
        entry *e = &all[kvt_rng_below(&rng, RANGES)];

        if (e->added) {
            kvi_watch_index_remove(&x, &e->range);
            e->added = false;
        } else {
            e->range.key = draw_key(&rng, e->key);
            e->range.space = (uint32_t)kvt_rng_below(&rng, 2);
            e->range.prefix = kvt_rng_below(&rng, 2) == 0;
            kvt_failmem_arm(&fm, (size_t)kvt_rng_below(&rng, 2), false);
            e->added = kvi_watch_index_add(&x, &e->range) == KV_OK;
            cr_assert_eq(kvt_failmem_disarm(&fm), !e->added);
        }
        check_lookups(&x, all, &rng);
    }
    for (entry *e = all; e < all + RANGES; e++)
        if (e->added)
            kvi_watch_index_remove(&x, &e->range);
    cr_assert_eq(kvt_failmem_live(&fm), 0);
}

Test(watch_index, a_lookup_passes_no_twins_of_other_ranges)
{
    entry *all = calloc(MANY, sizeof *all);
    kvi_watch_index x;
    kvi_mem mem;

    kvi_mem_init(&mem, NULL);
    kvi_watch_index_init(&x, &mem);
    for (entry *e = all; e < all + MANY; e++) {
        e->range = (kvi_watch_range){.key = {"a", 1}, .prefix = true};
        OK(kvi_watch_index_add(&x, &e->range));
    }
    x.steps = 0;
    kvi_watch_index_match(&x, 0, kvi_slice_of("b", 1), count_visit, NULL);
    cr_assert_leq(x.steps, 2);
    for (entry *e = all; e < all + MANY; e++) {
        cr_assert_eq(e->visits, 0);
        kvi_watch_index_remove(&x, &e->range);
    }
    free(all);
}
