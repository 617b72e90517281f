/*
 * Handles forks of the host application.
 *
 * kvi_os_fork_detector detects whether this process is a forked child that inherited the store. It
 * uses a page that the kernel zeroes in the child (Linux, FreeBSD), so a check is one load. If the
 * kernel does not support that, the process id is compared.
 *
 * A child closes the library's descriptors inside fork(). The child cannot use them. If the child
 * kept them open, then even after a crash of the parent the store would stay locked, its network
 * address would stay in use, and deleted files would keep their disk space. Close-on-exec does not
 * help, because a worker process may never call exec.
 *
 * 1. The table of descriptors and the pool of descriptors.h are the library's only global state,
 *    besides the thread-local pointer of kvi_os_fork_set_child_mask(). fork() affects the whole
 *    process, and pthread_atfork() passes no argument to its handlers. Each copy of the library in
 *    a process has its own table and closes only descriptors that it has opened itself.
 * 2. A descriptor that the host application polls (kv_pollfd) is replaced by one that is never
 *    readable. If the child closed it, the child's copy of the event loop would fail. If the child
 *    kept it, the parent's epoll set would keep reporting it after the store is closed.
 * 3. The child's handler takes no lock and allocates nothing, so it is safe in a process that had
 *    other threads. The parent's sockets, locks and epoll sets are not affected.
 * 4. No fork happens between opening a descriptor and entering it in the table, or between removing
 *    it and closing it: fork() waits for these steps, and these steps wait for fork(). Each wait
 *    lasts at most FORK_WAIT_NS (fork.c), so that a lock held by the host application cannot make
 *    either hang.
 * 5. vfork(), posix_spawn(), _Fork() and clone() call no handlers. For these, descriptors close on
 *    exec, and the parent releases a lock or a listening socket explicitly before it closes the
 *    descriptor, because a child may still share it.
 */
#ifndef KVI_OS_FORK_H
#define KVI_OS_FORK_H

#include "system/base/base.h"

typedef struct kvi_os_fork_detector {
    /* 1 in the process that opened the store, 0 in its children; NULL: compare pid */
    const volatile uint32_t *page;
    long pid;
} kvi_os_fork_detector;

/** Returns KV_OK or KV_ENOMEM. */
int kvi_os_fork_detector_init(kvi_os_fork_detector *f) KVI_NODISCARD;
void kvi_os_fork_detector_deinit(kvi_os_fork_detector *f);
/** Returns whether the process id has changed. For systems that cannot zero a page in a forked
 *  child. */
bool kvi_os_forked_by_pid(const kvi_os_fork_detector *f);

static inline bool kvi_os_forked(const kvi_os_fork_detector *f)
{
    return KVI_LIKELY(f->page) ? *f->page != 1 : kvi_os_forked_by_pid(f);
}

/** If `yes` is set, adds fd to the table of descriptors that forked children close. Otherwise
 *  removes fd from that table. Any thread. */
void kvi_os_fork_set_close(int fd, bool yes);

/** Records that the host application polls fd. Does nothing if fd is not in the table of the
 *  library's descriptors. Any thread. */
void kvi_os_fork_polled(int fd);

#endif
