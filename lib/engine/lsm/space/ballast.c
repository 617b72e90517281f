/*
 * The ballast file; see the header for the contract.
 */
#include "engine/lsm/space/ballast.h"

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/pick.h"
#include "engine/manifest/dir_listing.h"

#define BYTES_LEAST    (UINT64_C(256) << 10)
#define BYTES_MOST     (UINT64_C(64) << 20)  /* some file systems allocate by writing */
#define STANDING_LEAST (UINT64_C(128) << 10) /* fewer bytes of tables need no ballast */

static uint64_t largest_table_bytes(kvi_lsm *l)
{
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t bytes = 0;

    for (uint32_t level = 0; level < KVI_LSM_LEVELS; level++)
        for (uint32_t i = 0; i < v->level[level].count; i++)
            bytes = kvi_max_u64(bytes, v->level[level].files[i]->size);
    kvi_version_unref(v);
    return bytes;
}

/* Returns the size of the ballast: enough for the next log segments, a flush of all memtables, and
 * a rewrite of the largest tables. Tables may be much larger than their usual size, and nothing
 * frees their space without that rewrite. */
static uint64_t wanted_bytes(kvi_lsm *l, uint64_t left)
{
    uint64_t memory = (uint64_t)l->shape.segment_bytes + l->shape.memtable_bytes;
    uint64_t tables = KVI_LSM_PICK_SPLIT_TABLES * (uint64_t)l->shape.table_bytes;
    uint64_t most = kvi_max_u64(BYTES_LEAST, kvi_min_u64(2 * memory + tables, BYTES_MOST));

    most = kvi_max_u64(most, KVI_LSM_PICK_SPLIT_TABLES * largest_table_bytes(l));
    if (atomic_load(&l->room.tight)) /* long keys need more (disk_space.h, 13) */
        most = kvi_max_u64(most, kvi_min_u64(atomic_load(&l->disk_space.reserve), BYTES_MOST));
    return kvi_min_u64(left - left / 8, most) / KVI_LSM_BALLAST_CHUNK * KVI_LSM_BALLAST_CHUNK;
}

static int fill(kvi_os_file *file, uint64_t bytes)
{
    int err = file->ops->reserve ? file->ops->reserve(file, bytes) : KV_ENOTSUP;

    return err ? err : file->ops->sync(file);
}

/* Returns the size of unfinished tables: these bytes are free again if their work fails. */
static uint64_t table_bytes_written(const kvi_lsm *l)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < KVI_LSM_BUILDING; i++)
        bytes += atomic_load(&l->disk_space.building[i]);
    return bytes;
}

/* Requires `manifest_lock`. */
static void create(kvi_lsm *l, uint64_t bytes)
{
    kvi_os_file *file;
    kvi_file_name name;
    int err;

    if (atomic_exchange(&l->disk_space.holding, true))
        return;
    kvi_file_name_log_tmp(name, KVI_LSM_BALLAST_NO);
    err = kvi_os_dir_lookup(l->dir, name) == KV_OK
              ? KV_EEXIST
              : kvi_new_file_create(l->dir, KVI_LSM_BALLAST_NO, &file);
    if (!err) {
        err = fill(file, bytes);
        (void)file->ops->close(file); /* it contains only zeros */
        if (!err)
            err = kvi_new_file_name(l->dir, KVI_LSM_BALLAST_NO, name, NULL);
        if (err)
            kvi_new_file_abandon(l->dir, KVI_LSM_BALLAST_NO);
    }
    if (err) {
        atomic_store(&l->disk_space.holding, false);
        return;
    }
    kvi_lsm_disk_space_add(l, bytes);
    atomic_store(&l->disk_space.held, bytes);
}

/* Requires `manifest_lock`. */
static bool release(kvi_lsm *l)
{
    uint64_t bytes = atomic_exchange(&l->disk_space.held, 0), left;
    kvi_file_name name;

    if (bytes == 0)
        return false;
    left = kvi_lsm_disk_space_unused(l);
    if (left < UINT64_MAX)
        atomic_store(&l->disk_space.given, kvi_max_u64(left + bytes + table_bytes_written(l),
                                                       atomic_load(&l->disk_space.given)));
    kvi_file_name_log_tmp(name, KVI_LSM_BALLAST_NO);
    kvi_os_dir_unlink_quietly(l->dir, name); /* if that fails, the next session takes it over */
    kvi_lsm_disk_space_sub(l, bytes);
    atomic_store(&l->disk_space.retries, UINT32_MAX);
    atomic_store(&l->disk_space.holding, false);
    return true;
}

