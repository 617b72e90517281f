/*
 * The internals of gossip: its state, its constants, and the functions that its files call in each
 * other. The contract is in gossip.h.
 *
 *   gossip.c      creation, the members of the ring document, queries
 *   tick.c        the period: evaluates the last probe, starts the next one
 *   neighbours.c  the neighbours and wards of a node in a large cluster
 *   receive.c     incoming messages
 *   merge.c       merges records, starts and ends suspicions
 *   checks.c      checks the reports that a member has failed
 *   send.c        outgoing messages: their limit, and the records that each carries
 */
#ifndef KVI_GOSSIP_GOSSIP_IMPL_H
#define KVI_GOSSIP_GOSSIP_IMPL_H

#include "cluster/gossip/table.h"
#include "system/base/rng.h"

/** RELAYS nodes are asked to ping the target of an indirect probe. This node relays at most
 *  RELAYS_MAX pings for other nodes at a time. */
#define KVI_GOSSIP_RELAYS     3u
#define KVI_GOSSIP_RELAYS_MAX 16u

/** At most this many reports are checked at a time. A further report is ignored, as is one that
 *  arrives when half of the period's messages are used. Digests bring it again. */
#define KVI_GOSSIP_CHECKS_MAX 16u

/** Upper bound of the local health multiplier. */
#define KVI_GOSSIP_HEALTH_MAX           4u
/* A gossip record about this node is ignored as false if its incarnation exceeds the real one by
 * more than this. */
#define KVI_GOSSIP_INCARNATION_LEAP_MAX 65536u

/** The timeouts of a ping, as fractions of the period. FIRST applies until a round trip has been
 *  measured, MIN and MAX bound the measured timeout, and RELAY bounds a ping on behalf of another
 *  node. */
#define KVI_GOSSIP_TIMEOUT_FIRST(period) ((period) / 2)
#define KVI_GOSSIP_TIMEOUT_MIN(period)   ((period) / 8)
#define KVI_GOSSIP_TIMEOUT_MAX(period)   ((period) / 2)
#define KVI_GOSSIP_TIMEOUT_RELAY(period) ((period) / 4)

/** The least time from suspicion to death, in gossip periods. log2(members) / 2 periods are added
 *  to it. The time is twice as long while no other node confirms the suspicion. */
#define KVI_GOSSIP_SUSPICION_PERIODS 3u

/** A suspect is pinged in the last KVI_GOSSIP_LAST_PERIODS periods before it is declared dead. The
 *  answer brings the suspect's refutation, which may otherwise still be queued behind other gossip
 *  records. At most KVI_GOSSIP_LAST_PINGS suspects are pinged per period. */
#define KVI_GOSSIP_LAST_PERIODS 3u
#define KVI_GOSSIP_LAST_PINGS   4u

/** The measured round trip to a member that is no neighbour expires after this time, because no
 *  regular probe renews it. */
#define KVI_GOSSIP_RTT_AGE_NS (30 * KVI_SECOND_NS)

/** The link to a live member counts as broken after this many probes without a direct pong. */
#define KVI_GOSSIP_MISSES_MAX 2u

/** Longest pause between two probes of a dead node. */
#define KVI_GOSSIP_DEAD_PROBE_NS (30 * KVI_SECOND_NS)

/** How many dead nodes are checked per period, to find one whose probe is due. */
#define KVI_GOSSIP_DEAD_SCAN 32u

/** A node that is not in the ring is forgotten when it has been dead for this time. */
#define KVI_GOSSIP_FORGET_NS KVI_HOUR_NS

#define KVI_GOSSIP_SEED_PERIODS 32u

/** If a tick is late by more than this number of periods, this node was suspended. */
#define KVI_GOSSIP_SUSPENDED_PERIODS 1u

/** A ping or pong carries the heartbeats of up to MESSAGE_BEATS other members. With more than
 *  BEATS_MEMBERS members it carries none, because each member's heartbeat would be sent too
 *  rarely. */
#define KVI_GOSSIP_MESSAGE_BEATS 8u
#define KVI_GOSSIP_BEATS_MEMBERS 64u

