/*
 * Processes of `kvctl serve` for tests: see nodes.h.
 */
#include "integration/kvctl/nodes.h"

#include "support/ports.h"
#include "support/skip.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define END_CHECKS 6000 /* of 10 ms each, until a node that does not end fails the test */

static pid_t pids[KVT_NODES + 1];

void kvt_nodes_begin(void)
{
    uint16_t ports[KVT_NODES + 1];
    char name[8], text[64];

    kvt_shell_begin();
    unsetenv("NOTIFY_SOCKET"); /* of a supervisor of the tests */
    kvt_free_ports(ports, KVT_NODES + 1);
    for (unsigned i = 0; i <= KVT_NODES; i++) {
        snprintf(name, sizeof name, "A%u", i);
        snprintf(text, sizeof text, "127.0.0.1:%u", ports[i]);
        setenv(name, text, 1);
    }
    snprintf(text, sizeof text, "%s,%s", getenv("A1"), getenv("A2"));
    setenv("NODE_SEEDS", text, 1);
}

void kvt_nodes_end(void)
{
    for (unsigned i = 1; i <= KVT_NODES; i++) {
        if (pids[i] > 0 && kill(pids[i], SIGKILL) == 0)
            waitpid(pids[i], NULL, 0);
        pids[i] = 0;
    }
    kvt_shell_end();
}

void kvt_nodes_keygen(void)
{
#ifdef KV_WITHOUT_TLS
    SKIP("the library was built without TLS");
#endif
    PRINTS("", "kvctl keygen cluster.key");
}

void kvt_node_start_program(unsigned i, const char *program, const char *options)
{
    const char *dir = kvt_shell_path("");
    char line[1024], name[8];

    snprintf(line, sizeof line,
             "cd \"$1\" && exec \"$KVT_BIN_DIR\"/%s %s </dev/null >>n%u.log 2>&1", program, options,
             i);
    cr_assert_eq(pids[i], 0);
    pids[i] = fork();
    if (pids[i] == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        execl("/bin/sh", "sh", "-c", line, "sh", dir, (char *)NULL);
        _exit(127);
    }
    cr_assert_gt(pids[i], 0, "%s", strerror(errno));
    snprintf(name, sizeof name, "P%u", i);
    snprintf(line, sizeof line, "%d", (int)pids[i]);
    setenv(name, line, 1);
}

void kvt_node_start_bare(unsigned i, const char *options)
{
    kvt_node_start_program(i, "kvctl serve", options);
}

void kvt_dashboard_start(const char *options)
{
    char all[512];

    if (kvt_shell("kvctl dashboard --http none 2>&1 | grep -q 'has no dashboard'") == 0)
        SKIP("kvctl was built without libmicrohttpd");
    PRINTS("", ": >n%u.log", KVT_DASHBOARD);
    snprintf(all, sizeof all, "--http 127.0.0.1:0 --interval 100ms %s %s",
             strstr(options, "--tls") ? "" : "--key-file cluster.key", options);
    kvt_node_start_program(KVT_DASHBOARD, "kvctl dashboard", all);
    PRINTS("",
           AWAIT "await 'grep ^http n%u.log >url || ! grep -q \"^State:.[^Z]\" /proc/$P%u/status';"
                 " [ -s url ] || cat n%u.log",
           KVT_DASHBOARD, KVT_DASHBOARD, KVT_DASHBOARD);
    PRINTS("", "sed -n 's/.*#token=/Authorization: Bearer /p' url >authorization");
}

void kvt_node_start(unsigned i, const char *options)
{
    char all[512];

    snprintf(all, sizeof all, "-d n%u -l $A%u --key-file cluster.key %s", i, i, options);
    kvt_node_start_bare(i, all);
}

int kvt_node_stop(unsigned i, int signal)
{
    const struct timespec pause = {0, 10L * 1000 * 1000};
    int status = 0;

    cr_assert(pids[i] > 0 && kill(pids[i], signal) == 0);
    for (unsigned checks = 0; waitpid(pids[i], &status, WNOHANG) != pids[i]; checks++) {
        cr_assert_lt(checks, END_CHECKS, "node %u does not end", i);
        nanosleep(&pause, NULL);
    }
    pids[i] = 0;
    PRINTS("", "sed -n '/Sanitizer\\|runtime error/,$p' n%u.log", i);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

void kvt_nodes_serve(unsigned count)
{
    char options[32];

    kvt_nodes_keygen();
    /* Without seeds, the first node does not ask for three seconds whether there is a cluster. */
    snprintf(options, sizeof options, "--create --replicas %u", count < 3 ? count : 3);
    kvt_node_start(1, options);
    for (unsigned i = 2; i <= count; i++)
        kvt_node_start(i, "--seeds $A1");
    PRINTS("", K AWAIT "await '[ $(k status --wait 60s | grep -c \" alive \") = %u ]'", count);
    PRINTS("Healthy\n", K "k status --wait 60s | tail -n 1");
}
