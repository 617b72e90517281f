/*
 * Decodes a document; see the headers for the contract. No part of the input is trusted: counts are
 * checked against the limits and against the available bytes before any allocation. Input that
 * kvi_ring_encode() would not have written is refused.
 */
#include <inttypes.h>
#include <string.h>

#include "cluster/ring/policy.h"
#include "cluster/ring/ring_format.h"
#include "cluster/ring/ring_impl.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"
#include "system/base/hash.h"

#define NAME_SLOTS (2 * KVI_RING_SPACES_MAX)

typedef struct reader {
    kvi_field_reader in; /* the bytes that the checksum covers */
    uint32_t format;
    bool has_target, turned;
    kvi_ring_head head;
    uint32_t member_count, space_count;
    /* One allocation, which the decoder owns, for the tables and the NUL-terminated strings. */
    void *scratch;
    kvi_ring_member *members;
    kvi_ring_space *spaces;
    char *text;
    uint16_t named[NAME_SLOTS]; /* a hash table of the names so far: index in `spaces`; 0: free */
} reader;

static int corrupt(const char *why)
{
    return kvi_error_set(KV_ECORRUPT, "a ring document is corrupt: %s", why);
}

static int open_frame(reader *r, kvi_slice bytes)
{
    const uint8_t *p = kvi_slice_bytes(bytes);
    size_t len;

    if (bytes.len < KVI_RING_HEAD_LEN + KVI_RING_CHECKSUM_LEN)
        return corrupt("it is too short");
    len = bytes.len - KVI_RING_CHECKSUM_LEN;
    if (kvi_get_u32(p + KVI_RING_AT_MAGIC) != KVI_RING_MAGIC)
        return corrupt("its magic number is wrong");
    if (kvi_hash64(p, len, 0) != kvi_get_u64(p + len))
        return corrupt("its checksum does not match");
    r->format = kvi_get_u32(p + KVI_RING_AT_FORMAT);
    if (r->format < 1 || r->format > KVI_RING_FORMAT)
        return kvi_error_set(KV_EFORMAT,
                             "a ring document has format %" PRIu32
                             ", which this libkv does not support: use a newer version",
                             r->format);
    r->in = kvi_field_reader_of(kvi_slice_of(p, len));
    return KV_OK;
}

static int get_head(reader *r)
{
    const uint8_t *p = kvi_field_get_raw(&r->in, KVI_RING_HEAD_LEN).data;
    kvi_ring_head *h = &r->head;

    KVI_ASSERT(p); /* open_frame() has checked the length */
    memcpy(h->uuid, p + KVI_RING_AT_UUID, sizeof h->uuid);
    h->epoch = kvi_get_u64(p + KVI_RING_AT_EPOCH);
    h->token_seed = kvi_get_u64(p + KVI_RING_AT_TOKEN_SEED);
    h->secret[0] = kvi_get_u64(p + KVI_RING_AT_SECRET);
    h->secret[1] = kvi_get_u64(p + KVI_RING_AT_SECRET + 8);
    h->stage = p[KVI_RING_AT_STAGE];
    h->bits = p[KVI_RING_AT_BITS];
    if (r->format > 4) {
        h->splits = h->bits >> KVI_RING_SPLITS_SHIFT;
        h->bits &= (1u << KVI_RING_SPLITS_SHIFT) - 1;
    }
    h->voter_count = p[KVI_RING_AT_VOTER_COUNT];
    h->next_space_id = kvi_get_u32(p + KVI_RING_AT_NEXT_SPACE);
    r->member_count = kvi_get_u32(p + KVI_RING_AT_MEMBER_COUNT);
    r->space_count = kvi_get_u32(p + KVI_RING_AT_SPACE_COUNT);
    if (h->epoch < 1 || h->epoch > KVI_RING_EPOCH_MAX)
        return corrupt("its epoch is out of range");
    if (h->stage != KVI_RING_FORMING && h->stage != KVI_RING_SERVING)
        return corrupt("its stage is unknown");
    if (h->bits > KVI_RING_BITS_MAX)
        return corrupt("it has too many partitions");
    if (h->splits > h->bits)
        return corrupt("its partitions were split too often");
    if (p[KVI_RING_AT_HAS_TARGET] > (r->format > 1 ? 2 : 1))
        return corrupt("its target flag is unknown");
    r->has_target = p[KVI_RING_AT_HAS_TARGET] > 0;
    r->turned = p[KVI_RING_AT_HAS_TARGET] > 1;
    if (h->next_space_id < KVI_RING_SPACE_NAMED)
        return corrupt("the id of its next keyspace is out of range");
    return KV_OK;
}

