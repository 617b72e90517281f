/*
 * The data structures of the simulated disk: directories, names, handles. See sim_fs.h for the
 * behaviour.
 *
 * 1. A directory has two sets of names, current and durable. `changes` is the difference: the
 *    creates, renames and unlinks since the last sync, in order.
 * 2. An inode (kvi_sim_inode) has at most one name in a set, so a hard link is always in another
 *    directory.
 * 3. Sets are sorted by name, and directories by creation time. Nothing is ordered by address.
 *
 * Private to the simulated disk. One thread.
 */
#ifndef KVI_SIM_DISK_H
#define KVI_SIM_DISK_H

#include "sim/sim_inode.h"

/** Limit of the unsynced changes of a directory. One more change first makes all of them durable,
 *  as in a journaling file system. */
#define KVI_SIM_CHANGES_MAX 1024u

typedef struct kvi_sim_entry {
    char name[KVI_OS_NAME_MAX + 1];
    kvi_sim_inode *node; /* holds a reference */
} kvi_sim_entry;

typedef struct kvi_sim_names {
    const kvi_mem *mem;
    kvi_sim_entry *entries;
    size_t count, cap;
} kvi_sim_names;

enum kvi_sim_change_kind { KVI_SIM_CREATED, KVI_SIM_RENAMED, KVI_SIM_UNLINKED };

typedef struct kvi_sim_change {
    enum kvi_sim_change_kind kind;
    bool lost;               /* an injected fault: never becomes durable */
    kvi_sim_inode *node;     /* holds a reference */
    kvi_sim_inode *replaced; /* the inode that a rename replaced: holds a reference; or NULL */
    char name[KVI_OS_NAME_MAX + 1];
    char to[KVI_OS_NAME_MAX + 1]; /* new name of a rename */
} kvi_sim_change;

typedef struct kvi_sim_dir {
    kvi_list link;
    kvi_sim_fs *fs;
    char *path; /* owned */
    kvi_sim_names current, durable;
    kvi_sim_change *changes;
    size_t change_count, change_cap;
    uint64_t changed; /* the directory's change time, as in kvi_os_entry.changed_ns */
    bool locked_elsewhere;
    /* The directory's own name is not synced, so a power loss may remove the directory, with all
     * its files. */
    bool name_unsynced;
} kvi_sim_dir;

typedef struct kvi_sim_dir_handle {
    kvi_os_dir base;
    kvi_sim_dir *dir;
    /** The lock file that this handle has locked, or NULL. The handle holds a reference to it. */
    kvi_sim_inode *locked;
} kvi_sim_dir_handle;

typedef struct kvi_sim_file_handle {
    kvi_os_file base;
    kvi_sim_fs *fs;
    kvi_sim_inode *node; /* holds a reference */
    bool writable;
    uint64_t map_len; /* size of the mapping; 0: there is none */
    /* owned; only the ranges that callers have asked for hold valid bytes; NULL: none yet. */
    uint8_t *map_bytes;
    uint64_t populated_at, populated_end; /* the last range that was populated without a gap */
    char name[KVI_OS_NAME_MAX + 1];       /* name at open, for error details */
} kvi_sim_file_handle;

struct kvi_sim_fs {
    kvi_os_fs base;
    const kvi_mem *mem;
    kvi_list dirs;
    kvi_list nodes; /* the inodes of the disk, in order of creation */
    kvi_sim_rng rng;
    kvi_sim_fs_faults faults;
    kvi_sim_fs_counts counts;
    kvi_sim_fs_traffic traffic;
    kvi_sim_mutation_fn *hook;
    void *hook_user;
    bool in_hook;
    /* Optional callback. Receives the data of each write call, and of each store to a mapping. A
     * crash copy of the disk does not inherit it. */
    void (*on_write)(const char *name, const void *data, size_t len);
    bool off; /* the power is off: calls fail and change nothing */
    size_t open_dirs, open_files;
    uint64_t births;       /* seed of the next inode's birth number (creation mark) */
    bool no_birth_times;   /* simulate a file system without birth times: every file reports 0 */
    uint64_t now_ns;       /* time of the last change of a file or directory */
    uint64_t cloned_bytes; /* size of the pages that cloned files hold */
};

/** Returns the time of a change that is being made. Each change takes a nanosecond. */
static inline uint64_t kvi_sim_fs_tick(kvi_sim_fs *fs)
{
    return ++fs->now_ns;
}

/* --- sim_names.c: sets of names and their changes ------------------------------------------ */

void kvi_sim_names_init(kvi_sim_names *s, const kvi_mem *mem);
void kvi_sim_names_deinit(kvi_sim_names *s);
kvi_sim_inode *kvi_sim_names_find(const kvi_sim_names *s, const char *name);
bool kvi_sim_names_have(const kvi_sim_names *s, const kvi_sim_inode *node);

/** Makes name refer to node, replacing any inode that it referred to. If node has another name in
 *  the set, that name is removed. */
int kvi_sim_names_put(kvi_sim_names *s, const char *name, kvi_sim_inode *node) KVI_NODISCARD;

