/*
 * Ballast: files of zeros that hold a part of the store's reserved disk space (disk_space.h).
 * Deletes make a full disk usable again, but they need a little space for the tables that free the
 * rest. The free space that a disk reports does not guarantee that space: other programs may take
 * it, a quota or a lack of inodes may forbid its use, and an overwrite needs new space if the block
 * is shared with a copy.
 *
 * 1. To the store, the ballast is free space. A call that finds no space deletes one file of the
 *    ballast after another, until it succeeds (ballast_dir.h). The ballast takes the space back as
 *    soon as a table is deleted. So the store never gives up more of the ballast than its own files
 *    are using.
 * 2. If the ballast cannot get space or inodes that the disk reports as free, the store has none
 *    left either. Puts are refused then, while the ballast still has what deletes need.
 * 3. disk_space.c decides the size of the ballast, which takes at most seven eighths of the space
 *    left.
 * 4. The files are never synced, because a file that is lost in a power failure only frees its
 *    space. They have fixed names, and no listing of the store includes them. A session looks for
 *    them only when it needs them.
 * 5. On a small disk, the limit kv_options.disk counts like the size of the disk.
 * 6. A quota is found before it is reached, by a *probe*: a brief trial allocation of twice the
 *    space that the store may need before its next measurement. The result counts like the size of
 *    the disk. A store that is not growing makes no probe. Some file systems allocate space only by
 *    writing it. There, the store does not probe in advance. It keeps as much ballast as on a full
 *    disk, and probes only after the disk has refused a call.
 * 7. The smallest ballast (KVI_LSM_BALLAST_LEAST_BYTES) is too small for a flush and its edit of
 *    the manifest. An edit that is refused halfway would stop deletes (doubt.h), so only the log
 *    and the manifest may use the bytes of that ballast, and tables may not.
 *
 * A store in memory or read-only has no ballast, and the functions do nothing there. Any thread may
 * call them, under any lock of the engine unless they say otherwise.
 */
#ifndef KVI_LSM_BALLAST_H
#define KVI_LSM_BALLAST_H

#include <stdatomic.h>

#include "system/os/fs.h"
#include "system/os/lock.h"

/* The most files that the ballast consists of. */
#define KVI_LSM_BALLAST_FILES       16u
/* The ballast is a set of files that reserve disk space for deletes. Its minimum is as many files
 * as deletes need at once: three log segments, a flushed table, and two tables of a compaction. Its
 * bytes suffice for the deletes of a store with a few keys. */
#define KVI_LSM_BALLAST_LEAST_FILES 6u
#define KVI_LSM_BALLAST_LEAST_BYTES (UINT64_C(24) << 10)

/* Up to libkv 0.5.0, the ballast was one file, named like an unfinished log segment. */
/* The number in the old ballast's file name; no log has that number. */
#define KVI_LSM_OLD_BALLAST_NO    1u
/* The size of the ballast file of libkv 0.5.0 and earlier is a multiple of this. */
#define KVI_LSM_OLD_BALLAST_CHUNK (16u << 10)

typedef struct kvi_lsm kvi_lsm;
struct kvi_dir_listing;

typedef struct kvi_lsm_ballast_size {
    uint64_t bytes; /* total size of the files */
    uint32_t files;
} kvi_lsm_ballast_size;

typedef struct kvi_lsm_ballast {
    kvi_os_dir *dir;      /* the real directory, without the wrapper of ballast_dir.h */
    _Atomic bool started; /* the store has finished opening, and is not closing */
    _Atomic bool written; /* the store has written to a file since it was opened */
    _Atomic bool grown;   /* the store has created a file since it was opened, or is about to */
    _Atomic uint32_t probes;
    _Atomic uint64_t probed_ns; /* when the disk was last tested for space */
    /* Set when the disk refuses to create a file. Until this time, the disk counts as short of
     * inodes. */
    _Atomic uint64_t few_files_ns;
    _Atomic bool probes_write; /* the file system allocates space only by writing it */
    kvi_os_mutex lock;         /* protects the rest; held while the files change */
    bool found;                /* the search for ballast files of earlier sessions is done */
    bool inherited;            /* an earlier session has left ballast files */
    bool refused; /* a file operation has run out of space since the last test for a disk quota */
    uint64_t bytes[KVI_LSM_BALLAST_FILES]; /* size of each file; 0: it does not exist */
    kvi_lsm_ballast_size wanted;
    uint64_t most_held; /* the largest size of the ballast in this session */
    uint64_t paused_ns; /* no file is created before this time */
    bool given;         /* a ballast file was deleted since background work last failed */
    /* Work that has used up ballast files and still failed gets a retry, but not before this
     * time. */
    uint64_t replanned_ns;
    /* Size up to which the store's files can grow, as shown by the last test for a disk quota. */
    uint64_t proved;
    /* Size of the store's files when the store last tested for a disk quota. */
    uint64_t probed_used;
} kvi_lsm_ballast;

/** Takes over the ballast files of earlier sessions, unless that was done already. */
void kvi_lsm_ballast_find(kvi_lsm *l);

/** Sets the size of the ballast, and creates or deletes its files. */
void kvi_lsm_ballast_resize(kvi_lsm *l, kvi_lsm_ballast_size size);

/** Creates the missing ballast files, as far as the disk has space. Keeps this thread's error
 *  detail. */
void kvi_lsm_ballast_refill(kvi_lsm *l);

/** Deletes the smallest ballast file, to free its space. Returns false if there is none. Requires
 *  the ballast's lock. */
bool kvi_lsm_ballast_give(kvi_lsm *l);

/** Returns whether the ballast is so small that only the log and the manifest may use it, and
 *  tables may not. Requires the ballast's lock. */
bool kvi_lsm_ballast_is_for_journals(kvi_lsm *l);

/** Deletes all ballast files, so that work which has run out of disk space can start over. This is
 *  needed if the failed call, such as a sync, cannot simply be repeated. Deletes nothing if the
 *  ballast is so small that only the log and the manifest may use it (rule 7 above). Returns
 *  whether any file was deleted. The ballast is not refilled for a second, so that the work starts
 *  over only once. */
bool kvi_lsm_ballast_release(kvi_lsm *l);

/** Like kvi_lsm_ballast_release(), but if the single ballast file of libkv 0.5.0 exists, deletes
 *  that instead. Called by the open. */
bool kvi_lsm_ballast_release_old(kvi_lsm *l, const struct kvi_dir_listing *files);

/** Tests for a hidden disk quota by a trial allocation, if such a test is due. `needed` is the
 *  bytes that the store may need. */
void kvi_lsm_ballast_probe(kvi_lsm *l, uint64_t needed);

/** Returns whether a hidden disk limit, such as a quota, was found earlier and is due for another
 *  test, because the limit may have been lifted. */
bool kvi_lsm_ballast_limit_is_stale(const kvi_lsm *l);

/** Notes that the disk has refused a new file. Disk space is low until a measurement says
 *  otherwise. */
void kvi_lsm_ballast_note_no_file(kvi_lsm *l);

/** Returns whether the disk has lately refused to create a file. */
bool kvi_lsm_ballast_files_are_scarce(const kvi_lsm *l);

/** Returns whether this is the name of a file of the ballast. */
bool kvi_lsm_ballast_has_name(const char *name);

/** Deletes the ballast of a store that is not open. */
int kvi_lsm_ballast_remove(kvi_os_dir *dir) KVI_NODISCARD;

#endif
