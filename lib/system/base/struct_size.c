/*
 * Structs of older programs; see the header for the contract.
 */
#include "system/base/struct_size.h"

#include "system/base/error.h"

void *kvi_struct_copy_in(const void *given, void *own, size_t known_size)
{
    uint32_t size = *(const uint32_t *)given, known = (uint32_t)known_size;

    if (!kvi_struct_size_valid(size, known_size))
        return (void *)(uintptr_t)given;
    memset(own, 0, known_size);
    memcpy(own, given, size);
    memcpy(own, &known, sizeof known);
    return own;
}

int kvi_struct_reject(const char *name, uint32_t size, size_t known_size)
{
    if (size > known_size)
        return kvi_error_set(
            KV_EINVAL,
            "%s.size is %u, but this libkv supports at most %zu: install the libkv of the "
            "program's kv.h or a newer one, or set the struct with its initializer",
            name, (unsigned)size, known_size);
    return kvi_error_set(KV_EINVAL, "%s.size is %u, not %zu: set the struct with its initializer",
                         name, (unsigned)size, known_size);
}
