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

Test(processes, killed_node_gets_its_hints_after_restart, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m;

    m = procs_new(3);
    m->nodes[1].setup.own_tcp = false;   /* uses the transport that kv_open() makes */
    m->nodes[2].setup.mode = KV_STEPPED; /* runs in an event loop of the host application */
    m->nodes[2].setup.durability = KV_DISK;
    procs_open_all(m);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    procs_kill(m, 2);
    procs_write_keys(m, 2, &like);
    cr_assert(procs_hints(m, 0, 2) + procs_hints(m, 1, 2) > 0, "nobody keeps anything for it");
    procs_open(m, 2);
    procs_meet(m, 3);
    procs_hints_delivered(m);
    procs_all_have(m, 2);
    procs_free(m);
}

typedef struct early {
    uint64_t begin_ms;
    unsigned left, uncertain;
} early;

static void early_done(void *user, const procs_answer *a)
{
    early *e = user;
    uint64_t spent = procs_now_ms() - e->begin_ms;

    cr_assert(a->err == KV_OK || a->err == KV_EUNCERTAIN, "%s: %s", kv_strerror(a->err), a->detail);
    cr_assert(spent <= PROCS_TIMEOUT_MS + KVT_SLOW * 500u, "took %llu ms",
              (unsigned long long)spent);
    e->uncertain += a->err == KV_EUNCERTAIN;
    e->left--;
}

static bool early_ended(procs *m, void *user)
{
    (void)m;
    return ((early *)user)->left == 0;
}

/** Writes before any node knows that one has stopped. If the stopped node is the coordinator, the
 * origin may not learn the result of a write, but must say so in time. */
static void write_early(procs *m, const procs_request *like)
{
    static early e;
    procs_request q;

    e = (early){.begin_ms = procs_now_ms(), .left = PROCS_KEYS};
    for (unsigned i = 0; i < PROCS_KEYS; i++) {
        q = *like;
        q.call = PROCS_PUT;
        q.key_len = (uint16_t)snprintf(q.key, sizeof q.key, "early-%u", i);
        (void)snprintf(q.text, sizeof q.text, "text");
        procs_ask(m, i % 2 * 2, &q, early_done, &e);
    }
    procs_until(m, early_ended, &e, "requests to end");
    cr_assert(e.uncertain < PROCS_KEYS / 2, "%u of %u are uncertain", e.uncertain, PROCS_KEYS);
}

Test(processes, stopped_node_blocks_no_request, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m;

    m = procs_three();
    procs_write_keys(m, 1, &like);
    procs_stop(m, 1);
    procs_read_keys(m, 2, 1, 0, 0);
    procs_read_keys(m, 0, 1, 0, 0);
    write_early(m, &like);
    procs_sees(m, 0, 1, KV_MEMBER_DEAD);
    procs_sees(m, 2, 1, KV_MEMBER_DEAD);
    procs_write_keys(m, 2, &like);
    procs_continue(m, 1);
    procs_meet(m, 3);
    procs_hints_delivered(m);
    procs_all_have(m, 2);
    procs_free(m);
}

/** Two of three nodes are gone. Nothing is acknowledged, and no request waits longer than its
 *  timeout. */
Test(processes, request_without_a_quorum_fails_in_time, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    procs_request like = procs_in_time(), hasty = {.timeout_ms = KVT_SLOW * 700u};
    static procs_answer a;
    uint64_t begin;
    procs *m;
    int err;

    m = procs_three();
    hasty.flags = KV_PRIMARIES_ONLY;
    procs_write_keys(m, 1, &like);
    procs_kill(m, 0);
    procs_kill(m, 1);
    begin = procs_now_ms();
    err = procs_put(m, 2, procs_key_of(0), procs_text_of(0, 2), &hasty, &a);
    cr_assert(err == KV_EUNAVAILABLE || err == KV_EUNCERTAIN, "%s", kv_strerror(err));
    cr_assert(a.u.op.acks < 2);
    cr_assert(procs_get(m, 2, procs_key_of(1), &hasty, &a) == KV_EUNAVAILABLE);
    cr_assert(*a.detail, "no detail");
    cr_assert(procs_now_ms() - begin < 2 * 2 * hasty.timeout_ms);
    procs_open(m, 0);
    procs_open(m, 1);
    procs_meet(m, 3);
    procs_write_keys(m, 3, &like); /* replaces the results of uncertain writes */
    procs_hints_delivered(m);
    procs_all_have(m, 3);
    procs_free(m);
}

