/*
 * Nodes of the last release and of today's version in one cluster of real processes. Released nodes
 * form the cluster. They are upgraded one by one at their old addresses, while clients write, read,
 * delete and iterate. One goes back to the release in between. The answers to the clients are
 * checked as processes/history.h describes. KV_CLIENT processes of both versions run at the same
 * time.
 *
 * `make upgrade` builds the release from the repository's history. SEED= another run.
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

/** During an upgrade only a few requests may fail: those that the closing or dying node
 *  coordinated. Before each step, every node must have written to the strong keyspace. */
static void upgrade(bool last_write_wins, const nemesis_step *steps, unsigned count)
{
    const procs_plan plan = {.seed = kvt_env_u64("SEED", 1) * 100 + 11 + last_write_wins,
                             .seconds = 8,
                             .nodes = 3,
                             .last_write_wins = last_write_wins,
                             .strong = true,
                             .release = LAST,
                             .steps = steps,
                             .step_count = count};

    procs_run_faults(&plan);
}

TEST(from_the_last_release_with_a_strong_keyspace)
{
    static const nemesis_step steps[] = {
        {1, NULL, true}, {0, NULL, false}, {1, LAST, false}, {2, NULL, true}, {1, NULL, false}};

    upgrade(false, steps, sizeof steps / sizeof *steps);
}

TEST(from_the_last_release_with_last_write_wins)
{
    static const nemesis_step steps[] = {
        {2, NULL, false}, {0, NULL, true}, {2, LAST, true}, {1, NULL, false}, {2, NULL, false}};

    upgrade(true, steps, sizeof steps / sizeof *steps);
}

static void be_client(procs *m, unsigned i, const char *release)
{
    procs_setup *s = &m->nodes[i].setup;

    m->nodes[i].release = release;
    *s->dir = '\0';
    s->durability = KV_DEFAULT;
    s->client = true;
    (void)snprintf(s->seeds[1], sizeof s->seeds[1], "%s", m->nodes[1].setup.listen);
    s->seed_count = 2;
}

/* Writes and reads at all nodes, including the clients. */
static void write_and_read(procs *m, unsigned version)
{
    procs_request like = procs_in_time();

    procs_write_keys(m, version, &like);
    for (unsigned i = 0; i < m->count; i++)
        procs_read_keys(m, i, version, 0, 0);
}

/* The nodes and one client run the release at first, and another client this version. */
TEST(clients_of_the_last_release)
{
    procs_request like = procs_in_time();
    unsigned version = 1;
    procs *m;

    m = procs_new(5);
    for (unsigned i = 0; i < 3; i++)
        m->nodes[i].release = LAST;
    be_client(m, 3, LAST);
    be_client(m, 4, NULL);
    procs_open_all(m);
    for (unsigned i = 0; i < 5; i++) /* until each node or client is admitted */
        procs_await_put(m, i, procs_key_of(PROCS_KEYS + i), "text", &like);
    write_and_read(m, version++);
    for (unsigned i = 0; i < 3; i++) {
        procs_close(m, i);
        m->nodes[i].release = NULL;
        procs_open(m, i);
        for (unsigned k = 0; k < 5; k++)
            procs_sees(m, k, i, KV_MEMBER_ALIVE);
        write_and_read(m, version++);
    }
    procs_free(m);
}

/* After its upgrade each node has a new identity, and gets its data from the others. */
TEST(nodes_in_memory_of_the_last_release)
{
    procs_request like = procs_in_time();
    procs *m;

    m = procs_new(3);
    for (unsigned i = 0; i < 3; i++) {
        m->nodes[i].release = LAST;
        *m->nodes[i].setup.dir = '\0';
        m->nodes[i].setup.durability = KV_DEFAULT;
        for (unsigned k = 0; k < 3; k++)
            memcpy(m->nodes[i].setup.seeds[k], m->nodes[k].setup.listen,
                   sizeof m->nodes[i].setup.seeds[k]);
        m->nodes[i].setup.seed_count = 3;
    }
    procs_open_all(m);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    for (unsigned i = 0; i < 3; i++) {
        procs_kill(m, i);
        m->nodes[i].release = NULL;
        procs_open(m, i);
        procs_meet(m, 3);
        procs_all_have(m, 1);
    }
    procs_free(m);
}

