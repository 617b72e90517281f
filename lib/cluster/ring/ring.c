/*
 * Access to the fields of a document, and the block of memory that holds it; see the header for the
 * contract.
 */
#include "cluster/ring/ring.h"

#include <inttypes.h>
#include <string.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/sort.h"

#define BLOCK_ALIGN 16u

typedef struct layout {
    size_t members, spaces, zone_of, owners, strings, total;
} layout;

static size_t place(layout *l, size_t count, size_t size)
{
    size_t at = l->total;

    l->total = (size_t)kvi_align_up(at + count * size, BLOCK_ALIGN);
    return at;
}

/* Computes the offsets of the parts of a ring document within its single allocation. All counts are
 * limited, so the sizes fit 32 bits. */
static layout lay_out(const kvi_ring_head *head, const kvi_ring_tables *t)
{
    layout l = {0, 0, 0, 0, 0, 0};
    size_t bytes = 0;

    for (uint32_t i = 0; i < t->member_count; i++)
        bytes += strlen(t->members[i].zone) + strlen(t->members[i].address) + 2;
    for (uint32_t i = 0; i < t->space_count; i++)
        bytes += strlen(t->spaces[i].name) + 1;
    (void)place(&l, 1, sizeof(kvi_ring));
    l.members = place(&l, t->member_count, sizeof(kvi_ring_member));
    l.spaces = place(&l, t->space_count, sizeof(kvi_ring_space));
    l.zone_of = place(&l, t->member_count, sizeof(uint16_t));
    l.owners = place(&l, (size_t)1 << head->bits, sizeof(uint16_t));
    l.strings = place(&l, bytes, 1);
    return l;
}

static const char *keep(char **strings, const char *text)
{
    size_t size = strlen(text) + 1;
    char *kept = *strings;

    memcpy(kept, text, size);
    *strings += size;
    return kept;
}

/* Numbers the zones. There are few of them, so a linear search is enough. */
static void number_zones(kvi_ring *ring)
{
    for (uint32_t i = 0; i < ring->member_count; i++) {
        uint32_t seen = 0;

        if (ring->members[i].weight == 0)
            continue;
        ring->weighted++;
        while (seen < i && (ring->members[seen].weight == 0 || ring->zone_of[seen] != seen ||
                            strcmp(ring->members[seen].zone, ring->members[i].zone) != 0))
            seen++;
        ring->zone_of[i] = (uint16_t)seen;
        ring->zone_count += seen == i;
    }
}

int kvi_ring_make(const kvi_mem *mem, const kvi_ring_head *head, const kvi_ring_tables *tables,
                  kvi_ring **out)
{
    layout l = lay_out(head, tables);
    char *block = kvi_mem_zalloc(mem, l.total, 1);
    kvi_ring *ring = (kvi_ring *)(void *)block;
    char *strings;

    if (!block)
        return kvi_error_set(KV_ENOMEM, "cannot allocate %zu bytes for a ring document", l.total);
    strings = block + l.strings;
    ring->mem = mem;
    ring->head = *head;
    ring->partitions = UINT32_C(1) << head->bits;
    ring->members = (kvi_ring_member *)(void *)(block + l.members);
    ring->spaces = (kvi_ring_space *)(void *)(block + l.spaces);
    ring->zone_of = (uint16_t *)(void *)(block + l.zone_of);
    ring->owners = (uint16_t *)(void *)(block + l.owners);
    ring->member_count = tables->member_count;
    ring->space_count = tables->space_count;
    for (uint32_t i = 0; i < ring->member_count; i++) {
        ring->members[i] = tables->members[i];
        ring->members[i].zone = keep(&strings, tables->members[i].zone);
        ring->members[i].address = keep(&strings, tables->members[i].address);
        ring->guesses[ring->members[i].node_id % KVI_RING_GUESSES] = (uint8_t)i;
    }
    for (uint32_t i = 0; i < ring->space_count; i++) {
        ring->spaces[i] = tables->spaces[i];
        ring->spaces[i].name = keep(&strings, tables->spaces[i].name);
        ring->spaces[i].placement = tables->spaces[i].policy.n;
    }
    for (uint32_t p = 0; p < ring->partitions; p++)
        ring->owners[p] = KVI_RING_NO_OWNER;
    number_zones(ring);
    for (unsigned n = 1; n <= KVI_RING_N_MAX; n++)
        ring->primaries[n] = (uint8_t)kvi_min_size(n, ring->weighted);
    *out = ring;
    return KV_OK;
}

void kvi_ring_free(kvi_ring *ring)
{
    if (!ring)
        return;
    kvi_ring_free(ring->target); /* recurses only once: a target has no target */
    kvi_mem_free(ring->mem, ring->near_list);
    kvi_mem_free(ring->mem, ring->zoned_list);
    kvi_mem_free(ring->mem, ring);
}

const char *kvi_ring_member_fault(const kvi_ring_member *member)
{
    if (member->node_id == 0)
        return "node_id is 0";
    if (!member->zone || strnlen(member->zone, KVI_RING_ZONE_MAX + 1) > KVI_RING_ZONE_MAX)
        return "zone is missing or longer than 63 bytes";
    if (!member->address ||
        strnlen(member->address, KVI_RING_ADDRESS_MAX + 1) > KVI_RING_ADDRESS_MAX)
        return "address is missing or longer than 255 bytes";
    return NULL;
}

static bool is_quorum(uint8_t count, uint8_t n)
{
    return (count >= 1 && count <= n) || count == KV_QUORUM || count == KV_ALL;
}

