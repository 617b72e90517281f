/*
 * Strips expired values, and counts tombstones; see the header for the contract.
 */
#include "cluster/tombstones/sweep.h"

#include "system/base/check.h"
#include "system/base/error.h"

/* Returns true if the sweep runs, and this node is the first reachable primary of a range. */
static bool acts_for(kvi_garbage_scanner *scanner, const kvi_garbage_range *range)
{
    const kvi_sweep *s = KVI_CONTAINER_OF(scanner, kvi_sweep, scanner);
    const kvi_cluster *c = s->replica->cluster;
    const kvi_ring_space *space = kvi_ring_space_of(c->ring, range->space);
    uint64_t nodes[KVI_RING_N_MAX];
    unsigned primaries = 0;

    if (space && s->held)
        primaries = kvi_ring_primaries(c->ring, range->partition, space->placement, nodes);
    for (unsigned i = 0; i < primaries; i++)
        if (nodes[i] == c->self || c->reachable(c->user, nodes[i]))
            return nodes[i] == c->self;
    return false;
}

/* Returns the cutoff time: a value that has expired by then may be stripped now. */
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
    kvi_garbage_range *range =
        ms < INT64_MAX ? kvi_garbage_add(&s->scanner, space, partition) : NULL;

    if (range && ms < range->ripe_ms)
        range->ripe_ms = ms;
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
    kvi_garbage_range *range = kvi_garbage_add(&s->scanner, space, partition);

    if (range)
        kvi_garbage_count(&s->scanner, range, range->tombstones + 1, range->acts);
}

/* Returns true if the initial scan has passed a key, and so will not count its tombstone. */
static bool is_passed(const kvi_sweep *s, const kvi_update_item *item)
{
    if (s->first_done || item->space < s->first_space)
        return true;
    return s->scanner.walking && s->whole && item->space == s->scanner.space &&
           kvi_slice_cmp(kvi_buf_slice(&item->physical), kvi_buf_slice(&s->scanner.pager.from)) < 0;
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
    kvi_garbage_range *range = kvi_garbage_find(&s->scanner, item->space, partition);

    if (range && item->found.len > item->bytes.len)
        range->freed_bytes += item->found.len - item->bytes.len;
    if (!s->follows || !is_passed(s, item))
        return;
    if (range && range->tombstones > 0 && was_tombstone(s, item))
        kvi_garbage_count(&s->scanner, range, range->tombstones - 1, range->acts);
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
    u->items[0].space = s->scanner.space;
    u->items[0].key = kvi_slice_of(job->key, key.len);
    u->durability = KV_MEMORY;
    u->needed = u->shrinks_hints = true;
    u->decide = strip_decide;
    u->done = strip_done;
    u->user = job;
    s->updates++;
    kvi_update_begin(s->replica->updates, u);
}

static int sweep_object(kvi_garbage_scanner *scanner, kvi_garbage_object *found)
{
    kvi_sweep *s = KVI_CONTAINER_OF(scanner, kvi_sweep, scanner);
    const kvi_cluster *c = s->replica->cluster;
    kvi_object *o = &found->object;
    uint32_t space = scanner->space, partition = kvi_ring_partition(c->ring, found->token);
    bool sibling = has_siblings(s, space, o);
    int64_t expires_ms = first_expires_ms(o);

    scanner->seen_bytes += found->physical.len; /* the cost of a sweep includes the keys */
    if (s->counts && !kvi_gc_has_value(o))
        add_tombstone(s, space, partition);
    if (expires_ms > ripe_ms(s) || (!s->held && !sibling)) {
        kvi_sweep_note(s, space, partition, o);
    } else if (kvi_cluster_is_strong(c, space)) {
        const kvi_garbage_range *range = kvi_garbage_add(&s->scanner, space, partition);

        if (range && range->acts)
            kvi_expiry_add(scanner->expiry, space, found->key, found->bytes.len);
        note_expiry(s, space, partition, expires_ms, false);
    } else if (strip(s, o)) {
        begin_stripping(s, found->token, found->key);
        /* Keep the range due for a scan, because the update that strips the value may fail. */
        note_expiry(s, space, partition, expires_ms, sibling);
    } else {
        /* A wrong clock could have caused the expiry, so keep the value and check again later. */
        note_expiry(s, space, partition, c->wall_ms, sibling);
    }
    return KV_OK;
}

