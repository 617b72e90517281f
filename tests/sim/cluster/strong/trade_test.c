/*
 * The trade of examples/recipes/trade.c, on a cluster under faults.
 *
 * The recipe's gets and puts pass through this file. Before each one, a node may fail, other hosts
 * may run, or the host may stop for good. A put may also end as uncertain, and take effect at once,
 * later or never. tests/models/trade.py has all interleavings of fewer hosts.
 *
 * A value lists the changes that it has had, so each get is judged:
 *
 * 1. It has every change of the key that was acknowledged or read, at either key, before it began.
 * 2. It has no change that has failed. An uncertain trade has failed once a get of B lacks it.
 * 3. Without faults and competitors, a trade succeeds at its first or second attempt.
 */
#include <kv_sim.h>

#include "support/check.h"
#include "support/rng.h"

static int disturbed_get(kv *db, const void *key, size_t key_len, const kv_op *op, kv_result *out);
static int disturbed_put(kv *db, const void *key, size_t key_len, const void *value, size_t len,
                         const kv_op *op, kv_result *out);
#define kv_get disturbed_get
#define kv_put disturbed_put
#include "../../../../examples/recipes/trade.c"
#include "support/sim_builder.h"
#undef kv_get
#undef kv_put

#define NODES   4u
#define HOSTS   3u /* clients, on the machines after the nodes */
#define PLAYERS 3u
#define CHANGES 400u
#define SECOND  UINT64_C(1000000000)

typedef struct purse {
    int32_t gold;
    bool has[CHANGES];
} purse;

typedef struct change {
    unsigned a, b; /* equal for trade_put() */
    enum { RUNNING, UNCERTAIN, DONE, FAILED } state;
} change;

typedef struct late_put {
    char key, value[4 * sizeof(purse)], context[512];
    size_t len, context_len; /* len 0: there is none */
} late_put;

static struct fixture {
    unsigned long long seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[NODES + HOSTS], *space[HOSTS];
    bool disturbed, stopped[HOSTS];
    unsigned hosts; /* running; each has interrupted the one before it */
    unsigned count, calls;
    change changes[CHANGES];
    late_put late;
} w;

static unsigned draw(unsigned below)
{
    return (unsigned)kvt_rng_below(&w.rng, below);
}

static kv_slice key_of(unsigned player)
{
    return (kv_slice){&"abcd"[player], 1};
}

static kv_slice bytes_of(const purse *p)
{
    return (kv_slice){p, sizeof *p};
}

static purse purse_of(const trade_value *value)
{
    purse p;

    cr_assert_eq(value->bytes.len, sizeof p);
    memcpy(&p, value->bytes.data, sizeof p);
    return p;
}

/* --- the cluster -------------------------------------------------------------------------- */

static void start(unsigned machine)
{
    OK(kvt_sim_open(w.sim, (kvt_setup){.nodes = NODES}, machine, &w.db[machine]));
}

static void begin(uint64_t seed)
{
    kv_policy strong = KV_POLICY_INIT;

    w = (struct fixture){.seed = seed};
    kvt_rng_init(&w.rng, seed);
    w.sim = kvt_sim_new(seed, NODES + HOSTS, 6);
    strong.mode = KV_STRONG;
    strong.ttl_ms = 1000; /* the recipe must override it */
    for (unsigned i = 0; i < NODES; i++)
        start(i);
    kv_sim_run(w.sim, 10 * SECOND);
    for (unsigned i = 0; i < HOSTS; i++) {
        start(NODES + i);
        OK(kv_space(w.db[NODES + i], "players", &strong, &w.space[i]));
    }
    for (unsigned i = 0; i < PLAYERS; i++)
        OK(trade_create(w.space[0], key_of(i), bytes_of(&(purse){0})));
}

static void end(void)
{
    for (unsigned i = 0; i < HOSTS; i++)
        OK(kv_close(w.space[i]));
    kvt_sim_end(w.sim, w.db, NODES + HOSTS);
}

static void cut_power(unsigned node)
{
    OK(kv_sim_crash(w.sim, node, KV_SIM_POWER_LOSS));
    start(node);
}

static void end_faults(void)
{
    kv_sim_heal(w.sim);
    OK(kv_sim_set_network(w.sim, NULL));
    for (unsigned i = 0; i < NODES; i++)
        cut_power(i); /* also ends pauses and disk errors */
    kv_sim_run(w.sim, 5 * SECOND);
}

