/*
 * Converts a time to live to an expiry time. Any thread.
 */
#ifndef KVI_API_EXPIRY_H
#define KVI_API_EXPIRY_H

#include "api/store.h"
#include "system/base/check.h"
#include "system/base/error.h"

/** Returns the time to live of a put to db in ms; 0: no expiry. op is NULL or already validated. */
static inline uint64_t kvi_api_ttl(const kv *db, const kv_op *op)
{
    uint64_t ttl_ms = op && op->ttl_ms ? op->ttl_ms : db->ttl_ms;

    return ttl_ms == KV_TTL_NONE ? 0 : ttl_ms;
}

/** Makes a put expire ttl_ms after now_ms, which is a result of kvi_lsm_now_ms(). */
static inline void kvi_api_set_expiry(const kvi_api_store *s, kvi_lsm_op *put, uint64_t ttl_ms,
                                      int64_t now_ms)
{
    KVI_ASSERT(ttl_ms > 0 && ttl_ms <= KV_TTL_MAX);
    put->kind = KVI_KIND_PUT_EXPIRING;
    put->expires_ms = kvi_lsm_expiry_after(s->lsm, now_ms, ttl_ms);
}

/** Returns the expiry of a value that is put now; 0: it has none. */
static inline int64_t kvi_api_new_expiry(const kv *db, const kv_op *op)
{
    uint64_t ttl_ms = kvi_api_ttl(db, op);
    kvi_lsm_op put = {.expires_ms = 0};

    if (ttl_ms > 0)
        kvi_api_set_expiry(db->store, &put, ttl_ms, kvi_lsm_now_ms(db->store->lsm));
    return put.expires_ms;
}

#endif
