/*
 * A flag that one thread sets and another waits for, either in kvi_os_notifier_wait() or by polling
 * a descriptor in the host application's event loop. The owner thread of a store sleeps on it, and
 * any thread that has work for it sets the flag.
 *
 * 1. Setting a flag that is already set costs no system call.
 * 2. The descriptor is created when it is first requested, so a thread that only waits needs none.
 *    From then on it is readable exactly while the flag is set. Only this module reads, writes or
 *    closes it. Children of fork() do not share it (os/fork.h).
 * 3. No wakeup is lost if the owner clears the flag before it checks for work, and other threads
 *    hand over the work before they set the flag.
 *
 * All functions except open and close are thread-safe. Not for signal handlers. Takes a lock of
 * rank KVI_RANK_EVENT; the caller may hold locks of lower rank.
 */
#ifndef KVI_OS_NOTIFIER_H
#define KVI_OS_NOTIFIER_H

#include <stdatomic.h>

#include "system/os/lock.h"

#define KVI_OS_NOTIFIER_FOREVER UINT64_MAX

/** The caller allocates the struct. Its fields are private. */
typedef struct kvi_os_notifier {
    kvi_os_mutex lock;
    kvi_os_cond cond;
    atomic_bool set; /* changed under the lock */
    int fd;          /* descriptor to poll; -1: not requested yet */
    int tx_fd;       /* descriptor to write to; equals fd if one serves both purposes */
} kvi_os_notifier;

/** Initializes the flag, which is not set. Cannot fail, because no descriptor is needed yet. */
void kvi_os_notifier_open(kvi_os_notifier *w);

/** Destroys the notifier. No thread may use it or poll its descriptor any more. */
void kvi_os_notifier_close(kvi_os_notifier *w);

void kvi_os_notifier_set(kvi_os_notifier *w);
void kvi_os_notifier_clear(kvi_os_notifier *w);

/** Waits until the flag is set, for at most timeout_ns (0: does not wait; KVI_OS_NOTIFIER_FOREVER:
 *  no limit). Returns whether it is set. Does not clear it. */
bool kvi_os_notifier_wait(kvi_os_notifier *w, uint64_t timeout_ns);

/** Returns the descriptor to poll for reading, the same one until close. KV_OK; KV_EMFILE; KV_EIO
 *  if the system cannot create one for another reason. A later call tries again. */
int kvi_os_notifier_fd(kvi_os_notifier *w, int *fd) KVI_NODISCARD;

#endif
