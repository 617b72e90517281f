/*
 * What the tools share: see tools.h.
 */
#include "tools.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define DOUBLINGS_MAX 8 /* of the memory budget */
#define DETAIL_MAX    1024

bool tool_answers(int argc, char **argv, const char *name, const char *usage)
{
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            fputs(usage, stdout);
            return true;
        }
        if (strcmp(argv[i], "--version") == 0) {
            printf("%s %s\n", name, kv_version());
            return true;
        }
    }
    return false;
}

static void remove_argument(int *argc, char **argv, int index)
{
    memmove(argv + index, argv + index + 1, (size_t)(*argc - index) * sizeof *argv);
    --*argc;
}

bool tool_take_flag(int *argc, char **argv, const char *name)
{
    for (int i = 1; i < *argc; i++)
        if (strcmp(argv[i], name) == 0) {
            remove_argument(argc, argv, i);
            return true;
        }
    return false;
}

const char *tool_take_value(int *argc, char **argv, const char *name)
{
    size_t len = strlen(name);

    for (int i = 1; i < *argc; i++) {
        const char *value;

        if (strcmp(argv[i], name) == 0 && i + 1 < *argc) {
            remove_argument(argc, argv, i);
            value = argv[i];
        } else if (strncmp(argv[i], name, len) == 0 && argv[i][len] == '=') {
            value = argv[i] + len + 1;
        } else {
            continue;
        }
        remove_argument(argc, argv, i);
        return value;
    }
    return NULL;
}

static int system_error(const char *action)
{
    char detail[DETAIL_MAX];

    snprintf(detail, sizeof detail, "cannot %s: %s", action, strerror(errno));
    return kv_fail(KV_EIO, detail);
}

static bool path_in(char path[PATH_MAX], const char *dir, const char *name)
{
    return snprintf(path, PATH_MAX, "%s/%s", dir, name) < PATH_MAX;
}

/* --- Syncing ------------------------------------------------------------------------------- */

int tool_sync(int fd)
{
#ifdef F_FULLFSYNC
    if (fcntl(fd, F_FULLFSYNC) != -1)
        return 0;
    if (errno != ENOTSUP && errno != EINVAL && errno != ENOTTY) /* supported, but it has failed */
        return -1;
#endif
    return fsync(fd);
}

/** Returns whether errno means that a sync is not offered, and not that it has failed. Not every
 *  file system has one, and a directory may be searchable without being readable. */
static bool cannot_sync(void)
{
    static const int REFUSALS[] = {EINVAL, EROFS, ENOTSUP, EOPNOTSUPP, ENOSYS,
                                   ENODEV, EBADF, EACCES,  EPERM};

    for (size_t i = 0; i < sizeof REFUSALS / sizeof *REFUSALS; i++)
        if (errno == REFUSALS[i])
            return true;
    return false;
}

/** Syncs a regular file or a directory, if it can be synced. Returns 0, or -1 and sets errno. */
static int sync_path(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int result = (fd >= 0 && tool_sync(fd) == 0) || cannot_sync() ? 0 : -1, error = errno;

    if (fd >= 0)
        close(fd);
    errno = error;
    return result;
}

int tool_sync_file(int fd, const char *path)
{
    char real[PATH_MAX];
    struct stat status;

    if (fstat(fd, &status) != 0)
        return -1;
    if (!S_ISREG(status.st_mode))
        return 0;
    if (tool_sync(fd) != 0 && !cannot_sync())
        return -1;
    if (!realpath(path, real)) /* the file is deleted, or its directory is not visible here */
        return 0;
    strrchr(real, '/')[1] = '\0';
    return sync_path(real);
}

/* --- Keys ---------------------------------------------------------------------------------- */

void tool_wipe_key(tool_key *key)
{
    volatile unsigned char *bytes = key->bytes;

    for (size_t i = 0; i < sizeof key->bytes; i++)
        bytes[i] = 0;
    key->len = 0;
}

const char *tool_key_variable(void)
{
    const char *path = getenv("KVCTL_STORE_KEY_FILE");

    return path && *path ? path : NULL;
}