static size_t member_len(const reader *r)
{
    return KVI_RING_MEMBER_LEN + (r->format > 1 ? KVI_RING_MEMBER_STATE_LEN : 0);
}

static int check_counts(const reader *r)
{
    const kvi_ring_head *h = &r->head;
    size_t least;

    if (h->voter_count < 1 || h->voter_count > KVI_RING_VOTERS_MAX)
        return corrupt("its number of voters is out of range");
    if (r->member_count < 1 || r->member_count > kvi_ring_capacity(h->bits))
        return corrupt("its number of members is out of range");
    if (r->space_count < 1 || r->space_count > KVI_RING_SPACES_MAX)
        return corrupt("its number of keyspaces is out of range");
    least = (r->format > 1 ? KVI_RING_PLAN_LEN : 0) + h->voter_count * (size_t)KVI_RING_VOTER_LEN +
            r->member_count * member_len(r) + r->space_count * (size_t)KVI_RING_SPACE_LEN +
            ((size_t)1 << h->bits) * kvi_ring_owner_len(r->member_count);
    return least <= kvi_field_left(&r->in) ? KV_OK
                                           : corrupt("it is too short for its number of items");
}

static int new_scratch(reader *r, const kvi_mem *mem)
{
    size_t members = r->member_count * sizeof *r->members;
    size_t spaces = r->space_count * sizeof *r->spaces;
    size_t texts = kvi_field_left(&r->in) + 2 * (size_t)r->member_count + r->space_count;
    char *block;

    members = (size_t)kvi_align_up(members, 16);
    spaces = (size_t)kvi_align_up(spaces, 16);
    block = kvi_mem_zalloc(mem, members + spaces + texts, 1);
    if (!block)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to read a ring document");
    r->scratch = block;
    r->members = (kvi_ring_member *)(void *)block;
    r->spaces = (kvi_ring_space *)(void *)(block + members);
    r->text = block + members + spaces;
    return KV_OK;
}

static int get_text(reader *r, size_t len, const char **text)
{
    kvi_slice bytes = kvi_field_get_raw(&r->in, len);

    if (r->in.why)
        return corrupt("a text is truncated");
    if (bytes.len > 0) {
        if (memchr(bytes.data, 0, bytes.len))
            return corrupt("a text has a NUL byte");
        memcpy(r->text, bytes.data, bytes.len);
    }
    *text = r->text;
    r->text += len + 1;
    return KV_OK;
}

static int get_voters(reader *r)
{
    if (r->format > 1)
        r->head.plan = kvi_field_get_u64(&r->in);
    for (uint32_t i = 0; i < r->head.voter_count; i++) {
        r->head.voters[i] = kvi_field_get_u64(&r->in);
        if (i > 0 && r->head.voters[i] <= r->head.voters[i - 1])
            return corrupt("its voters are out of order");
    }
    return KV_OK;
}