static void page_done(kvi_garbage_scanner *scanner, int err)
{
    /* After an error, the scan continues from the same place at the next poll. */
    scanner->resume_ns = scanner->replica->cluster->now_ns + (err ? KVI_SWEEP_POLL_NS : 0);
    kvi_pager_free_page(&scanner->pager);
}

/* Extends the initial scan to the partitions from scanner->partition up to the next one whose
 * Merkle tree is not ready. Marks that partition as `unread`, for a later scan. */
static void next_partitions(kvi_garbage_scanner *scanner)
{
    const kvi_ring *ring = scanner->replica->cluster->ring;

    scanner->first_token = kvi_ring_first_token(ring, scanner->partition);
    scanner->ended = true;
    while (scanner->partition >> kvi_ring_bits(ring) == 0) {
        uint32_t partition = scanner->partition++;

        if (kvi_garbage_defer(scanner, scanner->space, partition))
            return;
        scanner->last_token =
            kvi_ring_first_token(ring, partition) | UINT64_MAX >> kvi_ring_bits(ring);
        scanner->ended = false;
    }
}

/* Finds the span of tokens that the next page is in. KV_ENOTFOUND: there is none. KV_ENOMEM. */
static int next_span(kvi_sweep *s)
{
    int err;

    while ((err = kvi_garbage_advance(&s->scanner)) == KV_ENOTFOUND && s->whole &&
           s->scanner.partition >> kvi_ring_bits(s->replica->cluster->ring) == 0)
        next_partitions(&s->scanner);
    return err;
}

/* Begins the initial scan of a keyspace. next_span() chooses its partitions. */
static void begin_whole(kvi_sweep *s, uint32_t space)
{
    kvi_garbage_begin(&s->scanner, space, 0);
    kvi_buf_clear(&s->scanner.pager.from);
    s->scanner.ended = s->whole = s->counts = true;
}

static bool try_range(kvi_garbage_scanner *scanner, kvi_garbage_range *range)
{
    kvi_sweep *s = KVI_CONTAINER_OF(scanner, kvi_sweep, scanner);
    bool ripe = (s->held ? range->ripe_ms : range->sibling_ms) <= ripe_ms(s);

    if (!(ripe || (s->held && range->unread)) ||
        kvi_garbage_is_pending(scanner, range->space, range->partition, ripe))
        return false;
    kvi_garbage_begin(scanner, range->space, range->partition);
    s->whole = false;
    s->counts = range->unread;
    if (range->unread)
        kvi_garbage_count(scanner, range, 0, range->acts);
    range->unread = false;
    /* The scan and concurrent updates set the expiry times again, from the values that remain. */
    range->ripe_ms = range->sibling_ms = INT64_MAX;
    return true;
}

static void end_scan(kvi_sweep *s)
{
    kvi_garbage_range *range =
        kvi_garbage_find(&s->scanner, s->scanner.space, s->scanner.partition);
    uint64_t now_ns = s->replica->cluster->now_ns;
    bool wasteful;

    s->scanner.walking = false;
    if (s->whole)
        s->first_space = s->scanner.space + 1;
    if (s->whole || !range)
        return;
    wasteful = kvi_garbage_pause(
        &range->rescan, now_ns, kvi_scan_weight(s->scanner.seen, s->scanner.seen_bytes),
        range->freed_bytes >= s->scanner.seen_bytes / KVI_GC_SCAN_WORTH_FACTOR);
    if (s->urgent && !wasteful)
        range->rescan.due_ns = now_ns + KVI_SWEEP_URGENT_NS / 2; /* ends before the next poll */
    range->freed_bytes = 0;
}

