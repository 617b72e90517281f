/*
 * Picking a compaction; see pick.h.
 */
#include "engine/lsm/pick_impl.h"
#include "system/base/check.h"

/* Limit of the data that a compaction of level 0 takes along from deeper levels, as a multiple of
 * its own size. Each byte of level 0 then costs up to this many bytes of rewriting, once. To go
 * down level by level costs half of level_ratio per level. */
#define REACH 8u

/* Replaced entries of less than this fraction of a memtable are ignored: otherwise small stores
 * would be rewritten with every flush. */
#define GARBAGE_LEAST 4u

static uint64_t level_target(const kvi_lsm_sizes *shape, uint32_t level)
{
    uint64_t target = shape->level1_bytes;

    for (uint32_t i = 1; i < level && target < UINT64_MAX / shape->level_ratio / 100; i++)
        target *= shape->level_ratio;
    return target;
}

/* --- runs: adjacent tables of one level --------------------------------------------------- */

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

/** Extends the extent to the keys of the run. */
static void extent_add(kvi_lsm_extent *e, const kvi_lsm_run *run)
{
    for (uint32_t i = 0; i < run->count; i++) {
        const kvi_version_file *f = run->files[i];

        if (kvi_slice_cmp(f->smallest, e->smallest) < 0)
            e->smallest = f->smallest;
        if (kvi_slice_cmp(f->largest, e->largest) > 0)
            e->largest = f->largest;
    }
}

/** Returns the index of the first table with missing ranges in a run, or the run's count. */
static uint32_t run_first_incomplete(const kvi_lsm_run *run)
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
        if (run_first_incomplete(&pick->run[level]) < pick->run[level].count)
            return true;
    return false;
}

uint64_t kvi_lsm_pick_bytes(const kvi_lsm_pick *pick)
{
    uint64_t bytes = 0;

    for (uint32_t level = 0; !pick->trivial && level < KVI_LSM_LEVELS; level++)
        bytes += kvi_lsm_run_bytes(&pick->run[level]);
    return bytes;
}

void kvi_lsm_pick_down(const kvi_version *v, uint32_t level, kvi_version_file **files,
                       uint32_t count, kvi_lsm_pick *out)
{
    kvi_lsm_extent e = {files[0]->smallest, files[0]->largest};

    KVI_ASSERT(level + 1 < KVI_LSM_LEVELS && count > 0);
    *out = (kvi_lsm_pick){.level = level, .to = level + 1};
    out->run[level] = (kvi_lsm_run){files, count};
    extent_add(&e, &out->run[level]);
    out->run[out->to] = kvi_lsm_run_overlapping(v, out->to, e.smallest, e.largest);
    out->trivial = level > 0 && out->run[out->to].count == 0;
}

kvi_lsm_run kvi_lsm_run_under(const kvi_version *v, uint32_t level, const kvi_version_file *f)
{
    return kvi_lsm_run_overlapping(v, level + 1, f->smallest, f->largest);
}

/* --- tables with missing ranges ----------------------------------------------------------- */

/* No compaction reads a table with missing ranges (damage.h): newer data must stay above it, and
 * older data below. Level 0 is compacted as a whole, so such a table blocks it. Then the table
 * sinks: first the tables under it are compacted down, then it is moved unchanged. In a deeper
 * level it blocks only the few tables over it, and these wait. */

static bool sink(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out);

/** Picks the tables of a run to go down. If a table with missing ranges in this level or the next
 *  blocks them, picks a step for that one first. */
static bool push_down(const kvi_version *v, uint32_t level, const kvi_lsm_run *run,
                      kvi_lsm_pick *out)
{
    uint32_t incomplete = run_first_incomplete(run),
             first = (uint32_t)(run->files - v->level[level].files);
    const kvi_lsm_run *under;

    if (incomplete < run->count)
        return sink(v, level, first + incomplete, out);
    if (level + 1 >= KVI_LSM_LEVELS)
        return false;
    kvi_lsm_pick_down(v, level, run->files, level == 0 ? run->count : 1, out);
    under = &out->run[level + 1];
    incomplete = run_first_incomplete(under);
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
    KVI_ASSERT(run_first_incomplete(&out->run[1]) < out->run[1].count);
    return sink(v, 1,
                (uint32_t)(out->run[1].files - v->level[1].files) +
                    run_first_incomplete(&out->run[1]),
                out);
}

/* --- level 0 ------------------------------------------------------------------------------ */

/** Returns whether the key ranges of the files are disjoint. Compares all pairs, as there are few
 *  files. */
static bool disjoint(const kvi_lsm_run *run)
{
    for (uint32_t i = 0; i < run->count; i++)
        for (uint32_t k = i + 1; k < run->count; k++) {
            const kvi_version_file *a = run->files[i], *b = run->files[k];

            if (kvi_slice_cmp(a->smallest, b->largest) <= 0 &&
                kvi_slice_cmp(b->smallest, a->largest) <= 0)
                return false;
        }
    return true;
}