/** Removes a name if it is in the set. */
void kvi_sim_names_remove(kvi_sim_names *s, const char *name);
int kvi_sim_names_copy(kvi_sim_names *to, const kvi_sim_names *from) KVI_NODISCARD;

/** Records a create, link or unlink in the changes of d. */
int kvi_sim_dir_note(kvi_sim_dir *d, enum kvi_sim_change_kind kind, kvi_sim_inode *node,
                     const char *name) KVI_NODISCARD;

/** Records a rename in the changes of d. Call this before the current names change, because it
 *  looks up the inode that the rename replaces. */
int kvi_sim_dir_note_rename(kvi_sim_dir *d, kvi_sim_inode *node, const char *name, const char *to,
                            bool lost) KVI_NODISCARD;

/** Applies d's changes to set s, each with a probability of ppm (KVI_SIM_ALWAYS_PPM: all of them).
 *  Changes marked as lost are skipped. */
int kvi_sim_dir_replay(const kvi_sim_dir *d, kvi_sim_names *s, uint32_t ppm, kvi_sim_rng *rng)
    KVI_NODISCARD;

/** Makes all changes durable, except those marked as lost. */
int kvi_sim_dir_commit(kvi_sim_dir *d) KVI_NODISCARD;
void kvi_sim_dir_forget_changes(kvi_sim_dir *d);

/* --- sim_fs.c ------------------------------------------------------------------------------ */

/** Returns NULL if there is no such directory. */
kvi_sim_dir *kvi_sim_fs_find_dir(kvi_sim_fs *fs, const char *path);
int kvi_sim_fs_add_dir(kvi_sim_fs *fs, const char *path, kvi_sim_dir **out) KVI_NODISCARD;

/** Adds an inode to the disk's list. */
void kvi_sim_fs_adopt(kvi_sim_fs *fs, kvi_sim_inode *n);

/** These two set or remove a name in the directory's current (possibly unsynced) state, and update
 *  the link counts of the inodes. */
int kvi_sim_dir_set_current(kvi_sim_dir *d, const char *name, kvi_sim_inode *node) KVI_NODISCARD;
void kvi_sim_dir_drop_current(kvi_sim_dir *d, const char *name);

/* --- sim_file.c ---------------------------------------------------------------------------- */

/** Opens a handle on node, and takes a reference to it. */
int kvi_sim_file_new(kvi_sim_fs *fs, kvi_sim_inode *node, const char *name, bool writable,
                     kvi_os_file **out) KVI_NODISCARD;

/* --- sim_key_file.c ------------------------------------------------------------------------ */

extern const struct kvi_os_key_file_ops kvi_sim_key_file_ops;

/* --- sim_map.c ----------------------------------------------------------------------------- */

/** The functions of kvi_os_map_ops. */
void kvi_sim_map_open(kvi_os_file *f);
const uint8_t *kvi_sim_map_bytes(kvi_os_file *f, uint64_t offset, size_t len);
bool kvi_sim_map_populate(kvi_os_file *f, uint64_t offset, size_t len);
int kvi_sim_map_store(kvi_os_file *f, uint64_t offset, const void *data, size_t len) KVI_NODISCARD;

/* --- sim_faults.c -------------------------------------------------------------------------- */

/** Counts a call, and decides whether it fails. Returns KV_OK, or the error of the call. name: the
 *  file or directory, for the error detail. */
int kvi_sim_fs_call(kvi_sim_fs *fs, enum kvi_sim_fs_call kind, const char *name) KVI_NODISCARD;

/** Returns whether a create, rename, unlink or link takes effect. `result` is what
 *  kvi_sim_fs_call() has returned for the operation. An operation that has failed may still take
 *  effect. */
bool kvi_sim_takes_effect(kvi_sim_fs *fs, int result);

/** Counts a mutation and calls the hook. Call this before the mutation changes anything. */
void kvi_sim_mutation(kvi_sim_fs *fs);

/** Returns the bytes that are left of the capacity; UINT64_MAX: the disk has no limit. */
uint64_t kvi_sim_free_bytes(const kvi_sim_fs *fs);

/** Returns KV_ENOSPC if the disk has no inode for a new file with this name. */
int kvi_sim_check_inodes(const kvi_sim_fs *fs, const char *name) KVI_NODISCARD;

/** Returns how many of the len bytes at offset fit on the disk. */
size_t kvi_sim_space_left(const kvi_sim_fs *fs, const kvi_sim_inode *n, uint64_t offset,
                          size_t len);

/** Applies read faults to a read of len bytes: may evict pages, flip a bit on the disk, or redirect
 *  *n and *offset. */
int kvi_sim_inject_read_fault(kvi_sim_fs *fs, kvi_sim_inode **n, uint64_t *offset, size_t len)
    KVI_NODISCARD;

/* --- sim_inode_crash.c --------------------------------------------------------------------- */

/** Returns a random probability, in ppm, that an unsynced change survives: one of five values from
 *  62500 to 937500. */
uint32_t kvi_sim_draw_survival_rate(kvi_sim_rng *rng);

#endif
