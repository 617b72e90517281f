/*
 * The measuring thread; see the header for the contract.
 */
#include "engines/disk_gauge.h"

#include <stdio.h>
#include <time.h>

#include "system/base/base.h"

#define PAUSE_MIN_NS (10 * KVI_MS_NS)
#define PAUSE_FACTOR 100u /* times the CPU time of a measurement */

static uint64_t thread_cpu_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

static void *weigh_on(void *of)
{
    engine_disk_gauge *g = of;
    uint64_t excluded = 0;
    while (!atomic_load(&g->stopping)) {
        uint64_t bytes = engine_store_disk(g->store);
        if (bytes > g->most)
            g->most = bytes;
        uint64_t spent = thread_cpu_ns();
        engine_usage_exclude(spent - excluded);
        clock_sleep_until(clock_ns() +
                          kvi_max_u64(PAUSE_MIN_NS, (spent - excluded) * PAUSE_FACTOR));
        excluded = spent;
    }
    return NULL;
}

bool engine_disk_gauge_start(engine_disk_gauge *g, const engine_store *s)
{
    g->store = s;
    g->most = 0;
    atomic_init(&g->stopping, false);
    if (pthread_create(&g->thread, NULL, weigh_on, g) == 0)
        return true;
    fprintf(stderr, "kv_bench: cannot start a thread\n");
    return false;
}

uint64_t engine_disk_gauge_stop(engine_disk_gauge *g)
{
    atomic_store(&g->stopping, true);
    pthread_join(g->thread, NULL);
    return g->most;
}
