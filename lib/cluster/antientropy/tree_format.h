/*
 * The format of the Merkle trees that a node saves when it closes.
 *
 *   key   = prefix of KVI_KEYSPACE_TREES, keyspace u32, partition u32, both big-endian
 *   value = format u8, bits u8, depth u8, incarnation u32 of the session that closed, keys u64, and
 *           2^depth sums: low u64, high u64; numbers little-endian
 *
 * A saved tree matches the store only in the next session, whose incarnation is one higher. A
 * session that ends with a crash saves no trees. Then the next one finds trees of an earlier
 * session, and ignores them.
 */
#ifndef KVI_ANTIENTROPY_TREE_FORMAT_H
#define KVI_ANTIENTROPY_TREE_FORMAT_H

#define KVI_TREE_FORMAT 1u

enum {
    KVI_TREE_AT_FORMAT = 0,
    KVI_TREE_AT_BITS = 1,
    KVI_TREE_AT_DEPTH = 2,
    KVI_TREE_AT_INCARNATION = 3,
    KVI_TREE_AT_KEYS = 7,
    KVI_TREE_AT_SUMS = 15
};

#define KVI_TREE_SUM_LEN 16u

#endif