/* A client of today asks a node of today and one of the release for health and statistics. */
TEST(calls_reach_the_last_release)
{
    static kv_statistics stats = KV_STATISTICS_INIT;
    kv_member members[3] = {KV_MEMBER_INIT, KV_MEMBER_INIT, KV_MEMBER_INIT};
    kv_options o = KV_OPTIONS_INIT;
    kv_health health = KV_HEALTH_INIT;
    procs_request like = procs_in_time();
    procs *m = procs_new(3); /* the last one only has the client's address */
    const char *seed = m->nodes[0].setup.listen;
    uint64_t until;
    size_t count = 3;
    kv *db;

    m->nodes[0].setup.has_policy = true;
    m->nodes[0].setup.n = 2;
    m->nodes[1].release = LAST;
    procs_open(m, 0);
    procs_open(m, 1);
    procs_await_put(m, 1, "key", "before", &like);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[2].setup.listen;
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = 2000;
    cr_assert_eq(kv_open(NULL, &o, &db), KV_OK, "%s", kv_error_detail());
    until = procs_now_ms() + PROCS_PATIENCE_MS;
    do {
        cr_assert_lt(procs_now_ms(), until, "%s", health.why);
        count = 3;
    } while (kv_cluster_health(db, NULL, &health, members, &count) != KV_OK ||
             health.problems != 0 || count != 2 || health.answered != count);
    for (size_t i = 0; i < count; i++) {
        cr_assert_eq(kv_node_compact(db, members[i].node, NULL, NULL), KV_OK);
        cr_assert_eq(kv_node_stats(db, members[i].node, NULL, &stats), KV_OK);
        cr_assert(stats.members == count && stats.received_malformed == 0);
    }
    cr_assert_eq(kv_close(db), KV_OK);
    procs_await_value(m, 1, "key", "before", &like);
    procs_free(m);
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

static kv *open_adder(procs *m, unsigned at, kv **space)
{
    const char *seeds[] = {m->nodes[0].setup.listen, m->nodes[1].setup.listen};
    kv_options o = KV_OPTIONS_INIT;
    kv *db;

    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.listen = m->nodes[at].setup.listen;
    o.seeds = seeds;
    o.seed_count = 2;
    o.timeout_ms = PROCS_PATIENCE_MS;
    cr_assert_eq(kv_open(NULL, &o, &db), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_space(db, PROCS_STRONG, NULL, space), KV_OK, "%s", kv_error_detail());
    return db;
}

/* Two clients compete. Meanwhile the gets of the nodes complete and interrupt their proposals. */
static void add_together(procs *m, kv *const spaces[2], counter *c)
{
    unsigned goal = atomic_load(&c->ended) + 2 * ADDITIONS;
    kv_request q = KV_REQUEST_INIT;
    procs_request strong = procs_in_time();
    static procs_answer a;

    q.call = KV_REQUEST_ADD;
    q.key = (kv_slice){"n", 1};
    q.delta = 1;
    strong.strong = true;
    for (unsigned i = 0; i < 2 * ADDITIONS || atomic_load(&c->ended) < goal; i++) {
        if (i < 2 * ADDITIONS)
            cr_assert_eq(kv_submit(spaces[i % 2], &q, added, c, NULL), KV_OK);
        if (i % 20 == 19)
            (void)procs_get(m, i % 3, "n", &strong, &a);
    }
    cr_assert_eq(atomic_load(&c->wrong), 0, "%u additions have failed, or have a wrong sum",
                 atomic_load(&c->wrong));
}

/* A touch needs nothing new from the voters, and each of them then serves the value. */
static void touch_together(procs *m, kv *const spaces[2])
{
    procs_request strong = procs_in_time();
    kv_result before = KV_RESULT_INIT, r = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;
    static procs_answer a;

    strong.strong = true;
    cr_assert_eq(kv_get(spaces[0], "first", 5, NULL, &before), KV_OK, "%s", kv_error_detail());
    cr_assert_geq(before.values[0].len, 4);
    for (unsigned i = 0; i < 2; i++) {
        op.ttl_ms = i == 0 ? KV_TTL_MAX : KV_TTL_NONE;
        cr_assert_eq(kv_touch(spaces[i], "first", 5, &op, NULL), KV_OK, "%s", kv_error_detail());
        for (unsigned node = 0; node < 3; node++)
            cr_assert_eq(procs_get(m, node, "first", &strong, &a), KV_OK);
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
TEST(voters_of_the_last_release_decide_additions_and_touches)
{
    procs_request strong = procs_in_time();
    procs *m = procs_new(5); /* the last two only have the clients' addresses */
    kv_result r = KV_RESULT_INIT;
    kv *clients[2], *spaces[2];
    static counter c;

    for (unsigned i = 0; i < 3; i++) {
        m->nodes[i].release = LAST;
        m->nodes[i].setup.strong = true;
        procs_open(m, i);
    }
    procs_meet(m, 3);
    strong.strong = true;
    procs_await_put(m, 0, "first", "text", &strong);
    for (unsigned i = 0; i < 2; i++)
        clients[i] = open_adder(m, 3 + i, &spaces[i]);
    add_together(m, spaces, &c);
    touch_together(m, spaces);
    for (unsigned i = 0; i < 3; i++) {
        procs_close(m, i);
        m->nodes[i].release = NULL;
        procs_open(m, i);
        add_together(m, spaces, &c);
        touch_together(m, spaces);
    }
    cr_assert_eq(kv_add(spaces[0], "n", 1, 0, NULL, &r), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(r.sum, 4 * 2 * ADDITIONS);
    kv_result_free(&r);
    for (unsigned i = 0; i < 2; i++)
        cr_assert(kv_close(spaces[i]) == KV_OK && kv_close(clients[i]) == KV_OK);
    procs_free(m);
}

TEST(a_watch_follows_nodes_of_the_last_release)
{
    upgrade_while_watching(LAST);
}

#define TABLE_KEYS 12000u /* enough for compactions, and for indexes and filters of many pieces */

static const char *long_key_of(unsigned i)
{
    static char key[PROCS_KEY_MAX];

    (void)snprintf(key, sizeof key, "%0*u", PROCS_KEY_MAX - 1, i);
    return key;
}

/* The release would repair a table that it takes for damaged, so it must log no damage. */
TEST(the_last_release_reads_the_tables_of_today)
{
    procs_request like = procs_in_time();
    static procs_answer a;
    procs *m = procs_new(1);

    m->nodes[0].setup.has_policy = true;
    m->nodes[0].setup.n = 1;
    m->nodes[0].setup.memory = 4 << 20;
    m->nodes[0].setup.durability = KV_MEMORY; /* so the close leaves all keys in tables */
    procs_open(m, 0);
    for (unsigned i = 0; i < TABLE_KEYS; i++)
        procs_await_put(m, 0, long_key_of(i), procs_text_of(i, 1), &like);
    procs_close(m, 0);
    m->nodes[0].release = LAST;
    procs_open(m, 0);
    procs_await_value(m, 0, long_key_of(0), procs_text_of(0, 1), &like);
    for (unsigned i = 0; i < TABLE_KEYS; i += 5) {
        cr_assert_eq(procs_get(m, 0, long_key_of(i), &like, &a), KV_OK, "%s", a.detail);
        cr_assert_str_eq(a.u.op.values[0].text, procs_text_of(i, 1));
    }
    cr_assert(!procs_logged(m, 0, "table-damaged"));
    procs_free(m);
}
