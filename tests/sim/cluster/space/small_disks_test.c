/*
 * Nodes on the smallest partitions that kv_production(7) allows, with as much data as it states.
 * Keys are overwritten all the time, while a node is away and gets hints, a node is repaired, one
 * joins and one leaves.
 *
 * 1. No put is refused, and each of these steps ends.
 * 2. In the end each key has its last value.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <string.h>

#include "sim/cluster/space/space_cluster.h"
#include "sim/engine/room.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define WORTH      100u
#define NODES      4u
#define ROOM       (UINT64_C(4) << 20)
#define NODE_ENTRY 100u /* bytes that a node stores beside a key and its value */
#define KEYS_MAX   4096u
#define PATIENCE_S 300u

typedef struct fixture {
    space_cluster c;
    size_t len;
    uint32_t keys;
    uint64_t first_word[KEYS_MAX]; /* of each key's value */
} fixture;

static void shrink_disk(fixture *w, unsigned machine)
{
    kvt_room_set(w->c.sim->machines[machine].env.fs, ROOM);
}

static void write_key(fixture *w, uint32_t key)
{
    kv_slice value = space_value(&w->c, w->len);
    int err = kv_put(w->c.db[NODES], &key, sizeof key, value.data, value.len, NULL, NULL);

    SPACE_REQUIRE(&w->c, err == KV_OK, "a put is %s: %s", kv_strerror(err), kv_error_detail());
    w->first_word[key] = w->c.value[0];
}

static void write_all(fixture *w)
{
    for (uint32_t key = 0; key < w->keys; key++)
        write_key(w, key);
}

static bool has_no_hints(fixture *w)
{
    uint64_t hints = 0;

    for (unsigned i = 0; i < NODES; i++)
        hints += space_stats(&w->c, i).hints;
    return hints == 0;
}

static bool newcomer_has_its_share(fixture *w)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    cr_assert_eq(kv_ring_progress(w->c.db[0], NULL, &status), KV_OK);
    return status.stage == KV_RING_SETTLED && space_stats(&w->c, NODES + 1).disk_bytes > ROOM / 16;
}

static void write_until(fixture *w, bool (*is_done)(fixture *), const char *what)
{
    for (unsigned second = 0; !is_done(w); second++) {
        SPACE_REQUIRE(&w->c, second < PATIENCE_S, "%s does not end", what);
        for (unsigned i = 0; i < 10; i++)
            write_key(w, space_draw(&w->c, w->keys));
        kv_sim_run(w->c.sim, SPACE_S);
    }
}

static void miss_writes(fixture *w, unsigned machine)
{
    space_close(&w->c, machine);
    write_all(w);
    shrink_disk(w, machine);
    space_open(&w->c, machine);
}

static void check_values(fixture *w)
{
    for (uint32_t key = 0; key < w->keys; key++) {
        kv_result got = KV_RESULT_INIT;
        int err = kv_get(w->c.db[0], &key, sizeof key, NULL, &got);

        SPACE_REQUIRE(&w->c, !err && !memcmp(got.values[0].data, &w->first_word[key], 8),
                      "key %u is lost: %s", key, kv_strerror(err));
        kv_result_free(&got);
    }
}

static void run(uint64_t seed)
{
    kv_repair_report report = KV_REPAIR_REPORT_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_op patient = KV_OP_INIT;
    static fixture w;

    policy.conflict = KV_LAST_WRITE_WINS;
    patient.timeout_ms = PATIENCE_S * 1000;
    space_begin(&w.c, seed, NODES, &policy);
    w.len = 400 + space_draw(&w.c, 3000);
    w.keys = (uint32_t)(ROOM / 4 / (w.len + NODE_ENTRY)); /* a fallback replica may get all */
    for (unsigned i = 0; i < NODES; i++)
        shrink_disk(&w, i);
    write_all(&w);
    miss_writes(&w, 3);
    write_until(&w, has_no_hints, "the delivery of hints");
    miss_writes(&w, 2);
    kv_sim_run(w.c.sim, 2 * SPACE_S);
    SPACE_REQUIRE(&w.c, kv_repair(w.c.db[2], &patient, &report) == KV_OK, "repair: %s",
                  kv_error_detail());
    shrink_disk(&w, NODES + 1);
    space_open(&w.c, NODES + 1);
    write_until(&w, newcomer_has_its_share, "the join");
    SPACE_REQUIRE(&w.c, kv_leave(w.c.db[3], &patient) == KV_OK, "leave: %s", kv_error_detail());
    write_all(&w);
    check_values(&w);
    for (unsigned i = 0; i < SPACE_MACHINES; i++)
        SPACE_REQUIRE(&w.c, !w.c.db[i] || i == NODES || space_stats(&w.c, i).disk_left < ROOM,
                      "machine %u has a larger disk", i);
    space_end(&w.c);
}

Test(node_small_disks, nodes_work_on_the_smallest_partition)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, 2); i < seeds; i++)
        run(seed + i);
}
