/*
 * The state of the local node that all membership modules share: the services that they borrow from
 * the node, whether the node takes part in a cluster, and its request to join one.
 *
 * Each of these modules (identity/, clients/, decisions/, membership/) has a state of its own,
 * which points to this one. The ring document in force, the time, the ids of this node and whether
 * it is a client are in kvi_cluster.
 *
 * Used on the node's owner thread.
 */
#ifndef KVI_PEERS_LOCAL_H
#define KVI_PEERS_LOCAL_H

#include "cluster/gossip/gossip.h"
#include "cluster/peers/peers.h"
#include "cluster/port/cluster.h"
#include "cluster/port/effects.h"
#include "cluster/port/membership.h"
#include "system/base/error.h"
#include "system/base/retry.h"
#include "system/os/rand.h"

#define KVI_SEEDS_MAX 64u

/* The shortest pause before this node repeats one of these messages to a peer: a ring document, a
 * request for a ring document, or this node's session id. */
#define KVI_MEMBERSHIP_REPEAT_NS (300 * KVI_MS_NS)

/* The first pause between two attempts to join. Each further one is 1.5 times as long, up to the
 * maximum. */
#define KVI_JOIN_PAUSE_NS     (200 * KVI_MS_NS)
#define KVI_JOIN_PAUSE_MAX_NS (5 * KVI_SECOND_NS)
#define KVI_JOIN_BACKOFF \
    ((kvi_backoff){.first_ns = KVI_JOIN_PAUSE_NS, .max_ns = KVI_JOIN_PAUSE_MAX_NS, .by_half = true})

/** Counts received messages, refusals and changes of members, for kv_stats() (node/stats.h). */
typedef struct kvi_membership_counters {
    uint64_t received, received_bytes; /* transport messages */
    uint64_t malformed, foreign, strangers, misdirected, denied;
    uint64_t reads_served, proposals_served, forwards_served;
    uint64_t joins_refused;
    uint64_t suspicions, deaths, returns; /* state changes of other members */
    uint64_t accusations;                 /* how often other members have suspected this node */
    uint64_t members, members_alive; /* current number of members, and of those that are alive */
} kvi_membership_counters;

/** Counts the failed writes of one of the node's metadata records, whose write is retried
 *  repeatedly. */
typedef struct kvi_unwritten {
    uint64_t total, logged; /* number of failures so far, and that number at the last log line */
    uint64_t quiet_until_ns;
} kvi_unwritten;

/** The state of this node's request to join a cluster: its contents, the seeds, and the retries. */
typedef struct kvi_join_request {
    char *zone;
    uint16_t weight;
    uint64_t proof; /* response to a voter's challenge; shows that this node is reachable */
    char **seeds;
    uint32_t seed_count, seed_next;
    uint64_t at; /* when to ask next; UINT64_MAX: this node need not ask */
    uint64_t pause_ns;
} kvi_join_request;

typedef struct kvi_local {
    /* Borrowed from the node, which sets them. */
    const kvi_membership_port *port;
    void *user; /* the argument of the port's functions */
    const kvi_mem *mem;
    kvi_os_rand *rand; /* for numbers that no other node may guess */
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_peers *peers;
    kvi_gossip *gossip;
    const kvi_gossip_port *gossip_port;
    const char *advertise; /* "": a store without a network */
    bool has_network;
    bool only_connects; /* this is a client that does not listen for connections */
    bool ephemeral;     /* the store ends with the process, so nothing is synced */
    bool serializable;  /* the node keeps its data in a commit log (KV_SERIALIZABLE) */
    bool closing;

    /* The ring document that is being written (membership/document.c); NULL: none. */
    kvi_ring *next;
    /* A text that says why this node has no ring, or is no longer a member. */
    char why[KVI_ERROR_DETAIL_MAX + 1];
    bool why_is_silence; /* `why` says only that no seed has answered (membership/seeds.c) */
    /* After a split brain: the node of the other side that last sent a message here, and the time
     * until which the health report mentions that node. */
    uint64_t forked_node, forked_until_ns;
    uint64_t restarts_announced; /* kvi_cluster.restarts as last announced to clients */
    kvi_join_request join;
    kvi_membership_counters counters;
    kvi_unwritten unwritten_rings, unwritten_votes;
    /* `losses` records when all replicas of some partitions were last lost (wire/remote_format.h).
     * It identifies the affected keyspaces by a 64-bit mask, in which several keyspaces may share a
     * bit. loss_exceptions lists the unaffected keyspaces whose bit is set
     * (membership/losses.c). */
    uint64_t losses[KVI_WIRE_LOSSES_NUMBERS];
    kvi_buf loss_exceptions;
} kvi_local;

#define KVI_LOSS_EXCEPTION_LEN 5u /* u8 replication factor, u32 id of a keyspace */

static inline bool kvi_local_allows(const kvi_local *local, unsigned what)
{
    return kvi_status_allows(local->cluster->status, what);
}

static inline bool kvi_local_is_out(const kvi_local *local)
{
    return kvi_status_is_out(local->cluster->status);
}

/** Returns true if this store may become a member: it listens, and has a node's credential. */
static inline bool kvi_local_may_join(const kvi_local *local)
{
    return !local->only_connects && local->cluster->role == KV_ROLE_NODE;
}

void kvi_local_deinit(kvi_local *local);

/** Prepares local->join, without seeds. Copies zone, which may be NULL. KV_ENOMEM. */
int kvi_local_set_join(kvi_local *local, const char *zone, uint16_t weight) KVI_NODISCARD;
/** Adds a copy of an address, without the spaces around it, to the seeds. There must be fewer than
 *  KVI_SEEDS_MAX seeds. KV_ENOMEM. */
int kvi_local_add_seed(kvi_local *local, const char *address) KVI_NODISCARD;
/** Asks the node at this address to let this node join. Only the receiver's session `session_id`
 *  handles the request; 0: any session. */
void kvi_local_send_join_to(kvi_local *local, const char *address, uint64_t session_id);

static inline void kvi_local_send_join(kvi_local *local, const char *seed)
{
    kvi_local_send_join_to(local, seed, 0);
}

/** Counts a failed write of one of the node's metadata records, and logs it, at most once in ten
 *  seconds. */
void kvi_local_note_unwritten(kvi_local *local, kvi_unwritten *u, const char *record,
                              const char *error);

/** Returns the address that a member has announced, or else its address in the ring document. */
const char *kvi_local_address_of(const kvi_local *local, const kvi_ring_member *member);
/** Returns true while this node switches to another cluster, whose document is being written. */
bool kvi_local_is_switching(const kvi_local *local);

static inline void kvi_local_send(kvi_local *local, uint64_t node, const kvi_wire_message *msg)
{
    local->effects->ops->send(local->effects, node, msg);
}

static inline bool kvi_local_reaches(const kvi_local *local, uint64_t node)
{
    return local->cluster->reachable(local->cluster->user, node);
}

static inline bool kvi_local_knows_dead(const kvi_local *local, uint64_t node)
{
    return local->cluster->dead(local->cluster->user, node);
}

static inline bool kvi_local_is_voter(const kvi_local *local)
{
    return local->cluster->ring && kvi_ring_is_voter(local->cluster->ring, local->cluster->self);
}

#define kvi_local_log(local, level, event, ...) \
    kvi_effects_log((local)->effects, level, event, __VA_ARGS__)

void kvi_local_set_why(kvi_local *local, const char *format, ...) KVI_PRINTF(2, 3);

#endif
