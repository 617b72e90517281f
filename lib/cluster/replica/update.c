/*
 * Updates and the locks of their keys; see the header for the contract.
 *
 *   begin -> (lock) -> reads -> decide -> encode -> hints (hint_records.c) -> write -> (unlock)
 *         -> written -> sync -> done
 *
 * An update has the lock when it is the first in the queues of all its keys. Usually a token has
 * only one update at a time. That update enters the queues only if a second update of the token
 * arrives. Every update ends through finish() or written(), which release the lock; then the next
 * updates start their reads. Starting a read calls no callback, so a long queue does not lead to
 * deep recursion.
 */
#include "cluster/replica/update.h"

#include "cluster/replica/hints.h"
#include "cluster/replica/placement.h"
#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* Upper bound on an object's growth from a tombstone and a new version vector entry. */
#define TOMBSTONE_BYTES 64u

static void start(kvi_update *u);

/* --- creating and releasing ----------------------------------------------------------------- */

int kvi_updates_new(const kvi_mem *mem, kvi_effects *effects, kvi_cluster *cluster,
                    kvi_updates **out)
{
    kvi_updates *all = kvi_mem_zalloc(mem, 1, sizeof *all);

    if (!all)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the table of updates");
    all->mem = mem;
    all->effects = effects;
    all->cluster = cluster;
    kvi_map_init(&all->holders, mem);
    kvi_map_init(&all->queues, mem);
    kvi_list_init(&all->waiting);
    *out = all;
    return KV_OK;
}

void kvi_updates_free(kvi_updates *all)
{
    if (!all)
        return;
    KVI_ASSERT(all->in_flight == 0 && kvi_map_count(&all->holders) == 0);
    kvi_map_deinit(&all->holders);
    kvi_map_deinit(&all->queues);
    kvi_mem_free(all->mem, all);
}

void kvi_updates_listen(kvi_updates *all, void (*ended)(void *user, const kvi_update *u),
                        void *user)
{
    KVI_ASSERT(all->listener_count < KVI_UPDATE_LISTENERS_MAX);
    all->listeners[all->listener_count++] = (kvi_update_listener){ended, user};
}

void kvi_updates_unlisten(kvi_updates *all, const void *user)
{
    KVI_ASSERT(all->listener_count > 0 && all->listeners[all->listener_count - 1].user == user);
    all->listener_count--;
}

void kvi_updates_announce(const kvi_updates *all, const kvi_update *u)
{
    for (unsigned i = 0; i < all->listener_count; i++)
        all->listeners[i].ended(all->listeners[i].user, u);
}

/* --- locks ---------------------------------------------------------------------------------- */

/* Queues the update for the lock of each of its keys. The caller has reserved space in the map. */
static void enter_queues(kvi_update *u)
{
    u->queued = true;
    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        item->place.hash = kvi_key_hash(item->space, u->token, item->key);
        u->behind += kvi_key_queue_enter(&u->owner->queues, &item->place, u);
    }
}

/* Queues the update for its locks behind `other`, an update or an ingestion that holds locks of the
 * same token. Returns KV_OK or KV_ENOMEM. */
KVI_NOINLINE static int queue_behind(kvi_update *u, kvi_update *other)
{
    kvi_updates *all = u->owner;
    int err;

    if ((void *)other == (void *)all) {
        kvi_list_push_back(&all->waiting, &u->link);
        u->behind = 1;
        return KV_OK;
    }
    err = kvi_map_reserve(&all->queues, u->count + (other->queued ? 0 : other->count));
    if (err)
        return err;
    if (!other->queued)
        enter_queues(other);
    enter_queues(u);
    kvi_list_push_back(&other->link, &u->link);
    return KV_OK;
}

/* Requests the locks of the update's keys. The update holds them once u->behind is 0. KV_ENOMEM. */
static inline int request_locks(kvi_update *u)
{
    void *other;
    int err = kvi_map_find_or_insert(&u->owner->holders, u->token, u, &other);

    return other ? queue_behind(u, other) : err;
}

