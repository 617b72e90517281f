/*
 * Finds the partition and the nodes of a key by an index; see the headers for the contract.
 *
 * For each place on the ring the index has the first `near` owners met clockwise from it and, if
 * there are several zones, the first `zoned` owners of different zones. Both are computed
 * backwards: the list of a place is its owner, followed by the others in the list of the next
 * place.
 *
 * A ring with more than INDEXED_MAX owners has no `near` lists, which would take 32 bytes for each
 * partition. Neighbouring places there rarely share an owner, so scanning the owners is as fast.
 */
#include <string.h>

#include "cluster/ring/ring_impl.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/hash.h"

#define INDEXED_MAX 64u

kvi_slice kvi_ring_hash_tag(kvi_slice key)
{
    const uint8_t *bytes = kvi_slice_bytes(key);
    const uint8_t *open = key.len > 0 ? memchr(bytes, '{', key.len) : NULL;
    const uint8_t *close;

    if (!open)
        return key;
    open++;
    close = memchr(open, '}', key.len - (size_t)(open - bytes));
    return close && close > open ? kvi_slice_of(open, (size_t)(close - open)) : key;
}

KVI_FLATTEN uint64_t kvi_ring_token(const kvi_ring *ring, kvi_slice key)
{
    kvi_slice part = kvi_ring_hash_tag(key);

    return kvi_hash64(part.data, part.len, ring->head.token_seed);
}

uint64_t kvi_ring_first_token(const kvi_ring *ring, uint32_t partition)
{
    unsigned bits = ring->head.bits;

    return bits > 0 ? (uint64_t)partition << (64 - bits) : 0;
}

/* --- ranges ---------------------------------------------------------------------------------- */

/* Returns the number of leading bits that all tokens of a range share. The range must be valid. */
static unsigned level_of(const kvi_ring *ring, uint32_t range)
{
    unsigned level = ring->head.bits - ring->head.splits;

    while (range >> level > 1)
        level++;
    return level;
}

uint32_t kvi_ring_range(const kvi_ring *ring, uint64_t token)
{
    uint32_t partition = kvi_ring_partition(ring, token);

    return ring->head.splits > 0 ? UINT32_C(1) << ring->head.bits | partition : partition;
}

uint32_t kvi_ring_range_parent(const kvi_ring *ring, uint32_t range)
{
    unsigned created = ring->head.bits - ring->head.splits, level = level_of(ring, range);

    if (level == created)
        return KVI_RING_NO_RANGE;
    range >>= 1;
    return level - 1 == created ? range & ((UINT32_C(1) << created) - 1) : range;
}

bool kvi_ring_has_range(const kvi_ring *ring, uint32_t range)
{
    unsigned created = ring->head.bits - ring->head.splits;

    return range >> created == 0 || (range >> created > 1 && range >> ring->head.bits <= 1);
}

uint64_t kvi_ring_range_tokens(const kvi_ring *ring, uint32_t range, uint64_t *last)
{
    unsigned level = level_of(ring, range);
    /* The shift drops the leading 1 bit that marks the range of a split partition. */
    uint64_t first = level > 0 ? (uint64_t)range << (64 - level) : 0;

    *last = first | (level > 0 ? UINT64_MAX >> level : UINT64_MAX);
    return first;
}

/* Returns true if two members count as one in a list: they are the same member, or, with by_zone,
 * in the same zone. */
static bool alike(const kvi_ring *ring, uint16_t a, uint16_t b, bool by_zone)
{
    return a == b || (by_zone && ring->zone_of[a] == ring->zone_of[b]);
}

/* Sets list to `first`, followed by the members of `next` that are not alike() to `first`. Both
 * lists have `size` entries. */
static void prepend(const kvi_ring *ring, bool by_zone, uint16_t first, const uint16_t *next,
                    uint16_t *list, unsigned size)
{
    unsigned n = 0;

    list[n++] = first;
    for (unsigned i = 0; i < size && n < size; i++)
        if (!alike(ring, next[i], first, by_zone))
            list[n++] = next[i];
}

/* Finds the first `size` owners clockwise from place 0, of which no two are alike(). */
static void first_list(const kvi_ring *ring, bool by_zone, uint16_t *list, unsigned size)
{
    unsigned count = 0;

    for (uint32_t p = 0; p < ring->partitions && count < size; p++) {
        unsigned i = 0;

        while (i < count && !alike(ring, list[i], ring->owners[p], by_zone))
            i++;
        if (i == count)
            list[count++] = ring->owners[p];
    }
    KVI_ASSERT(count == size);
}

static void fill_lists(const kvi_ring *ring, bool by_zone, uint16_t *lists, unsigned size)
{
    first_list(ring, by_zone, lists, size);
    for (uint32_t p = ring->partitions; p-- > 1;) {
        uint32_t next = (p + 1) & (ring->partitions - 1);

        prepend(ring, by_zone, ring->owners[p], lists + (size_t)next * size,
                lists + (size_t)p * size, size);
    }
}

