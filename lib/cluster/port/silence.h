/*
 * Explains why members do not answer. A member looks as if it were down if it refuses the
 * handshake, runs a too old release, or now belongs to another cluster. So when a request fails for
 * lack of answers, any known cause is appended to the request's error detail.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_SILENCE_H
#define KVI_PORT_SILENCE_H

#include "cluster/port/cluster.h"

/** Returns the known reason why members do not answer, to be appended to an error detail. The text
 *  begins with "; ", or is empty. */
static inline const char *kvi_silence_cause(const kvi_cluster *c)
{
    const char *cause = c->wrong_cluster_advice;

    if (!cause && c->too_old)
        cause = c->too_old(c->user);
    return cause ? cause : c->refusal ? c->refusal : "";
}

#endif
