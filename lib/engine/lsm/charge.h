/*
 * Charges the memory of the current version to the budget: the metadata of its tables, and its
 * range tombstones.
 *
 * 1. No flush frees this memory. So it is charged as *lent* memory, which never blocks a write
 *    (base/budget.h, rule 4).
 * 2. Only the current version counts. Older versions share most of their table metadata with the
 *    current one.
 * 3. The memory limit of the open tables (tables.h, rule 3) shrinks by the version's memory, but by
 *    at most a quarter of the budget. Without that reduction, long keys would leave no memory for
 *    flushes and compactions.
 *
 * Any thread. The caller holds no lock of the cache or of the open tables.
 */
#ifndef KVI_LSM_CHARGE_H
#define KVI_LSM_CHARGE_H

#include "engine/lsm/tables/tables.h"
#include "system/base/budget.h"

/** Replaces the memory that is charged to the budget for `before` by that of `after`. Either may be
 *  NULL: no version. */
void kvi_lsm_charge_version(kvi_lsm_tables *t, const kvi_version *before, const kvi_version *after);

#endif
