/*
 * The calls on files that differ between Linux, macOS and FreeBSD. Like a system call, each returns
 * 0, or returns -1 and sets errno, which may be EINTR. Any thread.
 */
#ifndef KVI_OS_FS_POSIX_CALLS_H
#define KVI_OS_FS_POSIX_CALLS_H

#include <sys/stat.h>
#include <sys/types.h>

#include "system/base/base.h"

/** Syncs a file or a directory to the disk, and flushes the disk's write cache. */
int kvi_os_call_sync(int fd);
/** Syncs the data and the size of a file, and flushes the disk's write cache. */
int kvi_os_call_sync_data(int fd);
/** Writes the whole file system that contains fd to the disk, and flushes the disk's cache. If the
 *  system refuses that, syncs only fd. A journaling file system then also commits the creation of
 *  fd. */
int kvi_os_call_sync_file_system(int fd);

/** Returns whether fd is a file of ext4, XFS or tmpfs. Only these are known to sync a write with
 *  RWF_DSYNC, and to overwrite a mapped page without new disk space. FUSE with direct I/O and
 *  uncached 9p accept the flag but sync nothing, and overlayfs may be on top of either. */
bool kvi_os_call_is_known_file_system(int fd);

/** Extends an empty file to len bytes, and allocates disk space for them. The system may not
 *  support this (refusal.h). */
int kvi_os_call_allocate(int fd, off_t len);
/** Renames, but fails with EEXIST if `to` exists. The system may not support this. */
int kvi_os_call_rename_new(int dir_fd, const char *from, const char *to);

/** Returns the file's ctime, whose field has another name on macOS. */
uint64_t kvi_os_call_changed_ns(const struct stat *st);

/** These do the work of the operations of os/fs.h with the same names. */
int kvi_os_call_free_space(int fd, uint64_t *bytes);
int kvi_os_call_birth(int dir_fd, const char *name, uint64_t *number);
void kvi_os_call_prefetch(int fd, off_t offset, size_t len);
void kvi_os_call_evict(int fd);

#endif
