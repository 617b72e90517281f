/*
 * Notes on removed registers; see the header for the contract.
 */
#include "cluster/replica/acceptor/removals.h"

#include "system/base/error.h"

typedef struct note {
    uint32_t range;
    uint64_t counter;
} note;

void kvi_removals_init(kvi_removals *r, const kvi_generations *generations)
{
    r->generations = generations;
    kvi_map_init(&r->keys, generations->mem);
    kvi_map_init(&r->ranges, generations->mem);
}

static void free_notes(const kvi_removals *r, kvi_map *notes)
{
    KVI_MAP_EACH(i, notes)
        kvi_mem_free(r->generations->mem, kvi_map_at(notes, i)->value);
    kvi_map_deinit(notes);
}

void kvi_removals_deinit(kvi_removals *r)
{
    free_notes(r, &r->keys);
    free_notes(r, &r->ranges);
}

static note *add(const kvi_removals *r, kvi_map *notes, uint64_t id, note content)
{
    note *n = kvi_mem_alloc(r->generations->mem, sizeof *n);

    if (!n || kvi_map_insert(notes, id, n)) {
        kvi_mem_free(r->generations->mem, n);
        return NULL;
    }
    *n = content;
    return n;
}

/* Returns the first ballot counter of the partition's current tombstone generation. If no removal
 * was noted for the partition, that counter is an upper bound for the counters of its removed
 * registers. */
static uint64_t floor_of(const kvi_removals *r, uint32_t range)
{
    const kvi_generations *g = r->generations;

    return kvi_register_first_of(kvi_generations_of(g, g->cluster->ring, range).floor);
}

void kvi_removals_prepare(kvi_removals *r, uint32_t range)
{
    if (!kvi_map_find(&r->ranges, range))
        (void)add(r, &r->ranges, range, (note){range, floor_of(r, range)});
}

/* Frees the per-key records of removed registers, and keeps only the highest ballot counter of each
 * partition. */
static void fold(kvi_removals *r)
{
    KVI_MAP_EACH(i, &r->keys) {
        const note *key = kvi_map_at(&r->keys, i)->value;
        note *all = kvi_map_find(&r->ranges, key->range);

        if (all)
            all->counter = kvi_max_u64(all->counter, key->counter);
    }
    free_notes(r, &r->keys);
}

int kvi_removals_note(kvi_removals *r, uint64_t token, uint64_t hash, uint64_t counter)
{
    uint32_t range = kvi_ring_range(r->generations->cluster->ring, token);
    note *n;

    if (kvi_map_count(&r->keys) == KVI_REMOVALS_KEYS_MAX)
        fold(r);
    n = kvi_map_find(&r->keys, hash);
    if (n)
        *n = (note){range, kvi_max_u64(n->counter, counter)};
    else if (!add(r, &r->keys, hash, (note){range, counter}))
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory to note the removal of a key");
    return KV_OK;
}

uint64_t kvi_removals_bound(const kvi_removals *r, uint64_t token, uint64_t hash)
{
    uint32_t range = kvi_ring_range(r->generations->cluster->ring, token);
    const note *all = kvi_map_find(&r->ranges, range), *key = kvi_map_find(&r->keys, hash);

    return kvi_max_u64(all ? all->counter : floor_of(r, range), key ? key->counter : 0);
}
