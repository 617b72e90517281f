/*
 * The sizes of memtables, tables, log segments and the reserve. They derive from the memory budget.
 */
#ifndef KVI_LSM_SIZES_H
#define KVI_LSM_SIZES_H

#include "engine/lsm/lsm.h"

/** Sets the sizes that the options leave open. For opening. */
void kvi_lsm_sizes_init(kvi_lsm *l, const kvi_lsm_options *o);

#endif
