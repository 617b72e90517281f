/*
 * Counts how often the value of a request is copied, and prints the load's name and that number.
 * The linker sends the calls of libkv to the functions here (--wrap).
 *
 * 1. The count is the bytes of memcpy(), memmove() and realloc(), divided by those of the values.
 * 2. realloc() counts as if it always moved the block, because that depends on the C library.
 * 3. kv_loop copies each message once. That stands for the network, and is counted.
 * 4. The copies of the kernel, and those within zstd, are not counted.
 */
#include <malloc.h>
#include <stdint.h>
#include <stdio.h>

#include "cost/counter.h"

static uint64_t copied_bytes;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void *__real_memmove(void *to, const void *from, size_t len);
void *__real_realloc(void *old, size_t bytes);
void *__wrap_memmove(void *to, const void *from, size_t len);
void *__wrap_memcpy(void *to, const void *from, size_t len);
void *__wrap_realloc(void *old, size_t bytes);

void *__wrap_memmove(void *to, const void *from, size_t len)
{
    copied_bytes += len;
    return __real_memmove(to, from, len);
}

void *__wrap_memcpy(void *to, const void *from, size_t len)
{
    return __wrap_memmove(to, from, len);
}

void *__wrap_realloc(void *old, size_t bytes)
{
    size_t before = malloc_usable_size(old);

    copied_bytes += before < bytes ? before : bytes;
    return __real_realloc(old, bytes);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

void cost_counter_start(void)
{
    copied_bytes = 0;
}

void cost_counter_stop(const char *load, unsigned requests, size_t value_bytes)
{
    printf("%s %.1f copies\n", load, (double)copied_bytes / requests / (double)value_bytes);
    (void)fflush(stdout);
}
