/*
 * Overlaps the disk reads of submitted requests; see execute.h for the contract.
 */
#include "api/ordered/execute.h"

/* A get may need a filter, an index and a data block in turn, in several tables. Without
 * kvi_os_file_ops.read_cached, the get never learns that these blocks have arrived, so the
 * prefetches for one call are limited. */
#define PREFETCHES_MAX 16u
/* Most queued calls whose data is prefetched at a time. */
#define READ_AHEAD     KVI_LSM_OPEN_KEYS_MAX

bool kvi_api_prefetch(kvi_api_submitted *call)
{
    const kv_snap *snap = call->op.snapshot;

    if (kvi_api_has_object(call)) {
        const kvi_api_object_ops *ops = kvi_api_object_of(call)->ops;

        return !ops->prefetch || ops->prefetch(call);
    }
    return !kvi_api_reads_key(call) ||
           kvi_lsm_prefetch(call->space.store->lsm, kvi_api_key_of(call),
                            snap ? snap->view.seq : KVI_LSM_SEQ_LATEST);
}

/** Selects the calls whose data will be prefetched, and marks them as running, so that no thread
 *  cancels them. Returns their number. In a store with workers, leaves out the gets that the
 *  stepping thread may still answer from memory. */
static size_t hold_calls(kvi_api_store *s, kvi_api_submitted **calls)
{
    size_t count = 0, seen = 0;

    kvi_os_mutex_lock(&s->calls.lock);
    KVI_LIST_EACH(l, &s->runner.waiting) {
        kvi_api_submitted *call = KVI_CONTAINER_OF(l, kvi_api_submitted, link);

        if (seen++ == READ_AHEAD)
            break;
        if (call->state == KVI_API_SUBMITTED_WAITING && call->ordered.prefetches < PREFETCHES_MAX &&
            (!s->offloads || kvi_list_empty(&call->ordered.candidate))) {
            call->state = KVI_API_SUBMITTED_RUNNING;
            calls[count++] = call;
        }
    }
    kvi_os_mutex_unlock(&s->calls.lock);
    return count;
}

void kvi_api_read_ahead(kvi_api_store *s)
{
    kvi_api_submitted *calls[READ_AHEAD];
    kvi_lsm_read reads[READ_AHEAD];
    size_t count = hold_calls(s, calls), keys = 0;

    for (size_t i = 0; i < count; i++)
        if (calls[i]->ordered.prefetches == 0 && kvi_api_reads_key(calls[i]))
            reads[keys++].key = kvi_api_key_of(calls[i]);
    if (keys > 0)
        kvi_lsm_open_tables(s->lsm, reads, keys);
    for (size_t i = 0; i < count; i++) {
        unsigned *tries = &calls[i]->ordered.prefetches;

        *tries = kvi_api_prefetch(calls[i]) ? PREFETCHES_MAX : *tries + 1;
        calls[i]->state = KVI_API_SUBMITTED_WAITING;
    }
}
