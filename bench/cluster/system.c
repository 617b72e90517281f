/*
 * Allocates and frees systems.
 */
#include "cluster/system.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/process.h"
#include "common/interrupts.h"
#include "system/base/base.h"

/* A system is idle if its processes together use at most QUIET_CPU_NS in QUIET_NS. */
#define QUIET_NS      (300 * KVI_MS_NS)
#define QUIET_CPU_NS  (20 * KVI_MS_NS)
#define SETTLE_MAX_NS (10 * KVI_MINUTE_NS)

cluster_system *cluster_system_make(const cluster_system *model, size_t state_bytes)
{
    cluster_system *s = malloc(sizeof *s);
    void *state = calloc(1, state_bytes);
    if (s == NULL || state == NULL) {
        fprintf(stderr, "kv_bench: out of memory\n");
        free(s);
        free(state);
        return NULL;
    }
    *s = *model;
    s->state = state;
    return s;
}

void cluster_system_free(cluster_system *s)
{
    if (s == NULL)
        return;
    free(s->state);
    free(s);
}

uint64_t cluster_system_cpu_ns(const cluster_system *s)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < CLUSTER_PROCESSES_MAX; i++)
        sum += process_cpu_ns(s->pids[i]);
    return sum;
}

bool cluster_system_settle(const cluster_system *s, uint64_t *ns)
{
    uint64_t begin = clock_ns();
    for (uint64_t now = begin; now - begin < SETTLE_MAX_NS; now = clock_ns()) {
        uint64_t cpu = cluster_system_cpu_ns(s);
        clock_sleep_until(now + QUIET_NS);
        if (interrupts_pending())
            return false;
        if (cluster_system_cpu_ns(s) <= cpu + QUIET_CPU_NS) {
            *ns = now - begin;
            return true;
        }
    }
    fprintf(stderr, "kv_bench: %s: the background work does not end\n", s->name);
    return false;
}

bool cluster_system_run(cluster_system *s, const load *l, load_outcome *out)
{
    uint64_t cpu = cluster_system_cpu_ns(s);
    if (interrupts_pending() || !s->begin(s, CLUSTER_PLAIN, l) || !s->end(s, out))
        return false;
    out->cpu_ns = cluster_system_cpu_ns(s) - cpu;
    if (out->failed > 0)
        fprintf(stderr, "kv_bench: %s: a request failed: %s\n", s->name, out->error);
    return out->failed == 0;
}
