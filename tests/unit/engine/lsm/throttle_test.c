/*
 * Write throttling. Writers are slowed down before they would have to stop, smoothly, at a rate
 * that follows from measured compactions and flushes, and the statistics count it.
 */
#include "unit/engine/lsm/fixture.h"

static engine t;

#define RATE   UINT64_C(8000000) /* bytes per second that compaction removes from level 0 */
#define SECOND KVI_SECOND_NS

static kvi_lsm_delay charge(uint64_t bytes)
{
    kvi_lsm_delay delay = {0};

    kvi_os_mutex_lock(&t.l->write_lock);
    delay.until = kvi_lsm_throttle_charge(t.l, bytes);
    kvi_os_mutex_unlock(&t.l->write_lock);
    return delay;
}

/** Waits as a writer does. Returns the milliseconds, rounded. */
static uint64_t wait_ms(kvi_lsm_delay *delay)
{
    uint64_t sum = 0;

    for (uint64_t ns; (ns = kvi_lsm_delay_next_ns(t.l, delay)) > 0; sum += ns) {
        cr_assert_leq(ns, KVI_LSM_THROTTLE_MAX_NS);
        kvi_sim_clock_advance(&t.env.clock, ns);
    }
    return (sum + KVI_MS_NS / 2) / KVI_MS_NS;
}

/** Writes for a tenth of a second of virtual time, with the delays that the engine asks for.
 *  Returns the bytes per second, or 0 if there was no delay. */
static uint64_t speed(void)
{
    uint64_t begin = t.env.clock.now_ns, bytes = 0, held = 0, last = begin;

    for (unsigned n = 0; t.env.clock.now_ns < begin + SECOND / 10; n++) {
        uint64_t payload = 100 + n % 50;
        kvi_lsm_delay delay = charge(payload);
        uint64_t hold = kvi_lsm_delay_next_ns(t.l, &delay);

        cr_assert(hold == 0 || hold >= KVI_LSM_THROTTLE_MIN_NS);
        cr_assert_leq(hold, KVI_LSM_THROTTLE_MIN_NS + KVI_MS_NS, "one by one they owe little");
        bytes += payload;
        held += hold;
        kvi_sim_clock_advance(&t.env.clock, hold + 1000);
        cr_assert_leq(t.env.clock.now_ns - last, KVI_LSM_THROTTLE_MAX_NS);
        last = t.env.clock.now_ns;
    }
    return held ? bytes * SECOND / (t.env.clock.now_ns - begin) : 0;
}

static void set_level0(uint32_t count)
{
    engine_pretend_level0(&t, count); /* what the throttle reads */
    kvi_lsm_throttle_compacted(t.l, SECOND / 2, RATE / 2, 0, 0);
}

static void begin(void)
{
    engine_begin(&t);
    t.options.shape.level0_compact = 4;
    t.options.shape.level0_stall = 50;
    t.options.shape.segment_bytes = 256 << 10; /* a log segment is not the limit */
    engine_open(&t);
}

Test(lsm_throttle, the_fuller_level_0_the_slower)
{
    uint64_t before = 10 * RATE;
    kv_statistics s;

    begin();
    set_level0(10);
    cr_assert_eq(speed(), 0);
    for (uint32_t count = 11; count <= 50; count++) {
        uint64_t now;

        set_level0(count);
        now = speed();
        cr_assert(now > 0 && now <= before + RATE / 100, "%u: %llu", count,
                  (unsigned long long)now);
        if (count <= 45)
            cr_assert_geq(now, RATE / 9);
        else /* the remaining space of level 0 must last until all its tables are compacted */
            cr_assert(now > RATE * (51 - count) / count * 9 / 10 &&
                      now < RATE * (51 - count) / count * 11 / 10);
        if (count == 20) /* here inflow and compaction are equal */
            cr_assert(now > RATE * 95 / 100 && now < RATE * 105 / 100);
        before = now;
    }
    kvi_lsm_stats(t.l, &s);
    cr_assert_gt(s.slowed, 1000);
    cr_assert_gt(s.slowed_level0_ns, 2 * SECOND);
    cr_assert_eq(s.slowed_memtable_ns, 0);
    cr_assert_eq(s.stalls_level0, 0);
    engine_pretend_level0(&t, 0);
    engine_end(&t);
}

/* Bytes that the running compaction has already merged do not count, although its input tables
 * still exist. */
Test(lsm_throttle, work_that_is_done_counts)
{
    begin();
    set_level0(20);
    cr_assert_gt(speed(), 0);
    kvi_lsm_throttle_compacted(t.l, 0, 0, 10 * KVI_LSM_THROTTLE_TABLE_PARTS,
                               10 * KVI_LSM_THROTTLE_TABLE_PARTS);
    cr_assert_eq(speed(), 0);
    engine_pretend_level0(&t, 0);
    engine_end(&t);
}

