/*
 * Health: kv_cluster_health() says what requests then do.
 *
 * Each seed draws a cluster, the n, r and w of its keyspace, and up to three lasting faults. Half
 * of the seeds have no request before the client asks.
 *
 * 1. Each fault is reported as its kind of problem, and no other kind is.
 * 2. Gets and puts at every member that runs fail if and only if tolerated_failures is negative.
 * 3. If it is 0, some member cannot stop without failures. If it is more, any member can.
 * 4. A minute after the faults have ended, there is no problem, and the number is as before.
 * 5. If a disk hangs while the ring changes, or with several broken links that may share a member,
 *    no request fails unless the number is negative.
 *
 * SEED: the first seed. SEEDS / 4 seeds run (sim/scale.h).
 */
#include "sim/cluster/liveness/sick_cluster.h"
#include "sim/cluster/simulation.h"

#define SEEDS     KVT_SCALED(10u)
#define WORTH     4u
#define KEYS      96u   /* so that each set of three primaries has some */
#define SMALL     1400u /* largest message, in bytes, that passes a narrow link */
#define NOTICED   (30 * SECOND)
#define COLLECTED (1200 * SECOND)

enum fault { STOP, DISK_HANGS, DISK_FULL, DISK_FAILS, ONE_WAY, LINK, FAULTS };

static const char *const NAMES[FAULTS] = {"stop",       "disk hangs", "disk full",
                                          "disk fails", "one way",    "link"};

typedef struct trial {
    sick_cluster w;
    uint32_t sick;     /* a bit for each node that has a fault, or a broken link */
    uint32_t stopped;  /* likewise */
    uint32_t failed;   /* likewise, for a disk that returns errors */
    uint32_t expected; /* problems */
    /* For each node, a bit for the other end of each of its broken links. */
    uint32_t cut[SICK_NODES_MAX];
    bool hangs, is_full;
    unsigned next_key;
    kv_health health;
} trial;

static void ask(trial *t)
{
    t->health = (kv_health)KV_HEALTH_INIT;
    OK(kv_cluster_health(t->w.db[t->w.nodes], NULL, &t->health, NULL, NULL));
}

/* Returns the number of requests that fail. The gets ask for keys that no fallback replica has. */
static unsigned try_requests(trial *t)
{
    sick_cluster *w = &t->w;

    w->failed = 0;
    for (unsigned machine = 0; machine <= w->nodes && w->failed == 0; machine++) {
        for (unsigned i = 0; !(t->stopped >> machine & 1) && i < KEYS; i++) {
            sick_submit(w, machine, KV_REQUEST_GET, t->next_key++, 0);
            sick_submit(w, machine, KV_REQUEST_PUT, t->next_key++, 20);
        }
        sick_await(w);
    }
    return w->failed;
}

static void set_capacity(sick_cluster *w, unsigned node, uint64_t left)
{
    kvi_sim_fs *fs = w->sim->machines[node].env.fs;

    kvi_sim_fs_set_faults(fs, &(kvi_sim_fs_faults){.capacity = kvi_sim_fs_used(fs) + left});
}

/* Faults meet different nodes, so that none hides another. */
static void inflict(trial *t, enum fault fault)
{
    sick_cluster *w = &t->w;
    unsigned one = sick_draw(w, w->nodes);
    unsigned other = fault < ONE_WAY ? one : (one + 1 + sick_draw(w, w->nodes - 1)) % w->nodes;

    if (t->sick & (1u << one | 1u << other))
        return;
    t->sick |= 1u << one | 1u << other;
    sick_note(w, NAMES[fault], one, other);
    t->expected |= fault == STOP     ? KV_HEALTH_UNREACHABLE
                   : fault < ONE_WAY ? KV_HEALTH_DISK
                                     : KV_HEALTH_LINKS;
    if (fault == STOP) {
        t->stopped |= 1u << one;
        kv_sim_pause(w->sim, one, 1);
    } else if (fault == DISK_HANGS) {
        t->hangs = true;
        kv_sim_disk_pause(w->sim, one, 1);
    } else if (fault == DISK_FULL) {
        t->is_full = true;
        set_capacity(w, one, 64 << 10);
    } else if (fault == DISK_FAILS) {
        t->failed |= 1u << one;
        kv_sim_disk_errors(w->sim, one, 1000000);
    } else {
        t->cut[one] |= 1u << other;
        t->cut[other] |= 1u << one;
        kv_sim_cut(w->sim, one, other, 1);
        kv_sim_cut(w->sim, other, one, fault == LINK);
    }
}

