/*
 * The scheduling of the library's threads, as kv(7) states it. Each test runs in a child process,
 * because a thread without privileges cannot lower its nice value again.
 */
#include <criterion/criterion.h>

#include <dirent.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <kv.h>

#include "support/names.h"
#include "support/skip.h"
#include "support/tags.h"
#include "unit/system/os/in_child.h"

#define NOBODY     65534
#define NICEST     19
#define REFUSED    77 /* the result of a child that the system does not let set up its test */
#define REQUIRE(c) ((c) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #c), _exit(1)))

typedef struct scheduling {
    int policy, nice;
    cpu_set_t cpus;
} scheduling;

static sem_t ended;

static scheduling scheduling_of(pid_t thread)
{
    scheduling s = {.policy = (int)syscall(SYS_sched_getscheduler, thread),
                    .nice = getpriority(PRIO_PROCESS, (id_t)thread)};

    REQUIRE(sched_getaffinity(thread, sizeof s.cpus, &s.cpus) == 0);
    return s;
}

/* Counts the threads whose name begins with the prefix, and that have this scheduling. */
static int count_threads(const char *prefix, const scheduling *wanted)
{
    DIR *tasks = opendir("/proc/self/task");
    int count = 0;

    REQUIRE(tasks);
    for (const struct dirent *task; (task = readdir(tasks)) != NULL;) {
        char path[300], name[32];
        FILE *f;

        (void)snprintf(path, sizeof path, "/proc/self/task/%s/comm", task->d_name);
        f = fopen(path, "r");
        if (f && fgets(name, sizeof name, f) && strncmp(name, prefix, strlen(prefix)) == 0) {
            scheduling s = scheduling_of((pid_t)strtol(task->d_name, NULL, 10));

            count += s.policy == wanted->policy && s.nice == wanted->nice &&
                     CPU_EQUAL(&s.cpus, &wanted->cpus);
        }
        if (f)
            (void)fclose(f);
    }
    (void)closedir(tasks);
    return count;
}

/* Bypasses the C library, whose record of the policy is outdated then. */
static void set_policy(int policy)
{
    const struct sched_param param = {.sched_priority = policy != SCHED_BATCH};

    if (syscall(SYS_sched_setscheduler, 0, policy, &param) != 0)
        _exit(REFUSED);
}

/* Applies the action to the calls of systemd's @resources that change scheduling. */
static void filter_scheduling(uint32_t action)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_sched_setscheduler, 5, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_sched_setparam, 4, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_sched_setattr, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_sched_setaffinity, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_setpriority, 1, 0),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET, action),
    };
    const struct sock_fprog program = {sizeof code / sizeof code[0], code};

    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) ||
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program))
        _exit(REFUSED);
}

static void run(int (*test)(void *), void *arg)
{
    int result = kvt_in_child(test, arg);

    if (result == REFUSED)
        SKIP("this process may not set a scheduling policy or a seccomp filter");
    cr_assert_eq(result, 0);
}

static void on_done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    REQUIRE(err == KV_OK && sem_post(&ended) == 0);
}

static void submit_and_wait(kv *db)
{
    kv_request put = KV_REQUEST_INIT;

    put.call = KV_REQUEST_PUT;
    put.key = put.value = (kv_slice){"k", 1};
    REQUIRE(sem_init(&ended, 0, 0) == 0);
    REQUIRE(kv_submit(db, &put, on_done, NULL, NULL) == KV_OK && sem_wait(&ended) == 0);
}

static void *submit_in_background(void *db)
{
    cpu_set_t one;

    CPU_ZERO(&one);
    CPU_SET((size_t)sched_getcpu(), &one);
    REQUIRE(sched_setaffinity(0, sizeof one, &one) == 0);
    REQUIRE(setpriority(PRIO_PROCESS, 0, NICEST) == 0);
    submit_and_wait(db);
    return NULL;
}

