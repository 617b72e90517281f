/*
 * Stores and nodes under real seccomp filters. The filters are made from the tables under "System
 * calls" in man/kv_security.md, so these tests fail if that page is wrong.
 *
 * Each workload runs in a child process, which reports through shared memory. Afterwards the test
 * checks the stores without a filter.
 */
#include <criterion/criterion.h>

#include "integration/engine/seccomp.h"
#include "support/skip.h"
#include "support/tags.h"

#if KVT_HAS_SECCOMP

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <kv.h>

#include "support/check.h"
#include "support/has_cluster.h"
#include "support/ports.h"
#include "support/tmpdir.h"

#define KEYS         150u
#define USER         65534
#define LIMIT_S      60u
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static const int REFUSALS[] = {ENOSYS, EPERM, EACCES, EINVAL, ENOTSUP, ENOTTY};

/* The vDSO would keep this clock from the filter. */
int clock_gettime(clockid_t which, struct timespec *t)
{
    static int (*real)(clockid_t, struct timespec *);

    if (which == CLOCK_BOOTTIME)
        return (int)syscall(SYS_clock_gettime, which, t);
    if (!real)
        real = (int (*)(clockid_t, struct timespec *))(uintptr_t)dlsym(RTLD_NEXT, "clock_gettime");
    return real(which, t);
}

/* --- the manual --------------------------------------------------------------------------- */

static kvt_calls for_store, for_tcp, optional;

static void read_manual(void)
{
    cr_assert(kvt_seccomp_read_manual(&for_store, &for_tcp, &optional));
}

static void add_all(kvt_calls *to, const kvt_calls *from)
{
    cr_assert_leq(to->count + from->count, COUNT(to->names));
    memcpy(to->names[to->count], from->names, from->count * sizeof from->names[0]);
    to->count += from->count;
}

/* --- a child ------------------------------------------------------------------------------ */

typedef struct outcome {
    int err;        /* of the first call that has failed */
    bool is_killed; /* by SIGSYS */
    char why[700];  /* empty: the workload has succeeded */
} outcome;

typedef struct trial {
    void (*workload)(void);
    const kvt_calls *allowed; /* NULL: all but `denied` */
    const char *denied;
    int errnum;
    bool as_root; /* in the directory of another user */
    char dir[256];
    uint16_t port;
    pid_t child;
    outcome *shared;
} trial;

static const trial *own; /* in a child */

static void expect(const char *call, int err, int wanted)
{
    if (err == wanted)
        return;
    own->shared->err = err;
    (void)snprintf(own->shared->why, sizeof own->shared->why, "%s: %d, %s", call, err,
                   kv_error_detail());
    _exit(1);
}

#define EXPECT(call, wanted) expect(#call, (call), wanted)
#define DO(call)             expect(#call, (call), KV_OK)

static void on_sigsys(int number, siginfo_t *info, void *context)
{
    (void)number, (void)context;
    own->shared->is_killed = true;
    (void)snprintf(own->shared->why, sizeof own->shared->why, "SIGSYS for call %d, %s",
                   info->si_syscall, kvt_seccomp_name(info->si_syscall));
    _exit(1);
}

/* The child has no standard input, and may not read its directory. Both need optional calls. */
static void run_child(const trial *t)
{
    const struct sigaction action = {.sa_sigaction = on_sigsys, .sa_flags = SA_SIGINFO};

    own = t;
    (void)alarm(LIMIT_S);
    (void)close(STDIN_FILENO);
    DO(chdir(t->dir) || chmod(".", 0300) || sigaction(SIGSYS, &action, NULL));
    if (geteuid() == 0)
        DO(chown(".", USER, USER) || (!t->as_root && setuid(USER)));
    DO(prctl(PR_SET_DUMPABLE, 0));
    if (t->allowed)
        EXPECT(kvt_seccomp_allow_only(t->allowed, t->errnum), true);
    else if (t->denied)
        EXPECT(kvt_seccomp_deny(t->denied, t->errnum), true);
    t->workload();
    _exit(0);
}

