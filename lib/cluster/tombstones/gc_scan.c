/*
 * Records which ranges have garbage, and scans them; see the header for the contract.
 */
#include "cluster/tombstones/gc_scan.h"

#include "cluster/port/timer.h"
#include "cluster/replica/answers/digests.h"
#include "cluster/replica/stored/key.h"
#include "cluster/replica/stored/sum.h"
#include "cluster/ring/preference.h"
#include "cluster/vclock/hlc.h"
#include "system/base/check.h"
#include "system/base/error.h"

/* After a scan that has found little garbage, the pause is multiplied by 1 + its cost
 * (kvi_scan_weight()) / PAUSE_WEIGHT, up to a day. */
#define PAUSE_WEIGHT 4096u

static_assert(KVI_GC_GRACE_MS >= KVI_HLC_DRIFT_MAX_MS,
              "what has expired here has expired everywhere");
static_assert(KVI_GC_BATCH_KEYS <= KVI_WIRE_COLLECT_MAX, "a batch is one message");

void kvi_gc_scan_init(kvi_gc_scan *g, const kvi_mem *mem, kvi_effects *effects,
                      kvi_cluster *cluster, size_t budget)
{
    memset(g, 0, sizeof *g);
    g->batch_bytes = KVI_GC_BATCH_BYTES;
    if (budget > 0)
        g->batch_bytes = kvi_min_size(g->batch_bytes, budget / KVI_GC_BATCH_DIVISOR);
    g->mem = mem;
    g->effects = effects;
    g->cluster = cluster;
    g->first_ns = cluster->now_ns + KVI_GC_SCAN_FIRST_NS;
    kvi_map_init(&g->ranges, mem);
    kvi_pager_init(&g->pager, mem);
    kvi_buf_init(&g->items, mem);
}

void kvi_gc_scan_deinit(kvi_gc_scan *g)
{
    KVI_ASSERT(!g->scanning);
    KVI_MAP_EACH(i, &g->ranges)
        kvi_mem_free(g->mem, kvi_map_at(&g->ranges, i)->value);
    kvi_map_deinit(&g->ranges);
    kvi_pager_deinit(&g->pager);
    kvi_buf_deinit(&g->items);
}

/* Returns when the last value of o expires or was deleted; INT64_MAX: some value never expires. The
 * result is never before o's last-write-wins stamp, so that writes after the removal get a greater
 * stamp. Otherwise a copy of o that a crash has left on some member could win (gc.h, 4). */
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

static uint64_t id_of(uint32_t space, uint32_t partition)
{
    return (uint64_t)space << 32 | partition;
}

static kvi_gc_scan_range *range_of(const kvi_gc_scan *g, uint32_t space, uint32_t partition)
{
    return kvi_map_find(&g->ranges, id_of(space, partition));
}

/* Finds or adds a range. Returns NULL if there is no memory; its garbage is then found only after
 * the node restarts. */
static kvi_gc_scan_range *add_range(kvi_gc_scan *g, uint32_t space, uint32_t partition)
{
    kvi_gc_scan_range *range = range_of(g, space, partition);

    if (range)
        return range;
    range = kvi_mem_zalloc(g->mem, 1, sizeof *range);
    if (!range)
        return NULL;
    *range = (kvi_gc_scan_range){.space = space, .partition = partition, .ripe_ms = INT64_MAX};
    if (kvi_map_insert(&g->ranges, id_of(space, partition), range)) {
        kvi_mem_free(g->mem, range);
        return NULL;
    }
    kvi_timers_invalidate(g->cluster);
    return range;
}

static void set_count(kvi_gc_scan *g, kvi_gc_scan_range *range, uint64_t count)
{
    g->count += count - range->count;
    range->count = count;
}

static bool leads(const kvi_gc_scan *g, uint32_t partition)
{
    return kvi_ring_owner(g->cluster->ring, partition) == g->cluster->self;
}

