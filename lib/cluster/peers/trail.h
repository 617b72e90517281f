/*
 * The trail of a node: the epochs and checksums of its last ring documents, each of which descends
 * from the one before. Two nodes share a history if the last entry of either trail occurs in the
 * other trail. Otherwise their histories have forked (membership/history.c).
 *
 * A trail is a list of entries, u64 epoch and u64 checksum, in ascending order of epochs. An epoch
 * between two entries was skipped (decisions/skip.h).
 *
 * 1. An envelope begins with a HISTORY, unless the receiver's session is known to have the same
 *    ring document as the sender. So requests carry no HISTORY while the ring does not change.
 * 2. A HISTORY has the sender's last entry. If the receiver may be behind, the HISTORY also has a
 *    few entries before the last one, and the entries around the epoch that the receiver last
 *    reported.
 * 3. A HISTORY that precedes a whole ring document has all entries that the receiver lacks.
 *
 * Pure: any thread.
 */
#ifndef KVI_PEERS_TRAIL_H
#define KVI_PEERS_TRAIL_H

#include "cluster/wire/message.h"
#include "system/base/bytes.h"

/** A receiver that may have an older ring document is sent this many of the newest entries of the
 *  ring's history. */
#define KVI_TRAIL_RECENT      4u
/* The most bytes that a HISTORY message adds to an envelope, unless the envelope carries a whole
 * ring document. */
#define KVI_TRAIL_MESSAGE_MAX ((KVI_TRAIL_RECENT + 3) * KVI_WIRE_TRAIL_ENTRY_LEN)

typedef struct kvi_trail_entry {
    uint64_t epoch, checksum;
} kvi_trail_entry;

enum kvi_trail_verdict {
    /* Both nodes have the same history of ring documents, as far back as they remember. */
    KVI_TRAIL_SAME,
    KVI_TRAIL_FORKED,
    KVI_TRAIL_UNKNOWN /* the available entries are not enough to decide */
};

static inline size_t kvi_trail_count(kvi_slice trail)
{
    return trail.len / KVI_WIRE_TRAIL_ENTRY_LEN;
}

static inline kvi_trail_entry kvi_trail_at(kvi_slice trail, size_t i)
{
    const uint8_t *p = kvi_slice_bytes(trail) + i * KVI_WIRE_TRAIL_ENTRY_LEN;

    return (kvi_trail_entry){kvi_get_u64(p), kvi_get_u64(p + 8)};
}

static inline kvi_trail_entry kvi_trail_last(kvi_slice trail)
{
    return kvi_trail_at(trail, kvi_trail_count(trail) - 1);
}

static inline kvi_slice kvi_trail_part(kvi_slice trail, size_t first, size_t end)
{
    return kvi_slice_of(kvi_slice_bytes(trail) + first * KVI_WIRE_TRAIL_ENTRY_LEN,
                        (end - first) * KVI_WIRE_TRAIL_ENTRY_LEN);
}

size_t kvi_trail_count_until(kvi_slice trail, uint64_t epoch);

/** Checks whether a ring document occurs in a history of documents. KVI_TRAIL_UNKNOWN: the history
 *  does not cover the document's epoch. */
enum kvi_trail_verdict kvi_trail_find(kvi_slice trail, kvi_trail_entry document);

/** Returns the HISTORY message for a receiver that was last seen at ring epoch `shown` (0:
 *  unknown). The message borrows from `trail`, which must not be empty. `whole` says that a full
 *  ring document follows the message. */
kvi_wire_history kvi_trail_message(kvi_slice trail, uint64_t shown, bool whole);

/** Compares this node's history of ring documents, which must not be empty, with the HISTORY
 *  message of another node of the same cluster. */
enum kvi_trail_verdict kvi_trail_judge(kvi_slice trail, const kvi_wire_history *other);

#endif
