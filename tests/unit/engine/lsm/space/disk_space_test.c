/*
 * The limit of disk usage and the rate limit of background writes (lsm/disk_space.h,
 * lsm/rate_limit.h). For the effects of a full disk on a whole store see
 * tests/sim/engine/space/full_disk_test.c.
 */
#include "engine/lsm/write/write_impl.h"
#include "unit/engine/lsm/fixture.h"

#define LIMIT (600u << 10)

static engine t;

static void check_within(void)
{
    uint64_t used = kvi_sim_fs_used(t.env.fs);

    cr_assert_leq(used, LIMIT);
    cr_assert_eq(engine_stats(&t).disk_bytes + 48, used, "all files are counted, but for CURRENT");
}

static unsigned put_until_refused(unsigned from)
{
    int r;

    while ((r = engine_try_put(&t, from, 0)) == KV_OK) {
        from++;
        if (from % 64 == 0) {
            engine_idle(&t);
            check_within();
        }
    }
    FAILS(r, KV_ENOSPC, "kv_options.disk of 614400 bytes");
    return from;
}

/* Deletes the keys of a full store in a scattered order, all but each tenth. Returns the bytes that
 * compactions write for each byte of the store. */
static double delete_from_full_store(unsigned keys)
{
    uint64_t before = engine_stats(&t).compaction_write_bytes;

    for (unsigned i = 0; i < keys; i++) {
        unsigned key = (unsigned)((uint64_t)i * 1000003 % keys);

        if (key % 10 != 0)
            engine_delete(&t, key);
        engine_idle(&t);
    }
    return (double)(engine_stats(&t).compaction_write_bytes - before) / LIMIT;
}

Test(lsm_disk_space, a_full_store_does_not_chase_deletes_that_a_snapshot_makes_useless)
{
    kvi_lsm_snapshot snapshot;
    unsigned keys;
    double rewritten;

    engine_begin(&t);
    t.options.disk = LIMIT;
    engine_open(&t);
    keys = put_until_refused(0);
    kvi_lsm_snapshot_take(t.l, &snapshot);
    rewritten = delete_from_full_store(keys);
    cr_assert_lt(rewritten, 1, "pinned data is rewritten %.1f times", rewritten);
    kvi_lsm_snapshot_drop(t.l, &snapshot);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS); /* puts are refused for a moment */
    cr_assert_gt(put_until_refused(keys), keys + keys / 2, "the space does not come back");
    engine_end(&t);
}

static void open_in_memory(void)
{
    engine_begin(&t);
    t.options.log = false;
    t.options.ephemeral = true;
    t.options.disk = 8 * LIMIT;
    engine_open(&t);
}

/* The host frees memory of an in-memory store without a write, and no time passes. */
Test(lsm_disk_space, a_store_in_memory_accepts_a_put_as_soon_as_it_has_space)
{
    open_in_memory();
    engine_put(&t, 0, 0);
    kvi_lsm_disk_space_add(t.l, 8 * LIMIT);
    kvi_lsm_disk_space_measure(t.l);
    cr_assert_eq(engine_try_put(&t, 1, 0), KV_ENOSPC);
    kvi_lsm_disk_space_sub(t.l, 8 * LIMIT);
    cr_assert_eq(engine_try_put(&t, 1, 0), KV_OK, "the put is refused: %s", kvi_error_detail());
    engine_check(&t, 0, 2, 0);
    engine_end(&t);
}

/* Leaves no free byte on the disk. */
static void fill_disk(void)
{
    kvi_sim_fs_faults faults = {.capacity = kvi_sim_fs_used(t.env.fs)};

    kvi_sim_fs_set_faults(t.env.fs, &faults);
}

