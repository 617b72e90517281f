/*
 * Estimating the bytes that range tombstones hide; see the header for the contract.
 */
#include "engine/lsm/background/range_estimate.h"

#include "engine/lsm/engine.h"

/* Amounts of work. Each is given as the number of bytes that a compaction could merge in the same
 * time. */
#define STEP_BYTES    (1u << 20)
#define LOOKUP_BYTES  (4u << 10)
#define COMPARE_BYTES 8u

/** Returns a mask with one bit for each of the table's evenly spread sample points. A bit is set if
 *  the block at that point ends within the range. */
static uint64_t points_within(const kvi_sst_table *table, const kvi_version_file *f,
                              const kvi_range_tombstone *range)
{
    uint32_t first, end, all;
    uint64_t points = 0;

    if (kvi_sst_table_blocks_before(table, range->from, &first, &all) < 0 ||
        kvi_sst_table_blocks_before(table, range->to, &end, &all) < 0)
        return 0;
    if (kvi_slice_cmp(f->largest, range->to) < 0)
        end = all;
    for (uint64_t i = 0; first < end && i < KVI_VERSION_FILE_POINTS; i++) {
        uint64_t block = (2 * i + 1) * all / 2 / KVI_VERSION_FILE_POINTS;

        points |= (uint64_t)(first <= block && block < end) << i;
    }
    return points;
}

/** Returns whether the tombstone hides the table's first entry within the tombstone's range. The
 *  table's index cannot tell whether the entries are older than the tombstone, so without this
 *  check each session would rewrite the same tables again. */
static bool hides_first_entry(kvi_sst_table *table, const kvi_range_tombstone *range)
{
    kvi_cursor *c;
    bool hides;

    if (kvi_sst_table_cursor(table, KVI_SST_ONE_PASS, &c) < 0)
        return false;
    hides = c->ops->seek(c, range->from, KVI_TAG_SEEK(range->seq)) == KV_OK && c->valid &&
            kvi_slice_cmp(c->key, range->to) < 0 && kvi_tag_seq(c->tag) < range->seq;
    c->ops->close(c);
    return hides;
}

/** Adds a range tombstone to the estimate of how much of table f is hidden. Returns the amount of
 *  work done. */
static uint64_t add_tombstone(kvi_lsm *l, kvi_version_file *f, const kvi_range_tombstone *range)
{
    kvi_lsm_table *t;
    uint64_t points;

    f->hidden.seq = range->seq;
    if (kvi_slice_cmp(f->smallest, range->to) >= 0 || kvi_slice_cmp(f->largest, range->from) < 0)
        return COMPARE_BYTES;
    f->hidden.tombstones++;
    if (atomic_load(&f->incomplete) || kvi_lsm_tables_pin(&l->tables, f, &t) < 0)
        return LOOKUP_BYTES;
    points = points_within(t->table, f, range) & ~f->hidden.points;
    if (points != 0 && hides_first_entry(t->table, range))
        f->hidden.points |= points;
    kvi_lsm_table_unref(t);
    return LOOKUP_BYTES;
}

bool kvi_lsm_ranges_estimate(kvi_lsm *l, const kvi_version *v, const kvi_lsm_retention *readers)
{
    uint64_t most = kvi_lsm_slice(l, STEP_BYTES), work = 0;

    for (uint32_t level = 0; v->ranges && level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file *f = v->level[level].files[i];
            uint64_t known = kvi_max_u64(kvi_max_u64(f->seq_min, f->cleared_seq), f->hidden.seq);
            uint32_t end = kvi_range_tombstones_upto(
                v->ranges, kvi_lsm_retention_first_reader(readers, f->seq_min));

            for (uint32_t at = kvi_range_tombstones_upto(v->ranges, known); at < end; at++) {
                if (work >= most)
                    return false;
                kvi_lsm_count(&l->stats.range_checks, 1);
                work += add_tombstone(l, f, kvi_range_tombstones_at(v->ranges, at));
            }
        }
    return true;
}
