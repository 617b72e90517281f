/*
 * The simulated disk and its directories: the directory functions of os/fs.h. See sim_fs.h for the
 * contract, sim_disk.h for the data structures.
 */
#include "sim/sim_fs.h"

#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define LARGE_DISK (UINT64_C(1) << 40) /* free space that is reported if the capacity is hidden */

static void check_name(const char *name)
{
    KVI_ASSERT(name[0] != '\0' && strlen(name) <= KVI_OS_NAME_MAX && !strchr(name, '/'));
}

/* --- directories --------------------------------------------------------------------------- */

kvi_sim_dir *kvi_sim_fs_find_dir(kvi_sim_fs *fs, const char *path)
{
    KVI_LIST_EACH(at, &fs->dirs) {
        kvi_sim_dir *d = KVI_CONTAINER_OF(at, kvi_sim_dir, link);

        if (strcmp(d->path, path) == 0)
            return d;
    }
    return NULL;
}

int kvi_sim_fs_add_dir(kvi_sim_fs *fs, const char *path, kvi_sim_dir **out)
{
    kvi_sim_dir *d = kvi_mem_zalloc(fs->mem, 1, sizeof *d);

    if (d)
        d->path = kvi_mem_dup(fs->mem, path, strlen(path) + 1);
    if (!d || !d->path) {
        kvi_mem_free(fs->mem, d);
        return kvi_error_set(KV_ENOMEM, "%s: cannot allocate memory for a simulated directory",
                             path);
    }
    d->fs = fs;
    kvi_sim_names_init(&d->current, fs->mem);
    kvi_sim_names_init(&d->durable, fs->mem);
    kvi_list_push_back(&fs->dirs, &d->link);
    *out = d;
    return KV_OK;
}

static void dir_free(kvi_sim_dir *d)
{
    kvi_sim_dir_forget_changes(d);
    kvi_sim_names_deinit(&d->current);
    kvi_sim_names_deinit(&d->durable);
    kvi_list_remove(&d->link);
    kvi_mem_free(d->fs->mem, d->changes);
    kvi_mem_free(d->fs->mem, d->path);
    kvi_mem_free(d->fs->mem, d);
}

void kvi_sim_fs_adopt(kvi_sim_fs *fs, kvi_sim_inode *n)
{
    if (n->born == 0)
        n->born = kvi_mix64(fs->births++) | 1;
    kvi_list_push_back(&fs->nodes, &n->link);
}

int kvi_sim_dir_set_current(kvi_sim_dir *d, const char *name, kvi_sim_inode *node)
{
    kvi_sim_inode *old = kvi_sim_names_find(&d->current, name);
    /* If the inode has a name here already, the new name replaces it. */
    bool had_one = kvi_sim_names_have(&d->current, node);
    int err;

    if (old)
        /* Keeps the old inode alive after the set of names drops its reference. */
        kvi_sim_inode_ref(old);
    err = kvi_sim_names_put(&d->current, name, node);
    if (err == KV_OK) {
        if (old && old != node)
            old->named--;
        node->named += !had_one;
        node->changed = d->changed = kvi_sim_fs_tick(d->fs);
    }
    kvi_sim_inode_unref(old);
    return err;
}

void kvi_sim_dir_drop_current(kvi_sim_dir *d, const char *name)
{
    kvi_sim_inode *old = kvi_sim_names_find(&d->current, name);

    if (!old)
        return;
    KVI_ASSERT(old->named > 0);
    old->named--;
    old->changed = d->changed = kvi_sim_fs_tick(d->fs);
    kvi_sim_names_remove(&d->current, name);
}

/* --- the directory functions --------------------------------------------------------------- */

static kvi_sim_dir_handle *handle_of(kvi_os_dir *d)
{
    return KVI_CONTAINER_OF(d, kvi_sim_dir_handle, base);
}

static int missing(const char *name)
{
    return kvi_error_set(KV_ENOENT, "%s: no such file (simulated)", name);
}

static int first_error(int injected, int result)
{
    return injected ? injected : result;
}

/* Adds a new name to the directory d. The name is visible at once, but not durable yet. */
static int add_name(kvi_sim_dir *d, const char *name, kvi_sim_inode *node)
{
    int err = kvi_sim_dir_set_current(d, name, node);

    if (err)
        return err;
    err = kvi_sim_dir_note(d, KVI_SIM_CREATED, node, name);
    if (err)
        kvi_sim_dir_drop_current(d, name);
    return err;
}

