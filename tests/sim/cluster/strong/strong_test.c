/*
 * Strong keyspaces (KV_STRONG) are linearizable, whatever happens to the cluster: clients read and
 * write a few keys while links break, machines crash, hang, join, leave, move to other addresses
 * and lose a disk, disks fail, clocks are set, and the number of replicas changes. The history of
 * all answers is judged by kv_history_check().
 *
 * It uses the public headers alone, as a host's own test would. SEED= is the first seed, SEEDS= the
 * number of seeds.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/cluster/register_clients.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "support/awaited.h"
#include "support/rng.h"
#include "system/base/base.h"

#define MACHINES 5
#define READER   MACHINES /* in some runs: the machine of a client with KV_ROLE_READER */
#define MS       KVI_MS_NS
#define SECOND   (1000 * MS)
#define WORTH    10u

typedef struct run {
    uint64_t seed;
    kvt_rng rng;
    kv_sim *sim;
    kv *db[MACHINES + 1];
    bool member[MACHINES];  /* belongs to the cluster; may be down */
    bool reopen[MACHINES];  /* its store may be useless until it is reopened */
    bool leaving[MACHINES]; /* kv_leave() has failed, but may still take effect */
    bool begun;             /* the cluster was created */
    bool wiped;             /* a machine has lost its disk; a second one might be too much */
    bool resizes;           /* n changes; it may be 1, so no machine loses its disk */
    kvt_register_clients clients;
} run;

/* The first address of each machine, and the second. */
static const char *const addresses[2 * MACHINES] = {"m0", "m1", "m2", "m3", "m4",
                                                    "n0", "n1", "n2", "n3", "n4"};

static bool chance(run *r, unsigned percent)
{
    return kvt_rng_below(&r->rng, 100) < percent;
}

static unsigned draw(run *r, unsigned n)
{
    return (unsigned)kvt_rng_below(&r->rng, n);
}

/* --- the cluster ------------------------------------------------------------------------------ */

static int start(run *r, unsigned machine)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = KV_STRONG;
    o.listen = "anything";
    o.start = machine == 0 && !r->begun ? KV_CREATE : KV_JOIN;
    o.policy = &policy;
    o.seeds = addresses;
    o.seed_count = 2 * MACHINES;
    return kv_sim_open(r->sim, machine, &o, &r->db[machine]);
}

static void crash(run *r, unsigned machine)
{
    cr_assert_eq(
        kv_sim_crash(r->sim, machine, chance(r, 50) ? KV_SIM_POWER_LOSS : KV_SIM_PROCESS_END),
        KV_OK);
    r->db[machine] = NULL;
}

static void restart_all(run *r)
{
    for (unsigned i = 0; i < MACHINES; i++)
        if (r->member[i] && !r->db[i]) {
            kv_sim_disk_errors(r->sim, i, 0);
            r->reopen[i] = false;
            cr_assert_eq(start(r, i), KV_OK, "seed %llu: machine %u: %s",
                         (unsigned long long)r->seed, i, kv_error_detail());
        }
}

/* --- what happens to it ----------------------------------------------------------------------- */

static void heal(run *r)
{
    kv_sim_heal(r->sim);
    for (unsigned i = 0; i < MACHINES; i++) {
        kv_sim_pause(r->sim, i, 0);
        kv_sim_disk_pause(r->sim, i, 0);
        if (r->reopen[i] && r->db[i])
            crash(r, i);
    }
}

/* A machine that is down gets another address, or a new disk. */
static void change_machine(run *r, unsigned machine)
{
    if (!r->wiped && !r->resizes && chance(r, 30)) {
        cr_assert_eq(kv_sim_wipe(r->sim, machine), KV_OK);
        r->wiped = true;
    } else {
        cr_assert_eq(
            kv_sim_move(r->sim, machine, addresses[machine + (chance(r, 50) ? MACHINES : 0)]),
            KV_OK);
    }
}

/* Waits until the machine has left the cluster. It may join again with an empty disk. */
static void leave(run *r, unsigned machine, uint32_t timeout_ms)
{
    kv_op op = KV_OP_INIT;

    op.timeout_ms = timeout_ms;
    r->leaving[machine] = kv_leave(r->db[machine], &op) != KV_OK;
    if (r->leaving[machine])
        return; /* it may still leave later */
    crash(r, machine);
    cr_assert_eq(kv_sim_wipe(r->sim, machine), KV_OK);
    r->member[machine] = false;
}

static unsigned count_up(const run *r)
{
    unsigned up = 0;

    for (unsigned i = 0; i < MACHINES; i++)
        up += r->db[i] != NULL;
    return up;
}

/* Lists the members that have partitions, as this machine knows them. A machine that has just
 * joined has none yet. Returns their number. */
static unsigned list_owners(const run *r, unsigned machine, uint64_t owners[2 * MACHINES])
{
    kv_member members[2 * MACHINES];
    size_t count = kvt_members(r->db[machine], members, 2 * MACHINES);
    unsigned found = 0;

    for (unsigned i = 0; i < count && i < 2 * MACHINES; i++)
        if (members[i].partitions > 0)
            owners[found++] = members[i].node;
    return found;
}

