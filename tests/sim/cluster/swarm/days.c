/*
 * The operators' days; see the header.
 */
#include "sim/cluster/swarm/days.h"

#include <string.h>

#include "system/base/check.h"

#define REST_MIN    (500 * SWARM_MS)
#define REST_MAX    (5 * SWARM_S)
#define LONG_MIN    (5 * SWARM_S)
#define LONG_MAX    (40 * SWARM_S)
#define RESTART_MAX (2 * SWARM_S)
#define BETWEEN_MAX (3 * SWARM_S) /* between two restarts */
#define MINUTE_MS   KVI_MINUTE_MS
#define DOUBLINGS   19u /* from one minute to one year */
#define NARROW_MIN  1400u
#define NARROW_MAX  30000u

static unsigned any(swarm_days *d)
{
    return (unsigned)kvt_rng_below(&d->rng, d->cluster->plan->machines);
}

static bool is_well(const swarm_days *d, unsigned machine)
{
    const swarm_machine *m = &d->cluster->machines[machine];

    return m->db && !m->paused && !m->ailing && !m->rotten;
}

static bool all_well(const swarm_days *d)
{
    for (unsigned i = 0; i < d->cluster->plan->machines; i++)
        if (!is_well(d, i))
            return false;
    return true;
}

/* --- restarts and new addresses --------------------------------------------------------------- */

static void down(swarm_days *d, unsigned machine, bool closes)
{
    swarm_cluster_kill(d->cluster, machine, closes);
    d->cluster->machines[machine].up_at =
        kv_sim_now(d->cluster->sim) + swarm_between(&d->rng, 10 * SWARM_MS, RESTART_MAX);
}

/* Restarts the next machine, when all others are up. swarm_nemesis_return() starts it again. */
static bool restart_next(swarm_days *d)
{
    uint64_t now = kv_sim_now(d->cluster->sim);
    unsigned machine = d->one++ % d->cluster->plan->machines;

    down(d, machine, swarm_chance(&d->rng, 80));
    d->left--;
    d->until = now + swarm_between(&d->rng, 100 * SWARM_MS, BETWEEN_MAX);
    return d->day == SWARM_DAY_RESTARTS || swarm_cluster_rename(d->cluster, machine, NULL);
}

static bool restarts(swarm_days *d)
{
    uint64_t now = kv_sim_now(d->cluster->sim);

    if (now < d->until || !all_well(d))
        return true;
    if (d->left > 0)
        return restart_next(d);
    d->day = SWARM_DAYS;
    return true;
}

/* Stops all machines, and moves them to each other's addresses or to unused ones. */
static bool move_all(swarm_days *d)
{
    swarm_cluster *c = d->cluster;
    unsigned count = c->plan->machines, by = (unsigned)kvt_rng_below(&d->rng, count);
    bool closes = swarm_chance(&d->rng, 50);

    for (unsigned i = 0; i < count; i++)
        if (c->machines[i].db)
            down(d, i, closes);
    return swarm_cluster_rotate(c, by);
}

/* --- lasting faults --------------------------------------------------------------------------- */

static int64_t draw_jump(swarm_days *d)
{
    int64_t least = MINUTE_MS << kvt_rng_below(&d->rng, DOUBLINGS);
    int64_t jump = least + (int64_t)kvt_rng_below(&d->rng, (uint64_t)least);

    return swarm_chance(&d->rng, 50) ? jump : -jump;
}

static void begin_lasting(swarm_days *d)
{
    swarm_cluster *c = d->cluster;

    switch ((int)d->day) {
    case SWARM_DAY_HANGS:
        swarm_cluster_pause(c, d->one, true);
        d->nemesis->resume_at[d->one] = d->until;
        break;
    case SWARM_DAY_DISKS:
        kv_sim_disk_pause(c->sim, d->one, 1);
        break;
    case SWARM_DAY_CLOCKS:
    case SWARM_DAY_STAMPS:
        d->jump_ms = draw_jump(d);
        kv_sim_clock_jump(c->sim, d->one, d->jump_ms);
        break;
    default:
        break;
    }
}

