/*
 * The membership of this node in a cluster. It creates a cluster or joins one, adopts new ring
 * documents (ring/ring.h), and requests changes of the ring. If this node is a voter, it decides on
 * these changes together with the other voters.
 *
 * 1. This node adopts a document only if it belongs to its cluster, has a higher epoch, and names
 *    it as a member. The document is durable here before it is used. Documents are adopted one at a
 *    time; those that arrive meanwhile are dropped, because they will be sent again. Exceptions: a
 *    client adopts documents that do not name it, also older ones (client_session.h), and a member
 *    of an unused cluster may switch to another cluster (bootstrap.c).
 * 2. The document of an epoch is decided by a majority of the voters of the previous document, in a
 *    Paxos register of its own (paxos/). No node proposes to that register, or votes on it, before
 *    the previous document is durable there. So each epoch has only one document, any majority can
 *    continue, and a minority changes nothing.
 * 3. A change is requested from a voter, and from another one if that does not answer. A voter
 *    applies each request to the newest document, and again to the next one if another change was
 *    decided first. So a change that was requested from two voters is made once.
 * 4. A cluster starts to serve when the first request needs it, and it has as many members with
 *    weight as the default keyspace has replicas. A store without a network needs
 *    only itself. A node that joins later must prove that messages to its address reach it. It is
 *    first a member without weight; a plan gives it its weight (advance.c). If the ring is full,
 *    its partitions are split first (changes.c).
 * 5. A joining node asks its seeds in turn, with back-off, forever. The reason why it is not
 *    admitted is logged, and reported to waiting requests.
 * 6. At most KVI_CHANGES_MAX changes wait for a decision; more are refused with KV_EBUSY. A change
 *    that is not requested again is dropped after KVI_CHANGE_AGE_NS.
 * 7. A node that was removed or declared lost is told so, and serves no more requests (leave.c).
 *    Members without data that stop without leaving are removed. If they were only unreachable,
 *    they join again without intervention (client_members.c).
 * 8. A member may return at any address. The voters record its new address in the ring document
 *    (addresses.c).
 * 9. A member that was replaced while it was away returns with its data (missed.c).
 * 10. In a large ring no change makes a node talk to all members (spread.c, delegates.c).
 * 11. A backup at another address does not replace a node that is running (probation.h).
 * 12. The first document after a restore skips the epochs and keyspace ids that were lost (skip.h).
 *
 * Used by lib/node; the node's owner thread.
 */
#ifndef KVI_MEMBERSHIP_MEMBERSHIP_H
#define KVI_MEMBERSHIP_MEMBERSHIP_H

#include "gossip/gossip.h"
#include "lsm/lsm.h"
#include "membership/client_session.h"
#include "membership/directory.h"
#include "membership/probation.h"
#include "membership/requests.h"
#include "paxos/proposer.h"
#include "peers/peers.h"
#include "port/cluster.h"
#include "port/effects.h"
#include "wire/envelope.h"

/* The shortest time between two messages of the same kind to a peer: a ring document, a request for
 * one, or the session id of this node. */
#define KVI_MEMBERSHIP_REPEAT_NS (300 * KVI_MS_NS)

#define KVI_RECORD_LOST_MAX (9u + 8 * KVI_RING_STEPS_MAX) /* bytes */

/** The write of one of this node's own records (identity.h). */
typedef struct kvi_record_write {
    kvi_buf bytes; /* the caller fills it before, and frees it after `done` */
    void (*done)(struct kvi_record_write *w, int err);
    void *user;
    bool raises; /* also raises the incarnation, in the same batch (record.c) */
    /* private */
    kvi_membership *membership;
    uint32_t incarnation;
    uint8_t identity[KVI_RECORD_IDENTITY_LEN];
    uint8_t identity_key[KVI_RECORD_KEY_LEN], identity_copy_key[KVI_RECORD_COPY_KEY_LEN];
    uint8_t key[KVI_RECORD_KEY_LEN], copy_key[KVI_RECORD_COPY_KEY_LEN];
    kvi_store_put puts[4]; /* the record and its copy, then those of the identity */
    kvi_store_write write;
    kvi_store_sync sync;
} kvi_record_write;

