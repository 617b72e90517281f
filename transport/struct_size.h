/*
 * Public structs that begin with their size, from programs that were compiled with an older kv.h.
 * This is lib/system/base/struct_size.h for transports, which include only kv.h.
 */
#ifndef KVI_TRANSPORT_STRUCT_SIZE_H
#define KVI_TRANSPORT_STRUCT_SIZE_H

#include <stdio.h>
#include <string.h>

#include <kv.h>

/** Implements KVI_TRANSPORT_STRUCT_IN(). */
static inline void *kvi_transport_struct_in(const void *given, void *own, size_t known)
{
    uint32_t size, ours = (uint32_t)known;

    if (given)
        memcpy(&size, given, sizeof size);
    if (!given || size < 8 || size >= known || size % sizeof(void *) != 0)
        return (void *)(uintptr_t)given;
    memset(own, 0, known);
    memcpy(own, given, size);
    memcpy(own, &ours, sizeof ours);
    return own;
}

/** Returns the program's struct. If that is an older, shorter one, returns own instead: a copy,
 *  with 0 in the fields that the program's struct lacks. given is returned unchanged if it is NULL
 *  or has an impossible size. */
#define KVI_TRANSPORT_STRUCT_IN(given, own) \
    kvi_transport_struct_in(1 ? (given) : (own), (own), sizeof *(own))

/** Copies the fields that the program's struct has from ours, which KVI_TRANSPORT_STRUCT_IN()
 *  returned. */
static inline void kvi_transport_struct_out(void *given, const void *ours)
{
    uint32_t size;

    if (!given || given == ours)
        return;
    memcpy(&size, given, sizeof size);
    memcpy((char *)given + sizeof size, (const char *)ours + sizeof size, size - sizeof size);
}

/** Checks the size and the flags of a struct that KVI_TRANSPORT_STRUCT_IN() returned, for which no
 *  flag is defined. KV_EINVAL: the detail gives the reason. */
static inline int kvi_transport_struct_check(const char *name, const void *given, size_t known)
{
    uint32_t head[2];
    char detail[256];

    memcpy(head, given, sizeof head);
    if (head[0] == known && head[1] == 0)
        return KV_OK;
    if (head[0] == known)
        (void)snprintf(detail, sizeof detail, "%s.flags has 0x%x, which is not defined", name,
                       (unsigned)head[1]);
    else if (head[0] > known)
        (void)snprintf(detail, sizeof detail,
                       "%s.size is %u, but this libkv supports at most %zu: install the libkv of "
                       "the program's kv.h or a newer one, or set the struct with its initializer",
                       name, (unsigned)head[0], known);
    else
        (void)snprintf(detail, sizeof detail,
                       "%s.size is %u, not %zu: set the struct with its initializer", name,
                       (unsigned)head[0], known);
    return kv_fail(KV_EINVAL, detail);
}

#endif
