/*
 * The event of an idle store on Windows; see loop/event.h for the contract. Windows polls only
 * sockets, so a UDP socket that is connected to itself serves as both ends of the pipe.
 */
#include "loop/event.h"

#define NS_PER_MS  1000000u
#define ARRIVAL_MS 10 /* longest wait for a datagram that was sent */

bool kvi_loop_event_init(struct kvi_loop_event *b)
{
    InitializeConditionVariable(&b->was_rung);
    b->fd = -1;
    kvi_loop_event_reset(b);
    return true;
}

void kvi_loop_event_deinit(struct kvi_loop_event *b)
{
    kvi_loop_event_reset(b);
}

/* Makes the socket readable or empty, as the event is. */
static void show(const struct kvi_loop_event *b)
{
    WSAPOLLFD p = {.fd = (SOCKET)b->fd, .events = POLLRDNORM};
    char byte = 0;

    if (b->rung)
        (void)send(p.fd, &byte, 1, 0);
    else if (WSAPoll(&p, 1, ARRIVAL_MS) > 0)
        while (recv(p.fd, &byte, 1, 0) >= 0 || WSAGetLastError() == WSAEMSGSIZE)
            continue;
}

void kvi_loop_event_set(struct kvi_loop_event *b, bool rung)
{
    if (atomic_exchange(&b->rung, rung) == rung)
        return;
    if (rung)
        WakeConditionVariable(&b->was_rung);
    if (b->fd >= 0)
        show(b);
}

static double now_ms(void)
{
    LARGE_INTEGER counter, frequency;

    (void)QueryPerformanceFrequency(&frequency);
    (void)QueryPerformanceCounter(&counter);
    return 1000 * (double)counter.QuadPart / (double)frequency.QuadPart;
}

void kvi_loop_event_wait(struct kvi_loop_event *b, kvi_transport_mutex *lock, uint64_t timeout_ns)
{
    double left_ms = (double)timeout_ns / NS_PER_MS, end_ms = now_ms() + left_ms;

    while (!b->rung && left_ms > 0) {
        (void)SleepConditionVariableSRW(&b->was_rung, lock,
                                        left_ms < INT32_MAX ? (DWORD)left_ms + 1 : INT32_MAX, 0);
        left_ms = end_ms - now_ms();
    }
}

static bool connect_to_itself(SOCKET s)
{
    struct sockaddr_in own = {.sin_family = AF_INET};
    struct sockaddr *address = (struct sockaddr *)&own;
    int len = sizeof own;
    u_long on = 1;

    own.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return !bind(s, address, len) && !getsockname(s, address, &len) && !connect(s, address, len) &&
           !ioctlsocket(s, (long)FIONBIO, &on);
}

static void close_socket(SOCKET s)
{
    if (s != INVALID_SOCKET)
        (void)closesocket(s);
    (void)WSACleanup();
}

int kvi_loop_event_fd(struct kvi_loop_event *b)
{
    WSADATA winsock;
    SOCKET s;

    if (b->fd >= 0 || WSAStartup(MAKEWORD(2, 2), &winsock) != 0)
        return b->fd;
    s = WSASocketW(AF_INET, SOCK_DGRAM, 0, NULL, 0, KVI_TRANSPORT_SOCKET_FLAGS);
    if (s == INVALID_SOCKET || !connect_to_itself(s)) {
        close_socket(s);
        return -1;
    }
    b->fd = b->fill_fd = (int)s;
    if (b->rung)
        show(b);
    return b->fd;
}

void kvi_loop_event_reset(struct kvi_loop_event *b)
{
    if (b->fd >= 0)
        close_socket((SOCKET)b->fd);
    b->fd = b->fill_fd = -1;
    b->rung = false;
}
