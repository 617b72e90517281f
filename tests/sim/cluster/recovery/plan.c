/*
 * Draws the plan of a seed; see recovery.h. Most sizes that affect its duration are here.
 */
#include <stdio.h>

#include "sim/cluster/recovery/recovery.h"

#define MIB            ((size_t)1 << 20)
#define MBIT           125000u /* bytes in a second */
#define FAULT_MAX_MS   15000u
#define SICK_NS        (30 * RECOVERY_S)
#define ABSENCE_NS     (10 * RECOVERY_S)
#define MISSED_SECONDS 20u /* that the narrowest link needs for the data that a node misses */

#define ONE_OF(rng, array) (array)[kvt_rng_below(rng, sizeof(array) / sizeof(array)[0])]

/* The name of each kind of fault, and the range and the unit of its amount. */
static const struct {
    const char *name;
    uint64_t least, most;
    const char *unit;
} FAULTS[RECOVERY_FAULT_KINDS] = {
    [RECOVERY_RESTART] = {"restart", RECOVERY_POWER_LOSS, RECOVERY_CLOSE, "as enum recovery_stop"},
    [RECOVERY_PARTITION] = {"partition", 0, (1u << RECOVERY_MACHINES) - 1,
                            "as bits of further machines"},
    [RECOVERY_ONE_WAY] = {"one-way links", 0, (1u << 2 * RECOVERY_MACHINES) - 1,
                          "as bits of links"},
    [RECOVERY_SMALL_MTU] = {"small MTU", 150, 1400, "bytes"},
    [RECOVERY_PAUSE] = {"pause", 0, 0, NULL},
    [RECOVERY_SLOW] = {"slow processor", 200, 500, "ms between its turns"},
    [RECOVERY_DISK_HANGS] = {"hanging disk", 0, 0, NULL},
    [RECOVERY_DISK_FULL] = {"full disk", 0, 20000, "bytes left"},
    [RECOVERY_DISK_FAILS] = {"failing disk", 1000, 300000, "ppm"},
    [RECOVERY_CLOCK] = {"wrong clock", 0, 40000, "ms less 20 s"},
    [RECOVERY_CONGESTION] = {"congestion", 100, 1500, "ms at most"},
    [RECOVERY_LOSS] = {"loss", 10000, 400000, "ppm"},
    [RECOVERY_NARROW] = {"narrow links", 1000, 20000, "B/s"},
    [RECOVERY_FLOOD] = {"flood", 5000, 20000, "B/s"},
    [RECOVERY_BURST] = {"burst", 100, 600, "requests"},
    [RECOVERY_HINTS] = {"absence with hints", 0, 0, "bytes"},
    [RECOVERY_REPAIR] = {"absence with repair", 0, 0, "bytes"},
    [RECOVERY_MOVES] = {"lost disk", 0, 0, "bytes"},
};

static bool chance(kvt_rng *rng, unsigned percent)
{
    return kvt_rng_below(rng, 100) < percent;
}

static void draw_cluster(recovery_plan *p, kvt_rng *rng)
{
    static const uint64_t TRIPS_MS[] = {0, 0, 0, 0, 4, 16, 80, 150, 290};
    static const size_t MEMORIES[] = {4 * MIB, 16 * MIB, 64 * MIB};
    unsigned sites = chance(rng, 40) ? (unsigned)recovery_between(rng, 2, 3) : RECOVERY_MACHINES;

    p->nodes = chance(rng, 60) ? 3 : (unsigned)recovery_between(rng, 4, 5);
    p->machines = p->nodes + (unsigned)recovery_between(rng, 1, 4);
    for (unsigned i = 0; i < p->machines; i++)
        p->sites[i] = i % sites;
    p->zones = sites < RECOVERY_MACHINES && chance(rng, 70);
    p->last_write_wins = chance(rng, 40);
    p->clients_listen = chance(rng, 30);
    p->memory = ONE_OF(rng, MEMORIES);
    p->links.far_ns = ONE_OF(rng, TRIPS_MS) * RECOVERY_MS / 2;
    p->links.queue_bytes = chance(rng, 50) ? MIB / 4 : 4 * MIB;
}

