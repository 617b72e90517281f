/*
 * The writes that create and drop a keyspace of a KV_SERIALIZABLE cluster (keyspace_format.h).
 * The writes carry conditions that keep them safe even if the caller has read wrong data. So a
 * member can run the writes for a client that it does not trust. The functions have no side
 * effects.
 */
#ifndef KVI_API_SPACE_CHANGE_H
#define KVI_API_SPACE_CHANGE_H

#include "api/check.h"
#include "api/dropped.h"
#include "api/layout.h"

/** The decoded record of a keyspace. */
typedef struct kvi_api_space_record {
    uint32_t id;
    uint64_t ttl_ms;
} kvi_api_space_record;

#define KVI_API_OWN_KEY_MAX (3u + KVI_API_NAME_MAX)

/** Writes the physical key of a keyspace's record or, if `name` is empty, of the counter of
 *  keyspace ids. `what` is the key's letter (keyspace_format.h). */
kvi_slice kvi_api_own_key(uint8_t key[KVI_API_OWN_KEY_MAX], char what, kvi_slice name);

kvi_slice kvi_api_space_record_encode(uint8_t value[KVI_KEYSPACE_RECORD_LEN],
                                      const kvi_api_space_record *r);
/** Decodes the stored record that describes a named keyspace. Returns false if `value` is no such
 *  record. */
bool kvi_api_space_record_decode(kvi_slice value, kvi_api_space_record *out) KVI_NODISCARD;

/** The writes that create or drop one keyspace. `writes` points into the other fields, so the
 *  struct must not move. */
typedef struct kvi_api_space_change {
    kvi_api_writes writes;
    kvi_lsm_op ops[3];
    uint8_t record_key[KVI_API_OWN_KEY_MAX], counter_key[KVI_API_OWN_KEY_MAX];
    uint8_t marker[KVI_API_MARKER_LEN], bounds[2][KVI_API_PREFIX_MAX];
    uint8_t record[KVI_KEYSPACE_RECORD_LEN], counters[2][KVI_KEYSPACE_COUNTER_LEN];
} kvi_api_space_change;

/* Most keyspace ids skipped when a keyspace is created after a restore from a backup. */
#define KVI_API_SPACE_SKIP_MAX (1u << 21)

/** Returns the id for a new keyspace, given the stored id counter, the counter's version (0: it was
 *  never written), and the position in the log at which both were read. A restore may have lost
 *  keyspaces of which clients still have handles. So the first creation after a restore skips many
 *  ids. */
uint32_t kvi_api_space_next_id(uint32_t counter, uint64_t version, uint64_t position);
/** Makes the writes that create a keyspace. They fail with KV_ECONFLICT if the name is taken, or if
 *  the stored id counter is not `counter`. `counter` must not exceed r->id. */
void kvi_api_space_creation(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r,
                            uint32_t counter);
/** Builds the writes that drop a keyspace. They fail with KV_ENOENT if the keyspace was dropped
 *  already. */
void kvi_api_space_removal(kvi_api_space_change *c, kvi_slice name, const kvi_api_space_record *r);

#endif
