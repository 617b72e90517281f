/*
 * One fault: a node crashes, closes, hangs or is cut off, its disk hangs, or one link fails in
 * one direction or both, or drops large messages. Clients of the other nodes keep writing, and each
 * of their puts returns KV_OK within half a second.
 *
 * A large message may also block each connection of a node that has just been slow. That looks like
 * a queue. The puts then have a timeout of a second, and each returns KV_OK.
 *
 * SEED: the first seed. SEEDS / 200 seeds run (sim/scale.h). KIND=link: only this fault.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "system/base/base.h"

#define SEEDS    KVT_SCALED(5u)
#define WORTH    200u
#define MACHINES 5u
#define MS       KVI_MS_NS
#define SECOND   (1000 * MS)
#define IN_TIME  (500 * MS)
#define BEFORE   (300 * MS) /* puts from this time are still in progress when the fault begins */
#define DURING   (4 * SECOND)
#define PAUSE    (8 * MS) /* average time between two puts */
#define REST     (20 * SECOND)
#define SMALL    1400u /* largest message, in bytes, that still passes the link */
#define SHORT_MS 1000u /* the timeout while connections are blocked */
#define PUTS_MAX 2048u

enum kind { CRASH, CLOSE, HANG, DISK, CUT_OFF, ONE_WAY, LINK, NARROW, BLOCKED, KINDS };

static const char *const NAMES[KINDS] = {"crash",   "close", "hang",   "disk",   "cut-off",
                                         "one-way", "link",  "narrow", "blocked"};

typedef struct figures {
    unsigned puts, late, failed;
} figures;

typedef struct put {
    struct fixture *fixture;
    unsigned machine;
    uint64_t begin_ns;
} put;

typedef struct fixture {
    kv_sim *sim;
    kv *db[MACHINES];
    kvt_rng rng;
    enum kind kind;
    uint64_t disturbed_ns;
    unsigned one, other; /* the affected node; for a link, both ends */
    put puts[PUTS_MAX];
    unsigned count, ended;
    figures figures[KINDS];
    char why[256]; /* describes the first error */
} fixture;

/* --- puts ------------------------------------------------------------------------------------- */

static void done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    const put *p = user;
    fixture *w = p->fixture;
    uint64_t spent = kv_sim_now(w->sim) - p->begin_ns;
    figures *f = &w->figures[w->kind];
    bool late = spent > IN_TIME && w->kind != BLOCKED;

    (void)ticket;
    (void)result;
    w->ended++;
    f->puts++;
    f->failed += err != KV_OK;
    f->late += err == KV_OK && late;
    if ((err || late) && !*w->why)
        (void)snprintf(w->why, sizeof w->why,
                       "%s of %u (%u): a put at %u, begun %d ms later, took %u ms: %s",
                       NAMES[w->kind], w->one, w->other, p->machine,
                       (int)((int64_t)(p->begin_ns - w->disturbed_ns) / (int64_t)MS),
                       (unsigned)(spent / MS), err ? kv_error_detail() : "KV_OK");
}

/* Returns whether the fault must not affect clients of this machine. Both ends of a link count as
 * healthy. */
static bool is_other(const fixture *w, unsigned machine)
{
    return (w->kind >= ONE_WAY && w->kind != BLOCKED) || machine != w->one;
}

static void submit(fixture *w)
{
    static char value[3 * SMALL];
    unsigned machine = (unsigned)kvt_rng_below(&w->rng, MACHINES);
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;
    put *p = &w->puts[w->count];
    char key[24];
    int err;

    if (!is_other(w, machine))
        return;
    cr_assert_lt(w->count++, PUTS_MAX);
    *p = (put){w, machine, kv_sim_now(w->sim)};
    (void)snprintf(key, sizeof key, "key-%llx", (unsigned long long)kvt_rng_next(&w->rng));
    op.timeout_ms = w->kind == BLOCKED ? SHORT_MS : 0;
    q.op = &op;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){key, strlen(key)};
    q.value = (kv_slice){value, w->count % 4 ? 40 : sizeof value};
    err = kv_submit(w->db[machine], &q, done, p, NULL);
    cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
}

static void put_for(fixture *w, uint64_t ns)
{
    uint64_t end = kv_sim_now(w->sim) + ns;

    while (kv_sim_now(w->sim) < end) {
        submit(w);
        kv_sim_run(w->sim, kvt_rng_below(&w->rng, 2 * PAUSE));
    }
}

/* --- faults ----------------------------------------------------------------------------------- */

static void open_one(fixture *w, unsigned i)
{
    OK(kvt_sim_open(w->sim, (kvt_setup){.seeds = 2}, i, &w->db[i]));
}

