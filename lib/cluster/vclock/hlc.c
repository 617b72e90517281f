/*
 * The hybrid logical clock; see the header for the contract.
 */
#include "cluster/vclock/hlc.h"

#include "system/base/error.h"

/* Returns the first stamp of a millisecond. Times outside of the valid range are clamped. */
static uint64_t stamp_of(int64_t ms)
{
    if (ms < 0)
        ms = 0;
    if (ms > KVI_HLC_WALL_MAX_MS)
        ms = KVI_HLC_WALL_MAX_MS;
    return (uint64_t)ms << KVI_HLC_LOGICAL_BITS;
}

static int64_t ahead_of(uint64_t stamp, int64_t wall_ms)
{
    return kvi_hlc_ms(stamp) - kvi_hlc_ms(stamp_of(wall_ms));
}

bool kvi_hlc_reset_if_ahead(kvi_hlc *h, int64_t wall_ms)
{
    if (ahead_of(h->last, wall_ms) <= KVI_HLC_DRIFT_MAX_MS)
        return false;
    h->last = 0;
    return true;
}

uint64_t kvi_hlc_next(kvi_hlc *h, int64_t wall_ms)
{
    h->last = kvi_max_u64(h->last + 1, stamp_of(wall_ms));
    return h->last;
}

bool kvi_hlc_observe(kvi_hlc *h, uint64_t stamp, int64_t wall_ms)
{
    if (ahead_of(stamp, wall_ms) > KVI_HLC_DRIFT_MAX_MS)
        return false;
    h->last = kvi_max_u64(h->last, stamp);
    return true;
}

int kvi_hlc_stamp_after(uint64_t stamp, uint64_t *next)
{
    if (stamp == UINT64_MAX || !kvi_hlc_is_stamp(stamp + 1))
        return kvi_error_set(KV_ECONFLICT, "the key has the highest possible timestamp, which no "
                                           "clock has issued: no write can replace its value");
    *next = stamp + 1;
    return KV_OK;
}
