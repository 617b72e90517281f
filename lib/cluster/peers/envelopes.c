/*
 * Hands finished envelopes to the transport, counts the results, and remembers which peers it could
 * not reach.
 */
#include <string.h>

#include "cluster/peers/impl.h"
#include "system/base/check.h"

void kvi_peer_recheck_address(kvi_peer *peer)
{
    peer->address_check_token = 0;
    kvi_retry_reset(&peer->address_check);
}

static void mark_unreachable(kvi_peers *p, uint64_t node)
{
    kvi_peer *peer = node == 0 ? NULL : kvi_peers_find(p, node);

    if (peer)
        kvi_peer_recheck_address(peer);
    if (peer && !peer->unreachable) {
        peer->unreachable = true;
        p->unreachable_count++;
    }
}

KVI_NOINLINE static int count_refusal(kvi_peers *p, const char *address, uint64_t node, int err)
{
    p->dropped++;
    if (err == KV_EUNAVAILABLE) {
        p->dropped_unreachable++;
        mark_unreachable(p, node);
    } else if (err == KV_EBUSY) {
        p->dropped_busy++;
    } else {
        size_t len = strnlen(address, KVI_PEERS_ADDRESS_MAX);

        p->dropped_failed++;
        p->failed = err;
        memcpy(p->failed_address, address, len);
        p->failed_address[len] = '\0';
    }
    return err;
}

static inline int hand_over(kvi_peers *p, const char *address, uint64_t node,
                            const kvi_slice *parts, size_t count, size_t len, int urgency)
{
    int err;

    if (!p->transport || address[0] == '\0') {
        p->dropped++;
        return KV_EUNAVAILABLE;
    }
    KVI_ASSERT(len > 0 && len <= p->transport->max_message);
    if (KVI_UNLIKELY(kvi_peers_is_relayed(p, address)))
        err = p->relay(p->user, address, node, parts, count, urgency);
    else
        err = p->transport->send(p->transport->self, address, parts, count, urgency);
    if (err)
        return count_refusal(p, address, node, err);
    p->sent++;
    p->sent_bytes += len;
    p->unflushed = true;
    if (len >= KVI_PEERS_LONG_BYTES)
        p->overtake_bytes =
            kvi_min_size(p->overtake_bytes + len / KVI_PEERS_OVERTAKE_PART, KVI_PEERS_OVERTAKE_MAX);
    return KV_OK;
}

int kvi_peers_send_envelope(kvi_peers *p, const char *address, uint64_t node, kvi_slice bytes,
                            int urgency)
{
    return hand_over(p, address, node, &bytes, 1, bytes.len, urgency);
}

int kvi_peers_send_parts(kvi_peers *p, const kvi_peer *peer, const kvi_slice *parts, size_t count,
                         size_t len)
{
    return hand_over(p, peer->address, peer->node, parts, count, len, KV_SEND_NORMAL);
}

void kvi_peers_mark_unreachable(kvi_peers *p, const char *address)
{
    KVI_MAP_EACH(i, &p->map) {
        const kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        if (strcmp(peer->address, address) == 0)
            mark_unreachable(p, peer->node);
    }
}

uint64_t kvi_peers_find_unreachable(kvi_peers *p)
{
    for (uint32_t i = 0; i < p->map.count && p->unreachable_count > 0; i++) {
        kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        if (peer->unreachable) {
            peer->unreachable = false;
            p->unreachable_count--;
            return peer->node;
        }
    }
    return 0;
}
