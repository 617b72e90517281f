/*
 * The file system interface: only the operations that a store needs. Implementations:
 * os/posix/fs_posix.c, os/fs_mem.c (in-memory stores), sim/sim_fs.c. All follow this contract:
 *
 * 1. A store lives in one directory. Files have plain names (no '/') of at most KVI_OS_NAME_MAX
 *    bytes.
 * 2. All functions may be called concurrently from any thread. Concurrent writes never overlap, and
 *    close is the last call on an object. A file may be closed after its directory. If its name is
 *    unlinked or replaced, the file exists until it is closed.
 * 3. Reads and writes are complete: the implementation handles EINTR and short transfers. A read
 *    returns fewer bytes only at the end of the file, and reports their number.
 * 4. When a call returns, its change is in the page cache, where it survives a crash of the
 *    process. So the next process sees data and names that are not on disk, and cannot tell them
 *    from others. Data is on disk once a later sync of the file has returned KV_OK, and a change of
 *    a name after a later sync of the directory. Nothing else is guaranteed to be on disk: not by
 *    close, and not by a sync of another file. A power loss keeps any part of the other changes, in
 *    any order. Bytes of a file that were never on disk may then have any value. libkv does rely on
 *    two things: an interrupted write changes no bytes outside of its range, and a rename is kept
 *    or lost as a whole.
 * 5. Errors are KV_EIO, KV_ENOSPC, KV_ENOENT, KV_EEXIST, KV_EACCES, KV_ENOTDIR, KV_EMFILE and
 *    KV_ENOMEM, and the thread's error detail names the file and the cause. Opening a directory by
 *    path may also return KV_EINVAL. A failed write may have written any part of the data. A
 *    create, rename, unlink or link that fails with KV_EIO may have taken effect. After a failed
 *    sync of a file or a directory it is unknown which of its changes are on disk. A later sync,
 *    even in another thread or process, may succeed without writing the missing changes, unless
 *    these changes are made again. Reads may return the lost data for an unlimited time, and then
 *    go back to the old data.
 * 6. Links inside a directory are not followed, except as kvi_os_fs_posix.follows_links allows.
 *    Opening a name that is not a regular file fails with KV_EIO. By default, directories are
 *    created with mode 0700, files with 0600. Descriptors close on exec.
 */
#ifndef KVI_OS_FS_H
#define KVI_OS_FS_H

#include "system/base/base.h"
#include "system/base/budget.h"
#include "system/base/mem.h"
#include "system/base/slice.h"

#define KVI_OS_NAME_MAX 63

typedef struct kvi_os_fs kvi_os_fs;
typedef struct kvi_os_dir kvi_os_dir;
typedef struct kvi_os_file kvi_os_file;

enum kvi_os_open {
    KVI_OS_READ,  /* an existing file, for reading; otherwise KV_ENOENT */
    KVI_OS_WRITE, /* an existing file, for reading and writing; otherwise KV_ENOENT */
    KVI_OS_CREATE /* a new, empty file, for reading and writing; KV_EEXIST if the name exists */
};

/** The process that holds the lock: another one, or this one through another handle. */
enum kvi_os_locked { KVI_OS_LOCKED_BY_OTHER, KVI_OS_LOCKED_BY_US };

/** What a name in a directory refers to. A symbolic link that is not followed has the type
 *  KVI_OS_SPECIAL. */
typedef struct kvi_os_entry {
    enum { KVI_OS_ABSENT, KVI_OS_REGULAR, KVI_OS_SPECIAL /* directory, link, pipe … */ } type;
    uint64_t size; /* size of a regular file, even if the name is a link to it; otherwise 0 */
    /* The other fields are 0 if they are unknown, or if the name is absent. */
    uint64_t links; /* number of the file's names, in all directories */
    uint64_t id;    /* differs among files that exist at the same time (st_ino) */
    /* When the contents or the names of the file last changed, by the clock of the file system.
     * No program can set this time, so a copy has the time at which it was made (st_ctim). */
    uint64_t changed_ns;
} kvi_os_entry;

/** Pass this name to stat to describe the directory itself. */
#define KVI_OS_NAME_SELF "."

typedef void kvi_os_list_fn(void *user, const char *name);

