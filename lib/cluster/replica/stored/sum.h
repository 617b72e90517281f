/*
 * The sum of a set of objects: the sum, modulo 2^128, of a hash of each object's physical key and
 * bytes. So when an object changes, the new sum of the set follows from the old and the new object
 * alone; the sum of a range is the sum of its parts, however it is divided; and the order of
 * changes does not matter. (Bellare, Micciancio, "A new paradigm for collision-free hashing", 1997;
 * Meyer, "Range-based set reconciliation", arXiv 2212.13567.)
 *
 * Equal objects have equal bytes (vclock/object.h), so replicas with the same objects have equal
 * sums. Without the seed it is infeasible to construct different sets with the same sum, so the
 * seed is a secret of the cluster.
 *
 * The functions have no side effects.
 */
#ifndef KVI_REPLICA_SUM_H
#define KVI_REPLICA_SUM_H

#include "system/base/hash.h"

typedef struct kvi_sum {
    uint64_t low, high;
} kvi_sum;

static inline kvi_sum kvi_sum_add(kvi_sum a, kvi_sum b)
{
    kvi_sum s = {a.low + b.low, a.high + b.high};

    s.high += s.low < a.low;
    return s;
}

static inline kvi_sum kvi_sum_sub(kvi_sum a, kvi_sum b)
{
    kvi_sum s = {a.low - b.low, a.high - b.high};

    s.high -= a.low < b.low;
    return s;
}

static inline bool kvi_sum_eq(kvi_sum a, kvi_sum b)
{
    return a.low == b.low && a.high == b.high;
}

/** Returns true for the checksum of an empty set of objects. Other sets have this checksum with
 *  negligible probability. */
static inline bool kvi_sum_none(kvi_sum s)
{
    return s.low == 0 && s.high == 0;
}

/** Returns the part of an object's hash sum that depends on its key alone. */
static inline uint64_t kvi_sum_key_seed(uint64_t seed, kvi_slice physical)
{
    return kvi_hash64(physical.data, physical.len, seed);
}

/** Returns the checksum of a set with one object, or that of the empty set if `object` is empty. */
static inline kvi_sum kvi_sum_with(uint64_t key_seed, kvi_slice object)
{
    uint64_t hash[2] = {0, 0};

    if (object.len > 0)
        kvi_hash128(object.data, object.len, key_seed, hash);
    return (kvi_sum){hash[0], hash[1]};
}

static inline kvi_sum kvi_sum_of(uint64_t seed, kvi_slice physical, kvi_slice object)
{
    return kvi_sum_with(kvi_sum_key_seed(seed, physical), object);
}

#endif
