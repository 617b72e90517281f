/*
 * The members that may hold keys of a partition; see the header for the contract.
 */
#include "cluster/tombstones/holders.h"

#include "cluster/ring/preference.h"
#include "system/base/bytes.h"
#include "system/base/check.h"

static_assert(KVI_RING_BITS_MAX <= 16 && KVI_RING_MEMBERS_MAX <= UINT16_MAX + 1,
              "a partition and the index of a member have 16 bits each");
static_assert(KVI_RING_MEMBERS_MAX / 8 <= KVI_WIRE_KNOWN_MAX,
              "a message has a bit for each member");

static uint32_t former_count(const kvi_holders_member *m)
{
    return (uint32_t)(m->former.len / 2);
}

static uint32_t former_at(const kvi_holders_member *m, uint32_t i)
{
    return kvi_get_u16(m->former.data + (size_t)2 * i);
}

static bool has_former(const kvi_holders_member *m, uint32_t partition)
{
    for (uint32_t i = 0; i < former_count(m); i++)
        if (former_at(m, i) == partition)
            return true;
    return false;
}

static void reset(kvi_holders_member *m, bool known)
{
    kvi_buf_deinit(&m->former);
    m->known = known;
}

/* Notes that a member may hold keys of a partition. If the member's list of partitions is full or
 * memory is short, the member is assumed to hold keys of all partitions, which is safe. */
static void add_former(kvi_holders_member *m, uint32_t partition)
{
    uint8_t item[2];

    kvi_put_u16(item, (uint16_t)partition);
    if (m->known && (former_count(m) >= KVI_HOLDERS_FORMER_MAX ||
                     kvi_buf_append(&m->former, item, sizeof item)))
        reset(m, false);
}

/* Returns the entry of a node, or NULL if it is no member. h must be up to date with the cluster's
 * ring document. */
static kvi_holders_member *member_of(const kvi_holders *h, uint64_t node)
{
    uint32_t count;
    const kvi_ring_member *all = kvi_ring_members(h->cluster->ring, &count);
    const kvi_ring_member *member = kvi_ring_member_of(h->cluster->ring, node);

    return member && count == h->count ? &h->members[member - all] : NULL;
}

void kvi_holders_init(kvi_holders *h, const kvi_mem *mem, const kvi_cluster *cluster)
{
    *h = (kvi_holders){.mem = mem, .cluster = cluster};
}

void kvi_holders_deinit(kvi_holders *h)
{
    for (uint32_t i = 0; i < h->count; i++)
        kvi_buf_deinit(&h->members[i].former);
    kvi_mem_free(h->mem, h->members);
    h->members = NULL;
    h->count = 0;
    h->epoch = 0;
}

/* Copies a member's entry for a ring whose partitions were split `splits` times. Each partition in
 * `former` is replaced by its 2^splits parts. */
static void carry_over(const kvi_holders_member *from, unsigned splits, kvi_holders_member *to)
{
    to->known = from->known;
    for (uint32_t i = 0; i < former_count(from); i++)
        for (uint32_t part = 0; part < UINT32_C(1) << splits; part++)
            add_former(to, former_at(from, i) << splits | part);
}

static void add_difference(kvi_holders *h, uint32_t partition, const kvi_preference *a,
                           const kvi_preference *b)
{
    for (unsigned i = 0; i < a->count; i++) {
        kvi_holders_member *m =
            kvi_preference_has(b, a->nodes[i]) ? NULL : member_of(h, a->nodes[i]);

        if (m && !has_former(m, partition))
            add_former(m, partition);
    }
}

/* Notes which keys a new plan may leave behind. The plan may be completed or aborted, so any node
 * that is in only one of a partition's old and new preference lists may be left with its keys. */
static void add_plan(kvi_holders *h, const kvi_ring *ring)
{
    for (uint32_t p = 0; p < UINT32_C(1) << h->bits; p++) {
        kvi_preference before = kvi_preference_of(ring, p);
        kvi_preference after = kvi_preference_of(kvi_ring_target(ring), p);

        add_difference(h, p, &before, &after);
        add_difference(h, p, &after, &before);
    }
}

/* Replaces the members by those of the ring. If `follows` is set, the ring directly succeeds h's
 * document, and remaining members keep their entries. Returns false if there is no memory. */
static bool take_members(kvi_holders *h, const kvi_ring *ring, bool follows)
{
    uint32_t count, old = follows ? 0 : h->count;
    const kvi_ring_member *all = kvi_ring_members(ring, &count);
    kvi_holders_member *members = kvi_mem_zalloc(h->mem, count, sizeof *members);

    for (uint32_t i = 0; members && i < count; i++) {
        members[i].node = all[i].node_id;
        kvi_buf_init(&members[i].former, h->mem);
        while (old < h->count && h->members[old].node < all[i].node_id)
            old++;
        if (old < h->count && h->members[old].node == all[i].node_id)
            carry_over(&h->members[old], kvi_ring_bits(ring) - h->bits, &members[i]);
    }
    kvi_holders_deinit(h);
    h->members = members;
    h->count = members ? count : 0;
    return members != NULL;
}