static void heal(trial *t)
{
    kv_sim_heal(t->w.sim);
    for (unsigned i = 0; i < t->w.nodes; i++) {
        kv_sim_pause(t->w.sim, i, 0);
        kv_sim_disk_pause(t->w.sim, i, 0);
        set_capacity(&t->w, i, UINT64_C(1) << 40);
        if (t->failed >> i & 1) {
            kv_sim_disk_errors(t->w.sim, i, 0);
            OK(kv_sim_crash(t->w.sim, i, KV_SIM_PROCESS_END));
            sick_open(&t->w, i);
        }
    }
    t->stopped = 0;
}

static unsigned try_without(trial *t, unsigned node)
{
    unsigned failed;

    t->stopped |= 1u << node;
    kv_sim_pause(t->w.sim, node, 1);
    kv_sim_run(t->w.sim, NOTICED / 2);
    failed = try_requests(t);
    t->stopped &= ~(1u << node);
    kv_sim_pause(t->w.sim, node, 0);
    kv_sim_run(t->w.sim, NOTICED / 2);
    return failed;
}

/* If only two members run, their broken link has no relay, so each declares the other dead. */
static bool lacks_relay(const trial *t)
{
    return t->expected & KV_HEALTH_LINKS &&
           t->w.nodes - (unsigned)__builtin_popcount(t->stopped) <= 2;
}

/* Health counts on no request at a disk that hangs, is full or has failed. But the keys here are in
 * memory, and the last small puts still fit. Nor does it count a member that the client takes for
 * dead, and it assumes that the origin of a request may fail, even if w is 1 and the origin needs
 * only itself. So it may be too cautious then, but must never be too confident. */
static void judge_requests(trial *t)
{
    sick_cluster *w = &t->w;
    const kv_health *h = &t->health;
    bool misses_member = lacks_relay(t) && (h->answered < 2 || w->policy.w == 1);
    bool is_exact =
        !t->is_full && !t->failed && (!t->hangs || w->policy.mode == KV_STRONG) && !misses_member;
    unsigned failed = try_requests(t), first = sick_draw(w, w->nodes);

    SICK_ASSERT(w, (h->tolerated_failures < 0) == ((h->problems & KV_HEALTH_REQUESTS) != 0), "%s",
                h->why);
    SICK_ASSERT(w, h->tolerated_failures < 0 || failed == 0,
                "health hides that %u requests fail (%s): %s", failed, w->error, h->why);
    for (unsigned i = 0; h->tolerated_failures >= 0 && failed == 0 && i < w->nodes; i++) {
        unsigned node = (first + i) % w->nodes;

        if (!(t->stopped >> node & 1))
            failed = try_without(t, node);
    }
    SICK_ASSERT(w, h->tolerated_failures <= 0 || failed == 0,
                "health hides that one more failure stops %u requests (%s): %s", failed, w->error,
                h->why);
    SICK_ASSERT(w, h->tolerated_failures > 0 || failed > 0 || !is_exact,
                "health warns in vain, with %d: %s", h->tolerated_failures, h->why);
}

static void draw_policy(sick_cluster *w)
{
    if (w->nodes == 5 && sick_draw(w, 2))
        w->policy.n = 5;
    if (w->policy.mode == KV_AP && sick_draw(w, 2)) {
        w->policy.r = (uint8_t)(1 + sick_draw(w, 2));
        w->policy.w = (uint8_t)(1 + sick_draw(w, 3));
    }
}

static void expect_recovery(trial *t, int tolerated)
{
    heal(t);
    kv_sim_run(t->w.sim, 60 * SECOND);
    ask(t);
    SICK_ASSERT(&t->w, t->health.problems == 0 && t->health.tolerated_failures == tolerated,
                "health does not recover: %s", t->health.why);
}

