/*
 * Adopts ring documents (membership.h). A document is first written to the disk. When it is
 * durable, it comes into force: it replaces the node's document, and the other modules get its
 * members.
 */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/error.h"
#include "membership/impl.h"

/** The write of the ring document; there is one at a time. */
typedef struct kvi_record_write ring_record;

/** Drops the peers that are no members any more, or are lost. Tells them that they were removed. */
static void drop_former_members(kvi_membership *m)
{

    KVI_MAP_EACH_BACK(i, &m->peers->map) {
        kvi_peer *peer = kvi_map_at(&m->peers->map, i)->value;
        const kvi_ring_member *member = kvi_ring_member_of(m->ring, peer->node);

        if (!peer->member || (member && !member->lost))
            continue;
        if (peer->address[0] != '\0' && peer->session_id != 0) /* otherwise told when it speaks */
            kvi_leave_notify(m, peer->node, peer->address, peer->session_id);
        kvi_peers_forget(m->peers, peer);
    }
}

int kvi_adopt_update_peers(kvi_membership *m)
{
    uint32_t count, here = 0;
    const kvi_ring_member *members = kvi_ring_members(m->ring, &count);
    kvi_gossip_peer *peers = kvi_mem_alloc(m->env->mem, count * sizeof *peers);
    int err = peers ? KV_OK
                    : kvi_error_set(KV_ENOMEM, "cannot allocate memory for a list of %u members",
                                    (unsigned)count);

    kvi_probation_set_uuid(m);
    m->peers->header.epoch = kvi_ring_epoch(m->ring);
    drop_former_members(m);
    for (uint32_t i = 0; i < count && !err; i++) {
        kvi_peer *peer;

        if (members[i].lost)
            continue;
        peers[here++] = (kvi_gossip_peer){members[i].node_id, members[i].address};
        if (members[i].node_id == m->identity.node_id)
            continue;
        err = kvi_peers_add(m->peers, members[i].node_id, members[i].address, true, &peer);
    }
    if (!err)
        err = kvi_gossip_set_members(m->gossip, peers, here, m->gossip_port);
    KVI_MAP_EACH(i, &m->peers->map) {
        kvi_peer *peer = kvi_map_at(&m->peers->map, i)->value;

        if (!peer->member)
            continue;
        /* Gossip may have reported a member before it had a peer, and does not repeat that. A
         * distant member never names its session by itself, so no request would use it. */
        if (peer->session_id == 0 && kvi_gossip_session_id(m->gossip, peer->node) != 0)
            kvi_members_follow_gossip(m, peer);
        else /* some were peers before they became members */
            kvi_members_report_change(m, peer);
    }
    kvi_mem_free(m->env->mem, peers);
    return err;
}

static void tell(kvi_membership *m)
{
    m->adopt_retry_at = UINT64_MAX;
    if (!kvi_adopt_update_peers(m))
        return;
    kvi_membership_log(m, KV_LOG_ERROR, "members-not-taken-in",
                       kvi_log_number("epoch", kvi_ring_epoch(m->ring)),
                       kvi_log_text("error", kvi_error_detail()),
                       kvi_log_number("retry_ms", KVI_ADOPT_RETRY_NS / KVI_MS_NS));
    m->adopt_retry_at = m->cluster->now_ns + KVI_ADOPT_RETRY_NS;
}

void kvi_adopt_retry(kvi_membership *m)
{
    if (m->cluster->now_ns >= m->adopt_retry_at)
        tell(m);
}

/** Forgets the peers and votes of this node's unused cluster, because it switches to another. */
static void forget_cluster(kvi_membership *m, const kvi_ring *ring)
{

    KVI_MAP_EACH_BACK(i, &m->peers->map)
        kvi_peers_forget(m->peers, kvi_map_at(&m->peers->map, i)->value);
    kvi_buf_clear(&m->voted);
    m->proposal.foreign = true;
    m->client.unmet = false;
    m->client.known = 0;
    m->cluster->astray = NULL;
    kvi_membership_log(m, KV_LOG_WARN, "joins-another-cluster",
                       kvi_log_id("node", m->identity.node_id),
                       kvi_log_number("epoch", kvi_ring_epoch(ring)));
}