const char *kvi_ring_policy_fault(const kvi_ring_policy *policy)
{
    if (policy->n < 1 || policy->n > KVI_RING_N_MAX)
        return "n must be 1 to 8";
    if (!is_quorum(policy->r, policy->n))
        return "r must be 1 to n, KV_QUORUM or KV_ALL";
    if (!is_quorum(policy->w, policy->n))
        return "w must be 1 to n, KV_QUORUM or KV_ALL";
    if (policy->mode > KVI_RING_MODE_MAX || policy->conflict > KVI_RING_MODE_MAX)
        return "mode or conflict is more than 15";
    return NULL;
}

int kvi_ring_check_policy(const kvi_ring_policy *policy)
{
    const char *fault = kvi_ring_policy_fault(policy);

    return fault ? kvi_error_set(KV_EINVAL, "the policy of a keyspace is invalid: %s", fault)
                 : KV_OK;
}

const uint8_t *kvi_ring_uuid(const kvi_ring *ring)
{
    return ring->head.uuid;
}

uint64_t kvi_ring_token_seed(const kvi_ring *ring)
{
    return ring->head.token_seed;
}

unsigned kvi_ring_bits(const kvi_ring *ring)
{
    return ring->head.bits;
}

bool kvi_ring_is_full(const kvi_ring *ring)
{
    return ring->member_count >= kvi_ring_capacity(ring->head.bits);
}

bool kvi_ring_can_split(const kvi_ring *ring)
{
    return ring->head.bits < KVI_RING_BITS_MAX && ring->head.splits < KVI_RING_SPLITS_MAX;
}

uint32_t kvi_ring_next_space_id(const kvi_ring *ring)
{
    return ring->head.next_space_id;
}

const kvi_ring_member *kvi_ring_members(const kvi_ring *ring, uint32_t *count)
{
    *count = ring->member_count;
    return ring->members;
}

uint32_t kvi_ring_find(const kvi_ring *ring, uint64_t node_id, bool *found)
{
    uint32_t low = (uint32_t)KVI_LOWER_BOUND(kvi_ring_member, node_id, ring->members,
                                             ring->member_count, node_id);

    *found = low < ring->member_count && ring->members[low].node_id == node_id;
    return low;
}

int kvi_ring_require_member(const kvi_ring *ring, uint64_t node_id, uint32_t *at)
{
    bool found;

    *at = kvi_ring_find(ring, node_id, &found);
    return found ? KV_OK
                 : kvi_error_set(KV_ENOENT, "node %016" PRIx64 " is not a member of the ring",
                                 node_id);
}

const kvi_ring_member *kvi_ring_search_member(const kvi_ring *ring, uint64_t node_id)
{
    bool found;
    uint32_t i = kvi_ring_find(ring, node_id, &found);

    return found ? &ring->members[i] : NULL;
}

uint32_t kvi_ring_weighted(const kvi_ring *ring)
{
    return ring->weighted;
}

bool kvi_ring_has_strong(const kvi_ring *ring)
{
    for (uint32_t i = 0; i < ring->space_count; i++)
        if (ring->spaces[i].policy.mode == KV_STRONG)
            return true;
    return false;
}

bool kvi_ring_is_serializable(const kvi_ring *ring)
{
    return ring->spaces[0].policy.mode == KV_SERIALIZABLE;
}

const uint64_t *kvi_ring_voters(const kvi_ring *ring, uint32_t *count)
{
    *count = ring->head.voter_count;
    return ring->head.voters;
}

bool kvi_ring_is_voter(const kvi_ring *ring, uint64_t node_id)
{
    for (uint32_t i = 0; i < ring->head.voter_count; i++)
        if (ring->head.voters[i] == node_id)
            return true;
    return false;
}

const kvi_ring_space *kvi_ring_spaces(const kvi_ring *ring, uint32_t *count)
{
    *count = ring->space_count;
    return ring->spaces;
}

const kvi_ring_space *kvi_ring_space_from(const kvi_ring *ring, uint32_t id)
{
    size_t low = KVI_LOWER_BOUND(kvi_ring_space, id, ring->spaces, ring->space_count, id);

    return low < ring->space_count ? &ring->spaces[low] : NULL;
}

const kvi_ring_space *kvi_ring_search_space(const kvi_ring *ring, uint32_t id)
{
    const kvi_ring_space *space = kvi_ring_space_from(ring, id);

    return space && space->id == id ? space : NULL;
}

bool kvi_ring_is_dropped(const kvi_ring *ring, uint32_t id)
{
    return ring && id >= KVI_RING_SPACE_NAMED && id < ring->head.next_space_id &&
           !kvi_ring_space_of(ring, id);
}

uint32_t kvi_ring_dropped_count(const kvi_ring *ring)
{
    return ring ? ring->head.next_space_id - KVI_RING_SPACE_NAMED - (ring->space_count - 1) : 0;
}

const kvi_ring_space *kvi_ring_space_named(const kvi_ring *ring, const char *name)
{
    for (uint32_t i = 0; i < ring->space_count; i++)
        if (strcmp(ring->spaces[i].name, name) == 0)
            return &ring->spaces[i];
    return NULL;
}

uint64_t kvi_ring_owner(const kvi_ring *ring, uint32_t partition)
{
    KVI_ASSERT(partition < ring->partitions);
    return ring->members[ring->owners[kvi_ring_place(ring, partition)]].node_id;
}
