/*
 * Read-triggered compaction of level 0. Overlapping tables cost every reader an extra lookup, and
 * without writes nothing else would ever merge them. So readers add up what that costs them. When
 * the total reaches what a compaction of level 0 would write, it is run. This is the ski-rental
 * rule (Karlin et al., "Competitive snoopy caching", 1988). A reader's time counts several times
 * that of a compaction, so that the first reads after many writes pay for all later ones. A store
 * that is only written to pays nothing.
 *
 * Any thread may call this; it never waits.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/pick.h"

uint64_t kvi_lsm_read_compaction_cost(const kvi_version *v)
{
    kvi_lsm_pick all;

    if (v->level[0].count == 0)
        return KVI_LSM_READ_COMPACTION_NEVER;
    kvi_lsm_pick_rewrite(v, 0, 0, &all);
    if (all.level == KVI_LSM_PICK_NONE || all.run[0].count + all.run[1].count <= 1)
        return KVI_LSM_READ_COMPACTION_NEVER;
    return kvi_lsm_pick_bytes(&all);
}

void kvi_lsm_read_compaction_charge(kvi_lsm *l, uint64_t bytes)
{
    uint64_t price = atomic_load_explicit(&l->read_compaction_cost, memory_order_relaxed);
    uint64_t before;

    if (price == KVI_LSM_READ_COMPACTION_NEVER || l->read_only)
        return;
    before = atomic_fetch_add_explicit(&l->read_compaction_charged, bytes, memory_order_relaxed);
    if (before < price && price - before <= bytes)
        kvi_lsm_task_request(&l->compact_task);
}

void kvi_lsm_read_compaction_pick(kvi_lsm *l, const kvi_version *v, kvi_lsm_pick *out)
{
    if (atomic_load_explicit(&l->read_compaction_charged, memory_order_relaxed) >=
        kvi_lsm_read_compaction_cost(v))
        kvi_lsm_pick_rewrite(v, 0, 0, out);
}
