/*
 * Replication policies of spaces: checks them, and converts them to the form in the ring document.
 * Pure, except for log messages.
 */
#ifndef KVI_API_POLICY_H
#define KVI_API_POLICY_H

#include "cluster/ring/ring.h"
#include "system/os/env.h"

/** Default of n for a node that others can reach; otherwise it is 1. */
#define KVI_API_REPLICAS_DEFAULT 3u

/** Checks policy for a space. In an ordered store only ttl_ms may be set. KV_EINVAL: the detail
 *  names the field. */
int kvi_api_check_policy(const kv_policy *policy, bool placed) KVI_NODISCARD;

/** Fills in the defaults. policy has been checked; NULL: all defaults. default_n: used if policy
 *  sets no n. KV_EINVAL: r or w is greater than n. */
int kvi_api_policy_resolve(const kv_policy *policy, unsigned default_n, kvi_ring_policy *out)
    KVI_NODISCARD;

/** Returns the number of replicas that r or w stands for. */
static inline unsigned kvi_api_policy_count(uint8_t count, uint8_t n)
{
    return count == KV_QUORUM ? n / 2u + 1u : count == KV_ALL ? n : count;
}

/** Logs a warning for each guarantee that the policy does not give. name: of the space ("": the
 *  default one). nodes: number of nodes that store data. */
void kvi_api_policy_warn(const kvi_os_env *env, const char *name, const kvi_ring_policy *policy,
                         unsigned nodes);

/** Logs the policy that a changed keyspace has, if the program has passed another one. */
void kvi_api_policy_log_ignored(const kvi_os_env *env, const char *name,
                                const kvi_ring_policy *wanted, const kvi_ring_policy *policy);

/** Logs a warning if a load finds another policy than the dump's. If either is of a standalone
 *  store (n is 0), only ttl_ms is compared. */
void kvi_api_policy_log_kept(const kvi_os_env *env, const char *name, const kv_policy *dumped,
                             const kv_policy *kept);

#endif
