/*
 * Detects forks, and keeps the table of descriptors that a child closes; see the header for the
 * contract. Also keeps the pool of os/descriptors.h, which is emptied in a forked child.
 */
#include "system/base/posix/extensions.h"

#include "system/os/posix/fork_handlers.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "system/base/check.h"
#include "system/base/error.h"
#include "system/os/cancel.h"
#include "system/os/descriptors.h"

/* The default of fs.nr_open on Linux. Forked children do not close descriptors from this number
 * on. */
#define FDS_MAX      (1u << 20)
#define WORD_BITS    (sizeof(unsigned long) * CHAR_BIT)
#define FORK_WAIT_NS (100 * KVI_MS_NS)
#define FORK_STEP_NS 50000u

/* --- the table ---------------------------------------------------------------------------- */

static atomic_ulong listed[FDS_MAX / WORD_BITS]; /* one bit for each descriptor in the table */
static atomic_ulong polled[FDS_MAX / WORD_BITS]; /* the subset that the host application polls */
static atomic_ulong locked[FDS_MAX / WORD_BITS]; /* the subset that holds a lock by flock() */
static atomic_uint words; /* number of words of these bitmaps that have ever been used */
/* The numbers of threads that are opening or closing a descriptor, and of threads in fork(). */
static atomic_uint opening, forking;
/* NULL: child processes inherit this thread's signal mask. */
static thread_local const sigset_t *child_mask;

static kvi_os_descriptor_pool pool;

static bool is_in(const atomic_ulong *set, int fd)
{
    return fd >= 0 && (unsigned)fd < FDS_MAX &&
           (atomic_load(&set[(unsigned)fd / WORD_BITS]) >> ((unsigned)fd % WORD_BITS) & 1);
}

static void add_to_subset(atomic_ulong *subset, int fd)
{
    if (is_in(listed, fd))
        atomic_fetch_or(&subset[(unsigned)fd / WORD_BITS], 1ul << ((unsigned)fd % WORD_BITS));
}

/* Waits until the counter *threads is 0, for at most FORK_WAIT_NS. */
static void wait_for(const atomic_uint *threads)
{
    static const struct timespec step = {0, FORK_STEP_NS};
    int cancel = kvi_os_cancel_defer();

    for (unsigned ns = 0; ns < FORK_WAIT_NS && atomic_load(threads) > 0; ns += FORK_STEP_NS)
        (void)nanosleep(&step, NULL);
    kvi_os_cancel_restore(cancel);
}

static void before_fork(void)
{
    atomic_fetch_add(&forking, 1);
    wait_for(&opening);
}

static void after_fork(void)
{
    atomic_fetch_sub(&forking, 1);
}

/* Closes the descriptors whose bits are set in one word of the bitmap. If `silent` is not -1,
 * replaces them by duplicates of that descriptor instead. */
static void close_word(unsigned word, unsigned long bits, int silent)
{
    for (unsigned bit = 0; bits > 0; bit++, bits >>= 1) {
        int fd = (int)(word * WORD_BITS + bit);

        if (!(bits & 1))
            continue;
        if (silent < 0 || dup2(silent, fd) < 0)
            (void)close(fd);
        else
            (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    }
}

/* Replaces the descriptors that the host application polls by an unbound socket, which never
 * becomes readable. A child inherits no kqueue, so the socket may get the descriptor number of a
 * kqueue of the parent. */
static void silence_polled(unsigned count)
{
    int silent = -1;

    for (unsigned i = 0; i < count; i++) {
        unsigned long bits = atomic_load(&polled[i]);

        if (bits && silent < 0)
            silent = socket(AF_UNIX, SOCK_DGRAM, 0);
        close_word(i, bits, silent);
    }
    if (silent >= 0 && !is_in(polled, silent))
        (void)close(silent);
}

/* Closes the library's descriptors in a forked child. Runs on the child's only thread. */
static void close_listed(void)
{
    int saved = errno, cancel = kvi_os_cancel_defer();
    unsigned count = atomic_load(&words);

    for (unsigned i = 0; i < count; i++)
        close_word(i, atomic_exchange(&listed[i], 0) & ~atomic_load(&polled[i]), -1);
    silence_polled(count); /* needs a free descriptor, so it comes after the closes */
    for (unsigned i = 0; i < count; i++) {
        atomic_store(&polled[i], 0);
        atomic_store(&locked[i], 0);
    }
    atomic_store(&opening, 0);
    atomic_store(&forking, 0);
    kvi_os_cancel_restore(cancel);
    errno = saved;
}

static void begin_child(void)
{
    close_listed();
    kvi_os_descriptor_pool_init(&pool); /* a thread of the parent may have held the pool's lock */
    if (child_mask)
        (void)pthread_sigmask(SIG_SETMASK, child_mask, NULL);
}

static void add_handlers(void)
{
    int err;

    kvi_os_descriptor_pool_init(&pool);
    err = pthread_atfork(before_fork, after_fork, begin_child);
    /* If this fails for lack of memory, forked children merely keep the descriptors open. */
    (void)err;
}

void kvi_os_fork_add_handlers(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, add_handlers);
}

