/*
 * The compaction policy; see policy.h and COMPACTION.md.
 */
#include "engine/lsm/policy/policy.h"

#include "engine/crypt/crypt_format.h"
#include "engine/lsm/policy/retention.h"
#include "engine/lsm/policy/table_size.h"
#include "engine/sstable/expiry.h"
#include "system/base/check.h"

/* A merge is due if it writes at most this many bytes for each 100 that it adds to an older run.
 * Merging two equal runs writes 200 bytes per 100 added, so they are not merged. */
#define MERGE_PERCENT      150u
/* A merge that speeds up reads may write this many bytes per merged byte. */
#define READ_REWRITES      32u
#define DELETE_REWRITES    8u /* bytes that may be written per deleted byte */
/* A delete is assumed to free at most this many bytes. Larger deleted entries are found by sampling
 * (garbage.h). */
#define DELETE_ENTRY_BYTES 512u
#define TIGHT_PERCENT      12u /* replaces shape.overwrite_percent on a full disk */
#define LOW_SPACE_WEIGHT   4u  /* on a full disk, freeing space counts this many times as much */
/* On a small disk that is full, the score of a compaction that splits a table is divided by this,
 * so that the parts of earlier splits are merged first. */
#define SPLIT_PENALTY      1024
/* Overwritten entries are ignored while they total less than a memtable's size divided by this
 * number. Otherwise a small store would be rewritten with every flush. */
#define REPLACED_PART      4u
#define SMALL_PART         8u /* tables smaller than 1 / this of a memtable stay in level 0 */
/* Merging a table that is about to expire still counts 1 / this of the usual gain. */
#define WEIGHT_LEAST_PART  16u

/** The state of a search for the best compaction to run next. */
typedef struct search {
    const kvi_lsm_policy *p;
    const kvi_version *v;
    uint64_t oldest_seq; /* sequence of the oldest snapshot */
    /* A merge pays off at this many overwritten entries per 100 other entries. */
    uint64_t replaced_percent;
    bool full; /* level 0 is full */
    kvi_lsm_pick *best;
    double worth; /* gain per written byte of the best compaction candidate; -1: no candidate */
    /* The lowest accumulated read cost that would make some candidate compaction worth running. */
    uint64_t read_due;
} search;

/* --- what a candidate gains --------------------------------------------------------------- */

/** Sums over the tables of a candidate compaction. */
typedef struct tally {
    uint64_t bytes, entries, largest_run, newest_value;
    /* The bytes that the merge adds to an older run: `merged` between levels, and `merged_level0`
     * within level 0. Each run contributes its own size or the total size of the runs above it,
     * whichever is less. */
    uint64_t merged, merged_level0;
    /* Like `bytes`, but entries below level 0 count only if they overwrite an older entry. */
    uint64_t written;
    /* Both fields are like `merged`, but give less weight to runs that expire soon. In addition,
     * merged_written measures the upper runs by `written`, and so leaves out ingested runs. */
    uint64_t merged_living, merged_written;
    double life_ms; /* longest time to expiry among the tables of the candidate merge, or 0 */
    /* Weight of the oldest sorted run in this candidate compaction; see weigh_by_life(). */
    double weight;
    uint64_t replaced, stale; /* bytes of overwritten entries, and of expired ones */
    uint64_t deletes;         /* number of deletes that no snapshot needs */
    /* Bytes that `deletes` free, estimated from the average entry size of their tables. */
    uint64_t deleted;
    uint64_t oldest_delete;
    /* Number of sorted runs that readers no longer search after the merge. If only a part of a
     * level is merged, it counts as a fraction of a run: its share of the level's bytes. */
    double runs;
    double read_cost; /* the read cost so far of the sorted runs that this merge would remove */
} tally;

/** Returns the bytes of the entries that may replace older ones. */
static uint64_t replacing_bytes(const kvi_version_file *f)
{
    return f->new_keys < f->entries ? f->size - f->size / f->entries * f->new_keys : 0;
}

/** Returns the time until the whole table has expired. If some of its entries never expire, returns
 *  the time until half of the table has expired. Returns 0 if that time has passed or never
 *  comes. */
