/*
 * Strips expired values, and counts tombstones; see the header for the contract.
 */
#include "cluster/tombstones/sweep.h"

#include "cluster/replica/stored/key.h"
#include "system/base/check.h"
#include "system/base/error.h"

static void sweep_updated(void *user, const kvi_update *u);

void kvi_sweep_init(kvi_sweep *s, kvi_replica *r, kvi_gc_scan *garbage, const uint64_t *blocked_by)
{
    *s = (kvi_sweep){.replica = r,
                     .garbage = garbage,
                     .blocked_by = blocked_by,
                     .poll_ns = r->cluster->now_ns + KVI_SWEEP_POLL_NS};
    kvi_map_init(&s->ranges, r->mem);
    kvi_pager_init(&s->pager, r->mem);
    kvi_updates_listen(r->updates, sweep_updated, s);
}

static uint64_t range_id(uint32_t space, uint32_t partition)
{
    return (uint64_t)space << 32 | partition;
}

static void set_tombstones(kvi_sweep *s, kvi_sweep_range *range, uint64_t count, bool acts)
{
    s->waiting += (acts ? count : 0) - (range->acts ? range->tombstones : 0);
    range->tombstones = count;
    range->acts = acts;
}

static void remove_range(kvi_sweep *s, kvi_sweep_range *range)
{
    set_tombstones(s, range, 0, false);
    (void)kvi_map_remove(&s->ranges, range_id(range->space, range->partition));
    kvi_mem_free(s->replica->mem, range);
}

void kvi_sweep_deinit(kvi_sweep *s)
{
    KVI_ASSERT(!s->reading && s->updates == 0);
    KVI_MAP_EACH_BACK(i, &s->ranges)
        remove_range(s, kvi_map_at(&s->ranges, i)->value);
    kvi_map_deinit(&s->ranges);
    kvi_pager_deinit(&s->pager);
}

/* Returns true if this node is the first reachable primary of a range. */
static bool acts_for(const kvi_sweep *s, const kvi_sweep_range *range)
{
    const kvi_cluster *c = s->replica->cluster;
    const kvi_ring_space *space = kvi_ring_space_of(c->ring, range->space);
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned primaries = 0;

    if (space)
        primaries = kvi_ring_primaries(c->ring, range->partition, space->placement, nodes);
    for (unsigned i = 0; i < primaries; i++)
        if (nodes[i] == c->self || c->reachable(c->user, nodes[i]))
            return nodes[i] == c->self;
    return false;
}

/* Finds or adds a range. Returns NULL if there is no memory. The range's expired values then stay
 * until a collection removes them, or a restart or ring change makes the sweep read all ranges. */
static kvi_sweep_range *need_range(kvi_sweep *s, uint32_t space, uint32_t partition)
{
    kvi_sweep_range *range = kvi_map_find(&s->ranges, range_id(space, partition));

    if (range)
        return range;
    range = kvi_mem_alloc(s->replica->mem, sizeof *range);
    if (!range)
        return NULL;
    *range = (kvi_sweep_range){
        .space = space, .partition = partition, .expires_ms = INT64_MAX, .sibling_ms = INT64_MAX};
    if (kvi_map_insert(&s->ranges, range_id(space, partition), range)) {
        kvi_mem_free(s->replica->mem, range);
        return NULL;
    }
    range->acts = s->held && acts_for(s, range);
    kvi_timers_invalidate(s->replica->cluster);
    return range;
}

/* Returns the latest expiry of the values that may be stripped now. */
static int64_t ripe_ms(const kvi_sweep *s)
{
    return s->replica->cluster->wall_ms - (s->urgent ? 0 : KVI_GC_GRACE_MS);
}

/* Returns when the first value of o expires; INT64_MAX: none does. */
static int64_t first_expires_ms(const kvi_object *o)
{
    int64_t first = INT64_MAX;

    for (uint32_t i = 0; i < o->count; i++)
        if (o->siblings[i].expires_ms > 0 && o->siblings[i].expires_ms < first)
            first = o->siblings[i].expires_ms;
    return first;
}

static bool has_siblings(const kvi_sweep *s, uint32_t space, const kvi_object *o)
{
    return o->count > 1 && !kvi_cluster_is_strong(s->replica->cluster, space);
}

