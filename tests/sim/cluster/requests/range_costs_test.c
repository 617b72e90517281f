/*
 * What the iterators and range deletes of a hash tag cost in a cluster: the entries that replicas
 * visit, round trips, and bytes.
 */
#include <criterion/criterion.h>
#include <kv_sim.h>
#include <stdio.h>

#include "api/store.h"
#include "cluster/node/impl.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define MACHINES_MAX 7u
#define LONG         2500u /* keys; a survey puts two marks among as many tombstones */
#define LARGE        60000u
#define NO_VALUE     SIZE_MAX

static kv_sim *sim;
static kv *db[MACHINES_MAX];
static unsigned machines, origin; /* the last machine is a client, and the origin at first */
static unsigned pending, failed;

static void begin(unsigned nodes, uint8_t mode)
{
    static const char *const seeds[] = {"m0"};
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = mode;
    machines = nodes + 1;
    origin = nodes;
    sim = kvt_sim_new(1, machines, 7);
    for (unsigned i = 0; i < machines; i++) {
        kv_options o = KV_OPTIONS_INIT;

        o.listen = "anything";
        o.memory = 64 << 20;
        o.start = i == 0 ? KV_CREATE : KV_JOIN;
        o.policy = i == 0 ? &policy : NULL;
        o.flags = i == nodes ? KV_CLIENT : 0;
        o.seeds = seeds;
        o.seed_count = 1;
        OK(kv_sim_open(sim, i, &o, &db[i]));
    }
    kv_sim_run(sim, 10 * KVI_SECOND_NS);
}

static void end(void)
{
    kvt_sim_end(sim, db, machines);
}

static void note_outcome(void *user, uint64_t ticket, int err, const kv_result *result)
{
    (void)user;
    (void)ticket;
    (void)result;
    pending--;
    failed += err != KV_OK;
}

static void await_fewer_than(unsigned count)
{
    while (pending >= count)
        kv_sim_run(sim, KVI_MS_NS);
}

typedef struct name {
    char text[32];
    size_t len;
} name;

static name name_of(const char *prefix, unsigned number)
{
    name n;

    n.len = (size_t)snprintf(n.text, sizeof n.text, "%s%05u", prefix, number);
    return n;
}

/* Puts values of this length, or deletes the keys. */
static void write_keys(const char *prefix, unsigned first, unsigned count, size_t len)
{
    static const uint8_t value[LARGE];

    for (unsigned i = first; i < first + count; i++) {
        name key = name_of(prefix, i);
        kv_request q = KV_REQUEST_INIT;

        q.call = len == NO_VALUE ? KV_REQUEST_DELETE : KV_REQUEST_PUT;
        q.key = (kv_slice){key.text, key.len};
        q.value = (kv_slice){value, len == NO_VALUE ? 0 : len};
        OK(kv_submit(db[origin], &q, note_outcome, NULL, NULL));
        pending++;
        await_fewer_than(32);
    }
    await_fewer_than(1);
    cr_assert_eq(failed, 0);
    kv_sim_run(sim, 100 * KVI_MS_NS);
}

static kv_range range_of(const char *prefix, const char *from, const char *to)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = (kv_slice){prefix, strlen(prefix)};
    range.from = (kv_slice){from, strlen(from)};
    range.to = (kv_slice){to, strlen(to)};
    return range;
}

static kv_iter *open_range(const char *prefix, const char *from, const char *to)
{
    kv_range range = range_of(prefix, from, to);
    kv_iter *it;

    OK(kv_iter_open(db[origin], &range, &it));
    return it;
}

static unsigned count_keys(const char *prefix, const char *from, const char *to, bool reverse)
{
    kv_iter *it = open_range(prefix, from, to);
    unsigned count = 0;
    int err;

    while ((err = reverse ? kv_iter_prev(it, NULL) : kv_iter_next(it, NULL)) == KV_OK)
        count++;
    cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
    kv_iter_close(it);
    return count;
}

/* Returns how many entries the surveys of all nodes have visited so far. */
static uint64_t visited(void)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i + 1 < machines; i++)
        sum += db[i]->store->node->replication->replica.stats.surveyed;
    return sum;
}

/* --- the end of a range ----------------------------------------------------------------------- */

Test(range_costs, replicas_read_nothing_beyond_the_range)
{
    for (uint8_t mode = KV_AP; mode <= KV_STRONG; mode++) {
        kv_range range = range_of("{t}", "{t}b", "{t}c");
        uint64_t before;

        begin(3, mode);
        write_keys("{t}a", 0, 50, 1);
        write_keys("{t}b", 0, 5, 1);
        write_keys("{t}c", 0, 50, 1);
        write_keys("{t}c", 0, 40, NO_VALUE);
        before = visited();
        cr_assert_eq(count_keys("{t}", "{t}b", "{t}c", false), 5);
        cr_assert_eq(count_keys("{t}", "{t}b", "{t}c", true), 5);
        OK(kv_delete_range(db[origin], &range, NULL, NULL));
        cr_assert_leq(visited() - before, 3 * 3 * 5,
                      "three replicas have five keys to read thrice");
        cr_assert_eq(count_keys("{t}", "", "", false), 60);
        end();
    }
}