bool kvi_holders_follow(kvi_holders *h)
{
    const kvi_ring *ring = h->cluster->ring;
    bool same_cluster, follows;

    if (!ring || !kvi_preference_is_bounded(ring) || kvi_ring_stage(ring) != KVI_RING_SERVING) {
        if (h->epoch != 0)
            kvi_holders_deinit(h);
        return false;
    }
    same_cluster = h->epoch != 0 && memcmp(h->uuid, kvi_ring_uuid(ring), sizeof h->uuid) == 0;
    if (same_cluster && h->epoch == kvi_ring_epoch(ring))
        return true;
    follows =
        same_cluster && h->epoch + 1 == kvi_ring_epoch(ring) && h->bits <= kvi_ring_bits(ring);
    if (!take_members(h, ring, follows))
        return false;
    h->epoch = kvi_ring_epoch(ring);
    h->bits = kvi_ring_bits(ring);
    memcpy(h->uuid, kvi_ring_uuid(ring), sizeof h->uuid);
    if (follows && !h->planned && kvi_ring_target(ring))
        add_plan(h, ring);
    h->planned = kvi_ring_target(ring) != NULL;
    h->changes++;
    return true;
}

bool kvi_holders_may_hold(const kvi_holders *h, uint32_t member, uint32_t partition)
{
    return kvi_holders_is_unknown(h, member) || has_former(&h->members[member], partition);
}

bool kvi_holders_has_reported(const kvi_holders *h, uint64_t node)
{
    const kvi_holders_member *m = member_of(h, node);

    return m && m->known && former_count(m) == 0;
}

void kvi_holders_report(kvi_holders *h, uint64_t generation)
{
    kvi_holders_member *m = member_of(h, h->cluster->self);

    KVI_ASSERT(m && !h->planned);
    reset(m, true);
    h->generation = kvi_max_u64(h->generation, generation);
    h->changes++;
}

static bool is_away(const kvi_holders *h, uint64_t node)
{
    return kvi_ring_is_missed(h->cluster->ring, node) ||
           !h->cluster->reachable(h->cluster->user, node);
}

static int put_former(kvi_buf *bytes, uint32_t member, const kvi_holders_member *m)
{
    int err = KV_OK;

    for (uint32_t i = 0; !err && i < former_count(m); i++) {
        uint8_t item[KVI_WIRE_FORMER_LEN];

        kvi_put_u16(item, (uint16_t)member);
        kvi_put_u16(item + 2, (uint16_t)former_at(m, i));
        err = kvi_buf_append(bytes, item, sizeof item);
    }
    return err;
}

int kvi_holders_describe(const kvi_holders *h, uint32_t former_max, bool only_away, kvi_buf *bytes,
                         kvi_wire_holders *out)
{
    const uint8_t none[KVI_WIRE_KNOWN_MAX] = {0};
    size_t known_len = (h->count + 7) / 8;
    uint32_t former = 0;
    int err = kvi_buf_set(bytes, none, known_len);

    for (uint32_t i = 0; !err && i < h->count; i++) {
        const kvi_holders_member *m = &h->members[i];

        if (!m->known || former + former_count(m) > former_max ||
            (former_count(m) > 0 && only_away && !is_away(h, m->node)))
            continue;
        former += former_count(m);
        bytes->data[i / 8] |= (uint8_t)(1u << i % 8);
        err = put_former(bytes, i, m);
    }
    if (err)
        return err;
    *out =
        (kvi_wire_holders){.epoch = h->epoch,
                           .generation = h->generation,
                           .known = kvi_slice_of(bytes->data, known_len),
                           .former = kvi_slice_of(bytes->data + known_len, bytes->len - known_len)};
    return KV_OK;
}

/* Returns true if another node's HOLDERS message is for this node's ring document, and its (member,
 * partition) pairs are in range and sorted by member. */
static bool is_of_document(const kvi_holders *h, const kvi_wire_holders *theirs)
{
    const uint8_t *items = kvi_slice_bytes(theirs->former);
    uint32_t last = 0;

    if (h->epoch == 0 || theirs->epoch != h->epoch || theirs->known.len != (h->count + 7) / 8 ||
        theirs->former.len % KVI_WIRE_FORMER_LEN != 0)
        return false;
    for (size_t at = 0; at < theirs->former.len; at += KVI_WIRE_FORMER_LEN) {
        uint32_t member = kvi_get_u16(items + at);

        if (member < last || member >= h->count || kvi_get_u16(items + at + 2) >> h->bits != 0)
            return false;
        last = member;
    }
    return true;
}

static void merge_member(kvi_holders *h, kvi_holders_member *m, const uint8_t *items, size_t count)
{
    if (count > KVI_HOLDERS_FORMER_MAX || (m->known && former_count(m) <= count))
        return;
    reset(m, true);
    for (size_t i = 0; i < count; i++)
        add_former(m, kvi_get_u16(items + i * KVI_WIRE_FORMER_LEN + 2));
    h->changes++;
}

bool kvi_holders_merge(kvi_holders *h, const kvi_wire_holders *theirs)
{
    const uint8_t *known = kvi_slice_bytes(theirs->known), *items = kvi_slice_bytes(theirs->former);
    size_t at = 0;

    if (!is_of_document(h, theirs))
        return false;
    h->generation = kvi_max_u64(h->generation, theirs->generation);
    for (uint32_t i = 0; i < h->count; i++) {
        size_t first = at;

        while (at < theirs->former.len && kvi_get_u16(items + at) == i)
            at += KVI_WIRE_FORMER_LEN;
        if (known[i / 8] >> i % 8 & 1)
            merge_member(h, &h->members[i], at > first ? items + first : NULL,
                         (at - first) / KVI_WIRE_FORMER_LEN);
    }
    return true;
}