/** It avoids stdio, whose buffer would keep a copy. */
bool tool_read_key(const char *path, tool_key *key)
{
    int fd, error = 0;

    if (key->len > 0)
        return true;
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    for (ssize_t got = 1; !error && got != 0 && key->len < sizeof key->bytes;) {
        got = read(fd, key->bytes + key->len, sizeof key->bytes - key->len);
        if (got >= 0)
            key->len += (size_t)got;
        else if (errno != EINTR)
            error = errno;
    }
    close(fd);
    if (error)
        tool_wipe_key(key);
    errno = error;
    return !error;
}

int tool_use_key(const char *path, tool_key *key, const char **file, kv_slice *bytes)
{
    struct stat status;

    if (key->len == 0 && (!path || stat(path, &status) != 0 || S_ISREG(status.st_mode))) {
        *file = path;
        return KV_OK;
    }
    if (!tool_read_key(path, key))
        return system_error("read the key file");
    *bytes = (kv_slice){key->bytes, key->len};
    return KV_OK;
}

bool tool_shows_event(int level, const char *message)
{
    static const char CREATED[] = "store-key-created ";

    return level <= KV_LOG_WARN || strncmp(message, CREATED, sizeof CREATED - 1) == 0;
}

/* --- Opening a store ----------------------------------------------------------------------- */

int tool_open(const char *dir, kv_options options, kv **out)
{
    int doublings = options.memory == 0 && (options.flags & KV_READ_ONLY) ? DOUBLINGS_MAX : 0, err;

    if (options.memory == 0)
        options.memory = TOOL_MEMORY;
    options.log_limit = TOOL_LOG_LIMIT;
    while ((err = kv_open(dir, &options, out)) == KV_ENOMEM && doublings-- > 0 &&
           options.memory <= SIZE_MAX / 2)
        options.memory *= 2;
    return err;
}

void tool_keep_modes(const char *dir, kv_options *options)
{
    char path[PATH_MAX];
    struct stat status;
    mode_t shared;

    /* CURRENT is replaced from time to time, so it shows a later setting than LOCK does. */
    if (!(path_in(path, dir, "CURRENT") && stat(path, &status) == 0) &&
        !(path_in(path, dir, "LOCK") && stat(path, &status) == 0))
        return;
    shared = status.st_mode & 0066;
    if (shared == 0)
        return;
    options->flags |= KV_USE_UMASK;
    umask(~shared & 0077);
}

uint64_t tool_largest_table(const char *dir)
{
    DIR *list = opendir(dir);
    uint64_t largest = 0;

    for (const struct dirent *entry; list && (entry = readdir(list)) != NULL;) {
        const char *suffix = strrchr(entry->d_name, '.');
        struct stat status;

        if (suffix && strcmp(suffix, ".sst") == 0 &&
            fstatat(dirfd(list), entry->d_name, &status, 0) == 0 &&
            (uint64_t)status.st_size > largest)
            largest = (uint64_t)status.st_size;
    }
    if (list)
        closedir(list);
    return largest;
}

int tool_open_to_read(const char *dir, kv_options options, kv **out, bool *frozen)
{
    struct rlimit files;
    int err;

    options.flags = KV_READ_ONLY;
    options.mode = KV_STEPPED; /* starting threads would take longer than a short read */
    err = tool_open(dir, options, out);
    if (frozen)
        *frozen = err == KV_EINUSE;
    if (err != KV_EINUSE)
        return err;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) { /* each table takes a descriptor */
        files.rlim_cur = files.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &files);
    }
    options.flags |= KV_FROZEN;
    return tool_open(dir, options, out);
}

/* --- Reading a dump ------------------------------------------------------------------------ */

static atomic_bool interrupted; /* a handler may run on any thread */

static void interrupt(int number)
{
    (void)number;
    interrupted = true;
}

/** Without SA_RESTART, so that a read that waits returns. A signal that nohup ignores stays so. */
static void catch_signals(void)
{
    static const int SIGNALS[] = {SIGINT, SIGTERM, SIGHUP};
    const struct sigaction action = {.sa_handler = interrupt};
    struct sigaction old;

    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++)
        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
            sigaction(SIGNALS[i], &action, NULL);
}

