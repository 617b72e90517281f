/*
 * The lineage of a directory: a list of the last sessions that have written there. Each entry has
 * the session's end: the last of its sequence numbers that the directory contains. A node compares
 * its lineage with the watermarks that other members remember of it (identity/watermarks.h).
 *
 * A watermark names a session, and a sequence number of the engine up to which that session has
 * synced its writes.
 *
 * 1. A session enters the lineage before it sends its first watermark. Sessions that send none
 *    never enter. So sessions that reach no member, such as inspections of a backup, do not push
 *    out the old entries that reveal the directory's age.
 * 2. Before a session writes anything else, it records the end of the previous session. If a
 *    watermark is above the recorded end of its session, the directory lacks synced writes. A full
 *    list drops its oldest session, and keeps that session's end as `dropped`. The watermark of an
 *    unlisted session is compared with `dropped`.
 * 3. The era is a number that each open with KV_RESTORED raises. Watermarks of earlier eras prove
 *    nothing, because the operator has accepted the loss of writes.
 * 4. A session without a write-ahead log loses its last Paxos votes in a crash. It sets the flag
 *    `unlogged` before it votes, and clears the flag with its last write. If the next session finds
 *    the flag set, that session continues like one from a backup (repair/restored.h).
 *
 * The record: u8 version, u8 1 if a session without a log has not closed, u64 node id, u64 era, u64
 * end of the last session that was dropped, then u64 session id and u64 end of each session, the
 * oldest first.
 */
#ifndef KVI_IDENTITY_LINEAGE_H
#define KVI_IDENTITY_LINEAGE_H

#include "cluster/identity/record.h"
#include "cluster/wire/message.h"

#define KVI_LINEAGE_SESSIONS   8u
/* Most bytes of the encoded record. */
#define KVI_RECORD_LINEAGE_MAX (26u + 16u * KVI_LINEAGE_SESSIONS)

typedef struct kvi_lineage {
    uint64_t node_id, era;
    uint64_t dropped; /* last sequence number of the newest session evicted from the list, or 0 */
    /* A session without a write-ahead log may have cast Paxos votes, and has not closed cleanly. */
    bool unlogged;
    uint32_t count;
    struct kvi_lineage_session {
        uint64_t id;
        uint64_t end; /* last sequence number of the session; UINT64_MAX: not noted yet */
    } sessions[KVI_LINEAGE_SESSIONS];
} kvi_lineage;

/** Reads the lineage, the list of the directory's sessions. It is empty if there is no record. May
 *  wait for the disk. KV_ECORRUPT, KV_EIO, KV_ENOMEM. */
int kvi_lineage_read(kvi_lsm *lsm, const kvi_mem *mem, kvi_lineage *out) KVI_NODISCARD;

/** Encodes the lineage record into `out`, and returns its length. */
size_t kvi_lineage_encode(const kvi_lineage *l, uint8_t out[KVI_RECORD_LINEAGE_MAX]);

/** Begins the session of `id`, and records last_seq as the last sequence number of the previous
 *  session. The list of sessions starts empty if the node id has changed, or if the store is opened
 *  with KV_RESTORED (`restored`), which also begins a new era. */
void kvi_lineage_begin(kvi_lineage *l, const kvi_node_identity *id, uint64_t last_seq,
                       bool restored);

/** Appends the current session to the directory's list of sessions, unless it is the last one in
 *  the list already. */
void kvi_lineage_enter(kvi_lineage *l, uint64_t session_id);

/** Returns true if the directory lacks writes that this node once synced. w is this node's sync
 *  position as another member remembers it. */
bool kvi_lineage_lacks(const kvi_lineage *l, const kvi_wire_watermark *w);

#endif
