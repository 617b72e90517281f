/*
 * Estimates how much of each table is hidden from all readers by range tombstones, so that the
 * compaction policy can rate a rewrite (policy.h). The result is in kvi_version_file.hidden.
 *
 * 1. A table has KVI_VERSION_FILE_POINTS points, spread evenly over its blocks. A tombstone marks
 *    the points in its range. So overlapping tombstones count once.
 * 2. Each tombstone is compared with each table once in a session. If they overlap, that costs two
 *    lookups in the index. If the tombstone would mark a new point, a data block is read as well.
 * 3. A table that cannot be read now counts as live. Sampling finds its garbage later, and also
 *    large values among small ones (garbage.h). No result of a read depends on the estimate.
 *
 * One thread, that of the compaction task.
 */
#ifndef KVI_LSM_RANGE_ESTIMATE_H
#define KVI_LSM_RANGE_ESTIMATE_H

#include "engine/lsm/policy/retention.h"
#include "engine/manifest/version.h"

/** Does one step of estimating, for each table, how much of it is hidden by range tombstones.
 *  Returns whether the estimates of all tables of v are current. */
bool kvi_lsm_ranges_estimate(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *readers);

#endif
