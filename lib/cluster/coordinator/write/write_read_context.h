/*
 * Reads the versions that a delete without a context replaces, from r replicas.
 *
 * If there are none, the delete succeeds without writing. A tombstone replaces only the versions
 * that its context covers, so with an empty context it would have no effect. The read can miss an
 * acknowledged write if r + w <= n, or if only a fallback replica has the write, but the tombstone
 * would not delete that write either. A write that is still in progress is concurrent, so either
 * order is correct.
 *
 * If any version is found, even only tombstones, the delete is written to w replicas, because
 * another replica may still hold the versions that these tombstones replaced.
 *
 * A last-write-wins delete reads nothing and is always written, because its stamp also wins over
 * versions that this node does not know.
 */
#ifndef KVI_COORDINATOR_WRITE_READ_CONTEXT_H
#define KVI_COORDINATOR_WRITE_READ_CONTEXT_H

#include "cluster/coordinator/write/write_request.h"

#define KVI_CONTEXT_READS_MAX 64u /* concurrent reads for a batch with deletes */

/** The reads of one write. The owner zeroes it before use. */
typedef struct kvi_context_read {
    kvi_job *job;
    uint32_t pending; /* reads in progress, which point to this struct */
    uint32_t next;    /* index of the next item to read */
    int err;
    uint8_t answered, primaries; /* replicas, and primaries, that have answered the last read */
} kvi_context_read;

static inline bool kvi_context_read_is_needed(const kvi_write_request *r)
{
    for (uint32_t i = 0; i < r->count; i++)
        if (r->items[i].needs_read)
            return r->kind != KVI_WRITE_FINISH;
    return false;
}

/** Starts further reads, and checks for their end. KVI_PENDING: the job is woken later. KV_OK: the
 *  items have their contexts, and those with nothing to delete are removed; if a single delete was
 *  removed, `sealed` has the context for its answer. Any other result is the error of a read. */
int kvi_context_read_step(kvi_context_read *read, kvi_write_request *r, kvi_buf *sealed)
    KVI_NODISCARD;

#endif
