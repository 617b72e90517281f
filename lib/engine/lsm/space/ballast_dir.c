/*
 * A directory whose calls take space from the ballast; see the header for the contract.
 */
#include "engine/lsm/space/ballast_dir.h"

#include "engine/lsm/engine.h"

typedef struct ballast_dir {
    kvi_os_dir base;
    struct kvi_os_dir_ops ops; /* an optional call is NULL if the real directory lacks it */
    kvi_lsm *lsm;
    kvi_lsm_ballast ballast;
} ballast_dir;

typedef struct ballast_file {
    kvi_os_file base;
    struct kvi_os_file_ops ops; /* an optional call is NULL if the real file lacks it */
    kvi_lsm *lsm;
    kvi_os_file *file; /* owned */
    /* The file is a log or a manifest: it is open under its final name, or was preallocated. */
    bool is_journal;
} ballast_file;

/* --- repeating a call --------------------------------------------------------------------- */

/** The state of a file system call that is retried after freeing ballast (files that reserve disk
 *  space). Retries hold the ballast's lock, so that no other thread refills the ballast with the
 *  freed space. */
typedef struct attempts {
    kvi_lsm *lsm;
    uint32_t probes; /* the count of trial allocations as it was before the first attempt */
    bool locked;
    bool for_table; /* the call writes a file that is not known to be a log or a manifest */
} attempts;

static attempts attempts_begin(kvi_lsm *l)
{
    kvi_lsm_ballast *b = l->disk_space.ballast;

    if (KVI_UNLIKELY(!atomic_load(&b->written)) && atomic_load(&b->started) &&
        !atomic_exchange(&b->written, true) && l->room.followed)
        /* The task measures the disk space, which also creates the ballast files. */
        kvi_lsm_task_request(&l->clean_task);
    /* The file system does not enforce kv_options.disk, so no call fails at that limit. Instead,
     * ballast is given up here when the store's files exceed the limit (ballast.h, 5). */
    if (KVI_UNLIKELY(atomic_load(&l->disk_space.held) > 0 && kvi_lsm_disk_space_exceeds_limit(l))) {
        kvi_os_mutex_lock(&b->lock);
        while (kvi_lsm_disk_space_exceeds_limit(l) && kvi_lsm_ballast_give(l))
            continue;
        kvi_os_mutex_unlock(&b->lock);
    }
    return (attempts){.lsm = l, .probes = atomic_load(&b->probes)};
}

/** Returns whether to make another attempt, and if so deletes a ballast file to free disk space for
 *  that attempt. `no_space` says that the last attempt has failed for lack of space, and can be
 *  repeated. */
static bool again(attempts *a, bool no_space)
{
    kvi_lsm_ballast *b = a->lsm->disk_space.ballast;

    if (no_space && !a->locked) {
        kvi_os_mutex_lock(&b->lock);
        a->locked = b->refused = true;
        /* A concurrent test for free disk space may have occupied the space. */
        if (atomic_load(&b->probes) != a->probes)
            return true;
    }
    if (no_space && !(a->for_table && kvi_lsm_ballast_is_for_journals(a->lsm)) &&
        kvi_lsm_ballast_give(a->lsm))
        return true;
    if (a->locked)
        kvi_os_mutex_unlock(&b->lock);
    return false;
}

/* --- files -------------------------------------------------------------------------------- */

static ballast_file *file_of(kvi_os_file *f)
{
    return KVI_CONTAINER_OF(f, ballast_file, base);
}

static int file_write(kvi_os_file *base, uint64_t offset, const void *data, size_t len)
{
    kvi_os_file *f = file_of(base)->file;
    attempts a = attempts_begin(file_of(base)->lsm);
    int err;

    a.for_table = !file_of(base)->is_journal;
    do
        err = f->ops->write(f, offset, data, len);
    while (again(&a, err == KV_ENOSPC));
    return err;
}

