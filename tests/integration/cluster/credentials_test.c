/*
 * The steps of kv_security(7) to a new cluster key and to a new authority, on TCP. Nodes and a
 * client take each step one at a time, while every one of them writes to all replicas and adds to
 * a counter. Another client keeps the old files and its connections.
 */
#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "support/ports.h"
#include "support/rotation.h"
#include "support/tags.h"
#include "tcp/tcp.h"

#define NODES    3u
#define PARTIES  (NODES + 1)   /* the nodes, and a client */
#define VISITOR  PARTIES       /* a client that connects once */
#define LEAKED   (PARTIES + 1) /* a client that does not follow the change */
#define KEYS     8u            /* that each party writes */
#define PATIENCE 60            /* seconds */

static struct party {
    kvt_credentials files;
    char address[32];
    kv_tcp *tcp;
    kv *db, *strong;
    pthread_t writer;
    atomic_uint renewals, refusals, rounds;
} parties[LEAKED + 1];

static struct {
    kvt_rotation rotation;
    atomic_bool stop;
    atomic_uint failures;
    char failure[600]; /* the first of the writers */
} fixture;

static void count_events(void *user, int level, const char *line)
{
    struct party *p = user;

    (void)level;
    if (strstr(line, "tcp-credentials-renewed"))
        p->renewals++;
    if (strstr(line, "tcp-renewal-refused"))
        p->refusals++;
}

/* Opens party i with the files of `owner`. */
static void open_party(unsigned i, const struct party *owner)
{
    struct party *p = &parties[i];
    const char *seed = parties[0].address;
    kv_tcp_options network = kvt_credentials_options(&fixture.rotation, &owner->files);
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(p->address, sizeof p->address, "127.0.0.1:%u", port);
    cr_assert_eq(kv_tcp_new(&network, &p->tcp), KV_OK, "%s", kv_error_detail());
    p->tcp->limits.credentials_ms = 20;
    cr_assert_eq(kv_tcp_transport(p->tcp, &transport), KV_OK);
    o.transport = &transport;
    /* A visitor that listens makes the nodes connect too. The other clients do not listen. */
    o.listen = i < NODES || owner == &parties[0] ? p->address : NULL;
    o.flags = i < NODES ? 0 : KV_CLIENT;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = &seed;
    o.seed_count = i == 0 ? 0 : 1;
    o.log = count_events;
    o.user = p;
    cr_assert_eq(kv_open(NULL, &o, &p->db), KV_OK, "%s", kv_error_detail());
}

static void close_party(unsigned i)
{
    cr_assert_eq(kv_close(parties[i].db), KV_OK);
    kv_tcp_free(parties[i].tcp);
}

/* Writes to all replicas, so that no broken connection goes unnoticed. */
static int put_at(unsigned i, unsigned key, uint32_t timeout_ms)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE | KV_PRIMARIES_ONLY;
    op.w = NODES;
    op.timeout_ms = timeout_ms;
    return kv_put(parties[i].db, &key, sizeof key, "value", 5, &op, NULL);
}

static void *keep_writing(void *party)
{
    struct party *p = party;
    unsigned i = (unsigned)(p - parties);
    kv_op op = KV_OP_INIT;

    op.timeout_ms = 20000;
    for (; !fixture.stop; p->rounds++) {
        unsigned key = p->rounds % KEYS * PARTIES + i;
        kv_result added = KV_RESULT_INIT;
        int err = put_at(i, key, op.timeout_ms);

        if (!err)
            err = kv_get(p->db, &key, sizeof key, &op, NULL);
        if (!err)
            err = kv_add(p->strong, &i, sizeof i, 1, &op, &added);
        if ((err || added.sum != p->rounds + 1) && fixture.failures++ == 0)
            (void)snprintf(fixture.failure, sizeof fixture.failure, "at %u: %s", i,
                           err ? kv_error_detail() : "the counter is wrong");
        kv_result_free(&added);
    }
    return NULL;
}

