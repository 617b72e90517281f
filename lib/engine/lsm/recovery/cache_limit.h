/*
 * Decides how much of the budget the block cache and whole indexes leave free. That depends on the
 * layout, so the opening thread calls it after recovery, and before any task runs.
 */
#ifndef KVI_LSM_CACHE_LIMIT_H
#define KVI_LSM_CACHE_LIMIT_H

#include "engine/lsm/engine.h"

void kvi_lsm_cache_limit_set(kvi_lsm *l);

#endif
