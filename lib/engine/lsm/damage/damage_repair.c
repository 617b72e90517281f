/*
 * Removes a table with missing ranges, after the node has fetched the data of these ranges from
 * other replicas, and written it again; see damage.h.
 *
 * The readable entries of the table are copied. A get of a key in a missing range stops at this
 * table with an error, unless the key has a newer version. A key that has no newer version after
 * the repair is on no other replica: it was deleted, or the lost version was never acknowledged.
 * Older versions of the key, in this table or beneath, must not reappear. So a delete is written to
 * hide them. The sequence of that delete is above those of the older versions, and not above that
 * of the lost one.
 */
#include "engine/lsm/damage.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/files/output.h"
#include "engine/lsm/tables/merge.h"
#include "engine/manifest/file_names.h"
#include "engine/sstable/table_salvage.h"
#include "system/base/check.h"

typedef struct ending {
    kvi_lsm_damage_work *w;
    kvi_sst_table_salvage left;
    bool fresh;          /* the repair has met a damaged block that was not known to be lost */
    uint32_t block;      /* next block to read; left.entries is a cursor over the block before it */
    kvi_cursor *beneath; /* cursor over everything older than the table */
    kvi_buf key, value;  /* the current key, and a buffer for values that are not needed */
    kvi_lsm_output output;
    kvi_version_edit edit;
} ending;

/* --- readable entries of the table -------------------------------------------------------- */

/* At the end of a block, moves to the first entry of the next readable one. */
static int cross(ending *e)
{
    int err = KV_OK;

    while (!err && !e->left.entries.c.valid && e->block < kvi_sst_table_salvage_blocks(&e->left)) {
        err = kvi_sst_table_salvage_read(&e->left, e->block);
        if (err == KV_ECORRUPT && kvi_sst_table_salvage_is_lost(&e->left, e->block))
            err = KV_OK;
        e->fresh = err == KV_ECORRUPT;
        e->block++;
    }
    return err;
}

static int next_own(ending *e)
{
    int err = kvi_sst_block_cursor_next(&e->left.entries);

    return err ? err : cross(e);
}

static int open_beneath(ending *e)
{
    const kvi_lsm_damage_work *w = e->w;
    const kvi_version *v = w->version;
    kvi_lsm_tables *t = &w->l->tables;
    kvi_cursor **sources =
        kvi_mem_zalloc(w->l->mem, v->level[0].count + KVI_LSM_LEVELS, sizeof(kvi_cursor *));
    uint32_t count = 0;
    int err = KV_OK;

    if (!sources)
        return kvi_error_set(KV_ENOMEM,
                             "cannot allocate memory to read the tables below a damaged one");
    for (uint32_t i = w->at + 1; w->level == 0 && !err && i < v->level[0].count; i++)
        if (kvi_version_files_overlap(v->level[0].files[i], w->f)) {
            err = kvi_lsm_tables_cursor(t, v->level[0].files[i], KVI_SST_BYPASS_CACHE,
                                        &sources[count]);
            count += err == KV_OK;
        }
    for (uint32_t level = w->level + 1; !err && level < KVI_LSM_LEVELS; level++) {
        uint32_t first = kvi_version_find(v, level, w->f->smallest), end = first;

        while (end < v->level[level].count &&
               kvi_version_files_overlap(v->level[level].files[end], w->f))
            end++;
        if (end == first)
            continue;
        err = kvi_lsm_level_cursor(t, v->level[level].files + first, end - first,
                                   KVI_SST_BYPASS_CACHE, &sources[count]);
        count += err == KV_OK;
    }
    if (!err)
        err = kvi_lsm_merge_cursor(w->l->mem, sources, count, &e->beneath);
    else
        for (uint32_t i = 0; i < count; i++)
            sources[i]->ops->close(sources[i]);
    kvi_mem_free(w->l->mem, sources);
    return err ? err : e->beneath->ops->seek(e->beneath, w->f->smallest, KVI_TAG_NEWEST);
}

static bool has_beneath(const ending *e)
{
    return e->beneath->valid && kvi_slice_cmp(e->beneath->key, e->w->f->largest) <= 0;
}

/* --- one key at a time -------------------------------------------------------------------- */

/* Sets e->key to the lowest remaining key, and *any to whether there is one. */
static int next_key(ending *e, bool *any)
{
    const kvi_cursor *own = &e->left.entries.c, *beneath = e->beneath;
    const kvi_cursor *least = own->valid ? own : NULL;

    if (has_beneath(e) && (!least || kvi_slice_cmp(beneath->key, own->key) < 0))
        least = beneath;
    *any = least != NULL;
    return least ? kvi_buf_set(&e->key, least->key.data, least->key.len) : KV_OK;
}

static bool is_on_key(const ending *e, const kvi_cursor *c)
{
    return c->valid && kvi_slice_eq(c->key, kvi_buf_slice(&e->key));
}

