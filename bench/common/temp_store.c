/*
 * Temporary directories, and the clock; see the header for the contract.
 */
#include "common/temp_store.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "system/base/base.h"

#define NAME_SPACE 512u /* reserved for names inside the directory */

uint64_t clock_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * KVI_SECOND_NS + (uint64_t)t.tv_nsec;
}

static bool complain(const char *what, const char *path)
{
    fprintf(stderr, "kv_bench: %s %s: %s\n", what, path, strerror(errno));
    return false;
}

void clock_sleep_until(uint64_t at_ns)
{
    const struct timespec at = {(time_t)(at_ns / KVI_SECOND_NS), (long)(at_ns % KVI_SECOND_NS)};
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL);
}

bool place_make(place *p, const char *parent)
{
    if (parent == NULL)
        parent = getenv("TMPDIR");
    if (parent == NULL || *parent == '\0')
        parent = "/tmp";
    if (strlen(parent) > PLACE_PATH_MAX - NAME_SPACE) {
        errno = ENAMETOOLONG;
        return complain("cannot use", parent);
    }
    snprintf(p->dir, sizeof p->dir, "%s/kv_bench-XXXXXX", parent);
    return mkdtemp(p->dir) != NULL || complain("cannot create a directory in", parent);
}

bool place_remove_store(const char *store)
{
    DIR *d = opendir(store);
    if (d == NULL)
        return errno == ENOENT || complain("cannot read", store);
    bool ok = true;
    for (struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
            continue;
        if (unlinkat(dirfd(d), e->d_name, 0) != 0)
            ok = complain("cannot remove a file of", store);
    }
    closedir(d);
    return ok && (rmdir(store) == 0 || complain("cannot remove", store));
}

bool place_remove(const place *p)
{
    return rmdir(p->dir) == 0 || complain("cannot remove", p->dir);
}

void place_store(const place *p, unsigned number, char *out)
{
    int len = snprintf(out, PLACE_PATH_MAX, "%s/store-%u", p->dir, number);
    if (len < 0 || (size_t)len >= PLACE_PATH_MAX)
        abort(); /* cannot happen: place_make() has reserved the space */
}