static double life_ms(const search *s, const kvi_version_file *f)
{
    int64_t end_ms = atomic_load(&f->dead_ms), now_ms = s->p->readers->now_ms;

    if (end_ms == KVI_SST_EXPIRY_NEVER)
        end_ms = atomic_load(&f->stale_ms);
    return end_ms > now_ms && end_ms != KVI_SST_EXPIRY_NEVER ? (double)end_ms - (double)now_ms : 0;
}

/* Returns whether half of the table has expired, even for the snapshots. Usually this considers
 * only snapshots that see the whole table, because older snapshots may keep few of its values. But
 * if the table was already half expired when a rewrite created it, every snapshot that sees any of
 * it counts. The next rewrite then waits until these snapshots have ended. */
static bool is_half_expired(const search *s, const kvi_version_file *f)
{
    int64_t stale_ms = atomic_load(&f->stale_ms);
    uint64_t seq = f->stale_at_once ? f->seq_min : f->seq_max;

    return stale_ms != 0 && stale_ms <= kvi_lsm_retention_time(s->p->readers, seq);
}

/** Sets t->weight, which scales the gain of merging this run with the newer ones. An expired table
 *  is dropped without a merge. So the gain of merging a table lasts only until the table expires,
 *  and afterwards the output carries its entries as garbage. A table's weight is (its remaining
 *  life / the output's remaining life) cubed (COMPACTION.md). */
static void weigh_by_life(const search *s, const kvi_lsm_run *run, tally *t)
{
    double lost = 0;

    for (uint32_t i = 0; i < run->count; i++)
        if (life_ms(s, run->files[i]) > t->life_ms)
            t->life_ms = life_ms(s, run->files[i]);
    for (uint32_t i = 0; t->life_ms > 0 && i < run->count; i++) {
        double share = life_ms(s, run->files[i]) / t->life_ms;

        /* A share of 0 means that the table never expires, or that its expiry time has passed. */
        if (share > 0 || is_half_expired(s, run->files[i]))
            lost += (double)run->files[i]->size * (1 - share * share * share);
    }
    t->weight =
        lost > 0 ? 1 - (lost - lost / WEIGHT_LEAST_PART) / (double)kvi_lsm_run_bytes(run) : 1;
}

/** Adds the gains of compacting f to t. `upper` says that the candidate also includes a run that is
 *  older than f's run. */
static void count_gains(const search *s, uint32_t level, const kvi_version_file *f, bool upper,
                        tally *t)
{
    double share = level == 0 ? 1 : (double)f->size / (double)s->v->level[level].bytes;

    if (is_half_expired(s, f))
        t->stale += f->size;
    if (f->seq_max <= s->oldest_seq) {
        t->deletes += f->deletes;
        t->deleted += f->deletes * kvi_min_u64(f->size / f->entries + 1, DELETE_ENTRY_BYTES);
    }
    if (f->deletes > 0)
        t->oldest_delete = kvi_min_u64(t->oldest_delete, f->delete_seq_min);
    if (!upper)
        return;
    t->replaced += replacing_bytes(f);
    t->runs += share;
    if (s->p->read_cost > f->read_cost_before)
        t->read_cost += share * (double)(s->p->read_cost - f->read_cost_before);
}

/** Adds up the sizes and gains of a candidate compaction. If `divided` is set, it will be split
 *  into steps. Only its top sorted run is then sure to take part, so the gains of the other runs do
 *  not count. */
