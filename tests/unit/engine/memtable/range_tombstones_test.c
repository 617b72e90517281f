/*
 * Sets of range tombstones, as one run and as a stack: look-ups compared with a check of each
 * tombstone, memory, changes, and refused changes.
 */
#include "engine/memtable/range_tombstones.h"

#include <criterion/criterion.h>

#include "support/check.h"
#include "support/rng.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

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

/* --- stacks of runs ----------------------------------------------------------------------- */

#define STACK_RANGES 700u /* enough for four runs */
#define STACK_ROUNDS 6u

/** A plain list of the tombstones of a set, oldest first. */
typedef struct plain_list {
    struct {
        size_t from, to;
        uint64_t seq;
    } at[STACK_RANGES];
    uint32_t count;
    uint64_t last_seq;
} plain_list;

/** Compares the tombstones, and checks the sizes of the runs. Returns their number. */
static unsigned check_runs(const plain_list *p, const kvi_range_tombstones *s)
{
    unsigned runs = 0;

    cr_assert_eq(kvi_range_tombstones_count(s), p->count);
    for (uint32_t i = 0; i < p->count; i++) {
        const kvi_range_tombstone *t = kvi_range_tombstones_at(s, i);

        cr_assert(t->seq == p->at[i].seq && kvi_slice_eq(t->from, key(p->at[i].from)) &&
                      kvi_slice_eq(t->to, key(p->at[i].to)),
                  "tombstone %u differs", i);
    }
    for (; s; s = s->older, runs++)
        cr_assert(s->count > 0 && (!s->older || s->older->count >= KVI_RANGE_RUN_RATIO * s->count),
                  "a run of %u is out of proportion", s->count);
    return runs;
}

static void check_lookup(const plain_list *p, const kvi_range_tombstones *s, size_t k, uint64_t seq)
{
    uint64_t newest = 0, next = KVI_RANGE_TOMBSTONE_NONE, got_newest = 0, got_next = next;
    uint32_t upto = 0;

    for (uint32_t i = 0; i < p->count; i++) {
        upto += p->at[i].seq <= seq;
        if (k < p->at[i].from || k >= p->at[i].to)
            continue;
        if (p->at[i].seq <= seq)
            newest = p->at[i].seq;
        else
            next = kvi_min_u64(next, p->at[i].seq);
    }
    cr_assert_eq(kvi_range_tombstones_upto(s, seq), upto);
    for (; s; s = s->older) {
        uint32_t place = kvi_range_tombstones_fragment(s, key(k), 0);

        if (got_newest == 0) /* readers stop at the first run that has one */
            got_newest = kvi_range_tombstones_newest(s, place, seq);
        got_next = kvi_min_u64(got_next, kvi_range_tombstones_next(s, place, seq));
    }
    cr_assert(got_newest == newest && got_next == next, "key %zu differs", k);
}

/** Draws additions and removals, in any order of age, and applies them to p. */
static void draw_edit(plain_list *p, kvi_range_tombstone_edit *e, kvt_rng *rng)
{
    uint64_t more = kvt_rng_below(rng, kvt_rng_below(rng, 16) == 0 ? 40 : 3);
    uint64_t fewer = kvt_rng_below(rng, 8) == 0 ? 1 + kvt_rng_below(rng, 4) : 0;

    for (; more > 0 && p->count < STACK_RANGES; more--, p->count++) {
        size_t from = (size_t)kvt_rng_below(rng, KEYS - 1);

        p->at[p->count].from = from;
        p->at[p->count].to = from + 1 + (size_t)kvt_rng_below(rng, kvi_min_size(KEYS - from, 6));
        p->at[p->count].seq = p->last_seq += 2;
        add(e, from, p->at[p->count].to, p->last_seq);
    }
    for (; fewer > 0 && p->count > 0; fewer--) {
        uint64_t among = kvi_min_u64(p->count, UINT64_C(1) << kvt_rng_below(rng, 11));
        uint32_t i = --p->count - (uint32_t)kvt_rng_below(rng, among);

        OK(kvi_range_tombstone_edit_remove(e, p->at[i].seq));
        memmove(&p->at[i], &p->at[i + 1], (p->count - i) * sizeof p->at[0]);
    }
}

/** Returns the most runs that the set has had. */
static unsigned run_stack(kvt_rng *rng)
{
    static plain_list p, before;
    kvi_range_tombstones *s = NULL, *next;
    unsigned most = 0;

    p.count = 0;
    while (p.count < STACK_RANGES) {
        kvi_range_tombstone_edit e;

        before = p;
        kvi_range_tombstone_edit_init(&e, &mem);
        draw_edit(&p, &e, rng);
        OK(kvi_range_tombstones_stack(&mem, s, &e, &next));
        kvi_range_tombstone_edit_deinit(&e);
        if (kvt_rng_below(rng, 8) == 0) /* a reader still has the old set */
            (void)check_runs(&before, s);
        kvi_range_tombstones_unref(s);
        s = next;
        most = (unsigned)kvi_max_u64(most, check_runs(&p, s));
        for (unsigned i = 0; i < 4; i++)
            check_lookup(&p, s, (size_t)kvt_rng_below(rng, KEYS + 1),
                         p.last_seq - kvt_rng_below(rng, (p.last_seq >> 3 * i) + 1));
    }
    kvi_range_tombstones_unref(s);
    return most;
}

Test(range_tombstones, a_stack_of_runs_equals_a_plain_list)
{
    uint64_t most = 0;
    kvt_rng rng;

    kvi_mem_init(&mem, NULL);
    kvt_rng_init(&rng, 1);
    for (unsigned i = 0; i < STACK_ROUNDS; i++)
        most = kvi_max_u64(most, run_stack(&rng));
    cr_assert_geq(most, 3);
}

/* --- memory ------------------------------------------------------------------------------- */

/** Returns the bytes of a tombstone beside its keys, if each range overlaps this many next ones. */
static size_t bytes_of_each(uint32_t overlap)
{
    const uint32_t count = 4096;
    kvi_range_tombstone_edit e;
    kvi_range_tombstones *s;
    size_t each;

    kvi_range_tombstone_edit_init(&e, &mem);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t from[8], to[8];
        kvi_range_tombstone *t;

        kvi_put_be64(from, UINT64_C(2) * i);
        kvi_put_be64(to, UINT64_C(2) * (i + overlap) + 1);
        OK(kvi_range_tombstone_new(&mem, kvi_slice_of(from, 8), kvi_slice_of(to, 8), i + 1, &t));
        OK(kvi_range_tombstone_edit_add(&e, t));
    }
    s = change(NULL, &e);
    each = s->bytes / count - 2 * sizeof(uint64_t);
    kvi_range_tombstones_unref(s);
    kvi_range_tombstone_edit_deinit(&e);
    return each;
}

/* The figures of kv_delete_range(3). */
Test(range_tombstones, take_the_memory_that_the_manual_states)
{
    kvi_mem_init(&mem, NULL);
    cr_assert_leq(bytes_of_each(0), 120);
    cr_assert_leq(bytes_of_each(500), 200);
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
