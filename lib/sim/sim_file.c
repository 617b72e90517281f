/*
 * Open files of the simulated disk: the file functions of os/fs.h. See sim_fs.h for the contract,
 * sim_disk.h for the data structures.
 */
#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/check.h"
#include "system/base/error.h"

static kvi_sim_file_handle *handle_of(kvi_os_file *f)
{
    return KVI_CONTAINER_OF(f, kvi_sim_file_handle, base);
}

static int file_read(kvi_os_file *f, uint64_t offset, void *buf, size_t len, size_t *got)
{
    kvi_sim_file_handle *h = handle_of(f);
    kvi_sim_inode *node = h->node;
    size_t n = 0;
    int err = kvi_sim_fs_call(h->fs, KVI_SIM_CALL_READ, h->name);

    if (err)
        return err;
    if (offset < node->cur_size)
        n = (size_t)kvi_min_u64(len, node->cur_size - offset);
    if (offset < node->bad_at + node->bad_len && node->bad_at < offset + n)
        return kvi_error_set(KV_EIO, "%s: a bad sector (simulated)", h->name);
    h->fs->traffic.bytes += n;
    if (n > 0) {
        err = kvi_sim_inject_read_fault(h->fs, &node, &offset, n);
        if (err)
            return err;
        kvi_sim_inode_read(node, offset, buf, n);
    }
    h->fs->counts.read_bytes += n;
    *got = n;
    return KV_OK;
}

/* Does nothing, which is allowed because a prefetch is only a hint. The function exists so that
 * tests run the callers' prefetching code. */
static void file_prefetch(kvi_os_file *f, uint64_t offset, size_t len)
{
    (void)f, (void)offset;
    KVI_ASSERT(len > 0); /* with len 0, posix_fadvise() would read the rest of the file */
}

/* Returns a random length for a partial write, of up to `most` bytes. The result is often exactly
 * `most`, because a write that lacks only its last byte may look complete. */
static size_t draw_part(kvi_sim_rng *rng, size_t most)
{
    uint64_t drawn = kvi_sim_rng_below(rng, (uint64_t)most + 1 + most / 3);

    return (size_t)kvi_min_u64(drawn, most);
}

/* Writes a random part of the data if a fault is injected. *done: number of bytes written, from
 * the front. */
static int write_part(kvi_sim_file_handle *h, uint64_t offset, const void *data, size_t len,
                      size_t *done)
{
    int injected, err;
    size_t part = len;

    *done = 0;
    KVI_ASSERT(h->writable && len > 0);
    if (h->fs->on_write)
        h->fs->on_write(h->name, data, len);
    kvi_sim_mutation(h->fs);
    injected = kvi_sim_fs_call(h->fs, KVI_SIM_CALL_WRITE, h->name);
    if (h->fs->off)
        return injected;
    if (injected) /* as on a real disk, KV_ENOSPC never follows a complete write */
        part = draw_part(&h->fs->rng, len - (injected == KV_ENOSPC));
    part = kvi_min_size(part, kvi_sim_space_left(h->fs, h->node, offset, len));
    err = kvi_sim_inode_write(h->node, offset, data, part);
    if (err)
        return err;
    *done = part;
    h->node->changed = kvi_sim_fs_tick(h->fs);
    h->fs->counts.written_bytes += part;
    h->fs->traffic.bytes += part;
    if (injected)
        return injected;
    if (part < len)
        return kvi_error_set(KV_ENOSPC, "%s: the simulated disk is full", h->name);
    return KV_OK;
}

static int file_write(kvi_os_file *f, uint64_t offset, const void *data, size_t len)
{
    size_t done;

    return write_part(handle_of(f), offset, data, len, &done);
}

