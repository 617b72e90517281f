/*
 * Public structs that begin with their size (kv.h, "How structs grow"). A program that was compiled
 * with an older kv.h passes structs that are shorter than the library's.
 *
 *     kv_op own;
 *     op = KVI_CURRENT_STRUCT(op, &own);
 *
 * Afterwards op has the library's size. It points either to the program's struct, or to `own`,
 * which then holds a copy of that struct.
 *
 *     kv_verify_report own, *r = KVI_CURRENT_STRUCT(report, &own);
 *     ... fill r ...
 *     kvi_struct_copy_out(report, r);   copies the fields that the program's struct has
 *
 * 1. A public function converts each struct before it accesses any field except the size. All other
 *    code gets structs of the library's size.
 * 2. Nothing past the program's size is read or written. Fields that the program lacks are 0.
 * 3. An impossible size, or one of a newer kv.h, is left alone: the caller compares it with the
 *    library's and calls kvi_struct_reject().
 *
 * Any thread. transport/struct_size.h does the same for transports.
 */
#ifndef KVI_BASE_STRUCT_SIZE_H
#define KVI_BASE_STRUCT_SIZE_H

#include <string.h>

#include "system/base/base.h"

/* The size of the fields `size` and `flags`, with which every public struct begins. */
#define KVI_STRUCT_SIZE_MIN  8u
#define KVI_STRUCT_SIZE_UNIT sizeof(void *) /* every public struct's size is a multiple of it */

/** Returns whether `size` is a possible size of the struct in the current kv.h or in an older
 *  one. */
static inline bool kvi_struct_size_valid(uint32_t size, size_t known_size)
{
    return size >= KVI_STRUCT_SIZE_MIN && size <= known_size && size % KVI_STRUCT_SIZE_UNIT == 0;
}

/** Returns whether given is NULL or has the library's size. Hot paths ask this first, and handle
 *  structs of other sizes in a separate KVI_COLD function. */
static inline bool kvi_struct_is_current(const void *given, size_t known_size)
{
    return !given || *(const uint32_t *)given == known_size;
}

/** Copies the application's struct `given` to `own`, and zeroes the fields that `given` lacks.
 *  Returns `own`. If `given` has an unsupported size, returns `given` instead. */
void *kvi_struct_copy_in(const void *given, void *own, size_t known_size);

/** Implements KVI_CURRENT_STRUCT(). */
static inline void *kvi_struct_current(const void *given, void *own, size_t known_size)
{
    if (KVI_LIKELY(kvi_struct_is_current(given, known_size)))
        return (void *)(uintptr_t)given;
    return kvi_struct_copy_in(given, own, known_size);
}

/** Returns a struct of the library's size for the program's struct `given`. If `given` is older and
 *  shorter, copies it to `own` and returns `own`. Otherwise returns `given`, which may be NULL. own
 *  is memory for one struct; it must live as long as the returned pointer is used. Both have the
 *  same type. */
#define KVI_CURRENT_STRUCT(given, own) kvi_struct_current(1 ? (given) : (own), (own), sizeof *(own))

/** Copies the library's struct `ours` to the program's struct `given`: only the fields that `given`
 *  has, and not the size. Both may be the same struct, and given may be NULL. */
static inline void kvi_struct_copy_out(void *given, const void *ours)
{
    uint32_t size;

    if (KVI_LIKELY(given == ours || !given))
        return;
    size = *(const uint32_t *)given;
    if (kvi_struct_size_valid(size, *(const uint32_t *)ours))
        memcpy((char *)given + sizeof size, (const char *)ours + sizeof size, size - sizeof size);
}

/** Returns element i of a program's array. The stride is the size of the first element. */
static inline void *kvi_struct_array_at(const void *array, size_t i)
{
    return (void *)((uintptr_t)array + i * *(const uint32_t *)array);
}

/** Sets the thread's error detail for a struct whose size is not known_size after
 *  KVI_CURRENT_STRUCT(). Returns KV_EINVAL. */
int kvi_struct_reject(const char *name, uint32_t size, size_t known_size) KVI_NODISCARD;

#endif
