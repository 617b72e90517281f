/*
 * The operations of a standalone store, for its table; layout.h has their contracts.
 */
#ifndef KVI_API_ORDERED_H
#define KVI_API_ORDERED_H

#include "api/layout.h"
#include "api/space_change.h"

/* ordered_layout.c */

void kvi_api_ordered_cancel(kvi_api_submitted *call);
int kvi_api_ordered_outcome(const kvi_api_submitted *call);
void kvi_api_ordered_deliver(kvi_api_submitted *call);

/* ordered_space.c and ordered_space_list.c */

/** Reads the record of a keyspace at a sequence number, or the record's redundant copy if damage or
 *  a salvage has destroyed the original. KV_ENOTFOUND: there is no such keyspace. */
int kvi_api_space_record_read(kvi_api_store *s, kvi_slice name, uint64_t seq,
                              kvi_api_space_record *out) KVI_NODISCARD;

/** Returns the time to live that a keyspace records for a policy, which may be NULL. */
static inline uint64_t kvi_api_space_ttl(const kv_policy *policy)
{
    return policy && policy->ttl_ms != KV_TTL_NONE ? policy->ttl_ms : 0;
}

/** If `policy` is not NULL, checks that the keyspace has that policy. Fails with KV_ECONFLICT. */
int kvi_api_space_check_policy(const kvi_api_space_record *r, kvi_slice name,
                               const kv_policy *policy) KVI_NODISCARD;
/** Checks that another keyspace may be created with this id. Fails with KV_ETOOBIG, or with the
 *  error of listing the keyspaces. */
int kvi_api_space_check_limit(kvi_api_store *s, uint32_t id) KVI_NODISCARD;
/** Returns KV_ENOENT, for the drop of a keyspace that does not exist. */
int kvi_api_space_missing_error(kvi_slice name) KVI_NODISCARD;

/** Makes s->root the handle of the default keyspace. In a new store, records its policy. The engine
 *  must be open. policy may be NULL. */
int kvi_api_space_open_default(kvi_api_store *s, const kv_policy *policy) KVI_NODISCARD;

int kvi_api_ordered_space_open(kvi_api_store *s, const char *name, const kv_policy *policy,
                               kv **out) KVI_NODISCARD;
int kvi_api_ordered_space_drop(kvi_api_store *s, const char *name) KVI_NODISCARD;
int kvi_api_ordered_space_list(kvi_api_store *s, const kv_snap *snap, kvi_api_space_visit_fn *visit,
                               void *user) KVI_NODISCARD;

/* ordered_batch.c */

int kvi_api_ordered_delete_range(const kv *db, const kv_range *range, const kv_op *op,
                                 kv_result *receipt) KVI_NODISCARD;

/** Deletes the keys of a range one by one, if that is cheaper than a range tombstone. Sets
 *  *last_seq to the sequence number that a sync must reach. KVI_AGAIN: nothing was written, and the
 *  caller must write a range tombstone. */
int kvi_api_ordered_delete_short(kvi_api_store *s, const kvi_lsm_bounds *b, bool synced,
                                 uint64_t *last_seq) KVI_NODISCARD;
extern const struct kvi_api_batch_ops kvi_api_ordered_batches;

#endif
