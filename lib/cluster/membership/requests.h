/*
 * Requests to change the ring: to create a keyspace, to begin or abort a plan, to declare a member
 * lost, or to remove this node. Another request asks all members for their progress with a plan.
 *
 * A request belongs to the requester, which must keep it unchanged until done() is called. done()
 * is called once, on the node's owner thread. If the node closes first, the result is KV_ECANCELED.
 */
#ifndef KVI_MEMBERSHIP_REQUESTS_H
#define KVI_MEMBERSHIP_REQUESTS_H

#include "cluster/ring/ring.h"
#include "cluster/wire/message.h"
#include "system/base/error.h"
#include "system/base/list.h"

/** A request to find, create or drop a named keyspace. Finding or creating ends when the keyspace
 *  is in this node's ring document, or with KV_ECONFLICT (it has another policy), KV_ETOOBIG (there
 *  are too many) or KV_EUNAVAILABLE (no majority of the voters answered in time). Dropping ends
 *  when the keyspace is no longer in that document, or with KV_ENOENT (it was not there),
 *  KV_ENOTSUP (a member is too old) or KV_EUNAVAILABLE. */
typedef struct kvi_space_request {
    kvi_list link;
    bool drop;
    const char *name; /* borrowed */
    /** The required policy, borrowed. If its replica count n is 0, any n of an existing keyspace is
     *  accepted, and a new keyspace gets the n of the default keyspace. NULL accepts any policy,
     *  and gives a new keyspace all defaults. */
    const kvi_ring_policy *policy;
    uint64_t timeout_ns;                   /* from the start of the request; not 0 */
    int err;                               /* out: the result of the request */
    uint32_t id;                           /* out: the keyspace's id */
    kvi_ring_policy found;                 /* out: the policy that the keyspace has */
    char detail[KVI_ERROR_DETAIL_MAX + 1]; /* out: the error detail */
    void (*done)(struct kvi_space_request *s);
    /* The remaining fields are private to spaces.c. */
    uint64_t deadline, resend_at, change_id;
    unsigned tries;
} kvi_space_request;

enum kvi_plan_request_kind {
    /** Begins or aborts a plan, or declares a member lost. Ends when that is decided, and this node
     *  has adopted the document. */
    KVI_PLAN_REQUEST_CHANGE,
    /** Removes this node from the ring. Ends when it is no member any more. */
    KVI_PLAN_REQUEST_LEAVE,
    /** Asks the members for their progress. Ends when all members that this node can reach have
     *  answered, or after the timeout. */
    KVI_PLAN_REQUEST_PROGRESS
};

/**
 * A request about a plan to change the ring. Errors:
 *
 *   KV_EUNAVAILABLE  the timeout has passed, or no majority of the voters is alive. The change may
 *                    still be made later
 *   KV_ECONFLICT     the ring has changed since the plan was made
 *   KV_EBUSY         another plan is in progress, or the plan is complete and cannot be aborted
 *   KV_EINVAL, KV_ENOENT, KV_ETOOBIG, KV_ENOTSUP  the change is not possible
 */
typedef struct kvi_plan_request {
    kvi_list link;
    enum kvi_plan_request_kind what;
    /* The requester sets all fields of `plan` except plan.id. A LEAVE needs only plan.what and
     * plan.steps. The steps are borrowed. */
    kvi_wire_plan plan;
    uint64_t timeout_ns;                   /* from the start of the request; not 0 */
    int err;                               /* out: the result of the request */
    char detail[KVI_ERROR_DETAIL_MAX + 1]; /* out: the error detail */
    void (*done)(struct kvi_plan_request *ask);
    /* The remaining fields are private to plans.c. */
    uint64_t begun_at, deadline, resend_at;
    unsigned tries;
    bool granted;       /* a voter has answered that the change is decided */
    bool awaits_record; /* the request ends when the lost nodes are recorded (force_new.c) */
} kvi_plan_request;

static inline kvi_wire_policy kvi_requests_wire_policy(const kvi_ring_policy *p)
{
    return (kvi_wire_policy){p->n, p->r, p->w, p->mode, p->conflict, p->ttl_ms};
}

#endif