/* A compaction of deeper levels may take many seconds. The measured rate is then the total over
 * that time, not almost zero. */
Test(lsm_throttle, a_long_compaction_counts_as_long_as_it_takes)
{
    begin();
    t.l->shape.memtable_bytes = 1 << 20; /* what the throttle reads */
    set_level0(20);
    for (unsigned i = 0; i < 95; i++)
        kvi_lsm_throttle_compacted(t.l, SECOND / 10, 0, 0, 0);
    cr_assert(t.l->throttle.rate > RATE / 22 && t.l->throttle.rate < RATE / 18, "%llu",
              (unsigned long long)t.l->throttle.rate);
    engine_pretend_level0(&t, 0);
    t.l->shape.memtable_bytes = t.options.shape.memtable_bytes;
    engine_end(&t);
}

/* The last memtable fills a little more slowly than flushes free the next one. */
Test(lsm_throttle, the_last_memtable_fills_slowly)
{
    uint64_t now;
    kv_statistics s;

    begin();
    kvi_lsm_throttle_flushed(t.l, SECOND / 10, RATE / 10);
    cr_assert_eq(speed(), 0);
    for (unsigned i = 0; engine_full_memtables(&t) < KVI_LSM_IMM_MAX; i++)
        engine_put(&t, i, 0);
    now = speed();
    cr_assert(now > RATE * 83 / 100 && now < RATE * 92 / 100);
    kvi_lsm_stats(t.l, &s);
    cr_assert_gt(s.slowed_memtable_ns, SECOND / 20);
    cr_assert_eq(s.slowed_level0_ns, 0);
    engine_idle(&t);
    cr_assert_eq(speed(), 0);
    engine_end(&t);
}

/** Throttles writers to RATE, with a compaction that has not run yet. */
static void begin_throttled(void)
{
    begin();
    set_level0(20);
    t.l->throttle.rate = RATE;
    kvi_lsm_task_request(&t.l->compact_task);
}

Test(lsm_throttle, a_delay_is_in_proportion_to_the_bytes)
{
    kvi_lsm_delay first, second;

    begin_throttled();
    first = charge(3 * RATE);
    second = charge(RATE / 2);
    cr_assert_eq(wait_ms(&first), 3000, "a later write does not prolong it");
    cr_assert_eq(wait_ms(&second), 500);
    cr_assert_eq(engine_stats(&t).slowed, 2);
    engine_pretend_level0(&t, 0);
    engine_end(&t);
}

Test(lsm_throttle, a_delay_ends_with_its_cause)
{
    kvi_lsm_delay delay;

    begin_throttled();
    delay = charge(UINT64_MAX);
    cr_assert_eq(kvi_lsm_delay_next_ns(t.l, &delay), KVI_LSM_THROTTLE_MAX_NS);
    set_level0(0);
    cr_assert_eq(wait_ms(&delay), 0);
    engine_idle(&t);
    set_level0(50); /* as after a failure: no compaction runs that a writer could wait for */
    delay = charge(UINT64_MAX);
    cr_assert_eq(wait_ms(&delay), KVI_LSM_THROTTLE_MAX_NS / KVI_MS_NS);
    engine_pretend_level0(&t, 0);
    engine_end(&t);
}

Test(lsm_throttle, small_writes_of_a_node_pay_for_a_large_one_little_by_little)
{
    kvi_lsm_delay delay = {0};
    uint64_t begin_ns, ms;

    begin_throttled();
    begin_ns = t.env.clock.now_ns;
    (void)charge(RATE / 10);
    for (unsigned i = 0; i < 3000; i++) {
        kvi_lsm_delay_before(t.l, &delay, RATE / 10000);
        cr_assert_leq(wait_ms(&delay), 1);
        (void)charge(RATE / 10000);
    }
    ms = (t.env.clock.now_ns - begin_ns) / KVI_MS_NS;
    cr_assert(ms >= 398 && ms <= 400, "%u ms", (unsigned)ms);
    engine_pretend_level0(&t, 0);
    engine_end(&t);
}

/* --- writers above the write rate ----------------------------------------------------------- */

#define WRITE_NS UINT64_C(20000)
#define SLICE_NS KVI_MS_NS
#define LONG_NS  (50 * KVI_MS_NS)

/** A writer on a thread of its own. It writes while a background task sleeps. */
static struct {
    engine_waiter waiter;
    kvi_lsm_write write;
    uint64_t begin_ns, next_ns, longest_ns;
    unsigned written;
    bool busy, pending;
} writer;

