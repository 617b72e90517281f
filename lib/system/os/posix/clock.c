/*
 * The clocks of the operating system; see the header for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/os/clock.h"

#include <time.h>

#include "system/base/check.h"
#include "system/os/cancel.h"

#if KVI_LINUX
#define MONO_CLOCK CLOCK_MONOTONIC
#define BOOT_CLOCK CLOCK_BOOTTIME
#elif defined(__APPLE__) /* these clocks differ only by the time that the machine has slept */
#define MONO_CLOCK CLOCK_UPTIME_RAW
#define BOOT_CLOCK CLOCK_MONOTONIC_RAW
#else /* on FreeBSD, CLOCK_BOOTTIME is only an alias of another clock */
#define MONO_CLOCK CLOCK_MONOTONIC
#define BOOT_CLOCK CLOCK_MONOTONIC
#endif

static struct timespec now(clockid_t which)
{
    struct timespec t;
    int err = clock_gettime(which, &t);

    if (KVI_UNLIKELY(err != 0) && which == BOOT_CLOCK) /* a sandbox may refuse it (refusal.h) */
        err = clock_gettime(MONO_CLOCK, &t);
    KVI_ASSERT(err == 0);
    return t;
}

static uint64_t real_mono_ns(kvi_os_clock *c)
{
    struct timespec t = now(MONO_CLOCK);

    (void)c;
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

static uint64_t real_boot_ns(kvi_os_clock *c)
{
    struct timespec t = now(BOOT_CLOCK);

    (void)c;
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

static int64_t real_wall_ms(kvi_os_clock *c)
{
    struct timespec t = now(CLOCK_REALTIME);

    (void)c;
    return (int64_t)t.tv_sec * KVI_SECOND_MS + t.tv_nsec / (long)KVI_MS_NS;
}

static void real_sleep_ns(kvi_os_clock *c, uint64_t ns)
{
    struct timespec t = {(time_t)(ns / KVI_SECOND_NS), (long)(ns % KVI_SECOND_NS)};

    int cancel = kvi_os_cancel_defer();

    (void)c;
    (void)nanosleep(&t, NULL);
    kvi_os_cancel_restore(cancel);
}

kvi_os_clock *kvi_os_clock_real(void)
{
    static const kvi_os_clock real = {real_mono_ns, real_wall_ms, real_sleep_ns, real_boot_ns};

    /* The object has no state, so it is never written to. The interface is not const because other
     * clocks have state. */
    return (kvi_os_clock *)(uintptr_t)&real;
}