static void unlock(kvi_update *u)
{
    kvi_updates *all = u->owner;

    if (!u->locked)
        return;
    u->locked = false;
    (void)kvi_map_remove(&all->holders, u->token);
    if (!kvi_list_empty(&u->link)) {
        int err =
            kvi_map_insert(&all->holders, u->token, KVI_LIST_FIRST(&u->link, kvi_update, link));

        KVI_ASSERT(err == KV_OK); /* the removed entry has left a free slot */
        kvi_list_remove(&u->link);
    }
    for (uint32_t i = 0; u->queued && i < u->count; i++) {
        kvi_update *next = kvi_key_queue_leave(&all->queues, &u->items[i].place);

        if (next && --next->behind == 0)
            start(next);
    }
}

/* --- ends ----------------------------------------------------------------------------------- */

static void end(kvi_update *u, int err)
{
    KVI_ASSERT(!u->locked && u->owner->in_flight > 0);
    u->owner->in_flight--;
    u->done(u, err);
}

KVI_NOINLINE static void finish(kvi_update *u, int err)
{
    unlock(u);
    end(u, err);
}

static void deferred_done(kvi_store_sync *s)
{
    kvi_update *u = KVI_CONTAINER_OF(s, kvi_update, sync);

    finish(u, u->err);
}

/* Ends the update with u->err later, from the node's loop: `done` must not be called from inside
 * kvi_update_begin(), nor while another update ends. */
static void defer(kvi_update *u)
{
    kvi_effects *e = u->owner->effects;

    KVI_ASSERT(u->err != KV_OK);
    u->sync.seq = 0;
    u->sync.done = deferred_done;
    e->ops->sync(e, &u->sync);
}

/* --- durability ----------------------------------------------------------------------------- */

static void sync_done(kvi_store_sync *s)
{
    end(KVI_CONTAINER_OF(s, kvi_update, sync), s->err);
}

/* Called when the new objects are readable. Releases the lock before the sync, so that the next
 * update does not wait for the disk. */
KVI_NOINLINE static void written(kvi_update *u)
{
    kvi_effects *e = u->owner->effects;

    /* Sync even if this update has written nothing, because an earlier update may have stored its
     * objects with a lower durability. last_seq covers this session's writes; writes of earlier
     * sessions were synced when the store was opened. */
    u->sync.seq = u->owner->last_seq;
    unlock(u);
    if (u->written)
        u->written(u);
    if (u->durability < KV_DISK || !u->owner->cluster->logged) {
        end(u, KV_OK);
        return;
    }
    u->sync.for_client = u->for_client;
    u->sync.done = sync_done;
    e->ops->sync(e, &u->sync);
}

/* --- writing -------------------------------------------------------------------------------- */

static bool changes_hints(const kvi_update *u)
{
    return u->hint_for || u->delete_hints_for || u->shrinks_hints;
}

static void write_done(kvi_store_write *w)
{
    kvi_update *u = KVI_CONTAINER_OF(w, kvi_update, write);

    if (changes_hints(u))
        kvi_hint_records_written(u, w->err);
    kvi_updates_announce(u->owner, u);
    if (w->err) {
        finish(u, w->err);
        return;
    }
    u->owner->last_seq = kvi_max_u64(u->owner->last_seq, w->seq);
    written(u);
}

/* Moves the stored encoding between `found` and `bytes`. The decoded object points into that
 * encoding, so the buffers are swapped, not copied. */
static void swap_bytes(kvi_update_item *item)
{
    kvi_buf_swap(&item->bytes, &item->found);
}

static void note_expiries(kvi_cluster *c, const kvi_object *o)
{
    for (const kvi_sibling *s = o->siblings, *end = s + o->count; s < end; s++)
        if (KVI_UNLIKELY(s->expires_ms != 0) && s->expires_ms > c->stored_expiry_ms)
            c->stored_expiry_ms = s->expires_ms;
}

