/*
 * Keyspaces of a cluster are dropped while requests use them, members are down or cut off, and the
 * ring changes. Every request ends. Afterwards no node stores anything of a dropped keyspace, and
 * the other keyspaces have lost nothing.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "api/store.h"
#include "sim/scale.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "unit/api/fixture.h"

#define MACHINES 5u /* the last one joins during the run */
#define ROUNDS   4u
#define KEYS     40u
#define MS       KVI_MS_NS

static kv_sim *sim;
static kv *db[MACHINES];
static kvt_rng rng;
static unsigned long long seed;
static unsigned pending;
static uint32_t dropped[ROUNDS];

static unsigned below(unsigned n)
{
    return (unsigned)kvt_rng_below(&rng, n);
}

static void open_machine(unsigned i)
{
    OK(kvt_sim_open(sim, (kvt_setup){.seeds = 3, .creator_asks = true}, i, &db[i]));
}

static kv *space_at(unsigned machine, const char *name, uint8_t mode)
{
    kv_policy policy = KV_POLICY_INIT;
    kv *space;

    policy.mode = mode;
    OK(kv_space(db[machine], name, &policy, &space));
    return space;
}

static void ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    cr_assert(err == KV_OK || err == KV_ENOENT || err == KV_ENOTFOUND || err == KV_ESIBLINGS ||
                  err == KV_EUNCERTAIN || err == KV_EUNAVAILABLE,
              "seed %llu: %s: %s", seed, kv_strerror(err), kv_error_detail());
    pending--;
}

static void submit_some(kv *space)
{
    for (unsigned i = 0; i < KEYS; i++) {
        kv_request q = KV_REQUEST_INIT;
        unsigned key = below(KEYS);

        q.call = i % 4 == 0 ? KV_REQUEST_GET : i % 7 == 0 ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
        q.key = (kv_slice){&key, sizeof key};
        if (q.call == KV_REQUEST_PUT)
            q.value = q.key;
        OK(kv_submit(space, &q, ended, NULL, NULL));
        pending++;
    }
}

static void drop_somewhere(const char *name)
{
    int err = KV_EUNAVAILABLE;
    unsigned tries = 0;

    while (err == KV_EUNAVAILABLE && tries++ < 10)
        err = kv_space_drop(db[below(2)], name);
    cr_assert(err == KV_OK || (err == KV_ENOENT && tries > 1), "seed %llu: %s", seed,
              kv_error_detail());
}

/* Machine 3 misses the drop, and other nodes keep hints for it. */
static void drop_one(unsigned round)
{
    uint8_t mode = below(2) ? KV_STRONG : KV_AP;
    kv *space[2] = {space_at(0, "doomed", mode), space_at(1, "doomed", mode)};
    bool crashes = below(2);
    unsigned key = 0;

    dropped[round] = space[0]->space;
    cr_assert_eq(kv_get(space[0], &key, sizeof key, NULL, NULL), KV_ENOTFOUND, "seed %llu", seed);
    submit_some(space[0]);
    kv_sim_run(sim, 100 * MS);
    if (round == 1)
        open_machine(MACHINES - 1);
    kv_sim_run(sim, below(3000) * MS);
    for (unsigned i = 0; i < MACHINES; i++)
        kv_sim_cut(sim, i, 3, i != 3);
    submit_some(space[1]);
    kv_sim_run(sim, below(2000) * MS);
    submit_some(space[0]);
    submit_some(space[1]);
    drop_somewhere("doomed");
    if (crashes) {
        OK(kv_sim_crash(sim, 3, KV_SIM_POWER_LOSS));
        open_machine(3);
    }
    kv_sim_heal(sim);
    kv_sim_run(sim, 10000 * MS);
    cr_assert_eq(pending, 0, "seed %llu: requests have not ended", seed);
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(kv_put(space[i], "k", 1, "", 0, NULL, NULL), KV_ENOENT);
        cr_assert_eq(kv_get(space[i], "k", 1, NULL, NULL), KV_ENOENT);
        OK(kv_close(space[i]));
    }
}

static void check_nothing_is_left(unsigned machine, uint32_t id)
{
    uint8_t from[KVI_KEYSPACE_PREFIX_MAX], to[KVI_KEYSPACE_PREFIX_MAX];
    const kvi_lsm_bounds b = {{from, kvi_keyspace_put_prefix(from, id)},
                              {to, kvi_keyspace_put_prefix(to, id + 1)}};
    kvi_lsm_iter *it;
    kvi_lsm_entry e;

    OK(kvi_lsm_iter_open(db[machine]->store->lsm, &b, KVI_LSM_SEQ_LATEST, &it));
    cr_assert_eq(kvi_lsm_iter_next(it, &e), KV_ENOTFOUND,
                 "seed %llu: machine %u has keys of a dropped keyspace", seed, machine);
    kvi_lsm_iter_close(it);
}

static void check_machine(unsigned machine)
{
    kv_op all = KV_OP_INIT;
    size_t count = 0;

    for (unsigned round = 0; round < ROUNDS; round++)
        check_nothing_is_left(machine, dropped[round]);
    cr_assert_eq(kvt_stats(db[machine]).hints, 0, "seed %llu: machine %u has hints left", seed,
                 machine);
    OK(kv_spaces(db[machine], NULL, &count));
    cr_assert_eq(count, ROUNDS);
    all.r = KV_ALL;
    for (unsigned round = 0; round < ROUNDS; round++) {
        char name[] = {(char)('a' + round), 0};
        kv *kept = space_at(machine, name, KV_AP);

        for (unsigned key = machine; key < KEYS; key += MACHINES)
            OK(kv_get(kept, &key, sizeof key, &all, NULL));
        OK(kv_close(kept));
    }
}

static void run(void)
{
    kvt_rng_init(&rng, seed);
    sim = kvt_sim_new(seed, MACHINES, 7);
    for (unsigned i = 0; i < MACHINES - 1; i++)
        open_machine(i);
    kv_sim_run(sim, 10000 * MS);
    for (unsigned round = 0; round < ROUNDS; round++) {
        char name[] = {(char)('a' + round), 0};
        kv *kept = space_at(0, name, KV_AP); /* its id is between those of dropped ones */

        for (unsigned key = 0; key < KEYS; key++)
            OK(kv_put(kept, &key, sizeof key, "kept", 4, NULL, NULL));
        OK(kv_close(kept));
        drop_one(round);
    }
    kv_sim_run(sim, 60000 * MS);
    for (unsigned i = 0; i < MACHINES; i++)
        check_machine(i);
    kvt_sim_end(sim, db, MACHINES);
}

Test(drop, leaves_nothing_behind_and_harms_no_other_keyspace, .timeout = 300)
{
    uint64_t first = kvt_env_u64("SEED", 1), count = kvt_seeds(20, KVT_SCALED(20));

    for (seed = first; seed < first + count; seed++)
        run();
}
