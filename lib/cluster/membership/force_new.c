/*
 * Continues with a new cluster after the majority of the voters was lost for good (membership.h).
 *
 * 1. Without a majority no ring document can be decided, so no member can be declared lost in it.
 *    This node records the request on its disk instead, together with the epoch. The record is void
 *    once the node has a document of a later epoch.
 * 2. If the store is then opened with KV_RESTORED, the operator has confirmed that the members are
 *    lost. If the remaining voters are no majority, the ring continues without the recorded
 *    members, under another UUID. So even if a majority was alive, the two clusters never mix.
 * 3. The new document depends only on the old one and on the record. So survivors with the same
 *    record form one cluster without having to communicate.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/membership/impl.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"

#define HEAD_LEN 9u /* bytes of the record's format version and the epoch, before the node ids */

static void begin_write(kvi_membership *m);

static void written(kvi_record_write *w, int err)
{
    kvi_membership *m = w->user;

    m->lost.writing = false;
    if (!err)
        m->lost.written = (uint32_t)((w->bytes.len - HEAD_LEN) / 8);
    if (err)
        kvi_local_log(m->local, KV_LOG_ERROR, "record-not-written", kvi_log_text("record", "lost"),
                      kvi_log_text("error", kvi_error_name(err)));
    if (!err && m->lost.written != m->lost.count)
        begin_write(m);
    else
        m->lost.done(m, err);
}

static void begin_write(kvi_membership *m)
{
    kvi_record_write *w = &m->lost.write;

    KVI_ASSERT(w->bytes.cap >= KVI_RECORD_LOST_MAX);
    m->lost.writing = true;
    w->bytes.data[0] = KVI_RECORD_VERSION;
    kvi_put_u64(w->bytes.data + 1, m->lost.epoch);
    for (uint32_t i = 0; i < m->lost.count; i++)
        kvi_put_u64(w->bytes.data + HEAD_LEN + 8 * (size_t)i, m->lost.nodes[i]);
    w->bytes.len = HEAD_LEN + 8 * (size_t)m->lost.count;
    w->done = written;
    w->user = m;
    kvi_record_begin(m->identity, KVI_RECORD_LOST, w);
}

static bool is_declared_lost(const kvi_membership *m, uint64_t node)
{
    for (uint32_t i = 0; i < m->lost.count; i++)
        if (m->lost.nodes[i] == node)
            return true;
    return false;
}

bool kvi_force_new_record_lost(kvi_membership *m, uint64_t node,
                               void (*done)(kvi_membership *m, int err))
{
    uint64_t epoch = kvi_ring_epoch(m->ring);

    if (kvi_voters_reach_majority(m->decisions) || kvi_local_reaches(m->local, node) ||
        !kvi_ring_member_of(m->ring, node))
        return false;
    if (m->lost.epoch != epoch)
        m->lost.count = m->lost.written = 0;
    m->lost.epoch = epoch;
    m->lost.done = done;
    if (!is_declared_lost(m, node)) {
        if (m->lost.count == KVI_RING_STEPS_MAX)
            return false;
        m->lost.nodes[m->lost.count++] = node;
        kvi_local_log(m->local, KV_LOG_INFO, "loss-declared-alone", kvi_log_id("node", node),
                      kvi_log_id("by", m->cluster->self), kvi_log_text("at", m->local->advertise));
    }
    /* Write the record of lost nodes if some of them are not on disk yet. That also retries a
     * failed write. */
    if (!m->lost.writing && m->lost.written != m->lost.count)
        begin_write(m);
    return true;
}

static int read_lost(kvi_membership *m, kvi_lsm *lsm, const kvi_ring *ring)
{
    kvi_buf *bytes = &m->lost.write.bytes;
    int err = kvi_record_read(lsm, KVI_RECORD_LOST, bytes);

    if (!err && (bytes->len < HEAD_LEN || bytes->len > KVI_RECORD_LOST_MAX ||
                 (bytes->len - HEAD_LEN) % 8 != 0 || bytes->data[0] != KVI_RECORD_VERSION))
        err = kvi_error_set(KV_ECORRUPT, "the record of the nodes declared lost is corrupt");
    if (err)
        return err == KV_ENOTFOUND ? KV_OK : err;
    if (kvi_get_u64(bytes->data + 1) != kvi_ring_epoch(ring))
        return KV_OK;
    m->lost.epoch = kvi_ring_epoch(ring);
    m->lost.count = m->lost.written = (uint32_t)((bytes->len - HEAD_LEN) / 8);
    for (uint32_t i = 0; i < m->lost.count; i++)
        m->lost.nodes[i] = kvi_get_u64(bytes->data + HEAD_LEN + 8 * (size_t)i);
    return KV_OK;
}

static bool majority_is_lost(const kvi_membership *m, const kvi_ring *ring)
{
    uint32_t count, lost = 0;
    const uint64_t *voters = kvi_ring_voters(ring, &count);

    for (uint32_t i = 0; i < count; i++)
        lost += is_declared_lost(m, voters[i]);
    return 2 * lost >= count;
}

int kvi_force_new_open(kvi_membership *m, kvi_lsm *lsm, bool restored, const kvi_ring *ring,
                       bool *survives)
{
    kvi_ring *next;
    int err = read_lost(m, lsm, ring);

    if (err || !restored || m->lost.count == 0 || kvi_local_is_out(m->local))
        return err;
    if (!majority_is_lost(m, ring)) {
        kvi_local_log(m->local, KV_LOG_WARN, "majority-not-lost",
                      kvi_log_number("declared_lost", m->lost.count));
        return KV_OK;
    }
    err = kvi_ring_force_new(ring, m->lost.nodes, m->lost.count, &next);
    if (err)
        return err;
    kvi_local_log(m->local, KV_LOG_WARN, "goes-on-without-majority",
                  kvi_log_number("declared_lost", m->lost.count),
                  kvi_log_number("epoch", kvi_ring_epoch(next)));
    kvi_local_set_why(m->local, "the cluster continues without the nodes that are lost");
    if (!kvi_document_write(m, next)) {
        kvi_ring_free(next);
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a ring document");
    }
    *survives = true;
    return KV_OK;
}
