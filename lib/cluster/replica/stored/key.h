/*
 * Encodes and decodes the physical keys of a cluster node's store (lsm/keyspace.h).
 *
 * 1. Data: prefix of the keyspace, token big-endian, the user's key. So each partition is one
 *    contiguous range, and so are all keys with the same hash tag. The value is an object
 *    (vclock/object.h).
 * 2. Hints: prefix of KVI_KEYSPACE_HINTS, id of the node that the hint is for, big-endian, keyspace
 *    big-endian (4 bytes), token, the user's key. The hint refers to this node's object with that
 *    keyspace, token and key. The value is the time when the hint was made or last renewed (wall
 *    clock, ms) and the size of the object at that time, key included: 8 bytes little-endian each.
 * 3. Merkle trees: antientropy/tree_format.h. Generations: generations.h.
 * 4. A physical key with an empty user's key is the start of a range; kvi_key_end() turns it into
 *    the end.
 */
#ifndef KVI_REPLICA_KEY_H
#define KVI_REPLICA_KEY_H

#include "engine/lsm/keyspace.h"
#include "system/base/buf.h"
#include "system/base/hash.h"

#define KVI_KEY_HINT_VALUE_LEN 16u
#define KVI_KEY_HINT_BYTES_MAX (UINT64_C(1) << 40) /* a hint for a larger object is corrupt */

/** Returns true for a keyspace of users' data. Only such keyspaces have data keys. */
static inline bool kvi_key_holds_data(uint32_t space)
{
    return space == KVI_KEYSPACE_DEFAULT || space >= KVI_KEYSPACE_PLACED_NAMED;
}

/** Returns the hash that identifies a key in hash tables in memory. Unlike the token, it differs
 *  between the keys of one hash tag. */
static inline uint64_t kvi_key_hash(uint32_t space, uint64_t token, kvi_slice key)
{
    return kvi_hash64(key.data, key.len, token ^ space);
}

/** The most bytes that precede the user's key in a data key. */
#define KVI_KEY_HEAD_MAX (KVI_KEYSPACE_PREFIX_MAX + 8u)

/** Makes a data key in place, by writing its prefix and token before the user's key. The
 *  KVI_KEY_HEAD_MAX bytes before `key` must be writable. */
kvi_slice kvi_key_data_before(uint8_t *key, size_t key_len, uint32_t space, uint64_t token);

/** These two functions append a data key or a hint's key to out, which belongs to the caller. After
 *  KV_ENOMEM, out is unchanged. */
int kvi_key_data(kvi_buf *out, uint32_t space, uint64_t token, kvi_slice key) KVI_NODISCARD;
int kvi_key_hint(kvi_buf *out, uint64_t owner, uint32_t space, uint64_t token, kvi_slice key)
    KVI_NODISCARD;

/** Appends the common prefix of all hints for owner to out. KV_ENOMEM. */
int kvi_key_hints_of(kvi_buf *out, uint64_t owner) KVI_NODISCARD;

/** Sets out to the key under which a partition's Merkle tree is stored. KV_ENOMEM. */
int kvi_key_tree(kvi_buf *out, uint32_t space, uint32_t partition) KVI_NODISCARD;
/** Sets out to the key under which a partition's tombstone generation is stored. KV_ENOMEM. */
int kvi_key_generation(kvi_buf *out, uint32_t partition) KVI_NODISCARD;
/** Replaces out with the key under which the redundant copy of a partition's tombstone generation
 *  is stored: the prefix of KVI_KEYSPACE_COPIES, then the generation's key. KV_ENOMEM. */
int kvi_key_generation_copy(kvi_buf *out, uint32_t partition) KVI_NODISCARD;

/** Turns a prefix into the end of its range: the least key that is greater than all keys with that
 *  prefix. `bytes` begins with the prefix of a keyspace. Allocates nothing. */
void kvi_key_end(kvi_buf *bytes);

/** Sets [from, to) to the range of the data after (token_from, key_after), up to the last key of
 *  token_to. If key_after is empty, the range starts with the first key of token_from.
 *  KV_ENOMEM. */
int kvi_key_range(kvi_buf *from, kvi_buf *to, uint32_t space, uint64_t token_from,
                  kvi_slice key_after, uint64_t token_to) KVI_NODISCARD;

/** These two functions decode the physical key of an object or of a hint. *key borrows from
 *  `physical`. KV_ECORRUPT: the key is of another kind. */
int kvi_key_parse_data(kvi_slice physical, uint32_t *space, uint64_t *token, kvi_slice *key)
    KVI_NODISCARD;
int kvi_key_parse_hint(kvi_slice physical, uint64_t *owner, uint32_t *space, uint64_t *token,
                       kvi_slice *key) KVI_NODISCARD;

int kvi_key_parse_tree(kvi_slice physical, uint32_t *space, uint32_t *partition) KVI_NODISCARD;
int kvi_key_parse_generation(kvi_slice physical, uint32_t *partition) KVI_NODISCARD;

/** These two functions encode and decode the value of a hint. KV_ECORRUPT: the value is
 *  malformed. */
void kvi_key_hint_value(uint8_t value[KVI_KEY_HINT_VALUE_LEN], int64_t made_ms, uint64_t bytes);
int kvi_key_parse_hint_value(kvi_slice value, int64_t *made_ms, uint64_t *bytes) KVI_NODISCARD;

#endif
