/*
 * Clients (KV_CLIENT) that are not members. They are in no ring document and take no part in
 * gossip. No ring change and no tombstone collection waits for them.
 *
 * A node knows a client by its client session, which exists only in the memory of that node. Here
 * and in client_session.c, a session is a client session.
 *
 * 1. Each envelope of a client begins with a SESSION message, which opens a session at the receiver
 *    or renews it. So it makes no difference if a node has restarted, or has dropped the session.
 *    An envelope with a fragment has no space for a SESSION, and is sent after one that has it.
 * 2. A session ends if the client has been silent for KVI_CLIENT_SESSION_TIMEOUT_NS, or if no node
 *    is found at its address. If there are more than kvi_peers.clients_max sessions, that of the
 *    client that has been silent for longest ends.
 * 3. A client may send messages that concern its own requests and, like any member, ask voters to
 *    change the ring. All other messages are refused. Reads, scans and repairs depend on the ring
 *    document. They are accepted only if the client's document is at least as new as that of the
 *    node, because a ring change does not wait for clients.
 * 4. A client sends its requests directly to the nodes that have the data. It gets the list of
 *    living members from KVI_CLIENT_SOURCES members, its sources, and asks one of them every
 *    KVI_CLIENT_ASK_NS. What the client has noticed itself takes precedence for
 *    KVI_CLIENT_SUSPECT_NS, unless the member has restarted.
 * 5. If a living member runs a version without client sessions, the client joins as a member
 *    without data (client_members.c). A node of such a version that starts later does not serve the
 *    client, which then avoids that node.
 * 6. A store on disk keeps the ring document of its client. While it was closed, its cluster may
 *    have been restored with another UUID. So until a member that the document names has responded,
 *    the client also asks its seeds, as a node without a cluster does. It follows the cluster that
 *    responds if that has the same data (kvi_client_may_follow()), because requests in progress
 *    contain tokens and keyspace ids.
 * 7. The members of an unused cluster may switch to another one (bootstrap.c), and do not respond
 *    to the client then. So if no member of an unused cluster is alive, the client also asks its
 *    seeds, and follows any cluster that responds. It has no requests in progress yet.
 * 8. A client follows a cluster that was restored with the same UUID (client_restore.c).
 *
 * client_session.c is the side of the node, client.c that of the client. All functions run on
 * the owner thread.
 */
#ifndef KVI_MEMBERSHIP_CLIENT_SESSION_H
#define KVI_MEMBERSHIP_CLIENT_SESSION_H

#include "base/list.h"
#include "ring/ring.h"
#include "wire/envelope.h"

#define KVI_CLIENT_SESSION_TIMEOUT_NS (5 * KVI_MINUTE_NS)
#define KVI_CLIENT_SOURCES            3u
#define KVI_CLIENT_ASK_NS             KVI_SECOND_NS
#define KVI_CLIENT_SUSPECT_NS         (2 * KVI_SECOND_NS)
/* A client that no known member answers begins to ask its seeds this long after it was opened. */
#define KVI_CLIENT_SEEDS_NS           (2 * KVI_SECOND_NS)
/* Pause between two ring documents to one client, and between two requests of a client to a member
 * that may have restarted. */
#define KVI_CLIENT_SESSION_RESEND_NS  (50 * KVI_MS_NS)

typedef struct kvi_membership kvi_membership;
struct kvi_peer;

/** A source: a member that the client asks which members are alive. */
typedef struct kvi_client_source {
    uint64_t node; /* 0: not chosen yet */
    bool waits;    /* it was asked, and has not answered yet */
} kvi_client_source;

/** This node as a client. */
typedef struct kvi_client {
    bool wants; /* was opened as a client, and is neither one nor a member yet */
    bool is;    /* is a client: the ring document in force does not name it */
    kvi_client_source hosts[KVI_CLIENT_SOURCES];
    unsigned turn;
    uint64_t ask_at;
    uint64_t known; /* of the last SESSION_ANSWER, if all of it was accepted; else 0 */
    bool unmet;     /* no member of the ring document has responded since the store was opened */
    uint64_t seek_at;
    /* client_restore.c */
    bool stored;               /* the document is from the disk, and was not compared yet */
    uint64_t restarts_checked; /* kvi_cluster.restarts when it was last compared */
    uint64_t check_at;         /* when a member may be asked for its document again */
    kvi_buf lost_spaces;       /* kvi_cluster.lost_spaces */
} kvi_client;

