/*
 * The functions that each system implements for the TCP transport, in its folder.
 *
 * 1. A failure returns an error of libuv, which is negative.
 * 2. A socket does not block, is no standard descriptor, and is not passed on to children.
 */
#ifndef KVI_TCP_SYSTEM_H
#define KVI_TCP_SYSTEM_H

#include <uv.h>

#include "tcp/address.h"

/* --- tcp_socket.c ------------------------------------------------------------------------- */

/** Returns a socket that listens. A process that has just ended does not keep its address busy. */
int kvi_tcp_listen_socket(const union kvi_tcp_sockaddr *number);
/** Returns the next connection of a listening socket. UV_EAGAIN: there is none. */
int kvi_tcp_accept_socket(int fd, union kvi_tcp_sockaddr *from);
/** Returns a socket with the options of a connection. *pending: it is still connecting. */
int kvi_tcp_connect_socket(const union kvi_tcp_sockaddr *number, bool *pending);
void kvi_tcp_close_socket(int fd);

/** Sets the socket options of a connection. */
void kvi_tcp_set_options(int fd);
/** Returns 0, or the error with which a pending socket has failed to connect. */
int kvi_tcp_socket_error(int fd);
/** Returns whether both ends of a connection have the same address and port. */
bool kvi_tcp_socket_is_of_itself(int fd);
/** Shuts down both directions of a connection. */
void kvi_tcp_socket_shut_down(int fd);
/** Returns whether a socket can be bound to the address, whose port is 0. */
bool kvi_tcp_can_bind(const union kvi_tcp_sockaddr *number);

/* --- tcp_process.c ------------------------------------------------------------------------ */

/** Calls uv_loop_init(). */
int kvi_tcp_system_loop_init(uv_loop_t *loop);
/** Makes children that the host forks close the loop's descriptors, or ends that. */
void kvi_tcp_system_loop_own(uv_loop_t *loop, int yes);
/** Ends the current or the next wait of the handle's loop, which never spins for the caller. The
 *  handle's callback may not run. Any thread. */
void kvi_tcp_system_loop_wake(uv_async_t *wakeup);
/** Waits until the loop has an event, for 0 < timeout_ns < 1 ms. May return earlier. */
void kvi_tcp_system_loop_wait(uv_loop_t *loop, uint64_t timeout_ns);

/** Runs fn(arg) on a new thread, and sets *joinable for uv_thread_join(). If joinable is NULL, the
 *  thread is detached. Returns false if the system refuses to start it. */
bool kvi_tcp_thread_start(void *(*fn)(void *arg), void *arg, uv_thread_t *joinable);
/** The first call on a thread of kvi_tcp_thread_start(). Ends a real-time policy that it has
 *  inherited, and names it for top(1) and debuggers. */
void kvi_tcp_thread_begin(const char *name);
/** Keeps the library in memory until the process ends, even if the host unloads it. */
void kvi_tcp_keep_library(void);

#endif
