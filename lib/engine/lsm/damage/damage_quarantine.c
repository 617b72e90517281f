/*
 * Quarantines a damaged table; see damage.h.
 *
 * The table is split into three tables of the same level: the keys before the first damaged block,
 * the keys from the first to the last damaged block, and the keys after them. Only the middle table
 * has missing ranges. So that table is small, and blocks few compactions. All versions of a key go
 * to the same table.
 */
#include "engine/lsm/damage.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/files/output.h"
#include "engine/manifest/file_names.h"
#include "engine/sstable/table_salvage.h"
#include "system/base/check.h"

enum part { BELOW, INCOMPLETE, ABOVE };

typedef struct quarantine {
    kvi_lsm_damage_work *w;
    kvi_sst_table_salvage left;
    bool open;            /* `left` is open */
    uint32_t first, last; /* first and last damaged block; `last` is inclusive */
    bool any;             /* there are damaged blocks */
    /* Some damage is new, rather than a key range that an earlier quarantine recorded as lost. */
    bool fresh;
    kvi_slice from, to; /* first and last key of the new table that will have missing ranges */
    enum part part;     /* the part of the table that `output` is writing */
    kvi_lsm_output output;
    kvi_version_edit edit;
    /* File number of the new table that marks the lost ranges; 0: not written yet. */
    uint64_t incomplete;
} quarantine;

/* Returns whether a block whose read has failed with err counts as lost. A corrupt block is always
 * lost. A block with an I/O error is lost only in a cluster node that can write, and only at the
 * second check (damage.h, 5). */
static bool is_lost(const quarantine *a, int err)
{
    kvi_lsm *l = a->w->l;

    return err == KV_ECORRUPT ||
           (err == KV_EIO && l->traits.repairs_losses && a->w->rechecked && !kvi_lsm_is_broken(l));
}

/* Finds the damaged blocks. If a read fails with an error other than damage, returns that error,
 * because the block's state is then unknown. */
static int find_damage(quarantine *a)
{
    for (uint32_t i = 0; i < kvi_sst_table_salvage_blocks(&a->left); i++) {
        int err = kvi_sst_table_salvage_read(&a->left, i);

        if (is_lost(a, err)) {
            a->first = a->any ? a->first : i;
            a->last = i;
            a->any = true;
            a->fresh = a->fresh || !kvi_sst_table_salvage_is_lost(&a->left, i);
        } else if (err) {
            return err;
        }
    }
    return KV_OK;
}

/* Chooses the key range of the new table that will record the damaged part as missing. If any
 * version of a key may be damaged, all versions of that key go to this table. */
static void choose_range(quarantine *a)
{
    const kvi_version_file *f = a->w->f;

    a->from = a->first > 0 ? kvi_sst_table_salvage_fence(&a->left, a->first - 1).key : f->smallest;
    a->to = kvi_sst_table_salvage_fence(&a->left, a->last).key;
    if (kvi_slice_cmp(a->from, f->smallest) < 0)
        a->from = f->smallest;
}

static int close_output(quarantine *a)
{
    kvi_version_file *f;
    int err = kvi_lsm_output_finish(&a->output, &f);

    if (err)
        return err;
    /* The new table is deleted unless it gets installed in a version. */
    atomic_store(&f->doomed, true);
    f->cleared_seq = a->w->f->cleared_seq;
    if (a->part == INCOMPLETE) {
        atomic_store(&f->incomplete, true);
        a->incomplete = f->number;
    }
    return kvi_version_edit_add(&a->edit, a->w->level, f);
}

/* Opens an output table for `part` of the key range, unless one is open. First finishes the output
 * table of the previous part. */
static int enter(quarantine *a, enum part part)
{
    int err = KV_OK;

    KVI_ASSERT(part >= a->part);
    if (a->output.lsm && part != a->part)
        err = close_output(a);
    a->part = part;
    if (err || a->output.lsm)
        return err;
    err = kvi_lsm_output_open(&a->output, a->w->l, a->w->level);
    a->output.work = KVI_LSM_BUILDING_COMPACTION;
    return err;
}

static enum part part_of(const quarantine *a, kvi_slice key)
{
    if (!a->any || kvi_slice_cmp(key, a->from) < 0)
        return BELOW;
    return kvi_slice_cmp(key, a->to) <= 0 ? INCOMPLETE : ABOVE;
}

static int copy_block(quarantine *a)
{
    const kvi_cursor *c = &a->left.entries.c;
    int err = KV_OK;

    while (!err && c->valid) {
        err = enter(a, part_of(a, c->key));
        if (!err)
            err = kvi_lsm_output_add(&a->output, c->key, c->tag, c->value);
        if (!err)
            err = kvi_sst_block_cursor_next(&a->left.entries);
    }
    return err;
}

static int lose_block(quarantine *a, uint32_t block)
{
    kvi_sst_fence end = kvi_sst_table_salvage_fence(&a->left, block);
    const kvi_sst_missing_range lost = {a->from,          end.key,
                                        end.tag,          a->w->f->seq_min,
                                        a->w->f->seq_max, kvi_sst_table_salvage_filter(&a->left)};
    int err = enter(a, INCOMPLETE);

    return err ? err : kvi_sst_builder_add_missing_range(a->output.builder, &lost);
}

/* Records the table's whole key range as lost, because its file is missing. */
static int lose_all(quarantine *a)
{
    const kvi_version_file *f = a->w->f;
    const kvi_sst_missing_range lost = {f->smallest, f->largest, 0,
                                        f->seq_min,  f->seq_max, {NULL, 0}};
    int err = enter(a, INCOMPLETE);

    if (!err)
        err = kvi_sst_builder_add_missing_range(a->output.builder, &lost);
    return err ? err : close_output(a);
}