static void inject_fault(void)
{
    kv_sim_network bad = KV_SIM_NETWORK_INIT;
    unsigned node = draw(NODES);

    switch (draw(9)) {
    case 0:
        cut_power(node);
        break;
    case 1:
        kv_sim_pause(w.sim, node, 1);
        break;
    case 2:
        kv_sim_disk_pause(w.sim, node, 1);
        break;
    case 3:
        kv_sim_disk_errors(w.sim, node, 100000);
        break;
    case 4:
        kv_sim_clock_jump(w.sim, node, (int64_t)draw(20000) - 10000);
        break;
    case 5:
        for (unsigned to = 0; to < NODES + HOSTS; to++)
            kv_sim_cut(w.sim, node, to, to != node && draw(4));
        break;
    case 6:
        bad.loss_ppm = bad.duplicate_ppm = bad.slow_ppm = 50000;
        bad.slow_ns = SECOND;
        OK(kv_sim_set_network(w.sim, &bad));
        break;
    default:
        end_faults();
    }
}

/* --- hosts and their judge ---------------------------------------------------------------- */

static void conclude(unsigned number, bool done)
{
    change *c = &w.changes[number];

    if (c->state == (done ? FAILED : DONE))
        cr_assert_fail("seed %llu: change %u of keys %u and %u is both done and not done", w.seed,
                       number, c->a, c->b);
    c->state = done ? DONE : FAILED;
}

/** before: the changes when the get began. */
static void judge(const change *before, unsigned player, const purse *p)
{
    for (unsigned i = 0; i < w.count; i++) {
        const change *c = &before[i];

        if (p->has[i] || (c->state == DONE && (c->a == player || c->b == player)) ||
            (c->state == UNCERTAIN && c->b == player && c->a != player))
            conclude(i, p->has[i]);
    }
}

/** Reads two players, which may be the same, and with `writes` changes them. */
static int attempt(kv *space, unsigned a, unsigned b, bool writes)
{
    trade_value read_a = TRADE_VALUE_INIT, read_b = TRADE_VALUE_INIT;
    change before[CHANGES];
    purse from, to;
    int err;

    memcpy(before, w.changes, sizeof before);
    err = a == b ? trade_get(space, key_of(a), &read_a)
                 : trade_get_both(space, key_of(a), &read_a, key_of(b), &read_b);
    cr_assert_neq(err, KV_EUNCERTAIN);
    if (!err) {
        from = purse_of(&read_a);
        to = purse_of(a == b ? &read_a : &read_b);
        judge(before, a, &from);
        judge(before, b, &to);
    }
    if (!err && writes && w.count < CHANGES) {
        unsigned number = w.count++;
        int32_t gold = a == b ? 0 : 1 + (int32_t)draw(1000);

        w.changes[number] = (change){a, b, RUNNING};
        from.has[number] = to.has[number] = true;
        from.gold -= gold;
        to.gold += gold;
        err = a == b ? trade_put(space, &read_a, bytes_of(&from))
                     : trade_commit(space, &read_a, bytes_of(&from), &read_b, bytes_of(&to));
        if (err != KV_EUNCERTAIN)
            conclude(number, err == KV_OK);
        else if (w.changes[number].state == RUNNING)
            w.changes[number].state = UNCERTAIN;
    }
    trade_value_free(&read_a);
    trade_value_free(&read_b);
    return err;
}

static void run_host(void)
{
    unsigned host = w.hosts++, a = draw(PLAYERS), b = draw(PLAYERS);

    w.stopped[host] = false;
    if (attempt(w.space[host], a, b, draw(4) > 0) == KV_EUNAVAILABLE)
        kv_sim_run(w.sim, SECOND / 10);
    w.hosts--;
}

/* --- between the recipe and the library --------------------------------------------------- */

static void send_late_put(kv *space)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = KV_TTL_NONE;
    op.context = (kv_slice){w.late.context, w.late.context_len};
    (void)kv_put(space, &w.late.key, 1, w.late.value, w.late.len, &op, NULL);
    w.late.len = 0;
}

/** Runs before each call of a host. Returns false if the host has stopped. */
static bool goes_on(kv *space)
{
    w.calls++;
    if (!w.disturbed)
        return true;
    if (draw(60) == 0)
        inject_fault();
    if (w.late.len > 0 && draw(4) == 0)
        send_late_put(space);
    while (w.hosts < HOSTS && draw(8) == 0)
        run_host();
    w.stopped[w.hosts - 1] |= draw(25) == 0;
    return !w.stopped[w.hosts - 1];
}

static int disturbed_get(kv *db, const void *key, size_t key_len, const kv_op *op, kv_result *out)
{
    return goes_on(db) ? kv_get(db, key, key_len, op, out) : KV_ECANCELED;
}

