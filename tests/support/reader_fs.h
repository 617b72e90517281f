/*
 * The file system of a process that may only read one directory, beside its writer.
 *
 * 1. A hook runs before each call on that directory or its files. It may let the writer act.
 * 2. A call that would change or lock the directory fails with KV_EACCES, and is counted.
 * 3. All other paths are on a disk of the reader's own.
 * One thread at a time.
 */
#ifndef KVT_READER_FS_H
#define KVT_READER_FS_H

#include "system/os/fs.h"

typedef struct kvt_reader_fs {
    kvi_os_fs base;
    const char *path;
    kvi_os_fs *shared, *own;
    /* Optional. name: of the file; "": the directory. */
    void (*before)(struct kvt_reader_fs *fs, const char *name);
    unsigned refused;
} kvt_reader_fs;

/** Borrows all arguments. path is on the disk `shared`. */
void kvt_reader_fs_init(kvt_reader_fs *fs, const char *path, kvi_os_fs *shared, kvi_os_fs *own);

#endif
