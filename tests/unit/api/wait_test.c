/*
 * Waits of writers: write throttling adds a short delay to each write, measured by the store's
 * clock and counted in the statistics; and a writer waits for the thread that writes the log.
 */
#include "api/store.h"
#include "engine/lsm/engine.h"
#include "support/tags.h"
#include "unit/api/fixture.h"

#define RATE UINT64_C(2000000) /* compaction rate in bytes per second */

Test(api_wait, throttling_is_many_short_waits_and_is_counted, TAGS(clock))
{
    uint64_t begin, longest = 0;
    kv_statistics s = KV_STATISTICS_INIT;
    kvt_store t;
    kvi_lsm *l;

    kvt_store_start(&t, NULL);
    l = t.db->store->lsm;
    atomic_store(&l->level0_count, l->shape.level0_stall - 1); /* as seen by writers */
    kvi_lsm_throttle_compacted(l, 500 * KVI_MS_NS, RATE / 2, 0, 0);
    begin = t.env.clock.now_ns;
    for (unsigned i = 0; i < 1000; i++) {
        uint64_t before = t.env.clock.now_ns;

        kvt_put(t.db, "key", "a value that is neither short nor long, but as values are");
        longest = kvi_max_u64(longest, t.env.clock.now_ns - before);
    }
    OK(kv_stats(t.db, &s));
    cr_assert(longest >= KVI_LSM_THROTTLE_MIN_NS && longest <= 2 * KVI_LSM_THROTTLE_MIN_NS);
    cr_assert_gt(s.slowed, 100);
    cr_assert_eq(s.slowed_level0_ns, t.env.clock.now_ns - begin);
    cr_assert_eq(s.slowed_memtable_ns, 0);
    cr_assert_eq(s.stalls, 0);
    atomic_store(&l->level0_count, 0);
    kvt_store_end(&t);
}

static kvt_store shared;

/* Simulates the leader: another thread that completes its write. */
static bool linger(kvi_os_executor *e, uint32_t turn)
{
    (void)e;
    if (turn == 2)
        atomic_store(&shared.db->store->lsm->logging, false);
    return true;
}

/* If the write entered the queue, it would sleep forever, because no thread wakes it here. */
Test(api_wait, a_write_lets_that_of_another_thread_end_before_it_queues, TAGS(clock), .timeout = 10)
{
    const struct kvi_os_executor_ops *real;
    struct kvi_os_executor_ops ops;

    kvt_store_start(&shared, &(kv_options){.size = sizeof(kv_options), .durability = KV_OS});
    real = shared.env.exec.base.ops;
    ops = *real;
    ops.linger = linger;
    shared.env.exec.base.ops = &ops;
    atomic_store(&shared.db->store->lsm->logging, true);
    kvt_put(shared.db, "key", "value");
    shared.env.exec.base.ops = real;
    kvt_store_end(&shared);
}
