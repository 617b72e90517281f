/*
 * The files of damaged tables that are kept for inspection; see damage.h.
 */
#include "engine/crypt/crypt_file.h"
#include "engine/lsm/damage.h"
#include "engine/lsm/engine.h"
#include "engine/lsm/files/file_proof.h"

static void count_kept(kvi_lsm *l, uint64_t bytes)
{
    atomic_fetch_add(&l->damage.kept, 1);
    atomic_fetch_add(&l->damage.kept_bytes, bytes);
}

bool kvi_lsm_damage_keep_file(kvi_lsm *l, const kvi_version_file *f)
{
    kvi_file_name from, to;

    if (!atomic_load(&f->kept) ||
        atomic_load(&l->damage.kept_bytes) + f->size > KVI_LSM_KEPT_BYTES ||
        atomic_load(&l->disk_space.low))
        return false;
    kvi_file_name_table(from, f->number);
    kvi_file_name_kept(to, f->number);
    if (l->dir->ops->rename_new(l->dir, from, to) < 0)
        return false;
    count_kept(l, f->size);
    kvi_os_log(&l->env, KV_LOG_INFO, "damaged-file-kept", kvi_log_text("file", to),
               kvi_log_number("bytes", f->size));
    return true;
}

void kvi_lsm_damage_count_kept_file(kvi_lsm *l, const char *name)
{
    kvi_os_file *file;
    uint64_t bytes = 0;

    if (l->dir->ops->open(l->dir, name, KVI_OS_READ, &file) < 0)
        return;
    if (file->ops->size(file, &bytes) == KV_OK) {
        count_kept(l, bytes);
        kvi_lsm_disk_space_add(l, bytes);
    }
    (void)file->ops->close(file); /* read-only, so an error loses nothing */
}

/** Reads all entries of the table, to find out whether it is damaged. */
static int read_all(kvi_sst_table *t)
{
    kvi_cursor *c;
    int r = kvi_sst_table_cursor(t, KVI_SST_BYPASS_CACHE, &c);

    if (r < 0)
        return r;
    for (r = c->ops->first(c); r == KV_OK && c->valid;)
        r = c->ops->next(c);
    c->ops->close(c);
    return r;
}

/** Returns false only if the file, which was kept for inspection, is known to be damaged. */
static bool may_be_intact(kvi_lsm *l, const char *name, uint64_t number)
{
    kvi_sst_env env = l->sst;
    kvi_os_file *file = NULL;
    kvi_sst_table *t;
    int r = l->dir->ops->open(l->dir, name, KVI_OS_READ, &file);

    env.damaged = NULL; /* do not report damage: the table is not part of the store */
    if (r == KV_OK)
        r = kvi_crypt_file_reader(l->store.crypt, l->mem, number, &file);
    if (r == KV_OK)
        r = kvi_sst_table_open_within(&env, file, number, 0, &t);
    if (r == KV_OK) {
        r = read_all(t);
        kvi_sst_table_close(t);
    } else if (file) {
        (void)file->ops->close(file); /* read-only, so an error loses nothing */
    }
    return r != KV_ECORRUPT && r != KV_EFORMAT;
}

void kvi_lsm_damage_drop_kept(kvi_lsm *l)
{
    const kvi_lsm_prover prover = {l->mem, l->dir, l->store.id};
    kvi_dir_listing files;

    if (kvi_dir_listing_read(&files, l->mem, l->dir) < 0)
        return; /* the next call tries again, if disk space is still low */
    atomic_store(&l->damage.kept, 0);
    kvi_lsm_disk_space_sub(l, atomic_exchange(&l->damage.kept_bytes, 0));
    for (size_t i = 0; i < files.count; i++) {
        kvi_file_name name;
        bool own;

        if (files.files[i].kind != KVI_FILE_NAME_IS_KEPT ||
            kvi_lsm_file_prove(&prover, &files.files[i], &own) < 0 || !own)
            continue;
        kvi_dir_entry_name(&files.files[i], name);
        if (!l->traits.repairs_losses && may_be_intact(l, name, files.files[i].number))
            continue;
        if (l->dir->ops->unlink(l->dir, name) < 0)
            kvi_lsm_damage_count_kept_file(l, name);
    }
    kvi_dir_listing_free(&files);
    kvi_lsm_disk_space_measure(l);
}
