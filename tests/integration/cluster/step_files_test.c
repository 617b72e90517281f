/*
 * A stepped node with workers makes no call of the file system inside kv_step() that may wait, as
 * kv_step(3) states. A client on another thread makes the node do its kinds of work.
 *
 * This file defines the system calls itself: a program's own functions take precedence over those
 * of the C library.
 */
#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#undef _FORTIFY_SOURCE /* it defines some of the calls in the headers */
#include <criterion/criterion.h>

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <kv.h>

#include "support/certificates.h"
#include "support/check.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"
#include "tcp/tcp.h"

#define KEY_1 "a-key-that-all-of-the-cluster-know\n"
#define KEY_2 "another-key-that-is-added-later-on\n"
#define KEYS  300

static thread_local bool in_step;
static const char *offender;   /* the last call inside a step */
static atomic_uint hints;      /* read hints that any thread has given */
static _Atomic uint64_t space; /* the free bytes that the disk reports; 0: the true ones */
static atomic_bool is_renewed, is_done;
static char dir[256], key_file[300], address[32], failure[600];
static kv *node, *client;
static kv_tcp *tcp;

/* --- system calls ----------------------------------------------------------------------------- */

/* symbol: the name that the headers give the call with 64-bit file offsets. */
#define REAL(name, symbol) (offender_is(#name), (typeof(&name))(uintptr_t)dlsym(RTLD_NEXT, symbol))

static void offender_is(const char *name)
{
    if (in_step)
        offender = name;
}

#define FREE_SPACE(name, type, unit)                                    \
    int name(int fd, struct type *out)                                  \
    {                                                                   \
        int result = REAL(name, #name "64")(fd, out);                   \
        if (result == 0 && space > 0)                                   \
            out->f_bavail = out->f_bfree = space / (uint64_t)out->unit; \
        return result;                                                  \
    }

FREE_SPACE(fstatvfs, statvfs, f_frsize)
FREE_SPACE(fstatfs, statfs, f_bsize) /* used with KVI_SUBSTITUTES */

int posix_fadvise(int fd, off_t at, off_t len, int advice)
{
    hints += advice == POSIX_FADV_WILLNEED;
    return REAL(posix_fadvise, "posix_fadvise64")(fd, at, len, advice);
}

/* No data is in the page cache. */
ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t at, int flags)
{
    if ((flags & RWF_NOWAIT) == 0)
        return REAL(preadv2, "preadv64v2")(fd, parts, count, at, flags);
    errno = EAGAIN;
    return -1;
}

int openat(int at, const char *name, int flags, ...)
{
    va_list more;
    mode_t mode;

    va_start(more, flags);
    mode = (flags & O_CREAT) != 0 ? va_arg(more, mode_t) : 0;
    va_end(more);
    return REAL(openat, "openat64")(at, name, flags, mode);
}

#define WATCH(type, name, symbol, parameters, arguments) \
    type name parameters                                 \
    {                                                    \
        return REAL(name, symbol) arguments;             \
    }

/* clang-format off */
WATCH(int, stat, "stat64", (const char *path, struct stat *out), (path, out))
WATCH(int, fstat, "fstat64", (int fd, struct stat *out), (fd, out))
WATCH(int, fsync, "fsync", (int fd), (fd))
WATCH(int, fdatasync, "fdatasync", (int fd), (fd))
WATCH(int, unlinkat, "unlinkat", (int at, const char *name, int flags), (at, name, flags))
WATCH(ssize_t, pread, "pread64", (int fd, void *data, size_t len, off_t at), (fd, data, len, at))
WATCH(ssize_t, pwrite, "pwrite64", (int fd, const void *data, size_t len, off_t at),
      (fd, data, len, at))
/* clang-format on */

/* --- the node --------------------------------------------------------------------------------- */

static void on_log(void *user, int level, const char *line)
{
    (void)user;
    (void)level;
    if (strstr(line, "tcp-credentials-renewed"))
        is_renewed = true;
}

static void begin(void)
{
    kv_tcp_options secured = KV_TCP_OPTIONS_INIT;
    static kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    char path[300];
    uint16_t port;

    kvt_tmpdir(dir, sizeof dir);
    kvt_free_ports(&port, 1);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    (void)snprintf(path, sizeof path, "%s/store", dir);
    (void)snprintf(key_file, sizeof key_file, "%s/keys", dir);
    kvt_pem_write(secured.cluster_key_file = key_file, KEY_1);
    OK(kv_tcp_new(&secured, &tcp));
    OK(kv_tcp_transport(tcp, &transport));
    tcp->limits.credentials_ms = 20;
    policy.n = 1;
    o.policy = &policy;
    o.transport = &transport;
    o.listen = address;
    o.start = KV_CREATE;
    o.mode = KV_STEPPED;
    o.workers = 2;
    o.checkpoint_dir = dir;
    o.log = on_log;
    OK(kv_open(path, &o, &node));
    OK(kv_wait_cluster(node, NULL));
}

static void end(void)
{
    (void)kv_close(node);
    kv_tcp_free(tcp);
    kvt_rmtree(dir);
}

static void step(void)
{
    in_step = true;
    OK(kv_step(node, 1000000));
    in_step = false;
    cr_assert_null(offender, "%s() was called in a step", offender);
    if (kv_next_deadline(node) != 0)
        (void)poll(&(struct pollfd){kv_pollfd(node), POLLIN, 0}, 1, 5);
}

