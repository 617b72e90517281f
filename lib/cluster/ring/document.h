/*
 * The types and limits of a ring document; ring.h has the contract and the functions.
 */
#ifndef KVI_RING_DOCUMENT_H
#define KVI_RING_DOCUMENT_H

#include "system/base/mem.h"

#define KVI_RING_BITS_MAX              16u /* at most 2^16 partitions */
#define KVI_RING_SPLITS_MAX            7u
/* A ring of Q partitions can have Q / 16 members, but at least one. */
#define KVI_RING_PARTITIONS_PER_MEMBER 16u
#define KVI_RING_MEMBERS_MAX           ((1u << KVI_RING_BITS_MAX) / KVI_RING_PARTITIONS_PER_MEMBER)
/* The limit of voters is odd, because one more voter would tolerate no more failures. */
#define KVI_RING_VOTERS_MAX            7u
#define KVI_RING_SPACES_MAX            1024u
#define KVI_RING_N_MAX                 8u /* most replicas of a keyspace */
/* The most nodes that kvi_ring_walk() returns: primaries, then fallback replicas. */
#define KVI_RING_LIST_MAX              16u
#define KVI_RING_ZONE_MAX              63u  /* bytes of a zone's name */
#define KVI_RING_ADDRESS_MAX           255u /* bytes of an address */
#define KVI_RING_NAME_MAX              255u /* bytes of a keyspace's name */

/* Keyspaces with the same placement have the same primaries, in a document and in its target. The
 * placement of a keyspace is its n, or KVI_RING_CHANGING while a plan changes its n, r or w. After
 * such a plan, a module that has not yet seen its end may still look up KVI_RING_CHANGING, and
 * finds no primaries. */
#define KVI_RING_CHANGING   (KVI_RING_N_MAX + 1u)
#define KVI_RING_PLACEMENTS (KVI_RING_CHANGING + 1u) /* size of an array indexed by placement */

#define KVI_RING_SPACE_DEFAULT 1u
#define KVI_RING_SPACE_NAMED   16u /* the first id of a named keyspace */

/** The stages of a cluster. While it is FORMING, no client has written yet, so members join without
 *  a plan. Once it is SERVING, it may have data. */
enum { KVI_RING_FORMING = 1, KVI_RING_SERVING = 2 };

typedef struct kvi_ring kvi_ring;

/** A node of the ring. The zone "" is a zone like any other. The strings in a ring document live as
 *  long as the document. */
typedef struct kvi_ring_member {
    uint64_t node_id; /* never 0 */
    uint16_t weight;  /* the member's share of partitions is weight / sum of weights */
    const char *zone, *address;
    uint16_t wanted; /* the weight that a later plan should give the member; 0: none */
    bool lost; /* the member is gone for good; nodes neither wait for it nor accept its messages */
    /* True if the member was replaced, or its join was abandoned, while it was absent. The member
     * may still return. Its disk may have the only copy of a write, so tombstone collection waits
     * for it. Plans do not wait for the member, and it has no vote. Never set together with
     * `lost`. */
    bool missed;
} kvi_ring_member;

/** The options of a keyspace. To look up its replicas, pass kvi_ring_space.placement to the lookup,
 *  not n. */
typedef struct kvi_ring_policy {
    uint8_t n;              /* 1 to KVI_RING_N_MAX */
    uint8_t r, w;           /* 1 to n, KV_QUORUM or KV_ALL */
    uint8_t mode, conflict; /* at most 15 each; the ring only stores them */
    uint64_t ttl_ms;
} kvi_ring_policy;

typedef struct kvi_ring_space {
    uint32_t id;
    const char *name; /* "": the default keyspace */
    kvi_ring_policy policy;
    bool changed; /* the policy has been changed since the keyspace was created */
    /* Selects the keyspace's primaries. It is normally the replication factor n. While a plan
     * changes n, r or w, it is KVI_RING_CHANGING. The plan's target ring has the same value. */
    uint8_t placement;
} kvi_ring_space;

/* --- private to this folder; visible for the inline functions of ring.h ----------------------- */

#define KVI_RING_GUESSES 64u

/* The fields of a ring document, without its arrays such as members and keyspaces. */
typedef struct kvi_ring_head {
    uint8_t uuid[16];
    uint64_t epoch;
    uint64_t token_seed;
    uint64_t secret[2];
    uint8_t stage, bits, splits; /* splits: how often the partitions were doubled */
    uint32_t next_space_id;
    uint64_t plan;
    uint32_t voter_count;
    uint64_t voters[KVI_RING_VOTERS_MAX];
} kvi_ring_head;

/* A ring document. One allocation holds the struct, its tables and its strings. The lookup index
 * and the target ring are allocated separately. */
struct kvi_ring {
    const kvi_mem *mem;
    kvi_ring_head head;
    uint32_t partitions; /* Q, the number of partitions */
    uint32_t member_count, space_count;
    uint32_t weighted;   /* number of members with a nonzero weight */
    uint32_t zone_count; /* number of zones that have a member with a weight above 0 */
    /* The number of primaries for each placement (rule for choosing replicas). */
    uint8_t primaries[KVI_RING_PLACEMENTS];
    kvi_ring_member *members;
    kvi_ring_space *spaces;
    uint16_t *zone_of; /* For each member with weight, the index of the first member in its zone. */
    /* Index in `members` of each partition's owner; the array is indexed by kvi_ring_place(). */
    uint16_t *owners;
    /* A lookup hint: entry node_id % KVI_RING_GUESSES is that node's likely index in `members`. */
    uint8_t guesses[KVI_RING_GUESSES];

    /* The lookup index. For each place on the ring, near_list has the first `near` distinct owners
     * clockwise, and zoned_list the first `zoned` owners in distinct zones. `zoned` is 0 if there
     * is only one zone, and `near` is 0 in a large ring (lookup.c). */
    unsigned near, zoned;
    uint16_t *near_list, *zoned_list;

    kvi_ring *target; /* the ring document that the ring change in progress leads to, or NULL */
    bool turned;      /* reads have cut over to `target`, which is then not NULL */
};

#endif
