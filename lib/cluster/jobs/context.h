/*
 * Encodes and decodes the causal contexts that clients hold for a key (vclock/context.h).
 */
#ifndef KVI_JOBS_CONTEXT_H
#define KVI_JOBS_CONTEXT_H

#include "cluster/jobs/job.h"
#include "cluster/vclock/object.h"

/* Limits for the actors in the context that a put or a get returns. Without limits, a context could
 * gain an actor with each restart of a node. That happens if the context is passed from write to
 * write, or if its key is never idle long enough to be pruned. But once a quorum of the primaries
 * has an object, the context needs only the actors that have siblings. So a context above its limit
 * is reduced to those actors. */
#define KVI_CONTEXT_PUT_ACTORS 16u
#define KVI_CONTEXT_GET_ACTORS 256u

/** Encodes the context for a client, bound to its key. kvi_seal() is given the version vector, and
 *  kvi_seal_object() uses the version vector of o. Both require a ring. After KV_ENOMEM, out is
 *  empty. */
int kvi_seal(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_vv *seen, kvi_buf *out)
    KVI_NODISCARD;
int kvi_seal_object(const kvi_jobs *jobs, uint32_t space, kvi_slice key, const kvi_object *o,
                    kvi_buf *out) KVI_NODISCARD;
/** Encodes a context for the client like kvi_seal(), for a caller that has the physical key
 *  (replica/stored/key.h). */
int kvi_seal_at(const kvi_jobs *jobs, kvi_slice physical, const kvi_vv *seen, kvi_buf *out)
    KVI_NODISCARD;
/** Decodes a client's causal context into the version vector `seen`. KV_EINVAL: the context does
 *  not belong to this key. KV_ENOMEM. */
int kvi_unseal(const kvi_jobs *jobs, uint32_t space, kvi_slice key, kvi_slice context, kvi_vv *seen)
    KVI_NODISCARD;

#endif
