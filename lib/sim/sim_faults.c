/*
 * Fault injection of the simulated disk: failed calls, corrupted reads, a full disk. See sim_fs.h.
 */
#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/check.h"
#include "system/base/error.h"

static const char *const call_names[KVI_SIM_CALLS] = {
    [KVI_SIM_CALL_ANY] = "call",        [KVI_SIM_CALL_OPEN_DIR] = "opening a directory",
    [KVI_SIM_CALL_CLOSE_DIR] = "close", [KVI_SIM_CALL_LOCK] = "lock",
    [KVI_SIM_CALL_LIST] = "list",       [KVI_SIM_CALL_SYNC_DIR] = "syncing the directory",
    [KVI_SIM_CALL_RENAME] = "rename",   [KVI_SIM_CALL_UNLINK] = "unlink",
    [KVI_SIM_CALL_OPEN] = "open",       [KVI_SIM_CALL_CREATE] = "create",
    [KVI_SIM_CALL_READ] = "read",       [KVI_SIM_CALL_WRITE] = "write",
    [KVI_SIM_CALL_SYNC] = "sync",       [KVI_SIM_CALL_SIZE] = "size",
    [KVI_SIM_CALL_CLOSE] = "close",     [KVI_SIM_CALL_LINK] = "link",
};

static bool exactly(const kvi_sim_fs_faults *f, enum kvi_sim_fs_call kind, uint64_t n)
{
    if (f->fail_with == KV_OK || f->fail_call != kind)
        return false;
    return n == f->fail_at || (f->from_then_on && n > f->fail_at);
}

int kvi_sim_fs_call(kvi_sim_fs *fs, enum kvi_sim_fs_call kind, const char *name)
{
    const kvi_sim_fs_faults *f = &fs->faults;
    uint64_t any = fs->counts.calls[KVI_SIM_CALL_ANY]++;
    uint64_t n = fs->counts.calls[kind]++;
    bool chosen = exactly(f, kind, n) || exactly(f, KVI_SIM_CALL_ANY, any);
    int err = KV_OK;

    KVI_ASSERT(kind > KVI_SIM_CALL_ANY && kind < KVI_SIM_CALLS);
    KVI_ASSERT(!fs->in_hook);
    fs->traffic.waited |=
        kind == KVI_SIM_CALL_READ || kind == KVI_SIM_CALL_SYNC || kind == KVI_SIM_CALL_SYNC_DIR;
    fs->off |= chosen && f->stops;
    if (fs->off)
        err = KV_EIO;
    else if (chosen)
        err = f->fail_with;
    else if (f->files_max > 0 && fs->open_files >= f->files_max &&
             (kind == KVI_SIM_CALL_OPEN || kind == KVI_SIM_CALL_CREATE))
        err = KV_EMFILE;
    else if (kvi_sim_rng_chance(&fs->rng, f->error_ppm[KVI_SIM_CALL_ANY]) ||
             kvi_sim_rng_chance(&fs->rng, f->error_ppm[kind]))
        err = f->error == KV_OK ? KV_EIO : f->error;
    if (err == KV_OK)
        return KV_OK;
    fs->counts.failed++;
    return kvi_error_set(err, "%s: %s failed (simulated)", name, call_names[kind]);
}

bool kvi_sim_takes_effect(kvi_sim_fs *fs, int result)
{
    if (result != KV_EIO || fs->off || !fs->faults.uncertain)
        return result == KV_OK;
    return kvi_sim_rng_chance(&fs->rng, KVI_SIM_ALWAYS_PPM / 2);
}

void kvi_sim_mutation(kvi_sim_fs *fs)
{
    uint64_t n = fs->counts.mutations;

    KVI_ASSERT(!fs->in_hook);
    if (fs->off)
        return;
    fs->counts.mutations++;
    if (!fs->hook)
        return;
    fs->in_hook = true;
    fs->hook(fs->hook_user, fs, n);
    fs->in_hook = false;
}

