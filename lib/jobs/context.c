/*
 * Seals and opens the contexts that clients hold for a key; see the header.
 */
#include "jobs/context.h"

#include "replica/key.h"
#include "vclock/context.h"

/* Builds the physical key, to which a context is bound. */
static int physical_of(const kvi_jobs *jobs, uint32_t space, kvi_slice key, kvi_buf *out)
{
    return kvi_key_data(out, space, kvi_ring_token(jobs->cluster->ring, key), key);
}

int kvi_seal(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_vv *seen, kvi_buf *out)
{
    kvi_buf physical;
    int err;

    kvi_buf_init(&physical, jobs->mem);
    err = physical_of(jobs, space, key, &physical);
    kvi_buf_clear(out);
    if (!err)
        err = kvi_context_seal(seen, kvi_ring_secret(jobs->cluster->ring), kvi_buf_slice(&physical),
                               out);
    kvi_buf_deinit(&physical);
    return err;
}

int kvi_seal_object(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_object *o,
                    kvi_buf *out)
{
    kvi_vv seen;
    int err;

    kvi_buf_clear(out);
    kvi_vv_init(&seen, jobs->mem);
    err = kvi_object_context(o, &seen);
    if (!err)
        err = kvi_seal(jobs, space, key, &seen, out);
    kvi_vv_deinit(&seen);
    return err;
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
