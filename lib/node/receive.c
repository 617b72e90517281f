/*
 * Handles the messages that the transport has delivered: checks what their sender may send, and
 * calls the module that each message is for.
 *
 * The order of the checks is the contract. An envelope that fails one of them changes nothing but a
 * counter:
 *
 * 1. It is complete and has libkv's format. If this node is on probation, it is from another copy
 *    (identity/probation.h).
 * 2. It is not from this node itself.
 * 3. It is of this cluster and from a member, at the address that the transport names. While this
 *    node or the sender is in no cluster yet, only the messages of joining are accepted. From a
 *    node that this node's ring document does not name, only a newer document is accepted.
 * 4. It is meant for this session. A node that no member has answered yet takes a newer document
 *    that is meant for any session.
 *
 * A node that has just restarted takes only WATERMARKS at first (watermarks.h, 3).
 *
 * A member whose messages come from another address may have moved, or may be a copy. Gossip tells
 * which (decisions/addresses.c). So until then only its gossip is accepted, if it names the same
 * address as the transport.
 */
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "node/impl.h"
#include "peers/address_check.h"
#include "peers/features.h"

/** The kinds of senders, which determine what a sender may send. From RETURNING on, the sender is a
 *  member at its own address. */
enum standing {
    STRANGER,  /* may send only IDENTIFY */
    APPLICANT, /* is in no cluster yet; may ask to join */
    HOST,      /* may let this node join its cluster; may answer that request */
    ELSEWHERE, /* says that it is a member, which is known at another address; may send GOSSIP that
                  names its new address, and IDENTIFY */
    NEWER,     /* unknown, but has a newer ring document; may send that (decisions/missed.c) */
    CLIENT,    /* may send what concerns its own requests (clients/client_session.h) */
    RETURNING, /* a missed member; may ask for the newest ring document (decisions/missed.c) */
    MEMBER     /* may send everything */
};

/** Counts a refused message, and remembers its sender for the log. */
static void refuse(kvi_node *n, uint64_t *counter, const kvi_mail *mail)
{
    ++*counter;
    memcpy(n->refused_from, mail->address, strlen(mail->address) + 1);
}

static bool uuid_is_zero(const uint8_t *uuid)
{
    static const uint8_t ZERO[KVI_WIRE_UUID_LEN];

    return memcmp(uuid, ZERO, sizeof ZERO) == 0;
}

/** Returns true if the sender is in another cluster. */
static bool is_foreign(const kvi_node *n, const kvi_wire_header *h)
{
    return n->cluster.ring && !uuid_is_zero(h->uuid) &&
           memcmp(h->uuid, kvi_ring_uuid(n->cluster.ring), KVI_WIRE_UUID_LEN) != 0;
}

/** Returns true if the address that the transport names is the member's, or unknown. */
static bool address_fits(const kvi_node *n, const kvi_ring_member *member, const kvi_mail *mail)
{
    return mail->address[0] == '\0' ||
           strcmp(mail->address, kvi_local_address_of(&n->local, member)) == 0;
}

/** Returns the counter for a refused envelope. While a cluster forms, joining nodes have each other
 *  as seeds, and a member may send before the ring document that names it has arrived here. Such
 *  envelopes are no fault of the sender. */
static uint64_t *counter_of(kvi_node *n, const kvi_wire_header *h)
{
    const kvi_ring *ring = n->cluster.ring;

    if (is_foreign(n, h))
        return &n->local.counters.foreign;
    if (!ring || (h->epoch > kvi_ring_epoch(ring) && !kvi_ring_member_of(ring, h->from_node)))
        return &n->local.counters.misdirected;
    return &n->local.counters.strangers;
}

/** A member of an unused cluster may change to another one, and so may a client that searches its
 *  cluster. */
static bool may_change_cluster(const kvi_node *n)
{
    return kvi_bootstrap_is_unused(&n->membership) || kvi_client_searches_cluster(&n->client);
}

static enum standing standing_of(const kvi_node *n, const kvi_wire_header *h, const kvi_mail *mail)
{
    const kvi_ring *ring = n->cluster.ring;
    const kvi_ring_member *member;

