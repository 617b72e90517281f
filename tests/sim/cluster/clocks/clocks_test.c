/*
 * Clusters with wrong clocks, as their clients see them.
 *
 * 1. A value lives for its time-to-live by the time that most clocks show, whichever node is asked.
 * 2. The later of two writes to a key wins, whichever nodes took them.
 * 3. If the time cannot be known, no value ends early, and later writes still win.
 * 4. If machines lose the date, the cluster continues from the latest time that one of them knows.
 * 5. A slow iterator misses no key that had a value all the time.
 */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv_sim.h"
#include "sim/sim_cluster.h"
#include "support/check.h"
#include "support/sim_builder.h"
#include "system/base/base.h"
#include "unit/api/fixture.h"

#define SECOND    KVI_SECOND_NS
#define MINUTE_MS KVI_MINUTE_MS
#define HOUR_MS   (60 * MINUTE_MS)
#define DAY_MS    (24 * HOUR_MS)
#define NODES     4u
#define KEYS      24u

static const int64_t wrong_ms[] = {2 * MINUTE_MS, -2 * MINUTE_MS, HOUR_MS,      -HOUR_MS,
                                   DAY_MS,        -DAY_MS,        365 * DAY_MS, -365 * DAY_MS};

static kv_sim *sim;
static kv *db[NODES];
static unsigned count;

static void open_as(unsigned i, uint32_t flags)
{
    const kv_policy policy = {
        .size = sizeof policy, .conflict = KV_LAST_WRITE_WINS, .n = count < 3 ? (uint8_t)count : 3};
    const kvt_setup setup = {.seeds = i,
                             .options = {.flags = KV_TRUSTED_NETWORK | flags, .policy = &policy}};

    OK(kvt_sim_open(sim, setup, i, &db[i]));
}

static void open_one(unsigned i)
{
    open_as(i, 0);
}

static void begin(unsigned nodes)
{
    count = nodes;
    sim = kvt_sim_new(1, NODES, 7);
    for (unsigned i = 0; i < nodes; i++) {
        size_t members = 0;

        open_one(i);
        for (unsigned s = 0; s < 60 && members <= i; s++) {
            kv_sim_run(sim, SECOND);
            cr_assert_eq(kv_members(db[0], NULL, &members), KV_OK);
        }
        cr_assert_gt(members, i);
    }
    kv_sim_run(sim, 5 * SECOND);
}

static void end(void)
{
    kvt_sim_end(sim, db, count);
}

/* Puts each key at another node, from `first` on. */
static void put_all(unsigned first, const char *value, uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;

    op.ttl_ms = ttl_ms;
    for (unsigned key = 0; key < KEYS; key++) {
        int err =
            kv_put(db[(first + key) % count], &key, sizeof key, value, strlen(value), &op, NULL);

        cr_assert_eq(err, KV_OK, "key %u: %s", key, kv_error_detail());
    }
}

/* Requires that each key has this value at every node. NULL: that no key is found. */
static void check_all(const char *value, const char *when)
{
    for (unsigned i = 0; i < count * KEYS; i++) {
        unsigned node = i / KEYS, key = i % KEYS;
        kv_result r = KV_RESULT_INIT;
        int err = kv_get(db[node], &key, sizeof key, NULL, &r);

        cr_assert_eq(err, value ? KV_OK : KV_ENOTFOUND, "%s: key %u at node %u: %s", when, key,
                     node, kv_strerror(err));
        if (value)
            cr_assert(r.values->len == strlen(value) &&
                          memcmp(r.values->data, value, r.values->len) == 0,
                      "%s: key %u at node %u: not %s", when, key, node, value);
        kv_result_free(&r);
    }
}

