/*
 * Argument checks of the public calls; see the header for the contract.
 */
#include "api/check.h"

#include "api/context.h"
#include "api/layout.h"
#include "api/txn_state.h"
#include "cluster/vclock/context.h"
#include "system/base/error.h"
#include "system/base/key_text.h"
#include "system/base/thread_id.h"

int kvi_api_check_store(const kvi_api_store *s)
{
    if (KVI_UNLIKELY(kvi_os_forked(&s->fork)))
        return kvi_error_set(KV_EFORK, "the store was opened by the parent of this process: a "
                                       "child process must open its own");
    return KV_OK;
}

int kvi_api_check_handle(const kv *db)
{
    int err = kvi_api_check_not_null(db, "the handle");

    return err ? err : kvi_api_check_store(db->store);
}

/** Returns whether this is the owner thread. Code there must never wait for the node, not even in
 *  the log function or the transport's functions. */
static bool is_node(const kvi_api_store *s)
{
    return s->node && s->layout->is_self(s->node);
}

int kvi_api_check_thread(const kvi_api_store *s)
{
    bool inside = atomic_load_explicit(&s->calls.inside, memory_order_relaxed) == kvi_thread_id();

    if (KVI_LIKELY(!inside && !is_node(s)))
        return KV_OK;
    return kvi_error_set(
        KV_EDEADLK, "a callback of this store made a blocking call: call it from another thread");
}

int kvi_api_check_may_block(const kv *db)
{
    int err = kvi_api_check_handle(db);

    return err ? err : kvi_api_check_not_in_callback(db->store);
}

bool kvi_api_is_event_loop(const kvi_api_store *s)
{
    return s->callbacks_in_step ||
           atomic_load_explicit(&s->calls.inside, memory_order_relaxed) == kvi_thread_id() ||
           is_node(s);
}

int kvi_api_check_writable(const kvi_api_store *s)
{
    return KVI_LIKELY(!s->read_only)
               ? KV_OK
               : kvi_error_set(KV_EREADONLY,
                               "the store was opened for reading only (KV_READ_ONLY or KV_FROZEN)");
}

int kvi_api_check_has_data(const kvi_api_store *s, const char *verb, const char *advice)
{
    return s->traits.data_is_remote
               ? kvi_error_set(KV_ENOTSUP,
                               "cannot %s at a client (KV_CLIENT): it has none of the "
                               "cluster's data; %s",
                               verb, advice)
               : KV_OK;
}

int kvi_api_no_space_error(kvi_slice name)
{
    char text[KVI_KEY_TEXT_MAX];

    return kvi_error_set(KV_ENOENT,
                         "there is no keyspace %s, and the store is open for reading only",
                         kvi_name_text(name, text, sizeof text));
}

int kvi_api_refuse_struct(const char *name, uint32_t size, size_t known_size, uint32_t flags,
                          uint32_t known_flags)
{
    if (size != known_size)
        return kvi_struct_reject(name, size, known_size);
    return kvi_error_set(KV_EINVAL, "%s.flags has 0x%x, which is not defined", name,
                         (unsigned)(flags & ~known_flags));
}

int kvi_api_check_array(const char *name, const void *array, size_t count, size_t known_size)
{
    const uint32_t *first = array;

    for (size_t i = 0; i < count; i++) {
        const uint32_t *element = kvi_struct_array_at(array, i);
        uint32_t size = element[0], flags = element[1];

        if (!kvi_struct_size_valid(size, known_size))
            return kvi_api_refuse_struct(name, size, known_size, flags, 0);
        if (flags != 0)
            return kvi_api_refuse_struct(name, size, size, flags, 0);
        if (size != *first)
            return kvi_error_set(KV_EINVAL, "%s[%zu].size is %u, but the first element has %u",
                                 name, i, (unsigned)size, (unsigned)*first);
    }
    return KV_OK;
}

int kvi_api_check_reserved(const uint8_t *reserved, size_t len, const char *name)
{
    for (size_t i = 0; i < len; i++)
        if (reserved[i] != 0)
            return kvi_error_set(KV_EINVAL, "%s[%zu] is %u, not 0", name, i, reserved[i]);
    return KV_OK;
}

