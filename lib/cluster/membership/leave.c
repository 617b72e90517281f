/*
 * Ends the membership of this node, and notifies other nodes that theirs has ended (membership.h).
 *
 * 1. A node is no longer a member if a member with a newer epoch says so: by a ring document in
 *    which the node is missing or lost, or by a JOIN_ANSWER with KV_ENOENT. The node records that
 *    on disk. Its next session with a network joins as a new node (identity/directory.h). A session
 *    with KV_RESTORED keeps the node id, and so stays removed.
 * 2. The data stays on the disk. The node refuses requests, sends none, and can be closed.
 * 3. A node that was removed or declared lost may still send messages as a member. These messages
 *    have no effect. The receiver tells the sender of its removal, but sends at most one such
 *    notice per KVI_MEMBERSHIP_REPEAT_NS. The notice names the node's session, so a different node
 *    that has taken over the address ignores the notice.
 * 4. All members that the removed node knows may have left the cluster, or have moved. So the
 *    notice contains a proof that its sender has a ring document of this cluster. With that proof,
 *    a node accepts the notice from an unknown node or address.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/decisions/join_proof.h"
#include "cluster/membership/impl.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

static void set_removed(kvi_membership *m, uint64_t epoch)
{
    kvi_status_set(&m->cluster->status, KVI_STATUS_OUT);
    kvi_local_log(m->local, KV_LOG_INFO, "removed-from-cluster",
                  kvi_log_id("node", m->cluster->self), kvi_log_number("epoch", epoch));
    kvi_local_set_why(m->local,
                      "node %016" PRIx64
                      " was removed from the cluster: to join as a new node, open the store again",
                      m->cluster->self);
}

static void written(kvi_record_write *w, int err)
{
    const kvi_membership *m = w->user;

    if (err)
        kvi_local_log(m->local, KV_LOG_ERROR, "record-not-written",
                      kvi_log_text("record", "removed"),
                      kvi_log_text("error", kvi_error_name(err)));
}

void kvi_leave_removed(kvi_membership *m, uint64_t epoch)
{
    kvi_record_write *w = &m->removed_write;

    if (kvi_local_is_out(m->local) || m->local->closing || kvi_rejoin_begin(m))
        return;
    KVI_ASSERT(m->ring && epoch > kvi_ring_epoch(m->ring) &&
               w->bytes.cap >= KVI_RECORD_REMOVED_LEN);
    set_removed(m, epoch);
    w->bytes.data[0] = KVI_RECORD_VERSION;
    kvi_put_u64(w->bytes.data + 1, epoch);
    w->bytes.len = KVI_RECORD_REMOVED_LEN;
    w->done = written;
    w->user = m;
    kvi_record_begin(m->identity, KVI_RECORD_REMOVED, w);
    m->local->port->cancel(m->local->user);
    kvi_plans_end_fulfilled(m);
}

bool kvi_leave_notice_received(kvi_membership *m, uint64_t from)
{
    const kvi_peer *peer = kvi_peers_find(m->local->peers, from);

    if (!m->ring || !peer || peer->epoch <= kvi_ring_epoch(m->ring))
        return false;
    kvi_leave_removed(m, peer->epoch);
    return true;
}

bool kvi_leave_is_proved(const kvi_membership *m, const kvi_wire_join_answer *answer)
{

    return answer->err == KV_ENOENT &&
           answer->proof == kvi_join_proof(m->ring, KVI_JOIN_ANY, m->cluster->self, "");
}

int kvi_leave_open(kvi_membership *m, kvi_lsm *lsm)
{
    /* Read the record of the removal into m->removed_write, as if this session had written the
     * record. */
    kvi_buf *bytes = &m->removed_write.bytes;
    int err = kvi_record_read(lsm, KVI_RECORD_REMOVED, bytes);

    if (err)
        kvi_buf_clear(bytes);
    else
        set_removed(m, bytes->len == KVI_RECORD_REMOVED_LEN ? kvi_get_u64(bytes->data + 1) : 0);
    return err == KV_ENOTFOUND ? KV_OK : err;
}

bool kvi_leave_is_removal(const kvi_membership *m, const kvi_ring *ring)
{
    const kvi_ring_member *self = kvi_ring_member_of(ring, m->cluster->self);

    return m->ring && (!self || self->lost) &&
           memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) == 0 &&
           kvi_ring_epoch(ring) > kvi_ring_epoch(m->ring);
}

/* --- telling other nodes ---------------------------------------------------------------------- */

void kvi_leave_notify(kvi_membership *m, uint64_t node, const char *address, uint64_t session_id)
{
    static const char detail[] = "the node was removed from the cluster";
    kvi_wire_message msg = {
        .kind = KVI_WIRE_JOIN_ANSWER,
        .u.join_answer = {.err = KV_ENOENT,
                          .detail = {detail, sizeof detail - 1},
                          .proof = kvi_join_proof(m->ring, KVI_JOIN_ANY, node, "")}};

    kvi_peers_send_to_session(m->local->peers, address, session_id, &msg);
}

void kvi_leave_notify_sender(kvi_membership *m, const kvi_wire_header *h, const char *address)
{
    const kvi_ring_member *member;

    if (!m->ring || kvi_local_is_out(m->local) || m->cluster->outside || address[0] == '\0' ||
        m->cluster->now_ns < m->notify_sender_at || h->epoch >= kvi_ring_epoch(m->ring) ||
        memcmp(h->uuid, kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) != 0)
        return;
    member = kvi_ring_member_of(m->ring, h->from_node);
    if (member && !member->lost)
        /* The sender was not removed, so do not notify it; it is this node that is switching to
         * another cluster. */
        return;
    m->notify_sender_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
    kvi_leave_notify(m, h->from_node, address, h->from_session_id);
}
