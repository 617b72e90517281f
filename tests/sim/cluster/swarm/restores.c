/*
 * Restores the whole cluster of the swarm while two clients (KV_CLIENT) keep running; see
 * copies.h. The nodes return at the same addresses or at others.
 *
 * After the backups the cluster goes on: nodes restart, a keyspace is created, and a client renews
 * a lock many times. The restore loses all of that, and these properties must hold:
 *
 *   lost     No write succeeds with the context of a lost write, also if it waits for the nodes.
 *   again    No later write returns the context of a lost one.
 *   space    A write to the lost keyspace arrives in no other one.
 *   live     The clients go on working.
 *   linearizable
 *            The history of the registers is linearizable. A node writes each of them after the
 *            restore, so the history needs no entry for the restore itself.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/cluster/copied_dirs.h"
#include "sim/cluster/register_clients.h"
#include "sim/cluster/swarm/copies.h"
#include "sim/cluster/swarm/keys.h"
#include "system/base/check.h"

#define CLIENTS  2u
#define RENEWALS 2001u /* more ballots than a restored node skips; odd, so the lock is last */
#define TRIES    20u
#define SPACE    "restored"
#define BACKUP   "restore"

typedef struct restore {
    swarm_copies *x;
    swarm_cluster *cluster;
    bool moves;
    kv *clients[CLIENTS];
    kv *spaces[CLIENTS + 1]; /* SPACE at each client, and at machine 0 */
    kv *late;                /* at the first client: the keyspace that no backup has */
    kvt_register_clients registers;
    kv_result lock;          /* the last renewal before the restore */
    uint64_t lost[RENEWALS]; /* hashes of the contexts of the renewals */
    unsigned lost_count;
    bool renewing;
} restore;

/* Reports a call that has failed. Returns true if it has not. */
static bool works(restore *r, int err, const char *what)
{
    if (err)
        oracle_report(r->x->oracle, "restore: live: %s: %s: %s", what, kv_strerror(err),
                      kv_error_detail());
    return err == KV_OK;
}

static int open_space(restore *r, kv *db, const char *name, bool strong, kv **out)
{
    kv_policy policy = KV_POLICY_INIT;
    int err = KV_EUNAVAILABLE;

    policy.mode = strong ? KV_STRONG : policy.mode;
    policy.n = (uint8_t)r->x->plan->n;
    for (unsigned i = 0; err == KV_EUNAVAILABLE && i < TRIES; i++) {
        kv_sim_run(r->cluster->sim, i * 100 * SWARM_MS);
        err = kv_space(db, name, &policy, out);
    }
    if (err)
        *out = NULL;
    return err;
}

static void close_handle(kv **handle)
{
    if (*handle && kv_close(*handle))
        KVI_ASSERT(false);
    *handle = NULL;
}

/* Opens a store whose seeds are the addresses of the nodes, before and after the restore. */
static int open_store(restore *r, unsigned machine, uint32_t flags, kv **out)
{
    char moved[SWARM_MACHINES_MAX][16];
    const char *seeds[2 * SWARM_MACHINES_MAX];
    kv_options o = KV_OPTIONS_INIT;

    for (unsigned i = 0; i < r->x->plan->machines; i++) {
        (void)snprintf(moved[i], sizeof moved[i], "moved%u", i);
        seeds[o.seed_count++] = r->cluster->machines[i].address;
        if (r->moves && flags == KV_CLIENT)
            seeds[o.seed_count++] = moved[i];
    }
    o.seeds = seeds;
    o.listen = "anything";
    o.flags = flags;
    swarm_keys_set(r->cluster->sim, machine, &o);
    return kv_sim_open(r->cluster->sim, machine, &o, out);
}

/* Lets the clients of the registers ask, and waits for their answers. */
static void ask(restore *r, unsigned rounds)
{
    for (unsigned i = 0; i < rounds; i++) {
        kvt_register_clients_ask(&r->registers, r->spaces);
        kv_sim_run(r->cluster->sim, swarm_between(&r->x->rng, 1, 40) * SWARM_MS);
    }
    while (kvt_register_clients_busy(&r->registers))
        kv_sim_run(r->cluster->sim, 20 * SWARM_MS);
}

