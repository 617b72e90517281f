/*
 * Adds the skipped time to the clocks; see the header for the contract.
 */
#include "engines/skipped_time.h"

#include <stdatomic.h>
#include <time.h>

#include "system/base/base.h"

static atomic_uint_fast64_t skipped_ns;

int __real_clock_gettime(clockid_t clock, struct timespec *t);
int __wrap_clock_gettime(clockid_t clock, struct timespec *t);

void engine_skip_time(uint64_t ns)
{
    atomic_fetch_add(&skipped_ns, ns);
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *t)
{
    int err = __real_clock_gettime(clock, t);
    uint64_t ns = atomic_load_explicit(&skipped_ns, memory_order_relaxed);
    if (ns == 0 || err != 0 || clock == CLOCK_THREAD_CPUTIME_ID ||
        clock == CLOCK_PROCESS_CPUTIME_ID)
        return err;
    ns += (uint64_t)t->tv_nsec;
    t->tv_sec += (time_t)(ns / KVI_SECOND_NS);
    t->tv_nsec = (long)(ns % KVI_SECOND_NS);
    return 0;
}
