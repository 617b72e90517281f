/*
 * Finds the keys to collect, and gathers them into batches; see the header for the contract.
 */
#include "cluster/tombstones/gc_scan.h"

#include "cluster/replica/answers/digests.h"
#include "cluster/replica/stored/sum.h"
#include "cluster/ring/preference.h"
#include "cluster/vclock/hlc.h"
#include "system/base/check.h"
#include "system/base/error.h"

static_assert(KVI_GC_GRACE_MS >= KVI_HLC_DRIFT_MAX_MS,
              "what has expired here has expired everywhere");
static_assert(KVI_GC_BATCH_KEYS <= KVI_WIRE_COLLECT_MAX, "a batch is one message");

/* Returns when the last value of o expires or was deleted; INT64_MAX: some value never expires. The
 * result is never before o's last-write-wins timestamp, so that a write after o's removal gets a
 * greater one. Otherwise that write could lose to a copy of o that a crash has left (gc.h, 4). */
static int64_t end_ms(const kvi_object *o)
{
    int64_t last = o->lww ? kvi_hlc_ms(kvi_object_max_stamp(o, NULL)) : 0;

    for (uint32_t i = 0; i < o->count; i++) {
        const kvi_sibling *s = &o->siblings[i];
        int64_t ended = s->flags & KVI_SIBLING_TOMBSTONE ? s->written_ms : s->expires_ms;

        if (!(s->flags & KVI_SIBLING_TOMBSTONE) && s->expires_ms == 0)
            return INT64_MAX;
        last = ended > last ? ended : last;
    }
    return last;
}

static int64_t later(int64_t ms, int64_t by_ms)
{
    return ms > INT64_MAX - by_ms ? INT64_MAX : ms + by_ms;
}

/* Returns when the version vector of o may be pruned; INT64_MAX: there is too little to prune. */
static int64_t prune_ms(const kvi_object *o)
{
    int64_t last = INT64_MIN;

    if (o->seen.count < KVI_GC_PRUNE_ACTORS ||
        kvi_object_count_prunable_actors(o) < KVI_GC_PRUNE_ACTORS ||
        kvi_object_values(o, INT64_MIN) == 0)
        return INT64_MAX;
    for (uint32_t i = 0; i < o->count; i++)
        last = o->siblings[i].written_ms > last ? o->siblings[i].written_ms : last;
    return later(last, KVI_GC_PRUNE_PAUSE_MS);
}

/* Returns when o may be removed or pruned; INT64_MAX: never, unless it changes. Objects of strong
 * keyspaces are never pruned. */
static int64_t ripe_ms(const kvi_gc_scan *g, uint32_t space, const kvi_object *o)
{
    int64_t gone = later(end_ms(o), KVI_GC_GRACE_MS);
    int64_t prune = kvi_cluster_is_strong(g->cluster, space) ? INT64_MAX : prune_ms(o);

    return gone < prune ? gone : prune;
}

bool kvi_gc_is_removable(const kvi_object *o, int64_t wall_ms)
{
    return later(end_ms(o), KVI_GC_GRACE_MS) <= wall_ms;
}

static bool leads(const kvi_gc_scan *g, uint32_t partition)
{
    return kvi_ring_owner(g->cluster->ring, partition) == g->cluster->self;
}

static void note_item(kvi_gc_scan *g, uint32_t partition, const kvi_update_item *item)
{
    int64_t ripe = item->drop ? INT64_MAX : ripe_ms(g, item->space, &item->object);
    kvi_garbage_range *range;

    /* An object with only a Paxos promise is not recorded as garbage: a write usually follows. */
    if (!item->drop && item->object.count == 0 && kvi_cluster_is_strong(g->cluster, item->space))
        return;
    if (item->drop)
        range = kvi_garbage_find(&g->scanner, item->space, partition);
    else
        range = ripe == INT64_MAX ? NULL : kvi_garbage_add(&g->scanner, item->space, partition);
    if (!range)
        return;
    range->ripe_ms = ripe < range->ripe_ms ? ripe : range->ripe_ms;
    range->noted = range->noted || !item->drop;
    if (item->drop) {
        range->gone++;
        kvi_garbage_count(&g->scanner, range, range->tombstones > 0 ? range->tombstones - 1 : 0,
                          true);
    } else if (end_ms(&item->object) <= g->cluster->wall_ms) {
        range->fresh++;
        kvi_garbage_count(&g->scanner, range, range->tombstones + 1, true);
    }
}

