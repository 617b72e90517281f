/*
 * Lets the clients of the swarm submit the batches and scans for which they otherwise block.
 */
#ifndef KVT_SIM_SWARM_SUBMITTED_H
#define KVT_SIM_SWARM_SUBMITTED_H

#include "kv_sim.h"
#include "support/awaited.h"

static inline void swarm_run_briefly(void *sim)
{
    kv_sim_run(sim, KVI_MS_NS);
}

/** dice: any number. If it is even, the calls below block. */
static inline kvt_awaited swarm_awaited(kv_sim *sim, kv *db, uint64_t dice)
{
    return (kvt_awaited){.db = dice % 2 ? db : NULL,
                         .step = swarm_run_briefly,
                         .user = sim,
                         .limit = dice / 2 % 4,
                         .result = KV_RESULT_INIT};
}

/** The result is in a->result, and holds no memory. */
static inline int swarm_commit_batch(kvt_awaited *a, kv_batch *batch, const kv_op *op)
{
    return a->db ? kvt_await_batch(a, batch, op) : kv_batch_commit(batch, op, &a->result);
}

/** Returns the next entry, by a submitted or a blocking call. Call it until it fails. */
static inline int swarm_next_entry(kvt_awaited *a, kv_iter *it, kv_entry *e)
{
    return a->db ? kvt_await_entry(a, it, KV_REQUEST_NEXT, e) : kv_iter_next(it, e);
}

static inline int swarm_previous_entry(kvt_awaited *a, kv_iter *it, kv_entry *e)
{
    return a->db ? kvt_await_entry(a, it, KV_REQUEST_PREV, e) : kv_iter_prev(it, e);
}

#endif
