/*
 * Estimates the keys and bytes in a range (kvi_lsm_estimate()).
 *
 * 1. The range is split at the bounds of range tombstones. In each resulting part, data does not
 *    count if it is older than the newest tombstone over that part.
 * 2. Memtables are sampled. A table counts by the share of its blocks that the part covers. If the
 *    part covers few blocks, their entries are counted instead.
 * 3. Each delete cancels one older put. But a delete in a memtable may have replaced its put in the
 *    same memtable already. So such deletes cancel at most as many puts as the older data has.
 */
#include "engine/lsm/engine.h"

/* If a range has fewer blocks than this, its entries are counted, because an estimate by blocks is
 * wrong by up to one block. */
#define BLOCKS_COUNTED 16u
#define SETS           (KVI_LSM_FULL_MAX + 2)

typedef struct part {
    kvi_slice from, to;
    /* Sequence of the newest range tombstone that covers this part of the range; 0: none. */
    uint64_t hidden_seq;
    double puts, deletes, bytes;
} part;

static void add_sample(void *user, uint64_t tag, size_t bytes, uint64_t weight)
{
    part *p = user;

    if (kvi_tag_seq(tag) < p->hidden_seq)
        return;
    *(kvi_tag_kind(tag) == KVI_KIND_DELETE ? &p->deletes : &p->puts) += (double)weight;
    p->bytes += (double)bytes * (double)weight;
}

static void add_share(part *p, const kvi_version_file *f, double share)
{
    p->puts += share * (double)(f->entries - f->deletes);
    p->deletes += share * (double)f->deletes;
    p->bytes += share * (double)f->size;
}

static int add_entries(part *p, const kvi_version_file *f, kvi_sst_table *table)
{
    size_t bytes = (size_t)(f->size / kvi_max_u64(f->entries, 1));
    kvi_cursor *c;
    int err = kvi_sst_table_cursor(table, KVI_SST_SKIP_DAMAGED, &c);

    if (err)
        return err;
    for (err = c->ops->seek(c, p->from, KVI_TAG_NEWEST);
         !err && c->valid && kvi_slice_cmp(c->key, p->to) < 0; err = c->ops->next(c))
        add_sample(p, c->tag, bytes, 1);
    c->ops->close(c);
    return err;
}

static int add_table(kvi_lsm *l, part *p, kvi_version_file *f)
{
    uint32_t first, end, all;
    kvi_lsm_table *t;
    int err;

    if (f->seq_max < p->hidden_seq || kvi_slice_cmp(f->largest, p->from) < 0 ||
        kvi_slice_cmp(f->smallest, p->to) >= 0)
        return KV_OK;
    if (kvi_slice_cmp(f->smallest, p->from) >= 0 && kvi_slice_cmp(f->largest, p->to) < 0) {
        add_share(p, f, 1);
        return KV_OK;
    }
    err = kvi_lsm_tables_pin(&l->tables, f, &t);
    if (err)
        return err;
    err = kvi_sst_table_blocks_before(t->table, p->from, &first, &all);
    if (!err)
        err = kvi_sst_table_blocks_before(t->table, p->to, &end, &all);
    /* If the range has few blocks, counts its entries instead of estimating. That includes the case
     * end < first: the second of the two block lookups may have found damage, and numbered the
     * blocks differently. */
    if (!err && end < first + BLOCKS_COUNTED)
        err = add_entries(p, f, t->table);
    else if (!err)
        add_share(p, f, (double)(end - first) / all);
    kvi_lsm_table_unref(t);
    return err;
}

static void add_memtable(part *p, const kvi_memtable *m)
{
    double older_puts = p->puts;

    kvi_memtable_sample(m, p->from, p->to, add_sample, p);
    if (p->deletes > older_puts)
        p->deletes = older_puts;
}

static int add_part(kvi_lsm *l, const kvi_lsm_view *v, part *p)
{
    int err = KV_OK;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++) {
        kvi_version_file **files = v->version->level[level].files;
        uint32_t i = level == 0 ? 0 : kvi_version_find(v->version, level, p->from);

        for (; !err && i < v->version->level[level].count &&
               (level == 0 || kvi_slice_cmp(files[i]->smallest, p->to) < 0);
             i++)
            err = add_table(l, p, files[i]);
    }
    for (uint32_t i = v->imm_count; i-- > 0;)
        add_memtable(p, v->imm[i]);
    add_memtable(p, v->mem);
    return err;
}

/* Shortens the key range p so that it ends at the next bound of a range tombstone. Sets hidden_seq
 * to the sequence of the newest tombstone that covers p. */
static void cut(part *p, kvi_range_tombstones *const sets[SETS])
{
    for (unsigned i = 0; i < SETS; i++)
        for (const kvi_range_tombstones *s = sets[i]; s; s = s->older) {
            uint32_t place = kvi_range_tombstones_fragment(s, p->from, 0);

            p->hidden_seq =
                kvi_max_u64(p->hidden_seq, kvi_range_tombstones_newest(s, place, KVI_SEQ_MAX));
            if (place < s->edge_count && kvi_slice_cmp(s->edges[place], p->to) < 0)
                p->to = s->edges[place];
        }
}

int kvi_lsm_estimate(kvi_lsm *l, const kvi_lsm_bounds *b, uint64_t *keys, uint64_t *bytes)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    kvi_lsm_view *v = atomic_load(&l->view);
    kvi_range_tombstones *sets[SETS] = {kvi_memtable_ranges(v->mem), v->version->ranges};
    double key_sum = 0, byte_sum = 0;
    part p = {.to = b->from};
    int err = KV_OK;

    kvi_lsm_view_ref(v);
    for (uint32_t i = 0; i < v->imm_count; i++)
        sets[2 + i] = kvi_memtable_ranges(v->imm[i]);
    for (unsigned i = 0; i < SETS; i++)
        kvi_range_tombstones_ref(sets[i]);
    kvi_epoch_leave(l->epoch, section);
    while (!err && kvi_slice_cmp(p.to, b->to) < 0) {
        p = (part){.from = p.to, .to = b->to};
        cut(&p, sets);
        err = add_part(l, v, &p);
        key_sum += p.puts - p.deletes;
        byte_sum += p.bytes;
    }
    for (unsigned i = 0; i < SETS; i++)
        kvi_range_tombstones_unref(sets[i]);
    kvi_lsm_view_unref(v);
    if (err)
        return err;
    *keys = (uint64_t)key_sum;
    *bytes = (uint64_t)byte_sum;
    return KV_OK;
}