/** Each node that learns a record sends it KVI_GOSSIP_RECORD_SENDS_MIN + log2(members) / 2 times.
 *  Nodes that still lack the record get it by comparing digests. */
#define KVI_GOSSIP_RECORD_SENDS_MIN 4u

/** The most records that one message takes from the queue of records to spread. */
#define KVI_GOSSIP_MESSAGE_RECORDS_MAX 128u

/** The search for a random live member gives up after this many draws. */
#define KVI_GOSSIP_PICK_DRAWS 16u

/** Of the messages that this node may send per gossip period, this many are reserved for exchanges
 *  that this node starts. Answers may use the rest; once half of the rest is used, answers carry no
 *  records. */
#define KVI_GOSSIP_PERIOD_OWN 12u

/** Wards are the neighbours that a node should ping in every period. At most this many are treated
 *  as wards. Further ones wait their turn in the regular probing order. */
#define KVI_GOSSIP_WARDS_MAX 8u

/** A node sends a suspicion, and in a large cluster any change of a member's state, at once, ahead
 *  of its regular messages. It does so at most this many times per period. */
#define KVI_GOSSIP_PERIOD_PUSHES 3u

/** In a large cluster, a node sends coarser digests after this many calm periods. A period is calm
 *  if the node's member records neither change nor differ from those of other nodes. */
#define KVI_GOSSIP_CALM_PERIODS 8u

/** An entry of the list of neighbours, which is kept in the order of probing. */
typedef struct kvi_gossip_near {
    uint64_t node;
    /* When this neighbour was sent an extra ping in the last period; 0: it was sent none. */
    uint64_t pinged_ns;
    bool ward;
} kvi_gossip_near;

/** A ping on behalf of another node. */
typedef struct kvi_gossip_relay {
    uint64_t for_node; /* the requesting node; 0: this entry is free */
    uint64_t target;
    uint64_t due_ns;
    uint32_t for_seq, seq;
} kvi_gossip_relay;

/** A report that a member has failed, while this node waits for that member's answer. */
typedef struct kvi_gossip_check {
    uint64_t node, by;
    uint64_t began_ns, due_ns;
    enum kvi_gossip_state state; /* the reported one */
    /* An unanswered ping confirms even a reported death. Otherwise it only starts a suspicion. */
    bool final;
} kvi_gossip_check;

typedef struct kvi_gossip_probe {
    uint64_t node; /* 0: no probe is running */
    uint64_t start_ns, indirect_ns;
    uint64_t reported_beat; /* the probed node's heartbeat, as known when the probe began */
    uint32_t seq;
    /* `asked`: number of nodes asked to ping the target indirectly; `nacks`: their negative
     * answers. */
    uint32_t asked, nacks;
    bool answered, indirect;
} kvi_gossip_probe;

