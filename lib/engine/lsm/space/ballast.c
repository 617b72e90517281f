/*
 * The files of the ballast, and the probe; see the header for the contract.
 */
#include "engine/lsm/space/ballast.h"

#include <stdio.h>
#include <string.h>

#include "engine/lsm/engine.h"
#include "engine/lsm/policy/table_size.h"
#include "engine/manifest/dir_listing.h"
#include "system/base/check.h"

#define FILES            KVI_LSM_BALLAST_FILES
/* The number in the name of the file that tests for free disk space. */
#define PROBE_FILE       FILES
/* Pause between tests for a disk quota while the store's size is unchanged. */
#define PROBE_PAUSE_NS   (100 * KVI_MS_NS)
/* Least time between tests for a disk quota, if a test has to write zeros. */
#define WRITING_PAUSE_NS (500 * KVI_MS_NS)
/* Time after which a limit found by trial, such as a quota, is tested again. */
#define LIMIT_AGE_NS     (60 * KVI_SECOND_NS)
/* A trial allocation of disk space tests for a quota. Its least size is min(PROBE_BUDGETS * memory
 * budget, PROBE_LEAST). So the trial finds a small quota early, while there is still space for the
 * ballast (files that reserve space) that a small disk needs. */
#define PROBE_BUDGETS    8u
#define PROBE_LEAST      (UINT64_C(32) << 20)

static uint64_t now_ns(const kvi_lsm *l)
{
    return kvi_os_mono_ns(l->env.clock);
}

static void name_of(kvi_file_name name, uint32_t file)
{
    (void)snprintf(name, sizeof(kvi_file_name), "ballast-%u.libkv-new", (unsigned)file + 1);
}

bool kvi_lsm_ballast_has_name(const char *name)
{
    for (uint32_t file = 0; file <= PROBE_FILE; file++) {
        kvi_file_name own;

        name_of(own, file);
        if (strcmp(name, own) == 0)
            return true;
    }
    return false;
}

int kvi_lsm_ballast_remove(kvi_os_dir *dir)
{
    int err = KV_OK;

    for (uint32_t file = 0; !err && file <= PROBE_FILE; file++) {
        kvi_file_name name;
        kvi_os_entry entry;

        name_of(name, file);
        err = dir->ops->stat(dir, name, &entry);
        if (!err && entry.type == KVI_OS_REGULAR)
            err = dir->ops->unlink(dir, name);
    }
    return err;
}

/* --- single files; all of this requires the lock ------------------------------------------ */

static void add(kvi_lsm *l, uint32_t file, uint64_t bytes)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    b->bytes[file] = bytes;
    kvi_lsm_disk_space_add(l, bytes);
    b->most_held = kvi_max_u64(b->most_held, atomic_fetch_add(&l->disk_space.held, bytes) + bytes);
}

static void drop(kvi_lsm *l, uint32_t file)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    kvi_file_name name;

    name_of(name, file);
    kvi_os_dir_unlink_quietly(b->dir, name); /* on failure, create() replaces the file later */
    atomic_fetch_sub(&l->disk_space.held, b->bytes[file]);
    kvi_lsm_disk_space_sub(l, b->bytes[file]);
    b->bytes[file] = 0;
}

static void find(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    for (uint32_t file = 0; !b->found && file <= PROBE_FILE; file++) {
        kvi_file_name name;
        kvi_os_entry entry;

        name_of(name, file);
        if (b->dir->ops->stat(b->dir, name, &entry) < 0 || entry.type != KVI_OS_REGULAR)
            continue;
        /* A hard-linked file is no use as ballast, because deleting it would free no space. */
        if (file == PROBE_FILE || entry.size == 0 || entry.links > 1)
            kvi_os_dir_unlink_quietly(b->dir, name);
        else
            add(l, file, entry.size);
        b->inherited = true;
    }
    b->found = true;
}

static uint32_t count_files(const kvi_lsm_ballast *b)
{
    uint32_t count = 0;

    for (uint32_t file = 0; file < FILES; file++)
        count += b->bytes[file] > 0;
    return count;
}