/** Counts received messages, refusals and changes of members, for kv_stats() (node/stats.h). */
typedef struct kvi_membership_counters {
    uint64_t received, received_bytes; /* transport messages */
    uint64_t malformed, foreign, strangers, misdirected;
    uint64_t joins_refused;
    uint64_t suspicions, deaths, returns; /* of other members */
    uint64_t accusations;                 /* suspicions of this node by others */
    uint64_t members, members_alive;      /* current numbers */
} kvi_membership_counters;

/** A cluster that this node will create (bootstrap.c). */
typedef struct kvi_bootstrap {
    /* When to create it, unless a seed knows a cluster by then. 0: this node will not create one,
     * or has created it. */
    uint64_t at;
    /* When this member of an unused cluster looks for other clusters again; UINT64_MAX: never. */
    uint64_t ask_again_at;
    kvi_ring_policy policy; /* of the default keyspace */
    uint8_t ring_bits;
} kvi_bootstrap;

/** A change of the ring that waits for the decision of this voter (changes.c). */
typedef struct kvi_change kvi_change;

/** The ring document that this voter proposes as the next one (propose.c). */
typedef struct kvi_proposal {
    uint64_t epoch; /* of the register; 0: no proposal is in progress */
    kvi_buf wanted; /* the document, encoded */
    uint64_t voters[KVI_RING_VOTERS_MAX];
    uint32_t voter_count;
    kvi_paxos_proposer paxos;
    bool sent;    /* some voters may have accepted it */
    bool decided; /* the register has decided on this document or another; it is being written */
    bool foreign; /* this node has switched to another cluster since (bootstrap.c) */
    unsigned tries;
    uint64_t retry_at, deadline;
    void (*done)(kvi_membership *m, int err);
} kvi_proposal;

#define KVI_SPREAD_DELTAS 4u

/** A ring document as the difference to an earlier one (spread.c). */
typedef struct kvi_delta {
    uint64_t base; /* the epoch of the earlier one; 0: there is no delta */
    uint64_t from; /* the node that has sent it */
    kvi_buf bytes;
} kvi_delta;

/** The functions of the node that membership calls. */
typedef struct kvi_membership_port {
    /** Another ring document is in force. */
    void (*adopted)(void *user);
    /** Ends all requests, because this node has left the cluster, or its directory is a copy. */
    void (*cancel)(void *user);
    /** The other members have removed this node, a client that joins again. As witnesses, they may
     *  have forgotten its writes. */
    void (*forgotten)(void *user);
    /** Returns true if no write is in progress. */
    bool (*is_idle)(void *user);
    /** Returns the tombstone generation of a partition. */
    uint64_t (*generation)(void *user, const kvi_ring *ring, uint32_t range);
    /** Returns the epoch in which this session has last raised it; 0: it has not. */
    uint64_t (*generation_epoch)(void *user, const kvi_ring *ring, uint32_t range);
    /** Counts the hints again, because data of this store was deleted. */
    void (*recount)(void *user);
    /** A member has announced its features. */
    void (*met)(void *user, kvi_peer *peer);
} kvi_membership_port;

/** The functions that move data when the ring changes. user: that of the port. */
typedef struct kvi_mover {
    /** All members have adopted the plan in progress, so this node may fetch its incoming
     *  partitions. Called repeatedly. */
    void (*now)(void *user);
    /** Sets the progress of this node with the plan in progress: all fields except epoch and
     *  stored. */
    void (*look)(void *user, kvi_wire_progress *out);
    /** Returns the member that has data for this node, but does not answer it; 0: none. May be
     *  NULL. */
    uint64_t (*unreached)(void *user);
} kvi_mover;

/** Why the next ring document has to wait for a member. */
enum kvi_blocker_reason {
    KVI_BLOCKER_OUTDATED = 1,   /* it has another document than this node, or has not answered */
    KVI_BLOCKER_MOVING_DATA = 2 /* it still has data to fetch, or to send away */
};

typedef struct kvi_blocker {
    uint64_t node;
    enum kvi_blocker_reason why;
    kvi_wire_progress progress; /* its last report */
    uint64_t unreached;         /* the member that it cannot reach; 0: none */
} kvi_blocker;