/* --- data in the memory of a killed process --------------------------------------------------- */

static void all_killed_at_once(uint8_t durability)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(3);

    for (unsigned i = 0; i < m->count; i++)
        m->nodes[i].setup.durability = durability;
    procs_open_all(m);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    for (unsigned i = 0; i < m->count; i++)
        procs_kill(m, i);
    procs_open_all(m);
    procs_meet(m, 3);
    procs_hints_delivered(m);
    procs_read_keys(m, 0, 1, KV_QUORUM, 0);
    procs_read_keys(m, 1, 1, KV_ALL, 0);
    procs_all_have(m, 1);
    procs_free(m);
}

Test(processes, acknowledged_writes_survive_a_kill_of_all_nodes, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    all_killed_at_once(KV_OS);
}

Test(processes, disk_durable_writes_survive_a_kill_of_all_nodes, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    all_killed_at_once(KV_DISK);
}

/** Directories without a log: a node that dies loses its writes but not its identity. The others
 *  still have the writes. */
static void forgetful_dies(unsigned who)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(3);

    for (unsigned i = 0; i < m->count; i++)
        m->nodes[i].setup.durability = KV_MEMORY;
    procs_open_all(m);
    procs_meet(m, 3);
    like.w = KV_ALL;
    procs_write_keys(m, 1, &like);
    procs_kill(m, who);
    procs_open(m, who);
    procs_meet(m, 3);
    for (unsigned i = 0; i < m->count; i++)
        procs_read_keys(m, i, 1, KV_QUORUM, 0);
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    procs_free(m);
}

Test(processes, node_without_a_log_keeps_its_identity, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    forgetful_dies(2);
}

Test(processes, creator_without_a_log_creates_no_second_cluster, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    forgetful_dies(0);
}

/** Stores in memory: a node that dies is lost, and restarts as a new node that takes its place. */
Test(processes, a_node_in_memory_comes_back_as_another, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m;

    m = procs_new(3);
    for (unsigned i = 0; i < m->count; i++) {
        *m->nodes[i].setup.dir = '\0';
        m->nodes[i].setup.durability = KV_DEFAULT;
    }
    procs_open_all(m);
    procs_meet(m, 3);
    like.w = KV_ALL; /* otherwise the kill may leave the third copy of a write to anti-entropy */
    procs_write_keys(m, 1, &like);
    like = procs_in_time();
    procs_kill(m, 2);
    procs_open(m, 2);
    procs_meet(m, 3);
    procs_all_have(m, 1);
    procs_write_keys(m, 2, &like);
    procs_all_have(m, 2);
    procs_free(m);
}

/* --- starting nodes --------------------------------------------------------------------------- */

Test(processes, an_address_that_is_taken, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    struct stat st;
    procs *m;

    m = procs_new(2);
    cr_assert(listen(m->nodes[0].held, 1) == 0);
    cr_assert(procs_try(m, 0) == KV_EINUSE, "%s: %s", kv_strerror(m->nodes[0].open_err),
              m->nodes[0].open_detail);
    cr_assert(strstr(m->nodes[0].open_detail, m->nodes[0].setup.listen), "the detail is \"%s\"",
              m->nodes[0].open_detail);
    (void)close(m->nodes[0].held);
    m->nodes[0].held = -1;
    procs_open(m, 0); /* the same directory, now that the address is free */
    cr_assert(stat(m->nodes[0].setup.dir, &st) == 0);
    m->nodes[1].setup.start = KV_CREATE;
    memcpy(m->nodes[1].setup.listen, m->nodes[0].setup.listen, PROCS_ADDRESS_MAX);
    cr_assert(procs_try(m, 1) == KV_EINUSE); /* by another node of this test */
    procs_free(m);
}

Test(processes, invalid_addresses, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    static const char *const bad[] = {
        "nonsense",  "127.0.0.1", "127.0.0.1:0",  "127.0.0.1:99999", "no-such-host.invalid:4000",
        "[::1:4000", ":4000",     "0.0.0.0:4000", "[::]:4000"};
    procs *m;

    m = procs_new(1);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        (void)snprintf(m->nodes[0].setup.listen, PROCS_ADDRESS_MAX, "%s", bad[i]);
        cr_assert(procs_try(m, 0) == KV_EINVAL, "listen at \"%s\": %s: %s", bad[i],
                  kv_strerror(m->nodes[0].open_err), m->nodes[0].open_detail);
        cr_assert(strlen(m->nodes[0].open_detail) > 10, "\"%s\": the detail is \"%s\"", bad[i],
                  m->nodes[0].open_detail);
    }
    procs_free(m);
}

