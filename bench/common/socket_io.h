/*
 * Sends structs between processes of the same program over a socket, unchanged and complete.
 */
#ifndef BENCH_SOCKET_IO_H
#define BENCH_SOCKET_IO_H

#include <stddef.h>

/** Return false if the other end has closed the socket, or after any error. */
bool transfer_send(int fd, const void *data, size_t len);
bool transfer_receive(int fd, void *data, size_t len);

#endif
