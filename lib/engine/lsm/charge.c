/*
 * Charges the memory of the current version; see the header for the contract.
 */
#include "engine/lsm/charge.h"

/* The memory of the version (the list of all tables) is deducted from the allowance for open
 * tables. The deduction is at most the budget divided by this number. */
#define VERSION_PART 4u

static size_t descriptions_of(const kvi_version *v)
{
    size_t bytes = v && v->ranges ? v->ranges->bytes : 0;

    for (uint32_t level = 0; v && level < KVI_LSM_LEVELS; level++)
        bytes += kvi_version_description_bytes(v, level);
    return bytes;
}

void kvi_lsm_charge_version(kvi_lsm_tables *t, const kvi_version *before, const kvi_version *after)
{
    kvi_budget *b = t->sst->budget;
    size_t from = descriptions_of(before), to = descriptions_of(after);

    kvi_budget_charge_lent(b, KVI_BUDGET_TABLE, from, to);
    kvi_os_mutex_lock(&t->lock);
    t->memory_max += kvi_min_size(from, b->limit / VERSION_PART);
    t->memory_max -= kvi_min_size(to, b->limit / VERSION_PART);
    kvi_os_mutex_unlock(&t->lock);
}
