/*
 * How many round trips requests to a strong keyspace take, measured by their duration. If a replica
 * is slow, the others are asked. Writes that wait for another one of the same key are answered
 * together with it, if they lose to it, or if it replaces them. So are additions.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>

#include "sim/scale.h"
#include "sim/sim_cluster.h"
#include "support/awaited.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"

#define MACHINES    3
#define CLIENTS_MAX 2 /* stores with KV_CLIENT, which a test opens itself */
#define MS          KVI_MS_NS

static kv_sim *sim;
static kv *db[MACHINES + CLIENTS_MAX];

static void begin_with_seed(uint64_t seed)
{
    const kv_policy policy = {.size = sizeof policy, .mode = KV_STRONG};
    const kvt_setup setup = {.seeds = MACHINES, .creator_asks = true, .options.policy = &policy};

    sim = kvt_sim_new(seed, MACHINES + CLIENTS_MAX, 7);
    kvt_sim_form(sim, setup, db, MACHINES, 10000 * MS);
}

static void begin(void)
{
    begin_with_seed(1);
}

static void end(void)
{
    kvt_sim_end(sim, db, MACHINES);
}

/* Sends a request to machine 0, and returns how long it takes until it has succeeded. */
static uint64_t time_of(uint8_t call, const char *key)
{
    kv_request q = KV_REQUEST_INIT;
    uint64_t begun = kv_sim_now(sim);
    int err = 1;

    q.call = call;
    q.key = (kv_slice){key, strlen(key)};
    if (call == KV_REQUEST_PUT)
        q.value = q.key;
    cr_assert_eq(kv_submit(db[0], &q, kvt_keep_code, &err, NULL), KV_OK);
    while (err == 1)
        kv_sim_run(sim, MS);
    cr_assert_eq(err, KV_OK, "%s of %s: %d", call == KV_REQUEST_PUT ? "a put" : "a get", key, err);
    return kv_sim_now(sim) - begun;
}

Test(strong_rounds, a_paused_replica_delays_requests_by_milliseconds, .init = begin, .fini = end)
{
    static const char *const keys[] = {"a", "b", "c", "d", "e", "f", "g", "h"};

    (void)time_of(KV_REQUEST_PUT, "first"); /* waits until the cluster has formed */
    for (unsigned paused = 1; paused < MACHINES; paused++) {
        kv_sim_pause(sim, paused, 1);
        for (unsigned i = 0; i < sizeof keys / sizeof *keys; i++) {
            cr_assert_lt(time_of(KV_REQUEST_PUT, keys[i]), 100 * MS, "put %s", keys[i]);
            cr_assert_lt(time_of(KV_REQUEST_GET, keys[i]), 100 * MS, "get %s", keys[i]);
        }
        kv_sim_pause(sim, paused, 0);
        kv_sim_run(sim, 10000 * MS);
    }
}

/* The remembered promise is refused, and the two rounds of a first write follow without a pause.
 * With the disk's time, that is 160 to 180 % of a first write. A pause adds about 50 points. */
Test(strong_rounds, nodes_that_write_in_turn_do_not_pause, .fini = end)
{
    kv_sim_network near = KV_SIM_NETWORK_INIT;

    begin_with_seed(kvt_env_u64("SEED", 1));
    near.delay_min_ns = near.delay_max_ns = MS / 5;
    cr_assert_eq(kv_sim_set_network(sim, &near), KV_OK);
    (void)time_of(KV_REQUEST_PUT, "first"); /* waits until the cluster has formed */
    for (unsigned pause_ms = 0; pause_ms <= 20; pause_ms += 20) {
        uint64_t spent_ns[2] = {0, 0}; /* for new keys, and for one key */

        for (unsigned i = 0; i < 200; i++) {
            unsigned key = i < 100 ? 1 + i + 100 * pause_ms : 0;
            uint64_t begun = kv_sim_now(sim);

            cr_assert_eq(kv_add(db[i % MACHINES], &key, sizeof key, 1, NULL, NULL), KV_OK);
            spent_ns[key == 0] += kv_sim_now(sim) - begun;
            kv_sim_run(sim, pause_ms * MS);
        }
        cr_assert_leq(spent_ns[1], 2 * spent_ns[0], "%u %% of the time of a first write",
                      (unsigned)(100 * spent_ns[1] / spent_ns[0]));
    }
}

