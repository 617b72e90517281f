/*
 * Runs: adjacent tables of one level, from which a pick is made; see pick_run.h.
 */
#include "lsm/pick_run.h"

#include "base/check.h"

kvi_lsm_run kvi_lsm_run_overlapping(const kvi_version *v, uint32_t level, kvi_slice smallest,
                                    kvi_slice largest)
{
    uint32_t first = kvi_version_find(v, level, smallest), end = first;

    while (end < v->level[level].count &&
           kvi_slice_cmp(v->level[level].files[end]->smallest, largest) <= 0)
        end++;
    return (kvi_lsm_run){v->level[level].files + first, end - first};
}

uint64_t kvi_lsm_run_bytes(const kvi_lsm_run *run)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < run->count; i++)
        bytes += run->files[i]->size;
    return bytes;
}

void kvi_lsm_extent_add(kvi_lsm_extent *e, const kvi_lsm_run *run)
{
    for (uint32_t i = 0; i < run->count; i++) {
        const kvi_version_file *f = run->files[i];

        if (kvi_slice_cmp(f->smallest, e->smallest) < 0)
            e->smallest = f->smallest;
        if (kvi_slice_cmp(f->largest, e->largest) > 0)
            e->largest = f->largest;
    }
}

uint32_t kvi_lsm_run_first_incomplete(const kvi_lsm_run *run)
{
    uint32_t i = 0;

    while (i < run->count &&
           !atomic_load_explicit(&run->files[i]->incomplete, memory_order_relaxed))
        i++;
    return i;
}

bool kvi_lsm_pick_has_missing_ranges(const kvi_lsm_pick *pick)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        if (kvi_lsm_run_first_incomplete(&pick->run[level]) < pick->run[level].count)
            return true;
    return false;
}

void kvi_lsm_pick_down(const kvi_version *v, uint32_t level, kvi_version_file **files,
                       uint32_t count, kvi_lsm_pick *out)
{
    kvi_lsm_extent e = {files[0]->smallest, files[0]->largest};

    KVI_ASSERT(level + 1 < KVI_LSM_LEVELS && count > 0);
    *out = (kvi_lsm_pick){.level = level, .to = level + 1};
    out->run[level] = (kvi_lsm_run){files, count};
    kvi_lsm_extent_add(&e, &out->run[level]);
    out->run[out->to] = kvi_lsm_run_overlapping(v, out->to, e.smallest, e.largest);
    out->trivial = level > 0 && out->run[out->to].count == 0;
}
