/*
 * The nemesis of the swarm; see the header.
 */
#include "sim/cluster/swarm/nemesis.h"

#include <string.h>

#include "sim/sim_cluster.h"
#include "system/base/check.h"

#define FULL_MAX_NS       (12 * SWARM_S)
/* A full disk that refuses syncs: the most that it has left, and the rate. */
#define REFUSING_BYTES    (256u << 10)
#define REFUSED_SYNCS_PPM 200000u

static unsigned any(swarm_nemesis *n)
{
    return (unsigned)kvt_rng_below(&n->rng, n->cluster->plan->machines);
}

static void cut(swarm_nemesis *n, unsigned a, unsigned b, bool both)
{
    if (a == b)
        return;
    kv_sim_cut(n->cluster->sim, a, b, 1);
    if (both)
        kv_sim_cut(n->cluster->sim, b, a, 1);
}

static void cuts(swarm_nemesis *n)
{
    unsigned count = n->cluster->plan->machines, one = any(n);
    uint64_t side = kvt_rng_next(&n->rng);
    bool both = swarm_chance(&n->rng, 60);

    n->cuts++;
    switch (kvt_rng_below(&n->rng, 4)) {
    case 0: /* two halves */
        for (unsigned a = 0; a < count; a++)
            for (unsigned b = 0; b < count; b++)
                if (side >> a & 1 && !(side >> b & 1))
                    cut(n, a, b, both);
        break;
    case 1: /* one machine is isolated */
        for (unsigned b = 0; b < count; b++) {
            cut(n, one, b, both);
            if (!both && side & 1)
                cut(n, b, one, false);
        }
        break;
    case 2: /* some links */
        for (unsigned i = 0; i < count; i++) {
            unsigned from = any(n);

            cut(n, from, any(n), both);
        }
        break;
    default:
        cut(n, one, any(n), both);
        break;
    }
}

static void crash(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    unsigned i = any(n);

    if (!c->machines[i].db || c->machines[i].rotten ||
        (swarm_cluster_up(c) < 2 && !c->plan->serializable))
        return;
    swarm_cluster_kill(c, i, swarm_chance(&n->rng, 25));
    c->machines[i].up_at =
        kv_sim_now(c->sim) + swarm_between(&n->rng, 10 * SWARM_MS, SWARM_DOWN_MAX);
    n->resume_at[i] = 0;
    n->crashes++;
}

static void pause_one(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    unsigned i = any(n);

    if (!c->machines[i].db || c->machines[i].paused)
        return;
    swarm_cluster_pause(c, i, true);
    n->resume_at[i] = kv_sim_now(c->sim) + swarm_between(&n->rng, 100 * SWARM_MS, SWARM_PAUSE_MAX);
    n->pauses++;
}

static void clocks(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    unsigned i = any(n);
    int64_t to = (int64_t)kvt_rng_below(&n->rng, SWARM_JUMP_MAX_MS + 1) - SWARM_JUMP_MAX_MS / 2;

    n->jumps++;
    if (swarm_chance(&n->rng, 50)) {
        kv_sim_clock_drift(
            c->sim, i, (int32_t)kvt_rng_below(&n->rng, 2 * SWARM_DRIFT_PPM + 1) - SWARM_DRIFT_PPM);
        return;
    }
    kv_sim_clock_jump(c->sim, i, to - c->machines[i].jumped_ms);
    c->machines[i].jumped_ms = to;
}

/* Lets calls of a machine's disk fail at random. A node takes a block that it cannot read for lost.
 * So reads do not fail while another disk has lost data, for the reason given at rot(). */
