/*
 * The format of a ring document, on disk and in messages: formats 1 to 7. All numbers are
 * little-endian.
 *
 *   head (72 bytes)
 *   from format 2 on: id of the last plan u64, 0 if there was none
 *   voter_count times   node id u64                          ascending; all are members
 *   member_count times  node id u64, weight u16, zone length u8, address length u8,
 *                       from format 2 on: wanted weight u16, state u8 (0, 1: lost, from format 3
 *                       on also 2: missed),
 *                       zone, address                        by node id, ascending
 *   space_count times   id u32, n u8, r u8, w u8, mode u8, conflict u8, name length u8, ttl_ms u64,
 *                       name                                 by id, ascending; 1 and "" come first
 *   2^bits times        owner: index of a member in the list above, u8 if there are at most 256
 *                       members, otherwise u16
 *   if has_target is 1, or 2 (reads have switched to the new owners; from format 2 on): the target
 *                       of the plan in progress, a document of the same epoch, which has a format
 *                       of its own
 *   checksum u64        XXH3-64 of all bytes before, seed 0
 *
 * Strings contain no 0 byte. A member has weight if and only if it owns a partition. Each document
 * has exactly one encoding: in the lowest format that can represent it, so that an older library
 * can read every document that it can understand. Format 3 is needed while a member is marked
 * `missed`, that is, was given up while absent. Format 4 is needed for a strong keyspace, which an
 * older library would serve as an AP one. Format 5 is needed after a split: the upper bits of the
 * `bits` byte count the splits, and the owners are ordered by place (kvi_ring_place()). Format 6 is
 * needed once a policy has changed, here or in the target: the top bit of the keyspace's mode is
 * then set. Format 7 is needed if the default keyspace has the mode KV_SERIALIZABLE; there is then
 * no other keyspace. Every later format will begin with magic and format and end with the checksum.
 */
#ifndef KVI_RING_RING_FORMAT_H
#define KVI_RING_RING_FORMAT_H

#include "system/base/base.h"

#define KVI_RING_MAGIC  UINT32_C(0x6772766b) /* "kvrg" */
#define KVI_RING_FORMAT 7u                   /* the newest format */

/* Offsets in the head. */
enum {
    KVI_RING_AT_MAGIC = 0,
    KVI_RING_AT_FORMAT = 4,
    KVI_RING_AT_UUID = 8,
    KVI_RING_AT_EPOCH = 24,
    KVI_RING_AT_TOKEN_SEED = 32,
    KVI_RING_AT_SECRET = 40,
    KVI_RING_AT_STAGE = 56,
    KVI_RING_AT_BITS = 57,
    KVI_RING_AT_VOTER_COUNT = 58,
    KVI_RING_AT_HAS_TARGET = 59,
    KVI_RING_AT_NEXT_SPACE = 60,
    KVI_RING_AT_MEMBER_COUNT = 64,
    KVI_RING_AT_SPACE_COUNT = 68,
    KVI_RING_HEAD_LEN = 72
};

#define KVI_RING_PLAN_LEN         8u
#define KVI_RING_VOTER_LEN        8u
/* Bytes of a member, not counting its strings and the fields that format 2 adds. */
#define KVI_RING_MEMBER_LEN       12u
#define KVI_RING_MEMBER_STATE_LEN 3u /* bytes of the fields that format 2 adds to a member */
#define KVI_RING_SPACE_LEN        18u
#define KVI_RING_CHECKSUM_LEN     8u

enum { KVI_RING_STATE_LOST = 1, KVI_RING_STATE_MISSED = 2 };

#define KVI_RING_SPLITS_SHIFT 5u    /* position of the split count in the `bits` byte */
#define KVI_RING_CHANGED_BIT  0x80u /* set in a keyspace's mode once its policy has changed */

/* The greatest epoch, far below the number at which adding one would wrap around. */
#define KVI_RING_EPOCH_MAX (UINT64_MAX / 2)

static inline size_t kvi_ring_owner_len(uint32_t member_count)
{
    return member_count <= 256 ? 1 : 2;
}

#endif
