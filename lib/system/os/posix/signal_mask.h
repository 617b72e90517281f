/*
 * The signals that a thread of the library blocks: all, so that they go to the application's own
 * threads, with two exceptions.
 *
 * 1. The signals of a crash. If one is blocked, the kernel ends the process without running the
 *    application's handler.
 * 2. The signals by which Mono suspends and resumes threads. Once a thread has run a managed
 *    callback, each garbage collection signals that thread and waits for the thread's answer. Any
 *    thread may run the log function. A signal is left unblocked only if its handler is Mono's own
 *    code, because other programs rely on their handlers never running on a thread of the library.
 *
 * Any thread.
 */
#ifndef KVI_OS_SIGNAL_MASK_H
#define KVI_OS_SIGNAL_MASK_H

#include <signal.h>

/** Sets *blocked to the signals that a newly started thread of the library must block. */
void kvi_os_signal_mask_fill(sigset_t *blocked);

#endif
