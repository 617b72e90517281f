/*
 * The log of kvctl serve: one line for each event, for people, for systemd's journal or as JSON.
 */
#include "serve.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static const struct level {
    const char *name;
    int priority; /* of syslog */
} LEVELS[] = {[KV_LOG_ERROR] = {"error", 3},
              [KV_LOG_WARN] = {"warn", 4},
              [KV_LOG_INFO] = {"info", 6},
              [KV_LOG_DEBUG] = {"debug", 7}};

/** Returns whether the standard error is the journal. The variable alone does not say so, because
 *  a process inherits it also if its output is redirected. */
static bool writes_to_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat file;
    char own[48];

    if (!stream || fstat(STDERR_FILENO, &file) != 0)
        return false;
    snprintf(own, sizeof own, "%ju:%ju", (uintmax_t)file.st_dev, (uintmax_t)file.st_ino);
    return strcmp(stream, own) == 0;
}

int kvctl_node_log_init(kvctl_node_log *log, const kvctl *ctl)
{
    const char *name = kvctl_value(ctl, "log-level");

    if (!name)
        name = kvctl_value(ctl, "log-requests") ? "debug" : "info";
    for (int level = KV_LOG_ERROR; level <= KV_LOG_DEBUG; level++)
        if (strcmp(LEVELS[level].name, name) == 0) {
            *log = (kvctl_node_log){level, ctl->json, writes_to_journal()};
            /* Each line is then one write, so nodes that share a terminal do not mix theirs. */
            setvbuf(stderr, NULL, _IOLBF, BUFSIZ);
            return KVCTL_OK;
        }
    return kvctl_usage(ctl, "--log-level is \"%s\", not error, warn, info or debug", name);
}

static void format_now(char *out, size_t capacity)
{
    struct timespec now = {0};
    struct tm utc;
    size_t len = 0;

    clock_gettime(CLOCK_REALTIME, &now);
    if (gmtime_r(&now.tv_sec, &utc))
        len = strftime(out, capacity, "%Y-%m-%dT%H:%M:%S", &utc);
    snprintf(out + len, capacity - len, ".%03dZ", (int)(now.tv_nsec / 1000 / 1000));
}

void kvctl_node_log_write(const kvctl_node_log *log, int level, const char *message)
{
    char now[48];

    if (level < KV_LOG_ERROR || level > log->level)
        return;
    format_now(now, sizeof now);
    flockfile(stderr);
    if (log->journal)
        fprintf(stderr, "<%d>", LEVELS[level].priority);
    if (log->json) {
        json_t *line = json_pack("{ss ss}", "time", now, "level", LEVELS[level].name);

        kvctl_json_set_bytes(line, "message", message, strlen(message));
        kvctl_write_json(stderr, line, true);
        json_decref(line);
    } else {
        if (!log->journal)
            fprintf(stderr, "%s %-5s ", now, LEVELS[level].name);
        kvctl_print_text(stderr, message);
    }
    fputc('\n', stderr);
    funlockfile(stderr);
}
