/*
 * Declarations shared by the files that implement object.h, and private to them.
 */
#ifndef KVI_VCLOCK_OBJECT_IMPL_H
#define KVI_VCLOCK_OBJECT_IMPL_H

#include "cluster/vclock/object.h"

int kvi_object_grow(kvi_object *o, size_t count) KVI_NODISCARD;

/** Makes space for a total of count siblings. KV_ENOMEM; KV_ETOOBIG: more than
 *  KVI_OBJECT_SIBLINGS_MAX. */
KVI_NODISCARD static inline int kvi_object_reserve(kvi_object *o, size_t count)
{
    return count <= o->cap ? KV_OK : kvi_object_grow(o, count);
}

/** Compares last-write-wins dots by timestamp, and in a tie by actor. >0: a wins; <0: b wins; 0:
 *  equal. */
static inline int kvi_object_lww_cmp(const kvi_dot *a, const kvi_dot *b)
{
    kvi_actor x = a->actor, y = b->actor;

    if (a->counter != b->counter)
        return a->counter < b->counter ? -1 : 1;
    /* The rotation makes KVI_BIRTH_STRIPPED the least significant bit, so that no write sorts
     * between a value and the tombstone that replaces it. */
    x.birth = x.birth << 1 | x.birth >> 63;
    y.birth = y.birth << 1 | y.birth >> 63;
    return kvi_actor_cmp(&x, &y);
}

#endif