    if (!ring && uuid_is_zero(h->uuid)) /* nodes that may create a cluster ask each other */
        return n->membership.bootstrap.at != 0 ? APPLICANT : STRANGER;
    if (!ring)
        return HOST;
    if (uuid_is_zero(h->uuid))
        return APPLICANT;
    if (is_foreign(n, h))
        return may_change_cluster(n) ? HOST : STRANGER;
    if (kvi_local_is_switching(&n->local))
        return STRANGER;
    member = kvi_ring_member_of(ring, h->from_node);
    if (!member || member->lost)
        return STRANGER;
    if (member->missed && h->epoch < kvi_ring_epoch(ring) && address_fits(n, member, mail))
        return RETURNING;
    return address_fits(n, member, mail) ? MEMBER : ELSEWHERE;
}

static bool may_say(const kvi_node *n, enum standing standing, const kvi_wire_header *h,
                    const kvi_wire_message *m, const kvi_mail *mail)
{
    enum kvi_wire_kind kind = m->kind;

    switch (standing) {
    case CLIENT:
        return kvi_client_session_may_send(&n->local, kind, h->epoch);
    case APPLICANT:
        return kind == KVI_WIRE_JOIN || kind == KVI_WIRE_FRAGMENT_ACK ||
               kind == KVI_WIRE_IDENTIFY || kind == KVI_WIRE_GENERATIONS ||
               kind == KVI_WIRE_SESSION;
    case HOST:
        return kind == KVI_WIRE_JOIN_ANSWER || kind == KVI_WIRE_RING || kind == KVI_WIRE_FRAGMENT ||
               kind == KVI_WIRE_IDENTIFY || kind == KVI_WIRE_GENERATIONS ||
               (kind == KVI_WIRE_WATERMARKS && !n->cluster.ring);
    case NEWER:
        return kind == KVI_WIRE_RING || kind == KVI_WIRE_RING_DELTA || kind == KVI_WIRE_FRAGMENT ||
               kind == KVI_WIRE_IDENTIFY ||
               (kind == KVI_WIRE_JOIN_ANSWER && kvi_rejoin_is_asking(&n->membership));
    case ELSEWHERE:
        return kind == KVI_WIRE_IDENTIFY || (kind == KVI_WIRE_WATERMARKS && m->u.watermarks.ask) ||
               (n->cluster.outside && kind == KVI_WIRE_SESSION_ANSWER) ||
               (kind == KVI_WIRE_GOSSIP && kvi_gossip_is_from(m->u.gossip.body, mail->address));
    case RETURNING:
        return kvi_missed_may_send(kind);
    case MEMBER:
        return true;
    case STRANGER:
    default:
        return false;
    }
}

static void envelope(kvi_node *n, const kvi_mail *mail, kvi_slice bytes, bool whole);

static void fragment(kvi_node *n, const kvi_mail *mail, uint64_t from, const kvi_wire_fragment *f)
{
    kvi_peer *peer = kvi_peers_find(&n->peers, from);

    if (!peer && kvi_peers_add(&n->peers, from, mail->address, false, &peer))
        return; /* too many strangers while joining; the fragment is sent again */
    if (kvi_peers_receive_fragment(&n->peers, peer, f, n->cluster.now_ns, &n->whole) == KV_OK)
        envelope(n, mail, kvi_buf_slice(&n->whole), true);
    kvi_buf_deinit(&n->whole); /* it may be as long as the largest value */
}

static void fragment_ack(kvi_node *n, uint64_t from, enum standing standing,
                         const kvi_wire_fragment_ack *ack)
{
    kvi_peer *peer = kvi_peers_find(&n->peers, from);

    /* No other node may acknowledge in the name of a member. */
    if (peer && (!peer->member || standing >= RETURNING || peer->session_id == 0))
        kvi_peers_receive_fragment_ack(&n->peers, peer, ack, n->cluster.now_ns);
}

/** Returns the request id of an answer that may be for replication or for the coordinator. The id
 *  tells which of them has sent the request. */
static uint64_t id_of_answer(const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_READ_ANSWER)
        return m->u.read_answer.id;
    return m->kind == KVI_WIRE_SCAN_ANSWER ? m->u.scan_answer.id : m->u.apply_ack.id;
}

