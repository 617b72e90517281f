/*
 * Draws the plan of a seed; see the header.
 */
#include "sim/cluster/swarm/plan.h"

#include <stdlib.h>
#include <string.h>

#define DAYS_PERCENT    20u /* of the seeds of other modes */
#define LIMIT_PERCENT   15u /* of the seeds have each limit */
#define CHANGES_PERCENT 40u /* of the seeds with C1_OPERATORS */
#define POLICY_PERCENT  30u /* of the seeds with changes or copies */

static const char *const NAMES[C1_KEYS] = {
    "a0", "a1", "a2",     "a3",     "a4",     "a5",     "a6", "a7", "a8", "a9",
    "b0", "b1", "{p}/b2", "{p}/b3", "{p}/b4", "{p}/b5", "c0", "c1", "c2", "c3",
};

const char *c1_key_name(unsigned key)
{
    return NAMES[key];
}

unsigned c1_key_named(kv_slice name)
{
    unsigned i = 0;

    while (i < C1_KEYS &&
           (strlen(NAMES[i]) != name.len || memcmp(NAMES[i], name.data, name.len) != 0))
        i++;
    return i;
}

static void draw_network(kv_sim_network *net, kvt_rng *r)
{
    *net = (kv_sim_network)KV_SIM_NETWORK_INIT;
    if (c1_chance(r, 20))
        return; /* only faults of the nemesis */
    net->loss_ppm = (uint32_t)c1_between(r, 0, 50000);
    net->duplicate_ppm = (uint32_t)c1_between(r, 0, 50000);
    if (c1_chance(r, 60)) {
        net->slow_ppm = (uint32_t)c1_between(r, 0, 50000);
        net->slow_ns = c1_between(r, 10, 2000) * C1_MS;
    }
}

void c1_plan_draw(c1_plan *p, uint64_t seed)
{
    kvt_rng r;

    kvt_rng_init(&r, seed);
    *p = (c1_plan){.seed = seed};
    p->machines = (unsigned)c1_between(&r, 3, C1_MACHINES_MAX);
    p->n = c1_chance(&r, 15) ? 2 : 3;
    p->durability = c1_chance(&r, 75) ? KV_DISK : KV_OS;
    p->ring_bits = (uint8_t)c1_between(&r, 7, 8); /* a ring with Q partitions has at most Q / 16
                                                     members */
    p->lww = c1_chance(&r, 15);
    p->cold = c1_chance(&r, 20);
    p->blocking = c1_chance(&r, 30);
    p->ops = (unsigned)c1_between(&r, C1_OPS_MIN, C1_OPS_MAX);
    draw_network(&p->network, &r);
    p->pause_ms = (unsigned)c1_between(&r, 300, 4000);
    p->cuts = c1_chance(&r, 75);
    p->crashes = c1_chance(&r, 75);
    p->pauses = c1_chance(&r, 40);
    p->clocks = c1_chance(&r, 40);
    p->weather = c1_chance(&r, 30);
    /* A failed sync loses unsynced data even if the process does not end. */
    p->disks = c1_chance(&r, 25) && p->durability == KV_DISK;
    p->large = c1_chance(&r, 15) && !c1_plan_tiny(p);
    p->rot = c1_chance(&r, 50) && c1_plan_tiny(p); /* other stores have hardly any tables */
}

static void plan_changes(c1_plan *p)
{
    p->changes = true;
    p->cold = false;
    if (p->machines <= p->n)
        p->machines = p->n + 1; /* so that one machine can leave */
}

