/*
 * Scrubbing: reads tables only to find damage, while replicas still have the lost data. Reads a
 * little at a time and bypasses the cache, so that it disturbs no other work.
 */
#include "engine/lsm/engine.h"
#include "engine/sstable/table_salvage.h"
#include "system/base/check.h"

#define SMALL_BYTES (UINT64_C(64) << 10)

/** Returns the table with the lowest number at or above `from`, referenced, or NULL. */
static kvi_version_file *table_from(kvi_lsm *l, uint64_t from)
{
    kvi_version *v = kvi_lsm_version_current(l);
    kvi_version_file *least = NULL;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file *f = v->level[level].files[i];

            if (f->number >= from && (!least || f->number < least->number))
                least = f;
        }
    if (least)
        kvi_version_file_ref(least);
    kvi_version_unref(v);
    return least;
}

/** Checks everything in the table except its entries. */
static int check_parts(kvi_lsm *l, const kvi_version_file *f)
{
    kvi_os_file *file;
    kvi_sst_table *t;
    int err = kvi_lsm_tables_open_file(&l->tables, f, &file);

    if (err)
        return err;
    err = kvi_sst_table_open(&l->sst, file, f->number, &t);
    if (err)
        (void)file->ops->close(file); /* it was only read */
    else
        kvi_sst_table_close(t);
    return err;
}

/** Opens all small tables. Tables with missing ranges are small, and are recognized when they are
 *  opened. So after a restart they are known before everything is read. */
static void check_small(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            if (v->level[level].files[i]->size <= SMALL_BYTES)
                /* An error is noticed when the scrub gets there. */
                (void)check_parts(l, v->level[level].files[i]);
    kvi_version_unref(v);
}

/** Checks blocks from at->block on, up to this many bytes. Sets at->block to the next block, or to
 *  0 at the end of the table. */
static int check_blocks(kvi_lsm *l, const kvi_version_file *f, kvi_lsm_scrub_at *at, uint64_t bytes)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    kvi_os_file *file;
    kvi_sst_table_salvage s;
    uint32_t i = at->block, count;
    int err = kvi_lsm_tables_open_file(&l->tables, f, &file);

    if (err)
        return err;
    err = kvi_sst_table_salvage_open(&s, &l->sst, file, f->number, &recorded);
    if (!err) {
        count = kvi_sst_table_salvage_blocks(&s);
        for (uint64_t got = 0; !err && i < count && got < bytes; i++) {
            err = kvi_sst_table_salvage_read(&s, i);
            got += kvi_sst_index_handle(&s.t.index, i).len;
        }
        at->block = i < count ? i : 0;
        kvi_sst_table_salvage_close(&s);
    }
    (void)file->ops->close(file); /* it was only read */
    return err;
}

bool kvi_lsm_scrub(kvi_lsm *l, kvi_lsm_scrub_at *at, uint64_t bytes)
{
    kvi_version_file *f = table_from(l, at->table);
    int err = KV_OK;

    if (at->table == 0)
        check_small(l);
    if (!f)
        return false;
    if (f->number != at->table) /* the previous table is finished, or was removed */
        *at = (kvi_lsm_scrub_at){f->number, 0};
    if (at->block == 0)
        err = check_parts(l, f);
    if (!err)
        err = check_blocks(l, f, at, bytes);
    if (err == KV_ECORRUPT)
        kvi_lsm_damage_report(l, f->number);
    if (err || at->block == 0) /* tables with other errors are checked again in the next round */
        *at = (kvi_lsm_scrub_at){f->number + 1, 0};
    kvi_version_file_unref(f);
    return true;
}