enum kvi_rejoin_state {
    KVI_REJOIN_NONE,
    KVI_REJOIN_SEARCHING_DATA, /* scans the store for data */
    KVI_REJOIN_ASKING,         /* has no data, and asks to be admitted again */
    KVI_REJOIN_NEVER           /* has data, so it cannot join again */
};

/** This node was a member without data, and was removed while the others did not reach it
 *  (client_members.c). */
typedef struct kvi_rejoin {
    enum kvi_rejoin_state state;
    kvi_store_scan scan;
    kvi_buf entries;
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX], to[KVI_KEYSPACE_PREFIX_MAX];
    uint32_t asked; /* index in the ring of the member that was asked last */
    uint64_t ask_at, pause_ns;
} kvi_rejoin;

/** What a copied directory has learnt of its original (copied_original.c). */
typedef struct kvi_original {
    bool answered;
    uint32_t turn;        /* selects the member that is asked next */
    uint64_t ask_until;   /* 0: this node has not asked yet */
    uint64_t alive_until; /* until then the last report that the original is alive counts */
    uint64_t dead_since;  /* the first of the reports that it is dead; 0: the last was another */
} kvi_original;

struct kvi_membership {
    /* Borrowed from the node. */
    const kvi_membership_port *port;
    void *user;             /* of the port */
    const kvi_mover *mover; /* NULL: there is no network to move data by */
    const kvi_os_env *env;
    kvi_effects *effects;
    kvi_cluster *cluster;
    kvi_peers *peers;
    kvi_gossip *gossip;
    const kvi_gossip_port *gossip_port;
    kvi_lsm *lsm;
    const kv_transport *transport; /* NULL: a store without a network */
    const char *advertise;         /* "": a store without a network */
    bool ephemeral;                /* the store ends with the process, so nothing is synced */
    bool closing;

    kvi_ring *ring;        /* cluster->ring, owned */
    uint64_t opened_epoch; /* of the document that the store had when it was opened; 0: none */
    uint64_t era;          /* of the lineage (lineage.h, 3); 0: the store was not restored */
    kvi_node_identity identity;
    kvi_directory origin;
    kvi_client client; /* this node as a client that is no member */
    kvi_probation probation;
    kvi_membership_counters counters;
    bool members_changed; /* counters.members and members_alive are out of date */
    struct {
        uint64_t node;
        char address[KVI_RING_ADDRESS_MAX + 1], error[KVI_ERROR_DETAIL_MAX];
    } refused_join; /* the last one */
    /* When the next node that is no member may be answered (address_check.c). */
    uint64_t address_check_answer_at;

    /* Records of this node. */
    kvi_record_write removed_write, directory_write;
    kvi_record_write last_sessions_write; /* last_sessions.c */
    bool last_sessions_writing;
    kvi_record_write lost_write; /* force_new.c */
    bool lost_busy;
    uint32_t lost_written; /* number of entries of `lost` that are durable */
    uint64_t lost_epoch, lost[KVI_RING_STEPS_MAX];
    uint32_t lost_count;
    bool disowned;             /* the directory has turned out to be a copy (duplicate.c) */
    uint64_t duplicate_log_at; /* when the next log line about a copy may follow */

    /* Joining. */
    char **seeds;
    uint32_t seed_count, seed_next;
    /* The directory is a copy of a member's (directory.h). The node may only join the cluster with
     * the UUID `home`, and deletes the outdated part of the data first (copied_data.c). */
    uint8_t home[KVI_WIRE_UUID_LEN];
    bool has_home, shedding, shed; /* shedding: deletes that data; shed: has deleted it */
    kvi_ring *copied_ring;         /* the ring document that came with the copy */
    struct kvi_survey *survey;     /* of that cluster's generations, while it is in progress */
    uint64_t survey_until;
    kvi_original original;
    uint64_t join_at, join_pause; /* join_at: UINT64_MAX if this node need not ask */
    uint64_t join_proof;          /* proves that messages reach this node (join_proof.h) */
    kvi_bootstrap founding;
    char *zone;
    uint16_t weight;
    /* Why there is no ring, or why this node is no member any more. */
    char why[KVI_ERROR_DETAIL_MAX + 1];

