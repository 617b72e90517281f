/*
 * Deletes the data of dropped keyspaces; see the header for the contract.
 */
#include "cluster/rebalance/purge.h"

#include "cluster/replica/stored/key.h"
#include "system/base/check.h"

void kvi_purge_init(kvi_purge *p, kvi_replica *r)
{
    *p = (kvi_purge){.replica = r};
    kvi_pager_init(&p->pager, r->mem);
}

void kvi_purge_deinit(kvi_purge *p)
{
    KVI_ASSERT(!p->busy);
    kvi_pager_deinit(&p->pager);
}

void kvi_purge_updated(void *user, const kvi_update *u)
{
    kvi_purge *p = user;

    for (uint32_t i = 0; i < u->count; i++)
        if (u->items[i].space >= KVI_RING_SPACE_NAMED && u->items[i].changed &&
            kvi_ring_is_dropped(p->replica->cluster->ring, u->items[i].space)) {
            p->again = true;
            kvi_timers_invalidate(p->replica->cluster);
        }
}

static void end_range(kvi_purge *p, int err)
{
    p->busy = false;
    if (err == KV_ECANCELED)
        p->replica->closing = true;
    if (err) {
        p->resume_ns = p->replica->cluster->now_ns + KVI_PURGE_RETRY_NS;
        return;
    }
    if (p->trees)
        p->next = p->end;
    p->trees = !p->trees;
}

static void deleted(kvi_store_write *w)
{
    end_range(KVI_CONTAINER_OF(w, kvi_purge, write), w->err);
}

/* Deletes the range if the scan has found a key in it, or has found it corrupt. */
static void scan_done(kvi_store_scan *scan)
{
    kvi_purge *p = KVI_CONTAINER_OF(scan, kvi_purge, pager.scan);
    kvi_effects *e = p->replica->effects;

    kvi_pager_free_page(&p->pager);
    if (scan->err ? scan->err != KV_ECORRUPT : scan->count == 0 && !scan->more) {
        end_range(p, scan->err);
        return;
    }
    p->range = (kvi_store_put){.key = scan->from, .value = scan->to, .remove = true};
    p->write = (kvi_store_write){.puts = &p->range, .count = 1, .needed = true, .done = deleted};
    e->ops->write(e, &p->write);
}

/* Sets out to the first key of a keyspace's objects, or of its saved Merkle trees. */
static int bound_of(const kvi_purge *p, uint32_t space, kvi_buf *out)
{
    uint8_t prefix[KVI_KEYSPACE_PREFIX_MAX];

    if (p->trees)
        return kvi_key_tree(out, space, 0);
    return kvi_buf_set(out, prefix, kvi_keyspace_put_prefix(prefix, space));
}

static void start_scan(kvi_purge *p)
{
    kvi_effects *e = p->replica->effects;

    if (bound_of(p, p->next, &p->pager.from) || bound_of(p, p->end, &p->pager.to)) {
        end_range(p, KV_ENOMEM);
        return;
    }
    p->busy = true;
    kvi_pager_find(&p->pager, e, scan_done);
}

/* Sets [next, end) to the next range of ids of dropped keyspaces. Returns false if there is
 * none. */
static bool find_gap(kvi_purge *p, const kvi_ring *ring)
{
    const kvi_ring_space *after;

    while ((after = kvi_ring_space_from(ring, p->next)) && after->id == p->next)
        p->next++;
    p->end = after ? after->id : kvi_ring_next_space_id(ring);
    return p->next < p->end;
}

static bool is_due(const kvi_purge *p)
{
    return p->again || p->dropped != kvi_ring_dropped_count(p->replica->cluster->ring);
}

static uint64_t due_ns(const void *module)
{
    const kvi_purge *p = module;
    bool has_work = p->replica->cluster->ring && (p->next != 0 || is_due(p));

    return has_work && !p->busy && !p->replica->closing ? p->resume_ns : UINT64_MAX;
}

static void tick(void *module)
{
    kvi_purge *p = module;
    const kvi_cluster *c = p->replica->cluster;

    if (p->next == 0) {
        p->dropped = kvi_ring_dropped_count(c->ring);
        p->again = false;
        p->next = KVI_RING_SPACE_NAMED;
    }
    if (p->trees || find_gap(p, c->ring))
        start_scan(p);
    else
        p->next = 0;
}

const kvi_timer kvi_purge_timer = {.due_ns = due_ns, .run = tick};
