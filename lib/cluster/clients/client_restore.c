/*
 * Lets a client that is no member (client_session.h) follow a cluster that was restored from
 * backups while the client kept running, or while it kept its old directory.
 *
 * The restored cluster has the same UUID, but counts its epochs, incarnations and keyspace ids
 * again from those of the backups. So a higher epoch or id need not be newer, until the cluster
 * has skipped the epochs and ids that the restore has lost (decisions/skip.h).
 *
 * 1. A restore restarts most voters. So the client asks a member for the whole ring document once
 *    the number of restarts that it has seen reaches a majority of the voters, and when it starts
 *    with a stored document. The client adopts the returned document whatever its epoch, unless a
 *    live member still has the client's epoch or a higher one.
 * 2. The program may have handles of keyspaces that the restore has lost. Their ids stay bound to
 *    their names as long as the client runs. So the client refuses a keyspace that gets such an id
 *    with another name (kvi_cluster_space_of()).
 * 3. A member's session with a lower incarnation may come from an outdated directory (gossip.h).
 *    The client accepts such a session only from the member itself, and only if a second member has
 *    confirmed it or the cluster has one member.
 * 4. After a split brain (membership/history.c), the client stays on its side while a member there
 *    is alive.
 */
#include <string.h>

#include "cluster/clients/client.h"

/* --- sessions --------------------------------------------------------------------------------- */

/** Asks the member in `contact` for its member list, at the possibly new address given there. */
static void ask_contact(kvi_client *c, kvi_peer *peer, const kvi_wire_contact *contact)
{
    char address[KVI_PEERS_ADDRESS_MAX + 1];

    if (contact->address.len == 0 || c->cluster->now_ns < peer->ping_sender_at)
        return;
    peer->ping_sender_at = c->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    memcpy(address, contact->address.data, contact->address.len);
    address[contact->address.len] = '\0';
    kvi_client_request_list(c, contact->node, address);
}

bool kvi_client_restore_check_session(kvi_client *c, uint64_t from, kvi_peer *peer,
                                      const kvi_wire_contact *contact)
{
    kvi_client_view *view = kvi_client_view_of(c, peer);
    kvi_gossip_member known;
    uint32_t count;

    if (!kvi_gossip_find(c->local->gossip, contact->node, &known) ||
        known.session_id == contact->session_id || known.incarnation <= contact->incarnation)
        return true;
    (void)kvi_ring_members(c->cluster->ring, &count);
    if (contact->node != from && contact->state == KVI_GOSSIP_ALIVE) {
        view->confirmed_session_id = contact->session_id;
        ask_contact(c, peer, contact);
    }
    if (contact->node != from || (count > 1 && view->confirmed_session_id != contact->session_id))
        return false;
    view->confirmed_session_id = 0;
    kvi_gossip_forget_incarnation(c->local->gossip, contact->node);
    return true;
}

/* --- the ring document ------------------------------------------------------------------------ */

static bool doubts_document(const kvi_client *c)
{
    uint32_t voters;

    (void)kvi_ring_voters(c->cluster->ring, &voters);
    return c->stored || 2 * (c->cluster->restarts - c->restarts_checked) > voters;
}

void kvi_client_restore_ask(kvi_client *c, uint64_t member)
{
    const kvi_wire_message whole = {.kind = KVI_WIRE_RING_ASK, .u.ring_ask = {0}};

    if (c->cluster->now_ns < c->check_at || !doubts_document(c))
        return;
    c->check_at = c->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    kvi_local_send(c->local, member, &whole);
}

/** Returns true if a live member has reported a ring epoch at least as high as this client's. */
static bool is_confirmed(const kvi_client *c)
{
    KVI_MAP_EACH(i, &c->local->peers->map) {
        const kvi_peer *peer = kvi_map_at(&c->local->peers->map, i)->value;

        if (peer->member && peer->epoch >= kvi_ring_epoch(c->cluster->ring) &&
            kvi_gossip_state(c->local->gossip, peer->node) == KVI_GOSSIP_ALIVE)
            return true;
    }
    return false;
}

bool kvi_client_restore_follows(kvi_client *c, kvi_peer *forked)
{
    if (forked) {
        forked->agreed = 0;
        forked->epoch = 0;
    }
    KVI_MAP_EACH(i, &c->local->peers->map) {
        const kvi_peer *peer = kvi_map_at(&c->local->peers->map, i)->value;

        if (peer->agreed != 0 && kvi_gossip_state(c->local->gossip, peer->node) == KVI_GOSSIP_ALIVE)
            return false;
    }
    c->stored = true;
    return true;
}

/** Returns true if a document differs from this client's, or if there is no memory to compare. */
static bool differs(const kvi_client *c, kvi_slice document)
{
    kvi_buf own;
    bool same;

    kvi_buf_init(&own, c->mem);
    same = !kvi_ring_encode(c->cluster->ring, &own) && kvi_slice_eq(kvi_buf_slice(&own), document);
    kvi_buf_deinit(&own);
    return !same;
}

bool kvi_client_restore_rolls_back(kvi_client *c, const kvi_ring *ring, kvi_slice document)
{
    uint64_t epoch = kvi_ring_epoch(ring), own = kvi_ring_epoch(c->cluster->ring);

    if (!doubts_document(c) || (epoch < own && is_confirmed(c)))
        return false;
    c->stored = false;
    c->restarts_checked = c->cluster->restarts;
    return epoch <= own && differs(c, document);
}

/* --- keyspaces -------------------------------------------------------------------------------- */

static int bind_id(kvi_client *c, uint32_t id, const kvi_ring_space *space)
{
    const kvi_lost_space lost = {id, space ? kvi_lost_space_name(space) : 0};
    int err = KV_OK;

    if (!kvi_cluster_lost_space(c->cluster, id))
        err = kvi_buf_append(&c->lost_spaces, &lost, sizeof lost);
    c->cluster->lost_spaces = kvi_buf_slice(&c->lost_spaces);
    return err;
}

int kvi_client_restore_bind_spaces(kvi_client *c, const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(c->cluster->ring, &count);
    uint32_t first = kvi_ring_next_space_id(ring);
    /* Record at most KVI_RING_SPACES_MAX ids of dropped keyspaces, because an earlier restore may
     * have skipped millions of ids. */
    uint64_t end = kvi_min_u64(kvi_ring_next_space_id(c->cluster->ring),
                               (uint64_t)first + KVI_RING_SPACES_MAX);
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < count; i++) {
        const kvi_ring_space *is = kvi_ring_space_of(ring, spaces[i].id);

        if (is ? kvi_lost_space_name(is) != kvi_lost_space_name(&spaces[i]) : spaces[i].id >= first)
            err = bind_id(c, spaces[i].id, &spaces[i]);
    }
    for (uint32_t id = first; !err && id < end; id++)
        err = bind_id(c, id, kvi_ring_space_of(c->cluster->ring, id));
    return err;
}
