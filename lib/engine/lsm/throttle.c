/*
 * Write throttling; see the header for the contract.
 */
#include "engine/lsm/throttle.h"

#include "engine/lsm/engine.h"
#include "system/base/check.h"

#define NS_PER_S     KVI_SECOND_NS
#define US_PER_S     (KVI_SECOND_NS / KVI_US_NS)
#define HALF_LIFE_US US_PER_S /* time after which measurements lose half of their weight */
/* Caps the bytes counted in one call, to prevent overflow. */
#define BYTES_MAX    (UINT64_C(1) << 32)
/* The upper limit of the throttle's field `lowered`, which would grow without bound while the clock
 * stands still. */
#define LOWERED_MAX  (UINT64_C(1) << 40)
#define RATE_MAX     (UINT64_C(1) << 40) /* caps rates, so that no product overflows */
#define TABLE        KVI_LSM_THROTTLE_TABLE_PARTS
#define SLOWEST      8u /* writers always get at least 1 / this of the measured rate */

/** Caps `rate`, which was measured over a short time, at kv_options.write_rate. */
static uint64_t allowed(const kvi_lsm *l, uint64_t rate)
{
    return l->rate_limit.rate > 0 ? kvi_min_u64(rate, l->rate_limit.rate) : rate;
}

/** Returns how many bytes per second compactions remove from level 0; 0: unknown. Before the first
 *  measurement, returns a fraction of the flush rate, because flushes have priority over
 *  compactions. */
static uint64_t lowering_rate(const kvi_lsm *l)
{
    const kvi_lsm_throttle *b = &l->throttle;

    if (b->lowered == 0 || b->compacted_us == 0)
        return b->flush_rate / SLOWEST;
    return allowed(l, b->lowered * US_PER_S / b->compacted_us);
}

/** Returns the write rate at which level 0 stops growing; 0: no limit. */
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

/** Returns the free part of the active memtable, on a scale from 0 (full) to TABLE (empty). */
static uint64_t memtable_headroom(const kvi_lsm *l)
{
    uint64_t memtable = l->shape.memtable_bytes;

    return (memtable - kvi_min_u64(kvi_memtable_claimed(l->active), memtable)) * TABLE / memtable;
}

/** Returns the rate at which writers can go on until the tables in level 0 are compacted; 0: no
 *  limit. These tables stay in level 0 until the compaction ends, so new tables have to fit beside
 *  them without reaching the stall threshold. */
static uint64_t lasting_rate(const kvi_lsm *l, uint64_t rate)
{
    uint64_t tables = atomic_load(&l->level0_count), stall = l->shape.level0_stall;
    uint64_t unmerged = l->throttle.unmerged ? l->throttle.unmerged : tables * TABLE;
    uint64_t headroom = memtable_headroom(l);

    if (tables + l->imm_count < stall)
        headroom += (stall - tables - l->imm_count) * TABLE;
    if (tables < l->shape.level0_compact || headroom >= unmerged)
        return 0;
    return kvi_min_u64(rate, RATE_MAX) * headroom / unmerged + 1;
}

/** Returns the rate at which writers may fill the last memtable; 0: unknown. The rate falls with
 *  the memtable's free space. Thus the free space lasts even if a flush takes several times as long
 *  as the earlier ones. */
static uint64_t filling_rate(kvi_lsm *l)
{
    uint64_t begin_ns = atomic_load(&l->throttle.flush_begin_ns), rate = l->throttle.flush_rate;
    uint64_t ns = begin_ns > 0 ? kvi_os_mono_ns(l->env.clock) - begin_ns : 0;
    /* At most 7/8 of the flush rate, because a table is somewhat larger than the data in it. */
    uint64_t part = kvi_min_u64(memtable_headroom(l), TABLE - TABLE / 8);

    if (ns >= KVI_LSM_THROTTLE_MIN_NS) {
        uint64_t at_best = (uint64_t)l->shape.memtable_bytes * NS_PER_S / ns + 1;

        rate = rate > 0 ? kvi_min_u64(rate, at_best) : at_best;
    }
    return rate > 0 ? kvi_min_u64(rate, RATE_MAX) * kvi_max_u64(part, TABLE / SLOWEST) / TABLE + 1
                    : 0;
}

