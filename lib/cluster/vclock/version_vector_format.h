/*
 * The codec of a version vector; object_format.h has the format. It is inline, because each request
 * encodes and decodes several objects.
 *
 * It may allocate memory, and is private to this folder.
 */
#ifndef KVI_VCLOCK_VERSION_VECTOR_FORMAT_H
#define KVI_VCLOCK_VERSION_VECTOR_FORMAT_H

#include "cluster/vclock/object_format.h"
#include "cluster/vclock/version_vector.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"

/** Encodes c at p, which has space for kvi_vv_bytes() bytes. Returns the end of the encoding. */
static inline uint8_t *kvi_vv_put(uint8_t *p, const kvi_vv *c)
{
    const kvi_dot *entry = c->entries;

    p = kvi_put_varint(p, c->count);
    for (uint32_t left = c->count; left > 0; left--, entry++) {
        kvi_put_u64(p, entry->actor.session_id);
        p = kvi_put_varint(p + 8, entry->actor.birth);
        p = kvi_put_varint(p, entry->counter);
    }
    return p;
}

/** Decodes a version vector into c, which must be empty and stays empty on failure. KV_ECORRUPT,
 *  KV_ENOMEM. */
KVI_NODISCARD static inline int kvi_vv_take(kvi_vv *c, kvi_field_reader *in)
{
    uint64_t count = kvi_field_get_varint64(in);
    kvi_dot *entry;
    int err;

    if (count > KVI_VV_ACTORS_MAX || count * KVI_OBJECT_ENTRY_MIN > kvi_field_left(in))
        return kvi_error_set(
            KV_ECORRUPT,
            "a version vector has more actors than its length or the limit of %u allows",
            KVI_VV_ACTORS_MAX);
    err = kvi_vv_reserve(c, (size_t)count);
    if (err)
        return err;
    entry = c->entries;
    for (uint64_t left = count; left > 0; left--, entry++) {
        KVI_ASSUME(entry);
        entry->actor.session_id = kvi_field_get_u64(in);
        entry->actor.birth = kvi_field_get_varint64(in);
        entry->counter = kvi_field_get_varint64(in);
        if (in->why)
            break;
        if (entry->counter == 0)
            return kvi_error_set(KV_ECORRUPT, "a version vector has a counter of 0");
        if (left < count && !kvi_actor_is_less(&entry[-1].actor, &entry->actor))
            return kvi_error_set(KV_ECORRUPT, "the actors of a version vector are out of order");
    }
    if (in->why)
        return kvi_error_set(KV_ECORRUPT, "a version vector is truncated or malformed");
    c->count = (uint32_t)count;
    return KV_OK;
}

#endif
