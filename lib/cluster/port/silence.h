/*
 * Members that refuse the handshake, are too old, or have become another cluster, look like members
 * that are down. So the detail of a request that fails for lack of answers gets the cause, if one
 * is known.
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
