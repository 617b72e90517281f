/*
 * Converts an entry of a dump (dump_stream.h) to a write. The entry has an expiry time, which a
 * standalone store uses unchanged. A put in a cluster needs a time to live instead, which is
 * computed by the cluster's clock.
 *
 * Any thread.
 */
#ifndef KVI_API_LOAD_ENTRY_H
#define KVI_API_LOAD_ENTRY_H

#include "api/dump/dump_stream.h"
#include "api/key_op.h"

/** The most puts or gets of a load that are in flight at the same time. */
#define KVI_LOAD_WINDOW 256u

/** Returns the current time of the clock by which the store's values expire. */
static inline int64_t kvi_load_now_ms(const kvi_api_store *s)
{
    return s->traits.in_cluster ? kvi_node_stats_cluster_ms(&s->figures, s->env.clock)
                                : kvi_lsm_date_ms(s->lsm, kvi_lsm_now_ms(s->lsm));
}

static inline bool kvi_load_has_expired(const kvi_dump_entry *e, int64_t now_ms)
{
    return e->expires_ms != 0 && e->expires_ms <= now_ms;
}

/** Converts a dump entry to a put for the engine. `key` is the entry's physical key. */
static inline kvi_lsm_op kvi_load_lsm_op(const kvi_api_store *s, const kvi_dump_entry *e,
                                         kvi_slice key)
{
    kvi_lsm_op put = {KVI_KIND_PUT, key, e->value, 0};

    if (e->expires_ms != 0) {
        put.kind = KVI_KIND_PUT_EXPIRING;
        put.expires_ms = kvi_lsm_expiry_at(s->lsm, e->expires_ms);
    }
    return put;
}

/** Makes the options of a put in a cluster. Returns false if the entry has expired. */
static inline bool kvi_load_put_op(const kvi_api_store *s, const kvi_dump_entry *e, kv_op *op)
{
    int64_t now_ms = kvi_load_now_ms(s);

    *op = (kv_op)KV_OP_INIT;
    op->ttl_ms = KV_TTL_NONE;
    if (kvi_load_has_expired(e, now_ms))
        return false;
    if (e->expires_ms != 0)
        op->ttl_ms = kvi_min_u64((uint64_t)(e->expires_ms - now_ms), KV_TTL_MAX);
    return true;
}

/** Counts the put of an entry in the statistics. */
static inline void kvi_load_count_put(kvi_api_store *s, const kvi_dump_entry *e)
{
    kvi_api_key_op ask = {KV_REQUEST_PUT, e->key, e->value, NULL};

    kvi_api_count_write(s, &ask);
}

#endif
