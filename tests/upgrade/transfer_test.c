/*
 * Data passes between nodes of a release and of today's version: partitions that move to a new
 * node, and objects whose expired values were stripped.
 */
#include <criterion/criterion.h>

#include "integration/processes/keys.h"
#include "support/tags.h"
#include "system/base/base.h"
#include "upgrade/releases.h"

/* Returns true if each of the *user running nodes sees that many members with partitions. */
static bool all_own_partitions(procs *m, void *user)
{
    const unsigned *running = user;
    kv_member seen[PROCS_MEMBERS_MAX];

    for (unsigned i = 0; i < *running; i++) {
        size_t count = procs_members(m, i, seen);
        unsigned owners = 0;

        for (size_t k = 0; k < count; k++)
            owners += seen[k].partitions > 0;
        if (owners != *running)
            return false;
    }
    return true;
}

/* Three nodes of one version have the keys, also in a strong keyspace. A node of the other version
 * joins and fetches from them. Then one more of the first version fetches from nodes of both. */
static void move_between(const char *first, const char *other)
{
    procs_request like = procs_in_time(), strong = procs_in_time();
    procs *m = procs_new(5);

    for (unsigned i = 0; i < 5; i++) {
        m->nodes[i].release = i == 3 ? other : first;
        m->nodes[i].setup.strong = true;
    }
    for (unsigned i = 0; i < 3; i++)
        procs_open(m, i);
    procs_meet(m, 3);
    procs_until(m, all_own_partitions, &(unsigned){3}, "the first nodes have their partitions");
    strong.strong = true;
    procs_await_put(m, 0, "first", "text", &strong);
    procs_write_keys(m, 1, &strong);
    like.w = KV_ALL;
    procs_write_keys(m, 1, &like);
    for (unsigned running = 4; running <= 5; running++) {
        procs_open(m, running - 1);
        procs_until(m, all_own_partitions, &running, "the newcomer has its partitions");
        PROCS_AWAIT(m, running - 1, sync_received, PROCS_KEYS * 3 / 4);
        procs_read_keys(m, running - 1, 1, 1, KV_PRIMARIES_ONLY); /* its own copy, if it has one */
    }
    procs_all_have(m, 1);
    procs_close(m, 0); /* for some strong keys, the two newcomers are the only majority now */
    for (unsigned i = 0; i < PROCS_KEYS; i++)
        procs_await_value(m, 3 + i % 2, procs_key_of(i), procs_text_of(i, 1), &strong);
    procs_free(m);
}

TEST(data_moves_from_the_last_release_and_back)
{
    move_between(LAST, NULL);
}

TEST(data_moves_to_the_last_release_and_back)
{
    move_between(NULL, LAST);
}

/* --- expired values that a node of today has stripped (tombstones/sweep.h) -------------------- */

#define EXPIRING_KEYS 12u

/* Returns true if a node of today stores no expired value. Each odd key has a living one. */
static bool is_stripped(procs *m, unsigned node, uint8_t call)
{
    static procs_answer a;

    for (unsigned i = 0; i < EXPIRING_KEYS; i++) {
        procs_request q = procs_request_of(call, procs_key_of(i));

        cr_assert_eq(procs_call(m, node, &q, &a), KV_OK);
        if (a.u.stored != i % 2)
            return false;
    }
    return true;
}

static bool has_swept(procs *m, void *user)
{
    (void)user;
    return is_stripped(m, 0, PROCS_SWEEP);
}

/* A repair cannot be complete, because one node is away. */
static bool finds_no_difference(procs *m, void *user)
{
    procs_request q = procs_request_of(PROCS_REPAIR, "");
    static procs_answer a;

    (void)procs_call(m, *(const unsigned *)user, &q, &a);
    return a.u.repair.nodes_compared == 1 && a.u.repair.keys_different == 0;
}

/* Writes values that have expired an hour ago. Each odd key also gets one without an expiry, which
 * is a sibling or wins. */
static void write_in_the_past(procs *m)
{
    static procs_answer a;

    for (unsigned i = 0; i < 3; i++)
        m->nodes[i].setup.clock_shift_ms = -(int64_t)(KVI_HOUR_NS / KVI_MS_NS);
    procs_open_all(m);
    procs_meet(m, 3);
    procs_until(m, all_own_partitions, &(unsigned){3}, "the nodes have their partitions");
    for (unsigned i = 0; i < EXPIRING_KEYS; i++) {
        procs_request like = procs_in_time();

        like.w = KV_ALL;
        procs_await_put(m, 0, procs_key_of(i), "first", &like);
        cr_assert_eq(procs_get(m, 0, procs_key_of(i), NULL, &a), KV_OK);
        procs_take_context(&like, &a);
        for (unsigned version = 0; version <= i % 2; version++) {
            like.ttl_ms = version == 0;
            procs_await_put(m, 0, procs_key_of(i), procs_text_of(i, version), &like);
        }
    }
    for (unsigned i = 0; i < 3; i++) {
        procs_close(m, i);
        m->nodes[i].setup.clock_shift_ms = 0;
    }
}

static void reopen_as(procs *m, unsigned node, const char *release)
{
    if (m->nodes[node].pid)
        procs_close(m, node);
    m->nodes[node].release = release;
    procs_open(m, node);
}

/* Node 0 strips the values while node 2 is away. The nodes of a release take the stripped objects,
 * pass them on, and do not bring the values back. Their later writes replace them. Until then one
 * node is always away, so that no collection removes anything. */
static void strip_beside(uint8_t conflict)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(3);

    m->nodes[0].setup.has_policy = true;
    m->nodes[0].setup.conflict = conflict;
    write_in_the_past(m);
    reopen_as(m, 0, NULL);
    reopen_as(m, 1, LAST);
    procs_until(m, has_swept, NULL, "the node of today strips the values");
    procs_until(m, finds_no_difference, &(unsigned){1}, "the node of the release follows");
    procs_close(m, 0);
    reopen_as(m, 2, LAST);
    procs_until(m, finds_no_difference, &(unsigned){2}, "the node that was away follows");
    for (unsigned i = 0; i < EXPIRING_KEYS; i++)
        procs_await_value(m, 2, procs_key_of(i), i % 2 ? procs_text_of(i, 1) : NULL, &like);
    procs_close(m, 1);
    procs_close(m, 2);
    for (unsigned i = 0; i < 3; i++) { /* each runs alone, so no peer changes its data */
        reopen_as(m, i, NULL);
        cr_assert(is_stripped(m, i, PROCS_STORED), "node %u has an expired value", i);
        procs_close(m, i);
    }
    for (unsigned i = 0; i < 3; i++)
        reopen_as(m, i, i == 0 ? NULL : LAST);
    procs_meet(m, 3);
    like.w = KV_ALL;
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    procs_free(m);
}

TEST(stripped_values_reach_the_last_release)
{
    strip_beside(KV_SIBLINGS);
}

TEST(stripped_values_reach_the_last_release_with_last_write_wins)
{
    strip_beside(KV_LAST_WRITE_WINS);
}