static int get_member(reader *r, uint32_t i)
{
    kvi_ring_member *m = &r->members[i];
    size_t zone_len, address_len;
    const char *fault;
    int err;

    m->node_id = kvi_field_get_u64(&r->in);
    m->weight = kvi_field_get_u16(&r->in);
    zone_len = kvi_field_get_u8(&r->in);
    address_len = kvi_field_get_u8(&r->in);
    if (r->format > 1) {
        uint8_t state;

        m->wanted = kvi_field_get_u16(&r->in);
        state = kvi_field_get_u8(&r->in);
        m->lost = state == KVI_RING_STATE_LOST;
        m->missed = state == KVI_RING_STATE_MISSED;
        if (state > (r->format > 2 ? KVI_RING_STATE_MISSED : KVI_RING_STATE_LOST))
            return corrupt("the state of a member is unknown");
    }
    if (r->in.why)
        return corrupt("a member is truncated");
    err = get_text(r, zone_len, &m->zone);
    if (!err)
        err = get_text(r, address_len, &m->address);
    if (err)
        return err;
    fault = kvi_ring_member_fault(m);
    if (fault)
        return corrupt(fault);
    if (i > 0 && m->node_id <= m[-1].node_id)
        return corrupt("its members are out of order");
    return KV_OK;
}

/* Records the name of keyspace i, which is not the default keyspace. Returns false if another
 * keyspace has that name. */
static bool add_name(reader *r, uint32_t i)
{
    const char *name = r->spaces[i].name;
    uint32_t at = (uint32_t)kvi_hash64(name, strlen(name), r->head.token_seed) % NAME_SLOTS;

    for (; r->named[at] != 0; at = (at + 1) % NAME_SLOTS)
        if (strcmp(r->spaces[r->named[at]].name, name) == 0)
            return false;
    r->named[at] = (uint16_t)i;
    return true;
}

static int check_space(reader *r, uint32_t i)
{
    const kvi_ring_space *s = &r->spaces[i];
    const char *fault = kvi_ring_policy_fault(&s->policy);

    if (fault)
        return corrupt(fault);
    if ((i == 0) != (s->id == KVI_RING_SPACE_DEFAULT) || (i == 0) != (*s->name == '\0'))
        return corrupt("its first keyspace is not the default one, or another one is");
    if (i == 0)
        return KV_OK;
    if (s->policy.mode == KV_SERIALIZABLE || r->spaces[0].policy.mode == KV_SERIALIZABLE)
        return corrupt("it has both a named keyspace and the mode KV_SERIALIZABLE");
    if (s->id < KVI_RING_SPACE_NAMED || s->id >= r->head.next_space_id || s->id <= s[-1].id)
        return corrupt("the ids of its keyspaces are out of order or out of range");
    return add_name(r, i) ? KV_OK : corrupt("two keyspaces have the same name");
}

static int get_space(reader *r, uint32_t i)
{
    kvi_ring_space *s = &r->spaces[i];
    size_t name_len;
    int err;

    s->id = kvi_field_get_u32(&r->in);
    s->policy.n = kvi_field_get_u8(&r->in);
    s->policy.r = kvi_field_get_u8(&r->in);
    s->policy.w = kvi_field_get_u8(&r->in);
    s->policy.mode = kvi_field_get_u8(&r->in);
    s->changed = r->format > 5 && (s->policy.mode & KVI_RING_CHANGED_BIT);
    if (s->changed)
        s->policy.mode ^= KVI_RING_CHANGED_BIT;
    s->policy.conflict = kvi_field_get_u8(&r->in);
    name_len = kvi_field_get_u8(&r->in);
    s->policy.ttl_ms = kvi_field_get_u64(&r->in);
    if (r->in.why)
        return corrupt("a keyspace is truncated");
    err = get_text(r, name_len, &s->name);
    return err ? err : check_space(r, i);
}

/* Checks that a member owns partitions if and only if it has weight. `owns` is scratch space with a
 * flag for each member, all initially false. */
static int check_owners(const kvi_ring *ring, bool *owns)
{
    for (uint32_t p = 0; p < ring->partitions; p++)
        owns[ring->owners[p]] = true;
    for (uint32_t i = 0; i < ring->member_count; i++)
        if (owns[i] != (ring->members[i].weight > 0))
            return corrupt("a member has partitions but no weight, or a weight but no partitions");
    return KV_OK;
}

