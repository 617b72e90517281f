/*
 * Charges the memory that the engine keeps between operations, and that has no other account: the
 * descriptions of the tables, the flushed range tombstones, and the buffer of the log. Handles
 * of keyspaces are charged in the same way.
 *
 * 1. No flush frees this memory, so it is lent (base/budget.h, 4) and never blocks a write.
 * 2. Only the current version counts. An older one shares most of its descriptions with it.
 *
 * Any thread. The caller holds no lock of the cache.
 */
#ifndef KVI_LSM_CHARGE_H
#define KVI_LSM_CHARGE_H

#include "engine/manifest/version.h"
#include "system/base/budget.h"

/** Changes the charge for a buffer from `before` to `after` bytes. */
void kvi_lsm_charge_buffer(kvi_budget *b, size_t before, size_t after);
/** Changes the charge from one version to another. NULL: no version. */
void kvi_lsm_charge_version(kvi_budget *b, const kvi_version *before, const kvi_version *after);

#endif
