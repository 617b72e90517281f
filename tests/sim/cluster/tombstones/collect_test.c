/*
 * Tombstone collection: deleted keys never return, and their tombstones are removed in the end.
 *
 * Clients write with the contexts of their gets, so the test knows which values each write has
 * replaced. Messages are duplicated and delayed by up to 90 seconds. Nodes are cut off or down
 * while others delete keys, and lose power just after a collection. Some values expire. Clocks
 * jump, so that tombstones become old enough at once. In one seed of five the keys are long, so
 * that a batch of them exceeds the window of a link.
 *
 * SEED: the first seed. SEEDS / 8 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/replica/stored/key.h"
#include "cluster/tombstones/gc.h"
#include "cluster/vclock/hlc.h"
#include "sim/cluster/equal_replicas.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"

#define SEEDS KVT_SCALED(25u)
#define WORTH 8u

#define KEYS          40u
#define HOT           3u /* keys that more nodes write than a key's version vector may hold */
#define KEY_MAX       12000u
#define ROUNDS        4u
#define OPS           120u /* writes in each half of a round */
#define OPS_NS        (15 * SWARM_S)
#define OPS_OF_ACTORS 20u
#define TIMEOUT_MS    3000u
#define VALUES        (2 * ROUNDS * OPS + 1)
#define LATE_NS       (90 * SWARM_S)
#define RIPE_MS       (KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS)
#define WEEKS_MS      (KVI_HINTS_AGE_MAX_MS + RIPE_MS)
#define COLLECTS      (2 * KVI_GC_PAUSE_NS)

typedef struct fixture {
    swarm_plan plan;
    swarm_cluster cluster;
    kvt_rng rng;
    bool renews; /* nodes restart all the time */
    /* Nodes stay offline for weeks, longer than hints for them are kept. */
    bool weeks;
    size_t padding;               /* bytes of each key after its name */
    unsigned count;               /* number of values; they start at 1 */
    bool ended[VALUES];           /* its put has ended */
    bool replaced[VALUES];        /* by a successful write, so it must never be seen again */
    unsigned puts, deletes, open; /* successful ones; requests in progress */
    uint64_t removed, pruned;
} fixture;

/* A get, and the write that uses its context. */
typedef struct op {
    fixture *w;
    unsigned key, machine, value, seen_count;
    unsigned seen[KVI_OBJECT_SIBLINGS_CLIENT_MAX];
} op;

static kvi_slice key_of(const fixture *w, unsigned key, char text[KEY_MAX])
{
    size_t len = (size_t)snprintf(text, KEY_MAX, "k%u", key);

    memset(text + len, 0, w->padding);
    return kvi_slice_of(text, len + w->padding);
}

static unsigned value_of(kvi_slice value)
{
    char text[16] = {0};

    cr_assert(value.len > 0 && value.len < sizeof text);
    memcpy(text, value.data, value.len);
    return (unsigned)strtoul(text, NULL, 10);
}

/* --- clients ---------------------------------------------------------------------------------- */

static void wrote(void *user, uint64_t ticket, int err, const kv_result *result)
{
    op *o = user;
    fixture *w = o->w;

    (void)ticket;
    (void)result;
    for (unsigned i = 0; err == KV_OK && i < o->seen_count; i++)
        w->replaced[o->seen[i]] = true;
    w->ended[o->value] = true;
    w->open--;
    free(o);
}

static void write_back(op *o, kvi_slice context)
{
    fixture *w = o->w;
    kv *db = w->cluster.machines[o->machine].db;
    bool deletes = o->seen_count > 0 && kvt_rng_below(&w->rng, 100) < 60;
    kv_request q = KV_REQUEST_INIT;
    kv_op options = KV_OP_INIT;
    char key[KEY_MAX], value[16];

    q.call = deletes ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
    q.key = key_of(w, o->key, key);
    q.op = &options;
    options.context = context;
    options.timeout_ms = TIMEOUT_MS;
    /* Puts survive a power loss, deletes may not. */
    options.durability = deletes ? KV_OS : KV_DISK;
    if (!deletes) {
        if (kvt_rng_below(&w->rng, 5) == 0)
            options.ttl_ms = 1 + kvt_rng_below(&w->rng, 20000);
        o->value = ++w->count;
        (void)snprintf(value, sizeof value, "%u", o->value);
        q.value = kvi_slice_of(value, strlen(value));
    }
    w->puts += !deletes;
    w->deletes += deletes;
    if (!db || kv_submit(db, &q, wrote, o, NULL) != KV_OK) {
        w->open--;
        free(o);
    }
}