/** Handles the messages that are about the nodes themselves. */
static void dispatch_of_nodes(kvi_node *n, const kvi_mail *mail, const kvi_wire_header *h,
                              const kvi_wire_message *m)
{
    switch ((int)m->kind) {
    case KVI_WIRE_FEATURES:
        kvi_features_receive(&n->local, h->from_node, &m->u.features);
        break;
    case KVI_WIRE_IDENTIFY:
        kvi_address_check_receive(&n->local, h, mail->address, &m->u.identify);
        break;
    case KVI_WIRE_FORMER:
        kvi_missed_former_received(&n->decisions, h->from_node, &m->u.former);
        break;
    case KVI_WIRE_WATERMARKS:
        kvi_watermarks_receive(&n->watermarks, h,
                               standing_of(n, h, mail) == ELSEWHERE ? mail->address : NULL,
                               &m->u.watermarks);
        break;
    case KVI_WIRE_CLOCK:
        kvi_cluster_time_receive(n, h->from_node, &m->u.clock);
        break;
    case KVI_WIRE_SESSION:
        if (n->cluster.ring) /* a client may ask before this node has created the cluster */
            kvi_client_session_send_list(&n->local, h->from_node, &m->u.session);
        break;
    case KVI_WIRE_SESSION_ANSWER:
        kvi_client_list_received(&n->client, h->from_node, &m->u.session_answer);
        break;
    case KVI_WIRE_GOSSIP:
        if (kvi_gossip_receive(n->gossip, n->cluster.now_ns, h->from_node, m->u.gossip.body,
                               &n->gossip_port))
            refuse(n, &n->local.counters.malformed, mail);
        break;
    default:
        break;
    }
}

/** The leader of a collection may forget it, too (tombstones/gc.h, 9). */
static void dispatch_to_replication(kvi_node *n, uint64_t from, const kvi_wire_message *m)
{
    if (m->kind == KVI_WIRE_COLLECT && m->u.collect.remove)
        kvi_watermarks_save(&n->watermarks);
    kvi_replication_receive(n->replication, from, m);
}

static void dispatch(kvi_node *n, const kvi_mail *mail, const kvi_wire_header *h,
                     enum standing standing, const kvi_wire_message *m, bool whole)
{
    switch (m->kind) {
    case KVI_WIRE_JOIN:
    case KVI_WIRE_JOIN_ANSWER:
    case KVI_WIRE_RING_ASK:
    case KVI_WIRE_RING:
    case KVI_WIRE_RING_DELTA:
    case KVI_WIRE_PROGRESS_VIA:
    case KVI_WIRE_ADOPTED:
    case KVI_WIRE_CHANGE:
    case KVI_WIRE_CHANGE_ANSWER:
    case KVI_WIRE_PROPOSE:
    case KVI_WIRE_VOTE:
    case KVI_WIRE_PLAN:
    case KVI_WIRE_PROGRESS_ASK:
    case KVI_WIRE_PROGRESS:
    case KVI_WIRE_GENERATIONS:
    case KVI_WIRE_UNREACHED:
        kvi_membership_receive(&n->membership, h->from_node, m);
        break;
    case KVI_WIRE_FORWARD:
    case KVI_WIRE_FORWARD_WITNESSED:
    case KVI_WIRE_FINISH:
    case KVI_WIRE_FORWARD_ANSWER:
    case KVI_WIRE_OFFER_ANSWER:
    case KVI_WIRE_CLAIM_ANSWER:
    case KVI_WIRE_KEEP:
    case KVI_WIRE_KEEP_ANSWER:
    case KVI_WIRE_REGISTER_ANSWER:
        kvi_coordinator_receive(n->coordinator, h->from_node, h->from_session_id, m);
        break;
    case KVI_WIRE_APPLY:
    case KVI_WIRE_OFFER:
    case KVI_WIRE_CLAIM:
    case KVI_WIRE_READ:
    case KVI_WIRE_SCAN:
    case KVI_WIRE_TREE:
    case KVI_WIRE_TREE_ANSWER:
    case KVI_WIRE_DIGESTS:
    case KVI_WIRE_DIGESTS_ANSWER:
    case KVI_WIRE_COLLECT:
    case KVI_WIRE_COLLECT_ANSWER:
    case KVI_WIRE_GENERATION:
    case KVI_WIRE_HOLDERS:
    case KVI_WIRE_HANDOVER:
    case KVI_WIRE_COMPARE:
    case KVI_WIRE_COMPARED:
    case KVI_WIRE_REGISTER:
        dispatch_to_replication(n, h->from_node, m);
        break;
    case KVI_WIRE_APPLY_ACK:
    case KVI_WIRE_READ_ANSWER:
    case KVI_WIRE_SCAN_ANSWER:
        if (id_of_answer(m) & KVI_REPLICATION_ID)
            kvi_replication_receive(n->replication, h->from_node, m);
        else
            kvi_coordinator_receive(n->coordinator, h->from_node, h->from_session_id, m);
        break;
    case KVI_WIRE_FRAGMENT:
        if (whole)
            refuse(n, &n->local.counters.malformed, mail); /* no sender nests fragments */
        else
            fragment(n, mail, h->from_node, &m->u.fragment);
        break;
    case KVI_WIRE_FRAGMENT_ACK:
        fragment_ack(n, h->from_node, standing, &m->u.fragment_ack);
        break;
    case KVI_WIRE_WATERMARKS:
    case KVI_WIRE_FEATURES:
    case KVI_WIRE_FORMER:
    case KVI_WIRE_IDENTIFY:
    case KVI_WIRE_CLOCK:
    case KVI_WIRE_SESSION:
    case KVI_WIRE_SESSION_ANSWER:
    case KVI_WIRE_GOSSIP:
        dispatch_of_nodes(n, mail, h, m);
        break;
    default:
        break;
    }
}

