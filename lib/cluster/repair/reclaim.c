/*
 * Counts freed bytes, and starts the engine's passes; see the header for the contract.
 */
#include "cluster/repair/reclaim.h"

static void count_freed(void *user, const kvi_update *u)
{
    kvi_reclaim *r = user;
    uint64_t before = r->freed;

    if (!u->write.needed || u->write.err)
        return;
    for (uint32_t i = 0; i < u->count; i++) {
        const kvi_update_item *item = &u->items[i];

        if (item->drop)
            r->freed += item->physical.len + item->found.len;
        else if (item->changed && item->found.len > item->bytes.len)
            r->freed += item->found.len - item->bytes.len;
    }
    if (r->freed > before && r->due_ns == UINT64_MAX) {
        r->due_ns = r->cluster->now_ns + KVI_RECLAIM_POLL_NS;
        kvi_timers_invalidate(r->cluster);
    }
}

void kvi_reclaim_init(kvi_reclaim *r, kvi_cluster *cluster, kvi_lsm *lsm, kvi_updates *updates)
{
    *r = (kvi_reclaim){.cluster = cluster, .lsm = lsm, .due_ns = UINT64_MAX};
    kvi_updates_listen(updates, count_freed, r);
}

static uint64_t reclaim_due_ns(const void *module)
{
    const kvi_reclaim *r = module;

    return r->due_ns;
}

static void reclaim_tick(void *module)
{
    kvi_reclaim *r = module;
    bool paused = r->freed == r->polled;
    uint64_t bytes = 0;
    int err = kvi_lsm_reclaim(r->lsm, r->freed, paused ? KVI_RECLAIM_PART : 1, &bytes);

    r->due_ns = r->cluster->now_ns + KVI_RECLAIM_POLL_NS + bytes / KVI_RECLAIM_RATE * KVI_SECOND_NS;
    if (bytes > 0)
        r->freed = 0;
    else if (paused && err != KVI_AGAIN)
        r->due_ns = UINT64_MAX;
    r->polled = r->freed;
}

const kvi_timer kvi_reclaim_timer = {.due_ns = reclaim_due_ns, .run = reclaim_tick};
