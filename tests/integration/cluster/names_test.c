/*
 * Nodes on TCP that advertise host names, while their IP addresses change and the name service
 * still returns old ones.
 */
#ifndef KV_WITHOUT_TCP

#include <criterion/criterion.h>

#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <kv.h>

#include "support/names.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODES    4u
#define PATIENCE 60 /* seconds */

static struct {
    char dir[512];
    unsigned port;
    kv *db[NODES];
} fixture;

static void name_is(unsigned i, unsigned host)
{
    char name[16], number[16];

    (void)snprintf(name, sizeof name, "n%u.test", i);
    (void)snprintf(number, sizeof number, "127.0.0.%u", host);
    kvt_name_is(name, number);
}

/* Opens node i at the address 127.0.0.host. */
static void open_at(unsigned i, unsigned host)
{
    char path[600], listen[32], name[32], seed[32];
    const char *seeds[] = {seed};
    kv_options o = KV_OPTIONS_INIT;

    (void)snprintf(path, sizeof path, "%s/%u", fixture.dir, i);
    (void)snprintf(listen, sizeof listen, "127.0.0.%u:%u", host, fixture.port);
    (void)snprintf(name, sizeof name, "n%u.test:%u", i, fixture.port);
    (void)snprintf(seed, sizeof seed, "n0.test:%u", fixture.port);
    o.flags = KV_TRUSTED_NETWORK;
    o.durability = KV_OS;
    o.listen = listen;
    o.advertise = name;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = seeds;
    o.seed_count = i == 0 ? 0 : 1;
    cr_assert_eq(kv_open(path, &o, &fixture.db[i]), KV_OK, "%s", kv_error_detail());
}

/* Returns whether each node can reach all others: a put at any node is acknowledged by all
 * replicas. */
static bool all_reach_all(void)
{
    kv_op op = KV_OP_INIT;

    op.flags = KV_OVERWRITE | KV_PRIMARIES_ONLY;
    op.w = 3;
    op.timeout_ms = 500;
    for (unsigned i = 0; i < NODES; i++)
        for (int key = 0; key < 12; key++)
            if (kv_put(fixture.db[i], &key, sizeof key, "value", 5, &op, NULL) != KV_OK)
                return false;
    return true;
}

static void await_all(const char *when)
{
    time_t end = time(NULL) + PATIENCE;

    while (!all_reach_all())
        cr_assert_lt(time(NULL), end, "%s: %s", when, kv_error_detail());
}

Test(names, two_nodes_exchange_their_addresses, TAGS(clock), .timeout = 200)
{
    uint16_t port;

    kvt_free_ports(&port, 1);
    fixture.port = port;
    kvt_tmpdir(fixture.dir, sizeof fixture.dir);
    for (unsigned i = 0; i < NODES; i++) {
        name_is(i, 10 + i);
        open_at(i, 10 + i);
    }
    await_all("at first");
    cr_assert_eq(kv_close(fixture.db[2]), KV_OK);
    cr_assert_eq(kv_close(fixture.db[3]), KV_OK);
    open_at(2, 13);
    open_at(3, 12);
    for (unsigned i = 0; i < 5; i++) /* connections go to the wrong nodes */
        (void)all_reach_all();
    name_is(2, 13);
    name_is(3, 12);
    await_all("after the names are right");
    for (unsigned i = 0; i < NODES; i++)
        cr_assert_eq(kv_close(fixture.db[i]), KV_OK);
    kvt_rmtree(fixture.dir);
}

/* A machine knows its own name as a rule. A test program must not learn it from the machine. */
Test(names, the_resolver_of_the_machine_is_not_asked, TAGS(clock))
{
    struct addrinfo *found = NULL;
    char own[256] = "";

    cr_assert_eq(gethostname(own, sizeof own - 1), 0);
    if (strcmp(own, "localhost") != 0)
        cr_assert_eq(getaddrinfo(own, NULL, NULL, &found), EAI_NONAME);
    cr_assert_eq(getaddrinfo("ip6-localhost", NULL, NULL, &found), EAI_NONAME);
    cr_assert_eq(getaddrinfo("localhost", NULL, NULL, &found), 0);
    freeaddrinfo(found);
}

#endif