/** Takes note of an envelope from a member: it is a sign of life, and names the member's session
 *  and ring epoch. */
static void heard(kvi_node *n, const kvi_wire_header *h)
{
    kvi_peer *peer = kvi_peers_find(&n->peers, h->from_node);

    if (n->cluster.outside)
        kvi_client_sign_of_life(&n->client, h);
    else
        kvi_gossip_sign_of_life(n->gossip, n->cluster.now_ns, h->from_node, h->from_session_id,
                                &n->gossip_port);
    if (peer && peer->session_id == 0)
        kvi_peer_set_session(&n->peers, peer, h->from_session_id);
    if (peer) {
        kvi_cluster_time_sign_of_life(n, peer);
        kvi_features_announce(&n->local, peer);
    }
    kvi_spread_compare_epoch(&n->membership, h->from_node, h->epoch);
}

/** Refuses a message in the name of a member that is known at another address. Pings the address of
 *  the sender, to find out whether the member has moved. */
static void elsewhere(kvi_node *n, const kvi_wire_header *h, const kvi_mail *mail)
{
    kvi_peer *peer = kvi_peers_find(&n->peers, h->from_node);

    refuse(n, &n->local.counters.strangers, mail);
    if (!peer || n->cluster.now_ns < peer->ping_sender_at)
        return;
    peer->ping_sender_at = n->cluster.now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    kvi_gossip_ping_address(n->gossip, n->cluster.now_ns, mail->address, &n->gossip_port);
}

/** Members keep addressing the lost session of a node whose disk was reset. If all members that
 *  this node knows have left, it needs the newer ring document before it can ask the present ones
 *  for its watermark (watermarks.h). So it takes a document that is meant for any session. */
static bool is_for_this_session(const kvi_node *n, const kvi_wire_header *h, enum standing standing)
{
    return h->to_session_id == 0 || h->to_session_id == n->cluster.session_id ||
           (standing == NEWER && !n->watermarks.entered && !n->ephemeral && !n->cluster.outside);
}

/** Refuses an envelope for another session, usually an earlier one of this store. Answers with an
 *  empty envelope, which names the current session. */
static void misdirected(kvi_node *n, const kvi_wire_header *h, const kvi_mail *mail)
{
    kvi_peer *peer = kvi_peers_find(&n->peers, h->from_node);

    refuse(n, &n->local.counters.misdirected, mail);
    if (!peer || n->cluster.now_ns < peer->hello_at)
        return;
    peer->hello_at = n->cluster.now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    kvi_peers_send_urgent(&n->peers, peer->address, peer->node, NULL);
}

/** Handles an envelope whose sender may send only IDENTIFY. Returns false if it has something
 *  else. */
static bool identify_only(kvi_node *n, const kvi_wire_header *h, const kvi_mail *mail,
                          kvi_wire_reader reader)
{
    kvi_wire_message m;

    int err = kvi_wire_next(&reader, &m);

    if (!err && m.kind == KVI_WIRE_SESSION) /* from a client */
        err = kvi_wire_next(&reader, &m);
    if (err || m.kind != KVI_WIRE_IDENTIFY)
        return false;
    kvi_address_check_receive(&n->local, h, mail->address, &m.u.identify);
    return true;
}

