/*
 * The membership of this node in a cluster. It creates a cluster or joins one, adopts new ring
 * documents (ring/ring.h), and requests changes of the ring. The voters decide on these changes
 * (decisions/). This contract covers both folders.
 *
 * 1. This node adopts a document only if it belongs to its cluster, has a higher epoch, and lists
 *    this node as a member. The document is durable here before it is used. Documents are adopted
 *    one at a time; those that arrive meanwhile are dropped, because they will be sent again.
 *    Exceptions: a client adopts documents that do not name it, also older ones (clients/), and a
 *    member of an unused cluster may switch to another cluster (bootstrap.c).
 * 2. The document of an epoch is decided by a majority of the voters of the previous document, in a
 *    Paxos register of its own (paxos/). No node proposes to that register, or votes on it, before
 *    the node has stored the previous document durably. So each epoch has only one document, any
 *    majority can continue, and a minority changes nothing.
 * 3. A change is requested from a voter, and from another voter if the first does not answer. A
 *    voter applies each request to the newest document, and again to the following document if
 *    another change was decided first. A change that the newest document already contains does
 *    nothing. So a change that was requested from two voters is made only once.
 * 4. A cluster starts to serve at its first request, provided that it has as many members with
 *    weight as the default keyspace has replicas. A store without a network needs only itself. A
 *    node that joins later must prove that messages to its address reach it. It is first a member
 *    without weight; a plan gives it its weight (decisions/advance.c). If the ring has too few
 *    partitions for another member, the partitions are split first (decisions/changes.c).
 * 5. A joining node asks its seeds in turn, with back-off, forever. The reason why the node is not
 *    admitted is logged, and reported to waiting requests.
 * 6. At most KVI_CHANGES_MAX changes wait for a decision; more are refused with KV_EBUSY. A change
 *    that is not requested again is dropped after KVI_CHANGE_AGE_NS.
 * 7. A node that was removed or declared lost is told so, and serves no more requests (leave.c).
 *    Its next session joins as a new node (identity/directory.h).
 *    Members without data that stop without leaving are removed. If they were only unreachable,
 *    they join again without intervention (rejoin.c).
 * 8. A member may return at any address. The voters record its new address in the ring document
 *    (decisions/addresses.c).
 * 9. A member that was replaced while it was away returns with its data (decisions/missed.c).
 * 10. In a large ring no change makes a node talk to all members (spread.c, decisions/delegates.c).
 * 11. A backup at another address does not replace a node that is running (identity/probation.h).
 * 12. The first document after a restore skips the epochs and keyspace ids that were lost
 *     (decisions/skip.h).
 * 13. A node that starts acts only on the newest document that it has heard of (startup.c). It
 *     follows only documents that descend from its own (history.c).
 *
 * lib/cluster/node calls these functions. They run on the node's owner thread.
 */
#ifndef KVI_MEMBERSHIP_MEMBERSHIP_H
#define KVI_MEMBERSHIP_MEMBERSHIP_H

#include "cluster/clients/client.h"
#include "cluster/decisions/decisions.h"
#include "cluster/membership/requests.h"
#include "cluster/port/pager.h"
#include "cluster/port/timer.h"
#include "system/base/retry.h"

#define KVI_RECORD_LOST_MAX (9u + 8 * KVI_RING_STEPS_MAX) /* bytes of the record of lost nodes */
#define KVI_SPREAD_DELTAS   4u
/** A member that has left may not know it yet, so its messages are expected for this long. */
#define KVI_DEPARTED_NS     (30 * KVI_SECOND_NS)

typedef struct kvi_membership kvi_membership;

/** The state of a node that is about to create a cluster (bootstrap.c). */
typedef struct kvi_bootstrap {
    /* When to create the cluster, unless a seed knows one by then. 0: this node will not create
     * one, or has created it. */
    uint64_t at;
    /* While this node's cluster is still unused: the time of the next search for other clusters;
     * UINT64_MAX: never. */
    uint64_t ask_again_at;
    kvi_ring_policy policy; /* the default keyspace's policy */
    bool has_policy;        /* the application has passed `policy` */
    uint8_t ring_bits;
    uint8_t rounds; /* rounds of requests to the seeds, capped at KVI_BOOTSTRAP_WARN_ROUNDS */
    bool warned;    /* the reason why no cluster is created has been logged */
    bool found;     /* this node has had an answer from a store that already belongs to a cluster */
} kvi_bootstrap;

