/*
 * Works around tables with missing ranges (`incomplete`, damage.h). No compaction reads them: newer
 * data must stay above them, and older data below. Level 0 is compacted as a whole, so such a table
 * blocks it. Then the table sinks: first the tables under it are compacted down, then it is moved
 * unchanged. In a deeper level it blocks only the few tables over it, and these wait.
 */
#include "base/check.h"
#include "lsm/pick_run.h"

static bool sink(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out);

/** Picks the tables of a run to go down. If a table with missing ranges in this level or the next
 *  blocks them, picks a step for that one first. */
static bool push_down(const kvi_version *v, uint32_t level, const kvi_lsm_run *run,
                      kvi_lsm_pick *out)
{
    uint32_t incomplete = kvi_lsm_run_first_incomplete(run),
             first = (uint32_t)(run->files - v->level[level].files);
    const kvi_lsm_run *under;

    if (incomplete < run->count)
        return sink(v, level, first + incomplete, out);
    if (level + 1 >= KVI_LSM_LEVELS)
        return false;
    kvi_lsm_pick_down(v, level, run->files, level == 0 ? run->count : 1, out);
    under = &out->run[level + 1];
    incomplete = kvi_lsm_run_first_incomplete(under);
    if (incomplete < under->count)
        return sink(v, level + 1, (uint32_t)(under->files - v->level[level + 1].files) + incomplete,
                    out);
    return true;
}

/** Picks the next step to move a table one level down. Returns false if it is in the last level. */
static bool sink(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out)
{
    kvi_version_file **f = &v->level[level].files[at];
    kvi_lsm_run older = {f + 1, v->level[0].count - at - 1}, under;

    KVI_ASSERT(at < v->level[level].count);
    if (level + 1 >= KVI_LSM_LEVELS)
        return false;
    if (level == 0 && older.count > 0)
        return push_down(v, 0, &older, out);
    kvi_lsm_pick_down(v, level, f, 1, out);
    under = out->run[level + 1];
    if (under.count > 0)
        return push_down(v, level + 1, &under, out);
    out->trivial = true;
    return true;
}

bool kvi_lsm_pick_unblock(const kvi_version *v, kvi_lsm_pick *out)
{
    uint32_t oldest = v->level[0].count;

    while (oldest > 0 && !atomic_load(&v->level[0].files[oldest - 1]->incomplete))
        oldest--;
    if (oldest > 0)
        return sink(v, 0, oldest - 1, out);
    KVI_ASSERT(kvi_lsm_run_first_incomplete(&out->run[1]) < out->run[1].count);
    return sink(v, 1,
                (uint32_t)(out->run[1].files - v->level[1].files) +
                    kvi_lsm_run_first_incomplete(&out->run[1]),
                out);
}
