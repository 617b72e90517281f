/*
 * What the code of a standalone store calls when it runs on the copy of a KV_SERIALIZABLE member.
 * serial/serial.h has the design. The calls pass through this table, kvi_api_store.serial, so that
 * a build without the cluster needs no replacement for them. A client of such a cluster has a
 * table, too (client/client.h), which lacks the functions from `sleep` on.
 *
 * 1. Every read has a snapshot, which the commit log takes in the read's *turn*: after the earlier
 *    calls of this node and all acknowledged writes of the others, and before this node's next
 *    write. Until then the snapshot is *reserved*.
 * 2. No write goes to the engine. It becomes a request to the log.
 *
 * Any thread. The functions that wait are for blocking calls.
 */
#ifndef KVI_API_SERIAL_OPS_H
#define KVI_API_SERIAL_OPS_H

#include "api/submitted.h"
#include "engine/lsm/read/read_set.h"

/** Writes that take effect together, and what they depend on. Keys are physical. */
typedef struct kvi_api_writes {
    const kvi_lsm_op *ops;
    uint32_t count;
    kvi_lsm_read_set *reads; /* NULL, or reads that must still hold */
    const kv_snap *read_at;  /* the snapshot of those reads */
    struct {
        kvi_slice key, value;
    } guards[2];    /* each key that is not empty must have this value or, if that is empty, none */
    bool if_absent; /* no key of the writes may have a value */
    bool needed;    /* as in kvi_lsm_write */
} kvi_api_writes;

typedef struct kvi_api_serial_ops {
    /* Makes *turn a reference to a reserved snapshot, unless it has one that has not failed. Never
     * waits. op may be NULL. KV_ENOMEM. */
    int (*reserve)(kvi_api_store *s, const kv_op *op, kv_snap **turn);
    /* Works like `reserve`, and then waits until the snapshot is taken. *turn may have a reference
     * after a failure, too. */
    int (*await)(kvi_api_store *s, const kv_op *op, kv_snap **turn);
    /* Returns KV_OK if a snapshot was taken, the error with which it has failed, or KVI_PENDING.
     * waits: waits instead of returning that. */
    int (*outcome)(const kv_snap *snap, bool waits);
    /* Frees a snapshot that has lost its last reference. */
    void (*free_snapshot)(kv_snap *snap);
    /* Commits the writes, and waits. op and durability may be NULL. *durability is lowered to
     * KV_MEMORY if the voters have not synced the commit. */
    int (*write)(kvi_api_store *s, const kvi_api_writes *w, const kv_op *op, uint8_t *durability);
    /* Makes a submitted batch or commit ask for the writes, which are copied. KV_ENOMEM. */
    int (*prepare)(kvi_api_submitted *call, const kvi_api_writes *w);
    /* Steps the node of a stepped store, which first waits for work for at most wait_ns. */
    void (*sleep)(kvi_api_store *s, uint64_t wait_ns);
    /* Returns kvi_commit_log_generation(). */
    uint64_t (*generation)(const kvi_api_store *s);
    /* Returns the position in the log of a snapshot that was taken. */
    uint64_t (*position)(const kv_snap *snap);
} kvi_api_serial_ops;

/** Returns the table of a member or a client of a KV_SERIALIZABLE cluster; otherwise NULL. */
static inline const kvi_api_serial_ops *kvi_api_log_of(const kvi_api_store *s)
{
    return KVI_UNLIKELY(kvi_api_is_serial_client(s)) ? s->client_state.log : s->serial;
}

/** Returns kvi_api_serial_ops.outcome for a snapshot of the application, in any store. */
KVI_NODISCARD static inline int kvi_api_snap_outcome(const kv_snap *snap, bool waits)
{
    const kvi_api_serial_ops *serial = kvi_api_log_of(snap->store);

    return KVI_UNLIKELY(serial != NULL) ? serial->outcome(snap, waits) : KV_OK;
}

#endif
