/*
 * Draws the plan of a seed; see the header.
 */
#include "sim/cluster/swarm/plan.h"

#include <stdlib.h>
#include <string.h>

#define DAYS_PERCENT    20u /* of the seeds of other modes */
#define LIMIT_PERCENT   15u /* of the seeds have each limit */
#define CHANGES_PERCENT 40u /* of the seeds with SWARM_OPERATORS */
#define POLICY_PERCENT  30u /* of the seeds with changes or copies */

static const char *const NAMES[SWARM_KEYS] = {
    "a0", "a1", "a2",     "a3",     "a4",     "a5",     "a6", "a7", "a8", "a9",
    "b0", "b1", "{p}/b2", "{p}/b3", "{p}/b4", "{p}/b5", "c0", "c1", "c2", "c3",
};

const char *swarm_key_name(unsigned key)
{
    return NAMES[key];
}

unsigned swarm_key_named(kv_slice name)
{
    unsigned i = 0;

    while (i < SWARM_KEYS &&
           (strlen(NAMES[i]) != name.len || memcmp(NAMES[i], name.data, name.len) != 0))
        i++;
    return i;
}

static void draw_network(kv_sim_network *net, kvt_rng *r)
{
    *net = (kv_sim_network)KV_SIM_NETWORK_INIT;
    if (swarm_chance(r, 20))
        return; /* only faults of the nemesis */
    net->loss_ppm = (uint32_t)swarm_between(r, 0, 50000);
    net->duplicate_ppm = (uint32_t)swarm_between(r, 0, 50000);
    if (swarm_chance(r, 60)) {
        net->slow_ppm = (uint32_t)swarm_between(r, 0, 50000);
        net->slow_ns = swarm_between(r, 10, 2000) * SWARM_MS;
    }
}

void swarm_plan_draw(swarm_plan *p, uint64_t seed)
{
    kvt_rng r;

    kvt_rng_init(&r, seed);
    *p = (swarm_plan){.seed = seed};
    p->machines = (unsigned)swarm_between(&r, 3, SWARM_MACHINES_MAX);
    p->n = swarm_chance(&r, 15) ? 2 : 3;
    p->durability = swarm_chance(&r, 75) ? KV_DISK : KV_OS;
    p->ring_bits = (uint8_t)swarm_between(&r, 7, 8); /* a ring with Q partitions has at most Q / 16
                                                     members */
    p->lww = swarm_chance(&r, 15);
    p->cold = swarm_chance(&r, 20);
    p->blocking = swarm_chance(&r, 30);
    p->ops = (unsigned)swarm_between(&r, SWARM_OPS_MIN, SWARM_OPS_MAX);
    draw_network(&p->network, &r);
    p->pause_ms = (unsigned)swarm_between(&r, 300, 4000);
    p->cuts = swarm_chance(&r, 75);
    p->crashes = swarm_chance(&r, 75);
    p->pauses = swarm_chance(&r, 40);
    p->clocks = swarm_chance(&r, 40);
    p->weather = swarm_chance(&r, 30);
    /* A failed sync loses unsynced data even if the process does not end. */
    p->disks = swarm_chance(&r, 25) && p->durability == KV_DISK;
    p->large = swarm_chance(&r, 15) && !swarm_plan_tiny(p);
    p->rot = swarm_chance(&r, 50) && swarm_plan_tiny(p); /* other stores have hardly any tables */
}

static void plan_changes(swarm_plan *p)
{
    p->changes = true;
    p->cold = false;
    if (p->machines <= p->n)
        p->machines = p->n + 1; /* so that one machine can leave */
}

const char *swarm_day_name(unsigned day)
{
    static const char *const NAMES_OF_DAYS[SWARM_DAYS] = {"restarts", "links",   "hangs",  "disks",
                                                          "narrow",   "clocks",  "stamps", "moves",
                                                          "names",    "clients", "long"};

    return NAMES_OF_DAYS[day];
}

/* Returns the problems named in the environment, such as DAYS=moves,names. Each seed then has all
 * of these. */
static uint32_t days_asked(void)
{
    const char *asked = getenv("DAYS");
    uint32_t days = 0;

    for (unsigned i = 0; asked && i < SWARM_DAYS; i++)
        if (strstr(asked, swarm_day_name(i)))
            days |= 1u << i;
    return days;
}

static void plan_days(swarm_plan *p, kvt_rng *r)
{
    p->days = days_asked();
    while (p->days == 0) /* only some, so that each gets enough time */
        p->days = (uint32_t)(kvt_rng_next(r) & kvt_rng_next(r)) & ((1u << SWARM_DAYS) - 1);
    p->cold = false;
    if (p->days & (1u << SWARM_DAY_NARROW | 1u << SWARM_DAY_LONG))
        p->large = !swarm_plan_tiny(p);
    if (p->days & 1u << SWARM_DAY_STAMPS)
        p->lww = true;
    else if (p->days & 1u << SWARM_DAY_CLOCKS)
        p->lww = false;
}

