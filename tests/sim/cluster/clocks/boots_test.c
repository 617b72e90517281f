/*
 * The swarm's seeds for wrong clocks: machines boot with a clock that is seconds to decades off,
 * and their programs send requests at once. The oracle knows the true time.
 *
 * Less than half of the nodes have a wrong clock at any time; the client may always have one. One
 * machine boots, or several, or all of them, on a LAN or across continents. Some boot while they
 * are cut off from the others.
 *
 * 1. A value with a time to live is present until that time is over, and absent afterwards, give or
 *    take SLACK_NS. A put with KV_IF_ABSENT in the strong keyspace sees the same as a get.
 * 2. With last write wins, an acknowledged put outlasts a delete that had ended long before, also
 *    if the removal of the tombstone was interrupted (tombstones/gc.h).
 *
 * An available keyspace also serves a node that is cut off. That node has only its own clock, so
 * rule 1 is not applied to it. SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include <criterion/criterion.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "cluster/tombstones/gc.h"
#include "cluster/vclock/hlc.h"
#include "sim/cluster/simulation.h"
#include "sim/cluster/swarm/plan.h"
#include "sim/scale.h"
#include "support/check.h"

#define SEEDS KVT_SCALED(20u)
#define WORTH 8u

#define NODES_MAX 5u
#define BOOTS     8u
#define REQUESTS  24u /* after each boot */
#define LEASES    (BOOTS * REQUESTS)
#define DELETED   16u /* most keys of rule 2 */
#define SLACK_NS  (2 * SWARM_S)

enum space { STRONG, LAST_WINS, SIBLINGS, SPACES };

/* A key that is put once, with a time to live. */
typedef struct lease {
    enum space space;
    bool granted;
    unsigned contenders;             /* puts in flight that may give the key another value */
    uint64_t earliest_ns, latest_ns; /* of its true end */
} lease;

typedef struct machine {
    kv *db, *spaces[SPACES];
    int64_t off_ms;
} machine;

typedef struct fixture {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    unsigned nodes; /* the machine with this index is the client */
    machine machines[NODES_MAX + 1];
    unsigned cut; /* the machine that is cut off; UINT_MAX: none */
    lease leases[LEASES];
    unsigned count, open;
    uint64_t present, absent; /* answers that were judged */
} fixture;

typedef struct request {
    fixture *w;
    unsigned key, machine;
    enum { GRANT, GET, CONTEND } what;
    uint64_t begun_ns, ttl_ns;
} request;

static const char *const NAMES[SPACES] = {"strong", "last-wins", "siblings"};

static unsigned draw(fixture *w, unsigned n)
{
    return (unsigned)kvt_rng_below(&w->rng, n);
}

/* --- machines --------------------------------------------------------------------------------- */

static void start(fixture *w, unsigned i)
{
    const kvt_setup setup = {.nodes = w->nodes, .seeds = w->nodes, .joins = kv_sim_now(w->sim) > 0};

    OK(kvt_sim_open(w->sim, setup, i, &w->machines[i].db));
}

static void stop(fixture *w, unsigned i)
{
    machine *m = &w->machines[i];

    for (unsigned s = 0; s < SPACES; s++) {
        cr_assert_eq(kv_close(m->spaces[s]), KV_OK);
        m->spaces[s] = NULL;
    }
    cr_assert_eq(kv_sim_crash(w->sim, i, KV_SIM_POWER_LOSS), KV_OK);
    m->db = NULL;
}

/* Returns a machine's handle of a keyspace; NULL: the machine does not know the keyspace yet. */
static kv *space_at(fixture *w, unsigned i, enum space s)
{
    machine *m = &w->machines[i];

    if (!m->spaces[s] && kv_space(m->db, NAMES[s], NULL, &m->spaces[s]) != KV_OK)
        m->spaces[s] = NULL;
    return m->spaces[s];
}