/** Access to an open file through a shared mapping (mmap), which lasts until close. Reads and
 *  writes by system calls see the same bytes. An access to mapped bytes cannot return an error: if
 *  the disk fails, or another program has truncated the file, the process gets SIGBUS. Any file may
 *  refuse to be mapped, so a caller must be able to use read and write instead. */
struct kvi_os_map_ops {
    /* Tries to map a file that was opened with KVI_OS_READ, at its current size. Called once,
     * before other threads use the file. */
    void (*map)(kvi_os_file *f);
    /* Returns the address of these bytes, or NULL if they are not mapped. The address is valid only
     * for this range. Reading the bytes may wait for the disk. */
    const uint8_t *(*bytes)(kvi_os_file *f, uint64_t offset, size_t len);
    /* Prepares a range of a writable file for the `store` operation: maps the file, and gives the
     * range its memory and disk space (MADV_POPULATE_WRITE). The file must not grow afterwards.
     * Returns false if that fails, if the range exceeds the file, or if the file system needs new
     * disk space for each overwrite. Only one thread at a time may call `populate` and `store`. */
    bool (*populate)(kvi_os_file *f, uint64_t offset, size_t len);
    /* Copies data into a populated range. The effect is that of write, except that an interruption
     * may leave any subset of the bytes. Fails only in the simulator, with KV_EIO, if the simulated
     * process has ended. */
    int (*store)(kvi_os_file *f, uint64_t offset, const void *data, size_t len);
};

struct kvi_os_file_ops {
    /* Reads len bytes at offset. Sets *got to the number read, which is less than len only at the
     * end of the file, and 0 for any offset past the end. */
    int (*read)(kvi_os_file *f, uint64_t offset, void *buf, size_t len, size_t *got);
    /* Writes all of data and extends the file if necessary; gaps read as zeros. The file must not
     * have been opened with KVI_OS_READ. */
    int (*write)(kvi_os_file *f, uint64_t offset, const void *data, size_t len);
    /* Writes the file's data and size to disk, whichever handle or process has written them, but
     * not its name (fdatasync). */
    int (*sync)(kvi_os_file *f);
    int (*size)(kvi_os_file *f, uint64_t *bytes);
    /* Optional (NULL: not supported). Hints that these bytes will be read soon: the disk may start
     * to read them. Does not wait and may have no effect. */
    void (*prefetch)(kvi_os_file *f, uint64_t offset, size_t len);
    /* Closes the file and frees f, even if it fails. */
    int (*close)(kvi_os_file *f);
    /* Optional (NULL: not supported). Hints that these bytes were written and will be synced: the
     * disk may start to write them. Does not wait, and makes nothing durable (sync_file_range). */
    void (*write_back)(kvi_os_file *f, uint64_t offset, size_t len);
    /* Writes to a log. Sets *done to the number of bytes written, counted from the start of data.
     * KV_ENOSPC: there was no disk space for the rest, and the file remains usable. synced: these
     * bytes are on disk when the call returns KV_OK, but no other bytes of the file need be, not
     * even adjacent ones (RWF_DSYNC). With `synced`, every error has the consequences of a failed
     * sync, except KV_ENOSPC with *done less than len. */
    int (*append)(kvi_os_file *f, uint64_t offset, const void *data, size_t len, bool synced,
                  size_t *done);
    /* Optional (NULL: not supported). Extends a new, empty file to len zero bytes and allocates
     * their disk space, so that writing and overwriting them needs no further space, as far as the
     * file system can guarantee that. The size is on disk after a sync. After a failure the file
     * may have any size up to len, and the call may be repeated (fallocate). */
    int (*reserve)(kvi_os_file *f, uint64_t len);
    /* Optional (NULL: not supported). Reads len bytes if all of them are in the page cache, and
     * never waits for the disk. Returns false otherwise, and after any error. */
    bool (*read_cached)(kvi_os_file *f, uint64_t offset, void *buf, size_t len);
    /* Optional (NULL: not supported). Hints that the file will not be read soon: the page cache may
     * drop the file's clean pages. Makes nothing durable (POSIX_FADV_DONTNEED). */
    void (*evict)(kvi_os_file *f);
    const struct kvi_os_map_ops *mapping; /* optional (NULL: not supported) */
    /* Optional (NULL: not needed). Sets the name in error details after the file was renamed. No
     * other thread may use the file meanwhile. */
    void (*renamed)(kvi_os_file *f, const char *name);
    /* Optional (NULL: no program can replace an open file). Returns the file's kvi_os_entry.id, or
     * 0 if that is unknown. */
    uint64_t (*id)(kvi_os_file *f);
};

