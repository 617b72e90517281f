/*
 * The records that a standalone store keeps about its keyspaces, stored in keyspace 0
 * (lsm/keyspace.h).
 *
 * 1. The record of a keyspace: key 'n' and the name (empty for the default keyspace); value,
 *    little-endian: u8 version, u32 id, u64 default time to live in ms (0: none).
 * 2. The id counter: key 'c'; value: u8 version, u32 next id. If it is missing, the next id is 2.
 * 3. Each record has a copy under the same key in keyspace KVI_KEYSPACE_COPIES. Stores created by
 *    0.1.0a have no copies of their older records.
 * 4. A KV_SERIALIZABLE cluster has these records among its data, but no copies, and no record of
 *    the default keyspace. Each named keyspace also has a *marker*: key 'i' and the id, u32; no
 *    value.
 * 5. A KV_SERIALIZABLE cluster also keeps the *fences* of clients in keyspace 0
 *    (cluster/channel/channel.h): key 'f', the node id of the client and the id of its channel, u64
 *    each; no value, but an expiry.
 */
#ifndef KVI_API_KEYSPACE_FORMAT_H
#define KVI_API_KEYSPACE_FORMAT_H

#include "engine/lsm/keyspace.h"

#define KVI_KEYSPACE_RECORD_KEY  'n'
#define KVI_KEYSPACE_COUNTER_KEY 'c'
#define KVI_KEYSPACE_MARKER_KEY  'i'
#define KVI_KEYSPACE_FENCE_KEY   'f'

#define KVI_KEYSPACE_VERSION     1u
#define KVI_KEYSPACE_VERSION_AT  0u
#define KVI_KEYSPACE_ID_AT       1u
#define KVI_KEYSPACE_TTL_AT      5u
#define KVI_KEYSPACE_RECORD_LEN  13u
#define KVI_KEYSPACE_COUNTER_LEN 5u

#endif