/* Sets *hidden if the key's newest version may have been lost. Two conditions must hold for that.
 * First, the damaged table may have had a version that is newer than all readable versions in that
 * table and in older ones. Second, no newer table has the key. Sets *seq to the sequence of the
 * delete that replaces the lost version. */
static int is_hidden(ending *e, uint64_t *seq, bool *hidden)
{
    const kvi_version_file *f = e->w->f;
    uint64_t newest = 0;
    kvi_lsm_value v = {.seq = 0};
    /* Reads at the highest sequence that the table can have: at a lower sequence, the index search
     * could skip the block that had the lost version. */
    const kvi_lsm_get g = {kvi_buf_slice(&e->key), f->seq_max, INT64_MIN, false};
    int err;

    if (is_on_key(e, &e->left.entries.c))
        newest = kvi_tag_seq(e->left.entries.c.tag);
    if (is_on_key(e, e->beneath))
        newest = kvi_max_u64(newest, kvi_tag_seq(e->beneath->tag));
    *seq = kvi_max_u64(f->seq_min, newest + 1);
    *hidden = false;
    if (*seq > f->seq_max)
        return KV_OK;
    err = kvi_lsm_get_value(e->w->l, &g, &e->value, &v);
    kvi_lsm_value_release(&v);
    *hidden = err == KV_ECORRUPT;
    return err == KV_ECORRUPT || err == KV_ENOTFOUND ? KV_OK : err;
}

static int put(ending *e, uint64_t tag, kvi_slice value)
{
    int err = KV_OK;

    if (!e->output.lsm) {
        err = kvi_lsm_output_open(&e->output, e->w->l, e->w->level);
        e->output.work = KVI_LSM_BUILDING_COMPACTION;
    }
    return err ? err : kvi_lsm_output_add(&e->output, kvi_buf_slice(&e->key), tag, value);
}

static int take_key(ending *e)
{
    const kvi_cursor *own = &e->left.entries.c;
    uint64_t seq;
    bool hidden;
    int err = is_hidden(e, &seq, &hidden);

    if (!err && hidden)
        err = put(e, kvi_tag(seq, KVI_KIND_DELETE), kvi_slice_of(NULL, 0));
    while (!err && is_on_key(e, own)) {
        if (!hidden)
            err = put(e, own->tag, own->value);
        if (!err)
            err = next_own(e);
    }
    while (!err && is_on_key(e, e->beneath))
        err = e->beneath->ops->next(e->beneath);
    return err;
}

/* --- installing the change ---------------------------------------------------------------- */

static int replace(ending *e)
{
    kvi_lsm *l = e->w->l;
    kvi_version_file *f = NULL;
    int err = kvi_version_edit_remove(&e->edit, e->w->level, e->w->f->number);

    if (!err && e->output.lsm)
        err = kvi_lsm_output_finish(&e->output, &f);
    if (!err && f) {
        atomic_store(&f->doomed, true); /* deleted unless it gets installed */
        err = kvi_version_edit_add(&e->edit, e->w->level, f);
    }
    if (!err)
        err = kvi_lsm_dir_sync_added(l, &e->edit);
    if (err)
        return err;
    return kvi_lsm_install(l, &e->edit, false);
}

static int rewrite(ending *e)
{
    bool any = true;
    int err = open_beneath(e);

    if (!err)
        err = cross(e);
    while (!err && any) {
        err = next_key(e, &any);
        if (!err && any)
            err = take_key(e);
    }
    return err ? err : replace(e);
}

int kvi_lsm_damage_repair(kvi_lsm_damage_work *w, bool *again)
{
    ending e = {.w = w};
    kvi_lsm *l = w->l;
    kvi_file_name name;
    const kvi_sst_built recorded = kvi_lsm_file_recorded(w->f);
    int err = KV_ECORRUPT;

    if (w->file)
        err = kvi_sst_table_salvage_open(&e.left, &l->sst, w->file, w->f->number, &recorded);
    *again = err == KV_ECORRUPT;
    if (err)
        return err;
    kvi_buf_init(&e.key, l->mem);
    kvi_buf_init(&e.value, l->mem);
    kvi_version_edit_init(&e.edit, l->mem);
    err = rewrite(&e);
    if (!err) {
        kvi_lsm_count(&l->damage.repaired, 1);
        kvi_file_name_table(name, w->f->number);
        kvi_os_log(&l->env, KV_LOG_INFO, "damage-mended", kvi_log_text("file", name));
    }
    kvi_lsm_output_abandon(&e.output);
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_COMPACTION], 0);
    kvi_version_edit_deinit(&e.edit);
    if (e.beneath)
        e.beneath->ops->close(e.beneath);
    kvi_sst_table_salvage_close(&e.left);
    kvi_buf_deinit(&e.key);
    kvi_buf_deinit(&e.value);
    *again = e.fresh;
    return err;
}