kvi_os_descriptor_pool *kvi_os_process_pool(void)
{
    kvi_os_fork_add_handlers();
    return &pool;
}

void kvi_os_fork_set_child_mask(const sigset_t *mask)
{
    child_mask = mask;
}

void kvi_os_fork_set_close(int fd, bool yes)
{
    unsigned word = (unsigned)fd / WORD_BITS, count;
    unsigned long bit = 1ul << ((unsigned)fd % WORD_BITS);

    if (fd < 0 || (unsigned)fd >= FDS_MAX)
        return;
    if (!yes) {
        atomic_fetch_and(&locked[word], ~bit);
        atomic_fetch_and(&polled[word], ~bit);
        atomic_fetch_and(&listed[word], ~bit);
        return;
    }
    kvi_os_fork_add_handlers();
    atomic_fetch_or(&listed[word], bit);
    count = atomic_load(&words);
    while (count <= word && !atomic_compare_exchange_weak(&words, &count, word + 1))
        ;
}

void kvi_os_fork_polled(int fd)
{
    add_to_subset(polled, fd);
}

void kvi_os_fork_locked(int fd)
{
    add_to_subset(locked, fd);
}

int kvi_os_fork_next_locked(int after)
{
    int end = (int)(atomic_load(&words) * WORD_BITS);

    for (int fd = after + 1; fd < end; fd++)
        if (is_in(locked, fd))
            return fd;
    return -1;
}

void kvi_os_fork_begin_fd_change(void)
{
    kvi_os_fork_add_handlers();
    atomic_fetch_add(&opening, 1);
    if (KVI_LIKELY(atomic_load(&forking) == 0))
        return;
    atomic_fetch_sub(&opening, 1);
    wait_for(&forking);
    atomic_fetch_add(&opening, 1);
}

int kvi_os_fork_end_fd_change(int fd)
{
    int saved = errno;

    kvi_os_fork_set_close(fd, true);
    atomic_fetch_sub(&opening, 1);
    errno = saved;
    return fd;
}

int kvi_os_fork_close(int fd)
{
    int cancel = kvi_os_cancel_defer(), rc, saved;

    kvi_os_fork_begin_fd_change();
    /* Remove fd from the descriptors that a forked child closes. Do so before close(), after which
     * another thread may get the same number. */
    kvi_os_fork_set_close(fd, false);
    rc = close(fd);
    saved = errno;
    atomic_fetch_sub(&opening, 1);
    kvi_os_cancel_restore(cancel);
    errno = saved;
    return rc;
}

/* --- fork detection ----------------------------------------------------------------------- */

static size_t page_size(void)
{
    long size = sysconf(_SC_PAGESIZE);

    KVI_ASSERT(size > 0);
    return (size_t)size;
}

/* Asks the kernel to zero the page in forked children. Returns the page, or NULL if the kernel does
 * not support that. */
static uint32_t *wiped_page(void *page)
{
#if KVI_LINUX && defined(MADV_WIPEONFORK)
    if (madvise(page, page_size(), MADV_WIPEONFORK) == 0)
        return page;
#elif defined(INHERIT_ZERO)
    if (minherit(page, page_size(), INHERIT_ZERO) == 0)
        return page;
#endif
    (void)munmap(page, page_size());
    return NULL;
}

int kvi_os_fork_detector_init(kvi_os_fork_detector *f)
{
    void *page =
        mmap(NULL, page_size(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    uint32_t *mark;

    if (page == MAP_FAILED)
        return kvi_error_set(KV_ENOMEM, "cannot map the page that detects a fork");
    mark = wiped_page(page);
    if (mark)
        *mark = 1;
    f->page = mark;
    f->pid = (long)getpid();
    return KV_OK;
}

void kvi_os_fork_detector_deinit(kvi_os_fork_detector *f)
{
    if (f->page)
        (void)munmap((void *)(uintptr_t)f->page, page_size());
    f->page = NULL;
}

bool kvi_os_forked_by_pid(const kvi_os_fork_detector *f)
{
    return (long)getpid() != f->pid;
}
