/*
 * The run of a seed with planned restarts; see the header.
 */
#include "sim/cluster/swarm/restarts.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/node/node.h"
#include "cluster/peers/local.h"
#include "cluster/ring/ring.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define MS       KVI_MS_NS
#define SECOND   (1000 * MS)
#define SEEDS    KVT_SCALED(30u)
#define WORTH    3u  /* seeds of the swarm for one of these */
#define RESTARTS 6u  /* of a seed */
#define STEPS    40u /* steps of the load before a close, and after it */
#define ALL      UINT32_MAX

#define BURST_STEPS 12u

#define LONG_PAUSE_NS (40 * SECOND)
#define FORM_NS       (20 * SECOND)
#define SETTLE_NS     (60 * SECOND) /* for a plan, or until a member is declared dead */
#define NOTICE_NS     (5 * SECOND)  /* until all stores list a node that has started as alive */

/* Limits of the time from a start to the first answer (restarts.h, 4). */
#define START_ROUND_TRIPS 8u
#define JOIN_ROUND_TRIPS  16u
#define START_SLACK_NS    (60 * MS) /* for the disk, and one repetition of a question */
#define SILENCE_NS        SECOND

static bool is_good(const restarts_run *r)
{
    return !r->calm.judge.why[0];
}

static uint64_t now_ns(const restarts_run *r)
{
    return kv_sim_now(r->calm.sim);
}

static void note(const restarts_run *r, unsigned machine, const char *what)
{
    if (getenv("LOG"))
        fprintf(stderr, "%.3f machine %u %s; the next request is %u\n", (double)now_ns(r) / 1e9,
                machine, what, calm_next(&r->calm.judge));
}

/* Continues the load in a wait that began at begin_ns. A longer wait has a lighter load. */
static void step_since(restarts_run *r, uint64_t begin_ns)
{
    restarts_step(r, kvi_max_u64(restarts_gap_ns(r), (now_ns(r) - begin_ns) / STEPS));
}

static void run_steps(restarts_run *r, unsigned steps, uint64_t gap_ns)
{
    for (unsigned i = 0; i < steps && is_good(r); i++)
        restarts_step(r, gap_ns);
}

static void let_all_ask(restarts_run *r)
{
    for (unsigned i = 0; i < r->calm.machines; i++)
        r->asking |= (uint32_t)(r->calm.db[i][0] != NULL) << i;
}

static void await_all_alive(restarts_run *r, unsigned machines, uint64_t limit_ns)
{
    uint64_t begin_ns = now_ns(r);

    while (is_good(r) && !restarts_all_alive(r, machines)) {
        if (now_ns(r) - begin_ns > limit_ns)
            calm_fail(&r->calm.judge, "notice: not all stores list the running members as alive");
        step_since(r, begin_ns);
    }
}

/* --- a start ---------------------------------------------------------------------------------- */

/* Returns what a retired seed, or one that is down, may add to a start (rule 4). */
static uint64_t seeds_limit_ns(const restarts_run *r, unsigned machine, bool is_new)
{
    uint64_t gone = (uint64_t)(r->retired != SWARM_RETIRED_NONE) + (r->down == 0);
    bool is_node = machine < r->calm.nodes;

    if (is_new && r->listens[machine]) /* a node asks twice, because it must answer a challenge */
        return (is_node ? 2 : 1) * gone * KVI_JOIN_PAUSE_NS;
    if (!is_node || r->members > 1 || gone == 0)
        return 0;
    if (!r->calm.sim->net.like_tcp)
        return SILENCE_NS;
    return r->retired == SWARM_RETIRED_SILENT ? KVI_SIM_NET_CONNECT_NS : 0;
}

/* Returns the longest time from a start to the first answer (rules 4 and 5). A store needs a
 * connection to each peer, and one back. A client or a new node first needs those of a seed. */
static uint64_t start_limit_ns(const restarts_run *r, unsigned machine, bool is_new)
{
    bool is_node = machine < r->calm.nodes;

    return START_SLACK_NS + (is_new || !is_node ? 4 : 2) * r->setup_ns +
           (is_new && is_node ? JOIN_ROUND_TRIPS : START_ROUND_TRIPS) * r->round_trip_ns +
           seeds_limit_ns(r, machine, is_new) +
           (r->down != RESTARTS_NONE && r->down_silent ? SILENCE_NS : 0);
}

/* Returns true if a request of the machine, from this number on, has ended. */
static bool has_answered(const restarts_run *r, unsigned machine, uint32_t first)
{
    const calm_judge *j = &r->calm.judge;

    for (uint32_t i = first; i <= j->count; i++)
        if (j->ops[i].machine == machine && j->ops[i].end != 0)
            return true;
    return false;
}

/* Returns true in the round trips in which the other stores learn that this one is back. */
static bool meets_peers(const restarts_run *r, unsigned machine)
{
    kv_statistics stats = KV_STATISTICS_INIT;

    return kv_stats(r->calm.db[machine][0], &stats) == KV_OK &&
           stats.waits_for == KV_WAITS_FOR_PEERS;
}