static void note_expiry(kvi_sweep *s, uint32_t space, uint32_t partition, int64_t ms, bool sibling)
{
    kvi_sweep_range *range = ms < INT64_MAX ? need_range(s, space, partition) : NULL;

    if (range && ms < range->expires_ms)
        range->expires_ms = ms;
    if (range && sibling && ms < range->sibling_ms)
        range->sibling_ms = ms;
}

void kvi_sweep_note(kvi_sweep *s, uint32_t space, uint32_t partition, const kvi_object *o)
{
    bool sibling = has_siblings(s, space, o);

    if (s->follows || sibling)
        note_expiry(s, space, partition, first_expires_ms(o), sibling);
}

static void add_tombstone(kvi_sweep *s, uint32_t space, uint32_t partition)
{
    kvi_sweep_range *range = need_range(s, space, partition);

    if (range)
        set_tombstones(s, range, range->tombstones + 1, range->acts);
}

/* Returns true if the initial scan of all objects has passed a key, and so will not count it. */
static bool is_passed(const kvi_sweep *s, const kvi_update_item *item)
{
    if (s->first_done || item->space < s->first_space)
        return true;
    return s->walking && s->whole && item->space == s->space &&
           kvi_slice_cmp(kvi_buf_slice(&item->physical), kvi_buf_slice(&s->pager.from)) < 0;
}

static bool was_tombstone(const kvi_sweep *s, const kvi_update_item *item)
{
    kvi_object o;
    bool was;

    kvi_object_init(&o, s->replica->mem);
    was = item->found.len > 0 && kvi_object_decode(&o, kvi_buf_slice(&item->found)) == KV_OK &&
          !kvi_gc_has_value(&o);
    kvi_object_deinit(&o);
    return was;
}

static void count_change(kvi_sweep *s, uint32_t partition, const kvi_update_item *item)
{
    kvi_sweep_range *range = kvi_map_find(&s->ranges, range_id(item->space, partition));

    if (range && item->found.len > item->bytes.len)
        range->freed_bytes += item->found.len - item->bytes.len;
    if (!s->follows || !is_passed(s, item))
        return;
    if (range && range->tombstones > 0 && was_tombstone(s, item))
        set_tombstones(s, range, range->tombstones - 1, range->acts);
    if (!item->drop && !kvi_gc_has_value(&item->object))
        add_tombstone(s, item->space, partition);
}

KVI_NOINLINE static void note_update(kvi_sweep *s, const kvi_update *u)
{
    const kvi_ring *ring = s->replica->cluster->ring;

    for (uint32_t i = 0; i < u->count; i++) {
        const kvi_update_item *item = &u->items[i];
        uint32_t partition;

        if (KVI_LIKELY(!s->follows && item->object.count < 2) || u->write.err || !ring ||
            (!item->changed && !item->drop))
            continue;
        partition = kvi_ring_partition(ring, u->token);
        count_change(s, partition, item);
        kvi_sweep_note(s, item->space, partition, &item->object);
    }
}

static bool is_urgent(const kvi_cluster *c)
{
    uint32_t members = 0;

    if (c->ring && !kvi_ring_target(c->ring))
        (void)kvi_ring_members(c->ring, &members);
    return members == 1 && c->disk_is_half_used && c->disk_is_half_used(c->user);
}

KVI_NOINLINE void kvi_sweep_watch_disk(kvi_sweep *s)
{
    kvi_cluster *c = s->replica->cluster;

    s->watch_ns = c->now_ns + KVI_SWEEP_URGENT_NS;
    if (!is_urgent(c))
        return;
    s->urgent = true;
    s->poll_ns = c->now_ns;
    kvi_timers_invalidate(c);
}

static void sweep_updated(void *user, const kvi_update *u)
{
    kvi_sweep *s = user;

    if (KVI_UNLIKELY(s->replica->cluster->now_ns >= s->watch_ns))
        kvi_sweep_watch_disk(s);
    if (s->follows || u->count > 1 || u->items->object.count > 1)
        note_update(s, u);
}

typedef struct stripping {
    kvi_sweep *sweep;
    kvi_update update;
    uint8_t key[];
} stripping;

static bool strip(const kvi_sweep *s, kvi_object *o)
{
    return kvi_object_strip(o, ripe_ms(s), kvi_cluster_sure_lifetime_ms(s->replica->cluster));
}

