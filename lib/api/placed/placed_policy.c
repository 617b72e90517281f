/*
 * Converts the policy of a cluster's keyspace to its form in the ring document, and logs events
 * about it; see placed.h for the contract.
 */
#include "api/placed/placed.h"
#include "api/policy.h"
#include "cluster/ring/policy.h"
#include "system/base/error.h"

#define REPLICAS_DEFAULT 3u /* default n, if the node has a network */

static int resolve_count(const char *field, uint8_t count, uint8_t n, uint8_t *out)
{
    if (count != KV_QUORUM && count != KV_ALL && count > n)
        return kvi_error_set(KV_EINVAL, "%s is %u, more than kv_policy.n, which is %u", field,
                             count, n);
    *out = count ? count : KV_QUORUM;
    return KV_OK;
}

int kvi_api_policy_resolve(const kvi_api_store *s, const kv_policy *policy, kvi_ring_policy *out)
{
    static const kv_policy all_defaults = KV_POLICY_INIT;
    kvi_ring_policy p = {0};
    int err;

    if (!policy)
        policy = &all_defaults;
    p.n = policy->n ? policy->n : s->has_network ? REPLICAS_DEFAULT : 1;
    p.mode = policy->mode;
    p.conflict = policy->conflict;
    p.ttl_ms = policy->ttl_ms == KV_TTL_NONE ? 0 : policy->ttl_ms;
    err = resolve_count("kv_policy.r", policy->r, p.n, &p.r);
    if (!err)
        err = resolve_count("kv_policy.w", policy->w, p.n, &p.w);
    if (!err)
        *out = p;
    return err;
}

void kvi_api_policy_warn(const kvi_os_env *env, const char *name, const kvi_ring_policy *policy,
                         unsigned nodes)
{
    unsigned n = policy->n, r = kvi_api_policy_count(policy->r, policy->n),
             w = kvi_api_policy_count(policy->w, policy->n);

    if (r + w <= n)
        kvi_os_log(env, KV_LOG_WARN, "reads-may-miss-writes", kvi_log_text("space", name),
                   kvi_log_number("n", n), kvi_log_number("r", r), kvi_log_number("w", w),
                   kvi_log_text("reason", "r + w is not more than n"));
    if (w <= n / 2)
        kvi_os_log(env, KV_LOG_WARN, "writes-may-become-siblings", kvi_log_text("space", name),
                   kvi_log_number("n", n), kvi_log_number("w", w),
                   kvi_log_text("reason", "w is not more than half of n"));
    if (n > nodes)
        kvi_os_log(env, KV_LOG_WARN, "fewer-replicas", kvi_log_text("space", name),
                   kvi_log_number("n", n), kvi_log_number("nodes", nodes),
                   kvi_log_text("reason", "each node has at most one replica of a key"));
}

void kvi_api_policy_log_ignored(const kvi_os_env *env, const char *name,
                                const kvi_ring_policy *wanted, const kvi_ring_policy *policy)
{
    if (!kvi_ring_same_policy(wanted, policy))
        kvi_os_log(env, KV_LOG_INFO, "policy-differs", kvi_log_text("space", name),
                   kvi_log_number("n", policy->n),
                   kvi_log_number("r", kvi_api_policy_count(policy->r, policy->n)),
                   kvi_log_number("w", kvi_api_policy_count(policy->w, policy->n)),
                   kvi_log_number("ttl_ms", policy->ttl_ms),
                   kvi_log_text("differences", kvi_ring_policy_differences(policy, wanted).text));
}
