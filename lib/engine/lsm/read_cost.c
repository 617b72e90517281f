/*
 * Adds up what extra sorted runs cost readers. Each run is another lookup, and without writes
 * nothing else would merge the runs. The policy merges runs once they have cost as much as their
 * merge would write. This is the ski-rental rule (Karlin et al., "Competitive snoopy caching",
 * 1988). A store that is only written to pays nothing.
 *
 * The same rule flushes the active memtable. If its keys lie between those of the tables, scans
 * take twice as long. Two limits bound the write amplification:
 *
 * 1. Each write lowers the cost that the memtable has accumulated, because writers that keep going
 *    will soon fill the memtable anyway.
 * 2. A memtable that is filled to less than 1 / FILLED_PART is not flushed. So scans without writes
 *    cause at most one flush.
 *
 * Any thread may charge a cost; that never waits.
 */
#include "engine/lsm/engine.h"

#define WRITE_DISCOUNT (UINT64_C(128) * KVI_LSM_READ_COST_MEMTABLE)
#define FILLED_PART    4u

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

void kvi_lsm_read_cost_decoded(void *lsm)
{
    kvi_lsm *l = lsm;

    if (!l->read_only)
        kvi_lsm_task_request(&l->compact_task);
}

/* Concurrent calls may lose an update, which only delays the flush. */
void kvi_lsm_read_cost_charge_memtable(kvi_lsm *l, uint64_t bytes)
{
    uint64_t before, writes, cost;

    if (l->read_only || l->ephemeral)
        return;
    before = atomic_load(&l->memtable_cost_seq);
    writes = atomic_load(&l->published) - before;
    cost = atomic_load(&l->memtable_cost) + bytes;
    cost = writes > cost / WRITE_DISCOUNT ? 0 : cost - writes * WRITE_DISCOUNT;
    atomic_store(&l->memtable_cost_seq, before + writes);
    atomic_store(&l->memtable_cost, cost);
    if (cost >= l->shape.memtable_bytes && !atomic_load(&l->disk_space.low))
        kvi_lsm_task_request(&l->flush_task);
}

void kvi_lsm_read_cost_rotate(kvi_lsm *l)
{
    if (atomic_load(&l->memtable_cost) < l->shape.memtable_bytes)
        return;
    atomic_store(&l->memtable_cost, 0);
    kvi_os_mutex_lock(&l->write_lock);
    /* Do not flush the memtable early if flushes or compactions lag, because a further table would
     * throttle writers. */
    if (l->imm_count == 0 && atomic_load(&l->level0_count) < l->shape.level0_compact &&
        !atomic_load(&l->disk_space.low) && !kvi_lsm_is_broken(l) &&
        kvi_memtable_claimed(l->active) > l->shape.memtable_bytes / FILLED_PART)
        /* On failure, later scans accumulate the read cost again, and so cause a retry. */
        (void)!kvi_lsm_rotate(l, 0);
    kvi_os_mutex_unlock(&l->write_lock);
}
