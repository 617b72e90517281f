/*
 * Runs the loaded seeds, and reports their violations; see the header.
 */
#include "sim/cluster/load/load.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/scale.h"

#define SEEDS       KVT_SCALED(2 * LOAD_ACTS)
#define WORTH       12u /* seeds of the swarm for one loaded seed */
#define BATCH_BYTES 60000u
#define BATCH_KEYS  10u

static const char *const RULES[LOAD_RULES] = {
    [LOAD_RULE_CALLS] = "calls",         [LOAD_RULE_DATA] = "data",
    [LOAD_RULE_UNCERTAIN] = "uncertain", [LOAD_RULE_REFUSAL] = "refusal",
    [LOAD_RULE_GOODPUT] = "goodput",     [LOAD_RULE_RESENT] = "resent",
    [LOAD_RULE_COPIES] = "copies",       [LOAD_RULE_TAG] = "tag",
    [LOAD_RULE_ZONE] = "zone",           [LOAD_RULE_SCAN] = "scan",
    [LOAD_RULE_SCAN_DEAD] = "dead",      [LOAD_RULE_MOVE] = "move",
    [LOAD_RULE_FULL] = "full",           [LOAD_RULE_GROW] = "grow",
    [LOAD_RULE_VALUES] = "values",       [LOAD_RULE_TOMBSTONES] = "tombstones",
    [LOAD_RULE_COMPARED] = "compared",   [LOAD_RULE_MEMORY] = "memory",
    [LOAD_RULE_PEAK] = "peak",
};

/* --- one seed --------------------------------------------------------------------------------- */

static void print_event(void *user, int level, const char *line)
{
    if (level <= KV_LOG_INFO)
        fprintf(stderr, "%.3f %s\n", load_seconds(load_now(user)), line);
}

static void begin(load_cluster *l, uint64_t seed)
{
    kv_sim_options o = KV_SIM_OPTIONS_INIT;

    load_plan_draw(&l->plan, seed);
    kvt_rng_init(&l->rng, ~seed);
    for (size_t i = 0; i < sizeof l->noise; i++) /* only the last act reads the later bytes */
        l->noise[i] =
            (uint8_t)(i < LOAD_NOISE + LOAD_VALUE_MAX ? kvt_rng_next(&l->rng) : kvi_mix64(i));
    o.seed = seed;
    o.machines = LOAD_MACHINES;
    o.partitions_log2 = l->plan.ring_bits;
    o.log = getenv("LOG") ? print_event : NULL;
    o.user = l;
    cr_assert_eq(kv_sim_new(&o, &l->sim), KV_OK);
    cr_assert_eq(kvi_sim_links_shape(&l->sim->net.links, &l->plan.links), KV_OK);
    for (unsigned i = 0; i < LOAD_MACHINES; i++)
        kvi_sim_links_place(&l->sim->net.links, i, load_site(l, i));
    l->wire.traced = kvt_env_u64("KEY", LOAD_KEYS);
    l->sim->net.watch = load_watch;
    l->sim->net.watch_user = l;
}

/* Commits a batch at each machine, unless it would be a flood by itself. */
static void commit_batches(load_cluster *l)
{
    uint64_t keys = kvi_min_u64(BATCH_BYTES / l->plan.value_len, BATCH_KEYS);

    keys = kvi_min_u64(keys, load_gentle_window(l, l->plan.value_len));
    for (unsigned i = 0; keys > 0 && i < l->plan.nodes + l->plan.clients; i++) {
        load_batch(l, i, load_draw(l, l->plan.spaces), (unsigned)keys);
        load_drain(l);
    }
}

