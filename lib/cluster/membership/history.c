/*
 * Keeps this node on one history of ring documents. Voters that start from old directories, and
 * reach no node with a newer document, decide the same epochs a second time. That is a fork, or
 * split brain: its sides give one epoch and one keyspace id different meanings.
 *
 * 1. With each document the node stores its trail: the epochs and checksums of its last documents
 *    (peers/trail.h).
 * 2. The node accepts nothing from a node of another history: no document, notice of removal,
 *    gossip or data. Neither side wins, because each may have acknowledged writes. A copied
 *    directory that joins is judged by the ring document in that directory.
 * 3. The node also drops an envelope whose HISTORY message proves neither the same history nor a
 *    fork. The node answers both a forked and an inconclusive envelope with the last entry of its
 *    own trail, so that the sender can compare the trails and send the entries that settle the
 *    question.
 * 4. Each envelope is checked on its own, so a fork leaves no state once one side has stopped.
 * 5. The trail starts afresh if a document that skips an epoch arrives without a trail, or if the
 *    stored document has no trail.
 *
 * All functions run on the node's owner thread.
 */
#include "cluster/membership/impl.h"
#include "cluster/ring/ring_format.h"

#define HEAD_LEN 1u /* bytes of the format version that precedes the stored history */

static kvi_slice trail_of(const kvi_buf *record)
{
    return record->len > 0 ? kvi_slice_of(record->data + HEAD_LEN, record->len - HEAD_LEN)
                           : kvi_slice_of(NULL, 0);
}

static kvi_trail_entry entry_of(const kvi_ring *ring, const kvi_buf *encoded)
{
    return (kvi_trail_entry){kvi_ring_epoch(ring),
                             kvi_get_u64(encoded->data + encoded->len - KVI_RING_CHECKSUM_LEN)};
}

/** Appends an entry to the trail in `record`, which must have space for it. Does nothing if the
 *  trail already reaches the entry's epoch. */
static void append(kvi_buf *record, kvi_trail_entry entry)
{
    if (record->len > HEAD_LEN && entry.epoch <= kvi_trail_last(trail_of(record)).epoch)
        return;
    kvi_put_u64(record->data + record->len, entry.epoch);
    kvi_put_u64(record->data + record->len + 8, entry.checksum);
    record->len += KVI_WIRE_TRAIL_ENTRY_LEN;
}

/** Sets m->history.next to the history of ring documents that ends in `document`. This node's
 *  history, `own`, is kept only if `document` descends from it. The received history, `other`,
 *  normally shows whether `document` descends from `own`. If `other` is inconclusive, the argument
 *  `is_child` gives the answer. */
static int encode(kvi_membership *m, kvi_trail_entry document, kvi_slice own, bool is_child,
                  kvi_slice other)
{
    kvi_buf *out = &m->history.next;
    enum kvi_trail_verdict link = KVI_TRAIL_UNKNOWN;
    size_t others = 0;

    if (kvi_trail_find(other, document) == KVI_TRAIL_SAME)
        others = kvi_trail_count_until(other, document.epoch);
    if (own.len > 0 && others > 0)
        link = kvi_trail_find(kvi_trail_part(other, 0, others), kvi_trail_last(own));
    /* The received history may be inconclusive, because a sender that is far ahead sends only its
     * recent entries. */
    if (link != KVI_TRAIL_UNKNOWN)
        is_child = link == KVI_TRAIL_SAME;
    kvi_buf_clear(out);
    if (kvi_buf_reserve(out, HEAD_LEN + own.len + other.len + KVI_WIRE_TRAIL_ENTRY_LEN))
        return KV_ENOMEM;
    out->data[out->len++] = KVI_RECORD_VERSION;
    for (size_t i = 0; is_child && i < kvi_trail_count(own); i++)
        append(out, kvi_trail_at(own, i));
    for (size_t i = 0; i < others; i++)
        if (kvi_trail_at(other, i).epoch < document.epoch)
            append(out, kvi_trail_at(other, i));
    append(out, document);
    if (out->len > HEAD_LEN + KVI_WIRE_TRAIL_MAX) {
        memmove(out->data + HEAD_LEN, out->data + out->len - KVI_WIRE_TRAIL_MAX,
                KVI_WIRE_TRAIL_MAX);
        out->len = HEAD_LEN + KVI_WIRE_TRAIL_MAX;
    }
    return KV_OK;
}

