/*
 * Shared by the files of this folder only.
 */
#ifndef KVI_PEERS_IMPL_H
#define KVI_PEERS_IMPL_H

#include <string.h>

#include "cluster/peers/peers.h"

/** Returns true if envelopes to this address go through a gateway. */
static inline bool kvi_peers_is_relayed(const kvi_peers *p, const char *address)
{
    return p->gateway_max != 0 || (address[0] == KVI_PEERS_VIA[0] && p->relay &&
                                   strncmp(address, KVI_PEERS_VIA, strlen(KVI_PEERS_VIA)) == 0);
}

/** Returns the length of the longest envelope that is sent to a peer without fragments. Requires a
 *  transport. */
static inline size_t kvi_peers_whole_max(const kvi_peers *p, const kvi_peer *peer)
{
    if (KVI_UNLIKELY(kvi_peers_is_relayed(p, peer->address)))
        return p->gateway_max != 0 ? p->gateway_max : kvi_peers_relayed_max(p);
    return kvi_min_size(p->transport->max_message, KVI_PEERS_FRAGMENT_MAX);
}

/** Returns how many bytes of background work may be in flight on a link. While requests wait for a
 *  saturated link, returns the minimum window, because a larger burst would delay the requests. */
static inline uint64_t kvi_peers_background_window(const kvi_peers *p, const kvi_peer *peer)
{
    return p->crowded && kvi_link_is_narrow(&peer->link, p->now_ns)
               ? KVI_LINK_MIN_BYTES
               : kvi_link_window(&peer->link, p->now_ns);
}

/** Passes a finished envelope to the transport, counts the result in the statistics, and returns
 *  that result. */
int kvi_peers_send_envelope(kvi_peers *p, const char *address, uint64_t node, kvi_slice bytes,
                            int urgency);
/** Works like kvi_peers_send_envelope(), for a non-urgent envelope of len bytes in several
 *  parts. */
int kvi_peers_send_parts(kvi_peers *p, const kvi_peer *peer, const kvi_slice *parts, size_t count,
                         size_t len);

/** Queues a finished envelope that is too long for one message, to be sent in fragments. Takes over
 *  the contents of `envelope`, and takes a reference to `tail`. */
void kvi_peer_send_fragmented(kvi_peers *p, kvi_peer *peer, kvi_buf *envelope, kvi_wire_tail tail);
/** Returns true if this message is being sent to the peer in fragments. */
bool kvi_peer_is_sending(const kvi_peer *peer, const kvi_wire_message *m);
/** Records that a message will never be sent, because it is too long. bytes: the refused length. */
void kvi_peer_note_oversized(kvi_peers *p, kvi_peer *peer, kvi_wire_label label, size_t bytes);
void kvi_peer_drop_fragmented(kvi_peers *p, kvi_peer *peer);
/** Drops incomplete incoming envelopes that have made no progress for too long. */
void kvi_peers_expire(kvi_peers *p);
typedef bool kvi_peers_queued_fn(kvi_peers *p, kvi_peer *peer, uint64_t sent_ns, uint64_t now_ns);
/** Sends the fragments that are due, but does not resend a fragment that still waits in a queue. */
void kvi_peers_send_fragments(kvi_peers *p, kvi_peers_queued_fn *is_queued, uint64_t now_ns);

#endif