static void note_item(kvi_gc_scan *g, uint32_t partition, const kvi_update_item *item)
{
    int64_t ripe = item->drop ? INT64_MAX : ripe_ms(g, item->space, &item->object);
    kvi_gc_scan_range *range;

    if (!item->drop && item->object.count == 0 && kvi_cluster_is_strong(g->cluster, item->space))
        return; /* only a Paxos promise is stored; it is no garbage if a write follows, as usual */
    if (item->drop)
        range = range_of(g, item->space, partition);
    else
        range = ripe == INT64_MAX ? NULL : add_range(g, item->space, partition);
    if (!range)
        return;
    range->ripe_ms = ripe < range->ripe_ms ? ripe : range->ripe_ms;
    range->noted = range->noted || !item->drop;
    if (item->drop) {
        range->gone++;
        set_count(g, range, range->count > 0 ? range->count - 1 : 0);
    } else if (end_ms(&item->object) <= g->cluster->wall_ms) {
        range->fresh++;
        set_count(g, range, range->count + 1);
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

static void forget(kvi_gc_scan *g)
{
    KVI_MAP_EACH_BACK(i, &g->ranges) {
        kvi_gc_scan_range *range = kvi_map_at(&g->ranges, i)->value;

        kvi_map_remove(&g->ranges, id_of(range->space, range->partition));
        kvi_mem_free(g->mem, range);
    }
    g->count = 0;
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
        forget(g);
        g->walking = g->first_done = false;
        g->first_space = g->first_partition = 0;
        g->first_ns = g->cluster->now_ns + KVI_GC_SCAN_FIRST_NS;
    }
    g->epoch = kvi_ring_epoch(ring);
    g->led = led;
}

static void end_walk(kvi_gc_scan *g, bool through);

/* Begins the scan of a range. Returns false if it has nothing to read, or if there is no memory. */
static bool begin_walk(kvi_gc_scan *g, uint32_t space, uint32_t partition)
{
    kvi_gc_scan_range *range = range_of(g, space, partition);
    int err;

    g->cursor = kvi_transient_cursor_of(g->cluster->ring, space, partition);
    g->space = space;
    g->partition = partition;
    g->seen = g->due = g->found = g->taken = g->seen_bytes = g->taken_bytes = 0;
    g->ripe_ms = INT64_MAX;
    g->walking = true;
    /* Count changes from now on, because they may be in a part that the scan has passed. */
    if (range) {
        range->fresh = range->gone = 0;
        range->noted = range->unread = false;
        range->ripe_ms = INT64_MAX;
    }
    err = kvi_transient_next(&g->index, &g->cursor, &g->pager);
    if (err)
        end_walk(g, err == KV_ENOTFOUND);
    return !err;
}

bool kvi_gc_scan_is_pending(const kvi_gc_scan *g, uint32_t space, uint32_t partition, bool ripe)
{
    uint64_t token = kvi_ring_first_token(g->cluster->ring, partition);

    return g->index.is_pending(g->index.user, space, token,
                               ripe || kvi_cluster_refuses_puts(g->cluster));
}

static void remove_range(kvi_gc_scan *g, kvi_gc_scan_range *range)
{
    set_count(g, range, 0);
    kvi_map_remove(&g->ranges, id_of(range->space, range->partition));
    kvi_mem_free(g->mem, range);
}

/* Begins the scan of a range if that is due, and returns true if it has begun. May free the range
 * if it returns false. */
static bool try_range(kvi_gc_scan *g, kvi_gc_scan_range *range)
{
    bool ripe = range->ripe_ms <= g->cluster->wall_ms;

    if (!kvi_gc_scan_has_paused(&range->rescan, g->cluster))
        return false;
    /* The range has no garbage, and was kept only until its pause had ended. */
    if (range->ripe_ms == INT64_MAX && !range->unread) {
        remove_range(g, range);
        return false;
    }
    return (ripe || range->unread) && (g->item_count == 0 || range->space == g->item_space) &&
           !kvi_gc_scan_is_pending(g, range->space, range->partition, ripe) &&
           begin_walk(g, range->space, range->partition);
}

/* Begins the scan of the next range that is due, round-robin. Returns false if there is none. It
 * iterates backwards, because the map moves its last range into the slot of a removed one. */
static bool choose_range(kvi_gc_scan *g)
{
    for (uint32_t left = kvi_map_count(&g->ranges); left > 0; left--) {
        uint32_t count = kvi_map_count(&g->ranges);

        g->last = (g->last > 0 && g->last <= count ? g->last : count) - 1;
        if (try_range(g, kvi_map_at(&g->ranges, g->last)->value))
            return true;
    }
    return false;
}

/* Begins the first scan of a partition, or postpones it until the partition's tree is ready. */
static bool begin_first_walk(kvi_gc_scan *g, uint32_t space, uint32_t partition)
{
    kvi_gc_scan_range *range =
        kvi_gc_scan_is_pending(g, space, partition, false) ? add_range(g, space, partition) : NULL;

    if (range)
        range->unread = true;
    return !range && begin_walk(g, space, partition);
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

            if (leads(g, partition) && begin_first_walk(g, space, partition))
                return true;
        }
    }
    g->first_done = true;
    return false;
}

