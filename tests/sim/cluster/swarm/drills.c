/*
 * A restore drill beside the cluster of the swarm; see copies.h.
 *
 * The backups are of different moments. Their nodes start in any order and crash, and at first may
 * not reach the cluster. They write the keys of the oracle, which reports such a value in the
 * cluster. Drills that kv_recovery(7) calls unsafe with KV_RESTORED use KV_NEW_CLUSTER. Some
 * operators forget the flag. Their copies have only each other as seeds, and need not serve.
 */
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/swarm/copies.h"
#include "sim/cluster/swarm/keys.h"
#include "system/base/check.h"

#define BACKUPS_NS (15 * SWARM_S) /* period for making the backups, and again for opening them */
#define PUT_NS     (400 * SWARM_MS)
#define END_NS     (15 * SWARM_S)
#define END_TRIES  10u
#define OF_DRILL   SWARM_GUEST_KEY "drill"
#define OF_CLUSTER SWARM_GUEST_KEY "cluster"

void swarm_drill_init(swarm_copies *x)
{
    const swarm_plan *p = x->plan;
    swarm_drill *d = &x->drill;
    uint64_t now = kv_sim_now(x->cluster->sim);
    bool own = swarm_chance(&x->rng, 35);

    d->flag = own ? KV_NEW_CLUSTER : KV_RESTORED;
    if (swarm_chance(&x->rng, 40))
        d->apart_until = now + swarm_between(&x->rng, BACKUPS_NS, SWARM_FAULTY_NS);
    d->count = p->machines;
    if (swarm_chance(&x->rng, 15)) {
        d->flag = 0;
    } else if (own || (d->apart_until == 0 && !p->crashes && !p->cuts && !p->pauses)) {
        d->live_seeds = swarm_chance(&x->rng, 50);
        if (swarm_chance(&x->rng, 40))
            d->count = (unsigned)swarm_between(&x->rng, 1, p->machines);
    }
    for (unsigned i = 0; i <= d->count; i++) {
        d->machines[i].backed_up = i == d->count; /* the client needs none */
        d->machines[i].backup_at = now + swarm_between(&x->rng, 0, BACKUPS_NS);
        d->machines[i].open_at = now + BACKUPS_NS + swarm_between(&x->rng, 0, BACKUPS_NS);
    }
}

static void open_machine(swarm_copies *x, unsigned i)
{
    swarm_drill *d = &x->drill;
    swarm_drill_machine *m = &d->machines[i];
    char names[SWARM_COPIES_NODES][16];
    const char *seeds[2 * SWARM_COPIES_NODES];
    kv_options o = KV_OPTIONS_INIT;
    int err;

    for (unsigned k = 0; k < d->count; k++) {
        (void)snprintf(names[k], sizeof names[k], "m%u", SWARM_COPIES_FIRST + k);
        seeds[o.seed_count++] = names[k];
    }
    for (unsigned k = 0; d->live_seeds && i < d->count && k < x->plan->machines; k++)
        seeds[o.seed_count++] = x->cluster->machines[k].address;
    o.seeds = seeds;
    o.listen = "anything";
    /* The flag is needed once. KV_NEW_CLUSTER does no harm a second time. */
    if (i == d->count)
        o.flags = KV_CLIENT;
    else if (!m->opened || swarm_chance(&x->rng, 50))
        o.flags = d->flag;
    swarm_keys_set(x->cluster->sim, SWARM_COPIES_FIRST + i, &o);
    err = kv_sim_open(x->cluster->sim, SWARM_COPIES_FIRST + i, &o, &m->db);
    if (err)
        oracle_report(x->oracle, "drill: machine %u does not open: %s", i, kv_error_detail());
    m->opened = true;
}

static void crash(swarm_copies *x, unsigned i)
{
    int err = kv_sim_crash(x->cluster->sim, SWARM_COPIES_FIRST + i, KV_SIM_PROCESS_END);

    KVI_ASSERT(err == KV_OK);
    x->drill.machines[i].db = NULL;
}

static void put_ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_cluster *c = user;

    (void)ticket;
    (void)result;
    c->judged[SWARM_COUNT_DRILL_PUTS] += err == KV_OK;
}

static void put_some(swarm_copies *x, kv *db)
{
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE;
    op.w = 1;
    q.call = KV_REQUEST_PUT;
    q.key = swarm_chance(&x->rng, 50)
                ? swarm_key_slice((unsigned)kvt_rng_below(&x->rng, SWARM_KEYS))
                : kvi_slice_of(OF_DRILL, strlen(OF_DRILL));
    q.value = kvi_slice_of(OF_DRILL, strlen(OF_DRILL));
    q.op = &op;
    (void)!kv_submit(db, &q, put_ended, x->cluster, NULL);
}

