/*
 * Reads and writes of the storage effects (storage/storage.h): when they complete, and what errors
 * they return.
 */
#include "cluster/storage/job.h"
#include "unit/cluster/storage/storages.h"

Test(storage_storage, read_from_memory_completes_in_the_next_iteration)
{
    reading a, b, c;
    fixture *s = begin(true);

    put(s, "key", "value");
    s->count = 0;
    reading_init(s, &a, "key");
    reading_init(s, &b, "key");
    reading_init(s, &c, "absent");
    a.next = &b;
    kvi_storage_read(&s->s, &a.r);
    kvi_storage_read(&s->s, &c.r);
    cr_assert_eq(s->count, 0, "no call calls back");
    cr_assert(kvi_storage_ready(&s->s));
    cr_assert_not(kvi_storage_idle(&s->s));
    cr_assert(turn(s));
    cr_assert_eq(s->count, 3, "with the one that the first began");
    cr_assert_eq(s->s.jobs, 0, "none was needed");
    cr_assert(kvi_storage_idle(&s->s));
    cr_assert_not(turn(s));
    expect(&a, "value");
    expect(&b, "value");
    cr_assert_eq(c.r.err, KV_ENOTFOUND);
    end(s);
}

Test(storage_storage, read_from_disk_is_a_job)
{
    char big[9000];
    reading a, b;
    fixture *s = begin(false);

    memset(big, 'b', sizeof big - 1);
    big[sizeof big - 1] = '\0';
    put(s, "big", big);
    put(s, "key", "value");
    to_disk(s);
    reading_init(s, &a, "key");
    reading_init(s, &b, "big");
    kvi_storage_read(&s->s, &a.r);
    kvi_storage_read(&s->s, &b.r);
    cr_assert_not(kvi_storage_ready(&s->s));
    cr_assert_not(turn(s));
    cr_assert_eq(s->s.jobs, 2);
    kvi_os_notifier_clear(&s->wake);
    cr_assert_eq(kvi_sim_exec_run_all(&s->env.exec, 1), 1);
    cr_assert(kvi_os_notifier_wait(&s->wake, 0), "the owner is woken");
    cr_assert_eq(s->count, 0, "a job does not call back");
    cr_assert(kvi_storage_ready(&s->s));
    cr_assert(turn(s));
    settle(s);
    cr_assert_eq(s->count, 2);
    expect(&a, "value");
    expect(&b, big);
    end(s);
}

Test(storage_storage, a_read_that_fails_is_no_absence)
{
    kvi_sim_fs_faults faults = {.error_ppm = {[KVI_SIM_CALL_READ] = 1000000}};
    reading a;
    fixture *s = begin(false);

    put(s, "key", "value");
    to_disk(s);
    kvi_sim_fs_set_faults(s->env.fs, &faults);
    reading_init(s, &a, "key");
    kvi_storage_read(&s->s, &a.r);
    settle(s);
    cr_assert_eq(a.r.err, KV_EIO);
    kvi_sim_fs_set_faults(s->env.fs, NULL);
    kvi_storage_read(&s->s, &a.r);
    settle(s);
    expect(&a, "value");
    end(s);
}

Test(storage_storage, writes_are_readable_in_their_order_also_through_a_stall)
{
    static char value[3000];
    enum { WRITES = 200 };
    writing *w = calloc(WRITES, sizeof *w);
    uint64_t seq = 0;
    reading r;
    fixture *s = begin(true);

    cr_assert_not_null(w);
    for (unsigned i = 0; i < WRITES; i++)
        begin_write(s, &w[i], "key", value, sizeof value - i);
    (void)turn(s);
    cr_assert(s->s.writing, "the engine holds one up");
    cr_assert_eq(s->s.stalls, 0, "it waits still");
    cr_assert_not(kvi_storage_idle(&s->s));
    settle(s);
    cr_assert_eq(s->count, WRITES);
    for (unsigned i = 0; i < WRITES; i++) {
        cr_assert_eq(s->ended[i], &w[i]);
        OK(w[i].w.err);
        cr_assert_gt(w[i].w.seq, seq);
        seq = w[i].w.seq;
    }
    cr_assert_gt(s->s.stalls, 0);
    reading_init(s, &r, "key");
    kvi_storage_read(&s->s, &r.r);
    settle(s);
    cr_assert_eq(r.value.len, sizeof value - (WRITES - 1));
    kvi_buf_deinit(&r.value);
    free(w);
    end(s);
}

/* Removing a range removes the keys that were written before, including those earlier in the same
 * write. */
Test(storage_storage, a_range_is_removed_by_one_put)
{
    kvi_store_put puts[4] = {{{"a", 1}, {"1", 1}, false, 0},
                             {{"c", 1}, {"3", 1}, false, 0},
                             {{"a", 1}, {"c", 1}, true, 0},
                             {{"b", 1}, {"2", 1}, false, 0}};
    writing w = {.w = {.puts = puts, .count = 4, .done = write_done}};
    static const int left[3] = {KV_ENOTFOUND, KV_OK, KV_OK};
    reading r[3];
    fixture *s = begin(true);

    w.s = s;
    kvi_storage_write(&s->s, &w.w);
    settle(s);
    OK(w.w.err);
    for (unsigned i = 0; i < 3; i++) {
        reading_init(s, &r[i], i == 0 ? "a" : i == 1 ? "b" : "c");
        kvi_storage_read(&s->s, &r[i].r);
        settle(s);
        cr_assert_eq(r[i].r.err, left[i], "%u", i);
        kvi_buf_deinit(&r[i].value);
    }
    end(s);
}