struct kvi_os_dir_ops {
    int (*open)(kvi_os_dir *d, const char *name, enum kvi_os_open how, kvi_os_file **out);
    /* Atomically replaces `to` if it exists. Syncs neither the name nor the file: the new name may
     * reach the disk before the data. */
    int (*rename)(kvi_os_dir *d, const char *from, const char *to);
    int (*unlink)(kvi_os_dir *d, const char *name);
    /* Optional (NULL: not supported). Creates a hard link with the same name in the directory `to`,
     * which is a different directory opened through the same file system object. The file must not
     * be written after that. The name is on disk after a sync of `to`. KV_EEXIST: the name exists.
     * KV_ENOTSUP: the two directories cannot share a file, so copy it instead. KV_ECONFLICT: this
     * one file must be copied. Either it is a symbolic link, or `to` is locked and gives its new
     * files other permissions. */
    int (*link)(kvi_os_dir *d, const char *name, kvi_os_dir *to);
    /* Calls fn for each name except "." and "..", in no particular order. The names include files
     * of other programs and may have any length. A name that is created, renamed or unlinked
     * meanwhile may be listed or not; only the directory's lock prevents such changes. fn must not
     * use the file system or take a lock. */
    int (*list)(kvi_os_dir *d, kvi_os_list_fn *fn, void *user);
    /* Writes the creates, renames, unlinks and links since the last sync to disk, but neither the
     * data of files nor the directory's own name (fsync). */
    int (*sync)(kvi_os_dir *d);
    /* Locks the directory exclusively until it is closed, using the lock file `name`, which is
     * created if missing. Excludes other handles even if the lock file was deleted after they had
     * locked it. KV_EINUSE: another handle holds the lock. Then *locked_by is the process of that
     * handle, the error detail names it, and the lock file is unchanged. Call it at most once per
     * open directory. */
    int (*lock)(kvi_os_dir *d, const char *name, enum kvi_os_locked *locked_by);
    /* Like lock, but shared: excludes only handles that use lock. Does not modify the disk.
     * KV_ENOENT: there is no lock file, and no other handle has locked the directory. Optional
     * (NULL: only one handle can ever open the directory). */
    int (*share)(kvi_os_dir *d, const char *name, enum kvi_os_locked *locked_by);
    int (*close)(kvi_os_dir *d);
    /* Optional (NULL: unknown). Returns the disk space that is available to files of the directory.
     * Other programs may be using the same disk. */
    int (*free_space)(kvi_os_dir *d, uint64_t *bytes);
    /* Optional (NULL: unknown). Returns a number that identifies the file. It stays the same if the
     * file system is mounted elsewhere or the directory is moved, and no copy of the file has the
     * same one. 0: the file system does not provide one. KV_ENOENT. */
    int (*birth)(kvi_os_dir *d, const char *name, uint64_t *number);
    /* Optional (NULL: not needed). Writes the name of the directory itself to disk, by a sync of
     * its parent. The parent's own name is not synced. */
    int (*sync_name)(kvi_os_dir *d);
    /* Describes the directory entry `name`, or the directory itself for KVI_OS_NAME_SELF. Needs no
     * descriptor, and no permission for the file. A missing name is no error. */
    int (*stat)(kvi_os_dir *d, const char *name, kvi_os_entry *out);
    /* Like rename, but returns KV_EEXIST if `to` exists. On a file system that cannot check this
     * within the rename, it is checked immediately before. */
    int (*rename_new)(kvi_os_dir *d, const char *from, const char *to);
    /* Optional (NULL: free_space shows every limit). Sets *bytes to the size, up to `most`, that a
     * new file can have under all quotas. The result may be up to a sixteenth too low. Allocates
     * the space for a moment, in a new file `name`, which a crash may leave. KV_ENOTSUP: the file
     * system allocates space only by writing it, and may_write is false. KV_ENOSPC: no file can be
     * created. */
    int (*probe)(kvi_os_dir *d, const char *name, uint64_t most, bool may_write, uint64_t *bytes);
};

/** A file of the application that contains an encryption key. It may be anywhere, and links to it
 *  are followed. */
