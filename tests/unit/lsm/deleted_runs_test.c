/*
 * Deleted runs: iterators skip them at a cost that does not depend on their length, and never skip
 * a key that they should see.
 */
#include "lsm/iter_impl.h"
#include "support/rng.h"
#include "unit/lsm/fixture.h"

#define RUNS_TEST(name) Test(lsm_deleted_runs, name, .init = setup, .fini = teardown)

#define NONE UINT32_MAX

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

static kvi_lsm_iter *iter_from(unsigned from)
{
    char key[16];
    kvi_lsm_bounds bounds = {engine_key(key, from), {NULL, 0}};
    kvi_lsm_iter *it;

    OK(kvi_lsm_iter_open(e.l, &bounds, KVI_LSM_SEQ_LATEST, &it));
    return it;
}

/* Returns the number of the iterator's first key, or NONE, and closes it. */
static unsigned first_of(kvi_lsm_iter *it)
{
    static struct kvi_cursor_ops counting;
    char digits[7] = "";
    kvi_lsm_entry entry;
    int err;

    if (it->c) { /* it has kept its view */
        real_ops = it->c->ops;
        counting = *real_ops;
        counting.next = counted_next;
        it->c->ops = &counting;
    }
    steps = 0;
    err = kvi_lsm_iter_next(it, &entry);
    cr_assert(err == KV_OK || err == KV_ENOTFOUND);
    if (!err)
        memcpy(digits, kvi_slice_bytes(entry.key) + 3, 6);
    kvi_lsm_iter_close(it);
    return err ? NONE : (unsigned)strtoul(digits, NULL, 10);
}

static unsigned first_from(unsigned from)
{
    return first_of(iter_from(from));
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

RUNS_TEST(an_expired_key_is_in_no_run)
{
    int64_t now = kvi_os_wall_ms(e.l->env.clock);
    kvi_lsm_op op = {KVI_KIND_PUT_EXPIRING, text("key000200"), text("x"), now - 1};
    kvi_lsm_run_key end;

    delete_all(0, 300);
    OK(engine_write_op(&e, &op));
    cr_assert_eq(first_from(0), NONE);
    cr_assert(kvi_lsm_deleted_runs_find(e.l, text("key000100"), kvi_lsm_last_seq(e.l), &end));
    cr_assert(kvi_slice_eq(kvi_lsm_run_key_slice(&end), op.key));
}

#define KEYS 20000u

/* There are more stretches than runs, and each iterator is older than some writes. */
RUNS_TEST(random_writes_and_searches_agree_with_a_model)
{
    static bool present[KEYS];
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned round = 0; round < 1500; round++) {
        unsigned from = (unsigned)kvt_rng_below(&rng, KEYS - 200), expected = from;
        kvi_lsm_iter *it;

        if (round % 5 == 0) {
            delete_all(from, from + 100);
            memset(&present[from], 0, 100);
        }
        it = iter_from(from);
        while (expected < KEYS && !present[expected])
            expected++;
        if (round % 3 == 0) {
            from += (unsigned)kvt_rng_below(&rng, 200);
            engine_put(&e, from, 1);
            present[from] = true;
        }
        cr_assert_eq(first_of(it), expected < KEYS ? expected : NONE, "round %u", round);
        if (round == 700)
            OK(engine_flush(&e));
    }
}

RUNS_TEST(long_keys_are_found)
{
    char key[2 * KVI_LSM_RUN_KEY_MAX];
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
