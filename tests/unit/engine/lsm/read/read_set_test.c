/*
 * Read sets: other writes come before, between and during the three steps of a commit.
 */
#include "engine/lsm/read/read_set.h"

#include "unit/engine/lsm/fixture.h"

static engine e;
static kvi_key_pool pool;
static kvi_lsm_read_set reads;
static kvi_lsm_op own_op;
static kvi_lsm_write own;

/* The set has the key "k", which has a value, and the empty range from "p" to "q". */
static void setup(void)
{
    kvi_lsm_value v;

    engine_start(&e, (size_t)8 << 20, kvt_small_sizes);
    OK(engine_put_pair(&e, text("k"), text("old")));
    kvi_key_pool_init(&pool, engine_mem(), &e.budget, SIZE_MAX);
    kvi_lsm_read_set_init(&reads, e.l, &pool);
    OK(kvi_lsm_read_set_get(&reads, text("k"), NULL, &v));
    OK(kvi_lsm_read_set_add(&reads, text("p"), text("q")));
    own_op = put_of(text("own"), text("v"));
    own = (kvi_lsm_write){.ops = &own_op, .count = 1};
}

static void teardown(void)
{
    kvi_lsm_read_set_deinit(&reads);
    cr_assert(kvi_list_empty(&e.l->observers) && kvi_list_empty(&e.l->snapshots));
    kvi_key_pool_deinit(&pool);
    engine_end(&e);
}

#define SET_TEST(name) Test(lsm_read_set, name, .init = setup, .fini = teardown)

static void delete_range(const char *from, const char *to)
{
    OK(engine_write_op(&e, &(kvi_lsm_op){KVI_KIND_DELETE_RANGE, text(from), text(to), 0}));
}

SET_TEST(writes_beside_the_set_refuse_nothing)
{
    OK(engine_put_pair(&e, text("j"), text("v")));
    OK(kvi_lsm_read_set_check(&reads, &own));
    OK(engine_put_pair(&e, kvi_slice_of("k", 2), text("v")));
    OK(engine_put_pair(&e, text("q"), text("v")));
    delete_range("a", "k");
    delete_range("l", "p");
    OK(engine_write(&e, &own));
    cr_assert(kvi_list_empty(&e.l->observers), "the write ends the observer");
}

SET_TEST(range_that_is_deleted_after_the_comparison_refuses_the_write)
{
    OK(kvi_lsm_read_set_check(&reads, &own));
    delete_range("a", "l");
    cr_assert_eq(engine_write(&e, &own), KVI_STALE, "the deleted range was ignored");
    cr_assert_eq(kvi_lsm_read_set_blocker(&reads), 0);
    FAILS(kvi_lsm_read_set_check(&reads, &own), KV_ECONFLICT, "was written");
}

SET_TEST(write_that_changes_no_version_only_costs_an_attempt)
{
    OK(kvi_lsm_read_set_check(&reads, &own));
    delete_range("p1", "p2");
    cr_assert_eq(engine_write(&e, &own), KVI_STALE);
    OK(kvi_lsm_read_set_check(&reads, &own));
    OK(engine_write(&e, &own));
}

SET_TEST(value_that_expires_after_the_comparison_refuses_the_write)
{
    kvi_lsm_read_set_add_expiry(&reads, kvi_os_wall_ms(e.env.os.clock) + 1);
    OK(kvi_lsm_read_set_check(&reads, &own));
    kvi_sim_clock_advance(&e.env.clock, KVI_MS_NS);
    cr_assert_eq(engine_write(&e, &own), KVI_STALE, "the expiry was ignored");
    FAILS(kvi_lsm_read_set_check(&reads, &own), KV_ECONFLICT, "has expired");
}

static engine_waiter blocked;

static void commit_in_vain(void)
{
    engine_waiter w = engine_waiter_new();

    OK(kvi_lsm_read_set_check(&reads, &own));
    own.waiter = &w.waiter;
    cr_assert_eq(kvi_lsm_write_ops(e.l, &own), KVI_STALE, "an unpublished write was ignored");
    blocked = engine_waiter_new();
    cr_assert_eq(kvi_lsm_await_write(e.l, kvi_lsm_read_set_blocker(&reads), &blocked.waiter),
                 KVI_PENDING);
    own.waiter = NULL;
}

static int put_around_a_commit(void)
{
    const kvi_lsm_op op = put_of(text("p1"), text("v"));
    kvi_lsm_write other = {.ops = &op, .count = 1, .synced = true};
    int err;

    e.while_writing = commit_in_vain;
    err = engine_write(&e, &other);
    cr_assert(!e.while_writing && blocked.woken == 1 && blocked.result == KV_OK);
    OK(kvi_lsm_await_write(e.l, kvi_lsm_read_set_blocker(&reads), &blocked.waiter));
    return err;
}

SET_TEST(write_that_waits_for_its_sync_blocks_the_commit)
{
    OK(put_around_a_commit());
    FAILS(kvi_lsm_read_set_check(&reads, &own), KV_ECONFLICT, "was written");
}

SET_TEST(blocking_write_that_fails_causes_no_conflict)
{
    engine_fail(&e, KVI_SIM_CALL_WRITE, 0, KV_ENOSPC);
    cr_assert_eq(put_around_a_commit(), KV_ENOSPC);
    engine_repair(&e);
    OK(kvi_lsm_read_set_check(&reads, &own));
}

SET_TEST(old_range_tombstone_does_not_make_each_transaction_wake_the_compaction)
{
    delete_range("x", "y");
    engine_idle(&e);
    kvi_lsm_read_set_clear(&reads);
    cr_assert_gt(e.env.exec.waiting_count, 0, "the snapshot may have kept the deleted keys");
    engine_idle(&e);
    (void)kvi_lsm_read_set_seq(&reads);
    kvi_lsm_read_set_clear(&reads);
    cr_assert_eq(e.env.exec.waiting_count, 0);
}