/* Puts until that succeeds. history: records each attempt. */
static int put(restore *r, kv *space, const char *key, kv_history *history, kv_result *result)
{
    kv_request q = KV_REQUEST_INIT;
    int err = KV_EUNAVAILABLE;

    q.call = KV_REQUEST_PUT;
    q.key = q.value = kvi_slice_of(key, strlen(key));
    for (unsigned i = 0; err && i < TRIES; i++) {
        uint64_t operation = 0;

        kv_sim_run(r->cluster->sim, i * 100 * SWARM_MS);
        if (history && kv_history_begin(history, &q, 0, &operation))
            KVI_ASSERT(false);
        err = kv_put(space, key, q.key.len, key, q.value.len, NULL, result);
        if (history && kv_history_end(history, operation, err, result, 0))
            KVI_ASSERT(false);
    }
    return err;
}

/* --- before the restore ----------------------------------------------------------------------- */

static bool begin(restore *r)
{
    bool good = true;

    for (unsigned i = 0; good && i < CLIENTS; i++)
        good =
            works(r, kv_sim_wipe(r->cluster->sim, SWARM_COPIES_FIRST + i), "wipe") &&
            works(r, open_store(r, SWARM_COPIES_FIRST + i, KV_CLIENT, &r->clients[i]), "a client");
    for (unsigned i = 0; good && i <= CLIENTS; i++)
        good = works(r,
                     open_space(r, i < CLIENTS ? r->clients[i] : r->cluster->machines[0].db, SPACE,
                                true, &r->spaces[i]),
                     "the keyspace");
    for (unsigned i = 0; good && i < r->x->plan->machines; i++) {
        ask(r, 4);
        good = swarm_copies_back_up(r->x, i, BACKUP);
    }
    return good;
}

/* Does what the restore will lose. */
static bool go_on(restore *r)
{
    kvt_rng *rng = &r->x->rng;
    unsigned renewals = swarm_chance(rng, 70) ? RENEWALS : 1;
    bool good = true;

    for (uint64_t i = swarm_between(rng, 0, 1) * 8; good && i > 0; i--) {
        unsigned machine = (unsigned)swarm_between(rng, 1, r->x->plan->machines - 1);

        swarm_cluster_kill(r->cluster, machine, true);
        good = swarm_cluster_open(r->cluster, machine);
        kv_sim_run(r->cluster->sim, 2 * SWARM_S);
    }
    if (good && swarm_chance(rng, 50))
        good = works(r, open_space(r, r->clients[0], "late", false, &r->late), "a later keyspace");
    good = good && swarm_policies_change(r->x->policies, 0);
    ask(r, 20);
    while (good && r->lost_count < renewals) {
        /* Two keys, because the renewal after the restore raises the ballots of the lock. */
        const char *key = r->lost_count % 2 == 0 ? "lock" : "again";

        good = works(r, put(r, r->spaces[0], key, NULL, &r->lock), "the lock");
        r->lost[r->lost_count++] = kvi_hash64(r->lock.context.data, r->lock.context.len, 0);
    }
    return good;
}

/* --- the restore ------------------------------------------------------------------------------ */

static void renewed(void *user, uint64_t ticket, int err, const kv_result *result)
{
    restore *r = user;

    (void)ticket;
    (void)result;
    r->renewing = false;
    if (err == KV_OK)
        oracle_report(r->x->oracle, "restore: lost: a lock that no backup has was renewed");
    r->cluster->judged[SWARM_COUNT_LOST_CONTEXTS]++;
}

static void begin_renewal(restore *r)
{
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    op.context = r->lock.context;
    op.timeout_ms = 20000;
    q.call = KV_REQUEST_PUT;
    q.key = q.value = kvi_slice_of("lock", 4);
    q.op = &op;
    r->renewing = works(r, kv_submit(r->spaces[0], &q, renewed, r, NULL), "a renewal");
}

