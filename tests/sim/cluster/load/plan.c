/*
 * Draws the plan of a loaded seed; see load.h. All sizes that affect its duration are here.
 */
#include <stdio.h>

#include "sim/cluster/load/load.h"

#define MIB              ((size_t)1 << 20)
#define LINK_VALUES      60u     /* that the links of a machine send in a second of a flood */
#define RATE_MIN         16000u  /* leaves most of a link to requests */
#define RATE_PROMISED    125000u /* 1 Mbit/s */
#define TRIP_PROMISED_NS (300 * SWARM_MS)
#define FLOOD_PROMISED   10u
#define RATE_MAX         300000u /* of a flood */
#define FIRST_BYTES_MAX  400000u

/* The act that a seed has by its number. */
enum act { FLOOD, CHANGE, DEATH, FLOOD_OF_LARGE, FILL, DEATH_WHILE_AWAY, BULK };

#define ONE_OF(r, array) (array)[kvt_rng_below(r, sizeof(array) / sizeof(array)[0])]

static void draw_cluster(load_plan *p, kvt_rng *r)
{
    static const uint64_t TRIPS_MS[] = {0, 4, 30, 80, 80, 150, 300};
    static const size_t MEMORIES[] = {4 * MIB, 16 * MIB, 64 * MIB};

    p->nodes = swarm_chance(r, 50) ? 3 : (unsigned)swarm_between(r, 4, 5);
    p->clients = (unsigned)swarm_between(r, 0, 2);
    p->zones = swarm_chance(r, 50) ? (unsigned)swarm_between(r, 2, 3) : 0;
    p->spaces = (unsigned)swarm_between(r, 1, LOAD_SPACES);
    for (unsigned i = 0; i < p->spaces; i++)
        p->kinds[i] = swarm_chance(r, 40) ? LOAD_STRONG : (enum load_kind)swarm_between(r, 0, 1);
    p->n = 3;
    p->ring_bits = (uint8_t)swarm_between(r, 7, 8);
    p->memory = ONE_OF(r, MEMORIES);
    p->timeout_ms = KV_TIMEOUT_DEFAULT_MS;
    p->links.far_ns = ONE_OF(r, TRIPS_MS) * SWARM_MS / 2;
    p->links.per_peer = swarm_chance(r, 30);
    if (swarm_chance(r, 50))
        p->links.rate = swarm_between(r, 50, 1000) * 1000;
}

static void draw_workload(load_plan *p, kvt_rng *r)
{
    static const uint32_t LENGTHS[] = {LOAD_VALUE_MIN, 100, 1000, 4000};
    unsigned all = (1u << (p->nodes + p->clients)) - 1, nodes = (1u << p->nodes) - 1;
    const unsigned origins[] = {1, nodes, all, p->clients ? all - nodes : 1,
                                p->clients ? 1u << p->nodes : 1};

    p->origins = ONE_OF(r, origins);
    p->value_len = ONE_OF(r, LENGTHS);
    p->keys = (unsigned)swarm_between(r, 30, 200);
    p->tagged = swarm_chance(r, 20);
}

/* Narrow links make a flood cheap. So short values are more often beyond the limits. */
static void draw_flood(load_plan *p, kvt_rng *r, bool large)
{
    static const unsigned FACTORS[] = {2, 10, 10, 10}, GETS[] = {0, 0, 50, 90};
    bool beyond_limits;

    p->flood = ONE_OF(r, FACTORS);
    p->flood_burst = swarm_chance(r, 50) ? (unsigned)swarm_between(r, 100, 2000) : 0;
    p->get_percent = ONE_OF(r, GETS);
    beyond_limits = !large && swarm_chance(r, p->value_len < 1000 ? 60 : 20);
    if (large) {
        p->value_len = swarm_chance(r, 50) ? 20000 : LOAD_VALUE_MAX;
        p->real_sizes = true;
        p->links.per_peer = false;
        p->memory = 64 * MIB;
        p->flood_burst /= 20;
    } else if (beyond_limits && p->links.far_ns <= 15 * SWARM_MS && swarm_chance(r, 50)) {
        p->timeout_ms = 2000;
    }
    p->links.rate = (uint64_t)LINK_VALUES * (p->value_len + LOAD_OVERHEAD);
    p->links.rate = kvi_min_u64(p->links.rate / (p->links.per_peer ? p->nodes : 1), RATE_MAX);
    p->links.rate = kvi_max_u64(p->links.rate, beyond_limits ? RATE_MIN : RATE_PROMISED);
}

static void draw_change(load_plan *p, kvt_rng *r)
{
    p->change = (enum load_change)swarm_between(r, LOAD_JOIN, LOAD_WIPE);
    if ((p->change == LOAD_LEAVE && p->nodes == 3) || (p->change == LOAD_WIPE && p->flood))
        p->change = LOAD_JOIN;
    p->lossy = !p->flood && swarm_chance(r, 25);
}

