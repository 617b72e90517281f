/*
 * The names of roles (KV_ROLE_…) in key files and certificates. They are part of both formats.
 *
 * Pure, and independent of OpenSSL.
 */
#ifndef KVI_TCP_TLS_ROLE_H
#define KVI_TCP_TLS_ROLE_H

#include <kv.h>
#include <string.h>

#define KVI_TLS_ROLE_NAME_MAX 6

static inline const char *kvi_tls_role_name(int role)
{
    static const char *const names[] = {[KV_ROLE_NODE] = "node",
                                        [KV_ROLE_ADMIN] = "admin",
                                        [KV_ROLE_WRITER] = "writer",
                                        [KV_ROLE_READER] = "reader"};

    return names[role];
}

/** Returns the role with this name; -1: there is none. */
static inline int kvi_tls_role_named(const char *name, size_t len)
{
    for (int role = KV_ROLE_NODE; role <= KV_ROLE_READER; role++)
        if (strlen(kvi_tls_role_name(role)) == len &&
            memcmp(kvi_tls_role_name(role), name, len) == 0)
            return role;
    return -1;
}

#endif
