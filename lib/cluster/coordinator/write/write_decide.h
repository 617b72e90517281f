/*
 * The decision of a write: its new version of each object, by the rules of kv_put(), and what the
 * client learns of that version.
 *
 * A version is made under the lock of its keys, between the read and the write of this node's
 * replica, so no two writes derive a dot from the same object. A write is decided again if the
 * witnesses refuse its version.
 */
#ifndef KVI_COORDINATOR_WRITE_DECIDE_H
#define KVI_COORDINATOR_WRITE_DECIDE_H

#include "cluster/coordinator/write/write_request.h"

typedef struct kvi_decision {
    kvi_job *job;
    const kvi_write_request *request;

    /* The results of the last update: */
    bool decided;     /* a version exists, so the write may take effect at any moment */
    bool wants_bound; /* the update has failed: the clock's persisted upper bound must rise first */
    bool superseded;  /* the local object already has a newer stamp than this write */
    kvi_dot dot;      /* the version's dot; for a batch, that of one of its keys */
    kvi_buf context;  /* the new version's context, encoded for the client */

    kvi_buf written_context;  /* the encoded context of the last version that was stored */
    kvi_buf siblings;         /* after KV_ESIBLINGS: the object with its siblings */
    kvi_buf siblings_context; /* after KV_ESIBLINGS: that object's context, for the client */
    uint64_t newer_stamp;     /* the highest stamp for which a replica has refused the write */
    uint64_t bound;           /* upper bound of the hybrid clock that must be persisted first */
} kvi_decision;

/** Initializes *d, which must be zeroed. */
void kvi_decision_init(kvi_decision *d, const kvi_write_request *request);
void kvi_decision_deinit(kvi_decision *d);
/** Takes over the decision of a failed coordinator: loads the dot and the context that this node
 *  has recorded as a witness. KV_EUNAVAILABLE: the record is gone. KV_ENOMEM. */
int kvi_decision_recall(kvi_decision *d) KVI_NODISCARD;

static inline void kvi_decision_reset(kvi_decision *d)
{
    d->decided = d->wants_bound = d->superseded = false;
}

/** Adds the write to the objects of u. Sets *bytes to an upper bound of their size in a message.
 *  Errors: KV_ESIBLINGS, KV_ETOOBIG, KV_EINVAL for a wrong context, KV_ECORRUPT, KV_ENOMEM, and
 *  KV_EBUSY if the clock's persisted upper bound must rise first (sets wants_bound). */
int kvi_decision_make(kvi_decision *d, kvi_update *u, size_t *bytes) KVI_NODISCARD;
/** Adds a write of one key to an object that another write of its group has already changed. Sets
 *  *part if the object now contains this write, which is possible even after an error. */
int kvi_decision_add(kvi_decision *d, kvi_update_item *item, bool *part) KVI_NODISCARD;

/** Makes the new version's context the one that the answer carries. Called when replication
 *  begins. */
static inline void kvi_decision_commit(kvi_decision *d)
{
    kvi_buf context = d->context;

    d->context = d->written_context;
    d->written_context = context;
}

/** Learns the stamp of another replica's object, so that this write's later versions get higher
 *  stamps. */
void kvi_decision_learn_stamp(kvi_decision *d, kvi_slice object);

/** Chooses the new upper bound of the clock, after an update has failed because its stamp exceeded
 *  the persisted one (wants_bound). */
void kvi_decision_choose_bound(kvi_decision *d);
/** Starts to persist the clock's new upper bound, or checks on that. Returns KV_OK if the bound is
 *  durable, KVI_PENDING if the job is woken when the outcome is known, or KV_EIO without a
 *  detail. */
int kvi_decision_await_bound(kvi_decision *d) KVI_NODISCARD;

/** Called when a write leaves its group. Its next decision rechecks the clock's upper bound. */
static inline void kvi_decision_drop_bound(kvi_decision *d)
{
    d->wants_bound = false;
}

#endif