/* Creates a ballast of this size, unless the present one has most of it. */
static void grow(kvi_lsm *l, uint64_t bytes)
{
    kvi_os_mutex_lock(&l->manifest_lock);
    if (atomic_load(&l->disk_space.held) < bytes - bytes / 4)
        (void)release(l);
    create(l, bytes);
    kvi_os_mutex_unlock(&l->manifest_lock);
}

void kvi_lsm_ballast_create(kvi_lsm *l, uint64_t left)
{
    uint64_t bytes = wanted_bytes(l, left + atomic_load(&l->disk_space.held));

    if (l->ephemeral || bytes == 0 || left <= atomic_load(&l->disk_space.given) ||
        table_bytes_written(l) > 0 || atomic_load(&l->disk_space.compacting) > 0 ||
        (atomic_load(&l->disk_space.holding) && !atomic_load(&l->room.tight)))
        return;
    grow(l, bytes);
    /* The estimate at a release lacks the rounding of unfinished tables to whole blocks. */
    atomic_store(&l->disk_space.given, left);
}

bool kvi_lsm_ballast_release(kvi_lsm *l)
{
    bool released;

    if (!atomic_load(&l->disk_space.holding))
        return false;
    kvi_os_mutex_lock(&l->manifest_lock);
    released = release(l);
    kvi_os_mutex_unlock(&l->manifest_lock);
    return released;
}

/* Returns the size of the standing ballast (5), or 0. */
static uint64_t standing_bytes(kvi_lsm *l, uint64_t reserve)
{
    kvi_version *v = kvi_lsm_version_current(l);
    uint64_t tables = kvi_version_bytes(v);
    uint64_t bytes =
        kvi_min_u64(kvi_min_u64(tables, reserve), 2 * (uint64_t)l->room.ample.segment_bytes);

    kvi_version_unref(v);
    return tables < STANDING_LEAST ? 0 : bytes / KVI_LSM_BALLAST_CHUNK * KVI_LSM_BALLAST_CHUNK;
}

void kvi_lsm_ballast_adjust(kvi_lsm *l, uint64_t left, uint64_t reserve)
{
    kvi_lsm_disk_space *r = &l->disk_space;
    uint64_t flushes = atomic_load(&l->stats.flushes), held = atomic_load(&r->held), bytes = 0;
    bool ample = left / 2 >= reserve;

    if (atomic_load(&l->room.tight))
        bytes = standing_bytes(l, reserve);
    if (held > bytes + bytes / 2)
        (void)kvi_lsm_ballast_release(l);
    /* Once for each flush, so that work that keeps failing does not go on forever. */
    if (bytes > 0 && ample && atomic_exchange(&r->adjusted, flushes) != flushes)
        grow(l, bytes);
}

bool kvi_lsm_ballast_is_used_up(kvi_lsm *l)
{
    return atomic_load(&l->room.tight) && atomic_load(&l->stats.flushes) > 0 &&
           !atomic_load(&l->disk_space.holding) && standing_bytes(l, UINT64_MAX) > 0;
}

void kvi_lsm_ballast_rest(kvi_lsm *l)
{
    uint64_t left, bytes;

    if (!kvi_lsm_ballast_is_used_up(l))
        return;
    left = kvi_lsm_disk_space_left(l);
    bytes = standing_bytes(l, kvi_min_u64(atomic_load(&l->disk_space.reserve), left - left / 8));
    if (bytes > 0 && table_bytes_written(l) == 0)
        grow(l, bytes);
}

bool kvi_lsm_ballast_adopt(kvi_lsm *l, const kvi_dir_entry *listed)
{
    kvi_os_file *file;
    kvi_file_name name;
    uint64_t bytes;
    int err;

    if (listed->kind != KVI_FILE_NAME_IS_TMP || listed->number != KVI_LSM_BALLAST_NO)
        return false;
    kvi_file_name_log_tmp(name, KVI_LSM_BALLAST_NO);
    err = l->dir->ops->open(l->dir, name, KVI_OS_READ, &file);
    if (err)
        return false;
    err = file->ops->size(file, &bytes);
    (void)file->ops->close(file); /* it was only read */
    if (err || bytes == 0)
        return false;
    kvi_lsm_disk_space_add(l, bytes);
    atomic_store(&l->disk_space.holding, true);
    atomic_store(&l->disk_space.held, bytes);
    return true;
}

bool kvi_lsm_ballast_release_old(kvi_lsm *l, const kvi_dir_listing *files)
{
    for (size_t i = 0; i < files->count; i++)
        if (kvi_lsm_ballast_adopt(l, &files->files[i]))
            return kvi_lsm_ballast_release(l);
    return false;
}
