/*
 * Deletes what this node has stored of dropped keyspaces: their objects and their saved Merkle
 * trees. The hints of dropped keyspaces are deleted instead of delivered (handoff/delivery.c).
 *
 * The ring document does not list dropped keyspaces; their ids are the gaps between the listed
 * ones. A pass looks into each gap, and deletes the gap's whole key range if it finds a key there.
 *
 * 1. A pass runs in each session, so a crash or an absence during the drop leaves nothing behind.
 * 2. Updates refuse to write to a dropped keyspace (replica/update.h). An update that was decided
 *    before the drop causes another pass when its write has ended.
 *
 * Runs on the node's owner thread.
 */
#ifndef KVI_REBALANCE_PURGE_H
#define KVI_REBALANCE_PURGE_H

#include "cluster/port/pager.h"
#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"

#define KVI_PURGE_RETRY_NS KVI_SECOND_NS

typedef struct kvi_purge {
    kvi_replica *replica;
    uint32_t dropped; /* number of dropped keyspaces when the last pass began */
    /* Keyspace id at which the purge of dropped keyspaces continues; 0: no purge is running. */
    uint32_t next;
    uint32_t end; /* end of the range of dropped keyspace ids being purged, exclusive */
    bool again;   /* an object of a dropped keyspace was written since the last pass began */
    bool busy;    /* a scan or a write is in progress */
    bool trees;   /* the pass is deleting saved Merkle trees, not objects */
    uint64_t resume_ns;
    kvi_pager pager;
    kvi_store_put range;
    kvi_store_write write;
} kvi_purge;

void kvi_purge_init(kvi_purge *p, kvi_replica *r);
/** Frees the memory of p. No storage request of p may be pending. */
void kvi_purge_deinit(kvi_purge *p);

extern const kvi_timer kvi_purge_timer;

/** The listener (kvi_updates_listen()) that requests another purge pass if an update has written to
 *  a dropped keyspace. `user` is the kvi_purge. */
void kvi_purge_updated(void *user, const kvi_update *u);

#endif
