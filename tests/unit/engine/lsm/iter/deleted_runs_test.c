/*
 * Deleted runs: iterators skip them at a cost that does not depend on their length, and never skip
 * a key that they should see.
 */
#include "engine/lsm/iter/iter_impl.h"
#include "support/rng.h"
#include "unit/engine/lsm/fixture.h"

#define RUNS_TEST(name) Test(lsm_deleted_runs, name, .init = setup, .fini = teardown)

#define NONE UINT32_MAX
#define KEYS 20000u

static engine e;
static const struct kvi_cursor_ops *real_ops;
static unsigned steps; /* of the cursor in the last search */

static void setup(void)
{
    engine_start(&e, (size_t)64 << 20, (kvi_lsm_sizes){0});
}

static void teardown(void)
{
    engine_end(&e);
}

static int counted_next(kvi_cursor *c)
{
    steps++;
    return real_ops->next(c);
}

static int counted_prev(kvi_cursor *c)
{
    steps++;
    return real_ops->prev(c);
}

/* Opens an iterator over the keys of [from, to). 0: no bound. */
static kvi_lsm_iter *iter_of(unsigned from, unsigned to)
{
    char first[16], end[16];
    kvi_lsm_bounds bounds = {engine_key(first, from), engine_key(end, to)};
    kvi_lsm_iter *it;

    bounds.from.len *= from > 0;
    bounds.to.len *= to > 0;
    OK(kvi_lsm_iter_open(e.l, &bounds, KVI_LSM_SEQ_LATEST, &it));
    return it;
}

static kvi_lsm_iter *iter_from(unsigned from)
{
    return iter_of(from, 0);
}

/* Returns the number of the iterator's first or last key, or NONE, and closes it. */
static unsigned search(kvi_lsm_iter *it, bool down)
{
    static struct kvi_cursor_ops counting;
    char digits[7] = "";
    kvi_lsm_entry entry;
    int err;

    if (it->c) { /* it has kept its view */
        real_ops = it->c->ops;
        counting = *real_ops;
        counting.next = counted_next;
        counting.prev = counted_prev;
        it->c->ops = &counting;
    }
    steps = 0;
    err = down ? kvi_lsm_iter_prev(it, &entry) : kvi_lsm_iter_next(it, &entry);
    cr_assert(err == KV_OK || err == KV_ENOTFOUND);
    if (!err)
        memcpy(digits, (const char *)memmem(entry.key.data, entry.key.len, "key", 3) + 3, 6);
    kvi_lsm_iter_close(it);
    return err ? NONE : (unsigned)strtoul(digits, NULL, 10);
}

static unsigned first_of(kvi_lsm_iter *it)
{
    return search(it, false);
}

static unsigned first_from(unsigned from)
{
    return first_of(iter_from(from));
}

static unsigned last_below(unsigned to)
{
    return search(iter_of(0, to), true);
}

static void delete_all(unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++)
        engine_delete(&e, i);
}

RUNS_TEST(first_item_of_a_queue_costs_the_same_in_each_iteration)
{
    engine_put_all(&e, 0, 100, 1);
    for (unsigned head = 0; head < 1000; head++) {
        kvi_lsm_iter *it = iter_from(0);

        engine_put(&e, head + 100, 1); /* so the iterator is never at the newest sequence */
        cr_assert_eq(first_of(it), head);
        cr_assert(head < 100 || steps < 30, "turn %u has taken %u steps", head, steps);
        engine_delete(&e, head);
    }
}

RUNS_TEST(a_put_into_a_run_is_found)
{
    delete_all(0, 300);
    cr_assert_eq(first_from(0), NONE);
    engine_put(&e, 200, 1);
    cr_assert_eq(first_from(0), 200);
    cr_assert_lt(steps, 30);
}

RUNS_TEST(a_put_that_the_iterator_did_not_see_is_found)
{
    kvi_lsm_iter *earlier;

    delete_all(0, 300);
    earlier = iter_from(0);
    engine_put(&e, 200, 1);
    cr_assert_eq(first_of(earlier), NONE); /* creates the run */
    cr_assert_eq(first_from(0), 200);
    engine_delete(&e, 200);
    earlier = iter_from(0);
    engine_put(&e, 250, 1);
    cr_assert_eq(first_of(earlier), NONE); /* extends it */
    cr_assert_eq(first_from(0), 250);
}

RUNS_TEST(an_older_iterator_sees_keys_that_were_deleted_later)
{
    kvi_lsm_iter *earlier;

    delete_all(0, 300);
    engine_put(&e, 200, 1);
    earlier = iter_from(0);
    engine_delete(&e, 200);
    cr_assert_eq(first_from(0), NONE);
    cr_assert_eq(first_of(earlier), 200);
}