/* Returns the problems that depend on the ring, the requests, or what the client has heard. */
static uint32_t optional_problems(const trial *t)
{
    return KV_HEALTH_REQUESTS | KV_HEALTH_NO_MAJORITY | KV_HEALTH_HINTS |
           (lacks_relay(t) ? KV_HEALTH_LINKS : 0u);
}

/* Their collection begins during the faults, and raises the generations of their partitions. */
static void leave_tombstones(trial *t)
{
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        sick_submit(&t->w, 0, i % 2 ? KV_REQUEST_DELETE : KV_REQUEST_PUT, t->next_key + i / 2, 20);
        sick_await(&t->w);
    }
    t->next_key += KEYS;
}

/* Returns tolerated_failures during the faults. */
static int run_seed(uint64_t seed)
{
    trial t = {0};
    int before, during;
    bool has_tombstones;

    sick_init(&t.w, seed);
    draw_policy(&t.w);
    sick_begin(&t.w);
    ask(&t);
    SICK_ASSERT(&t.w, t.health.problems == 0, "a problem without a fault: %s", t.health.why);
    before = t.health.tolerated_failures;
    has_tombstones = sick_draw(&t.w, 2);
    if (has_tombstones)
        leave_tombstones(&t);
    for (unsigned faults = 1 + sick_draw(&t.w, 3); faults > 0; faults--)
        inflict(&t, sick_draw(&t.w, FAULTS));
    if (sick_draw(&t.w, 2) || t.failed) /* a node notices errors only when it uses its disk */
        (void)try_requests(&t);
    kv_sim_run(t.w.sim, t.failed && has_tombstones ? COLLECTED : NOTICED);
    ask(&t);
    SICK_ASSERT(&t.w, ((t.health.problems ^ t.expected) & ~optional_problems(&t)) == 0,
                "health names the problems %#x instead of %#x: %s", t.health.problems, t.expected,
                t.health.why);
    during = t.health.tolerated_failures;
    judge_requests(&t);
    expect_recovery(&t, before);
    sick_end(&t.w);
    return during;
}

/* Two tests share the seeds, so that they run in parallel, and each within the time limit. */
static void run_seeds(unsigned parity)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    unsigned verdicts[3] = {0};

    for (uint64_t seed = first + (first + parity) % 2; seed < first + seeds; seed += 2) {
        int tolerated = run_seed(seed);

        verdicts[tolerated > 0 ? 2 : tolerated + 1]++;
    }
    fprintf(stderr,
            "liveness: requests failed in %u seeds, had no reserve in %u, and had one in %u\n",
            verdicts[0], verdicts[1], verdicts[2]);
}

Test(liveness, health_says_what_requests_do_even)
{
    run_seeds(0);
}

Test(liveness, health_says_what_requests_do_odd)
{
    run_seeds(1);
}

/* Few seeds put a hanging and a failed disk among the primaries of a key (1518, 3696), or two
 * failed ones (4213), or break the link between the only two members that run, with r and w 1
 * (1657). */
Test(liveness, health_is_right_about_rare_pairs_of_faults)
{
    (void)run_seed(1518);
    (void)run_seed(3696);
    (void)run_seed(4213);
    (void)run_seed(1657);
}

/* Few seeds fill the disks of a key's first three primaries, and leave w others. */
Test(liveness, puts_need_only_w_disks_with_space)
{
    trial t = {0};
    sick_cluster *w = &t.w;

    sick_init(w, kvt_env_u64("SEED", 1));
    w->nodes = w->policy.n = 5;
    w->policy.mode = KV_AP;
    w->policy.w = (uint8_t)(1 + sick_draw(w, 2));
    sick_begin(w);
    for (unsigned i = 0; i < 3; i++)
        set_capacity(w, i, 64 << 10);
    for (unsigned round = 0; round < 3; round++)
        SICK_ASSERT(w, try_requests(&t) == 0, "%u requests fail: %s", w->failed, w->error);
    heal(&t);
    sick_end(w);
}

/* Health is too cautious here, so the other checks expect nothing. A key with a full and a stopped
 * primary needs the only fallback replica that has space. */
