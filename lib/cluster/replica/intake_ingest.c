/*
 * Offers the objects of a batch to the engine for an ingestion; see intake.h.
 *
 * Nothing here refuses an object. An object that fails a check is not offered to the engine. It
 * goes to an ordinary update instead, which fails for the same reason.
 */
#include "cluster/replica/intake.h"
#include "cluster/replica/placement.h"
#include "cluster/replica/register_copy.h"
#include "cluster/replica/replica.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"

/* The most bytes that a physical key adds to the user's key. */
#define KEY_HEAD_MAX       (KVI_KEYSPACE_PREFIX_MAX + sizeof(uint64_t))
/* How many entries ahead to prefetch. */
#define PREFETCHED_ENTRIES 2u

static kvi_intake_page *page_of(kvi_list *link)
{
    return KVI_CONTAINER_OF(link, kvi_intake_page, link);
}

/* Like kvi_wire_entries_next(), but prefetches, because a batch exceeds the CPU caches. The
 * positions of later entries are not known yet, so the prefetch assumes that all entries have the
 * same size. */
static bool next_entry(kvi_wire_items_iter *it, kvi_wire_entry *out)
{
    const uint8_t *begin = it->p;
    size_t ahead;

    if (!kvi_wire_entries_next(it, out))
        return false;
    ahead = PREFETCHED_ENTRIES * (size_t)(it->p - begin);
    if (ahead + KVI_CACHE_LINE < (size_t)(it->end - it->p)) {
        KVI_PREFETCH(it->p + ahead);
        KVI_PREFETCH(it->p + ahead + KVI_CACHE_LINE);
    }
    return true;
}

bool kvi_intake_next(const kvi_intake *in, kvi_intake_cursor *c, kvi_wire_entry *out,
                     const kvi_lsm_ingest_entry **offered)
{
    while (!c->page || !next_entry(&c->items, out)) {
        kvi_list *next = c->page ? c->page->link.next : in->batch.next;

        if (next == &in->batch)
            return false;
        c->page = page_of(next);
        kvi_wire_items_begin(&c->items, c->page->items);
    }
    *offered = NULL;
    if (c->offered < in->ingest.count &&
        in->ingest.entries[c->offered].value.data == out->object.data)
        *offered = &in->ingest.entries[c->offered++];
    return true;
}

bool kvi_intake_is_ingesting(const kvi_intake *in, uint32_t space, uint64_t first, uint64_t last)
{
    if (!in->ingesting)
        return false;
    KVI_LIST_EACH(link, &in->batch) {
        const kvi_intake_page *page = page_of(link);

        if (page->space == space && page->token_first <= last && page->token_last >= first)
            return true;
    }
    return false;
}

void kvi_intake_end_ingest(kvi_intake *in)
{
    kvi_mem_free(in->replica->mem, in->ingest.entries);
    in->ingest = (kvi_store_ingest){.count = 0};
    kvi_buf_deinit(&in->keys);
}

/* Writes a mark: a no-op that only takes a sequence number. The mark is a delete of a key that
 * never exists: the bare prefix of the Merkle trees' keyspace. */
static void write_mark(kvi_intake *in, void (*done)(kvi_store_write *))
{
    static const uint8_t key[] = {KVI_KEYSPACE_TREES};
    kvi_effects *e = in->replica->effects;

    in->mark = (kvi_store_put){.key = kvi_slice_of(key, sizeof key), .remove = true};
    in->write = (kvi_store_write){.puts = &in->mark, .count = 1, .needed = true, .done = done};
    e->ops->write(e, &in->write);
}

/* --- after the ingestion ---------------------------------------------------------------------- */

