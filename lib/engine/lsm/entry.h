/*
 * Interprets a stored entry for a reader. The functions have no side effects.
 */
#ifndef KVI_LSM_ENTRY_H
#define KVI_LSM_ENTRY_H

#include <inttypes.h>

#include "engine/sstable/tag.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

typedef struct kvi_lsm_content {
    kvi_slice value;    /* part of the stored value */
    int64_t expires_ms; /* 0: never */
} kvi_lsm_content;

/** Decodes a stored entry into *out. Returns KV_ENOTFOUND, without an error detail, for a delete
 *  and for a value that has expired by now_ms. Only KVI_KIND_PUT_EXPIRING uses now_ms. Returns
 *  KV_ECORRUPT if the entry is malformed. */
static inline int kvi_lsm_entry_open(uint64_t tag, kvi_slice stored, int64_t now_ms,
                                     kvi_lsm_content *out)
{
    kvi_lsm_content c = {stored, 0};

    switch (kvi_tag_kind(tag)) {
    case KVI_KIND_PUT:
        break;
    case KVI_KIND_DELETE:
        return KV_ENOTFOUND;
    case KVI_KIND_PUT_EXPIRING:
        if (stored.len < KVI_EXPIRES_LEN)
            return kvi_error_set(KV_ECORRUPT,
                                 "the value with sequence number %" PRIu64 " has no expiry time",
                                 kvi_tag_seq(tag));
        c.expires_ms = (int64_t)kvi_get_u64(stored.data);
        if (c.expires_ms <= now_ms)
            return KV_ENOTFOUND;
        c.value =
            kvi_slice_of(kvi_slice_bytes(stored) + KVI_EXPIRES_LEN, stored.len - KVI_EXPIRES_LEN);
        break;
    default:
        return kvi_error_set(KV_ECORRUPT,
                             "the entry with sequence number %" PRIu64 " has the unknown kind %u",
                             kvi_tag_seq(tag), kvi_tag_kind(tag));
    }
    *out = c;
    return KV_OK;
}

#endif
