/*
 * Distance and bandwidth in a simulated network; see the header for the contract.
 */
#include "sim/sim_links.h"

#include "system/base/check.h"
#include "system/base/error.h"

void kvi_sim_links_init(kvi_sim_links *l, const kvi_mem *mem, uint32_t count)
{
    *l = (kvi_sim_links){.mem = mem, .count = count};
}

void kvi_sim_links_deinit(kvi_sim_links *l)
{
    kvi_mem_free(l->mem, l->sites);
    kvi_mem_free(l->mem, l->links);
    kvi_sim_links_init(l, l->mem, l->count);
}

int kvi_sim_links_shape(kvi_sim_links *l, const kvi_sim_link_shape *shape)
{
    if (!l->sites) {
        l->sites = kvi_mem_zalloc(l->mem, l->count, sizeof *l->sites);
        l->links = kvi_mem_zalloc(l->mem, (size_t)l->count * l->count, sizeof *l->links);
        if (!l->sites || !l->links) {
            kvi_sim_links_deinit(l);
            return kvi_error_set(KV_ENOMEM, "cannot allocate the links of %u machines",
                                 (unsigned)l->count);
        }
        for (uint32_t i = 0; i < l->count; i++)
            l->sites[i] = i;
    }
    l->shape = *shape;
    return KV_OK;
}

void kvi_sim_links_place(kvi_sim_links *l, uint32_t machine, uint32_t site)
{
    KVI_ASSERT(l->sites && machine < l->count);
    l->sites[machine] = site;
}

void kvi_sim_links_set_times(kvi_sim_links *l, uint32_t from, uint32_t to, kvi_sim_link_times times)
{
    KVI_ASSERT(l->links && from < l->count && to < l->count);
    l->links[(size_t)from * l->count + to].times = times;
}

kvi_sim_link *kvi_sim_links_with_setup(const kvi_sim_links *l, uint32_t from, uint32_t to)
{
    kvi_sim_link *link =
        l->links && from < l->count ? &l->links[(size_t)from * l->count + to] : NULL;

    return link && link->times.setup_ns > 0 ? link : NULL;
}

static bool has_queue(const kvi_sim_links *l, uint32_t from, uint32_t to)
{
    return l->shape.rate > 0 && !(l->shape.per_site && l->sites[from] == l->sites[to]);
}

/** Returns the link that holds the send queue for messages from `from` to `to`. If a machine has
 *  one queue for all peers, the machine's link to itself holds that queue. */
static kvi_sim_link *queue_link(const kvi_sim_links *l, uint32_t from, uint32_t to)
{
    if (l->shape.per_site) {
        KVI_ASSERT(l->sites[from] < l->count && l->sites[to] < l->count);
        return &l->links[(size_t)l->sites[from] * l->count + l->sites[to]];
    }
    return &l->links[(size_t)from * l->count + (l->shape.per_peer ? to : from)];
}

static uint64_t sending_ns(const kvi_sim_links *l, uint64_t bytes)
{
    return bytes * KVI_SECOND_NS / l->shape.rate;
}

bool kvi_sim_links_is_full(const kvi_sim_links *l, uint32_t from, uint32_t to, size_t len,
                           uint64_t now_ns)
{
    uint64_t empty_ns;

    if (!has_queue(l, from, to) || l->shape.queue_bytes == 0)
        return false;
    empty_ns = queue_link(l, from, to)->empty_ns;
    return empty_ns > now_ns &&
           empty_ns - now_ns + sending_ns(l, len) > sending_ns(l, l->shape.queue_bytes);
}

kvi_sim_passage kvi_sim_links_pass(kvi_sim_links *l, uint32_t from, uint32_t to, size_t len,
                                   bool urgent, uint64_t now_ns, uint64_t delay_ns)
{
    kvi_sim_passage p = {now_ns, now_ns + delay_ns};
    kvi_sim_link *link;
    uint64_t latency_ns = l->links ? l->links[(size_t)from * l->count + to].times.latency_ns : 0;

    if (!l->links || (l->shape.rate == 0 && l->shape.far_ns == 0 && latency_ns == 0))
        return p;
    if (has_queue(l, from, to)) {
        link = queue_link(l, from, to);
        link->empty_ns = kvi_max_u64(link->empty_ns, now_ns) + sending_ns(l, len);
        p.left_ns = urgent ? now_ns + sending_ns(l, len) : link->empty_ns;
    }
    p.arrival_ns =
        p.left_ns + delay_ns + latency_ns + (l->sites[from] == l->sites[to] ? 0 : l->shape.far_ns);
    if (!urgent) {
        link = &l->links[(size_t)from * l->count + to];
        p.arrival_ns = link->arrival_ns = kvi_max_u64(p.arrival_ns, link->arrival_ns);
    }
    return p;
}

void kvi_sim_links_clear(kvi_sim_links *l, uint32_t from)
{
    for (uint32_t to = 0; l->links && to < l->count; to++) {
        kvi_sim_link *link = &l->links[(size_t)from * l->count + to];

        *link = (kvi_sim_link){.times = link->times,
                               .empty_ns = l->shape.per_site ? link->empty_ns : 0};
    }
}
