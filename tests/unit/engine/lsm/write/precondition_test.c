/*
 * Preconditions of conditional writes: the write succeeds only if no other write to its key came in
 * between.
 */
#include "unit/engine/lsm/fixture.h"

static engine e;
static int seen_in_between;

static void setup(void)
{
    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
}

static void teardown(void)
{
    engine_end(&e);
}

static kvi_lsm_precondition precondition_of(kvi_slice key)
{
    kvi_lsm_precondition g;

    OK(kvi_lsm_precondition_take(e.l, key, &g));
    return g;
}

static int put_conditional(const char *key, const char *value, kvi_lsm_precondition precondition)
{
    kvi_lsm_op op = put_of(text(key), text(value));
    kvi_lsm_write w = {.ops = &op, .count = 1, .conditional = true, .precondition = precondition};

    return engine_write(&e, &w);
}

/* Finds another key whose slot is the same as that of key, or a different one. */
static void find_key(const char *key, bool same_slot, char out[16])
{
    uint32_t slot = precondition_of(text(key)).slot;

    for (unsigned n = 0; n < 200000; n++) {
        (void)snprintf(out, 16, "other%u", n);
        if ((precondition_of(text(out)).slot == slot) == same_slot)
            return;
    }
    cr_assert_fail("no such key");
}

Test(lsm_precondition, stale_after_any_write_to_the_key, .init = setup, .fini = teardown)
{
    const kvi_lsm_op put = put_of(text("k"), text("theirs"));
    const kvi_lsm_op batch[] = {put_of(text("a"), text("1")), put, put_of(text("z"), text("2"))};
    const kvi_lsm_op delete = {KVI_KIND_DELETE, text("k"), text(""), 0};
    const kvi_lsm_op expiring = {KVI_KIND_PUT_EXPIRING, text("k"), text("x"), INT64_MAX};
    kvi_lsm_write writes[] = {
        {.ops = &put, .count = 1},
        {.ops = batch, .count = 3},
        {.ops = &delete, .count = 1},
        {.ops = &expiring, .count = 1},
    };

    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        kvi_lsm_precondition g = precondition_of(text("k"));
        uint64_t last;

        OK(engine_write(&e, &writes[i]));
        last = kvi_lsm_last_seq(e.l);
        cr_assert_eq(put_conditional("k", "mine", g), KVI_STALE);
        cr_assert_eq(kvi_lsm_last_seq(e.l), last, "nothing was written");
        cr_assert(!engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "mine"));
        OK(put_conditional("k", "mine", precondition_of(text("k"))));
        cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "mine"));
    }
}

Test(lsm_precondition, holds_after_writes_to_other_slots_alone, .init = setup, .fini = teardown)
{
    char other[16], shares[16];
    kvi_lsm_precondition g;

    find_key("k", false, other);
    find_key("k", true, shares);
    g = precondition_of(text("k"));
    OK(engine_put_pair(&e, text(other), text("v")));
    OK(put_conditional("k", "1", g));
    cr_assert_eq(put_conditional("k", "2", g), KVI_STALE, "it has been used");
    g = precondition_of(text("k"));
    OK(engine_put_pair(&e, text(shares), text("v")));
    cr_assert_eq(put_conditional("k", "3", g), KVI_STALE);
    g = precondition_of(text("k"));
    cr_assert_eq(put_conditional(shares, "4", g), KV_OK, "a precondition is its slot's");
}

Test(lsm_precondition, survives_flush_and_compaction, .init = setup, .fini = teardown)
{
    kvi_lsm_precondition g;

    OK(engine_put_pair(&e, text("k"), text("1")));
    g = precondition_of(text("k"));
    OK(engine_flush(&e));
    engine_idle(&e);
    OK(put_conditional("k", "2", g));
}

Test(lsm_precondition, created_late_they_cover_all_before, .init = setup, .fini = teardown)
{
    kvi_lsm_precondition g;

    for (unsigned i = 0; i < 10; i++)
        OK(engine_put_pair(&e, text("k"), text("v")));
    cr_assert_null(atomic_load(&e.l->preconditions), "nobody has asked for one");
    g = precondition_of(text("k"));
    cr_assert_not_null(atomic_load(&e.l->preconditions));
    cr_assert_eq(g.seen, 10);
    cr_assert_eq(precondition_of(text("never written")).seen, 10);
    OK(put_conditional("k", "w", g));
    cr_assert_eq(precondition_of(text("k")).seen, 11);
    cr_assert_eq(precondition_of(text("never written")).seen, 10);
}

static void take_in_between(void)
{
    kvi_lsm_precondition g;

    seen_in_between = kvi_lsm_precondition_take(e.l, text("k"), &g);
}

/* first: the preconditions are created while a write is in progress. */
static void check_in_flight(bool first)
{
    char other[16];

    seen_in_between = KV_OK;
    e.while_writing = take_in_between;
    OK(engine_put_pair(&e, text("k"), text("v")));
    cr_assert_eq(seen_in_between, KVI_AGAIN);
    cr_assert(first || precondition_of(text("k")).seen == kvi_lsm_last_seq(e.l));
    find_key("k", false, other);
    e.while_writing = take_in_between;
    OK(engine_put_pair(&e, text(other), text("v")));
    cr_assert_eq(seen_in_between, KV_OK, "a write to another slot is no matter");
}

Test(lsm_precondition, unavailable_while_a_write_is_in_flight, .init = setup, .fini = teardown)
{
    check_in_flight(true);
    check_in_flight(false);
}

static kvi_lsm_precondition precondition_in_between;
static int result_in_between;

static void write_in_between(void)
{
    kvi_lsm_op op = put_of(text("k"), text("late"));
    kvi_lsm_write w = {
        .ops = &op, .count = 1, .conditional = true, .precondition = precondition_in_between};
    engine_waiter t = engine_waiter_new();

    w.waiter = &t.waiter;
    result_in_between = kvi_lsm_write_ops(e.l, &w);
}

Test(lsm_precondition, stale_from_the_reservation_on, .init = setup, .fini = teardown)
{
    precondition_in_between = precondition_of(text("k"));
    e.while_writing = write_in_between;
    OK(engine_put_pair(&e, text("k"), text("early")));
    cr_assert_eq(result_in_between, KVI_STALE, "though the other was not readable yet");
    cr_assert(engine_has(&e, text("k"), KVI_LSM_SEQ_LATEST, "early"));
}

Test(lsm_precondition, reports_lack_of_memory, .init = setup, .fini = teardown)
{
    kvi_lsm_precondition g;

    kvi_sim_alloc_reset(&e.env.alloc, 0, false);
    cr_assert_eq(kvi_lsm_precondition_take(e.l, text("k"), &g), KV_ENOMEM);
    kvi_sim_alloc_reset(&e.env.alloc, KVI_SIM_ALLOC_NEVER, false);
    OK(kvi_lsm_precondition_take(e.l, text("k"), &g));
}