/* Returns true if o cannot become garbage without another write. That holds for most objects. */
static bool lasts(const kvi_object *o)
{
    return o->count > 0 && kvi_sibling_live(o->siblings, INT64_MAX) &&
           o->seen.count < KVI_GC_PRUNE_ACTORS;
}

KVI_NOINLINE static void note_items(kvi_gc_scan *g, const kvi_update *u)
{
    const kvi_ring *ring = g->cluster->ring;
    uint32_t partition = ring ? kvi_ring_partition(ring, u->token) : 0;

    if (u->write.err || !ring || !leads(g, partition))
        return;
    for (uint32_t i = 0; i < u->count; i++)
        if (u->items[i].changed || u->items[i].drop)
            note_item(g, partition, &u->items[i]);
}

void kvi_gc_scan_updated(void *user, const kvi_update *u)
{
    if (u->count > 1 || u->items->drop || !lasts(&u->items->object))
        note_items(user, u);
}

void kvi_gc_scan_follow(kvi_gc_scan *g)
{
    const kvi_ring *ring = g->cluster->ring;
    uint64_t led = 1;

    if (!ring || g->epoch == kvi_ring_epoch(ring))
        return;
    for (uint32_t p = 0; p < UINT32_C(1) << kvi_ring_bits(ring); p++)
        led = leads(g, p) ? kvi_mix64(led ^ p) : led;
    if (g->epoch != 0 && led != g->led) {
        kvi_garbage_remove_all(&g->scanner);
        g->scanner.walking = g->first_done = false;
        g->first_space = g->first_partition = 0;
        g->first_ns = g->cluster->now_ns + KVI_GC_SCAN_FIRST_NS;
    }
    g->epoch = kvi_ring_epoch(ring);
    g->led = led;
}

/* Ends the scan of a range. `through` is true if it was completed, false if given up. */
static void end_walk(kvi_gc_scan *g, bool through)
{
    kvi_garbage_scanner *s = &g->scanner;
    kvi_garbage_range *range = kvi_garbage_find(s, s->space, s->partition);
    uint64_t weight = kvi_scan_weight(s->seen, s->seen_bytes), known;
    bool paid_off = kvi_scan_weight(g->taken, g->taken_bytes) * KVI_GC_SCAN_WORTH_FACTOR >= weight;
    bool wasteful;

    s->walking = false;
    if (!range && g->due > 0)
        range = kvi_garbage_add(s, s->space, s->partition);
    if (!range)
        return;
    wasteful = kvi_garbage_pause(&range->rescan, g->cluster->now_ns, weight, paid_off || !through);
    if (through && g->due == 0 && !range->noted && !wasteful) {
        kvi_garbage_remove(s, range);
        return;
    }
    known = g->found + range->fresh;
    if (through)
        kvi_garbage_count(s, range, known > range->gone ? known - range->gone : 0, true);
    if (!through || g->taken > 0) /* scan again, to check that the garbage was removed */
        range->ripe_ms = g->cluster->wall_ms;
    else
        range->ripe_ms = g->ripe_ms < range->ripe_ms ? g->ripe_ms : range->ripe_ms;
}