    /* Adopting a document. */
    struct kvi_record_write *record;
    kvi_ring *next; /* the document that is being written; NULL: none */
    /* When to pass the members to gossip and peers again, after a failure; UINT64_MAX: never. */
    uint64_t adopt_retry_at;
    /* Those that have led to this node's last documents, and those that wait; the oldest first. */
    kvi_delta deltas_made[KVI_SPREAD_DELTAS], deltas_received[KVI_SPREAD_DELTAS];
    uint64_t ask_adopted_at; /* when to ask again whether all have adopted the document */

    /* Deciding on changes, as a voter. */
    kvi_list changes; /* kvi_change; a document is proposed for the first one */
    uint32_t change_count;
    kvi_proposal proposal;
    kvi_list votes; /* requests that wait until the previous document is durable (vote.c) */
    uint32_t vote_count;
    kvi_buf voted; /* the record of this node's last vote; empty: there is none */

    /* Requesting changes. */
    kvi_list asks; /* kvi_space_request */
    uint64_t next_change_id;
    bool want_serving; /* a request waits until the cluster serves */
    uint64_t serve_id, serve_at;
    unsigned serve_tries;
    uint64_t forwarding_epoch, forwarding_since; /* of the first JOIN forwarded in that epoch */
    char serve_why[KVI_ERROR_DETAIL_MAX + 1];    /* why the cluster does not serve yet */

    /* Plans, and regular checks of the members. */
    kvi_list plan_requests; /* kvi_plan_request */
    uint64_t adopted_at;
    uint64_t advance_at;     /* next check of the members' progress; UINT64_MAX: none is needed */
    uint64_t poll_until;     /* until then this node asks all members for their progress */
    uint64_t collect_until;  /* until then it asks those without its document */
    uint64_t look_at;        /* when to look at the reports that have arrived; UINT64_MAX: never */
    uint64_t moving;         /* epoch for which this node has told the members to move data */
    uint64_t log_blocked_at; /* when the log may name again the member that a plan waits for */
    /* Next check of the members without data; UINT64_MAX: there are none. */
    uint64_t client_members_at;
    kvi_rejoin returning;
    uint64_t moved_at;  /* next check for members with new addresses; UINT64_MAX: there are none */
    uint64_t meet_at;   /* next introduction to a node with a newer document (missed.c) */
    uint64_t missed_at; /* next check of the missed members; UINT64_MAX: there are none */
    uint64_t last_sessions_at; /* when to record new sessions of other members; UINT64_MAX: never */
    bool greeted;              /* this node has announced its new address to the others */
    bool gone;                 /* this node is no member any more */
    /* When the next former member may be told that it was removed (leave.c). */
    uint64_t notify_sender_at;
};

/** The settings of kvi_membership_open(). Strings are copied, everything else is borrowed. */
typedef struct kvi_membership_config {
    const char *const *seeds;
    size_t seed_count;
    const char *zone;
    uint16_t weight;
    bool restored;          /* KV_RESTORED: may continue without a lost majority (force_new.c) */
    bool create;            /* if the store belongs to no cluster, creates one instead of joining */
    kvi_ring_policy policy; /* of the default keyspace of a new cluster */
    uint8_t ring_bits;      /* log2 of the number of partitions of a new cluster; 0: 10 */
} kvi_membership_config;

/** Initializes m, before any other call. The caller has set the borrowed fields, identity and
 *  origin, and zeroed the others. KV_ENOMEM. */
int kvi_membership_init(kvi_membership *m) KVI_NODISCARD;
/** Reads the ring document of the store; if there is none, starts to create or join a cluster.
 *  Waits for the disk, so only called when the node is opened. */
int kvi_membership_open(kvi_membership *m, const kvi_membership_config *config) KVI_NODISCARD;
/** Ends all requests with KV_ECANCELED, and frees the memory of m. No write of a record may be in
 *  progress. */
void kvi_membership_close(kvi_membership *m);

/** Handles a message: JOIN, JOIN_ANSWER, RING_ASK, RING, RING_DELTA, CHANGE, CHANGE_ANSWER,
 *  PROPOSE, VOTE, PLAN, GENERATIONS, PROGRESS_ASK, PROGRESS, PROGRESS_VIA, UNREACHED, ADOPTED.
 *  from: the sender of the envelope. */
void kvi_membership_receive(kvi_membership *m, uint64_t from, const kvi_wire_message *msg);
/** Takes note of the epoch in an envelope of a member. If that is not the epoch of this node, asks
 *  for the newer document, or sends it. */
