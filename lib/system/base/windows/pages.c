/*
 * Large blocks on Windows; see base/pages.h for the contract. They do not use huge pages, because
 * those need a special privilege on Windows. A block counts toward the machine's commit limit even
 * before it is used.
 */
#include "system/base/pages.h"

#include <string.h>

#include "system/base/check.h"
#include "system/base/windows/win32.h"

#define PAGE_BYTES 4096u /* on x86-64 and arm64 */

void *kvi_pages_alloc(const kvi_mem *mem, size_t bytes, size_t cleared)
{
    void *ptr;

    KVI_ASSERT(bytes > 0 && cleared <= bytes);
    if (kvi_mem_is_system(mem))
        return VirtualAlloc(NULL, bytes, MEM_RESERVE | MEM_COMMIT, PAGE_READWRITE);
    ptr = kvi_mem_alloc(mem, bytes);
    return ptr ? memset(ptr, 0, cleared) : NULL;
}

void kvi_pages_free(const kvi_mem *mem, void *ptr, size_t bytes)
{
    (void)bytes;
    if (!kvi_mem_is_system(mem)) {
        kvi_mem_free(mem, ptr);
    } else if (ptr) {
        BOOL ok = VirtualFree(ptr, 0, MEM_RELEASE);

        KVI_ASSERT(ok);
    }
}

void kvi_pages_discard(const kvi_mem *mem, void *ptr, size_t bytes)
{
    size_t before = kvi_align_up((uintptr_t)ptr, PAGE_BYTES) - (uintptr_t)ptr;

    if (kvi_mem_is_system(mem) && bytes >= before + PAGE_BYTES)
        (void)VirtualAlloc((char *)ptr + before, (bytes - before) / PAGE_BYTES * PAGE_BYTES,
                           MEM_RESET, PAGE_READWRITE);
}