int kvi_api_check_key(kvi_slice key)
{
    if (KVI_UNLIKELY(!key.data))
        return kvi_error_set(KV_EINVAL, "key is NULL");
    if (KVI_UNLIKELY(key.len == 0))
        return kvi_error_set(KV_EINVAL, "key is empty");
    if (KVI_UNLIKELY(key.len > KVI_API_KEY_MAX))
        return kvi_error_set(KV_ETOOBIG, "the key has %zu bytes, more than the fixed limit of %u",
                             key.len, KVI_API_KEY_MAX);
    return KV_OK;
}

/** Returns KV_ETOOBIG for a value that is too long, and names the exceeded limit in the error
 *  detail. The limit follows from the memory budget, except in the simulator, which may set a lower
 *  one. */
KVI_COLD static int value_error(const kvi_api_store *s, size_t len)
{
    if (len > KVI_API_VALUE_MAX)
        return kvi_error_set(KV_ETOOBIG, "the value has %zu bytes, more than the fixed limit of %u",
                             len, KVI_API_VALUE_MAX);
    if (s->value_max < kvi_min_size(s->budget.limit / 8, KVI_API_VALUE_MAX))
        return kvi_error_set(KV_ETOOBIG,
                             "the value has %zu bytes, more than this store's limit of %zu, which "
                             "is fixed in a store of kv_sim_open(), whatever its memory budget",
                             len, s->value_max);
    return kvi_error_set(KV_ETOOBIG,
                         "the value has %zu bytes, more than this store's limit of %zu; raise "
                         "kv_options.memory, of which a value may take 1/8",
                         len, s->value_max);
}

int kvi_api_check_value(const kvi_api_store *s, kvi_slice value)
{
    if (KVI_UNLIKELY(!value.data && value.len > 0))
        return kvi_error_set(KV_EINVAL, "value is NULL, but its length is %zu", value.len);
    return KVI_UNLIKELY(value.len > s->value_max) ? value_error(s, value.len) : KV_OK;
}

int kvi_api_check_bound(kvi_slice bound, const char *name)
{
    if (!bound.data && bound.len > 0)
        return kvi_error_set(KV_EINVAL, "%s is NULL, but its length is %zu", name, bound.len);
    if (bound.len > KVI_API_KEY_MAX)
        return kvi_error_set(KV_ETOOBIG, "%s has %zu bytes, more than the fixed limit of %u", name,
                             bound.len, KVI_API_KEY_MAX);
    return KV_OK;
}

int kvi_api_check_snapshot(const kvi_api_store *s, const kv_snap *snap, const char *name)
{
    if (snap && snap->store != s)
        return kvi_error_set(KV_EINVAL, "%s belongs to another store", name);
    return KV_OK;
}

int kvi_api_no_txn_error(void)
{
    return kvi_error_set(KV_ENOTSUP,
                         "this cluster node has no transactions: use a KV_SERIALIZABLE "
                         "cluster, contexts or kv_add() in a KV_STRONG keyspace, or a batch; see "
                         "kv_txn_new(3)");
}

int kvi_api_check_txn(const kvi_api_store *s, const kv_txn *txn, const kv_snap *snap,
                      const char *owner)
{
    if (kvi_api_hashes_keys(s))
        return kvi_api_no_txn_error();
    if (txn->object.store != s)
        return kvi_error_set(KV_EINVAL, "%s.txn belongs to another store", owner);
    if (snap)
        return kvi_error_set(KV_EINVAL,
                             "%s.snapshot is set, but a transaction has its own snapshot", owner);
    return KV_OK;
}

int kvi_api_check_ttl(uint64_t ttl_ms, const char *name)
{
    if (ttl_ms > KV_TTL_MAX && ttl_ms != KV_TTL_NONE)
        return kvi_error_set(KV_EINVAL, "%s is %llu, more than the limit of %llu", name,
                             (unsigned long long)ttl_ms, (unsigned long long)KV_TTL_MAX);
    return KV_OK;
}

static int check_durability(const kvi_api_store *s, uint8_t durability)
{
    if (durability > KV_DISK)
        return kvi_error_set(KV_EINVAL, "kv_op.durability is %u, which is not defined", durability);
    if (durability == KV_MEMORY && kvi_api_logged(s))
        return kvi_error_set(KV_EINVAL, "kv_op.durability is KV_MEMORY, which can only be set for "
                                        "a whole store (kv_options.durability)");
    if (durability > KV_MEMORY && !kvi_api_logged(s) && s->read_only && !s->traits.data_is_remote)
        return kvi_error_set(KV_ENOTSUP, "kv_op.durability asks for more than KV_MEMORY, but the "
                                         "store is open for reading only, and syncs nothing");
    if (durability > KV_MEMORY && !kvi_api_logged(s) && !s->traits.data_is_remote)
        return kvi_error_set(KV_ENOTSUP, "kv_op.durability asks for more than KV_MEMORY, but the "
                                         "store was opened without a log (kv_options.durability)");
    return KV_OK;
}