/** Returns the index of the smallest ballast file, or FILES if there is none. */
static uint32_t smallest(const kvi_lsm_ballast *b)
{
    uint32_t least = FILES;

    for (uint32_t file = 0; file < FILES; file++)
        if (b->bytes[file] > 0 && (least == FILES || b->bytes[file] <= b->bytes[least]))
            least = file;
    return least;
}

/** Creates another ballast file. If the disk refuses the file, sets *lacks to what the disk lacks.
 *  Returns whether the file exists. */
static bool create(kvi_lsm *l, uint64_t bytes, enum kvi_lsm_lack *lacks)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    kvi_file_name name;
    kvi_os_file *f;
    uint32_t file = 0;
    int err, closed;

    while (b->bytes[file] > 0)
        file++;
    name_of(name, file);
    err = b->dir->ops->open(b->dir, name, KVI_OS_CREATE, &f);
    if (err == KV_EEXIST && b->dir->ops->unlink(b->dir, name) == KV_OK)
        err = b->dir->ops->open(b->dir, name, KVI_OS_CREATE, &f);
    if (err == KV_ENOSPC) {
        kvi_lsm_ballast_note_no_file(l);
        *lacks = KVI_LSM_LACKS_FILES;
    }
    if (err)
        return false;
    err = f->ops->reserve ? f->ops->reserve(f, bytes) : KV_ENOTSUP;
    closed = f->ops->close(f); /* a network file system reports a lack of space here */
    if (err == KV_ENOSPC || closed == KV_ENOSPC) {
        *lacks = KVI_LSM_LACKS_BYTES;
        b->refused = true;
    }
    if (err || closed)
        kvi_os_dir_unlink_quietly(b->dir, name);
    else
        add(l, file, bytes);
    return !err && !closed;
}

bool kvi_lsm_ballast_give(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    uint32_t file;

    KVI_ASSERT(kvi_os_mutex_held(&b->lock));
    find(l);
    file = smallest(b);
    if (file < FILES)
        drop(l, file);
    b->given |= file < FILES;
    return file < FILES;
}

bool kvi_lsm_ballast_is_for_journals(kvi_lsm *l)
{
    const kvi_lsm_ballast *b = l->disk_space.ballast;

    return l->log && atomic_load(&b->started) && !kvi_lsm_doubt_exists(&l->doubt) &&
           b->most_held > 0 && b->most_held <= KVI_LSM_BALLAST_LEAST_BYTES;
}

/* --- the size ----------------------------------------------------------------------------- */

/** Returns the largest size that the ballast may have: seven eighths of the free space, including
 *  the space that the ballast already holds. Requires the lock. */
static uint64_t possible_bytes(const kvi_lsm *l)
{
    uint64_t left = kvi_lsm_disk_space_for_ballast(l);

    if (left == UINT64_MAX)
        return left;
    left += atomic_load(&l->disk_space.held);
    return left - left / 8;
}

/** Creates or enlarges ballast files until the wanted size is reached, or the disk refuses.
 *  Requires the lock. */
static void refill(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    uint64_t each =
        kvi_align_up(b->wanted.bytes / kvi_max_u64(b->wanted.files, 1), KVI_LSM_DISK_BLOCK);
    enum kvi_lsm_lack lacks = KVI_LSM_LACKS_NOTHING;
    bool paused = now_ns(l) < b->paused_ns && atomic_load(&b->started);

    if (atomic_load(&l->disk_space.lacks) != KVI_LSM_LACKS_NOTHING)
        atomic_store(&b->probed_ns, now_ns(l));
    for (uint32_t round = 0; !paused && round < 2 * FILES; round++) {
        uint64_t held = atomic_load(&l->disk_space.held), bytes = each, possible;
        bool replaces = count_files(b) >= b->wanted.files;
        bool enough = held + each / 2 >= b->wanted.bytes;

        if (replaces && (enough || b->bytes[smallest(b)] > each - each / 4))
            break;
        possible = possible_bytes(l);
        held -= replaces ? b->bytes[smallest(b)] : 0;
        if (!replaces && (enough || held + each > possible))
            bytes = KVI_LSM_DISK_BLOCK; /* a minimal file, which only reserves an inode */
        if (held + bytes > possible)
            break;
        if (replaces)
            drop(l, smallest(b));
        if (!create(l, bytes, &lacks))
            break;
    }
    atomic_store(&l->disk_space.lacks, lacks);
}

