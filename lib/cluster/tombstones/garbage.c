/*
 * Keeps the ranges that have garbage, and reads their objects; see the header for the contract.
 */
#include "cluster/tombstones/garbage.h"

#include "cluster/port/timer.h"
#include "cluster/replica/stored/key.h"

/* After a scan that has found little garbage, the pause is multiplied by 1 + its cost
 * (kvi_scan_weight()) / PAUSE_WEIGHT, up to a day. */
#define PAUSE_WEIGHT 4096u

void kvi_garbage_init(kvi_garbage_scanner *s, kvi_replica *r, const kvi_garbage_action *action,
                      const kvi_transient_index *index, kvi_expiry *expiry)
{
    *s = (kvi_garbage_scanner){.replica = r, .action = action, .index = index, .expiry = expiry};
    kvi_map_init(&s->ranges, r->mem);
    kvi_pager_init(&s->pager, r->mem);
}

void kvi_garbage_deinit(kvi_garbage_scanner *s)
{
    KVI_ASSERT(!s->reading);
    kvi_garbage_remove_all(s);
    kvi_map_deinit(&s->ranges);
    kvi_pager_deinit(&s->pager);
}

static uint64_t id_of(uint32_t space, uint32_t partition)
{
    return (uint64_t)space << 32 | partition;
}

kvi_garbage_range *kvi_garbage_find(const kvi_garbage_scanner *s, uint32_t space,
                                    uint32_t partition)
{
    return kvi_map_find(&s->ranges, id_of(space, partition));
}

kvi_garbage_range *kvi_garbage_add(kvi_garbage_scanner *s, uint32_t space, uint32_t partition)
{
    kvi_garbage_range *range = kvi_garbage_find(s, space, partition);

    if (range)
        return range;
    range = kvi_mem_alloc(s->replica->mem, sizeof *range);
    if (!range || kvi_map_insert(&s->ranges, id_of(space, partition), range)) {
        kvi_mem_free(s->replica->mem, range);
        return NULL;
    }
    *range = (kvi_garbage_range){
        .space = space, .partition = partition, .ripe_ms = INT64_MAX, .sibling_ms = INT64_MAX};
    range->acts = !s->action->acts || s->action->acts(s, range);
    kvi_timers_invalidate(s->replica->cluster);
    return range;
}

void kvi_garbage_count(kvi_garbage_scanner *s, kvi_garbage_range *range, uint64_t tombstones,
                       bool acts)
{
    s->tombstones += (acts ? tombstones : 0) - (range->acts ? range->tombstones : 0);
    range->tombstones = tombstones;
    range->acts = acts;
}

void kvi_garbage_remove(kvi_garbage_scanner *s, kvi_garbage_range *range)
{
    kvi_garbage_count(s, range, 0, false);
    (void)kvi_map_remove(&s->ranges, id_of(range->space, range->partition));
    kvi_mem_free(s->replica->mem, range);
}

void kvi_garbage_remove_all(kvi_garbage_scanner *s)
{
    KVI_MAP_EACH_BACK(i, &s->ranges)
        kvi_garbage_remove(s, kvi_map_at(&s->ranges, i)->value);
}

bool kvi_garbage_is_pending(const kvi_garbage_scanner *s, uint32_t space, uint32_t partition,
                            bool ripe)
{
    const kvi_cluster *c = s->replica->cluster;

    return s->index->is_pending(s->index->user, space, kvi_ring_first_token(c->ring, partition),
                                ripe || kvi_cluster_refuses_puts(c));
}

bool kvi_garbage_defer(kvi_garbage_scanner *s, uint32_t space, uint32_t partition)
{
    bool pending = kvi_garbage_is_pending(s, space, partition, false);
    kvi_garbage_range *range = pending ? kvi_garbage_add(s, space, partition) : NULL;

    if (range)
        range->unread = true;
    return range != NULL;
}

