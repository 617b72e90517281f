/*
 * Log lines (base/log_line.h): a parser gets back what was written.
 */
#include "system/base/log_line.h"

#include <criterion/criterion.h>
#include <string.h>

#include "support/loglines.h"

static char line[KVI_LOG_LINE_MAX + 1];
static kvt_logline l;

static void format(const char *event, const kvi_log_field *fields)
{
    memset(line, 'x', sizeof line);
    kvi_log_format(line, event, fields);
    cr_assert_not_null(memchr(line, '\0', sizeof line));
    cr_assert(kvt_logline_parse(line, &l), "%s", line);
    cr_assert_str_eq(l.event, event);
}

Test(base_log_line, plain_values_are_not_quoted)
{
    format("member-dead",
           KVI_LOG_FIELDS(kvi_log_id("node", 0x5d1c0c2f7a3e9b04), kvi_log_number("count", 17),
                          kvi_log_text("address", "[::1]:7000"), kvi_log_text("zone", "a/b,c")));
    cr_assert_str_eq(line, "member-dead node=5d1c0c2f7a3e9b04 count=17 address=[::1]:7000 "
                           "zone=a/b,c");
    format("x", KVI_LOG_FIELDS(kvi_log_id("node", 1)));
    cr_assert_str_eq(line, "x node=0000000000000001");
}

Test(base_log_line, others_are_quoted)
{
    static const struct {
        const char *value, *written, *read;
    } cases[] = {
        {"", "\"\"", ""},
        {"a b", "\"a b\"", "a b"},
        {"a=b", "\"a=b\"", "a=b"},
        {"say \"no\"", "\"say \\\"no\\\"\"", "say \"no\""},
        {"C:\\x", "\"C:\\\\x\"", "C:\\x"},
        {"two\nlines\x7f", "\"two?lines?\"", "two?lines?"},
        {"gr\xc3\xbc\xc3\x9f", "gr\xc3\xbc\xc3\x9f", "gr\xc3\xbc\xc3\x9f"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        format("event", KVI_LOG_FIELDS(kvi_log_text("v", cases[i].value), kvi_log_number("n", 1)));
        cr_assert_eq(strncmp(line, "event v=", 8), 0);
        cr_assert_eq(strncmp(line + 8, cases[i].written, strlen(cases[i].written)), 0, "%s", line);
        cr_assert_str_eq(kvt_logline_value(&l, "v"), cases[i].read);
        cr_assert_str_eq(kvt_logline_value(&l, "n"), "1");
    }
    format("event", KVI_LOG_FIELDS(kvi_log_text("v", NULL)));
    cr_assert_str_eq(line, "event v=\"\"");
}

/* Texts of any length, plain or quoted, in every position. */
Test(base_log_line, long_line_is_truncated_and_stays_valid)
{
    static char text[2 * KVI_LOG_LINE_MAX];

    for (size_t len = KVI_LOG_LINE_MAX - 80; len < KVI_LOG_LINE_MAX + 20; len++) {
        for (unsigned kind = 0; kind < 3; kind++) {
            memset(text, kind == 0 ? 'a' : kind == 1 ? ' ' : '"', sizeof text - 1);
            text[len] = '\0';
            format("event", KVI_LOG_FIELDS(kvi_log_text("long", text), kvi_log_number("n", 7),
                                           kvi_log_text("last", text)));
            cr_assert_leq(strlen(line), KVI_LOG_LINE_MAX);
            cr_assert_not_null(kvt_logline_value(&l, "long"));
            cr_assert_eq(
                strncmp(kvt_logline_value(&l, "long"), text, strlen(kvt_logline_value(&l, "long"))),
                0);
            cr_assert(kvt_logline_value(&l, "n") == NULL ||
                      strcmp(kvt_logline_value(&l, "n"), "7") == 0);
            text[len] = kind == 0 ? 'a' : kind == 1 ? ' ' : '"';
        }
    }
}
