/*
 * Watches in the swarm; see the header, to which the numbers in parentheses refer.
 */
#include "sim/cluster/swarm/watches.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/sim_cluster.h"
#include "sim/sim_history.h"
#include "system/base/check.h"

#define EXPIRING      (SWARM_WATCHED_KEYS - 1)
#define WRITE_GAP_MAX (2 * SWARM_S)
#define WATCHED_NS    (12 * SWARM_S) /* the last part of the faults; in some seeds all of them */
#define LAST_WRITES   6u
#define WAIT_STEP_NS  (500 * SWARM_MS)
#define WAIT_STEPS    60u

static bool is_recorded(bool strong, unsigned key)
{
    return strong && key != EXPIRING;
}

static uint64_t record_begin(swarm_watches *x, const kv_request *q)
{
    uint64_t operation;
    int err = kv_history_begin(x->history, q, 0, &operation);

    KVI_ASSERT(err == KV_OK);
    return operation;
}

static void record_end(swarm_watches *x, uint64_t operation, int err, const kv_result *result)
{
    int recorded = kv_history_end(x->history, operation, err, result, 0);

    KVI_ASSERT(recorded == KV_OK);
}

static kv *space_at(swarm_watches *x, unsigned machine, bool strong)
{
    if (machine == x->client)
        return strong ? x->strong : x->db;
    if (strong)
        swarm_cluster_open_strong(x->cluster);
    return strong ? x->cluster->machines[machine].strong : x->cluster->machines[machine].db;
}

/* --- requests --------------------------------------------------------------------------------- */

static void ended(void *user, uint64_t ticket, int err, const kv_result *result)
{
    swarm_watched_op *op = user;

    (void)ticket;
    op->refused = err != KV_OK && err != KV_EUNCERTAIN && err != KV_EIO;
    if (op->recorded)
        record_end(op->all, op->recorded, err, result);
}

/* The value of a put is its number. */
static void ask(swarm_watches *x)
{
    unsigned what = (unsigned)kvt_rng_below(&x->rng, 10);
    bool strong = swarm_chance(&x->rng, 50);
    kv *db = space_at(x, (unsigned)kvt_rng_below(&x->rng, x->cluster->plan->machines), strong);
    char key[KVT_WATCHER_KEY_MAX], value[16];
    kv_request q = KV_REQUEST_INIT;
    kv_op o = KV_OP_INIT;
    swarm_watched_op *op;
    int err;

    if (!db || x->count == SWARM_WATCHED_OPS)
        return;
    op = &x->ops[x->count];
    *op = (swarm_watched_op){.all = x, .strong = strong};
    op->key = (unsigned)kvt_rng_below(&x->rng, SWARM_WATCHED_KEYS);
    q.call = what < 2 ? KV_REQUEST_DELETE : what < 4 && strong ? KV_REQUEST_GET : KV_REQUEST_PUT;
    q.key = kvt_watcher_key(x->prefix, op->key, key);
    q.op = &o;
    if (q.call == KV_REQUEST_PUT) {
        q.value = (kv_slice){value, (size_t)snprintf(value, sizeof value, "%u", x->count)};
        o.flags = KV_OVERWRITE;
        o.ttl_ms = op->key == EXPIRING ? swarm_between(&x->rng, 1, 4000) : 0;
    }
    x->count++;
    if (is_recorded(strong, op->key))
        op->recorded = record_begin(x, &q);
    err = kv_submit(db, &q, ended, op, NULL);
    if (err)
        ended(op, 0, err, NULL);
}

/* --- the watchers ----------------------------------------------------------------------------- */

static void begin_read(swarm_watcher *w, unsigned key)
{
    char name[KVT_WATCHER_KEY_MAX];
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_GET;
    q.key = kvt_watcher_key(w->all->prefix, key, name);
    if (is_recorded(w->host.strong, key))
        w->reads[key] = record_begin(w->all, &q);
}

