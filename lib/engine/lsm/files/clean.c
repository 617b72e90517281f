/*
 * Deletes obsolete tables, those that no version contains any more. The last reference to a version
 * may be released on a reader's thread, which must not spend time on deletions. So that thread puts
 * the file on a list, and the clean task does the rest.
 *
 * 1. Only files marked as `doomed` are deleted: an installed edit removed them, or their own edit
 *    was never installed. For other files, only the object in memory is freed. Damaged files are
 *    kept under another name, as damage.h describes.
 * 2. A file that cannot be deleted becomes an orphan, which the next open deletes.
 */
#include "engine/lsm/engine.h"
#include "engine/lsm/space/ballast.h"
#include "engine/lsm/tables/table_descriptors.h"
#include "engine/manifest/file_names.h"
#include "system/base/check.h"

static void add_obsolete(kvi_lsm *l, kvi_version_file *f)
{
    kvi_version_file *head = atomic_load(&l->obsolete_files);

    do {
        f->next_obsolete = head;
    } while (!atomic_compare_exchange_weak(&l->obsolete_files, &head, f));
}

void kvi_lsm_file_obsolete(kvi_version_file *f, void *lsm)
{
    kvi_lsm *l = lsm;

    KVI_ASSERT(atomic_load(&f->refs) == 0);
    add_obsolete(l, f);
    kvi_lsm_task_request(&l->clean_task);
}

/** Removes the table's blocks from the cache. An open table knows where its cached blocks are.
 *  Asking the table requires a reference to it, because other threads may be closing the table. */
static void uncache(kvi_lsm *l, kvi_version_file *f)
{
    kvi_lsm_table *t;

    if (kvi_lsm_tables_get(&l->tables, f, true, &t) == KV_OK) {
        kvi_sst_table_drop_cached(t->table);
        kvi_lsm_table_unref(t);
    } else {
        kvi_sst_cache_drop_file(l->cache, f->number);
    }
}

/** Deletes the file of a table, and stops counting its disk space. A file that is already missing
 *  counts as deleted. */
static int delete_file(kvi_lsm *l, const kvi_version_file *f)
{
    kvi_file_name name;
    int r;

    kvi_file_name_table(name, f->number);
    r = l->dir->ops->unlink(l->dir, name);
    if (r == KV_OK || r == KV_ENOENT) {
        kvi_lsm_disk_space_sub(l, f->size);
        kvi_lsm_ballast_refill(l);
    } else {
        kvi_os_log(&l->env, KV_LOG_WARN, "table-not-deleted", kvi_log_text("file", name),
                   kvi_log_text("error", kvi_error_detail()));
    }
    return r;
}

/** Frees a file object that no version contains, and deletes its file if that is marked for
 *  deletion (`doomed`). */
static void clean_file(kvi_lsm *l, kvi_version_file *f)
{
    bool doomed = atomic_load(&f->doomed);
    int r = KV_OK;

    if (doomed)
        uncache(l, f);
    kvi_lsm_tables_forget(&l->tables, f);
    /* A damaged file may be kept, and then frees no disk space. */
    if (doomed && !kvi_lsm_damage_keep_file(l, f))
        r = delete_file(l, f);
    if (doomed && kvi_crypt_is_old(l->store.crypt, f->number))
        kvi_lsm_conversion_deleted(l, f->size, r);
    kvi_mem_free(l->mem, f);
}

void kvi_lsm_clean(kvi_lsm *l)
{
    kvi_version_file *f;

    if (l->epoch)
        (void)kvi_epoch_poll(l->epoch);
    f = atomic_exchange(&l->obsolete_files, NULL);
    while (f) {
        kvi_version_file *next = f->next_obsolete;

        clean_file(l, f);
        f = next;
    }
}

bool kvi_lsm_clean_some(kvi_lsm *l)
{
    kvi_version_file *first = atomic_exchange(&l->obsolete_files, NULL), *rest;

    if (!first)
        return false;
    rest = first->next_obsolete;
    while (rest) {
        kvi_version_file *next = rest->next_obsolete;

        add_obsolete(l, rest);
        rest = next;
    }
    clean_file(l, first);
    return true;
}

bool kvi_lsm_disk_space_make_way(kvi_lsm *l, enum kvi_lsm_space_user user)
{
    uint32_t bit = UINT32_C(1) << user;

    if (kvi_lsm_segments_trim(l, 0))
        atomic_store(&l->disk_space.retries, UINT32_MAX);
    else
        (void)kvi_lsm_ballast_release(l);
    return (atomic_fetch_and(&l->disk_space.retries, ~bit) & bit) != 0;
}

void kvi_lsm_clean_request(void *lsm)
{
    kvi_lsm *l = lsm;

    /* Wakes the threads that wait for a file descriptor, so that they poll the epoch themselves.
     * Such a thread may be the only worker, and then the clean task cannot run. */
    kvi_lsm_tables_wake(&l->tables);
    if (!l->read_only)
        kvi_lsm_task_request(&l->clean_task);
}

void kvi_lsm_clean_run(void *lsm)
{
    kvi_lsm *l = lsm;

    if (kvi_lsm_sliced(l) && kvi_lsm_clean_some(l)) {
        kvi_lsm_task_request(&l->clean_task);
        return;
    }
    kvi_lsm_clean(l);
    /* If there is no view, the open has just failed, and is only releasing its tables. */
    if (!atomic_load(&l->view))
        return;
    kvi_lsm_log_yield(l);
    kvi_lsm_disk_space_measure(l);
}