static int file_append(kvi_os_file *base, uint64_t offset, const void *data, size_t len,
                       bool synced, size_t *done)
{
    kvi_os_file *f = file_of(base)->file;
    attempts a = attempts_begin(file_of(base)->lsm);
    size_t most = 0;
    int err;

    do {
        err = f->ops->append(f, offset, data, len, synced, done);
        most = kvi_max_size(most, *done);
    } while (again(&a, err == KV_ENOSPC && *done < len));
    *done = most;
    /* The log is preallocated, so it lacks space only if the file system shares its blocks with a
     * cloned file. In that case, marks disk space as low, so that puts are refused and deletes get
     * the rest of the ballast (the reserved disk space). */
    if (KVI_UNLIKELY(a.locked) && atomic_load(&a.lsm->disk_space.ballast->started)) {
        atomic_store(&a.lsm->disk_space.low, true);
        kvi_lsm_task_request(&a.lsm->clean_task);
    }
    return err;
}

static int file_reserve(kvi_os_file *base, uint64_t len)
{
    kvi_os_file *f = file_of(base)->file;
    attempts a = attempts_begin(file_of(base)->lsm);
    int err;

    file_of(base)->is_journal = true;
    do
        err = f->ops->reserve(f, len);
    while (again(&a, err == KV_ENOSPC));
    return err;
}

static int file_read(kvi_os_file *base, uint64_t offset, void *buf, size_t len, size_t *got)
{
    kvi_os_file *f = file_of(base)->file;

    return f->ops->read(f, offset, buf, len, got);
}

static int file_sync(kvi_os_file *base)
{
    return file_of(base)->file->ops->sync(file_of(base)->file);
}

static int file_size(kvi_os_file *base, uint64_t *bytes)
{
    return file_of(base)->file->ops->size(file_of(base)->file, bytes);
}

static void file_prefetch(kvi_os_file *base, uint64_t offset, size_t len)
{
    file_of(base)->file->ops->prefetch(file_of(base)->file, offset, len);
}

static void file_write_back(kvi_os_file *base, uint64_t offset, size_t len)
{
    file_of(base)->file->ops->write_back(file_of(base)->file, offset, len);
}

static void file_evict(kvi_os_file *base)
{
    file_of(base)->file->ops->evict(file_of(base)->file);
}

static uint64_t file_id(kvi_os_file *base)
{
    return file_of(base)->file->ops->id(file_of(base)->file);
}

static void file_renamed(kvi_os_file *base, const char *name)
{
    kvi_os_file *f = file_of(base)->file;

    file_of(base)->is_journal = true;
    if (f->ops->renamed)
        f->ops->renamed(f, name);
}

static bool file_populate(kvi_os_file *base, uint64_t offset, size_t len)
{
    return file_of(base)->file->ops->mapping->populate(file_of(base)->file, offset, len);
}

static int file_store(kvi_os_file *base, uint64_t offset, const void *data, size_t len)
{
    return file_of(base)->file->ops->mapping->store(file_of(base)->file, offset, data, len);
}

static int file_close(kvi_os_file *base)
{
    ballast_file *f = file_of(base);
    int err = f->file->ops->close(f->file);

    kvi_mem_free(f->lsm->mem, f);
    return err;
}

static struct kvi_os_file_ops file_ops(const struct kvi_os_file_ops *own)
{
    static const struct kvi_os_map_ops mapping = {.populate = file_populate, .store = file_store};

    return (struct kvi_os_file_ops){
        .read = file_read,
        .write = file_write,
        .sync = file_sync,
        .size = file_size,
        .prefetch = own->prefetch ? file_prefetch : NULL,
        .close = file_close,
        .write_back = own->write_back ? file_write_back : NULL,
        .append = file_append,
        .reserve = own->reserve ? file_reserve : NULL,
        .evict = own->evict ? file_evict : NULL,
        .mapping = own->mapping ? &mapping : NULL,
        .renamed = file_renamed,
        .id = own->id ? file_id : NULL,
    };
}

/* --- the directory ------------------------------------------------------------------------ */

static ballast_dir *dir_of(kvi_os_dir *d)
{
    return KVI_CONTAINER_OF(d, ballast_dir, base);
}

static kvi_os_dir *inner(kvi_os_dir *d)
{
    return dir_of(d)->ballast.dir;
}

static int create(ballast_dir *d, const char *name, kvi_os_file **out)
{
    kvi_os_dir *dir = d->ballast.dir;
    attempts a = attempts_begin(d->lsm);
    int err;

    if (atomic_load(&d->ballast.started))
        atomic_store(&d->ballast.grown, true);
    do {
        err = dir->ops->open(dir, name, KVI_OS_CREATE, out);
        if (err == KV_ENOSPC)
            kvi_lsm_ballast_note_no_file(d->lsm);
    } while (again(&a, err == KV_ENOSPC));
    return err;
}