/* Few large values show on the disks. Many small ones exceed the batches of a collection. */
static void draw_death(load_plan *p, kvt_rng *r, bool away)
{
    static const unsigned EXPIRING[] = {0, 50, 100, 100};
    bool many = !away && swarm_chance(r, 60);

    p->away = away;
    p->dead = many ? (unsigned)swarm_between(r, 600, 1200) : (unsigned)swarm_between(r, 150, 200);
    p->dead_len = many ? LOAD_VALUE_MIN : 8000;
    p->expiring_percent = ONE_OF(r, EXPIRING);
    p->tagged = p->tagged || (many && swarm_chance(r, 40));
    if (p->links.rate)
        p->links.rate = kvi_max_u64(p->links.rate, 200000);
}

/* One node writes more than its memory holds. */
static void draw_bulk(load_plan *p, kvt_rng *r)
{
    p->memory = 4 * MIB;
    p->real_sizes = true;
    p->value_len = (uint32_t)swarm_between(r, 3000, 12000);
    p->key_pad = swarm_chance(r, 70) ? (unsigned)swarm_between(r, 2000, LOAD_PAD_MAX) : 0;
    p->keys = (unsigned)(5 * MIB / p->value_len);
    p->origins = 1;
    p->spaces = 1;
    p->kinds[0] = swarm_chance(r, 60) ? LOAD_STRONG : p->kinds[0];
    p->links.rate = 0;
}

static void draw_acts(load_plan *p, kvt_rng *r, enum act act)
{
    if (act == FLOOD || act == FLOOD_OF_LARGE || (act == CHANGE && swarm_chance(r, 20)))
        draw_flood(p, r, act == FLOOD_OF_LARGE && swarm_chance(r, 60));
    if (act == CHANGE || swarm_chance(r, 25))
        draw_change(p, r);
    if (act == CHANGE && !p->flood) {
        p->ring_bits = (uint8_t)swarm_between(r, 8, 10);
        p->keys = (unsigned)swarm_between(r, 100, 1000);
    }
    if (act == DEATH || act == DEATH_WHILE_AWAY)
        draw_death(p, r, act == DEATH_WHILE_AWAY);
    p->fills = act == FILL || (act != BULK && !p->real_sizes && !p->flood && swarm_chance(r, 10));
    if (act == FILL && swarm_chance(r, 25))
        p->disk_option = p->memory = 4 * MIB;
    p->keys = (unsigned)kvi_min_u64(p->keys, kvi_max_u64(FIRST_BYTES_MAX / p->value_len, 16));
    if (act == BULK)
        draw_bulk(p, r);
}

void load_plan_draw(load_plan *p, uint64_t seed)
{
    static const uint64_t QUEUES[] = {256u << 10, 1u << 20, 4u << 20};
    kvt_rng r;

    kvt_rng_init(&r, seed);
    *p = (load_plan){.seed = seed};
    draw_cluster(p, &r);
    draw_workload(p, &r);
    draw_acts(p, &r, (enum act)(seed % LOAD_ACTS));
    p->links.queue_bytes = ONE_OF(&r, QUEUES);
    if (swarm_chance(&r, 30))
        p->transfer_rate = swarm_between(&r, 64, 1024) << 10;
}

bool load_is_within_limits(const load_plan *p)
{
    return (p->links.rate == 0 || p->links.rate >= RATE_PROMISED) &&
           2 * p->links.far_ns <= TRIP_PROMISED_NS && p->timeout_ms == KV_TIMEOUT_DEFAULT_MS &&
           p->flood <= FLOOD_PROMISED;
}

void load_plan_print(const load_plan *p)
{
    static const char *const KINDS[] = {"siblings", "last-write-wins", "strong"};
    static const char *const CHANGES[] = {"", "; a join", "; a leave", "; a wiped node"};

    fprintf(stderr,
            "load: SEED=%llu loaded: %u nodes, %u clients, %u zones, %u partitions, %zu MiB,",
            (unsigned long long)p->seed, p->nodes, p->clients, p->zones, 1u << p->ring_bits,
            p->memory / MIB);
    for (unsigned i = 0; i < p->spaces; i++)
        fprintf(stderr, " %s", KINDS[p->kinds[i]]);
    fprintf(stderr, "; round trip %u ms, timeout %u ms", (unsigned)(2 * p->links.far_ns / SWARM_MS),
            (unsigned)p->timeout_ms);
    if (p->links.rate)
        fprintf(stderr, ", %u B/s and a queue of %u KiB for each %s", (unsigned)p->links.rate,
                (unsigned)(p->links.queue_bytes >> 10), p->links.per_peer ? "peer" : "machine");
    fprintf(stderr, "; %u %skeys of %u B%s from machines 0x%x", p->keys, p->key_pad ? "long " : "",
            (unsigned)p->value_len, p->tagged ? " with one tag" : "", p->origins);
    if (p->flood)
        fprintf(stderr, "; a flood of %u times the best after a burst of %u, %u %% gets", p->flood,
                p->flood_burst, p->get_percent);
    fprintf(stderr, "%s%s", CHANGES[p->change], p->lossy ? " with loss" : "");
    if (p->transfer_rate)
        fprintf(stderr, "; transfers of %u B/s", (unsigned)p->transfer_rate);
    if (p->dead)
        fprintf(stderr, "; %u keys of %u B die, %u %% by expiry%s", p->dead, (unsigned)p->dead_len,
                p->expiring_percent, p->away ? ", while a node is away" : "");
    fprintf(stderr, "%s\n", p->fills ? "; the disks fill up" : "");
}