/* Counts the keys with an iterator at each node. */
static void check_count(unsigned keys, const char *when)
{
    for (unsigned i = 0; i < count; i++) {
        kv_entry e = KV_ENTRY_INIT;
        kv_iter *it;
        unsigned found = 0;
        int err;

        cr_assert_eq(kv_iter_open(db[i], NULL, &it), KV_OK, "%s", kv_error_detail());
        while ((err = kv_iter_next(it, &e)) == KV_OK)
            found++;
        cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
        cr_assert_eq(found, keys, "%s: %u keys at node %u", when, found, i);
        kv_iter_close(it);
    }
}

static void check_life(void)
{
    put_all(0, "old", 0);
    put_all(1, "lives", 60 * 1000);
    check_all("lives", "at once");
    kv_sim_run(sim, 50 * SECOND);
    check_all("lives", "after 50 seconds");
    check_count(KEYS, "after 50 seconds");
    kv_sim_run(sim, 15 * SECOND);
    check_all(NULL, "after 65 seconds");
    check_count(0, "after 65 seconds");
    put_all(2, "new", 0);
    check_all("new", "written again");
}

/* Requires that no node has refused a timestamp from the future. */
static void check_stamps(void)
{
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(kvt_stats(db[i]).stamps_refused, 0, "node %u", i);
}

/* Checks the clock error that a node reports, to within 10 ms. */
static void check_off(unsigned i, int64_t by_ms)
{
    kv_statistics s = kvt_stats(db[i]);
    int64_t off_ms;

    off_ms = (int64_t)s.clock_ahead_ms - (int64_t)s.clock_behind_ms;
    cr_assert(off_ms > by_ms - 10 && off_ms < by_ms + 10, "%lld ms", (long long)off_ms);
}

Test(clocks, one_of_three_is_wrong_for_a_while)
{
    begin(3);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        kv_sim_clock_jump(sim, i % 3, wrong_ms[i]);
        check_life();
        put_all(0, "before", 0);
        check_off(i % 3, wrong_ms[i]);
        check_off((i + 1) % 3, 0);
        kv_sim_clock_jump(sim, i % 3, -wrong_ms[i]);
        check_all("before", "set right");
        check_off(i % 3, 0);
        check_life();
    }
    check_stamps();
    end();
}

/* Reads all keys at one node. */
static void check_one(unsigned node, const char *when)
{
    for (unsigned key = 0; key < KEYS; key++) {
        int err = kv_get(db[node], &key, sizeof key, NULL, NULL);

        cr_assert_eq(err, KV_OK, "%s: key %u: %s", when, key, kv_strerror(err));
    }
}

/* After the start, the node knows nothing about the other clocks. */
Test(clocks, one_of_three_starts_wrong)
{
    begin(3);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        put_all(0, "before", 60 * 1000);
        cr_assert_eq(kv_close(db[2]), KV_OK);
        kv_sim_clock_jump(sim, 2, wrong_ms[i]);
        open_one(2);
        check_one(2, "opened");
        for (unsigned key = 0; key < KEYS; key++) {
            kv_op op = KV_OP_INIT;

            op.ttl_ms = 60 * 1000;
            cr_assert_eq(kv_put(db[2], &key, sizeof key, "lives", 5, &op, NULL), KV_OK);
        }
        check_all("lives", "at once");
        check_life();
        kv_sim_clock_jump(sim, 2, -wrong_ms[i]);
    }
    check_stamps();
    end();
}

/* A client node on a machine with a wrong clock. */
Test(clocks, a_client_is_wrong)
{
    begin(3);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        put_all(0, "lives", 60 * 1000);
        kv_sim_clock_jump(sim, 3, wrong_ms[i]);
        open_as(3, KV_CLIENT);
        check_one(3, "a client");
        cr_assert_eq(kv_close(db[3]), KV_OK);
        kv_sim_clock_jump(sim, 3, -wrong_ms[i]);
    }
    end();
}

