/*
 * Disk usage shrinks after nine of ten keys were deleted, without any further writes. Both for a
 * single store and for a cluster, where neither the replicas nor their engines may keep anything of
 * the deleted keys.
 */
#include <criterion/criterion.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/tombstones/gc.h"
#include "cluster/vclock/hlc.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/swarm/cluster.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "unit/api/fixture.h"

#define KEYS    3000u
#define SIZE    400u
#define RIPE_MS (KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS)
#define WAIT_NS (KVI_GC_SCAN_FIRST_NS + 4 * KVI_GC_PAUSE_NS)

typedef struct stores {
    kv_sim *sim;
    kv *db[SWARM_MACHINES_MAX];
    unsigned count;
} stores;

static uint64_t disk_bytes(const stores *s)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < s->count; i++) {
        OK(kv_flush(s->db[i]));
        kv_sim_run(s->sim, SWARM_S);
        sum += kvt_stats(s->db[i]).disk_bytes;
    }
    return sum;
}

static size_t key_of(unsigned i, char text[16])
{
    return (size_t)snprintf(text, 16, "k%u", i);
}

static void fill(const stores *s)
{
    char value[SIZE], text[16];
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    for (unsigned i = 0; i < KEYS; i++) {
        for (unsigned k = 0; k < SIZE; k++)
            value[k] = (char)kvt_rng_next(&rng);
        OK(kv_put(s->db[i % s->count], text, key_of(i, text), value, SIZE, NULL, NULL));
    }
}

static void delete_most(const stores *s)
{
    char text[16];

    for (unsigned i = 0; i < KEYS; i++)
        if (i % 10 != 0)
            OK(kv_delete(s->db[i % s->count], text, key_of(i, text), NULL, NULL));
}

static void check_rest(const stores *s)
{
    char text[16];

    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_eq(kv_get(s->db[0], text, key_of(i, text), NULL, NULL),
                     i % 10 == 0 ? KV_OK : KV_ENOTFOUND);
}

static void shrinks(const stores *s, const char *what)
{
    uint64_t full, left;

    fill(s);
    full = disk_bytes(s);
    delete_most(s);
    for (unsigned i = 0; i < s->count; i++)
        kv_sim_clock_jump(s->sim, i, RIPE_MS);
    kv_sim_run(s->sim, WAIT_NS);
    left = disk_bytes(s);
    fprintf(stderr, "room: %s: %llu bytes on the disk, %llu when nine in ten keys were deleted\n",
            what, (unsigned long long)full, (unsigned long long)left);
    cr_assert_lt(left, full / 4, "%s", what);
    check_rest(s);
}

static void alone(uint8_t layout, const char *what)
{
    kv_options o = KV_OPTIONS_INIT;
    stores s = {.count = 1};

    o.layout = layout;
    o.compression = KV_COMPRESS_NONE;
    s.sim = kvt_sim_new(1, 1, 0);
    OK(kvi_sim_open_sized(s.sim, 0, &o, &swarm_tiny, &s.db[0]));
    shrinks(&s, what);
    OK(kv_close(s.db[0]));
    kv_sim_free(s.sim);
}

Test(freed_space, ordered_store_frees_disk_space)
{
    alone(KV_ORDERED, "an ordered store");
}

Test(freed_space, placed_store_frees_disk_space)
{
    alone(KV_PLACED, "a placed store");
}

Test(freed_space, cluster_frees_disk_space)
{
    static swarm_cluster cluster;
    static swarm_plan plan;
    stores s = {.count = 3};

    swarm_plan_draw(&plan, 4); /* has small tables */
    plan.machines = s.count;
    plan.durability = KV_DISK;
    plan.large = false;
    cr_assert(swarm_cluster_init(&cluster, &plan) && swarm_cluster_form(&cluster), "%s",
              cluster.why);
    s.sim = cluster.sim;
    for (unsigned i = 0; i < s.count; i++)
        s.db[i] = cluster.machines[i].db;
    shrinks(&s, "a cluster");
    swarm_cluster_deinit(&cluster);
}
