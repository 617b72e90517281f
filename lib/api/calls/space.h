/*
 * The functions on keyspaces that kv_close(), dumps and loads use in every kind of store (layout).
 * Any thread.
 */
#ifndef KVI_API_SPACE_H
#define KVI_API_SPACE_H

#include "api/layout.h"

/** Reads the policy of the default keyspace. Fails like kvi_api_layout.space_list. */
int kvi_api_space_default_policy(kvi_api_store *s, kv_policy *out) KVI_NODISCARD;

/** Returns a handle for reading a listed keyspace. The handle needs no kv_close(), and does not
 *  keep the keyspace from being dropped. */
kv kvi_api_space_reader(kvi_api_store *s, const kvi_api_space_info *info);

/** Frees a handle made by kv_space(). */
void kvi_api_space_close(kv *space);

#endif