/* Syncs the len bytes at offset. len 0: syncs the whole file. */
static int sync_part(kvi_sim_file_handle *h, uint64_t offset, size_t len)
{
    kvi_sim_fs *fs = h->fs;
    int err, bad;

    kvi_sim_mutation(fs);
    err = kvi_sim_fs_call(fs, KVI_SIM_CALL_SYNC, h->name);
    if (fs->off)
        return err;
    if (err == KV_OK)
        return len ? kvi_sim_inode_sync_range(h->node, offset, len) : kvi_sim_inode_sync(h->node);
    bad = kvi_sim_inode_fail_sync(h->node, &fs->rng, fs->faults.evict);
    return bad == KV_OK ? err : bad;
}

static int file_sync(kvi_os_file *f)
{
    return sync_part(handle_of(f), 0, 0);
}

/* If `synced` is set, the simulator counts this as two calls and two mutations: the write and the
 * sync. Like RWF_DSYNC, the sync covers only the bytes of this write. */
static int file_append(kvi_os_file *f, uint64_t offset, const void *data, size_t len, bool synced,
                       size_t *done)
{
    int err = write_part(handle_of(f), offset, data, len, done);

    return err || !synced ? err : sync_part(handle_of(f), offset, len);
}

static int file_reserve(kvi_os_file *f, uint64_t len)
{
    kvi_sim_file_handle *h = handle_of(f);
    int err;

    KVI_ASSERT(h->writable && h->node->cur_size == 0 && len > 0);
    kvi_sim_mutation(h->fs);
    err = kvi_sim_fs_call(h->fs, KVI_SIM_CALL_WRITE, h->name);
    if (err)
        return err;
    if (kvi_sim_space_left(h->fs, h->node, 0, (size_t)len) < len)
        return kvi_error_set(KV_ENOSPC, "%s: the simulated disk is full", h->name);
    return kvi_sim_inode_extend(h->node, len);
}

static void file_evict(kvi_os_file *f)
{
    kvi_sim_file_handle *h = handle_of(f);

    h->fs->counts.evicted += kvi_sim_inode_evict(h->node);
}

static int file_size(kvi_os_file *f, uint64_t *bytes)
{
    kvi_sim_file_handle *h = handle_of(f);
    int err = kvi_sim_fs_call(h->fs, KVI_SIM_CALL_SIZE, h->name);

    if (err == KV_OK)
        *bytes = h->node->cur_size;
    return err;
}

static uint64_t file_id(kvi_os_file *f)
{
    return handle_of(f)->node->born;
}

static int file_close(kvi_os_file *f)
{
    kvi_sim_file_handle *h = handle_of(f);
    kvi_sim_fs *fs = h->fs;
    int err = kvi_sim_fs_call(fs, KVI_SIM_CALL_CLOSE, h->name);

    KVI_ASSERT(fs->open_files > 0 && h->node->opens > 0);
    fs->open_files--;
    h->node->opens--;
    kvi_sim_inode_unref(h->node);
    kvi_mem_free(fs->mem, h->map_bytes);
    kvi_mem_free(fs->mem, h);
    return err;
}

int kvi_sim_file_new(kvi_sim_fs *fs, kvi_sim_inode *node, const char *name, bool writable,
                     kvi_os_file **out)
{
    static const struct kvi_os_map_ops mapping = {kvi_sim_map_open, kvi_sim_map_bytes,
                                                  kvi_sim_map_populate, kvi_sim_map_store};
    static const struct kvi_os_file_ops ops = {
        file_read,   file_write,   file_sync, file_size,  file_prefetch, file_close, NULL,
        file_append, file_reserve, NULL,      file_evict, &mapping,      NULL,       file_id,
    };
    kvi_sim_file_handle *h = kvi_mem_zalloc(fs->mem, 1, sizeof *h);

    if (!h)
        return kvi_error_set(KV_ENOMEM, "%s: cannot allocate memory to open a simulated file",
                             name);
    KVI_ASSERT(strlen(name) <= KVI_OS_NAME_MAX);
    h->base.ops = &ops;
    h->fs = fs;
    h->node = kvi_sim_inode_ref(node);
    h->writable = writable;
    memcpy(h->name, name, strlen(name) + 1);
    node->opens++;
    fs->open_files++;
    *out = &h->base;
    return KV_OK;
}
