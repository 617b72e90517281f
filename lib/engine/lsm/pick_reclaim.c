/*
 * Picking compactions that free disk space; see pick.h.
 */
#include "engine/lsm/pick_impl.h"
#include "engine/lsm/retention.h"
#include "system/base/check.h"

/* --- when disk space is low --------------------------------------------------------------- */

static bool any_beneath(const kvi_version *v, uint32_t level, const kvi_version_file *f)
{
    for (; level < KVI_LSM_LEVELS; level++)
        if (kvi_lsm_run_overlapping(v, level, f->smallest, f->largest).count > 0)
            return true;
    return false;
}

/** Picks one table and the files under it. If it has nothing beneath it in any level, it is
 *  rewritten instead of moved, because that drops its deletes. */
static void pick_table(const kvi_version *v, uint32_t level, uint32_t at, kvi_lsm_pick *out)
{
    const kvi_version_file *f = v->level[level].files[at];

    *out = (kvi_lsm_pick){.level = level, .to = level + 1};
    out->run[level] = (kvi_lsm_run){v->level[level].files + at, 1};
    out->run[out->to] = kvi_lsm_run_under(v, level, f);
    out->trivial = out->run[out->to].count == 0 && any_beneath(v, level + 2, f);
}

/** Returns whether the deletes of f free nothing yet: a snapshot is older than all of them, and
 *  sees every value in and beneath f. */
static bool is_pinned(const kvi_version *v, uint32_t level, const kvi_version_file *f,
                      const kvi_lsm_retention *readers)
{
    uint64_t newest = f->value_seq_max;

    while (++level < KVI_LSM_LEVELS) {
        kvi_lsm_run under = kvi_lsm_run_overlapping(v, level, f->smallest, f->largest);

        for (uint32_t i = 0; i < under.count; i++)
            newest = kvi_max_u64(newest, under.files[i]->value_seq_max);
    }
    return kvi_lsm_retention_first_reader(readers, newest) < f->delete_seq_min;
}

/** Picks the table below level 0 with the largest share of deletes. readers NULL: any table may
 *  hide older entries. */
static void pick_deletes(const kvi_version *v, const kvi_lsm_sizes *shape,
                         const kvi_lsm_retention *readers, uint64_t left, kvi_lsm_pick *out)
{
    uint64_t best = 0;

    for (uint32_t level = 1; level + 1 < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];
            uint64_t share = f->deletes == 0 ? 0 : f->deletes * 1024 / f->entries + 1;
            kvi_lsm_pick found;

            if (share == 0 && best == 0 && !readers)
                share = any_beneath(v, level + 1, f);
            if (share <= best || (readers && is_pinned(v, level, f, readers)))
                continue;
            pick_table(v, level, i, &found);
            if (kvi_lsm_pick_has_missing_ranges(&found))
                continue;
            kvi_lsm_pick_limit(v, shape, left, &found);
            if (found.level == KVI_LSM_PICK_NONE)
                continue;
            best = share;
            *out = found;
        }
}

static uint64_t largest_bytes(const kvi_lsm_run *run)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < run->count; i++)
        bytes = kvi_max_u64(bytes, run->files[i]->size);
    return bytes;
}

void kvi_lsm_pick_way_clear(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                            const kvi_lsm_pick *top, kvi_lsm_pick *out)
{
    const kvi_lsm_run *level1 = &top->run[1];

    if (largest_bytes(&top->run[0]) + largest_bytes(level1) > left)
        return;
    for (uint32_t i = 0; i < level1->count && out->level == KVI_LSM_PICK_NONE; i++) {
        kvi_lsm_pick_down(v, 1, level1->files + i, 1, out);
        if (kvi_lsm_pick_has_missing_ranges(out))
            out->level = KVI_LSM_PICK_NONE;
        else
            kvi_lsm_pick_limit(v, shape, left, out);
    }
}

void kvi_lsm_pick_hiding(const kvi_version *v, const kvi_lsm_sizes *shape, uint64_t left,
                         kvi_lsm_pick *out)
{
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    pick_deletes(v, shape, NULL, left, out);
}

void kvi_lsm_pick_reclaim(const kvi_version *v, const kvi_lsm_sizes *shape,
                          const kvi_lsm_retention *readers, uint64_t left, uint64_t all,
                          kvi_lsm_pick *out)
{
    kvi_lsm_pick top = {.level = KVI_LSM_PICK_NONE};
    uint64_t deletes = 0;
    bool tight;

    for (uint32_t i = 0; i < v->level[0].count; i++)
        deletes += v->level[0].files[i]->deletes;
    if (deletes > 0 || v->level[0].count > (readers ? 1 : 0)) {
        (void)kvi_lsm_pick_level0(v, &top);
        if (kvi_lsm_pick_has_missing_ranges(&top) && !kvi_lsm_pick_unblock(v, &top))
            top.level = KVI_LSM_PICK_NONE;
    }
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    tight = top.level == KVI_LSM_PICK_NONE || kvi_lsm_pick_bytes(&top) > left;
    if (tight)
        pick_deletes(v, shape, readers, left, out); /* may free the space that level 0 needs */
    else
        kvi_lsm_pick_overfull(v, shape, left, out);
    if (tight && top.level == 0)
        kvi_lsm_pick_way_clear(v, shape, left, &top, out);
    if (tight && out->level == KVI_LSM_PICK_NONE)
        pick_deletes(v, shape, readers, all, out);
    if (out->level == KVI_LSM_PICK_NONE)
        *out = top;
}

/* --- when there is nothing else to do ----------------------------------------------------- */

/* Deletes must be at least 1/DELETES_WORTH of the rewritten entries, because about as many entries
 * go with them. Moving a table down when its level is full costs as much. */
#define DELETES_WORTH 8u

static bool is_worth(const kvi_lsm_pick *pick, uint64_t oldest_seq)
{
    uint64_t entries = 0, deletes = 0;

    for (uint32_t level = pick->level; level <= pick->to; level++)
        for (uint32_t i = 0; i < pick->run[level].count; i++) {
            const kvi_version_file *f = pick->run[level].files[i];

            entries += f->entries;
            deletes += level == pick->level && f->seq_max <= oldest_seq ? f->deletes : 0;
        }
    return deletes > 0 && deletes * DELETES_WORTH >= entries &&
           !kvi_lsm_pick_has_missing_ranges(pick);
}

void kvi_lsm_pick_deleted(const kvi_version *v, bool quiet, uint64_t left, uint64_t oldest_seq,
                          kvi_lsm_pick *out)
{
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    if (v->level[0].count > 0 && quiet) {
        (void)kvi_lsm_pick_level0(v, out);
        if (is_worth(out, oldest_seq) && kvi_lsm_pick_bytes(out) <= left)
            return;
    }
    for (uint32_t level = 1; level + 1 < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            if (v->level[level].files[i]->deletes == 0)
                continue;
            pick_table(v, level, i, out);
            if (is_worth(out, oldest_seq) && kvi_lsm_pick_bytes(out) <= left)
                return;
        }
    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
}