/* By one part in twenty, which makes half a minute in ten. */
Test(clocks, one_of_three_is_too_fast_or_too_slow)
{
    begin(3);
    for (unsigned i = 0; i < 2; i++) {
        kv_sim_clock_drift(sim, 1, i == 0 ? 50000 : -50000);
        kv_sim_run(sim, 600 * SECOND);
        check_life();
        kv_sim_clock_drift(sim, 1, 0);
        kv_sim_clock_jump(sim, 1, i == 0 ? -30000 : 30000);
        kv_sim_run(sim, 10 * SECOND);
        check_life();
    }
    check_stamps();
    end();
}

/* Half of the nodes are wrong. The others keep the time that was known before. */
Test(clocks, two_of_four_are_wrong)
{
    begin(4);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        kv_sim_clock_jump(sim, 1, wrong_ms[i]);
        kv_sim_clock_jump(sim, 3, wrong_ms[i]);
        check_life();
        kv_sim_clock_jump(sim, 1, -wrong_ms[i]);
        kv_sim_clock_jump(sim, 3, -wrong_ms[i]);
    }
    end();
}

/* If all clocks are changed together, no node can detect it. But later writes must still replace
 * values from that time. */
Test(clocks, all_are_wrong_together)
{
    begin(3);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        for (unsigned k = 0; k < 3; k++)
            kv_sim_clock_jump(sim, k, wrong_ms[i]);
        kv_sim_run(sim, SECOND);
        check_life();
        for (unsigned k = 0; k < 3; k++)
            kv_sim_clock_jump(sim, k, -wrong_ms[i]);
        kv_sim_run(sim, SECOND);
        check_life();
    }
    end();
}

/* The other node remembers the time at which both agreed. */
Test(clocks, one_of_two_starts_wrong)
{
    begin(2);
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        put_all(0, "before", 0);
        cr_assert_eq(kv_close(db[1]), KV_OK);
        kv_sim_clock_jump(sim, 1, wrong_ms[i]);
        open_one(1);
        kv_sim_run(sim, 2 * SECOND);
        check_life();
        kv_sim_clock_jump(sim, 1, -wrong_ms[i]);
    }
    check_stamps();
    end();
}

/* Neither node has seen the correct time. */
Test(clocks, two_that_disagree_end_no_value_early)
{
    for (unsigned i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        int64_t by_ms = wrong_ms[i];

        begin(2);
        put_all(0, "before", 0);
        cr_assert_eq(kv_close(db[1]), KV_OK);
        kv_sim_clock_jump(sim, 1, by_ms);
        cr_assert_eq(kv_close(db[0]), KV_OK);
        open_one(0);
        open_one(1);
        kv_sim_run(sim, 5 * SECOND);
        put_all(0, "old", 0);
        put_all(1, "lives", 60 * 1000);
        kv_sim_run(sim, 40 * SECOND);
        check_all("lives", "after 40 seconds");
        kv_sim_clock_jump(sim, 1, -by_ms);
        kv_sim_run(sim, 10 * SECOND);
        check_all("lives", "set right");
        check_life();
        end();
    }
}

/* --- strong keyspaces ------------------------------------------------------------------------- */

/* Creates a strong keyspace in a cluster of two, and closes both nodes. */
static void begin_strong_and_close(uint8_t replicas)
{
    kv_policy strong = KV_POLICY_INIT;
    kv *space;

    begin(2);
    strong.mode = KV_STRONG;
    strong.n = replicas;
    cr_assert_eq(kv_space(db[0], "strong", &strong, &space), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_close(space), KV_OK);
    kv_sim_run(sim, SECOND);
    for (unsigned i = 0; i < 2; i++)
        cr_assert_eq(kv_close(db[i]), KV_OK);
}

static int put_strong(unsigned node, unsigned key, uint64_t ttl_ms)
{
    kv_op op = KV_OP_INIT;
    kv *space;
    int err;

    op.ttl_ms = ttl_ms;
    cr_assert_eq(kv_space(db[node], "strong", NULL, &space), KV_OK, "%s", kv_error_detail());
    err = kv_put(space, &key, sizeof key, "mine", 4, &op, NULL);
    cr_assert_eq(kv_close(space), KV_OK);
    return err;
}