/** Returns the name of a flag that the call does not support, or NULL. */
static const char *unknown_flag(uint32_t flags, unsigned known)
{
    if ((flags & KV_PRIMARIES_ONLY) && !(known & KVI_API_OP_TIMEOUT))
        return "flags (KV_PRIMARIES_ONLY)";
    if ((flags & KV_OVERWRITE) && !(known & KVI_API_OP_OVERWRITE))
        return "flags (KV_OVERWRITE)";
    if ((flags & KV_RETURN_CURRENT) && !(known & KVI_API_OP_CONDITION))
        return "flags (KV_RETURN_CURRENT)";
    if ((flags & KV_REQUIRE_CONTEXT) && !(known & KVI_API_OP_CONDITION))
        return "flags (KV_REQUIRE_CONTEXT)";
    if ((flags & KV_NO_WAIT) && !(known & KVI_API_OP_NO_WAIT))
        return "flags (KV_NO_WAIT)";
    return NULL;
}

/** Refuses fields that the call does not support, instead of ignoring them. */
static int check_unknown_fields(const kv_op *op, unsigned known)
{
    const char *field = NULL;

    if (op->durability != KV_DEFAULT && !(known & KVI_API_OP_DURABILITY))
        field = "durability";
    else if (op->condition != KV_ALWAYS && !(known & KVI_API_OP_CONDITION))
        field = "condition";
    else if (op->context.len > 0 && !(known & KVI_API_OP_CONDITION))
        field = "context";
    else if (op->ttl_ms != 0 && !(known & KVI_API_OP_TTL))
        field = "ttl_ms";
    else if (op->snapshot && !(known & KVI_API_OP_SNAPSHOT))
        field = "snapshot";
    else if (op->r != 0 && !(known & KVI_API_OP_R))
        field = "r";
    else if (op->w != 0 && !(known & KVI_API_OP_W))
        field = "w";
    else if (op->timeout_ms != 0 && !(known & KVI_API_OP_TIMEOUT))
        field = "timeout_ms";
    else if (op->flags)
        field = unknown_flag(op->flags, known);
    return field ? kvi_error_set(KV_EINVAL, "kv_op.%s has no meaning for this call", field) : KV_OK;
}

/** Refuses fields that only a sharded cluster supports, and a timeout outside a cluster. */
static int check_for_ordered(const kvi_api_store *s, const kv_op *op)
{
    const char *field = op->r                                     ? "r"
                        : op->w                                   ? "w"
                        : op->timeout_ms && !s->traits.in_cluster ? "timeout_ms"
                                                                  : NULL;
    const char *whom = s->traits.in_cluster ? "KV_AP and KV_STRONG keyspaces" : "cluster nodes";
    uint32_t placed_flags = op->flags & (KV_OVERWRITE | KV_PRIMARIES_ONLY);

    if (placed_flags)
        return kvi_error_set(KV_EINVAL, "kv_op.flags has 0x%x, which is only for %s",
                             (unsigned)placed_flags, whom);
    return field ? kvi_error_set(KV_EINVAL, "kv_op.%s is only for %s", field, whom) : KV_OK;
}

int kvi_api_check_replicas(uint8_t count, const char *name)
{
    if (count <= KV_REPLICAS_MAX || count == KV_QUORUM || count == KV_ALL)
        return KV_OK;
    return kvi_error_set(KV_EINVAL, "%s is %u; it must be at most %u, KV_QUORUM or KV_ALL", name,
                         count, KV_REPLICAS_MAX);
}

