/*
 * The registers on which this replica has voted since some moment. The set never omits one, but has
 * false positives, whose rate grows as it fills.
 *
 * Registers are identified by a hash with a secret seed (register.h). Runs on the node's owner
 * thread.
 */
#ifndef KVI_REPLICA_VOTE_LOG_H
#define KVI_REPLICA_VOTE_LOG_H

#include "system/base/base.h"

#define KVI_VOTE_LOG_BITS (UINT32_C(1) << 18)

/** A Bloom filter of the registers that were voted on, with one hash function. A zeroed struct is
 *  an empty filter. */
typedef struct kvi_vote_log {
    uint64_t words[KVI_VOTE_LOG_BITS / 64];
} kvi_vote_log;

static inline void kvi_vote_log_add(kvi_vote_log *log, uint64_t hash)
{
    log->words[hash % KVI_VOTE_LOG_BITS / 64] |= UINT64_C(1) << hash % 64;
}

static inline bool kvi_vote_log_may_have(const kvi_vote_log *log, uint64_t hash)
{
    return log->words[hash % KVI_VOTE_LOG_BITS / 64] >> hash % 64 & 1;
}

#endif
