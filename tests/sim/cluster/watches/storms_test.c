/*
 * Watches under random faults, with any quorums and timeouts. The watches of the swarm
 * (swarm/watches.h) have the default timeout, and mostly quorums that overlap. Other quorums let a
 * read proceed without a current primary, and short timeouts end a read in each of its phases.
 *
 * Each machine watches, while links break and machines pause. The rules of watcher.h must hold, no
 * node may spin (sim/sim_cluster.h), and after the faults each copy must become equal to the store.
 *
 * SEED: the first seed. SEEDS / 4 seeds run.
 */
#include <stdio.h>

#include "sim/cluster/watches/watch_cluster.h"
#include "sim/cluster/watches/watcher.h"
#include "sim/scale.h"
#include "support/rng.h"

#define SEEDS          KVT_SCALED(10u)
#define WORTH          4u
#define NODES_MAX      6u
#define KEYS           12u
#define STEPS          150u
#define STEP_MS        400u /* at most */
#define TIMEOUT_MIN_MS 50u
#define CALM_STEP_MS   500u
#define CALM_STEPS     240u

typedef struct storm {
    watch_cluster w;
    kvt_rng rng;
    const char *prefix;
    kvt_watcher watchers[NODES_MAX + 1];
    bool paused[NODES_MAX + 1];
    unsigned writes;
} storm;

static unsigned draw(storm *s, unsigned count)
{
    return (unsigned)kvt_rng_below(&s->rng, count);
}

static void begin(storm *s, uint64_t seed)
{
    watch_cluster *w = &s->w;

    *s = (storm){.w.seed = seed};
    kvt_rng_init(&s->rng, seed);
    s->prefix = draw(s, 4) ? "w" : "{w}";
    w->nodes = 4 + draw(s, NODES_MAX - 3);
    if (draw(s, 8) == 0) {
        w->policy.mode = KV_STRONG;
    } else {
        w->policy.conflict = draw(s, 2) ? KV_SIBLINGS : KV_LAST_WRITE_WINS;
        w->policy.r = draw(s, 4) ? 1 : 2;
        w->policy.w = draw(s, 2) ? 1 : 2;
    }
    watch_cluster_begin(w);
    for (unsigned i = 0; i <= w->client; i++)
        s->watchers[i] = (kvt_watcher){.prefix = s->prefix,
                                       .count = KEYS,
                                       .strong = w->policy.mode == KV_STRONG,
                                       .restamps = w->policy.conflict == KV_LAST_WRITE_WINS};
}

static void written(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user, (void)ticket, (void)err, (void)result; /* the copies are compared with gets */
}

static void write_at(storm *s, unsigned machine)
{
    char key[KVT_WATCHER_KEY_MAX], value[16];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    q.call = draw(s, 4) ? KV_REQUEST_PUT : KV_REQUEST_DELETE;
    q.key = kvt_watcher_key(s->prefix, draw(s, KEYS), key);
    q.op = &op;
    if (q.call == KV_REQUEST_PUT) {
        q.value = (kv_slice){value, (size_t)snprintf(value, sizeof value, "%u", s->writes++)};
        op.flags = KV_OVERWRITE;
    }
    OK(kv_submit(s->w.space[machine], &q, written, NULL, NULL));
}

static void set_paused(storm *s, unsigned machine, bool paused)
{
    s->paused[machine] = paused;
    kv_sim_pause(s->w.sim, machine, paused);
}

static void heal(storm *s)
{
    watch_cluster_lose(&s->w, WATCH_ANY, WATCH_ANY, 0);
    for (unsigned i = 0; i <= s->w.client; i++)
        set_paused(s, i, false);
}

/* A link that loses only some kinds of messages leaves a node silent, but not dead. */
static void disturb(storm *s, unsigned machine)
{
    unsigned what = draw(s, 12), losses = draw(s, 2) ? WATCH_LOSE_ALL : 1 + draw(s, 15);

    if (what < 5)
        watch_cluster_lose(&s->w, machine, draw(s, s->w.client + 1), losses);
    else if (what < 7)
        watch_cluster_lose(&s->w, WATCH_ANY, machine, losses);
    else if (what < 8)
        set_paused(s, machine, !s->paused[machine]);
    else if (what < 10)
        watch_cluster_fall_behind(&s->w, machine % s->w.nodes);
    else
        heal(s);
}

/* Opens the watch of a machine, if its last one has had its callback. */
static void keep_watching(storm *s, unsigned machine)
{
    kvt_watcher *x = &s->watchers[machine];

    cr_assert(!x->why[0], "SEED=%llu: machine %u: %s", (unsigned long long)s->w.seed, machine,
              x->why);
    if (x->watch || x->asking)
        return;
    watch_cluster_set_timeout(&s->w, machine,
                              TIMEOUT_MIN_MS + draw(s, TIMEOUT_MIN_MS << draw(s, 8)));
    kvt_watcher_open(x, s->w.space[machine]);
    watch_cluster_set_timeout(&s->w, machine, KV_TIMEOUT_DEFAULT_MS);
}

static void step(storm *s)
{
    unsigned machine = draw(s, s->w.client + 1), what = draw(s, 10);

    for (unsigned i = 0; i <= s->w.client; i++)
        keep_watching(s, i);
    if (what < 3)
        disturb(s, machine);
    else if (what < 6)
        kvt_watcher_close(&s->watchers[machine]); /* so that a listing begins */
    else
        write_at(s, machine);
    watch_cluster_run(&s->w, draw(s, STEP_MS));
}

static void await_equal(storm *s, unsigned machine)
{
    unsigned key = 0;

    for (unsigned steps = 0;; steps++) {
        keep_watching(s, machine);
        if (kvt_watcher_compare(&s->watchers[machine], &key) == KV_OK)
            return;
        cr_assert_lt(steps, CALM_STEPS, "SEED=%llu: the copy of machine %u is stale: key %u",
                     (unsigned long long)s->w.seed, machine, key);
        watch_cluster_run(&s->w, CALM_STEP_MS);
    }
}

static void run_seed(uint64_t seed)
{
    static storm s;

    begin(&s, seed);
    for (unsigned i = 0; i < STEPS; i++)
        step(&s);
    heal(&s);
    watch_cluster_run(&s.w, 2 * KV_TIMEOUT_DEFAULT_MS); /* the writes end */
    for (unsigned i = 0; i <= s.w.client; i++)
        await_equal(&s, i);
    for (unsigned i = 0; i <= s.w.client; i++)
        kvt_watcher_close(&s.watchers[i]);
    watch_cluster_end(&s.w);
}

Test(watch_storms, copies_catch_up_with_any_quorums_and_timeouts)
{
    kvt_each_seed(WORTH, SEEDS, run_seed);
}