const char *c1_day_name(unsigned day)
{
    static const char *const NAMES_OF_DAYS[C1_DAYS] = {"restarts", "links",   "hangs",  "disks",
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

    for (unsigned i = 0; asked && i < C1_DAYS; i++)
        if (strstr(asked, c1_day_name(i)))
            days |= 1u << i;
    return days;
}

static void plan_days(c1_plan *p, kvt_rng *r)
{
    p->days = days_asked();
    while (p->days == 0) /* only some, so that each gets enough time */
        p->days = (uint32_t)(kvt_rng_next(r) & kvt_rng_next(r)) & ((1u << C1_DAYS) - 1);
    p->cold = false;
    if (p->days & (1u << C1_DAY_NARROW | 1u << C1_DAY_LONG))
        p->large = !c1_plan_tiny(p);
    if (p->days & 1u << C1_DAY_STAMPS)
        p->lww = true;
    else if (p->days & 1u << C1_DAY_CLOCKS)
        p->lww = false;
}

/* The ring must change, so that a node that has forgotten is replaced. No other fault may lose
 * data. */
static void plan_backups(c1_plan *p, kvt_rng *r)
{
    p->backups = p->changes = true;
    p->machines = c1_chance(r, 50) ? 3 : (unsigned)c1_between(r, 4, 5);
    p->cold = p->rot = p->disks = false;
    if (c1_chance(r, 25)) {
        p->durability = KV_MEMORY;
        p->crashes = false;
    }
}

/* With one replica no disk may lose data. Few nodes keep the minutes until a collection cheap. */
static void plan_copies(c1_plan *p, kvt_rng *r)
{
    p->copies = true;
    p->machines = (unsigned)c1_between(r, 3, C1_COPIES_NODES);
    p->n = (unsigned)c1_between(r, 1, 3);
    p->ops = C1_OPS_MIN;
    p->cold = p->large = p->disks = p->rot = false;
}

/* Returns true by chance, or if LIMITS in the environment names the limit. */
static bool has_limit(kvt_rng *r, const char *name)
{
    const char *asked = getenv("LIMITS");
    bool drawn = c1_chance(r, LIMIT_PERCENT);

    return asked ? strstr(asked, name) != NULL : drawn;
}

/* Draws distance, narrow links, and full and slow disks. */
static void plan_limits(c1_plan *p)
{
    kvt_rng r;

    kvt_rng_init(&r, p->seed ^ UINT64_C(0x4c696d697473));
    p->sites = (unsigned)c1_between(&r, 2, C1_MACHINES_MAX);
    if (has_limit(&r, "far"))
        p->links.far_ns = c1_between(&r, 1, 125) * C1_MS;
    if (has_limit(&r, "narrow")) {
        p->links.rate = (p->large ? 200000u : 8000u) << c1_between(&r, 0, 4);
        p->links.queue_bytes = (p->large ? 64u << 10 : 4u << 10) << c1_between(&r, 0, 6);
        p->links.per_peer = c1_chance(&r, 50);
    }
    p->fills = has_limit(&r, "full");
    if (has_limit(&r, "slow")) {
        p->slow_disks = c1_chance(&r, 50) ? UINT32_MAX : (uint32_t)kvt_rng_next(&r);
        p->disk_rate = (p->large ? 200000u : 20000u) << c1_between(&r, 0, 4);
        p->disk_latency_ns = c1_between(&r, 0, 10) * C1_MS;
    }
}

static bool policies_asked(const char *how)
{
    const char *asked = getenv("POLICIES");

    return asked && strcmp(asked, how) == 0;
}

static void plan_policies(c1_plan *p)
{
    kvt_rng r;

    kvt_rng_init(&r, p->seed ^ UINT64_C(0x506f6c696379));
    if (!c1_chance(&r, POLICY_PERCENT) && !policies_asked("all"))
        return;
    p->policies = p->changes = true;
    p->single = p->copies || (!p->backups && !p->rot && !p->unreadable && c1_chance(&r, 65));
    if (p->single && !p->copies && c1_chance(&r, 30))
        p->n = 1;
}

void c1_plan_mode(c1_plan *p, enum c1_mode mode)
{
    kvt_rng r;

    kvt_rng_init(&r, ~p->seed);
    if (mode == C1_BACKUPS) {
        plan_backups(p, &r);
    } else if (mode == C1_COPIES) {
        plan_copies(p, &r);
    } else if (mode == C1_OPERATORS) {
        plan_days(p, &r);
        if (c1_chance(&r, 50)) /* no other faults */
            p->cuts = p->crashes = p->pauses = p->clocks = p->weather = p->disks = p->rot = false;
    } else if (c1_chance(&r, DAYS_PERCENT)) {
        plan_days(p, &r);
    }
    if (mode == C1_CHANGES || (mode == C1_OPERATORS && c1_chance(&r, CHANGES_PERCENT)))
        plan_changes(p);
    p->unreadable = p->disks && (!p->changes || c1_chance(&r, 50));
    if (mode != C1_BACKUPS && mode != C1_COPIES)
        plan_limits(p);
    p->calls = mode != C1_BACKUPS && mode != C1_COPIES && p->seed % 13 == 7;
    p->watches = true;
    p->sweeps = p->seed % 5 < 3;
    p->splits = p->seed % 3 == 0;
    if (p->splits) /* the smaller ring is full with two members */
        p->ring_bits = p->seed / 3 % 3 == 0 ? 5 : 7;
    if (p->changes || p->copies)
        plan_policies(p);
}

bool c1_plan_is_skipped(uint64_t seed, enum c1_mode mode)
{
    c1_plan p;

    c1_plan_draw(&p, seed);
    c1_plan_mode(&p, mode);
    return policies_asked("only") && !p.policies;
}