static int strip_decide(kvi_update *u)
{
    const stripping *job = u->user;

    u->items[0].changed = strip(job->sweep, &u->items[0].object);
    return KV_OK;
}

static void strip_done(kvi_update *u, int err)
{
    stripping *job = u->user;
    kvi_sweep *s = job->sweep;

    if (err == KV_ECANCELED)
        s->replica->closing = true;
    kvi_update_release(u, s->replica->mem);
    kvi_mem_free(s->replica->mem, job);
    s->updates--;
}

/* Starts the update that strips a key. It needs no sync and no retry: if it fails or is lost, the
 * next scan finds the value again. */
static void begin_stripping(kvi_sweep *s, uint64_t token, kvi_slice key)
{
    const kvi_mem *mem = s->replica->mem;
    stripping *job = kvi_mem_alloc(mem, sizeof *job + key.len);
    kvi_update *u = job ? &job->update : NULL;

    if (!job || kvi_update_init(u, mem, 1)) {
        kvi_mem_free(mem, job);
        return;
    }
    job->sweep = s;
    memcpy(job->key, key.data, key.len);
    u->token = token;
    u->items[0].space = s->space;
    u->items[0].key = kvi_slice_of(job->key, key.len);
    u->durability = KV_MEMORY;
    u->needed = u->shrinks_hints = true;
    u->decide = strip_decide;
    u->done = strip_done;
    u->user = job;
    s->updates++;
    kvi_update_begin(s->replica->updates, u);
}

static void sweep_object(kvi_sweep *s, kvi_object *o, uint64_t token, kvi_slice key, size_t bytes)
{
    const kvi_cluster *c = s->replica->cluster;
    uint32_t partition = kvi_ring_partition(c->ring, token);
    bool sibling = has_siblings(s, s->space, o);
    int64_t expires_ms = first_expires_ms(o);

    if (s->counts && !kvi_gc_has_value(o))
        add_tombstone(s, s->space, partition);
    if (expires_ms > ripe_ms(s) || (!s->held && !sibling)) {
        kvi_sweep_note(s, s->space, partition, o);
    } else if (kvi_cluster_is_strong(c, s->space)) {
        const kvi_sweep_range *range = need_range(s, s->space, partition);

        if (range && range->acts)
            kvi_expiry_add(&s->garbage->expiry, s->space, key, bytes);
        note_expiry(s, s->space, partition, expires_ms, false);
    } else if (strip(s, o)) {
        begin_stripping(s, token, key);
        /* Keep the range due, because the update may fail. */
        note_expiry(s, s->space, partition, expires_ms, sibling);
    } else {
        /* A wrong clock could have caused the expiry, so keep the value and check again later. */
        note_expiry(s, s->space, partition, c->wall_ms, sibling);
    }
}

/* Sweeps the objects of a page. Skips corrupt ones, which are repaired elsewhere. */
static int sweep_page(kvi_sweep *s)
{
    kvi_page page = kvi_pager_page(&s->pager);
    kvi_slice physical, object, key;
    kvi_object o;
    int err = KV_OK;

    kvi_object_init(&o, s->replica->mem);
    while (err != KV_ENOMEM && kvi_page_next(&page, &physical, &object)) {
        uint32_t space;
        uint64_t token;

        s->seen++;
        s->seen_bytes += physical.len + object.len;
        err = kvi_key_parse_data(physical, &space, &token, &key);
        if (!err)
            err = kvi_object_decode(&o, object);
        if (!err)
            sweep_object(s, &o, token, key, object.len);
    }
    kvi_object_deinit(&o);
    return kvi_pager_resume(&s->pager, &page) ? KV_ENOMEM : KV_OK;
}

static void sweep_page_done(kvi_store_scan *scan)
{
    kvi_sweep *s = KVI_CONTAINER_OF(scan, kvi_sweep, pager.scan);
    const kvi_cluster *c = s->replica->cluster;
    int err = scan->err;

    s->reading = false;
    kvi_scan_budget_pay_page(s->replica->cluster, KVI_SCAN_GARBAGE, &s->pager);
    if (err == KV_ECANCELED)
        s->replica->closing = true;
    if (!err && c->ring && !s->replica->closing)
        err = sweep_page(s);
    s->more = err || scan->more; /* a page that has failed is read again */
    s->resume_ns = c->now_ns + (err ? KVI_SWEEP_POLL_NS : 0);
    kvi_pager_free_page(&s->pager);
}