/** What the transport has reported about the seeds and the members (seeds.c). */
typedef struct kvi_seeds {
    uint8_t faults[KVI_SEEDS_MAX];       /* why each seed does not answer (enum fault in seeds.c) */
    uint64_t reported_ns[KVI_SEEDS_MAX]; /* when each fault was reported last */
    uint32_t named; /* index of the seed that the error detail in local->why mentions */
    /* No cluster is created until seed `named` answers that it belongs to no cluster. */
    bool awaited;
    /* The address of the last member that refused the handshake, and a description of that refusal,
     * to be appended to error messages. */
    char refuser[KVI_PEERS_ADDRESS_MAX + 1], refusal[KVI_ERROR_DETAIL_MAX];
} kvi_seeds;

/** A ring document as the difference to an earlier one (spread.c). */
typedef struct kvi_delta {
    uint64_t base; /* the epoch of the earlier document; 0: there is no delta */
    uint64_t from; /* the node that has sent the delta */
    kvi_buf bytes;
} kvi_delta;

enum kvi_rejoin_state {
    KVI_REJOIN_NONE,
    KVI_REJOIN_SEARCHING_DATA, /* the node is scanning its store for data */
    KVI_REJOIN_ASKING,         /* the node has no data, and asks to be admitted again */
    KVI_REJOIN_NEVER           /* the node has data, so it cannot rejoin under its old id */
};

/** The state of a member without data that was removed while the others could not reach it
 *  (rejoin.c). */
typedef struct kvi_rejoin {
    enum kvi_rejoin_state state;
    kvi_pager pager;
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX], to[KVI_KEYSPACE_PREFIX_MAX];
    uint32_t asked; /* index in the ring of the member that was asked last */
    kvi_retry ask;
} kvi_rejoin;

/** The members that were declared lost without a vote, because no majority of the voters was left
 *  (force_new.c). */
typedef struct kvi_lost {
    uint64_t epoch, nodes[KVI_RING_STEPS_MAX];
    uint32_t count;
    uint32_t written; /* how many of `nodes` are recorded durably */
    kvi_record_write write;
    bool writing;
    void (*done)(kvi_membership *m, int err);
} kvi_lost;

/** The state of this node's request to the voters to let the cluster start serving (requests.c). */
typedef struct kvi_serve_request {
    bool wanted; /* a read or write waits for the cluster to start serving */
    uint64_t id, at;
    unsigned tries;
    char why[KVI_ERROR_DETAIL_MAX + 1]; /* why the cluster does not serve yet */
} kvi_serve_request;

struct kvi_membership {
    kvi_local *local;
    kvi_cluster *cluster; /* `cluster` and `mem` are the same pointers as in `local` */
    const kvi_mem *mem;
    kvi_identity *identity;
    kvi_client *client;
    kvi_decisions *decisions;
    kvi_peer_part part; /* locates the kvi_peer_membership in each peer (impl.h) */

    /* Adopting and spreading documents. */
    kvi_ring *ring; /* the current ring document, owned here; cluster->ring borrows it */
    kvi_record_write ring_write; /* the write of the next ring document, local->next */
    kvi_timers timers; /* includes the timers of identity and decisions; the node runs them */
    /* When to retry kvi_adopt_update_peers() after a failure; UINT64_MAX: never. */
    uint64_t adopt_retry_at;
    /* The deltas that have led to this node's last documents, and the received ones that wait to be
     * applied, each with the oldest first. */
    kvi_delta deltas_made[KVI_SPREAD_DELTAS], deltas_received[KVI_SPREAD_DELTAS];
    bool members_changed; /* the counts of members and of live members must be recomputed */

    struct {
        kvi_buf record, next; /* the encoded document histories of `ring` and of local->next */
        kvi_slice received;   /* the history of ring documents in the envelope now being handled */
        bool deciding;        /* this voter is adopting the document that it has decided on */
        /** Rate limits: log_at is the earliest time to log a fork again. answer_at is the earliest
         *  time to answer another unknown node whose history of ring documents differs. */
        uint64_t log_at, answer_at;
    } history; /* the state of history.c */
    struct {
        uint64_t seeds; /* a bit for each seed whose answer is awaited */
        /** The highest reported epoch above this node's, and the node that has reported it. */
        uint64_t epoch, informant;
        char address[KVI_PEERS_ADDRESS_MAX + 1]; /* the address of the node `informant` */
        uint64_t ping_at;
        /** When this starting node stops waiting for its seeds; 0: it is still waiting for the
         *  members. */
        uint64_t seeds_until_ns;
        /* This node, a copy of a ring's only member, is recording that it owns the directory. */
        bool settling;
    } startup; /* the state of startup.c */
    struct {
        uint64_t began_ns; /* when the wait to learn which members run began; 0: not yet */
        uint64_t quiet_ns; /* when the wait for members without a gossip record ends; 0: not set */
        bool pings;        /* the next tick must ping the members of which gossip has no record */
        bool any_alive;    /* this session has found a living member */
        bool check_was_silent; /* no member answered the startup check (identity/watermarks.h) */
        bool check_timed_out;  /* some members answered the startup check, but others timed out */
    } meeting;                 /* the state of meeting.c */

