/*
 * This node's own role (KV_ROLE_…). The nodes drop a message that its sender's role does not allow
 * (node/roles.h). So a module checks the role before it begins such a request, and the caller gets
 * the reason at once instead of a timeout.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_PORT_ROLE_H
#define KVI_PORT_ROLE_H

#include "cluster/port/cluster.h"

static inline const char *kvi_role_name(unsigned role)
{
    static const char *const names[] = {[KV_ROLE_NODE] = "node",
                                        [KV_ROLE_ADMIN] = "admin",
                                        [KV_ROLE_WRITER] = "writer",
                                        [KV_ROLE_READER] = "reader"};

    return names[role];
}

/** Returns KV_EACCES if this node's role is weaker than `needed`. The thread's error detail then
 *  begins with "cannot " and `action`. */
static inline int kvi_role_check(const kvi_cluster *c, unsigned needed, const char *action)
{
    if (c->role <= needed)
        return KV_OK;
    return kvi_error_set(KV_EACCES,
                         "cannot %s: the key or certificate has the role \"%s\", and that needs "
                         "the role \"%s\"",
                         action, kvi_role_name(c->role), kvi_role_name(needed));
}

#endif