static void seen(kvt_watcher *host, unsigned key, const kv_result *result)
{
    swarm_watcher *w = host->user;
    swarm_watches *x = w->all;

    for (uint32_t i = 0; i < result->count; i++) {
        char text[16];
        unsigned long put;

        (void)snprintf(text, sizeof text, "%.*s", (int)result->values[i].len,
                       (const char *)result->values[i].data);
        put = strtoul(text, NULL, 10);
        if (put >= x->count || x->ops[put].key != key || x->ops[put].strong != host->strong)
            oracle_report(x->oracle, "watch: nobody has put \"%s\" to key %u", text, key);
        else
            x->ops[put].shown = true;
    }
    if (is_recorded(host->strong, key))
        record_end(x, w->reads[key], result->count > 0 ? KV_OK : KV_ENOTFOUND, result);
    begin_read(w, key);
    x->cluster->judged[SWARM_COUNT_EVENTS]++;
}

static void report(swarm_watches *x, const swarm_watcher *w, const char *why)
{
    oracle_report(x->oracle, "watch: at machine %u, %s, %u keys from %s%02u: %s", w->machine,
                  w->host.strong ? "strong" : "available", w->host.count, x->prefix, w->host.first,
                  why);
}

/* Opens the watch, if its store runs and the last one has had its callback. */
static void revive(swarm_watches *x, swarm_watcher *w)
{
    bool paused = w->machine != x->client && x->cluster->machines[w->machine].paused;
    bool opens = !w->host.watch && !w->host.asking && !paused;
    kv *db = opens ? space_at(x, w->machine, w->host.strong) : NULL;

    if (db) {
        for (unsigned key = w->host.first; key < w->host.first + w->host.count; key++)
            begin_read(w, key);
        kvt_watcher_open(&w->host, db);
    }
    kvt_watcher_wake(&w->host);
    if (w->host.why[0])
        report(x, w, w->host.why);
}

static void close_at(void *user, unsigned machine)
{
    swarm_watches *x = user;

    for (unsigned i = 0; i < SWARM_WATCHERS; i++)
        if (x->watchers[i].machine == machine)
            kvt_watcher_close(&x->watchers[i].host);
}

/* Breaks some links of the client, each in one direction; or none. */
static void cut_client(swarm_watches *x, unsigned percent)
{
    for (unsigned i = 0; i < x->cluster->plan->machines; i++) {
        kv_sim_cut(x->cluster->sim, x->client, i, swarm_chance(&x->rng, percent));
        kv_sim_cut(x->cluster->sim, i, x->client, swarm_chance(&x->rng, percent));
    }
}

void swarm_watches_step(swarm_watches *x)
{
    uint64_t now = kv_sim_now(x->cluster->sim);

    if (now < x->write_at)
        return;
    x->write_at = now + (swarm_chance(&x->rng, 30) ? 0 : kvt_rng_below(&x->rng, WRITE_GAP_MAX));
    ask(x);
    if (now >= x->cut_until) {
        cut_client(x, x->cluster->plan->cuts && swarm_chance(&x->rng, 30) ? 40 : 0);
        x->cut_until = now + kvt_rng_below(&x->rng, 15 * SWARM_S);
    }
    for (unsigned i = 0; i < SWARM_WATCHERS; i++) {
        swarm_watcher *w = &x->watchers[i];

        if (now < w->due_ns)
            continue;
        revive(x, w);
        w->host.sleeps = swarm_chance(&x->rng, 10);
        w->due_ns = now + kvt_rng_below(&x->rng, 4 * SWARM_S);
    }
}

/* --- the end ---------------------------------------------------------------------------------- */

