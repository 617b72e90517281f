/*
 * Replication policies of keyspaces; see the header for the contract.
 */
#include "api/policy.h"

#include <stdio.h>
#include <string.h>

#include "api/check.h"
#include "system/base/error.h"

static bool is_majority(uint8_t count)
{
    return count == 0 || count == KV_QUORUM;
}

/** Checks the policy of a strong or serializable keyspace. In these modes a majority always
 *  decides, and there are no siblings. */
static int check_majority(const kv_policy *p)
{
    const char *field = !is_majority(p->r) ? "r" : !is_majority(p->w) ? "w" : NULL;
    const char *where = p->mode == KV_STRONG ? "a strong keyspace (KV_STRONG)"
                                             : "a serializable cluster (KV_SERIALIZABLE)";

    if (field)
        return kvi_error_set(KV_EINVAL,
                             "kv_policy.%s is %u, but in %s it can only be KV_QUORUM, the default",
                             field, field[0] == 'r' ? p->r : p->w, where);
    if (p->conflict)
        return kvi_error_set(
            KV_EINVAL, "kv_policy.conflict has no meaning in %s, which has no concurrent values",
            where);
    return KV_OK;
}

static int check_placed(const kv_policy *p)
{
    int err = p->mode != KV_AP ? check_majority(p) : KV_OK;

    if (err)
        return err;

    if (p->n > KV_REPLICAS_MAX)
        return kvi_error_set(KV_EINVAL, "kv_policy.n is %u, more than the limit of %u", p->n,
                             KV_REPLICAS_MAX);
    err = kvi_api_check_replicas(p->r, "kv_policy.r");
    return err ? err : kvi_api_check_replicas(p->w, "kv_policy.w");
}

static int check_ordered(const kv_policy *p)
{
    const char *field = p->n          ? "n"
                        : p->r        ? "r"
                        : p->w        ? "w"
                        : p->mode     ? "mode"
                        : p->conflict ? "conflict"
                                      : NULL;

    if (!field)
        return KV_OK;
    return kvi_error_set(
        KV_EINVAL,
        "kv_policy.%s is only for cluster nodes (kv_options.layout KV_PLACED, or listen)", field);
}

int kvi_api_check_policy(const kv_policy *policy, bool placed)
{
    int err = kvi_api_check_struct("kv_policy", policy->size, sizeof *policy, policy->flags, 0);

    if (!err)
        err = kvi_api_check_ttl(policy->ttl_ms, "kv_policy.ttl_ms");
    if (!err)
        err =
            kvi_api_check_reserved(policy->reserved, sizeof policy->reserved, "kv_policy.reserved");
    if (err)
        return err;
    if (policy->mode > KV_SERIALIZABLE)
        return kvi_error_set(KV_EINVAL, "kv_policy.mode is %u, which is not defined", policy->mode);
    if (policy->conflict > KV_LAST_WRITE_WINS)
        return kvi_error_set(KV_EINVAL, "kv_policy.conflict is %u, which is not defined",
                             policy->conflict);
    return placed || policy->mode == KV_SERIALIZABLE ? check_placed(policy) : check_ordered(policy);
}

int kvi_api_check_named_policy(const kv_policy *policy, bool placed, bool serializable)
{
    int err = kvi_api_check_policy(policy, placed || serializable);

    if (!err && placed && policy->mode == KV_SERIALIZABLE)
        return kvi_error_set(KV_EINVAL, "kv_policy.mode is KV_SERIALIZABLE, which only a whole "
                                        "cluster can have: set it in kv_options.policy");
    if (!err && serializable && policy->mode != KV_SERIALIZABLE && check_ordered(policy) != KV_OK)
        return kvi_error_set(KV_EINVAL, "the keyspaces of a KV_SERIALIZABLE cluster inherit its "
                                        "policy: set only kv_policy.ttl_ms");
    return err;
}

typedef struct policy_text {
    char text[80];
} policy_text;

static policy_text describe_policy(const kv_policy *p, bool replicated)
{
    const char *kind = p->mode == KV_STRONG                ? "strong"
                       : p->conflict == KV_LAST_WRITE_WINS ? "last write wins"
                                                           : "siblings";
    unsigned long long ttl_ms = p->ttl_ms == KV_TTL_NONE ? 0 : p->ttl_ms;
    policy_text out;

    if (replicated)
        (void)snprintf(out.text, sizeof out.text, "%s, n %u, r %u, w %u, ttl_ms %llu", kind, p->n,
                       kvi_api_policy_count(p->r, p->n), kvi_api_policy_count(p->w, p->n), ttl_ms);
    else
        (void)snprintf(out.text, sizeof out.text, "ttl_ms %llu", ttl_ms);
    return out;
}

void kvi_api_policy_log_kept(const kvi_os_env *env, const char *name, const kv_policy *dumped,
                             const kv_policy *kept)
{
    bool replicated = dumped->n > 0 && kept->n > 0;
    policy_text ours = describe_policy(kept, replicated);
    policy_text theirs = describe_policy(dumped, replicated);

    if (strcmp(ours.text, theirs.text) != 0)
        kvi_os_log(env, KV_LOG_WARN, "load-keeps-policy", kvi_log_text("space", name),
                   kvi_log_text("kept", ours.text), kvi_log_text("dumped", theirs.text));
}
