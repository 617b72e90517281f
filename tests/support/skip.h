/*
 * Skips a test that this machine or this build cannot run. A test that just returns would count as
 * passed.
 */
#ifndef KVT_SUPPORT_SKIP_H
#define KVT_SUPPORT_SKIP_H

#include <criterion/criterion.h>
#include <stdio.h>

/** Ends the test as skipped. Criterion's summary leaves out such tests, so support/run.sh counts
 *  the lines that this prints. Only on the thread of the test. */
#define SKIP(why)                                                                \
    do {                                                                         \
        (void)fprintf(stderr, "[skipped] %s:%d: %s\n", __FILE__, __LINE__, why); \
        cr_skip_test();                                                          \
    } while (0)

#endif
