/*
 * The policy that a keyspace gets if the program leaves some of it open. A cluster begins with or
 * without a network, and with any default keyspace. Nodes and a client then create keyspaces, open
 * them again, load them from a standalone store, and change them by plans.
 *
 * The model has one rule. A field of 0 is a constant default, except n: that is the n which the
 * keyspace has, else that of the default keyspace, else 3.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "unit/api/fixture.h"

#define NODES      5u
#define CLIENT     NODES
#define STANDALONE (NODES + 1)
#define SPACES     8u

typedef struct fixture {
    kv_sim *sim;
    kv *db[STANDALONE + 1];
    kvt_rng rng;
    unsigned long long seed;
    kv_policy first; /* of the default keyspace */
    kvi_buf dump;
    size_t loaded; /* bytes of the dump */
} fixture;

static unsigned ignored; /* events that report a policy which was not applied */

static void on_log(void *user, int level, const char *message)
{
    (void)user, (void)level;
    ignored += strstr(message, "policy-ignored") || strstr(message, "policy-differs");
}

static uint8_t below(fixture *w, unsigned n)
{
    return (uint8_t)kvt_rng_below(&w->rng, n);
}

/** Draws a policy. n_max: the n that it gets if it names none. */
static kv_policy draw_policy(fixture *w, uint8_t n_max)
{
    kv_policy p = KV_POLICY_INIT;

    p.n = below(w, 2) ? 1 + below(w, NODES) : 0;
    p.ttl_ms = below(w, 2) ? 3600000 : 0;
    p.mode = below(w, 3) == 0 ? KV_STRONG : KV_AP;
    if (p.mode == KV_AP) {
        p.conflict = below(w, 2);
        p.r = below(w, 1u + (p.n ? p.n : n_max));
        p.w = below(w, 2) ? KV_ALL : 0;
    }
    return p;
}

static kv_policy completed(const kv_policy *given, uint8_t n)
{
    kv_policy p = given ? *given : (kv_policy)KV_POLICY_INIT;

    p.n = p.n ? p.n : n;
    p.r = p.r ? p.r : KV_QUORUM;
    p.w = p.w ? p.w : KV_QUORUM;
    return p;
}

/** Opens a keyspace at any node or at the client, and compares its policy. */
static void expect(fixture *w, const char *name, const kv_policy *given, const kv_policy *p)
{
    kv *db = w->db[below(w, CLIENT + 1)], *space = db;
    kv_policy has = KV_POLICY_INIT;

    cr_assert(!*name || kv_space(db, name, given, &space) == KV_OK, "SEED=%llu: %s", w->seed,
              kv_error_detail());
    OK(kv_space_policy(space, &has));
    cr_assert(has.n == p->n && has.r == p->r && has.w == p->w && has.mode == p->mode &&
                  has.conflict == p->conflict && has.ttl_ms == p->ttl_ms,
              "SEED=%llu: \"%s\" has n %u, r %u, w %u, mode %u, conflict %u, ttl_ms %llu", w->seed,
              name, has.n, has.r, has.w, has.mode, has.conflict, (unsigned long long)has.ttl_ms);
    if (space != db)
        OK(kv_close(space));
    kv_sim_run(w->sim, KVI_SECOND_NS); /* every store learns of the keyspace */
}

static void settle(fixture *w)
{
    kv_ring_status status = KV_RING_STATUS_INIT;

    for (unsigned i = 0; i < 100 && status.stage != KV_RING_SETTLED; i++) {
        kv_sim_run(w->sim, 3 * KVI_SECOND_NS);
        OK(kv_ring_progress(w->db[0], NULL, &status));
    }
    cr_assert_eq(status.stage, KV_RING_SETTLED, "SEED=%llu: %s", w->seed, status.why);
}

/* Only the first session names n. The later ones pass the rest of the policy, if that is valid for
 * a new store. */