static void got(void *user, uint64_t ticket, int err, const kv_result *result)
{
    op *o = user;

    (void)ticket;
    if (err != KV_OK && err != KV_ESIBLINGS && err != KV_ENOTFOUND) {
        o->w->open--;
        free(o);
        return;
    }
    for (uint32_t i = 0; i < result->count; i++) {
        unsigned value = value_of(kvi_slice_of(result->values[i].data, result->values[i].len));

        /* With last-write-wins, a put that is in progress may get a new timestamp, above that of
         * this write. */
        if (!o->w->plan.lww || o->w->ended[value])
            o->seen[o->seen_count++] = value;
    }
    write_back(o, result->context);
}

static void begin_op(fixture *w)
{
    unsigned machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    kv *db = w->cluster.machines[machine].db;
    kv_request q = KV_REQUEST_INIT;
    kv_op options = KV_OP_INIT;
    char key[KEY_MAX];
    op *o;

    if (!db)
        return;
    o = calloc(1, sizeof *o);
    cr_assert_not_null(o);
    o->w = w;
    o->machine = machine;
    o->key = (unsigned)kvt_rng_below(&w->rng, kvt_rng_below(&w->rng, 3) == 0 ? HOT : KEYS);
    q.call = KV_REQUEST_GET;
    q.key = key_of(w, o->key, key);
    q.op = &options;
    options.timeout_ms = TIMEOUT_MS;
    w->open++;
    if (kv_submit(db, &q, got, o, NULL) != KV_OK) {
        w->open--;
        free(o);
    }
}

static void count_removed(fixture *w, unsigned machine)
{
    kv_statistics s = KV_STATISTICS_INIT;

    if (!w->cluster.machines[machine].db)
        return;
    cr_assert_eq(kv_stats(w->cluster.machines[machine].db, &s), KV_OK);
    w->removed += s.tombstones_removed;
    w->pruned += s.keys_folded;
}

static void reopen(fixture *w, unsigned machine)
{
    if (!w->cluster.machines[machine].db)
        cr_assert(swarm_cluster_open(&w->cluster, machine), "%s", w->cluster.why);
}

/* Restarts a node while no request is in progress. Afterwards other nodes coordinate the writes of
 * its keys. */
static void change_actors(fixture *w)
{
    unsigned machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);

    kv_sim_run(w->cluster.sim, 2 * TIMEOUT_MS * SWARM_MS);
    if (!w->cluster.machines[machine].db)
        return;
    count_removed(w, machine);
    swarm_cluster_kill(&w->cluster, machine, true);
    reopen(w, machine);
}

static void work(fixture *w)
{
    for (unsigned i = 0; i < OPS; i++) {
        begin_op(w);
        kv_sim_run(w->cluster.sim, kvt_rng_below(&w->rng, 2 * OPS_NS / OPS));
        if (w->renews && i % OPS_OF_ACTORS == 0)
            change_actors(w);
    }
}

/* --- faults ----------------------------------------------------------------------------------- */

static void set_weather(fixture *w, bool bad)
{
    kv_sim_network net = KV_SIM_NETWORK_INIT;

    if (bad) {
        net.loss_ppm = 10000;
        net.duplicate_ppm = 100000;
        net.slow_ppm = 20000;
        net.slow_ns = LATE_NS;
    }
    cr_assert_eq(kv_sim_set_network(w->cluster.sim, &net), KV_OK);
}