/* Gives an owner another share of the data, or the keyspace another n, so that partitions move
 * while the clients go on. */
static void reweigh(run *r, unsigned machine)
{
    uint64_t owners[2 * MACHINES];
    unsigned count = list_owners(r, machine, owners);
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_policy policy = KV_POLICY_INIT;
    kv_plan plan = KV_PLAN_INIT;
    kv_op op = KV_OP_INIT;

    if (count == 0)
        return;
    op.timeout_ms = 200;
    if (r->resizes && chance(r, 80)) {
        policy.mode = KV_STRONG;
        policy.n = (uint8_t)(1 + draw(r, MACHINES));
        change.what = KV_RING_POLICY;
        change.space = "";
        change.policy = &policy;
    } else {
        change.what = KV_RING_WEIGHT;
        change.node = owners[draw(r, count)];
        change.weight = (uint16_t)(1 + draw(r, 300));
    }
    plan.changes = &change;
    plan.change_count = 1;
    if (kv_ring_plan(r->db[machine], &plan, &op) == KV_OK)
        (void)!kv_ring_commit(r->db[machine], &plan, &op);
}

static void disturb(run *r)
{
    unsigned a = draw(r, MACHINES), b = draw(r, MACHINES);
    uint64_t owners[2 * MACHINES];

    if (r->db[READER] && chance(r, 10))
        kv_sim_cut(r->sim, a % 2 ? READER : b, a % 2 ? b : READER, 1);
    switch (draw(r, 18)) {
    case 0:
    case 1: /* one direction of a link */
        kv_sim_cut(r->sim, a, b, 1);
        break;
    case 2: /* a machine alone */
        kvt_cut_off(r->sim, a, MACHINES);
        break;
    case 3:
    case 4:
        heal(r);
        break;
    case 5:
    case 6:
        if (r->db[a])
            crash(r, a);
        break;
    case 7:
        kv_sim_pause(r->sim, a, 1);
        break;
    case 8:
        kv_sim_clock_jump(r->sim, a, (int64_t)draw(r, 14400000) - 7200000);
        break;
    case 9:
        r->member[a] = true; /* it joins */
        break;
    case 10:
        if (!r->db[a] && r->member[a])
            change_machine(r, a);
        break;
    case 11:
        /* Three owners are left, so that a lost disk leaves a majority. */
        if (r->db[a] && count_up(r) > 3 && list_owners(r, a, owners) > 3)
            leave(r, a, 500);
        break;
    case 12:
        kv_sim_disk_errors(r->sim, a, 1000);
        r->reopen[a] = true;
        break;
    case 13:
    case 14:
        if (r->db[a])
            reweigh(r, a);
        break;
    default:
        restart_all(r);
        break;
    }
}

/* --- a run ------------------------------------------------------------------------------------ */

static void begin_on(run *r, uint64_t seed, unsigned machines)
{
    memset(r, 0, sizeof *r);
    r->seed = seed;
    kvt_rng_init(&r->rng, seed);
    r->sim = kvt_sim_new(seed, machines, 7);
    kvt_register_clients_init(&r->clients, seed, MACHINES);
    for (unsigned i = 0; i < 3; i++)
        r->member[i] = true;
    restart_all(r);
    r->begun = true;
    kv_sim_run(r->sim, 10 * SECOND);
}

static void begin(run *r, uint64_t seed)
{
    begin_on(r, seed, MACHINES);
}

/* Gives the last client a store that may only read. So replicas complete writes for its gets. */
static void add_reader(run *r)
{
    kv_options o = KV_OPTIONS_INIT;

    o.flags = KV_CLIENT;
    o.listen = r->seed % 2 ? "anything" : NULL;
    o.seeds = addresses;
    o.seed_count = 2 * MACHINES;
    cr_assert_eq(kv_sim_set_role(r->sim, READER, KV_ROLE_READER), KV_OK);
    cr_assert_eq(kv_sim_open(r->sim, READER, &o, &r->db[READER]), KV_OK, "%s", kv_error_detail());
    r->clients.clients[KVT_REGISTER_CLIENTS - 1].machine = READER;
    r->clients.clients[KVT_REGISTER_CLIENTS - 1].only_gets = true;
}

static void end(run *r)
{
    kvt_sim_end(r->sim, r->db, MACHINES + 1);
    kvt_register_clients_deinit(&r->clients);
}

static void check(run *r)
{
    const char *wrong = kvt_register_clients_check(&r->clients);

    cr_assert_null(wrong, "SEED=%llu SEEDS=1: %s", (unsigned long long)r->seed, wrong);
    for (unsigned i = 0; i < MACHINES; i++) {
        kv_statistics stats = KV_STATISTICS_INIT;

        cr_assert(!r->db[i] || (kv_stats(r->db[i], &stats) == KV_OK && stats.received_denied == 0),
                  "SEED=%llu: a store has exceeded its role", (unsigned long long)r->seed);
    }
}

