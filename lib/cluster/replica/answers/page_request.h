/*
 * The SCAN and DIGESTS requests of other nodes that a replica has not answered yet.
 *
 * A retransmitted request does not start another read, because one answer serves all its copies. On
 * a slow disk, a read for each copy would delay the answers and cause further retransmissions.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REPLICA_PAGE_REQUEST_H
#define KVI_REPLICA_PAGE_REQUEST_H

#include "cluster/replica/replica.h"

/** A request in progress, embedded in the job that answers it. */
typedef struct kvi_page_request {
    kvi_list link; /* in kvi_replica.scans, in the order of arrival */
    enum kvi_wire_kind kind;
    uint64_t from, id;
    uint64_t asked_ns; /* when the request, or its latest retransmission, arrived */
} kvi_page_request;

static inline void kvi_page_request_begin(kvi_replica *r, kvi_page_request *q,
                                          enum kvi_wire_kind kind, uint64_t from, uint64_t id)
{
    *q = (kvi_page_request){.kind = kind, .from = from, .id = id, .asked_ns = r->cluster->now_ns};
    kvi_list_push_back(&r->scans, &q->link);
    r->jobs++;
}

static inline void kvi_page_request_end(kvi_replica *r, kvi_page_request *q)
{
    kvi_list_remove(&q->link);
    r->jobs--;
}

/** Returns true, and notes the time, if this request is in progress already. */
static inline bool kvi_page_request_renew(kvi_replica *r, enum kvi_wire_kind kind, uint64_t from,
                                          uint64_t id)
{
    KVI_LIST_EACH(link, &r->scans) {
        kvi_page_request *q = KVI_CONTAINER_OF(link, kvi_page_request, link);

        if (q->id == id && q->from == from && q->kind == kind) {
            q->asked_ns = r->cluster->now_ns;
            return true;
        }
    }
    return false;
}

#endif
