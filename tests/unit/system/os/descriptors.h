/*
 * Counts open descriptors and finds mapped files of this process below a path. Safe in a forked
 * child.
 */
#ifndef KVT_UNIT_OS_DESCRIPTORS_H
#define KVT_UNIT_OS_DESCRIPTORS_H

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define KVT_FDS_MAX 1024

/** Returns the number of open descriptors. path not NULL: only those of files below it. */
static inline int kvt_open_fds(const char *path)
{
    int count = 0;

    for (int fd = 0; fd < KVT_FDS_MAX; fd++) {
        char link[64], target[512];
        ssize_t len;

        if (fcntl(fd, F_GETFD) < 0)
            continue;
        (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        len = path ? readlink(link, target, sizeof target) : 0;
        if (!path || (len >= (ssize_t)strlen(path) && strncmp(target, path, strlen(path)) == 0))
            count++;
    }
    return count;
}

/** Returns whether a file below path is mapped into memory. */
static inline bool kvt_has_map(const char *path)
{
    static char maps[1 << 20];
    int fd = open("/proc/self/maps", O_RDONLY);
    size_t len = 0;
    ssize_t n;

    while (fd >= 0 && (n = read(fd, maps + len, sizeof maps - 1 - len)) > 0)
        len += (size_t)n;
    maps[len] = '\0';
    (void)close(fd);
    return strstr(maps, path) != NULL;
}

#endif
