/*
 * Clients that vanish, and long values; see the header.
 */
#include "sim/cluster/swarm/guests.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "system/base/check.h"

#define LIFE_MIN   (200 * SWARM_MS)
#define LIFE_MAX   (8 * SWARM_S)
#define CUT_MAX    (600 * SWARM_MS)
#define SHORT_MAX  100u
#define READ_TRIES 5u

/* --- puts ------------------------------------------------------------------------------------- */

static size_t key_of(unsigned put, char out[16])
{
    return (size_t)snprintf(out, 16, SWARM_GUEST_KEY "%u", put);
}

/** Returns the value of a put, which is the same at each call. */
static kv_slice value_of(swarm_guests *g, unsigned put)
{
    uint32_t len = g->puts[put].len;

    memset(g->value, 'a' + (int)(put % 26), len);
    (void)snprintf((char *)g->value, 16, "%u", put);
    return (kv_slice){g->value, len};
}

static void done(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_guest_put *p = user;

    (void)ticket;
    (void)result;
    p->ended = true;
    p->err = err;
}

static void put(swarm_guests *g, kv *db, uint32_t len)
{
    kv_request q = KV_REQUEST_INIT;
    unsigned at = g->count;
    char key[16];
    int err;

    if (at == SWARM_GUEST_PUTS)
        return;
    g->puts[g->count++] = (swarm_guest_put){.guests = g, .len = len};
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){key, key_of(at, key)};
    q.value = value_of(g, at);
    err = kv_submit(db, &q, done, &g->puts[at], NULL);
    if (err)
        done(&g->puts[at], 0, err, NULL);
}

void swarm_guests_put_long(swarm_guests *g)
{
    unsigned machine = (unsigned)kvt_rng_below(&g->rng, g->cluster->plan->machines);
    kv *db = g->cluster->machines[machine].db;

    if (db)
        put(g, db, swarm_plan_longest(g->cluster->plan) - (uint32_t)kvt_rng_below(&g->rng, 3));
}

/* --- clients ---------------------------------------------------------------------------------- */

static bool come(swarm_guests *g, unsigned guest)
{
    swarm_cluster *c = g->cluster;
    const char *seeds[SWARM_MACHINES_MAX];
    kv_options o = KV_OPTIONS_INIT;
    int err;

    for (unsigned i = 0; i < c->plan->machines; i++)
        seeds[i] = c->machines[i].address;
    o.flags = KV_CLIENT;
    o.listen = guest == 0 ? "client" : NULL;
    o.seeds = seeds;
    o.seed_count = c->plan->machines;
    err = kv_sim_set_role(c->sim, c->plan->machines + guest,
                          guest == 0 ? KV_ROLE_NODE : KV_ROLE_WRITER);
    if (!err)
        err = kv_sim_open(c->sim, c->plan->machines + guest, &o, &g->db[guest]);
    if (err) {
        (void)snprintf(c->why, sizeof c->why, "a client does not open: %s", kv_error_detail());
        return false;
    }
    g->until[guest] = kv_sim_now(c->sim) + swarm_between(&g->rng, LIFE_MIN, LIFE_MAX);
    g->lives++;
    return true;
}

/* Breaks the link to a node in one direction, so that requests or their answers are lost. */
static void cut(swarm_guests *g, unsigned guest)
{
    swarm_cluster *c = g->cluster;
    unsigned ends[] = {c->plan->machines + guest,
                       (unsigned)kvt_rng_below(&g->rng, c->plan->machines)};
    bool back = swarm_chance(&g->rng, 50);

    kv_sim_cut(c->sim, ends[back], ends[!back], 1);
    g->cut_until[guest] = kv_sim_now(c->sim) + swarm_between(&g->rng, SWARM_MS, CUT_MAX);
}

static void repair(swarm_guests *g, unsigned guest)
{
    swarm_cluster *c = g->cluster;

    for (unsigned i = 0; i < c->plan->machines; i++) {
        kv_sim_cut(c->sim, c->plan->machines + guest, i, 0);
        kv_sim_cut(c->sim, i, c->plan->machines + guest, 0);
    }
    g->cut_until[guest] = 0;
}

/* Ends a client without closing it, and wipes the machine for the next one. */
static void vanish(swarm_guests *g, unsigned guest)
{
    unsigned machine = g->cluster->plan->machines + guest;
    int err = kv_sim_crash(g->cluster->sim, machine, KV_SIM_POWER_LOSS);

    KVI_ASSERT(err == KV_OK);
    err = kv_sim_wipe(g->cluster->sim, machine);
    KVI_ASSERT(err == KV_OK);
    g->db[guest] = NULL;
    repair(g, guest);
}

