/*
 * Large blocks by mmap(); see base/pages.h for the contract.
 */
#include "system/base/posix/extensions.h"

#include "system/base/pages.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "system/base/check.h"

#if KVI_LINUX
#define RELEASE MADV_DONTNEED
#else /* on other systems, MADV_DONTNEED keeps the contents */
#define RELEASE MADV_FREE
#endif

/* Returns the length of the mapping for a block. From KVI_HUGE_PAGE on, it is a multiple of the
 * huge page size. */
static size_t mapped_len(size_t bytes)
{
    return bytes < KVI_HUGE_PAGE ? bytes : (size_t)kvi_align_up(bytes, KVI_HUGE_PAGE);
}

static char *map(size_t len)
{
    void *ptr = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return ptr == MAP_FAILED ? NULL : ptr;
}

/* Maps memory that is aligned to a huge page. Newer kernels align large mappings themselves. */
static char *map_aligned(size_t len)
{
    char *ptr = map(len);
    size_t before;

    if (!ptr || (uintptr_t)ptr % KVI_HUGE_PAGE == 0)
        return ptr;
    (void)munmap(ptr, len);
    ptr = map(len + KVI_HUGE_PAGE);
    if (!ptr)
        return map(len); /* address space is scarce: accept any alignment */
    before = (size_t)(-(uintptr_t)ptr % KVI_HUGE_PAGE);
    if (before > 0)
        (void)munmap(ptr, before); /* if this fails, only address space is lost */
    (void)munmap(ptr + before + len, KVI_HUGE_PAGE - before);
    return ptr + before;
}

/* Asks Linux to back the block with huge pages, except a last one that the block fills only in
 * part. Kernels without huge pages return an error, which is ignored. Other systems have no such
 * advice. */
static void use_huge_pages(void *ptr, size_t bytes, size_t len)
{
#if KVI_LINUX
    size_t whole = bytes / KVI_HUGE_PAGE * KVI_HUGE_PAGE;

    (void)madvise(ptr, whole, MADV_HUGEPAGE);
    if (whole < len)
        (void)madvise((char *)ptr + whole, len - whole, MADV_NOHUGEPAGE);
#else
    (void)ptr, (void)bytes, (void)len;
#endif
}

void *kvi_pages_alloc(const kvi_mem *mem, size_t bytes, size_t cleared)
{
    size_t len = mapped_len(bytes);
    char *ptr;

    KVI_ASSERT(bytes > 0 && cleared <= bytes);
    if (!kvi_mem_is_system(mem)) {
        ptr = kvi_mem_alloc(mem, bytes);
        if (ptr && cleared > 0)
            memset(ptr, 0, cleared);
        return ptr;
    }
    if (len < bytes) /* overflow */
        return NULL;
    if (len < KVI_HUGE_PAGE)
        return map(len);
    ptr = map_aligned(len);
    if (ptr)
        use_huge_pages(ptr, bytes, len);
    return ptr;
}

void kvi_pages_free(const kvi_mem *mem, void *ptr, size_t bytes)
{
    int rc;

    if (!kvi_mem_is_system(mem)) {
        kvi_mem_free(mem, ptr);
        return;
    }
    if (!ptr)
        return;
    rc = munmap(ptr, mapped_len(bytes));
    KVI_ASSERT(rc == 0 || errno == ENOMEM);
    /* munmap() fails if it would split a mapping and the process is at its limit of mappings. Then
     * only the pages are released. */
    if (rc < 0)
        (void)madvise(ptr, mapped_len(bytes), RELEASE);
}

void kvi_pages_discard(const kvi_mem *mem, void *ptr, size_t bytes)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), before = (size_t)(-(uintptr_t)ptr % page);

    if (kvi_mem_is_system(mem) && bytes >= before + page)
        (void)madvise((char *)ptr + before, (bytes - before) / page * page, RELEASE);
}