static int submit_first_in_background(void *unused)
{
    scheduling opener = scheduling_of(0);
    pthread_t thread;
    kv *db;

    (void)unused;
    if (getuid() == 0 && (setuid(NOBODY) != 0 || prctl(PR_SET_DUMPABLE, 1) != 0))
        return REFUSED;
    REQUIRE(kv_open(NULL, NULL, &db) == KV_OK);
    REQUIRE(pthread_create(&thread, NULL, submit_in_background, db) == 0);
    REQUIRE(pthread_join(thread, NULL) == 0);
    REQUIRE(count_threads("kv-worker-", &opener) == 2);
    REQUIRE(count_threads("kv-requests", &opener) == 1);
    return kv_close(db) != KV_OK;
}

Test(priority, the_first_submitter_has_no_influence, TAGS(clock))
{
    run(submit_first_in_background, NULL);
}

typedef struct setting {
    int opener;      /* the policy of the opening thread; SCHED_OTHER: unchanged */
    uint32_t filter; /* 0: none */
    int expected;    /* the policy of the library's threads */
} setting;

static scheduling enter(const setting *s)
{
    scheduling expected;

    if (s->opener != SCHED_OTHER)
        set_policy(s->opener);
    expected = scheduling_of(0);
    if (s->opener != SCHED_OTHER)
        expected.policy = s->expected;
    if ((s->opener & SCHED_RESET_ON_FORK) != 0)
        expected.nice = 0;
    if (s->filter)
        filter_scheduling(s->filter);
    return expected;
}

static int open_standalone(void *arg)
{
    scheduling expected = enter(arg);
    kv *db;

    REQUIRE(kv_open(NULL, NULL, &db) == KV_OK);
    REQUIRE(count_threads("kv-", &expected) == 3);
    submit_and_wait(db);
    return kv_close(db) != KV_OK;
}

#ifndef KV_WITHOUT_TCP
static scheduling of_lookup;

static void on_lookup(const char *name)
{
    (void)name;
    of_lookup = scheduling_of(0);
    REQUIRE(sem_post(&ended) == 0);
    (void)pause(); /* until the child ends */
}

static int open_client(const setting *s, uint8_t mode)
{
    scheduling expected = enter(s);
    const char *seed = "nowhere.test:9";
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.mode = mode;
    o.workers = 1;
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.seeds = &seed;
    o.seed_count = 1;
    kvt_names_on_lookup = on_lookup;
    REQUIRE(sem_init(&ended, 0, 0) == 0 && kv_open(NULL, &o, &db) == KV_OK);
    REQUIRE(mode == KV_THREADED || kv_step(db, 0) == KV_OK);
    REQUIRE(sem_wait(&ended) == 0 && of_lookup.policy == expected.policy);
    REQUIRE(count_threads("kv-", &expected) == (mode == KV_THREADED ? 3 : 2));
    return kv_close(db) != KV_OK;
}

static int open_threaded_client(void *arg)
{
    return open_client(arg, KV_THREADED);
}

static int open_stepped_client(void *arg)
{
    return open_client(arg, KV_STEPPED);
}
#endif

static void check(setting s)
{
    run(open_standalone, &s);
#ifndef KV_WITHOUT_TCP
    run(open_threaded_client, &s);
    run(open_stepped_client, &s);
#endif
}

Test(priority, no_thread_inherits_a_real_time_policy, TAGS(clock))
{
    check((setting){SCHED_FIFO, 0, SCHED_OTHER});
    check((setting){SCHED_RR, 0, SCHED_OTHER});
}

Test(priority, all_threads_inherit_another_policy, TAGS(clock))
{
    check((setting){SCHED_BATCH, 0, SCHED_BATCH});
}

Test(priority, a_denied_call_is_no_error, TAGS(clock))
{
    check((setting){SCHED_FIFO, SECCOMP_RET_ERRNO | EPERM, SCHED_FIFO});
}

Test(priority, no_call_is_made_without_need, TAGS(clock))
{
    check((setting){SCHED_OTHER, SECCOMP_RET_TRAP, SCHED_OTHER});
    check((setting){SCHED_FIFO | SCHED_RESET_ON_FORK, SECCOMP_RET_TRAP, SCHED_OTHER});
}