typedef struct kvi_os_key_file {
    const char *path;
    /* Names the file in error details, because the caller may have passed the key itself as
     * `path`. */
    const char *label;
} kvi_os_key_file;

struct kvi_os_key_file_ops {
    /* Reads up to cap bytes from the start of the file. The file may be a pipe; the call then waits
     * for its writer. Sets *stamp to a number that changes when the file is written, moved or
     * replaced, or to 0 if it is not a regular file. */
    int (*read)(kvi_os_fs *fs, const kvi_os_key_file *file, void *buf, size_t cap, size_t *len,
                uint64_t *stamp);
    /* Writes a regular file to disk, and the names of all directories and links that lead to it.
     * Then evicts the file from the page cache, if it can. Skips what is gone, and what cannot be
     * synced, as on a read-only mount. */
    int (*sync)(kvi_os_fs *fs, const kvi_os_key_file *file);
    /* Creates the file with the contents key, for its owner alone. If the file system can rename
     * without replacing, or has hard links, the file is never incomplete, even after a power loss.
     * Its name is not synced. temporary is an unused plain name, which a crash may leave beside the
     * file. KV_EEXIST: the name exists, and is unchanged. */
    int (*create)(kvi_os_fs *fs, const kvi_os_key_file *file, const char *temporary, kvi_slice key);
};

struct kvi_os_fs_ops {
    /* Opens the directory path, which may contain symbolic links. create: if the directory is
     * missing, creates it (one level only) and syncs its parent. Sets *created to whether it
     * did. If the directory already exists, its name may not be synced yet. */
    int (*open_dir)(kvi_os_fs *fs, const char *path, bool create, bool *created, kvi_os_dir **out);
    const struct kvi_os_key_file_ops *key_files; /* NULL for files in memory */
};

/** The base structs. The structs of an implementation begin with them. */
struct kvi_os_fs {
    const struct kvi_os_fs_ops *ops;
};
struct kvi_os_dir {
    const struct kvi_os_dir_ops *ops;
};
struct kvi_os_file {
    const struct kvi_os_file_ops *ops;
};

/** The file system of the operating system. *fs is the caller's memory. mem is borrowed and must
 *  outlive everything that is opened through fs. */
typedef struct kvi_os_fs_posix {
    kvi_os_fs base;
    const kvi_mem *mem;
    bool use_umask;     /* new directories and files get the modes 0777 and 0666, less the umask */
    bool follows_links; /* KVI_OS_READ, share and stat follow symbolic links to regular files */
} kvi_os_fs_posix;
void kvi_os_fs_posix_init(kvi_os_fs_posix *fs, const kvi_mem *mem);

/** Removes a directory of the operating system if it can. The directory stays if it has files, is a
 *  mount point, or is named through a link. */
void kvi_os_posix_remove_empty_dir(const char *path);

/** Files in memory. Their bytes are charged to the budget (KVI_BUDGET_FILE), and a write that does
 *  not fit returns KV_ENOSPC. Each open_dir() creates a new, empty directory, which exists until it
 *  is closed. */
typedef struct kvi_os_fs_mem {
    kvi_os_fs base;
    const kvi_mem *mem;
    kvi_budget *budget;
} kvi_os_fs_mem;
void kvi_os_fs_mem_init(kvi_os_fs_mem *fs, const kvi_mem *mem, kvi_budget *budget);

/** Returns KV_OK if the name exists, KV_ENOENT if it does not, or the error of stat. Keeps
 *  this thread's error detail. */
int kvi_os_dir_lookup(kvi_os_dir *dir, const char *name);

/** Implements rename_new by stat and rename. */
int kvi_os_dir_check_and_rename(kvi_os_dir *dir, const char *from, const char *to) KVI_NODISCARD;

/** Deletes a file that is no longer needed. Keeps this thread's error detail, so it can be called
 *  while an error is being returned. If the file cannot be deleted, it stays. */
void kvi_os_dir_unlink_quietly(kvi_os_dir *dir, const char *name);

/** Syncs the file with this name, whichever process has written it. */
int kvi_os_dir_sync_file(kvi_os_dir *dir, const char *name) KVI_NODISCARD;

/** Syncs the directory's own name, if its implementation has sync_name. Call this before a store is
 *  created in a directory that open_dir has not created: the program that created the directory may
 *  not have synced its name. */
int kvi_os_dir_sync_name(kvi_os_dir *dir) KVI_NODISCARD;

#endif