void kvi_membership_compare_epoch(kvi_membership *m, uint64_t from, uint64_t epoch);

/** Returns true if an envelope is the answer to an inquiry (inquiry.h), and then handles it.
 *  address: of the sender; "": unknown. */
bool kvi_membership_take_answer(kvi_membership *m, const kvi_wire_header *h, const char *address,
                                kvi_wire_reader messages);

/** Asks the voters to let the cluster serve, because a request needs it. */
void kvi_membership_want_serving(kvi_membership *m);
/** Starts a request for a keyspace. ask->done() may be called from inside. */
void kvi_spaces_request(kvi_membership *m, kvi_space_request *ask);
/** Does the work that is due. */
void kvi_membership_tick(kvi_membership *m);
uint64_t kvi_membership_deadline(const kvi_membership *m);

/* --- functions named after their files: kvi_last_sessions_changed() is in last_sessions.c ----- */

/** Schedules a write of the record of other members' sessions, because gossip knows a new one. */
void kvi_last_sessions_changed(kvi_membership *m);
/** Encodes the record of other members' sessions. KV_ENOMEM. */
int kvi_last_sessions_encode(const kvi_membership *m, kvi_buf *out) KVI_NODISCARD;
/** Returns the address that a member has announced, or else that of the ring document. */
const char *kvi_addresses_current(const kvi_membership *m, const kvi_ring_member *member);
/** Schedules an update of the ring document if this member is alive at another address. */
void kvi_addresses_changed(kvi_membership *m, uint64_t node);
/** Handles a FORMER message: a member that waits for its weight names the node that its directory
 *  belonged to before. */
void kvi_missed_former_received(kvi_membership *m, uint64_t from, const kvi_wire_former *former);
/** Returns true if a missed member without the newest document may send messages of this kind. */
bool kvi_missed_may_send(enum kvi_wire_kind kind);
/** Returns true if this node is a member of a cluster that was never used. */
bool kvi_bootstrap_is_unused(const kvi_membership *m);
/** Returns true while this node switches to another cluster, whose document is being written. */
bool kvi_bootstrap_is_switching(const kvi_membership *m);
/** Returns true while this node, which was removed as a member without data, asks to be admitted
 *  again. */
bool kvi_client_members_rejoins(const kvi_membership *m);
/** Returns true if the notice that this node was removed has a valid proof (leave.c, 4). */
bool kvi_leave_is_proved(const kvi_membership *m, const kvi_wire_join_answer *answer);
/** Ends the membership of this node: it is no member by the document of this epoch. */
void kvi_leave_removed(kvi_membership *m, uint64_t epoch);
/** Handles an envelope of an unknown node. Returns true if that node has a newer document of this
 *  cluster, and introduces this node to it, at its address, so that it sends the document. */
bool kvi_missed_meets(kvi_membership *m, const kvi_wire_header *h, const char *address);
/** Tells the sender of an envelope that it was removed, if it was a member once. address: where it
 *  is; "": unknown. */
void kvi_leave_notify_sender(kvi_membership *m, const kvi_wire_header *h, const char *address);
/** Reports the progress of the plan in progress. This node has a ring. */
void kvi_advance_state(const kvi_membership *m, kvi_plan_state *out);
/** Starts a request about a plan. ask->done() may be called from inside. */
void kvi_plans_request(kvi_membership *m, kvi_plan_request *ask);
/** Counts and logs the state of a member, if it has changed since the last call. */
void kvi_members_report_change(kvi_membership *m, kvi_peer *peer);
/** Updates a peer from the record that gossip has of it, and reports a change of its state. */
void kvi_members_follow_gossip(kvi_membership *m, kvi_peer *peer);
/** Writes w->bytes as the record with this letter, then calls w->done. The record is durable then,
 *  unless the store is ephemeral. */
void kvi_record_begin(kvi_membership *m, char letter, kvi_record_write *w);
/** Handles the report of gossip that another session uses the identity of this node, at this
 *  address. stop: this session is the one that must stop (gossip.h, 7). */
void kvi_duplicate_found(kvi_membership *m, uint64_t session_id, kvi_slice address, bool stop);

#endif
