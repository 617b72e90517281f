/*
 * Expiry: expired values leave the replicas while members are away, and no other value does.
 *
 * A seed draws the size of the cluster, the kind of keyspace, how many members are away, and
 * whether the others restart without them. Values expire soon, after a month, or never, alone or as
 * siblings. Before they are ripe, one node's clock may be a year ahead for some minutes.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include "api/store.h"
#include "cluster/replica/stored/key.h"
#include "cluster/tombstones/gc.h"
#include "sim/cluster/space/space_cluster.h"
#include "sim/scale.h"

#define SEEDS     KVT_SCALED(6u)
#define WORTH     2u
#define KEYS      40u /* half of them are written while members are away */
#define LEN       2000u
#define OVERHEAD  200u /* the most bytes of a key and its object, without values */
#define SHORT_MS  5000u
#define MONTH_MS  (30 * KVI_DAY_MS)
#define YEAR_MS   (365 * KVI_DAY_MS)
#define SWEEPS_NS (KVI_SWEEP_HELD_NS + 3 * KVI_SWEEP_POLL_NS)

enum fate { SHORT, DELETED, MONTH, FOREVER, SHORT_AND_FOREVER, FATES };

typedef struct fixture {
    space_cluster c;
    unsigned up; /* the first nodes stay, the others go away */
    bool strong;
    enum fate fates[KEYS];
    unsigned count, dead;
} fixture;

/* --- writes ----------------------------------------------------------------------------------- */

static void put(fixture *w, uint32_t key, uint64_t ttl_ms, kv_slice context, kv_result *result)
{
    kv_slice value = space_value(&w->c, LEN);
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    op.context = context;
    op.w = w->strong || w->up > 1 ? 0 : 1;
    SPACE_REQUIRE(&w->c,
                  kv_put(w->c.db[0], &key, sizeof key, value.data, value.len, &op, result) == KV_OK,
                  "put: %s", kv_error_detail());
}

static void write_keys(fixture *w)
{
    bool siblings = !w->strong && w->c.policy.conflict != KV_LAST_WRITE_WINS;

    for (unsigned i = 0; i < KEYS / 2; i++) {
        uint32_t key = w->count++;
        enum fate fate = (enum fate)(key % (siblings ? FATES : SHORT_AND_FOREVER));
        kv_result first = KV_RESULT_INIT;
        kv_op op = KV_OP_INIT;

        w->fates[key] = fate;
        w->dead += fate <= DELETED;
        put(w, key, fate == SHORT ? SHORT_MS : fate == MONTH ? MONTH_MS : 0, op.context, &first);
        if (fate == SHORT_AND_FOREVER) {
            put(w, key, SHORT_MS, first.context, NULL);
            put(w, key, 0, first.context, NULL);
        }
        op.context = first.context;
        op.w = w->strong || w->up > 1 ? 0 : 1;
        if (fate == DELETED)
            cr_assert_eq(kv_delete(w->c.db[0], &key, sizeof key, &op, NULL), KV_OK);
        kv_result_free(&first);
    }
}

/* --- checks ----------------------------------------------------------------------------------- */

/* Requires that each object of a node has just the values that are alive. Returns the number of
 * objects that have none. */
static unsigned check_store(const fixture *w, unsigned machine)
{
    kvi_api_store *store = w->c.db[machine]->store;
    kvi_lsm_bounds all = {0};
    unsigned tombstones = 0;
    kvi_lsm_iter *it;
    kvi_lsm_entry e;
    kvi_object o;

    kvi_object_init(&o, store->env.mem);
    cr_assert_eq(kvi_lsm_iter_open(store->lsm, &all, KVI_LSM_SEQ_LATEST, &it), KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        uint32_t space, key, values;
        uint64_t token;
        kvi_slice name;

        if (kvi_key_parse_data(e.key, &space, &token, &name) != KV_OK)
            continue;
        cr_assert_eq(kvi_object_decode(&o, e.value), KV_OK);
        memcpy(&key, name.data, sizeof key);
        values = kvi_object_values(&o, INT64_MIN);
        SPACE_REQUIRE(&w->c, values <= (w->fates[key] > DELETED),
                      "node %u keeps a dead value of key %u", machine, key);
        SPACE_REQUIRE(&w->c, values >= (w->fates[key] > DELETED),
                      "node %u has lost the live value of key %u", machine, key);
        tombstones += values == 0;
    }
    kvi_lsm_iter_close(it);
    kvi_object_deinit(&o);
    return tombstones;
}

/* Requires that no hint of a node counts an expired value, and that the statistics are the totals
 * of the hints. A hint may count a deleted value: it has the size from its last renewal (key.h),
 * and the delete may have chosen other fallback replicas than the put. */
static void check_hints(const fixture *w, unsigned machine)
{
    kvi_lsm *lsm = w->c.db[machine]->store->lsm;
    kv_statistics s = space_stats(&w->c, machine);
    uint64_t hints = 0, total = 0;
    kvi_lsm_bounds all = {0};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;

    cr_assert_eq(kvi_lsm_iter_open(lsm, &all, KVI_LSM_SEQ_LATEST, &it), KV_OK);
    while (kvi_lsm_iter_next(it, &e) == KV_OK) {
        uint64_t owner, token, bytes;
        uint32_t space, key;
        int64_t made_ms;
        kvi_slice name;

        if (kvi_key_parse_hint(e.key, &owner, &space, &token, &name) != KV_OK)
            continue;
        cr_assert_eq(kvi_key_parse_hint_value(e.value, &made_ms, &bytes), KV_OK);
        memcpy(&key, name.data, sizeof key);
        SPACE_REQUIRE(&w->c, bytes <= OVERHEAD + (w->fates[key] == SHORT ? 0 : LEN),
                      "a hint of node %u counts an expired value of key %u", machine, key);
        hints++;
        total += bytes;
    }
    kvi_lsm_iter_close(it);
    SPACE_REQUIRE(&w->c, s.hints == hints && s.hint_bytes == total,
                  "the statistics of node %u differ from its hints", machine);
}