/* Begins the scan of a range. Returns false if it has nothing to read, or if there is no memory. */
static bool begin_walk(kvi_gc_scan *g, uint32_t space, uint32_t partition)
{
    kvi_garbage_range *range = kvi_garbage_find(&g->scanner, space, partition);
    int err;

    kvi_garbage_begin(&g->scanner, space, partition);
    g->due = g->found = g->taken = g->taken_bytes = 0;
    g->ripe_ms = INT64_MAX;
    /* Count the writes from now on separately, because the scan may have passed their keys. */
    if (range) {
        range->fresh = range->gone = 0;
        range->noted = range->unread = false;
        range->ripe_ms = INT64_MAX;
    }
    err = kvi_garbage_advance(&g->scanner);
    if (err)
        end_walk(g, err == KV_ENOTFOUND);
    return !err;
}

static bool try_range(kvi_garbage_scanner *s, kvi_garbage_range *range)
{
    kvi_gc_scan *g = KVI_CONTAINER_OF(s, kvi_gc_scan, scanner);
    bool ripe = range->ripe_ms <= g->cluster->wall_ms;

    /* A range without garbage is kept only to remember its pause, which has now ended. */
    if (range->ripe_ms == INT64_MAX && !range->unread) {
        kvi_garbage_remove(&g->scanner, range);
        return false;
    }
    return (ripe || range->unread) && (g->item_count == 0 || range->space == g->item_space) &&
           !kvi_garbage_is_pending(s, range->space, range->partition, ripe) &&
           begin_walk(g, range->space, range->partition);
}

static bool choose_first(kvi_gc_scan *g)
{
    const kvi_ring *ring = g->cluster->ring;
    uint32_t partitions = UINT32_C(1) << kvi_ring_bits(ring);
    const kvi_ring_space *next;

    if (g->first_done || g->cluster->now_ns < g->first_ns)
        return false;
    for (; (next = kvi_ring_space_from(ring, g->first_space));
         g->first_space++, g->first_partition = 0) {
        uint32_t space = next->id;
        uint64_t first = 0, last = UINT64_MAX;

        if (space != g->first_space)
            g->first_partition = 0;
        g->first_space = space;
        if (g->first_partition == 0 && !g->index.find(g->index.user, space, &first, &last))
            continue;
        if (g->item_count > 0 && space != g->item_space)
            return false;
        while (g->first_partition < partitions) {
            uint32_t partition = g->first_partition++;

            if (leads(g, partition) && !kvi_garbage_defer(&g->scanner, space, partition) &&
                begin_walk(g, space, partition))
                return true;
        }
    }
    g->first_done = true;
    return false;
}

/* Begins the scan of another range, and returns false if none is due. The initial scan has
 * priority. Each range pauses after a scan, so no batch has a key twice. */
static bool choose(kvi_gc_scan *g)
{
    if (g->item_count > 0 && kvi_preference_is_bounded(g->cluster->ring))
        return false; /* a batch has one partition, because others may be on other members */
    return choose_first(g) || kvi_garbage_choose(&g->scanner);
}

static bool is_full(const kvi_gc_scan *g)
{
    return g->item_count >= KVI_GC_BATCH_KEYS || g->items.len >= g->batch_bytes ||
           g->object_bytes >= KVI_GC_BATCH_OBJECT_BYTES;
}

static int take(kvi_gc_scan *g, const kvi_garbage_object *found, bool prune)
{
    kvi_wire_digest digest = {.key = found->key, .bytes = prune ? 0 : found->bytes.len};
    int err;

    digest.digest =
        kvi_sum_of(kvi_digests_seed(g->cluster->ring), found->physical, found->bytes).low;
    err = kvi_wire_digests_put(&g->items, &digest);
    if (err)
        return err;
    g->item_space = g->scanner.space;
    g->object_bytes += found->bytes.len;
    g->item_count++;
    g->taken++;
    g->scanner.stop = is_full(g);
    return KV_OK;
}