static void ripen(fixture *w)
{
    for (unsigned i = 0; i < w->plan.machines; i++)
        kv_sim_clock_jump(w->cluster.sim, i, w->weeks ? WEEKS_MS : RIPE_MS);
}

/* --- checks ----------------------------------------------------------------------------------- */

/* Checks that an object has no value that was replaced. Counts it in *dead if it has no value at
 * all. */
static void check_reports_at(const fixture *w, uint64_t seed, unsigned machine, kvi_slice key,
                             kvi_slice bytes, unsigned *dead)
{
    kvi_object o;

    kvi_object_init(&o, &w->cluster.mem);
    cr_assert_eq(kvi_object_decode(&o, bytes), KV_OK);
    *dead += kvi_object_values(&o, 0) == 0;
    for (uint32_t i = 0; i < o.count; i++)
        if (!(o.siblings[i].flags & KVI_SIBLING_TOMBSTONE))
            cr_assert(!w->replaced[value_of(o.siblings[i].value)],
                      "SEED=%llu at %.1f s: a deleted value is back: %.*s of %.*s at machine %u",
                      (unsigned long long)seed, (double)kv_sim_now(w->cluster.sim) / 1e9,
                      (int)o.siblings[i].value.len, (const char *)o.siblings[i].value.data,
                      (int)key.len, (const char *)key.data, machine);
    kvi_object_deinit(&o);
}

/* Checks the stores of all nodes after a long time without faults. Returns the number of
 * tombstones. */
static unsigned check(const fixture *w, uint64_t seed)
{
    unsigned dead = 0;

    for (unsigned i = 0; i < w->plan.machines; i++) {
        kvi_lsm_bounds all = {0};
        kvi_lsm_iter *it;
        kvi_lsm_entry e;

        cr_assert_eq(
            kvi_lsm_iter_open(w->cluster.machines[i].db->store->lsm, &all, KVI_LSM_SEQ_LATEST, &it),
            KV_OK);
        while (kvi_lsm_iter_next(it, &e) == KV_OK) {
            kvi_slice key;
            uint64_t token;
            uint32_t space;

            if (kvi_key_parse_data(e.key, &space, &token, &key) == KV_OK)
                check_reports_at(w, seed, i, key, e.value, &dead);
        }
        kvi_lsm_iter_close(it);
    }
    return dead;
}

/* --- a run ------------------------------------------------------------------------------------ */

static void round_of(fixture *w, uint64_t seed)
{
    unsigned away = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    unsigned next = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    uint64_t fault = kvt_rng_below(&w->rng, 3);

    if (fault == 1)
        kvt_cut_off(w->cluster.sim, away, w->plan.machines);
    if (fault == 2) {
        count_removed(w, away);
        swarm_cluster_kill(&w->cluster, away, false);
    }
    work(w);
    ripen(w);
    if (kvt_rng_below(&w->rng, 2)) /* a node that is away blocks every collection */
        kv_sim_run(w->cluster.sim, COLLECTS);
    kv_sim_heal(w->cluster.sim);
    reopen(w, away);
    work(w);
    kv_sim_run(w->cluster.sim, COLLECTS / 2 + kvt_rng_below(&w->rng, COLLECTS));
    count_removed(w, next);
    swarm_cluster_kill(&w->cluster, next, false);
    reopen(w, next);
    kv_sim_run(w->cluster.sim, REPAIR_ROUNDS_NS);
    (void)check(w, seed);
}

static void begin(fixture *w, uint64_t seed)
{
    memset(w, 0, sizeof *w);
    swarm_plan_draw(&w->plan, seed);
    w->plan.machines = 3 + (unsigned)(seed % 3);
    w->plan.durability = KV_DISK;
    w->plan.large = false;
    w->weeks = seed % 3 == 0;
    /* Restarts only in some runs: afterwards, late messages to the old session are dropped. */
    w->renews = seed % 2 == 0;
    w->padding = seed % 5 == 3 ? (KEY_MAX - 16) >> seed % 4 : 0;
    kvt_rng_init(&w->rng, seed ^ 0xc3);
    cr_assert(swarm_cluster_init(&w->cluster, &w->plan), "%s", w->cluster.why);
    cr_assert(swarm_cluster_form(&w->cluster), "%s", w->cluster.why);
}

