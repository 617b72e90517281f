/*
 * See table_formats.h.
 */
#include "sim/engine/table_formats.h"

#include <inttypes.h>

#include "engine/sstable/table_format.h"
#include "sim/engine/machine.h"
#include "sim/sim_disk.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define FOOTER_FORMAT 16u /* distance from the end of the file; the magic number follows */

void kvt_table_formats_begin(kvt_table_formats *f, uint64_t seed)
{
    enum { UPGRADES, NEW, KEEPS, KINDS };
    uint64_t pair = (seed - 1) / 2, group = pair / KINDS;
    /* Each group has another order, because tests also choose by the remainders of the seed. */
    uint64_t kind = (pair + (group > 0 ? kvi_mix64(group) % KINDS : 0)) % KINDS;

    *f = (kvt_table_formats){.flags = kind == NEW ? 0 : KV_TABLE_FORMAT_1,
                             .upgrades = kind == UPGRADES};
    f->least = f->most = kind == NEW ? 2 : 1;
    kvt_rng_init(&f->rng, ~seed);
}

void kvt_table_formats_draw(kvt_table_formats *f, uint64_t one_in)
{
    if (!f->exists)
        return;
    if (f->upgrades && kvt_rng_below(&f->rng, one_in) == 0)
        f->flags = KV_UPGRADE_TABLES;
    else
        f->flags = f->most == 1 && kvt_rng_below(&f->rng, 2) ? KV_TABLE_FORMAT_1 : 0;
    if (f->flags == KV_UPGRADE_TABLES)
        f->most = 2;
}

typedef struct search {
    kvi_sim_fs *fs;
    const char *path;
    bool found;
} search;

static void look_at_footer(void *user, const char *name)
{
    search *s = user;
    kvi_buf file;

    kvi_buf_init(&file, kvt_machine_mem());
    if (kvi_sim_fs_file_bytes(s->fs, s->path, name, &file) == KV_OK &&
        file.len >= KVI_SST_FOOTER_LEN) {
        const uint8_t *p = file.data + file.len - FOOTER_FORMAT;

        s->found |= kvi_get_u32(p) == 2 && kvi_get_u32(p + sizeof(uint32_t)) == KVI_SST_MAGIC;
    }
    kvi_buf_deinit(&file);
}

bool kvt_table_formats_find_columns(const kvt_table_formats *f, kvi_sim_fs *fs, const char *path)
{
    search s = {fs, path, false};

    return f->least == 1 && kvi_sim_fs_each_file(fs, path, look_at_footer, &s) == KV_OK && s.found;
}

static uint64_t format_of(kv *db)
{
    kv_statistics s = KV_STATISTICS_INIT;
    int err = kv_stats(db, &s);

    KVI_ASSERT(err == KV_OK);
    return s.table_format;
}

int kvt_table_formats_check(const kvt_table_formats *f, kv *db, bool had_columns)
{
    uint64_t least = had_columns || f->flags == KV_UPGRADE_TABLES ? 2 : f->least, format;

    if (f->most == 0)
        return KV_OK;
    format = format_of(db);
    if (format >= least && format <= f->most)
        return KV_OK;
    return kvi_error_set(KV_EFORMAT, "the store has table format %" PRIu64 "%s", format,
                         had_columns ? ", and had a table of format 2" : " against all flags");
}

void kvt_table_formats_settle(kvt_table_formats *f, kv *db)
{
    if (f->most == 0)
        return;
    f->least = f->most = format_of(db);
    f->flags = 0;
    f->exists = true;
}
