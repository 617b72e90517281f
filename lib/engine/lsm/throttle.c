/*
 * Write throttling; see the header for the contract.
 */
#include "engine/lsm/throttle.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define NS_PER_S     KVI_SECOND_NS
#define US_PER_S     (KVI_SECOND_NS / KVI_US_NS)
#define HALF_LIFE_US US_PER_S /* time after which measurements lose half of their weight */
#define BYTES_MAX    (UINT64_C(1) << 32) /* of one call: no product overflows */
/* Limit of the sum, which only grows while the clock stands still. */
#define LOWERED_MAX  (UINT64_C(1) << 40)
#define RATE_MAX     (UINT64_C(1) << 40) /* no product overflows */
#define TABLE        KVI_LSM_THROTTLE_TABLE_PARTS
#define SLOWEST      8u /* writers always get at least this fraction of the rate */

/** Returns rate, measured over a short time, capped at kv_options.write_rate. */
static uint64_t allowed(const kvi_lsm *l, uint64_t rate)
{
    return l->rate_limit.rate > 0 ? kvi_min_u64(rate, l->rate_limit.rate) : rate;
}

/** Returns the bytes of level 0 that compactions remove per second; 0: unknown. Before the first
 *  measurement, returns a fraction of the flush rate, because flushes go first. */
static uint64_t lowering_rate(const kvi_lsm *l)
{
    const kvi_lsm_throttle *b = &l->throttle;

    if (b->lowered == 0 || b->compacted_us == 0)
        return b->flush_rate / SLOWEST;
    return allowed(l, b->lowered * US_PER_S / b->compacted_us);
}

/** Returns the rate at which writers may add data so that level 0 stops growing; 0: no limit. */
static uint64_t settling_rate(const kvi_lsm *l, uint64_t rate)
{
    uint64_t stall = l->shape.level0_stall * TABLE;
    uint64_t from = kvi_max_u64(stall / 5, l->shape.level0_compact * TABLE);
    uint64_t full = kvi_max_u64(3 * stall / 5, from + TABLE);
    uint64_t tables = atomic_load(&l->level0_count) * TABLE;
    uint64_t waiting = tables > l->throttle.merged ? tables - l->throttle.merged : 0;

    if (waiting <= from)
        return 0;
    if (waiting < full)
        return kvi_max_u64(rate * 2 / (full - from) * (full - waiting), rate / SLOWEST + 1);
    return rate / SLOWEST + 1;
}

/** Returns the rate at which writers can go on until the tables in level 0 are compacted; 0: no
 *  limit. These tables stay until all of them are done, so new data has to fit beside them. */
static uint64_t lasting_rate(const kvi_lsm *l, uint64_t rate)
{
    uint64_t tables = atomic_load(&l->level0_count), stall = l->shape.level0_stall;
    uint64_t unmerged = l->throttle.unmerged ? l->throttle.unmerged : tables * TABLE;
    uint64_t memtable = l->shape.memtable_bytes;
    uint64_t claimed = kvi_min_u64(kvi_memtable_claimed(l->active), memtable);
    uint64_t headroom = (memtable - claimed) * TABLE / memtable;

    if (tables + l->imm_count < stall)
        headroom += (stall - tables - l->imm_count) * TABLE;
    if (tables < l->shape.level0_compact || headroom >= unmerged)
        return 0;
    return kvi_min_u64(rate, RATE_MAX) * headroom / unmerged + 1;
}

static void slow_down(kvi_lsm_throttle *b, uint64_t rate, enum kvi_lsm_throttle_reason why)
{
    if (rate == 0 || (b->rate > 0 && b->rate <= rate))
        return;
    b->rate = rate;
    b->why = why;
}

void kvi_lsm_throttle_update(kvi_lsm *l)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t lowering = lowering_rate(l);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    b->rate = 0;
    if (lowering > 0) {
        slow_down(b, settling_rate(l, lowering), KVI_LSM_THROTTLE_LEVEL0);
        slow_down(b, lasting_rate(l, lowering), KVI_LSM_THROTTLE_LEVEL0);
    }
    if (l->imm_count == KVI_LSM_IMM_MAX) /* a table is somewhat larger than the data in it */
        slow_down(b, b->flush_rate - b->flush_rate / 8, KVI_LSM_THROTTLE_MEMTABLE);
}

void kvi_lsm_throttle_start(kvi_lsm *l)
{
    kvi_os_mutex_lock(&l->write_lock);
    l->throttle.flush_rate = l->rate_limit.rate;
    kvi_lsm_throttle_update(l);
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_throttle_compacted(kvi_lsm *l, uint64_t ns, uint64_t bytes, uint64_t merged,
                                uint64_t unmerged)
{
    kvi_lsm_throttle *b = &l->throttle;
    /* Old measurements fade only after a full level 0 was compacted, because work on deeper levels
     * may take longer than HALF_LIFE_US. */
    uint64_t some = (uint64_t)l->shape.level0_compact * l->shape.memtable_bytes;

    kvi_os_mutex_lock(&l->write_lock);
    b->lowered = kvi_min_u64(b->lowered + kvi_min_u64(bytes, BYTES_MAX), LOWERED_MAX);
    b->compacted_us += ns / 1000;
    for (; b->compacted_us > HALF_LIFE_US && b->lowered > some; b->compacted_us /= 2)
        b->lowered /= 2;
    b->merged = merged;
    b->unmerged = unmerged;
    kvi_lsm_throttle_update(l);
    kvi_os_mutex_unlock(&l->write_lock);
}

void kvi_lsm_throttle_flushed(kvi_lsm *l, uint64_t ns, uint64_t bytes)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t rate;

    if (ns == 0 || bytes == 0)
        return;
    rate = allowed(l, kvi_min_u64(bytes, BYTES_MAX) * NS_PER_S / ns);
    kvi_os_mutex_lock(&l->write_lock);
    b->flush_rate = b->flush_rate ? (3 * b->flush_rate + rate) / 4 : rate;
    kvi_lsm_throttle_update(l);
    kvi_os_mutex_unlock(&l->write_lock);
}

uint64_t kvi_lsm_throttle_delay(kvi_lsm *l, uint64_t bytes)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t now, debt;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (b->rate == 0)
        return 0;
    now = kvi_os_mono_ns(l->env.clock);
    debt = kvi_max_u64(b->paid_ns, now) - now + kvi_min_u64(bytes, BYTES_MAX) * NS_PER_S / b->rate;
    debt = kvi_min_u64(debt, KVI_LSM_THROTTLE_MAX_NS);
    b->paid_ns = now + debt;
    if (debt < KVI_LSM_THROTTLE_MIN_NS)
        return 0;
    kvi_lsm_count(&l->stats.holds, 1);
    kvi_lsm_count(&l->stats.throttled_ns[b->why], debt);
    return debt;
}
