/*
 * The counts of hints; see the header for the contract.
 */
#include "cluster/replica/hints.h"

#include "cluster/port/timer.h"
#include "cluster/replica/replica.h"
#include "system/base/check.h"
#include "system/base/error.h"

void kvi_hints_init(kvi_hints *h)
{
    kvi_map_init(&h->owners, h->mem);
    kvi_pager_init(&h->pager, h->mem);
    kvi_list_init(&h->parked);
    h->retry_ns = UINT64_MAX;
}

void kvi_hints_deinit(kvi_hints *h)
{
    KVI_ASSERT(!h->counting && kvi_list_empty(&h->parked));
    KVI_MAP_EACH(i, &h->owners) {
        kvi_hint_owner *o = kvi_map_at(&h->owners, i)->value;

        KVI_ASSERT(!o->scanning);
        kvi_pager_deinit(&o->pager);
        kvi_mem_free(h->mem, o);
    }
    kvi_map_deinit(&h->owners);
    kvi_pager_deinit(&h->pager);
}

kvi_hint_owner *kvi_hints_owner(const kvi_hints *h, uint64_t node)
{
    return kvi_map_find(&h->owners, node);
}

uint64_t kvi_hints_kept_for(const kvi_hints *h, uint64_t node)
{
    const kvi_hint_owner *o;

    if (node == 0)
        return h->count;
    o = kvi_hints_owner(h, node);
    return o ? o->count : 0;
}

int kvi_hints_add_owner(kvi_hints *h, uint64_t node, kvi_hint_owner **out)
{
    kvi_hint_owner *o = kvi_map_find(&h->owners, node);

    if (!o) {
        o = kvi_mem_zalloc(h->mem, 1, sizeof *o);
        if (!o || kvi_map_insert(&h->owners, node, o)) {
            kvi_mem_free(h->mem, o);
            return kvi_error_set(KV_ENOMEM,
                                 "cannot allocate memory for the number of a node's hints");
        }
        o->node = node;
        o->handoff = h->handoff;
        o->oldest_ms = INT64_MAX;
        o->judged = true;
        kvi_list_init(&o->promise.held);
        kvi_pager_init(&o->pager, h->mem);
    }
    *out = o;
    return KV_OK;
}

static void add(kvi_hints *h, kvi_hint_owner *o, int64_t count, int64_t bytes)
{
    kvi_timers_invalidate(h->cluster);
    if (count < 0 || o->count == 0)
        o->moved_ns = h->cluster->now_ns;
    o->count += (uint64_t)count;
    o->bytes += (uint64_t)bytes;
    h->count += (uint64_t)count;
    h->bytes += (uint64_t)bytes;
    /* A negative count would wrap around and exceed all limits. */
    KVI_ASSERT(o->count <= h->count && h->count <= INT64_MAX && h->bytes <= INT64_MAX);
}

bool kvi_hints_fit(const kvi_hints *h, int64_t count, int64_t bytes)
{
    return (count <= 0 || h->count + (uint64_t)count <= h->count_max) &&
           (bytes <= 0 || h->bytes + (uint64_t)bytes <= h->bytes_max);
}

int kvi_hints_admit(kvi_hints *h, uint64_t owner, int64_t count, int64_t bytes)
{
    kvi_hint_owner *o = NULL;
    int err;

    KVI_ASSERT(h->counted && owner != 0);
    if (!kvi_hints_fit(h, count, bytes)) {
        h->stats->hints_refused++;
        return kvi_error_set(
            KV_ENOSPC,
            "no more hints fit: this node keeps %llu hints of %llu bytes for other nodes already",
            (unsigned long long)h->count, (unsigned long long)h->bytes);
    }
    err = kvi_hints_add_owner(h, owner, &o);
    if (err)
        return err;
    add(h, o, count, bytes);
    h->stats->hints_kept += count > 0 ? (uint64_t)count : 0;
    if (h->cluster->wall_ms < o->oldest_ms)
        o->oldest_ms = h->cluster->wall_ms;
    return KV_OK;
}

void kvi_hints_subtract(kvi_hints *h, uint64_t owner, int64_t count, int64_t bytes)
{
    kvi_hint_owner *o = kvi_map_find(&h->owners, owner);

    if (count == 0 && bytes == 0)
        return;
    KVI_ASSERT(h->counted && o);
    add(h, o, -count, -bytes);
}

int kvi_hints_add_stored(kvi_hints *h, uint64_t owner, int64_t made_ms, uint64_t bytes)
{
    kvi_hint_owner *o = NULL;
    int err = kvi_hints_add_owner(h, owner, &o);

    if (err)
        return err;
    add(h, o, 1, (int64_t)bytes);
    if (made_ms < o->oldest_ms)
        o->oldest_ms = made_ms;
    return KV_OK;
}

int kvi_hints_park(kvi_hints *h, kvi_update *u)
{
    KVI_ASSERT(!h->counted);
    if (!h->counting) {
        h->stats->hints_refused++;
        return kvi_error_set(KV_EBUSY, "this node's hints are not counted yet");
    }
    kvi_list_push_back(&h->parked, &u->parked);
    return KVI_PENDING;
}
