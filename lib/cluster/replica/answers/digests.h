/*
 * A page of digests (kvi_wire_digest) of this replica's objects. Two replicas compare pages of
 * digests to find the keys that differ, after their Merkle trees (antientropy/trees.h) have shown
 * which ranges differ. This node reads pages to answer other nodes, and for its own comparisons.
 *
 * The digest of an object is the low half of the hash that the object contributes to the sums in
 * the Merkle trees. So if the sums of a range differ, the digests of some key in it differ, too.
 *
 * Used only by replication, on the node's owner thread.
 */
#ifndef KVI_REPLICA_DIGESTS_H
#define KVI_REPLICA_DIGESTS_H

#include "cluster/port/effects.h"
#include "cluster/port/pager.h"
#include "cluster/ring/ring.h"

#define KVI_DIGESTS_LIMIT_MAX      1024u                 /* most keys in a page */
#define KVI_DIGESTS_BYTES_MAX      (size_t)(1024u << 10) /* bytes of objects read for a page */
/* A page of digests reads at most the memory budget divided by this number. With long keys the
 * digests are nearly as large as the objects, and they are copied several times while they are
 * sent. */
#define KVI_DIGESTS_BUDGET_DIVISOR 16u

typedef struct kvi_digests {
    uint32_t count; /* out, if err is KV_OK: number of digests in the page */
    bool more;      /* out, if err is KV_OK: a limit ended the page, not the end of the range */
    kvi_buf items;  /* out, if err is KV_OK: the encoded kvi_wire_digest items */
    int err;        /* out: the result of the read */
    void (*done)(struct kvi_digests *d);
    /* private */
    uint64_t seed;
    size_t bytes_max;
    kvi_pager pager;
} kvi_digests;

/** Returns the seed of all sums and digests in a cluster. */
uint64_t kvi_digests_seed(const kvi_ring *ring);

/** Initializes d. budget: the limit of the store's memory budget; 0: none. */
void kvi_digests_init(kvi_digests *d, const kvi_mem *mem, size_t budget);
void kvi_digests_deinit(kvi_digests *d);

/** Reads at most `limit` digests of the tokens from token_from to token_to. Among the keys with the
 *  token token_from, skips those up to key_after, which may be empty. After KV_OK, `done` is called
 *  later. KV_ENOMEM. */
int kvi_digests_read(kvi_digests *d, kvi_effects *e, uint64_t seed, uint32_t space,
                     uint64_t token_from, kvi_slice key_after, uint64_t token_to, uint32_t limit)
    KVI_NODISCARD;

#endif
