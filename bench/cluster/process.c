/*
 * Starts and ends processes, and reads their statistics from /proc and their processor clocks.
 */
#include "cluster/process.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "system/base/base.h"

#define TREE_FILES 16 /* maximum number of directories open while a tree is removed */

static void complain(const char *what, const char *which)
{
    fprintf(stderr, "kv_bench: cannot %s %s: %s\n", what, which, strerror(errno));
}

/* ---- starting and ending ---------------------------------------------------------------- */

pid_t process_fork(void)
{
    fflush(NULL);
    pid_t parent = getpid();
    pid_t pid = fork();
    if (pid < 0)
        complain("start", "a process");
    if (pid == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent))
        _exit(1);
    return pid;
}

static void become(const char *const argv[], int input, bool quiet)
{
    int nothing = open("/dev/null", O_RDWR);
    if (nothing < 0 || dup2(input < 0 ? nothing : input, 0) < 0)
        _exit(127);
    if (quiet && (dup2(nothing, 1) < 0 || dup2(nothing, 2) < 0))
        _exit(127);
    if (nothing > 2)
        close(nothing);
    signal(SIGPIPE, SIG_DFL);
    union {
        const char *const *in;
        char *const *out;
    } words = {.in = argv}; /* exec does not modify the strings */
    execvp(argv[0], words.out);
    _exit(127);
}

pid_t process_start(const char *const argv[], int input, bool quiet)
{
    pid_t pid = process_fork();
    if (pid == 0)
        become(argv, input, quiet);
    return pid;
}

bool process_wait(pid_t *pid)
{
    int status = 0;
    pid_t got;
    do
        got = *pid > 0 ? waitpid(*pid, &status, 0) : -1;
    while (got < 0 && *pid > 0 && errno == EINTR);
    bool well = got > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 0;
    *pid = 0;
    return well;
}

void process_kill(pid_t *pid)
{
    if (*pid > 0)
        kill(*pid, SIGKILL);
    (void)process_wait(pid);
}

bool process_exists(const char *program)
{
    const char *path = getenv("PATH");
    while (path != NULL && *path != '\0') {
        char name[4096];
        size_t len = strcspn(path, ":");
        int n = snprintf(name, sizeof name, "%.*s/%s", (int)len, path, program);
        if (n > 0 && (size_t)n < sizeof name && access(name, X_OK) == 0)
            return true;
        path += len + (path[len] == ':');
    }
    return false;
}

/* ---- resource use ----------------------------------------------------------------------- */

uint64_t process_cpu_ns(pid_t pid)
{
    clockid_t clock;
    struct timespec t;
    if (pid <= 0 || clock_getcpuclockid(pid, &clock) != 0 || clock_gettime(clock, &t) != 0)
        return 0;
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

uint64_t process_resident(pid_t pid)
{
    char name[64];
    unsigned long long all = 0;
    unsigned long long resident = 0;
    snprintf(name, sizeof name, "/proc/%ld/statm", (long)pid);
    FILE *f = pid > 0 ? fopen(name, "re") : NULL;
    if (f == NULL)
        return 0;
    if (fscanf(f, "%llu %llu", &all, &resident) != 2)
        resident = 0;
    fclose(f);
    return resident * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* ---- ports ------------------------------------------------------------------------------ */

static struct sockaddr_in loopback(unsigned port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return a;
}

unsigned process_port(void)
{
    struct sockaddr_in a = loopback(0);
    socklen_t len = sizeof a;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool ok = fd >= 0 && bind(fd, (struct sockaddr *)&a, sizeof a) == 0 &&
              getsockname(fd, (struct sockaddr *)&a, &len) == 0;
    if (!ok)
        complain("find", "a free port");
    if (fd >= 0)
        close(fd);
    return ok ? ntohs(a.sin_port) : 0;
}

int process_connect(unsigned port)
{
    struct sockaddr_in a = loopback(port);
    const int on = 1;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (connect(fd, (struct sockaddr *)&a, sizeof a) == 0 &&
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0)
        return fd;
    close(fd);
    return -1;
}

/* ---- directory trees -------------------------------------------------------------------- */

static int remove_one(const char *path, const struct stat *s, int type, struct FTW *where)
{
    (void)s;
    (void)type;
    (void)where;
    return remove(path);
}

bool process_remove_tree(const char *path)
{
    if (nftw(path, remove_one, TREE_FILES, FTW_DEPTH | FTW_PHYS) == 0 || errno == ENOENT)
        return true;
    complain("remove", path);
    return false;
}
