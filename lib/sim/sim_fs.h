/*
 * A simulated disk that implements the file system interface (os/fs.h). It keeps written and
 * durable state apart, for data and for names. So tests can simulate a power loss at any moment,
 * and inject every kind of disk failure.
 *
 * 1. Directories persist when they are closed. The object is a machine's disk, and stores on it are
 *    opened and closed.
 * 2. Every change of the disk is a numbered mutation: create, write, sync, rename, unlink, link,
 *    sync of a directory, creation of a directory. A hook is called before each one, and may make
 *    crash copies.
 * 3. The same seed and the same calls give the same behaviour, byte for byte. Nothing depends on an
 *    address.
 * 4. Its own memory comes from the allocator passed to it, never from the one under test.
 *
 * One thread at a time. Each path is an independent directory: parents are neither required nor
 * created.
 *
 * The effects of a power loss: enum kvi_sim_crash. Injected failures: kvi_sim_fs_faults.
 */
#ifndef KVI_SIM_FS_H
#define KVI_SIM_FS_H

#include "system/base/buf.h"
#include "system/os/fs.h"

/** Size limit of a file. Beyond it a write fails with KV_ENOSPC. */
#define KVI_SIM_FILE_MAX (UINT32_C(1) << 30)

typedef struct kvi_sim_fs kvi_sim_fs;

/** Creates an empty disk. mem is borrowed. The caller frees the disk. KV_OK or KV_ENOMEM. */
int kvi_sim_fs_new(const kvi_mem *mem, uint64_t seed, kvi_sim_fs **out) KVI_NODISCARD;

/** Frees the disk. Asserts that nothing is open on it (kvi_sim_fs_open_count), because that would
 *  be a leak in the code under test. NULL is allowed. */
void kvi_sim_fs_free(kvi_sim_fs *fs);

/** Returns the file system interface of the disk. */
kvi_os_fs *kvi_sim_fs_os(kvi_sim_fs *fs);

/** Returns the number of open files and directories. */
size_t kvi_sim_fs_open_count(const kvi_sim_fs *fs);

/** Returns the total size of all files that have a name or are open, and of their clones, in
 *  bytes. */
uint64_t kvi_sim_fs_used(const kvi_sim_fs *fs);

/** Returns the number of files that have a name or are open. */
uint32_t kvi_sim_fs_inodes(const kvi_sim_fs *fs);

/** Clones all files, as cp(1) does on XFS. The clones have no names, and share with the originals
 *  each page that was ever written. The next write to a shared page needs a free page, and deleting
 *  the original file does not free a shared page. A crash copy has no clones. */
void kvi_sim_fs_clone_files(kvi_sim_fs *fs);

/* --- power loss ---------------------------------------------------------------------------- */

/** Called before mutation n, counted from 0. It may copy and inspect fs, but not change it. */
typedef void kvi_sim_mutation_fn(void *user, kvi_sim_fs *fs, uint64_t n);

/** Sets the hook. fn NULL: none. */
void kvi_sim_fs_set_hook(kvi_sim_fs *fs, kvi_sim_mutation_fn *fn, void *user);

/** Determines what a power loss leaves of unsynced data, and of creates (including links), renames
 *  and unlinks whose directory was not synced.
 *
 *  In all variants except KVI_SIM_DROP and KVI_SIM_KEEP, each name change survives or is lost
 *  independently, with two exceptions. If a name still belongs to a file whose rename was lost, a
 *  later change that reuses the name is lost too. And apart from unlinks, a file is left without a
 *  name only if its create was lost. The survival rate is drawn for each file and each directory,
 *  so that "almost everything" and "almost nothing" are tested too. A file that has grown may keep
 *  its new size without the data, and then reads as zeros. With torn sectors or pages, a page that
 *  was never on disk may instead read as remains of other files, as on ext4 with data=writeback. */
enum kvi_sim_crash {
    KVI_SIM_DROP,      /* no unsynced data survives */
    KVI_SIM_KEEP,      /* all unsynced data, as if the system had had time to write it */
    KVI_SIM_RANDOM,    /* any subset of the write calls */
    KVI_SIM_TORN_1,    /* any subset of the write calls, each whole or truncated at any byte */
    KVI_SIM_TORN_512,  /* any subset of the changed 512-byte sectors survives */
    KVI_SIM_TORN_4096, /* any subset of the changed pages */
    KVI_SIM_CRASHES
};

/** Returns the disk as a power loss at this moment leaves it, with all its contents durable. The
 *  result is a new disk that the caller frees, without open handles, locks, faults or a hook. src
 *  does not change. Pages are shared, so a copy takes microseconds. KV_OK or KV_ENOMEM. */
