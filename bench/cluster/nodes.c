/*
 * Starts libkv's nodes and communicates with them.
 */
#include "cluster/nodes.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cluster/process.h"
#include "common/socket_io.h"

bool node_address(char out[NODE_ADDRESS_MAX])
{
    unsigned port = process_port();
    snprintf(out, NODE_ADDRESS_MAX, "127.0.0.1:%u", port);
    return port != 0;
}

bool node_start(node_process *p, const char *program)
{
    const char *const argv[] = {program, NULL};
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        perror("kv_bench: socketpair");
        return false;
    }
    p->socket = pair[0];
    p->pid = process_start(argv, pair[1], false);
    close(pair[1]);
    return p->pid > 0 && transfer_send(pair[0], &p->setup, sizeof p->setup);
}

/** Reports that the node has exited, unless the user has interrupted the benchmark. */
static bool gone(const node_process *p)
{
    if (errno != EINTR)
        fprintf(stderr, "kv_bench: the libkv node at %s has exited\n", p->setup.listen);
    return false;
}

bool node_tell(const node_process *p, const node_command *c)
{
    errno = 0;
    return transfer_send(p->socket, c, sizeof *c) || gone(p);
}

bool node_hear(const node_process *p, node_answer *a)
{
    errno = 0;
    if (!transfer_receive(p->socket, a, sizeof *a))
        return gone(p);
    return a->err == 0;
}

void node_stop(node_process *p)
{
    process_kill(&p->pid);
    if (p->socket > 0)
        close(p->socket);
    p->socket = 0;
    if (p->setup.dir[0] != '\0')
        process_remove_tree(p->setup.dir);
}

bool node_find_program(char *out, size_t size)
{
    ssize_t len = readlink("/proc/self/exe", out, size - sizeof NODE_PROGRAM);
    if (len > 0) {
        out[len] = '\0';
        snprintf(strrchr(out, '/') + 1, sizeof NODE_PROGRAM, "%s", NODE_PROGRAM);
        if (access(out, X_OK) == 0)
            return true;
    }
    fprintf(stderr,
            "kv_bench: %s is missing in the directory of this program: make bench builds both\n",
            NODE_PROGRAM);
    return false;
}
