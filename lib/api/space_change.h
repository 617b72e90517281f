/*
 * The writes that create and drop a keyspace of a KV_SERIALIZABLE cluster (keyspace_format.h, 4).
 * Their conditions make them safe whatever their caller has read, so a member can run them for a
 * client that it does not trust. Pure.
 */
#ifndef KVI_API_SPACE_CHANGE_H
#define KVI_API_SPACE_CHANGE_H

#include "api/check.h"
#include "api/dropped.h"
#include "api/serial_ops.h"

/** The decoded record of a keyspace. */
typedef struct kvi_api_space_record {
    uint32_t id;
    uint64_t ttl_ms;
} kvi_api_space_record;

#define KVI_API_OWN_KEY_MAX (3u + KVI_API_NAME_MAX)

/** Writes the physical key of a record or, without a name, of the id counter. what: its letter. */
kvi_slice kvi_api_own_key(uint8_t key[KVI_API_OWN_KEY_MAX], char what, kvi_slice name);

kvi_slice kvi_api_space_record_encode(uint8_t value[KVI_KEYSPACE_RECORD_LEN],
                                      const kvi_api_space_record *r);
/** Returns false unless the bytes are the record of a named keyspace. */
bool kvi_api_space_record_decode(kvi_slice value, kvi_api_space_record *out) KVI_NODISCARD;

/** `writes` points into the rest, so the struct stays in place. */
typedef struct kvi_api_space_change {
    kvi_api_writes writes;
    kvi_lsm_op ops[3];
    uint8_t record_key[KVI_API_OWN_KEY_MAX], counter_key[KVI_API_OWN_KEY_MAX];
    uint8_t marker[KVI_API_MARKER_LEN], bounds[2][KVI_API_PREFIX_MAX];
    uint8_t record[KVI_KEYSPACE_RECORD_LEN], counters[2][KVI_KEYSPACE_COUNTER_LEN];
} kvi_api_space_change;

/** Makes the writes of a creation. They fail with KV_ECONFLICT unless the name is free and the id
 *  is the next one. */
void kvi_api_space_creation(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r);
/** Makes the writes of a drop. They fail with KV_ENOENT if the keyspace was dropped already. */
void kvi_api_space_removal(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r);

#endif