int kvi_sim_fs_crash_copy(kvi_sim_fs *src, enum kvi_sim_crash variant, uint64_t seed,
                          kvi_sim_fs **out) KVI_NODISCARD;

/* --- faults -------------------------------------------------------------------------------- */

/** The kinds of calls that are counted and can fail. A call that is refused because of its argument
 *  (KV_ENOENT …) counts too. */
enum kvi_sim_fs_call {
    KVI_SIM_CALL_ANY, /* as an index of the counters: the sum over all kinds of calls */
    KVI_SIM_CALL_OPEN_DIR,
    KVI_SIM_CALL_CLOSE_DIR,
    KVI_SIM_CALL_LOCK,
    KVI_SIM_CALL_LIST,
    KVI_SIM_CALL_SYNC_DIR,
    KVI_SIM_CALL_RENAME,
    KVI_SIM_CALL_UNLINK,
    KVI_SIM_CALL_LINK,
    KVI_SIM_CALL_OPEN, /* opening an existing file */
    KVI_SIM_CALL_CREATE,
    KVI_SIM_CALL_READ,
    KVI_SIM_CALL_WRITE,
    KVI_SIM_CALL_SYNC,
    KVI_SIM_CALL_SIZE,
    KVI_SIM_CALL_CLOSE,
    KVI_SIM_CALLS
};

/** Faults to inject; 0: off. The effects of a failed call:
 *  - write: a part of the data, from the front, is written. On a full disk, as much as fits.
 *  - sync of a file: some of the changed sectors become durable. The others never do, because all
 *    are marked clean. Reads still return them (unless evict is set), and a later sync returns
 *    KV_OK without writing them, unless they were written again. Linux behaves like this.
 *  - sync of a directory: some of the changes become durable. The others never do, although they
 *    stay visible and a later sync returns KV_OK.
 *  - store to a mapping, which counts as a write: SIGBUS, but no effect with KV_ENOSPC.
 *  - close: the handle is closed all the same.
 *  - any other call: no effect, unless uncertain is set. */
typedef struct kvi_sim_fs_faults {
    /* Makes call number fail_at (counted from 0) of the kind fail_call fail with the error
     * fail_with. If from_then_on is set, all later calls of that kind fail too. If fail_with is
     * KV_OK, no call fails. */
    enum kvi_sim_fs_call fail_call;
    uint64_t fail_at;
    bool from_then_on;
    int fail_with;
    bool stops; /* instead of failing, call number fail_at switches the machine off */
    /* A create, rename, unlink or link that fails with KV_EIO takes effect half of the time. */
    bool uncertain;
    /* Fails calls of a kind at random. [KVI_SIM_CALL_ANY] applies to all kinds. */
    uint32_t error_ppm[KVI_SIM_CALLS];
    int error;         /* error code of random failures; KV_OK selects the default, KV_EIO */
    uint64_t capacity; /* size of the disk in bytes, compared to kvi_sim_fs_used(); 0: no limit */
    bool whole_pages;  /* each file takes a multiple of the page size, as on a real file system */
    /* Simulates a user's disk quota: `capacity` is enforced, but free_space() does not show it. */
    bool hides_capacity;
    /* Simulates a lack of fallocate(2), so a test for free space must write. */
    bool allocates_by_writing;
    uint32_t inodes; /* most inodes; creating a further file fails with KV_ENOSPC; 0: no limit */
    bool evict;      /* after a failed sync, reads return the data on disk */
    /* As on btrfs, or in shared blocks: each page of a write needs a free page of the capacity,
     * also in place. The page that it replaces is free after the next sync. */
    bool copies_on_write;
    /* Chance that cached pages whose sync has failed are evicted before a read. */
    uint32_t evict_ppm;
    uint32_t rot_ppm; /* chance that, before a read, a bit of the range being read flips on disk */
    uint32_t misdirect_ppm;   /* chance that a read returns data from another place */
    uint32_t lost_rename_ppm; /* chance that a rename succeeds but never becomes durable */
    uint32_t files_max;       /* limit of open files; one more is KV_EMFILE; 0: no limit */
} kvi_sim_fs_faults;

/** Counted since the disk was created or the counters were reset. */
typedef struct kvi_sim_fs_counts {
    uint64_t mutations;
    uint64_t calls[KVI_SIM_CALLS];
    uint64_t failed; /* calls that failed because of an injected fault */
    uint64_t rotted, misdirected, lost_renames;
    uint64_t evicted;       /* pages that evict_ppm or a file's evict() has changed */
    uint64_t read_bytes;    /* by read calls, not through memory mappings */
    uint64_t written_bytes; /* by write calls, not through memory mappings */
    uint64_t mapped_reads, mapped_stores;
    uint64_t bus_errors; /* SIGBUS, which stops the process like kvi_sim_fs_power_off() */
} kvi_sim_fs_counts;

