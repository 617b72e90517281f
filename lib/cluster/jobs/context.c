/*
 * Seals (encodes, with keyed hashes) and decodes the causal contexts that clients hold for a key;
 * see the header.
 */
#include "cluster/jobs/context.h"

#include "cluster/replica/stored/key.h"
#include "cluster/vclock/context.h"

static int physical_of(const kvi_jobs *jobs, uint32_t space, kvi_slice key, kvi_buf *out)
{
    return kvi_key_data(out, space, kvi_ring_token(jobs->cluster->ring, key), key);
}

int kvi_seal_at(const kvi_jobs *jobs, kvi_slice physical, const kvi_vv *seen, kvi_buf *out)
{
    kvi_buf_clear(out);
    return kvi_context_seal(seen, kvi_ring_secret(jobs->cluster->ring), physical, out);
}

int kvi_seal(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_vv *seen, kvi_buf *out)
{
    kvi_buf physical;
    int err;

    kvi_buf_init(&physical, jobs->mem);
    err = physical_of(jobs, space, key, &physical);
    kvi_buf_clear(out);
    if (!err)
        err = kvi_seal_at(jobs, kvi_buf_slice(&physical), seen, out);
    kvi_buf_deinit(&physical);
    return err;
}

int kvi_seal_object(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_object *o,
                    kvi_buf *out)
{
    const kvi_vv seen = kvi_object_borrow_context(o);

    return kvi_seal(jobs, space, key, &seen, out);
}

int kvi_unseal(const kvi_jobs *jobs, uint32_t space, kvi_slice key, kvi_slice context, kvi_vv *seen)
{
    kvi_buf physical;
    int err;

    kvi_buf_init(&physical, jobs->mem);
    err = physical_of(jobs, space, key, &physical);
    if (!err)
        err = kvi_context_open(context, kvi_ring_secret(jobs->cluster->ring),
                               kvi_buf_slice(&physical), seen);
    kvi_buf_deinit(&physical);
    return err;
}