kvi_lsm_extent kvi_lsm_pick_level0(const kvi_version *v, kvi_lsm_pick *out)
{
    const kvi_version_file *first = v->level[0].files[0];
    kvi_lsm_extent e = {first->smallest, first->largest};

    out->level = 0;
    out->to = 1;
    out->run[0] = (kvi_lsm_run){v->level[0].files, v->level[0].count};
    extent_add(&e, &out->run[0]);
    out->run[1] = kvi_lsm_run_overlapping(v, 1, e.smallest, e.largest);
    return e;
}

/** Returns the bytes of replaced entries in levels 0 and 1, in percent of the amount that triggers
 *  a compaction of level 0. To free them, all other entries there are rewritten. */
static uint64_t garbage_score(const kvi_version *v, const kvi_lsm_sizes *shape)
{
    uint64_t garbage = 0, bytes;
    kvi_lsm_pick all = {0};

    for (uint32_t i = 0; i < v->level[0].count; i++) {
        const kvi_version_file *f = v->level[0].files[i];

        garbage += f->size / f->entries * f->replaced;
    }
    if (garbage == 0 || garbage < shape->memtable_bytes / GARBAGE_LEAST)
        return 0;
    (void)kvi_lsm_pick_level0(v, &all);
    bytes = kvi_max_u64(kvi_lsm_run_bytes(&all.run[0]) + kvi_lsm_run_bytes(&all.run[1]), garbage);
    return garbage * 100 / ((bytes - garbage) / 100 * shape->overwrite_percent + 1);
}

uint64_t kvi_lsm_level_score(const kvi_version *v, const kvi_lsm_sizes *shape, uint32_t level)
{
    KVI_ASSERT(level < KVI_LSM_LEVELS);
    if (level == 0)
        return kvi_max_u64((uint64_t)v->level[0].count * 100 / shape->level0_compact,
                           garbage_score(v, shape));
    return v->level[level].bytes / (level_target(shape, level) / 100 + 1);
}

/** Extends a pick of level 0 beyond level 1 if that is cheap: through levels with little data under
 *  it, which it takes along, and past full levels that it does not overlap. */
static void reach_down(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t spare_bytes,
                       kvi_lsm_extent e, kvi_lsm_pick *out)
{
    uint64_t own = kvi_lsm_run_bytes(&out->run[0]), lower = kvi_lsm_run_bytes(&out->run[1]);
    uint64_t kept = v->level[1].bytes - lower; /* bytes that stay in the level of the output */

    extent_add(&e, &out->run[1]);
    for (uint32_t level = 2; level < KVI_LSM_LEVELS; level++) {
        kvi_lsm_run run = kvi_lsm_run_overlapping(v, level, e.smallest, e.largest);
        const kvi_lsm_pick through = {.run = {run}};
        uint64_t bytes = kvi_lsm_run_bytes(&run);

        if (lower + bytes > REACH * own || own + lower + bytes > spare_bytes ||
            kvi_lsm_pick_has_missing_ranges(&through))
            return;
        if (run.count == 0 && kept + own + lower <= level_target(shape, out->to))
            continue; /* there may be overlapping tables further down */
        out->run[level] = run;
        out->to = level;
        extent_add(&e, &run);
        lower += bytes;
        kept = v->level[level].bytes - bytes;
    }
}

/* --- deeper levels ------------------------------------------------------------------------ */

/** Returns the cost of compacting f: bytes of the next level under it per byte of its own, in
 *  1/1024. Deletes make a table cheaper. */
static uint64_t cost(const kvi_version *v, uint32_t level, const kvi_version_file *f)
{
    kvi_lsm_run run = kvi_lsm_run_under(v, level, f);
    uint64_t gain = f->size + 2 * f->size / (f->entries + 1) * f->deletes;

    return kvi_lsm_run_bytes(&run) * 1024 / (gain + 1);
}

/** Adds neighbours that can also be moved unchanged to a trivial move, until the level is down to
 *  its target: one edit for all. */
static void move_neighbours(const kvi_version *v, uint64_t target, kvi_lsm_pick *out)
{
    kvi_lsm_run *run = &out->run[out->level];
    kvi_version_file **end = v->level[out->level].files + v->level[out->level].count;
    uint64_t rest = v->level[out->level].bytes - run->files[0]->size;

    while (rest > target && run->files + run->count < end &&
           kvi_lsm_run_under(v, out->level, run->files[run->count]).count == 0)
        rest -= run->files[run->count++]->size;
}

/** Picks the cheapest table of a deeper level. Returns false if tables with missing ranges block
 *  all of them. */
