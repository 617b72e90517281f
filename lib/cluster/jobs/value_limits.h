/*
 * Refuses a write that one of its replicas would refuse as too large, before any replica has it.
 * Each node limits values by its own memory budget, and the budgets may differ. A larger value
 * would reach only some replicas: its write would be uncertain, and no repair could ever complete
 * it.
 *
 * 1. Every node takes KVI_VALUE_TAKEN_BY_ALL bytes, so a smaller write needs no check.
 * 2. A larger write waits briefly while the node learns the limits of its replicas
 *    (kvi_cluster.value_max_of). Then the write goes on without the limits of the replicas that
 *    have not answered, because a write must not depend on every replica.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_JOBS_VALUE_LIMITS_H
#define KVI_JOBS_VALUE_LIMITS_H

#include "cluster/jobs/request.h"
#include "cluster/port/cluster.h"
#include "system/base/error.h"

/* The value size limit under the smallest memory budget, which every node accepts. */
#define KVI_VALUE_TAKEN_BY_ALL ((size_t)512 << 10)
/* Pause between checks whether a replica has reported its limit for values. */
#define KVI_VALUE_POLL_NS      KVI_MS_NS

static inline bool kvi_value_may_exceed(const kvi_request *r)
{
    return r->value.len + r->items.bytes.len > KVI_VALUE_TAKEN_BY_ALL;
}

/** Returns an explanation of err, the error in a replica's answer to a read. Such answers carry no
 *  error text of their own. */
static inline const char *kvi_value_read_error_text(int err)
{
    return err == KV_ETOOBIG ? "the values of a key are too large to be sent to this store; raise "
                               "kv_options.memory here and at the replicas, or delete the key"
                             : kvi_error_name(err);
}

/** Checks a write against the value size limits of the `count` replicas in `nodes`. KV_ETOOBIG.
 *  KVI_PENDING: a limit is not known yet, so call again after KVI_VALUE_POLL_NS. KVI_PENDING is
 *  returned only in the first quarter of the timeout. deadline_ns is the end of the whole
 *  timeout. */
int kvi_value_check(const kvi_cluster *cluster, const kvi_request *r, const uint64_t *nodes,
                    unsigned count, uint64_t deadline_ns) KVI_NODISCARD;

#endif