/* Announces an ingested object to the listeners, as if an update had written it to a new key. */
static void announce(kvi_updates *all, uint32_t space, const kvi_wire_entry *entry,
                     kvi_slice physical, kvi_update *u)
{
    kvi_update_item *item = u->items;

    u->token = entry->token;
    item->space = space;
    item->key = entry->key;
    item->physical = (kvi_buf){.data = (uint8_t *)(uintptr_t)physical.data, .len = physical.len};
    item->bytes =
        (kvi_buf){.data = (uint8_t *)(uintptr_t)entry->object.data, .len = entry->object.len};
    kvi_object_init(&item->object, all->mem);
    if (kvi_object_decode(&item->object, entry->object) == KV_OK) {
        kvi_updates_announce(all, u);
        kvi_object_deinit(&item->object);
    } else {
        /* There is no memory to decode the object. The listeners get the object's real bytes, but
         * an old tombstone stands in for the decoded object. That makes the tombstone collector
         * examine the key. */
        kvi_sibling tombstone = {.flags = KVI_SIBLING_TOMBSTONE};

        item->object = (kvi_object){.siblings = &tombstone, .count = 1};
        kvi_updates_announce(all, u);
        kvi_object_init(&item->object, all->mem);
    }
}

static void announce_and_release(kvi_intake *in)
{
    kvi_replica *r = in->replica;
    kvi_update_item item = {.changed = true};
    kvi_update u = {.items = &item, .count = 1, .ingested = true, .write.seq = UINT64_MAX};
    kvi_intake_cursor c = {.page = NULL};
    const kvi_lsm_ingest_entry *offered;
    kvi_wire_entry entry;

    in->ingested_all = true;
    while (kvi_intake_next(in, &c, &entry, &offered)) {
        if (!offered || !offered->taken) {
            in->ingested_all = false;
            continue;
        }
        announce(r->updates, c.page->space, &entry, offered->key, &u);
        c.page->received++;
        c.page->bytes += entry.object.len;
        in->ingested++;
        r->stats.registers_copied += kvi_cluster_is_strong(r->cluster, c.page->space);
    }
    in->ingesting = false;
    kvi_updates_end_reservations(r->updates);
}

static void last_mark_written(kvi_store_write *w)
{
    kvi_intake *in = KVI_CONTAINER_OF(w, kvi_intake, write);
    kvi_updates *all = in->replica->updates;

    all->last_seq = kvi_max_u64(all->last_seq, w->seq);
    in->err = w->err;
    announce_and_release(in);
    in->resume(in);
}

static void ingest_done(kvi_store_ingest *g)
{
    write_mark(KVI_CONTAINER_OF(g, kvi_intake, ingest), last_mark_written);
}

/* --- choosing the objects --------------------------------------------------------------------- */

/* Returns true if a normal update would store the entry's bytes unchanged, assuming that this
 * replica lacks the key. `scratch` is overwritten. */
static bool is_acceptable(kvi_replica *r, const kvi_intake_page *page, const kvi_wire_entry *entry,
                          kvi_object *scratch)
{
    uint64_t refused = r->stats.drift_refused;
    int err;

    if (page->generation < kvi_generations_floor(&r->generations, entry->token) ||
        !kvi_placement_allows(r->updates, entry->token))
        return false;
    err = kvi_replica_decode(r, scratch, entry->object);
    /* Restore the counter. An entry that is refused here is next handled by an ordinary update,
     * which counts the refusal. */
    r->stats.drift_refused = refused;
    return !err && kvi_object_bytes(scratch) == entry->object.len &&
           (!kvi_cluster_is_strong(r->cluster, page->space) ||
            kvi_register_may_ingest(r, page->space, entry, scratch));
}

/* Returns true if other keys lie between two pages, or are expected there. */
static bool has_gap(const kvi_intake *in, const kvi_intake_page *a, const kvi_intake_page *b)
{
    if (a->space < KVI_KEYSPACE_PLACED_NAMED && b->space != a->space)
        /* The internal keyspaces of hints and generations sort between the keyspaces of a and b. */
        return true;
    if (!in->expects)
        return false;
    if (a->space == b->space)
        return a->token_last < b->token_first && b->token_first - a->token_last > 1 &&
               in->expects(in->user, a->space, a->token_last + 1, b->token_first - 1);
    return (a->token_last < UINT64_MAX &&
            in->expects(in->user, a->space, a->token_last + 1, UINT64_MAX)) ||
           (b->token_first > 0 && in->expects(in->user, b->space, 0, b->token_first - 1));
}