static tally tally_of(const search *s, const kvi_lsm_pick *pick, bool divided)
{
    uint64_t all = kvi_lsm_pick_bytes(pick);
    tally t = {.oldest_delete = UINT64_MAX};

    for (uint32_t level = pick->level; level <= pick->to; level++) {
        uint32_t count = pick->run[level].count, length = level == 0 ? 1 : count;

        for (uint32_t at = 0; at < count; at += length) {
            const kvi_lsm_run run = {pick->run[level].files + at, length};
            uint64_t bytes = kvi_lsm_run_bytes(&run);

            weigh_by_life(s, &run, &t);
            if (level == 0) {
                t.merged_level0 += kvi_min_u64(t.bytes, bytes);
            } else if (!divided || t.merged == 0) {
                t.merged += kvi_min_u64(t.bytes, bytes);
                t.merged_living += (uint64_t)(t.weight * (double)kvi_min_u64(t.bytes, bytes));
                t.merged_written += (uint64_t)(t.weight * (double)kvi_min_u64(t.written, bytes));
            }
            t.bytes += bytes;
            t.largest_run = kvi_max_u64(t.largest_run, bytes);
            for (uint32_t i = 0; i < length; i++) {
                t.entries += run.files[i]->entries;
                t.written += level == 0 ? run.files[i]->size : replacing_bytes(run.files[i]);
                t.newest_value = kvi_max_u64(t.newest_value, run.files[i]->value_seq_max);
                if (!divided || level == pick->level)
                    count_gains(s, level, run.files[i], t.bytes < all, &t);
            }
        }
    }
    KVI_ASSERT(t.entries > 0);
    return t;
}

/** Returns how much a candidate compaction gains by leaving fewer sorted runs. Merging level 0
 *  gains nothing until that level is full; the gain is then the level's size. Ingested runs count
 *  only when level 0 is full and level 1 is occupied. */
static uint64_t merge_gain(const search *s, const kvi_lsm_pick *pick, const tally *t)
{
    bool levels_taken = s->full && s->v->level[1].count > 0;
    uint64_t between_levels = levels_taken ? t->merged_living : t->merged_written;
    uint64_t merged = pick->to == 0 ? t->merged_level0 : between_levels;

    if (pick->level == 0 && (!s->full || (pick->to == 0 && merged == 0)))
        return 0;
    return kvi_lsm_run_bytes(&pick->run[0]) + merged / 100 * MERGE_PERCENT;
}

/** Returns the benefit of the disk space that a candidate compaction would free. `deepest` says
 *  that no deeper table can be added to the compaction. Its input then has all entries that its
 *  overwrites and deletes hide. */
static uint64_t space_gain(const search *s, const kvi_lsm_pick *pick, const tally *t, bool deepest)
{
    uint64_t replaced = kvi_min_u64(t->replaced, t->bytes - t->largest_run), gain = 0;

    if (s->p->few_replaced)
        replaced = (uint64_t)(t->weight * (double)replaced);
    if (pick->level > 0 || s->p->quiet || s->full)
        gain = kvi_max_u64(t->stale, deepest ? t->deleted * DELETE_REWRITES : 0);
    if (deepest && replaced >= s->p->shape->memtable_bytes / REPLACED_PART)
        gain = kvi_max_u64(gain, replaced + replaced / s->replaced_percent * 100);
    return gain;
}

/** Returns the read cost that the sorted runs of a candidate compaction have caused, if that cost
 *  is high enough to justify the merge. Otherwise returns 0, and lowers s->read_due to the read
 *  cost at which the merge will pay. */
static double read_gain(search *s, const tally *t)
{
    double lacking = (double)t->bytes - t->read_cost;

    if (t->merged + t->merged_level0 <= t->bytes / READ_REWRITES)
        return 0;
    if (lacking > 0 && lacking / t->runs < (double)(s->read_due - s->p->read_cost))
        s->read_due = s->p->read_cost + (uint64_t)(lacking / t->runs) + 1;
    return lacking > 0 ? 0 : t->read_cost;
}

/** Returns whether a candidate merge that includes the oldest data may free any space. Deletes free
 *  no space while there is a snapshot that is older than all the deletes and sees every value.
 *  Overwritten entries count as freeable while the upper levels together exceed TIGHT_PERCENT of
 *  the last level. */
static bool may_free(const search *s, const tally *t)
{
    uint64_t last = s->v->level[KVI_LSM_LAST_LEVEL].bytes;

    if (t->largest_run == t->bytes)
        return t->oldest_delete <= s->oldest_seq;
    return s->p->puts_free ||
           (t->replaced > 0 && kvi_version_bytes(s->v) - last > last / 100 * TIGHT_PERCENT) ||
           t->oldest_delete <= kvi_lsm_retention_first_reader(s->p->readers, t->newest_value);
}