Test(strong_rounds, the_losers_of_a_race_need_no_round_of_their_own, .init = begin, .fini = end)
{
    enum { CLIENTS = 40 };
    int err[CLIENTS];
    kv_op op = KV_OP_INIT;
    kv_request q = KV_REQUEST_INIT;
    uint64_t one;
    unsigned won = 0;

    (void)time_of(KV_REQUEST_PUT, "first"); /* waits until the cluster has formed */
    one = time_of(KV_REQUEST_PUT, "second");
    op.condition = KV_IF_ABSENT;
    q.call = KV_REQUEST_PUT;
    q.key = q.value = (kv_slice){"k", 1};
    q.op = &op;
    for (unsigned i = 0; i < CLIENTS; i++) {
        err[i] = 1;
        cr_assert_eq(kv_submit(db[0], &q, kvt_keep_code, &err[i], NULL), KV_OK);
    }
    kv_sim_run(sim, CLIENTS / 4 * one);
    for (unsigned i = 0; i < CLIENTS; i++) {
        cr_assert(err[i] == KV_OK || err[i] == KV_ECONFLICT, "client %u: %d", i, err[i]);
        won += err[i] == KV_OK;
    }
    cr_assert_eq(won, 1, "%u clients have created the key", won);
}

static void add_success(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)ticket;
    cr_assert_eq(err, KV_OK, "%d", err);
    cr_assert_geq(result->acks, 2);
    cr_assert_eq(result->durability, KV_DISK);
    ++*(unsigned *)user;
}

Test(strong_rounds, puts_that_wait_share_a_round, .init = begin, .fini = end)
{
    enum { PUTS = 40 };
    kv_request q = KV_REQUEST_INIT;
    kv_result r = KV_RESULT_INIT;
    unsigned done = 0;
    uint64_t one;

    (void)time_of(KV_REQUEST_PUT, "first"); /* waits until the cluster has formed */
    one = time_of(KV_REQUEST_PUT, "second");
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){"k", 1};
    for (unsigned i = 0; i < PUTS; i++) {
        const char value = (char)('0' + i);

        q.value = (kv_slice){&value, 1};
        cr_assert_eq(kv_submit(db[0], &q, add_success, &done, NULL), KV_OK);
    }
    kv_sim_run(sim, PUTS / 4 * one);
    cr_assert_eq(done, PUTS, "only %u puts have ended", done);
    cr_assert_eq(kv_get(db[1], "k", 1, NULL, &r), KV_OK);
    cr_assert_eq(*(const char *)r.values[0].data, '0' + PUTS - 1, "the last put wins");
    kv_result_free(&r);
}

static void keep_context(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kv_slice *context = user;

    (void)ticket;
    cr_assert_eq(err, KV_OK, "%d", err);
    cr_assert_leq(result->context.len, context->len);
    memcpy((void *)(uintptr_t)context->data, result->context.data, result->context.len);
    context->len = result->context.len;
}