static uint64_t taken_bytes(const kvi_sim_fs *fs, const kvi_sim_inode *n)
{
    return fs->faults.whole_pages ? kvi_align_up(n->cur_size, KVI_SIM_PAGE) : n->cur_size;
}

uint64_t kvi_sim_fs_used(const kvi_sim_fs *fs)
{
    uint64_t bytes = fs->cloned_bytes;

    KVI_LIST_EACH(at, &fs->nodes) {
        const kvi_sim_inode *n = KVI_CONTAINER_OF(at, kvi_sim_inode, link);

        if (n->named || n->opens > 0)
            bytes += taken_bytes(fs, n) - (uint64_t)n->shared * KVI_SIM_PAGE;
    }
    return bytes;
}

uint64_t kvi_sim_free_bytes(const kvi_sim_fs *fs)
{
    uint64_t capacity = fs->faults.capacity;

    return capacity == 0 ? UINT64_MAX : capacity - kvi_min_u64(kvi_sim_fs_used(fs), capacity);
}

uint32_t kvi_sim_fs_inodes(const kvi_sim_fs *fs)
{
    uint32_t count = 0;

    KVI_LIST_EACH(at, &fs->nodes) {
        const kvi_sim_inode *n = KVI_CONTAINER_OF(at, kvi_sim_inode, link);

        count += n->named || n->opens > 0;
    }
    return count;
}

int kvi_sim_check_inodes(const kvi_sim_fs *fs, const char *name)
{
    if (fs->faults.inodes == 0 || kvi_sim_fs_inodes(fs) < fs->faults.inodes)
        return KV_OK;
    return kvi_error_set(KV_ENOSPC, "%s: the simulated disk has no inode left", name);
}

void kvi_sim_fs_clone_files(kvi_sim_fs *fs)
{
    KVI_LIST_EACH(at, &fs->nodes) {
        kvi_sim_inode *n = KVI_CONTAINER_OF(at, kvi_sim_inode, link);

        for (size_t i = 0; n->named && i < n->count; i++) {
            if (!n->slots[i].cur || n->slots[i].shared)
                continue;
            n->slots[i].shared = true;
            n->shared++;
            fs->cloned_bytes += KVI_SIM_PAGE;
        }
    }
}

/* A write to a page that is shared with a clone needs a free page. For each such page in [offset,
 * end), subtracts one page from the free space *left. Returns the offset of the first page for
 * which no space is left, or end. */
static uint64_t unshare(const kvi_sim_inode *n, uint64_t offset, uint64_t end, uint64_t *left)
{
    for (uint64_t i = offset / KVI_SIM_PAGE; i < n->count && i * KVI_SIM_PAGE < end; i++) {
        if (n->slots[i].shared && *left < KVI_SIM_PAGE)
            return i * KVI_SIM_PAGE;
        *left -= n->slots[i].shared ? KVI_SIM_PAGE : 0;
    }
    return end;
}

/* Returns the bytes of the pages that were overwritten, and are on the disk twice until a sync. */
static uint64_t copied_bytes(const kvi_sim_fs *fs)
{
    uint64_t pages = 0;

    KVI_LIST_EACH(at, &fs->nodes) {
        const kvi_sim_inode *n = KVI_CONTAINER_OF(at, kvi_sim_inode, link);

        for (size_t i = 0; (n->named || n->opens > 0) && i < n->count; i++)
            pages += n->slots[i].dirty && n->slots[i].cur != n->slots[i].disk &&
                     (uint64_t)i * KVI_SIM_PAGE < n->disk_size;
    }
    return pages * KVI_SIM_PAGE;
}

size_t kvi_sim_space_left(const kvi_sim_fs *fs, const kvi_sim_inode *n, uint64_t offset, size_t len)
{
    uint64_t used, left, end, unshared;

    if (fs->faults.capacity == 0)
        return len;
    used = kvi_sim_fs_used(fs) + (fs->faults.copies_on_write ? copied_bytes(fs) : 0);
    left = fs->faults.capacity > used ? fs->faults.capacity - used : 0;
    unshared = unshare(n, offset, offset + len, &left);
    end = fs->faults.copies_on_write ? (offset / KVI_SIM_PAGE + left / KVI_SIM_PAGE) * KVI_SIM_PAGE
                                     : taken_bytes(fs, n) + left;
    if (fs->faults.whole_pages)
        end -= end % KVI_SIM_PAGE;
    end = kvi_min_u64(end, unshared);
    return offset >= end ? 0 : (size_t)(end - offset);
}

