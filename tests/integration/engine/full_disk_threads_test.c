/*
 * A full disk with real threads: several writers share groups and syncs, while writes and syncs
 * fail at random with ENOSPC. Every call ends. An acknowledged put is present and a refused one is
 * not, also in the next session. When the failures end, puts succeed without a reopening.
 *
 * This file defines the system calls itself: a program's own functions take precedence over those
 * of the C library.
 */
#include <criterion/criterion.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>

#include <kv.h>

#include "sim/scale.h"
#include "support/check.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define WRITERS        4u
#define PUTS           100u /* of each writer */
#define REFUSED_ONE_IN 37u
#define REFUSED_FIRST  10u /* first refused call; each writer makes more syncs */
#define RESUME_SECONDS 30.0

/* With 64-bit file offsets, the C library's functions have other names, which the declarations map
 * to these. */
#define REAL(type, name, ...) ((type(*)(__VA_ARGS__))(uintptr_t)dlsym(RTLD_NEXT, name))

static _Atomic bool full;
static _Atomic unsigned writes, syncs, failed_syncs;
static kv *db;

typedef struct writer {
    pthread_t thread;
    uint32_t id;
    int results[PUTS];
    int wrong; /* a result of kv_sync() that is not allowed */
} writer;

/** Each kind of call has its own count, so that some syncs are refused in any schedule. */
static bool is_refused(_Atomic unsigned *calls)
{
    if (!full || ++*calls % REFUSED_ONE_IN != REFUSED_FIRST)
        return false;
    errno = ENOSPC;
    return true;
}

/* Writes half of the bytes, so that the next call may leave a part of a record. */
ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
    if (is_refused(&writes))
        return -1;
    return REAL(ssize_t, "pwrite64", int, const void *, size_t,
                off_t)(fd, data, full && len > 500 ? len / 2 : len, at);
}

/* No test here loses power, so no sync has to reach the disk. */
int fdatasync(int fd)
{
    (void)fd;
    if (!is_refused(&syncs))
        return sched_yield();
    failed_syncs++;
    return -1;
}

#ifdef KVI_SUBSTITUTES /* that build syncs files with fsync(), not only directories */
int fsync(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) ? fdatasync(fd) : 0;
}
#endif

static int put(uint32_t id, uint32_t n)
{
    const uint32_t key[] = {id, n}, value[200] = {id, n};
    kv_op op = KV_OP_INIT;

    op.durability = (id + n) % 3 == 0 ? KV_DISK : KV_OS;
    return kv_put(db, key, sizeof key, value, sizeof value, &op, NULL);
}

/** Waits until the store takes puts again. Returns the last result. */
static int resume(void)
{
    double until = kvt_seconds() + RESUME_SECONDS;
    int err;

    while ((err = put(WRITERS, 0)) != KV_OK && kvt_seconds() < until)
        (void)sched_yield();
    return err;
}

static void *write_all(void *user)
{
    writer *w = user;

    for (uint32_t n = 0; n < PUTS && !w->wrong; n++) {
        int err = n % 5 == 0 ? kv_sync(db) : KV_OK;

        w->wrong = err == KV_ENOSPC ? KV_OK : err;
        w->results[n] = put(w->id, n);
        if (w->results[n] != KV_OK && !w->wrong)
            w->wrong = resume();
    }
    return NULL;
}

static void check(const writer *w)
{
    cr_assert_eq(w->wrong, KV_OK, "the store has stopped: %d", w->wrong);
    for (uint32_t n = 0; n < PUTS; n++) {
        const uint32_t key[] = {w->id, n};
        int found = kv_get(db, key, sizeof key, NULL, NULL), err = w->results[n];

        cr_assert(err == KV_EIO || (err == KV_OK && found == KV_OK) ||
                      (err == KV_ENOSPC && found == KV_ENOTFOUND),
                  "put %u has returned %d, and its get %d", n, err, found);
    }
}

Test(full_disk_threads, writers_go_on_after_refused_writes_and_syncs, TAGS(slow, clock))
{
    static writer writers[WRITERS];
    kv_options o = KV_OPTIONS_INIT;
    char dir[256];

    o.memory = 8 << 20;
    kvt_tmpdir(dir, sizeof dir);
    OK(kv_open(dir, &o, &db));
    full = true;
    for (uint32_t i = 0; i < WRITERS; i++) {
        writers[i].id = i;
        cr_assert_eq(pthread_create(&writers[i].thread, NULL, write_all, &writers[i]), 0);
    }
    for (uint32_t i = 0; i < WRITERS; i++)
        cr_assert_eq(pthread_join(writers[i].thread, NULL), 0);
    full = false;
    for (uint32_t i = 0; i < WRITERS; i++)
        check(&writers[i]);
    OK(resume());
    OK(kv_close(db));
    OK(kv_open(dir, &o, &db));
    for (uint32_t i = 0; i < WRITERS; i++)
        check(&writers[i]);
    OK(kv_close(db));
    kvt_rmtree(dir);
    cr_assert_gt(failed_syncs, 0);
}