static int dir_open(kvi_os_dir *base, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    ballast_dir *d = dir_of(base);
    ballast_file *f;
    int err;

    if (how == KVI_OS_READ)
        return inner(base)->ops->open(inner(base), name, how, out);
    f = kvi_mem_zalloc(d->lsm->mem, 1, sizeof *f);
    if (!f)
        return kvi_error_set(KV_ENOMEM, "cannot open %s: out of memory", name);
    err = how == KVI_OS_CREATE ? create(d, name, &f->file)
                               : inner(base)->ops->open(inner(base), name, how, &f->file);
    if (err) {
        kvi_mem_free(d->lsm->mem, f);
        return err;
    }
    f->ops = file_ops(f->file->ops);
    f->base.ops = &f->ops;
    f->lsm = d->lsm;
    f->is_journal = how == KVI_OS_WRITE;
    *out = &f->base;
    return KV_OK;
}

static int dir_rename(kvi_os_dir *d, const char *from, const char *to)
{
    attempts a = attempts_begin(dir_of(d)->lsm);
    int err;

    do
        err = inner(d)->ops->rename(inner(d), from, to);
    while (again(&a, err == KV_ENOSPC));
    return err;
}

static int dir_rename_new(kvi_os_dir *d, const char *from, const char *to)
{
    attempts a = attempts_begin(dir_of(d)->lsm);
    int err;

    do
        err = inner(d)->ops->rename_new(inner(d), from, to);
    while (again(&a, err == KV_ENOSPC));
    return err;
}

static int dir_unlink(kvi_os_dir *d, const char *name)
{
    return inner(d)->ops->unlink(inner(d), name);
}

static int dir_link(kvi_os_dir *d, const char *name, kvi_os_dir *to)
{
    return inner(d)->ops->link(inner(d), name, to);
}

static int dir_list(kvi_os_dir *d, kvi_os_list_fn *fn, void *user)
{
    return inner(d)->ops->list(inner(d), fn, user);
}

static int dir_sync(kvi_os_dir *d)
{
    return inner(d)->ops->sync(inner(d));
}

static int dir_free_space(kvi_os_dir *d, uint64_t *bytes)
{
    return inner(d)->ops->free_space(inner(d), bytes);
}

static int dir_birth(kvi_os_dir *d, const char *name, uint64_t *number)
{
    return inner(d)->ops->birth(inner(d), name, number);
}

static int dir_sync_name(kvi_os_dir *d)
{
    return inner(d)->ops->sync_name(inner(d));
}

static int dir_stat(kvi_os_dir *d, const char *name, kvi_os_entry *out)
{
    return inner(d)->ops->stat(inner(d), name, out);
}

static int dir_close(kvi_os_dir *base)
{
    ballast_dir *d = dir_of(base);
    int err = inner(base)->ops->close(inner(base));

    d->lsm->disk_space.ballast = NULL;
    kvi_os_mutex_deinit(&d->ballast.lock);
    kvi_mem_free(d->lsm->mem, d);
    return err;
}

int kvi_lsm_ballast_dir_open(kvi_lsm *l)
{
    const struct kvi_os_dir_ops *own = l->dir->ops;
    ballast_dir *d;

    if (l->ephemeral || l->read_only)
        return KV_OK;
    d = kvi_mem_zalloc(l->mem, 1, sizeof *d);
    if (!d)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to open the store");
    d->ops = (struct kvi_os_dir_ops){
        .open = dir_open,
        .rename = dir_rename,
        .unlink = dir_unlink,
        .link = own->link ? dir_link : NULL,
        .list = dir_list,
        .sync = dir_sync,
        .close = dir_close,
        .free_space = own->free_space ? dir_free_space : NULL,
        .birth = own->birth ? dir_birth : NULL,
        .sync_name = own->sync_name ? dir_sync_name : NULL,
        .stat = dir_stat,
        .rename_new = dir_rename_new,
    };
    d->base.ops = &d->ops;
    d->lsm = l;
    d->ballast.dir = l->dir;
    kvi_os_mutex_init(&d->ballast.lock, KVI_RANK_BALLAST, l->env.jitter);
    l->disk_space.ballast = &d->ballast;
    l->dir = &d->base;
    return KV_OK;
}
