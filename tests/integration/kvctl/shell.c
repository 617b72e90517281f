/*
 * Lines of shell for the tests of kvctl: see shell.h.
 */
#include "integration/kvctl/shell.h"

#include "support/ports.h"
#include "support/skip.h"
#include "support/tmpdir.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#define KEY "0123456789abcdef0123456789abcdef"

kvt_shell_result kvt_shell_last;

static char top[256];   /* has the outputs, and the test's directory "work" */
static char seeds[128]; /* the value of $SEEDS */
static kv *node;

void kvt_shell_begin(void)
{
    kvt_tmpdir(top, sizeof top);
    seeds[0] = '\0';
    kvt_shell(":");
}

void kvt_shell_end(void)
{
    (void)kv_close(node);
    node = NULL;
    kvt_rmtree(top);
}

const char *kvt_shell_path(const char *name)
{
    static char path[1024];

    snprintf(path, sizeof path, "%s/work/%s", top, name);
    return path;
}

/** Reads until the end. A terminal reports its end as an error. */
static void read_all(int fd, char *out)
{
    size_t len = 0;
    ssize_t got;

    cr_assert_geq(fd, 0, "%s", strerror(errno));
    while ((got = read(fd, out + len, KVT_SHELL_OUTPUT_MAX - 1 - len)) > 0)
        len += (size_t)got;
    out[len] = '\0';
    close(fd);
}

static void read_output(const char *name, char *out)
{
    char path[512];

    snprintf(path, sizeof path, "%s/%s", top, name);
    read_all(open(path, O_RDONLY | O_CLOEXEC), out);
}

/** Starts the line. terminal: the descriptor for its outputs, or -1 for the files. */
static pid_t start(const char *line, int terminal)
{
    static const char SCRIPT[] =
        "cd \"$1\" && exec </dev/null 3>&1 >out 2>err && mkdir -p work && cd work || exit 99\n"
        "[ -z \"$4\" ] || exec >&3 2>&3\n"
        "unset KVCTL_DIR KVCTL_SEEDS KVCTL_KEY_FILE KVCTL_TLS_CA KVCTL_TLS_CERT KVCTL_TLS_KEY\n"
        "export PATH=\"$KVT_BIN_DIR:$PATH\" TERM=xterm SEEDS=\"$2\"\n"
        "export CLUSTER=\"$2 --key-file cluster.key\"\n"
        "exec timeout 120 sh -c \"$3\" 3>&-\n";
    const char *argv[] = {"sh", "-c", SCRIPT, "sh", top, seeds, line, terminal < 0 ? "" : "1",
                          NULL};
    posix_spawn_file_actions_t actions;
    pid_t pid;

    cr_assert(getenv("KVT_BIN_DIR"), "KVT_BIN_DIR is set by the Makefile");
    posix_spawn_file_actions_init(&actions);
    if (terminal >= 0)
        posix_spawn_file_actions_adddup2(&actions, terminal, STDOUT_FILENO);
    cr_assert_eq(posix_spawnp(&pid, "sh", &actions, NULL, (char *const *)argv, environ), 0);
    posix_spawn_file_actions_destroy(&actions);
    return pid;
}

static int finish(pid_t pid)
{
    kvt_shell_result *r = &kvt_shell_last;
    int status;

    while (waitpid(pid, &status, 0) < 0)
        cr_assert_eq(errno, EINTR);
    r->code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    read_output("err", r->err);
    cr_assert(!strstr(r->err, "Sanitizer") && !strstr(r->err, "runtime error"), "%s", r->err);
    return r->code;
}

int kvt_shell(const char *format, ...)
{
    char line[8192];
    va_list list;
    int len;

    va_start(list, format);
    len = vsnprintf(line, sizeof line, format, list);
    va_end(list);
    cr_assert_lt((size_t)len, sizeof line);
    finish(start(line, -1));
    read_output("out", kvt_shell_last.out);
    return kvt_shell_last.code;
}

int kvt_shell_on_terminal(const char *line)
{
    int master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC), terminal;
    pid_t pid;

    if (master < 0)
        SKIP("the machine has no pseudo-terminals");
    cr_assert(grantpt(master) == 0 && unlockpt(master) == 0);
    terminal = open(ptsname(master), O_RDWR | O_NOCTTY | O_CLOEXEC);
    cr_assert_geq(terminal, 0, "%s", strerror(errno));
    pid = start(line, terminal);
    close(terminal);
    read_all(master, kvt_shell_last.out);
    return finish(pid);
}

static kv *open_node(const char *dir, const char *checkpoint_dir)
{
    kv_options options = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    uint16_t port;
    char address[32];

#ifdef KV_WITHOUT_TLS
    SKIP("the library was built without TLS");
#endif
    kvt_free_ports(&port, 1);
    snprintf(address, sizeof address, "127.0.0.1:%u", port);
    snprintf(seeds, sizeof seeds, "--seeds %s", address);
    policy.n = 1;
    options.policy = &policy;
    options.listen = address;
    options.start = KV_CREATE;
    options.cluster_key = (kv_slice){KEY, sizeof KEY - 1};
    options.checkpoint_dir = checkpoint_dir;
    OK(kv_open(dir, &options, &node));
    PRINTS("", "printf " KEY " >cluster.key");
    return node;
}

kv *kvt_shell_cluster(void)
{
    return open_node(NULL, NULL);
}

kv *kvt_shell_cluster_on_disk(void)
{
    char backups[1024];

    PRINTS("", "mkdir backups");
    snprintf(backups, sizeof backups, "%s", kvt_shell_path("backups"));
    return open_node(kvt_shell_path("node"), backups);
}