/* Every client gets an answer again once everything is well. */
static void settle(run *r)
{
    uint64_t before;

    heal(r);
    restart_all(r);
    kv_sim_run(r->sim, 20 * SECOND);
    for (unsigned i = 0; i < MACHINES; i++)
        if (r->leaving[i])
            leave(r, i, 60000);
    r->member[0] = r->member[1] = r->member[2] = true;
    restart_all(r);
    kv_sim_run(r->sim, 20 * SECOND);
    before = r->clients.answered;
    for (unsigned i = 0; i < 50; i++) {
        kvt_register_clients_ask(&r->clients, r->db);
        kv_sim_run(r->sim, 20 * MS);
    }
    kv_sim_run(r->sim, 3 * SECOND);
    cr_assert(!kvt_register_clients_busy(&r->clients), "SEED=%llu: a request never ends",
              (unsigned long long)r->seed);
    cr_assert_gt(r->clients.answered, before + 100, "SEED=%llu: only %llu requests were answered",
                 (unsigned long long)r->seed, (unsigned long long)(r->clients.answered - before));
}

static void run_seed(uint64_t seed, bool has_reader, bool resizes)
{
    run r;

    begin_on(&r, seed, MACHINES + has_reader);
    r.resizes = resizes;
    if (has_reader)
        add_reader(&r);
    r.member[3] = true; /* so no machine has all keys */
    restart_all(&r);
    for (unsigned i = 0; i < 400; i++) {
        kvt_register_clients_ask(&r.clients, r.db);
        kv_sim_run(r.sim, (1 + draw(&r, 60)) * MS);
        if (chance(&r, 15))
            disturb(&r);
        if (resizes && i % 25 == 0) { /* a plan needs all members */
            heal(&r);
            restart_all(&r);
        }
        if (resizes && i % 25 == 5 && r.db[0])
            reweigh(&r, 0);
    }
    settle(&r);
    check(&r);
    end(&r);
}

Test(strong, every_history_is_linearizable)
{
    uint64_t first = kvt_env_u64("SEED", 1), count = kvt_seeds(WORTH, KVT_SCALED(20u));

    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed, false, false);
}

Test(strong, also_with_a_client_that_may_only_read)
{
    uint64_t first = kvt_env_u64("SEED", 1), count = kvt_seeds(2 * WORTH, KVT_SCALED(10u));

    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed, true, false);
}

Test(strong, also_while_the_number_of_replicas_changes)
{
    uint64_t first = kvt_env_u64("SEED", 1), count = kvt_seeds(WORTH, KVT_SCALED(10u));

    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed, seed % 4 == 0, true);
}

/* --- single requests -------------------------------------------------------------------------- */

/* Sends a request for "k" to a machine, and returns its result. */
static int result_of(run *r, unsigned machine, uint32_t call, uint8_t condition)
{
    kv_op op = KV_OP_INIT;
    kv_request q = KV_REQUEST_INIT;
    int err = 1;

    op.condition = condition;
    q.call = call;
    q.key = (kv_slice){"k", 1};
    if (call == KV_REQUEST_PUT)
        q.value = q.key;
    q.op = &op;
    cr_assert_eq(kv_submit(r->db[machine], &q, kvt_keep_code, &err, NULL), KV_OK);
    kv_sim_run(r->sim, SECOND);
    return err;
}

Test(strong, a_writer_notices_that_another_has_written_since)
{
    run r;

    begin(&r, 1);
    cr_assert_eq(result_of(&r, 0, KV_REQUEST_PUT, 0), KV_OK);
    cr_assert_eq(result_of(&r, 1, KV_REQUEST_DELETE, 0), KV_OK);
    cr_assert_eq(result_of(&r, 0, KV_REQUEST_PUT, KV_IF_ABSENT), KV_OK);
    cr_assert_eq(result_of(&r, 1, KV_REQUEST_PUT, KV_IF_ABSENT), KV_ECONFLICT);
    end(&r);
}

/* Two machines write at the same time, so their ballots differ. The third one is not suspected
 * yet. */
Test(strong, a_replica_that_hangs_does_not_delay_concurrent_writers)
{
    kv_request q = KV_REQUEST_INIT;
    int err[2];
    run r;

    begin(&r, 1);
    q.call = KV_REQUEST_PUT;
    q.key = q.value = (kv_slice){"k", 1};
    kv_sim_pause(r.sim, 2, 1);
    for (unsigned i = 0; i < 10; i++) {
        for (unsigned k = 0; k < 2; k++) {
            err[k] = 1;
            cr_assert_eq(kv_submit(r.db[k], &q, kvt_keep_code, &err[k], NULL), KV_OK);
        }
        kv_sim_run(r.sim, 100 * MS);
        cr_assert(err[0] == KV_OK && err[1] == KV_OK, "round %u: %d, %d", i, err[0], err[1]);
    }
    kv_sim_pause(r.sim, 2, 0);
    end(&r);
}
