/*
 * The clocks of Windows; see os/clock.h for the contract. The performance counter also advances
 * while the machine is suspended.
 */
#include "system/os/clock.h"

#include "system/base/windows/win32.h"

#define UNIT_NS         100u                  /* the unit of file times and timers */
#define FROM_1601_MS    (134774 * KVI_DAY_MS) /* from 1601, where file times begin, to 1970 */
#define HIGH_RESOLUTION 0x2u /* CREATE_WAITABLE_TIMER_HIGH_RESOLUTION, which older headers lack */

static uint64_t real_mono_ns(kvi_os_clock *c)
{
    LARGE_INTEGER counter, frequency;
    uint64_t ticks, per_second;

    (void)c;
    (void)QueryPerformanceFrequency(&frequency); /* neither call can fail */
    (void)QueryPerformanceCounter(&counter);
    ticks = (uint64_t)counter.QuadPart;
    per_second = (uint64_t)frequency.QuadPart;
    return ticks / per_second * KVI_SECOND_NS + ticks % per_second * KVI_SECOND_NS / per_second;
}

static int64_t real_wall_ms(kvi_os_clock *c)
{
    FILETIME now;
    uint64_t units;

    (void)c;
    GetSystemTimePreciseAsFileTime(&now);
    units = (uint64_t)now.dwHighDateTime << 32 | now.dwLowDateTime;
    return (int64_t)(units / (KVI_MS_NS / UNIT_NS)) - FROM_1601_MS;
}

/* Sleep() ends at a timer tick, and the system has only 64 ticks per second. That would throttle a
 * writer too much. Windows 10 has finer timers since version 1803. Either kind of wait may end
 * early. */
static void real_sleep_ns(kvi_os_clock *c, uint64_t ns)
{
    HANDLE timer = CreateWaitableTimerExW(NULL, NULL, HIGH_RESOLUTION, TIMER_ALL_ACCESS);
    uint64_t begin = real_mono_ns(c);

    for (uint64_t passed = 0; passed < ns; passed = real_mono_ns(c) - begin) {
        uint64_t left = kvi_min_u64(ns - passed, KVI_DAY_NS);
        /* A negative time is relative to now. */
        LARGE_INTEGER due = {.QuadPart = -(LONGLONG)(left / UNIT_NS + 1)};

        if (timer && SetWaitableTimer(timer, &due, 0, NULL, NULL, FALSE))
            (void)WaitForSingleObject(timer, INFINITE);
        else
            Sleep((DWORD)(left / KVI_MS_NS + 1));
    }
    if (timer)
        (void)CloseHandle(timer);
}

kvi_os_clock *kvi_os_clock_real(void)
{
    static const kvi_os_clock real = {real_mono_ns, real_wall_ms, real_sleep_ns, NULL};

    return (kvi_os_clock *)(uintptr_t)&real; /* it has no state, so it is never written to */
}
