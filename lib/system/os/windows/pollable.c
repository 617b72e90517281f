/*
 * A descriptor to poll on Windows; see os/pollable.h for the contract.
 *
 * Windows polls only sockets. This one is a UDP socket on the loopback interface. It is connected
 * to itself, so it receives from no other socket. Only the lower 32 bits of a handle are
 * significant, so the socket's handle fits into an int.
 */
#include "system/os/pollable.h"

#include "system/base/error.h"
#include "system/os/windows/error_text.h"

#include <winsock2.h>

#define ARRIVAL_NS (10 * KVI_MS_NS) /* longest wait for a datagram that was sent */

/* Drains the socket. Returns whether there was a datagram. */
static bool receive_all(SOCKET s)
{
    bool any = false;
    char bytes[sizeof(uint64_t)];

    while (recv(s, bytes, sizeof bytes, 0) >= 0 || WSAGetLastError() == WSAEMSGSIZE)
        any = true;
    return any;
}

/* Returns 0 or an error of Winsock. */
static int open_socket(SOCKET *out)
{
    SOCKET s = WSASocketW(AF_INET, SOCK_DGRAM, 0, NULL, 0,
                          WSA_FLAG_OVERLAPPED | WSA_FLAG_NO_HANDLE_INHERIT);
    struct sockaddr_in own = {.sin_family = AF_INET};
    struct sockaddr *address = (struct sockaddr *)&own;
    int len = sizeof own, error;
    u_long on = 1;

    if (s == INVALID_SOCKET)
        return WSAGetLastError();
    own.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (bind(s, address, len) || getsockname(s, address, &len) || connect(s, address, len) ||
        ioctlsocket(s, (long)FIONBIO, &on)) {
        error = WSAGetLastError();
        (void)closesocket(s);
        return error;
    }
    (void)receive_all(s); /* drop datagrams that other senders sent before connect() */
    *out = s;
    return 0;
}

int kvi_os_pollable_open(int *fd, int *tx_fd)
{
    SOCKET s = INVALID_SOCKET;
    kvi_os_win_cause cause;
    WSADATA winsock;
    int error = WSAStartup(MAKEWORD(2, 2), &winsock);

    if (!error) {
        error = open_socket(&s);
        if (error)
            (void)WSACleanup();
    }
    if (error)
        return kvi_error_set(error == WSAEMFILE ? KV_EMFILE : KV_EIO,
                             "cannot create a socket to poll: %s",
                             kvi_os_win_error_text((DWORD)error, &cause));
    *fd = *tx_fd = (int)s;
    return KV_OK;
}

void kvi_os_pollable_close(int fd, int tx_fd)
{
    (void)tx_fd;
    (void)closesocket((SOCKET)fd);
    (void)WSACleanup();
}

void kvi_os_pollable_fill(int tx_fd)
{
    const uint64_t one = 1; /* the same 8 bytes as an eventfd takes on POSIX */

    (void)send((SOCKET)tx_fd, (const char *)&one, sizeof one, 0);
}

/* A datagram may arrive after its send has returned. So this function waits for the datagram. An
 * unread one would make the application's event loop spin. */
void kvi_os_pollable_drain(int fd)
{
    if (!receive_all((SOCKET)fd) && kvi_os_readable(fd, ARRIVAL_NS))
        (void)receive_all((SOCKET)fd);
}

bool kvi_os_readable(int fd, uint64_t wait_ns)
{
    WSAPOLLFD p = {.fd = (SOCKET)fd, .events = POLLRDNORM};

    return WSAPoll(&p, 1, (int)kvi_min_u64(wait_ns / KVI_MS_NS, INT32_MAX)) > 0 &&
           p.revents & POLLRDNORM;
}
