/*
 * A requested change of the ring, and how it is applied to the newest document. Changes wait in the
 * queue of changes.c.
 *
 * 1. The document for one join also admits all other nodes whose joins are queued.
 * 2. If the ring has too few partitions for another member, a document that splits the partitions
 *    precedes the join. The first split waits until every member has announced that it can read
 *    such a document.
 * 3. A voter logs which node has asked to drop a keyspace, to begin or abort a plan, or to declare
 *    a member lost (authors.c). The voter logs this before it proposes the document, because
 *    another voter may complete the proposal.
 *
 * All functions run on the node's owner thread.
 */
#ifndef KVI_DECISIONS_CHANGE_H
#define KVI_DECISIONS_CHANGE_H

#include "cluster/decisions/impl.h"
#include "cluster/decisions/join_proof.h"

enum kvi_change_kind {
    KVI_CHANGE_JOIN,
    KVI_CHANGE_SERVE,
    KVI_CHANGE_SPACE,
    KVI_CHANGE_DROP,
    KVI_CHANGE_PLAN,
    KVI_CHANGE_OWN /* a change that the voter makes on its own, without a request */
};

typedef struct kvi_change {
    kvi_list link;
    enum kvi_change_kind kind;
    uint64_t from; /* the requesting node; 0: this one */
    uint64_t id;
    uint64_t expires_at; /* renewed when the requester repeats the request */
    /* For a join, this is the address of the joining node. For other changes it is a copy of the
     * requester's address, because the requester may be gone when the change is decided. */
    char address[KVI_RING_ADDRESS_MAX + 1];
    uint64_t logged_epoch; /* last epoch for which a log line has named the requester (authors.c) */
    /* The fields of a KVI_CHANGE_JOIN. */
    uint64_t node_id;
    uint16_t weight;
    char zone[KVI_RING_ZONE_MAX + 1];
    enum kvi_join_level level; /* the ring formats that the node has proved it can read */
    /* The fields of a KVI_CHANGE_SPACE. */
    char name[KVI_RING_NAME_MAX + 1];
    kvi_ring_policy policy;
    /* The keyspace of a KVI_CHANGE_DROP. */
    uint32_t space;
    /* The fields of a KVI_CHANGE_PLAN. */
    kvi_wire_plan plan;
    kvi_buf steps; /* the memory of the plan's steps */
    /* Makes the document of a KVI_CHANGE_OWN. NULL for the other kinds. */
    kvi_change_decide *decide;
} kvi_change;

/** Makes the next ring document for the first change in the queue. *out is NULL if the newest
 *  document has the change already. A returned error is sent to the node that requested the
 *  change. */
int kvi_change_apply(kvi_decisions *d, const kvi_change *c, kvi_ring **out) KVI_NODISCARD;

/** Sets c->address to the address of the node that requested the change. */
void kvi_authors_note(const kvi_decisions *d, kvi_change *c);
/** Logs which node has requested a change. Called before `next`, the ring document with the change,
 *  is proposed, because afterwards another voter may complete the proposal. */
void kvi_authors_log(const kvi_decisions *d, kvi_change *c, const kvi_ring *next);

#endif
