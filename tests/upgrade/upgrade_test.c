/*
 * Nodes of released versions and of today's in one cluster of real processes. Released nodes form
 * the cluster. They are upgraded one by one at their old addresses, while clients write, read,
 * delete and iterate. Then one goes back to an older version, if that can read the data of the
 * newer one. The answers to the clients are checked as processes/history.h describes. KV_CLIENT
 * processes of both versions run at the same time.
 *
 * `make upgrade` builds the released versions (RELEASED in tests/tests.mk) from the repository's
 * history. SEED= another run.
 */
#include <criterion/criterion.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "integration/processes/faults.h"
#include "integration/processes/keys.h"
#include "integration/processes/run.h"
#include "support/rng.h"
#include "support/tags.h"
#include "system/base/base.h"
#include "upgrade/releases.h"
#include "upgrade/upgrade_watch.h"

/* Runs with an even number have last-write-wins. Runs from this number on have a strong keyspace,
 * which 0.1.0a lacks. */
#define FIRST_STRONG 5u

/** During an upgrade only a few requests may fail: those that the closing or dying node
 *  coordinated. Before each step, every node must have written to the strong keyspace. */
static void upgrade(unsigned number, const char *release, const c7_step *steps, unsigned count)
{
    c7_plan plan = {.seed = kvt_env_u64("SEED", 1) * 100 + number,
                    .seconds = 8,
                    .nodes = 3,
                    .release = release,
                    .steps = steps,
                    .step_count = count};

    plan.last_write_wins = number % 2 == 0;
    plan.strong = number >= FIRST_STRONG;
    c7_run(&plan);
}

TEST(node_by_node)
{
    static const c7_step steps[] = {{2, NULL, false},  {1, SECOND, false}, {0, NULL, false},
                                    {2, FIRST, false}, {1, NULL, true},    {2, NULL, false}};

    upgrade(1, FIRST, steps, sizeof steps / sizeof *steps);
}

TEST(node_by_node_with_last_write_wins)
{
    static const c7_step steps[] = {
        {0, NULL, false}, {1, NULL, true}, {0, FIRST, false}, {2, NULL, false}, {0, NULL, false}};

    upgrade(2, FIRST, steps, sizeof steps / sizeof *steps);
}

TEST(node_by_node_from_a_later_release)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, SECOND, false}, {2, NULL, false}, {1, NULL, false}};

    upgrade(3, SECOND, steps, sizeof steps / sizeof *steps);
}

/* Nodes of three versions are witnesses of each other's writes. */
TEST(node_by_node_through_a_later_release_with_last_write_wins)
{
    static const c7_step steps[] = {
        {0, NULL, false}, {1, SECOND, true}, {0, FIRST, false}, {2, NULL, false}, {0, NULL, false}};

    upgrade(4, FIRST, steps, sizeof steps / sizeof *steps);
}

TEST(node_by_node_with_a_strong_keyspace)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, SECOND, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(5, SECOND, steps, sizeof steps / sizeof *steps);
}