static bool pick_deeper(const kvi_version *v, uint32_t level, uint64_t target, kvi_lsm_pick *out)
{
    uint64_t best_cost = UINT64_MAX;

    for (uint32_t i = 0; i < v->level[level].count; i++) {
        uint64_t c = cost(v, level, v->level[level].files[i]);
        kvi_lsm_pick found;

        if (c >= best_cost)
            continue;
        kvi_lsm_pick_down(v, level, v->level[level].files + i, 1, &found);
        if (kvi_lsm_pick_has_missing_ranges(&found))
            continue;
        best_cost = c;
        *out = found;
    }
    if (best_cost == UINT64_MAX)
        return false;
    if (out->trivial)
        move_neighbours(v, target, out);
    return true;
}

static uint32_t lower_count(const kvi_lsm_pick *pick)
{
    uint32_t count = 0;

    for (uint32_t level = pick->level + 1; level <= pick->to; level++)
        count += pick->run[level].count;
    return count;
}

/** Returns the level that needs a compaction most, ignoring the levels in the bit set but. */
static uint32_t fullest(const kvi_version *v, const kvi_lsm_sizes *shape, uint32_t but)
{
    uint32_t level = KVI_LSM_PICK_NONE;
    uint64_t best = 99;

    for (uint32_t i = 0; i + 1 < KVI_LSM_LEVELS; i++) {
        uint64_t score = but & 1u << i ? 0 : kvi_lsm_level_score(v, shape, i);

        if (score <= best)
            continue;
        best = score;
        level = i;
    }
    return level;
}

void kvi_lsm_pick_compaction(const kvi_version *v, const kvi_lsm_sizes *shape, bool rewrite,
                             uint64_t spare_bytes, kvi_lsm_pick *out)
{
    uint32_t level, blocked = 0;
    kvi_lsm_extent e;

    for (;; blocked |= 1u << level) {
        *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
        level = fullest(v, shape, blocked);
        if (level == KVI_LSM_PICK_NONE ||
            (level > 0 && pick_deeper(v, level, level_target(shape, level), out)))
            return;
        if (level > 0)
            continue;
        e = kvi_lsm_pick_level0(v, out);
        if (!kvi_lsm_pick_has_missing_ranges(out))
            break;
        if (kvi_lsm_pick_unblock(v, out))
            return;
    }
    reach_down(v, shape, spare_bytes, e, out);
    out->trivial = !rewrite && lower_count(out) == 0 && disjoint(&out->run[0]);
}

void kvi_lsm_pick_limit(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                        kvi_lsm_pick *pick)
{
    const kvi_lsm_run *from = &pick->run[pick->level], *beneath;
    uint64_t cover = kvi_min_u64(kvi_lsm_pick_overlap_max(shape), left / 2), most;

    KVI_ASSERT(pick->level > 0 && pick->to == pick->level + 1 && from->count > 0);
    if (kvi_lsm_pick_bytes(pick) <= left)
        return;
    beneath = &pick->run[pick->to];
    most = beneath->count ? beneath->files[beneath->count - 1]->size : 0;
    most += cover; /* with more than that under it, a rewrite splits the table */
    if (from->count == 1 && kvi_lsm_run_bytes(beneath) > most && from->files[0]->size <= left) {
        kvi_lsm_pick_rewrite(v, pick->level, (uint32_t)(from->files - v->level[pick->level].files),
                             pick);
        pick->cover = kvi_max_u64(cover, 1);
    } else {
        pick->level = KVI_LSM_PICK_NONE;
    }
}

void kvi_lsm_pick_overfull(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                           kvi_lsm_pick *out)
{
    uint32_t level = fullest(v, shape, 1u << 0);

    if (level != KVI_LSM_PICK_NONE && pick_deeper(v, level, level_target(shape, level), out))
        kvi_lsm_pick_limit(v, shape, left, out);
}

void kvi_lsm_pick_rewrite(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out)
{
    KVI_ASSERT(level < KVI_LSM_LEVELS && at < v->level[level].count);
    *out = (kvi_lsm_pick){.level = level, .to = level};
    if (level == 0)
        (void)kvi_lsm_pick_level0(v, out);
    else
        out->run[level] = (kvi_lsm_run){v->level[level].files + at, 1};
    if (kvi_lsm_pick_has_missing_ranges(out))
        out->level = KVI_LSM_PICK_NONE;
}

uint32_t kvi_lsm_pick_free_level(const kvi_version *v, const kvi_lsm_sizes *shape,
                                 const uint64_t added[KVI_LSM_LEVELS], const kvi_lsm_free_place *p)
{
    for (uint32_t level = 2; level < KVI_LSM_LEVELS; level++) {
        bool fits = level + 1 == KVI_LSM_LEVELS ||
                    v->level[level].bytes + added[level] + p->bytes < level_target(shape, level);

        if (fits && level != p->busy_level &&
            !kvi_version_overlaps(v, level, p->smallest, p->largest))
            return level;
    }
    return KVI_LSM_PICK_NONE;
}
