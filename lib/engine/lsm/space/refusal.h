/*
 * The errors of writes that are refused for lack of space (disk_space.h). Each error text says how
 * many bytes are needed, how many are left, and what would help. An error advises deleting keys
 * only if an empty store would have enough space, and if flushes and compactions still work.
 *
 * All functions return KV_ENOSPC, and require `write_lock`.
 */
#ifndef KVI_LSM_REFUSAL_H
#define KVI_LSM_REFUSAL_H

#include "engine/lsm/lsm.h"

/** Sets the error for a write that is refused because the free disk space is below the reserve, or
 *  because background work has run out of space. */
int kvi_lsm_disk_space_refuse(kvi_lsm *l) KVI_NODISCARD;

/** Sets the error for a caller that has waited for background work which found no space. `failure`
 *  is the error detail of that work. */
int kvi_lsm_disk_space_explain(kvi_lsm *l, const char *failure) KVI_NODISCARD;

/** Sets the error for a delete that would use the space reserved for compactions, while a snapshot
 *  still needs the deleted value. */
int kvi_lsm_disk_space_refuse_pinned(kvi_lsm *l) KVI_NODISCARD;

/** Sets the error for a write of `bytes` that is refused because it needs `more` bytes of free disk
 *  space beyond the reserve. */
int kvi_lsm_disk_space_refuse_large(kvi_lsm *l, uint64_t bytes, uint64_t more) KVI_NODISCARD;

#endif
