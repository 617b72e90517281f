/*
 * kv_disk: a FUSE file with the latency and the bandwidth of a slow disk. slow_disk.sh puts a loop
 * device and a file system on it.
 *
 *   kv_disk IMAGE FILE MB_PER_S LATENCY_US
 *
 * It serves the bytes of IMAGE at FILE until FILE is unmounted. The I/O controller of cgroups would
 * not do: it adds no latency, and passes requests in bursts, which would decide the percentiles.
 *
 * 1. Reads and writes share the bandwidth in the order of their arrival. A request ends one latency
 *    after its transfer. The latencies of up to DEPTH requests overlap.
 * 2. A flush is a request without bytes. It makes nothing durable.
 * 3. IMAGE bypasses the page cache. If its disk or the CPU is too slow, requests end late. The
 *    program reports that at its end.
 *
 * Each request in flight has a thread of libfuse.
 */
#include <stdio.h>

#if __has_include(<fuse3/fuse_lowlevel.h>)

#define FUSE_USE_VERSION 312

#include <errno.h>
#include <fcntl.h>
#include <fuse3/fuse_lowlevel.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/latency.h"
#include "common/temp_store.h"

#define DEPTH       32u
#define REQUEST_MAX (1u << 20)
#define ALIGNMENT   4096 /* for O_DIRECT */
#define ATTR_S      3600 /* for which the kernel may cache the size of the file */

typedef struct disk {
    int image;
    uint64_t mb_per_s, latency_ns;
    pthread_mutex_t lock; /* protects the following fields */
    uint64_t busy_until_ns;
    latency lateness;
} disk;

static thread_local alignas(ALIGNMENT) char buffer[REQUEST_MAX];

/** Reserves the bandwidth for a request. Returns the time at which the request is to end. */
static uint64_t reserve(disk *d, size_t bytes)
{
    uint64_t now = clock_ns();
    pthread_mutex_lock(&d->lock);
    if (d->busy_until_ns < now)
        d->busy_until_ns = now;
    d->busy_until_ns += (uint64_t)bytes * 1000 / d->mb_per_s;
    uint64_t end_ns = d->busy_until_ns + d->latency_ns;
    pthread_mutex_unlock(&d->lock);
    return end_ns;
}

static void await(disk *d, uint64_t end_ns)
{
    uint64_t now;
    while ((now = clock_ns()) < end_ns)
        clock_sleep_until(end_ns);
    pthread_mutex_lock(&d->lock);
    latency_add(&d->lateness, now - end_ns);
    pthread_mutex_unlock(&d->lock);
}

static void on_init(void *user, struct fuse_conn_info *connection)
{
    (void)user;
    connection->max_write = REQUEST_MAX; /* limits reads, too */
    connection->max_background = connection->congestion_threshold = DEPTH;
}

static void on_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    const disk *d = fuse_req_userdata(request);
    struct stat st;
    (void)inode;
    (void)file;
    if (fstat(d->image, &st) == 0)
        fuse_reply_attr(request, &st, ATTR_S);
    else
        fuse_reply_err(request, errno);
}

static void on_read(fuse_req_t request, fuse_ino_t inode, size_t len, off_t offset,
                    struct fuse_file_info *file)
{
    disk *d = fuse_req_userdata(request);
    uint64_t end_ns = reserve(d, len);
    ssize_t done = len <= sizeof buffer ? pread(d->image, buffer, len, offset) : -1;
    (void)inode;
    (void)file;
    await(d, end_ns);
    if (done >= 0)
        fuse_reply_buf(request, buffer, (size_t)done);
    else
        fuse_reply_err(request, EIO);
}

static void on_write(fuse_req_t request, fuse_ino_t inode, const char *data, size_t len,
                     off_t offset, struct fuse_file_info *file)
{
    disk *d = fuse_req_userdata(request);
    uint64_t end_ns = reserve(d, len);
    ssize_t done =
        len <= sizeof buffer ? pwrite(d->image, memcpy(buffer, data, len), len, offset) : -1;
    (void)inode;
    (void)file;
    await(d, end_ns);
    if (done >= 0)
        fuse_reply_write(request, (size_t)done);
    else
        fuse_reply_err(request, EIO);
}

static void on_fsync(fuse_req_t request, fuse_ino_t inode, int only_data,
                     struct fuse_file_info *file)
{
    disk *d = fuse_req_userdata(request);
    (void)inode;
    (void)only_data;
    (void)file;
    await(d, reserve(d, 0));
    fuse_reply_err(request, 0);
}

/** Returns false if it fails; libfuse has printed the reason. */
static bool serve(disk *d, char *program, const char *file)
{
    static const struct fuse_lowlevel_ops ops = {.init = on_init,
                                                 .getattr = on_getattr,
                                                 .read = on_read,
                                                 .write = on_write,
                                                 .fsync = on_fsync};
    struct fuse_args args = FUSE_ARGS_INIT(1, &program);
    struct fuse_session *session = fuse_session_new(&args, &ops, sizeof ops, d);
    struct fuse_loop_config *config = fuse_loop_cfg_create();
    bool ok = session != NULL && config != NULL && fuse_session_mount(session, file) == 0;
    if (ok) {
        fuse_loop_cfg_set_max_threads(config, DEPTH);
        ok = fuse_session_loop_mt(session, config) == 0;
        fuse_session_unmount(session);
    }
    if (session != NULL)
        fuse_session_destroy(session);
    fuse_loop_cfg_destroy(config);
    fuse_opt_free_args(&args);
    return ok;
}

static bool parse(const char *text, uint64_t *out)
{
    char *end;
    *out = strtoull(text, &end, 10);
    return end != text && *end == '\0' && *out <= UINT32_MAX;
}

int main(int argc, char **argv)
{
    static disk d = {.lock = PTHREAD_MUTEX_INITIALIZER};
    uint64_t latency_us;
    if (argc != 5 || !parse(argv[3], &d.mb_per_s) || d.mb_per_s == 0 ||
        !parse(argv[4], &latency_us)) {
        fputs("usage: kv_disk IMAGE FILE MB_PER_S LATENCY_US\n", stderr);
        return 2;
    }
    d.latency_ns = latency_us * 1000;
    d.image = open(argv[1], O_RDWR | O_DIRECT | O_CLOEXEC);
    if (d.image < 0) {
        fprintf(stderr, "kv_disk: cannot open %s for direct I/O: %s\n", argv[1], strerror(errno));
        return 1;
    }
    if (!serve(&d, argv[0], argv[2]))
        return 1;
    printf("The disk's requests ended late by: p50 %.2f ms, p99 %.1f, p99.9 %.1f, maximum %.0f.\n",
           (double)latency_percentile(&d.lateness, 0.5) / 1e6,
           (double)latency_percentile(&d.lateness, 0.99) / 1e6,
           (double)latency_percentile(&d.lateness, 0.999) / 1e6, (double)d.lateness.max / 1e6);
    return 0;
}

#else

int main(void)
{
    fputs("kv_disk: libfuse 3 was missing at build time: make deps-bench installs it\n", stderr);
    return 1;
}

#endif