/* Creates an empty file whose name is not durable yet. *out is borrowed from the set of names. */
static int create(kvi_sim_dir *d, const char *name, kvi_sim_inode **out)
{
    kvi_sim_inode *node;
    int err = kvi_sim_check_inodes(d->fs, name);

    if (!err)
        err = kvi_sim_inode_new(d->fs->mem, &node);
    if (err)
        return err;
    kvi_sim_fs_adopt(d->fs, node);
    err = add_name(d, name, node);
    if (err == KV_OK)
        *out = node;
    kvi_sim_inode_unref(node);
    return err;
}

static int dir_open(kvi_os_dir *base, const char *name, enum kvi_os_open how, kvi_os_file **out)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    bool creates = how == KVI_OS_CREATE;
    kvi_sim_inode *node;
    int err;

    check_name(name);
    if (creates)
        kvi_sim_mutation(d->fs);
    err = kvi_sim_fs_call(d->fs, creates ? KVI_SIM_CALL_CREATE : KVI_SIM_CALL_OPEN, name);
    node = kvi_sim_names_find(&d->current, name);
    if (err && creates && !node && kvi_sim_takes_effect(d->fs, err))
        return first_error(err, create(d, name, &node));
    if (err)
        return err;
    if (creates && node)
        return kvi_error_set(KV_EEXIST, "%s: it already exists (simulated)", name);
    if (creates)
        err = create(d, name, &node);
    else if (!node)
        err = missing(name);
    return err ? err : kvi_sim_file_new(d->fs, node, name, how != KVI_OS_READ, out);
}

static int dir_rename(kvi_os_dir *base, const char *from, const char *to)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    kvi_sim_fs *fs = d->fs;
    kvi_sim_inode *node;
    bool lost;
    int injected, err;

    check_name(from);
    check_name(to);
    KVI_ASSERT(strcmp(from, to) != 0);
    kvi_sim_mutation(fs);
    injected = kvi_sim_fs_call(fs, KVI_SIM_CALL_RENAME, from);
    if (!kvi_sim_takes_effect(fs, injected))
        return injected;
    node = kvi_sim_names_find(&d->current, from);
    if (!node)
        return missing(from);
    lost = kvi_sim_rng_chance(&fs->rng, fs->faults.lost_rename_ppm);
    err = kvi_sim_dir_note_rename(d, node, from, to, lost);
    if (err)
        return err;
    fs->counts.lost_renames += lost;
    return first_error(injected, kvi_sim_dir_set_current(d, to, node));
}

static int dir_unlink(kvi_os_dir *base, const char *name)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    kvi_sim_inode *node;
    int injected, err;

    check_name(name);
    kvi_sim_mutation(d->fs);
    injected = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_UNLINK, name);
    if (!kvi_sim_takes_effect(d->fs, injected))
        return injected;
    node = kvi_sim_names_find(&d->current, name);
    if (!node)
        return missing(name);
    err = kvi_sim_dir_note(d, KVI_SIM_UNLINKED, node, name);
    if (err == KV_OK)
        kvi_sim_dir_drop_current(d, name);
    return first_error(injected, err);
}

static int dir_link(kvi_os_dir *base, const char *name, kvi_os_dir *to_base)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    kvi_sim_dir *to = handle_of(to_base)->dir;
    kvi_sim_inode *node;
    int injected;

    check_name(name);
    KVI_ASSERT(d != to && d->fs == to->fs);
    kvi_sim_mutation(d->fs);
    injected = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_LINK, name);
    if (!kvi_sim_takes_effect(d->fs, injected))
        return injected;
    node = kvi_sim_names_find(&d->current, name);
    if (!node)
        return missing(name);
    if (kvi_sim_names_find(&to->current, name))
        return kvi_error_set(KV_EEXIST, "%s: it already exists (simulated)", name);
    return first_error(injected, add_name(to, name, node));
}

/* Lists the names from a random position, wrapping around, so that code which relies on an order
 * fails. */
static int dir_list(kvi_os_dir *base, kvi_os_list_fn *fn, void *user)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    size_t count, first;
    int err = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_LIST, d->path);

    if (err)
        return err;
    count = d->current.count;
    first = count > 0 ? (size_t)kvi_sim_rng_below(&d->fs->rng, count) : 0;
    for (size_t i = 0; i < count; i++)
        fn(user, d->current.entries[(first + i) % count].name);
    KVI_ASSERT(d->current.count == count);
    return KV_OK;
}

static int dir_sync(kvi_os_dir *base)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    kvi_sim_fs *fs = d->fs;
    int err, bad;

    kvi_sim_mutation(fs);
    err = kvi_sim_fs_call(fs, KVI_SIM_CALL_SYNC_DIR, d->path);
    if (fs->off)
        return err;
    if (err == KV_OK)
        return kvi_sim_dir_commit(d);
    bad = kvi_sim_dir_replay(d, &d->durable, kvi_sim_draw_survival_rate(&fs->rng), &fs->rng);
    kvi_sim_dir_forget_changes(d);
    return bad == KV_OK ? err : bad;
}

