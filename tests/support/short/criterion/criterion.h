/*
 * Criterion with shorter code for each assertion. The tests have ten thousand assertions, and the
 * compiler spends more time on the reports of their failures than on the rest.
 *
 * A failure has the same message and the same effect. Criterion no longer counts the assertions
 * that pass. A version of Criterion that lacks the macros used here stays as it is.
 */
#ifndef KVT_SHORT_CRITERION_H
#define KVT_SHORT_CRITERION_H

#pragma GCC system_header
#include_next <criterion/criterion.h>

#if defined(cr_assert_impl) && defined(CR_TRANSLATE_DEF_MSG_)

#include <stdarg.h>
#include <stdio.h>

/* Reports the test's own message if it has one, and otherwise `usual`, which it frees. The first
 * character of `format` only keeps it from being empty. */
__attribute__((unused, format(printf, 4, 5))) static void kvt_short_report(const char *file,
                                                                           unsigned line,
                                                                           char *usual,
                                                                           const char *format, ...)
{
    struct criterion_assert_stats failure = {.file = file, .line = line};
    char *own = NULL;
    va_list args;

    va_start(args, format);
    (void)cr_vasprintf(&own, format, args);
    va_end(args);
    failure.message = own && own[1] ? own + 1 : usual;
    criterion_send_assert(&failure);
    cr_asprintf_free(own);
    cr_asprintf_free(usual);
}

#define KVT_SHORT_REPORT(...)                                                \
    kvt_short_report(__FILE__, __LINE__, CR_TRANSLATE_DEF_MSG_(__VA_ARGS__), \
                     "x" CR_VA_TAIL(CR_VA_TAIL(__VA_ARGS__)))

#undef cr_assert_impl
#define cr_assert_impl(Fail, Condition, ...)           \
    do {                                               \
        if (!(Condition)) {                            \
            KVT_SHORT_REPORT(CR_VA_TAIL(__VA_ARGS__)); \
            Fail();                                    \
        }                                              \
    } while (0)

#endif
#endif
