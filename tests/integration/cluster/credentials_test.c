/*
 * The steps of kv_security(7) to a new cluster key and to a new authority, on TCP. Nodes and a
 * client take each step one at a time, while every one of them writes to all replicas.
 */
#if !defined(KV_WITHOUT_TCP) && !defined(KV_WITHOUT_TLS)

#include <criterion/criterion.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "../../../transport/tcp.h"
#include "support/certificates.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODES    3u
#define PARTIES  (NODES + 1) /* the nodes, and a client */
#define VISITOR  PARTIES     /* a client that connects once */
#define KEYS     8u          /* that each party writes */
#define PATIENCE 60          /* seconds */
#define OLD_KEY  "the-key-of-last-year\n"
#define NEW_KEY  "the-key-of-this-year\n"

static struct party {
    char keys[600], ca[600], certificate[600], key[600], address[32];
    kv_tcp *tcp;
    kv *db;
    atomic_uint renewals, refusals;
} parties[PARTIES + 1];

static struct {
    char dir[512];
    bool by_key;
    struct kvt_authority *old_ca, *new_ca;
    atomic_bool stop;
    atomic_uint rounds, failures;
    char failure[600]; /* the first of the writer */
} world;

static void count_events(void *user, int level, const char *line)
{
    struct party *p = user;

    (void)level;
    if (strstr(line, "tcp-credentials-renewed"))
        p->renewals++;
    if (strstr(line, "tcp-renewal-refused"))
        p->refusals++;
}

static void install_certificate(const struct party *p, const struct kvt_authority *authority)
{
    struct kvt_pem pem = kvt_certificate(authority, &(struct kvt_leaf){.hosts = "IP:127.0.0.1"});

    kvt_pem_replace(p->certificate, pem.certificate, "");
    kvt_pem_replace(p->key, pem.key, "");
    kvt_pem_free(&pem);
}

/* Step 0 writes the files from before the change. */
static void take_step(const struct party *p, unsigned step)
{
    static const char *const keys[] = {OLD_KEY, OLD_KEY NEW_KEY, NEW_KEY OLD_KEY, NEW_KEY};

    if (world.by_key) {
        kvt_pem_replace(p->keys, keys[step], "");
        return;
    }
    if (step != 2)
        kvt_pem_replace(p->ca, step < 3 ? kvt_authority_pem(world.old_ca) : "",
                        step > 0 ? kvt_authority_pem(world.new_ca) : "");
    if (step % 2 == 0)
        install_certificate(p, step == 0 ? world.old_ca : world.new_ca);
}

/* Opens party i with the files of `owner`. */
static void open_party(unsigned i, const struct party *owner)
{
    struct party *p = &parties[i];
    const char *seed = parties[0].address;
    kv_tcp_options network = KV_TCP_OPTIONS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_tls tls = KV_TLS_INIT;
    uint16_t port;

    kvt_free_ports(&port, 1);
    (void)snprintf(p->address, sizeof p->address, "127.0.0.1:%u", port);
    tls.ca_file = owner->ca;
    tls.certificate_file = owner->certificate;
    tls.key_file = owner->key;
    network.tls = world.by_key ? NULL : &tls;
    network.cluster_key_file = world.by_key ? owner->keys : NULL;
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

static void *keep_writing(void *unused)
{
    for (; !world.stop; world.rounds++)
        for (unsigned i = 0; i < PARTIES; i++)
            if (put_at(i, world.rounds % KEYS * PARTIES + i, 20000) != KV_OK &&
                world.failures++ == 0)
                (void)snprintf(world.failure, sizeof world.failure, "at %u: %s", i,
                               kv_error_detail());
    return unused;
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

/* Checks that a new client with the files from before the change fails in its handshake. */
static void check_locked_out(void)
{
    kv_tcp_statistics stats = KV_TCP_STATISTICS_INIT;
    time_t end = time(NULL) + PATIENCE;

    open_party(VISITOR, &parties[VISITOR]);
    while (stats.failed_handshake == 0) {
        cr_assert_lt(time(NULL), end);
        cr_assert_neq(put_at(VISITOR, 1000, 100), KV_OK, "the old files are still accepted");
        cr_assert_eq(kv_tcp_stats(parties[VISITOR].tcp, &stats), KV_OK);
    }
    close_party(VISITOR);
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
    memset(&world, 0, sizeof world);
    world.by_key = by_key;
    kvt_tmpdir(world.dir, sizeof world.dir);
    world.old_ca = kvt_authority_new("old");
    world.new_ca = kvt_authority_new("new");
    for (unsigned i = 0; i <= PARTIES; i++) {
        struct party *p = &parties[i];

        (void)snprintf(p->keys, sizeof p->keys, "%s/%u.keys", world.dir, i);
        (void)snprintf(p->ca, sizeof p->ca, "%s/%u.ca", world.dir, i);
        (void)snprintf(p->certificate, sizeof p->certificate, "%s/%u.pem", world.dir, i);
        (void)snprintf(p->key, sizeof p->key, "%s/%u.key", world.dir, i);
        take_step(p, 0);
        if (i < PARTIES)
            open_party(i, p);
    }
    while (!is_settled())
        cr_assert_lt(time(NULL), end, "%s", kv_error_detail());
}

static void change_all(bool by_key)
{
    pthread_t writer;

    begin(by_key);
    cr_assert_eq(pthread_create(&writer, NULL, keep_writing, NULL), 0);
    kvt_pem_replace(world.by_key ? parties[0].keys : parties[0].ca, "cut short", "");
    await_count(&parties[0].refusals, 1);
    for (unsigned step = 1; step <= 3; step++)
        for (unsigned i = 0; i < PARTIES; i++) {
            take_step(&parties[i], step);
            await_count(&parties[i].renewals, step);
            await_count(&world.rounds, world.rounds + 2);
            if (i != 1)
                continue;
            /* Half have taken the step. New connections work with the files of both halves. */
            cr_assert_eq(visit(&parties[0]), KV_OK, "step %u", step);
            cr_assert_eq(visit(&parties[NODES]), KV_OK, "step %u", step);
        }
    world.stop = true;
    cr_assert_eq(pthread_join(writer, NULL), 0);
    cr_assert_eq(world.failures, 0, "%s", world.failure);
    check_locked_out();
    for (unsigned i = 0; i < PARTIES; i++)
        close_party(i);
    kvt_authority_free(world.old_ca);
    kvt_authority_free(world.new_ca);
    kvt_rmtree(world.dir);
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