static void draw_workload(recovery_plan *p, kvt_rng *rng)
{
    static const uint32_t LENGTHS[] = {16, 100, 500};

    p->value_len = ONE_OF(rng, LENGTHS);
    p->writers = (unsigned)recovery_between(rng, 2, 4);
    p->repeats = 2;
    p->feed_space = chance(rng, 30) ? RECOVERY_STRONG : RECOVERY_AVAILABLE;
    p->feed_keys = (unsigned)recovery_between(rng, 4, 16);
    p->feed_key_len = 16;
    p->feed_tagged = chance(rng, 50);
    p->feed_ns = RECOVERY_S;
    p->watchers = RECOVERY_WATCHERS;
    p->watcher_at[0] = p->machines - 1;
    p->watcher_at[1] = (unsigned)kvt_rng_below(rng, p->nodes);
    p->rests = chance(rng, 50);
}

static recovery_fault draw_fault(kvt_rng *rng, enum recovery_fault_kind kind, unsigned machine)
{
    recovery_fault f = {kind, machine, recovery_between(rng, FAULTS[kind].least, FAULTS[kind].most),
                        0, 0};

    f.begin_ns = recovery_between(rng, 0, FAULT_MAX_MS / 2) * RECOVERY_MS;
    f.end_ns = f.begin_ns + recovery_between(rng, 100, FAULT_MAX_MS) * RECOVERY_MS;
    return f;
}

/* Returns true for a fault that may also hit a client. */
static bool hits_clients(enum recovery_fault_kind kind)
{
    return kind == RECOVERY_PARTITION || kind == RECOVERY_ONE_WAY || kind == RECOVERY_SMALL_MTU ||
           kind == RECOVERY_PAUSE || kind == RECOVERY_CLOCK || kind == RECOVERY_FLOOD ||
           kind == RECOVERY_BURST;
}

/* The faults are of different kinds, and at different machines. */
static void draw_faults(recovery_plan *p, kvt_rng *rng)
{
    unsigned count = (unsigned)recovery_between(rng, 1, RECOVERY_FAULTS_MAX), kinds = 0,
             machines = 0;

    while (p->fault_count < count) {
        enum recovery_fault_kind kind =
            (enum recovery_fault_kind)kvt_rng_below(rng, RECOVERY_MIXED_FAULTS);
        unsigned at = (unsigned)kvt_rng_below(rng, hits_clients(kind) ? p->machines : p->nodes);

        if (kinds >> kind & 1 || machines >> at & 1)
            continue;
        kinds |= 1u << kind;
        machines |= 1u << at;
        p->faults[p->fault_count++] = draw_fault(rng, kind, at);
    }
}

/* Draws the only fault of a seed, at a node. */
static recovery_fault *draw_only_fault(recovery_plan *p, kvt_rng *rng,
                                       enum recovery_fault_kind kind, uint64_t ns)
{
    recovery_fault *f = &p->faults[p->fault_count++];

    *f = draw_fault(rng, kind, (unsigned)kvt_rng_below(rng, p->nodes));
    f->begin_ns = 0;
    f->end_ns = ns;
    return f;
}

/* On long links a slow node would not stand out. Large values fill the memory behind a disk. */
static void draw_sick(recovery_plan *p, kvt_rng *rng)
{
    bool hangs = p->seed % RECOVERY_ACTS >= RECOVERY_ACTS / 2;

    (void)draw_only_fault(p, rng, hangs ? RECOVERY_DISK_HANGS : RECOVERY_SLOW, SICK_NS);
    p->links.far_ns = kvi_min_u64(p->links.far_ns, 8 * RECOVERY_MS);
    p->value_len = hangs ? (uint32_t)recovery_between(rng, 1000, 4000) : p->value_len;
}

/* One node is in a branch behind a narrow link, sometimes with a client. */
static void draw_catch_up(recovery_plan *p, kvt_rng *rng)
{
    static const uint32_t LENGTHS[] = {5000, 30000, RECOVERY_VALUE_MAX, RECOVERY_VALUE_MAX};
    enum recovery_fault_kind kind =
        (enum recovery_fault_kind)recovery_between(rng, RECOVERY_HINTS, RECOVERY_MOVES);
    recovery_fault *f = draw_only_fault(p, rng, kind, ABSENCE_NS);

    for (unsigned i = 0; i < p->machines; i++)
        p->sites[i] = i == f->machine || (i == p->nodes && chance(rng, 50));
    p->memory = 64 * MIB;
    p->links.far_ns = kvi_min_u64(p->links.far_ns, 40 * RECOVERY_MS);
    p->links.rate = chance(rng, 70) ? MBIT : 2 * MBIT;
    p->links.per_site = true;
    p->missed_len = ONE_OF(rng, LENGTHS);
    f->amount = (uint64_t)MISSED_SECONDS * MBIT;
}

