/*
 * Deduplicates writes that nodes of release 0.5.0 forward to this node. For each session of each
 * forwarding node (origin), this module keeps a *scoreboard*, a sliding bitmap of the sequence
 * numbers seen. It also keeps the answers that were given. So a repeated FORWARD gets the same
 * answer and is not executed again.
 *
 * 1. The scoreboard ends at the highest number checked so far. A sequence number is NEW at its
 *    first check, unless it is below the scoreboard. At later checks it is SEEN.
 * 2. Nothing is known of numbers BELOW the scoreboard, so these writes must not be executed. No
 *    origin still waits for such a write, because the numbers that an origin has in use always fit
 *    into one scoreboard.
 * 3. A scoreboard is evicted only when KVI_DEDUP_ORIGINS exist and a new one is needed. The victim
 *    is the least recently used one, provided that it has been idle for KVI_DEDUP_QUIET_NS.
 *    Otherwise writes of the new origin are refused (BELOW).
 * 4. At most KVI_DEDUP_ANSWERS answers with KVI_DEDUP_BYTES bytes are kept. The oldest are dropped
 *    first. That is safe: a later retransmission is then neither executed nor answered.
 *
 * The coordinator calls these functions. Their only effect is to allocate memory.
 */
#ifndef KVI_COORDINATOR_DEDUP_H
#define KVI_COORDINATOR_DEDUP_H

#include "cluster/wire/message.h"

#define KVI_DEDUP_NUMBERS  16384u /* sequence numbers tracked for each node that forwards writes */
#define KVI_DEDUP_ANSWERS  1024u  /* stored answers, of all origins together */
#define KVI_DEDUP_BYTES    (UINT32_C(4) << 20)
#define KVI_DEDUP_ORIGINS  8192u
#define KVI_DEDUP_QUIET_NS (10 * KVI_MINUTE_NS)

enum kvi_dedup_verdict { KVI_DEDUP_NEW = 1, KVI_DEDUP_SEEN, KVI_DEDUP_BELOW };

typedef struct kvi_dedup kvi_dedup;

int kvi_dedup_new(const kvi_mem *mem, kvi_dedup **out) KVI_NODISCARD;
/** Frees r, which may be NULL. */
void kvi_dedup_free(kvi_dedup *r);

/** Checks and records the sequence number of a FORWARD. If there is no memory to track a new
 *  origin, returns the verdict for a number that is too old (BELOW), so that the write is not
 *  executed. */
enum kvi_dedup_verdict kvi_dedup_check(kvi_dedup *r, uint64_t origin, uint64_t session_id,
                                       uint64_t seq, uint64_t now_ns);

/** Copies a slice to *at, and advances *at past it. Returns the copy. */
static inline kvi_slice kvi_dedup_copy(uint8_t **at, kvi_slice from)
{
    kvi_slice copy = {*at, from.len};

    if (from.len > 0)
        memcpy(*at, from.data, from.len);
    *at += from.len;
    return copy;
}

/** Stores a copy of an answer. Does nothing if there is no memory. */
void kvi_dedup_keep_answer(kvi_dedup *r, uint64_t origin, uint64_t session_id,
                           const kvi_wire_forward_answer *given);
/** Finds the stored answer to a forwarded write. Returns false if none was given yet, or it was
 *  dropped. The slices of *given are borrowed until the next call. */
bool kvi_dedup_find_answer(const kvi_dedup *r, uint64_t origin, uint64_t session_id, uint64_t seq,
                           kvi_wire_forward_answer *given);

#endif