static void ask_everywhere(restarts_run *r)
{
    for (unsigned i = 0; i < r->calm.machines; i++)
        if (r->asking >> i & 1)
            restarts_ask(r, i, RESTARTS_WORKERS / 4);
}

/* Opens a store, and makes requests at once. Returns when it has answered one. */
static void start(restarts_run *r, unsigned machine, bool is_new)
{
    calm_run *c = &r->calm;
    uint64_t begin_ns = now_ns(r), limit_ns = start_limit_ns(r, machine, is_new), late_ns = 0;
    uint32_t first = calm_next(&c->judge);
    unsigned bursts = 0;

    note(r, machine, is_new ? "opens an empty directory" : "opens");
    r->starts++;
    if (!restarts_open(r, machine))
        return;
    restarts_ask(r, machine, 1 + calm_draw(c, RESTARTS_WORKERS));
    if (!restarts_open_spaces(r, machine))
        return;
    restarts_ask(r, machine, RESTARTS_WORKERS);
    r->asking |= 1u << machine;
    if (calm_draw(c, 8) == 0) {
        calm_scan(c, machine, calm_draw(c, c->spaces));
        return;
    }
    while (!has_answered(r, machine, first)) {
        late_ns = now_ns(r) - begin_ns;
        if (bursts < STEPS && meets_peers(r, machine)) {
            ask_everywhere(r);
            bursts++;
        }
        step_since(r, begin_ns);
    }
    note(r, machine, "has answered");
    if (late_ns > limit_ns)
        calm_fail(&c->judge,
                  "slow start: machine %u has no answer after %.0f ms; the limit is %.0f ms",
                  machine, (double)late_ns / 1e6, (double)limit_ns / 1e6);
}

/* Keeps a store that has just started busier than the others. */
static void load_after_start(restarts_run *r, unsigned machine)
{
    for (unsigned i = calm_draw(&r->calm, STEPS); i > 0 && is_good(r); i--) {
        restarts_ask(r, machine, 1);
        restarts_step(r, restarts_gap_ns(r));
    }
}

/* --- restarts and joins ----------------------------------------------------------------------- */

static void stay_away(restarts_run *r)
{
    calm_run *c = &r->calm;
    unsigned length = calm_draw(c, 4);

    if (length > 0)
        run_steps(r, calm_draw(c, STEPS), restarts_gap_ns(r));
    if (length > 1)
        run_steps(r, STEPS,
                  kvt_rng_below(&c->rng, length > 2 ? LONG_PAUSE_NS : 3 * SECOND) / STEPS + 1);
    if (length > 1)
        run_steps(r, calm_draw(c, STEPS), restarts_gap_ns(r));
}

static void begin_absence(restarts_run *r, unsigned machine)
{
    r->calm.judge.absent = machine;
    r->calm.judge.back_at = UINT64_MAX;
}

/* Runs until the other stores can know that this one is back. */
static void await_notice(restarts_run *r, unsigned machine, bool is_new)
{
    const calm_run *c = &r->calm;
    bool is_untold = r->members == 1 && !c->sim->net.like_tcp; /* clients see no reset */

    if (r->down != RESTARTS_NONE || is_new || machine >= c->nodes || is_untold) {
        await_all_alive(r, c->machines, r->down == RESTARTS_NONE ? NOTICE_NS : SETTLE_NS);
        return;
    }
    await_all_alive(r, c->nodes, NOTICE_NS);
    for (uint64_t end_ns = now_ns(r) + r->setup_ns + r->round_trip_ns; now_ns(r) < end_ns;)
        restarts_step(r, restarts_gap_ns(r));
}

/* Starts a store, and runs until the next one may close. */
static void come_back(restarts_run *r, unsigned machine, bool is_new)
{
    calm_judge *j = &r->calm.judge;

    start(r, machine, is_new);
    if (!r->hasty)
        load_after_start(r, machine);
    await_notice(r, machine, is_new);
    note(r, machine, "is known to be back");
    if (j->absent == machine && j->back_at == UINT64_MAX)
        j->back_at = j->now;
    for (uint32_t next = calm_next(j); restarts_has_older_requests(r, next);)
        restarts_step(r, restarts_gap_ns(r));
}

/* Keeps the asking machines busy for two round trips, so that writes of a key follow closely. */
static void burst(restarts_run *r)
{
    for (unsigned i = 0; i < BURST_STEPS && is_good(r); i++) {
        ask_everywhere(r);
        restarts_step(r, 2 * r->round_trip_ns / BURST_STEPS);
    }
}

static void restart(restarts_run *r, unsigned machine)
{
    calm_run *c = &r->calm;
    bool is_node = machine < c->nodes, is_new = !is_node && calm_draw(c, 2);

    restarts_drain(r, is_node && !restarts_can_spare_node(r) ? ALL : 1u << machine);
    if (is_node && r->hasty && calm_draw(c, 2))
        burst(r);
    note(r, machine, "closes");
    if (is_node && r->down == RESTARTS_NONE)
        begin_absence(r, machine);
    calm_close(c, machine);
    if (is_new)
        cr_assert_eq(kv_sim_wipe(c->sim, machine), KV_OK);
    if (is_node && r->hasty)
        burst(r);
    stay_away(r);
    come_back(r, machine, is_new);
}

