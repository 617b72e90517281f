/*
 * The log of kvctl serve: one line for each event, for people, for systemd's journal or as JSON.
 *
 * 1. Only a thread of its own writes to the standard error. So a reader that stops, as that of a
 *    pipe or a terminal may, holds up neither the node nor the end of the program.
 * 2. At most QUEUE_BYTES wait for that thread. If a line does not fit, it and the following ones
 *    are dropped until the thread takes the queue. `log-lines-dropped` stands in their place.
 * 3. Each line is one write, so nodes that share a terminal do not mix theirs.
 */
#include "serve.h"
#include "system.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define QUEUE_BYTES (512u << 10) /* the thread has a buffer of the same size */
#define FINISH_S    2            /* longest wait for the last lines */
#define NO_EVENT    (-1)         /* as a level */

/* Static, because the thread may outlive the command. */
static struct {
    kvctl_node_log settings; /* constant once the thread runs */
    pthread_mutex_t lock;    /* of the rest */
    clockid_t clock;         /* of `changed` */
    pthread_cond_t changed;
    size_t filling, len; /* the index of the buffer that is the queue, and its length */
    uint64_t dropped;    /* lines after those in the queue */
    bool writing;
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER};

static char buffers[2][QUEUE_BYTES];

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

static void print_event(FILE *out, int level, const char *message)
{
    const kvctl_node_log *log = &queue.settings;
    char now[48];

    format_now(now, sizeof now);
    if (log->journal)
        fprintf(out, "<%d>", LEVELS[level].priority);
    if (log->json) {
        json_t *line = json_pack("{ss ss}", "time", now, "level", LEVELS[level].name);

        kvctl_json_set_bytes(line, "message", message, strlen(message));
        kvctl_write_json(out, line, true);
        json_decref(line);
    } else {
        if (!log->journal)
            fprintf(out, "%s %-5s ", now, LEVELS[level].name);
        kvctl_print_text(out, message);
    }
    fputc('\n', out);
}

/** Returns the line for an event, or with NO_EVENT for a message of kvctl. The caller frees it.
 *  NULL: there is no memory. */
static char *format_line(int level, const char *message)
{
    char *line = NULL;
    size_t len;
    FILE *out = open_memstream(&line, &len);

    if (!out)
        return NULL;
    if (level == NO_EVENT)
        kvctl_print_message(out, message);
    else
        print_event(out, level, message);
    if (fclose(out) == 0)
        return line;
    free(line);
    return NULL;
}

/* --- The thread ---------------------------------------------------------------------------- */

/** Writes each line by itself. Gives up a line after an error, as when the reader has ended. */
static void write_lines(const char *text, size_t len)
{
    while (len > 0) {
        const char *end = memchr(text, '\n', len);
        size_t line_len = end ? (size_t)(end - text) + 1 : len;
        ssize_t done = write(STDERR_FILENO, text, line_len);

        if (done < 0 && (errno == EAGAIN || errno == EINTR)) {
            (void)poll(&(struct pollfd){STDERR_FILENO, POLLOUT, 0}, 1, -1);
            continue;
        }
        line_len = done > 0 ? (size_t)done : line_len;
        text += line_len;
        len -= line_len;
    }
}

static void write_dropped(uint64_t count)
{
    char message[64], *line;

    snprintf(message, sizeof message, "log-lines-dropped count=%" PRIu64, count);
    line = format_line(KV_LOG_ERROR, message);
    if (line)
        write_lines(line, strlen(line));
    free(line);
}

static void *write_queue(void *unused)
{
    (void)unused;
    for (;;) {
        const char *text;
        size_t len;
        uint64_t dropped;

        pthread_mutex_lock(&queue.lock);
        queue.writing = false;
        pthread_cond_broadcast(&queue.changed);
        while (queue.len == 0 && queue.dropped == 0)
            pthread_cond_wait(&queue.changed, &queue.lock);
        text = buffers[queue.filling];
        len = queue.len;
        dropped = queue.dropped;
        queue.filling = 1 - queue.filling;
        queue.len = 0;
        queue.dropped = 0;
        queue.writing = true;
        pthread_mutex_unlock(&queue.lock);
        write_lines(text, len);
        if (dropped > 0)
            write_dropped(dropped);
    }
    return NULL;
}

/* --- The other threads --------------------------------------------------------------------- */

static void add_line(int level, const char *message)
{
    char *line = format_line(level, message);
    size_t len = line ? strlen(line) : 0;

    pthread_mutex_lock(&queue.lock);
    if (!line || queue.dropped > 0 || len > QUEUE_BYTES - queue.len) {
        queue.dropped++;
    } else {
        memcpy(buffers[queue.filling] + queue.len, line, len);
        queue.len += len;
    }
    pthread_cond_broadcast(&queue.changed);
    pthread_mutex_unlock(&queue.lock);
    free(line);
}

static void add_message(const char *message)
{
    add_line(NO_EVENT, message);
}

void kvctl_node_log_write(int level, const char *message)
{
    if (level >= KV_LOG_ERROR && level <= queue.settings.level)
        add_line(level, message);
}

int kvctl_node_log_start(const kvctl_node_log *log)
{
    pthread_t thread;
    int err;

    queue.settings = *log;
    err = kvctl_cond_init(&queue.changed, &queue.clock);
    if (!err)
        err = pthread_create(&thread, NULL, write_queue, NULL);
    if (err)
        return kvctl_fail(KVCTL_FAILED, "cannot start the thread of the log: %s", strerror(err));
    pthread_detach(thread);
    kvctl_divert_messages(add_message);
    return KVCTL_OK;
}

void kvctl_node_log_finish(void)
{
    struct timespec until = {0};
    int err = 0;

    clock_gettime(queue.clock, &until);
    until.tv_sec += FINISH_S;
    pthread_mutex_lock(&queue.lock);
    while (!err && (queue.writing || queue.len > 0 || queue.dropped > 0))
        err = pthread_cond_timedwait(&queue.changed, &queue.lock, &until);
    pthread_mutex_unlock(&queue.lock);
}
