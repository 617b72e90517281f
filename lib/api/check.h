/*
 * Argument checks of the public calls, made before a call does anything else. Each refusal sets an
 * error detail that names the argument or field. These functions allocate nothing and change
 * nothing. Any thread.
 */
#ifndef KVI_API_CHECK_H
#define KVI_API_CHECK_H

#include "api/store.h"
#include "system/base/error.h"
#include "system/base/struct_size.h"

#define KVI_API_KEY_MAX   65535u
#define KVI_API_VALUE_MAX (64u << 20) /* a value is also limited to 1/8 of the memory budget */
#define KVI_API_NAME_MAX  255u

/** The fields of kv_op that a call supports. Some apply to only one kind of store (layout). */
enum {
    KVI_API_OP_DURABILITY = 1u << 0,
    KVI_API_OP_CONDITION = 1u << 1, /* includes context, KV_RETURN_CURRENT and KV_REQUIRE_CONTEXT */
    KVI_API_OP_TTL = 1u << 2,
    KVI_API_OP_SNAPSHOT = 1u << 3,
    KVI_API_OP_R = 1u << 4,
    KVI_API_OP_W = 1u << 5,
    KVI_API_OP_TIMEOUT = 1u << 6, /* this bit also stands for the flag KV_PRIMARIES_ONLY */
    KVI_API_OP_OVERWRITE = 1u << 7,
    KVI_API_OP_TXN = 1u << 8,     /* the call can be part of a transaction */
    KVI_API_OP_TXN_OWN = 1u << 9, /* the call commits a transaction, which op->txn may also name */
    KVI_API_OP_NO_WAIT = 1u << 10
};

#define KVI_API_OP_OF_GET (KVI_API_OP_SNAPSHOT | KVI_API_OP_R | KVI_API_OP_TIMEOUT | KVI_API_OP_TXN)
#define KVI_API_OP_OF_BATCH \
    (KVI_API_OP_DURABILITY | KVI_API_OP_W | KVI_API_OP_TIMEOUT | KVI_API_OP_OVERWRITE)
#define KVI_API_OP_OF_COMMIT (KVI_API_OP_DURABILITY | KVI_API_OP_TIMEOUT | KVI_API_OP_TXN_OWN)
#define KVI_API_OP_OF_PUT \
    (KVI_API_OP_OF_BATCH | KVI_API_OP_CONDITION | KVI_API_OP_TTL | KVI_API_OP_TXN)
#define KVI_API_OP_OF_DELETE                                                      \
    (KVI_API_OP_DURABILITY | KVI_API_OP_CONDITION | KVI_API_OP_R | KVI_API_OP_W | \
     KVI_API_OP_TIMEOUT | KVI_API_OP_TXN)

/** Check that this process opened the store (KV_EFORK) and, for a handle, that it is not NULL. */
int kvi_api_check_store(const kvi_api_store *s) KVI_NODISCARD;
int kvi_api_check_handle(const kv *db) KVI_NODISCARD;

/** Checks that this thread is not inside a callback of the store, and is not the store's owner
 *  thread. Fails with KV_EDEADLK. */
int kvi_api_check_thread(const kvi_api_store *s) KVI_NODISCARD;

/** Like kvi_api_check_thread(), with a fast path for the usual case. */
KVI_NODISCARD static inline int kvi_api_check_not_in_callback(const kvi_api_store *s)
{
    /* A thread inside a callback stored its own id in `inside`, so it cannot read 0 here. */
    if (KVI_LIKELY(!s->node && atomic_load_explicit(&s->calls.inside, memory_order_relaxed) == 0))
        return KV_OK;
    return kvi_api_check_thread(s);
}

/** Checks that the handle is valid, and that the calling thread is allowed to block. */
int kvi_api_check_may_block(const kv *db) KVI_NODISCARD;
/** Returns whether the caller may be an event loop or a callback, which must be able to open an
 *  iterator without waiting. */
bool kvi_api_is_event_loop(const kvi_api_store *s);

/** Returns KV_EREADONLY if the store cannot be written to. Writes call this before they check their
 *  arguments. */
