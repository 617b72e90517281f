/*
 * The preference list of a key: the nodes that a request may use, and how many of them it needs.
 * The functions only read the ring.
 */
#ifndef KVI_JOBS_PREFLIST_H
#define KVI_JOBS_PREFLIST_H

#include "cluster/port/cluster.h"

/* While the ring changes, the current ring document and the target of the change each name
 * primaries. Reads use one of the two documents. These bits say whether a node is a primary in that
 * document (READS) or in the other one (OTHER). */
enum { KVI_PREFLIST_READS = 1u << 0, KVI_PREFLIST_OTHER = 1u << 1 };

/** The preference list of a key: its primaries, then the fallback replicas, with the quorums.
 *  During a ring change, the list is computed from the ring (old or new) that reads use. */
typedef struct kvi_preflist {
    uint64_t epoch;       /* epoch of the ring */
    uint64_t returned_ns; /* when this node last regained contact, as of the making of this list */
    uint64_t token;
    uint8_t r, w;  /* the read and write quorums, as numbers of replicas */
    uint8_t n;     /* the first n nodes are the primaries */
    uint8_t count; /* number of nodes: primaries and fallback replicas */
    /* For a write during a ring change: n and w in the second ring, which gets writes but no reads;
     * otherwise 0. */
    uint8_t other_n, other_w;
    /* The number of primaries. During a ring change, it includes those of both the old and the new
     * ring. The primaries come first in `nodes`. */
    uint8_t holders;
    uint8_t lists[KVI_RING_HOLDERS_MAX]; /* the KVI_PREFLIST_… bits of each holder */
    uint64_t nodes[KVI_RING_LIST_MAX + KVI_RING_N_MAX];
} kvi_preflist;

/** Sets the quorums. r, w: those of a request; 0: the default of the keyspace. KV_EINVAL: more than
 *  the keyspace's n, unless its policy was changed. KV_ENOENT: the ring document known here lacks
 *  the keyspace. Requires a ring. */
int kvi_preflist_init(const kvi_cluster *cluster, uint32_t space, uint8_t r, uint8_t w,
                      kvi_preflist *out) KVI_NODISCARD;
/** Fills in the nodes for a token. preflist->n must be set. */
void kvi_preflist_fill(const kvi_cluster *cluster, uint64_t token, kvi_preflist *preflist);
/** Returns true if reads of the token now go to other primaries than those in `old`, or need a
 *  larger quorum. r: the request's read quorum. */
bool kvi_preflist_has_moved(const kvi_cluster *cluster, uint32_t space, uint8_t r,
                            const kvi_preflist *old);
/** Returns true if this member was out of touch with the cluster, and has returned since the
 *  preference list was made. Its own replica may then have answered without knowing that it lacks
 *  writes. */
static inline bool kvi_preflist_spans_absence(const kvi_cluster *cluster, const kvi_preflist *list)
{
    return KVI_UNLIKELY(list->returned_ns != cluster->returned_ns) && !cluster->outside;
}
/** Extends the list for a write. During a ring change, writes go to the old and the new primaries,
 *  and to no fallback replica that is leaving. Primaries that were declared lost are removed, as
 *  long as w primaries remain. */
void kvi_preflist_add_fallbacks(const kvi_cluster *cluster, kvi_preflist *preflist);

/** Returns the index of a node in the preference list, or preflist->count if it is not in the
 *  list. */
static inline unsigned kvi_preflist_index(const kvi_preflist *preflist, uint64_t node)
{
    unsigned i = 0;

    while (i < preflist->count && preflist->nodes[i] != node)
        i++;
    return i;
}

/** Returns true if these nodes can form a write quorum. During a ring change, they must form one in
 *  both the old and the new ring. `nodes` has a bit for each index in the list. */
bool kvi_preflist_is_quorum(const kvi_preflist *preflist, uint32_t nodes);

/** Returns KV_EUNAVAILABLE if too few nodes are alive for the write quorum. The list must have been
 *  extended by kvi_preflist_add_fallbacks(). */
int kvi_preflist_check_reachable(const kvi_cluster *cluster, const kvi_preflist *preflist)
    KVI_NODISCARD;
/** Returns KV_EUNAVAILABLE, and asks gossip to ping the dead replicas. The error detail says how
 *  many replicas are dead, and that the quorum `name` ("r" or "w") needs `wanted` replicas. */
int kvi_preflist_unavailable_error(const kvi_cluster *cluster, const kvi_preflist *preflist,
                                   const char *name, unsigned wanted) KVI_NODISCARD;
int kvi_preflist_not_serving_error(const kvi_cluster *cluster) KVI_NODISCARD;

static inline bool kvi_node_reachable(const kvi_cluster *cluster, uint64_t node)
{
    return node == cluster->self || cluster->reachable(cluster->user, node);
}

/** Returns true if a node is known not to respond: gossip has declared it dead, or it was declared
 *  lost. */
static inline bool kvi_node_dead(const kvi_cluster *cluster, uint64_t node)
{
    return node != cluster->self &&
           (kvi_ring_is_lost(cluster->ring, node) || cluster->dead(cluster->user, node));
}

/** Returns true if a replica's error may be temporary. That includes KV_ENOENT: the replica does
 *  not know the ring document with that keyspace yet. */
static inline bool kvi_error_is_temporary(int err)
{
    return err == KV_EBUSY || err == KV_ENOMEM || err == KV_ENOENT || err == KV_EUNAVAILABLE ||
           err == KV_ECANCELED;
}

#endif