/* Begins the scan of another range, and returns false if none is due. The first scan after a start
 * has priority. Each range pauses after a scan, so no batch has a key twice. */
static bool choose(kvi_gc_scan *g)
{
    if (g->item_count > 0 && kvi_preference_is_bounded(g->cluster->ring))
        return false; /* the next partition may be stored on other members */
    return choose_first(g) || choose_range(g);
}

static bool is_full(const kvi_gc_scan *g)
{
    return g->item_count >= KVI_GC_BATCH_KEYS || g->items.len >= g->batch_bytes ||
           g->object_bytes >= KVI_GC_BATCH_OBJECT_BYTES;
}

static int take(kvi_gc_scan *g, kvi_slice physical, kvi_slice key, kvi_slice object, bool prune)
{
    kvi_wire_digest digest = {.key = key, .bytes = prune ? 0 : object.len};
    int err;

    digest.digest = kvi_sum_of(kvi_digests_seed(g->cluster->ring), physical, object).low;
    err = kvi_wire_digests_put(&g->items, &digest);
    if (err)
        return err;
    g->item_space = g->space;
    g->object_bytes += object.len;
    g->item_count++;
    g->taken++;
    return KV_OK;
}

static int check_object(kvi_gc_scan *g, kvi_object *o, kvi_slice physical, kvi_slice object)
{
    kvi_slice key;
    uint32_t space;
    uint64_t token;
    int64_t ripe;
    int err = kvi_key_parse_data(physical, &space, &token, &key);

    if (!err)
        err = kvi_object_decode(o, object);
    if (err)
        return err;
    g->seen++;
    g->seen_bytes += object.len;
    if (o->count > 1 && g->found_siblings)
        g->found_siblings(g, o);
    ripe = ripe_ms(g, space, o);
    g->due += ripe != INT64_MAX;
    g->taken_bytes += ripe <= g->cluster->wall_ms ? object.len : 0;
    g->found += end_ms(o) <= g->cluster->wall_ms;
    if (ripe <= g->cluster->wall_ms && kvi_cluster_is_strong(g->cluster, space) &&
        kvi_gc_has_value(o)) {
        kvi_expiry_add(&g->expiry, space, key, object.len);
        g->taken++;
    } else if (ripe <= g->cluster->wall_ms) {
        return take(g, physical, key, object, !kvi_gc_is_removable(o, g->cluster->wall_ms));
    }
    g->ripe_ms = ripe < g->ripe_ms ? ripe : g->ripe_ms;
    return KV_OK;
}

static int check_page(kvi_gc_scan *g, bool *more)
{
    kvi_slice physical, object;
    kvi_object o;
    kvi_page page;
    int err = KV_OK;

    kvi_object_init(&o, g->mem);
    page = kvi_pager_page(&g->pager);
    while (!err && !is_full(g) && kvi_page_next(&page, &physical, &object)) {
        err = check_object(g, &o, physical, object);
        if (err == KV_ECORRUPT) /* a corrupt object is not garbage; it is repaired elsewhere */
            err = KV_OK;
    }
    kvi_object_deinit(&o);
    *more = g->pager.scan.more || page.left > 0;
    return err ? err : kvi_pager_resume(&g->pager, &page);
}

bool kvi_gc_scan_pause(kvi_retry *rescan, uint64_t now_ns, uint64_t weight, bool paid_off)
{
    bool wasteful = weight > KVI_GC_SCAN_PAGE_KEYS && !paid_off;
    uint64_t scale = kvi_min_u64(1 + weight / PAUSE_WEIGHT, KVI_DAY_NS / KVI_GC_SCAN_PAUSE_MAX_NS);
    const kvi_backoff pauses = {.first_ns = KVI_GC_SCAN_PAUSE_NS,
                                .max_ns = KVI_GC_SCAN_PAUSE_MAX_NS};

    if (!wasteful)
        kvi_retry_reset(rescan);
    kvi_retry_tried(rescan, pauses, now_ns);
    if (wasteful)
        rescan->due_ns = now_ns + scale * rescan->pause_ns;
    return wasteful;
}