/* A delete waits for a flush, which then finds no space. */
Test(lsm_disk_space, a_waiting_delete_in_memory_outlasts_a_failed_flush)
{
    char key[16];
    kvi_lsm_op op = {.kind = KVI_KIND_DELETE};
    engine_waiter deleter = engine_waiter_new();
    kvi_lsm_write delete;
    int r = KV_OK;

    open_in_memory();
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    fill_disk();
    kvi_lsm_disk_space_measure(t.l);
    engine_idle(&t);
    for (unsigned i = 0; r == KV_OK; i++) {
        op.key = engine_key(key, i % 100);
        delete = (kvi_lsm_write){.ops = &op, .count = 1, .waiter = &deleter.waiter};
        r = kvi_lsm_write_ops(t.l, &delete);
    }
    cr_assert(r == KVI_PENDING && engine_full_memtables(&t) == 1, "%d", r);
    while (t.l->disk_space.failures == 0) {
        if (deleter.woken) { /* by other work */
            deleter.woken = 0;
            cr_assert_eq(kvi_lsm_write_ops(t.l, &delete), KVI_PENDING);
        }
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1, "the flush does not fail");
    }
    cr_assert_eq(engine_await(&t, &deleter, r), KVI_AGAIN, "the waiting delete is refused");
    cr_assert_eq(engine_write(&t, &delete), KV_OK, "the delete is refused after the failure");
    FAILS(engine_try_put(&t, 0, 1), KV_ENOSPC, "");
    engine_check_none(&t, 0, 100);
    engine_end(&t);
}

/* Each call leaves another memtable that cannot be flushed, until there is no room for one. */
Test(lsm_disk_space, a_flush_in_a_full_store_in_memory_fails_instead_of_waiting_again)
{
    open_in_memory();
    engine_put_all(&t, 0, 100, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    fill_disk();
    for (unsigned i = 0; i <= KVI_LSM_IMM_MAX; i++) {
        engine_waiter flusher = engine_waiter_new();
        char key[16];
        kvi_lsm_op op = {.kind = KVI_KIND_DELETE, .key = engine_key(key, i)};
        kvi_lsm_write delete = {.ops = &op, .count = 1};
        int r = KVI_AGAIN;

        OK(engine_write(&t, &delete));
        for (unsigned tries = 0; r == KVI_AGAIN; tries++) {
            cr_assert_lt(tries, 10, "the flush is repeated without end");
            flusher.woken = 0;
            r = engine_await(&t, &flusher, kvi_lsm_flush(t.l, &flusher.waiter));
        }
        cr_assert_eq(r, KV_ENOSPC);
    }
    engine_end(&t);
}

Test(lsm_disk_space, a_store_opens_on_a_full_disk_and_deletes_go_on)
{
    engine_begin(&t);
    t.options.shape.segment_bytes = 64 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, 60, 0);
    OK(engine_flush(&t));
    engine_put_all(&t, 60, 90, 0);
    for (unsigned i = 0; i < 20; i++) {
        if (i % 2 == 0) {
            OK(engine_close(&t));
            kvi_sim_env_restart(&t.env);
        } else {
            engine_crash(&t, KVI_SIM_KEEP, i);
        }
        fill_disk();
        engine_open(&t);
        engine_check(&t, i, 90, 0);
        engine_delete(&t, i);
        OK(engine_sync(&t));
        engine_check_none(&t, 0, i + 1);
        FAILS(engine_try_put(&t, 1000, 0), KV_ENOSPC, "");
    }
    engine_repair(&t);
    engine_put(&t, 1000, 0);
    engine_end(&t);
}