/* --- the client, which only records a failure ------------------------------------------------- */

#define EXPECT(condition)                                                                        \
    do {                                                                                         \
        if (!failure[0] && !(condition))                                                         \
            (void)snprintf(failure, sizeof failure, "line %d: %s", __LINE__, kv_error_detail()); \
    } while (0)

static void (*work)(void);

static void *client_main(void *unused)
{
    const char *seed = address;
    kv_options o = KV_OPTIONS_INIT;

    o.flags = KV_CLIENT;
    o.cluster_key_file = key_file;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = 60000;
    EXPECT(kv_open(NULL, &o, &client) == KV_OK && kv_wait_cluster(client, NULL) == KV_OK);
    if (!failure[0])
        work();
    (void)kv_close(client);
    is_done = true;
    return unused;
}

static void serve(void (*fn)(void))
{
    pthread_t thread;

    work = fn;
    is_done = false;
    cr_assert_eq(pthread_create(&thread, NULL, client_main, NULL), 0);
    while (!is_done)
        step();
    cr_assert_eq(pthread_join(thread, NULL), 0);
    cr_assert_str_empty(failure);
}

static kv_member check_health(void)
{
    static kv_health health = KV_HEALTH_INIT;
    kv_member member = KV_MEMBER_INIT;
    size_t count = 1;

    EXPECT(kv_cluster_health(client, NULL, &health, &member, &count) == KV_OK && member.answered);
    return member;
}

static int put(kv *db, unsigned key)
{
    static const char value[1000];

    return kv_put(db, &key, sizeof key, value, sizeof value, NULL, NULL);
}

/* --- tests ------------------------------------------------------------------------------------ */

#define STEP_TEST(name) Test(step_files, name, TAGS(clock), .init = begin, .fini = end)

static void ask_for_space(void)
{
    for (uint64_t gib = 100; gib < 103; gib++) {
        space = gib << 30;
        EXPECT(check_health().disk_left >> 30 == gib);
    }
}

STEP_TEST(each_health_check_measures_on_a_worker)
{
    serve(ask_for_space);
}

static void maintain(void)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    kv_repair_report repaired = KV_REPAIR_REPORT_INIT;
    kv_verify_report verified = KV_VERIFY_REPORT_INIT;
    kv_compact_report compacted = KV_COMPACT_REPORT_INIT;
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;
    uint64_t id = check_health().node;

    for (unsigned round = 0; round < 2; round++) {
        EXPECT(put(client, round) == KV_OK);
        EXPECT(kv_node_compact(client, id, NULL, &compacted) == KV_OK);
    }
    EXPECT(kv_node_stats(client, id, NULL, &stats) == KV_OK);
    EXPECT(kv_node_verify(client, id, NULL, &verified) == KV_OK);
    EXPECT(kv_node_repair(client, id, NULL, &repaired) == KV_OK);
    EXPECT(kv_node_checkpoint(client, id, "copy", NULL) == KV_OK);
    change.what = KV_RING_WEIGHT;
    change.node = id;
    change.weight = 7;
    plan.changes = &change;
    plan.change_count = 1;
    EXPECT(kv_ring_plan(client, &plan, NULL) == KV_OK);
    EXPECT(kv_ring_commit(client, &plan, NULL) == KV_OK);
}

STEP_TEST(maintenance_runs_on_workers)
{
    serve(maintain);
}

static void write_to_a_full_disk(void)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *strong = NULL;

    policy.n = 1;
    policy.mode = KV_STRONG;
    EXPECT(kv_space(client, "strong", &policy, &strong) == KV_OK && put(strong, 0) == KV_OK);
    space = 1 << 12;
    while (!failure[0] && put(client, 0) == KV_OK)
        EXPECT(check_health().refuses_writes);
    EXPECT(put(strong, 1) != KV_OK);
    EXPECT(kv_delete(client, &(unsigned){0}, sizeof(unsigned), NULL, NULL) == KV_OK);
    space = 0;
    while (!failure[0] && put(strong, 2) != KV_OK)
        continue;
    EXPECT(kv_close(strong) == KV_OK);
}

STEP_TEST(a_full_disk_is_watched_by_workers)
{
    serve(write_to_a_full_disk);
}

static void read_cold_data(void)
{
    kv_compact_report compacted = KV_COMPACT_REPORT_INIT;
    unsigned numbers[KEYS], before;
    kv_slice keys[KEYS];
    int codes[KEYS];

    for (unsigned i = 0; i < KEYS; i++) {
        numbers[i] = i;
        keys[i] = (kv_slice){&numbers[i], sizeof numbers[i]};
        EXPECT(put(client, i) == KV_OK);
    }
    EXPECT(kv_node_compact(client, check_health().node, NULL, &compacted) == KV_OK);
    before = hints;
    EXPECT(kv_get_many(client, keys, KEYS, NULL, NULL, codes) == KV_OK);
    for (unsigned i = 0; i < KEYS; i++)
        EXPECT(codes[i] == KV_OK);
    EXPECT(hints >= before + KEYS / 30);
}

STEP_TEST(cold_reads_and_their_hints_are_left_to_workers)
{
    serve(read_cold_data);
}

STEP_TEST(new_keys_are_read_by_another_thread)
{
    kvt_pem_replace(key_file, KEY_1, KEY_2);
    while (!is_renewed)
        step();
}

#endif
