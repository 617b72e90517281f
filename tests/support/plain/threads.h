/*
 * Finds tests that ThreadSanitizer should see and does not.
 *
 * TSan is slow, and finds nothing in a test with one thread. So `make tsan` runs only the files
 * that the Makefile lists (THREADED), and in these files it skips the tests whose .description is
 * "one thread". A test that starts a thread and would not run under TSan fails: always because of
 * its description, and because of its file if KVT_THREADED has the names of the files, as in `make
 * asan`.
 */
#ifndef KVT_PLAIN_THREADS_H
#define KVT_PLAIN_THREADS_H

#include <stdbool.h>

/** Returns the number of threads that this process has started, without its children. */
unsigned kvt_plain_threads(void);

/** Waits until all other threads have ended or sleep. A lookup of a name may outlive its test. If
 *  the next test forked while that thread held a lock of ASan's allocator, its child would hang. */
void kvt_plain_await_threads(void);

/** Returns whether this program is built with ThreadSanitizer. */
bool kvt_plain_has_tsan(void);

/** Returns whether the tests of this source file may start threads. */
bool kvt_plain_is_threaded(const char *file);

#endif
