/*
 * The tag of an entry combines the sequence number of the write with its kind: sequence << 8 |
 * kind. Entries are sorted by key, then by tag in descending order, so the newest entry of a key
 * comes first.
 */
#ifndef KVI_SSTABLE_TAG_H
#define KVI_SSTABLE_TAG_H

#include "system/base/slice.h"

/** Kinds are part of all file formats. New ones may be added, but existing numbers never change. */
enum kvi_kind {
    KVI_KIND_DELETE = 1,
    KVI_KIND_PUT = 2,
    /* The value begins with the expiry time: 8 bytes little-endian, ms since 1970 UTC. */
    KVI_KIND_PUT_EXPIRING = 3,
    /* Only in the write-ahead log: deletes all keys in [key, value). */
    KVI_KIND_DELETE_RANGE = 4
};

#define KVI_SEQ_MAX       ((UINT64_C(1) << 56) - 1)
#define KVI_EXPIRES_LEN   8
/** Greater than every tag with this sequence number. Seeking to it finds the newest entry at or
 *  before seq. */
#define KVI_TAG_SEEK(seq) ((seq) << 8 | 0xff)
#define KVI_TAG_NEWEST    UINT64_MAX

static inline uint64_t kvi_tag(uint64_t seq, enum kvi_kind kind)
{
    return seq << 8 | (uint64_t)kind;
}

static inline uint64_t kvi_tag_seq(uint64_t tag)
{
    return tag >> 8;
}

static inline unsigned kvi_tag_kind(uint64_t tag)
{
    return (unsigned)(tag & 0xff);
}

/** Returns whether kind is valid for an entry in a memtable or a table. */
static inline bool kvi_kind_known(unsigned kind)
{
    return kind >= KVI_KIND_DELETE && kind <= KVI_KIND_PUT_EXPIRING;
}

/** Compares two entries in sort order. */
static inline int kvi_entry_cmp(kvi_slice a_key, uint64_t a_tag, kvi_slice b_key, uint64_t b_tag)
{
    int c = kvi_slice_cmp(a_key, b_key);

    if (c)
        return c;
    return (a_tag < b_tag) - (a_tag > b_tag);
}

#endif