int kvi_api_check_writable(const kvi_api_store *s) KVI_NODISCARD;

/** Checks a maintenance call, which works on the files of this store. Fails with KV_ENOTSUP at a
 *  client, whose files have none of the cluster's data. verb and advice go into the error
 *  detail. */
int kvi_api_check_has_data(const kvi_api_store *s, const char *verb, const char *advice)
    KVI_NODISCARD;

/** Returns KV_ENOENT: the keyspace called name does not exist, and the store is read-only, so it
 *  cannot be created. */
int kvi_api_no_space_error(kvi_slice name);

/** Returns the error for a struct that kvi_api_check_struct() refuses. */
int kvi_api_refuse_struct(const char *name, uint32_t size, size_t known_size, uint32_t flags,
                          uint32_t known_flags) KVI_NODISCARD;

/** Checks that a public struct has the size of this version and no unknown flag. The caller has
 *  converted structs of older programs with KVI_CURRENT_STRUCT(). */
KVI_NODISCARD static inline int kvi_api_check_struct(const char *name, uint32_t size,
                                                     size_t known_size, uint32_t flags,
                                                     uint32_t known_flags)
{
    if (KVI_LIKELY(size == known_size && !(flags & ~known_flags)))
        return KV_OK;
    return kvi_api_refuse_struct(name, size, known_size, flags, known_flags);
}

/** Checks an array of public structs, which may have an older program's smaller struct size. So the
 *  caller must access the elements with kvi_struct_array_at(). All elements must have the size of
 *  the first one, and no flags. */
int kvi_api_check_array(const char *name, const void *array, size_t count, size_t known_size)
    KVI_NODISCARD;

/** Checks that the argument called name is not NULL. */
KVI_NODISCARD static inline int kvi_api_check_not_null(const void *p, const char *name)
{
    return KVI_LIKELY(p) ? KV_OK : kvi_error_set(KV_EINVAL, "%s is NULL", name);
}

int kvi_api_check_key(kvi_slice key) KVI_NODISCARD;
int kvi_api_check_value(const kvi_api_store *s, kvi_slice value) KVI_NODISCARD;

/** Checks a key used as a bound or as a seek position. It may be empty. */
int kvi_api_check_bound(kvi_slice bound, const char *name) KVI_NODISCARD;

/** Checks op, which may be NULL, for a call on db that supports the fields in known
 *  (KVI_API_OP_…). */
int kvi_api_check_op(const kv *db, const kv_op *op, unsigned known) KVI_NODISCARD;

/** Checks a call that waits for the cluster: the handle, that the store is a cluster node, and that
 *  op sets at most a timeout. op is NULL, or has the struct size of this library version. `call` is
 *  the name to use in error messages. */
int kvi_api_check_cluster_call(const kv *db, const kv_op *op, const char *call) KVI_NODISCARD;

/** Checks that snap, which may be NULL, belongs to this store. `name` names the argument or field
 *  in the error message. */
int kvi_api_check_snapshot(const kvi_api_store *s, const kv_snap *snap, const char *name)
    KVI_NODISCARD;

/** Returns KV_ENOTSUP, because a sharded cluster has no transactions. */
int kvi_api_no_txn_error(void) KVI_NODISCARD;

/** Checks that a call of this store can be part of txn. `owner` is the name of the public struct
 *  that txn and snap came from, for the error message. */
int kvi_api_check_txn(const kvi_api_store *s, const kv_txn *txn, const kv_snap *snap,
                      const char *owner) KVI_NODISCARD;

/** Checks a time to live: it must be from 0 to KV_TTL_MAX, or KV_TTL_NONE. */
int kvi_api_check_ttl(uint64_t ttl_ms, const char *name) KVI_NODISCARD;

/** Checks a number of replicas: up to KV_REPLICAS_MAX, KV_QUORUM or KV_ALL. */
int kvi_api_check_replicas(uint8_t count, const char *name) KVI_NODISCARD;

/** Checks that all reserved bytes are 0. */
int kvi_api_check_reserved(const uint8_t *reserved, size_t len, const char *name) KVI_NODISCARD;

#endif
