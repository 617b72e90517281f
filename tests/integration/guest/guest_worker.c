/*
 * Runs one variation of the check of guest.h, from the top of the source tree.
 *
 *   guest_worker standalone|node|client|serializable-client threaded|stepped|workers
 *                VARIATION [ROW]
 *
 * SEED= sets the seed, and LOG=1 prints each row and the highest measurements. The exit status is 0
 * if there was no violation, or GUEST_SKIPPED.
 */
#include "integration/guest/guest.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "support/tmpdir.h"

#define DESCRIPTORS_STANDALONE 192u /* low, so that a few stores would use them up */
#define DESCRIPTORS_CLUSTER    512u
#define INHERITED_MAX          256

/* These two replace the functions of the C library, also for libuv. */
int sched_yield(void)
{
    guest_note_turn();
    return (int)syscall(SYS_sched_yield);
}

int nanosleep(const struct timespec *length, struct timespec *left)
{
    guest_note_turn();
    return clock_nanosleep(CLOCK_MONOTONIC, 0, length, left) ? -1 : 0;
}

static int index_of(const char *word, const char *const names[3])
{
    for (int i = 0; i < 3; i++)
        if (strcmp(word, names[i]) == 0)
            return i;
    return -1;
}

/* A thread of the library that exceeds its stack crashes at the guard page. */
static void limit_process(void)
{
    rlim_t descriptors =
        guest.role == GUEST_STANDALONE ? DESCRIPTORS_STANDALONE : DESCRIPTORS_CLUSTER;
    const struct rlimit limit = {descriptors, descriptors};
    size_t stack = (size_t)guest.limits[GUEST_THREAD_STACK_KIB] << 10;
    pthread_attr_t attr;

    if (setrlimit(RLIMIT_NOFILE, &limit) || pthread_attr_init(&attr) ||
        (stack > 0 &&
         (pthread_attr_setstacksize(&attr, stack) || pthread_setattr_default_np(&attr))))
        guest_violation("cannot limit the descriptors and stacks");
}

static void run_guest(const guest_variation *variation)
{
    static const unsigned inputs[GUEST_INPUTS] = {
        [GUEST_IN_KEYS] = GUEST_KEYS, [GUEST_IN_VALUE] = GUEST_VALUE, [GUEST_IN_REQUESTS] = 32,
        [GUEST_IN_WATCHES] = 4,       [GUEST_IN_ITERATORS] = 2,       [GUEST_IN_CONNECTIONS] = 4,
        [GUEST_IN_STORES] = 1,
    };

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    memcpy(guest.inputs, inputs, sizeof inputs);
    kvt_rng_init(&guest.rng, guest.seed);
    (void)guest_value();
    guest_start_peers();
    limit_process();
    if (variation->traced)
        (void)raise(SIGSTOP);
    (void)pthread_join(guest_start_actor(&guest.actors[0], variation->run), NULL);
    if (getenv("LOG"))
        guest_print_peaks();
    (void)fflush(stdout);
    _exit(EXIT_SUCCESS);
}

/* Returns the guest's exit status. The peers become children of this process, which waits for them
 * so that their files can be removed. */
static int run(const guest_variation *variation)
{
    int status = 0;
    pid_t child;

    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    child = fork();
    if (child == 0)
        run_guest(variation);
    if (child < 0 || waitpid(child, &status, WUNTRACED) < 0)
        abort();
    if (WIFSTOPPED(status))
        status = guest_trace(child);
    while (wait(NULL) > 0)
        continue;
    if (WIFSIGNALED(status))
        guest_violation("the guest was ended by: %s", strsignal(WTERMSIG(status)));
    return guest.shared->violations > 0 ? EXIT_FAILURE : WEXITSTATUS(status);
}

/* glibc reads a file of /proc when free() first shrinks the heap of a thread. In a step, that would
 * count as a call of the library, so it is done beforehand. */
static void *shrink_heap(void *unused)
{
    void *volatile blocks[8];

    for (unsigned i = 0; i < 8; i++)
        blocks[i] = malloc(100000);
    for (unsigned i = 0; i < 8; i++)
        free(blocks[i]);
    return unused;
}

int main(int argc, char **argv)
{
    static const char *const roles[] = {"standalone", "node", "client"};
    static const char *const modes[] = {"threaded", "stepped", "workers"};
    const guest_variation *variation = guest_variations;
    pthread_t thread;
    int status, role;

    while (argc > 3 && variation->name && strcmp(variation->name, argv[3]) != 0)
        variation++;
    guest.serializable = argc > 1 && strcmp(argv[1], GUEST_SERIALIZABLE) == 0;
    role = argc < 4 ? -1 : guest.serializable ? GUEST_CLIENT : index_of(argv[1], roles);
    if (role < 0 || !variation->name || index_of(argv[2], modes) < 0)
        return fputs("usage: guest_worker ROLE MODE VARIATION [ROW]\n", stderr), 2;
    for (int fd = 3; fd < INHERITED_MAX; fd++)
        (void)close(fd);
    guest.role = (enum guest_role)role;
    guest.mode = (enum guest_mode)index_of(argv[2], modes);
    guest_only_row = argv[4];
    guest.seed = kvt_env_u64("SEED", 1);
    guest.event_fd = eventfd(0, 0);
    guest.shared =
        mmap(NULL, sizeof *guest.shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (guest.event_fd < 0 || guest.shared == MAP_FAILED ||
        pthread_create(&thread, NULL, shrink_heap, NULL) || pthread_join(thread, NULL))
        abort();
    kvt_tmpdir(guest.dir, sizeof guest.dir);
    guest_read_limits();
    status = run(variation);
    kvt_rmtree(guest.dir);
    if (status == EXIT_FAILURE)
        (void)fprintf(stderr, "%u violations; repeat with: SEED=%llu %s %s %s %s\n",
                      guest.shared->violations, (unsigned long long)guest.seed, argv[0], argv[1],
                      argv[2], argv[3]);
    return status;
}
