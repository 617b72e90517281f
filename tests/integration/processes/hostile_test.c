/*
 * Connections to a node's socket from programs that do not belong to the cluster, by accident or on
 * purpose. Each one is refused, counted and logged. Nothing is lost, and clients of the cluster do
 * not notice.
 */
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "integration/processes/nodes.h"
#include "integration/processes/proxy.h"
#include "support/certificates.h"
#include "support/rng.h"
#include "support/skip.h"
#include "support/tags.h"

#define TIMEOUT_MS (KVT_SLOW * 3000u)
#define KEYS       40u
#define FLOOD      150u

/* The format of transport/tcp/format.h: a hello, then frames. */
#define HELLO_MAGIC   "kvtc"
#define HELLO_VERSION 1

static const char SECRET[] = "a key of thirty-two bytes or so..";

/* --- the cluster still works ------------------------------------------------------------------ */

static void put_one(procs *m, unsigned node, unsigned i, unsigned version, uint32_t value_len)
{
    procs_request like = {.timeout_ms = TIMEOUT_MS, .value_len = value_len};
    char key[PROCS_KEY_MAX], text[PROCS_TEXT_MAX];
    static procs_answer a;
    int err;

    (void)snprintf(key, sizeof key, "key-%u", i);
    (void)snprintf(text, sizeof text, "key-%u version %u", i, version);
    err = procs_put(m, node, key, text, &like, &a);
    cr_assert(err == KV_OK, "%s at node %u: %s: %s", key, node, kv_strerror(err), a.detail);
}

static void write_some(procs *m, unsigned version)
{
    unsigned node = 0;

    for (unsigned i = 0; i < KEYS; i++) {
        do
            node = (node + 1) % m->count;
        while (!m->nodes[node].pid);
        put_one(m, node, i, version, 0);
    }
}

/** Reads some keys from the own copy of every node. */
static void read_some(procs *m, unsigned version)
{
    procs_request like = {.timeout_ms = TIMEOUT_MS, .r = 1, .flags = KV_PRIMARIES_ONLY};
    char key[PROCS_KEY_MAX], text[PROCS_TEXT_MAX];

    for (unsigned i = 0; i < KEYS; i++)
        for (unsigned node = 0; node < m->count; node++) {
            (void)snprintf(key, sizeof key, "key-%u", i);
            (void)snprintf(text, sizeof text, "key-%u version %u", i, version);
            procs_await_value(m, node, key, text, &like);
        }
}

static procs *three(void)
{
    procs *m = procs_new(3);

    procs_open_all(m);
    procs_meet(m, 3);
    write_some(m, 1);
    return m;
}

static void end_well(procs *m, unsigned version)
{
    procs_meet(m, 3);
    write_some(m, version);
    procs_hints_delivered(m);
    read_some(m, version);
    procs_free(m);
}

/* --- connections of the test ------------------------------------------------------------------ */

