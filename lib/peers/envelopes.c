/*
 * Hands finished envelopes to the transport, counts the results, and remembers which peers it could
 * not reach.
 */
#include <string.h>

#include "base/check.h"
#include "peers/impl.h"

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

int kvi_peers_send_envelope(kvi_peers *p, const char *address, uint64_t node, kvi_slice bytes,
                            int urgency)
{
    int err;

    if (!p->transport || address[0] == '\0') {
        p->dropped++;
        return KV_EUNAVAILABLE;
    }
    KVI_ASSERT(bytes.len > 0 && bytes.len <= p->transport->max_message);
    err = p->transport->send(p->transport->self, address, &bytes, 1, urgency);
    if (err) {
        p->dropped++;
    } else {
        p->sent++;
        p->sent_bytes += bytes.len;
        p->unflushed = true;
        if (bytes.len >= KVI_PEERS_LONG_BYTES)
            p->overtake_bytes = kvi_min_size(
                p->overtake_bytes + bytes.len / KVI_PEERS_OVERTAKE_PART, KVI_PEERS_OVERTAKE_MAX);
    }
    if (err == KV_EUNAVAILABLE) {
        p->dropped_unreachable++;
        mark_unreachable(p, node);
    } else if (err == KV_EBUSY) {
        p->dropped_busy++;
    } else if (err) {
        size_t len = strnlen(address, KVI_PEERS_ADDRESS_MAX);

        p->dropped_failed++;
        p->failed = err;
        memcpy(p->failed_address, address, len);
        p->failed_address[len] = '\0';
    }
    return err;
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
