/*
 * Uses stores on a real file system, and cuts its power. .ci/power mounts the file system and calls
 * this program once for each step:
 *
 *     power_worker LEDGER MOUNT close    a session of each store, which ends with kv_close()
 *     power_worker LEDGER MOUNT vanish   the same, but the process ends without kv_close()
 *     power_worker LEDGER MOUNT cut      the same as vanish, and then the power fails
 *
 * 1. A session first checks its store: it has a prefix of the writes, with all that were synced.
 *    The file LEDGER, on another file system, has their numbers.
 * 2. The logs of the quiet stores differ in length by one step each. So in every session some log
 *    ends at each possible offset within a page.
 * 3. The busy stores flush, compact and reuse segments, and are killed right before the cut.
 * 4. The cut shuts the file system down without writing its journal or the page cache. The program
 *    refuses any directory but the root of a loop device with the file DISPOSABLE.
 * 5. With SMALL=1 in the environment there is only one busy store, with default options. Each write
 *    replaces an earlier one, so that the live data is about half of the file system's space.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include <kv.h>

#include "engine/journal/journal_format.h"
#include "system/base/bytes.h"
#include "system/base/hash.h"

#define PAGE         4096u
#define QUIET        (PAGE / KVI_JOURNAL_ALIGN)
#define BUSY         2u
#define QUIET_WRITES 2u    /* in each session */
#define BUSY_WRITES  8000u /* in each session, at most */
#define BUSY_SYNCS   16u   /* one write in this many is synced */
#define BUSY_BESIDE  32u   /* the busy stores run beside this many sessions of quiet ones */
#define SMALL_KEYS   600u
#define KILL_MAX_US  300000u /* longest time until the small store is killed */
#define LOOP_MAJOR   7u
#define DISPOSABLE   "DISPOSABLE"

/* The request that ext4 and XFS share (ioctl_xfs_goingdown(2)), and its flag for "no flush". */
#define SHUTDOWN            _IOR('X', 125, uint32_t)
#define SHUTDOWN_NO_JOURNAL 2u

typedef struct account {
    volatile uint64_t synced, begun; /* numbers of writes */
} account;

static account *ledger;
static uint64_t keys = UINT64_MAX; /* write n has the key n % keys */

static size_t value_of(unsigned store, uint64_t write, uint8_t out[PAGE])
{
    size_t len = write == 0 ? (size_t)(store % QUIET) * KVI_JOURNAL_ALIGN : 100;

    if (store >= QUIET)
        len = (size_t)(write * 2654435761u % PAGE);
    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)(store + write * 31 + i * i);
    if (keys == UINT64_MAX)
        return len;
    len = kvi_max_size(len, sizeof write);
    for (size_t i = 0; i < len; i++) /* values must be incompressible */
        out[i] = (uint8_t)kvi_mix64(write * PAGE + i);
    kvi_put_be64(out, write);
    return len;
}

static void need(int err, unsigned store, const char *call)
{
    if (err == KV_OK)
        return;
    fprintf(stderr, "power: store %u: %s: %d: %s\n", store, call, err, kv_error_detail());
    _exit(1);
}

/** Returns the number of the write that has left this entry. */
static uint64_t write_of(const kv_entry *e)
{
    if (keys < UINT64_MAX)
        return e->value.len >= sizeof keys ? kvi_get_be64(e->value.data) : UINT64_MAX;
    return e->key.len == sizeof keys ? kvi_get_be64(e->key.data) : UINT64_MAX;
}

/** Returns the number of writes that the store has. Ends the process if one of them is wrong. */
static uint64_t count_writes(kv *db, unsigned store)
{
    uint64_t n = 0, oldest = UINT64_MAX, end = 0;
    kv_entry e = KV_ENTRY_INIT;
    uint8_t value[PAGE];
    bool right = true;
    kv_iter *it;
    int err = KV_OK;

    need(kv_iter_open(db, NULL, &it), store, "kv_iter_open");
    for (; right && (err = kv_iter_next(it, &e)) == KV_OK; n += right) {
        uint64_t write = write_of(&e);
        size_t len = value_of(store, write, value);

        right = e.key.len == sizeof n && kvi_get_be64(e.key.data) == n && write % keys == n &&
                e.value.len == len && (len == 0 || memcmp(e.value.data, value, len) == 0);
        oldest = kvi_min_u64(oldest, write);
        end = kvi_max_u64(end, write + 1);
    }
    if (!right || n != kvi_min_u64(end, keys) || (n > 0 && oldest != end - n)) {
        fprintf(stderr, "power: store %u: a write is missing or wrong, at key %llu or before\n",
                store, (unsigned long long)n);
        _exit(1);
    }
    need(err == KV_ENOTFOUND ? KV_OK : err, store, "kv_iter_next");
    kv_iter_close(it);
    return end;
}

static void write_one(kv *db, unsigned store)
{
    account *a = &ledger[store];
    uint64_t n = a->begun;
    uint8_t key[sizeof n], value[PAGE];
    kv_op op = KV_OP_INIT;

    op.durability = store < QUIET || n % BUSY_SYNCS == 0 ? KV_DISK : KV_OS;
    kvi_put_be64(key, n % keys);
    a->begun = n + 1;
    need(kv_put(db, key, sizeof key, value, value_of(store, n, value), &op, NULL), store, "kv_put");
    if (op.durability == KV_DISK)
        a->synced = n + 1;
}