/* The store had no log before, and there is no space for one. */
Test(lsm_disk_space, a_store_without_a_log_opens_on_a_full_disk_and_is_read)
{
    engine_begin(&t);
    t.options.log = false;
    engine_open(&t);
    engine_put_all(&t, 0, 60, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    cr_assert_eq(engine_count(&t, KVI_FILE_NAME_IS_LOG), 0);
    t.options.log = true;
    fill_disk();
    engine_open(&t);
    engine_check(&t, 0, 60, 0);
    FAILS(engine_try_put(&t, 60, 0), KV_ENOSPC, "");
    engine_repair(&t);
    engine_put(&t, 60, 0);
    OK(engine_sync(&t));
    engine_crash(&t, KVI_SIM_DROP, 1);
    engine_open(&t);
    engine_check(&t, 0, 61, 0);
    engine_end(&t);
}

/* A store that had no log gets its first segment after changes of its tables. */
Test(lsm_disk_space, a_log_that_could_not_be_made_at_once_is_read_again)
{
    kvi_version_edit e;

    engine_begin(&t);
    t.options.log = false;
    engine_open(&t);
    engine_put_all(&t, 0, 60, 0);
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    t.options.log = true;
    fill_disk();
    engine_open(&t);
    engine_repair(&t);
    kvi_lsm_segment_run(t.l);
    cr_assert(t.l->ready);
    kvi_version_edit_init(&e, t.l->mem);
    OK(kvi_lsm_install(t.l, &e, false)); /* as at the end of a compaction */
    kvi_version_edit_deinit(&e);
    engine_put(&t, 60, 0);
    OK(engine_sync(&t));
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
    engine_open(&t);
    engine_check(&t, 0, 61, 0);
    engine_end(&t);
}

Test(lsm_disk_space, a_limit_is_kept_as_if_the_disk_were_full)
{
    kv_statistics s = KV_STATISTICS_INIT;
    unsigned full, again;

    engine_begin(&t);
    t.options.disk = LIMIT;
    t.options.shape.level0_compact = 2;
    t.options.shape.memtable_bytes = 16 << 10;
    engine_open(&t);
    full = put_until_refused(0);
    cr_assert_gt(full, 2000);
    kvi_lsm_stats(t.l, &s);
    cr_assert(s.disk_left < s.disk_reserve && s.disk_left + s.disk_bytes <= LIMIT);
    cr_assert_gt(s.stalls_disk, 0);
    engine_check(&t, 0, full, 0);
    for (unsigned i = 0; i < full; i++)
        if (i % 10 > 0)
            engine_delete(&t, i);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    again = put_until_refused(full);
    cr_assert_gt(again - full, full / 2);
    engine_check(&t, full, again, 0);
    engine_end(&t);
}

/* The limit is below the current size. Nothing is lost, and deletes bring the store below the
 * limit. */
Test(lsm_disk_space, a_limit_may_come_late)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 2;
    t.options.shape.memtable_bytes = 16 << 10;
    engine_open(&t);
    engine_put_all(&t, 0, 8000, 0);
    t.options.disk = LIMIT;
    engine_reopen(&t);
    cr_assert_gt(atomic_load(&t.l->disk_space.used), LIMIT);
    FAILS(engine_try_put(&t, 0, 1), KV_ENOSPC, "kv_options.disk");
    engine_check(&t, 0, 8000, 0);
    for (unsigned i = 0; i < 7500; i++)
        engine_delete(&t, i);
    kvi_sim_clock_advance(&t.env.clock, KVI_SECOND_NS);
    engine_put(&t, 0, 1);
    engine_idle(&t);
    check_within();
    engine_end(&t);
}