/* Iterates backwards, because the map moves its last range into the slot of a removed one. */
bool kvi_garbage_choose(kvi_garbage_scanner *s)
{
    for (uint32_t left = kvi_map_count(&s->ranges); left > 0; left--) {
        uint32_t count = kvi_map_count(&s->ranges);
        kvi_garbage_range *range;

        s->last = (s->last > 0 && s->last <= count ? s->last : count) - 1;
        range = kvi_map_at(&s->ranges, s->last)->value;
        if (kvi_garbage_has_paused(&range->rescan, s->replica->cluster) &&
            s->action->try_range(s, range))
            return true;
    }
    return false;
}

void kvi_garbage_begin(kvi_garbage_scanner *s, uint32_t space, uint32_t partition)
{
    const kvi_ring *ring = s->replica->cluster->ring;

    s->first_token = kvi_ring_first_token(ring, partition);
    s->last_token = s->first_token | UINT64_MAX >> kvi_ring_bits(ring);
    s->space = space;
    s->partition = partition;
    s->seen = s->seen_bytes = 0;
    s->walking = true;
    s->more = s->ended = false;
}

int kvi_garbage_advance(kvi_garbage_scanner *s)
{
    uint64_t first = s->first_token, last = s->last_token;
    int err;

    if (s->more)
        return KV_OK;
    if (s->ended || !s->index->find(s->index->user, s->space, &first, &last))
        return KV_ENOTFOUND;
    err = kvi_key_range(&s->pager.from, &s->pager.to, s->space, first, kvi_slice_of(NULL, 0), last);
    if (err)
        return err;
    s->more = true;
    s->ended = last == s->last_token;
    s->first_token = last + 1;
    return KV_OK;
}

static int visit_page(kvi_garbage_scanner *s)
{
    kvi_page page = kvi_pager_page(&s->pager);
    kvi_garbage_object found;
    uint32_t space;
    int err = KV_OK;

    kvi_object_init(&found.object, s->replica->mem);
    s->stop = false;
    while (!err && !s->stop && kvi_page_next(&page, &found.physical, &found.bytes)) {
        s->seen++;
        s->seen_bytes += found.bytes.len;
        err = kvi_key_parse_data(found.physical, &space, &found.token, &found.key);
        if (!err)
            err = kvi_object_decode(&found.object, found.bytes);
        if (!err)
            err = s->action->visit(s, &found);
        if (err == KV_ECORRUPT)
            err = KV_OK;
    }
    kvi_object_deinit(&found.object);
    if (kvi_pager_resume(&s->pager, &page))
        return KV_ENOMEM;
    s->more = s->pager.scan.more || page.left > 0;
    return err;
}

static void page_read(kvi_store_scan *scan)
{
    kvi_garbage_scanner *s = KVI_CONTAINER_OF(scan, kvi_garbage_scanner, pager.scan);
    kvi_replica *r = s->replica;
    int err = scan->err;

    s->reading = false;
    kvi_scan_budget_pay_page(r->cluster, KVI_SCAN_GARBAGE, &s->pager);
    if (err == KV_ECANCELED)
        r->closing = true;
    if (!err)
        err = r->cluster->ring && !r->closing ? visit_page(s) : KV_ECANCELED;
    s->action->page_done(s, err);
}

void kvi_garbage_read(kvi_garbage_scanner *s)
{
    s->reading = true;
    kvi_scan_budget_read(s->replica->cluster, &s->pager, s->replica->effects, s->action->page_keys,
                         page_read);
}

bool kvi_garbage_awaits_expiry(kvi_garbage_scanner *s)
{
    if (!kvi_expiry_is_behind(s->expiry))
        return false;
    s->resume_ns = s->replica->cluster->now_ns + KVI_EXPIRY_POLL_NS;
    return true;
}

uint64_t kvi_garbage_due_ns(const kvi_garbage_scanner *s)
{
    return kvi_max_u64(s->resume_ns, kvi_scan_budget_due_ns(s->replica->cluster, KVI_SCAN_GARBAGE));
}

bool kvi_garbage_pause(kvi_retry *rescan, uint64_t now_ns, uint64_t weight, bool paid_off)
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

bool kvi_garbage_has_paused(const kvi_retry *rescan, const kvi_cluster *c)
{
    return kvi_retry_is_due(rescan, c->now_ns) ||
           (c->now_ns >= rescan->sent_ns + rescan->pause_ns && kvi_cluster_refuses_puts(c));
}
