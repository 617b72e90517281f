/*
 * The clock interface. Intervals are measured with monotonic time. Expiry is judged by wall time.
 * Any thread.
 */
#ifndef KVI_OS_CLOCK_H
#define KVI_OS_CLOCK_H

#include "system/base/base.h"

typedef struct kvi_os_clock kvi_os_clock;

struct kvi_os_clock {
    uint64_t (*mono_ns)(kvi_os_clock *c); /* never decreases; the origin is arbitrary */
    int64_t (*wall_ms)(kvi_os_clock *c);  /* milliseconds since 1970-01-01 UTC; may jump */
    /* Blocks the calling thread until ns of monotonic time have passed, or a signal arrives. NULL:
     * time does not pass within a call. */
    void (*sleep_ns)(kvi_os_clock *c, uint64_t ns);
    /* Monotonic time that also advances while the machine is suspended. NULL: mono_ns does so, or
     * the machine is never suspended. */
    uint64_t (*boot_ns)(kvi_os_clock *c);
};

static inline uint64_t kvi_os_mono_ns(kvi_os_clock *c)
{
    return c->mono_ns(c);
}

static inline uint64_t kvi_os_boot_ns(kvi_os_clock *c)
{
    return c->boot_ns ? c->boot_ns(c) : c->mono_ns(c);
}

static inline int64_t kvi_os_wall_ms(kvi_os_clock *c)
{
    return c->wall_ms(c);
}

/** Returns the clock of the operating system. It is stateless, so all callers share one static
 *  object. */
kvi_os_clock *kvi_os_clock_real(void);

#endif
