/*
 * Encodes a document; see the headers for the contract.
 */
#include <string.h>

#include "cluster/ring/policy.h"
#include "cluster/ring/ring_format.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/hash.h"

uint32_t kvi_ring_format(const kvi_ring *ring)
{
    uint32_t format = ring->turned || ring->head.plan != 0 ? 2 : 1;

    if (kvi_ring_is_serializable(ring))
        return 7;
    if (kvi_ring_has_changed_policy(ring))
        return 6;
    if (ring->head.splits > 0)
        return 5;
    if (kvi_ring_has_strong(ring))
        return 4;
    for (uint32_t i = 0; i < ring->member_count; i++) {
        if (ring->members[i].missed)
            return 3;
        if (ring->members[i].wanted > 0 || ring->members[i].lost)
            format = 2;
    }
    return format;
}

size_t kvi_ring_head_len(const kvi_ring *ring)
{
    return KVI_RING_HEAD_LEN + (kvi_ring_format(ring) > 1 ? KVI_RING_PLAN_LEN : 0) +
           (size_t)ring->head.voter_count * KVI_RING_VOTER_LEN;
}

size_t kvi_ring_member_len(const kvi_ring_member *member, uint32_t format)
{
    return KVI_RING_MEMBER_LEN + (format > 1 ? KVI_RING_MEMBER_STATE_LEN : 0) +
           strlen(member->zone) + strlen(member->address);
}

size_t kvi_ring_spaces_len(const kvi_ring *ring)
{
    size_t len = 0;

    for (uint32_t i = 0; i < ring->space_count; i++)
        len += KVI_RING_SPACE_LEN + strlen(ring->spaces[i].name);
    return len;
}

size_t kvi_ring_target_offset(const kvi_ring *ring)
{
    size_t len = kvi_ring_head_len(ring) + kvi_ring_spaces_len(ring);
    uint32_t format = kvi_ring_format(ring);

    for (uint32_t i = 0; i < ring->member_count; i++)
        len += kvi_ring_member_len(&ring->members[i], format);
    return len + ring->partitions * kvi_ring_owner_len(ring->member_count);
}

static size_t encoded_len(const kvi_ring *ring)
{
    return kvi_ring_target_offset(ring) + (ring->target ? encoded_len(ring->target) : 0) +
           KVI_RING_CHECKSUM_LEN;
}

static uint8_t *put_text(uint8_t *p, kvi_slice text)
{
    memcpy(p, text.data, text.len);
    return p + text.len;
}

static uint8_t *put_head(uint8_t *p, const kvi_ring *ring)
{
    const kvi_ring_head *h = &ring->head;

    kvi_put_u32(p + KVI_RING_AT_MAGIC, KVI_RING_MAGIC);
    kvi_put_u32(p + KVI_RING_AT_FORMAT, kvi_ring_format(ring));
    memcpy(p + KVI_RING_AT_UUID, h->uuid, sizeof h->uuid);
    kvi_put_u64(p + KVI_RING_AT_EPOCH, h->epoch);
    kvi_put_u64(p + KVI_RING_AT_TOKEN_SEED, h->token_seed);
    kvi_put_u64(p + KVI_RING_AT_SECRET, h->secret[0]);
    kvi_put_u64(p + KVI_RING_AT_SECRET + 8, h->secret[1]);
    p[KVI_RING_AT_STAGE] = h->stage;
    p[KVI_RING_AT_BITS] = (uint8_t)(h->bits | h->splits << KVI_RING_SPLITS_SHIFT);
    p[KVI_RING_AT_VOTER_COUNT] = (uint8_t)h->voter_count;
    p[KVI_RING_AT_HAS_TARGET] = ring->turned ? 2 : ring->target != NULL;
    kvi_put_u32(p + KVI_RING_AT_NEXT_SPACE, h->next_space_id);
    kvi_put_u32(p + KVI_RING_AT_MEMBER_COUNT, ring->member_count);
    kvi_put_u32(p + KVI_RING_AT_SPACE_COUNT, ring->space_count);
    return p + KVI_RING_HEAD_LEN;
}

static uint8_t *put_member(uint8_t *p, const kvi_ring_member *m, uint32_t format)
{
    kvi_put_u64(p, m->node_id);
    kvi_put_u16(p + 8, m->weight);
    p[10] = (uint8_t)strlen(m->zone);
    p[11] = (uint8_t)strlen(m->address);
    p += KVI_RING_MEMBER_LEN;
    if (format > 1) {
        kvi_put_u16(p, m->wanted);
        p[2] = m->lost ? KVI_RING_STATE_LOST : m->missed ? KVI_RING_STATE_MISSED : 0;
        p += KVI_RING_MEMBER_STATE_LEN;
    }
    return put_text(put_text(p, kvi_slice_of_text(m->zone)), kvi_slice_of_text(m->address));
}

static uint8_t *put_space(uint8_t *p, const kvi_ring_space *s)
{
    kvi_put_u32(p, s->id);
    p[4] = s->policy.n;
    p[5] = s->policy.r;
    p[6] = s->policy.w;
    p[7] = (uint8_t)(s->policy.mode | (s->changed ? KVI_RING_CHANGED_BIT : 0));
    p[8] = s->policy.conflict;
    p[9] = (uint8_t)strlen(s->name);
    kvi_put_u64(p + 10, s->policy.ttl_ms);
    return put_text(p + KVI_RING_SPACE_LEN, kvi_slice_of_text(s->name));
}

static uint8_t *put_owners(uint8_t *p, const kvi_ring *ring)
{
    size_t len = kvi_ring_owner_len(ring->member_count);

    for (uint32_t i = 0; i < ring->partitions; i++, p += len) {
        if (len == 1)
            *p = (uint8_t)ring->owners[i];
        else
            kvi_put_u16(p, ring->owners[i]);
    }
    return p;
}

/* Appends a whole ring document. The caller has made the buffer large enough. */
static uint8_t *put_ring(uint8_t *start, const kvi_ring *ring)
{
    uint8_t *p = put_head(start, ring);
    uint32_t format = kvi_ring_format(ring);

    if (format > 1) {
        kvi_put_u64(p, ring->head.plan);
        p += KVI_RING_PLAN_LEN;
    }
    for (uint32_t i = 0; i < ring->head.voter_count; i++, p += KVI_RING_VOTER_LEN)
        kvi_put_u64(p, ring->head.voters[i]);
    for (uint32_t i = 0; i < ring->member_count; i++)
        p = put_member(p, &ring->members[i], format);
    for (uint32_t i = 0; i < ring->space_count; i++)
        p = put_space(p, &ring->spaces[i]);
    p = put_owners(p, ring);
    if (ring->target)
        p = put_ring(p, ring->target);
    kvi_put_u64(p, kvi_hash64(start, (size_t)(p - start), 0));
    return p + KVI_RING_CHECKSUM_LEN;
}

int kvi_ring_encode(const kvi_ring *ring, kvi_buf *out)
{
    size_t len = encoded_len(ring);
    int err = kvi_buf_reserve(out, len);
    uint8_t *end;

    if (err)
        return err;
    end = put_ring(out->data + out->len, ring);
    KVI_ASSERT(end == out->data + out->len + len);
    out->len += len;
    return KV_OK;
}
