/*
 * Disk space at the only member of a ring: expired values do not count against the disk, and no
 * live value goes with them. A seed has a kind of keyspace, a rate of puts, and perhaps a restart.
 *
 * SEED: the first seed. SEEDS / 2 seeds run (sim/scale.h).
 */
#include "sim/cluster/space/space_cluster.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"

#define SEEDS   KVT_SCALED(6u)
#define WORTH   2u
#define DISK    (8u << 20)
#define LEN     4000u
#define PUTS    (3 * DISK / LEN)
#define LIVE    200u /* values with a short life that have not expired, a tenth of the disk */
#define LASTING 64u  /* one put in this many has a time to live of a day */

static void open_member(space_cluster *w)
{
    const kvt_setup setup = {.policy = &w->policy, .options.disk = DISK};

    OK(kvt_sim_open(w->sim, setup, 0, &w->db[0]));
}

static void begin(space_cluster *w, uint64_t seed)
{
    *w = (space_cluster){.seed = seed, .nodes = 1, .policy = KV_POLICY_INIT};
    kvt_rng_init(&w->rng, seed);
    w->policy.n = 1;
    w->policy.mode = seed % 3 == 0 ? KV_STRONG : KV_AP;
    if (seed % 3 == 1)
        w->policy.conflict = KV_LAST_WRITE_WINS;
    w->sim = kvt_sim_new(seed, 1, seed % 2 ? 7 : 10);
    open_member(w);
}

static int put(space_cluster *w, uint32_t key, uint64_t ttl_ms)
{
    kv_slice value = space_value(w, LEN);
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    return kv_put(w->db[0], &key, sizeof key, value.data, value.len, &op, NULL);
}

static void expect_value(space_cluster *w, uint32_t key)
{
    kv_result result = KV_RESULT_INIT;

    SPACE_REQUIRE(w, kv_get(w->db[0], &key, sizeof key, NULL, &result) == KV_OK, "key %u is lost",
                  key);
    kv_result_free(&result);
}

static void serve_a_cache(uint64_t seed)
{
    static space_cluster w;
    uint64_t pause_ms;
    uint32_t restart;

    begin(&w, seed);
    pause_ms = UINT64_C(10) << space_draw(&w, 5);
    restart = space_draw(&w, 2 * PUTS);
    for (uint32_t key = 0; key < PUTS; key++) {
        if (key == restart) {
            space_close(&w, 0);
            open_member(&w);
        }
        SPACE_REQUIRE(&w, put(&w, key, key % LASTING ? LIVE * pause_ms : KVI_DAY_MS) == KV_OK,
                      "put %u, one in %u ms, restart at %u: %s", key, (unsigned)pause_ms, restart,
                      kv_error_detail());
        kv_sim_run(w.sim, pause_ms * KVI_MS_NS);
        if (key >= LIVE && key % 16 == 0)
            expect_value(&w, key - LIVE / 2);
    }
    for (uint32_t key = 0; key < PUTS; key += LASTING)
        expect_value(&w, key);
    space_end(&w);
}

/* The values fill the disk while they live. They expire while the member is idle or closed. */
static void fill_and_wait(uint64_t seed)
{
    static space_cluster w;
    uint32_t count = 0;

    begin(&w, seed);
    while (put(&w, count, 2 * KVI_MINUTE_MS) == KV_OK)
        count++;
    if (seed % 2)
        space_close(&w, 0);
    kv_sim_run(w.sim, 2 * KVI_MINUTE_NS);
    if (seed % 2)
        open_member(&w);
    kv_sim_run(w.sim, 90 * SPACE_S);
    for (uint32_t key = count; key < count + count / 2; key++)
        SPACE_REQUIRE(&w, put(&w, key, 0) == KV_OK, "put %u after %u: %s", key, count,
                      kv_error_detail());
    space_end(&w);
}

Test(sole_member, expired_values_refuse_no_put)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(WORTH, SEEDS); seed++)
        serve_a_cache(seed);
}

Test(sole_member, full_disk_empties_when_its_values_expire)
{
    uint64_t first = kvt_env_u64("SEED", 1);

    for (uint64_t seed = first; seed < first + kvt_seeds(WORTH, SEEDS); seed++)
        fill_and_wait(seed);
}