/** Runs one session and ends the process. */
static void live(unsigned store, bool closes)
{
    kv_options o = KV_OPTIONS_INIT;
    account *a = &ledger[store];
    char path[16];
    uint64_t found;
    kv *db;

    (void)snprintf(path, sizeof path, "%u", store);
    if (store % 2 == 1 && a->begun == 0)
        (void)mkdir(path, 0700); /* as a host may do, without a sync */
    o.memory = keys < UINT64_MAX ? 0 : 4 << 20;
    need(kv_open(path, &o, &db), store, "kv_open");
    found = count_writes(db, store);
    if (found < a->synced || found > a->begun) {
        fprintf(stderr,
                "power: store %u: lost acknowledged writes: it has %llu, not %llu to %llu\n", store,
                (unsigned long long)found, (unsigned long long)a->synced,
                (unsigned long long)a->begun);
        _exit(1);
    }
    a->synced = found; /* a write that was visible must survive later sessions */
    a->begun = found;
    for (unsigned i = 0; i < (store < QUIET ? QUIET_WRITES : BUSY_WRITES); i++)
        write_one(db, store);
    if (closes)
        need(kv_close(db), store, "kv_close");
    _exit(0);
}

static pid_t start(unsigned store, bool closes)
{
    pid_t pid = fork();

    if (pid == 0)
        live(store, closes);
    return pid;
}

/** Waits for a session. Returns whether it has succeeded, or was killed as intended. */
static bool finish(pid_t pid, bool kills)
{
    int status;

    if (pid < 0 || (kills && kill(pid, SIGKILL) < 0) || waitpid(pid, &status, 0) < 0)
        return false;
    return status == 0 || (kills && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}

/** Enters the mount. Returns its descriptor, or -1 if it is not one that .ci/power has made. */
static int enter(const char *mount)
{
    struct stat own, parent;

    if (chdir(mount) < 0 || stat(".", &own) < 0 || stat("..", &parent) < 0 ||
        major(own.st_dev) != LOOP_MAJOR || own.st_dev == parent.st_dev ||
        access(DISPOSABLE, F_OK) < 0)
        return -1;
    return open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static bool map_ledger(const char *path)
{
    size_t len = (QUIET + BUSY) * sizeof *ledger;
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    void *p = MAP_FAILED;

    if (fd >= 0 && ftruncate(fd, (off_t)len) == 0)
        p = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (fd >= 0)
        (void)close(fd);
    ledger = p;
    return p != MAP_FAILED;
}

/** Runs a session of each store. Returns the number of those that have failed. */
static unsigned run_sessions(bool closes)
{
    pid_t busy[BUSY] = {0};
    unsigned failed = 0;

    for (unsigned store = 0; store < QUIET; store++) {
        for (unsigned i = 0; store == QUIET - BUSY_BESIDE && i < BUSY; i++)
            busy[i] = start(QUIET + i, closes);
        failed += !finish(start(store, closes), false);
    }
    for (unsigned i = 0; i < BUSY; i++)
        failed += !finish(busy[i], !closes);
    return failed;
}

/** Runs a session of the small store, which is killed at any moment. Returns 1 if it has failed. */
static unsigned run_small_session(bool closes)
{
    uint64_t before = ledger[QUIET].begun;
    pid_t pid = start(QUIET, closes);

    if (!closes)
        (void)usleep((useconds_t)(kvi_mix64(before + (uint64_t)pid) % KILL_MAX_US));
    return !finish(pid, !closes);
}

int main(int argc, char **argv)
{
    const char *step = argc == 4 ? argv[3] : "";
    bool closes = strcmp(step, "close") == 0, cuts = strcmp(step, "cut") == 0;
    uint32_t how = SHUTDOWN_NO_JOURNAL;
    unsigned failed;
    int root;

    if (!closes && !cuts && strcmp(step, "vanish") != 0) {
        fprintf(stderr, "usage: power_worker LEDGER MOUNT close|vanish|cut\n");
        return 2;
    }
    if (!map_ledger(argv[1])) {
        perror(argv[1]);
        return 2;
    }
    root = enter(argv[2]);
    if (root < 0) {
        fprintf(stderr, "power: %s is no disposable file system on a loop device\n", argv[2]);
        return 2;
    }
    if (getenv("SMALL"))
        keys = SMALL_KEYS;
    failed = keys < UINT64_MAX ? run_small_session(closes) : run_sessions(closes);
    if (cuts && ioctl(root, SHUTDOWN, &how) < 0) {
        perror("power: cannot shut the file system down");
        return 2;
    }
    (void)close(root);
    printf("power: %s: %u sessions, %u failed; the first busy store has %llu synced writes\n", step,
           keys < UINT64_MAX ? 1 : QUIET + BUSY, failed, (unsigned long long)ledger[QUIET].synced);
    return failed > 0;
}