/** Makes ring, which is durable, the document of this node. Takes over the reference. */
static void come_into_force(kvi_membership *m, kvi_ring *ring)
{
    kvi_ring *old = m->ring;

    if (old && memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(old), KVI_WIRE_UUID_LEN) != 0)
        forget_cluster(m, ring);
    else if (old && kvi_ring_bits(ring) > kvi_ring_bits(old))
        kvi_membership_log(m, KV_LOG_INFO, "partitions-split",
                           kvi_log_number("epoch", kvi_ring_epoch(ring)),
                           kvi_log_number("before", UINT64_C(1) << kvi_ring_bits(old)),
                           kvi_log_number("partitions", UINT64_C(1) << kvi_ring_bits(ring)));
    m->ring = ring;
    m->cluster->ring = ring;
    m->cluster->why = m->serve_why;
    m->cluster->adopted_by_all = 0;
    kvi_peers_forget_strangers(m->peers);
    m->join_at = UINT64_MAX;
    kvi_client_ring_adopted(m);
    m->members_changed = true;
    kvi_membership_log(
        m, KV_LOG_INFO, "ring-adopted", kvi_log_number("epoch", kvi_ring_epoch(ring)),
        kvi_log_number("members", kvi_ring_weighted(ring)),
        kvi_log_text("stage", kvi_ring_stage(ring) == KVI_RING_SERVING ? "serving" : "forming"),
        kvi_log_text("plan", kvi_ring_is_turned(ring) ? "turned"
                             : kvi_ring_target(ring)  ? "begun"
                                                      : "none"));
    tell(m);
    kvi_spread_adopted(m, old);
    kvi_ring_free(old);
    kvi_requests_end_fulfilled(m);
    kvi_advance_adopted(m);
    m->founding.ask_again_at = m->cluster->now_ns + KVI_BOOTSTRAP_UNUSED_PERIOD_NS;
    m->missed_at = m->cluster->now_ns + KVI_MISSED_PERIOD_NS;
    /* The document may lack new addresses of members. */
    m->moved_at = m->cluster->now_ns + KVI_ADDRESSES_PERIOD_NS;
    m->port->adopted(m->user);
}

static void record_done(ring_record *w, int err)
{
    kvi_membership *m = w->user;
    kvi_ring *ring = m->next;

    KVI_ASSERT(ring != NULL);
    m->next = NULL;
    if (err) {
        err =
            kvi_error_set(err, "the ring document could not be written (%s)", kvi_error_name(err));
        kvi_membership_log(m, KV_LOG_ERROR, "record-not-written", kvi_log_text("record", "ring"),
                           kvi_log_text("error", kvi_error_detail()));
        if (!m->ring)
            (void)snprintf(m->why, sizeof m->why, "%s", kvi_error_detail());
        kvi_ring_free(ring);
    } else {
        come_into_force(m, ring);
    }
    kvi_propose_adopted(m, err);
    kvi_adopt_delta(m);
    kvi_vote_resume(m);
    kvi_changes_decide_next(m);
}

bool kvi_adopt_begin(kvi_membership *m, kvi_ring *ring)
{
    if (m->next)
        return false;
    kvi_buf_clear(&m->record->bytes);
    if (kvi_ring_encode(ring, &m->record->bytes))
        return false;
    m->next = ring;
    m->record->done = record_done;
    m->record->user = m;
    kvi_record_begin(
        m, kvi_ring_member_of(ring, m->identity.node_id) ? KVI_RECORD_RING : KVI_RECORD_CLIENT,
        m->record);
    return true;
}

/** Returns true if the document names this cluster, but has another secret: no member has made it.
 *  */
static bool is_forged(const kvi_membership *m, const kvi_ring *ring)
{
    return m->ring && memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) == 0 &&
           memcmp(kvi_ring_secret(ring), kvi_ring_secret(m->ring), 2 * sizeof(uint64_t)) != 0;
}

/** Returns true if this node may adopt the document (membership.h, 1). */
static bool acceptable(kvi_membership *m, const kvi_ring *ring)
{
    bool may = m->client.wants || m->client.is || kvi_ring_member_of(ring, m->identity.node_id);

    if (!may || m->gone)
        return false;
    if (!m->ring)
        return !m->has_home || memcmp(kvi_ring_uuid(ring), m->home, KVI_WIRE_UUID_LEN) == 0;
    if (memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) != 0)
        return m->client.is ? kvi_client_may_follow(m, ring) : kvi_bootstrap_may_switch(m, ring);
    return kvi_ring_epoch(ring) > kvi_ring_epoch(m->ring);
}

/** Returns true if this node, a client, adopts a document of its own cluster. */
static bool client_takes(kvi_membership *m, const kvi_ring *ring, kvi_slice document)
{
    return (kvi_client_restore_goes_back(m, ring, document) || acceptable(m, ring)) && !m->gone &&
           kvi_client_restore_bind_spaces(m, ring) == KV_OK;
}

void kvi_adopt_encoded(kvi_membership *m, kvi_slice document)
{
    kvi_ring *ring;

    if (m->next)
        return;
    if (kvi_ring_decode(m->env->mem, document, &ring)) {
        m->counters.malformed++;
        return;
    }
    if (is_forged(m, ring)) {
        m->counters.malformed++;
        kvi_ring_free(ring);
    } else if (!m->client.is && kvi_leave_is_removal(m, ring)) {
        kvi_leave_removed(m, kvi_ring_epoch(ring));
        kvi_ring_free(ring);
    } else if (m->has_home && !m->ring && !m->shed && acceptable(m, ring)) {
        kvi_copied_data_delete(m, ring);
        kvi_ring_free(ring);
    } else if (m->client.is &&
               memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) == 0) {
        if (!client_takes(m, ring, document) || !kvi_adopt_begin(m, ring))
            kvi_ring_free(ring);
    } else if (!acceptable(m, ring) || !kvi_adopt_begin(m, ring)) {
        kvi_ring_free(ring);
    }
}

void kvi_adopt_delta(kvi_membership *m)
{
    kvi_buf document;

    if (m->next || m->closing)
        return;
    kvi_buf_init(&document, m->env->mem);
    if (kvi_spread_take(m, &document))
        kvi_adopt_encoded(m, kvi_buf_slice(&document));
    kvi_buf_deinit(&document);
}