    /* Joining and leaving. */
    kvi_bootstrap bootstrap;
    kvi_seeds seeds;
    uint64_t opened_ns;
    bool seeds_are_foreign; /* this directory is a copy, and a seed belongs to another cluster */
    bool wait_logged;       /* the reason why this node is not admitted has been logged */
    /** The epoch in which this node last forwarded a JOIN to a voter, and when it first did so in
     *  that epoch. The time elapsed since forwarding_since selects the voter that gets the next
     *  JOIN. */
    uint64_t forwarding_epoch, forwarding_since;
    kvi_record_write removed_write;
    /* When this node may next tell a former member that it was removed. */
    uint64_t notify_sender_at;
    /* The last members that have left in an orderly way, and the time until which their messages
     * are still expected. */
    uint64_t departed[KVI_RING_STEPS_MAX], departed_until;
    uint32_t departed_next;
    kvi_rejoin rejoin;
    kvi_lost lost;
    struct {
        kvi_record_write write;
        bool writing, unwritten; /* unwritten: kvi_local.losses is newer than its stored record */
    } losses;                    /* the state of losses.c */

    /* The state of this node's requests for ring changes. */
    uint64_t next_change_id;
    kvi_list space_requests; /* the pending kvi_space_request structs */
    kvi_list plan_requests;  /* the pending kvi_plan_request structs */
    kvi_serve_request serve;
};

/** The settings of kvi_membership_open(). Strings are copied, everything else is borrowed. */
typedef struct kvi_membership_config {
    kvi_lsm *lsm;
    const char *const *seeds;
    size_t seed_count;
    const char *zone;
    uint16_t weight;
    /* KV_RESTORED: the node may continue the cluster although most voters are lost
     * (force_new.c). */
    bool restored;
    bool create;     /* KV_CREATE; not needed by a store that has never had a network */
    bool any_layout; /* the options do not require the store to be a cluster node (KV_PLACED) */
    kvi_ring_policy policy; /* the policy of a new cluster's default keyspace */
    bool has_policy;        /* the application has passed `policy` */
    uint8_t ring_bits;      /* log2 of the number of partitions of a new cluster; 0: 10 */
} kvi_membership_config;

kvi_decisions_outlet kvi_membership_outlet(kvi_membership *m);
/** Initializes m, before any other call. Borrows the initialized `client` and `decisions`. */
void kvi_membership_init(kvi_membership *m, kvi_client *client, kvi_decisions *decisions);
/** Reads the ring document of the store; if there is none, starts to create or join a cluster.
 *  Waits for the disk, so only called when the node is opened. */
int kvi_membership_open(kvi_membership *m, const kvi_membership_config *config) KVI_NODISCARD;
/** Ends all requests with KV_ECANCELED, and frees the memory of m. No write of a record may be in
 *  progress. */
void kvi_membership_close(kvi_membership *m);

/** Handles a JOIN message: queues it if this node is a voter, or else forwards it to one. */
void kvi_join_receive(kvi_membership *m, uint64_t from, const kvi_wire_join *join,
                      const kvi_wire_message *msg);
void kvi_join_receive_answer(kvi_membership *m, const kvi_wire_header *h, const char *address,
                             const kvi_wire_join_answer *answer);
/** Sends this node's ring document to a member or client, as deltas if possible. `epoch` is the
 *  epoch of the receiver's document; 0: the receiver has none. */
void kvi_spread_send(kvi_membership *m, uint64_t node, uint64_t epoch);
/** Decodes a ring document from another node, and decides whether to adopt it. */
void kvi_adopt_encoded(kvi_membership *m, kvi_slice document);
/** Handles a RING_DELTA message: relays it to other members, and keeps it for kvi_adopt_delta(). */
void kvi_spread_receive(kvi_membership *m, uint64_t from, const kvi_wire_ring_delta *delta);
/** Adopts the next ring document, if a received delta has the current one as its base. */
void kvi_adopt_delta(kvi_membership *m);
void kvi_requests_receive_answer(kvi_membership *m, const kvi_wire_change_answer *answer);
void kvi_plans_end_fulfilled(kvi_membership *m);
/** Takes note of the epoch in an envelope of a member. If the member has a newer ring document,
 *  asks for that document. If the member has an older one, sends this node's document. */