static void run(fixture *w, uint64_t seed)
{
    char why[256];

    begin(w, seed);
    set_weather(w, true);
    for (unsigned i = 0; i < ROUNDS; i++)
        round_of(w, seed);
    set_weather(w, false);
    kv_sim_run(w->cluster.sim, LATE_NS);
    ripen(w);
    kv_sim_run(w->cluster.sim, KVI_GC_SCAN_FIRST_NS + 2 * COLLECTS + REPAIR_ROUNDS_NS);
    cr_assert_eq(check(w, seed), 0, "SEED=%llu: tombstones are left", (unsigned long long)seed);
    cr_assert(replicas_are_equal(&w->cluster, why, sizeof why), "SEED=%llu: %s",
              (unsigned long long)seed, why);
    for (unsigned i = 0; i < w->plan.machines; i++)
        count_removed(w, i);
    cr_assert_eq(w->open, 0);
    cr_assert_gt(w->removed, 0, "SEED=%llu: nothing was collected", (unsigned long long)seed);
    swarm_cluster_deinit(&w->cluster);
}

Test(tombstone_collection, deleted_keys_never_return)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), pruned = 0;
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        run(&w, seed);
        pruned += w.pruned;
        fprintf(stderr,
                "tombstone_collection: SEED=%llu: %u machines, %u puts, %u deletes, %llu keys "
                "collected, %llu folded\n",
                (unsigned long long)seed, w.plan.machines, w.puts, w.deletes,
                (unsigned long long)w.removed, (unsigned long long)w.pruned);
    }
    cr_assert(pruned > 0 || seeds < 10, "no key was ever folded");
}

/* --- power ------------------------------------------------------------------------------------ */

#define POWER_SEEDS KVT_SCALED(10u)

static uint64_t removed_now(fixture *w)
{
    w->removed = 0;
    for (unsigned i = 0; i < w->plan.machines; i++)
        count_removed(w, i);
    return w->removed;
}

/* A node agrees to a collection for good. Here its versions of the keys were not durable before
 * that, and it loses power when the others have removed the tombstones. */
static void lose_power(fixture *w, uint64_t seed)
{
    kv_op unsynced = KV_OP_INIT;
    char text[KEY_MAX];
    kvi_slice key;
    unsigned machine;

    begin(w, seed);
    machine = (unsigned)kvt_rng_below(&w->rng, w->plan.machines);
    for (unsigned i = 0; i < KEYS; i++) {
        key = key_of(w, i, text);
        cr_assert_eq(kv_put(w->cluster.machines[0].db, key.data, key.len, "1", 1, NULL, NULL),
                     KV_OK);
    }
    w->replaced[1] = true;
    kv_sim_run(w->cluster.sim, KVI_GC_SCAN_FIRST_NS);
    unsynced.durability = KV_OS;
    for (unsigned i = 0; i < KEYS; i++) {
        key = key_of(w, i, text);
        cr_assert_eq(kv_delete(w->cluster.machines[0].db, key.data, key.len, &unsynced, NULL),
                     KV_OK);
    }
    ripen(w);
    for (uint64_t ns = 0; removed_now(w) == 0; ns += SWARM_MS) {
        cr_assert_lt(ns, 2 * COLLECTS, "SEED=%llu: nothing was collected",
                     (unsigned long long)seed);
        kv_sim_run(w->cluster.sim, SWARM_MS);
    }
    swarm_cluster_kill(&w->cluster, machine, false);
    reopen(w, machine);
    kv_sim_run(w->cluster.sim, REPAIR_ROUNDS_NS);
    (void)check(w, seed);
    swarm_cluster_deinit(&w->cluster);
}

Test(tombstone_collection, member_agrees_only_to_durable_tombstones)
{
    uint64_t first = kvt_env_u64("SEED", 1);
    static fixture w;

    for (uint64_t seed = first; seed < first + POWER_SEEDS; seed++)
        lose_power(&w, seed);
}
