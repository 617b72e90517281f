/*
 * Sets of range tombstones: look-ups compared with a check of each tombstone, changes, and refused
 * changes.
 */
#include "memtable/range_tombstones.h"

#include <criterion/criterion.h>

#include "base/error.h"
#include "support/check.h"
#include "support/rng.h"

#define KEYS   40u /* one-byte keys, and the ends of ranges */
#define RANGES 60u
#define ROUNDS 40u

static uint8_t bytes[KEYS + 1];
static kvi_mem mem;

static kvi_slice key(size_t i)
{
    bytes[i] = (uint8_t)i;
    return kvi_slice_of(&bytes[i], 1);
}

static void add(kvi_range_tombstone_edit *e, size_t from, size_t to, uint64_t seq)
{
    kvi_range_tombstone *t;

    OK(kvi_range_tombstone_new(&mem, key(from), key(to), seq, &t));
    OK(kvi_range_tombstone_edit_add(e, t));
}

static kvi_range_tombstones *change(const kvi_range_tombstones *base, kvi_range_tombstone_edit *e)
{
    kvi_range_tombstones *s;

    OK(kvi_range_tombstones_change(&mem, base, e, &s));
    kvi_range_tombstone_edit_deinit(e);
    kvi_range_tombstone_edit_init(e, &mem);
    return s;
}

/* --- comparison with each tombstone ------------------------------------------------------- */

typedef struct model {
    struct {
        size_t from, to;
        uint64_t seq;
        bool removed;
    } at[RANGES];
    size_t count;
} model;

static void check_key(const model *m, const kvi_range_tombstones *s, size_t k, uint64_t seq,
                      uint32_t *hint)
{
    uint64_t newest = 0, next = KVI_RANGE_TOMBSTONE_NONE;

    for (size_t i = 0; i < m->count; i++) {
        if (m->at[i].removed || k < m->at[i].from || k >= m->at[i].to)
            continue;
        if (m->at[i].seq <= seq)
            newest = kvi_max_u64(newest, m->at[i].seq);
        else
            next = kvi_min_u64(next, m->at[i].seq);
    }
    cr_assert_eq(kvi_range_tombstones_fragment(s, key(k), *hint),
                 kvi_range_tombstones_fragment(s, key(k), 0));
    *hint = kvi_range_tombstones_fragment(s, key(k), *hint);
    cr_assert_eq(kvi_range_tombstones_newest(s, *hint, seq), newest);
    cr_assert_eq(kvi_range_tombstones_next(s, *hint, seq), next);
}

static void check_all(const model *m, const kvi_range_tombstones *s)
{
    uint32_t hint = 0;

    for (size_t k = 0; k < KEYS; k++)
        for (uint64_t seq = 0; seq <= 2 * RANGES + 2; seq++)
            check_key(m, s, k, seq, &hint);
}

static void add_drawn(model *m, kvi_range_tombstone_edit *e, kvt_rng *rng)
{
    size_t i = m->count++, from = (size_t)kvt_rng_below(rng, KEYS - 1);

    m->at[i].from = from;
    m->at[i].to = from + 1 + (size_t)kvt_rng_below(rng, KEYS - from);
    m->at[i].seq = 2 * i + 2;
    m->at[i].removed = false;
    add(e, m->at[i].from, m->at[i].to, m->at[i].seq);
}

static void run_round(kvt_rng *rng)
{
    model m = {.count = 0};
    kvi_range_tombstones *s = NULL;
    kvi_range_tombstone_edit e;

    kvi_range_tombstone_edit_init(&e, &mem);
    while (m.count < RANGES) {
        size_t more = 1 + (size_t)kvt_rng_below(rng, 8),
               removed = (size_t)kvt_rng_below(rng, RANGES);
        kvi_range_tombstones *next;

        for (size_t i = 0; i < more && m.count < RANGES; i++)
            add_drawn(&m, &e, rng);
        if (removed + 1 < m.count && !m.at[removed].removed) {
            m.at[removed].removed = true;
            OK(kvi_range_tombstone_edit_remove(&e, m.at[removed].seq));
        }
        next = change(s, &e);
        kvi_range_tombstones_unref(s);
        s = next;
    }
    check_all(&m, s);
    kvi_range_tombstones_unref(s);
    kvi_range_tombstone_edit_deinit(&e);
}

Test(range_tombstones, return_the_sequence_that_covers_a_key)
{
    kvt_rng rng;

    kvi_mem_init(&mem, NULL);
    kvt_rng_init(&rng, 1);
    for (unsigned i = 0; i < ROUNDS; i++)
        run_round(&rng);
}

/* --- changes ------------------------------------------------------------------------------ */

Test(range_tombstones, go_one_by_one_until_nothing_is_left)
{
    kvi_range_tombstone_edit e;
    kvi_range_tombstones *both, *one, *none;

    kvi_mem_init(&mem, NULL);
    kvi_range_tombstone_edit_init(&e, &mem);
    add(&e, 1, 5, 7);
    add(&e, 3, 9, 8);
    both = change(NULL, &e);
    cr_assert_eq(kvi_range_tombstones_count(both), 2);
    OK(kvi_range_tombstone_edit_remove(&e, 7));
    one = change(both, &e);
    cr_assert_eq(kvi_range_tombstones_count(one), 1);
    cr_assert(!kvi_range_tombstones_eq(both, one) && !kvi_range_tombstones_eq(one, NULL));
    OK(kvi_range_tombstone_edit_remove(&e, 8));
    none = change(one, &e);
    cr_assert_null(none);
    cr_assert_eq(kvi_range_tombstones_count(none), 0);
    kvi_range_tombstones_unref(both);
    kvi_range_tombstones_unref(one);
    kvi_range_tombstone_edit_deinit(&e);
}

static void refused(const kvi_range_tombstones *base, kvi_range_tombstone_edit *e, const char *why)
{
    kvi_range_tombstones *s = NULL;

    cr_assert_eq(kvi_range_tombstones_change(&mem, base, e, &s), KV_ECORRUPT);
    cr_assert(strstr(kvi_error_detail(), why), "%s", kvi_error_detail());
    cr_assert_null(s);
    kvi_range_tombstone_edit_deinit(e);
    kvi_range_tombstone_edit_init(e, &mem);
}

Test(range_tombstones, refuse_an_older_addition_or_an_unknown_removal)
{
    kvi_range_tombstone_edit e;
    kvi_range_tombstones *s;

    kvi_mem_init(&mem, NULL);
    kvi_range_tombstone_edit_init(&e, &mem);
    add(&e, 1, 5, 7);
    s = change(NULL, &e);
    add(&e, 1, 5, 7);
    refused(s, &e, "follows");
    OK(kvi_range_tombstone_edit_remove(&e, 6));
    refused(s, &e, "does not exist");
    OK(kvi_range_tombstone_edit_remove(&e, 7));
    OK(kvi_range_tombstone_edit_remove(&e, 7));
    refused(s, &e, "does not exist");
    kvi_range_tombstones_unref(s);
    kvi_range_tombstone_edit_deinit(&e);
}