void kvi_lsm_ballast_find(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    if (!b)
        return;
    kvi_os_mutex_lock(&b->lock);
    find(l);
    kvi_os_mutex_unlock(&b->lock);
}

void kvi_lsm_ballast_resize(kvi_lsm *l, kvi_lsm_ballast_size size)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    KVI_ASSERT(size.files <= FILES && (size.files > 0) == (size.bytes > 0));
    if (!b)
        return;
    kvi_os_mutex_lock(&b->lock);
    b->wanted = size;
    if (size.files > 0)
        find(l);
    while (atomic_load(&l->disk_space.held) >
               size.bytes + size.bytes / 2 + (uint64_t)size.files * KVI_LSM_DISK_BLOCK ||
           (atomic_load(&l->disk_space.held) > 0 && kvi_lsm_disk_space_exceeds_limit(l)))
        (void)kvi_lsm_ballast_give(l);
    refill(l);
    kvi_os_mutex_unlock(&b->lock);
}

void kvi_lsm_ballast_refill(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    char detail[KVI_ERROR_DETAIL_MAX];

    if (!b || !atomic_load(&b->started))
        return;
    kvi_os_mutex_lock(&b->lock);
    (void)snprintf(detail, sizeof detail, "%s", kvi_error_detail());
    refill(l);
    kvi_error_note("%s", detail);
    kvi_os_mutex_unlock(&b->lock);
}

bool kvi_lsm_ballast_release(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    bool any = false;

    if (!b)
        return false;
    kvi_os_mutex_lock(&b->lock);
    while (!kvi_lsm_ballast_is_for_journals(l) && kvi_lsm_ballast_give(l))
        any = true;
    if (any)
        b->paused_ns = now_ns(l) + KVI_SECOND_NS;
    /* Lets background work that failed for lack of space try again, even work that itself used up
     * the ballast (the reserved disk space). Such work was planned for more space than the disk
     * has, and its retry is planned smaller. */
    if (any || (b->given && now_ns(l) >= b->replanned_ns)) {
        b->replanned_ns = now_ns(l) + KVI_SECOND_NS;
        atomic_store(&l->disk_space.retries, UINT32_MAX);
    }
    b->given = false;
    kvi_os_mutex_unlock(&b->lock);
    return any;
}

bool kvi_lsm_ballast_release_old(kvi_lsm *l, const kvi_dir_listing *files)
{
    const kvi_dir_entry old = {KVI_LSM_OLD_BALLAST_NO, KVI_FILE_NAME_IS_TMP};
    kvi_file_name name;

    if (!l->disk_space.ballast || !kvi_dir_entries_have(files->files, files->count, &old))
        return kvi_lsm_ballast_release(l);
    kvi_dir_entry_name(&old, name);
    kvi_os_dir_unlink_quietly(l->dir, name);
    return true;
}

/* --- limits that the disk does not report ------------------------------------------------- */

void kvi_lsm_ballast_note_no_file(kvi_lsm *l)
{
    /* If the shortage of files is new, let the failed background work retry, because it will now
     * plan to create fewer files. */
    if (!kvi_lsm_ballast_files_are_scarce(l))
        atomic_store(&l->disk_space.retries, UINT32_MAX);
    atomic_store(&l->disk_space.ballast->few_files_ns, now_ns(l) + LIMIT_AGE_NS);
    atomic_store(&l->disk_space.lacks, KVI_LSM_LACKS_FILES);
    atomic_store(&l->disk_space.left, 0);
    atomic_store(&l->disk_space.low, true);
}

bool kvi_lsm_ballast_files_are_scarce(const kvi_lsm *l)
{
    uint64_t until_ns =
        l->disk_space.ballast ? atomic_load(&l->disk_space.ballast->few_files_ns) : 0;

    return until_ns > 0 && now_ns(l) < until_ns;
}

bool kvi_lsm_ballast_limit_is_stale(const kvi_lsm *l)
{
    const kvi_lsm_disk_space *r = &l->disk_space;

    return (atomic_load(&r->quota) > 0 || atomic_load(&r->lacks) != KVI_LSM_LACKS_NOTHING) &&
           now_ns(l) >= atomic_load(&r->ballast->probed_ns) + PROBE_PAUSE_NS;
}

