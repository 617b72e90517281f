/*
 * An example of a custom transport. custom_transport_unix.c sends messages over Unix sockets. This
 * program first verifies it with kv_transport_check(), and then runs a cluster of three nodes over
 * it. These are the tests for any new transport. The program is linked with libkvsim instead of
 * libkv because of the check. A program that only uses the transport is linked with libkv.
 *
 *     custom_transport
 *
 * With arguments it runs one node instead, which kvctl can reach: see custom_transport_node.c.
 *
 * Exit status: 0 all tests passed, 1 a test failed.
 */
#include <kv_sim.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "custom_transport_node.h"
#include "custom_transport_unix.h"

#define NODES KV_TRANSPORT_CHECK_ENDPOINTS

struct trial {
    unix_end *end[NODES];
    char address[NODES][UNIX_ADDRESS_MAX + 1];
    kv *node[NODES];
};

static int make(void *user, unsigned index, kv_transport *out)
{
    struct trial *t = user;

    unix_end_transport(t->end[index], out);
    return KV_OK;
}

static void report(void *user, const char *clause, int passed, const char *detail)
{
    (void)user;
    printf("  %-18s %s%s%s\n", clause,
           passed < 0 ? "-"
           : passed   ? "ok"
                      : "FAILED",
           *detail ? ": " : "", detail);
}

static int must(int err, const char *what)
{
    if (err != KV_OK)
        fprintf(stderr, "%s: %s (%s)\n", what, kv_strerror(err), kv_error_detail());
    return err;
}

static int check(struct trial *t)
{
    kv_transport_check_config config = KV_TRANSPORT_CHECK_CONFIG_INIT;

    config.user = t;
    config.make = make;
    config.report = report;
    for (unsigned i = 0; i < NODES; i++)
        config.addresses[i] = t->address[i];
    config.nobody = "@custom-transport-nobody";
    config.invalid = "no at";
    return must(kv_transport_check(&config), "kv_transport_check");
}

static int open_node(struct trial *t, unsigned i)
{
    const char *first = t->address[0];
    kv_options o = KV_OPTIONS_INIT;
    kv_transport transport = KV_TRANSPORT_INIT;

    unix_end_transport(t->end[i], &transport);
    o.transport = &transport;
    o.listen = t->address[i];
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.seeds = &first;
    o.seed_count = i == 0 ? 0 : 1;
    return must(kv_open(NULL, &o, &t->node[i]), "open");
}

/* Writes at one node and reads at another. The third may be closed by then. */
static int use(struct trial *t, const char *key, const char *value)
{
    kv_result r = KV_RESULT_INIT;
    int err = must(kv_put(t->node[0], key, strlen(key), value, strlen(value), NULL, NULL), "put");

    if (!err)
        err = must(kv_get(t->node[2], key, strlen(key), NULL, &r), "get");
    if (!err)
        printf("  %s: %.*s\n", key, (int)r.values->len, (const char *)r.values->data);
    if (!err && (r.values->len != strlen(value) || memcmp(r.values->data, value, r.values->len)))
        err = KV_ECORRUPT;
    kv_result_free(&r);
    return err;
}

static int run_cluster(struct trial *t)
{
    int err = KV_OK;

    for (unsigned i = 0; i < NODES && !err; i++)
        err = open_node(t, i);
    if (!err)
        err = use(t, "three nodes", "written at the first, read at the third");
    if (!err) {
        err = must(kv_close(t->node[1]), "close");
        t->node[1] = NULL;
    }
    if (!err)
        err = use(t, "two of three", "still available");
    for (unsigned i = 0; i < NODES; i++)
        if (must(kv_close(t->node[i]), "close"))
            err = KV_EIO;
    return err;
}

int main(int argc, char **argv)
{
    struct trial t = {0};
    int err = KV_OK;

    if (argc > 1)
        return serve_node(argc, argv);
    for (unsigned i = 0; i < NODES; i++) {
        (void)snprintf(t.address[i], sizeof t.address[i], "@custom-transport-%ld-%u",
                       (long)getpid(), i);
        t.end[i] = unix_end_new();
        if (!t.end[i])
            err = KV_ENOMEM;
    }
    printf("the contract of kv_transport:\n");
    if (!err)
        err = check(&t);
    printf("a cluster over this transport:\n");
    if (!err)
        err = run_cluster(&t);
    for (unsigned i = 0; i < NODES; i++)
        unix_end_free(t.end[i]);
    return err != KV_OK;
}
