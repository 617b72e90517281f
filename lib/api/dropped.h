/*
 * Finds out whether a keyspace was dropped. A standalone store refuses to drop a keyspace that is
 * in use (space_use.h), but a KV_SERIALIZABLE member does not know which keyspaces other nodes have
 * open. So if a read at such a member finds nothing, it checks whether the keyspace still exists.
 * Any thread.
 */
#ifndef KVI_API_DROPPED_H
#define KVI_API_DROPPED_H

#include "api/store.h"

#define KVI_API_MARKER_LEN 7u /* 2 bytes of prefix, the letter 'i' and the keyspace id */

/** Writes the physical key of the marker record, which exists as long as its keyspace does
 *  (keyspace_format.h). */
kvi_slice kvi_api_marker_key(uint8_t key[KVI_API_MARKER_LEN], uint32_t space);

/** Returns whether another node may drop this keyspace. */
static inline bool kvi_api_may_be_dropped(const kv *db)
{
    return KVI_UNLIKELY(db->store->traits.others_drop_spaces) && db->space != KVI_KEYSPACE_DEFAULT;
}

/** Checks that db's keyspace was not dropped before the snapshot seq. Returns KV_OK, KV_ENOENT, or
 *  the error of a read. memory_only is as in kvi_lsm_get. */
int kvi_api_check_not_dropped(const kv *db, uint64_t seq, uint8_t memory_only) KVI_NODISCARD;

/** Returns the error code for a read that has found nothing in a snapshot: KV_ENOTFOUND, unless
 *  kvi_api_check_not_dropped() fails. */
KVI_NODISCARD static inline int kvi_api_not_found(const kv *db, uint64_t seq, uint8_t memory_only)
{
    int err = kvi_api_may_be_dropped(db) ? kvi_api_check_not_dropped(db, seq, memory_only) : KV_OK;

    return err ? err : KV_ENOTFOUND;
}

#endif
