/*
 * The system call errors that the file system interface handles itself (for the other disk errors
 * see faults/disk_errors_test.c). Every system call on a store's files is interrupted by a signal
 * before it does anything, or transfers only half of the bytes. Callers of the store must not
 * notice. A lack of disk space may also be reported late, by the sync of a synced write.
 * Only some file systems may be trusted to sync a write in the same call. Finally, no write to a
 * log may make the kernel read a page from the disk.
 *
 * This file defines the system calls itself: a program's own functions take precedence over those
 * of the C library.
 */
#include <criterion/criterion.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <kv.h>

#include "support/check.h"
#include "support/skip.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define KEYS       200
#define FILES_MAX  1024
#define READ_AHEAD ((off_t)128 << 10) /* the most that Linux surely reads for one hint */

static enum { QUIET, INTERRUPTED, SHORT } mode;
static unsigned long calls, disturbed;

/* The next synced write finds no disk space. */
static struct {
    bool armed;
    bool late;   /* only its sync fails: its bytes are in the page cache */
    bool lasts;  /* the next plain write fails too */
    bool struck; /* the synced write has failed, and the next plain write must fail */
} full;

/* A page cache that has only the prefetched bytes at the start of each file. */
static struct {
    bool watched;
    off_t prefetched[FILES_MAX];
    unsigned hits, misses; /* of writes that replace old bytes */
} cache;

/* What the file system pretends to be. */
typedef struct disguise {
    const char *name;
    uint32_t type;
    bool has_device, is_trusted;
} disguise;
static const disguise *disguised;
static unsigned flagged_writes, syncs, inquiries;

/** Interrupts every other call, so a second attempt succeeds. */
static bool interrupted(void)
{
    if (mode != INTERRUPTED || calls++ % 2 == 1)
        return false;
    disturbed++;
    errno = EINTR;
    return true;
}

static size_t shortened(size_t len)
{
    if (mode != SHORT || len < 2)
        return len;
    disturbed++;
    return len / 2;
}

/* With 64-bit file offsets, the C library's functions have other names, which the declarations map
 * to these. */
#define REAL(type, name, ...) ((type(*)(__VA_ARGS__))(uintptr_t)dlsym(RTLD_NEXT, name))

ssize_t pread(int fd, void *data, size_t len, off_t at)
{
    static ssize_t (*real)(int, void *, size_t, off_t);

    real = real ? real : REAL(ssize_t, "pread64", int, void *, size_t, off_t);
    return interrupted() ? -1 : real(fd, data, shortened(len), at);
}

int posix_fadvise(int fd, off_t at, off_t len, int advice)
{
    if (advice == POSIX_FADV_WILLNEED && fd < FILES_MAX && at <= cache.prefetched[fd])
        cache.prefetched[fd] = at + (len < READ_AHEAD ? len : READ_AHEAD);
    return 0;
}

static void count_overwrite(int fd, off_t at)
{
    char old;

    if (!cache.watched || fd >= FILES_MAX || pread(fd, &old, 1, at) != 1 || old != 'v')
        return;
    if (at < cache.prefetched[fd])
        cache.hits++;
    else
        cache.misses++;
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
    static ssize_t (*real)(int, const void *, size_t, off_t);

    real = real ? real : REAL(ssize_t, "pwrite64", int, const void *, size_t, off_t);
    count_overwrite(fd, at + (off_t)len / 2); /* within the value of a log record */
    if (full.struck) {
        full.struck = false;
        errno = ENOSPC;
        return -1;
    }
    return interrupted() ? -1 : real(fd, data, shortened(len), at);
}

ssize_t pwritev2(int fd, const struct iovec *pieces, int count, off_t at, int flags)
{
    static ssize_t (*real)(int, const struct iovec *, int, off_t, int);
    struct iovec first = {pieces[0].iov_base, shortened(pieces[0].iov_len)};

    cr_assert_eq(count, 1);
    flagged_writes++;
    real = real ? real : REAL(ssize_t, "pwritev64v2", int, const struct iovec *, int, off_t, int);
    if (full.armed) {
        if (full.late)
            cr_assert_gt(real(fd, &first, 1, at, 0), 0);
        full.armed = false;
        full.struck = full.lasts;
        errno = ENOSPC;
        return -1;
    }
    return interrupted() ? -1 : real(fd, &first, 1, at, flags);
}

