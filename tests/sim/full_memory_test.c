/*
 * A stepped store in memory that is filled until it is full, emptied by deletes and filled again:
 * deletes are never refused, and always make room for as much as before.
 *
 * SEED: the first seed. SEEDS / 20 seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "api/open.h"
#include "api/store.h"
#include "os/executor.h"
#include "sim/scale.h"
#include "sim/sim_env.h"
#include "support/rng.h"

#define WORTH     20u /* costs as much as this many seeds of the cluster swarm */
#define SEEDS     3u
#define ROUNDS    3u
#define VALUE_MAX 20000u
#define TICK_NS   UINT64_C(1000)
#define PAUSE_NS  (20 * KVI_MS_NS) /* after which a refused put looks again */

typedef struct memory_run {
    kvi_mem mem;
    kvi_sim_env env;
    kvi_os_env os;
    kvi_os_executor *exec;
    kv *db;
    kvt_rng rng;
    uint64_t seed;
    size_t memory, value_max;
    uint32_t step_one_in; /* operations; 0: the host never calls kv_step() */
    uint32_t kept_one_in; /* keys that are not deleted; 0: none */
    uint64_t bytes;       /* of the values there */
    uint16_t *len;        /* by key; 0: none */
} memory_run;

static uint32_t draw(memory_run *r, uint32_t n)
{
    return (uint32_t)kvt_rng_below(&r->rng, n);
}

static void begin(memory_run *r, uint64_t seed)
{
    kv_options o = KV_OPTIONS_INIT;
    kvi_api_open_env seams = {.host_works = true};

    memset(r, 0, sizeof *r);
    r->seed = seed;
    kvt_rng_init(&r->rng, seed);
    kvi_mem_init(&r->mem, NULL);
    cr_assert_eq(kvi_sim_env_init(&r->env, &r->mem, seed), KV_OK);
    r->env.clock.step_ns = TICK_NS;
    r->os = r->env.os;
    cr_assert_eq(kvi_os_step_executor_new(&r->mem, r->os.clock, NULL, NULL, &r->exec), KV_OK);
    r->os.exec = r->exec;
    seams.env = &r->os;
    r->memory = (size_t)4 << 20 << draw(r, 3);
    r->value_max = draw(r, 2) ? VALUE_MAX : 500 + draw(r, 3000);
    r->step_one_in = draw(r, 2) ? 1 + draw(r, 100) : 0;
    r->kept_one_in = draw(r, 2) ? 4 + draw(r, 10) : 0;
    o.mode = KV_STEPPED;
    o.memory = r->memory;
    o.compression = KV_COMPRESS_NONE;
    o.layout = draw(r, 2) ? KV_ORDERED : KV_PLACED;
    cr_assert_eq(kvi_api_open_over(NULL, &o, &seams, &r->db), KV_OK, "%s", kv_error_detail());
    r->len = calloc(r->memory / 100, sizeof *r->len);
    cr_assert_not_null(r->len);
}

static void end(memory_run *r)
{
    cr_assert_eq(kv_close(r->db), KV_OK);
    kvi_os_step_executor_free(r->exec);
    kvi_sim_env_deinit(&r->env);
    free(r->len);
}

static void maybe_step(memory_run *r)
{
    if (r->step_one_in > 0 && draw(r, r->step_one_in) == 0)
        cr_assert_eq(kv_step(r->db, 100 * TICK_NS), KV_OK);
}

static void key_text(uint32_t key, char out[12])
{
    (void)snprintf(out, 12, "%08x", key * 2654435761u);
}

/** Puts new keys until the store is full. */
static void fill(memory_run *r)
{
    static const uint8_t value[VALUE_MAX + 1];
    char text[12];
    uint32_t key = 0;

    for (;; key++) {
        size_t len = 1 + draw(r, (uint32_t)r->value_max);
        int err;

        if (r->len[key])
            continue;
        key_text(key, text);
        err = kv_put(r->db, text, 8, value, len, NULL, NULL);
        if (err) {
            cr_assert_eq(err, KV_ENOSPC, "seed %llu: %s", (unsigned long long)r->seed,
                         kv_error_detail());
            return;
        }
        r->len[key] = (uint16_t)len;
        r->bytes += len;
        maybe_step(r);
    }
}

/** Deletes all keys, or most. */
static void empty(memory_run *r)
{
    char text[12];

    for (uint32_t key = 0; key < r->memory / 100; key++) {
        if (!r->len[key] || (r->kept_one_in > 0 && draw(r, r->kept_one_in) == 0))
            continue;
        key_text(key, text);
        cr_assert_eq(kv_delete(r->db, text, 8, NULL, NULL), KV_OK,
                     "seed %llu: a full store refuses to delete: %s", (unsigned long long)r->seed,
                     kv_error_detail());
        r->bytes -= r->len[key];
        r->len[key] = 0;
        maybe_step(r);
    }
}

/** Returns the memory that the node of a placed store uses beside its engine. */
static size_t node_bytes(const memory_run *r)
{
    return kvi_budget_held(&r->db->store->budget, KVI_BUDGET_NET);
}

static void run(uint64_t seed)
{
    memory_run r;
    uint64_t first = 0;
    size_t node_first = 0, grown;

    begin(&r, seed);
    for (unsigned round = 0; round < ROUNDS; round++) {
        fill(&r);
        if (round == 0) {
            first = r.bytes;
            node_first = node_bytes(&r);
        }
        /* The node keeps buffers for the removal of tombstones, which values cannot use. */
        grown = node_bytes(&r) - kvi_min_size(node_bytes(&r), node_first);
        cr_assert_leq(grown, r.memory / 16, "seed %llu, round %u: the node keeps %zu more bytes",
                      (unsigned long long)seed, round, grown);
        cr_assert_geq(r.bytes + grown, first * 3 / 4,
                      "seed %llu, round %u: %llu bytes fit, %llu at first: %s",
                      (unsigned long long)seed, round, (unsigned long long)r.bytes,
                      (unsigned long long)first, kv_error_detail());
        empty(&r);
        kvi_sim_clock_advance(&r.env.clock, PAUSE_NS);
    }
    end(&r);
}

Test(full_memory, deletes_free_memory_for_puts)
{
    uint64_t seed = kvt_env_u64("SEED", 1);

    for (uint64_t i = 0, seeds = kvt_seeds(WORTH, SEEDS); i < seeds; i++)
        run(seed + i);
}
