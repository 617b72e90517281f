/*
 * Tells systemd the state of kvctl serve, by the protocol of sd_notify(3): one datagram to the
 * socket in NOTIFY_SOCKET. The protocol is stable, so kvctl does not depend on libsystemd.
 *
 * 1. A failure is only a note, because the node can serve without its supervisor.
 */
#include "serve.h"
#include "system.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#define SEND_S 5 /* longest wait for a supervisor whose queue is full */

/** Returns 0 or an errno. */
static int send_state(const char *name, const char *state)
{
    const struct timeval limit = {SEND_S, 0};
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t len = strlen(name);
    int fd, error = 0;

    if (name[0] != '/' && name[0] != '@')
        return EAFNOSUPPORT;
    if (len >= sizeof to.sun_path)
        return ENAMETOOLONG;
    memcpy(to.sun_path, name, len + 1);
    if (name[0] == '@') /* the abstract namespace */
        to.sun_path[0] = '\0';
    fd = kvctl_close_on_exec(socket(AF_UNIX, SOCK_DGRAM, 0));
    if (fd < 0)
        return errno;
    if (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) != 0 ||
        sendto(fd, state, strlen(state), 0, (const struct sockaddr *)&to,
               (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len)) < 0)
        error = errno;
    close(fd);
    return error;
}

void kvctl_notify(const char *state)
{
    const char *name = getenv("NOTIFY_SOCKET");
    int error = name && *name ? send_state(name, state) : 0;

    if (error)
        kvctl_note("cannot send %s to NOTIFY_SOCKET %s: %s", state, name, strerror(error));
}
