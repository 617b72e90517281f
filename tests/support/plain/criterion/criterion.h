/*
 * The part of Criterion that libkv's tests use, on a test runner of libkv's own.
 *
 * Debian's Criterion cannot start under ThreadSanitizer, hides leaks from LeakSanitizer's exit
 * code, and is missing on some architectures. With -Itests/support/plain the same tests run in one
 * process, one after the other.
 *
 * 1. A failed cr_assert prints its place and the condition, and ends the test, not the run. On a
 *    thread that the test started it ends the run, because no other thread can unwind that one.
 * 2. A failed cr_expect is recorded, and the test goes on.
 * 3. Tests that expect a signal or an exit code run in a child process.
 */
#ifndef KVT_PLAIN_CRITERION_H
#define KVT_PLAIN_CRITERION_H

#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/compiler.h"

struct kvt_plain_test {
    const char *suite;
    const char *name;
    const char *file;
    void (*run)(void);
    struct kvt_plain_test *next; /* set by the runner */
    double spent;                /* processor time in seconds, set by the runner */
    /* Options of a test. */
    void (*init)(void);
    void (*fini)(void);
    int signal;
    int exit_code;
    const char *description;
    double timeout; /* ignored: the whole program has a time limit */
};

void kvt_plain_register(struct kvt_plain_test *test);

/* Records a failure of the running test. Ends the test if fatal. */
KVI_PRINTF(5, 6)
void kvt_plain_fail(bool fatal, const char *file, int line, const char *what, const char *format,
                    ...);

/* Ends the running test as skipped. */
[[noreturn]] void kvt_plain_skip(void);

#define KVT_PLAIN_ID(suite, name, suffix) kvt_plain_##suite##_##name##_##suffix

#define KVT_PLAIN_TEST(Suite, Name, ...)                                                      \
    static void KVT_PLAIN_ID(Suite, Name, run)(void);                                         \
    static struct kvt_plain_test KVT_PLAIN_ID(Suite, Name,                                    \
                                              test) = {.suite = #Suite,                       \
                                                       .name = #Name,                         \
                                                       .file = __FILE__,                      \
                                                       .run = KVT_PLAIN_ID(Suite, Name, run), \
                                                       __VA_ARGS__};                          \
    __attribute__((constructor)) static void KVT_PLAIN_ID(Suite, Name, register)(void)        \
    {                                                                                         \
        kvt_plain_register(&KVT_PLAIN_ID(Suite, Name, test));                                 \
    }                                                                                         \
    static void KVT_PLAIN_ID(Suite, Name, run)(void)

#define Test(...) KVT_PLAIN_TEST(__VA_ARGS__, .next = NULL)

/* The space keeps the format from being empty if a test gives no message. */
#define KVT_PLAIN_CHECK(fatal, condition, what, ...)                          \
    do {                                                                      \
        if (!(condition))                                                     \
            kvt_plain_fail(fatal, __FILE__, __LINE__, what, " " __VA_ARGS__); \
    } while (0)

#define KVT_PLAIN_OP(fatal, a, op, b, ...) \
    KVT_PLAIN_CHECK(fatal, (a)op(b), #a " " #op " " #b, __VA_ARGS__)
#define KVT_PLAIN_STR(fatal, a, op, b, ...) \
    KVT_PLAIN_CHECK(fatal, strcmp((a), (b)) op 0, "strings " #a " " #op " " #b, __VA_ARGS__)
#define KVT_PLAIN_MEM(fatal, a, op, b, size, ...) \
    KVT_PLAIN_CHECK(fatal, memcmp((a), (b), (size)) op 0, "bytes " #a " " #op " " #b, __VA_ARGS__)

#define cr_assert_fail(...) kvt_plain_fail(true, __FILE__, __LINE__, "failure", " " __VA_ARGS__)
#define cr_skip_test()      kvt_plain_skip()

#define cr_assert(c, ...)        KVT_PLAIN_CHECK(true, c, #c, __VA_ARGS__)
#define cr_assert_not(c, ...)    KVT_PLAIN_CHECK(true, !(c), "not " #c, __VA_ARGS__)
#define cr_assert_eq(a, b, ...)  KVT_PLAIN_OP(true, a, ==, b, __VA_ARGS__)
#define cr_assert_neq(a, b, ...) KVT_PLAIN_OP(true, a, !=, b, __VA_ARGS__)
#define cr_assert_lt(a, b, ...)  KVT_PLAIN_OP(true, a, <, b, __VA_ARGS__)
#define cr_assert_leq(a, b, ...) KVT_PLAIN_OP(true, a, <=, b, __VA_ARGS__)
#define cr_assert_gt(a, b, ...)  KVT_PLAIN_OP(true, a, >, b, __VA_ARGS__)
#define cr_assert_geq(a, b, ...) KVT_PLAIN_OP(true, a, >=, b, __VA_ARGS__)
#define cr_assert_null(p, ...)   KVT_PLAIN_CHECK(true, (p) == NULL, #p " is NULL", __VA_ARGS__)
#define cr_assert_not_null(p, ...) \
    KVT_PLAIN_CHECK(true, (p) != NULL, #p " is not NULL", __VA_ARGS__)
#define cr_assert_str_eq(a, b, ...)        KVT_PLAIN_STR(true, a, ==, b, __VA_ARGS__)
#define cr_assert_str_neq(a, b, ...)       KVT_PLAIN_STR(true, a, !=, b, __VA_ARGS__)
#define cr_assert_str_empty(a, ...)        KVT_PLAIN_CHECK(true, !*(a), #a " is empty", __VA_ARGS__)
#define cr_assert_arr_eq(a, b, size, ...)  KVT_PLAIN_MEM(true, a, ==, b, size, __VA_ARGS__)
#define cr_assert_arr_neq(a, b, size, ...) KVT_PLAIN_MEM(true, a, !=, b, size, __VA_ARGS__)

#define cr_expect(c, ...)        KVT_PLAIN_CHECK(false, c, #c, __VA_ARGS__)
#define cr_expect_eq(a, b, ...)  KVT_PLAIN_OP(false, a, ==, b, __VA_ARGS__)
#define cr_expect_lt(a, b, ...)  KVT_PLAIN_OP(false, a, <, b, __VA_ARGS__)
#define cr_expect_leq(a, b, ...) KVT_PLAIN_OP(false, a, <=, b, __VA_ARGS__)
#define cr_expect_geq(a, b, ...) KVT_PLAIN_OP(false, a, >=, b, __VA_ARGS__)
#define cr_expect_not_null(p, ...) \
    KVT_PLAIN_CHECK(false, (p) != NULL, #p " is not NULL", __VA_ARGS__)

#endif