/* (4) */
static void await_equal(swarm_watches *x, swarm_watcher *w)
{
    char why[128];
    unsigned key = 0;
    int err = KV_EUNAVAILABLE;

    for (unsigned i = 0; i < WAIT_STEPS && err; i++) {
        if (i > 0)
            kv_sim_run(x->cluster->sim, WAIT_STEP_NS);
        revive(x, w);
        if (!w->host.watch)
            continue;
        if (w->machine != x->client)
            swarm_cluster_blocking(x->cluster, w->machine, true);
        err = kvt_watcher_compare(&w->host, &key);
        if (w->machine != x->client)
            swarm_cluster_blocking(x->cluster, w->machine, false);
        if (err && err != KV_ECONFLICT && w->host.err && w->machine == x->client &&
            (x->cluster->renames > 0 || x->cluster->plan->changes))
            return; /* the client may know no address of a present member */
    }
    x->cluster->judged[SWARM_COUNT_EQUAL_COPIES] += !err;
    (void)snprintf(why, sizeof why, "the copy is stale in the end: key %u: %s; the watch: %s", key,
                   kv_strerror(err), kv_strerror(w->host.err));
    if (err)
        report(x, w, why);
}

static void await_all_equal(swarm_watches *x)
{
    for (unsigned i = 0; i < SWARM_WATCHERS; i++)
        revive(x, &x->watchers[i]);
    kv_sim_run(x->cluster->sim, 100 * SWARM_MS);
    for (unsigned i = 0; i < SWARM_WATCHERS && x->oracle->violations == 0; i++)
        await_equal(x, &x->watchers[i]);
}

/* Returns true if the copy has the keys that gets find. *key: one that differs. */
static bool has_readable_keys(swarm_watcher *w, unsigned *key, unsigned *readable)
{
    *readable = 0;
    for (*key = w->host.first; *key < w->host.first + w->host.count; ++*key) {
        int err = kvt_watcher_compare_key(&w->host, *key);

        if (err == KV_ECONFLICT)
            return false;
        *readable += err == KV_OK;
    }
    return true;
}

/* (5) */
static void await_readable_equal(swarm_watches *x, swarm_watcher *w)
{
    unsigned key, readable, steps = 0;
    char why[128];

    while (!has_readable_keys(w, &key, &readable)) {
        if (++steps == WAIT_STEPS) {
            (void)snprintf(why, sizeof why, "key %u can be read, and is not reported", key);
            report(x, w, why);
            return;
        }
        kv_sim_run(x->cluster->sim, WAIT_STEP_NS);
        revive(x, w);
    }
    x->cluster->judged[SWARM_COUNT_PARTIAL_COPIES] += readable > 0 && readable < w->host.count;
}

static void write_some(swarm_watches *x)
{
    for (unsigned i = 0; i < LAST_WRITES; i++) {
        ask(x);
        kv_sim_run(x->cluster->sim, kvt_rng_below(&x->rng, 30 * SWARM_MS));
    }
}

/* (5) */
static void watch_from_a_partition(swarm_watches *x)
{
    unsigned machines = x->cluster->plan->machines,
             away = (machines + swarm_chance(&x->rng, 50)) / 2;
    unsigned first = (unsigned)kvt_rng_below(&x->rng, machines);

    for (unsigned i = 0; i < away; i++) {
        kv_sim_cut(x->cluster->sim, x->client, (first + i) % machines, true);
        kv_sim_cut(x->cluster->sim, (first + i) % machines, x->client, true);
    }
    kv_sim_run(x->cluster->sim, kvt_rng_below(&x->rng, 10 * SWARM_S));
    write_some(x);
    for (swarm_watcher *w = x->watchers; w < x->watchers + SWARM_WATCHERS; w++) {
        if (w->machine != x->client || x->oracle->violations > 0)
            continue;
        if (swarm_chance(&x->rng, 30)) {
            kvt_watcher_close(&w->host);
            kv_sim_run(x->cluster->sim, 100 * SWARM_MS);
        }
        revive(x, w);
        await_readable_equal(x, w);
    }
}