bool swarm_guests_step(swarm_guests *g)
{
    for (unsigned i = 0; i < SWARM_GUESTS; i++) {
        if (!g->db[i]) {
            if (!come(g, i))
                return false;
        } else if (kv_sim_now(g->cluster->sim) >= g->until[i]) {
            vanish(g, i);
        } else if (swarm_chance(&g->rng, 10)) {
            put(g, g->db[i], 16 + (uint32_t)kvt_rng_below(&g->rng, SHORT_MAX));
            if (g->cut_until[i] == 0 && swarm_chance(&g->rng, 40)) {
                kv_sim_run(g->cluster->sim, kvt_rng_below(&g->rng, 5 * SWARM_MS));
                cut(g, i);
            }
        } else if (g->cut_until[i] != 0 && kv_sim_now(g->cluster->sim) >= g->cut_until[i]) {
            repair(g, i);
        }
    }
    return true;
}

void swarm_guests_end(swarm_guests *g)
{
    for (unsigned i = 0; i < SWARM_GUESTS; i++)
        if (g->db[i])
            vanish(g, i);
}

/* --- the end ---------------------------------------------------------------------------------- */

static int read_put(swarm_guests *g, unsigned at, kv_result *result)
{
    kv_op o = KV_OP_INIT;
    int err = KV_EUNAVAILABLE;
    char key[16];

    o.r = KV_ALL;
    o.flags = KV_PRIMARIES_ONLY;
    for (unsigned i = 0; i < READ_TRIES && err != KV_OK && err != KV_ENOTFOUND; i++)
        err = kv_get(g->cluster->machines[(at + i) % g->cluster->plan->machines].db, key,
                     key_of(at, key), &o, result);
    return err;
}

/* Checks that the longest value is accepted at once when there are no faults. */
static void judge_longest(swarm_guests *g, swarm_oracle *o)
{
    unsigned machine = (unsigned)kvt_rng_below(&g->rng, g->cluster->plan->machines);
    int err;

    memset(g->value, 'z', swarm_plan_longest(g->cluster->plan));
    err = kv_put(g->cluster->machines[machine].db, SWARM_GUEST_KEY, 1, g->value,
                 swarm_plan_longest(g->cluster->plan), NULL, NULL);
    if (err)
        oracle_report(o, "the end: a value of %u bytes is not taken: %s",
                      swarm_plan_longest(g->cluster->plan), kv_error_detail());
}

void swarm_guests_judge(swarm_guests *g, swarm_oracle *o)
{
    kv_result result = KV_RESULT_INIT;

    if (g->cluster->plan->days & 1u << SWARM_DAY_LONG)
        judge_longest(g, o);
    for (unsigned at = 0; at < g->count; at++) {
        const swarm_guest_put *p = &g->puts[at];
        int err = read_put(g, at, &result);
        bool refused = p->ended && p->err != KV_OK && p->err != KV_EUNCERTAIN;

        if (!p->ended)
            oracle_report(o, "live: guest's put %u has not ended", at);
        if (err == KV_ENOTFOUND && p->err == KV_OK)
            oracle_report(o, "durable: guest's put %u of %u bytes was acknowledged and is lost", at,
                          p->len);
        if (err == KV_OK && refused)
            oracle_report(o, "refusal: guest's put %u ended as %s, and its value is there", at,
                          kv_strerror(p->err));
        if (err == KV_OK && !kvi_slice_eq(value_of(g, at), kvi_slice_of(result.values[0].data,
                                                                        result.values[0].len)))
            oracle_report(o, "read: the value of guest's put %u is damaged", at);
        if (err != KV_OK && err != KV_ENOTFOUND)
            oracle_report(o, "the end: guest's put %u cannot be read: %s", at, kv_strerror(err));
    }
    kv_result_free(&result);
}

void swarm_guests_init(swarm_guests *g, swarm_cluster *c, uint64_t seed)
{
    memset(g, 0, sizeof *g);
    g->cluster = c;
    g->value = malloc(SWARM_LONGEST);
    KVI_ASSERT(g->value);
    kvt_rng_init(&g->rng, seed ^ UINT64_C(0x90e57));
}

void swarm_guests_deinit(swarm_guests *g)
{
    free(g->value);
}