/* Appends an object to the ingestion. Skips it if its key is too long or out of order (pages may
 * overlap), or if an update holds the lock of its token. */
static void offer(kvi_intake *in, uint32_t space, const kvi_wire_entry *entry, bool *after_gap)
{
    kvi_lsm_ingest_entry *e = &in->ingest.entries[in->ingest.count];
    size_t at = in->keys.len;
    int err = kvi_key_data(&in->keys, space, entry->token, entry->key);

    /* The buffer's memory was reserved, so the earlier keys have not moved either. */
    KVI_ASSERT(!err);
    *e = (kvi_lsm_ingest_entry){kvi_slice_of(in->keys.data + at, in->keys.len - at), entry->object,
                                *after_gap, false};
    if (e->key.len > KVI_LSM_KEY_MAX ||
        (in->ingest.count > 0 && kvi_slice_cmp(e[-1].key, e->key) >= 0) ||
        !kvi_updates_reserve(in->replica->updates, entry->token))
        return;
    in->ingest.count++;
    *after_gap = false;
}

static void offer_all(kvi_intake *in)
{
    kvi_replica *r = in->replica;
    const kvi_intake_page *before = NULL;
    bool after_gap = false;
    kvi_object scratch;

    kvi_object_init(&scratch, r->mem);
    KVI_LIST_EACH(link, &in->batch) {
        const kvi_intake_page *page = page_of(link);
        kvi_wire_items_iter it;
        kvi_wire_entry entry;

        if (page->items.count == 0 || kvi_ring_is_dropped(r->cluster->ring, page->space))
            continue;
        after_gap = after_gap || (before && has_gap(in, before, page));
        before = page;
        kvi_wire_items_begin(&it, page->items);
        while (next_entry(&it, &entry))
            if (is_acceptable(r, page, &entry, &scratch))
                offer(in, page->space, &entry, &after_gap);
    }
    kvi_object_deinit(&scratch);
}

/* Allocates the ingestion's entries, keys and token locks. Returns false if that fails. */
static bool allocate_entries(kvi_intake *in)
{
    uint32_t count = 0;
    size_t key_bytes = 0;

    KVI_LIST_EACH(link, &in->batch) {
        count += page_of(link)->items.count;
        key_bytes += page_of(link)->key_bytes;
    }
    if (count == 0 || kvi_buf_reserve(&in->keys, key_bytes + count * KEY_HEAD_MAX) != KV_OK ||
        kvi_map_reserve(&in->replica->updates->holders, count) != KV_OK)
        return false;
    in->ingest.entries = kvi_mem_zalloc(in->replica->mem, count, sizeof *in->ingest.entries);
    return in->ingest.entries != NULL;
}

static void first_mark_synced(kvi_store_sync *y)
{
    kvi_intake *in = KVI_CONTAINER_OF(y, kvi_intake, sync);
    kvi_effects *e = in->replica->effects;

    if (!y->err && allocate_entries(in))
        offer_all(in);
    if (in->ingest.count == 0) {
        in->resume(in);
        return;
    }
    in->ingesting = true;
    in->ingest.done = ingest_done;
    e->ops->ingest(e, &in->ingest);
}

static void first_mark_written(kvi_store_write *w)
{
    kvi_intake *in = KVI_CONTAINER_OF(w, kvi_intake, write);
    kvi_effects *e = in->replica->effects;

    if (w->err) {
        in->resume(in);
        return;
    }
    in->sync.seq = w->seq;
    in->sync.done = first_mark_synced;
    e->ops->sync(e, &in->sync);
}

void kvi_intake_ingest(kvi_intake *in)
{
    write_mark(in, first_mark_written);
}