static bool is_rebalanced(restarts_run *r)
{
    for (unsigned i = 0; i < r->calm.machines; i++) {
        const kvi_ring *ring = kvi_node_ring(r->calm.db[i][0]->store->node);

        if (!ring || kvi_ring_target(ring) || kvi_ring_weighted(ring) != r->members)
            return false;
    }
    return true;
}

static void join(restarts_run *r)
{
    unsigned machine = r->members++;
    uint64_t begin_ns = now_ns(r);

    begin_absence(r, machine);
    come_back(r, machine, true);
    while (is_good(r) && !is_rebalanced(r)) {
        if (now_ns(r) - begin_ns > SETTLE_NS)
            calm_fail(&r->calm.judge, "the new node has not received its keys");
        step_since(r, begin_ns);
    }
}

/* --- the run ---------------------------------------------------------------------------------- */

static void form(restarts_run *r)
{
    calm_run *c = &r->calm;

    for (unsigned i = 0; i < c->machines && is_good(r); i++) {
        if (i < r->members || i >= c->nodes)
            (void)restarts_open(r, i);
        if (i + 1 == r->members)
            kv_sim_run(c->sim, FORM_NS);
    }
    await_all_alive(r, c->machines, SETTLE_NS);
    for (unsigned i = 0; i < c->machines && is_good(r); i++)
        if (c->db[i][0])
            (void)restarts_open_spaces(r, i);
    if (is_good(r))
        calm_scan(c, 0, 0); /* the first request ends the forming of the cluster */
    kv_sim_run(c->sim, NOTICE_NS);
}

static void stop_for_good(restarts_run *r)
{
    calm_run *c = &r->calm;

    restarts_drain(r, ALL);
    begin_absence(r, r->down);
    calm_close(c, r->down);
    if (r->down_silent)
        restarts_silence(r, r->down);
    kv_sim_run(c->sim, SETTLE_NS);
}

static void play(restarts_run *r)
{
    calm_run *c = &r->calm;
    unsigned join_at = r->members < c->nodes ? calm_draw(c, RESTARTS) : RESTARTS;

    form(r);
    if (is_good(r) && r->down != RESTARTS_NONE)
        stop_for_good(r);
    for (unsigned i = 0; i < RESTARTS && is_good(r); i++) {
        unsigned machine;

        let_all_ask(r);
        if (i == 0 || !r->hasty)
            run_steps(r, i == 0 ? 2 * STEPS : calm_draw(c, STEPS), restarts_gap_ns(r));
        do
            machine = calm_draw(c, c->machines);
        while (!c->db[machine][0]);
        if (i == join_at)
            join(r);
        else
            restart(r, machine);
    }
    restarts_drain(r, ALL);
    for (unsigned space = 0; space < c->spaces && is_good(r); space++)
        calm_scan(c, r->down == 0, space);
    calm_check(&c->judge);
}

static void print_failure(const restarts_run *r, uint64_t seed, bool like_tcp)
{
    static const char *const RETIRED[] = {"", ", a seed that refuses", ", a silent seed"};
    const calm_run *c = &r->calm;

    fprintf(
        stderr,
        "swarm: SEED=%llu restarts (%u nodes, %u clients, round trip %.1f ms, set-up %.0f "
        "ms%s%s%s): "
        "%s\nswarm: again: make test T=tests/sim/cluster/swarm/restarts_test SEEDS=1 SEED=%llu\n",
        (unsigned long long)seed, r->members, c->machines - c->nodes,
        (double)r->round_trip_ns / 1e6, (double)r->setup_ns / 1e6, like_tcp ? "" : ", no reports",
        RETIRED[r->retired],
        r->down == RESTARTS_NONE ? ""
        : r->down_silent         ? ", a silent member"
                                 : ", a member that refuses",
        c->judge.why, (unsigned long long)seed);
}

void restarts_run_seeds(void)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), seed = first;
    uint64_t failed = 0, failed_max = kvt_env_u64("FAILURES", 5), starts = 0, requests = 0;

    for (; seed < first + seeds && failed < failed_max; seed++) {
        restarts_run *r = calloc(1, sizeof *r);
        bool like_tcp;

        cr_assert_not_null(r);
        restarts_init(r, seed);
        like_tcp = r->calm.sim->net.like_tcp;
        play(r);
        starts += r->starts;
        requests += r->calm.judge.count;
        calm_deinit(&r->calm);
        failed += !is_good(r);
        if (!is_good(r))
            print_failure(r, seed, like_tcp);
        free(r);
    }
    fprintf(stderr, "swarm: %llu seeds with restarts, %llu starts and %llu requests judged\n",
            (unsigned long long)(seed - first), (unsigned long long)starts,
            (unsigned long long)requests);
    cr_assert_eq(failed, 0, "%llu seeds with restarts failed", (unsigned long long)failed);
}
