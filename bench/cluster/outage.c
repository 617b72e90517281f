/*
 * Kills a node under load; see the header for the contract.
 */
#include "cluster/outage.h"

#include <stdlib.h>
#include <string.h>

#include "common/interrupts.h"
#include "system/base/base.h"

#define WARM_NS    (200 * KVI_MS_NS)
#define RUN_NS     (8 * KVI_SECOND_NS)
#define DELAY_NS   KVI_SECOND_NS /* from the start of the load to the kill */
#define TIMEOUT_MS 1000 /* of each request; some systems would otherwise retry for longer */

static bool wound(const options *o, cluster_system *s, cluster_cost *u)
{
    static load_outcome out;
    const load l = {.put = true,
                    .tolerates_failures = true,
                    .timeout_ms = TIMEOUT_MS,
                    .in_flight = 16,
                    .stride = 1,
                    .value_size = 100,
                    .seed = o->seed,
                    .count = o->num,
                    .keys = o->num,
                    .warm_ns = WARM_NS,
                    .run_ns = RUN_NS};
    if (interrupts_pending() || !s->begin(s, CLUSTER_PLAIN, &l))
        return false;
    clock_sleep_until(clock_ns() + DELAY_NS);
    if (!s->wound(s) || !s->end(s, &out))
        return false;
    u->lost = true;
    u->silent = out.silent;
    u->gap_ns = out.gap_ns;
    u->failed = out.failed;
    memcpy(u->error, out.error, sizeof u->error);
    return true;
}

static int by_gap(const void *a, const void *b)
{
    uint64_t x = ((const cluster_cost *)a)->gap_ns, y = ((const cluster_cost *)b)->gap_ns;
    return (x > y) - (x < y);
}

bool cluster_outage_run(const options *o, cluster_system *s, const char *dir, cluster_cost *u)
{
    cluster_cost rounds[BENCH_REPEAT_MAX];
    for (unsigned i = 0; i < o->repeat; i++) {
        rounds[i] = *u;
        bool ok = s->start(s, dir, u->disk) && wound(o, s, &rounds[i]);
        s->stop(s);
        if (!ok)
            return false;
    }
    qsort(rounds, o->repeat, sizeof *rounds, by_gap);
    *u = rounds[o->repeat / 2];
    return true;
}
