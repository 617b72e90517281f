/*
 * An inode of the simulated disk: a file's contents as two images in shared pages. The current
 * image is what reads return (the page cache). The durable image is what is on disk.
 *
 * 1. disk_size <= cur_size. The `count` slots cover at least cur_size. A NULL page is a hole and
 *    reads as zeros. Bytes of a page past the end of the image are zeros.
 * 2. Pages are reference-counted and shared, also between disks. They are copied on write.
 * 3. A dirty slot becomes durable with the next sync. A clean slot differs from its durable page
 *    only after a failed sync.
 * 4. `ops` are the writes since the last sync, in order. If there were too many, `loose` is set
 *    instead. If a part of a write's range was synced later, the op has the synced bytes there.
 *
 * Private to the simulated disk. One thread.
 */
#ifndef KVI_SIM_INODE_H
#define KVI_SIM_INODE_H

#include "sim/sim_fs.h"
#include "sim/sim_page.h"
#include "sim/sim_rand.h"
#include "system/base/buf.h"
#include "system/base/list.h"

/** Unsynced writes are recorded one by one, up to this number of writes and this total size. Beyond
 *  these limits, a power loss keeps a subset of the changed sectors instead of a subset of the
 *  writes. */
#define KVI_SIM_OPS_MAX       1024u
#define KVI_SIM_OPS_BYTES_MAX (4u << 20)

typedef struct kvi_sim_slot {
    kvi_sim_page *cur, *disk;
    bool dirty;
    bool shared; /* the page's disk space is shared with a clone (kvi_sim_fs_clone_files()) */
} kvi_sim_slot;

/** A write that was made after the last sync. Its bytes are at op_bytes.data + at. */
typedef struct kvi_sim_op {
    uint64_t offset;
    size_t len, at;
} kvi_sim_op;

typedef struct kvi_sim_inode {
    kvi_list link; /* in the list of the disk's inodes */
    const kvi_mem *mem;
    uint32_t refs;
    uint32_t opens; /* number of open handles */
    uint32_t named; /* number of names (hard links) that the file has now */
    /* Identifies the inode's creation: not 0, and unique among all simulated disks. */
    uint64_t born;
    uint64_t changed; /* as kvi_os_entry.changed_ns */
    const void *lock; /* the directory handle that holds the exclusive lock, or NULL */
    uint32_t sharers; /* number of directory handles that hold a shared lock */
    kvi_sim_slot *slots;
    size_t count, cap;
    size_t shared; /* number of shared slots */
    uint64_t cur_size, disk_size;
    bool size_dirty; /* the file has grown since the last sync; then its last page is dirty too */
    bool loose;      /* ops does not include all unsynced writes */
    kvi_sim_op *ops;
    size_t op_count, op_cap;
    kvi_buf op_bytes;
    uint64_t bad_at, bad_len; /* reads of this range fail, like bad sectors */
} kvi_sim_inode;

/** Creates an empty inode with one reference. */
int kvi_sim_inode_new(const kvi_mem *mem, kvi_sim_inode **out) KVI_NODISCARD;
kvi_sim_inode *kvi_sim_inode_ref(kvi_sim_inode *n);
void kvi_sim_inode_unref(kvi_sim_inode *n);

/** Reads len bytes of the file's current contents. The range must lie within the file. */
void kvi_sim_inode_read(const kvi_sim_inode *n, uint64_t offset, void *buf, size_t len);

/** Writes to the file's cached contents, and records the write as unsynced. After KV_ENOSPC (too
 *  large) or KV_ENOMEM a part may have been written. */
int kvi_sim_inode_write(kvi_sim_inode *n, uint64_t offset, const void *data, size_t len)
    KVI_NODISCARD;

/** Extends the file with a hole, as a write past its end does. KV_ENOSPC or KV_ENOMEM. */
int kvi_sim_inode_extend(kvi_sim_inode *n, uint64_t size) KVI_NODISCARD;

/** Makes all dirty pages and the size durable. */
int kvi_sim_inode_sync(kvi_sim_inode *n) KVI_NODISCARD;

/** Makes the len bytes at offset durable, and extends the durable file size as far as is needed to
 *  read them. Other bytes stay unsynced, even in the same sector. KV_ENOMEM. */
int kvi_sim_inode_sync_range(kvi_sim_inode *n, uint64_t offset, size_t len) KVI_NODISCARD;

/** Simulates a failed sync: some dirty sectors become durable, and all are marked clean. evict:
 *  later reads return the durable image. */
int kvi_sim_inode_fail_sync(kvi_sim_inode *n, kvi_sim_rng *rng, bool evict) KVI_NODISCARD;

/** Drops the clean pages from the page cache: reads of these pages then return the durable image.
 *  Returns the number of dropped pages that differed from the durable image. */
size_t kvi_sim_inode_evict(kvi_sim_inode *n);

/** Creates a new inode with the contents that n would have if the power failed now. All of the new
 *  inode's data is clean and durable. */
int kvi_sim_inode_crash_copy(kvi_sim_inode *n, enum kvi_sim_crash variant, kvi_sim_rng *rng,
                             kvi_sim_inode **out) KVI_NODISCARD;

/** Writes to both the file's cached contents and its durable contents, within the current size.
 *  Nothing becomes dirty. */
int kvi_sim_inode_patch(kvi_sim_inode *n, uint64_t offset, const void *data, size_t len)
    KVI_NODISCARD;

/** Sets the size of both the file's cached contents and its durable contents. */
int kvi_sim_inode_resize(kvi_sim_inode *n, uint64_t size) KVI_NODISCARD;

/* --- for crash copies ---------------------------------------------------------------------- */

/** Allocates enough page slots for a file of `bytes` bytes. New slots are holes. KV_ENOSPC or
 *  KV_ENOMEM. */
int kvi_sim_inode_reserve(kvi_sim_inode *n, uint64_t bytes) KVI_NODISCARD;

/** Writes to the file's durable contents, and extends them if needed. The write must lie within the
 *  existing page slots. */
int kvi_sim_inode_write_durable(kvi_sim_inode *n, uint64_t offset, const void *data, size_t len)
    KVI_NODISCARD;

/** Returns the size of the durable image after all dirty data has reached it. */
uint64_t kvi_sim_inode_size_after_sync(const kvi_sim_inode *n);

/** Marks all pages of the inode as clean. */
void kvi_sim_inode_mark_clean(kvi_sim_inode *n);

#endif