/* Many keys change while the watch lists its range. Long keys and links make that cheap. */
static void draw_busy_watch(recovery_plan *p, kvt_rng *rng)
{
    for (unsigned i = 0; i < p->machines; i++)
        p->sites[i] = i;
    p->zones = false;
    p->memory = 64 * MIB;
    p->links.far_ns = recovery_between(rng, 110, 145) * RECOVERY_MS;
    p->feed_keys = (unsigned)recovery_between(rng, RECOVERY_FEED_MAX * 3 / 4, RECOVERY_FEED_MAX);
    p->feed_key_len = (unsigned)recovery_between(rng, RECOVERY_KEY_MAX * 7 / 8, RECOVERY_KEY_MAX);
    p->feed_ns = 100 * RECOVERY_MS;
    p->watcher_at[0] = p->watcher_at[chance(rng, 30)];
    p->watchers = 1;
    p->rests = false;
}

void recovery_plan_draw(recovery_plan *p, uint64_t seed)
{
    static const enum recovery_act ACTS[RECOVERY_ACTS / 2] = {[1] = RECOVERY_SICK,
                                                              [4] = RECOVERY_CATCH_UP,
                                                              [7] = RECOVERY_SICK,
                                                              [10] = RECOVERY_BUSY_WATCH};
    kvt_rng rng;

    kvt_rng_init(&rng, seed);
    *p = (recovery_plan){.seed = seed, .act = ACTS[seed % RECOVERY_ACTS / 2]};
    draw_cluster(p, &rng);
    draw_workload(p, &rng);
    if (p->act == RECOVERY_SICK)
        draw_sick(p, &rng);
    else if (p->act == RECOVERY_CATCH_UP)
        draw_catch_up(p, &rng);
    else
        draw_faults(p, &rng);
    if (p->act == RECOVERY_BUSY_WATCH)
        draw_busy_watch(p, &rng);
    if (p->links.far_ns > 10 * RECOVERY_MS) { /* more would not be a light load */
        p->writers = 2;
        p->repeats = 0;
    }
}

static void print_fault(const recovery_fault *f)
{
    fprintf(stderr, "; %s at machine %u from %.1f s to %.1f s", FAULTS[f->kind].name, f->machine,
            (double)f->begin_ns / (double)RECOVERY_S, (double)f->end_ns / (double)RECOVERY_S);
    if (FAULTS[f->kind].unit)
        fprintf(stderr, " (%llu %s)", (unsigned long long)f->amount, FAULTS[f->kind].unit);
}

void recovery_plan_print(const recovery_plan *p)
{
    fprintf(stderr, "recovery: SEED=%llu plan: %u nodes and %u %sclients in the %s ",
            (unsigned long long)p->seed, p->nodes, p->machines - p->nodes,
            p->clients_listen ? "listening " : "", p->zones ? "zones" : "sites");
    for (unsigned i = 0; i < p->machines; i++)
        fprintf(stderr, "%u", p->sites[i]);
    fprintf(stderr, ", %zu MiB, %s, round trip %u ms", p->memory / MIB,
            p->last_write_wins ? "last-write-wins" : "siblings",
            (unsigned)(2 * p->links.far_ns / RECOVERY_MS));
    if (p->links.rate)
        fprintf(stderr, ", %u B/s between the sites", (unsigned)p->links.rate);
    fprintf(stderr, "; values of %u B, %u writers of one key; %u %s%s keys of %u B watched at",
            (unsigned)p->value_len, p->writers, p->feed_keys, p->feed_tagged ? "tagged " : "",
            p->feed_space == RECOVERY_STRONG ? "strong" : "available", p->feed_key_len);
    for (unsigned i = 0; i < p->watchers; i++)
        fprintf(stderr, " %u", p->watcher_at[i]);
    for (unsigned i = 0; i < p->fault_count; i++)
        print_fault(&p->faults[i]);
    if (p->missed_len)
        fprintf(stderr, " in values of %u B", (unsigned)p->missed_len);
    fprintf(stderr, "; the workload %s\n", p->rests ? "rests" : "goes on");
}
