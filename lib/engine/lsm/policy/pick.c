/*
 * Builds and divides picks, the sets of input tables of compactions; see pick.h.
 */
#include "engine/lsm/policy/pick.h"

#include "system/base/check.h"

/** The key range [smallest, largest]. */
typedef struct extent {
    kvi_slice smallest, largest;
} extent;

/** Returns the files of a level from 1 on that overlap the extent. */
static kvi_lsm_run overlapping(const kvi_version *v, uint32_t level, extent e)
{
    uint32_t first = kvi_version_find(v, level, e.smallest);
    uint32_t end = kvi_version_find(v, level, e.largest);

    if (end < v->level[level].count &&
        kvi_slice_cmp(v->level[level].files[end]->smallest, e.largest) <= 0)
        end++;
    return (kvi_lsm_run){v->level[level].files + first, end - first};
}

static void extend(extent *e, const kvi_version_file *first, const kvi_version_file *last)
{
    if (kvi_slice_cmp(first->smallest, e->smallest) < 0)
        e->smallest = first->smallest;
    if (kvi_slice_cmp(last->largest, e->largest) > 0)
        e->largest = last->largest;
}

static bool is_incomplete(const kvi_version_file *f)
{
    return atomic_load_explicit(&f->incomplete, memory_order_relaxed);
}

uint64_t kvi_lsm_run_bytes(const kvi_lsm_run *run)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < run->count; i++)
        bytes += run->files[i]->size;
    return bytes;
}

bool kvi_lsm_pick_has_missing_ranges(const kvi_lsm_pick *pick)
{
    for (uint32_t level = pick->level; !pick->trivial && level <= pick->to; level++)
        for (uint32_t i = 0; i < pick->run[level].count; i++)
            if (is_incomplete(pick->run[level].files[i]))
                return true;
    return false;
}

uint64_t kvi_lsm_pick_bytes(const kvi_lsm_pick *pick)
{
    uint64_t bytes = 0;

    for (uint32_t level = pick->level; !pick->trivial && level <= pick->to; level++)
        bytes += kvi_lsm_run_bytes(&pick->run[level]);
    return bytes;
}

void kvi_lsm_pick_rewrite(uint32_t level, kvi_lsm_run run, kvi_lsm_pick *out)
{
    KVI_ASSERT(level < KVI_LSM_LEVELS && run.count > 0);
    *out = (kvi_lsm_pick){.level = level, .to = level};
    out->run[level] = run;
}

void kvi_lsm_pick_merge(const kvi_version *v, uint32_t level, kvi_lsm_run top, uint32_t to,
                        kvi_lsm_pick *out)
{
    extent e = {top.files[0]->smallest, top.files[top.count - 1]->largest};
    bool alone = true;

    kvi_lsm_pick_rewrite(level, top, out);
    for (uint32_t i = 0; level == 0 && i < top.count; i++)
        extend(&e, top.files[i], top.files[i]);
    while (out->to < KVI_LSM_LAST_LEVEL) {
        kvi_lsm_run under = overlapping(v, out->to + 1, e);

        if (under.count > 0 && out->to >= to)
            break;
        out->run[++out->to] = under;
        if (under.count > 0)
            extend(&e, under.files[0], under.files[under.count - 1]);
        alone = alone && under.count == 0;
    }
    out->trivial =
        alone && out->to > level && (level > 0 || (top.count == 1 && is_incomplete(top.files[0])));
}

bool kvi_lsm_pick_move(const kvi_version *v, kvi_lsm_pick *out)
{
    bool found = false;

    for (uint32_t level = KVI_LSM_LAST_LEVEL - 1; level > 0 && !found; level--)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_lsm_pick one;

            kvi_lsm_pick_merge(v, level, (kvi_lsm_run){v->level[level].files + i, 1}, level, &one);
            if (found && one.to != out->to)
                break;
            if (found)
                out->run[level].count++;
            else if (one.trivial)
                *out = one;
            found = one.trivial;
        }
    return found;
}

uint32_t kvi_lsm_pick_free_level(const kvi_version *v, kvi_slice smallest, kvi_slice largest,
                                 uint32_t busy_level)
{
    for (uint32_t level = KVI_LSM_LAST_LEVEL; level > 0; level--)
        if (level != busy_level && !kvi_version_overlaps(v, level, smallest, largest))
            return level;
    return KVI_LSM_PICK_NONE;
}

/* --- dividing ----------------------------------------------------------------------------- */

bool kvi_lsm_pick_fits(const kvi_lsm_pick *pick, const kvi_lsm_pick_limits *limits)
{
    uint32_t lower = 0;

    for (uint32_t level = pick->level + 1; level <= pick->to; level++)
        lower += pick->run[level].count > 0;
    return pick->trivial ||
           (kvi_lsm_pick_bytes(pick) <= limits->usual_bytes && lower <= limits->inputs &&
            pick->run[0].count <= limits->inputs && !kvi_lsm_pick_has_missing_ranges(pick));
}