static int copy(quarantine *a)
{
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < kvi_sst_table_salvage_blocks(&a->left); i++) {
        bool lost = a->any && i >= a->first && i <= a->last;

        err = kvi_sst_table_salvage_read(&a->left, i);
        if (!err)
            err = copy_block(a);
        else if (is_lost(a, err) && lost)
            /* Only blocks known to be damaged may be dropped; other damage fails the copy. */
            err = lose_block(a, i);
    }
    return err || !a->output.lsm ? err : close_output(a);
}

/* --- installing the change ---------------------------------------------------------------- */

static void log_quarantine(const quarantine *a)
{
    const kvi_lsm_damage_work *w = a->w;
    const kvi_sst_env *sst = &w->l->sst;
    kvi_slice first = a->any ? a->from : w->f->smallest, last = a->any ? a->to : w->f->largest;
    char from[KVI_SST_KEY_TEXT], to[KVI_SST_KEY_TEXT];
    kvi_file_name name;

    kvi_file_name_table(name, w->f->number);
    if (!a->incomplete)
        kvi_os_log(&w->l->env, KV_LOG_ERROR, "table-set-apart", kvi_log_text("file", name),
                   kvi_log_number("level", w->level), kvi_log_number("blocks", 0));
    else
        kvi_os_log(&w->l->env, KV_LOG_ERROR, "table-set-apart", kvi_log_text("file", name),
                   kvi_log_number("level", w->level),
                   kvi_log_number("blocks", a->any ? a->last - a->first + 1 : 0),
                   kvi_log_text("from", kvi_sst_key_text(sst, first, from)),
                   kvi_log_text("to", kvi_sst_key_text(sst, last, to)));
}

/* Replaces the table by copies of its readable entries and a table with the missing ranges. If
 * `damaged` is set, the damage is newly found, so it is reported and the old file is kept. */
static int replace(quarantine *a, bool damaged)
{
    kvi_lsm *l = a->w->l;
    int err = kvi_version_edit_remove(&a->edit, a->w->level, a->w->f->number);

    if (!err)
        err = a->open ? copy(a) : lose_all(a);
    if (!err)
        err = kvi_lsm_dir_sync_added(l, &a->edit);
    if (err)
        return err;
    atomic_store(&a->w->f->kept, damaged);
    err = kvi_lsm_install(l, &a->edit, false);
    if (err) {
        atomic_store(&a->w->f->kept, false);
        return err;
    }
    kvi_lsm_count(&l->damage.met, 1);
    if (damaged)
        log_quarantine(a);
    if (!a->incomplete)
        kvi_lsm_count(&l->damage.repaired, 1);
    return KV_OK;
}

/* Returns whether the table can be used unchanged, because the damage was not on the disk. */
static bool is_whole(const quarantine *a)
{
    kvi_lsm *l = a->w->l;
    kvi_os_file *file;
    kvi_sst_table *t;

    if (a->any || kvi_lsm_tables_open_file(&l->tables, a->w->f, &file))
        return false;
    if (kvi_sst_table_open(&l->sst, file, a->w->f->number, &t)) {
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
        return false;
    }
    kvi_sst_table_close(t);
    return true;
}

/* Returns whether the table consists only of missing ranges. An earlier quarantine has then written
 * it, and this session has only now noticed it. */
static bool is_quarantined(const quarantine *a)
{
    const kvi_version_file *f = a->w->f;

    return a->any && !a->fresh && kvi_slice_cmp(a->from, f->smallest) <= 0 &&
           kvi_slice_cmp(a->to, f->largest) >= 0;
}

/* Puts a table back into normal use after it has turned out to be intact. If the table could not be
 * read before, syncs its file first, because someone may have put the file back without a sync. */
static int use_again(const kvi_lsm_damage_work *w)
{
    kvi_file_name name;
    int err;

    kvi_file_name_table(name, w->f->number);
    err = w->rechecked ? kvi_os_dir_sync_file(w->l->dir, name) : KV_OK;
    if (err)
        return err;
    atomic_store(&w->f->incomplete, false); /* a failed earlier check has set this flag */
    kvi_lsm_tables_reopen(&w->l->tables, w->f);
    return KV_OK;
}

static int run_quarantine(quarantine *a)
{
    int err = a->open ? find_damage(a) : KV_OK;

    if (err)
        return err;
    if (a->any)
        choose_range(a);
    if (is_quarantined(a)) {
        if (kvi_crypt_is_old(a->w->l->store.crypt, a->w->f->number))
            return replace(a, false); /* no compaction can re-encrypt it with the new secret */
        a->incomplete = a->w->f->number;
        atomic_store(&a->w->f->incomplete, true);
        kvi_lsm_count(&a->w->l->damage.met, 1);
        return KV_OK;
    }
    return a->open && is_whole(a) ? use_again(a->w) : replace(a, true);
}

int kvi_lsm_damage_quarantine(kvi_lsm_damage_work *w, uint64_t *incomplete)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(w->f);
    quarantine a = {.w = w};
    int err = KV_ECORRUPT;

    if (w->file)
        err = kvi_sst_table_salvage_open(&a.left, &w->l->sst, w->file, w->f->number, &recorded);
    if (err && err != KV_ECORRUPT)
        return err;
    a.open = err == KV_OK;
    kvi_version_edit_init(&a.edit, w->l->mem);
    err = run_quarantine(&a);
    if (!err)
        *incomplete = a.incomplete;
    kvi_lsm_output_abandon(&a.output);
    atomic_store(&w->l->disk_space.building[KVI_LSM_BUILDING_COMPACTION], 0);
    kvi_version_edit_deinit(&a.edit);
    if (a.open)
        kvi_sst_table_salvage_close(&a.left);
    return err;
}
