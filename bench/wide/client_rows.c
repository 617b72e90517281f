/*
 * See client_rows.h.
 */
#include "wide/client_rows.h"

#include <stdio.h>

#define TAG_SCANS 10u /* of each tag */

/** Times puts of new keys, their overwrites, and gets. `reads` is the number of gets of a key. */
static void put_and_get(const client_ops *c, const char *kind, requests r, unsigned reads)
{
    char row[64];
    r.put = true;
    for (unsigned pass = 0; pass < 2; pass++) {
        r.version = pass;
        c->run(&r);
        snprintf(row, sizeof row, "%s%s", pass == 0 ? "put" : "overwrite", kind);
        worker_lap(row, r.order.count);
    }
    r.put = false;
    c->run(&r);
    worker_lap("", 0);
    for (unsigned i = 0; i < reads; i++)
        c->run(&r);
    snprintf(row, sizeof row, "get%s", kind);
    worker_lap(row, reads * r.order.count);
}

static uint64_t used; /* the records below this number are written */

/** Each call returns other keys. */
static requests new_keys(uint64_t count, size_t len, unsigned in_flight)
{
    requests r = {.in_flight = in_flight, .first = used, .len = len};
    r.order = shuffle_make(worker_scaled(count), 0);
    used += r.order.count;
    return r;
}

static void tags(const client_ops *c)
{
    uint64_t count = worker_scaled(200);
    for (uint64_t tag = 0; tag < count; tag++)
        c->write_tag(tag);
    worker_lap("batch of 100 keys of a hash tag", count);
    for (uint64_t i = 0; i < TAG_SCANS * count; i++)
        c->scan_tag(i % count);
    worker_lap("scan of 100 keys of a hash tag", TAG_SCANS * count);
}

/** Call this before new_keys(). */
static void short_scans(const client_ops *c)
{
    const shuffle order = shuffle_make(worker_scaled(100000), 0);
    uint64_t count = worker_scaled(8000);
    used = order.count + CLIENT_SCAN_KEYS;
    c->write_list(used);
    for (unsigned pass = 0; pass < 2; pass++) {
        for (uint64_t i = 0; i < count; i++)
            c->scan_list(shuffle_at(&order, i));
        worker_lap(pass == 0 ? "" : "scan of 10", count);
    }
}

static const struct group {
    const char *name;
    unsigned nodes;
    bool synced;
    uint8_t mode;
} GROUPS[] = {
    {"one", 1, false, KV_AP},
    {"three", 3, false, KV_AP},
    {"three-synced", 3, true, KV_AP},
    {"serializable", 1, false, KV_SERIALIZABLE},
    {"serializable-synced", 1, true, KV_SERIALIZABLE},
};

bool client_rows_run(const client_ops *c, const char *group, const char *dir)
{
    const struct group *g = GROUPS;
    while (strcmp(g->name, group) != 0)
        REQUIRE(++g < GROUPS + sizeof GROUPS / sizeof *GROUPS);
    bool synced = g->synced;
    if (c->start == NULL || !c->start(dir, g->nodes, synced, g->mode))
        return false;
    if (!synced && g->mode == KV_SERIALIZABLE)
        short_scans(c);
    worker_lap("", 0);
    put_and_get(c, "", new_keys(synced ? 500 : 4000, 100, 1), synced ? 0 : 2);
    put_and_get(c, ", 64 in flight", new_keys(synced ? 10000 : 25000, 100, 64), synced ? 0 : 2);
    if (!synced && g->mode == KV_AP) {
        tags(c);
        put_and_get(c, " of 1 MB", new_keys(16, 1000000, 1), 8);
    }
    c->stop();
    return true;
}
