/*
 * Overlaps the disk reads of submitted requests; see execute.h for the contract.
 */
#include "api/key.h"
#include "api/ordered/execute.h"

/* A get may need a filter, an index and a data block in turn, in several tables. Without
 * kvi_os_file_ops.read_cached it never learns that they have arrived, so the tries are limited. */
#define PREFETCHES_MAX 16u

/** Opens the tables for the keys of the calls that were not prefetched yet. */
static void open_for_calls(kvi_api_store *s, kvi_list *from, const kvi_list *end)
{
    kvi_lsm_read reads[KVI_API_READ_AHEAD];
    size_t count = 0;
    kvi_buf keys;

    kvi_buf_init(&keys, s->env.mem);
    for (unsigned n = 0; from != end && n < KVI_API_READ_AHEAD; from = from->next, n++) {
        const kvi_api_submitted *call = KVI_CONTAINER_OF(from, kvi_api_submitted, link);

        if (call->ordered.prefetches > 0 || !kvi_api_reads_key(call))
            continue;
        if (kvi_buf_append(&keys, call->space.prefix, call->space.prefix_len) != KV_OK ||
            kvi_buf_append(&keys, call->ask.key.data, call->ask.key.len) != KV_OK)
            break;
        reads[count++].key.len = call->space.prefix_len + call->ask.key.len;
    }
    for (size_t i = 0, at = 0; i < count; at += reads[i++].key.len)
        reads[i].key.data = keys.data + at;
    if (count > 0)
        kvi_lsm_open_tables(s->lsm, reads, count);
    kvi_buf_deinit(&keys);
}

bool kvi_api_prefetch(kvi_api_submitted *call)
{
    const kv_op *op = &call->op;
    kvi_api_key key;
    bool complete;

    if (kvi_api_has_object(call)) {
        const kvi_api_object_ops *ops = kvi_api_object_of(call)->ops;

        return !ops->prefetch || ops->prefetch(call);
    }
    if (!kvi_api_reads_key(call) || kvi_api_key_init(&key, &call->space, call->ask.key) != KV_OK)
        return true;
    complete = kvi_lsm_prefetch(call->space.store->lsm, kvi_api_key_slice(&key),
                                op->snapshot ? op->snapshot->view.seq : KVI_LSM_SEQ_LATEST);
    kvi_api_key_deinit(&key, &call->space);
    return complete;
}

void kvi_api_read_ahead(kvi_list *from, const kvi_list *end)
{
    if (from != end)
        open_for_calls(KVI_CONTAINER_OF(from, kvi_api_submitted, link)->space.store, from, end);
    for (unsigned n = 0; from != end && n < KVI_API_READ_AHEAD; from = from->next, n++) {
        kvi_api_submitted *call = KVI_CONTAINER_OF(from, kvi_api_submitted, link);
        unsigned *tries = &call->ordered.prefetches;

        if (*tries < PREFETCHES_MAX)
            *tries = kvi_api_prefetch(call) ? PREFETCHES_MAX : *tries + 1;
    }
}
