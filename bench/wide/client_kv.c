/*
 * libkv's client (KV_CLIENT) of nodes with default options, without TLS. Its puts are plain: they
 * have neither a context nor KV_OVERWRITE.
 */
#include "wide/client.h"

#include <inttypes.h>
#include <semaphore.h>
#include <stdio.h>

#include "cluster/nodes.h"
#include "cluster/system.h"
#include "system/base/base.h"

#define IN_FLIGHT_MAX 64u
#define JOIN_LIMIT_NS KVI_MINUTE_NS
#define TAG_LEN       8u

/** Submitted requests. The callback of each one submits the next. */
typedef struct flight {
    const requests *r;
    _Atomic uint64_t begun;
    sem_t finished; /* is posted once for each slot */
} flight;

typedef struct slot {
    flight *of;
    kv_slice value;
} slot;

static node_process nodes[CLUSTER_NODES];
static kv *db;
static kv_op writes = KV_OP_INIT;

static void await_members(unsigned count)
{
    static node_answer a;
    for (uint64_t until = clock_ns() + JOIN_LIMIT_NS; !a.settled || a.members < count;) {
        REQUIRE(clock_ns() < until);
        clock_sleep_until(clock_ns() + 20 * KVI_MS_NS);
        REQUIRE(node_tell(nodes, &(node_command){.call = NODE_LOOK}) && node_hear(nodes, &a));
    }
}

static bool start(const char *dir, unsigned count, bool synced, uint8_t mode)
{
    char program[PLACE_PATH_MAX];
    const char *seed = nodes[0].setup.listen;
    kv_options o = KV_OPTIONS_INIT;
    kv_result first = KV_RESULT_INIT;
    writes.durability = synced ? KV_DEFAULT : KV_OS;
    REQUIRE(node_find_program(program, sizeof program));
    for (unsigned i = 0; i < count; i++) {
        node_setup *setup = &nodes[i].setup;
        *setup = (node_setup){.durability = writes.durability, .mode = mode, .n = (uint8_t)count};
        snprintf(setup->dir, sizeof setup->dir, "%s/node-%u", dir, i);
        if (i > 0)
            memcpy(setup->seed, seed, sizeof setup->seed);
        REQUIRE(node_address(setup->listen) && node_start(&nodes[i], program));
    }
    await_members(count);
    o.flags = KV_CLIENT | KV_TRUSTED_NETWORK;
    o.seeds = &seed;
    o.seed_count = 1;
    MUST(kv_open(NULL, &o, &db));
    MUST(kv_put(db, "first", 5, "1", 1, &writes, &first));
    REQUIRE(first.durability == (synced ? KV_DISK : KV_OS));
    kv_result_free(&first);
    return true;
}

static void stop(void)
{
    MUST(kv_close(db));
    for (unsigned i = 0; i < CLUSTER_NODES; i++)
        node_stop(&nodes[i]);
}

static void check(const kv_result *result, kv_slice value)
{
    REQUIRE(worker_same((kv_slice){result->values[0].data, result->values[0].len}, value));
}

static kv_done_fn done;

static void submit_next(slot *s)
{
    const requests *r = s->of->r;
    char key[RECORD_KEY_LEN];
    kv_request q = KV_REQUEST_INIT;
    uint64_t i = s->of->begun++;
    if (i >= r->order.count) {
        sem_post(&s->of->finished);
        return;
    }
    s->value = client_record(r, i, key);
    q.key = engine_key(key);
    q.call = r->put ? KV_REQUEST_PUT : KV_REQUEST_GET;
    if (r->put) {
        q.value = s->value;
        q.op = &writes;
    }
    MUST(kv_submit(db, &q, done, s, NULL));
}

static void done(void *user, uint64_t, int err, const kv_result *result)
{
    slot *s = user;
    MUST(err);
    if (!s->of->r->put)
        check(result, s->value);
    submit_next(s);
}

