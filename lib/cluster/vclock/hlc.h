/*
 * A hybrid logical clock. Its stamps follow the wall clock, increase with each one issued, and are
 * greater than all stamps that it has observed (Kulkarni, Demirbas, Madappa, Avva, Leone, "Logical
 * physical clocks and consistent snapshots in globally distributed databases", 2014, section 4.2;
 * section 6.2 for both parts in 64 bits).
 *
 * 1. A stamp consists of 48 bits of milliseconds since 1970 and a 16-bit counter. If the counter
 *    overflows, the milliseconds increase. 0 is not a valid stamp.
 * 2. The clock is not persisted. A stamp may be issued again after a restart, with another actor.
 * 3. The clock ignores stamps that are more than KVI_HLC_DRIFT_MAX_MS ahead of the wall clock, so
 *    one wrong clock does not advance the others. A write to a key with such a stamp uses the next
 *    higher stamp (kvi_hlc_stamp_after()), for this key only.
 * 4. Stamps decrease in one case: the hybrid clock is set back if the local wall clock was itself
 *    ahead by more than KVI_HLC_DRIFT_MAX_MS. From then on stamps may be issued again, so the
 *    writer must use a new actor (object.h).
 *
 * The caller passes the wall clock time. Each node has one such clock, used by one thread.
 */
#ifndef KVI_VCLOCK_HLC_H
#define KVI_VCLOCK_HLC_H

#include "system/base/base.h"

/* Maximum distance of an accepted stamp from the wall clock. */
#define KVI_HLC_DRIFT_MAX_MS KVI_MINUTE_MS

#define KVI_HLC_LOGICAL_BITS 16
#define KVI_HLC_MS_MAX       ((INT64_C(1) << 48) - 1)

/* The latest wall clock time that is accepted, in the year 6429. Later stamps are reserved, so that
 * a write can always win over a stamp from any clock. */
#define KVI_HLC_WALL_MAX_MS (KVI_HLC_MS_MAX / 2)

/** A zeroed clock has issued no stamp. */
typedef struct kvi_hlc {
    uint64_t last; /* the greatest stamp that was issued or observed */
} kvi_hlc;

static inline int64_t kvi_hlc_ms(uint64_t stamp)
{
    return (int64_t)(stamp >> KVI_HLC_LOGICAL_BITS);
}

/** Sets the clock back if it is too far ahead of wall_ms, and returns whether it did. Stamps can
 *  then repeat, so the writer must switch to an unused actor id. If the current time is uncertain,
 *  wall_ms is the latest possible one. Call this before kvi_hlc_next(). */
bool kvi_hlc_reset_if_ahead(kvi_hlc *h, int64_t wall_ms);

/** Issues the next stamp. If the current time is uncertain, wall_ms is the earliest possible one.
 *  While the clock is ahead of wall_ms, only the counter increases. */
uint64_t kvi_hlc_next(kvi_hlc *h, int64_t wall_ms);

/** Makes the next stamp greater than a received one. Returns false and changes nothing if the stamp
 *  is more than KVI_HLC_DRIFT_MAX_MS ahead of wall_ms. The caller counts such stamps. A write that
 *  has to win over such a stamp uses kvi_hlc_stamp_after(). */
bool kvi_hlc_observe(kvi_hlc *h, uint64_t stamp, int64_t wall_ms) KVI_NODISCARD;

/** Sets *next to the successor of a timestamp that kvi_hlc_observe() has ignored. Any node may
 *  issue the same successor again, so the writer must use a separate actor for it. KV_ECONFLICT:
 *  there is no higher stamp. */
int kvi_hlc_stamp_after(uint64_t stamp, uint64_t *next) KVI_NODISCARD;

/** Returns true if the stamp is not 0 and is below the highest possible time. Callers reject data
 *  with any other stamp, because no clock has issued it. */
static inline bool kvi_hlc_is_stamp(uint64_t stamp)
{
    return stamp > 0 && kvi_hlc_ms(stamp) < KVI_HLC_MS_MAX;
}

#endif