Test(lsm_disk_space, tables_are_written_no_faster_than_the_rate)
{
    uint64_t begin, written, spent;

    engine_begin(&t);
    t.options.write_rate = 100000;
    t.options.shape.level0_compact = 2;
    t.options.shape.memtable_bytes = 16 << 10;
    engine_open(&t);
    begin = t.env.clock.now_ns;
    engine_put_all(&t, 0, 10000, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    spent = t.env.clock.now_ns - begin;
    written = engine_stats(&t).flush_bytes + engine_stats(&t).compaction_write_bytes;
    cr_assert_gt(written, 1000000);
    cr_assert_geq(spent / 10000 + 100000 + (100 << 10), written, "a second's worth may come first");
    cr_assert_leq(spent / 10000, written + (100 << 10), "nor slower");
    cr_assert_eq(engine_stats(&t).rate_wait_ns, spent);
    engine_end(&t);
}

/* Deletes keys from `from` on, and puts one with a value of len bytes, in one write. */
static int replace_some(unsigned from, uint32_t deletes, size_t len)
{
    static char value[4000], keys[4][16];
    kvi_lsm_op ops[4] = {0};
    kvi_lsm_write write = {.ops = ops, .count = deletes + 1};
    int r;

    for (uint32_t i = 0; i < deletes; i++)
        ops[i] = (kvi_lsm_op){.kind = KVI_KIND_DELETE, .key = engine_key(keys[i], from + i)};
    ops[deletes] = (kvi_lsm_op){.kind = KVI_KIND_PUT,
                                .key = engine_key(keys[deletes], 100000 + from),
                                .value = kvi_slice_of(value, len)};
    do {
        engine_waiter w = engine_waiter_new();

        write.waiter = &w.waiter;
        r = engine_await(&t, &w, kvi_lsm_write_ops(t.l, &write));
    } while (r == KVI_AGAIN);
    return r;
}

Test(lsm_disk_space, a_batch_that_deletes_more_than_it_puts_is_accepted)
{
    engine_begin(&t);
    t.options.disk = LIMIT;
    t.options.shape.memtable_bytes = 16 << 10;
    engine_open(&t);
    (void)put_until_refused(0);
    FAILS(replace_some(0, 1, ENGINE_VALUE_LEN), KV_ENOSPC, "");
    FAILS(replace_some(0, 2, 4000), KV_ENOSPC, "");
    OK(replace_some(0, 2, ENGINE_VALUE_LEN));
    OK(replace_some(2, 3, 2 * ENGINE_VALUE_LEN));
    engine_check_none(&t, 0, 5);
    engine_check(&t, 5, 100, 0);
    engine_end(&t);
}

/* The output of the failed compaction is deleted, so there is space for another attempt. Only the
 * next write starts one. */
static void fail_to_compact(void)
{
    cr_assert(atomic_load(&t.l->disk_space.low));
    cr_assert_lt(kvi_sim_exec_run_all(&t.env.exec, 10000), 1000, "it is tried for ever");
    cr_assert_eq(engine_stats(&t).compactions, 0);
}

Test(lsm_disk_space, a_compaction_that_fails_is_not_tried_for_ever)
{
    kvi_sim_fs_faults full = {.capacity = 0};

    engine_begin(&t);
    engine_open(&t);
    for (unsigned n = 0; n < 4; n++) {
        engine_put_all(&t, 0, 2000, n);
        OK(engine_flush(&t));
    }
    engine_idle(&t);
    (void)kvi_lsm_segments_trim(t.l, 0); /* the compaction would get their space */
    full.capacity = kvi_sim_fs_used(t.env.fs) + (40 << 10);
    kvi_sim_fs_set_faults(t.env.fs, &full);
    kvi_lsm_disk_space_measure(t.l);
    fail_to_compact();
    full.capacity = 2 * kvi_sim_fs_used(t.env.fs) - (10 << 10);
    kvi_sim_fs_set_faults(t.env.fs, &full);
    engine_version(&t)->level[0].files[3]->entries++; /* as if the table were damaged */
    engine_request_compaction(&t);
    fail_to_compact();
    engine_version(&t)->level[0].files[3]->entries--;
    engine_repair(&t);
    engine_put_all(&t, 0, 2000, 4);
    engine_check(&t, 0, 2000, 4);
    engine_end(&t);
}

/* The newest table of level 0 deletes everything. There is space for what is left of all tables,
 * but not for a compaction of the older table without the deletes. */
Test(lsm_disk_space, deletes_of_everything_free_a_full_disk)
{
    kvi_sim_fs_faults disk = {0};

    engine_begin(&t);
    t.options.shape.memtable_bytes = 1 << 20;
    t.options.shape.level0_compact = 1;
    engine_open(&t);
    engine_put_all(&t, 0, 4000, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_compact_at(&t, 100);
    for (unsigned i = 0; i < 4000; i += 40)
        engine_put(&t, i, 1);
    OK(engine_flush(&t));
    for (unsigned i = 0; i < 4000; i++)
        engine_delete(&t, i);
    OK(engine_flush(&t));
    cr_assert_eq(engine_stats(&t).table_files[0], 2);
    disk.capacity = kvi_sim_fs_used(t.env.fs) + (60 << 10);
    kvi_sim_fs_set_faults(t.env.fs, &disk);
    kvi_lsm_disk_space_measure(t.l);
    engine_idle(&t);
    cr_assert_eq(kvi_version_bytes(engine_version(&t)), 0, "%s", t.env.log_last);
    engine_put(&t, 0, 2);
    engine_end(&t);
}

/* With enough disk space a compaction of level 0 includes deeper levels, which takes more than the
 * reserve. Until it ends, writers cannot use the space that it needs. */
Test(lsm_disk_space, large_compaction_keeps_its_disk_space)
{
    kvi_sim_fs_faults disk = {0};
    unsigned next = 10000;
    uint64_t large;
    int r;

    engine_begin(&t);
    t.options.shape.memtable_bytes = 16 << 10;
    t.options.shape.level0_compact = 4;
    engine_open(&t);
    engine_put_all(&t, 0, 4000, 0);
    OK(engine_flush(&t));
    engine_idle(&t);
    t.options.shape.level0_compact = 100;
    t.options.write_rate = 256 << 10; /* makes each step small */
    engine_reopen(&t);
    for (unsigned i = 0; i < 4000; i += 8)
        engine_put(&t, i, 1);
    OK(engine_flush(&t));
    engine_idle(&t);
    engine_compact_at(&t, 1);
    engine_request_compaction(&t);
    while (!t.l->compaction)
        cr_assert_eq(kvi_sim_exec_run_all(&t.env.exec, 1), 1);
    large = kvi_version_bytes(engine_version(&t)); /* the size of the output */
    disk.capacity = kvi_sim_fs_used(t.env.fs) + large + (200 << 10);
    kvi_sim_fs_set_faults(t.env.fs, &disk);
    kvi_lsm_disk_space_measure(t.l);
    t.env.exec.urgent_first = true;
    while ((r = engine_try_put(&t, next, 0)) == KV_OK)
        next++;
    FAILS(r, KV_ENOSPC, "");
    cr_assert_gt(next, 10100);
    cr_assert_eq(t.env.log_counts[KV_LOG_ERROR], 0, "background work has found no room");
    engine_check(&t, 10000, next, 0);
    engine_end(&t);
}

/* --- a damaged table -------------------------------------------------------------------------- */

#define DAMAGE_KEYS 1500u

/* Flushes a table with the keys first, first + step, and so on. */
static void flush_every(engine *d, unsigned first, unsigned step)
{
    for (unsigned i = first; i < DAMAGE_KEYS; i += step)
        engine_put(d, i, 0);
    OK(engine_flush(d));
    engine_idle(d);
}

/* Moves the oldest table of level 0 to another level. */
static void place_oldest(engine *d, uint32_t level)
{
    const kvi_version *v = engine_version(d);
    kvi_version_file *f = v->level[0].files[v->level[0].count - 1];
    kvi_version_edit edit;

    kvi_version_edit_init(&edit, d->l->mem);
    kvi_version_file_ref(f);
    OK(kvi_version_edit_add(&edit, level, f));
    OK(kvi_version_edit_remove(&edit, 0, f->number));
    OK(kvi_lsm_install(d->l, &edit, false));
    kvi_version_edit_deinit(&edit);
}

/* Leaves two tables in level 0, and one in each other level. That of level 1 has missing ranges. */
static void damage_level_1(engine *d)
{
    while (engine_version(d)->level[0].count < KVI_LSM_LEVELS + 1)
        flush_every(d, 0, DAMAGE_KEYS / 100);
    for (uint32_t level = KVI_LSM_LEVELS - 1; level > 0; level--)
        place_oldest(d, level);
    atomic_store(&engine_version(d)->level[1].files[0]->incomplete, true);
}

/* The table can go down only after the tables under it, for which there is no space. Writers must
 * get an error, because level 0 would stall them for ever. */
Test(lsm_disk_space, writers_learn_that_a_damaged_table_blocks_level_0)
{
    kvi_sim_fs_faults faults = {0};
    engine d;

    engine_start(&d, 4 << 20, manual_shape);
    damage_level_1(&d);
    (void)kvi_lsm_segments_trim(d.l, 0); /* compactions would get their space */
    faults.capacity = kvi_sim_fs_used(d.env.fs);
    kvi_sim_fs_set_faults(d.env.fs, &faults);
    kvi_lsm_disk_space_measure(d.l);
    engine_idle(&d);
    FAILS(engine_try_put(&d, 0, 1), KV_ENOSPC, "cannot move a damaged table");
    engine_repair(&d);
    kvi_lsm_disk_space_measure(d.l);
    engine_compact_at(&d, 2);
    flush_every(&d, 0, 1);
    engine_check(&d, 0, DAMAGE_KEYS, 0);
    cr_assert_lt(engine_version(&d)->level[0].count, 2);
    engine_end(&d);
}
