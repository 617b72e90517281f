/*
 * The part of os/fork.h that only the files for POSIX use. That header has the contract.
 */
#ifndef KVI_OS_FORK_HANDLERS_H
#define KVI_OS_FORK_HANDLERS_H

#include <signal.h>

#include "system/os/fork.h"

/** Registers the library's handlers for all later forks. Must be called before they are needed:
 *  before a descriptor is added to the table of those that a child closes, and before a thread
 *  starts. Any thread. */
void kvi_os_fork_add_handlers(void);

/** Sets the signal mask of children that this thread forks. mask must stay valid until the thread
 *  ends. */
void kvi_os_fork_set_child_mask(const sigset_t *mask);

/** Begins a step that opens or closes a descriptor; kvi_os_fork_end_fd_change() ends the step. Does
 *  not nest. */
void kvi_os_fork_begin_fd_change(void);

/** Ends the section that kvi_os_fork_begin_fd_change() began. Unless fd is negative (a failed
 *  call), adds it to the table of descriptors that a forked child closes. Returns fd and keeps
 *  errno. */
int kvi_os_fork_end_fd_change(int fd);

/** Closes a descriptor that is in the table and removes it. Returns the result of close(2). */
int kvi_os_fork_close(int fd);

/** Records that fd, which is in the table, holds the lock of a store until it is closed. A forked
 *  child holds no such lock. Any thread. */
void kvi_os_fork_locked(int fd);

/** Returns the lowest descriptor above `after` that kvi_os_fork_locked() has recorded, or -1. */
int kvi_os_fork_next_locked(int after);

#endif