static int raw_connect(const procs *m, unsigned node)
{
    struct sockaddr_in a = {.sin_family = AF_INET,
                            .sin_port = htons((uint16_t)m->nodes[node].port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    cr_assert(fd >= 0 && connect(fd, (struct sockaddr *)&a, sizeof a) == 0);
    return fd;
}

/** Sends bytes. Returns false if the node has closed the connection. */
static bool raw_send(int fd, const void *bytes, size_t len)
{
    const char *p = bytes;

    while (len > 0) {
        ssize_t n = send(fd, p, len, MSG_NOSIGNAL | MSG_DONTWAIT);

        if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
            return true; /* the node does not read, which is allowed */
        if (n < 0)
            return false;
        p += n;
        len -= (size_t)n;
    }
    return true;
}

static void raw_hello(int fd, const char *address)
{
    uint8_t hello[300];
    size_t len = strlen(address);

    memcpy(hello, HELLO_MAGIC, 4);
    hello[4] = HELLO_VERSION;
    hello[5] = (uint8_t)len;
    memcpy(hello + 6, address, len);
    cr_assert(raw_send(fd, hello, 6 + len));
}

static void raw_frame_head(int fd, uint32_t len)
{
    const uint8_t head[4] = {(uint8_t)len, (uint8_t)(len >> 8), (uint8_t)(len >> 16),
                             (uint8_t)(len >> 24)};

    (void)raw_send(fd, head, sizeof head);
}

static bool is_closed(procs *m, void *user)
{
    int fd = *(int *)user;
    struct pollfd p = {fd, POLLIN, 0};
    char byte;

    (void)m;
    return poll(&p, 1, 0) > 0 && recv(fd, &byte, 1, MSG_DONTWAIT) <= 0;
}

static void await_closed(procs *m, int fd)
{
    procs_until(m, is_closed, &fd, "the node to close a connection");
    (void)close(fd);
}

/* --- malformed data --------------------------------------------------------------------------- */

static void send_noise(const procs *m, kvt_rng *rng, bool hello)
{
    int fd = raw_connect(m, 0);
    uint8_t noise[4096];

    for (size_t i = 0; i < sizeof noise; i++)
        noise[i] = (uint8_t)kvt_rng_next(rng);
    if (hello)
        raw_hello(fd, m->nodes[1].setup.listen);
    (void)raw_send(fd, noise, 1 + (size_t)kvt_rng_below(rng, sizeof noise));
    (void)close(fd);
}

Test(hostile, noise, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    kvt_rng rng;
    procs *m;

    kvt_rng_init(&rng, kvt_env_u64("SEED", 1));
    m = three();
    for (unsigned i = 0; i < 60; i++) {
        send_noise(m, &rng, i % 2 == 1);
        if (i % 10 == 0)
            put_one(m, i % 3, i % KEYS, 2, 0);
    }
    PROCS_AWAIT_TCP(m, 0, failed_handshake, 20); /* without a hello */
    cr_assert(procs_logged(m, 0, "tcp-connection-refused"));
    end_well(m, 3);
}

/** Well-formed frames with random contents, in the name of a member. They are not valid
 *  envelopes. */
Test(hostile, frames_of_noise, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    uint8_t noise[600];
    kvt_rng rng;
    procs *m;
    int fd;

    kvt_rng_init(&rng, kvt_env_u64("SEED", 1));
    m = three();
    fd = raw_connect(m, 0);
    raw_hello(fd, m->nodes[1].setup.listen);
    for (unsigned i = 0; i < 200; i++) {
        uint32_t len = 1 + (uint32_t)kvt_rng_below(&rng, sizeof noise);

        for (uint32_t k = 0; k < len; k++)
            noise[k] = (uint8_t)kvt_rng_next(&rng);
        raw_frame_head(fd, len);
        (void)raw_send(fd, noise, len);
    }
    PROCS_AWAIT_TCP(m, 0, messages_received, 200);
    PROCS_AWAIT(m, 0, received_malformed, 200);
    procs_await_log(m, 0, "refused");
    (void)close(fd);
    end_well(m, 2);
}

Test(hostile, a_frame_that_is_too_long, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    static const uint32_t lengths[] = {UINT32_MAX, 0x7fffffff, (1u << 20) + 1};
    procs *m;

    m = three();
    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++) {
        int fd = raw_connect(m, 0);

        raw_hello(fd, "127.0.0.1:9");
        raw_frame_head(fd, lengths[i]);
        await_closed(m, fd);
    }
    PROCS_AWAIT_TCP(m, 0, failed_frame, 3);
    cr_assert(procs_logged(m, 0, "tcp-connection-ended"));
    end_well(m, 2);
}

/** A hello of another version or protocol, or with an invalid address. */
Test(hostile, hello_with_another_identity, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    static const char *const hellos[] = {"kvtc\x02\x0b"
                                         "127.0.0.1:9",
                                         "kvtd\x01\x0b"
                                         "127.0.0.1:9",
                                         "kvtc\x01\x05"
                                         "there",
                                         "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x02\x00\x01"};
    procs *m;

    m = three();
    for (size_t i = 0; i < sizeof hellos / sizeof *hellos; i++) {
        int fd = raw_connect(m, 0);

        (void)raw_send(fd, hellos[i], strlen(hellos[i]));
        await_closed(m, fd);
    }
    PROCS_AWAIT_TCP(m, 0, failed_handshake, sizeof hellos / sizeof *hellos);
    end_well(m, 2);
}

/* --- exhausted time and memory ---------------------------------------------------------------- */

typedef struct drip {
    int fd;
    uint64_t begin_ms, next_ms;
    unsigned sent;
} drip;

/** Sends one byte a second of a hello that never ends, until the node closes the connection. */
static bool drips_out(procs *m, void *user)
{
    drip *d = user;
    static const char hello[] = "kvtc\x01\xff"
                                "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

    if (procs_now_ms() >= d->next_ms && d->sent < sizeof hello - 1) {
        (void)raw_send(d->fd, hello + d->sent++, 1);
        d->next_ms += 1000;
    }
    return is_closed(m, &d->fd);
}

Test(hostile, peers_that_send_a_byte_a_second_or_less, TAGS(clock), .fini = procs_fini,
     .timeout = 60)
{
    uint64_t begin = procs_now_ms(), spent;
    drip d = {.sent = 0};
    procs *m;
    int mute;

    m = three();
    begin = procs_now_ms();
    mute = raw_connect(m, 0);
    d = (drip){raw_connect(m, 0), begin, begin, 0};
    write_some(m, 2);
    procs_until(m, drips_out, &d, "the node to lose its patience");
    spent = procs_now_ms() - begin;
    cr_assert(spent >= 4000 && spent < 5000 + KVT_SLOW * 2000u, "after %llu ms",
              (unsigned long long)spent);
    (void)close(d.fd);
    await_closed(m, mute);
    PROCS_AWAIT_TCP(m, 0, failed_slow, 2);
    end_well(m, 3);
}

/** Far more silent connections than the limit for unauthenticated ones. */
Test(hostile, many_silent_connections, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    int fds[300];
    procs *m;

    m = three();
    for (unsigned i = 0; i < 300; i++) {
        fds[i] = raw_connect(m, 0);
        if (i % 50 == 0)
            write_some(m, 2);
    }
    procs_kill(m, 1); /* a restarted member must get a connection in spite of them */
    procs_open(m, 1);
    procs_meet(m, 3);
    for (unsigned i = 0; i < 300; i++)
        (void)close(fds[i]);
    PROCS_AWAIT_TCP(m, 0, refused_connections, 200);
    end_well(m, 3);
}

typedef struct deaf {
    int listening, fds[16];
    unsigned count;
} deaf;

/** Accepts all connections and reads nothing. */
static void take_in(deaf *d)
{
    int small = 4096, fd;

    while (d->count < 16 &&
           (fd = accept4(d->listening, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
        (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
        d->fds[d->count++] = fd;
    }
}

static bool has_taken_in(procs *m, void *user)
{
    (void)m;
    take_in(user);
    return ((deaf *)user)->count > 0;
}

/** A program at the address of a node that is down accepts connections and never reads. */
Test(hostile, a_peer_that_never_reads, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    kv_tcp_statistics s;
    uint64_t most = 0;
    deaf d = {0};
    procs *m;

    m = three();
    procs_kill(m, 2);
    d.listening = m->nodes[2].held;
    cr_assert(listen(d.listening, 16) == 0);
    procs_until(m, has_taken_in, &d, "somebody to come");
    for (unsigned round = 0; round < 3; round++)
        for (unsigned i = 0; i < KEYS; i++) { /* about 20 MB in total */
            put_one(m, i % 2, i, 2 + round, 150000);
            take_in(&d);
            s = procs_tcp(m, 0);
            most = s.waiting_bytes > most ? s.waiting_bytes : most;
        }
    cr_assert(most <= 20u << 20, "%llu bytes waited", (unsigned long long)most);
    procs_sees(m, 0, 2, KV_MEMBER_DEAD);
    write_some(m, 5);
    for (unsigned i = 0; i < d.count; i++)
        (void)close(d.fds[i]);
    (void)close(d.listening);
    m->nodes[2].held = -1;
    procs_open(m, 2);
    end_well(m, 6);
}

typedef struct flood {
    procs *m;
    unsigned begun, ended, failed;
    uint64_t begin_ms[FLOOD], most;
    bool refused[FLOOD];
} flood;
static flood flooded;

/** A put on the stalled link is uncertain, or refused if it is taken back just before its end.
 *  One that has waited behind such puts is refused, too. */
static void flood_done(void *user, const procs_answer *a)
{
    uint64_t *begin_ms = user, spent = procs_now_ms() - *begin_ms;
    bool refused =
        a->err == KV_EBUSY || (a->err == KV_EUNAVAILABLE && spent >= TIMEOUT_MS - TIMEOUT_MS / 8);

    cr_assert(a->err == KV_OK || a->err == KV_EUNCERTAIN || refused, "after %llu ms: %s: %s",
              (unsigned long long)spent, kv_strerror(a->err), a->detail);
    cr_assert(spent <= TIMEOUT_MS + KVT_SLOW * 500u, "took %llu ms", (unsigned long long)spent);
    flooded.refused[begin_ms - flooded.begin_ms] = refused;
    flooded.failed += a->err != KV_OK;
    flooded.ended++;
}

static void refused_are_absent(procs *m)
{
    procs_request like = {.timeout_ms = TIMEOUT_MS, .r = 3};
    char key[PROCS_KEY_MAX];

    for (unsigned i = 0; i < FLOOD; i++) {
        (void)snprintf(key, sizeof key, "flood-%u", i);
        if (flooded.refused[i])
            procs_await_value(m, 1, key, NULL, &like);
    }
}

/** Writes large values through node 0, sixteen at a time. */
static bool flood_is_over(procs *m, void *user)
{
    flood *f = user;
    kv_tcp_statistics s;
    procs_request q;

    while (f->begun < FLOOD && f->begun - f->ended < 16) {
        q = (procs_request){.call = PROCS_PUT, .timeout_ms = TIMEOUT_MS, .value_len = 200000};
        q.key_len = (uint16_t)snprintf(q.key, sizeof q.key, "flood-%u", f->begun);
        (void)snprintf(q.text, sizeof q.text, "flood");
        f->begin_ms[f->begun] = procs_now_ms();
        procs_ask(m, 0, &q, flood_done, &f->begin_ms[f->begun]);
        f->begun++;
    }
    s = procs_tcp(m, 0);
    f->most = s.waiting_bytes > f->most ? s.waiting_bytes : f->most;
    return f->ended == FLOOD;
}

/** All nodes see the member as alive, but messages from node 0 to it are never read. The queue to
 *  it must stay bounded, and other requests must not wait for it. */
Test(hostile, a_member_that_does_not_read, TAGS(slow, clock), .fini = procs_fini, .timeout = 120)
{
    procs *m;

    m = procs_new(3);
    procs_use_proxy(m);
    m->nodes[0].setup.memory = 64u << 20;
    procs_open_all(m);
    procs_meet(m, 3);
    write_some(m, 1);
    proxy_stall(m->proxy, 0, 2);
    flooded = (flood){.m = m};
    procs_until(m, flood_is_over, &flooded, "the flood to be over");
    cr_assert(flooded.most > 1u << 20, "only %llu bytes waited", (unsigned long long)flooded.most);
    cr_assert(flooded.most <= 20u << 20, "%llu bytes waited", (unsigned long long)flooded.most);
    cr_assert(flooded.failed < FLOOD / 2, "%u have failed", flooded.failed);
    PROCS_AWAIT_TCP(m, 0, failed_slow, 1);
    cr_assert(procs_logged(m, 0, "tcp-connection-lost"));
    proxy_heal_all(m->proxy);
    procs_meet(m, 3);
    refused_are_absent(m);
    end_well(m, 2);
}

/* --- keys and certificates -------------------------------------------------------------------- */

static bool without_tls(void)
{
    kv_tcp_options o = KV_TCP_OPTIONS_INIT;
    kv_tcp *tcp;
    int err;

    o.cluster_key = (kv_slice){SECRET, sizeof SECRET - 1};
    err = kv_tcp_new(&o, &tcp);
    if (err)
        return true;
    kv_tcp_free(tcp);
    return false;
}

static void set_key(procs *m, unsigned node, const char *secret)
{
    procs_setup *s = &m->nodes[node].setup;

    s->trusted = false; /* members authenticate with the secret */
    s->secret_len = strlen(secret);
    memcpy(s->secret, secret, s->secret_len);
}

Test(hostile, a_wrong_key, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request hasty = {.timeout_ms = KVT_SLOW * 500u};
    static procs_answer a;
    procs *m;

    if (without_tls())
        SKIP("this build has no TLS");
    m = procs_new(4);
    m->count = 3;
    for (unsigned i = 0; i < 3; i++)
        set_key(m, i, SECRET);
    procs_open_all(m);
    procs_meet(m, 3);
    write_some(m, 1);
    m->count = 4;
    set_key(m, 3, "another key, which nobody else has");
    procs_open(m, 3);
    PROCS_AWAIT_TCP(m, 3, failed_handshake, 1);
    PROCS_AWAIT_TCP(m, 0, failed_handshake, 1);
    cr_assert(procs_put(m, 3, "a", "b", &hasty, &a) == KV_EUNAVAILABLE);
    procs_kill(m, 3);
    m->nodes[3].setup.secret_len = 0; /* and uses plain text */
    m->nodes[3].setup.trusted = true;
    procs_open(m, 3);
    PROCS_AWAIT_TCP(m, 0, failed_handshake, 2);
    procs_close(m, 3);
    m->count = 3;
    end_well(m, 2);
}

/** Writes a certificate signed by this authority to the node's directory, and configures it. */
static void set_certificate(procs *m, unsigned node, const struct kvt_authority *a,
                            const struct kvt_leaf *leaf)
{
    procs_setup *s = &m->nodes[node].setup;
    struct kvt_pem pem = kvt_certificate(a, leaf);
    char dir[sizeof m->dir];

    memcpy(dir, m->dir, sizeof dir);
    (void)snprintf(s->ca, sizeof s->ca, "%s/n%u.ca", dir, node);
    (void)snprintf(s->certificate, sizeof s->certificate, "%s/n%u.crt", dir, node);
    (void)snprintf(s->key, sizeof s->key, "%s/n%u.key", dir, node);
    kvt_pem_write(s->ca, pem.ca);
    kvt_pem_write(s->certificate, pem.certificate);
    kvt_pem_write(s->key, pem.key);
    kvt_pem_free(&pem);
    s->trusted = false;
}

Test(hostile, certificates, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    static const struct kvt_leaf expired = {.from_s = -7200, .until_s = -3600};
    static const struct kvt_leaf loopback = {.name = "n", .hosts = "IP:127.0.0.1"};
    static const struct kvt_leaf elsewhere = {.name = "n", .hosts = "DNS:elsewhere.example"};
    struct kvt_authority *ours, *theirs;
    procs *m;

    if (without_tls())
        SKIP("this build has no TLS");
    ours = kvt_authority_new("ours");
    theirs = kvt_authority_new("theirs");
    m = procs_new(4);
    m->count = 3;
    for (unsigned i = 0; i < 3; i++)
        set_certificate(m, i, ours, i == 0 ? NULL : &loopback);
    procs_open_all(m);
    procs_meet(m, 3);
    write_some(m, 1);
    m->count = 4;
    set_certificate(m, 3, theirs, NULL); /* signed by another authority */
    procs_open(m, 3);
    PROCS_AWAIT_TCP(m, 3, failed_handshake, 1);
    PROCS_AWAIT_TCP(m, 0, failed_handshake, 1);
    cr_assert(procs_logged(m, 0, "tcp-connection-refused"));
    procs_close(m, 3);
    set_certificate(m, 3, ours, &expired); /* the node itself refuses it */
    cr_assert(procs_try(m, 3) == KV_EINVAL);
    cr_assert(strstr(m->nodes[3].open_detail, "expired"), "\"%s\"", m->nodes[3].open_detail);
    set_certificate(m, 3, ours, &elsewhere); /* its address is not in the certificate */
    procs_open(m, 3);
    PROCS_AWAIT_TCP(m, 0, failed_handshake, 2);
    procs_close(m, 3);
    kvt_authority_free(ours);
    kvt_authority_free(theirs);
    m->count = 3;
    end_well(m, 2);
}

Test(hostile, node_without_credentials_needs_trusted_network, TAGS(clock), .fini = procs_fini,
     .timeout = 60)
{
    procs *m;

    m = procs_new(1);
    m->nodes[0].setup.trusted = false;
    m->nodes[0].setup.own_tcp = false;
    cr_assert(procs_try(m, 0) == KV_EINVAL);
    cr_assert(strstr(m->nodes[0].open_detail, "KV_TRUSTED_NETWORK"), "the detail is \"%s\"",
              m->nodes[0].open_detail);
    procs_free(m);
}