static bool is_possible(const kvi_lsm_pick *pick, const kvi_lsm_pick_limits *limits)
{
    return kvi_lsm_pick_bytes(pick) <= limits->max_bytes && !kvi_lsm_pick_has_missing_ranges(pick);
}

/** Returns whether `under` has a table with missing ranges, and f extends beyond that table's
 *  keys. */
static bool reaches_past_damage(const kvi_version_file *f, const kvi_lsm_run *under)
{
    for (uint32_t i = 0; i < under->count; i++)
        if (is_incomplete(under->files[i]))
            return kvi_slice_cmp(f->smallest, under->files[i]->smallest) < 0 ||
                   kvi_slice_cmp(f->largest, under->files[i]->largest) > 0;
    return false;
}

/** If merging one table into the next level would exceed the limits, changes the pick to split that
 *  table instead. Does nothing if the split would give only one part. */
static void split(const kvi_lsm_pick_limits *limits, kvi_lsm_pick *pick)
{
    const kvi_lsm_run *under = &pick->run[pick->level + 1];
    uint64_t cover = limits->usual_bytes / 2 + 1;

    if (kvi_lsm_pick_fits(pick, limits) || under->count == 0)
        return;
    if (limits->part_bytes > 0)
        cover = kvi_max_u64(cover, kvi_lsm_run_bytes(under) /
                                       kvi_max_u64(limits->max_bytes / 2 / limits->part_bytes, 2));
    if (kvi_lsm_run_bytes(under) <= cover + under->files[under->count - 1]->size &&
        !reaches_past_damage(pick->run[pick->level].files[0], under))
        return;
    kvi_lsm_pick_rewrite(pick->level, pick->run[pick->level], pick);
    pick->cover = cover;
}

/** Picks a compaction that takes one of these tables out of its level. The next level may have a
 *  damaged table with missing ranges that prevents this. Then picks a compaction for the blocking
 *  tables of that level instead, so that the damaged table can move down. */
static bool clear_way(const kvi_version *v, const kvi_lsm_pick_limits *limits, uint32_t level,
                      kvi_lsm_run run, kvi_lsm_pick *out)
{
    for (; level < KVI_LSM_LAST_LEVEL && run.count > 0; level++) {
        kvi_lsm_run blocking = {NULL, 0};

        for (uint32_t i = 0; i < run.count; i++) {
            const kvi_lsm_run *under = &out->run[level + 1];

            kvi_lsm_pick_merge(v, level, (kvi_lsm_run){run.files + i, 1}, level + 1, out);
            if (kvi_lsm_pick_has_missing_ranges(out)) {
                blocking.files = blocking.files ? blocking.files : under->files;
                blocking.count = (uint32_t)(under->files - blocking.files) + under->count;
            }
            split(limits, out);
            if (is_possible(out, limits))
                return true;
        }
        run = blocking;
    }
    return false;
}

/** Returns as many of the oldest tables of level 0 as one compaction can read, but at least one. */
static kvi_lsm_run oldest_tables(const kvi_version *v, const kvi_lsm_pick_limits *limits)
{
    kvi_lsm_run run = {v->level[0].files + v->level[0].count - 1, 1};
    uint64_t bytes = run.files[0]->size;

    while (run.count < v->level[0].count && run.count < limits->inputs &&
           !is_incomplete(run.files[0]) && !is_incomplete(run.files[-1]) &&
           bytes + run.files[-1]->size <= limits->max_bytes) {
        bytes += (*--run.files)->size;
        run.count++;
    }
    return run;
}

bool kvi_lsm_pick_divide(const kvi_version *v, const kvi_lsm_pick_limits *limits,
                         kvi_lsm_pick *pick)
{
    uint32_t level = pick->level, to = pick->to;
    kvi_lsm_run top = pick->run[level];
    kvi_lsm_pick first;

    if (to == level)
        return is_possible(pick, limits) && pick->run[0].count <= limits->inputs;
    if (level == 0)
        top = oldest_tables(v, limits);
    while (!kvi_lsm_pick_fits(pick, limits) && to > level) {
        kvi_lsm_pick_merge(v, level, top, to, pick);
        if (level > 0 && top.count > 1)
            top.count /= 2;
        else
            to--;
    }
    if (level > 0)
        split(limits, pick);
    else if (!kvi_lsm_pick_fits(pick, limits) && clear_way(v, limits, 1, pick->run[1], &first))
        *pick = first;
    return is_possible(pick, limits);
}