static void start_writer(struct party *p)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.mode = KV_STRONG;
    cr_assert_eq(kv_space(p->db, "strong", &policy, &p->strong), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(pthread_create(&p->writer, NULL, keep_writing, p), 0);
}

static void await_count(const atomic_uint *count, unsigned least)
{
    time_t end = time(NULL) + PATIENCE;

    while (*count < least) {
        cr_assert_lt(time(NULL), end);
        (void)nanosleep(&(struct timespec){0, 1000000}, NULL);
    }
}

/* Connects a new client that has the files of `owner`. Returns the result of its put. */
static int visit(const struct party *owner)
{
    int err;

    open_party(VISITOR, owner);
    err = put_at(VISITOR, 1000, 20000);
    close_party(VISITOR);
    return err;
}

/* Checks that the client with the old files has lost its connections, and cannot make new ones. */
static void check_locked_out(void)
{
    kv_tcp_statistics stats = KV_TCP_STATISTICS_INIT;
    time_t end = time(NULL) + PATIENCE;

    do {
        cr_assert_lt(time(NULL), end);
        cr_assert_neq(put_at(LEAKED, 1000, 100), KV_OK, "the old files are still accepted");
        cr_assert_eq(kv_tcp_stats(parties[LEAKED].tcp, &stats), KV_OK);
    } while (stats.failed_handshake == 0);
    close_party(LEAKED);
}

static bool is_settled(void)
{
    for (unsigned i = 0; i < PARTIES; i++)
        for (unsigned key = 0; key < KEYS * PARTIES; key++)
            if (put_at(i, key, 500) != KV_OK)
                return false;
    return true;
}

static void begin(bool by_key)
{
    time_t end = time(NULL) + PATIENCE;

    memset(parties, 0, sizeof parties);
    memset(&fixture, 0, sizeof fixture);
    kvt_rotation_init(&fixture.rotation, by_key);
    for (unsigned i = 0; i <= LEAKED; i++) {
        kvt_credentials_init(&fixture.rotation, &parties[i].files, i);
        if (i != VISITOR)
            open_party(i, &parties[i]);
    }
    while (!is_settled())
        cr_assert_lt(time(NULL), end, "%s", kv_error_detail());
}

static void change_all(bool by_key)
{
    begin(by_key);
    for (unsigned key = 0; key < KEYS; key++)
        cr_assert_eq(put_at(LEAKED, 1000 + key, 20000), KV_OK, "%s", kv_error_detail());
    for (unsigned i = 0; i < PARTIES; i++)
        start_writer(&parties[i]);
    kvt_pem_replace(by_key ? parties[0].files.keys : parties[0].files.ca, "cut short", "");
    await_count(&parties[0].refusals, 1);
    for (unsigned step = 1; step <= 3; step++)
        for (unsigned i = 0; i < PARTIES; i++) {
            kvt_rotation_step(&fixture.rotation, &parties[i].files, step);
            await_count(&parties[i].renewals, step);
            for (unsigned k = 0; k < PARTIES; k++)
                await_count(&parties[k].rounds, parties[k].rounds + 2);
            if (i != 1)
                continue;
            /* Half have taken the step. New connections work with the files of both halves. */
            cr_assert_eq(visit(&parties[0]), KV_OK, "step %u", step);
            cr_assert_eq(visit(&parties[NODES]), KV_OK, "step %u", step);
        }
    fixture.stop = true;
    for (unsigned i = 0; i < PARTIES; i++) {
        cr_assert_eq(pthread_join(parties[i].writer, NULL), 0);
        cr_assert_eq(kv_close(parties[i].strong), KV_OK);
    }
    cr_assert_eq(fixture.failures, 0, "%s", fixture.failure);
    check_locked_out();
    for (unsigned i = 0; i < PARTIES; i++)
        close_party(i);
    kvt_rotation_deinit(&fixture.rotation);
}

Test(credentials, a_rolling_change_of_the_key_fails_no_request, TAGS(clock), .timeout = 200)
{
    change_all(true);
}

Test(credentials, a_rolling_change_of_the_authority_fails_no_request, TAGS(clock), .timeout = 200)
{
    change_all(false);
}

#endif