static int dir_sync_name(kvi_os_dir *base)
{
    kvi_sim_dir *d = handle_of(base)->dir;
    int err;

    kvi_sim_mutation(d->fs);
    err = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_SYNC_DIR, d->path);
    if (err == KV_OK)
        d->name_unsynced = false;
    return err;
}

/* Takes the exclusive or a shared lock. Only the exclusive lock creates the lock file. */
static int take_lock(kvi_os_dir *base, const char *name, bool shared, enum kvi_os_locked *holder)
{
    kvi_sim_dir_handle *h = handle_of(base);
    kvi_sim_dir *d = h->dir;
    kvi_sim_inode *node;
    int err;

    check_name(name);
    KVI_ASSERT(!h->locked);
    node = kvi_sim_names_find(&d->current, name);
    if (!node && !shared)
        kvi_sim_mutation(d->fs);
    err = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_LOCK, name);
    if (err)
        return err;
    if (d->locked_elsewhere || (node && (node->lock || (node->sharers > 0 && !shared)))) {
        *holder = d->locked_elsewhere ? KVI_OS_LOCKED_BY_OTHER : KVI_OS_LOCKED_BY_US;
        return kvi_error_set(KV_EINUSE, "%s: locked (simulated)", name);
    }
    if (!node && shared)
        return kvi_error_set(KV_ENOENT, "%s: no such file (simulated)", name);
    if (!node)
        err = create(d, name, &node);
    if (err)
        return err;
    h->locked = kvi_sim_inode_ref(node);
    if (shared)
        node->sharers++;
    else
        node->lock = h;
    return KV_OK;
}

static int dir_lock(kvi_os_dir *base, const char *name, enum kvi_os_locked *holder)
{
    return take_lock(base, name, false, holder);
}

static int dir_share(kvi_os_dir *base, const char *name, enum kvi_os_locked *holder)
{
    return take_lock(base, name, true, holder);
}

static int dir_close(kvi_os_dir *base)
{
    kvi_sim_dir_handle *h = handle_of(base);
    kvi_sim_fs *fs = h->dir->fs;
    int err = kvi_sim_fs_call(fs, KVI_SIM_CALL_CLOSE_DIR, h->dir->path);

    if (h->locked) {
        KVI_ASSERT(h->locked->lock == h || h->locked->sharers > 0);
        if (h->locked->lock)
            h->locked->lock = NULL;
        else
            h->locked->sharers--;
        kvi_sim_inode_unref(h->locked);
    }
    KVI_ASSERT(fs->open_dirs > 0);
    fs->open_dirs--;
    kvi_mem_free(fs->mem, h);
    return err;
}

/* The simulator does not count this as a file system call, because it leaves the disk as it was. */
static int dir_probe(kvi_os_dir *base, const char *name, uint64_t most, bool may_write,
                     uint64_t *bytes)
{
    const kvi_sim_fs *fs = handle_of(base)->dir->fs;
    uint64_t left = kvi_sim_free_bytes(fs);
    int err = kvi_sim_check_inodes(fs, name);

    if (fs->off)
        return kvi_error_set(KV_EIO, "the simulated machine is off");
    if (fs->faults.allocates_by_writing && !may_write)
        return kvi_error_set(KV_ENOTSUP, "the simulated disk allocates space only by writing it");
    if (!err)
        *bytes = left >= most ? most : left - left / 32;
    return err;
}

/* Not counted among the simulated file system's calls, because it does not access the disk. */
static int dir_free_space(kvi_os_dir *base, uint64_t *bytes)
{
    const kvi_sim_fs *fs = handle_of(base)->dir->fs;

    if (fs->off)
        return kvi_error_set(KV_EIO, "the simulated machine is off");
    *bytes = fs->faults.hides_capacity ? LARGE_DISK : kvi_sim_free_bytes(fs);
    return KV_OK;
}

/* Not counted as a call, so no fault is injected. */
static int dir_birth(kvi_os_dir *base, const char *name, uint64_t *number)
{
    const kvi_sim_dir *d = handle_of(base)->dir;
    const kvi_sim_inode *node = kvi_sim_names_find(&d->current, name);

    if (d->fs->off)
        return kvi_error_set(KV_EIO, "the simulated machine is off");
    if (!node)
        return missing(name);
    *number = d->fs->no_birth_times ? 0 : node->born;
    return KV_OK;
}

