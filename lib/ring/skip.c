/*
 * Makes a document that skips epochs and keyspace ids; see the header for the contract.
 */
#include "ring/skip.h"

#include "base/check.h"
#include "ring/ring_impl.h"

int kvi_ring_skip(const kvi_ring *ring, uint64_t epoch, uint32_t next_space_id, kvi_ring **out)
{
    kvi_ring *made = NULL;
    int err = kvi_ring_copy(ring, epoch, &made);

    KVI_ASSERT(epoch >= ring->head.epoch && next_space_id >= ring->head.next_space_id);
    if (!err && ring->target)
        err = kvi_ring_continue_plan(ring, KV_OK, made, NULL, &made);
    if (err)
        return err;
    made->head.next_space_id = next_space_id;
    if (made->target)
        made->target->head.next_space_id = next_space_id;
    *out = made;
    return KV_OK;
}
