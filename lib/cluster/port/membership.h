/*
 * What the membership modules need from the node, besides effects (effects.h). They notify it of
 * events that concern requests and data, and query its store.
 *
 * Implemented by node/port_membership.c. Runs on the node's owner thread.
 */
#ifndef KVI_PORT_MEMBERSHIP_H
#define KVI_PORT_MEMBERSHIP_H

#include "cluster/ring/ring.h"
#include "cluster/wire/message.h"

struct kvi_peer;

enum kvi_data_kind {
    KVI_DATA_ANY,         /* objects of any keyspace, and hints */
    KVI_DATA_UNREPLICATED /* objects of the keyspaces that have one replica */
};

/** The functions of the node that membership calls. */
typedef struct kvi_membership_port {
    void (*adopted)(void *user);
    /** Ends all requests, because this node has left the cluster, or is a duplicate of another. */
    void (*cancel)(void *user);
    /** Tells the node that one of two startup waits is over: the check whether its directory is an
     *  outdated copy, or the wait for a newer ring document. */
    void (*directory_checked)(void *user);
    /** Tells the node that the live members are now known, so requests can choose replicas. */
    void (*serves)(void *user);
    /** Returns true while a starting node awaits its seeds' ring epochs; see kvi_startup_ask(). */
    bool (*ask_seeds)(void *user, bool send, bool late);
    /** Returns true if no write is in progress. */
    bool (*is_idle)(void *user);
    /** Searches the store for data of this kind while the document `ring` is being received. KV_OK:
     *  the store has some, or cannot be read. KV_ENOTFOUND: it has none. KVI_AGAIN: the search is
     *  not finished, so the caller drops the document, which will be received again. */
    int (*find_data)(void *user, const kvi_ring *ring, enum kvi_data_kind kind);
    uint64_t (*stored_bytes)(void *user);
    /** Returns KV_EIO if the store accepts no writes until it is reopened. Sets *sync to a number
     *  that identifies the sync in progress; 0: there is none. */
    int (*disk_state)(void *user, uint64_t *sync);
    uint64_t (*generation)(void *user, const kvi_ring *ring, uint32_t range);
    /** Returns the epoch in which this session last raised the tombstone generation of a partition,
     *  or 0 if it never has. */
    uint64_t (*generation_epoch)(void *user, const kvi_ring *ring, uint32_t range);
    /** Counts the hints again, because data of this store was deleted. */
    void (*recount)(void *user);
    /** Tells the node that a peer has announced its features, or that its release is too old. */
    void (*features_known)(void *user, struct kvi_peer *peer);
} kvi_membership_port;

/** The functions that move data when the ring changes. They get the same `user` as the functions of
 *  kvi_membership_port. */
typedef struct kvi_mover {
    /** Lets this node fetch its incoming partitions, because all members have adopted the ring
     *  change in progress. Called repeatedly. */
    void (*start)(void *user);
    /** Fills *out with this node's progress in the current ring change, except for the fields
     *  `epoch` and `stored`. */
    void (*progress)(void *user, kvi_wire_progress *out);
    /** Returns an unresponsive member from which this node must fetch data; 0: none. May be
     *  NULL. */
    uint64_t (*unreached)(void *user);
    /** Returns false while this member of a KV_SERIALIZABLE cluster has not copied enough data for
     *  a ring change to begin or to advance. May be NULL. */
    bool (*allows_plan)(void *user);
} kvi_mover;

#endif