/** Starts the next write, or retries the one that waited. */
static void go_on_writing(void)
{
    char key[16], value[ENGINE_VALUE_LEN];
    kvi_lsm_op op = {.kind = KVI_KIND_PUT};
    int r;

    if (!writer.busy)
        writer.begin_ns = t.env.clock.now_ns;
    writer.busy = true;
    op.key = engine_key(key, writer.written * 7919 % 5000);
    op.value = engine_value(value, writer.written, 0);
    writer.waiter = engine_waiter_new();
    writer.write.ops = &op;
    writer.write.count = 1;
    writer.write.waiter = &writer.waiter.waiter;
    r = kvi_lsm_write_ops(t.l, &writer.write);
    writer.pending = r == KVI_PENDING;
    if (writer.pending) {
        kvi_lsm_write_prepare_segment(t.l, &writer.write);
        return;
    }
    OK(r);
    writer.busy = false;
    writer.longest_ns = kvi_max_u64(writer.longest_ns, t.env.clock.now_ns - writer.begin_ns);
    writer.next_ns =
        t.env.clock.now_ns + WRITE_NS + kvi_lsm_delay_next_ns(t.l, &writer.write.delay);
    writer.written++;
}

static void sleep_while_it_writes(kvi_os_clock *clock, uint64_t ns)
{
    uint64_t until = t.env.clock.now_ns + ns, next;

    cr_assert(clock == &t.env.clock.base);
    while (t.env.clock.now_ns < until) {
        if (writer.pending && writer.waiter.woken) {
            cr_assert_eq(writer.waiter.result, KVI_AGAIN);
            writer.pending = false;
        }
        if (!writer.pending && writer.next_ns <= t.env.clock.now_ns)
            go_on_writing();
        next = writer.pending ? until : kvi_min_u64(until, writer.next_ns);
        kvi_sim_clock_advance(&t.env.clock, next - t.env.clock.now_ns);
    }
}

static void begin_writing(size_t memtable)
{
    engine_begin(&t);
    t.options.shape.memtable_bytes = t.options.shape.table_bytes = memtable;
}

static void open_slow(uint64_t rate)
{
    t.options.write_rate = rate;
    t.options.shape.level0_compact = 4;
    t.options.shape.level0_stall = 48;
    engine_open(&t);
    memset(&writer, 0, sizeof writer);
}

/** Opens with this write_rate and writes as fast as allowed for this many seconds. No write may
 *  wait for long, and none may stall for level 0. */
static void write_on(uint64_t rate, uint64_t seconds)
{
    uint64_t end;
    kv_statistics s;

    open_slow(rate);
    end = t.env.clock.now_ns + seconds * SECOND;
    t.env.clock.base.sleep_ns = sleep_while_it_writes;
    t.env.exec.urgent_first = true;
    while (t.env.clock.now_ns < end || writer.pending)
        if (kvi_sim_exec_run_all(&t.env.exec, 1) == 0)
            sleep_while_it_writes(&t.env.clock.base, SLICE_NS);
    kvi_lsm_stats(t.l, &s);
    cr_assert_lt(writer.longest_ns, LONG_NS, "%llu ms; %u written, %llu stalls, %llu of level 0",
                 (unsigned long long)writer.longest_ns / KVI_MS_NS, writer.written,
                 (unsigned long long)s.stalls_memtable, (unsigned long long)s.stalls_level0);
    cr_assert_eq(s.stalls_level0, 0);
    cr_assert_gt(s.compactions, 0);
    cr_assert_gt(s.slowed_level0_ns, SECOND, "it is told");
}

/* Flushes go first. Without a limit they would use all of the write rate until level 0 is full, and
 * a write would then wait for a whole compaction. */
Test(lsm_throttle, flushes_leave_some_of_the_rate_to_compaction)
{
    for (size_t memtable = 16 << 10; memtable <= 256 << 10; memtable *= 4) {
        begin_writing(memtable);
        write_on(100000, memtable / 250);
        engine_end(&t);
    }
}

static void fill_level_0(void)
{
    begin_writing(64 << 10);
    engine_open(&t);
    for (unsigned i = 0; engine_stats(&t).table_files[0] < 48; i++) {
        engine_put(&t, i * 7919 % 5000, 0);
        engine_idle(&t);
    }
    OK(engine_close(&t));
    kvi_sim_env_restart(&t.env);
}

/* After the open nothing has been measured yet, and level 0 has space for only one memtable until
 * all of it is compacted. */
Test(lsm_throttle, a_full_level_0_is_known_from_the_beginning)
{
    fill_level_0();
    write_on(100000, 60);
    engine_end(&t);
}
