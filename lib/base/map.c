/*
 * A hash map from u64 to pointers; see the header for the contract.
 *
 * 1. Each entry's index + 1 is in exactly one slot. No slot between the key's home slot (given by
 *    its hash) and that slot is free.
 * 2. At most three quarters of the slots are used, so every probe ends.
 */
#include "base/map.h"

#include "base/check.h"
#include "base/error.h"

#define MAP_SLOTS_MIN 16

/* Returns the number of entries that a table of slot_count slots can serve. */
static uint32_t entries_max(uint32_t slot_count)
{
    return slot_count / 4 * 3;
}

void kvi_map_init(kvi_map *m, const kvi_mem *mem)
{
    m->mem = mem;
    m->entries = NULL;
    m->slots = NULL;
    m->count = 0;
    m->slot_count = 0;
}

void kvi_map_deinit(kvi_map *m)
{
    kvi_mem_free(m->mem, m->entries);
    kvi_mem_free(m->mem, m->slots);
    kvi_map_init(m, m->mem);
}

/* Returns the slot at which the probe for a key begins. Multiplies by 2^64 divided by the golden
 * ratio (Knuth, "The Art of Computer Programming", 6.4), and takes the upper bits, on which all
 * bits of the key have an effect. */
static inline uint32_t home(const kvi_map *m, uint64_t key)
{
    uint64_t hash = key * UINT64_C(0x9e3779b97f4a7c15);

    return (uint32_t)((hash >> 32) * m->slot_count >> 32);
}

/* Returns the key's slot, or the free slot at the end of its probe sequence. slot_count is not
 * 0. */
static inline uint32_t probe(const kvi_map *m, uint64_t key)
{
    uint32_t slot = home(m, key);

    while (m->slots[slot] != 0 && m->entries[m->slots[slot] - 1].key != key)
        slot = (slot + 1) & (m->slot_count - 1);
    return slot;
}

/* Replaces the slot table by `slots`, which is empty, and inserts all entries into it. */
static void rehash(kvi_map *m, uint32_t *slots, uint32_t slot_count)
{
    kvi_mem_free(m->mem, m->slots);
    m->slots = slots;
    m->slot_count = slot_count;
    for (uint32_t i = 0; i < m->count; i++)
        m->slots[probe(m, m->entries[i].key)] = i + 1;
}

/* Grows the array of entries first. If allocating the slots then fails, the array is merely larger
 * than necessary. */
static int grow(kvi_map *m, uint32_t slot_count)
{
    size_t bytes = (size_t)entries_max(slot_count) * sizeof(kvi_map_entry);
    kvi_map_entry *entries = NULL;
    uint32_t *slots;

    if (bytes / sizeof(kvi_map_entry) == entries_max(slot_count))
        entries = kvi_mem_resize(m->mem, m->entries, bytes);
    if (!entries)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a map of %u entries",
                             (unsigned)entries_max(slot_count));
    m->entries = entries;
    slots = kvi_mem_zalloc(m->mem, slot_count, sizeof *slots);
    if (!slots)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a map of %u slots",
                             (unsigned)slot_count);
    rehash(m, slots, slot_count);
    return KV_OK;
}

int kvi_map_reserve(kvi_map *m, uint32_t extra)
{
    uint32_t slot_count = m->slot_count > 0 ? m->slot_count : MAP_SLOTS_MIN;

    if (extra > KVI_MAP_COUNT_MAX - m->count)
        return kvi_error_set(KV_ENOMEM, "cannot extend a map of %u entries by %u",
                             (unsigned)m->count, (unsigned)extra);
    while (entries_max(slot_count) < m->count + extra)
        slot_count *= 2;
    return extra == 0 || slot_count == m->slot_count ? KV_OK : grow(m, slot_count);
}

int kvi_map_insert(kvi_map *m, uint64_t key, void *value)
{
    int err = m->count < entries_max(m->slot_count) ? KV_OK : kvi_map_reserve(m, 1);
    uint32_t slot;

    KVI_ASSERT(value);
    if (err)
        return err;
    slot = probe(m, key);
    KVI_ASSERT(m->slots[slot] == 0);
    m->entries[m->count].key = key;
    m->entries[m->count].value = value;
    m->slots[slot] = ++m->count;
    return KV_OK;
}

void *kvi_map_find(const kvi_map *m, uint64_t key)
{
    uint32_t entry = m->count > 0 ? m->slots[probe(m, key)] : 0;

    return entry != 0 ? m->entries[entry - 1].value : NULL;
}

/* Frees a slot, then moves later keys back so that no probe sequence is interrupted. */
static void free_slot(kvi_map *m, uint32_t gap)
{
    uint32_t mask = m->slot_count - 1, *slots = m->slots;

    for (uint32_t at = (gap + 1) & mask; slots[at] != 0; at = (at + 1) & mask) {
        uint32_t from = home(m, m->entries[slots[at] - 1].key);

        if (((at - from) & mask) >= ((at - gap) & mask)) { /* its home is not in (gap, at] */
            slots[gap] = slots[at];
            gap = at;
        }
    }
    slots[gap] = 0;
}

void *kvi_map_remove(kvi_map *m, uint64_t key)
{
    uint32_t slot, entry, last;
    void *value;

    if (m->count == 0)
        return NULL;
    slot = probe(m, key);
    if (m->slots[slot] == 0)
        return NULL;
    entry = m->slots[slot] - 1;
    value = m->entries[entry].value;
    last = m->count - 1;
    free_slot(m, slot);
    if (entry != last) {
        m->slots[probe(m, m->entries[last].key)] = entry + 1;
        m->entries[entry] = m->entries[last];
    }
    m->count = last;
    return value;
}

const kvi_map_entry *kvi_map_at(const kvi_map *m, uint32_t i)
{
    KVI_ASSERT(i < m->count);
    return &m->entries[i];
}

int kvi_map_count_up(kvi_map *m, uint64_t key)
{
    uintptr_t count = (uintptr_t)kvi_map_remove(m, key);

    return kvi_map_insert(m, key, (void *)(count + 1)); /* a removed entry leaves a free slot */
}

void kvi_map_count_down(kvi_map *m, uint64_t key)
{
    uintptr_t count = (uintptr_t)kvi_map_remove(m, key);
    int err = count > 1 ? kvi_map_insert(m, key, (void *)(count - 1)) : KV_OK;

    KVI_ASSERT(count > 0 && err == KV_OK);
    kvi_map_trim(m);
}