static void begin_cluster(fixture *w)
{
    static const char *const seeds[] = {"m0"};
    kv_policy given = draw_policy(w, 3), later = given;
    kv_options o = KV_OPTIONS_INIT;

    o.layout = KV_PLACED;
    o.policy = below(w, 4) ? &given : NULL;
    o.listen = below(w, 2) ? "here" : NULL;
    o.start = o.listen ? KV_CREATE : KV_JOIN;
    w->first = completed(o.policy, 3);
    OK(kv_sim_open(w->sim, 0, &o, &w->db[0]));
    OK(kv_wait_cluster(w->db[0], NULL));
    OK(kv_close(w->db[0]));
    later.n = later.r > 3 ? later.n : 0;
    o.policy = o.policy ? &later : NULL;
    for (unsigned i = 0; i <= CLIENT; i++) {
        o.start = KV_JOIN;
        o.flags = i == CLIENT ? KV_CLIENT : 0;
        o.listen = i == CLIENT ? NULL : "here";
        o.seeds = seeds;
        o.seed_count = 1;
        OK(kv_sim_open(w->sim, i, &o, &w->db[i]));
        OK(kv_wait_cluster(w->db[i], NULL));
        settle(w);
    }
    expect(w, "", NULL, &w->first);
}

static void try_keyspace(fixture *w, const char *name)
{
    kv_policy drawn = draw_policy(w, w->first.n);
    const kv_policy *given = below(w, 3) ? &drawn : NULL;
    kv_policy has = completed(given, w->first.n), again = has;
    kv *space;

    expect(w, name, given, &has);
    again.n = 0;
    expect(w, name, &again, &has);
    again.n = has.n + 1;
    FAILS(kv_space(w->db[0], name, &again, &space), KV_ECONFLICT, "kv_policy.n");
    again = (kv_policy){.size = sizeof again, .r = w->first.n + 1};
    FAILS(kv_space(w->db[0], "none", &again, &space), KV_EINVAL, "kv_policy.r");
}

static void try_plan(fixture *w)
{
    kv_policy given = {.size = sizeof given, .n = 1 + below(w, NODES)}, has = completed(&given, 0);
    const kv_ring_change change = {
        .size = sizeof change, .what = KV_RING_POLICY, .space = "changed", .policy = &given};
    kv_plan plan = {.size = sizeof plan, .changes = &change, .change_count = 1};

    expect(w, change.space, &given, &has);
    given.n = 0;
    has.ttl_ms = given.ttl_ms = 60000;
    OK(kv_ring_plan(w->db[0], &plan, NULL));
    OK(kv_ring_commit(w->db[0], &plan, NULL));
    settle(w);
    expect(w, change.space, &given, &has);
}

static int write_dump(void *user, const void *data, size_t len)
{
    return kvi_buf_append(&((fixture *)user)->dump, data, len);
}

static int read_dump(void *user, void *out, size_t capacity, size_t *len)
{
    fixture *w = user;

    *len = kvi_min_size(capacity, w->dump.len - w->loaded);
    memcpy(out, w->dump.data + w->loaded, *len);
    w->loaded += *len;
    return KV_OK;
}

/* The keyspace takes nothing from the default one of the standalone store, either. */
static void try_load(fixture *w)
{
    const kv_policy expiring = {.size = sizeof expiring, .ttl_ms = 1000};
    const kv_options o = {.size = sizeof o, .policy = &expiring};
    const kv_policy has = completed(NULL, w->first.n);
    kvi_mem mem;
    kv *space;

    kvi_mem_init(&mem, NULL);
    kvi_buf_init(&w->dump, &mem);
    OK(kv_sim_open(w->sim, STANDALONE, &o, &w->db[STANDALONE]));
    OK(kv_space(w->db[STANDALONE], "loaded", NULL, &space));
    OK(kv_dump(space, write_dump, w, NULL));
    OK(kv_close(space));
    OK(kv_load(w->db[below(w, CLIENT + 1)], read_dump, w, NULL));
    kvi_buf_deinit(&w->dump);
    kv_sim_run(w->sim, KVI_SECOND_NS);
    expect(w, "loaded", NULL, &has);
}

static void run(uint64_t seed)
{
    const kv_sim_options options = {.size = sizeof options,
                                    .seed = seed,
                                    .machines = STANDALONE + 1,
                                    .partitions_log2 = 6,
                                    .log = on_log};
    fixture w = {.seed = seed};
    char name[16];

    kvt_rng_init(&w.rng, seed);
    OK(kv_sim_new(&options, &w.sim));
    begin_cluster(&w);
    for (unsigned i = 0; i < SPACES; i++) {
        (void)snprintf(name, sizeof name, "space %u", i);
        try_keyspace(&w, name);
    }
    try_plan(&w);
    try_load(&w);
    cr_assert_eq(ignored, 0, "SEED=%llu", w.seed);
    kvt_sim_end(w.sim, w.db, STANDALONE + 1);
}

Test(policy_defaults, a_keyspace_takes_only_n_from_its_cluster)
{
    kvt_each_seed(4, KVT_SCALED(20), run);
}