static int read_input(void *user, void *out, size_t capacity, size_t *len)
{
    tool_input *in = user;
    size_t ahead = in->head_len - in->head_at;

    if (ahead > 0) {
        *len = ahead < capacity ? ahead : capacity;
        memcpy(out, in->head + in->head_at, *len);
        in->head_at += *len;
        return KV_OK;
    }
    *len = interrupted ? 0 : fread(out, 1, capacity, in->file);
    if (interrupted)
        return kv_fail(KV_ECANCELED, "a signal has ended the load");
    if (ferror(in->file))
        return system_error("read the dump");
    in->done += *len;
    if (in->progress)
        in->progress(in->done, in->total);
    return KV_OK;
}

int tool_load_into(kv *db, tool_input *in, kv_dump_report *report)
{
    char next;
    size_t len = 0;
    int err = in->differs ? kv_load_missing(db, read_input, in->differs, in, report)
                          : kv_load(db, read_input, in, report);

    if (err == KV_OK && in->is_alone)
        err = read_input(in, &next, 1, &len);
    if (err == KV_OK && len > 0)
        return kv_fail(KV_ECORRUPT,
                       "the input goes on after the end of the dump; a load takes one dump");
    return err;
}

/** Finds the policy for the default keyspace of the new store. */
static int find_policy(tool_input *in, bool placed, kv_policy *policy)
{
    kv_policy dumped = KV_POLICY_INIT;
    int err = read_input(in, in->head, sizeof in->head, &in->head_len);

    if (err == KV_OK)
        err = kv_dump_policy(in->head, in->head_len, &dumped);
    if (placed && policy->mode != KV_SERIALIZABLE)
        *policy = dumped;
    else if (placed)
        policy->n = dumped.n;
    policy->ttl_ms = dumped.ttl_ms;
    return err;
}

/* --- Creating a store ---------------------------------------------------------------------- */

static bool lacks(const char *dir, const char *name)
{
    char path[PATH_MAX];
    struct stat status;

    return path_in(path, dir, name) && lstat(path, &status) != 0 && errno == ENOENT;
}

bool tool_lacks_store(const char *dir)
{
    return lacks(dir, "CURRENT");
}

