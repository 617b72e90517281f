/*
 * A node process whose disk can be full, fail or hang; see node_program.h and PROCS_DISK.
 *
 * This file defines the system calls that write and sync files: a program's own functions take
 * precedence over those of the C library. A disk that hangs still accepts writes into the page
 * cache. Any thread may make these calls, and the main thread sets the fault.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/uio.h>
#include <unistd.h>

#include "integration/processes/node_program.h"

#define REAL(name, like) ((typeof(&(like)))(uintptr_t)dlsym(RTLD_NEXT, name))

/* With 64-bit file offsets, the GNU C library has other names for its functions. */
#ifdef __GLIBC__
#define PWRITE   "pwrite64"
#define PWRITEV2 "pwritev64v2"
#else
#define PWRITE   "pwrite"
#define PWRITEV2 "pwritev2"
#endif

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* guards fault and struck */
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static uint8_t fault;
static uint32_t struck;

/* Returns true and sets errno if a call fails. Waits while a sync hangs. */
static bool fails(bool writes, bool syncs)
{
    int errnum;

    (void)pthread_mutex_lock(&mutex);
    struck += syncs && fault == PROCS_DISK_HANGS;
    while (syncs && fault == PROCS_DISK_HANGS)
        (void)pthread_cond_wait(&changed, &mutex);
    errnum = fault == PROCS_DISK_FAILS ? EIO : fault == PROCS_DISK_FULL && writes ? ENOSPC : 0;
    struck += errnum != 0;
    (void)pthread_mutex_unlock(&mutex);
    if (errnum)
        errno = errnum;
    return errnum != 0;
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
    return fails(true, false) ? -1 : REAL(PWRITE, pwrite)(fd, data, len, at);
}

#ifdef RWF_DSYNC
ssize_t pwritev2(int fd, const struct iovec *pieces, int count, off_t at, int flags)
{
    if (fails(true, flags & RWF_DSYNC))
        return -1;
    return REAL(PWRITEV2, pwritev2)(fd, pieces, count, at, flags);
}
#endif

int fdatasync(int fd)
{
    return fails(false, true) ? -1 : REAL("fdatasync", fdatasync)(fd);
}

int fsync(int fd)
{
    return fails(false, true) ? -1 : REAL("fsync", fsync)(fd);
}

static void set_fault(kv *db, const procs_request *q, procs_answer *a)
{
    (void)db;
    if (q->call != PROCS_DISK)
        return;
    (void)pthread_mutex_lock(&mutex);
    fault = q->disk;
    a->u.struck = struck;
    (void)pthread_cond_broadcast(&changed);
    (void)pthread_mutex_unlock(&mutex);
    a->err = KV_OK;
}

static int open_store(const procs_setup *setup, const char *path, kv_options *o, kv **out)
{
    (void)setup;
    return kv_open(path, o, out);
}

int main(void)
{
    static const procs_node_kind kind = {open_store, NULL, set_fault};

    return procs_node_main(&kind);
}
