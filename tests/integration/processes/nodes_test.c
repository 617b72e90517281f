/*
 * Clusters of real processes that are killed, stopped, restarted or wiped, or have wrong clocks,
 * used addresses or unresolvable ones. For nodes with an unexpected identity see
 * identity_test.c; for connections from outside, hostile_test.c.
 */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "integration/processes/keys.h"
#include "support/ports.h"
#include "support/skip.h"
#include "support/tags.h"

/* --- kill -9, SIGSTOP ------------------------------------------------------------------------- */

Test(metal, killed_node_gets_its_hints_after_restart, TAGS(clock), .fini = metal_fini,
     .timeout = 120)
{
    metal_request like = metal_in_time();
    metal *m;

    m = metal_new(3);
    m->nodes[1].setup.own_tcp = false;   /* uses the transport that kv_open() makes */
    m->nodes[2].setup.mode = KV_STEPPED; /* runs in an event loop of the host application */
    m->nodes[2].setup.durability = KV_DISK;
    metal_open_all(m);
    metal_meet(m, 3);
    metal_write_keys(m, 1, &like);
    metal_kill(m, 2);
    metal_write_keys(m, 2, &like);
    cr_assert(metal_hints(m, 0, 2) + metal_hints(m, 1, 2) > 0, "nobody keeps anything for it");
    metal_open(m, 2);
    metal_meet(m, 3);
    metal_hints_delivered(m);
    metal_all_have(m, 2);
    metal_free(m);
}

typedef struct early {
    uint64_t begin_ms;
    unsigned left, uncertain;
} early;

static void early_done(void *user, const metal_answer *a)
{
    early *e = user;
    uint64_t spent = metal_now_ms() - e->begin_ms;

    cr_assert(a->err == KV_OK || a->err == KV_EUNCERTAIN, "%s: %s", kv_strerror(a->err), a->detail);
    cr_assert(spent <= METAL_TIMEOUT_MS + KVT_SLOW * 500u, "took %llu ms",
              (unsigned long long)spent);
    e->uncertain += a->err == KV_EUNCERTAIN;
    e->left--;
}

static bool early_ended(metal *m, void *user)
{
    (void)m;
    return ((early *)user)->left == 0;
}

/** Writes before any node knows that one has stopped. If the stopped node is the coordinator, the
 * origin may not learn the result of a write, but must say so in time. */
static void write_early(metal *m, const metal_request *like)
{
    static early e;
    metal_request q;

    e = (early){.begin_ms = metal_now_ms(), .left = METAL_KEYS};
    for (unsigned i = 0; i < METAL_KEYS; i++) {
        q = *like;
        q.call = METAL_PUT;
        q.key_len = (uint16_t)snprintf(q.key, sizeof q.key, "early-%u", i);
        (void)snprintf(q.text, sizeof q.text, "text");
        metal_ask(m, i % 2 * 2, &q, early_done, &e);
    }
    metal_until(m, early_ended, &e, "requests to end");
    cr_assert(e.uncertain < METAL_KEYS / 2, "%u of %u are uncertain", e.uncertain, METAL_KEYS);
}

Test(metal, stopped_node_blocks_no_request, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    metal_request like = metal_in_time();
    metal *m;

    m = metal_three();
    metal_write_keys(m, 1, &like);
    metal_stop(m, 1);
    metal_read_keys(m, 2, 1, 0, 0);
    metal_read_keys(m, 0, 1, 0, 0);
    write_early(m, &like);
    metal_sees(m, 0, 1, KV_MEMBER_DEAD);
    metal_sees(m, 2, 1, KV_MEMBER_DEAD);
    metal_write_keys(m, 2, &like);
    metal_continue(m, 1);
    metal_meet(m, 3);
    metal_hints_delivered(m);
    metal_all_have(m, 2);
    metal_free(m);
}

/** Two of three nodes are gone. Nothing is acknowledged, and no request waits longer than its
 *  timeout. */
Test(metal, request_without_a_quorum_fails_in_time, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    metal_request like = metal_in_time(), hasty = {.timeout_ms = KVT_SLOW * 700u};
    static metal_answer a;
    uint64_t begin;
    metal *m;
    int err;

    m = metal_three();
    hasty.flags = KV_PRIMARIES_ONLY;
    metal_write_keys(m, 1, &like);
    metal_kill(m, 0);
    metal_kill(m, 1);
    begin = metal_now_ms();
    err = metal_put(m, 2, metal_key_of(0), metal_text_of(0, 2), &hasty, &a);
    cr_assert(err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN, "%s", kv_strerror(err));
    cr_assert(a.u.op.acks < 2);
    cr_assert(metal_get(m, 2, metal_key_of(1), &hasty, &a) == KV_EUNAVAILABLE);
    cr_assert(*a.detail, "no detail");
    cr_assert(metal_now_ms() - begin < 2 * 2 * hasty.timeout_ms);
    metal_open(m, 0);
    metal_open(m, 1);
    metal_meet(m, 3);
    metal_write_keys(m, 3, &like); /* replaces the results of uncertain writes */
    metal_hints_delivered(m);
    metal_all_have(m, 3);
    metal_free(m);
}