/* Renews the fault, because the nemesis heals the network now and then. */
static bool hold(swarm_days *d)
{
    swarm_cluster *c = d->cluster;

    switch ((int)d->day) {
    case SWARM_DAY_LINKS:
        kv_sim_cut(c->sim, d->one, d->other, 1);
        if (d->both)
            kv_sim_cut(c->sim, d->other, d->one, 1);
        break;
    case SWARM_DAY_NARROW:
        kv_sim_narrow(c->sim, d->one, d->other, d->bytes);
        if (d->both)
            kv_sim_narrow(c->sim, d->other, d->one, d->bytes);
        break;
    case SWARM_DAY_NAMES:
        /* All machines have an old address of one, which leads to another machine or nowhere. */
        for (unsigned i = 0; i < c->plan->machines; i++)
            if (i != d->one)
                swarm_cluster_misroute(c, i, d->one, d->both ? d->other : KV_SIM_NOWHERE);
        break;
    case SWARM_DAY_CLIENTS:
        return swarm_guests_step(&d->guests);
    case SWARM_DAY_LONG:
        if (kvt_rng_below(&d->rng, 200) == 0)
            swarm_guests_put_long(&d->guests);
        break;
    default:
        break;
    }
    return true;
}

static void end_lasting(swarm_days *d)
{
    swarm_cluster *c = d->cluster;

    switch ((int)d->day) {
    case SWARM_DAY_LINKS:
    case SWARM_DAY_NARROW:
    case SWARM_DAY_NAMES:
        kv_sim_heal(c->sim);
        break;
    case SWARM_DAY_DISKS:
        kv_sim_disk_pause(c->sim, d->one, 0);
        break;
    case SWARM_DAY_CLOCKS:
    case SWARM_DAY_STAMPS:
        kv_sim_clock_jump(c->sim, d->one, -d->jump_ms);
        break;
    case SWARM_DAY_CLIENTS:
        swarm_guests_end(&d->guests);
        break;
    default: /* swarm_nemesis_return() resumes a paused machine */
        break;
    }
    d->day = SWARM_DAYS;
}

/* --- steps ------------------------------------------------------------------------------------ */

static enum swarm_day draw_day(swarm_days *d)
{
    enum swarm_day day;

    do
        day = (enum swarm_day)kvt_rng_below(&d->rng, SWARM_DAYS);
    while (!(d->cluster->plan->days >> day & 1));
    return day;
}

static bool begin(swarm_days *d, uint64_t now)
{
    d->one = any(d);
    if (!is_well(d, d->one))
        return true; /* try again later */
    d->day = draw_day(d);
    d->days[d->day]++;
    do
        d->other = any(d);
    while (d->other == d->one);
    d->both = swarm_chance(&d->rng, 50);
    d->bytes = (uint32_t)swarm_between(&d->rng, NARROW_MIN, NARROW_MAX);
    d->left = d->cluster->plan->machines;
    if (d->day == SWARM_DAY_RESTARTS || (d->day == SWARM_DAY_MOVES && d->both)) {
        d->until = now;
        return true;
    }
    d->until = now + swarm_between(&d->rng, LONG_MIN, LONG_MAX);
    if (d->day == SWARM_DAY_MOVES) {
        d->left = 0;
        return move_all(d);
    }
    begin_lasting(d);
    return true;
}

bool swarm_days_step(swarm_days *d)
{
    uint64_t now = kv_sim_now(d->cluster->sim);

    if (d->cluster->plan->days == 0)
        return true;
    if (d->day == SWARM_DAYS)
        return now < d->next_at || begin(d, now);
    d->next_at = now + swarm_between(&d->rng, REST_MIN, REST_MAX);
    if (d->day == SWARM_DAY_RESTARTS || d->day == SWARM_DAY_MOVES)
        return restarts(d);
    if (now < d->until)
        return hold(d);
    end_lasting(d);
    return true;
}

void swarm_days_end(swarm_days *d)
{
    if (d->day != SWARM_DAYS)
        end_lasting(d);
}

void swarm_days_init(swarm_days *d, swarm_nemesis *n, uint64_t seed)
{
    memset(d, 0, sizeof *d);
    d->cluster = n->cluster;
    d->nemesis = n;
    d->day = SWARM_DAYS;
    kvt_rng_init(&d->rng, seed ^ UINT64_C(0xda15));
    swarm_guests_init(&d->guests, d->cluster, seed);
}

void swarm_days_deinit(swarm_days *d)
{
    swarm_guests_deinit(&d->guests);
}
