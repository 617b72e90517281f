/*
 * Nodes on TCP that are opened with a mistyped seed or wrong credentials, beside a running cluster.
 * With one replica, a node that created a second cluster would serve at once.
 */
#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <stdio.h>
#include <string.h>
#include <time.h>

#include <kv.h>

#include "support/certificates.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define KEY      "9f2c41d07be3a65810cd47f2e96b3a58"
#define PATIENCE 60 /* seconds */
/* Longer than a node with KV_CREATE asks its seeds. */
#define ASKS_MS  4000u

enum target { KEYED, PLAIN, CERTIFIED, TARGETS };
enum proof { NONE, RIGHT_KEY, KEY_WITH_LINE_END, CERTIFICATE, FOREIGN_CERTIFICATE };

static const struct mistake {
    const char *before, *after; /* the seed has the port of the target between these */
    enum target target;
    enum proof proof;
    const char *quoted, *cause; /* parts of the detail */
} mistakes[] = {
    {"tcp://127.0.0.1:", "", KEYED, RIGHT_KEY, "\"tcp://127.0.0.1:", "host:port"},
    {"127.0.0.1.", "", KEYED, RIGHT_KEY, "\"127.0.0.1.", "host:port"},
    {"127.0.0.1:", "\n1", KEYED, RIGHT_KEY, "\\n1\"", "host:port"},
    {"127.0.0.1:", ",127.0.0.1:1", KEYED, RIGHT_KEY, ",127.0.0.1:1\"", "one address"},
    {"localhots:", "", KEYED, RIGHT_KEY, "\"localhots:", "cannot use"},
    {"127.0.0.1:", "", KEYED, KEY_WITH_LINE_END, "\"127.0.0.1:", "cluster key differs"},
    {"127.0.0.1:", "", KEYED, NONE, "\"127.0.0.1:", "handshake"},
    {"127.0.0.1:", "", KEYED, CERTIFICATE, "\"127.0.0.1:", "handshake"},
    {"127.0.0.1:", "", PLAIN, RIGHT_KEY, "\"127.0.0.1:", "handshake"},
    {"127.0.0.1:", "", CERTIFIED, RIGHT_KEY, "\"127.0.0.1:", "handshake"},
    {"127.0.0.1:", "", CERTIFIED, FOREIGN_CERTIFICATE, "\"127.0.0.1:", "authority"},
};

#define MISTAKES (sizeof mistakes / sizeof mistakes[0])

static struct kvt_pem certificates[2];

/* Opens a node at this port; port 0: a client that does not listen. seed NULL: it has none. */
static kv *open_node(const char *path, unsigned port, const char *seed, enum proof proof,
                     uint8_t start, uint8_t replicas)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    char listen[32];
    kv_tls tls;
    kv *db;

    (void)snprintf(listen, sizeof listen, "127.0.0.1:%u", port);
    policy.n = replicas;
    o.policy = &policy;
    o.durability = KV_MEMORY;
    o.listen = port ? listen : NULL;
    o.flags = port ? 0 : KV_CLIENT;
    o.start = start;
    o.seeds = &seed;
    o.seed_count = seed ? 1 : 0;
    if (proof == NONE) {
        o.flags |= KV_TRUSTED_NETWORK;
    } else if (proof == RIGHT_KEY || proof == KEY_WITH_LINE_END) {
        o.cluster_key = (kv_slice){KEY "\n", strlen(KEY) + (proof == KEY_WITH_LINE_END)};
    } else {
        tls = kvt_tls_of(&certificates[proof == FOREIGN_CERTIFICATE]);
        o.tls = &tls;
    }
    cr_assert_eq(kv_open(path, &o, &db), KV_OK, "%s", kv_error_detail());
    return db;
}

static int put(kv *db, uint32_t timeout_ms)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE;
    op.timeout_ms = timeout_ms;
    return kv_put(db, "key", 3, "value", 5, &op, NULL);
}

/* Repeats a put until its detail has both parts. No put may succeed. */
static void await_detail(kv *db, const char *quoted, const char *cause)
{
    time_t end = time(NULL) + PATIENCE;

    do {
        cr_assert_neq(put(db, 50), KV_OK, "a second cluster serves: %s, %s", quoted, cause);
        cr_assert_lt(time(NULL), end, "\"%s\" lacks %s or %s", kv_error_detail(), quoted, cause);
    } while (!strstr(kv_error_detail(), quoted) || !strstr(kv_error_detail(), cause));
    cr_assert_null(strchr(kv_error_detail(), '\n'));
}