static bool restore_all(restore *r)
{
    swarm_cluster *c = r->cluster;
    bool early = swarm_chance(&r->x->rng, 50), good = true;

    close_handle(&r->spaces[CLIENTS]);
    for (unsigned i = 0; i < c->plan->machines; i++) {
        char address[16];

        swarm_cluster_kill(c, i, false);
        kvt_copy_dir(c->sim, i, BACKUP, KVT_STORE_DIR);
        (void)snprintf(address, sizeof address, "moved%u", i);
        good = good && (!r->moves || swarm_cluster_rename(c, i, address));
    }
    if (early)
        begin_renewal(r);
    for (unsigned i = 0; good && i < c->plan->machines; i++) {
        good = works(r, open_store(r, i, KV_RESTORED, &c->machines[i].db), "a backup");
        kv_sim_run(c->sim, swarm_between(&r->x->rng, 0, 200) * SWARM_MS);
    }
    if (!early)
        begin_renewal(r);
    while (r->renewing)
        kv_sim_run(c->sim, 100 * SWARM_MS);
    c->judged[SWARM_COUNT_RESTORES]++;
    return good;
}

/* --- after the restore ------------------------------------------------------------------------ */

static void check_contexts(restore *r)
{
    kv_result result = KV_RESULT_INIT;

    for (unsigned i = 0; i < 20 && works(r, put(r, r->spaces[0], "again", NULL, &result), "a lock");
         i++)
        for (unsigned k = 0; k < r->lost_count; k++)
            if (r->lost[k] == kvi_hash64(result.context.data, result.context.len, 0))
                oracle_report(r->x->oracle,
                              "restore: again: a write has the context of a lost one");
    kv_result_free(&result);
}

static void check_late_space(restore *r)
{
    kv *other;

    if (!r->late ||
        !works(r, open_space(r, r->cluster->machines[0].db, "other", false, &other), "a keyspace"))
        return;
    kv_sim_run(r->cluster->sim, 2 * SWARM_S);
    (void)!kv_put(r->late, "late", 4, "", 0, NULL, NULL);
    if (kv_get(other, "late", 4, NULL, NULL) == KV_OK)
        oracle_report(r->x->oracle, "restore: space: a put has gone to another keyspace");
    close_handle(&other);
    r->cluster->judged[SWARM_COUNT_LOST_SPACES]++;
}

static void judge(restore *r)
{
    kv_result result = KV_RESULT_INIT;
    bool good =
        works(r, open_space(r, r->cluster->machines[0].db, SPACE, true, &r->spaces[CLIENTS]),
              "the keyspace at a node");
    const char *wrong;

    for (unsigned i = 0; good && i < KVT_REGISTER_KEYS; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%u", i);
        good = works(r, put(r, r->spaces[CLIENTS], key, r->registers.history, &result), "a node");
    }
    kv_result_free(&result);
    if (!good)
        return;
    kv_sim_run(r->cluster->sim, swarm_between(&r->x->rng, 0, 10) * SWARM_S);
    check_contexts(r);
    check_late_space(r);
    ask(r, 30);
    (void)works(r, put(r, r->clients[1], SWARM_GUEST_KEY "after", NULL, NULL), "the other client");
    wrong = kvt_register_clients_check(&r->registers);
    if (wrong)
        oracle_report(r->x->oracle, "restore: linearizable: %s", wrong);
}

void swarm_copies_restore(swarm_copies *x)
{
    restore *r;

    if (!x->plan->copies || x->oracle->violations > 0)
        return;
    r = calloc(1, sizeof *r);
    KVI_ASSERT(r);
    x->restores = true;
    r->x = x;
    r->cluster = x->cluster;
    r->moves = swarm_chance(&x->rng, 40);
    r->lock = (kv_result)KV_RESULT_INIT;
    kvt_register_clients_init(&r->registers, x->plan->seed, CLIENTS + 1);
    if (begin(r) && go_on(r) && restore_all(r))
        judge(r);
    else if (x->oracle->violations == 0)
        oracle_report(x->oracle, "restore: %s", x->cluster->why);
    kv_result_free(&r->lock);
    close_handle(&r->late);
    for (unsigned i = 0; i <= CLIENTS; i++)
        close_handle(&r->spaces[i]);
    for (unsigned i = 0; i < CLIENTS; i++)
        close_handle(&r->clients[i]);
    kvt_register_clients_deinit(&r->registers);
    free(r);
}
