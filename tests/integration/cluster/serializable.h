/*
 * A KV_SERIALIZABLE cluster of three nodes, with real threads, TCP and files, for one test file.
 * The last node runs its callbacks in kv_step(), so it opens snapshots and iterators without
 * waiting.
 */
#ifndef KVT_INTEGRATION_CLUSTER_SERIALIZABLE_H
#define KVT_INTEGRATION_CLUSTER_SERIALIZABLE_H

#include <criterion/criterion.h>

#include <poll.h>
#include <stdio.h>

#include "support/check.h"
#include "support/ports.h"
#include "support/tags.h"
#include "support/tmpdir.h"

#define NODES      3
#define PATIENT_MS 60000u

static char dir[256], addresses[NODES][32];
static kv *nodes[NODES];
static kv_result got = KV_RESULT_INIT;

static inline void open_node_with(int i, uint32_t timeout_ms)
{
    const char *seed = addresses[0];
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    char path[300];

    (void)snprintf(path, sizeof path, "%s/%d", dir, i);
    policy.mode = KV_SERIALIZABLE;
    o.flags = KV_TRUSTED_NETWORK | (i == NODES - 1 ? KV_CALLBACKS_IN_STEP : 0);
    o.policy = &policy;
    o.start = i == 0 ? KV_CREATE : KV_JOIN;
    o.listen = addresses[i];
    o.seeds = &seed;
    o.seed_count = 1;
    o.timeout_ms = timeout_ms;
    OK(kv_open(path, &o, &nodes[i]));
}

static inline void open_node(int i)
{
    open_node_with(i, PATIENT_MS);
}

static inline void close_node(int i)
{
    OK(kv_close(nodes[i]));
    nodes[i] = NULL;
}

static inline bool all_vote(void)
{
    kv_member m[NODES] = {KV_MEMBER_INIT, KV_MEMBER_INIT, KV_MEMBER_INIT};
    kv_ring_status status = KV_RING_STATUS_INIT;
    size_t count = NODES;

    return kv_members(nodes[0], m, &count) == KV_OK && count == NODES && m[0].weight > 0 &&
           m[1].weight > 0 && m[2].weight > 0 &&
           kv_ring_progress(nodes[0], NULL, &status) == KV_OK && status.stage == KV_RING_SETTLED;
}

static inline void begin(void)
{
    uint16_t ports[NODES];

    kvt_tmpdir(dir, sizeof dir);
    kvt_free_ports(ports, NODES);
    for (int i = 0; i < NODES; i++) {
        (void)snprintf(addresses[i], sizeof addresses[i], "127.0.0.1:%u", ports[i]);
        open_node(i);
        OK(kv_wait_cluster(nodes[i], NULL));
    }
    while (!all_vote())
        (void)poll(NULL, 0, 5);
}

static inline void end(void)
{
    kv_result_free(&got);
    for (int i = 0; i < NODES; i++)
        close_node(i);
    kvt_rmtree(dir);
}

#define FIXTURE TAGS(clock), .init = begin, .fini = end, .timeout = 120

static inline int put(kv *db, const char *key, const char *value, const kv_op *op)
{
    return kv_put(db, key, strlen(key), value, strlen(value), op, &got);
}

static inline bool shows(const kv_result *r, const char *value)
{
    return r->count == 1 && r->values[0].len == strlen(value) &&
           memcmp(r->values[0].data, value, strlen(value)) == 0;
}

/** value NULL: the key must have none. */
static inline void expect(kv *db, const char *key, const char *value, const kv_op *op)
{
    int err = kv_get(db, key, strlen(key), op, &got);

    cr_assert_eq(err, value ? KV_OK : KV_ENOTFOUND, "%s: %s", key, kv_error_detail());
    cr_assert(!value || shows(&got, value), "%s is not %s", key, value);
}

/** Checks the rest of an iterator, as "key=value " for each entry, and closes it. */
static inline void expect_rest(kv_iter *it, int (*move)(kv_iter *, kv_entry *), const char *entries)
{
    kv_entry e = KV_ENTRY_INIT;
    char text[200] = "";
    int err, len = 0;

    while ((err = move(it, &e)) == KV_OK)
        len += snprintf(text + len, sizeof text - (size_t)len, "%.*s=%.*s ", (int)e.key.len,
                        (const char *)e.key.data, (int)e.value.len, (const char *)e.value.data);
    cr_assert_eq(err, KV_ENOTFOUND, "%s", kv_error_detail());
    cr_assert_str_eq(text, entries);
    kv_iter_close(it);
}

static inline void expect_all(kv *db, const char *entries)
{
    kv_iter *it;

    OK(kv_iter_open(db, NULL, &it));
    expect_rest(it, kv_iter_next, entries);
}

static inline void step(void *db)
{
    struct pollfd p = {.fd = kv_pollfd(db), .events = POLLIN};

    cr_assert_eq(poll(&p, 1, (int)PATIENT_MS), 1);
    OK(kv_step(db, 0));
}

#endif
