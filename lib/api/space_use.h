/*
 * Tracks which named keyspaces of a standalone store are in use, so that no keyspace is dropped
 * while it is in use. A write after the drop would stay on the disk for ever, and no call could
 * find it.
 *
 * 1. A handle is a use of its keyspace. A batch or a submitted request with a copy of the handle
 *    holds its own reference to that use, because the handle may be closed first.
 * 2. A use begins before the record of its keyspace is read. A keyspace is never in use while it is
 *    being dropped.
 * 3. An application may keep thousands of handles, so a use contains its handle, and only a hash of
 *    the name. If two names have the same hash, the only harm is that a call may be refused without
 *    need.
 *
 * Any thread.
 */
#ifndef KVI_API_SPACE_USE_H
#define KVI_API_SPACE_USE_H

#include "api/store.h"

typedef struct kvi_api_space_use {
    kv handle; /* if the keyspace is being dropped, only `store` is set */
    kvi_list link;
    uint64_t name_hash;
    _Atomic uint32_t refs;
} kvi_api_space_use;

static_assert(sizeof(kvi_api_space_use) <= 72, "kv_space(3) states the size of a handle");

/** Allocates a handle of `bytes` bytes, or a struct that begins with one. It is zero except for
 *  `store`, and is charged to the budget. Fails with KV_ENOMEM. */
int kvi_api_space_handle_new(kvi_api_store *s, size_t bytes, kv **out) KVI_NODISCARD;
void kvi_api_space_handle_free(kv *handle, size_t bytes);

/** Registers that the keyspace called name is in use or, with `drop`, is being dropped. The caller
 *  gets one reference. KV_EBUSY: the keyspace is being dropped already, or `drop` is set and the
 *  keyspace is in use. Also fails with KV_ENOMEM. */
int kvi_api_space_use_begin(kvi_api_store *s, const char *name, bool drop, kvi_api_space_use **out)
    KVI_NODISCARD;

/** Take and release a reference. NULL is allowed. */
void kvi_api_space_use_ref(kvi_api_space_use *use);
void kvi_api_space_use_unref(kvi_api_space_use *use);

#endif
