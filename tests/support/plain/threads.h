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

/** Returns whether this program is built with ThreadSanitizer. */
bool kvt_plain_has_tsan(void);

/** Returns whether the tests of this source file may start threads. */
bool kvt_plain_is_threaded(const char *file);

#endif