static void cut_off(swarm_copies *x, bool cut)
{
    for (unsigned i = 0; i <= x->drill.count; i++)
        for (unsigned k = 0; k < x->plan->machines; k++) {
            kv_sim_cut(x->cluster->sim, SWARM_COPIES_FIRST + i, k, cut);
            kv_sim_cut(x->cluster->sim, k, SWARM_COPIES_FIRST + i, cut);
        }
}

/* Makes the backups that are due. Returns true if there are all. */
static bool back_up(swarm_copies *x)
{
    swarm_drill *d = &x->drill;
    bool all = true;

    for (unsigned i = 0; i < d->count; i++) {
        swarm_drill_machine *m = &d->machines[i];

        if (!m->backed_up && kv_sim_now(x->cluster->sim) >= m->backup_at &&
            swarm_copies_back_up(x, i, "drill")) {
            kvt_copy_dir_to(x->cluster->sim, i, "drill", SWARM_COPIES_FIRST + i, KVT_STORE_DIR);
            m->backed_up = true;
        }
        all = all && m->backed_up;
    }
    return all;
}

static void check_cluster(swarm_copies *x)
{
    for (unsigned i = 0; i < x->plan->machines; i++) {
        const kv *db = x->cluster->machines[i].db;

        if (db && kvi_local_is_out(&db->store->node->local))
            oracle_report(x->oracle, "drill: machine %u of the cluster has stopped", i);
    }
}

void swarm_drill_step(swarm_copies *x)
{
    swarm_drill *d = &x->drill;
    uint64_t now = kv_sim_now(x->cluster->sim);
    unsigned any;

    if (!back_up(x))
        return;
    cut_off(x, now < d->apart_until); /* again, because the nemesis repairs all paths */
    for (unsigned i = 0; i <= d->count; i++)
        if (!d->machines[i].db && now >= d->machines[i].open_at)
            open_machine(x, i);
    check_cluster(x);
    if (now < d->put_at)
        return;
    d->put_at = now + swarm_between(&x->rng, 0, 2 * PUT_NS);
    any = (unsigned)kvt_rng_below(&x->rng, d->count + 1);
    if (d->machines[any].db && swarm_chance(&x->rng, 3)) {
        crash(x, any);
        d->machines[any].open_at = now + swarm_between(&x->rng, 0, 3 * SWARM_S);
    } else if (d->machines[any].db) {
        put_some(x, d->machines[any].db);
    }
}

/* Puts a key. Returns false if that fails each time. */
static bool put(swarm_copies *x, kv *db, const char *key)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE;
    for (unsigned i = 0; i < END_TRIES; i++) {
        if (kv_put(db, key, strlen(key), key, strlen(key), &op, NULL) == KV_OK)
            return true;
        kv_sim_run(x->cluster->sim, 2 * SWARM_S);
    }
    return false;
}

static bool has(kv *db, const char *key)
{
    kv_op op = KV_OP_INIT;
    int err;

    op.r = 1;
    err = kv_get(db, key, strlen(key), &op, NULL);
    return err == KV_OK || err == KV_ESIBLINGS;
}

void swarm_drill_end(swarm_copies *x)
{
    swarm_drill *d = &x->drill;
    /* With KV_RESTORED, copies whose seeds lead to the cluster take no clients. */
    unsigned serving = d->count + (d->flag == KV_NEW_CLUSTER || !d->live_seeds);

    d->apart_until = 0;
    for (unsigned i = 0; i <= d->count; i++)
        d->machines[i].backup_at = d->machines[i].open_at = 0;
    d->put_at = UINT64_MAX;
    swarm_drill_step(x);
    for (unsigned i = 0; d->flag != 0 && d->count == x->plan->machines && i < serving; i++)
        if (d->machines[i].db && !put(x, d->machines[i].db, OF_DRILL))
            oracle_report(x->oracle, "drill: its machine %u takes no put: %s", i,
                          kv_error_detail());
    if (!put(x, x->cluster->machines[0].db, OF_CLUSTER))
        oracle_report(x->oracle, "drill: the cluster takes no put: %s", kv_error_detail());
    kv_sim_run(x->cluster->sim, END_NS); /* replicas are compared meanwhile */
    check_cluster(x);
    for (unsigned i = 0; i < x->plan->machines; i++)
        if (has(x->cluster->machines[i].db, OF_DRILL))
            oracle_report(x->oracle, "drill: the cluster has a write of the drill");
    for (unsigned i = 0; i < d->count; i++)
        if (d->machines[i].db && has(d->machines[i].db, OF_CLUSTER))
            oracle_report(x->oracle, "drill: it has a later write of the cluster");
    swarm_copies_deinit(x);
    x->cluster->judged[SWARM_COUNT_DRILLS]++;
}

void swarm_copies_deinit(swarm_copies *x)
{
    for (unsigned i = 0; i <= x->drill.count; i++)
        if (x->drill.machines[i].db)
            crash(x, i);
}