/* Sets the cursor of the initial scan to the partitions from s->partition up to the next one whose
 * Merkle tree is not ready. Marks that partition as `unread`, for a later scan. */
static void next_partitions(kvi_sweep *s)
{
    const kvi_ring *ring = s->replica->cluster->ring;

    s->cursor.first = kvi_ring_first_token(ring, s->partition);
    s->cursor.ended = true;
    while (s->partition >> kvi_ring_bits(ring) == 0) {
        uint32_t partition = s->partition++;
        kvi_sweep_range *range = kvi_gc_scan_is_pending(s->garbage, s->space, partition, false)
                                     ? need_range(s, s->space, partition)
                                     : NULL;

        if (range) {
            range->unread = true;
            return;
        }
        s->cursor.last = kvi_transient_cursor_of(ring, s->space, partition).last;
        s->cursor.ended = false;
    }
}

/* Moves the pager to the next span of the scan. KV_ENOTFOUND: there is none. KV_ENOMEM. */
static int next_span(kvi_sweep *s)
{
    int err;

    while ((err = kvi_transient_next(&s->garbage->index, &s->cursor, &s->pager)) == KV_ENOTFOUND &&
           s->whole && s->partition >> kvi_ring_bits(s->replica->cluster->ring) == 0)
        next_partitions(s);
    s->more = !err;
    return err;
}

/* Begins to scan a range, or the whole keyspace if `range` is NULL. */
static void begin_scan(kvi_sweep *s, uint32_t space, kvi_sweep_range *range)
{
    s->cursor = (kvi_transient_cursor){.space = space, .ended = true};
    kvi_buf_clear(&s->pager.from);
    s->walking = s->pager.scan.around = true;
    s->more = false;
    s->counts = !range || range->unread;
    s->partition = range ? range->partition : 0;
    s->whole = !range;
    s->space = space;
    s->seen = s->seen_bytes = 0;
    if (!range)
        return;
    s->cursor = kvi_transient_cursor_of(s->replica->cluster->ring, space, s->partition);
    if (range->unread)
        set_tombstones(s, range, 0, range->acts);
    range->unread = false;
    /* Reset both times. The scan and concurrent updates set them from the values that remain. */
    range->expires_ms = range->sibling_ms = INT64_MAX;
}

static void end_scan(kvi_sweep *s)
{
    kvi_sweep_range *range = kvi_map_find(&s->ranges, range_id(s->space, s->partition));
    uint64_t now_ns = s->replica->cluster->now_ns;
    bool wasteful;

    s->walking = false;
    if (s->whole)
        s->first_space = s->space + 1;
    if (s->whole || !range)
        return;
    wasteful = kvi_gc_scan_pause(&range->rescan, now_ns, kvi_scan_weight(s->seen, s->seen_bytes),
                                 range->freed_bytes >= s->seen_bytes / KVI_GC_SCAN_WORTH_FACTOR);
    if (s->urgent && !wasteful)
        range->rescan.due_ns = now_ns + KVI_SWEEP_URGENT_NS / 2; /* before the next check */
    range->freed_bytes = 0;
}

static void choose_scan(kvi_sweep *s)
{
    const kvi_cluster *c = s->replica->cluster;
    uint32_t count = kvi_map_count(&s->ranges);

    if (s->held && !s->first_done) {
        const kvi_ring_space *space = kvi_ring_space_from(c->ring, s->first_space);

        s->follows = true;
        if (space) {
            begin_scan(s, space->id, NULL);
            return;
        }
        s->first_done = true;
    }
    for (uint32_t i = 0; i < count; i++) {
        kvi_sweep_range *range = kvi_map_at(&s->ranges, (s->next + i) % count)->value;
        bool ripe = (s->held ? range->expires_ms : range->sibling_ms) <= ripe_ms(s);

        if (!(ripe || (s->held && range->unread)) || !kvi_gc_scan_has_paused(&range->rescan, c) ||
            kvi_gc_scan_is_pending(s->garbage, range->space, range->partition, ripe))
            continue;
        s->next = (s->next + i + 1) % count;
        begin_scan(s, range->space, range);
        return;
    }
}

/* Restarts the first sweep if partitions have moved or were split. The counts are invalid then,
 * because whole ranges of objects arrive and disappear without updates. */