static void run_submitted(const requests *r)
{
    flight f = {.r = r};
    slot slots[IN_FLIGHT_MAX];
    REQUIRE(r->in_flight <= IN_FLIGHT_MAX && sem_init(&f.finished, 0, 0) == 0);
    for (unsigned i = 0; i < r->in_flight; i++) {
        slots[i].of = &f;
        submit_next(&slots[i]);
    }
    for (unsigned i = 0; i < r->in_flight; i++)
        REQUIRE(sem_wait(&f.finished) == 0);
    sem_destroy(&f.finished);
}

static void run(const requests *r)
{
    char key[RECORD_KEY_LEN];
    kv_result result = KV_RESULT_INIT;
    if (r->in_flight > 1) {
        run_submitted(r);
        return;
    }
    for (uint64_t i = 0; i < r->order.count; i++) {
        kv_slice value = client_record(r, i, key);
        if (r->put) {
            MUST(kv_put(db, key, sizeof key, value.data, value.len, &writes, NULL));
        } else {
            MUST(kv_get(db, key, sizeof key, NULL, &result));
            check(&result, value);
        }
    }
    kv_result_free(&result);
}

static void write_prefix(char key[TAG_LEN + RECORD_KEY_LEN], uint64_t tag)
{
    snprintf(key, TAG_LEN + 1, "{%06" PRIu64 "}", tag % 1000000);
}

static void write_tag(uint64_t tag)
{
    char key[TAG_LEN + RECORD_KEY_LEN];
    kv_batch *batch;
    write_prefix(key, tag);
    MUST(kv_batch_new(db, &batch));
    for (uint64_t n = 0; n < CLIENT_TAG_KEYS; n++) {
        kv_slice value = client_tag_value(tag, n);
        record_key(key + TAG_LEN, n);
        MUST(kv_batch_put(batch, key, sizeof key, value.data, value.len, NULL));
    }
    MUST(kv_batch_commit(batch, &writes, NULL));
    kv_batch_free(batch);
}

static void scan_tag(uint64_t tag)
{
    char key[TAG_LEN + RECORD_KEY_LEN];
    const kv_range range = {.size = sizeof range, .prefix = {key, TAG_LEN}};
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *iter;
    write_prefix(key, tag);
    MUST(kv_iter_open(db, &range, &iter));
    for (uint64_t n = 0; n < CLIENT_TAG_KEYS; n++) {
        record_key(key + TAG_LEN, n);
        MUST(kv_iter_next(iter, &e));
        REQUIRE(worker_same(e.key, (kv_slice){key, sizeof key}) &&
                worker_same((kv_slice){e.value.data, e.value.len}, client_tag_value(tag, n)));
    }
    REQUIRE(kv_iter_next(iter, &e) == KV_ENOTFOUND);
    kv_iter_close(iter);
}

static void write_list(uint64_t count)
{
    char key[RECORD_KEY_LEN];
    kv_batch *batch;
    for (uint64_t n = 0; n < count;) {
        MUST(kv_batch_new(db, &batch));
        for (uint64_t end = n + 1000; n < end && n < count; n++) {
            kv_slice value = client_listed(n);
            record_key(key, n);
            MUST(kv_batch_put(batch, key, sizeof key, value.data, value.len, NULL));
        }
        MUST(kv_batch_commit(batch, &writes, NULL));
        kv_batch_free(batch);
    }
}

static void scan_list(uint64_t first)
{
    char from[RECORD_KEY_LEN], key[RECORD_KEY_LEN];
    const kv_range range = {.size = sizeof range, .from = {from, sizeof from}};
    kv_entry e = KV_ENTRY_INIT;
    kv_iter *iter;
    record_key(from, first);
    MUST(kv_iter_open(db, &range, &iter));
    for (uint64_t n = first; n < first + CLIENT_SCAN_KEYS; n++) {
        record_key(key, n);
        MUST(kv_iter_next(iter, &e));
        REQUIRE(worker_same(e.key, engine_key(key)) &&
                worker_same((kv_slice){e.value.data, e.value.len}, client_listed(n)));
    }
    kv_iter_close(iter);
}

const client_ops client_kv = {start, stop, run, write_tag, scan_tag, write_list, scan_list};
