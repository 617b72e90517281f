/*
 * Lists partitions with orphaned data, and deletes them; see the header for the contract.
 */
#include "cluster/rebalance/orphan_batch.h"

#include "cluster/antientropy/exchange.h"
#include "cluster/replica/stored/key.h"

void kvi_orphan_batch_init(kvi_orphan_batch *b, kvi_replica *r, kvi_trees *trees)
{
    *b = (kvi_orphan_batch){.replica = r, .trees = trees};
    for (unsigned i = 0; i < 2 * KVI_ORPHAN_BATCH_DELETES; i++)
        kvi_buf_init(&b->bounds[i], r->mem);
}

void kvi_orphan_batch_clear(kvi_orphan_batch *b)
{
    for (unsigned i = 0; i < 2 * KVI_ORPHAN_BATCH_DELETES; i++)
        kvi_buf_deinit(&b->bounds[i]);
    kvi_mem_free(b->replica->mem, b->entries);
    b->entries = NULL;
    b->count = b->cap = b->first = b->next = 0;
}

void kvi_orphan_batch_tokens(const kvi_orphan_batch *b, uint32_t first, uint32_t last,
                             uint64_t *from, uint64_t *to)
{
    uint64_t unused;
    kvi_exchange_range range = {.level = (uint8_t)b->bits, .index = first};

    kvi_exchange_tokens(&range, from, &unused);
    range.index = last;
    kvi_exchange_tokens(&range, &unused, to);
}

bool kvi_orphan_batch_add(kvi_orphan_batch *b, uint32_t space, uint32_t partition)
{
    if (b->count == b->cap) {
        uint32_t cap = b->cap > 0 ? 2 * b->cap : KVI_ORPHAN_BATCH_DELETES;
        kvi_orphan *grown = kvi_mem_resize(b->replica->mem, b->entries, cap * sizeof *grown);

        if (!grown)
            return false;
        b->entries = grown;
        b->cap = cap;
    }
    b->entries[b->count++] = (kvi_orphan){.space = space, .partition = partition};
    return true;
}

/* Returns the index of the first entry that sorts at or after (space, partition). */
static uint32_t entry_from(const kvi_orphan_batch *b, uint32_t space, uint32_t partition)
{
    uint32_t low = 0, high = b->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const kvi_orphan *o = &b->entries[middle];

        if (o->space != space ? o->space < space : o->partition < partition)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool kvi_orphan_batch_has(const kvi_orphan_batch *b, uint32_t space, uint32_t partition)
{
    return entry_from(b, space, partition) != entry_from(b, space, partition + 1);
}

void kvi_orphan_batch_watch(kvi_orphan_batch *b)
{
    for (uint32_t i = 0; i < b->count; i++)
        b->entries[i].stays = false;
}

void kvi_orphan_batch_keep(kvi_orphan_batch *b, uint32_t space, uint64_t first, uint64_t last)
{
    uint32_t end = entry_from(b, space, kvi_orphan_batch_partition(b, last) + 1);

    for (uint32_t i = entry_from(b, space, kvi_orphan_batch_partition(b, first)); i < end; i++)
        b->entries[i].stays = true;
}

void kvi_orphan_batch_narrow(kvi_orphan_batch *b)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < b->count; i++)
        if (b->entries[i].stays)
            b->entries[kept++] = b->entries[i];
    b->count = kept;
}

/* Keeps partitions with updates in progress from being deleted. Such an update has computed its
 * result from the stored objects, and the deletion would remove its result. */
static void spare_updates(kvi_orphan_batch *b, uint32_t space)
{
    const kvi_map *holders = &b->replica->updates->holders;

    KVI_MAP_EACH(i, holders) {
        uint64_t token = kvi_map_at(holders, i)->key;

        kvi_orphan_batch_keep(b, space, token, token);
    }
}

static void raise_min_births(kvi_cluster *c, uint64_t from, uint64_t to)
{
    for (uint64_t *min_birth = kvi_cluster_min_birth(c, from);
         min_birth <= kvi_cluster_min_birth(c, to); min_birth++)
        *min_birth = c->next_birth + 1;
}

bool kvi_orphan_batch_delete(kvi_orphan_batch *b, void (*done)(kvi_store_write *w), bool *left)
{
    kvi_replica *r = b->replica;
    uint32_t n = 0, space = b->entries[b->next].space;

    spare_updates(b, space);
    b->first = b->next;
    while (b->next < b->count && b->entries[b->next].space == space &&
           n < KVI_ORPHAN_BATCH_DELETES) {
        const kvi_orphan *o = &b->entries[b->next++];
        kvi_buf *from = &b->bounds[(size_t)2 * n], *after = from + 1;
        uint64_t first, last;

        kvi_orphan_batch_tokens(b, o->partition, o->partition, &first, &last);
        if (o->stays || kvi_key_range(from, after, space, first, kvi_slice_of(NULL, 0), last)) {
            *left = true;
            continue;
        }
        raise_min_births(r->cluster, first, last);
        b->puts[n++] = (kvi_store_put){
            .key = kvi_buf_slice(from), .value = kvi_buf_slice(after), .remove = true};
    }
    if (n == 0)
        return false;
    b->write = (kvi_store_write){.puts = b->puts, .count = n, .needed = true, .done = done};
    r->effects->ops->write(r->effects, &b->write);
    return true;
}

void kvi_orphan_batch_deleted(kvi_orphan_batch *b)
{
    for (uint32_t i = b->first; i < b->next; i++) {
        const kvi_orphan *o = &b->entries[i];
        uint64_t first, last;

        kvi_orphan_batch_tokens(b, o->partition, o->partition, &first, &last);
        kvi_trees_invalidate_between(b->trees, o->space, first, last);
    }
    if (!b->write.err)
        b->replica->stats.orphans_deleted += b->write.count;
}
