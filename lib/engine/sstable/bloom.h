/*
 * A blocked Bloom filter. All bits of a key are in one line of 64 bytes, so a lookup costs one
 * cache miss (Putze, Sanders, Singler, "Cache-, Hash- and Space-Efficient Bloom Filters", 2007,
 * section 3). Pure; any thread.
 *
 * The caller computes the 64-bit hash of a key once for all tables. The upper half of the hash
 * selects the line (multiply-shift). The lower half gives the probes by double hashing (Kirsch,
 * Mitzenmacher, "Less Hashing, Same Performance", 2006): with h = the lower half and d = (h rotated
 * right by 17) | 1, probe i is the top 9 bits of the 32-bit number h + i * d. Bit b of a line is
 * bit b % 8 of its byte b / 8. With 10 bits per key, about 1 % of absent keys are false positives.
 */
#ifndef KVI_SSTABLE_BLOOM_H
#define KVI_SSTABLE_BLOOM_H

#include "system/base/buf.h"

#define KVI_SST_BLOOM_BITS       10u /* bits per key */
#define KVI_SST_BLOOM_PROBES     6u
#define KVI_SST_BLOOM_PROBES_MAX 30u /* most probes that a stored filter may have */

/** Builds the payload of the filter block from the hashes of all keys. Replaces the content of
 *  out. */
int kvi_sst_bloom_build(const uint64_t *hashes, size_t count, kvi_buf *out) KVI_NODISCARD;

typedef struct kvi_sst_bloom {
    const uint8_t *lines; /* borrowed */
    uint32_t line_count;
    uint32_t probes;
} kvi_sst_bloom;

/** Opens a payload, which is borrowed. KV_ECORRUPT: it is not a valid filter; the caller, which
 *  knows the file, sets the thread's error detail. */
int kvi_sst_bloom_open(kvi_slice payload, kvi_sst_bloom *out) KVI_NODISCARD;

/** Returns the number of the line that has the bits of this hash (multiply-shift). */
static inline uint32_t kvi_sst_bloom_line(uint64_t hash, uint32_t line_count)
{
    return (uint32_t)(((hash >> 32) * line_count) >> 32);
}

/** Returns false if the key is definitely absent. */
bool kvi_sst_bloom_may_have(const kvi_sst_bloom *b, uint64_t hash);

#endif
