/*
 * Reads tables to find damage; see the header for the contract.
 */
#include "engine/lsm/inspect/scrub.h"

#include "engine/lsm/engine.h"
#include "engine/sstable/table_salvage.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define SMALL_BYTES (UINT64_C(64) << 10)

/** Returns the lowest-numbered table that this scrub pass has yet to check, or NULL. The caller
 *  gets a reference. */
static kvi_version_file *next_table(kvi_lsm *l, const kvi_lsm_scrubber *s)
{
    kvi_version *v = kvi_lsm_version_current(l);
    kvi_version_file *least = NULL;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            kvi_version_file *f = v->level[level].files[i];

            if (f->number >= s->table && f->number <= s->last_table &&
                (!least || f->number < least->number))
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
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    else
        kvi_sst_table_close(t);
    return err;
}

/** Starts or continues a scrub pass, and opens all small tables. Tables with missing ranges are
 *  small, and opening one reveals its missing ranges. So the store learns of them soon after a
 *  restart. */
static void begin_pass(kvi_lsm *l, kvi_lsm_scrubber *s)
{
    kvi_version *v = kvi_lsm_version_current(l);

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++) {
            const kvi_version_file *f = v->level[level].files[i];

            if (s->table == 0)
                s->last_table = kvi_max_u64(s->last_table, f->number);
            if (f->size <= SMALL_BYTES)
                /* Ignore an error here: the scrub finds it again when it reaches this table. */
                (void)check_parts(l, f);
        }
    kvi_version_unref(v);
    s->begun = true;
}

static void move_to(kvi_lsm_scrubber *s, uint64_t table)
{
    if (s->reader) {
        const kvi_mem *mem = s->reader->t.ctx->mem;

        kvi_sst_table_salvage_close(s->reader);
        kvi_mem_free(mem, s->reader);
    }
    *s = (kvi_lsm_scrubber){.table = table, .last_table = s->last_table, .begun = true};
}

void kvi_lsm_scrubber_stop(kvi_lsm_scrubber *s)
{
    move_to(s, 0);
    *s = (kvi_lsm_scrubber){0};
}

static int open_reader(kvi_lsm *l, const kvi_version_file *f, kvi_os_file *file,
                       kvi_lsm_scrubber *s)
{
    const kvi_sst_built recorded = kvi_lsm_file_recorded(f);
    kvi_sst_table_salvage *reader = kvi_mem_alloc(l->sst.mem, sizeof *reader);
    int err;

    if (!reader)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to scrub a table");
    err = kvi_sst_table_salvage_open(reader, &l->sst, file, f->number, &recorded);
    if (err)
        kvi_mem_free(l->sst.mem, reader);
    else
        s->reader = reader;
    return err;
}

/** Checks blocks from s->block on, until *read has reached `bytes` or the table ends. */
static int check_blocks(kvi_lsm *l, const kvi_version_file *f, kvi_lsm_scrubber *s, uint64_t bytes,
                        uint64_t *read)
{
    kvi_os_file *file;
    int err = kvi_lsm_tables_open_file(&l->tables, f, &file);

    if (err)
        return err;
    if (s->reader)
        s->reader->t.file = file;
    else if ((err = open_reader(l, f, file, s)) == KV_OK)
        /* The bytes that follow the data blocks were read twice, to open the table and by
         * check_parts(), so count them twice. */
        *read = 2 * (f->size - kvi_min_u64(f->size, s->reader->t.data_end));
    for (; !err && s->block < kvi_sst_table_salvage_blocks(s->reader) && *read < bytes;
         s->block++) {
        err = kvi_sst_table_salvage_read(s->reader, s->block);
        *read += kvi_sst_index_handle(&s->reader->t.index, s->block).len;
    }
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
    return err;
}

bool kvi_lsm_scrubber_step(kvi_lsm *l, kvi_lsm_scrubber *s, uint64_t bytes, uint64_t *read)
{
    kvi_version_file *f;
    int err = KV_OK;

    *read = 0;
    if (!s->begun)
        begin_pass(l, s);
    f = next_table(l, s);
    if (!f) {
        kvi_lsm_scrubber_stop(s);
        return false;
    }
    if (f->number != s->table) /* the previous table is finished, or was removed */
        move_to(s, f->number);
    if (!s->reader)
        err = check_parts(l, f);
    if (!err)
        err = check_blocks(l, f, s, bytes, read);
    if (err == KV_ECORRUPT)
        kvi_lsm_damage_report(l, f->number);
    /* A table with another error is checked again in the next pass. */
    if (err || s->block >= kvi_sst_table_salvage_blocks(s->reader))
        move_to(s, f->number + 1);
    kvi_version_file_unref(f);
    return true;
}
