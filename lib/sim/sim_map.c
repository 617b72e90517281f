/*
 * Mapped files of the simulated disk: kvi_os_map_ops of os/fs.h, with the worst behaviour that
 * mmap(2) and madvise(2) allow.
 *
 * 1. Mapping and populating fail at random, even without injected faults. Populating and storing
 *    count as calls that write.
 * 2. A mapping shows only the ranges that were asked for, and is freed at close.
 * 3. A store happens in pieces, in any order. The end of the process, or a power loss, may keep any
 *    subset of them.
 * 4. An access past the end of the file, or a read of bad sectors, raises SIGBUS.
 * 5. A store to a range that is not populated is a bug, because the disk may have no space for it.
 */
#include <string.h>

#include "sim/sim_disk.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define REFUSAL_PPM 100000u
#define PIECES      3u   /* pieces into which a store to a mapping is split */
#define UNASKED     0xdb /* fills the bytes of a mapping that the reader has not requested */

static kvi_sim_file_handle *handle_of(kvi_os_file *f)
{
    return KVI_CONTAINER_OF(f, kvi_sim_file_handle, base);
}

static bool is_within(uint64_t offset, size_t len, uint64_t size)
{
    return offset <= size && len <= size - offset;
}

static bool is_refused(kvi_sim_fs *fs)
{
    return fs->off || kvi_sim_rng_chance(&fs->rng, REFUSAL_PPM);
}

static void bus_error(kvi_sim_fs *fs)
{
    fs->counts.bus_errors += !fs->off;
    fs->off = true;
}

void kvi_sim_map_open(kvi_os_file *f)
{
    kvi_sim_file_handle *h = handle_of(f);

    KVI_ASSERT(!h->writable && h->map_len == 0);
    if (!is_refused(h->fs))
        h->map_len = h->node->cur_size;
}

const uint8_t *kvi_sim_map_bytes(kvi_os_file *f, uint64_t offset, size_t len)
{
    kvi_sim_file_handle *h = handle_of(f);
    kvi_sim_inode *node = h->node;
    uint64_t from = offset;

    if (h->fs->off || len == 0 || !is_within(offset, len, h->map_len))
        return NULL;
    if (!is_within(offset, len, node->cur_size) ||
        (offset < node->bad_at + node->bad_len && node->bad_at < offset + len)) {
        bus_error(h->fs);
        return NULL;
    }
    if (!h->map_bytes) {
        h->map_bytes = kvi_mem_alloc(h->fs->mem, (size_t)h->map_len);
        if (!h->map_bytes)
            return NULL;
        memset(h->map_bytes, UNASKED, (size_t)h->map_len);
    }
    h->fs->traffic.bytes += len;
    h->fs->traffic.waited = true;
    if (kvi_sim_inject_read_fault(h->fs, &node, &from, len) != KV_OK)
        return NULL;
    kvi_sim_inode_read(node, from, h->map_bytes + offset, len);
    h->fs->counts.mapped_reads++;
    return h->map_bytes + offset;
}

bool kvi_sim_map_populate(kvi_os_file *f, uint64_t offset, size_t len)
{
    kvi_sim_file_handle *h = handle_of(f);

    KVI_ASSERT(h->writable && len > 0);
    if (is_refused(h->fs) || !is_within(offset, len, h->node->cur_size) ||
        kvi_sim_fs_call(h->fs, KVI_SIM_CALL_WRITE, h->name) != KV_OK)
        return false;
    if (offset < h->populated_at || offset > h->populated_end)
        h->populated_at = offset;
    h->populated_end = offset + len;
    return true;
}

/* Simulates a write through a memory mapping. Each piece of the data is written with a probability
 * of ppm parts per million. */
static int store_pieces(kvi_sim_file_handle *h, uint64_t offset, const uint8_t *data, size_t len,
                        uint32_t ppm)
{
    kvi_sim_rng *rng = &h->fs->rng;
    size_t at = 0;
    int err = KV_OK;

    if (h->fs->on_write)
        h->fs->on_write(h->name, data, len);
    h->node->changed = kvi_sim_fs_tick(h->fs);
    for (unsigned i = 1; !err && i <= PIECES; i++) {
        size_t piece = i < PIECES ? (size_t)kvi_sim_rng_below(rng, len - at + 1) : len - at;

        if (kvi_sim_rng_chance(rng, ppm))
            err = kvi_sim_inode_write(h->node, offset + at, data + at, piece);
        at += piece;
    }
    return err;
}

int kvi_sim_map_store(kvi_os_file *f, uint64_t offset, const void *data, size_t len)
{
    kvi_sim_file_handle *h = handle_of(f);
    kvi_sim_fs *fs = h->fs;
    int err;

    KVI_ASSERT(offset >= h->populated_at && is_within(offset, len, h->populated_end));
    if (!is_within(offset, len, h->node->cur_size))
        bus_error(fs);
    if (fs->off)
        return kvi_error_set(KV_EIO, "%s: the process has ended (simulated)", h->name);
    kvi_sim_mutation(fs);
    fs->counts.mapped_stores++;
    fs->traffic.bytes += len;
    err = kvi_sim_fs_call(fs, KVI_SIM_CALL_WRITE, h->name);
    if (err == KV_OK || err == KV_ENOSPC)
        return store_pieces(h, offset, data, len, KVI_SIM_ALWAYS_PPM);
    bus_error(fs);
    (void)store_pieces(h, offset, data, len, KVI_SIM_ALWAYS_PPM / 2);
    return KV_EIO;
}