static void slow_down(kvi_lsm_throttle *b, uint64_t rate, enum kvi_lsm_throttle_reason why)
{
    if (rate == 0 || (b->rate > 0 && b->rate <= rate))
        return;
    b->rate = rate;
    b->why = why;
}

/** Returns the time that writing these bytes takes at the current rate, which is not 0. */
static uint64_t time_ns(const kvi_lsm_throttle *b, uint64_t bytes)
{
    return kvi_min_u64(bytes, BYTES_MAX) * NS_PER_S / b->rate;
}

/** Lowers the debt (the bytes written ahead of the limit) by what the rate allows for the time
 *  since the last call. Time without a debt earns no credit. */
static void pay(kvi_lsm *l)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t now = kvi_os_mono_ns(l->env.clock), ns = now - kvi_min_u64(b->paid_ns, now), bytes;

    if (b->rate == 0 || ns >= time_ns(b, b->charged - b->paid)) {
        b->paid = b->charged;
        b->paid_ns = now;
        return;
    }
    bytes = ns * b->rate / NS_PER_S;
    b->paid += bytes;
    /* Advance by whole bytes, not to `now`, so that the time for a fraction of a byte is not
     * lost. */
    b->paid_ns += time_ns(b, bytes);
}

void kvi_lsm_throttle_update(kvi_lsm *l)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t lowering = lowering_rate(l);

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (b->paid < b->charged)
        pay(l);
    b->rate = 0;
    if (lowering > 0) {
        slow_down(b, settling_rate(l, lowering), KVI_LSM_THROTTLE_LEVEL0);
        slow_down(b, lasting_rate(l, lowering), KVI_LSM_THROTTLE_LEVEL0);
    }
    if (l->imm_count == KVI_LSM_IMM_MAX)
        slow_down(b, filling_rate(l), KVI_LSM_THROTTLE_MEMTABLE);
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
    /* Old measurements decay only once as many bytes as fill level 0 were compacted, because work
     * on deeper levels may take longer than HALF_LIFE_US. */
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

uint64_t kvi_lsm_throttle_charge(kvi_lsm *l, uint64_t bytes)
{
    kvi_lsm_throttle *b = &l->throttle;

    KVI_ASSERT(kvi_os_mutex_held(&l->write_lock));
    if (l->imm_count == KVI_LSM_IMM_MAX)
        kvi_lsm_throttle_update(l);
    if (b->rate == 0)
        return 0;
    pay(l);
    b->charged += kvi_min_u64(bytes, BYTES_MAX);
    return time_ns(b, b->charged - b->paid) < KVI_LSM_THROTTLE_MIN_NS ? 0 : b->charged;
}

uint64_t kvi_lsm_throttle_rate(kvi_lsm *l)
{
    uint64_t rate;

    kvi_os_mutex_lock(&l->write_lock);
    rate = l->throttle.rate;
    kvi_os_mutex_unlock(&l->write_lock);
    return rate;
}

void kvi_lsm_delay_before(kvi_lsm *l, kvi_lsm_delay *d, uint64_t bytes)
{
    const kvi_lsm_throttle *b = &l->throttle;

    kvi_os_mutex_lock(&l->write_lock);
    pay(l);
    d->until = kvi_min_u64(b->charged, kvi_max_u64(d->until, b->paid) + 2 * bytes);
    d->begun = false;
    kvi_os_mutex_unlock(&l->write_lock);
}

uint64_t kvi_lsm_delay_next_ns(kvi_lsm *l, kvi_lsm_delay *d)
{
    kvi_lsm_throttle *b = &l->throttle;
    uint64_t ns = 0;

    kvi_os_mutex_lock(&l->write_lock);
    pay(l);
    if (d->begun && !kvi_lsm_background_is_busy(l))
        b->paid = b->charged;
    if (d->until > b->paid && time_ns(b, d->until - b->paid) >= KVI_LSM_THROTTLE_MIN_NS) {
        ns = kvi_min_u64(time_ns(b, d->until - b->paid), KVI_LSM_THROTTLE_MAX_NS);
        kvi_lsm_count(&l->stats.holds, !d->begun);
        kvi_lsm_count(&l->stats.throttled_ns[b->why], ns);
        d->begun = true;
    }
    kvi_os_mutex_unlock(&l->write_lock);
    return ns;
}