/* After this call `item->bytes` holds the new encoded object and, for changed items, `item->found`
 * the old one. */
static int encode(kvi_update *u)
{
    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];
        int err;

        if (!item->changed) {
            swap_bytes(item);
            continue;
        }
        KVI_ASSERT(!item->drop && !kvi_object_empty(&item->object));
        note_expiries(u->owner->cluster, &item->object);
        if (item->received.len > 0) {
            kvi_buf_borrow(&item->bytes, item->received);
            continue;
        }
        kvi_buf_clear(&item->bytes);
        err = kvi_object_encode(&item->object, &item->bytes);
        if (err)
            return err;
    }
    return KV_OK;
}

static inline uint32_t put_items(kvi_update *u)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        if (!item->changed && !item->drop)
            continue;
        u->puts[n] = (kvi_store_put){.key = kvi_buf_slice(&item->physical), .remove = item->drop};
        if (item->drop) {
            kvi_object_clear(&item->object);
            swap_bytes(item);
            kvi_buf_clear(&item->bytes);
        }
        u->puts[n++].value = kvi_buf_slice(&item->bytes);
    }
    return n;
}

/* Returns true if the item's change is a delete: either no value is left, or the object has a
 * tombstone beside other siblings and has grown by at most TOMBSTONE_BYTES. */
static bool is_delete(const kvi_update_item *item)
{
    uint32_t values = kvi_object_values(&item->object, INT64_MIN);

    return values == 0 ||
           (values < item->object.count && item->bytes.len <= item->found.len + TOMBSTONE_BYTES);
}

/* Returns true if the update frees disk space: either it only deletes, or it deletes more keys than
 * it puts and at least as many bytes as it puts. */
static bool frees_space(const kvi_update *u)
{
    uint32_t deletes = 0, puts = 0;
    uint64_t freed = 0, put = 0;

    for (uint32_t i = 0; i < u->count; i++) {
        const kvi_update_item *item = &u->items[i];

        if (!item->changed)
            continue;
        if (!is_delete(item)) {
            puts++;
            put += item->bytes.len;
        } else {
            deletes++;
            freed += item->found.len;
        }
    }
    return puts == 0 || (deletes > puts && put <= freed);
}

/* Returns true if the update stores data of a moving partition, and so may use the reserved disk
 * space. */
static bool borrows_reserve(const kvi_update *u)
{
    const kvi_cluster *c = u->owner->cluster;
    const kvi_ring_space *space;

    if ((u->for_client && !u->handed_over) || !c->lends_reserve || !c->lends_reserve(c->user))
        return false;
    space = c->ring ? kvi_ring_space_of(c->ring, u->items[0].space) : NULL;
    return u->handed_over ||
           (space && kvi_ring_must_compare(c->ring, kvi_ring_partition(c->ring, u->token),
                                           space->placement, c->self));
}

KVI_NOINLINE static int put_with_hints(kvi_update *u, uint32_t *count)
{
    uint32_t max = u->count + kvi_hint_records_puts_max(u), hints = 0, objects;
    int err;

    /* The preallocated array has one put for each item, so allocate a larger array that also has
     * room for the puts of the hints. */
    u->puts = kvi_mem_zalloc(u->mem, max, sizeof *u->puts);
    if (!u->puts)
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for %u writes", (unsigned)max);
    /* Prepare the writes of the hints first, because they determine which objects are dropped. */
    err = kvi_hint_records_put(u, u->puts + u->count, &hints);
    if (err)
        return err;
    objects = put_items(u);
    memmove(u->puts + objects, u->puts + u->count, hints * sizeof *u->puts);
    *count = objects + hints;
    return KV_OK;
}