static int check_object(kvi_garbage_scanner *s, kvi_garbage_object *found)
{
    kvi_gc_scan *g = KVI_CONTAINER_OF(s, kvi_gc_scan, scanner);
    const kvi_object *o = &found->object;
    int64_t ripe = ripe_ms(g, s->space, o);

    if (o->count > 1 && g->found_siblings)
        g->found_siblings(g, o);
    g->due += ripe != INT64_MAX;
    g->taken_bytes += ripe <= g->cluster->wall_ms ? found->bytes.len : 0;
    g->found += end_ms(o) <= g->cluster->wall_ms;
    if (ripe <= g->cluster->wall_ms && kvi_cluster_is_strong(g->cluster, s->space) &&
        kvi_gc_has_value(o)) {
        kvi_expiry_add(&g->expiry, s->space, found->key, found->bytes.len);
        g->taken++;
    } else if (ripe <= g->cluster->wall_ms) {
        return take(g, found, !kvi_gc_is_removable(o, g->cluster->wall_ms));
    }
    g->ripe_ms = ripe < g->ripe_ms ? ripe : g->ripe_ms;
    return KV_OK;
}

static void go_on(kvi_gc_scan *g)
{
    if (!is_full(g) && kvi_garbage_awaits_expiry(&g->scanner))
        return;
    if (is_full(g) || !(g->scanner.walking || choose(g))) {
        g->gathering = false;
        g->gathered(g);
    } else if (g->cluster->now_ns >= kvi_gc_scan_deadline(g)) {
        kvi_garbage_read(&g->scanner);
    }
}

static void page_done(kvi_garbage_scanner *s, int err)
{
    kvi_gc_scan *g = KVI_CONTAINER_OF(s, kvi_gc_scan, scanner);

    if (!err)
        err = kvi_garbage_advance(s);
    if (err)
        end_walk(g, err == KV_ENOTFOUND);
    if (err == KV_ECANCELED) { /* the store is closing */
        g->gathering = false;
        g->item_count = 0;
        g->gathered(g);
        return;
    }
    go_on(g);
}

void kvi_gc_scan_init(kvi_gc_scan *g, kvi_replica *r)
{
    static const kvi_garbage_action collect = {.page_keys = KVI_GC_SCAN_PAGE_KEYS,
                                               .try_range = try_range,
                                               .visit = check_object,
                                               .page_done = page_done};

    *g = (kvi_gc_scan){.cluster = r->cluster,
                       .first_ns = r->cluster->now_ns + KVI_GC_SCAN_FIRST_NS,
                       .batch_bytes = KVI_GC_BATCH_BYTES};
    if (r->budget > 0)
        g->batch_bytes = kvi_min_size(g->batch_bytes, r->budget / KVI_GC_BATCH_DIVISOR);
    kvi_garbage_init(&g->scanner, r, &collect, &g->index, &g->expiry);
    kvi_expiry_init(&g->expiry, r);
    kvi_buf_init(&g->items, r->mem);
}

void kvi_gc_scan_deinit(kvi_gc_scan *g)
{
    kvi_garbage_deinit(&g->scanner);
    kvi_buf_deinit(&g->items);
}

bool kvi_gc_scan_gather(kvi_gc_scan *g)
{
    KVI_ASSERT(!g->gathering && g->cluster->ring);
    kvi_buf_clear(&g->items);
    g->object_bytes = 0;
    g->item_count = 0;
    if (!g->scanner.walking && !choose(g))
        return false;
    g->gathering = true;
    go_on(g);
    return true;
}

void kvi_gc_scan_postpone(kvi_gc_scan *g)
{
    KVI_ASSERT(!g->gathering);
    if (g->scanner.walking)
        end_walk(g, false);
}

void kvi_gc_scan_tick(kvi_gc_scan *g)
{
    if (g->cluster->now_ns >= kvi_gc_scan_deadline(g))
        go_on(g);
}

uint64_t kvi_gc_scan_deadline(const kvi_gc_scan *g)
{
    return g->gathering && !g->scanner.reading ? kvi_garbage_due_ns(&g->scanner) : UINT64_MAX;
}