/* Keys that no running primary has are not counted, and a leader may count one twice. */
static void check_while_away(const fixture *w)
{
    uint64_t counted = 0;

    for (unsigned i = 0; i < w->up; i++) {
        kv_statistics s = space_stats(&w->c, i);

        (void)check_store(w, i);
        check_hints(w, i);
        counted += s.tombstones;
        SPACE_REQUIRE(&w->c, s.tombstones == 0 || s.tombstones_held_by != 0,
                      "node %u names no member for which tombstones wait", i);
    }
    SPACE_REQUIRE(&w->c, (counted >= w->dead || w->c.nodes - w->up >= 3) && counted <= 2 * w->dead,
                  "%llu of %u tombstones are counted", (unsigned long long)counted, w->dead);
}

static void check_at_rest(const fixture *w)
{
    for (unsigned i = 0; i < w->c.nodes; i++) {
        kv_repair_report report = KV_REPAIR_REPORT_INIT;

        SPACE_REQUIRE(&w->c, check_store(w, i) == 0, "node %u keeps tombstones", i);
        SPACE_REQUIRE(&w->c, space_stats(&w->c, i).tombstones == 0, "node %u counts tombstones", i);
        cr_assert_eq(kv_repair(w->c.db[i], NULL, &report), KV_OK);
        SPACE_REQUIRE(&w->c, report.keys_different == 0, "node %u differs", i);
    }
    for (uint32_t key = 0; key < w->count; key++) {
        int err = kv_get(w->c.db[0], &key, sizeof key, NULL, NULL);

        SPACE_REQUIRE(&w->c, err == (w->fates[key] > DELETED ? KV_OK : KV_ENOTFOUND),
                      "key %u is %s", key, kv_strerror(err));
    }
}

/* --- a run ------------------------------------------------------------------------------------ */

static void ripen(const fixture *w)
{
    for (unsigned i = 0; i < SPACE_MACHINES; i++)
        kv_sim_clock_jump(w->c.sim, i, KVI_GC_GRACE_MS + SHORT_MS);
}

static void restart_all(fixture *w)
{
    for (unsigned i = 0; i < w->up; i++)
        space_close(&w->c, i);
    for (unsigned i = 0; i < w->up; i++)
        space_open(&w->c, i);
}

/* The node starts with its wrong clock, so it knows no earlier time. */
static void be_ahead(fixture *w)
{
    space_close(&w->c, 0);
    kv_sim_clock_jump(w->c.sim, 0, YEAR_MS);
    space_open(&w->c, 0);
    kv_sim_run(w->c.sim, SWEEPS_NS);
    space_close(&w->c, 0);
    kv_sim_clock_jump(w->c.sim, 0, -YEAR_MS);
    space_open(&w->c, 0);
}

static void run(fixture *w, uint64_t seed)
{
    kv_policy policy = KV_POLICY_INIT;

    *w = (fixture){.strong = seed % 3 == 0};
    policy.mode = w->strong ? KV_STRONG : KV_AP;
    policy.conflict = seed % 3 == 1 ? KV_LAST_WRITE_WINS : policy.conflict;
    space_begin(&w->c, seed, 3 + (unsigned)(seed / 2 % 3), &policy);
    space_close(&w->c, w->c.nodes);
    w->up = w->c.nodes;
    write_keys(w);
    kv_sim_run(w->c.sim, SPACE_S);
    w->up = w->strong || seed % 4 == 0 ? w->c.nodes - 1 : seed % 4 == 1 ? 2 : 1;
    for (unsigned i = w->up; i < w->c.nodes; i++)
        space_close(&w->c, i);
    kv_sim_run(w->c.sim, 20 * SPACE_S);
    write_keys(w);
    kv_sim_run(w->c.sim, SPACE_S); /* anti-entropy gives a fallback replica no missed write */
    if (2 * w->up < w->c.nodes)    /* else the last clocks of absent nodes would outvote ripen() */
        restart_all(w);
    if (w->up == 1 || space_draw(&w->c, 2))
        be_ahead(w);
    ripen(w);
    kv_sim_run(w->c.sim, SWEEPS_NS + KVI_GC_SCAN_FIRST_NS);
    check_while_away(w);
    for (unsigned i = w->up; i < w->c.nodes; i++)
        space_open(&w->c, i);
    kv_sim_run(w->c.sim, 30 * SPACE_S);
    ripen(w);
    kv_sim_run(w->c.sim, KVI_GC_SCAN_FIRST_NS + 3 * KVI_GC_PAUSE_NS);
    check_at_rest(w);
    space_end(&w->c);
}

Test(node_expiry, values_do_not_wait_for_members)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run(&w, seed);
}

/* No collection removes an expired sibling. After a restart, the leader must scan for it. */
Test(node_expiry, sibling_expires_in_a_healthy_cluster)
{
    static const kv_policy policy = KV_POLICY_INIT;
    static fixture w;

    space_begin(&w.c, 1, w.up = 3, &policy);
    space_close(&w.c, w.c.nodes);
    write_keys(&w);
    restart_all(&w);
    kv_sim_run(w.c.sim, 5 * SPACE_S);
    write_keys(&w);
    ripen(&w);
    kv_sim_run(w.c.sim, KVI_GC_SCAN_FIRST_NS + 3 * KVI_GC_PAUSE_NS);
    check_at_rest(&w);
    space_end(&w.c);
}