/* Flips a bit in [offset, offset + len), unless its page is dirty: only data on disk can rot. */
static int rot(kvi_sim_fs *fs, kvi_sim_inode *n, uint64_t offset, size_t len)
{
    uint64_t where = offset + kvi_sim_rng_below(&fs->rng, len);
    uint8_t mask = (uint8_t)(1u << kvi_sim_rng_below(&fs->rng, 8));
    uint8_t byte;

    if (n->slots[where / KVI_SIM_PAGE].dirty)
        return KV_OK;
    kvi_sim_inode_read(n, where, &byte, 1);
    byte ^= mask;
    fs->counts.rotted++;
    return kvi_sim_inode_patch(n, where, &byte, 1);
}

static bool can_substitute(const kvi_sim_inode *n, size_t len)
{
    return n->named && n->cur_size >= len;
}

/* Redirects a read to another file, or to another sector of the same file. */
static void misdirect(kvi_sim_fs *fs, kvi_sim_inode **n, uint64_t *offset, size_t len)
{
    size_t count = 0, skip;

    KVI_LIST_EACH(at, &fs->nodes)
        count += can_substitute(KVI_CONTAINER_OF(at, kvi_sim_inode, link), len);
    if (count == 0)
        return;
    skip = (size_t)kvi_sim_rng_below(&fs->rng, count);
    KVI_LIST_EACH(at, &fs->nodes) {
        kvi_sim_inode *other = KVI_CONTAINER_OF(at, kvi_sim_inode, link);
        uint64_t sectors, place;

        if (!can_substitute(other, len) || skip-- > 0)
            continue;
        sectors = (other->cur_size - len) / KVI_SIM_SECTOR + 1;
        place = kvi_sim_rng_below(&fs->rng, sectors) * KVI_SIM_SECTOR;
        fs->counts.misdirected += other != *n || place != *offset;
        *n = other;
        *offset = place;
        return;
    }
}

int kvi_sim_inject_read_fault(kvi_sim_fs *fs, kvi_sim_inode **n, uint64_t *offset, size_t len)
{
    if (fs->faults.evict_ppm > 0 && kvi_sim_rng_chance(&fs->rng, fs->faults.evict_ppm))
        fs->counts.evicted += kvi_sim_inode_evict(*n);
    if (kvi_sim_rng_chance(&fs->rng, fs->faults.rot_ppm)) {
        int err = rot(fs, *n, *offset, len);

        if (err)
            return err;
    }
    if (kvi_sim_rng_chance(&fs->rng, fs->faults.misdirect_ppm))
        misdirect(fs, n, offset, len);
    return KV_OK;
}

/* --- settings and counters -------------------------------------------------------------------- */

void kvi_sim_fs_set_faults(kvi_sim_fs *fs, const kvi_sim_fs_faults *faults)
{
    static const kvi_sim_fs_faults none;

    fs->faults = faults ? *faults : none;
}

int kvi_sim_fs_power_off(kvi_sim_fs *fs)
{
    fs->off = true;
    return KV_OK;
}

const kvi_sim_fs_counts *kvi_sim_fs_get_counts(const kvi_sim_fs *fs)
{
    return &fs->counts;
}

void kvi_sim_fs_reset_counts(kvi_sim_fs *fs)
{
    memset(&fs->counts, 0, sizeof fs->counts);
}

kvi_sim_fs_traffic kvi_sim_fs_take_traffic(kvi_sim_fs *fs)
{
    kvi_sim_fs_traffic traffic = fs->traffic;

    fs->traffic = (kvi_sim_fs_traffic){0};
    return traffic;
}