/* For fault injection, a stat counts as a call that gets the size of a file. */
static int dir_stat(kvi_os_dir *base, const char *name, kvi_os_entry *out)
{
    const kvi_sim_dir *d = handle_of(base)->dir;
    const kvi_sim_inode *node = kvi_sim_names_find(&d->current, name);
    int err = kvi_sim_fs_call(d->fs, KVI_SIM_CALL_SIZE, name);

    if (err)
        return err;
    if (node)
        *out =
            (kvi_os_entry){KVI_OS_REGULAR, node->cur_size, node->named, node->born, node->changed};
    else if (strcmp(name, KVI_OS_NAME_SELF) == 0)
        *out = (kvi_os_entry){.type = KVI_OS_SPECIAL, .changed_ns = d->changed};
    else
        *out = (kvi_os_entry){.type = KVI_OS_ABSENT};
    return KV_OK;
}

static const struct kvi_os_dir_ops dir_ops = {
    dir_open,   dir_rename,
    dir_unlink, dir_link,
    dir_list,   dir_sync,
    dir_lock,   dir_share,
    dir_close,  dir_free_space,
    dir_birth,  dir_sync_name,
    dir_stat,   kvi_os_dir_check_and_rename,
    dir_probe,
};

static int open_dir(kvi_os_fs *base, const char *path, bool create_it, bool *created,
                    kvi_os_dir **out)
{
    kvi_sim_fs *fs = KVI_CONTAINER_OF(base, kvi_sim_fs, base);
    kvi_sim_dir *d = kvi_sim_fs_find_dir(fs, path);
    bool makes = !d && create_it;
    kvi_sim_dir_handle *h;
    int err;

    if (makes)
        kvi_sim_mutation(fs);
    err = kvi_sim_fs_call(fs, KVI_SIM_CALL_OPEN_DIR, path);
    if (err)
        return err;
    if (!d && !create_it)
        return kvi_error_set(KV_ENOENT, "%s: no such directory (simulated)", path);
    h = kvi_mem_zalloc(fs->mem, 1, sizeof *h);
    if (!h)
        return kvi_error_set(KV_ENOMEM, "%s: cannot allocate memory to open a simulated directory",
                             path);
    err = makes ? kvi_sim_fs_add_dir(fs, path, &d) : KV_OK;
    if (err) {
        kvi_mem_free(fs->mem, h);
        return err;
    }
    h->base.ops = &dir_ops;
    h->dir = d;
    fs->open_dirs++;
    if (created)
        *created = makes;
    *out = &h->base;
    return KV_OK;
}

/* --- the disk --------------------------------------------------------------------------------- */

int kvi_sim_fs_new(const kvi_mem *mem, uint64_t seed, kvi_sim_fs **out)
{
    static const struct kvi_os_fs_ops ops = {open_dir, &kvi_sim_key_file_ops};
    kvi_sim_fs *fs = kvi_mem_zalloc(mem, 1, sizeof *fs);

    if (!fs)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a simulated disk");
    fs->base.ops = &ops;
    fs->mem = mem;
    kvi_list_init(&fs->dirs);
    kvi_list_init(&fs->nodes);
    kvi_sim_rng_init(&fs->rng, seed);
    fs->births = kvi_mix64(seed);
    *out = fs;
    return KV_OK;
}

void kvi_sim_fs_free(kvi_sim_fs *fs)
{
    if (!fs)
        return;
    KVI_ASSERT(kvi_sim_fs_open_count(fs) == 0);
    while (!kvi_list_empty(&fs->dirs))
        dir_free(KVI_LIST_FIRST(&fs->dirs, kvi_sim_dir, link));
    KVI_ASSERT(kvi_list_empty(&fs->nodes));
    kvi_mem_free(fs->mem, fs);
}

kvi_os_fs *kvi_sim_fs_os(kvi_sim_fs *fs)
{
    return &fs->base;
}

size_t kvi_sim_fs_open_count(const kvi_sim_fs *fs)
{
    return fs->open_dirs + fs->open_files;
}

void kvi_sim_fs_set_hook(kvi_sim_fs *fs, kvi_sim_mutation_fn *fn, void *user)
{
    fs->hook = fn;
    fs->hook_user = user;
}

void kvi_sim_fs_restart(kvi_sim_fs *fs, uint64_t seed)
{
    KVI_ASSERT(kvi_sim_fs_open_count(fs) == 0);
    fs->off = false;
    kvi_sim_rng_init(&fs->rng, seed);
    kvi_sim_fs_set_faults(fs, NULL);
    kvi_sim_fs_set_hook(fs, NULL, NULL);
    kvi_sim_fs_reset_counts(fs);
}