static void play(load_cluster *l)
{
    const load_plan *p = &l->plan;
    double best = 0;

    if (!load_form(l))
        return;
    load_put_many(l, (load_put){LOAD_SPACES, p->value_len, p->tagged, false, 0}, p->keys);
    load_read_in_zones(l);
    load_write_one_tag(l);
    commit_batches(l);
    if (p->flood)
        best = load_find_best(l);
    if (p->change && !load_begin_change(l, p->change))
        return;
    if (p->flood)
        load_flood(l, best);
    if (p->change && !load_await_change(l, p->change, LOAD_RULE_CALLS))
        return;
    if (p->dead && !load_let_data_die(l))
        return;
    if (p->fills && !load_fill_and_grow(l))
        return;
    load_judge_compared(l);
    load_judge_memory(l);
    load_scan(l);
    load_judge_memory(l);
    load_judge_wire(l);
    if (p->real_sizes && p->links.rate == 0) { /* the least memory, and no link that limits */
        load_crowd_one_tag(l);
        load_press_large(l);
    }
}

/* Returns true if the seed has no violation. */
static bool report(const load_cluster *l)
{
    bool good = true;

    for (unsigned rule = 0; rule < LOAD_RULES; rule++) {
        if (!l->why[rule][0])
            continue;
        if (good)
            load_plan_print(&l->plan);
        good = false;
        fprintf(stderr, "load: SEED=%llu %s: %s\n", (unsigned long long)l->plan.seed, RULES[rule],
                l->why[rule]);
    }
    if (!good)
        fprintf(stderr,
                "load: again: make test T=tests/sim/cluster/load/load_test SEEDS=1 SEED=%llu\n",
                (unsigned long long)l->plan.seed);
    return good;
}

/* Returns false if the plan rules out a case of the rule by chance. The acts that each seed has by
 * its number cover the other rules. */
static bool calls_for(const load_plan *p, unsigned rule)
{
    if (rule == LOAD_RULE_GOODPUT)
        return p->flood && load_is_within_limits(p);
    if (rule == LOAD_RULE_MOVE)
        return p->change && load_is_within_limits(p);
    return rule != LOAD_RULE_ZONE || (p->zones > 0 && p->links.far_ns > 0);
}

static bool run_seed(uint64_t seed, uint64_t judged[LOAD_RULES], bool due[LOAD_RULES])
{
    load_cluster *l = calloc(1, sizeof *l);
    bool good;

    cr_assert_not_null(l);
    begin(l, seed);
    play(l);
    l->faulty = true; /* the stores close one by one */
    for (unsigned i = LOAD_MACHINES; i-- > 0;)
        load_close(l, i);
    good = report(l);
    kv_sim_free(l->sim);
    for (unsigned rule = 0; rule < LOAD_RULES; rule++) {
        judged[rule] += l->judged[rule] > 0;
        due[rule] = due[rule] || calls_for(&l->plan, rule);
    }
    free(l);
    return good;
}

/* --- all seeds -------------------------------------------------------------------------------- */

void load_run_seeds(uint64_t half)
{
    uint64_t first = kvt_env_u64("SEED", 1), end = first + kvt_seeds(WORTH, SEEDS);
    uint64_t failed = 0, failed_max = kvt_env_u64("FAILURES", 5), seeds = 0;
    uint64_t judged[LOAD_RULES] = {0};
    bool due[LOAD_RULES] = {false};

    if (getenv("LOADED"))
        end = first + kvt_env_u64("LOADED", 0);
    for (uint64_t seed = first; seed < end && failed < failed_max; seed++)
        if (seed % 2 == half) {
            failed += !run_seed(seed, judged, due);
            seeds++;
        }
    fprintf(stderr,
            "load: %llu loaded seeds; those that judged each rule:", (unsigned long long)seeds);
    for (unsigned rule = 0; rule < LOAD_RULES; rule++)
        fprintf(stderr, " %s %llu", RULES[rule], (unsigned long long)judged[rule]);
    fprintf(stderr, "\n");
    cr_assert_eq(failed, 0, "%llu loaded seeds failed", (unsigned long long)failed);
    for (unsigned rule = 0; rule < LOAD_RULES && seeds >= LOAD_ACTS; rule++)
        cr_assert(judged[rule] > 0 || !due[rule], "no seed has judged the rule \"%s\"",
                  RULES[rule]);
}