Test(clocks, a_disputed_time_prolongs_a_lock_by_at_most_a_minute)
{
    for (int64_t by_ms = MINUTE_MS - 1000; by_ms <= MINUTE_MS + 1000; by_ms += 2000) {
        begin_strong_and_close(2);
        kv_sim_clock_jump(sim, 1, by_ms);
        open_one(0);
        open_one(1);
        for (unsigned i = 0; i < 2; i++) {
            cr_assert_eq(put_strong(i, i, 1000), by_ms < MINUTE_MS ? KV_OK : KV_EUNAVAILABLE);
            cr_assert_eq(put_strong(i, i, 0), KV_OK);
        }
        kv_sim_clock_jump(sim, 1, -by_ms);
        kv_sim_run(sim, 2 * SECOND);
        cr_assert_eq(put_strong(0, 0, 1000), KV_OK, "%s", kv_error_detail());
        end();
    }
}

/* --- slow iterators --------------------------------------------------------------------------- */

Test(clocks, a_slow_iterator_finds_renewed_values)
{
    kv_entry e = KV_ENTRY_INIT;
    unsigned found = 0;
    kv_iter *it;

    begin(3);
    put_all(0, "lease", 30 * 1000);
    cr_assert_eq(kv_iter_open(db[0], NULL, &it), KV_OK);
    for (; kv_iter_next(it, &e) == KV_OK; found++) {
        kv_sim_run(sim, 10 * SECOND);
        put_all(0, "lease", 30 * 1000);
    }
    cr_assert_eq(found, KEYS);
    kv_iter_close(it);
    end();
}

/* --- lost dates ------------------------------------------------------------------------------- */

static int64_t wall_ms(unsigned i)
{
    return kvi_os_wall_ms(sim->machines[i].env.os.clock);
}

/* The nodes lose power one after the other, while values expire that nothing reads. The first
 * `lost` of them boot in 1970. */
static void lose_dates(unsigned nodes, unsigned lost)
{
    int64_t jump_ms;

    begin(nodes);
    kv_sim_run(sim, 3600 * SECOND);
    put_all(0, "expires", 5 * MINUTE_MS);
    for (unsigned i = nodes; i-- > 0;) {
        kv_sim_run(sim, (i == 0 ? 310 : 20) * SECOND);
        cr_assert_eq(kv_sim_crash(sim, i, KV_SIM_POWER_LOSS), KV_OK);
    }
    jump_ms = -wall_ms(0);
    for (unsigned i = 0; i < nodes; i++) {
        kv_sim_clock_jump(sim, i, i < lost ? jump_ms : 0);
        open_one(i);
    }
    kv_sim_run(sim, 10 * SECOND);
    check_all(NULL, "after the boot");
    check_life();
    cr_assert_geq(kvt_stats(db[0]).clock_behind_ms, (uint64_t)(-jump_ms - MINUTE_MS));

    put_all(0, "lives", HOUR_MS);
    for (unsigned i = 0; i < lost; i++)
        kv_sim_clock_jump(sim, i, -jump_ms);
    kv_sim_run(sim, 10 * SECOND);
    check_all("lives", "after the clocks were set");
    check_off(0, 0);
    check_stamps();
    end();
}

Test(clocks, the_only_node_boots_in_1970)
{
    lose_dates(1, 1);
}

Test(clocks, most_nodes_boot_in_1970)
{
    lose_dates(3, 2);
}

Test(clocks, all_nodes_boot_in_1970)
{
    lose_dates(3, 3);
}

/* The node cannot check its clock. It stops waiting when it finds that the other one is dead. */
Test(clocks, the_only_replica_serves_if_it_starts_alone)
{
    unsigned written = 0;

    begin_strong_and_close(1);
    open_one(0);
    kv_sim_run(sim, 30 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        written += put_strong(0, key, 1000) == KV_OK;
    cr_assert_gt(written, 0);
    open_one(1);
    end();
}