bool kvi_gc_scan_has_paused(const kvi_retry *rescan, const kvi_cluster *c)
{
    return kvi_retry_is_due(rescan, c->now_ns) ||
           (c->now_ns >= rescan->sent_ns + rescan->pause_ns && kvi_cluster_refuses_puts(c));
}

/* Ends the scan of a range. `through` is true if it was completed, false if given up. */
static void end_walk(kvi_gc_scan *g, bool through)
{
    kvi_gc_scan_range *range = range_of(g, g->space, g->partition);
    uint64_t weight = kvi_scan_weight(g->seen, g->seen_bytes), known;
    bool paid_off = kvi_scan_weight(g->taken, g->taken_bytes) * KVI_GC_SCAN_WORTH_FACTOR >= weight;
    bool wasteful;

    g->walking = false;
    if (!range && g->due > 0)
        range = add_range(g, g->space, g->partition);
    if (!range)
        return;
    wasteful = kvi_gc_scan_pause(&range->rescan, g->cluster->now_ns, weight, paid_off || !through);
    if (through && g->due == 0 && !range->noted && !wasteful) {
        remove_range(g, range);
        return;
    }
    known = g->found + range->fresh;
    if (through)
        set_count(g, range, known > range->gone ? known - range->gone : 0);
    if (!through || g->taken > 0) /* scan again, to check that the garbage was removed */
        range->ripe_ms = g->cluster->wall_ms;
    else
        range->ripe_ms = g->ripe_ms < range->ripe_ms ? g->ripe_ms : range->ripe_ms;
}

static void next_page(kvi_gc_scan *g);

static void go_on(kvi_gc_scan *g)
{
    if (!is_full(g) && kvi_expiry_is_behind(&g->expiry)) {
        g->resume_ns = g->cluster->now_ns + KVI_EXPIRY_POLL_NS;
        return;
    }
    if (!is_full(g) && (g->walking || choose(g))) {
        next_page(g);
        return;
    }
    g->gathering = false;
    g->gathered(g);
}

static void page_done(kvi_store_scan *scan)
{
    kvi_gc_scan *g = KVI_CONTAINER_OF(scan, kvi_gc_scan, pager.scan);
    bool more = false;
    int err = scan->err;

    g->scanning = false;
    kvi_scan_budget_pay_page(g->cluster, KVI_SCAN_GARBAGE, &g->pager);
    if (!err)
        err = check_page(g, &more);
    if (!err && !more)
        err = kvi_transient_next(&g->index, &g->cursor, &g->pager);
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

static void next_page(kvi_gc_scan *g)
{
    if (g->cluster->now_ns < kvi_gc_scan_deadline(g))
        return;
    g->scanning = true;
    kvi_scan_budget_read(g->cluster, &g->pager, g->effects, KVI_GC_SCAN_PAGE_KEYS, page_done);
}

bool kvi_gc_scan_gather(kvi_gc_scan *g)
{
    KVI_ASSERT(!g->gathering && g->cluster->ring);
    kvi_buf_clear(&g->items);
    g->object_bytes = 0;
    g->item_count = 0;
    if (!g->walking && !choose(g))
        return false;
    g->gathering = true;
    go_on(g);
    return true;
}

void kvi_gc_scan_postpone(kvi_gc_scan *g)
{
    KVI_ASSERT(!g->gathering);
    if (g->walking)
        end_walk(g, false);
}

void kvi_gc_scan_tick(kvi_gc_scan *g)
{
    if (g->cluster->now_ns >= kvi_gc_scan_deadline(g))
        go_on(g);
}

uint64_t kvi_gc_scan_deadline(const kvi_gc_scan *g)
{
    if (!g->gathering || g->scanning)
        return UINT64_MAX;
    return kvi_max_u64(g->resume_ns, kvi_scan_budget_due_ns(g->cluster, KVI_SCAN_GARBAGE));
}
