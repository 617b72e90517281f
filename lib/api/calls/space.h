/*
 * Keyspaces: maps each name to a key prefix and a policy, which are recorded in the store itself
 * (keyspace_format.h).
 *
 * 1. A record is written once and never changes. It is written atomically with the id counter by
 *    one conditional write, as durably as the store can. A drop deletes it in the same way,
 *    together with the keys.
 * 2. A keyspace is used only after its record is readable. The log preserves the order of writes,
 *    so after a crash no entry of a keyspace exists without its record.
 *
 * Any thread.
 */
#ifndef KVI_API_SPACE_H
#define KVI_API_SPACE_H

#include "api/layout.h"

/** The decoded record of a keyspace. */
typedef struct kvi_api_space_record {
    uint32_t id;
    uint64_t ttl_ms;
} kvi_api_space_record;

/** Reads the record of a keyspace at a sequence number, or its copy if damage or a salvage has
 *  taken the record. KV_ENOTFOUND: there is no such keyspace. */
int kvi_api_space_record_read(kvi_api_store *s, kvi_slice name, uint64_t seq,
                              kvi_api_space_record *out) KVI_NODISCARD;

/** Makes s->root the handle of the default keyspace. In a new store, records its policy. The engine
 *  is open. policy may be NULL. */
int kvi_api_space_open_default(kvi_api_store *s, const kv_policy *policy) KVI_NODISCARD;

/* The operations of a standalone store (layout.h). */
int kvi_api_ordered_space_open(kvi_api_store *s, const char *name, const kv_policy *policy,
                               kv **out) KVI_NODISCARD;
int kvi_api_ordered_space_drop(kvi_api_store *s, const char *name) KVI_NODISCARD;
int kvi_api_ordered_space_list(kvi_api_store *s, uint64_t seq, kvi_api_space_visit_fn *visit,
                               void *user) KVI_NODISCARD;

/** Reads the policy of the default keyspace. Fails like kvi_api_layout.space_list. */
int kvi_api_space_default_policy(kvi_api_store *s, kv_policy *out) KVI_NODISCARD;

/** Returns a handle for reading a listed keyspace. It is not closed, and does not prevent a
 *  drop. */
kv kvi_api_space_reader(kvi_api_store *s, const kvi_api_space_info *info);

/** Frees a handle made by kv_space(). */
void kvi_api_space_close(kv *space);

#endif
