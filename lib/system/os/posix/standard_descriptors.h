/*
 * Keeps the library's descriptors off the standard ones, 0 to 2. Any thread.
 *
 * A daemon may have closed its standard descriptors. A file that got one of these numbers would
 * receive everything that the program prints.
 *
 * 1. Before the library makes a descriptor, it opens a placeholder at each closed standard one.
 *    Moving the new descriptor would not be enough: another thread may print before the move.
 * 2. Reading and writing a placeholder fail with EBADF, and it closes on exec. So the program sees
 *    no difference, except that the number is taken. On macOS a read finds the end of a file.
 * 3. Placeholders are never closed. The program may have replaced one by dup2(), and another thread
 *    may rely on it.
 * 4. If there can be no placeholder, or the program closes one at that very moment, the new
 *    descriptor is moved at once.
 */
#ifndef KVI_OS_STANDARD_DESCRIPTORS_H
#define KVI_OS_STANDARD_DESCRIPTORS_H

#include "system/base/base.h"

/** Opens a placeholder at each standard descriptor that is closed, as far as possible. */
void kvi_os_descriptors_fill_standard(void);

/** Moves a new descriptor to a number above stdin, stdout and stderr. Does nothing if fd is already
 *  above them, or is negative (a failed call). Returns its number. On failure closes it, sets errno
 *  and returns -1. */
int kvi_os_descriptors_above_standard(int fd);

/** Evaluates call, which returns a new descriptor or -1. The result is never stdin, stdout or
 *  stderr (0 to 2). */
#define KVI_OS_NEW_FD(call) \
    (kvi_os_descriptors_fill_standard(), kvi_os_descriptors_above_standard(call))

#endif