static int new_lists(const kvi_ring *ring, unsigned size, uint16_t **out)
{
    uint16_t *lists = kvi_mem_zalloc(ring->mem, (size_t)ring->partitions * size, sizeof *lists);

    if (!lists)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the index of a ring");
    *out = lists;
    return KV_OK;
}

int kvi_ring_index(kvi_ring *ring)
{
    int err;

    KVI_ASSERT(ring->weighted > 0 && ring->near_list == NULL);
    if (ring->weighted <= INDEXED_MAX) {
        ring->near = (unsigned)kvi_min_size(ring->weighted, KVI_RING_LIST_MAX);
        err = new_lists(ring, ring->near, &ring->near_list);
        if (err)
            return err;
        fill_lists(ring, false, ring->near_list, ring->near);
    }
    if (ring->zone_count < 2)
        return KV_OK;
    ring->zoned = (unsigned)kvi_min_size(ring->zone_count, KVI_RING_N_MAX);
    err = new_lists(ring, ring->zoned, &ring->zoned_list);
    if (!err)
        fill_lists(ring, true, ring->zoned_list, ring->zoned);
    return err;
}

/* --- the walk -------------------------------------------------------------------------------- */

/* The nodes of a preference list, in order, as indexes into the ring's members. */
typedef struct found {
    const uint16_t *member; /* points into the ring's index, or into the caller's buffer */
    unsigned count;
} found;

/* Appends the members of `list` to buffer, skipping duplicates. The buffer has `have` entries, and
 * takes at most `max`. Returns the new number of entries. */
static unsigned add(uint16_t *buffer, unsigned have, const uint16_t *list, unsigned count,
                    unsigned max)
{
    for (unsigned i = 0; i < count && have < max; i++) {
        unsigned seen = 0;

        while (seen < have && buffer[seen] != list[i])
            seen++;
        if (seen == have)
            buffer[have++] = list[i];
    }
    return have;
}

/* Writes the preference list that starts at `place` to buffer: at most n owners of different zones,
 * then the nearest other owners. Returns their number. */
KVI_NOINLINE static unsigned merge_lists(const kvi_ring *ring, size_t place, unsigned n,
                                         unsigned max, uint16_t *buffer)
{
    unsigned have = 0;

    for (; have < ring->zoned && have < n && have < max; have++)
        buffer[have] = ring->zoned_list[place * ring->zoned + have];
    if (ring->near > 0)
        return add(buffer, have, ring->near_list + place * ring->near, ring->near, max);
    /* The ring has at least max owners, so one walk around the ring fills the buffer. */
    have = add(buffer, have, ring->owners + place, ring->partitions - (unsigned)place, max);
    return add(buffer, have, ring->owners, (unsigned)place, max);
}

/* Returns the first `max` members of a partition's preference list. Usually they are a prefix of a
 * precomputed list (near_list or zoned_list), and then nothing is copied to buffer. */
static inline found walk_from(const kvi_ring *ring, uint32_t partition, unsigned n, unsigned max,
                              uint16_t buffer[KVI_RING_LIST_MAX])
{
    size_t place;

    KVI_ASSERT(partition < ring->partitions);
    max = (unsigned)kvi_min_size(max, KVI_RING_LIST_MAX);
    place = kvi_ring_place(ring, partition);
    if (ring->zoned == 0 && ring->near > 0)
        return (found){ring->near_list + place * ring->near, max < ring->near ? max : ring->near};
    if (ring->zoned > 0 && max <= n && max <= ring->zoned)
        return (found){ring->zoned_list + place * ring->zoned, max};
    return (found){buffer, merge_lists(ring, place, n, max, buffer)};
}

unsigned kvi_ring_walk(const kvi_ring *ring, uint32_t partition, unsigned placement,
                       uint64_t *out_nodes, unsigned max)
{
    uint16_t buffer[KVI_RING_LIST_MAX];
    found f = walk_from(ring, partition, kvi_ring_effective_n(ring, placement), max, buffer);

    for (unsigned i = 0; i < f.count; i++)
        out_nodes[i] = ring->members[f.member[i]].node_id;
    return f.count;
}

bool kvi_ring_is_primary(const kvi_ring *ring, uint32_t partition, unsigned placement,
                         uint64_t node)
{
    unsigned n = kvi_ring_effective_n(ring, placement);
    uint16_t buffer[KVI_RING_LIST_MAX];
    found f = walk_from(ring, partition, n, n, buffer);
    bool is = false;

    for (unsigned i = 0; i < f.count; i++)
        is |= ring->members[f.member[i]].node_id == node;
    return is;
}
