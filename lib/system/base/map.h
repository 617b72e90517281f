/*
 * A hash map from u64 to non-NULL pointers. The entries are stored contiguously in an array. A
 * table of slots (open addressing, linear probing, no tombstones) maps a key to the index of its
 * entry. The owner synchronizes access. The map does not own the objects that its values point to.
 *
 * 1. Entries have indexes 0 to count - 1. The indexes depend only on the history of inserts and
 *    removes, never on an address, a hash or the machine: an insert appends, and a remove moves the
 *    last entry into the gap. Iteration follows the indexes.
 * 2. The map must not change during KVI_MAP_EACH. During KVI_MAP_EACH_BACK the body may remove the
 *    current entry and no other; entries that it inserts are not visited.
 * 3. A failed insert or reserve leaves the map unchanged. The map never shrinks by itself.
 * 4. The map's hash function is not secret. Numbers that an outsider can choose must be hashed with
 *    a secret seed before they are used as keys.
 */
#ifndef KVI_BASE_MAP_H
#define KVI_BASE_MAP_H

#include "system/base/check.h"
#include "system/base/mem.h"

#define KVI_MAP_COUNT_MAX  (UINT32_C(1) << 30)
/* An empty map keeps at most this many slots after kvi_map_trim(). */
#define KVI_MAP_TRIM_SLOTS 4096u

typedef struct kvi_map_entry {
    uint64_t key;
    void *value;
} kvi_map_entry;

typedef struct kvi_map {
    const kvi_mem *mem;     /* borrowed, outlives the map */
    kvi_map_entry *entries; /* NULL before the first insert */
    uint32_t *slots; /* hash table; a slot has 1 + an index into `entries`, or 0 if it is free */
    uint32_t count;
    uint32_t slot_count; /* 0 or a power of two */
    uint32_t shift;      /* 64 - log2(slot_count) */
} kvi_map;

/** Initializes an empty map, without allocating. */
void kvi_map_init(kvi_map *m, const kvi_mem *mem);

/** Frees the map's memory. The caller frees the objects that the values point to. */
void kvi_map_deinit(kvi_map *m);

/** Returns the number of entries that a table of slot_count slots can serve. */
static inline uint32_t kvi_map_entries_max(uint32_t slot_count)
{
    return slot_count / 2;
}

/** The slow path of kvi_map_reserve(), for when the map must grow. */
int kvi_map_grow(kvi_map *m, uint32_t extra) KVI_NODISCARD;

/** Makes space for `extra` more entries, so that this many inserts cannot fail. Returns KV_OK or
 *  KV_ENOMEM. */
KVI_NODISCARD static inline int kvi_map_reserve(kvi_map *m, uint32_t extra)
{
    return extra <= kvi_map_entries_max(m->slot_count) - m->count ? KV_OK : kvi_map_grow(m, extra);
}

/** Returns KV_OK or KV_ENOMEM. The key must not be in the map yet, and value must not be NULL. */
int kvi_map_insert(kvi_map *m, uint64_t key, void *value) KVI_NODISCARD;

/** Inserts like kvi_map_insert(), unless the key is in the map. Sets *found to the key's existing
 *  value, or to NULL if it had none. */
int kvi_map_find_or_insert(kvi_map *m, uint64_t key, void *value, void **found) KVI_NODISCARD;

/** Returns the slot at which the probe for a key begins. Multiplies by 2^64 divided by the golden
 *  ratio (Knuth, "The Art of Computer Programming", 6.4), and takes the upper bits, on which all
 *  bits of the key have an effect. */
static inline size_t kvi_map_home(const kvi_map *m, uint64_t key)
{
    return (size_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> m->shift);
}

/** Does the work of kvi_map_find() if the key is not in its first slot. */
void *kvi_map_search(const kvi_map *m, uint64_t key);

/** Returns the value, or NULL if the key is not in the map. */
static inline void *kvi_map_find(const kvi_map *m, uint64_t key)
{
    size_t entry = m->count > 0 ? m->slots[kvi_map_home(m, key)] : 0;

    if (KVI_LIKELY(entry != 0 && m->entries[entry - 1].key == key))
        return m->entries[entry - 1].value;
    return kvi_map_search(m, key);
}

/** Removes the key and returns its value, or NULL if the key is not in the map. */
void *kvi_map_remove(kvi_map *m, uint64_t key);

/** Frees the memory of a map that is empty and has been large. */
static inline void kvi_map_trim(kvi_map *m)
{
    const kvi_mem *mem = m->mem;

    if (m->count > 0 || m->slot_count <= KVI_MAP_TRIM_SLOTS)
        return;
    kvi_map_deinit(m);
    kvi_map_init(m, mem);
}

/* A map can store a counter for each key instead of a pointer. It then contains only the keys whose
 * count is not 0. */

/** Adds 1 to the count of a key. Can fail with KV_ENOMEM only if the count was 0. */
int kvi_map_count_up(kvi_map *m, uint64_t key) KVI_NODISCARD;
/** Subtracts 1 from a count that is not 0. */
void kvi_map_count_down(kvi_map *m, uint64_t key);

static inline uintptr_t kvi_map_count_of(const kvi_map *m, uint64_t key)
{
    return (uintptr_t)kvi_map_find(m, key);
}

static inline uint32_t kvi_map_count(const kvi_map *m)
{
    return m->count;
}

/** Returns the entry with index i < count. Valid until the map changes. */
static inline const kvi_map_entry *kvi_map_at(const kvi_map *m, uint32_t i)
{
    KVI_ASSERT(i < m->count);
    return &m->entries[i];
}

/** Iterates over the indexes of all entries, first to last. */
/* NOLINTNEXTLINE(bugprone-macro-parentheses): i is declared here. */
#define KVI_MAP_EACH(i, m) for (uint32_t i = 0; i < (m)->count; i++)

/** Iterates over the indexes of all entries, last to first. */
/* NOLINTNEXTLINE(bugprone-macro-parentheses): i is declared here. */
#define KVI_MAP_EACH_BACK(i, m) for (uint32_t i = (m)->count; i-- > 0;)

#endif