static int write_all(kvi_update *u)
{
    kvi_effects *e = u->owner->effects;
    uint32_t n = 0;

    if (changes_hints(u)) {
        int err = put_with_hints(u, &n);

        if (err)
            return err;
    } else {
        n = put_items(u);
    }
    if (n == 0) {
        written(u);
        return KV_OK;
    }
    u->write.puts = u->puts;
    u->write.count = n;
    u->write.needed = u->needed || (!u->optional && (frees_space(u) || borrows_reserve(u)));
    u->write.durable = u->durability >= KV_DISK;
    u->write.for_client = u->for_client;
    u->write.done = write_done;
    e->ops->write(e, &u->write);
    return KV_OK;
}

static void write_or_finish(kvi_update *u, int err)
{
    if (!err)
        err = write_all(u);
    if (err)
        finish(u, err);
}

/* --- hints -------------------------------------------------------------------------------- */

static void hint_read(kvi_store_read *r)
{
    kvi_hint_record *mark = KVI_CONTAINER_OF(r, kvi_hint_record, read);
    kvi_update *u = mark->update;
    int err = r->err;

    if (!err)
        err = kvi_key_parse_hint_value(kvi_buf_slice(&mark->value), &mark->made_ms, &mark->bytes);
    mark->there = err == KV_OK;
    if (err && err != KV_ENOTFOUND && !u->err)
        u->err = err;
    KVI_ASSERT(u->locked && u->reads_left > 0);
    if (--u->reads_left == 0)
        write_or_finish(u, u->err);
}

/* Starts to read the hints that u would change. Returns KVI_PENDING if the callback hint_read()
 * will continue u, and KV_OK if u changes no hint. */
static int read_hints(kvi_update *u)
{
    kvi_effects *e = u->owner->effects;
    int err = kvi_hint_records_list(u);

    if (err || u->hint_record_count == 0)
        return err;
    u->reads_left = u->hint_record_count;
    for (uint32_t i = 0; i < u->hint_record_count; i++) {
        kvi_hint_record *mark = &u->marks[i];

        mark->read.key = kvi_buf_slice(&mark->key);
        mark->read.value = &mark->value;
        mark->read.done = hint_read;
        e->ops->read(e, &mark->read);
    }
    return KVI_PENDING;
}

KVI_NOINLINE static int begin_hints(kvi_update *u)
{
    kvi_hints *hints = u->owner->hints;

    if (u->hint_for == u->owner->cluster->self)
        u->hint_for = 0;
    KVI_ASSERT(!u->hint_for || !u->delete_hints_for);
    for (uint32_t i = 0; i < u->count; i++)
        KVI_ASSERT(!u->items[i].drop || !u->delete_hints_for || hints);
    if (!u->hint_for && !u->delete_hints_for && !(u->shrinks_hints && hints))
        return KV_OK;
    return hints && !hints->counted ? kvi_hints_park(hints, u) : read_hints(u);
}

void kvi_update_unpark(kvi_update *u, int err)
{
    if (!err)
        err = read_hints(u);
    if (err != KVI_PENDING)
        write_or_finish(u, err);
}

/* --- reading -------------------------------------------------------------------------------- */

/* Refuses objects from before the last tombstone collection. This runs under the lock of the keys,
 * so no update merges an outdated object after this node has raised the minimum tombstone
 * generation that it accepts. */
static int check_generation(kvi_update *u)
{
    const kvi_generations *g = u->owner->generations;

    if (g && u->generation < kvi_generations_floor(g, u->token))
        return kvi_error_set(KV_EBUSY, "an object is older than the last tombstone collection");
    u->generation = g ? kvi_generations_own(g, u->token) : 0;
    return KV_OK;
}

static int check_placement(const kvi_update *u)
{
    const kvi_cluster *c = u->owner->cluster;
    bool changed = false;

    for (uint32_t i = 0; i < u->count; i++) {
        if (u->items[i].space >= KVI_RING_SPACE_NAMED && u->items[i].changed &&
            kvi_ring_is_dropped(c->ring, u->items[i].space))
            return kvi_cluster_no_space_error(c, u->items[i].space);
        changed = changed || u->items[i].changed;
    }
    return changed ? kvi_placement_check(u->owner, u->token) : KV_OK;
}