/* --- data in the memory of a killed process --------------------------------------------------- */

static void all_killed_at_once(uint8_t durability)
{
    metal_request like = metal_in_time();
    metal *m = metal_new(3);

    for (unsigned i = 0; i < m->count; i++)
        m->nodes[i].setup.durability = durability;
    metal_open_all(m);
    metal_meet(m, 3);
    metal_write_keys(m, 1, &like);
    for (unsigned i = 0; i < m->count; i++)
        metal_kill(m, i);
    metal_open_all(m);
    metal_meet(m, 3);
    metal_hints_delivered(m);
    metal_read_keys(m, 0, 1, KV_QUORUM, 0);
    metal_read_keys(m, 1, 1, KV_ALL, 0);
    metal_all_have(m, 1);
    metal_free(m);
}

Test(metal, acknowledged_writes_survive_a_kill_of_all_nodes, TAGS(clock), .fini = metal_fini,
     .timeout = 120)
{
    all_killed_at_once(KV_OS);
}

Test(metal, disk_durable_writes_survive_a_kill_of_all_nodes, TAGS(clock), .fini = metal_fini,
     .timeout = 120)
{
    all_killed_at_once(KV_DISK);
}

/** Directories without a log: a node that dies loses its writes but not its identity. The others
 *  still have the writes. */
static void forgetful_dies(unsigned who)
{
    metal_request like = metal_in_time();
    metal *m = metal_new(3);

    for (unsigned i = 0; i < m->count; i++)
        m->nodes[i].setup.durability = KV_MEMORY;
    metal_open_all(m);
    metal_meet(m, 3);
    like.w = KV_ALL;
    metal_write_keys(m, 1, &like);
    metal_kill(m, who);
    metal_open(m, who);
    metal_meet(m, 3);
    for (unsigned i = 0; i < m->count; i++)
        metal_read_keys(m, i, 1, KV_QUORUM, 0);
    metal_write_keys(m, 2, &like);
    metal_all_have(m, 2);
    metal_free(m);
}

Test(metal, node_without_a_log_keeps_its_identity, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    forgetful_dies(2);
}

Test(metal, creator_without_a_log_creates_no_second_cluster, TAGS(clock), .fini = metal_fini,
     .timeout = 120)
{
    forgetful_dies(0);
}

/** Stores in memory: a node that dies is lost, and restarts as a new node that takes its place. */
Test(metal, a_node_in_memory_comes_back_as_another, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    metal_request like = metal_in_time();
    metal *m;

    m = metal_new(3);
    for (unsigned i = 0; i < m->count; i++) {
        *m->nodes[i].setup.dir = '\0';
        m->nodes[i].setup.durability = KV_DEFAULT;
    }
    metal_open_all(m);
    metal_meet(m, 3);
    like.w = KV_ALL; /* otherwise the kill may leave the third copy of a write to anti-entropy */
    metal_write_keys(m, 1, &like);
    like = metal_in_time();
    metal_kill(m, 2);
    metal_open(m, 2);
    metal_meet(m, 3);
    metal_all_have(m, 1);
    metal_write_keys(m, 2, &like);
    metal_all_have(m, 2);
    metal_free(m);
}

/* --- starting nodes --------------------------------------------------------------------------- */

Test(metal, an_address_that_is_taken, TAGS(clock), .fini = metal_fini, .timeout = 60)
{
    struct stat st;
    metal *m;

    m = metal_new(2);
    cr_assert(listen(m->nodes[0].held, 1) == 0);
    cr_assert(metal_try(m, 0) == KV_EINUSE, "%s: %s", kv_strerror(m->nodes[0].open_err),
              m->nodes[0].open_detail);
    cr_assert(strstr(m->nodes[0].open_detail, m->nodes[0].setup.listen), "the detail is \"%s\"",
              m->nodes[0].open_detail);
    (void)close(m->nodes[0].held);
    m->nodes[0].held = -1;
    metal_open(m, 0); /* the same directory, now that the address is free */
    cr_assert(stat(m->nodes[0].setup.dir, &st) == 0);
    m->nodes[1].setup.start = KV_CREATE;
    memcpy(m->nodes[1].setup.listen, m->nodes[0].setup.listen, METAL_ADDRESS_MAX);
    cr_assert(metal_try(m, 1) == KV_EINUSE); /* by another node of this test */
    metal_free(m);
}