static void fail_calls(swarm_cluster *c, unsigned machine, uint32_t ppm)
{
    kvi_sim_fs_faults faults = {0};
    bool unreadable = c->plan->unreadable;

    for (unsigned i = 0; i < c->plan->machines; i++)
        unreadable = unreadable && !c->machines[i].rotten;
    for (unsigned call = KVI_SIM_CALL_ANY + 1; call < KVI_SIM_CALLS; call++)
        if (call != KVI_SIM_CALL_READ || unreadable)
            faults.error_ppm[call] = ppm;
    kvi_sim_fs_set_faults(c->sim->machines[machine].env.fs, &faults);
}

/* A machine whose disk fails is stopped later, and restarted with a disk that works. */
static void disks(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    unsigned i = any(n);

    if (!c->machines[i].db || c->machines[i].rotten)
        return;
    fail_calls(c, i, (uint32_t)swarm_between(&n->rng, 1000, 300000));
    c->machines[i].ailing = true;
    n->sick_until[i] = kv_sim_now(c->sim) + swarm_between(&n->rng, 100 * SWARM_MS, 5 * SWARM_S);
    n->disks++;
}

static void free_disks(swarm_nemesis *n)
{
    for (unsigned i = 0; i < n->cluster->plan->machines; i++) {
        swarm_machine *m = &n->cluster->machines[i];

        if (m->full && !m->ailing) /* the faults of an ailing disk have replaced its size */
            kvi_sim_fs_set_faults(n->cluster->sim->machines[i].env.fs, NULL);
        m->full = false;
    }
}

/* Leaves no space, or a little, on all disks or on some. Half of them also refuse writes in place,
 * and half of those syncs. A store goes on without a restart. */
void swarm_nemesis_fill(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    uint64_t now = kv_sim_now(c->sim), which;

    if (!c->plan->fills)
        return;
    if (now >= n->free_at)
        free_disks(n);
    if (now < n->fill_at)
        return;
    n->free_at = now + swarm_between(&n->fill_rng, SWARM_S, FULL_MAX_NS);
    n->fill_at = n->free_at + swarm_between(&n->fill_rng, SWARM_S, 2 * FULL_MAX_NS);
    which = swarm_chance(&n->fill_rng, 40) ? UINT64_MAX : kvt_rng_next(&n->fill_rng);
    for (unsigned i = 0; i < c->plan->machines; i++) {
        kvi_sim_fs *fs = c->sim->machines[i].env.fs;
        kvi_sim_fs_faults faults = {.capacity = kvi_sim_fs_used(fs)};

        if (!(which >> i & 1) || !c->machines[i].db || c->machines[i].ailing)
            continue;
        if (swarm_chance(&n->fill_rng, 70))
            faults.capacity += kvt_rng_below(&n->fill_rng, swarm_plan_longest(c->plan));
        faults.copies_on_write = swarm_chance(&n->fill_rng, 50);
        if (faults.copies_on_write && swarm_chance(&n->fill_rng, 50)) {
            faults.capacity += kvt_rng_below(&n->fill_rng, REFUSING_BYTES);
            faults.error = KV_ENOSPC;
            faults.error_ppm[KVI_SIM_CALL_SYNC] = REFUSED_SYNCS_PPM;
        }
        kvi_sim_fs_set_faults(fs, &faults);
        c->machines[i].full = true;
    }
}

/* Corrupts one disk at a time, until all its data is recovered: data that two of three replicas
 * have lost may be gone. Waits also while there are hints, because a hint on a fallback replica may
 * refer to the only other copy. */
static void rot(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    unsigned at = any(n);
    uint64_t hints;

    for (unsigned i = 0; i < c->plan->machines; i++)
        if (!swarm_cluster_is_repaired(c, i))
            return;
    if (!swarm_cluster_quiet(c, &hints) || hints > 0)
        return;
    if (c->machines[at].db && !c->machines[at].ailing)
        swarm_cluster_corrupt(c, at, &n->rng);
}

static void set_network(swarm_nemesis *n, const kv_sim_network *network)
{
    int err = kv_sim_set_network(n->cluster->sim, network);

    KVI_ASSERT(err == KV_OK);
}