struct kvi_gossip {
    const kvi_mem *mem;
    kvi_gossip_table table;
    kvi_rng rng;
    uint64_t node_id, session_id;
    /** If another session of this node has an id below this value, the current session stops only
     *  if that other session proves that it still runs (kvi_gossip_insist()). */
    uint64_t insists_below;
    uint64_t rival; /* the last other session with this node's id that this session has refuted */
    uint32_t rival_returns; /* how often `rival` has come back with a greater incarnation */
    uint32_t incarnation;
    uint32_t wanted; /* the greatest incarnation that may be on the disk; never decreases */
    /** The deadline for the incarnation `wanted` to become durable. The deadline applies only until
     *  gossip has announced `wanted`. */
    uint64_t wanted_until_ns;
    char *address;
    size_t address_len;
    uint64_t period_ns;
    uint64_t beat; /* messages sent in this session */
    uint64_t now_ns;
    uint64_t tick_ns; /* start of the next period */
    uint32_t period;  /* periods started */
    uint32_t seq;
    uint32_t health;
    uint32_t sent;        /* messages sent in this period, except those to distant nodes */
    uint32_t beat_cursor; /* the member whose heartbeat is sent next */
    uint32_t seed_cursor;
    bool urgent; /* a refutation or a change of state must be sent at once */
    kvi_gossip_near *neighbours;
    uint32_t neighbour_count; /* 0: the cluster is small, and this node talks to all members */
    uint32_t neighbour_cursor;
    uint32_t neighbours_away;   /* neighbours that were not alive when this period began */
    uint64_t neighbours_rtt_us; /* the neighbours' mean round trip (kvi_gossip_round_trip_us()) */
    /** Counts for this period: messages to nodes that are no neighbours, immediate reports of a
     *  member's change of state, and requests for missing records. */
    uint32_t sent_distant, pushes, fetches;
    /* The last gossip period in which a record changed, or another node's digest differed from this
     * one's. */
    uint32_t differed;
    kvi_gossip_probe probe;
    kvi_gossip_relay relays[KVI_GOSSIP_RELAYS_MAX];
    uint32_t relays_end; /* the relays from this index on are free */
    kvi_gossip_check checks[KVI_GOSSIP_CHECKS_MAX];
    uint32_t check_count;
    char *seeds[KVI_GOSSIP_SEEDS_MAX];
    uint32_t seed_count;
    uint8_t *out; /* a buffer of message_max bytes */
    size_t message_max;
};

static inline bool kvi_gossip_is_distant(const kvi_gossip *g, const kvi_gossip_slot *s)
{
    return g->neighbour_count > 0 && !s->neighbour;
}

/** Returns true if the cluster is large, and this node's gossip records have lately neither changed
 *  nor differed from those of other nodes. This node's gossip digests then have fewer parts. */
static inline bool kvi_gossip_is_calm(const kvi_gossip *g)
{
    return g->neighbour_count > 0 && g->period - g->differed > KVI_GOSSIP_CALM_PERIODS;
}

/** Returns the upper estimate of a round trip in microseconds; 0: not measured. */
static inline uint64_t kvi_gossip_rtt_bound_us(const kvi_gossip_slot *s)
{
    /* The result is capped at twice the recent round trip, because a single pong that was delayed
     * by a pause of either node inflates the deviation for a minute. */
    return kvi_min_u64((uint64_t)s->rtt_us + UINT64_C(4) * s->rtt_dev_us,
                       UINT64_C(2) * s->rtt_recent_us);
}

/* ---- neighbours.c ---- */

void kvi_gossip_measure_neighbours(kvi_gossip *g);

/** Returns the node to probe in this period, or NULL: normally the next neighbour. `any` is the
 *  next node in the probing order of all known nodes, or NULL. `any` is probed instead of the
 *  neighbour if `any` is not in the ring or has no record, or if the neighbour is dead. */
kvi_gossip_slot *kvi_gossip_next_neighbour(kvi_gossip *g, kvi_gossip_slot *any);

/** Pings the live wards (neighbours that are pinged in every period), except the probe's target. */
void kvi_gossip_ping_wards(kvi_gossip *g, const kvi_gossip_port *port);

/* ---- checks.c ---- */

/** Begins to check a report against the member of s, unless a check of it runs already.
 *  `report` needs no node and no times. */
void kvi_gossip_begin_check(kvi_gossip *g, kvi_gossip_slot *s, kvi_gossip_check report,
                            const kvi_gossip_port *port);

/** Ends the check of a member, if there is one, and drops the report. */
void kvi_gossip_cancel_check(kvi_gossip *g, uint64_t node);

/** Removes a check that has timed out, and copies it to *out. Returns false if there is none. */
bool kvi_gossip_take_due_check(kvi_gossip *g, kvi_gossip_check *out);

/* ---- merge.c ---- */

/** The result of merging a record. */
enum kvi_gossip_merge_result {
    KVI_GOSSIP_MERGE_OLD,
    KVI_GOSSIP_MERGE_KNOWN,
    KVI_GOSSIP_MERGE_ACCEPTED,
    KVI_GOSSIP_MERGE_IGNORED, /* the record is about this node itself, or cannot be stored */
};