Test(metal, invalid_addresses, TAGS(clock), .fini = metal_fini, .timeout = 60)
{
    static const char *const bad[] = {
        "nonsense",  "127.0.0.1", "127.0.0.1:0",  "127.0.0.1:99999", "no-such-host.invalid:4000",
        "[::1:4000", ":4000",     "0.0.0.0:4000", "[::]:4000"};
    metal *m;

    m = metal_new(1);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        (void)snprintf(m->nodes[0].setup.listen, METAL_ADDRESS_MAX, "%s", bad[i]);
        cr_assert(metal_try(m, 0) == KV_EINVAL, "listen at \"%s\": %s: %s", bad[i],
                  kv_strerror(m->nodes[0].open_err), m->nodes[0].open_detail);
        cr_assert(strlen(m->nodes[0].open_detail) > 10, "\"%s\": the detail is \"%s\"", bad[i],
                  m->nodes[0].open_detail);
    }
    metal_free(m);
}

static void serve_at(const char *host)
{
    metal_request like = metal_in_time();
    metal *m = metal_new(3);

    for (unsigned i = 0; i < m->count; i++) {
        metal_setup *s = &m->nodes[i].setup;

        (void)snprintf(s->listen, sizeof s->listen, "%s:%u", host, m->nodes[i].port);
        if (i > 0)
            memcpy(s->seeds[0], m->nodes[0].setup.listen, METAL_ADDRESS_MAX);
    }
    metal_open_all(m);
    metal_meet(m, 3);
    metal_write_keys(m, 1, &like);
    metal_all_have(m, 1);
    metal_free(m);
}

Test(metal, an_address_by_name_and_one_of_ipv6, TAGS(clock), .fini = metal_fini, .timeout = 60)
{
    serve_at("localhost");
    if (!kvt_has_ipv6())
        SKIP("this machine has no IPv6");
    serve_at("[::1]");
}

Test(metal, a_seed_that_is_down_at_first, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    metal_request like = metal_in_time(), hasty = {.timeout_ms = KVT_SLOW * 500u};
    static metal_answer a;
    uint64_t begin;
    metal *m;

    m = metal_new(3);
    /* Also a seed whose name cannot be resolved, which only shows when the node connects. */
    (void)snprintf(m->nodes[2].setup.seeds[1], METAL_ADDRESS_MAX, "no-such-host.invalid:4000");
    m->nodes[2].setup.seed_count = 2;
    metal_open(m, 1);
    metal_open(m, 2);
    begin = metal_now_ms();
    cr_assert(metal_put(m, 1, "a", "b", &hasty, &a) == KV_EUNAVAILABLE);
    cr_assert(metal_now_ms() - begin < 2 * hasty.timeout_ms);
    cr_assert(strstr(a.detail, "no seed has answered"), "the detail is \"%s\"", a.detail);
    metal_open(m, 0);
    metal_meet(m, 3);
    metal_write_keys(m, 1, &like);
    metal_all_have(m, 1);
    metal_free(m);
}

/* --- clocks ----------------------------------------------------------------------------------- */

static metal *three_with_clocks(int64_t first_ms, int64_t second_ms, int64_t third_ms)
{
    const int64_t shifts[] = {first_ms, second_ms, third_ms};
    metal *m = metal_new(3);

    for (unsigned i = 0; i < m->count; i++) {
        metal_setup *s = &m->nodes[i].setup;

        s->clock_shift_ms = shifts[i];
        s->has_policy = i == 0;
        s->conflict = KV_LAST_WRITE_WINS;
    }
    metal_open_all(m);
    metal_meet(m, 3);
    return m;
}

/** The last write wins, although every clock shows another time. */
Test(metal, clock_skew, TAGS(clock), .fini = metal_fini, .timeout = 120)
{
    metal_request like = metal_in_time();
    metal *m;

    m = three_with_clocks(20000, 0, -20000);
    for (unsigned version = 1; version <= 3; version++)
        metal_write_keys(m, version, &like);
    metal_kill(m, 0); /* the one whose clock is ahead */
    metal_write_keys(m, 4, &like);
    metal_open(m, 0);
    metal_meet(m, 3);
    metal_hints_delivered(m);
    metal_all_have(m, 4);
    metal_free(m);
}

/** The clock of one node is ten minutes ahead. Its writes are accepted, and later writes replace
 *  them. */
Test(metal, writes_of_a_node_with_a_fast_clock_are_replaceable, TAGS(clock), .fini = metal_fini,
     .timeout = 120)
{
    metal_request like = metal_in_time();
    static metal_answer a;
    metal *m;

    m = three_with_clocks(0, 0, 600000);
    for (unsigned i = 0; i < METAL_KEYS; i++) {
        int err = metal_put(m, i % 3, metal_key_of(i), metal_text_of(i, 1), &like, &a);

        cr_assert_eq(err, KV_OK, "%s: %s", kv_strerror(err), a.detail);
        for (unsigned node = 0; node < 3; node++)
            metal_await_value(m, node, metal_key_of(i), metal_text_of(i, 1), &like);
    }
    metal_kill(m, 2);
    metal_write_keys(m, 2, &like);
    metal_read_keys(m, 0, 2, KV_QUORUM, 0);
    metal_read_keys(m, 1, 2, KV_QUORUM, 0);
    metal_free(m);
}
