/*
 * Allocates and frees systems.
 */
#include "cluster/system.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/process.h"
#include "common/interrupts.h"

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
