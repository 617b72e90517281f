/*
 * The prefix of physical keys, by which several keyspaces share one engine. All data, of users and
 * of the store itself, is in some keyspace, so one write can be atomic across all of them.
 *
 * 1. A physical key is the keyspace's prefix followed by a key of that keyspace. No prefix begins
 *    with another, and prefixes have the order of the ids, so each keyspace is one contiguous
 *    range. No prefix begins with 0xff, so each range has an upper bound.
 * 2. The prefix of ids 0 to 239 is that byte. The prefix of a higher id is 0xf0 + (n - 1), followed
 *    by the n bytes of the id, big-endian, the first of them not zero.
 * 3. Keyspace 0 has the store's own records, and 1 is the default keyspace. In a standalone store,
 *    named keyspaces follow from 2. In a cluster node, 2 has hints, 3 Merkle trees, 4 generations,
 *    5 the reports of members (tombstones/reports.h), 6 the copy of a KV_SERIALIZABLE cluster's
 *    data and 7 its log (commits/commit_format.h), 8 to 15 are reserved for replication, and named
 *    keyspaces follow from 16. An id is never reused.
 * 4. Keyspace KVI_KEYSPACE_COPIES has a second copy of each record of keyspace 0 that is needed to
 *    open the store or a keyspace, and of each generation (replica/stored/generations.h). A record
 *    and its copy never share a block or an encrypted page, so damage in one place leaves one of
 *    them. Below level 0, the keyspace of the copies has tables of its own, because a table that
 *    mixed copies with other keys would span almost the whole key range.
 */
#ifndef KVI_LSM_KEYSPACE_H
#define KVI_LSM_KEYSPACE_H

#include <stddef.h>
#include <stdint.h>

#include "system/base/bytes.h"
#include "system/base/slice.h"

#define KVI_KEYSPACE_OWN          0u
#define KVI_KEYSPACE_DEFAULT      1u
#define KVI_KEYSPACE_NAMED        2u /* first id of a named keyspace in a standalone store */
#define KVI_KEYSPACE_HINTS        2u /* only in a cluster node */
#define KVI_KEYSPACE_TREES        3u
#define KVI_KEYSPACE_GENERATIONS  4u
#define KVI_KEYSPACE_HOLDERS      5u
#define KVI_KEYSPACE_SERIAL       6u
#define KVI_KEYSPACE_COMMITS      7u
#define KVI_KEYSPACE_PLACED_NAMED 16u
#define KVI_KEYSPACE_COPIES       UINT32_MAX

/* A key in keyspace 0 that identifies a cluster node's store: every such store has it, and no other
 * does. */
#define KVI_KEYSPACE_NODE 'I'

/* Bytes of the version that ends each value of KVI_KEYSPACE_SERIAL. */
#define KVI_KEYSPACE_VERSION_LEN 8u

/* Highest keyspace id whose key prefix is just that one byte. */
#define KVI_KEYSPACE_BYTE_MAX   239u
/* If the id takes n bytes, the key prefix's first byte is KVI_KEYSPACE_LONG + (n - 1). */
#define KVI_KEYSPACE_LONG       0xf0u
#define KVI_KEYSPACE_PREFIX_MAX 5u

/** Writes the prefix of id to p, which has KVI_KEYSPACE_PREFIX_MAX bytes. Returns its length. */
static inline size_t kvi_keyspace_put_prefix(uint8_t *p, uint32_t id)
{
    size_t n = 1;

    if (id <= KVI_KEYSPACE_BYTE_MAX) {
        p[0] = (uint8_t)id;
        return 1;
    }
    while (n < sizeof id && id >> (8 * n) != 0)
        n++;
    p[0] = (uint8_t)(KVI_KEYSPACE_LONG + (n - 1));
    for (size_t i = 0; i < n; i++)
        p[1 + i] = (uint8_t)(id >> (8 * (n - 1 - i)));
    return 1 + n;
}

/** Returns the keyspace of a complete physical key. */
static inline uint32_t kvi_keyspace_id(kvi_slice key)
{
    const uint8_t *p = kvi_slice_bytes(key);
    size_t n = p[0] < KVI_KEYSPACE_LONG ? 0 : (size_t)(p[0] - KVI_KEYSPACE_LONG) + 1;
    uint32_t id = n ? 0 : p[0];

    for (size_t i = 1; i <= n; i++)
        id = id << 8 | p[i];
    return id;
}

/** Returns the length of a physical key's prefix, or that of the whole key if it ends within the
 *  prefix. */
static inline size_t kvi_keyspace_prefix_len(kvi_slice key)
{
    uint8_t first = key.len > 0 ? *kvi_slice_bytes(key) : 0;
    size_t len = first < KVI_KEYSPACE_LONG ? 1 : 2 + (size_t)(first - KVI_KEYSPACE_LONG);

    return len < key.len ? len : key.len;
}

/** Returns whether a key belongs to KVI_KEYSPACE_COPIES. No other prefix begins with these
 *  bytes. */
static inline bool kvi_keyspace_is_copy(kvi_slice key)
{
    const uint8_t *p = kvi_slice_bytes(key);

    return key.len >= KVI_KEYSPACE_PREFIX_MAX && p[0] == KVI_KEYSPACE_LONG + 3 && p[1] == 0xff &&
           p[2] == 0xff && p[3] == 0xff && p[4] == 0xff;
}

/** Returns whether a key is in one of the two keyspaces whose records have a second copy in
 *  KVI_KEYSPACE_COPIES: KVI_KEYSPACE_OWN and `other`. */
static inline bool kvi_keyspace_has_copies(kvi_slice key, uint8_t other)
{
    const uint8_t *p = kvi_slice_bytes(key);

    return key.len > 0 && (*p == KVI_KEYSPACE_OWN || *p == other);
}

/** Removes the version from a value of KVI_KEYSPACE_SERIAL, and sets *seq to that version. The
 *  version is stored because the engine's own sequence numbers differ between the members. Changes
 *  nothing if the value is too short, as after a read that has asked for no data. */
static inline void kvi_keyspace_take_version(kvi_slice *value, uint64_t *seq)
{
    if (value->len < KVI_KEYSPACE_VERSION_LEN)
        return;
    value->len -= KVI_KEYSPACE_VERSION_LEN;
    *seq = kvi_get_u64(kvi_slice_bytes(*value) + value->len);
}

/** Returns the physical key of KVI_KEYSPACE_NODE, or that of its copy. */
static inline kvi_slice kvi_keyspace_node_key(bool copy)
{
    static const uint8_t own[] = {KVI_KEYSPACE_OWN, KVI_KEYSPACE_NODE};
    static const uint8_t copied[] = {KVI_KEYSPACE_LONG + 3, 0xff, 0xff, 0xff, 0xff,
                                     KVI_KEYSPACE_NODE};

    return copy ? kvi_slice_of(copied, sizeof copied) : kvi_slice_of(own, sizeof own);
}

#endif