static void serve_at(const char *host)
{
    procs_request like = procs_in_time();
    procs *m = procs_new(3);

    for (unsigned i = 0; i < m->count; i++) {
        procs_setup *s = &m->nodes[i].setup;

        (void)snprintf(s->listen, sizeof s->listen, "%s:%u", host, m->nodes[i].port);
        if (i > 0)
            memcpy(s->seeds[0], m->nodes[0].setup.listen, PROCS_ADDRESS_MAX);
    }
    procs_open_all(m);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    procs_all_have(m, 1);
    procs_free(m);
}

Test(processes, an_address_by_name_and_one_of_ipv6, TAGS(clock), .fini = procs_fini, .timeout = 60)
{
    serve_at("localhost");
    if (!kvt_has_ipv6())
        SKIP("this machine has no IPv6");
    serve_at("[::1]");
}

Test(processes, a_seed_that_is_down_at_first, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time(), hasty = {.timeout_ms = KVT_SLOW * 500u};
    static procs_answer a;
    uint64_t begin;
    procs *m;

    m = procs_new(3);
    /* Also a seed whose name cannot be resolved, which only shows when the node connects. */
    (void)snprintf(m->nodes[2].setup.seeds[1], PROCS_ADDRESS_MAX, "no-such-host.invalid:4000");
    m->nodes[2].setup.seed_count = 2;
    procs_open(m, 1);
    procs_open(m, 2);
    begin = procs_now_ms();
    cr_assert(procs_put(m, 1, "a", "b", &hasty, &a) == KV_EUNAVAILABLE);
    cr_assert(procs_now_ms() - begin < 2 * hasty.timeout_ms);
    cr_assert(strstr(a.detail, "no seed has answered"), "the detail is \"%s\"", a.detail);
    procs_open(m, 0);
    procs_meet(m, 3);
    procs_write_keys(m, 1, &like);
    procs_all_have(m, 1);
    procs_free(m);
}

/* --- clocks ----------------------------------------------------------------------------------- */

static procs *three_with_clocks(int64_t first_ms, int64_t second_ms, int64_t third_ms)
{
    const int64_t shifts[] = {first_ms, second_ms, third_ms};
    procs *m = procs_new(3);

    for (unsigned i = 0; i < m->count; i++) {
        procs_setup *s = &m->nodes[i].setup;

        s->clock_shift_ms = shifts[i];
        s->has_policy = i == 0;
        s->conflict = KV_LAST_WRITE_WINS;
    }
    procs_open_all(m);
    procs_meet(m, 3);
    return m;
}

/** The last write wins, although every clock shows another time. */
Test(processes, clock_skew, TAGS(clock), .fini = procs_fini, .timeout = 120)
{
    procs_request like = procs_in_time();
    procs *m;

    m = three_with_clocks(20000, 0, -20000);
    for (unsigned version = 1; version <= 3; version++)
        procs_write_keys(m, version, &like);
    procs_kill(m, 0); /* the one whose clock is ahead */
    procs_write_keys(m, 4, &like);
    procs_open(m, 0);
    procs_meet(m, 3);
    procs_hints_delivered(m);
    procs_all_have(m, 4);
    procs_free(m);
}

/** The clock of one node is ten minutes ahead. Its writes are accepted, and later writes replace
 *  them. */
Test(processes, writes_of_a_node_with_a_fast_clock_are_replaceable, TAGS(clock), .fini = procs_fini,
     .timeout = 120)
{
    procs_request like = procs_in_time();
    static procs_answer a;
    procs *m;

    m = three_with_clocks(0, 0, 600000);
    for (unsigned i = 0; i < PROCS_KEYS; i++) {
        int err = procs_put(m, i % 3, procs_key_of(i), procs_text_of(i, 1), &like, &a);

        cr_assert_eq(err, KV_OK, "%s: %s", kv_strerror(err), a.detail);
        for (unsigned node = 0; node < 3; node++)
            procs_await_value(m, node, procs_key_of(i), procs_text_of(i, 1), &like);
    }
    procs_kill(m, 2);
    procs_write_keys(m, 2, &like);
    procs_read_keys(m, 0, 2, KV_QUORUM, 0);
    procs_read_keys(m, 1, 2, KV_QUORUM, 0);
    procs_free(m);
}
