/*
 * Copies a file through a socket; see the header for the contract. One thread does all of it, in
 * pieces that the buffers of a socket hold.
 */
#include "cluster/copy.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cluster/process.h"
#include "common/socket_io.h"
#include "common/temp_store.h"

#define PIECE ((size_t)32 << 10)

enum { SOURCE, TARGET, LISTENER, SENDER, RECEIVER, DESCRIPTORS };

static int open_temporary(const char *dir)
{
    char path[PLACE_PATH_MAX + sizeof "/copy-XXXXXX"];
    snprintf(path, sizeof path, "%s/copy-XXXXXX", dir);
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0)
        unlink(path);
    return fd;
}

static bool connect_ends(int fds[DESCRIPTORS])
{
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *address = (struct sockaddr *)&in;
    socklen_t len = sizeof in;
    const int on = 1;
    fds[LISTENER] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    fds[SENDER] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fds[LISTENER] < 0 || fds[SENDER] < 0 || bind(fds[LISTENER], address, len) != 0 ||
        listen(fds[LISTENER], 1) != 0 || getsockname(fds[LISTENER], address, &len) != 0 ||
        setsockopt(fds[SENDER], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        connect(fds[SENDER], address, len) != 0)
        return false;
    fds[RECEIVER] = accept4(fds[LISTENER], NULL, NULL, SOCK_CLOEXEC);
    return fds[RECEIVER] >= 0;
}

static bool write_source(int fd, uint64_t bytes)
{
    static const char piece[PIECE];
    for (uint64_t at = 0; at < bytes; at += PIECE)
        if (write(fd, piece, PIECE) != (ssize_t)PIECE)
            return false;
    return fdatasync(fd) == 0;
}

static bool copy(const int fds[DESCRIPTORS], uint64_t bytes, copy_cost *out)
{
    static char piece[PIECE];
    uint64_t begin = clock_ns(), cpu = process_cpu_ns(getpid()), at = 0;
    for (; at < bytes; at += PIECE)
        if (pread(fds[SOURCE], piece, PIECE, (off_t)at) != (ssize_t)PIECE ||
            !transfer_send(fds[SENDER], piece, PIECE) ||
            !transfer_receive(fds[RECEIVER], piece, PIECE) ||
            write(fds[TARGET], piece, PIECE) != (ssize_t)PIECE)
            return false;
    if (fdatasync(fds[TARGET]) != 0)
        return false;
    *out = (copy_cost){at, clock_ns() - begin, process_cpu_ns(getpid()) - cpu};
    return true;
}

bool copy_measure(const char *dir, uint64_t bytes, copy_cost *out)
{
    int fds[DESCRIPTORS] = {open_temporary(dir), open_temporary(dir), -1, -1, -1};
    bool ok = fds[SOURCE] >= 0 && fds[TARGET] >= 0 && connect_ends(fds) &&
              write_source(fds[SOURCE], bytes) && copy(fds, bytes, out);
    if (!ok)
        perror("kv_bench: cannot make a plain copy");
    for (unsigned i = 0; i < DESCRIPTORS; i++)
        if (fds[i] >= 0)
            close(fds[i]);
    return ok;
}
