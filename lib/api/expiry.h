/*
 * Converts a time to live to an expiry time. Any thread.
 */
#ifndef KVI_API_EXPIRY_H
#define KVI_API_EXPIRY_H

#include "api/store.h"
#include "system/base/check.h"
#include "system/base/error.h"

/** Returns the time to live of a put to db in ms; 0: no expiry. op may be NULL and has been
 *  checked. */
static inline uint64_t kvi_api_ttl(const kv *db, const kv_op *op)
{
    uint64_t ttl_ms = op && op->ttl_ms ? op->ttl_ms : db->ttl_ms;

    return ttl_ms == KV_TTL_NONE ? 0 : ttl_ms;
}

/** Makes a put expire ttl_ms after now_ms, a wall clock time. */
static inline void kvi_api_set_expiry(kvi_lsm_op *put, uint64_t ttl_ms, int64_t now_ms)
{
    const int64_t latest = INT64_MAX - (int64_t)KV_TTL_MAX;

    KVI_ASSERT(ttl_ms > 0 && ttl_ms <= KV_TTL_MAX);
    put->kind = KVI_KIND_PUT_EXPIRING;
    put->expires_ms = (now_ms < latest ? now_ms : latest) + (int64_t)ttl_ms;
    if (put->expires_ms <= 0)
        put->expires_ms = 1; /* 0 would mean never; a time before 1970 expires at once */
}

/** Returns the error of a touch that finds no value. */
KVI_NODISCARD static inline int kvi_api_touch_missing_error(void)
{
    return kvi_error_set(KV_ENOTFOUND, "cannot set the time to live: the key has no value");
}

#endif