/* A connection repeats a large message that the network drops, and no later one passes it. */
static void block_connection(void *user, unsigned from, unsigned to, kvi_slice message)
{
    fixture *w = user;

    if (message.len > SMALL && (from == w->one || to == w->one))
        kv_sim_cut(w->sim, from, to, 1);
}

static void block_after_a_delay(fixture *w)
{
    kv_sim_pause(w->sim, w->one, 1);
    put_for(w, SECOND);
    kv_sim_pause(w->sim, w->one, 0);
    kv_sim_run(w->sim, PAUSE);
    kvi_sim_net_tap(&w->sim->net, block_connection, w);
}

static void disturb(fixture *w)
{
    kv *db = w->db[w->one];

    switch ((int)w->kind) {
    case CRASH:
        cr_assert_eq(kv_sim_crash(w->sim, w->one, KV_SIM_POWER_LOSS), KV_OK);
        break;
    case CLOSE:
        cr_assert_eq(kv_close(db), KV_OK);
        break;
    case HANG:
        kv_sim_pause(w->sim, w->one, 1);
        break;
    case DISK:
        kv_sim_disk_pause(w->sim, w->one, 1);
        break;
    case CUT_OFF:
        kvt_cut_off(w->sim, w->one, MACHINES);
        break;
    case NARROW:
        kv_sim_narrow(w->sim, w->one, w->other, SMALL);
        kv_sim_narrow(w->sim, w->other, w->one, SMALL);
        break;
    case BLOCKED:
        block_after_a_delay(w);
        break;
    case LINK:
        kvt_cut_link(w->sim, w->other, w->one, true);
        break;
    default:
        kv_sim_cut(w->sim, w->one, w->other, 1);
        break;
    }
}

static void end_disturbance(fixture *w)
{
    kvi_sim_net_tap(&w->sim->net, NULL, NULL);
    kv_sim_heal(w->sim);
    kv_sim_pause(w->sim, w->one, 0);
    kv_sim_disk_pause(w->sim, w->one, 0);
    if (w->kind == CRASH || w->kind == CLOSE)
        open_one(w, w->one);
    kv_sim_run(w->sim, REST);
}

static void play(fixture *w, enum kind kind)
{
    w->kind = kind;
    w->one = (unsigned)kvt_rng_below(&w->rng, MACHINES);
    w->other = (w->one + 1 + (unsigned)kvt_rng_below(&w->rng, MACHINES - 1)) % MACHINES;
    w->count = w->ended = 0;
    w->disturbed_ns = kv_sim_now(w->sim) + BEFORE;
    put_for(w, BEFORE);
    disturb(w);
    put_for(w, kind == BLOCKED ? DURING / 2 : DURING);
    end_disturbance(w);
    cr_assert_eq(w->ended, w->count, "%s: %u puts have not ended", NAMES[kind],
                 w->count - w->ended);
}

static void run_seed(uint64_t seed, figures *figures_of)
{
    const char *only = getenv("KIND");
    static fixture w;

    memset(&w, 0, sizeof w);
    kvt_rng_init(&w.rng, seed);
    w.sim = kvt_sim_new(seed, MACHINES, 7);
    for (unsigned i = 0; i < MACHINES; i++)
        open_one(&w, i);
    kv_sim_run(w.sim, 10 * SECOND);
    cr_assert_eq(kv_put(w.db[0], "first", 5, "", 0, NULL, NULL), KV_OK);
    kv_sim_run(w.sim, 10 * SECOND);
    for (enum kind k = 0; k < KINDS; k++)
        if (!only || strcmp(only, NAMES[k]) == 0)
            play(&w, k);
    for (unsigned k = 0; k < KINDS; k++) {
        figures_of[k].puts += w.figures[k].puts;
        figures_of[k].late += w.figures[k].late;
        figures_of[k].failed += w.figures[k].failed;
    }
    if (*w.why)
        fprintf(stderr, "liveness: SEED=%llu: %s\n", (unsigned long long)seed, w.why);
    kvt_sim_end(w.sim, w.db, MACHINES);
}

Test(liveness, others_do_not_notice)
{
    uint64_t first = kvt_env_u64("SEED", 1), seeds = kvt_seeds(WORTH, SEEDS);
    unsigned noticed = 0, puts = 0;
    figures of[KINDS] = {{0}};

    for (uint64_t seed = first; seed < first + seeds; seed++)
        run_seed(seed, of);
    for (unsigned k = 0; k < KINDS; k++) {
        unsigned bad = of[k].failed + of[k].late;

        fprintf(stderr, "liveness: %-8s %6u puts, %4u failed, %4u late%s\n", NAMES[k], of[k].puts,
                of[k].failed, of[k].late, bad ? ": noticed" : "");
        noticed += bad > 0;
        puts += of[k].puts;
    }
    cr_assert_gt(puts, 0, "KIND names no fault");
    cr_assert_eq(noticed, 0, "%u disturbances were noticed", noticed);
}