static void make_each_mistake(const uint16_t targets[TARGETS], uint8_t start, bool listens)
{
    uint16_t ports[MISTAKES];
    kv *db[MISTAKES];
    char seed[64];

    kvt_free_ports(ports, MISTAKES);
    for (size_t i = 0; i < MISTAKES; i++) {
        const struct mistake *m = &mistakes[i];

        (void)snprintf(seed, sizeof seed, "%s%u%s", m->before, (unsigned)targets[m->target],
                       m->after);
        db[i] = open_node(NULL, listens ? ports[i] : 0, seed, m->proof, start, 1);
    }
    if (listens)
        cr_assert_eq(put(db[MISTAKES - 1], ASKS_MS), KV_EUNAVAILABLE, "a second cluster serves");
    for (size_t i = 0; i < MISTAKES; i++) {
        await_detail(db[i], mistakes[i].quoted, mistakes[i].cause);
        cr_assert_eq(kv_close(db[i]), KV_OK);
    }
}

Test(mistakes, no_mistake_creates_a_second_cluster, TAGS(slow, clock), .timeout = 200)
{
    static const enum proof proofs[TARGETS] = {RIGHT_KEY, NONE, CERTIFICATE};
    uint16_t ports[TARGETS];
    kv *db[TARGETS];

    for (unsigned i = 0; i < 2; i++) {
        struct kvt_authority *authority = kvt_authority_new(i == 0 ? "ours" : "theirs");

        certificates[i] = kvt_certificate(authority, NULL);
        kvt_authority_free(authority);
    }
    kvt_free_ports(ports, TARGETS);
    for (unsigned i = 0; i < TARGETS; i++) {
        db[i] = open_node(NULL, ports[i], NULL, proofs[i], KV_CREATE, 1);
        cr_assert_eq(put(db[i], PATIENCE * 1000), KV_OK, "%s", kv_error_detail());
    }
    make_each_mistake(ports, KV_CREATE, true);
    make_each_mistake(ports, KV_JOIN, true);
    make_each_mistake(ports, KV_JOIN, false);
    for (unsigned i = 0; i < TARGETS; i++)
        cr_assert_eq(kv_close(db[i]), KV_OK);
    kvt_pem_free(&certificates[0]);
    kvt_pem_free(&certificates[1]);
}

Test(mistakes, seed_at_which_nothing_listens_is_named, TAGS(clock), .timeout = 100)
{
    uint16_t ports[2];
    char seed[32];
    kv *db;

    kvt_free_ports(ports, 2);
    (void)snprintf(seed, sizeof seed, "127.0.0.1:%u", (unsigned)ports[0]);
    db = open_node(NULL, ports[1], seed, RIGHT_KEY, KV_JOIN, 1);
    await_detail(db, seed, "connection refused");
    cr_assert_eq(kv_close(db), KV_OK);
}

/* The host of the seed does not step it at first. So the seed accepts connections, and is silent
 * for longer than a handshake may take. */
Test(mistakes, silent_seed_prevents_a_second_cluster, TAGS(slow, clock), .timeout = 100)
{
    kv_options o = KV_OPTIONS_INIT;
    uint16_t ports[2];
    char listen[32], seed[40];
    kv *silent, *db;

    kvt_free_ports(ports, 2);
    (void)snprintf(listen, sizeof listen, "127.0.0.1:%u", (unsigned)ports[0]);
    (void)snprintf(seed, sizeof seed, " %s\r\n", listen);
    o.mode = KV_STEPPED;
    o.listen = listen;
    o.start = KV_CREATE;
    o.cluster_key = (kv_slice){KEY, strlen(KEY)};
    cr_assert_eq(kv_open(NULL, &o, &silent), KV_OK, "%s", kv_error_detail());
    db = open_node(NULL, ports[1], seed, RIGHT_KEY, KV_CREATE, 1);
    cr_assert_eq(put(db, 2 * ASKS_MS), KV_EUNAVAILABLE, "a second cluster serves");
    await_detail(db, listen, "it may be in a cluster");
    cr_assert_eq(kv_close(silent), KV_OK);
    cr_assert_eq(kv_close(db), KV_OK);
}

Test(mistakes, wrong_key_of_a_reopened_member_is_named, TAGS(clock), .timeout = 200)
{
    char dir[512], seed[32];
    uint16_t ports[2];
    kv *first, *second;

    kvt_tmpdir(dir, sizeof dir);
    kvt_free_ports(ports, 2);
    (void)snprintf(seed, sizeof seed, "127.0.0.1:%u", (unsigned)ports[0]);
    first = open_node(NULL, ports[0], NULL, RIGHT_KEY, KV_CREATE, 2);
    second = open_node(dir, ports[1], seed, RIGHT_KEY, KV_JOIN, 2);
    cr_assert_eq(put(second, PATIENCE * 1000), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(kv_close(second), KV_OK);
    second = open_node(dir, ports[1], seed, KEY_WITH_LINE_END, KV_JOIN, 2);
    await_detail(second, seed, "cluster key differs");
    cr_assert_eq(kv_close(second), KV_OK);
    cr_assert_eq(kv_close(first), KV_OK);
    kvt_rmtree(dir);
}

#endif
