/*
 * The decision of a write: its new version of each object, by the rules of kv_put(), and what the
 * client learns of that version.
 *
 * A version is made under the lock of its keys, between the read and the write of this node's
 * replica, so no two writes derive a dot from the same object. A write is decided again if the
 * witnesses refuse its version, or if a replica has a newer stamp.
 */
#ifndef KVI_COORDINATOR_WRITE_DECIDE_H
#define KVI_COORDINATOR_WRITE_DECIDE_H

#include "cluster/coordinator/write/write_request.h"

typedef struct kvi_decision {
    kvi_job *job;
    const kvi_write_request *request;

    /* The results of the last update: */
    bool decided;     /* a version was made, and may be stored or offered at any moment */
    bool wants_bound; /* the update has failed: its stamp is above the clock's durable bound */
    bool superseded;  /* the objects that are sent have a newer stamp than the write */
    kvi_dot dot;      /* the version's dot; for a batch, that of one of its keys */
    kvi_buf context;  /* the version's sealed context, for the answer */

    kvi_buf written_context;  /* the sealed context of the last version that was written */
    kvi_buf siblings;         /* after KV_ESIBLINGS: the object */
    kvi_buf siblings_context; /* after KV_ESIBLINGS: the object's sealed context */
    uint64_t newer_stamp;     /* the highest stamp for which a replica has refused the write */
    uint64_t bound;           /* the clock bound that must be durable before the write goes on */
} kvi_decision;

/** Initializes *d, which must be zeroed. */
void kvi_decision_init(kvi_decision *d, const kvi_write_request *request);
void kvi_decision_deinit(kvi_decision *d);
/** Takes over the decision of a coordinator that has failed, which this node has noted as a
 *  witness. KV_EUNAVAILABLE: it no longer knows the write. KV_ENOMEM. */
int kvi_decision_recall(kvi_decision *d) KVI_NODISCARD;

/** Clears the results of the last update. Called before each update. */
static inline void kvi_decision_reset(kvi_decision *d)
{
    d->decided = d->wants_bound = d->superseded = false;
}

/** Adds the write to the objects of u. *bytes: their size in a message, at most. KV_ESIBLINGS,
 *  KV_ETOOBIG, KV_EINVAL for a wrong context, KV_EBUSY with wants_bound, KV_ECORRUPT, KV_ENOMEM. */
int kvi_decision_make(kvi_decision *d, kvi_update *u, size_t *bytes) KVI_NODISCARD;
/** Adds a write of one key to an object that another write of its group has already changed. *part:
 *  the object was changed, even though an error followed. */
int kvi_decision_add(kvi_decision *d, kvi_update_item *item, bool *part) KVI_NODISCARD;

/** Takes note that the version is being replicated, so an answer has its context. */
static inline void kvi_decision_commit(kvi_decision *d)
{
    kvi_buf context = d->context;

    d->context = d->written_context;
    d->written_context = context;
}

/** Takes note of an object of another replica: this node stamps the versions that it decides from
 *  now on above it. */
void kvi_decision_learn_stamp(kvi_decision *d, kvi_slice object);

/** Chooses the bound to wait for, after an update has failed with wants_bound. */
void kvi_decision_choose_bound(kvi_decision *d);
/** Has the clock's bound persisted. Returns KV_OK if it is durable, KVI_PENDING if the job is woken
 *  when the outcome is known, or KV_EIO without a detail. */
int kvi_decision_await_bound(kvi_decision *d) KVI_NODISCARD;

/** Forgets that a member of a group has wanted a bound. It asks again when it is decided next. */
static inline void kvi_decision_drop_bound(kvi_decision *d)
{
    d->wants_bound = false;
}

#endif
