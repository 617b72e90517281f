/*
 * Remembers that keys have lost all their replicas (membership.h). The ring document shows such a
 * loss only until the lost members are replaced, which may take less than a second.
 *
 * 1. Each member compares each document that it adopts with the previous one. For each replication
 *    factor n, the member stores the last loss in a record, and reports that loss in its status. A
 *    node that joins later knows of no earlier loss.
 * 2. The record only informs operators. So nothing waits for its write, and a corrupt record is
 *    ignored. If its write fails, the node tries again with the next document.
 * 3. A keyspace's n may change later, so n does not identify the affected keyspaces. A loss
 *    therefore names the affected keyspaces by a 64-bit mask, in which several keyspaces may share
 *    a bit. Unaffected keyspaces whose bit is set are listed as *exceptions*.
 * 4. A KV_SERIALIZABLE cluster has no such loss, because each of its members has all keys.
 */
#include "cluster/membership/impl.h"
#include "engine/sstable/table.h"
#include "system/base/bytes.h"
#include "system/base/error.h"

/* Length of the record of data losses, without its list of unaffected keyspaces. */
#define LOSSES_LEN (1u + 8u * KVI_WIRE_LOSSES_NUMBERS)

static_assert(KVI_WIRE_LOSSES_SPARED / KVI_WIRE_LOSS_NUMBERS == KVI_RING_N_MAX, "one for each n");
static_assert(KVI_WIRE_LOSS_WHOLE >> KVI_RING_BITS_MAX > 0, "one partition has a share");

static void write_losses(kvi_membership *m)
{
    const kvi_buf *exceptions = &m->local->loss_exceptions;
    kvi_buf *bytes = &m->losses.write.bytes;

    if (!m->losses.unwritten || m->losses.writing || m->local->closing ||
        kvi_buf_reserve(bytes, LOSSES_LEN + exceptions->len))
        return;
    m->losses.unwritten = false;
    m->losses.writing = true;
    bytes->data[0] = KVI_RECORD_VERSION;
    for (size_t i = 0; i < KVI_WIRE_LOSSES_NUMBERS; i++)
        kvi_put_u64(bytes->data + 1 + 8 * i, m->local->losses[i]);
    if (exceptions->len > 0)
        memcpy(bytes->data + LOSSES_LEN, exceptions->data, exceptions->len);
    bytes->len = LOSSES_LEN + exceptions->len;
    kvi_record_begin(m->identity, KVI_RECORD_LOSSES, &m->losses.write);
}

static void losses_written(kvi_record_write *w, int err)
{
    kvi_membership *m = w->user;

    m->losses.writing = false;
    if (!err) {
        write_losses(m);
        return;
    }
    m->losses.unwritten = true;
    kvi_local_log(m->local, KV_LOG_ERROR, "record-not-written", kvi_log_text("record", "losses"),
                  kvi_log_text("error", kvi_error_name(err)));
}

int kvi_losses_open(kvi_membership *m, kvi_lsm *lsm)
{
    kvi_buf *bytes = &m->losses.write.bytes;
    int err = kvi_record_read(lsm, KVI_RECORD_LOSSES, bytes);

    m->losses.write.done = losses_written;
    m->losses.write.user = m;
    if (err)
        return err == KV_ENOTFOUND || kvi_sst_is_damage(err) ? KV_OK : err;
    if (bytes->len == 0 || bytes->data[0] != KVI_RECORD_VERSION)
        return KV_OK;
    for (size_t i = 0; i < kvi_min_size((bytes->len - 1) / 8, KVI_WIRE_LOSSES_NUMBERS); i++)
        m->local->losses[i] = kvi_get_u64(bytes->data + 1 + 8 * i);
    if (bytes->len <= LOSSES_LEN)
        return KV_OK;
    return kvi_buf_set(&m->local->loss_exceptions, bytes->data + LOSSES_LEN,
                       (bytes->len - LOSSES_LEN) / KVI_LOSS_EXCEPTION_LEN * KVI_LOSS_EXCEPTION_LEN);
}

/** Returns true if one of the token's primaries in `document` is still a member in the ring `now`,
 *  and has not been declared lost. */
static bool has_replica(const kvi_ring *document, const kvi_ring *now, uint64_t token,
                        const kvi_ring_space *space)
{
    const kvi_ring_space *there = kvi_ring_space_of(document, space->id);
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned count = kvi_ring_primaries(document, kvi_ring_partition(document, token),
                                        (there ? there : space)->policy.n, nodes);

    for (unsigned i = 0; i < count; i++)
        if (kvi_ring_member_of(now, nodes[i]) && !kvi_ring_is_lost(now, nodes[i]))
            return true;
    return false;
}