Test(strong_rounds, the_context_of_a_replaced_put_names_no_version, .init = begin, .fini = end)
{
    enum { PUTS = 4 };
    char bytes[PUTS][256];
    kv_slice contexts[PUTS];
    kv_request q = KV_REQUEST_INIT;
    unsigned succeeded = 0;

    q.call = KV_REQUEST_PUT;
    q.key = q.value = (kv_slice){"k", 1};
    for (unsigned i = 0; i < PUTS; i++) {
        contexts[i] = (kv_slice){bytes[i], sizeof bytes[i]};
        cr_assert_eq(kv_submit(db[0], &q, keep_context, &contexts[i], NULL), KV_OK);
    }
    kv_sim_run(sim, 5000 * MS);
    for (unsigned i = 0; i < PUTS; i++) {
        kv_op op = KV_OP_INIT;

        for (unsigned k = 0; k < i; k++) /* kv_history_check() tells writes apart by them */
            cr_assert(contexts[i].len != contexts[k].len ||
                          memcmp(bytes[i], bytes[k], contexts[i].len) != 0,
                      "the puts %u and %u have the same context", k, i);
        op.context = contexts[i];
        succeeded += kv_put(db[0], "k", 1, "new", 3, &op, NULL) == KV_OK;
        cr_assert_eq(succeeded, i + 1 == PUTS, "the context of put %u", i);
    }
}

/* A client that adds 1 to a counter again and again, until `stop`. */
typedef struct adder {
    kv *db;
    uint64_t value; /* that is being put; 0: it gets the current one */
    unsigned added;
    bool stop;
} adder;

static void go_on(void *user, uint64_t ticket, int err, const kv_result *result)
{
    adder *a = user;
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    (void)ticket;
    cr_assert(err == KV_OK || err == KV_ENOTFOUND || err == KV_ECONFLICT, "%d", err);
    a->added += a->value > 0 && err == KV_OK;
    if (a->stop)
        return;
    q.key = (kv_slice){"counter", 7};
    q.op = &op;
    q.call = KV_REQUEST_GET;
    if (a->value > 0) {
        a->value = 0;
    } else {
        if (err == KV_OK)
            memcpy(&a->value, result->values[0].data, sizeof a->value);
        a->value++;
        q.call = KV_REQUEST_PUT;
        q.value = (kv_slice){&a->value, sizeof a->value};
        op.context = result->context;
    }
    cr_assert_eq(kv_submit(a->db, &q, go_on, a, NULL), KV_OK);
}

Test(strong_rounds, a_node_that_keeps_writing_a_key_starves_no_other, .init = begin, .fini = end)
{
    enum { CLIENTS = 18 };
    adder clients[CLIENTS];
    kv_request q = KV_REQUEST_INIT;

    (void)time_of(KV_REQUEST_PUT, "first"); /* waits until the cluster has formed */
    q.call = KV_REQUEST_GET;
    q.key = (kv_slice){"counter", 7};
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = (adder){.db = db[i % MACHINES], .value = 1};
        cr_assert_eq(kv_submit(clients[i].db, &q, go_on, &clients[i], NULL), KV_OK);
    }
    kv_sim_run(sim, 12000 * MS); /* more than the timeout of a request */
    for (unsigned i = 0; i < CLIENTS; i++)
        clients[i].stop = true;
    kv_sim_run(sim, 6000 * MS);
    for (unsigned node = 0; node < MACHINES; node++) {
        unsigned added = 0;

        for (unsigned i = node; i < CLIENTS; i += MACHINES)
            added += clients[i].added;
        cr_assert_gt(added, 20, "the clients of node %u have added %u", node, added);
    }
}

static void open_client(unsigned machine)
{
    OK(kvt_sim_open(sim, (kvt_setup){.options.flags = KV_CLIENT}, machine, &db[machine]));
}

/* The first client tries to take a lock that is held, again and again, until *user is set. */
static void try_lock(void *user, uint64_t ticket, int err, const kv_result *result)
{
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    (void)ticket;
    (void)result;
    cr_assert(err == KV_ECONFLICT || err == KV_EBUSY, "%d", err);
    if (*(const bool *)user)
        return;
    op.condition = KV_IF_ABSENT;
    q.call = KV_REQUEST_PUT;
    q.key = q.value = (kv_slice){"k", 1};
    q.op = &op;
    cr_assert_eq(kv_submit(db[MACHINES], &q, try_lock, user, NULL), KV_OK);
}