int kvi_history_prepare(kvi_membership *m, const kvi_ring *ring)
{
    bool is_child = m->ring &&
                    (m->history.deciding || kvi_ring_epoch(ring) == kvi_ring_epoch(m->ring) + 1) &&
                    memcmp(kvi_ring_uuid(ring), kvi_ring_uuid(m->ring), KVI_WIRE_UUID_LEN) == 0;

    return encode(m, entry_of(ring, &m->ring_write.bytes), m->local->peers->trail, is_child,
                  m->history.received);
}

void kvi_history_adopted(kvi_membership *m)
{
    kvi_buf_deinit(&m->history.record);
    m->history.record = m->history.next;
    kvi_buf_init(&m->history.next, m->mem);
    m->local->peers->trail = trail_of(&m->history.record);
}

int kvi_history_open(kvi_membership *m, kvi_lsm *lsm, const kvi_ring *ring)
{
    kvi_buf *record = &m->history.record;
    int err = kvi_record_read(lsm, KVI_RECORD_TRAIL, record);

    if (!err && (record->len % KVI_WIRE_TRAIL_ENTRY_LEN != HEAD_LEN ||
                 record->data[0] != KVI_RECORD_VERSION))
        return kvi_error_set(KV_ECORRUPT, "the record of the ring's history is corrupt");
    if (!err || err == KV_ENOTFOUND)
        err = kvi_ring_encode(ring, &m->ring_write.bytes);
    if (!err)
        err = encode(m, entry_of(ring, &m->ring_write.bytes), kvi_slice_of(NULL, 0), false,
                     trail_of(record));
    if (!err)
        kvi_history_adopted(m);
    return err;
}

static void report_fork(kvi_membership *m, const kvi_wire_header *h, const char *address)
{
    uint64_t now = m->cluster->now_ns;

    m->local->forked_node = h->from_node;
    m->local->forked_until_ns = now + KVI_FORK_REPORT_NS;
    if (h->from_node == m->startup.informant)
        m->startup.epoch = 0;
    if (!m->ring)
        kvi_local_set_why(m->local, KVI_FORK_STEP);
    if (now < m->history.log_at)
        return;
    m->history.log_at = now + KVI_MINUTE_NS;
    kvi_local_log(m->local, KV_LOG_ERROR, "history-forked", kvi_log_id("node", h->from_node),
                  kvi_log_text("address", address), kvi_log_text("step", KVI_FORK_STEP));
}

bool kvi_history_refuses(kvi_membership *m, const kvi_wire_header *h, const char *address,
                         enum kvi_trail_verdict verdict)
{
    const kvi_ring *ring = m->ring ? m->ring : m->identity->copy.ring;
    kvi_peer *peer = kvi_peers_find(m->local->peers, h->from_node);
    uint64_t *answer_at = peer ? &peer->hello_at : &m->history.answer_at;

    if (!ring || memcmp(h->uuid, kvi_ring_uuid(ring), KVI_WIRE_UUID_LEN) != 0)
        return false;
    if (m->cluster->outside)
        return verdict == KVI_TRAIL_FORKED && !kvi_client_restore_follows(m->client, peer);
    if (address[0] == '\0' && peer)
        address = peer->address;
    if (verdict == KVI_TRAIL_FORKED)
        report_fork(m, h, address);
    else if (!m->ring && address[0] == '\0')
        /* This node is joining with a copied directory, and the sender's address is unknown, so it
         * cannot ask the sender for its ring history. It accepts the envelope, and checks the
         * history of its first ring document instead. */
        return false;
    if (m->cluster->now_ns >= *answer_at && !kvi_local_is_out(m->local)) {
        *answer_at = m->cluster->now_ns + KVI_MEMBERSHIP_REPEAT_NS;
        if (m->ring)
            kvi_peers_send_urgent(m->local->peers, address, 0, NULL);
        else if (verdict == KVI_TRAIL_UNKNOWN)
            /* Address only this session: the sender may restart in another cluster. */
            kvi_local_send_join_to(m->local, address, h->from_session_id);
    }
    return true;
}