/* --- the best candidate ------------------------------------------------------------------- */

static void offer(search *s, kvi_lsm_pick pick, double worth)
{
    if (worth <= s->worth || !kvi_lsm_pick_divide(s->v, &s->p->limits, &pick))
        return;
    if (pick.cover > 0 && s->p->low_space && s->p->limits.part_bytes > 0)
        worth /= SPLIT_PENALTY;
    if (worth <= s->worth)
        return;
    *s->best = pick;
    s->worth = worth;
}

/** Offers a candidate when nothing else fits on a full disk. The compaction may take the space that
 *  is reserved for other work. If even that space is too small, the size of the output is estimated
 *  as if each delete dropped an entry. */
static void offer_as_last_resort(search *s, const kvi_lsm_pick *pick, const tally *t)
{
    uint64_t kept = t->entries - kvi_min_u64(2 * t->deletes, t->entries);
    kvi_lsm_pick_limits limits = s->p->limits;
    kvi_lsm_pick part = *pick;

    limits.max_bytes = s->p->available_bytes;
    if (kvi_lsm_pick_divide(s->v, &limits, &part))
        *s->best = part;
    else if (s->best->level == KVI_LSM_PICK_NONE && pick->to == KVI_LSM_LAST_LEVEL &&
             (t->bytes / t->entries + 1) * kept <= limits.max_bytes &&
             pick->run[0].count <= limits.inputs && !kvi_lsm_pick_has_missing_ranges(pick))
        *s->best = *pick;
}

static void judge(search *s, const kvi_lsm_pick *pick, bool deepest)
{
    bool divided = !kvi_lsm_pick_fits(pick, &s->p->limits);
    const tally t = tally_of(s, pick, divided);
    uint64_t merge = merge_gain(s, pick, &t);
    double gain = (double)kvi_max_u64(merge, space_gain(s, pick, &t, deepest));
    double reads = read_gain(s, &t), worth = (reads > gain ? reads : gain) / (double)t.bytes;
    bool frees = s->p->low_space && deepest && may_free(s, &t);
    bool needed = frees || (s->full && merge > 0);

    if (worth < 1 && !needed)
        return;
    /* Prefer compactions that need not be divided into steps, which cost less. */
    if (divided && worth > 1)
        worth = 1;
    if (frees)
        worth *= LOW_SPACE_WEIGHT;
    if (pick->level == 0 && s->full)
        worth = worth * s->v->level[0].count / s->p->level0_full;
    offer(s, *pick, worth);
    if (s->p->low_space && needed && s->worth < 0)
        offer_as_last_resort(s, pick, &t);
}

/** Rates several candidate compactions of the tables `top`: their merge down to level `to`, and
 *  their merge down to each deeper level. */
static void judge_depths(search *s, uint32_t level, kvi_lsm_run top, uint32_t to)
{
    kvi_lsm_pick pick, next;

    kvi_lsm_pick_merge(s->v, level, top, to, &next);
    do {
        bool deepest = next.to == KVI_LSM_LAST_LEVEL;

        pick = next;
        if (level > 0 && top.count > 1 && !kvi_lsm_pick_fits(&pick, &s->p->limits))
            return; /* the merge is too large; judge_level() also tries each half of `top` */
        if (!deepest) {
            kvi_lsm_pick_merge(s->v, level, top, pick.to + 1, &next);
            deepest = pick.to > level && kvi_lsm_pick_has_missing_ranges(&next);
        }
        if (pick.trivial)
            offer(s, pick, 1);
        else
            judge(s, &pick, deepest);
    } while (pick.to < KVI_LSM_LAST_LEVEL);
}

/** Evaluates as compaction candidates the whole level, then its halves, and so on down to single
 *  tables. */
static void judge_level(search *s, uint32_t level)
{
    const kvi_lsm_run all = kvi_lsm_run_of(s->v, level);

    for (uint32_t width = all.count; width > 0; width = width > 1 ? (width + 1) / 2 : 0)
        for (uint32_t at = 0; at < all.count; at += width) {
            const kvi_lsm_run top = {all.files + at, (uint32_t)kvi_min_u64(width, all.count - at)};

            judge_depths(s, level, top, level);
        }
}