static int check_for_placed(const kv_op *op)
{
    int err;

    if (op->snapshot)
        return kvi_error_set(KV_ENOTSUP,
                             "kv_op.snapshot is set, but a cluster node has no snapshots");
    if ((op->flags & KV_OVERWRITE) && op->context.len > 0)
        return kvi_error_set(
            KV_EINVAL, "kv_op.flags has KV_OVERWRITE, which cannot be combined with kv_op.context");
    if (op->context.len > KVI_CONTEXT_LEN_MAX)
        return kvi_error_set(KV_EINVAL, "kv_op.context has %zu bytes, so libkv has not made it",
                             op->context.len);
    err = kvi_api_check_replicas(op->r, "kv_op.r");
    return err ? err : kvi_api_check_replicas(op->w, "kv_op.w");
}

static int check_known_fields(const kvi_api_store *s, const kv_op *op)
{
    int err = check_durability(s, op->durability);

    if (!err)
        err = kvi_api_check_ttl(op->ttl_ms, "kv_op.ttl_ms");
    if (!err)
        err = kvi_api_check_snapshot(s, op->snapshot, "kv_op.snapshot");
    if (err)
        return err;
    if (op->condition > KV_IF_PRESENT)
        return kvi_error_set(KV_EINVAL, "kv_op.condition is %u, which is not defined",
                             op->condition);
    if (!op->context.data && op->context.len > 0)
        return kvi_error_set(KV_EINVAL, "kv_op.context is NULL, but its length is %zu",
                             op->context.len);
    if (kvi_slice_eq(op->context, kvi_api_failed_context()))
        return kvi_error_set(KV_EINVAL, "cannot write with kv_op.context: it is that of a failed "
                                        "call, and names no version; get the key again");
    if ((op->flags & KV_REQUIRE_CONTEXT) && op->context.len == 0)
        return kvi_error_set(KV_EINVAL, "cannot write with KV_REQUIRE_CONTEXT: kv_op.context is "
                                        "empty, as in a new result or in a transaction");
    return kvi_api_hashes_keys(s) ? check_for_placed(op) : check_for_ordered(s, op);
}

/** Validates an op in two rare cases: it has a transaction, or its reserved field is not 0. */
KVI_NOINLINE static int check_in_txn(const kvi_api_store *s, const kv_op *op, unsigned known)
{
    int err;

    if (op->reserved != 0)
        return kvi_error_set(KV_EINVAL, "kv_op.reserved is not 0");
    if (known & KVI_API_OP_TXN_OWN)
        return KV_OK;
    if (!(known & KVI_API_OP_TXN))
        return kvi_error_set(KV_EINVAL,
                             "kv_op.txn is set, but this call cannot be part of a transaction");
    err = kvi_api_check_txn(s, op->txn, op->snapshot, "kv_op");
    if (!err && op->context.len > 0)
        err = kvi_error_set(KV_EINVAL, "kv_op.context is set, but a transaction takes no contexts: "
                                       "get the key in the transaction instead");
    if (!err && op->durability != KV_DEFAULT)
        err = kvi_error_set(KV_EINVAL, "kv_op.durability is set, but a transaction has only one: "
                                       "pass it to kv_txn_commit()");
    if (!err && (op->flags & KV_NO_WAIT))
        err = kvi_error_set(KV_EINVAL, "kv_op.flags has KV_NO_WAIT, but a get in a transaction "
                                       "may have to wait: submit it instead");
    return err;
}

int kvi_api_check_op(const kv *db, const kv_op *op, unsigned known)
{
    int err;

    if (!op)
        return KV_OK;
    err = kvi_api_check_struct("kv_op", op->size, sizeof *op, op->flags,
                               KV_OVERWRITE | KV_PRIMARIES_ONLY | KV_RETURN_CURRENT |
                                   KV_REQUIRE_CONTEXT | KV_NO_WAIT);
    if (!err)
        err = check_unknown_fields(op, known);
    if (!err && KVI_UNLIKELY((op->reserved | (uintptr_t)op->txn) != 0))
        err = check_in_txn(db->store, op, known);
    return err ? err : check_known_fields(db->store, op);
}

int kvi_api_check_cluster_call(const kv *db, const kv_op *op, const char *call)
{
    int err = kvi_api_check_may_block(db);

    if (!err && !db->store->traits.in_cluster)
        err = kvi_error_set(KV_ENOTSUP, "a standalone store is not a node of a cluster");
    if (!err)
        err = kvi_api_check_op(db, op, KVI_API_OP_TIMEOUT);
    if (!err && op && op->flags)
        err = kvi_error_set(KV_EINVAL, "kv_op.flags has no meaning for %s", call);
    return err;
}
