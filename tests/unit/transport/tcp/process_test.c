/*
 * TCP and the host's process: forked children, descriptors, signals, threads.
 */
#include "support/tcp_ends.h"

#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <dirent.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "support/names.h"
#include "support/tags.h"
#include "unit/system/os/descriptors.h"
#include "unit/system/os/in_child.h"

/* Counts the threads with this name that do not block one signal, or do block the other; -1: there
 * is no such thread. */
static int count_threads(const char *name, int blocked, int open)
{
    int found = 0, wrong = 0;
    DIR *tasks = opendir("/proc/self/task");
    const struct dirent *task;

    cr_assert_not_null(tasks);
    while ((task = readdir(tasks)) != NULL) {
        char path[300], line[256], comm[64] = "";
        unsigned long long mask = 0;
        FILE *f;

        (void)snprintf(path, sizeof path, "/proc/self/task/%s/status", task->d_name);
        f = fopen(path, "r");
        while (f && fgets(line, sizeof line, f)) {
            (void)sscanf(line, "Name: %63s", comm);
            (void)sscanf(line, "SigBlk: %llx", &mask);
        }
        if (f)
            (void)fclose(f);
        if (strcmp(comm, name) != 0)
            continue;
        found++;
        wrong += !(mask >> (blocked - 1) & 1) || (mask >> (open - 1) & 1);
    }
    (void)closedir(tasks);
    return found > 0 ? wrong : -1;
}

/* From libuv 1.45 on, each loop has an io_uring, whose descriptor libuv hides. A child keeps it. */
static int count_descriptors(void)
{
    return kvt_open_fds(NULL) - kvt_open_fds("anon_inode:[io_uring]");
}

Test(transport_tcp_process, a_child_of_fork_does_no_harm, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL), *b;
    int status = -1, fds;
    pid_t child;

    kvt_end_stop(a);
    fds = count_descriptors(); /* libuv keeps some descriptors permanently */
    cr_assert_eq(kvt_end_start(a, a->address), KV_OK);
    b = kvt_end_open(NULL);
    cr_assert_eq(kvt_post(a, b->address, "1"), KV_OK);
    cr_assert(kvt_until_taken(b, 1));
    child = fork();
    if (child == 0) {
        if (count_descriptors() != fds)
            _exit(1);
        a->t.stop(a->t.self);
        kv_tcp_free(a->tcp);
        kv_tcp_free(b->tcp);
        _exit(0);
    }
    cr_assert_eq(waitpid(child, &status, 0), child);
    cr_assert_eq(status, 0);
    cr_assert_eq(kvt_post(a, b->address, "2"), KV_OK);
    cr_assert_eq(kvt_post(b, a->address, "3"), KV_OK);
    cr_assert(kvt_until_taken(b, 2));
    cr_assert(kvt_until_taken(a, 1));
    cr_assert_eq(a->unreachable + b->unreachable, 0);
}

Test(transport_tcp_process, the_address_is_free_while_a_child_lives, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);
    pid_t forked = kvt_bystander();
    pid_t cloned = (pid_t)syscall(SYS_clone, (long)SIGCHLD, 0L, 0L, 0L, 0L);

    if (cloned == 0)
        (void)alarm(KVT_BYSTANDER_S);
    while (cloned == 0) /* no handler has run in this process */
        (void)syscall(SYS_pause);
    kvt_end_stop(a);
    cr_assert_eq(kvt_end_start(a, a->address), KV_OK, "%s", kv_error_detail());
    kvt_bystander_end(forked);
    kvt_bystander_end(cloned);
}

Test(transport_tcp_process, a_start_without_descriptors_leaks_none, TAGS(clock),
     .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);
    struct rlimit usual;
    int fds, err = KV_EMFILE;

    kvt_end_stop(a);
    fds = kvt_open_fds(NULL); /* libuv keeps some descriptors permanently */
    cr_assert_eq(getrlimit(RLIMIT_NOFILE, &usual), 0);
    for (rlim_t most = 3; err; most++) {
        cr_assert_eq(err, KV_EMFILE, "%s", kv_error_detail());
        cr_assert_eq(kvt_open_fds(NULL), fds, "with a limit of %u", (unsigned)most - 1);
        cr_assert_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){most, usual.rlim_max}), 0);
        err = kvt_end_start(a, a->address);
        cr_assert_eq(setrlimit(RLIMIT_NOFILE, &usual), 0);
    }
}

static bool looks_up(void *user)
{
    (void)user;
    return count_threads("kv-resolve", SIGTERM, SIGSEGV) >= 0;
}

Test(transport_tcp_process, look_ups_leave_signals_to_the_host, TAGS(clock), .fini = kvt_ends_close)
{
    struct kvt_end *a = kvt_end_open(NULL);
    sigset_t before, after;

    kvt_name_is("silent.test", "?");
    (void)pthread_sigmask(SIG_SETMASK, NULL, &before);
    cr_assert_eq(kvt_post(a, "silent.test:9", "1"), KV_OK);
    (void)pthread_sigmask(SIG_SETMASK, NULL, &after);
    cr_assert_eq(sigismember(&before, SIGTERM), sigismember(&after, SIGTERM));
    cr_assert(kvt_until(looks_up, NULL));
    cr_assert_eq(count_threads("kv-resolve", SIGTERM, SIGSEGV), 0);
    kvt_names_give_up();
    cr_assert(kvt_until_unreachable(a, 1));
}

#endif