Test(liveness, puts_fail_only_beside_two_full_primaries)
{
    trial t = {0};
    sick_cluster *w = &t.w;

    sick_init(w, kvt_env_u64("SEED", 1));
    w->nodes = 5;
    w->policy.mode = KV_AP;
    sick_begin(w);
    set_capacity(w, 0, 0);
    set_capacity(w, 1, 0);
    kv_sim_pause(w->sim, 2, 1);
    kv_sim_run(w->sim, NOTICED);
    for (unsigned i = 0; i < 4 * KEYS; i++) { /* in the first half, the nodes notice the disks */
        w->failed = 0;
        sick_submit(w, w->nodes, KV_REQUEST_PUT, i, 4096);
        sick_await(w);
        SICK_ASSERT(w, i < 2 * KEYS || !w->failed || strstr(w->error, "full on 2"), "%s", w->error);
    }
    heal(&t);
    sick_end(w);
}

/* A node with a bad disk lacks the last value, so it must not make a version on its own. */
static void run_overwrites_seed(uint64_t seed)
{
    static unsigned value[1024];
    trial t = {0};
    sick_cluster *w = &t.w;

    sick_init(w, seed);
    w->nodes = 5;
    w->policy.mode = KV_AP;
    sick_begin(w);
    for (unsigned key = 0; seed % 2 && key < KEYS; key++)
        OK(kv_put(w->db[w->nodes], &key, sizeof key, value, sizeof value, NULL, NULL));
    for (unsigned i = 0; seed % 2 && i < w->nodes; i++)
        OK(kv_flush(w->db[i])); /* so that a node needs its disk to read the last value */
    inflict(&t, DISK_HANGS + sick_draw(w, 3));
    for (uint32_t first = t.sick; t.sick == first;)
        inflict(&t, DISK_FULL + sick_draw(w, 2));
    for (value[0] = 0; value[0] < 6 * KEYS; value[0]++) {
        unsigned key = value[0] < 2 * KEYS ? KEYS + value[0] : value[0] % KEYS;
        int err = kv_put(w->db[w->nodes], &key, sizeof key, value, sizeof value, NULL, NULL);

        if (err != KV_EUNCERTAIN || !strstr(kv_error_detail(), "no space left"))
            SICK_ASSERT(w, key >= KEYS || !err || err == KV_ENOSPC, "%s", kv_error_detail());
    }
    heal(&t);
    sick_end(w);
}

Test(liveness, sequential_puts_replace_each_other_beside_two_bad_disks)
{
    kvt_each_seed(4 * WORTH, SEEDS, run_overwrites_seed);
}

/* A restarted witness cannot let the write move, so the full coordinator has to go on in time. */
Test(liveness, a_short_timeout_suffices_beside_a_full_and_a_restarted_node)
{
    trial t = {0};
    sick_cluster *w = &t.w;

    sick_init(w, kvt_env_u64("SEED", 1));
    w->nodes = 3;
    w->policy.mode = KV_AP;
    sick_begin(w);
    set_capacity(w, 0, 0);
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        sick_submit(w, w->nodes, KV_REQUEST_PUT, i % KEYS, 4096);
        sick_await(w);
    }
    w->op = &(kv_op){.size = sizeof(kv_op), .timeout_ms = 350};
    OK(kv_sim_crash(w->sim, 1, KV_SIM_PROCESS_END));
    for (unsigned i = 0; i < KEYS; i++)
        sick_submit(w, w->nodes, KV_REQUEST_PUT, i, 20);
    kv_sim_run(w->sim, 50 * MS);
    sick_open(w, 1);
    sick_await(w);
    SICK_ASSERT(w, w->failed == 0, "%u puts fail: %s", w->failed, w->error);
    heal(&t);
    sick_end(w);
}

static void commit_plan(sick_cluster *w)
{
    kv_member members[SICK_NODES_MAX];
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    (void)kvt_members(w->db[0], members, w->nodes);
    change.what = KV_RING_WEIGHT;
    change.node = members[sick_draw(w, w->nodes)].node;
    change.weight = w->nodes > w->policy.n && sick_draw(w, 2) ? 0 : 300;
    plan.changes = &change;
    plan.change_count = 1;
    OK(kv_ring_plan(w->db[0], &plan, NULL));
    OK(kv_ring_commit(w->db[0], &plan, NULL));
}

