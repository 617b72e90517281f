/*
 * What kvctl writes to the standard error: messages, and the progress bar.
 *
 * 1. The lock of the standard error protects the bar, because the library logs from its own
 *    threads.
 */
#include "kvctl.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define MESSAGE_MAX 4096 /* a longer message is cut */
#define BAR_WIDTH   24
#define REDRAW_MS   100
#define CLEAR_LINE  "\r\033[K"

static atomic_bool bar_is_shown; /* ThreadSanitizer does not see the lock of a stream */
static void (*_Atomic diverted)(const char *message);

void kvctl_progress_end(void)
{
    flockfile(stderr);
    if (bar_is_shown)
        fputs(CLEAR_LINE, stderr);
    bar_is_shown = false;
    funlockfile(stderr);
}

kvctl_short_text kvctl_bytes(uint64_t bytes)
{
    static const char PREFIXES[] = "KMGTPE";
    kvctl_short_text out;
    double scaled = (double)bytes / 1024;
    size_t prefix = 0;

    for (; scaled >= 1024; scaled /= 1024)
        prefix++;
    if (bytes < 1024)
        snprintf(out.text, sizeof out.text, "%u B", (unsigned)bytes);
    else
        snprintf(out.text, sizeof out.text, "%.1f %ciB", scaled, PREFIXES[prefix]);
    return out;
}

static bool is_time_to_draw(void)
{
    static enum { UNKNOWN, TERMINAL, OTHER } output;
    static int64_t next_ms;
    struct timespec now;
    int64_t now_ms;

    if (output == UNKNOWN) {
        const char *term = getenv("TERM");

        output = isatty(STDERR_FILENO) && !(term && strcmp(term, "dumb") == 0) ? TERMINAL : OTHER;
    }
    if (output != TERMINAL || clock_gettime(CLOCK_MONOTONIC, &now) != 0)
        return false;
    now_ms = (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000 / 1000;
    if (now_ms < next_ms)
        return false;
    next_ms = now_ms + REDRAW_MS;
    return true;
}

void kvctl_progress(const char *task, uint64_t done, uint64_t total, const char *unit)
{
    if (!is_time_to_draw())
        return;
    flockfile(stderr);
    fprintf(stderr, CLEAR_LINE "%s ", task);
    if (total > 0) {
        double share = done < total ? (double)done / (double)total : 1;
        char bar[BAR_WIDTH + 1] = "";

        memset(bar, '#', (size_t)(share * BAR_WIDTH));
        fprintf(stderr, "[%-*s] %3d%% ", BAR_WIDTH, bar, (int)(share * 100));
    }
    if (strcmp(unit, "bytes") == 0)
        fputs(kvctl_bytes(done).text, stderr);
    else
        fprintf(stderr, "%" PRIu64 " %s", done, unit);
    bar_is_shown = true;
    funlockfile(stderr);
}

void kvctl_print_message(FILE *out, const char *message)
{
    fputs("kvctl: ", out);
    kvctl_print_text(out, message);
    fputc('\n', out);
}

void kvctl_divert_messages(void (*take)(const char *message))
{
    diverted = take;
}

static void print_message(const char *message)
{
    void (*take)(const char *message) = diverted;

    if (take) {
        take(message);
        return;
    }
    flockfile(stderr);
    kvctl_progress_end();
    kvctl_print_message(stderr, message);
    funlockfile(stderr);
}

/** Formats the arguments after `format` into the array `text`. */
#define FORMAT(text, format)                         \
    do {                                             \
        va_list list;                                \
        va_start(list, format);                      \
        vsnprintf(text, sizeof(text), format, list); \
        va_end(list);                                \
    } while (0)

void kvctl_note(const char *format, ...)
{
    char message[MESSAGE_MAX];

    FORMAT(message, format);
    print_message(message);
}

int kvctl_fail(int code, const char *format, ...)
{
    char message[MESSAGE_MAX];

    FORMAT(message, format);
    print_message(message);
    return code;
}

int kvctl_usage(const kvctl *ctl, const char *format, ...)
{
    char message[MESSAGE_MAX];

    FORMAT(message, format);
    return kvctl_fail(KVCTL_USAGE, "%s; see kvctl %s --help", message, ctl->command->name);
}

static int exit_code(int err)
{
    switch (err) {
    case KV_EUNAVAILABLE:
    case KV_EBUSY:
    case KV_EINUSE:
        return KVCTL_UNAVAILABLE;
    case KV_ECORRUPT:
        return KVCTL_DAMAGED;
    case KV_ECONFLICT:
    case KV_ESIBLINGS:
        return KVCTL_CONFLICT;
    case KV_EUNCERTAIN:
        return KVCTL_UNCERTAIN;
    case KV_EACCES:
    case KV_EKEY:
        return KVCTL_DENIED;
    default:
        return KVCTL_FAILED;
    }
}

int kvctl_check(int err, const char *action_format, ...)
{
    static const char CANNOT[] = "cannot ";
    char action[MESSAGE_MAX];
    kvctl_long_text own;
    const char *detail = own.text;

    if (err == KV_OK)
        return KVCTL_OK;
    FORMAT(action, action_format);
    own = kvctl_own_terms(*kv_error_detail() ? kv_error_detail() : kv_strerror(err));
    if (strncmp(detail, CANNOT, strlen(CANNOT)) == 0 &&
        strncmp(detail + strlen(CANNOT), action, strlen(action)) == 0)
        return kvctl_fail(exit_code(err), "%s", detail);
    return kvctl_fail(exit_code(err), "%s%s: %s", CANNOT, action, detail);
}

int kvctl_fail_system(const char *verb, const char *path)
{
    return kvctl_fail(errno == EACCES || errno == EPERM ? KVCTL_DENIED : KVCTL_FAILED,
                      "cannot %s %s: %s", verb, path, strerror(errno));
}

void *kvctl_resize(void *old, size_t bytes)
{
    void *memory = realloc(old, bytes ? bytes : 1);

    if (!memory) {
        kvctl_divert_messages(NULL);
        _exit(kvctl_fail(KVCTL_FAILED, "out of memory"));
    }
    return memory;
}

char *kvctl_copy(const char *text, size_t len)
{
    char *copy = kvctl_resize(NULL, len + 1);

    memcpy(copy, text, len);
    copy[len] = '\0';
    return copy;
}