static void set_clock(fixture *w, unsigned i, int64_t off_ms)
{
    kv_sim_clock_jump(w->sim, i, off_ms - w->machines[i].off_ms);
    w->machines[i].off_ms = off_ms;
}

/* Returns an error of 8 seconds to 35 years. */
static int64_t draw_error(fixture *w)
{
    int64_t ms = INT64_C(1) << (13 + draw(w, 28));

    return swarm_chance(&w->rng, 50) ? ms : -ms;
}

static void cut_off(fixture *w, unsigned i)
{
    for (unsigned k = 0; k <= w->nodes; k++)
        kvt_cut_link(w->sim, i, k, k != i);
    w->cut = i;
}

static void heal(fixture *w)
{
    kv_sim_heal(w->sim);
    w->cut = UINT_MAX;
}

static void begin(fixture *w, uint64_t seed)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    memset(w, 0, sizeof *w);
    w->seed = seed;
    w->cut = UINT_MAX;
    kvt_rng_init(&w->rng, seed);
    w->nodes = 3 + draw(w, NODES_MAX - 2);
    w->sim = kvt_sim_new(seed, w->nodes + 1, 7);
    for (unsigned i = 0; i <= w->nodes; i++) {
        start(w, i);
        kv_sim_run(w->sim, 2 * SWARM_S);
    }
    for (unsigned s = 0; s < SPACES; s++) {
        kv_policy policy = KV_POLICY_INIT;

        policy.mode = s == STRONG ? KV_STRONG : KV_AP;
        policy.conflict = s == LAST_WINS ? KV_LAST_WRITE_WINS : KV_SIBLINGS;
        cr_assert_eq(kv_space(w->machines[0].db, NAMES[s], &policy, &w->machines[0].spaces[s]),
                     KV_OK, "%s", kv_error_detail());
    }
    kv_sim_run(w->sim, 5 * SWARM_S);
    if (swarm_chance(&w->rng, 60)) {
        network.delay_min_ns = swarm_between(&w->rng, 1, 125) * SWARM_MS;
        network.delay_max_ns = network.delay_min_ns + network.delay_min_ns / 5;
        cr_assert_eq(kv_sim_set_network(w->sim, &network), KV_OK);
    }
}

static void end(fixture *w)
{
    for (unsigned i = 0; i <= w->nodes; i++)
        stop(w, i);
    kv_sim_free(w->sim);
}

/* --- rule 1 ----------------------------------------------------------------------------------- */

static void judge(const request *r, bool present)
{
    fixture *w = r->w;
    const lease *l = &w->leases[r->key];
    uint64_t now = kv_sim_now(w->sim);
    bool lives = now + SLACK_NS < l->earliest_ns;
    bool ended = r->begun_ns > l->latest_ns + SLACK_NS && l->contenders == 0;

    cr_assert(present || !lives, "SEED=%llu: machine %u: a value in \"%s\" has ended %llu s early",
              (unsigned long long)w->seed, r->machine, NAMES[l->space],
              (unsigned long long)((l->earliest_ns - now) / SWARM_S));
    cr_assert(!present || !ended, "SEED=%llu: machine %u: a value in \"%s\" lives %llu s too long",
              (unsigned long long)w->seed, r->machine, NAMES[l->space],
              (unsigned long long)((r->begun_ns - l->latest_ns) / SWARM_S));
    w->present += lives;
    w->absent += ended;
}

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    const request *r = user;
    lease *l = &r->w->leases[r->key];

    (void)ticket;
    (void)result;
    r->w->open--;
    l->contenders -= r->what == CONTEND;
    if (r->what == GRANT) {
        l->granted = err == KV_OK;
        l->earliest_ns = r->begun_ns + r->ttl_ns;
        l->latest_ns = kv_sim_now(r->w->sim) + r->ttl_ns;
    } else if (l->granted && (err == KV_OK || err == KV_ENOTFOUND || err == KV_ECONFLICT)) {
        judge(r, err == (r->what == GET ? KV_OK : KV_ECONFLICT));
    }
    if (r->what == CONTEND && err != KV_ECONFLICT)
        l->granted = false; /* the key may have another value now */
}

