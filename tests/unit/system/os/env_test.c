/*
 * The log callback of the environment.
 */
#include "system/os/env.h"

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>

#include "support/tags.h"
#include "system/base/error.h"

typedef struct record {
    int calls, level;
    char message[2 * KVI_LOG_LINE_MAX];
} record;

static void keep(void *user, int level, const char *message)
{
    record *r = user;

    r->calls++;
    r->level = level;
    snprintf(r->message, sizeof r->message, "%s", message);
}

Test(os_env, log_formats_a_line, TAGS(clock))
{
    record r = {0};
    kvi_os_env env = {.log = keep, .log_user = &r};

    kvi_os_log(&env, KV_LOG_WARN, "files-left", kvi_log_number("count", 3),
               kvi_log_text("of", "x"));
    cr_assert_eq(r.calls, 1);
    cr_assert_eq(r.level, KV_LOG_WARN);
    cr_assert_str_eq(r.message, "files-left count=3 of=x");
}

Test(os_env, log_keeps_the_error_detail, TAGS(clock))
{
    record r = {0};
    kvi_os_env env = {.log = keep, .log_user = &r};

    kvi_error_note("the reason");
    kvi_os_log(&env, KV_LOG_ERROR, "stopped", kvi_log_text("error", kvi_error_detail()));
    cr_assert_str_eq(r.message, "stopped error=\"the reason\"");
    cr_assert_str_eq(kvi_error_detail(), "the reason");
}

Test(os_env, no_log_is_silent, TAGS(clock))
{
    kvi_os_env env = {.log = NULL};

    kvi_os_log(&env, KV_LOG_ERROR, "unheard", kvi_log_number("by", 0));
}
