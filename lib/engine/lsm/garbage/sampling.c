/*
 * Sampling tables for garbage; see sampling.h.
 */
#include "engine/lsm/sampling.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/entry.h"
#include "engine/lsm/policy/retention.h"
#include "engine/lsm/range_read.h"
#include "system/base/check.h"
#include "system/base/hash.h"

#define STEP_BYTES  (1u << 20)
#define POINT_BYTES (16u << 10) /* one sample costs as much as compacting this many bytes */

/** The entry at a sampled byte position of a table. */
typedef struct sample {
    kvi_buf key;
    uint64_t seq;
    uint64_t reader_seq; /* sequence of the oldest reader that could see the entry */
    size_t bytes;
    int64_t expires_ms; /* 0: never */
    bool garbage, expired;
    double end; /* where the entry ends, as a fraction of its table's bytes */
} sample;

/* --- one entry ---------------------------------------------------------------------------- */

/** Fills e from the cursor's entry, and decides whether the entry's own table shows that the entry
 *  is garbage: deleted, expired or overwritten. Moves the cursor. */
static int judge_in_table(kvi_cursor *c, const kvi_lsm_retention *readers, sample *e)
{
    kvi_lsm_content content = {.expires_ms = 0};
    int err = kvi_buf_set(&e->key, c->key.data, c->key.len);

    e->seq = kvi_tag_seq(c->tag);
    e->reader_seq = kvi_lsm_retention_first_reader(readers, e->seq);
    e->bytes = c->key.len + c->value.len;
    if (!err)
        err =
            kvi_lsm_entry_open(c->tag, c->value, kvi_lsm_retention_time(readers, e->seq), &content);
    if (err && err != KV_ENOTFOUND)
        return err;
    e->expires_ms = content.expires_ms;
    /* While an older snapshot exists, the key of an expired value stays as a tombstone. So the
     * entry is garbage only if its value is larger than its key. */
    e->garbage = err == KV_ENOTFOUND && (e->seq <= kvi_lsm_retention_first_reader(readers, 0) ||
                                         c->value.len > c->key.len);
    e->expired = e->garbage && kvi_tag_kind(c->tag) == KVI_KIND_PUT_EXPIRING;
    if (e->garbage)
        return KV_OK;
    err = c->ops->seek(c, kvi_buf_slice(&e->key), KVI_TAG_SEEK(e->reader_seq));
    e->garbage = !err && c->valid && kvi_tag_seq(c->tag) > e->seq &&
                 kvi_slice_eq(c->key, kvi_buf_slice(&e->key));
    return err;
}

static int read_sample(kvi_lsm *l, kvi_version_file *f, double share,
                       const kvi_lsm_retention *readers, sample *e)
{
    kvi_lsm_table *t;
    kvi_cursor *c;
    int err = kvi_lsm_tables_pin(&l->tables, f, &t);

    if (err)
        return err;
    err = kvi_sst_table_cursor(t->table, KVI_SST_ONE_PASS, &c);
    if (!err) {
        err = kvi_sst_table_cursor_seek_share(c, share, &e->end);
        if (!err && c->valid)
            err = judge_in_table(c, readers, e);
        c->ops->close(c);
    }
    kvi_lsm_table_unref(t);
    return err;
}

static bool memtable_hides(const kvi_memtable *m, const sample *e)
{
    kvi_slice key = kvi_buf_slice(&e->key), value;
    uint64_t tag;

    return kvi_memtable_get(m, key, kvi_memtable_hash(key), KVI_TAG_SEEK(e->reader_seq), &tag,
                            &value) &&
           kvi_tag_seq(tag) > e->seq;
}

/** Sets e->garbage if the table f has a newer entry of the key that is visible at e->reader_seq. */
static int judge_by_table(kvi_lsm *l, kvi_version_file *f, sample *e)
{
    kvi_slice key = kvi_buf_slice(&e->key);
    kvi_sst_get_info info = {.outside = true};
    kvi_sst_found found;
    kvi_lsm_table *t;
    int err;

    if (f->seq_max <= e->seq || f->seq_min > e->reader_seq || kvi_slice_cmp(key, f->smallest) < 0 ||
        kvi_slice_cmp(key, f->largest) > 0 || atomic_load(&f->incomplete))
        return KV_OK;
    err = kvi_lsm_tables_get(&l->tables, f, false, &t);
    if (err)
        return err;
    err = kvi_sst_table_get(t->table, key, kvi_hash64(key.data, key.len, l->sst.filter_seed),
                            KVI_TAG_SEEK(e->reader_seq), KVI_SST_WAIT_ALWAYS, &found, &info);
    kvi_lsm_table_unref(t);
    if (err || !found.found)
        return err;
    e->garbage = kvi_tag_seq(found.tag) > e->seq;
    if (found.owned)
        kvi_sst_block_unref(found.block);
    return KV_OK;
}

/** Sets e->garbage if newer data hides the entry e of the table `own`: a memtable, a range
 *  tombstone, or a table above `own`. */