/** Handles an envelope while this node checks its directory. */
static void watermarks_only(kvi_node *n, const kvi_wire_header *h, const kvi_mail *mail,
                            enum standing standing, kvi_wire_reader reader)
{
    kvi_wire_message m;

    if (standing < RETURNING && standing != ELSEWHERE)
        return;
    kvi_watermarks_sign_of_life(&n->watermarks, h->from_node);
    while (kvi_wire_next(&reader, &m) == KV_OK)
        if (m.kind == KVI_WIRE_WATERMARKS && may_say(n, standing, h, &m, mail))
            dispatch(n, mail, h, standing, &m, false);
}

static void envelope(kvi_node *n, const kvi_mail *mail, kvi_slice bytes, bool whole)
{
    kvi_wire_header h;
    kvi_wire_reader reader;
    kvi_wire_message m;
    enum standing standing;
    int err = kvi_wire_open(bytes, &h, &reader);

    if (!err && kvi_membership_take_answer(&n->membership, &h, mail->address, reader))
        return;
    if (!err && !kvi_probation_admits(&n->identity, &h)) {
        refuse(n, &n->local.counters.foreign, mail);
        return;
    }
    if (!err && h.from_session_id == n->cluster.session_id && h.from_node == n->cluster.self) {
        (void)identify_only(n, &h, mail, reader); /* a seed may be this node's own address */
        return;
    }
    if (err || h.from_node == 0 || h.from_session_id == 0 || h.from_node == n->cluster.self) {
        refuse(n, &n->local.counters.malformed, mail);
        return;
    }
    standing = standing_of(n, &h, mail);
    if (n->cluster.directory == KVI_DIRECTORY_CHECKING) {
        watermarks_only(n, &h, mail, standing, reader);
        return;
    }
    if (standing == STRANGER && kvi_client_session_admit(&n->local, &h, mail->address, reader))
        standing = CLIENT;
    if (standing == STRANGER && kvi_missed_meets(&n->decisions, &h, mail->address))
        standing = NEWER;
    if (standing == APPLICANT) {
        kvi_watermarks_send_to_applicant(&n->watermarks, &h, mail->address);
        if (kvi_client_session_introduce(&n->local, &h, mail->address, reader))
            kvi_spread_to_client(&n->membership, &h);
    }
    if (standing == STRANGER) {
        if (identify_only(n, &h, mail, reader))
            return;
        refuse(n, counter_of(n, &h), mail);
        kvi_leave_notify_sender(&n->membership, &h, mail->address);
        return;
    }
    if (!is_for_this_session(n, &h, standing)) {
        misdirected(n, &h, mail);
        return;
    }
    if (standing >= RETURNING && !whole)
        heard(n, &h);
    if (standing == CLIENT && !whole)
        kvi_spread_to_client(&n->membership, &h);
    while (!(err = kvi_wire_next(&reader, &m))) {
        if (n->local.disowned) /* by an earlier message of this envelope */
            return;
        if (standing == NEWER && m.kind == KVI_WIRE_JOIN_ANSWER &&
            kvi_leave_is_proved(&n->membership, &m.u.join_answer))
            kvi_leave_removed(&n->membership, h.epoch);
        else if (may_say(n, standing, &h, &m, mail))
            dispatch(n, mail, &h, standing, &m, whole);
        else if (standing == ELSEWHERE)
            elsewhere(n, &h, mail);
        else /* a member may know that this node has joined before this node does */
            refuse(n,
                   standing == HOST || standing == NEWER ? counter_of(n, &h)
                                                         : &n->local.counters.strangers,
                   mail);
        if (standing == ELSEWHERE)
            standing = standing_of(n, &h, mail); /* its gossip may have shown that it has moved */
    }
    if (err != KV_ENOTFOUND)
        refuse(n, &n->local.counters.malformed, mail);
}

void kvi_node_receive(kvi_node *n, const kvi_mail *mail)
{
    n->local.counters.received++;
    n->local.counters.received_bytes += mail->bytes.len;
    if (!n->local.disowned)
        envelope(n, mail, mail->bytes, false);
}
