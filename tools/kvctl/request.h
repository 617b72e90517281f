/*
 * The options that say how a key is read or written: for one request, and as the policy of a
 * keyspace. The rules of kvctl.h hold.
 */
#ifndef KVCTL_REQUEST_H
#define KVCTL_REQUEST_H

#include "kvctl.h"

/* clang-format off */
#define KVCTL_PRIMARIES_OPTION \
    {"primaries-only", 0, NULL, "in a cluster: use no fallback replicas"}
#define KVCTL_GET_OPTIONS \
    {"read-quorum", 0, "COUNT", "in a cluster: replicas that answer; a number, most or all"}, \
    KVCTL_PRIMARIES_OPTION
#define KVCTL_WRITE_OPTIONS \
    {"write-quorum", 0, "COUNT", "in a cluster: replicas that store it; a number, most or all"}, \
    KVCTL_PRIMARIES_OPTION
#define KVCTL_CONTEXT_OPTION \
    {"context", 0, "FILE", "replace only the version that get --context has read"}
#define KVCTL_POLICY_OPTIONS \
    {"ttl", 0, "DURATION", "policy: values expire after this time"}, \
    {"replicas", 0, "NUMBER", "policy in a cluster: the replication factor (3)"}, \
    {"read-quorum", 0, "COUNT", "replicas that answer a read: a number, most or all (most)"}, \
    {"write-quorum", 0, "COUNT", "replicas that store a write (most)"}, \
    {"serializable", 0, NULL, "a whole cluster with the calls of a standalone store"}, \
    {"strong", 0, NULL, "linearizable, with compare-and-swap"}, \
    {"last-write-wins", 0, NULL, "keep one value of concurrent writes"}
/* clang-format on */

/** Sets the fields of op from KVCTL_GET_OPTIONS or KVCTL_WRITE_OPTIONS. Refuses them with --dir. */
int kvctl_read_quorums(const kvctl *ctl, kv_op *op);

/** Sets op->context from KVCTL_CONTEXT_OPTION. The caller frees *bytes, also after a failure. */
int kvctl_read_context(const kvctl *ctl, kv_op *op, char **bytes);

/** Writes the context to the file of --context, if that is given. */
int kvctl_save_context(const kvctl *ctl, kv_slice context);

/** Sets the fields of policy from KVCTL_POLICY_OPTIONS. */
int kvctl_read_policy(const kvctl *ctl, kv_policy *policy);

/** Returns whether the policy has a field that only a cluster takes. */
bool kvctl_policy_needs_cluster(const kv_policy *policy);

#endif