static void follow_owners(kvi_sweep *s)
{
    const kvi_ring *ring = s->replica->cluster->ring;
    uint64_t owners = 1;

    if (s->epoch == kvi_ring_epoch(ring))
        return;
    for (uint32_t p = 0; p < UINT32_C(1) << kvi_ring_bits(ring); p++)
        owners = kvi_mix64(owners ^ kvi_ring_owner(ring, p));
    if (s->epoch != 0 && owners != s->owners) {
        bool split = s->bits != kvi_ring_bits(ring);

        KVI_MAP_EACH_BACK(i, &s->ranges) {
            if (split)
                remove_range(s, kvi_map_at(&s->ranges, i)->value);
            else
                set_tombstones(s, kvi_map_at(&s->ranges, i)->value, 0, false);
        }
        s->walking = s->walking && !s->whole && !split;
        s->follows = s->first_done = false;
        s->first_space = 0;
    }
    s->bits = kvi_ring_bits(ring);
    s->epoch = kvi_ring_epoch(ring);
    s->owners = owners;
}

static uint64_t find_away(const kvi_cluster *c)
{
    uint32_t count;
    const kvi_ring_member *members = kvi_ring_members(c->ring, &count);

    for (uint32_t i = 0; i < count; i++)
        if (!members[i].lost && members[i].node_id != c->self &&
            (members[i].missed || c->dead(c->user, members[i].node_id)))
            return members[i].node_id;
    return 0;
}

static void check_held(kvi_sweep *s)
{
    const kvi_cluster *c = s->replica->cluster;

    s->poll_ns = c->now_ns + KVI_SWEEP_POLL_NS;
    s->away = find_away(c);
    if (!s->away && !kvi_ring_target(c->ring) && s->replica->hints.count == 0 &&
        !(*s->blocked_by && kvi_gc_scan_may_find(s->garbage)))
        s->held_ns = 0;
    else if (s->held_ns == 0)
        s->held_ns = c->now_ns;
    s->urgent = is_urgent(c);
    s->held = s->urgent || (s->held_ns != 0 && c->now_ns - s->held_ns >= KVI_SWEEP_HELD_NS);
    KVI_MAP_EACH_BACK(i, &s->ranges) {
        kvi_sweep_range *range = kvi_map_at(&s->ranges, i)->value;

        if (!kvi_ring_space_of(c->ring, range->space) ||
            (range->tombstones == 0 && range->expires_ms == INT64_MAX && !range->unread &&
             !s->walking))
            remove_range(s, range);
        else if (s->held)
            set_tombstones(s, range, range->tombstones, acts_for(s, range));
    }
}

static uint64_t sweep_due_ns(const void *module)
{
    const kvi_sweep *s = module;
    const kvi_cluster *c = s->replica->cluster;
    uint32_t members = 0;

    if (!c->ring || c->outside || s->replica->closing || s->reading || s->updates > 0)
        return UINT64_MAX;
    if (s->walking)
        return kvi_max_u64(s->resume_ns, kvi_scan_budget_due_ns(c, KVI_SCAN_GARBAGE));
    (void)kvi_ring_members(c->ring, &members);
    if (members > 1 || (s->urgent && !s->first_done) || kvi_map_count(&s->ranges) > 0)
        return s->poll_ns;
    return UINT64_MAX;
}

static void sweep_tick(void *module)
{
    kvi_sweep *s = module;
    kvi_replica *r = s->replica;
    int err;

    follow_owners(s);
    if (r->cluster->now_ns >= s->poll_ns)
        check_held(s);
    if (s->walking && kvi_expiry_is_behind(&s->garbage->expiry)) {
        s->resume_ns = r->cluster->now_ns + KVI_EXPIRY_POLL_NS;
        return;
    }
    if (!s->walking) {
        choose_scan(s);
        return;
    }
    err = s->more ? KV_OK : next_span(s);
    if (err == KV_ENOTFOUND) {
        end_scan(s);
        choose_scan(s);
    } else if (err) {
        s->resume_ns = r->cluster->now_ns + KVI_SWEEP_POLL_NS;
    } else {
        s->reading = true;
        kvi_scan_budget_read(r->cluster, &s->pager, r->effects, KVI_SWEEP_PAGE_KEYS,
                             sweep_page_done);
    }
}

const kvi_timer kvi_sweep_timer = {.due_ns = sweep_due_ns, .run = sweep_tick};
