/* The table of peers: the members, the clients, and the other nodes that a joining node talks to.
 * See peers.h for the contract. */
#include <string.h>

#include "cluster/peers/impl.h"
#include "system/base/check.h"
#include "system/base/error.h"

/** Rounds a size up, so that the module state that follows it in a peer is aligned for 64-bit
 *  fields. */
static size_t aligned(size_t bytes)
{
    return (bytes + sizeof(uint64_t) - 1) / sizeof(uint64_t) * sizeof(uint64_t);
}

void kvi_peers_init(kvi_peers *p, const kvi_mem *mem, size_t reassembly_bytes_max)
{
    *p = (kvi_peers){.mem = mem,
                     .reassembly_mem = mem,
                     .peer_bytes = aligned(sizeof(kvi_peer)),
                     .clients_max = KVI_PEERS_CLIENTS_MAX,
                     .fragmenter_bytes_max = SIZE_MAX,
                     .reassembly_bytes_max = reassembly_bytes_max,
                     .reassembly_pool = {.bytes = SIZE_MAX},
                     .next_fragmenter_id = 1};
    kvi_map_init(&p->map, mem);
    kvi_list_init(&p->dirty);
    kvi_list_init(&p->held);
    kvi_list_init(&p->clients);
    kvi_buf_init(&p->urgent, mem);
}

kvi_peer_part kvi_peers_add_part(kvi_peers *p, size_t bytes)
{
    kvi_peer_part part = {p->peer_bytes - aligned(sizeof(kvi_peer))};

    KVI_ASSERT(p->map.count == 0);
    p->peer_bytes += aligned(bytes);
    return part;
}

static void peer_free(kvi_peers *p, kvi_peer *peer)
{
    p->unreachable_count -= peer->unreachable ? 1 : 0;
    p->client_count -= peer->client ? 1 : 0;
    kvi_list_remove(&peer->client_link);
    kvi_list_remove(&peer->dirty);
    kvi_peer_drop_fragmented(p, peer);
    kvi_buf_deinit(&peer->outbox);
    if (peer->reassembler)
        kvi_wire_reassembler_deinit(peer->reassembler);
    kvi_mem_free(p->mem, peer->reassembler);
    kvi_mem_free(p->mem, peer);
}

void kvi_peers_deinit(kvi_peers *p)
{
    KVI_MAP_EACH(i, &p->map)
        peer_free(p, kvi_map_at(&p->map, i)->value);
    kvi_map_deinit(&p->map);
    kvi_buf_deinit(&p->urgent);
}

void kvi_peer_set_address(kvi_peer *peer, const char *address)
{
    size_t len = address ? strlen(address) : 0;

    KVI_ASSERT(len <= KVI_PEERS_ADDRESS_MAX);
    if (len == 0 || strcmp(peer->address, address) != 0)
        kvi_peer_recheck_address(peer);
    if (len > 0)
        memcpy(peer->address, address, len);
    peer->address[len] = '\0';
}

static bool is_stranger(const kvi_peer *peer)
{
    return !peer->member && !peer->client;
}

static void set_client(kvi_peers *p, kvi_peer *peer, bool client)
{
    kvi_list_remove(&peer->client_link);
    p->client_count += (client ? 1u : 0u) - (peer->client ? 1u : 0u);
    peer->client = client;
    if (client)
        kvi_list_push_back(&p->clients, &peer->client_link);
}

/** Creates a peer, which is neither a member nor a client at first. The caller has checked the
 *  limits. */
static int peer_new(kvi_peers *p, uint64_t node, const char *address, kvi_peer **out)
{
    kvi_peer *peer = kvi_mem_zalloc(p->mem, 1, p->peer_bytes);
    int err;

    if (!peer)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the state of a node");
    err = kvi_map_insert(&p->map, node, peer);
    if (err) {
        kvi_mem_free(p->mem, peer);
        return err;
    }
    peer->node = node;
    peer->parts = (unsigned char *)peer + aligned(sizeof *peer);
    p->strangers++;
    kvi_list_init(&peer->dirty);
    kvi_list_init(&peer->client_link);
    kvi_list_init(&peer->fragmenters);
    kvi_buf_init(&peer->outbox, p->mem);
    kvi_peer_set_address(peer, address);
    *out = peer;
    return KV_OK;
}

int kvi_peers_add(kvi_peers *p, uint64_t node, const char *address, bool member, kvi_peer **out)
{
    kvi_peer *peer = kvi_peers_find(p, node);
    int err;

    if (!peer && !member && p->strangers >= KVI_PEERS_STRANGERS_MAX)
        return KV_EBUSY;
    if (!peer) {
        err = peer_new(p, node, address, &peer);
        if (err)
            return err;
    }
    p->strangers -= member && is_stranger(peer) ? 1 : 0;
    peer->member |= member;
    if (member)
        set_client(p, peer, false);
    *out = peer;
    return KV_OK;
}

int kvi_peers_add_client(kvi_peers *p, uint64_t node, kvi_peer **out)
{
    kvi_peer *peer = kvi_peers_find(p, node);
    int err;

    if (!peer && p->client_count >= p->clients_max)
        kvi_peers_forget(p, KVI_LIST_FIRST(&p->clients, kvi_peer, client_link));
    if (!peer) {
        err = peer_new(p, node, "", &peer);
        if (err)
            return err;
    }
    KVI_ASSERT(!peer->member);
    p->strangers -= is_stranger(peer) ? 1 : 0;
    set_client(p, peer, true);
    *out = peer;
    return KV_OK;
}

void kvi_peers_forget(kvi_peers *p, kvi_peer *peer)
{
    p->strangers -= is_stranger(peer) ? 1 : 0;
    kvi_map_remove(&p->map, peer->node);
    peer_free(p, peer);
}

void kvi_peers_forget_strangers(kvi_peers *p)
{
    KVI_MAP_EACH_BACK(i, &p->map) {
        kvi_peer *peer = kvi_map_at(&p->map, i)->value;

        if (is_stranger(peer))
            kvi_peers_forget(p, peer);
    }
    KVI_ASSERT(p->strangers == 0);
}
