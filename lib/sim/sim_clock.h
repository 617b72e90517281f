/*
 * A simulated clock that moves only when a test advances it or when code sleeps on it. Monotonic
 * time never goes back. Wall time follows it and can be made to jump.
 *
 * If step_ns is set, each reading of monotonic time first advances the clock by that many
 * nanoseconds, for code that polls until time has passed.
 *
 * One thread.
 */
#ifndef KVI_SIM_CLOCK_H
#define KVI_SIM_CLOCK_H

#include "system/os/clock.h"

typedef struct kvi_sim_clock {
    kvi_os_clock base;
    uint64_t now_ns;
    int64_t wall_offset_ms; /* wall time when monotonic time was 0 */
    uint64_t step_ns;
} kvi_sim_clock;

/** Starts at monotonic time 0. wall_ms: wall time at that moment. */
void kvi_sim_clock_init(kvi_sim_clock *c, int64_t wall_ms);

/** Advances both monotonic and wall time. */
void kvi_sim_clock_advance(kvi_sim_clock *c, uint64_t ns);

/** Sets the wall clock forward by delta_ms, or back if that is negative. */
void kvi_sim_clock_jump(kvi_sim_clock *c, int64_t delta_ms);

#endif