/* Single puts come first. In a burst, other answers would show that a coordinator is alive. */
static void expect_no_hidden_failure(trial *t)
{
    sick_cluster *w = &t->w;

    kv_sim_run(w->sim, 2 * NOTICED);
    ask(t);
    for (unsigned i = 0; t->health.tolerated_failures >= 0 && i < KEYS; i++) {
        unsigned machine = sick_draw(w, w->nodes + 1);

        if (!(t->stopped >> machine & 1))
            sick_submit(w, machine, KV_REQUEST_PUT, t->next_key++, 20);
        sick_await(w);
        kv_sim_run(w->sim, sick_draw(w, 500) * MS);
    }
    SICK_ASSERT(w, t->health.tolerated_failures < 0 || (w->failed == 0 && try_requests(t) == 0),
                "health hides that %u requests fail (%s): %s", w->failed, w->error, t->health.why);
    heal(t);
    sick_end(w);
}

static void run_plan_seed(uint64_t seed)
{
    trial t = {0};
    sick_cluster *w = &t.w;
    unsigned sick;

    sick_init(w, seed);
    if (w->policy.mode == KV_AP) {
        w->policy.n = (uint8_t)(2 + sick_draw(w, 2));
        w->policy.r = 1;
        w->policy.w = KV_ALL;
    }
    sick_begin(w);
    commit_plan(w);
    sick = sick_draw(w, w->nodes);
    sick_note(w, "plan, disk hangs", sick, sick);
    kv_sim_disk_pause(w->sim, sick, 1);
    expect_no_hidden_failure(&t);
}

Test(liveness, health_hides_nothing_in_a_plan)
{
    kvt_each_seed(WORTH, SEEDS, run_plan_seed);
}

/* Three broken links can leave two of four members without a relay. They then keep suspecting each
 * other, which makes some puts of an available keyspace uncertain (kv_cluster_health(3)). */
static void run_links_seed(uint64_t seed)
{
    trial t = {0};
    sick_cluster *w = &t.w;
    bool may_break_three;

    sick_init(w, seed);
    may_break_three = w->nodes != 4 || w->policy.mode == KV_STRONG;
    w->policy.n = (uint8_t)(2 + sick_draw(w, w->nodes - 1));
    if (w->policy.mode == KV_AP) {
        w->policy.r = 1;
        w->policy.w = (uint8_t)(1 + sick_draw(w, 2));
    }
    sick_begin(w);
    for (unsigned links = 2 + (may_break_three && sick_draw(w, 2)); links > 0; links--) {
        t.sick = 0;
        inflict(&t, ONE_WAY + sick_draw(w, 2));
    }
    for (unsigned i = 0; i < w->nodes; i++) /* a member without any link is declared dead */
        t.stopped |= (uint32_t)((t.cut[i] | 1u << i) == (1u << w->nodes) - 1) << i;
    expect_no_hidden_failure(&t);
}

Test(liveness, health_hides_nothing_with_several_broken_links)
{
    kvt_each_seed(WORTH, 4 * SEEDS, run_links_seed);
}

/* Gossip passes a link that drops large messages, so only the hints show it. */
Test(liveness, health_names_hints_that_do_not_drain)
{
    trial t = {0};
    sick_cluster *w = &t.w;

    sick_init(w, kvt_env_u64("SEED", 1));
    w->policy.mode = KV_AP;
    sick_begin(w);
    for (unsigned i = 1; i < w->nodes; i++)
        kv_sim_narrow(w->sim, i, 0, SMALL);
    for (unsigned i = 0; i < KEYS; i++)
        sick_submit(w, 1, KV_REQUEST_PUT, i, 3 * SMALL / 2);
    sick_await(w);
    kv_sim_run(w->sim, 60 * SECOND);
    ask(&t);
    SICK_ASSERT(w, t.health.problems == KV_HEALTH_HINTS && strstr(t.health.why, "such as m0"),
                "health misses %llu hints: %s", (unsigned long long)t.health.hints, t.health.why);
    expect_recovery(&t, 1);
    sick_end(w);
}