static int judge_by_newer(kvi_lsm *l, const kvi_version_file *own, sample *e)
{
    kvi_epoch_section section = kvi_epoch_enter(l->epoch);
    const kvi_lsm_view *view = atomic_load(&l->view);
    kvi_version *v = view->version;
    kvi_slice key = kvi_buf_slice(&e->key);
    bool above = true;
    int err = KV_OK;

    e->garbage =
        memtable_hides(view->mem, e) || kvi_lsm_ranges_hide(view, key, e->seq, e->reader_seq) > 0;
    for (uint32_t i = 0; i < view->imm_count && !e->garbage; i++)
        e->garbage = memtable_hides(view->imm[i], e);
    kvi_version_ref(v);
    kvi_epoch_leave(l->epoch, section);
    for (uint32_t level = 0; above && level < KVI_LSM_LEVELS; level++) {
        uint32_t at = level == 0 ? 0 : kvi_version_find(v, level, key);
        uint32_t end = level == 0 || at == v->level[level].count ? v->level[level].count : at + 1;

        for (; above && at < end; at++) {
            above = !err && !e->garbage && v->level[level].files[at] != own;
            if (above)
                err = judge_by_table(l, v->level[level].files[at], e);
        }
    }
    kvi_version_unref(v);
    return err;
}

static int take_sample(kvi_lsm *l, kvi_version_file *f, double share,
                       const kvi_lsm_retention *readers, sample *e)
{
    int err = KV_OK;

    *e = (sample){.key = e->key, .end = 1};
    if (!atomic_load(&f->incomplete))
        err = read_sample(l, f, share, readers, e);
    /* The entry has expired, and only a snapshot still sees it. */
    if (e->expires_ms != 0 && e->expires_ms <= readers->now_ms) {
        kvi_lsm_garbage_watch_expiry(&l->garbage, e->expires_ms);
        e->expires_ms = 0;
    }
    if (!err && e->bytes > 0 && !e->garbage)
        err = judge_by_newer(l, f, e);
    return kvi_sst_is_damage(err) ? KV_OK : err;
}

/* --- the points --------------------------------------------------------------------------- */

void kvi_lsm_sampling_begin(kvi_lsm_sampling *s, uint32_t points)
{
    s->points = points;
    s->seen = s->garbage = s->expired = s->expiry_count = 0;
}

/** Returns the position of the next sample, as a fraction of all bytes. The bytes are divided into
 *  equal intervals, with one sample at a random place in each. So no regular pattern of values can
 *  hide between the samples. */
static double next_point(const kvi_lsm_sampling *s)
{
    return (s->seen + (double)(uint16_t)kvi_mix64(s->draws + 1) / (UINT16_MAX + 1)) / s->points;
}

/** Treats all tables as laid end to end, and returns the table that contains the offset `byte`.
 *  Sets *before to the offset at which that table begins. */
static kvi_version_file *table_at(const kvi_version *v, uint64_t byte, uint64_t *before)
{
    uint32_t level = 0, at = 0;

    for (*before = 0; byte - *before >= v->level[level].bytes; level++) {
        KVI_ASSERT(level + 1 < KVI_LSM_LEVELS);
        *before += v->level[level].bytes;
    }
    for (; byte - *before >= v->level[level].files[at]->size; at++)
        *before += v->level[level].files[at]->size;
    return v->level[level].files[at];
}

static void note_expiry(kvi_lsm_sampling *s, int64_t expires_ms)
{
    uint32_t at = s->expiry_count;

    if (at < KVI_LSM_SAMPLING_EXPIRIES)
        s->expiry_count++;
    else if (s->expiries_ms[--at] <= expires_ms)
        return;
    for (; at > 0 && s->expiries_ms[at - 1] > expires_ms; at--)
        s->expiries_ms[at] = s->expiries_ms[at - 1];
    s->expiries_ms[at] = expires_ms;
}

/** Counts the entry e for the next sample point, and for all further points below `end`. So a large
 *  value is read once, however many points lie in it. */
static void count_points(kvi_lsm_sampling *s, const sample *e, double end)
{
    do {
        s->seen++;
        s->draws++;
        s->garbage += e->garbage;
        s->expired += e->expired;
        if (!e->garbage && e->expires_ms != 0)
            note_expiry(s, e->expires_ms);
    } while (!kvi_lsm_sampling_is_done(s) && next_point(s) < end);
}

int kvi_lsm_sampling_step(kvi_lsm_sampling *s, kvi_lsm *l, const kvi_version *v,
                          kvi_version_file *only, const kvi_lsm_retention *readers)
{
    uint64_t all = only ? only->size : kvi_version_bytes(v), most = kvi_lsm_slice(l, STEP_BYTES);
    sample e;
    int err = KV_OK;

    KVI_ASSERT(all > 0);
    kvi_buf_init(&e.key, l->mem);
    for (uint64_t spent = 0; !err && !kvi_lsm_sampling_is_done(s) && spent < most;
         spent += POINT_BYTES + e.bytes) {
        uint64_t byte = kvi_min_u64((uint64_t)(next_point(s) * (double)all), all - 1), before = 0;
        kvi_version_file *f = only ? only : table_at(v, byte, &before);

        err = take_sample(l, f, (double)(byte - before) / (double)f->size, readers, &e);
        if (!err)
            count_points(s, &e, ((double)before + e.end * (double)f->size) / (double)all);
    }
    kvi_buf_deinit(&e.key);
    return err;
}