/* Each attempt gets promises, and proposes nothing. So it tells an interrupted write no outcome. */
static void put_beside_failing_conditions(void)
{
    enum { PUTS = 20 };
    const kvi_sim_link_shape far = {.far_ns = 80 * MS};
    int codes[PUTS];
    unsigned stored = 0;
    bool stop = false;

    (void)time_of(KV_REQUEST_PUT, "k");
    cr_assert_eq(kvi_sim_links_shape(&sim->net.links, &far), KV_OK);
    for (unsigned i = 0; i < CLIENTS_MAX; i++)
        open_client(MACHINES + i);
    kv_sim_run(sim, 20000 * MS);
    try_lock(&stop, 0, KV_ECONFLICT, NULL);
    for (unsigned i = 0; i < PUTS; i++) {
        kv_request q = KV_REQUEST_INIT;

        q.call = KV_REQUEST_PUT;
        q.key = q.value = (kv_slice){"k", 1};
        cr_assert_eq(kv_submit(db[MACHINES + 1], &q, kvt_keep_code, &codes[i], NULL), KV_OK);
        kv_sim_run(sim, 9000 * MS + i * far.far_ns / 5);
    }
    stop = true;
    kv_sim_run(sim, 6000 * MS);
    for (unsigned i = 0; i < PUTS; i++) {
        cr_assert_neq(codes[i], KV_EUNCERTAIN, "put %u does not learn its outcome", i);
        stored += codes[i] == KV_OK;
    }
    cr_assert_gt(stored, PUTS / 2);
    for (unsigned i = 0; i < CLIENTS_MAX; i++)
        cr_assert_eq(kv_close(db[MACHINES + i]), KV_OK);
}

/* Only about half of the seeds need the guard. */
Test(strong_rounds, distant_conditions_that_fail_starve_no_write)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        begin_with_seed(seed);
        put_beside_failing_conditions();
        end();
    }
}

static void count_to_client(void *user, unsigned from, unsigned to, kvi_slice envelope)
{
    (void)from;
    *(size_t *)user += to == MACHINES ? envelope.len : 0;
}

/* Interrupted writers read, too. In a crowd, values for all of them would fill narrow links. */
Test(strong_rounds, a_write_that_only_reads_fetches_no_value, .init = begin, .fini = end)
{
    static const char value[50000];
    kv_op op = KV_OP_INIT;
    size_t received = 0;

    open_client(MACHINES);
    cr_assert_eq(kv_put(db[MACHINES], "k", 1, value, sizeof value, NULL, NULL), KV_OK);
    kv_sim_run(sim, 100 * MS);
    kvi_sim_net_tap(&sim->net, count_to_client, &received);
    op.condition = KV_IF_ABSENT;
    cr_assert_eq(kv_put(db[MACHINES], "k", 1, "v", 1, &op, NULL), KV_ECONFLICT);
    kvi_sim_net_tap(&sim->net, NULL, NULL);
    cr_assert_gt(received, 0);
    cr_assert_lt(received, sizeof value, "the writer has received %zu bytes", received);
    cr_assert_eq(kv_close(db[MACHINES]), KV_OK);
}

/* --- additions -------------------------------------------------------------------------------- */

#define IN_FLIGHT 64u
#define ADDITIONS 3200u

/* Hosts that each keep IN_FLIGHT additions of 1 in progress. */
typedef struct counting {
    unsigned sent, done;
    bool returned[ADDITIONS + 1]; /* by sum */
} counting;

typedef struct host {
    counting *all;
    kv *db;
} host;

static void add_next(host *a);

static void keep_sum(void *user, uint64_t ticket, int err, const kv_result *result)
{
    host *a = user;

    (void)ticket;
    cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
    cr_assert(result->sum >= 1 && result->sum <= ADDITIONS && !a->all->returned[result->sum],
              "the sum %lld is wrong, or was returned before", (long long)result->sum);
    cr_assert(result->acks >= 2 && result->durability == KV_DISK);
    a->all->returned[result->sum] = true;
    a->all->done++;
    add_next(a);
}

