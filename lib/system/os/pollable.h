/*
 * A descriptor that the event loop of a host application can poll. It is readable from fill until
 * drain. The caller alternates these two calls, so neither blocks. Any thread.
 */
#ifndef KVI_OS_POLLABLE_H
#define KVI_OS_POLLABLE_H

#include "system/base/base.h"

/** *fd is the end to poll, *tx_fd the end to fill; they may be equal. KV_EMFILE, KV_EIO. */
int kvi_os_pollable_open(int *fd, int *tx_fd) KVI_NODISCARD;
void kvi_os_pollable_close(int fd, int tx_fd);
void kvi_os_pollable_fill(int tx_fd);
void kvi_os_pollable_drain(int fd);

/** Returns whether fd is readable, polling it as a host application would. wait_ns is rounded down
 *  to milliseconds. */
bool kvi_os_readable(int fd, uint64_t wait_ns);

#endif