int fallocate(int fd, int how, off_t from, off_t len)
{
    return interrupted() ? -1
                         : REAL(int, "fallocate64", int, int, off_t, off_t)(fd, how, from, len);
}

int fstatfs(int fd, struct statfs *st)
{
    int rc = REAL(int, "fstatfs64", int, struct statfs *)(fd, st);

    inquiries++;
    if (disguised)
        st->f_type = (typeof(st->f_type))disguised->type;
    return rc;
}

int fstat(int fd, struct stat *st)
{
    int rc = fstatat(fd, "", st, AT_EMPTY_PATH);

    inquiries++;
    if (disguised)
        st->st_dev = makedev(disguised->has_device ? 8 : 0, 1);
    return rc;
}

int fdatasync(int fd)
{
    syncs++;
    return interrupted() ? -1 : REAL(int, "fdatasync", int)(fd);
}

int fsync(int fd)
{
    syncs++;
    return interrupted() ? -1 : REAL(int, "fsync", int)(fd);
}

int renameat(int from_fd, const char *from, int to_fd, const char *to)
{
    return interrupted() ? -1
                         : REAL(int, "renameat", int, const char *, int,
                                const char *)(from_fd, from, to_fd, to);
}

int unlinkat(int fd, const char *name, int flags)
{
    return interrupted() ? -1 : REAL(int, "unlinkat", int, const char *, int)(fd, name, flags);
}

/* --- stores with interrupted calls -------------------------------------------------------- */

static void put_all(kv *db, int edition)
{
    char key[16], value[400];

    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key-%d", i);
        memset(value, 'a' + (i + edition) % 26, sizeof value);
        OK(kv_put(db, key, strlen(key), value, sizeof value, NULL, NULL));
    }
}

static void check_all(kv *db, int edition)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_result r = KV_RESULT_INIT;
    char key[16];

    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key-%d", i);
        OK(kv_get(db, key, strlen(key), NULL, &r));
        cr_assert(r.values[0].len == 400 &&
                  *(const char *)r.values[0].data == 'a' + (i + edition) % 26);
    }
    kv_result_free(&r);
    OK(kv_verify(db, &report));
}

static void live(void)
{
    kv_options o = KV_OPTIONS_INIT;
    char dir[256];
    kv *db;

    o.mode = KV_STEPPED; /* no other threads, so every intercepted call belongs to the store */
    kvt_tmpdir(dir, sizeof dir);
    for (int edition = 0; edition < 3; edition++) {
        OK(kv_open(dir, &o, &db));
        cr_assert_eq(kv_open(dir, &o, &db), KV_EOPEN, "%s", kv_error_detail());
        if (edition > 0)
            check_all(db, edition - 1);
        put_all(db, edition);
        if (edition == 1)
            OK(kv_flush(db));
        check_all(db, edition);
        OK(kv_close(db));
    }
    mode = QUIET;
    kvt_rmtree(dir);
    cr_assert_gt(disturbed, 500);
}

Test(system_call_errors, signals_interrupt_each, TAGS(clock))
{
    mode = INTERRUPTED;
    live();
}

Test(system_call_errors, short_reads_and_writes, TAGS(clock))
{
    mode = SHORT;
    live();
}

/* --- file systems that may ignore RWF_DSYNC ----------------------------------------------- */

static const disguise ext4 = {"ext4", 0xef53, true, true};

/** Returns whether the C library and the kernel support RWF_DSYNC. */
static bool has_synced_writes(void)
{
    bool has = false;
#if defined(RWF_DSYNC) && !defined(KVI_SUBSTITUTES)
    FILE *f = tmpfile();
    struct iovec byte = {&has, 1};

    cr_assert_not_null(f);
    has = pwritev2(fileno(f), &byte, 1, 0, RWF_DSYNC) == 1;
    (void)fclose(f);
#endif
    return has;
}