/* Sends a random request at a machine. r must stay valid until the answer. */
static void ask(fixture *w, unsigned at, request *r)
{
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    bool grants = w->count == 0 || swarm_chance(&w->rng, 35);
    lease *l;
    kv *space;

    *r = (request){w, grants ? w->count++ : draw(w, w->count), at, GET, 0, 0};
    l = &w->leases[r->key];
    if (grants) {
        l->space = swarm_chance(&w->rng, 50) ? STRONG : (enum space)draw(w, SPACES);
        op.ttl_ms = swarm_between(&w->rng, 1000, 90000);
        r->ttl_ns = op.ttl_ms * SWARM_MS;
        r->what = GRANT;
    } else if (l->space == STRONG && swarm_chance(&w->rng, 30)) {
        r->what = CONTEND;
    }
    if ((!grants && !l->granted) || (l->space != STRONG && w->cut != UINT_MAX))
        return;
    if (l->space == STRONG)
        op.condition = r->what == GET ? 0 : KV_IF_ABSENT;
    else
        op.flags = KV_PRIMARIES_ONLY; /* so a get sees each acknowledged put */
    q.call = r->what == GET ? KV_REQUEST_GET : KV_REQUEST_PUT;
    q.key = (kv_slice){&r->key, sizeof r->key};
    if (r->what != GET)
        q.value = q.key;
    q.op = &op;
    space = space_at(w, at, l->space);
    r->begun_ns = kv_sim_now(w->sim);
    if (!space || kv_submit(space, &q, answered, r, NULL) != KV_OK)
        return;
    w->open++;
    l->contenders += r->what == CONTEND;
}

/* Restarts some machines, and gives the first ones a wrong clock. Returns the first. */
static unsigned boot(fixture *w)
{
    unsigned first = draw(w, w->nodes + 1), wrong = 0;
    unsigned count = swarm_chance(&w->rng, 50) ? 1 : 1 + draw(w, w->nodes + 1);
    int64_t off_ms = draw_error(w);

    for (unsigned k = 0; k < count; k++)
        stop(w, (first + k) % (w->nodes + 1));
    kv_sim_run(w->sim, swarm_between(&w->rng, 1, 15000) * SWARM_MS);
    if (swarm_chance(&w->rng, 25))
        cut_off(w, first);
    for (unsigned k = 0; k < count; k++) {
        unsigned i = (first + k) % (w->nodes + 1);

        if (i == w->nodes || 2 * ++wrong < w->nodes)
            set_clock(w, i, off_ms);
        if (swarm_chance(&w->rng, 50)) /* machines without a battery also agree on a wrong time */
            off_ms = draw_error(w);
        start(w, i);
    }
    return first;
}

static void boot_and_ask(fixture *w)
{
    request requests[REQUESTS];
    unsigned first = boot(w), heals_at = draw(w, REQUESTS);

    if (w->cut != UINT_MAX)
        kv_sim_run(w->sim, draw(w, 10000) * SWARM_MS);
    for (unsigned i = 0; i < REQUESTS; i++) {
        if (i == heals_at)
            heal(w);
        ask(w, swarm_chance(&w->rng, 70) ? first : draw(w, w->nodes + 1), &requests[i]);
        kv_sim_run(w->sim, draw(w, 200) * SWARM_MS);
    }
    while (w->open > 0)
        kv_sim_run(w->sim, SWARM_S);
    for (unsigned i = 0; i <= w->nodes; i++)
        set_clock(w, i, 0);
    kv_sim_run(w->sim, 3 * SWARM_S);
}