static void add_next(host *a)
{
    kv_request q = KV_REQUEST_INIT;

    if (a->all->sent == ADDITIONS)
        return;
    a->all->sent++;
    q.call = KV_REQUEST_ADD;
    q.key = (kv_slice){"n", 1};
    q.delta = 1;
    cr_assert_eq(kv_submit(a->db, &q, keep_sum, a, NULL), KV_OK);
}

/* Returns the time of ADDITIONS at these stores, in rounds. A round is the time of a put that has
 * the promise of the last one. */
static uint64_t rounds_of_additions(kv **stores, unsigned count)
{
    enum { PUTS = 20 };
    counting all = {0};
    host hosts[MACHINES];
    kv_result r = KV_RESULT_INIT;
    uint64_t begun, round_ns;

    cr_assert_eq(kv_put(stores[0], "k", 1, "", 0, NULL, NULL), KV_OK, "%s", kv_error_detail());
    begun = kv_sim_now(sim);
    for (unsigned i = 0; i < PUTS; i++)
        cr_assert_eq(kv_put(stores[0], "k", 1, "", 0, NULL, NULL), KV_OK);
    round_ns = (kv_sim_now(sim) - begun) / PUTS;
    begun = kv_sim_now(sim);
    for (unsigned i = 0; i < count * IN_FLIGHT; i++) {
        hosts[i % count] = (host){&all, stores[i % count]};
        add_next(&hosts[i % count]);
    }
    while (all.done < ADDITIONS)
        kv_sim_run(sim, round_ns / 4);
    begun = kv_sim_now(sim) - begun;
    cr_assert_eq(kv_add(db[1], "n", 1, 0, NULL, &r), KV_OK);
    cr_assert_eq(r.sum, ADDITIONS);
    kv_result_free(&r);
    fprintf(stderr, "%u additions at %u stores: %llu rounds of %llu us\n", ADDITIONS, count,
            (unsigned long long)(begun / round_ns), (unsigned long long)(round_ns / 1000));
    return begun / round_ns;
}

/* At a round of 1 ms, 20,000 additions a second are 20 in a round. */
Test(strong_rounds, additions_that_wait_share_a_round, .init = begin, .fini = end)
{
    cr_assert_leq(rounds_of_additions(db, 1), ADDITIONS / 48);
}

Test(strong_rounds, additions_of_competing_nodes_share_rounds, .init = begin, .fini = end)
{
    cr_assert_leq(rounds_of_additions(db, MACHINES), ADDITIONS / 8);
}

static kv *open_in_role(unsigned machine, uint8_t role)
{
    OK(kv_sim_set_role(sim, machine, role));
    open_client(machine);
    kv_sim_run(sim, 2000 * MS);
    return db[machine];
}

Test(strong_rounds, a_client_adds_unless_it_may_only_read, .init = begin, .fini = end)
{
    kv *writer = open_in_role(MACHINES, KV_ROLE_WRITER);
    kv *reader = open_in_role(MACHINES + 1, KV_ROLE_READER);
    kv_result r = KV_RESULT_INIT;

    cr_assert_leq(rounds_of_additions(&writer, 1), ADDITIONS / 48);
    cr_assert_eq(kv_add(reader, "n", 1, 1, NULL, &r), KV_EACCES, "%s", kv_error_detail());
    cr_assert_eq(kv_get(reader, "n", 1, NULL, &r), KV_OK);
    cr_assert(r.values[0].len == 4 && memcmp(r.values[0].data, "3200", 4) == 0);
    kv_result_free(&r);
    cr_assert_eq(kv_close(writer), KV_OK);
    cr_assert_eq(kv_close(reader), KV_OK);
}