static void start(trial *t)
{
    t->shared =
        mmap(NULL, sizeof *t->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    cr_assert_neq(t->shared, MAP_FAILED);
    kvt_tmpdir(t->dir, sizeof t->dir);
    t->child = fork();
    cr_assert_geq(t->child, 0);
    if (t->child == 0)
        run_child(t);
}

/* --- workloads ---------------------------------------------------------------------------- */

static void make_value(uint32_t key, uint64_t value[1000])
{
    for (uint64_t i = 0; i < 1000; i++)
        value[i] = (key * 1000 + i) * UINT64_C(0x9e3779b97f4a7c15);
}

/** Returns KV_OK if the store has the first count values. */
static int check_values(kv *db, uint32_t count)
{
    kv_result r = KV_RESULT_INIT;
    uint64_t value[1000];
    int err = KV_OK;

    for (uint32_t key = 0; !err && key < count; key++) {
        make_value(key, value);
        err = kv_get(db, &key, sizeof key, NULL, &r);
        if (!err &&
            (r.values[0].len != sizeof value || memcmp(r.values[0].data, value, sizeof value) != 0))
            err = KV_ECORRUPT;
    }
    kv_result_free(&r);
    return err;
}

/* Every 70th put is synced, so that a mapped log is used too. */
static void put_values(kv *db, uint32_t from, uint32_t to)
{
    kv_op op = KV_OP_INIT;
    uint64_t value[1000];

    for (uint32_t key = from; key < to; key++) {
        op.durability = key % 70 < 3 ? KV_DISK : KV_OS;
        make_value(key, value);
        DO(kv_put(db, &key, sizeof key, value, sizeof value, &op, NULL));
    }
}

/* The flush takes the view of the idle iterator, and the scan reads ahead. */
static void scan_across_flush(kv *db)
{
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *it;

    DO(kv_iter_open(db, NULL, &it));
    DO(kv_iter_next(it, &entry));
    DO(kv_flush(db));
    for (uint32_t seen = 1; seen < KEYS; seen++)
        DO(kv_iter_next(it, &entry));
    kv_iter_close(it);
}

/* A backward scan gives read hints even if the page cache has the tables. */
static void scan_backward(kv *db)
{
    kv_entry entry = KV_ENTRY_INIT;
    kv_iter *it;

    DO(kv_iter_open(db, NULL, &it));
    for (uint32_t seen = 0; seen < KEYS; seen++)
        DO(kv_iter_prev(it, &entry));
    kv_iter_close(it);
}

static void use_store(void)
{
    kv_verify_report report = KV_VERIFY_REPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv *db, *second;

    o.mode = KV_STEPPED;
    o.flags = KV_MAP_FILES;
    DO(kv_open("store", &o, &db));
    EXPECT(kv_open("store", &o, &second), KV_EOPEN);
    DO(kv_pollfd(db) < 0 ? KV_EIO : KV_OK);
    put_values(db, 0, KEYS / 2);
    DO(kv_flush(db));
    DO(kv_step(db, 0));
    DO(check_values(db, KEYS / 2));
    DO(kv_close(db));

    DO(kv_open("store", NULL, &db));
    put_values(db, KEYS / 2, KEYS);
    scan_across_flush(db);
    DO(kv_compact(db, NULL, NULL, NULL, NULL));
    DO(kv_checkpoint(db, "copy"));
    DO(kv_close(db));

    o.flags = KV_READ_ONLY;
    DO(kv_open("copy", &o, &db));
    DO(kv_verify(db, &report));
    scan_backward(db);
    DO(check_values(db, KEYS));
    DO(kv_checkpoint(db, "third"));
    DO(kv_close(db));
    DO(kv_remove("third"));
}

/* A node, and a client that reaches it by TCP. Then an encrypted store, which also uses OpenSSL. */
static void use_node(void)
{
    static const char key[] = "0123456789abcdef0123456789abcdef";
    kv_options o = KV_OPTIONS_INIT;
    kv_policy alone = KV_POLICY_INIT;
    char address[32];
    const char *seed = address;
    kv *node, *client;

    (void)snprintf(address, sizeof address, "127.0.0.1:%u", own->port);
#ifdef KV_WITHOUT_TLS
    (void)key;
    o.flags = KV_TRUSTED_NETWORK;
#else
    int fd = open("cluster.key", O_WRONLY | O_CREAT, 0600);

    DO(write(fd, key, sizeof key - 1) < 0 || close(fd));
    o.cluster_key_file = "cluster.key";
#endif
    kv_options of_client = o;

    alone.n = 1;
    o.policy = &alone;
    o.listen = address;
    o.start = KV_CREATE;
    DO(kv_open("store", &o, &node));
    of_client.flags |= KV_CLIENT;
    of_client.seeds = &seed;
    of_client.seed_count = 1;
    DO(kv_open(NULL, &of_client, &client));
    put_values(client, 0, KEYS);
    DO(check_values(client, KEYS));
    DO(kv_checkpoint(node, "copy"));
    DO(kv_close(client));
    DO(kv_close(node));
#ifndef KV_WITHOUT_TLS
    o = (kv_options){.size = sizeof o, .store_key_file = "store.key"};
    DO(kv_open("encrypted", &o, &node));
    put_values(node, 0, 1);
    DO(kv_close(node));
#endif
}

/* --- trials ------------------------------------------------------------------------------- */

static void check_store(const trial *t, const char *name)
{
    kv_options o = KV_OPTIONS_INIT;
    char path[300];
    kv *db;

    (void)snprintf(path, sizeof path, "%s/%s", t->dir, name);
    o.flags = KV_READ_ONLY;
    OK(kv_open(path, &o, &db));
    OK(check_values(db, KEYS));
    OK(kv_close(db));
}

/** Waits for the child. If it has succeeded, checks its stores. */
static outcome finish(trial *t)
{
    outcome result;
    int status;

    cr_assert_eq(waitpid(t->child, &status, 0), t->child);
    result = *t->shared;
    if (WIFSIGNALED(status)) {
        result.is_killed = WTERMSIG(status) == SIGSYS;
        (void)snprintf(result.why, sizeof result.why, "signal %d", WTERMSIG(status));
    }
    cr_assert_eq(munmap(t->shared, sizeof *t->shared), 0);
    cr_assert_eq(chmod(t->dir, 0700), 0);
    if (status == 0) {
        check_store(t, "store");
        check_store(t, "copy");
    }
    kvt_rmtree(t->dir);
    return result;
}

static outcome run(trial t)
{
    kvt_free_ports(&t.port, 1);
    start(&t);
    return finish(&t);
}

/** The workload must succeed with each refusal. */
static void run_with_refusals(trial model)
{
    trial all[COUNT(REFUSALS)];
    outcome results[COUNT(REFUSALS)];
    uint16_t ports[COUNT(REFUSALS)];

    kvt_free_ports(ports, COUNT(ports));
    for (size_t i = 0; i < COUNT(all); i++) {
        all[i] = model;
        all[i].errnum = REFUSALS[i];
        all[i].port = ports[i];
        start(&all[i]);
    }
    for (size_t i = 0; i < COUNT(all); i++)
        results[i] = finish(&all[i]);
    for (size_t i = 0; i < COUNT(all); i++)
        cr_assert(!results[i].why[0], "%s refused with errno %d: %s",
                  model.denied ? model.denied : "all optional calls", REFUSALS[i], results[i].why);
}

static void check_lists(void (*workload)(void), bool has_tcp)
{
    kvt_calls allowed = for_store;
    outcome o;

    if (has_tcp)
        add_all(&allowed, &for_tcp);
    run_with_refusals((trial){.workload = workload, .allowed = &allowed});
    add_all(&allowed, &optional);
    for (int as_root = 0; as_root <= (geteuid() == 0); as_root++) {
        o = run((trial){
            .workload = workload, .allowed = &allowed, .errnum = KVT_SIGSYS, .as_root = as_root});
        cr_assert(!o.why[0], "with all calls of the manual: %s", o.why);
    }
}

static bool is_reached(trial t)
{
    t.errnum = KVT_SIGSYS;
    return run(t).is_killed;
}

static bool has_nodes(void)
{
#ifdef KV_WITHOUT_TCP
    return false;
#else
    return kvi_api_has_cluster();
#endif
}

Test(sandbox, the_calls_of_the_manual_suffice_for_a_store, TAGS(clock), .init = read_manual)
{
    check_lists(use_store, false);
}

Test(sandbox, the_calls_of_the_manual_suffice_for_a_node, TAGS(clock), .init = read_manual)
{
    if (!has_nodes())
        SKIP("this build has no cluster on TCP");
    check_lists(use_node, true);
}

/* Each call is tried with the first workload that makes it. */
Test(sandbox, each_optional_call_may_be_refused_with_each_error, TAGS(slow, clock),
     .init = read_manual)
{
    /* Whether these are called depends on the machine, the user or old files. */
    static const char rare[] =
        " ppoll ioctl F_GET_SEALS pwritev2 preadv2 sync_file_range fchown faccessat "
        "faccessat2 io_uring_setup uname ftruncate sysinfo sched_setscheduler ";

    for (size_t i = 0; i < optional.count; i++) {
        trial t = {.workload = use_store, .denied = optional.names[i]};
        bool found = is_reached(t);
        char word[64];

        if (!found && geteuid() == 0) {
            t.as_root = true;
            found = is_reached(t);
        }
        if (!found && has_nodes() && !kvt_calls_have(&for_tcp, t.denied)) {
            t = (trial){.workload = use_node, .denied = t.denied};
            found = is_reached(t);
        }
        (void)snprintf(word, sizeof word, " %s ", t.denied);
        cr_assert(found || !has_nodes() || strstr(rare, word), "no workload needs %s", t.denied);
        if (found)
            run_with_refusals(t);
    }
}

static void expect_error(void (*workload)(void), const char *name, int errnum, int err)
{
    trial t = {.workload = workload, .denied = name, .errnum = errnum};
    outcome o = run(t);

    if (o.why[0] || is_reached(t))
        cr_assert_eq(o.err, err, "%s fails with errno %d: %s", name, errnum, o.why);
}

Test(sandbox, an_io_error_is_no_refusal, TAGS(clock))
{
    static const char *const names[] = {"pwritev2",  "fdatasync",  "fallocate", "renameat2",
                                        "linkat",    "syncfs",     "getrandom", "eventfd2",
                                        "O_NOATIME", "F_OFD_SETLK"};

    for (size_t i = 0; i < COUNT(names); i++)
        expect_error(use_store, names[i], EIO, KV_EIO);
    if (has_nodes())
        expect_error(use_node, "statx", EIO, KV_EIO);
}

/* NFS reports a write that its server has rejected by these errors, and a second sync succeeds. */
Test(sandbox, a_sync_that_has_run_was_not_refused, TAGS(clock))
{
    expect_error(use_store, "fdatasync of a file", EACCES, KV_EACCES);
    expect_error(use_store, "fdatasync of a file", EINVAL, KV_EIO);
}

/* A log is renamed while it is open. Ends with KV_EIO if the error detail has its current name. */
static void fail_after_opening(void)
{
    const char *named;
    char path[100];
    kv *db;

    DO(kv_open("store", &(kv_options){.size = sizeof(kv_options), .mode = KV_STEPPED}, &db));
    put_values(db, 0, 1);
    EXPECT(kvt_seccomp_deny("pwritev2", EIO) && kvt_seccomp_deny("fdatasync", EIO), true);
    EXPECT(kv_put(db, "key", 3, "value", 5, NULL, NULL), KV_EIO);
    named = strstr(kv_error_detail(), "store/");
    EXPECT(named && sscanf(named, "%99[^: ]", path) == 1 && access(path, F_OK) == 0, true);
    DO(KV_EIO);
}

Test(sandbox, an_error_names_a_file_that_exists, TAGS(clock))
{
    outcome o = run((trial){.workload = fail_after_opening});

    cr_assert_eq(o.err, KV_EIO, "%s", o.why);
}

/* --- locks -------------------------------------------------------------------------------- */

/** Opens the store in a new process, which keeps it open until it is killed. Returns its id. */
static pid_t hold(const char *dir, uint32_t flags, bool has_ofd_locks, int *err)
{
    kv_options o = KV_OPTIONS_INIT;
    int ends[2];
    pid_t child;
    kv *db;

    cr_assert_eq(pipe(ends), 0);
    child = fork();
    if (child == 0) {
        (void)alarm(LIMIT_S);
        if (!has_ofd_locks &&
            !(kvt_seccomp_deny("F_OFD_SETLK", EINVAL) && kvt_seccomp_deny("F_OFD_GETLK", EINVAL)))
            _exit(1);
        o.flags = flags;
        *err = kv_open(dir, &o, &db);
        /* The failed attempt must not release the lock. */
        if (*err == KV_OK && kv_open(dir, NULL, &db) != KV_EOPEN)
            _exit(1);
        if (write(ends[1], err, sizeof *err) == sizeof *err)
            (void)pause();
        _exit(1);
    }
    cr_assert(child > 0 && close(ends[1]) == 0);
    cr_assert_eq(read(ends[0], err, sizeof *err), sizeof *err);
    cr_assert_eq(close(ends[0]), 0);
    return child;
}

Test(sandbox, processes_with_and_without_ofd_locks_exclude_each_other, TAGS(clock))
{
    char dir[256];

    kvt_tmpdir(dir, sizeof dir);
    for (unsigned way = 0; way < 16; way++) {
        bool reads[2] = {way & 1, way & 2}, has_ofd_locks[2] = {way & 4, way & 8};
        pid_t holders[2];
        int errs[2];

        for (int i = 0; i < 2; i++)
            holders[i] = hold(dir, reads[i] ? KV_READ_ONLY : 0, has_ofd_locks[i], &errs[i]);
        for (int i = 0; i < 2; i++)
            cr_assert(kill(holders[i], SIGKILL) == 0 && waitpid(holders[i], NULL, 0) > 0);
        cr_assert(errs[0] == KV_OK && errs[1] == (reads[0] && reads[1] ? KV_OK : KV_EINUSE),
                  "way %u: %d, %d", way, errs[0], errs[1]);
    }
    kvt_rmtree(dir);
}

#else

Test(sandbox, needs_seccomp)
{
    SKIP("the filters are for x86-64 Linux with glibc, without a sanitizer");
}

#endif
