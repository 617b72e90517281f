/*
 * The errors of writes that are refused for lack of space (disk_space.h). Each names the bytes that
 * are needed and left, and what would help. An error advises deleting keys only if an empty store
 * would have enough space, and if flushes and compactions still work.
 *
 * All functions return KV_ENOSPC, and require `write_lock`.
 */
#ifndef KVI_LSM_REFUSAL_H
#define KVI_LSM_REFUSAL_H

#include "engine/lsm/lsm.h"

/** Sets the error for a write that finds less space than the reserve, or whose background work has
 *  found none. */
int kvi_lsm_disk_space_refuse(kvi_lsm *l) KVI_NODISCARD;

/** Sets the error for a caller that has waited for background work which found no space. `failure`
 *  is the error detail of that work. */
int kvi_lsm_disk_space_explain(kvi_lsm *l, const char *failure) KVI_NODISCARD;

/** Sets the error for a delete that would use the space reserved for compactions, while a snapshot
 *  keeps its key. */
int kvi_lsm_disk_space_refuse_pinned(kvi_lsm *l) KVI_NODISCARD;

/** Sets the error for a write of `bytes` that needs `more` bytes beyond the reserve. */
int kvi_lsm_disk_space_refuse_large(kvi_lsm *l, uint64_t bytes, uint64_t more) KVI_NODISCARD;

#endif