Test(wrong_boot_clocks, values_live_for_their_time)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    uint64_t present = 0, absent = 0;
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&w, seed);
        for (unsigned i = 0; i < BOOTS; i++)
            boot_and_ask(&w);
        present += w.present;
        absent += w.absent;
        end(&w);
    }
    fprintf(
        stderr,
        "wrong_boot_clocks: %llu seeds with boots: judged %llu values that live, %llu that ended\n",
        (unsigned long long)seeds, (unsigned long long)present, (unsigned long long)absent);
    cr_assert(present >= 10 * seeds && absent >= 3 * seeds, "too few answers were judged");
}

/* --- rule 2 ----------------------------------------------------------------------------------- */

static bool has_removed(const fixture *w)
{
    kv_statistics s = KV_STATISTICS_INIT;

    for (unsigned i = 0; i < w->nodes && s.tombstones_removed == 0; i++)
        cr_assert_eq(kv_stats(w->machines[i].db, &s), KV_OK);
    return s.tombstones_removed > 0;
}

/* Deletes the keys, and runs until a random moment near the removal of their tombstones. */
static void delete_and_collect(fixture *w, unsigned keys)
{
    kv_sim_network lossy = KV_SIM_NETWORK_INIT;
    kv_op all = KV_OP_INIT;

    all.w = KV_ALL;
    for (unsigned key = 0; key < keys; key++)
        cr_assert_eq(kv_delete(space_at(w, 0, LAST_WINS), &key, sizeof key, &all, NULL), KV_OK);
    for (unsigned i = 0; i <= w->nodes; i++)
        kv_sim_clock_jump(w->sim, i, KVI_GC_GRACE_MS + KVI_HLC_DRIFT_MAX_MS);
    lossy.loss_ppm = draw(w, 100000);
    cr_assert_eq(kv_sim_set_network(w->sim, &lossy), KV_OK);
    for (unsigned ms = 0; !has_removed(w); ms += 50) {
        cr_assert_lt(ms, 600000, "SEED=%llu: nothing is collected", (unsigned long long)w->seed);
        kv_sim_run(w->sim, 50 * SWARM_MS);
    }
    cr_assert_eq(kv_sim_set_network(w->sim, NULL), KV_OK);
}

/* Returns the number of puts that were judged. */
static unsigned write_after_collection(fixture *w)
{
    unsigned one = draw(w, w->nodes), judged = 0;
    unsigned keys = DELETED >> draw(w, 5); /* with few, some nodes have never issued a stamp */
    bool written[DELETED];
    kv_op alone = KV_OP_INIT;

    delete_and_collect(w, keys);
    for (unsigned i = 0; i < w->nodes; i++)
        stop(w, i);
    set_clock(w, one, draw_error(w));
    cut_off(w, one);
    for (unsigned i = 0; i < w->nodes; i++)
        start(w, i);
    kv_sim_run(w->sim, 10 * SWARM_S);
    alone.w = 1;
    for (unsigned key = 0; key < keys; key++)
        written[key] =
            kv_put(space_at(w, one, LAST_WINS), &key, sizeof key, "new", 3, &alone, NULL) == KV_OK;
    heal(w);
    kv_sim_run(w->sim, 60 * SWARM_S);
    for (unsigned key = 0; key < keys; key++) {
        int err = kv_get(space_at(w, one, LAST_WINS), &key, sizeof key, NULL, NULL);

        cr_assert(!written[key] || err == KV_OK, "SEED=%llu: a put has lost to an old delete: %s",
                  (unsigned long long)w->seed, kv_strerror(err));
        judged += written[key];
    }
    return judged;
}

Test(wrong_boot_clocks, puts_outlast_old_deletes)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS), judged = 0;
    static fixture w;

    for (uint64_t seed = first; seed < first + seeds; seed++) {
        begin(&w, seed);
        judged += write_after_collection(&w);
        end(&w);
    }
    fprintf(stderr,
            "wrong_boot_clocks: %llu seeds with boots: judged %llu puts after a collection\n",
            (unsigned long long)seeds, (unsigned long long)judged);
    cr_assert_geq(judged, seeds, "too few puts were judged");
}