/* The ring must change, so that a node that has forgotten is replaced. No other fault may lose
 * data. */
static void plan_backups(swarm_plan *p, kvt_rng *r)
{
    p->backups = p->changes = true;
    p->machines = swarm_chance(r, 50) ? 3 : (unsigned)swarm_between(r, 4, 5);
    p->cold = p->rot = p->disks = false;
    if (swarm_chance(r, 25)) {
        p->durability = KV_MEMORY;
        p->crashes = false;
    }
}

/* With one replica no disk may lose data. Few nodes keep the minutes until a collection cheap. */
static void plan_copies(swarm_plan *p, kvt_rng *r)
{
    p->copies = true;
    p->machines = (unsigned)swarm_between(r, 3, SWARM_COPIES_NODES);
    p->n = (unsigned)swarm_between(r, 1, 3);
    p->ops = SWARM_OPS_MIN;
    p->cold = p->large = p->disks = p->rot = false;
}

/* Returns true by chance, or if LIMITS in the environment names the limit. */
static bool has_limit(kvt_rng *r, const char *name)
{
    const char *asked = getenv("LIMITS");
    bool drawn = swarm_chance(r, LIMIT_PERCENT);

    return asked ? strstr(asked, name) != NULL : drawn;
}

/* Draws distance, narrow links, and full and slow disks. */
static void plan_limits(swarm_plan *p)
{
    kvt_rng r;

    kvt_rng_init(&r, p->seed ^ UINT64_C(0x4c696d697473));
    p->sites = (unsigned)swarm_between(&r, 2, SWARM_MACHINES_MAX);
    if (has_limit(&r, "far"))
        p->links.far_ns = swarm_between(&r, 1, 125) * SWARM_MS;
    if (has_limit(&r, "narrow")) {
        p->links.rate = (p->large ? 200000u : 8000u) << swarm_between(&r, 0, 4);
        p->links.queue_bytes = (p->large ? 64u << 10 : 4u << 10) << swarm_between(&r, 0, 6);
        p->links.per_peer = swarm_chance(&r, 50);
    }
    p->fills = has_limit(&r, "full");
    if (has_limit(&r, "slow")) {
        p->slow_disks = swarm_chance(&r, 50) ? UINT32_MAX : (uint32_t)kvt_rng_next(&r);
        p->disk_rate = (p->large ? 200000u : 20000u) << swarm_between(&r, 0, 4);
        p->disk_latency_ns = swarm_between(&r, 0, 10) * SWARM_MS;
    }
}

static bool policies_asked(const char *how)
{
    const char *asked = getenv("POLICIES");

    return asked && strcmp(asked, how) == 0;
}

static void plan_policies(swarm_plan *p)
{
    kvt_rng r;

    kvt_rng_init(&r, p->seed ^ UINT64_C(0x506f6c696379));
    if (!swarm_chance(&r, POLICY_PERCENT) && !policies_asked("all"))
        return;
    p->policies = p->changes = true;
    p->single = p->copies || (!p->backups && !p->rot && !p->unreadable && swarm_chance(&r, 65));
    if (p->single && !p->copies && swarm_chance(&r, 30))
        p->n = 1;
}

void swarm_plan_mode(swarm_plan *p, enum swarm_mode mode)
{
    kvt_rng r;

    kvt_rng_init(&r, ~p->seed);
    if (mode == SWARM_BACKUPS) {
        plan_backups(p, &r);
    } else if (mode == SWARM_COPIES) {
        plan_copies(p, &r);
    } else if (mode == SWARM_OPERATORS) {
        plan_days(p, &r);
        if (swarm_chance(&r, 50)) /* no other faults */
            p->cuts = p->crashes = p->pauses = p->clocks = p->weather = p->disks = p->rot = false;
    } else if (swarm_chance(&r, DAYS_PERCENT)) {
        plan_days(p, &r);
    }
    if (mode == SWARM_CHANGES || (mode == SWARM_OPERATORS && swarm_chance(&r, CHANGES_PERCENT)))
        plan_changes(p);
    p->unreadable = p->disks && (!p->changes || swarm_chance(&r, 50));
    if (mode != SWARM_BACKUPS && mode != SWARM_COPIES)
        plan_limits(p);
    p->calls = mode != SWARM_BACKUPS && mode != SWARM_COPIES && p->seed % 13 == 7;
    p->watches = true;
    p->sweeps = p->seed % 5 < 3;
    p->splits = p->seed % 3 == 0;
    if (p->splits) /* the smaller ring is full with two members */
        p->ring_bits = p->seed / 3 % 3 == 0 ? 5 : 7;
    if (p->changes || p->copies)
        plan_policies(p);
}

bool swarm_plan_is_skipped(uint64_t seed, enum swarm_mode mode)
{
    swarm_plan p;

    swarm_plan_draw(&p, seed);
    swarm_plan_mode(&p, mode);
    return policies_asked("only") && !p.policies;
}