static int decide(kvi_update *u)
{
    int err = check_generation(u);

    for (uint32_t i = 0; !err && i < u->count; i++)
        err = kvi_update_decode(&u->items[i]);
    if (!err)
        err = u->decide(u);
    if (!err)
        err = check_placement(u);
    return err || u->unlocked ? err : encode(u);
}

KVI_FLATTEN static void item_read(kvi_store_read *r)
{
    kvi_update_item *item = KVI_CONTAINER_OF(r, kvi_update_item, read);
    kvi_update *u = item->update;
    int err;

    item->lost = r->err == KV_ECORRUPT && u->regains;
    /* Switch to new actor ids for the version vectors, so that no dot (version id) of the corrupt
     * object is issued again. */
    if (item->lost)
        *kvi_cluster_min_birth(u->owner->cluster, u->token) = u->owner->cluster->next_birth + 1;
    if (r->err == KV_ENOTFOUND || item->lost)
        kvi_buf_clear(&item->found);
    else if (r->err && !u->err)
        u->err = r->err;
    else if (!r->err && item->found.len == 0 && !u->err)
        u->err = kvi_error_set(KV_ECORRUPT, "an object in the store is empty");
    KVI_ASSERT(u->locked != u->unlocked && u->reads_left > 0);
    if (--u->reads_left > 0)
        return;
    err = u->err ? u->err : decide(u);
    if (u->unlocked) {
        end(u, err);
        return;
    }
    if (!err && changes_hints(u))
        err = begin_hints(u);
    if (err != KVI_PENDING)
        write_or_finish(u, err);
}

static void start(kvi_update *u)
{
    kvi_effects *e = u->owner->effects;

    u->locked = !u->unlocked;
    u->err = kvi_update_make_keys(u);
    if (u->err) {
        defer(u);
        return;
    }
    u->reads_left = u->count;
    for (uint32_t i = 0; i < u->count; i++) {
        kvi_update_item *item = &u->items[i];

        item->read.key = kvi_buf_slice(&item->physical);
        item->read.value = &item->found;
        item->read.for_client = u->for_client;
        item->read.done = item_read;
        e->ops->read(e, &item->read);
    }
}

static inline void lock_and_start(kvi_update *u)
{
    u->err = request_locks(u);
    if (u->err)
        defer(u);
    else if (u->behind == 0)
        start(u);
}

void kvi_update_begin(kvi_updates *all, kvi_update *u)
{
    KVI_ASSERT(u->items && u->decide && u->done && !u->owner);
    u->owner = all;
    all->in_flight++;
    if (u->unlocked)
        start(u);
    else
        lock_and_start(u);
}

/* --- reserved tokens ------------------------------------------------------------------------ */

bool kvi_updates_reserve(kvi_updates *all, uint64_t token)
{
    const void *holder = kvi_map_find(&all->holders, token);

    return holder ? holder == all : kvi_map_insert(&all->holders, token, all) == KV_OK;
}

void kvi_updates_end_reservations(kvi_updates *all)
{
    if (all->in_flight == 0) /* no update holds a token: free the map, which also shrinks it */
        kvi_map_deinit(&all->holders);
    KVI_MAP_EACH_BACK(i, &all->holders)
        if (kvi_map_at(&all->holders, i)->value == all)
            (void)kvi_map_remove(&all->holders, kvi_map_at(&all->holders, i)->key);
    while (!kvi_list_empty(&all->waiting)) {
        kvi_update *u = KVI_LIST_FIRST(&all->waiting, kvi_update, link);

        kvi_list_remove(&u->link);
        u->behind = 0;
        lock_and_start(u);
    }
}
