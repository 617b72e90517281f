/*
 * Converts a kv_range to physical keys of a standalone store, for iterators and range deletes.
 *
 * Physical ranges always have a lower bound, inclusive, and an upper bound, exclusive, because a
 * keyspace has both.
 */
#ifndef KVI_API_RANGE_H
#define KVI_API_RANGE_H

#include "api/key.h"

/** The bounds of a range. physical.from and physical.to each point into one of the four kvi_api_key
 *  fields. */
typedef struct kvi_api_bounds {
    kvi_api_key from, to, prefix, prefix_end;
    kvi_lsm_bounds physical; /* from <= to */
} kvi_api_bounds;

/** Validates the `range` argument of a call on store s. range may be NULL. */
int kvi_api_check_range(const kvi_api_store *s, const kv_range *range) KVI_NODISCARD;
/** Checks the range of a range delete. KV_ENOTSUP: in a cluster, its prefix has no hash tag. */
int kvi_api_check_delete_range(const kvi_api_store *s, const kv_range *range) KVI_NODISCARD;
/** Checks that the keys of a range are adjacent on disk. KV_ENOTSUP: the store hashes its keys, and
 *  the range is not a whole keyspace. verb names the refused call in the error detail. */
int kvi_api_check_stored_range(const kvi_api_store *s, const kv_range *range, const char *verb)
    KVI_NODISCARD;
/** Checks the range of an iterator, which may have a transaction. */
int kvi_api_check_iter_range(const kvi_api_store *s, const kv_range *range) KVI_NODISCARD;

/** Intersects [from, to) with the prefix and the keyspace. range NULL: the whole keyspace. On
 *  success the caller deinits b. Fails with KV_ENOMEM. */
int kvi_api_bounds_init(kvi_api_bounds *b, const kv *space, const kv_range *range) KVI_NODISCARD;
void kvi_api_bounds_deinit(kvi_api_bounds *b, const kv *space);

#endif
