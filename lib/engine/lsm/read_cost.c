/*
 * Adds up what a run costs readers. Each further run is another lookup, and without writes nothing
 * else would merge it. The policy does so when runs have cost as much as their merge writes. This
 * is the ski-rental rule (Karlin et al., "Competitive snoopy caching", 1988). A store that is only
 * written to pays nothing.
 *
 * Any thread may call this; it never waits.
 */
#include "engine/lsm/engine.h"

void kvi_lsm_read_cost_count_runs(kvi_lsm *l, const kvi_version *v)
{
    uint32_t runs = v->level[0].count;

    for (uint32_t level = 1; level < KVI_LSM_LEVELS; level++)
        runs += v->level[level].count > 0;
    atomic_store(&l->upper_runs, runs > 0 ? runs - 1 : 0);
}

void kvi_lsm_read_cost_charge(kvi_lsm *l, uint64_t bytes)
{
    uint32_t runs = atomic_load_explicit(&l->upper_runs, memory_order_relaxed);
    uint64_t due = atomic_load_explicit(&l->read_cost_due, memory_order_relaxed), cost;

    if (runs == 0 || bytes == 0 || l->read_only)
        return;
    cost = atomic_fetch_add_explicit(&l->read_cost, bytes / runs, memory_order_relaxed);
    if (cost + bytes / runs >= due && !atomic_load(&l->disk_space.low) &&
        atomic_compare_exchange_strong(&l->read_cost_due, &due, UINT64_MAX))
        kvi_lsm_task_request(&l->compact_task);
}
