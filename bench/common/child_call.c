/*
 * Calls a function in a child process; see the header for the contract.
 */
#include "common/child_call.h"

#include <errno.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/socket_io.h"

bool child_call(bool (*fn)(void *memory), void *memory, size_t bytes)
{
    int ends[2];
    int status;
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0)
        return false;
    pid_t pid = fork();
    if (pid == 0) {
        if (fn(memory) && transfer_send(ends[1], memory, bytes))
            raise(SIGKILL);
        _exit(1);
    }
    close(ends[1]);
    bool received = pid > 0 && transfer_receive(ends[0], memory, bytes);
    close(ends[0]);
    while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
        kill(pid, SIGTERM);
    return received;
}