static void choose_scan(kvi_sweep *s)
{
    const kvi_cluster *c = s->replica->cluster;

    if (s->held && !s->first_done) {
        const kvi_ring_space *space = kvi_ring_space_from(c->ring, s->first_space);

        s->follows = true;
        if (space) {
            begin_whole(s, space->id);
            return;
        }
        s->first_done = true;
    }
    (void)kvi_garbage_choose(&s->scanner);
}

/* Restarts the initial scan if partitions have moved or were split. The counts of tombstones are
 * invalid then, because whole ranges of objects arrive and disappear without updates. */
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

        if (split)
            kvi_garbage_remove_all(&s->scanner);
        KVI_MAP_EACH(i, &s->scanner.ranges)
            kvi_garbage_count(&s->scanner, kvi_map_at(&s->scanner.ranges, i)->value, 0, false);
        s->scanner.walking = s->scanner.walking && !s->whole && !split;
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
    KVI_MAP_EACH_BACK(i, &s->scanner.ranges) {
        kvi_garbage_range *range = kvi_map_at(&s->scanner.ranges, i)->value;

        if (!kvi_ring_space_of(c->ring, range->space) ||
            (range->tombstones == 0 && range->ripe_ms == INT64_MAX && !range->unread &&
             !s->scanner.walking))
            kvi_garbage_remove(&s->scanner, range);
        else if (s->held)
            kvi_garbage_count(&s->scanner, range, range->tombstones, acts_for(&s->scanner, range));
    }
}

static uint64_t sweep_due_ns(const void *module)
{
    const kvi_sweep *s = module;
    const kvi_cluster *c = s->replica->cluster;
    uint32_t members = 0;

    if (!c->ring || c->outside || s->replica->closing || s->scanner.reading || s->updates > 0)
        return UINT64_MAX;
    if (s->scanner.walking)
        return kvi_garbage_due_ns(&s->scanner);
    (void)kvi_ring_members(c->ring, &members);
    if (members > 1 || (s->urgent && !s->first_done) || kvi_map_count(&s->scanner.ranges) > 0)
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
    if (!s->scanner.walking) {
        choose_scan(s);
        return;
    }
    if (kvi_garbage_awaits_expiry(&s->scanner))
        return;
    err = next_span(s);
    if (err == KV_ENOTFOUND) {
        end_scan(s);
        choose_scan(s);
    } else if (err) {
        s->scanner.resume_ns = r->cluster->now_ns + KVI_SWEEP_POLL_NS;
    } else {
        kvi_garbage_read(&s->scanner);
    }
}

const kvi_timer kvi_sweep_timer = {.due_ns = sweep_due_ns, .run = sweep_tick};

void kvi_sweep_init(kvi_sweep *s, kvi_replica *r, kvi_gc_scan *garbage, const uint64_t *blocked_by)
{
    static const kvi_garbage_action sweep = {.page_keys = KVI_SWEEP_PAGE_KEYS,
                                             .acts = acts_for,
                                             .try_range = try_range,
                                             .visit = sweep_object,
                                             .page_done = page_done};

    *s = (kvi_sweep){.replica = r,
                     .garbage = garbage,
                     .blocked_by = blocked_by,
                     .poll_ns = r->cluster->now_ns + KVI_SWEEP_POLL_NS};
    kvi_garbage_init(&s->scanner, r, &sweep, &garbage->index, &garbage->expiry);
    s->scanner.pager.scan.around = true;
    kvi_updates_listen(r->updates, sweep_updated, s);
}

void kvi_sweep_deinit(kvi_sweep *s)
{
    KVI_ASSERT(s->updates == 0);
    kvi_garbage_deinit(&s->scanner);
}