/** Sets the faults to inject; NULL: none. Does not reset the counters. */
void kvi_sim_fs_set_faults(kvi_sim_fs *fs, const kvi_sim_fs_faults *faults);

/** Switches the machine off. From now on every call except close does nothing, and all calls fail
 *  with KV_EIO. Make a crash copy to continue. KV_OK. */
int kvi_sim_fs_power_off(kvi_sim_fs *fs) KVI_NODISCARD;

/** Starts another process on the disk, after kvi_sim_fs_power_off() has stopped the previous one.
 *  Unsynced data stays unsynced. The injected faults and the hook are cleared, as in a copy of the
 *  disk after a crash. */
void kvi_sim_fs_restart(kvi_sim_fs *fs, uint64_t seed);

const kvi_sim_fs_counts *kvi_sim_fs_get_counts(const kvi_sim_fs *fs);
void kvi_sim_fs_reset_counts(kvi_sim_fs *fs);

/** The I/O for which a device needs time. The disk itself has no clock, so the machine turns this
 *  into delays (sim_cluster.h). */
typedef struct kvi_sim_fs_traffic {
    uint64_t bytes; /* read and written, also through mappings */
    bool waited;    /* a caller has waited for the device: it has read or synced */
} kvi_sim_fs_traffic;

/** Returns the disk's I/O counters since the last call. */
kvi_sim_fs_traffic kvi_sim_fs_take_traffic(kvi_sim_fs *fs);

/* --- direct access for tests: not counted, no faults; current and durable state alike ------ */

/** Reads the whole current contents of a file. KV_OK, KV_ENOENT (path or name), KV_ENOMEM. */
int kvi_sim_fs_file_bytes(kvi_sim_fs *fs, const char *path, const char *name, kvi_buf *out)
    KVI_NODISCARD;

/** Creates a directory like mkdir(2): it is not on disk before its name is synced. KV_EEXIST,
 *  KV_ENOMEM. */
int kvi_sim_fs_make_dir(kvi_sim_fs *fs, const char *path) KVI_NODISCARD;

/** Creates or replaces a file, and creates its directory if needed. data is copied. */
int kvi_sim_fs_put_file(kvi_sim_fs *fs, const char *path, const char *name, const void *data,
                        size_t len) KVI_NODISCARD;

/** Replaces the files of the directory to_path by new files with the contents of those in path,
 *  which is another directory. KV_ENOENT: path is missing or empty. After KV_ENOMEM the copy is
 *  incomplete. */
int kvi_sim_fs_copy_dir(kvi_sim_fs *fs, const char *path, kvi_sim_fs *to_fs, const char *to_path)
    KVI_NODISCARD;

/** Overwrites bytes of a file. KV_EINVAL beyond its end. */
int kvi_sim_fs_patch(kvi_sim_fs *fs, const char *path, const char *name, uint64_t offset,
                     const void *data, size_t len) KVI_NODISCARD;

/** Makes reads of these bytes fail with KV_EIO, like bad sectors. len 0: they can be read again. A
 *  file has one such range. Crash copies have none. */
int kvi_sim_fs_set_bad_range(kvi_sim_fs *fs, const char *path, const char *name, uint64_t offset,
                             uint64_t len) KVI_NODISCARD;

/** Truncates the file, or extends it with zeros. The file's change time becomes one second after
 *  the disk's last change. The file may be open. */
int kvi_sim_fs_truncate(kvi_sim_fs *fs, const char *path, const char *name, uint64_t size)
    KVI_NODISCARD;

int kvi_sim_fs_remove_file(kvi_sim_fs *fs, const char *path, const char *name) KVI_NODISCARD;

/** Calls fn for the name of each file, in byte order. fn must not change the directory. KV_ENOENT
 *  if there is no such path. */
int kvi_sim_fs_each_file(kvi_sim_fs *fs, const char *path, kvi_os_list_fn *fn, void *user)
    KVI_NODISCARD;

/** Simulates that another process holds the lock of the directory, or has released it. */
int kvi_sim_fs_set_foreign_lock(kvi_sim_fs *fs, const char *path, bool held) KVI_NODISCARD;

/** Hashes all paths, names, sizes and current contents. Disks with equal contents have equal
 *  hashes. */
int kvi_sim_fs_hash(kvi_sim_fs *fs, uint64_t *out) KVI_NODISCARD;

#endif
