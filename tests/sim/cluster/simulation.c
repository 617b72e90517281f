/* See simulation.h. */
#include "sim/cluster/simulation.h"

#include "sim/sim_cluster.h"
#include "support/check.h"

#define SETUP_NS (3 * KVI_MS_NS)

void kvt_use_connections(kv_sim *sim)
{
    kvi_sim_links *links = &sim->net.links;

    sim->net.like_tcp = true;
    OK(kvi_sim_links_shape(links, &(kvi_sim_link_shape){}));
    for (unsigned from = 0; from < sim->count; from++)
        for (unsigned to = 0; to < sim->count; to++)
            kvi_sim_links_set_times(links, from, to, (kvi_sim_link_times){.setup_ns = SETUP_NS});
}

void kvt_cut_link(kv_sim *sim, unsigned a, unsigned b, bool cut)
{
    kv_sim_cut(sim, a, b, cut);
    kv_sim_cut(sim, b, a, cut);
}

void kvt_cut_off(kv_sim *sim, unsigned machine, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        kvt_cut_link(sim, machine, i, true);
}

size_t kvt_members(kv *db, kv_member *members, size_t capacity)
{
    size_t count = capacity;

    for (size_t i = 0; i < capacity; i++)
        members[i] = (kv_member)KV_MEMBER_INIT;
    OK(kv_members(db, members, &count));
    return count;
}

int kvt_discard(void *user, const void *data, size_t len)
{
    (void)user;
    (void)data;
    (void)len;
    return KV_OK;
}