/** Returns whether to test for a hidden disk quota now. Requires the lock. */
static bool probe_is_due(const kvi_lsm *l, uint64_t used, uint64_t most)
{
    const kvi_lsm_ballast *b = l->disk_space.ballast;
    uint64_t age_ns = now_ns(l) - atomic_load(&b->probed_ns);
    bool changed = used != b->probed_used || age_ns >= PROBE_PAUSE_NS;

    /* If the store has not grown, skip the trial allocation. Do not skip it if a file system call
     * has failed, or if an earlier session, which may have hit a quota, has left ballast files. */
    if (!atomic_load(&b->grown) && !b->refused && !b->inherited)
        return false;
    if (b->refused)
        return true;
    if (atomic_load(&l->disk_space.quota) == 0)
        return !atomic_load(&b->probes_write) && used + most - most / 4 > b->proved && changed;
    /* A failing trial allocation is slow on btrfs. So once a disk quota is known, it is retested
     * frequently only while puts are being refused. */
    if (!kvi_lsm_disk_space_is_low(l))
        return age_ns >= LIMIT_AGE_NS;
    return atomic_load(&b->probes_write) ? age_ns >= WRITING_PAUSE_NS : changed;
}

/** Tries to allocate `most` bytes of disk space, and records a disk quota if the disk gives fewer.
 *  Returns whether the disk gave all of them. Requires the lock. */
static bool probe_for(kvi_lsm *l, uint64_t used, uint64_t most, bool may_write)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    kvi_file_name name;
    uint64_t got = 0;
    int err;

    name_of(name, PROBE_FILE);
    err = b->dir->ops->probe(b->dir, name, most, may_write, &got);
    if (err == KV_ENOTSUP)
        atomic_store(&b->probes_write, true);
    if (err)
        return false;
    b->proved = used + got;
    if (got < most)
        atomic_store(&l->disk_space.quota, b->proved);
    return got == most;
}

/** If a test is due, looks for a disk quota that the file system does not report, or checks whether
 *  a known one still holds. Requires the lock. */
static void probe(kvi_lsm *l, uint64_t needed)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;
    uint64_t used = kvi_lsm_disk_space_files(l), quota = atomic_load(&l->disk_space.quota);
    uint64_t left = quota - kvi_min_u64(used, quota);
    /* The trial allocation that tests for a quota leaves half of the free space to other
     * programs. */
    uint64_t allowed = kvi_lsm_disk_space_reported(l) / 2;
    uint64_t least = kvi_min_u64(PROBE_BUDGETS * (uint64_t)l->budget->limit, PROBE_LEAST);
    uint64_t most = kvi_min_u64(kvi_max_u64(2 * needed, least), allowed);

    if (most < KVI_LSM_DISK_BLOCK || !probe_is_due(l, used, most))
        return;
    if (quota == 0) {
        (void)probe_for(l, used, most, b->refused);
    } else {
        /* Because of the known quota, the store has shrunk its sizes, so `needed` is small and
         * fitting it proves little. The quota counts as lifted only if the reserve for a large disk
         * would fit. */
        uint64_t usual = kvi_min_u64(left + left / 2 + KVI_LSM_BALLAST_LEAST_BYTES, allowed);
        uint64_t ample = kvi_min_u64(kvi_max_u64(most, 2 * l->room.ample.reserve_bytes), allowed);

        if (probe_for(l, used, usual, true) && probe_for(l, used, ample, true))
            atomic_store(&l->disk_space.quota, 0);
    }
    atomic_fetch_add(&b->probes, 1);
    atomic_store(&b->probed_ns, now_ns(l));
    b->refused = false;
    b->probed_used = used;
}

void kvi_lsm_ballast_probe(kvi_lsm *l, uint64_t needed)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    if (!b || !atomic_load(&b->written))
        return;
    kvi_os_mutex_lock(&b->lock);
    find(l);
    if (b->dir->ops->probe)
        probe(l, needed);
    kvi_os_mutex_unlock(&b->lock);
}