/** If some partition has lost its last replica since the document `old`, returns the number of
 *  partitions without a replica. Otherwise returns 0. Old owners count as replicas even after reads
 *  have switched to the new owners, because they keep their copies while they are members
 *  (rebalance/orphans.h). */
static uint32_t count_new_loss(const kvi_ring *old, const kvi_ring *ring,
                               const kvi_ring_space *space)
{
    const kvi_ring *now = kvi_ring_for_reads(ring), *before = old ? kvi_ring_for_reads(old) : NULL;
    uint32_t count = 0;
    bool is_new = false;

    if (kvi_ring_is_serializable(ring))
        return 0;
    for (uint32_t p = 0; p < UINT32_C(1) << kvi_ring_bits(ring); p++) {
        uint64_t token = kvi_ring_first_token(ring, p);

        if (has_replica(now, now, token, space) || has_replica(ring, now, token, space))
            continue;
        count++;
        is_new = is_new || !before || has_replica(before, before, token, space);
    }
    return is_new ? count : 0;
}

static uint64_t bits_of_spaces(const kvi_ring *ring, unsigned n)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    uint64_t bits = 0;

    for (uint32_t i = 0; i < count; i++)
        bits |= spaces[i].policy.n == n ? kvi_wire_loss_bit(spaces[i].id) : 0;
    return bits;
}

/** Rebuilds the list of keyspaces that the mask `bits` wrongly includes. The mask marks the
 *  keyspaces that have n replicas and have lost keys. A keyspace with another n may map to the same
 *  bit. If memory runs out, such a keyspace is wrongly reported as affected. */
static void list_exceptions(kvi_buf *list, const kvi_ring *ring, unsigned n, uint64_t bits)
{
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(ring, &count);
    uint8_t one[KVI_LOSS_EXCEPTION_LEN] = {(uint8_t)n};
    size_t kept = 0;

    for (size_t at = 0; at < list->len; at += sizeof one)
        if (list->data[at] != n) {
            memmove(list->data + kept, list->data + at, sizeof one);
            kept += sizeof one;
        }
    list->len = kept;
    for (uint32_t i = 0; i < count; i++) {
        kvi_put_u32(one + 1, spaces[i].id);
        if (spaces[i].policy.n != n && (bits & kvi_wire_loss_bit(spaces[i].id)))
            (void)!kvi_buf_append(list, one, sizeof one);
    }
}

static void note_loss(kvi_membership *m, const kvi_ring *old, const kvi_ring_space *space)
{
    unsigned n = space->policy.n;
    uint64_t *loss = &m->local->losses[kvi_wire_loss_at(n)];
    uint64_t count = count_new_loss(old, m->ring, space), mask = bits_of_spaces(m->ring, n);
    unsigned bits = kvi_ring_bits(m->ring);

    if (count == 0)
        return;
    loss[KVI_WIRE_LOSS_MS] = m->cluster->wall_ms > 0 ? (uint64_t)m->cluster->wall_ms : 1;
    loss[KVI_WIRE_LOSS_SHARE] = count * (KVI_WIRE_LOSS_WHOLE >> bits);
    loss[KVI_WIRE_LOSS_NEXT_SPACE] = kvi_ring_next_space_id(m->ring);
    m->local->losses[KVI_WIRE_LOSSES_SPARED + n - 1] = ~mask;
    list_exceptions(&m->local->loss_exceptions, m->ring, n, mask);
    m->losses.unwritten = true;
    kvi_local_log(m->local, KV_LOG_WARN, "keys-lost", kvi_log_number("replicas", n),
                  kvi_log_number("partitions", count), kvi_log_number("of", UINT64_C(1) << bits));
}

static bool has_lost_member(const kvi_ring *ring)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (members[i].lost)
            return true;
    return false;
}

void kvi_losses_adopted(kvi_membership *m, const kvi_ring *old)
{
    /* `old` is NULL if this member was reopened after the loss of most voters (force_new.c). */
    bool was_member = (old || m->identity->opened_epoch != 0) && !m->cluster->outside;
    bool seen[KVI_RING_PLACEMENTS] = {false};
    uint32_t count;
    const kvi_ring_space *spaces = kvi_ring_spaces(m->ring, &count);

    if (was_member && kvi_ring_is_used(m->ring) && has_lost_member(m->ring))
        for (uint32_t i = 0; i < count; i++) {
            if (!seen[spaces[i].placement])
                note_loss(m, old, &spaces[i]);
            seen[spaces[i].placement] = true;
        }
    write_losses(m);
}