TEST(node_by_node_with_a_strong_keyspace_and_last_write_wins)
{
    static const c7_step steps[] = {
        {2, NULL, false}, {0, SECOND, true}, {0, NULL, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(6, SECOND, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_third_release_with_a_strong_keyspace)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, THIRD, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(7, THIRD, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_fourth_release_with_a_strong_keyspace)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, FOURTH, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(9, FOURTH, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_fifth_release_with_a_strong_keyspace)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, FIFTH, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(13, FIFTH, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_last_release_with_a_strong_keyspace)
{
    static const c7_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, LAST, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(11, LAST, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_third_release_with_last_write_wins)
{
    static const c7_step steps[] = {
        {2, NULL, false}, {0, NULL, true}, {2, THIRD, true}, {1, NULL, false}, {2, NULL, false}};

    upgrade(8, THIRD, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_fourth_release_with_last_write_wins)
{
    static const c7_step steps[] = {
        {2, NULL, false}, {0, NULL, true}, {2, FOURTH, true}, {1, NULL, false}, {2, NULL, false}};

    upgrade(10, FOURTH, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_last_release_with_last_write_wins)
{
    static const c7_step steps[] = {
        {2, NULL, false}, {0, NULL, true}, {2, LAST, true}, {1, NULL, false}, {2, NULL, false}};

    upgrade(12, LAST, steps, sizeof steps / sizeof *steps);
}

static void be_client(metal *m, unsigned i, const char *release)
{
    metal_setup *s = &m->nodes[i].setup;

    m->nodes[i].release = release;
    *s->dir = '\0';
    s->durability = KV_DEFAULT;
    s->client = true;
    (void)snprintf(s->seeds[1], sizeof s->seeds[1], "%s", m->nodes[1].setup.listen);
    s->seed_count = 2;
}

/* Writes and reads at all nodes, including the clients. */
static void write_and_read(metal *m, unsigned version)
{
    metal_request like = metal_in_time();

    metal_write_keys(m, version, &like);
    for (unsigned i = 0; i < m->count; i++)
        metal_read_keys(m, i, version, 0, 0);
}

/* Two nodes and a client run the release `older`, one node `newer`, and one client this version. */
static void upgrade_under_clients(const char *older, const char *newer)
{
    metal_request like = metal_in_time();
    unsigned version = 1;
    metal *m;

    m = metal_new(5);
    for (unsigned i = 0; i < 3; i++)
        m->nodes[i].release = i == 1 ? newer : older;
    be_client(m, 3, older);
    be_client(m, 4, NULL);
    metal_open_all(m);
    for (unsigned i = 0; i < 5; i++) /* until each node or client is admitted */
        metal_await_put(m, i, metal_key_of(METAL_KEYS + i), "text", &like);
    write_and_read(m, version++);
    for (unsigned i = 0; i < 3; i++) {
        metal_close(m, i);
        m->nodes[i].release = NULL;
        metal_open(m, i);
        for (unsigned k = 0; k < 5; k++)
            metal_sees(m, k, i, KV_MEMBER_ALIVE);
        write_and_read(m, version++);
    }
    metal_free(m);
}

TEST(clients_of_any_version)
{
    upgrade_under_clients(FIRST, SECOND);
}

TEST(clients_of_the_third_release)
{
    upgrade_under_clients(THIRD, THIRD);
}

TEST(clients_of_the_fourth_release)
{
    upgrade_under_clients(FOURTH, FOURTH);
}

TEST(clients_of_the_fifth_release)
{
    upgrade_under_clients(FIFTH, FIFTH);
}

TEST(clients_of_the_last_release)
{
    upgrade_under_clients(LAST, LAST);
}

/* After its upgrade each node has a new identity, and gets its data from the others. */
TEST(nodes_in_memory)
{
    metal_request like = metal_in_time();
    metal *m;

    m = metal_new(3);
    for (unsigned i = 0; i < 3; i++) {
        m->nodes[i].release = i == 1 ? SECOND : FIRST;
        *m->nodes[i].setup.dir = '\0';
        m->nodes[i].setup.durability = KV_DEFAULT;
        for (unsigned k = 0; k < 3; k++)
            memcpy(m->nodes[i].setup.seeds[k], m->nodes[k].setup.listen,
                   sizeof m->nodes[i].setup.seeds[k]);
        m->nodes[i].setup.seed_count = 3;
    }
    metal_open_all(m);
    metal_meet(m, 3);
    metal_write_keys(m, 1, &like);
    for (unsigned i = 0; i < 3; i++) {
        metal_kill(m, i);
        m->nodes[i].release = NULL;
        metal_open(m, i);
        metal_meet(m, 3);
        metal_all_have(m, 1);
    }
    metal_free(m);
}

/* A client of today calls a node of today, and one of a release, which goes on serving. */
static void call_release(const char *release, int refusal)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    kv_member members[3] = {KV_MEMBER_INIT, KV_MEMBER_INIT, KV_MEMBER_INIT};
    kv_options o = KV_OPTIONS_INIT;
    kv_health health = KV_HEALTH_INIT;
    metal_request like = metal_in_time();
    metal *m = metal_new(3); /* the last one only has the client's address */
    const char *seed = m->nodes[0].setup.listen;
    uint64_t until;
    size_t count = 3;
    kv *db;

    m->nodes[0].setup.has_policy = true;
    m->nodes[0].setup.n = 2;
    m->nodes[1].release = release;
    metal_open(m, 0);
    metal_open(m, 1);
    metal_await_put(m, 1, "key", "before", &like);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[2].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = 2000;
    cr_assert_eq(kv_open(NULL, &o, &db), KV_OK, "%s", kv_error_detail());
    until = metal_now_ms() + METAL_PATIENCE_MS;
    do {
        cr_assert_lt(metal_now_ms(), until, "%s", health.why);
        count = 3;
    } while (kv_cluster_health(db, NULL, &health, members, &count) != KV_OK ||
             health.problems != KV_HEALTH_UNKNOWN || health.answered + 1 != count);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(members[i].address, seed) == 0)
            cr_assert_eq(kv_node_stats(db, members[i].node, NULL, &stats), KV_OK);
        if (strcmp(members[i].address, m->nodes[1].setup.listen) == 0)
            cr_assert_eq(kv_node_compact(db, members[i].node, NULL, NULL), refusal);
    }
    cr_assert(stats.members == count && stats.received_malformed == 0);
    cr_assert_eq(kv_close(db), KV_OK);
    metal_await_value(m, 1, "key", "before", &like);
    cr_assert_eq(metal_statistics(m, 1).received_malformed, 0);
    metal_free(m);
}

TEST(a_call_on_the_first_release_times_out)
{
    call_release(FIRST, KV_EUNAVAILABLE);
}

TEST(a_call_on_the_second_release_is_refused)
{
    call_release(SECOND, KV_ENOTSUP);
}

#define ADDITIONS 200u /* of each client, with each set of versions */

typedef struct counter {
    _Atomic unsigned ended, wrong;
    _Atomic bool returned[4 * 2 * ADDITIONS + 1]; /* by sum */
} counter;

static void added(void *user, uint64_t ticket, int err, const kv_result *result)
{
    counter *c = user;

    (void)ticket;
    if (err || result->sum < 1 || result->sum >= (int64_t)(sizeof c->returned) ||
        atomic_exchange(&c->returned[result->sum], true))
        atomic_fetch_add(&c->wrong, 1);
    atomic_fetch_add(&c->ended, 1);
}

static kv *open_adder(metal *m, unsigned at, kv **space)
{
    const char *seeds[] = {m->nodes[0].setup.listen, m->nodes[1].setup.listen};
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[at].setup.listen;
    o.seeds = seeds;
    o.seed_count = 2;
    o.timeout_ms = METAL_PATIENCE_MS;
    cr_assert_eq(kv_open(NULL, &o, &db), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_space(db, METAL_STRONG, NULL, space), KV_OK, "%s", kv_error_detail());
    return db;
}

/* Two clients compete. Meanwhile the gets of the nodes complete and interrupt their proposals. */
static void add_together(metal *m, kv *const spaces[2], counter *c)
{
    unsigned goal = atomic_load(&c->ended) + 2 * ADDITIONS;
    kv_request q = KV_REQUEST_INIT;
    metal_request strong = metal_in_time();
    static metal_answer a;

    q.call = KV_REQUEST_ADD;
    q.key = (kv_slice){"n", 1};
    q.delta = 1;
    strong.strong = true;
    for (unsigned i = 0; i < 2 * ADDITIONS || atomic_load(&c->ended) < goal; i++) {
        if (i < 2 * ADDITIONS)
            cr_assert_eq(kv_submit(spaces[i % 2], &q, added, c, NULL), KV_OK);
        if (i % 20 == 19)
            (void)metal_get(m, i % 3, "n", &strong, &a);
    }
    cr_assert_eq(atomic_load(&c->wrong), 0, "%u additions have failed, or have a wrong sum",
                 atomic_load(&c->wrong));
}

/* A touch needs nothing new from the voters, and each of them then serves the value. */
static void touch_together(metal *m, kv *const spaces[2])
{
    metal_request strong = metal_in_time();
    kv_result before = KV_RESULT_INIT, r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    static metal_answer a;

    strong.strong = true;
    cr_assert_eq(kv_get(spaces[0], "first", 5, NULL, &before), KV_OK, "%s", kv_error_detail());
    cr_assert_geq(before.values[0].len, 4);
    for (unsigned i = 0; i < 2; i++) {
        op.ttl_ms = i == 0 ? KV_TTL_MAX : KV_TTL_NONE;
        cr_assert_eq(kv_touch(spaces[i], "first", 5, &op, NULL), KV_OK, "%s", kv_error_detail());
        for (unsigned node = 0; node < 3; node++)
            cr_assert_eq(metal_get(m, node, "first", &strong, &a), KV_OK);
        cr_assert_eq(kv_get(spaces[1 - i], "first", 5, NULL, &r), KV_OK, "%s", kv_error_detail());
        cr_assert(r.values[0].len == before.values[0].len &&
                  memcmp(r.values[0].data, before.values[0].data, r.values[0].len) == 0);
        cr_assert_eq(r.values[0].expires_ms != 0, i == 0);
    }
    cr_assert_eq(kv_touch(spaces[0], "missing", 7, &op, NULL), KV_ENOTFOUND);
    kv_result_free(&before);
    kv_result_free(&r);
}

/* Clients of today add and touch while all voters run a release, and after each is upgraded. */
TEST(voters_of_a_release_decide_additions_and_touches)
{
    metal_request strong = metal_in_time();
    metal *m = metal_new(5); /* the last two only have the clients' addresses */
    kv_result r = KV_RESULT_INIT;
    kv *clients[2], *spaces[2];
    static counter c;

    for (unsigned i = 0; i < 3; i++) {
        m->nodes[i].release = SECOND;
        m->nodes[i].setup.strong = true;
        metal_open(m, i);
    }
    metal_meet(m, 3);
    strong.strong = true;
    metal_await_put(m, 0, "first", "text", &strong);
    for (unsigned i = 0; i < 2; i++)
        clients[i] = open_adder(m, 3 + i, &spaces[i]);
    add_together(m, spaces, &c);
    touch_together(m, spaces);
    for (unsigned i = 0; i < 3; i++) {
        metal_close(m, i);
        m->nodes[i].release = NULL;
        metal_open(m, i);
        add_together(m, spaces, &c);
        touch_together(m, spaces);
    }
    cr_assert_eq(kv_add(spaces[0], "n", 1, 0, NULL, &r), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(r.sum, 4 * 2 * ADDITIONS);
    kv_result_free(&r);
    for (unsigned i = 0; i < 2; i++)
        cr_assert(kv_close(spaces[i]) == KV_OK && kv_close(clients[i]) == KV_OK);
    metal_free(m);
}

TEST(a_watch_follows_nodes_of_a_release)
{
    upgrade_while_watching(SECOND);
}

TEST(a_watch_follows_nodes_of_the_third_release)
{
    upgrade_while_watching(THIRD);
}

TEST(a_watch_follows_nodes_of_the_fourth_release)
{
    upgrade_while_watching(FOURTH);
}

TEST(a_watch_follows_nodes_of_the_last_release)
{
    upgrade_while_watching(LAST);
}

#define TABLE_KEYS 12000u /* enough for compactions, and for indexes and filters of many pieces */

static const char *long_key_of(unsigned i)
{
    static char key[METAL_KEY_MAX];

    (void)snprintf(key, sizeof key, "%0*u", METAL_KEY_MAX - 1, i);
    return key;
}

/* The first two releases skip the directories of pieces, and read indexes and filters whole. All
 * but the first would repair a table that they take for damaged, so they must log no damage. */
TEST(releases_read_the_tables_of_today)
{
    static const char *const releases[] = {FIRST, SECOND, THIRD, FOURTH, FIFTH, LAST};
    metal_request like = metal_in_time();
    static metal_answer a;
    metal *m = metal_new(1);

    m->nodes[0].setup.has_policy = true;
    m->nodes[0].setup.n = 1;
    m->nodes[0].setup.table_format_1 = true;
    m->nodes[0].setup.memory = 4 << 20;
    m->nodes[0].setup.durability = KV_MEMORY; /* so the close leaves all keys in tables */
    metal_open(m, 0);
    for (unsigned i = 0; i < TABLE_KEYS; i++)
        metal_await_put(m, 0, long_key_of(i), metal_text_of(i, 1), &like);
    for (unsigned r = 0; r < sizeof releases / sizeof *releases; r++) {
        metal_close(m, 0);
        m->nodes[0].release = releases[r];
        metal_open(m, 0);
        metal_await_value(m, 0, long_key_of(0), metal_text_of(0, 1), &like);
        for (unsigned i = r; i < TABLE_KEYS; i += 5) {
            cr_assert_eq(metal_get(m, 0, long_key_of(i), &like, &a), KV_OK, "%s", a.detail);
            cr_assert_str_eq(a.u.op.values[0].text, metal_text_of(i, 1));
        }
        cr_assert(!metal_logged(m, 0, "table-damaged"), "%s finds damage", releases[r]);
    }
    metal_free(m);
}
