/*
 * A hash map from u64 to pointers; see the header for the contract.
 *
 * 1. Each entry's index + 1 is in exactly one slot. No slot between the key's home slot (given by
 *    its hash) and that slot is free.
 * 2. At most half of the slots are used, so every probe ends.
 */
#include "system/base/map.h"

#include "system/base/error.h"

#define MAP_SLOTS_MIN 16

void kvi_map_init(kvi_map *m, const kvi_mem *mem)
{
    m->mem = mem;
    m->entries = NULL;
    m->slots = NULL;
    m->count = 0;
    m->slot_count = m->shift = 0;
}

void kvi_map_deinit(kvi_map *m)
{
    kvi_mem_free(m->mem, m->entries);
    kvi_mem_free(m->mem, m->slots);
    kvi_map_init(m, m->mem);
}

/* Returns the key's slot, or the free slot at the end of its probe sequence. slot_count is not
 * 0. */
static inline size_t probe(const kvi_map *m, uint64_t key)
{
    size_t slot = kvi_map_home(m, key);

    while (m->slots[slot] != 0 && KVI_UNLIKELY(m->entries[(size_t)m->slots[slot] - 1].key != key))
        slot = (slot + 1) & (m->slot_count - 1);
    return slot;
}

/* Replaces the slot table by `slots`, which is empty, and inserts all entries into it. */
static void rehash(kvi_map *m, uint32_t *slots, uint32_t slot_count)
{
    kvi_mem_free(m->mem, m->slots);
    m->slots = slots;
    m->slot_count = slot_count;
    m->shift = 64 - kvi_trailing_zeros(slot_count);
    for (uint32_t i = 0; i < m->count; i++)
        m->slots[probe(m, m->entries[i].key)] = i + 1;
}

/* Grows the array of entries first. If allocating the slots then fails, the array is merely larger
 * than necessary. */
static int grow(kvi_map *m, uint32_t slot_count)
{
    size_t bytes = (size_t)kvi_map_entries_max(slot_count) * sizeof(kvi_map_entry);
    kvi_map_entry *entries = NULL;
    uint32_t *slots;

    if (bytes / sizeof(kvi_map_entry) == kvi_map_entries_max(slot_count))
        entries = kvi_mem_resize(m->mem, m->entries, bytes);
    if (!entries)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a map of %u entries",
                             (unsigned)kvi_map_entries_max(slot_count));
    m->entries = entries;
    slots = kvi_mem_zalloc(m->mem, slot_count, sizeof *slots);
    if (!slots)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for a map of %u slots",
                             (unsigned)slot_count);
    rehash(m, slots, slot_count);
    return KV_OK;
}

int kvi_map_grow(kvi_map *m, uint32_t extra)
{
    uint32_t slot_count = m->slot_count > 0 ? m->slot_count : MAP_SLOTS_MIN;

    if (extra > KVI_MAP_COUNT_MAX - m->count)
        return kvi_error_set(KV_ENOMEM, "cannot extend a map of %u entries by %u",
                             (unsigned)m->count, (unsigned)extra);
    while (kvi_map_entries_max(slot_count) < m->count + extra)
        slot_count *= 2;
    return grow(m, slot_count);
}

static inline void add(kvi_map *m, uint64_t key, void *value)
{
    size_t slot = probe(m, key);

    KVI_ASSERT(value && m->slots[slot] == 0);
    m->entries[m->count] = (kvi_map_entry){key, value};
    m->slots[slot] = ++m->count;
}

KVI_NOINLINE static int grow_and_add(kvi_map *m, uint64_t key, void *value)
{
    int err = kvi_map_grow(m, 1);

    if (!err)
        add(m, key, value);
    return err;
}

int kvi_map_insert(kvi_map *m, uint64_t key, void *value)
{
    if (KVI_UNLIKELY(m->count == kvi_map_entries_max(m->slot_count)))
        return grow_and_add(m, key, value);
    add(m, key, value);
    return KV_OK;
}

int kvi_map_find_or_insert(kvi_map *m, uint64_t key, void *value, void **found)
{
    size_t slot = m->slot_count > 0 ? probe(m, key) : 0;

    *found = m->count > 0 && m->slots[slot] != 0 ? m->entries[m->slots[slot] - 1].value : NULL;
    if (*found)
        return KV_OK;
    if (KVI_UNLIKELY(m->count == kvi_map_entries_max(m->slot_count)))
        return grow_and_add(m, key, value);
    m->entries[m->count] = (kvi_map_entry){key, value};
    m->slots[slot] = ++m->count;
    return KV_OK;
}

void *kvi_map_search(const kvi_map *m, uint64_t key)
{
    size_t entry = m->count > 0 ? m->slots[probe(m, key)] : 0;

    return entry != 0 ? m->entries[entry - 1].value : NULL;
}

/* Moves later keys back into a slot that has become free, so that no probe sequence is
 * interrupted. Returns value. */
KVI_NOINLINE static void *close_gap(kvi_map *m, size_t gap, void *value)
{
    size_t mask = m->slot_count - 1;
    uint32_t *slots = m->slots;

    for (size_t at = (gap + 1) & mask; slots[at] != 0; at = (at + 1) & mask) {
        size_t from = kvi_map_home(m, m->entries[slots[at] - 1].key);

        /* The entry's home slot is not in (gap, at], so it can move into the gap. */
        if (((at - from) & mask) >= ((at - gap) & mask)) {
            slots[gap] = slots[at];
            slots[at] = 0;
            gap = at;
        }
    }
    return value;
}

void *kvi_map_remove(kvi_map *m, uint64_t key)
{
    size_t slot, entry, moved;
    void *value;

    if (m->count == 0)
        return NULL;
    slot = probe(m, key);
    entry = m->slots[slot];
    if (entry == 0)
        return NULL;
    value = m->entries[entry - 1].value;
    if (entry != m->count) { /* move the last entry into the place of the removed one */
        m->entries[entry - 1] = m->entries[m->count - 1];
        for (moved = kvi_map_home(m, m->entries[entry - 1].key); m->slots[moved] != m->count;)
            moved = (moved + 1) & (m->slot_count - 1);
        m->slots[moved] = (uint32_t)entry;
    }
    m->count--;
    m->slots[slot] = 0;
    return m->slots[(slot + 1) & (m->slot_count - 1)] == 0 ? value : close_gap(m, slot, value);
}

int kvi_map_count_up(kvi_map *m, uint64_t key)
{
    size_t entry = m->count > 0 ? m->slots[probe(m, key)] : 0;

    if (entry == 0)
        return kvi_map_insert(m, key, (void *)1);
    m->entries[entry - 1].value = (void *)((uintptr_t)m->entries[entry - 1].value + 1);
    return KV_OK;
}

void kvi_map_count_down(kvi_map *m, uint64_t key)
{
    uintptr_t count = (uintptr_t)kvi_map_remove(m, key);
    int err = count > 1 ? kvi_map_insert(m, key, (void *)(count - 1)) : KV_OK;

    KVI_ASSERT(count > 0 && err == KV_OK); /* the insert reuses the removed entry's slot */
    kvi_map_trim(m);
}