/** Returns whether the key ranges of the files are disjoint. Compares all pairs, because there are
 *  few files. */
static bool disjoint(const kvi_lsm_run *run)
{
    for (uint32_t i = 0; i < run->count; i++)
        for (uint32_t k = i + 1; k < run->count; k++)
            if (kvi_version_files_overlap(run->files[i], run->files[k]))
                return false;
    return true;
}

/** Narrows the chosen compaction, whose input is only disjoint tables of level 0, to its oldest
 *  tables. If these have the store's compression, they move down unchanged. Otherwise they are
 *  rewritten. */
static void move_level0(search *s)
{
    const kvi_lsm_run all = s->best->run[0];
    kvi_lsm_run *run = &s->best->run[0];
    bool plain = s->p->compression == KV_COMPRESS_NONE;
    bool moves = plain || all.files[all.count - 1]->has_compression;

    *run = (kvi_lsm_run){all.files + all.count, 0};
    while (run->count < all.count && (plain || run->files[-1]->has_compression == moves))
        *run = (kvi_lsm_run){run->files - 1, run->count + 1};
    s->best->trivial = moves;
}

/** Rates the candidate compactions of level 0. Small tables are merged within level 0, because in a
 *  level of their own they would soon force a merge of large runs. Small tables move to a deeper
 *  level only if that leaves a single run, or if they cannot be merged within level 0. */
static void judge_level0(search *s)
{
    const kvi_lsm_run all = kvi_lsm_run_of(s->v, 0);
    const kvi_lsm_sizes *shape = s->p->shape;
    uint64_t bytes = s->v->level[0].bytes;
    bool small =
        bytes / kvi_max_u64(all.count, s->p->level0_full) < shape->memtable_bytes / SMALL_PART;
    kvi_lsm_pick pick;

    for (uint32_t count = all.count; small && count > 0; count--) {
        kvi_lsm_pick_rewrite(0, (kvi_lsm_run){all.files, count}, &pick);
        judge(s, &pick, false);
    }
    judge_depths(s, 0, all, small && (!s->full || s->worth >= 1) ? KVI_LSM_LAST_LEVEL : 1);
    if (s->best->level == 0 && s->full && !small &&
        kvi_lsm_pick_bytes(s->best) == kvi_lsm_run_bytes(&s->best->run[0]) &&
        disjoint(&s->best->run[0]))
        move_level0(s);
}

/** Offers the best merge of small neighbouring tables of a level. kvi_lsm_pick_join() has already
 *  decided that the merge is worth its cost. */
static void offer_join(search *s, uint32_t level)
{
    kvi_lsm_pick pick;

    if (kvi_lsm_pick_join(s->v, s->p->shape, &s->p->limits, level, kvi_lsm_run_of(s->v, level),
                          &pick))
        offer(s, pick, pick.run[level].count);
}

/** Returns the gain, per byte of the table, of dropping the entries that range tombstones hide. */
static double hidden_worth(const kvi_version_file *f)
{
    uint32_t count = 0;

    for (uint64_t points = f->hidden.points; points != 0; points &= points - 1)
        count++;
    return (double)(count * DELETE_REWRITES) / KVI_VERSION_FILE_POINTS;
}

/** For each table that range tombstones overlap, rates a rewrite as a candidate for compaction.
 *  Range tombstones apply to every level, so a merge with deeper tables would gain no more than a
 *  rewrite in place. If `too_many` is set, the gain is the number of tombstones, not the space. */
static void judge_ranges(search *s, bool too_many)
{
    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < s->v->level[level].count; i++) {
            const kvi_lsm_run table = {s->v->level[level].files + i, 1};
            const kvi_version_file *f = table.files[0];
            kvi_lsm_pick pick;

            if (f->hidden.tombstones == 0)
                continue;
            kvi_lsm_pick_rewrite(level, table, &pick);
            if (too_many)
                offer(s, pick, (double)f->hidden.tombstones / (double)f->size);
            else if (s->p->low_space)
                offer(s, pick, hidden_worth(f) * LOW_SPACE_WEIGHT);
            else if (hidden_worth(f) >= 1)
                offer(s, pick, hidden_worth(f));
        }
}