/** Subdirectories do not count: a store has none, but a new volume has lost+found. */
static bool is_missing_or_empty(const char *dir)
{
    DIR *list = opendir(dir);
    const struct dirent *entry;
    struct stat status;
    bool is_empty = true;

    if (!list)
        return errno == ENOENT;
    for (errno = 0; is_empty && (entry = readdir(list)) != NULL;)
        is_empty = fstatat(dirfd(list), entry->d_name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
                   S_ISDIR(status.st_mode);
    is_empty = is_empty && errno == 0;
    closedir(list);
    return is_empty;
}

static void make_again(const char *dir, const struct stat *old)
{
    int fd = mkdir(dir, old->st_mode & 07777) == 0
                 ? open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
                 : -1;

    if (fd < 0)
        return;
    (void)!fchown(fd, old->st_uid, old->st_gid);
    close(fd);
}

int tool_remove(const char *dir, bool keeps_dir)
{
    char placeholder[PATH_MAX], lock[PATH_MAX];
    /* kv_remove() keeps a directory that has another file. */
    int fd = keeps_dir && path_in(placeholder, dir, "keep-XXXXXX") ? mkstemp(placeholder) : -1;
    struct stat status;
    bool existed = stat(dir, &status) == 0;
    int err = kv_remove(dir);

    if (err == KV_ENOENT) { /* the creation has ended before the first file of data */
        if (path_in(lock, dir, "LOCK"))
            unlink(lock);
        if (!keeps_dir)
            rmdir(dir);
        err = KV_OK;
    }
    if (fd >= 0) {
        close(fd);
        unlink(placeholder);
    } else if (keeps_dir && existed) { /* a full disk may refuse the placeholder */
        make_again(dir, &status);
    }
    return err;
}

/** Closes db, which may be NULL, and removes its store. Returns err with its detail. */
static int undo(int err, kv *db, const char *dir, bool keeps_dir)
{
    char detail[DETAIL_MAX];
    size_t len;

    snprintf(detail, sizeof detail, "%s", kv_error_detail());
    len = strlen(detail);
    kv_close(db);
    if (tool_remove(dir, keeps_dir) != KV_OK)
        snprintf(detail + len, sizeof detail - len, "; delete the incomplete store in %s: %s", dir,
                 kv_error_detail());
    return kv_fail(err, detail);
}

/** Returns whether err is one of the errors after which kv_open() has left the disk unchanged. */
static bool has_created_nothing(int err)
{
    return err == KV_EINVAL || err == KV_ENOTDIR || err == KV_ENOENT || err == KV_EEXIST ||
           err == KV_EACCES || err == KV_EINUSE || err == KV_EOPEN || err == KV_EFORMAT ||
           err == KV_ELAYOUT || err == KV_ECORRUPT || err == KV_EKEY;
}

int tool_create(const char *dir, kv_options options, kv **out)
{
    bool existed = access(dir, F_OK) == 0, was_empty = is_missing_or_empty(dir);
    bool had_no_store = tool_lacks_store(dir);
    int err;

    options.flags |= KV_MUST_CREATE;
    err = tool_open(dir, options, out);
    if (err == KV_OK || has_created_nothing(err))
        return err; /* if there is a store, it is not ours */
    /* Other files may be the remains of a store, which a salvage can use. libkv writes CURRENT
       only if it has found none. */
    if (was_empty || (had_no_store && !tool_lacks_store(dir)))
        return undo(err, NULL, dir, existed);
    return err;
}

static int fill(const char *dir, bool keeps_dir, kv_options options, tool_input *in,
                kv_dump_report *report)
{
    kv *db;
    int err = tool_create(dir, options, &db);

    if (err != KV_OK)
        return err;
    err = tool_load_into(db, in, report);
    if (err == KV_OK) /* leaves no log, so that the store opens with any budget */
        err = kv_flush(db);
    if (err != KV_OK)
        return undo(err, db, dir, keeps_dir);
    err = kv_close(db);
    return err == KV_OK ? KV_OK : undo(err, NULL, dir, keeps_dir);
}

/** Makes an empty directory beside dir. Returns false if dir exists, or if that fails. */
static bool make_partial(const char *dir, char partial[PATH_MAX])
{
    size_t len = strlen(dir);
    struct stat status;

    while (len > 0 && dir[len - 1] == '/')
        len--;
    return len > 0 && lstat(dir, &status) != 0 && errno == ENOENT &&
           snprintf(partial, PATH_MAX, "%.*s.partial-XXXXXX", (int)len, dir) < PATH_MAX &&
           mkdtemp(partial) != NULL;
}

/** As root, removes the empty directory if another user owns its parent, so that libkv creates it
 *  for that user. Keeps it if all users may write to the parent: they could take its name. */
static void leave_to_owner(const char *partial)
{
    char path[PATH_MAX];
    struct stat parent;

    if (geteuid() == 0 && path_in(path, partial, "..") && stat(path, &parent) == 0 &&
        parent.st_uid != 0 && !(parent.st_mode & S_IWOTH))
        rmdir(partial);
}

/** Gives the full store its name, durably. */
static int publish(const char *partial, const char *dir)
{
    char parent[PATH_MAX];

    if (rename(partial, dir) != 0)
        return undo(system_error("rename the new store"), NULL, partial, false);
    snprintf(parent, sizeof parent, "%s/..", dir);
    if (sync_path(parent) != 0)
        return undo(system_error("sync the name of the new store"), NULL, dir, false);
    return KV_OK;
}

int tool_load(const char *dir, kv_options options, tool_input *in, kv_policy *policy,
              kv_dump_report *report)
{
    char partial[PATH_MAX];
    int err;

    catch_signals();
    err = find_policy(in, options.layout == KV_PLACED, policy);
    if (err != KV_OK)
        return err;
    options.policy = policy;
    if (!make_partial(dir, partial))
        return fill(dir, access(dir, F_OK) == 0, options, in, report);
    leave_to_owner(partial);
    err = fill(partial, false, options, in, report);
    if (err == KV_OK)
        return publish(partial, dir);
    rmdir(partial); /* it is still there if the store could not be created */
    return err;
}
