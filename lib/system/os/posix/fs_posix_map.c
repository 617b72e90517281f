/*
 * The mapping of an open file on a POSIX file system. See kvi_os_map_ops in os/fs.h for the
 * contract.
 *
 * 1. A full disk raises no SIGBUS. MADV_POPULATE_WRITE reports the lack of space for the first
 *    store to a page. But the kernel protects a page again when it writes it back, at any time, and
 *    a file system that copies on write needs new space for the next store. So only files on file
 *    systems that are known to overwrite in place are mapped for writing.
 * 2. No msync() is needed. Writable mappings require Linux, which tracks their dirty pages in the
 *    page cache (msync(2), NOTES), so fdatasync() writes them.
 * 3. A forked child inherits no mapping, which would keep the disk space of a deleted file.
 * 4. Nothing is mapped if address space is scarce, that is, if addresses have 32 bits or the
 *    process has a limit (RLIMIT_AS). Any allocation may need the address space, even one of the
 *    host application, and a mapping cannot be given back while a reader uses it.
 */
#include "system/base/posix/extensions.h"

#include "system/os/posix/fs_posix_impl.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#ifdef __APPLE__
#include <mach/vm_inherit.h>
#endif

#include "system/os/posix/fork_handlers.h"

#if KVI_LINUX

/* Older C libraries do not define MADV_POPULATE_WRITE. Kernels before 5.14 refuse the advice with
 * EINVAL. */
#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

bool kvi_os_posix_map_populate(const kvi_os_posix_map *m, uint64_t offset, size_t len)
{
    uint8_t *at = kvi_os_posix_map_at(m, offset, len);
    size_t before = (size_t)(offset % (uint64_t)sysconf(_SC_PAGESIZE));

    return at && madvise(at - before, before + len, MADV_POPULATE_WRITE) == 0;
}

#else /* APFS and ZFS copy on write, and no call reports that a page lacks disk space */

bool kvi_os_posix_map_populate(const kvi_os_posix_map *m, uint64_t offset, size_t len)
{
    (void)m, (void)offset, (void)len;
    return false;
}

#endif

static int keep_from_children(void *bytes, size_t len)
{
#ifdef __linux__
    return madvise(bytes, len, MADV_DONTFORK);
#elif defined(__APPLE__)
    return minherit(bytes, len, VM_INHERIT_NONE);
#else
    return minherit(bytes, len, INHERIT_NONE);
#endif
}

static bool are_addresses_scarce(void)
{
    struct rlimit limit;

    return sizeof(void *) < sizeof(uint64_t) ||
           (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY);
}

/* Returns the mapping, or MAP_FAILED. Forks are held off until the mapping is marked as not
 * inherited by child processes. */
static void *map_unforked(int fd, size_t len, bool writable)
{
    void *bytes;

    kvi_os_fork_begin_fd_change();
    bytes = mmap(NULL, len, writable ? PROT_READ | PROT_WRITE : PROT_READ, MAP_SHARED, fd, 0);
    if (bytes != MAP_FAILED && keep_from_children(bytes, len) < 0) {
        (void)munmap(bytes, len);
        bytes = MAP_FAILED;
    }
    (void)kvi_os_fork_end_fd_change(-1);
    return bytes;
}

void kvi_os_posix_map_open(kvi_os_posix_map *m, int fd, bool writable)
{
    struct stat st;
    void *bytes;

    if (m->tried)
        return;
    m->tried = true;
    if (are_addresses_scarce() || fstat(fd, &st) < 0 || st.st_size == 0)
        return;
    bytes = map_unforked(fd, (size_t)st.st_size, writable);
    if (bytes == MAP_FAILED)
        return;
    /* Without MADV_RANDOM, a miss in the page cache reads many pages into large folios. A write
     * through the mapping would then make a whole folio dirty. */
    (void)madvise(bytes, (size_t)st.st_size, MADV_RANDOM);
    m->bytes = bytes;
    m->len = (size_t)st.st_size;
}

void kvi_os_posix_map_close(kvi_os_posix_map *m)
{
    if (m->bytes)
        (void)munmap(m->bytes, m->len);
    *m = (kvi_os_posix_map){0};
}