/** If the table should be rewritten with another compression, returns that compression. Otherwise
 *  returns 0. */
static int due_compression(const kvi_lsm_policy *p, const kvi_version_file *f)
{
    if (f->size <= p->loosen_bytes && atomic_load(&f->decoded) >= kvi_version_file_decoded_limit(f))
        return KV_COMPRESS_FAST;
    return p->must_tighten && f->loose ? p->compression : 0;
}

/** Picks a table to be rewritten with faster compression for its readers, or with the store's
 *  configured compression to save space. The table is never split, because its parts would not
 *  remember why they need a rewrite. */
static void pick_compression(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out)
{
    for (uint32_t level = KVI_LSM_LEVELS; level-- > 0;)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file **f = &v->level[level].files[i];
            int compression = due_compression(p, *f);

            if (compression == 0 || (*f)->size > p->limits.max_bytes ||
                atomic_load(&(*f)->incomplete))
                continue;
            kvi_lsm_pick_rewrite(level, (kvi_lsm_run){f, 1}, out);
            out->compression = compression;
            return;
        }
}

/** Picks the oldest table that is due to be re-encrypted with the newest secret. The new table must
 *  fit into the disk space beyond the reserve, because a checkpoint may keep the old file, and then
 *  the rewrite frees nothing. */
static void pick_conversion(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out)
{
    uint64_t below = p->convert_below;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file **f = &v->level[level].files[i];
            /* The encrypted size: each page gets a nonce and a tag, and two blocks may be padded to
             * a page. */
            uint64_t bytes = (*f)->size + (*f)->size / 64 + UINT64_C(2) * KVI_CRYPT_PAGE_LEN;

            if ((*f)->number >= below || bytes > p->free_bytes || atomic_load(&(*f)->incomplete))
                continue;
            kvi_lsm_pick_rewrite(level, (kvi_lsm_run){f, 1}, out);
            out->converts = true;
            below = (*f)->number;
        }
}

bool kvi_lsm_policy_pick_for_ranges(const kvi_lsm_policy *p, const kvi_version *v,
                                    kvi_lsm_pick *out)
{
    search s = {.p = p, .v = v, .best = out, .worth = -1};

    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    judge_ranges(&s, true);
    return out->level != KVI_LSM_PICK_NONE;
}

uint64_t kvi_lsm_policy_pick(const kvi_lsm_policy *p, const kvi_version *v, kvi_lsm_pick *out)
{
    uint64_t free_percent = p->free_bytes / (kvi_version_bytes(v) / 100 + 1);
    bool crowded = kvi_lsm_tables_are_many(v, p->shape) || p->limits.table_bytes > 0;
    search s = {
        .p = p,
        .v = v,
        .oldest_seq = kvi_lsm_retention_first_reader(p->readers, 0),
        .replaced_percent =
            kvi_min_u64(p->shape->overwrite_percent, kvi_max_u64(free_percent, TIGHT_PERCENT)),
        .full = v->level[0].count >= p->level0_full,
        .best = out,
        .worth = -1,
        .read_due = UINT64_MAX,
    };

    *out = (kvi_lsm_pick){.level = KVI_LSM_PICK_NONE};
    if (kvi_lsm_pick_move(v, out))
        return UINT64_MAX;
    for (uint32_t level = KVI_LSM_LAST_LEVEL; level > 0; level--) {
        judge_level(&s, level);
        if (crowded)
            offer_join(&s, level);
    }
    if (v->level[0].count > 0)
        judge_level0(&s);
    /* Compacting a full level 0 has priority over range deletes. Otherwise the rewrites for a wide
     * range delete would throttle writers. */
    if (!s.full || out->level == KVI_LSM_PICK_NONE)
        judge_ranges(&s, false);
    if (out->level == KVI_LSM_PICK_NONE)
        pick_compression(p, v, out);
    if (p->convert_below > 0 && out->level == KVI_LSM_PICK_NONE)
        pick_conversion(p, v, out);
    return s.read_due;
}