RUNS_TEST(expired_keys_are_skipped_except_by_an_earlier_reader)
{
    int64_t now = kvi_os_wall_ms(e.l->env.clock);
    kvi_lsm_iter *earlier;
    char key[16];

    for (unsigned i = 0; i < 300; i++)
        OK(engine_write_op(&e, &(kvi_lsm_op){KVI_KIND_PUT_EXPIRING, engine_key(key, i), text("x"),
                                             i == 200 ? now + 1 : now - 5000}));
    OK(kvi_lsm_iter_open(e.l, &(kvi_lsm_bounds){{NULL, 0}, {NULL, 0}}, KVI_LSM_SEQ_LATEST,
                         &earlier));
    kvi_sim_clock_advance(&e.env.clock, KVI_MS_NS);
    for (unsigned round = 0; round < 2; round++) {
        cr_assert_eq(first_from(0), NONE);
        cr_assert_eq(last_below(KEYS), NONE);
    }
    cr_assert_lt(steps, 30);
    cr_assert_eq(first_of(earlier), 200);
}

/* Returns the most steps of a search in the last half of the turns. Each turn deletes the item that
 * it finds. A queue is read from the end of its oldest item, a stack from the other one. */
static unsigned steps_to_take(size_t key_len, bool ascending, bool is_stack)
{
    enum { TURNS = 600, QUEUED = 3 };
    char *key = calloc(1, key_len);
    unsigned most = 0;

    for (unsigned turn = 0; turn < TURNS; turn++) {
        kvi_lsm_op op = {.kind = KVI_KIND_DELETE, .key = {key, key_len}};
        bool down = ascending == is_stack;
        char number[16];

        memcpy(key + key_len - 9, engine_key(number, ascending ? turn : TURNS - turn).data, 9);
        OK(engine_put_pair(&e, op.key, text("x")));
        if (!is_stack && turn < QUEUED)
            continue;
        memcpy(key + key_len - 9, engine_key(number, search(iter_of(0, 0), down)).data, 9);
        OK(engine_write_op(&e, &op));
        most = turn > TURNS / 2 && steps > most ? steps : most;
        if (!is_stack)
            continue;
        cr_assert_eq(search(iter_of(0, 0), down), NONE);
        most = turn > TURNS / 2 && steps > most ? steps : most;
    }
    free(key);
    return most;
}

RUNS_TEST(queues_and_stacks_cost_the_same_in_both_directions_with_any_keys)
{
    static const size_t lengths[] = {9, 127, 128, 3000};

    for (unsigned i = 0; i < 4 * sizeof lengths / sizeof *lengths; i++) {
        cr_assert_lt(steps_to_take(lengths[i / 4], i & 1, i & 2), 200, "case %u is slow", i);
        teardown();
        setup();
    }
}

RUNS_TEST(the_longest_keys_get_one_run_in_a_small_budget)
{
    static uint8_t key[KVI_LSM_KEY_MAX];
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE, .key = {key, sizeof key}};

    teardown();
    engine_start(&e, (size_t)4 << 20, (kvi_lsm_sizes){0});
    engine_put(&e, 0, 1); /* keeps the deletes in the tables */
    OK(engine_put_pair(&e, kvi_slice_of(key, 1), text("x")));
    OK(engine_flush(&e));
    engine_compact_at(&e, 100);
    for (key[sizeof key - 1] = 0; key[sizeof key - 1] < 70; key[sizeof key - 1]++)
        OK(engine_write_op(&e, &op));
    op.key.len = 1;
    OK(engine_write_op(&e, &op));
    for (unsigned round = 0; round < 2; round++)
        cr_assert_eq(search(iter_of(0, 0), false), 0);
    cr_assert_lt(steps, 30);
}

/* Each iterator is older than some writes. */
RUNS_TEST(random_writes_and_searches_agree_with_a_model)
{
    static bool present[KEYS];
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned round = 0; round < 1500; round++) {
        unsigned from = (unsigned)kvt_rng_below(&rng, KEYS - 200), expected = from;
        bool down = kvt_rng_below(&rng, 2);
        kvi_lsm_iter *it;

        if (round % 5 == 0) {
            delete_all(from, from + 100);
            memset(&present[from], 0, 100);
        }
        it = down ? iter_of(0, from + 150) : iter_from(from);
        expected += down ? 149 : 0;
        while (expected < KEYS && !present[expected])
            expected = down ? expected - 1 : expected + 1;
        if (round % 3 == 0) {
            from += (unsigned)kvt_rng_below(&rng, 200);
            engine_put(&e, from, 1);
            present[from] = true;
        }
        cr_assert_eq(search(it, down), expected < KEYS ? expected : NONE, "round %u", round);
        if (round == 700)
            OK(engine_flush(&e));
    }
}

RUNS_TEST(long_keys_are_found)
{
    char key[254];
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE, .key = {key, sizeof key}};

    delete_all(0, 100);
    memset(key, 'x', sizeof key);
    memcpy(key, "key000100", 9);
    for (unsigned i = 0; i < 100; i++) {
        key[sizeof key - 1] = (char)i;
        OK(engine_write_op(&e, &op));
    }
    cr_assert_eq(first_from(0), NONE);
    cr_assert_eq(first_from(100), NONE);
    key[sizeof key - 1] = 50;
    OK(engine_put_pair(&e, op.key, text("x")));
    cr_assert_eq(first_from(0), 100);
    cr_assert_eq(first_from(100), 100);
}
