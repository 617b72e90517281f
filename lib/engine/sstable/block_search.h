/*
 * Searches an uncompressed payload without a cursor and without allocating. Pure; any thread.
 *
 * Malformed bytes cause KV_ECORRUPT, never an out-of-bounds read or an endless loop. The caller,
 * which knows the file, sets the thread's error detail. If the entries are not sorted, the result
 * is undefined.
 */
#ifndef KVI_SSTABLE_BLOCK_SEARCH_H
#define KVI_SSTABLE_BLOCK_SEARCH_H

#include "engine/sstable/block_entry.h"
#include "engine/sstable/tag.h"

/** The result of a search. If no entry was found, `at` equals the payload's entry count and the
 *  other fields are unset. */
typedef struct kvi_sst_position {
    uint32_t at;
    bool same_key; /* the entry has exactly the requested key */
    kvi_sst_entry entry;
} kvi_sst_position;

/** Finds the first entry at or after (key, tag). */
int kvi_sst_layout_search(const kvi_sst_layout *l, kvi_slice key, uint64_t tag,
                          kvi_sst_position *out) KVI_NODISCARD;

/** Finds the first entry of key with tag <= max_tag, and sets *found. tag and value are set only if
 *  there is one. value points into raw. */
int kvi_sst_block_get(kvi_slice raw, kvi_slice key, uint64_t max_tag, bool *found, uint64_t *tag,
                      kvi_slice *value) KVI_NODISCARD;

#endif