static int disturbed_put(kv *db, const void *key, size_t key_len, const void *value, size_t len,
                         const kv_op *op, kv_result *out)
{
    if (!goes_on(db))
        return KV_ECANCELED;
    if (!w.disturbed || draw(10) > 0)
        return kv_put(db, key, key_len, value, len, op, out);
    cr_assert(len <= sizeof w.late.value && op->context.len <= sizeof w.late.context);
    w.late = (late_put){.key = *(const char *)key, .len = len, .context_len = op->context.len};
    memcpy(w.late.value, value, len);
    memcpy(w.late.context, op->context.data, op->context.len);
    if (draw(3) == 0)
        send_late_put(db);
    return KV_EUNCERTAIN;
}

/* --- tests -------------------------------------------------------------------------------- */

static void expect_all_gold(void)
{
    trade_value value = TRADE_VALUE_INIT;
    int32_t total = 0;

    for (unsigned i = 0; i < PLAYERS; i++) {
        OK(attempt(w.space[0], i, i, false));
        OK(trade_get(w.space[0], key_of(i), &value));
        total += purse_of(&value).gold;
    }
    trade_value_free(&value);
    cr_assert_eq(total, 0, "seed %llu: the total of the gold is %d", w.seed, (int)total);
}

Test(trade, both_keys_change_or_neither_under_faults)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = 1 + kvt_env_u64("SEEDS", 200) / 100;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        unsigned done = 0;

        begin(seed);
        w.disturbed = true;
        for (unsigned i = 0; i < 10 * CHANGES && w.count < CHANGES; i++)
            run_host();
        w.disturbed = false;
        end_faults();
        kv_sim_run(w.sim, 60 * SECOND);
        expect_all_gold();
        for (unsigned i = 0; i < w.count; i++)
            done += w.changes[i].state == DONE && w.changes[i].a != w.changes[i].b;
        cr_assert_geq(done, CHANGES / 8, "seed %llu: only %u trades were done", w.seed, done);
        end();
    }
}

/** Leaves an offer at player 1, of a trade with player 0 that has failed. */
static void abandon_offer(void)
{
    trade_value a = TRADE_VALUE_INIT, b = TRADE_VALUE_INIT;

    OK(trade_get(w.space[0], key_of(1), &b));
    OK(trade_get(w.space[0], key_of(0), &a));
    OK(trade_put(w.space[0], &a, a.bytes));
    cr_assert_eq(trade_commit(w.space[0], &a, a.bytes, &b, b.bytes), KV_ECONFLICT);
    trade_value_free(&a);
    trade_value_free(&b);
}

Test(trade, abandoned_offer_blocks_no_trade)
{
    begin(1);
    for (unsigned i = 0; i < PLAYERS * PLAYERS; i++) {
        unsigned attempts = 0;

        abandon_offer();
        while (attempt(w.space[1], i / PLAYERS, i % PLAYERS, true) != KV_OK)
            cr_assert_lt(++attempts, 2, "a trade without competitors is stuck");
    }
    expect_all_gold();
    end();
}

Test(trade, takes_six_requests_after_another_trade)
{
    begin(1);
    OK(attempt(w.space[0], 0, 1, true));
    w.calls = 0;
    OK(attempt(w.space[0], 0, 1, true));
    cr_assert_eq(w.calls, 6);
    end();
}

Test(trade, misuse_is_refused_and_changes_nothing)
{
    static const char large[100000];
    const kv_slice none = {NULL, 0}, too_big = {large, sizeof large};
    trade_value a = TRADE_VALUE_INIT, b = TRADE_VALUE_INIT;
    kv *space;

    begin(1);
    space = w.space[0];
    cr_assert_eq(trade_create(space, key_of(0), none), KV_ECONFLICT);
    cr_assert_eq(trade_create(w.db[0], key_of(0), none), KV_ENOTSUP);
    OK(trade_get_both(space, key_of(0), &a, key_of(1), &b));
    cr_assert_eq(trade_commit(space, &a, none, &a, none), KV_EINVAL);
    cr_assert_eq(trade_commit(space, &a, none, &b, too_big), KV_ETOOBIG);
    cr_assert_eq(trade_commit(space, &a, too_big, &b, none), KV_ETOOBIG);
    cr_assert_eq(trade_get(space, key_of(PLAYERS), &b), KV_ENOTFOUND);
    cr_assert_eq(trade_commit(space, &a, none, &b, none), KV_EINVAL);
    cr_assert_eq(trade_put(space, &b, none), KV_EINVAL);
    OK(kv_put(space, key_of(PLAYERS).data, 1, "foreign", 7, NULL, NULL));
    cr_assert_eq(trade_get(space, key_of(PLAYERS), &b), KV_EFORMAT);
    expect_all_gold();

    abandon_offer();
    OK(kv_delete(space, key_of(0).data, 1, NULL, NULL));
    cr_assert_eq(trade_get(space, key_of(1), &b), KV_ENOENT);
    trade_value_free(&a);
    trade_value_free(&b);
    end();
}