/** Merges a record of the message m into the table. */
enum kvi_gossip_merge_result kvi_gossip_merge(kvi_gossip *g, const kvi_gossip_record *r,
                                              const kvi_gossip_message *m,
                                              const kvi_gossip_port *port);

/** Starts a suspicion of this member, or confirms it. */
void kvi_gossip_suspect_slot(kvi_gossip *g, kvi_gossip_slot *s, const kvi_gossip_port *port);

/** Declares each suspect dead whose suspicion has timed out. Forgets the nodes outside the ring
 *  that have been dead for KVI_GOSSIP_FORGET_NS. */
void kvi_gossip_expire_suspicions(kvi_gossip *g, const kvi_gossip_port *port);

/** Restarts the timeout of each suspected member. Called after this node was suspended. */
void kvi_gossip_restart_suspicions(kvi_gossip *g);

void kvi_gossip_report_state(const kvi_gossip_slot *s, const kvi_gossip_port *port);

/* ---- send.c ---- */

typedef struct kvi_gossip_outgoing {
    enum kvi_gossip_kind kind;
    uint32_t seq;
    uint64_t subject;
    /* The message is an answer; answers are dropped first as the period's message limit nears. */
    bool answer;
    /* A request for missing records; such requests are limited only by
     * KVI_GOSSIP_PERIOD_FETCHES. */
    bool fetch;
    /* A report against the receiver, which the message carries as a suspicion; or NULL. */
    const kvi_gossip_check *report;
    /** A message with another node's digest, or NULL. A digest has one hash sum for each group of
     *  members. The outgoing message carries this node's records of the groups whose sums
     *  differ. */
    const kvi_gossip_message *differ;
} kvi_gossip_outgoing;

/** Sends a message to a node at an address (borrowed). s is the receiver's slot, or NULL. */
void kvi_gossip_send(kvi_gossip *g, kvi_gossip_slot *s, uint64_t node, const char *address,
                     const kvi_gossip_outgoing *letter, const kvi_gossip_port *port);

/** Pings a member outside the probing order, at most once per period. If the member is suspected or
 *  dead, the ping carries that state, so that the member can refute it. */
void kvi_gossip_ping_now(kvi_gossip *g, kvi_gossip_slot *s, const kvi_gossip_port *port);

bool kvi_gossip_differs(const kvi_gossip *g, const kvi_gossip_message *m);

/** Returns a random live member with an address, other than `except`. Prefers gossip neighbours.
 *  Returns NULL if none was found. */
kvi_gossip_slot *kvi_gossip_pick(kvi_gossip *g, uint64_t except);

/* ---- tick.c ---- */

/** Sets the current time, and checks whether this node was suspended. Each function that gets the
 *  time calls it first. */
void kvi_gossip_set_time(kvi_gossip *g, uint64_t now_ns);

/** Returns a new sequence number, not 0. */
uint32_t kvi_gossip_next_seq(kvi_gossip *g);

/* Extends a timeout if this node itself is unhealthy (Lifeguard's local health aware probe). */
static inline uint64_t kvi_gossip_scaled(const kvi_gossip *g, uint64_t ns)
{
    return ns + ns * g->health / 2;
}

/** Returns how long to wait for a pong of this member. */
static inline uint64_t kvi_gossip_timeout_ns(const kvi_gossip *g, const kvi_gossip_slot *s)
{
    uint64_t ns = KVI_GOSSIP_TIMEOUT_FIRST(g->period_ns);

    if (s->rtt_us > 0)
        ns = UINT64_C(1000) * ((uint64_t)s->rtt_us + UINT64_C(4) * s->rtt_dev_us);
    ns = kvi_max_u64(ns, KVI_GOSSIP_TIMEOUT_MIN(g->period_ns));
    return kvi_gossip_scaled(g, kvi_min_u64(ns, KVI_GOSSIP_TIMEOUT_MAX(g->period_ns)));
}

/** Returns floor(log2(n)); 0 for 0. */
static inline uint32_t kvi_gossip_log2(uint32_t n)
{
    uint32_t l = 0;

    while (n >>= 1)
        l++;
    return l;
}

#endif