void kvi_spread_compare_epoch(kvi_membership *m, uint64_t from, uint64_t epoch);

/** Takes note that an envelope of a client has arrived. Sends the client the ring document if the
 *  client has an older one. */
void kvi_spread_to_client(kvi_membership *m, const kvi_wire_header *h);

/** Returns true, and handles the envelope, if it answers this node's inquiry about which members
 *  are alive (identity/inquiry.h). address: the sender's; "": unknown. */
bool kvi_membership_take_answer(kvi_membership *m, const kvi_wire_header *h, const char *address,
                                kvi_wire_reader messages);

/** Handles a request that asks which cluster this store is in, or another store's answer to such a
 *  request (question.c). Returns true if the envelope is either of the two. Also tells a new client
 *  what this node is waiting for (waiting.c). `address` is the sender's address, or "" if unknown.
 *  `trusted` is true if the sender has the same history of ring documents. */
bool kvi_question_take(kvi_membership *m, const kvi_wire_header *h, const char *address,
                       kvi_wire_reader messages, bool trusted);

/** Handles a report of kv_connect_failed(). */
void kvi_membership_connect_failed(kvi_membership *m, const char *address, int err,
                                   const char *why);
/** Takes note that a message was refused because its sender was not authenticated. The only effect
 *  is that the error details of failed requests mention the refusal, until a message is
 *  accepted. */
void kvi_membership_refused_unauthenticated(kvi_membership *m);
/** Takes note that a message has arrived from this address, which proves that the node there does
 *  not refuse the handshake. */
void kvi_membership_heard(kvi_membership *m, const char *address);

/** Asks the voters to end the forming of a new cluster, so that it begins to serve. Called when a
 *  request is waiting for that. */
void kvi_membership_want_serving(kvi_membership *m);
/** Starts a request for a keyspace. ask->done() may run before this returns. */
void kvi_spaces_request(kvi_membership *m, kvi_space_request *ask);

/* --- startup, history, leaving and plans ------------------------------------------------------ */

/** Handles an envelope that does not prove that its sender has this node's history of ring
 *  documents. Returns true if the envelope must be dropped. address: the sender's; "": unknown. */
bool kvi_history_refuses(kvi_membership *m, const kvi_wire_header *h, const char *address,
                         enum kvi_trail_verdict verdict);
/** Returns true while a starting member waits for a seed to report its ring epoch. If the directory
 *  is a copy of that of the ring's only member, the result stays true until the node has also
 *  recorded the directory as its own. send: also asks the awaited seeds again. late: the wait for
 *  the members has timed out, so only seeds that are not members are still awaited. */
bool kvi_startup_ask(kvi_membership *m, bool send, bool late);
/** If this node is starting, records the ring epoch that a member or seed has reported in the
 *  header h. */
void kvi_startup_heard(kvi_membership *m, const kvi_wire_header *h, const char *address);
/** Reports that the transport cannot reach an address, which may be a seed. */
void kvi_startup_seed_failed(kvi_membership *m, const char *address);
/** Makes requests wait until the live members are known (KVI_STATUS_MEETING). */
void kvi_meeting_begin(kvi_membership *m);
/** Ends the startup check. Depending on the epochs that were reported, the node goes on to find the
 *  live members, waits for a newer ring document, or stops as an outdated copy. */
void kvi_startup_asked(kvi_membership *m);
bool kvi_bootstrap_is_unused(const kvi_membership *m);
/** Returns true if this node was removed from the cluster while it held no data, and is now asking
 *  to be admitted again. */
bool kvi_rejoin_is_asking(const kvi_membership *m);
/** Returns true if `answer` is a notice of this node's removal, and proves that its sender has a
 *  ring document of this cluster. */
bool kvi_leave_is_proved(const kvi_membership *m, const kvi_wire_join_answer *answer);
/** Ends the membership of this node, because the ring document of this epoch has removed it. */
void kvi_leave_removed(kvi_membership *m, uint64_t epoch);
/** If the sender of an envelope is a former member, tells it that it was removed from the ring.
 *  address: the sender's address; "": unknown. */
void kvi_leave_notify_sender(kvi_membership *m, const kvi_wire_header *h, const char *address);
/** Starts a request concerning a ring change (a plan). ask->done() may run before this returns. */
void kvi_plans_request(kvi_membership *m, kvi_plan_request *ask);
/** If a member's gossip state has changed since the last call, counts and logs that change. */
void kvi_members_report_change(kvi_membership *m, kvi_peer *peer);
/** Updates a peer from the record that gossip has of it, and reports a change of its state. */
void kvi_members_follow_gossip(kvi_membership *m, kvi_peer *peer);

#endif