void swarm_watches_finish(swarm_watches *x)
{
    kv_history_report history = KV_HISTORY_REPORT_INIT;

    cut_client(x, 0);
    await_all_equal(x);
    if (!strchr(x->prefix, '{'))
        watch_from_a_partition(x);
    cut_client(x, 70);
    write_some(x);
    cut_client(x, 0);
    await_all_equal(x);
    for (unsigned i = 0; i < x->count; i++)
        if (x->ops[i].shown && x->ops[i].refused)
            oracle_report(x->oracle, "watch: put %u was refused, and an event has it", i);
    if (kv_history_check(x->history, &history))
        oracle_report(x->oracle, "watch: the strong keyspace: %s", kv_error_detail());
    swarm_watches_end(x);
}

void swarm_watches_end(swarm_watches *x)
{
    for (unsigned i = 0; i < SWARM_WATCHERS; i++)
        kvt_watcher_close(&x->watchers[i].host);
    if (kv_close(x->strong) || kv_close(x->db))
        KVI_ASSERT(false);
    x->strong = x->db = NULL;
}

/* --- the beginning ---------------------------------------------------------------------------- */

void swarm_watches_begin(swarm_watches *x)
{
    swarm_cluster *c = x->cluster;
    const char *seeds[SWARM_MACHINES_MAX];
    kv_options o = KV_OPTIONS_INIT;
    int err = kv_sim_set_role(c->sim, x->client, KV_ROLE_READER);

    for (unsigned i = 0; i < c->plan->machines; i++)
        seeds[i] = c->machines[i].address;
    o.flags = KV_CLIENT;
    o.listen = swarm_chance(&x->rng, 50) ? "client" : NULL;
    o.seeds = seeds;
    o.seed_count = c->plan->machines;
    if (!err)
        err = kv_sim_open(c->sim, x->client, &o, &x->db);
    if (!err)
        err = kv_space(x->db, "strong", NULL, &x->strong);
    if (err)
        oracle_report(x->oracle, "watch: the client does not open: %s", kv_error_detail());
    x->write_at =
        kv_sim_now(c->sim) + (swarm_chance(&x->rng, 5) ? SWARM_S : SWARM_FAULTY_NS - WATCHED_NS);
    for (unsigned i = 0; i < SWARM_WATCHERS; i++)
        x->watchers[i].due_ns = x->write_at + kvt_rng_below(&x->rng, 4 * SWARM_S);
}

void swarm_watches_init(swarm_watches *x, swarm_cluster *c, swarm_oracle *o, uint64_t seed)
{
    unsigned node;
    int err;

    *x = (swarm_watches){.cluster = c, .oracle = o, .client = c->sim->count - 1};
    kvt_rng_init(&x->rng, seed ^ UINT64_C(0x3a7c4e5));
    x->prefix = swarm_chance(&x->rng, 75) ? "~{w}" : "~w";
    node = (unsigned)kvt_rng_below(&x->rng, c->plan->machines);
    for (unsigned i = 0; i < SWARM_WATCHERS; i++) {
        swarm_watcher *w = &x->watchers[i];

        w->all = x;
        w->machine = i < 2 ? node : x->client;
        w->host = (kvt_watcher){.prefix = x->prefix, .count = SWARM_WATCHED_KEYS, .strong = i % 2};
        w->host.restamps = c->plan->lww && !w->host.strong;
        w->host.seen = seen;
        w->host.user = w;
        if (swarm_chance(&x->rng, 25)) {
            w->host.first = (unsigned)kvt_rng_below(&x->rng, SWARM_WATCHED_KEYS);
            w->host.count = 1;
        }
    }
    c->before_kill = close_at;
    c->before_kill_user = x;
    err = kv_history_new(&x->history);
    KVI_ASSERT(err == KV_OK);
    kvi_history_set_strong(x->history);
}

void swarm_watches_deinit(swarm_watches *x)
{
    kv_history_free(x->history);
}