/* --- the serving node (client_session.c) ------------------------------------------------------ */

/** Takes an envelope of a node that belongs to no cluster yet. If it begins with a SESSION, it is
 *  from a client: opens a session, and sends the ring document to the client's address. A client
 *  that knows the document has thus proved that it receives messages there. address: from the
 *  transport; "": unknown. */
void kvi_client_session_introduce(kvi_membership *m, const kvi_wire_header *h, const char *address,
                                  kvi_wire_reader messages);
/** Returns true if an envelope that is not from a member is from a client: it begins with a
 *  SESSION, or belongs to an open session. Opens or renews the session. */
bool kvi_client_session_admit(kvi_membership *m, const kvi_wire_header *h, const char *address,
                              kvi_wire_reader messages);
/** Returns true if a client whose ring document has this epoch may send such a message now. */
bool kvi_client_session_may_send(const kvi_membership *m, enum kvi_wire_kind kind, uint64_t epoch);
/** Takes note that an envelope of a client has arrived. Sends the client the ring document if it
 *  has an older one. */
void kvi_client_session_sign_of_life(kvi_membership *m, const kvi_wire_header *h);
/** Answers a SESSION that asks which members are alive. */
void kvi_client_session_send_list(kvi_membership *m, uint64_t from,
                                  const kvi_wire_session *session);
/** Ends the sessions of clients that have been silent for too long. */
void kvi_client_session_expire(kvi_membership *m);
/** Returns when the next session ends by that; UINT64_MAX: there is none. */
uint64_t kvi_client_session_deadline(const kvi_membership *m);

/* --- the client (client.c) ------------------------------------------------------------ */

/** Takes note that a ring document has come into force. Decides whether this node is a client or a
 *  member. */
void kvi_client_ring_adopted(kvi_membership *m);
/** Takes note that an envelope of a member has arrived: it is alive. */
void kvi_client_sign_of_life(kvi_membership *m, const kvi_wire_header *h);
/** Takes an answer to kvi_client_request_list(). */
void kvi_client_list_received(kvi_membership *m, uint64_t from,
                              const kvi_wire_session_answer *answer);
/** Asks a member which members are alive. An answer also shows that it is alive itself. node 0: any
 *  node at this address. */
void kvi_client_request_list(kvi_membership *m, uint64_t node, const char *address);
/** Suspects a member, because it does not answer or no node was found at its address. */
void kvi_client_suspect(kvi_membership *m, uint64_t node);
/** Takes note that a member has refused this node because it is not a member. Avoids that member
 *  from now on, unless its version has client sessions. */
void kvi_client_refused_by(kvi_membership *m, uint64_t node);
/** Returns true if this client searches its cluster under another UUID (6, 7). */
bool kvi_client_searches_cluster(const kvi_membership *m);
/** Returns true if the client may adopt this document of such a cluster. If not, error details tell
 *  from now on what to do. */
bool kvi_client_may_follow(kvi_membership *m, const kvi_ring *other);
void kvi_client_tick(kvi_membership *m);
uint64_t kvi_client_deadline(const kvi_membership *m);

/* --- the client of a restored cluster (client_restore.c) -------------------------------------- */

/** Takes a contact from the list of member `from`. Returns false if it must be ignored for now. */
bool kvi_client_restore_check_session(kvi_membership *m, uint64_t from, struct kvi_peer *peer,
                                      const kvi_wire_contact *contact);
/** Asks a member that has just answered for its ring document, if the cluster may be restored. */
void kvi_client_restore_ask(kvi_membership *m, uint64_t member);
/** Takes a document of this client's cluster, decoded and encoded. Returns true if the client must
 *  adopt it although its epoch is not higher. */
bool kvi_client_restore_goes_back(kvi_membership *m, const kvi_ring *ring, kvi_slice document);
/** Notes the keyspaces that are lost by the document that the client adopts next. KV_ENOMEM. */
int kvi_client_restore_bind_spaces(kvi_membership *m, const kvi_ring *ring) KVI_NODISCARD;

#endif
