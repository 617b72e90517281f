/*
 * All nodes stop, and return in any order at addresses that a seed draws: their own, each other's
 * or new ones. Soon after the last start, each must see all others alive, and have all keys.
 *
 * The nodes have one seed address, or all, or none if the set of addresses stays the same. A node
 * may start long after the others, so these first form groups that do not know of each other.
 */
#include <criterion/criterion.h>

#include "sim/cluster/simulation.h"
#include "support/check.h"
#include "support/rng.h"
#include "system/base/base.h"

#define NODES_MAX 7u
#define KEYS      8u
#define MEET_S    12u /* from the last start */

static const char *const ADDRESSES[2 * NODES_MAX] = {"m0", "m1", "m2", "m3", "m4", "m5", "m6",
                                                     "n0", "n1", "n2", "n3", "n4", "n5", "n6"};

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    unsigned count;
    kv *nodes[NODES_MAX];
    const char *addresses[2 * NODES_MAX]; /* the first are those of the nodes */
} fixture;

static unsigned draw(fixture *w, unsigned below)
{
    return (unsigned)kvt_rng_below(&w->rng, below);
}

static void start(fixture *w, unsigned i, const char *const *seeds, size_t seed_count)
{
    kv_options o = KV_OPTIONS_INIT;

    o.listen = "anything";
    o.seeds = seeds;
    o.seed_count = seed_count;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    OK(kv_sim_open(w->sim, i, &o, &w->nodes[i]));
}

static bool have_met(const fixture *w)
{
    kv_member members[NODES_MAX];

    for (unsigned i = 0; i < w->count; i++) {
        if (kvt_members(w->nodes[i], members, NODES_MAX) != w->count)
            return false;
        for (unsigned k = 0; k < w->count; k++)
            if (members[k].state != KV_MEMBER_ALIVE)
                return false;
    }
    return true;
}

/* Stops all nodes, and gives them `count` of the first `pool` addresses. */
static void move_all(fixture *w, unsigned pool)
{
    for (unsigned i = 0; i < w->count; i++)
        OK(draw(w, 2) ? kv_sim_crash(w->sim, i, KV_SIM_POWER_LOSS) : kv_close(w->nodes[i]));
    for (unsigned i = 0; i < w->count; i++) {
        unsigned other = i + draw(w, pool - i);
        const char *address = w->addresses[other];

        w->addresses[other] = w->addresses[i];
        w->addresses[i] = address;
        OK(kv_sim_move(w->sim, i, address));
    }
}

static void restart_all(fixture *w)
{
    bool same_set = draw(w, 2);
    unsigned kind = draw(w, same_set ? 3 : 2), first = draw(w, w->count), one = draw(w, w->count);
    size_t seed_count = kind == 0 ? 1 : kind == 1 ? w->count : 0;

    move_all(w, same_set ? w->count : 2 * w->count);
    for (unsigned i = 0; i < w->count; i++) {
        kv_sim_run(w->sim, draw(w, 3) ? draw(w, draw(w, 8) ? 1100 : 40000) * KVI_MS_NS : 0);
        start(w, (first + i) % w->count, w->addresses + (kind == 0 ? one : 0), seed_count);
    }
    kv_sim_run(w->sim, MEET_S * KVI_SECOND_NS);
    cr_assert(have_met(w), "SEED=%llu: %u nodes with %zu seeds have not met at %s addresses",
              (unsigned long long)w->seed, w->count, seed_count, same_set ? "the same" : "other");
}

static void run(uint64_t seed)
{
    const kv_op all = {.size = sizeof all, .w = KV_ALL, .durability = KV_DISK};
    fixture w = {.seed = seed};

    kvt_rng_init(&w.rng, seed);
    w.count = 3 + draw(&w, NODES_MAX - 2);
    w.sim = kvt_sim_new(seed, w.count, 6);
    for (unsigned i = 0; i < w.count; i++) {
        w.addresses[i] = ADDRESSES[i];
        w.addresses[w.count + i] = ADDRESSES[NODES_MAX + i];
        start(&w, i, ADDRESSES, 1);
    }
    kv_sim_run(w.sim, 10 * KVI_SECOND_NS);
    for (unsigned key = 0; key < KEYS; key++)
        OK(kv_put(w.nodes[0], &key, sizeof key, "", 0, &all, NULL));
    for (unsigned turn = 0; turn < 3; turn++) {
        kv_sim_run(w.sim, 10 * KVI_SECOND_NS); /* until the ring document has the addresses */
        restart_all(&w);
        for (unsigned key = 0; key < KEYS; key++)
            OK(kv_get(w.nodes[key % w.count], &key, sizeof key, NULL, NULL));
    }
    kvt_sim_end(w.sim, w.nodes, w.count);
}

Test(addresses, nodes_meet_soon_after_all_have_moved)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_env_u64("SEEDS", 40);

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(seed);
}
