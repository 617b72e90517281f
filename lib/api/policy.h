/*
 * Checks and describes the policies of keyspaces, in every layout. Pure, except for log messages.
 */
#ifndef KVI_API_POLICY_H
#define KVI_API_POLICY_H

#include "system/os/env.h"

/** Checks the policy of a keyspace. Outside a cluster (`placed` is false) only ttl_ms may be set,
 *  unless the mode is KV_SERIALIZABLE. KV_EINVAL: the error detail names the field. */
int kvi_api_check_policy(const kv_policy *policy, bool placed) KVI_NODISCARD;
/** Checks a policy that is passed to kv_space(). `placed` says that the store is in a sharded
 *  cluster, and `serializable` that it is in a KV_SERIALIZABLE cluster. */
int kvi_api_check_named_policy(const kv_policy *policy, bool placed, bool serializable)
    KVI_NODISCARD;

/** Returns the number of replicas that r or w stands for. */
static inline unsigned kvi_api_policy_count(uint8_t count, uint8_t n)
{
    return count == KV_QUORUM ? n / 2u + 1u : count == KV_ALL ? n : count;
}

/** Logs a warning if a keyspace that is being loaded from a dump keeps its existing policy, and
 *  that policy differs from the dump's. If either policy belongs to a standalone store (n is 0),
 *  only ttl_ms is compared. */
void kvi_api_policy_log_kept(const kvi_os_env *env, const char *name, const kv_policy *dumped,
                             const kv_policy *kept);

#endif
