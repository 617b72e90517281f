/*
 * A salvage may put all tables that it finds into one version, with their levels out of order. This
 * file restores the order; see salvage.h.
 *
 * Merges all tables by key and sequence, like a compaction. The new tables are the whole store, so
 * deletes and hidden entries are dropped.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/files/output.h"
#include "engine/lsm/policy/retention.h"
#include "engine/lsm/tables/merge.h"
#include "system/base/check.h"

#define LEVEL (KVI_LSM_LEVELS - 1) /* level of the new tables */

typedef struct rewrite {
    kvi_lsm *l;
    kvi_cursor *input;
    kvi_lsm_retention retention;
    kvi_lsm_output output;
    kvi_version_edit edit; /* adds the new tables */
    kvi_buf last_key;      /* the key most recently read from the input */
    uint64_t last_seq;     /* sequence of the last entry; 0: there was none */
} rewrite;

static bool nothing_beneath(void *user, kvi_slice key)
{
    (void)user;
    (void)key;
    return false;
}

static int open_sources(kvi_lsm *l, const kvi_version *v, kvi_cursor **sources, uint32_t *count)
{
    int r = KV_OK;

    for (uint32_t i = 0; r == KV_OK && i < v->level[0].count; i++) {
        r = kvi_lsm_tables_cursor(&l->tables, v->level[0].files[i], KVI_SST_SKIP_DAMAGED,
                                  &sources[*count]);
        *count += r == KV_OK;
    }
    for (uint32_t level = 1; r == KV_OK && level < KVI_LSM_LEVELS; level++) {
        if (v->level[level].count == 0)
            continue;
        r = kvi_lsm_level_cursor(&l->tables, v->level[level].files, v->level[level].count,
                                 KVI_SST_SKIP_DAMAGED, &sources[*count]);
        *count += r == KV_OK;
    }
    return r;
}

static int open_input(kvi_lsm *l, const kvi_version *v, kvi_cursor **out)
{
    uint32_t count = 0;
    kvi_cursor **sources =
        kvi_mem_zalloc(l->mem, (size_t)v->level[0].count + KVI_LSM_LEVELS, sizeof *sources);
    int r;

    if (!sources)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to merge the tables");
    r = open_sources(l, v, sources, &count);
    if (r == KV_OK)
        r = kvi_lsm_merge_cursor(l->mem, sources, count, out); /* a failure closes sources */
    else
        for (uint32_t i = 0; i < count; i++)
            sources[i]->ops->close(sources[i]);
    kvi_mem_free(l->mem, sources);
    return r < 0 ? r : (*out)->ops->first(*out);
}

static int close_output(rewrite *w)
{
    kvi_version_file *f;
    int r = kvi_lsm_output_finish(&w->output, &f);

    if (r < 0)
        return r;
    /* The file will be deleted, unless the edit that adds it reaches the manifest. */
    atomic_store(&f->doomed, true);
    return kvi_version_edit_add(&w->edit, LEVEL, f);
}

static int write_entry(rewrite *w, kvi_slice key, uint64_t tag, kvi_slice value, bool same_key)
{
    int r = KV_OK;

    if (w->output.lsm && !same_key &&
        kvi_sst_builder_size(w->output.builder) >= w->l->shape.table_bytes)
        r = close_output(w);
    if (r == KV_OK && !w->output.lsm)
        r = kvi_lsm_output_open(&w->output, w->l, LEVEL);
    return r < 0 ? r : kvi_lsm_output_add(&w->output, key, tag, value);
}

/** Writes the current entry of the input. Two tables may have the same entry, if one was compacted
 *  into the other. */
static int take_entry(rewrite *w)
{
    kvi_slice key = w->input->key, value = w->input->value;
    uint64_t tag = w->input->tag, seq = kvi_tag_seq(tag);
    bool same_key = w->last_seq > 0 && kvi_slice_eq(key, kvi_buf_slice(&w->last_key)), keep;
    int r;

    if (same_key && seq == w->last_seq)
        return KV_OK;
    if (!kvi_kind_known(kvi_tag_kind(tag)))
        return kvi_error_set(
            KV_EFORMAT,
            "a table has an entry of a kind that this libkv does not support: use a newer version");
    r = kvi_lsm_retention_check(&w->retention, key, &tag, &value, &keep);
    if (r == KV_OK && keep)
        r = write_entry(w, key, tag, value, same_key);
    if (r == KV_OK)
        r = kvi_buf_set(&w->last_key, key.data, key.len);
    w->last_seq = seq;
    return r;
}

static int merge_all(rewrite *w, const kvi_version *v)
{
    int r = kvi_lsm_retention_init(&w->retention, w->l, nothing_beneath, NULL);

    w->retention.ranges = v->ranges;
    if (r == KV_OK)
        r = open_input(w->l, v, &w->input);
    while (r == KV_OK && w->input->valid) {
        r = take_entry(w);
        if (r == KV_OK)
            r = w->input->ops->next(w->input);
    }
    if (r == KV_OK && w->output.lsm)
        r = close_output(w);
    return r;
}

static int replace(rewrite *w, kvi_version **version)
{
    kvi_version *empty, *next;
    int r = kvi_version_new(w->l->mem, &empty);

    if (r < 0)
        return r;
    r = kvi_version_apply(empty, &w->edit, &next);
    kvi_version_unref(empty);
    if (r < 0)
        return r;
    kvi_lsm_salvage_log_losses(w->l, *version, NULL);
    /* No version refers to the old tables any more. */
    kvi_lsm_disk_space_sub(w->l, kvi_version_bytes(*version));
    kvi_version_unref(*version);
    *version = next;
    w->l->salvage.mixed = w->l->sst.ignore_filters = false;
    return KV_OK;
}

int kvi_lsm_salvage_merge(kvi_lsm *l, kvi_version **version)
{
    rewrite w = {.l = l};
    int r;

    kvi_version_edit_init(&w.edit, l->mem);
    kvi_buf_init(&w.last_key, l->mem);
    l->sst.damaged = kvi_lsm_salvage_note_table;
    r = merge_all(&w, *version);
    if (w.input)
        w.input->ops->close(w.input);
    if (r == KV_OK)
        r = replace(&w, version);
    l->sst.damaged = kvi_lsm_damage_report;
    kvi_lsm_output_abandon(&w.output);
    atomic_store(&l->disk_space.building[KVI_LSM_BUILDING_COMPACTION], 0);
    kvi_lsm_retention_deinit(&w.retention);
    kvi_version_edit_deinit(&w.edit);
    kvi_buf_deinit(&w.last_key);
    return r;
}
