/*
 * Finds tests that ThreadSanitizer should see and does not. TSan is slow, and finds nothing in a
 * test with one thread. So it runs only the tests with the tag `clock` (support/tags.h), and the
 * runner fails any other test that starts a thread.
 */
#ifndef KVT_PLAIN_THREADS_H
#define KVT_PLAIN_THREADS_H

/** Returns the number of threads that this process has started, without its children. */
unsigned kvt_plain_threads(void);

/** Waits until all other threads have ended or sleep. A lookup of a name may outlive its test. If
 *  the next test forked while that thread held a lock of ASan's allocator, its child would hang. */
void kvt_plain_await_threads(void);

#endif