static void expect_synced_puts(const char *dir, const disguise *as)
{
    kv_options o = KV_OPTIONS_INIT;
    bool by_flag = as->is_trusted && has_synced_writes();
    kv *db;

    o.mode = KV_STEPPED;
    disguised = as;
    OK(kv_open(dir, &o, &db));
    OK(kv_put(db, "first", 5, "v", 1, NULL, NULL));
    for (uint32_t key = 0; key < 10; key++) {
        flagged_writes = syncs = inquiries = 0;
        OK(kv_put(db, &key, sizeof key, "v", 1, NULL, NULL));
        if (key == 0 && as->is_trusted && !by_flag && flagged_writes == 1)
            flagged_writes = 0; /* the kernel has refused the flag, which is not tried again */
        cr_assert(flagged_writes == (by_flag ? 1 : 0) && syncs == (by_flag ? 0 : 1) && !inquiries,
                  "%s: %u writes with the flag, %u syncs, %u other calls", as->name, flagged_writes,
                  syncs, inquiries);
    }
    OK(kv_close(db));
    disguised = NULL;
}

Test(system_call_errors, a_put_is_synced_by_a_flag_only_where_that_works, TAGS(clock))
{
    const disguise all[] = {
        ext4,
        {"XFS", 0x58465342, true, true},
        {"FUSE", 0x65735546, false, false},
        {"FUSE on a device", 0x65735546, true, false},
        {"overlayfs", 0x794c7630, false, false},
        {"9p, whose server has ext4", 0xef53, false, false},
        {"9p, whose server has tmpfs", 0x01021994, false, false},
        {"an unknown file system", 0x12345678, true, false},
    };
    struct statfs real;
    char dir[256];

    mode = QUIET;
    kvt_tmpdir(dir, sizeof dir);
    cr_assert_eq(statfs(dir, &real), 0);
    /* A real tmpfs is recognized in any disguise without a device. */
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        if (all[i].has_device || real.f_type != 0x01021994)
            expect_synced_puts(dir, &all[i]);
    kvt_rmtree(dir);
}

/* --- a synced write without disk space ---------------------------------------------------- */

/** Returns the result of the put that finds no space. *there: the next session has its key. */
static int put_without_space(bool late, bool lasts, bool *there)
{
    kv_options o = KV_OPTIONS_INIT;
    char dir[256];
    int err = KV_OK;
    uint32_t key = 0;
    kv *db;

    o.mode = KV_STEPPED;
    kvt_tmpdir(dir, sizeof dir);
    disguised = &ext4;
    OK(kv_open(dir, &o, &db));
    full.late = late;
    full.lasts = lasts;
    full.armed = true;
    while (full.armed && err == KV_OK && ++key < 1000)
        err = kv_put(db, &key, sizeof key, "v", 1, NULL, NULL);
    (void)kv_close(db);
    disguised = NULL;
    OK(kv_open(dir, &o, &db));
    *there = kv_get(db, &key, sizeof key, NULL, NULL) == KV_OK;
    OK(kv_close(db));
    kvt_rmtree(dir);
    return err;
}

Test(system_call_errors, a_write_that_is_refused_for_lack_of_space_is_not_stored, TAGS(clock))
{
    mode = QUIET;
    for (int way = 0; way < 4; way++) {
        bool late = way & 1, lasts = way & 2, there;
        int err = put_without_space(late, lasts, &there);

        if (full.armed) { /* no write was synced by its own system call */
            full.armed = false;
            cr_assert(!has_synced_writes(), "the library does not use RWF_DSYNC");
            SKIP("this kernel has no RWF_DSYNC");
        }
        cr_assert(err != KV_ENOSPC || !there, "way %d: a refused write is in the store", way);
        cr_assert_eq(err, !lasts ? KV_OK : late ? KV_EIO : KV_ENOSPC, "way %d: %d", way, err);
        cr_assert(err != KV_OK || there, "way %d: an acknowledged write is lost", way);
    }
}

/* --- logs that have left the page cache --------------------------------------------------- */

Test(system_call_errors, a_reused_log_is_prefetched_before_it_is_overwritten, TAGS(clock))
{
    kv_options o = KV_OPTIONS_INIT;
    char dir[256], value[10000];
    kv *db;

    mode = QUIET;
    o.mode = KV_STEPPED;
    o.memory = 4 << 20;
    o.durability = KV_OS;
    memset(value, 'v', sizeof value);
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, &o, &db));
    cache.watched = true;
    for (uint32_t key = 0; key < 1000; key++)
        OK(kv_put(db, &key, sizeof key, value, sizeof value, NULL, NULL));
    cache.watched = false;
    OK(kv_close(db));
    kvt_rmtree(dir);
    cr_assert_eq(cache.misses, 0, "%u writes would wait for a read", cache.misses);
    cr_assert_gt(cache.hits, 100, "no log was reused");
}