static int get_owners(reader *r, kvi_ring *ring)
{
    size_t len = kvi_ring_owner_len(ring->member_count);
    const uint8_t *table = kvi_field_get_raw(&r->in, ring->partitions * len).data;
    bool *owns;
    int err;

    if (!table || (!r->has_target && !kvi_field_reader_finish(&r->in)))
        return corrupt("its length does not match its number of partitions");
    for (uint32_t p = 0; p < ring->partitions; p++) {
        ring->owners[p] = len == 1 ? table[p] : kvi_get_u16(table + p * len);
        if (ring->owners[p] >= ring->member_count)
            return corrupt("the owner of a partition is not a member");
    }
    owns = kvi_mem_zalloc(ring->mem, ring->member_count, sizeof *owns);
    if (!owns)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to read a ring document");
    err = check_owners(ring, owns);
    kvi_mem_free(ring->mem, owns);
    return err;
}

static int check_voters(const kvi_ring *ring)
{
    for (uint32_t i = 0; i < ring->head.voter_count; i++)
        if (!kvi_ring_member_of(ring, ring->head.voters[i]))
            return corrupt("a voter is not a member");
    return KV_OK;
}

/* A member marked as absent (`missed`) may have weight only while the plan that replaces it is in
 * progress. */
static int check_missed(const kvi_ring *ring)
{
    for (uint32_t i = 0; i < ring->member_count; i++) {
        const kvi_ring_member *m = &ring->members[i];

        if (m->missed && m->weight > 0 &&
            !(ring->target && kvi_ring_is_missed(ring->target, m->node_id)))
            return corrupt("a member that was replaced while it was away owns partitions");
    }
    return KV_OK;
}

/* Decodes the plan's target ring, which takes up the remaining bytes. A target has no target of its
 * own, so the recursion ends there. */
static int get_target(reader *r, kvi_ring *ring)
{
    kvi_slice rest = kvi_field_rest(&r->in);
    const char *fault;
    int err;

    if (!r->has_target)
        return KV_OK;
    if (rest.len > KVI_RING_AT_HAS_TARGET && kvi_slice_bytes(rest)[KVI_RING_AT_HAS_TARGET] != 0)
        return corrupt("its target has a target, too");
    err = kvi_ring_decode(ring->mem, rest, &ring->target);
    if (err)
        return err;
    fault = kvi_ring_target_fault(ring, ring->target);
    if (!fault && ring->target->head.epoch != ring->head.epoch)
        fault = "its target has another epoch";
    if (fault)
        return corrupt(fault);
    kvi_ring_place_spaces(ring);
    return KV_OK;
}

static int get_tables(reader *r)
{
    int err = get_voters(r);

    for (uint32_t i = 0; i < r->member_count && !err; i++)
        err = get_member(r, i);
    for (uint32_t i = 0; i < r->space_count && !err; i++)
        err = get_space(r, i);
    return err;
}

static int build(reader *r, const kvi_mem *mem, kvi_ring **out)
{
    kvi_ring_tables tables = {r->members, r->member_count, r->spaces, r->space_count};
    kvi_ring *ring;
    int err = kvi_ring_make(mem, &r->head, &tables, &ring);

    if (err)
        return err;
    err = get_owners(r, ring);
    if (!err)
        err = check_voters(ring);
    if (!err)
        err = kvi_ring_index(ring);
    if (!err)
        err = get_target(r, ring);
    if (!err)
        err = check_missed(ring);
    ring->turned = r->turned;
    if (!err && kvi_ring_eligible_voters(kvi_ring_for_reads(ring)) == 0)
        err = corrupt("all of its members with a weight are lost");
    if (!err && kvi_ring_format(ring) != r->format)
        err = corrupt("its format is newer than its content needs");
    if (err) {
        kvi_ring_free(ring);
        return err;
    }
    *out = ring;
    return KV_OK;
}

int kvi_ring_decode(const kvi_mem *mem, kvi_slice bytes, kvi_ring **out)
{
    reader r = {.scratch = NULL};
    int err = open_frame(&r, bytes);

    if (!err)
        err = get_head(&r);
    if (!err)
        err = check_counts(&r);
    if (!err)
        err = new_scratch(&r, mem);
    if (!err)
        err = get_tables(&r);
    if (!err)
        err = build(&r, mem, out);
    kvi_mem_free(mem, r.scratch);
    return err;
}