Test(storage_storage, a_put_keeps_its_expiry)
{
    kvi_store_put puts[2] = {{{"a", 1}, {"1", 1}, false, 5000}, {{"b", 1}, {"2", 1}, false, 0}};
    writing w = {.w = {.puts = puts, .count = 2, .done = write_done}};
    fixture *s = begin(true);
    kvi_lsm_value v;

    w.s = s;
    kvi_lsm_give_time(s->s.lsm, 1, 0);
    kvi_storage_write(&s->s, &w.w);
    settle(s);
    OK(w.w.err);
    for (unsigned i = 0; i < 2; i++) {
        kvi_lsm_get get = {puts[i].key, KVI_LSM_SEQ_LATEST, 4999, false};

        OK(kvi_lsm_get_value(s->s.lsm, &get, NULL, &v));
        cr_assert_eq(v.expires_ms, puts[i].expires_ms);
    }
    end(s);
}

Test(storage_storage, several_puts_are_one_write)
{
    kvi_store_put puts[3] = {{{"a", 1}, {"1", 1}, false, 0},
                             {{"b", 1}, {"2", 1}, false, 0},
                             {{"a", 1}, {NULL, 0}, true, 0}};
    writing w = {.w = {.puts = puts, .count = 3, .done = write_done}};
    reading a, b;
    fixture *s = begin(true);

    w.s = s;
    kvi_storage_write(&s->s, &w.w);
    settle(s);
    OK(w.w.err);
    reading_init(s, &a, "a");
    reading_init(s, &b, "b");
    kvi_storage_read(&s->s, &a.r);
    kvi_storage_read(&s->s, &b.r);
    settle(s);
    cr_assert_eq(a.r.err, KV_ENOTFOUND);
    cr_assert_eq(a.value.len, 0);
    expect(&b, "2");
    end(s);
}

Test(storage_storage, oversized_write_blocks_no_other)
{
    static const char small[20];
    size_t len = SIZE_MAX / 8; /* refused before any of its bytes is read */
    writing w[5];
    fixture *s = begin(true);

    for (unsigned i = 0; i < 5; i++)
        begin_write(s, &w[i], "key", small, i == 2 ? len : 10 + i); /* all before the next turn() */
    settle(s);
    for (unsigned i = 0; i < 5; i++) {
        cr_assert_eq(s->ended[i], &w[i]);
        cr_assert_eq(w[i].w.err, i == 2 ? KV_ETOOBIG : KV_OK);
        cr_assert_eq(w[i].w.seq, i == 2 ? 0 : i + 1 - (i > 2));
    }
    end(s);
}

Test(storage_storage, group_refused_as_one_write_is_retried_one_by_one)
{
    static const char large[2000]; /* three of them need a larger buffer for the log */
    writing w[6];
    fixture *s = begin(true);

    for (unsigned i = 0; i < 3; i++)
        begin_write(s, &w[i], "key", "old", 3); /* allocates the array of operations */
    settle(s);
    for (unsigned i = 3; i < 6; i++)
        begin_write(s, &w[i], "key", large, sizeof large);
    kvi_sim_alloc_reset(&s->env.alloc, 0, false);
    settle(s);
    kvi_sim_alloc_reset(&s->env.alloc, KVI_SIM_ALLOC_NEVER, false);
    for (unsigned i = 3; i < 6; i++) {
        OK(w[i].w.err);
        cr_assert_eq(w[i].w.seq, i + 1);
        cr_assert_eq(s->ended[i], &w[i]);
    }
    cr_assert_eq(s->s.write.count, 1);
    cr_assert_eq(s->s.apart, 0);
    end(s);
}

Test(storage_storage, writes_of_an_iteration_are_one_engine_write_with_own_sequences)
{
    kvi_store_put puts[2] = {{{"a", 1}, {"1", 1}, false, 0}, {{"b", 1}, {"2", 1}, false, 0}};
    writing first, pair = {.w = {.puts = puts, .count = 2, .done = write_done}}, last;
    fixture *s = begin(true);

    pair.s = s;
    begin_write(s, &first, "a", "0", 1);
    kvi_storage_write(&s->s, &pair.w);
    begin_write(s, &last, "c", "3", 1);
    settle(s);
    OK(first.w.err);
    OK(pair.w.err);
    OK(last.w.err);
    cr_assert_eq(s->s.write.count, 4);
    cr_assert_eq(first.w.seq, 1);
    cr_assert_eq(pair.w.seq, 3);
    cr_assert_eq(last.w.seq, 4);
    end(s);
}

static void run_nothing(kvi_storage_job *job)
{
    (void)job;
}

static void count_back(kvi_storage_job *job)
{
    fixture *s = KVI_CONTAINER_OF(job->storage, fixture, s);

    s->count++;
}

/* Jobs are in uninitialised memory. An executor of the host application must not take an old value
 * in it for the time at which the job is due. */
Test(storage_storage, a_job_is_due_at_once_whatever_its_memory_held)
{
    fixture *s = begin(false);
    kvi_os_env env = s->env.os;
    kvi_storage_job job;

    OK(kvi_os_step_executor_new(&s->real, env.clock, NULL, NULL, &env.exec));
    s->s.env = &env;
    memset(&job, 0x55, sizeof job);
    kvi_storage_job_begin(&s->s, &job, run_nothing, count_back);
    cr_assert(kvi_os_step_executor_run(env.exec), "it is delayed");
    (void)turn(s);
    cr_assert_eq(s->count, 1);
    kvi_os_step_executor_free(env.exec);
    s->s.env = &s->env.os;
    end(s);
}