void swarm_nemesis_set_network(swarm_nemesis *n, bool planned)
{
    static const kvi_sim_link_shape LAN = {0};
    const swarm_plan *p = n->cluster->plan;
    const kvi_sim_disk_speed slow = {p->disk_rate, p->disk_latency_ns};
    kvi_sim_links *links = &n->cluster->sim->net.links;
    int err = kvi_sim_links_shape(links, planned ? &p->links : &LAN);

    KVI_ASSERT(err == KV_OK);
    for (unsigned i = 0; p->sites > 0 && i < links->count; i++)
        kvi_sim_links_place(links, i, i % p->sites);
    for (unsigned i = 0; i < p->machines; i++)
        if (p->slow_disks >> i & 1)
            kvi_sim_machine_set_disk_speed(&n->cluster->sim->machines[i],
                                           planned ? slow : (kvi_sim_disk_speed){0});
    set_network(n, planned ? &p->network : NULL);
}

static void weather(swarm_nemesis *n)
{
    kv_sim_network storm = n->cluster->plan->network;

    if (swarm_chance(&n->rng, 50)) {
        set_network(n, &storm);
        return;
    }
    storm.loss_ppm = (uint32_t)swarm_between(&n->rng, 0, 400000);
    storm.duplicate_ppm = (uint32_t)swarm_between(&n->rng, 0, 300000);
    set_network(n, &storm);
    n->storms++;
}

uint64_t swarm_nemesis_step(swarm_nemesis *n)
{
    const swarm_plan *p = n->cluster->plan;

    if (p->rot)
        rot(n);
    switch (kvt_rng_below(&n->rng, 8)) {
    case 0:
    case 1:
        if (p->cuts)
            cuts(n);
        break;
    case 2:
    case 3:
        kv_sim_heal(n->cluster->sim);
        n->heals++;
        break;
    case 4:
    case 5:
        if (p->crashes)
            crash(n);
        break;
    case 6:
        if (p->pauses)
            pause_one(n);
        break;
    default:
        if (p->clocks)
            clocks(n);
        if (p->weather)
            weather(n);
        if (p->disks)
            disks(n);
        break;
    }
    return swarm_between(&n->rng, 50 * SWARM_MS, 2 * p->pause_ms * SWARM_MS);
}

bool swarm_nemesis_return(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;
    uint64_t now = kv_sim_now(c->sim);

    for (unsigned i = 0; i < c->plan->machines; i++) {
        swarm_machine *m = &c->machines[i];

        if (!m->db && !m->dead && m->up_at <= now && !swarm_cluster_open(c, i))
            return false;
        if (m->db && m->ailing && n->sick_until[i] <= now) {
            swarm_cluster_kill(c, i, swarm_chance(&n->rng, 25));
            m->up_at = now + 10 * SWARM_MS;
        }
        if (m->paused && n->resume_at[i] <= now)
            swarm_cluster_pause(c, i, false);
    }
    return true;
}

bool swarm_nemesis_end(swarm_nemesis *n)
{
    swarm_cluster *c = n->cluster;

    kv_sim_heal(c->sim);
    free_disks(n);
    set_network(n, &c->plan->network);
    for (unsigned i = 0; i < c->plan->machines; i++) {
        swarm_machine *m = &c->machines[i];

        kv_sim_clock_drift(c->sim, i, 0);
        swarm_cluster_pause(c, i, false);
        if (m->db && m->ailing)
            swarm_cluster_kill(c, i, false);
        if (!m->db && !m->dead && !swarm_cluster_open(c, i))
            return false;
    }
    return true;
}

void swarm_nemesis_init(swarm_nemesis *n, swarm_cluster *c, uint64_t seed)
{
    memset(n, 0, sizeof *n);
    n->cluster = c;
    kvt_rng_init(&n->rng, seed ^ UINT64_C(0x4e6d6573));
    kvt_rng_init(&n->fill_rng, seed ^ UINT64_C(0x46696c6c));
}
