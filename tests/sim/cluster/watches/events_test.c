/*
 * Watches in a cluster without faults: their events, how soon they come, and what they cost.
 */
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/coordinator/watch/watch.h"
#include "cluster/node/impl.h"
#include "sim/cluster/watches/watch_cluster.h"
#include "sim/cluster/watches/watcher.h"

#define PROMPT_MS 25u

static const kv_policy KINDS[] = {
    {.conflict = KV_SIBLINGS}, {.conflict = KV_LAST_WRITE_WINS}, {.mode = KV_STRONG}};

/* --- events ----------------------------------------------------------------------------------- */

static void require_context_of_get(watch_cluster *w, kv *space, const char *key)
{
    kv_result got = KV_RESULT_INIT;

    OK(kv_get(space, key, strlen(key), NULL, &got));
    cr_assert(kvi_slice_eq(got.context, w->result.context));
    cr_assert_eq(got.values[0].expires_ms, w->result.values[0].expires_ms);
    kv_result_free(&got);
}

static void follow_a_prefix(watch_cluster *w, unsigned machine)
{
    kv *space = w->space[machine];
    kv_op brief = KV_OP_INIT;
    kv_watch *watch;

    watch_cluster_put(w, 0, "p/a", "1");
    watch_cluster_put(w, 0, "q/a", "other");
    watch = watch_cluster_watch(space, "p/", KV_WATCH_PREFIX);
    watch_cluster_expect(w, watch, 100, "p/a=1");
    require_context_of_get(w, space, "p/a");
    watch_cluster_expect(w, watch, 100, ".");
    brief.ttl_ms = 3000;
    OK(kv_put(w->space[1], "p/b", 3, "2", 1, &brief, NULL));
    watch_cluster_expect(w, watch, PROMPT_MS, "p/b=2");
    require_context_of_get(w, space, "p/b");
    watch_cluster_expect(w, watch, PROMPT_MS, ".");
    watch_cluster_put(w, 0, "q/a", NULL);
    watch_cluster_put(w, 2, "p/a", NULL);
    watch_cluster_expect(w, watch, PROMPT_MS, "-p/a .");
    watch_cluster_expect_none(w, watch, 2800);
    watch_cluster_expect(w, watch, 300, "-p/b .");
    watch_cluster_expect_none(w, watch, 100); /* a strong keyspace has decided a tombstone */
    w->reads = 0;
    watch_cluster_expect_none(w, watch, 5000);
    cr_assert_eq(w->reads, 0, "an idle watch reads");
    kv_watch_close(watch);
}

Test(watch_cluster, events_have_what_gets_return_at_nodes_and_clients)
{
    for (unsigned kind = 0; kind < 3; kind++) {
        watch_cluster w = {.nodes = 4, .policy = KINDS[kind], .unlisted = kind == 1};

        watch_cluster_begin(&w);
        follow_a_prefix(&w, 3);
        follow_a_prefix(&w, w.client);
        watch_cluster_end(&w);
    }
}

static int merge_to_count(void *user, kv_slice key, const kv_value *values, uint32_t count,
                          void *out, size_t capacity, size_t *len)
{
    (void)user;
    (void)values;
    *len =
        (size_t)snprintf(out, capacity, "%u of %.*s", count, (int)key.len, (const char *)key.data);
    return KV_OK;
}

Test(watch_cluster, an_event_has_all_siblings_or_their_merged_value)
{
    for (unsigned merges = 0; merges < 2; merges++) {
        watch_cluster w = {.nodes = 3, .merge = merges ? merge_to_count : NULL};
        kv_result first = KV_RESULT_INIT;
        kv_op op = KV_OP_INIT;
        kv_watch *watch;

        watch_cluster_begin(&w);
        OK(kv_put(w.space[0], "k", 1, "first", 5, NULL, &first));
        op.context = first.context;
        for (unsigned i = 0; i < 2; i++)
            OK(kv_put(w.space[0], "k", 1, "v", 1, &op, NULL));
        watch = watch_cluster_watch(w.space[w.client], "k", 0);
        watch_cluster_expect(&w, watch, PROMPT_MS, merges ? "k=2 of k" : "k=v+v");
        op.context = w.result.context;
        OK(kv_put(w.space[1], "k", 1, "both", 4, &op, NULL));
        watch_cluster_expect(&w, watch, PROMPT_MS, ".");
        watch_cluster_expect(&w, watch, PROMPT_MS, "k=both .");
        kv_watch_close(watch);
        kv_result_free(&first);
        watch_cluster_end(&w);
    }
}

Test(watch_cluster, a_watch_of_changes_has_each_write_after_its_opening)
{
    watch_cluster w = {.nodes = 3};
    kv_watch *watch;

    watch_cluster_begin(&w);
    watch_cluster_put(&w, 0, "before", "1");
    watch_cluster_run(&w, 100);
    watch = watch_cluster_watch(w.space[w.client], "", KV_WATCH_PREFIX | KV_WATCH_CHANGES);
    watch_cluster_put(&w, 0, "after", "2");
    watch_cluster_run(&w, 100);
    watch_cluster_expect(&w, watch, PROMPT_MS, "after=2 .");
    watch_cluster_expect_none(&w, watch, 5000);
    watch_cluster_close(&w, 2);
    watch_cluster_expect(&w, watch, 10000, "? .");
    kv_watch_close(watch);
    watch_cluster_end(&w);
}

Test(watch_cluster, a_watch_of_changes_misses_nothing_by_the_first_request_or_other_keyspaces)
{
    watch_cluster w = {.nodes = 3, .unused = true};
    kv_watch *watch;
    kv *other;

    watch_cluster_begin(&w);
    cr_assert_eq(kvi_ring_stage(kvi_node_ring(w.db[0]->store->node)), KVI_RING_FORMING);
    watch = watch_cluster_watch(w.space[w.client], "k", KV_WATCH_CHANGES);
    watch_cluster_expect(&w, watch, 1000, ".");
    watch_cluster_expect_none(&w, watch, 2000);
    OK(kv_space(w.db[0], "other", NULL, &other));
    OK(kv_close(other));
    watch_cluster_expect_none(&w, watch, 5000);
    OK(kv_space_drop(w.db[0], "other"));
    watch_cluster_expect_none(&w, watch, 5000);
    cr_assert_eq(kvi_ring_dropped_count(kvi_node_ring(w.db[w.client]->store->node)), 1);
    watch_cluster_put(&w, 0, "k", "v");
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=v .");
    kv_watch_close(watch);
    watch_cluster_end(&w);
}

Test(watch_cluster, a_dropped_keyspace_and_too_many_keys_end_a_watch)
{
    watch_cluster w = {.nodes = 3};
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_watch *small, *watch, *changes;
    char key[KVT_WATCHER_KEY_MAX];
    int err;

    watch_cluster_begin(&w);
    for (unsigned i = 0; i < 50; i++)
        watch_cluster_put(&w, 0, kvt_watcher_key("k", i, key).data, "v");
    o.flags = KV_WATCH_PREFIX;
    o.memory = 1000;
    OK(kv_watch_open(w.space[1], &o, &small));
    while ((err = kv_watch_next(small, 1000, &w.result)) == KV_OK)
        cr_assert_eq(w.result.event, KV_EVENT_VALUE);
    cr_assert_eq(err, KV_ETOOBIG);
    FAILS(kv_watch_next(small, 0, &w.result), KV_ETOOBIG, "memory");
    watch = watch_cluster_watch(w.space[w.client], "none", 0);
    changes = watch_cluster_watch(w.space[2], "none", KV_WATCH_CHANGES);
    watch_cluster_expect(&w, watch, PROMPT_MS, ".");
    watch_cluster_expect(&w, changes, PROMPT_MS, ".");
    OK(kv_space_drop(w.db[0], "watched"));
    for (unsigned i = 0; i < 2; i++) {
        FAILS(kv_watch_next(watch, 5000, &w.result), KV_ENOENT, "keyspace");
        FAILS(kv_watch_next(changes, 5000, &w.result), KV_ENOENT, "keyspace");
    }
    kv_watch_close(small);
    FAILS(kv_watch_open(w.space[2], &o, &small), KV_ENOENT, "dropped");
    kv_watch_close(watch);
    kv_watch_close(changes);
    watch_cluster_end(&w);
}

Test(watch_cluster, a_host_that_never_waits_gets_all_pages_of_a_listing)
{
    enum { KEYS = 200 };
    watch_cluster w = {.nodes = 3};
    char key[16], value[1000] = "";
    unsigned values = 0;
    kv_watch *watch;

    watch_cluster_begin(&w);
    memset(value, 'v', sizeof value - 1);
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "k%u", i);
        watch_cluster_put(&w, i % 3, key, value);
    }
    watch = watch_cluster_watch(w.space[0], "k", KV_WATCH_PREFIX);
    for (unsigned frames = 0; w.result.event != KV_EVENT_CURRENT; frames++) {
        cr_assert_lt(frames, 60);
        while (kv_watch_next(watch, 0, &w.result) == KV_OK && w.result.event == KV_EVENT_VALUE)
            values++;
        watch_cluster_run(&w, 16);
    }
    cr_assert_eq(values, KEYS);
    kv_watch_close(watch);
    watch_cluster_end(&w);
}

/* --- time and cost ---------------------------------------------------------------------------- */

/* Requires that each watcher has each put of a series within 25 ms of its answer. */
static void require_prompt(watch_cluster *w, kvt_watcher *hosts, unsigned count, unsigned puts)
{
    for (unsigned i = 0; i < puts; i++) {
        char key[KVT_WATCHER_KEY_MAX], value[16];

        (void)kvt_watcher_key(hosts->prefix, i / 2 % hosts->count, key);
        (void)snprintf(value, sizeof value, "%u", i);
        watch_cluster_put(w, i % 3, key, value);
        watch_cluster_run(w, PROMPT_MS);
        for (unsigned k = 0; k < count; k++)
            cr_assert(hosts[k].events == i + 1 && hosts[k].current && !hosts[k].why[0],
                      "put %u is not reported in time to watcher %u: %s", i, k, hosts[k].why);
        watch_cluster_run(w, i % 3 * i * 7);
    }
}

static void watch_promptly(watch_cluster *w, const char *prefix, unsigned keys, unsigned puts)
{
    kvt_watcher hosts[2];

    for (unsigned k = 0; k < 2; k++) {
        hosts[k] = (kvt_watcher){.prefix = prefix, .count = keys};
        kvt_watcher_open(&hosts[k], w->space[w->client - k]);
    }
    watch_cluster_run(w, 1000);
    require_prompt(w, hosts, 2, puts);
    for (unsigned k = 0; k < 2; k++)
        kvt_watcher_close(&hosts[k]);
    watch_cluster_run(w, 10);
}

Test(watch_cluster, a_change_is_reported_within_25_ms)
{
    for (unsigned kind = 0; kind < 3; kind++) {
        watch_cluster w = {.nodes = 5, .policy = KINDS[kind], .unlisted = kind == 2};

        watch_cluster_begin(&w);
        watch_promptly(&w, "key", 1, 20);
        watch_promptly(&w, "{tag}", 4, 20);
        watch_promptly(&w, "wide", 8, 20);
        for (unsigned i = 0; i < w.nodes; i++) /* so a write costs what it did before */
            cr_assert_lt(w.db[i]->store->node->replication->replica.updates->listener_count,
                         KVI_UPDATE_LISTENERS_MAX);
        watch_cluster_end(&w);
    }
}

Test(watch_cluster, distant_members_of_a_large_ring_report_changes)
{
    watch_cluster w = {.nodes = 66};

    watch_cluster_begin(&w);
    watch_promptly(&w, "wide", 8, 8);
    watch_cluster_end(&w);
}

Test(watch_cluster, a_host_that_reads_no_events_causes_no_reads)
{
    watch_cluster w = {.nodes = 3, .policy = {.mode = KV_STRONG}};
    kv_watch *watch;

    watch_cluster_begin(&w);
    watch = watch_cluster_watch(w.space[w.client], "k", KV_WATCH_PREFIX);
    watch_cluster_expect(&w, watch, 100, ".");
    w.reads = 0;
    for (unsigned i = 0; i < 200; i++)
        watch_cluster_put(&w, 0, "k", i % 2 ? "last" : "other");
    cr_assert_eq(w.reads, 0);
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=last .");
    kv_watch_close(watch);
    watch_cluster_end(&w);
}

/* Returns the time that a series of additions of the client takes. */
static uint64_t time_additions(watch_cluster *w, const char *key)
{
    uint64_t begin_ns = kv_sim_now(w->sim);

    for (unsigned i = 0; i < 100; i++)
        OK(kv_add(w->space[w->client], key, strlen(key), 1, NULL, NULL));
    return kv_sim_now(w->sim) - begin_ns;
}

Test(watch_cluster, watches_at_distant_replicas_do_not_slow_a_strong_writer)
{
    watch_cluster w = {.nodes = 3, .policy = {.mode = KV_STRONG}};
    kv_sim_network network = KV_SIM_NETWORK_INIT;
    char key[KVT_WATCHER_KEY_MAX];
    uint64_t alone_ns, watched_ns;
    kvt_watcher hosts[3];

    watch_cluster_begin(&w);
    network.delay_min_ns = 20 * KVI_MS_NS;
    network.delay_max_ns = 24 * KVI_MS_NS;
    kv_sim_set_network(w.sim, &network);
    watch_cluster_run(&w, 3000);
    alone_ns = time_additions(&w, kvt_watcher_key("k", 0, key).data);
    for (unsigned k = 0; k < 3; k++) {
        hosts[k] = (kvt_watcher){.prefix = "k", .count = 1, .strong = true};
        kvt_watcher_open(&hosts[k], w.space[k]);
    }
    watch_cluster_run(&w, 3000);
    watched_ns = time_additions(&w, key);
    cr_assert_lt(watched_ns, alone_ns + alone_ns / 12, "the watches slow the writer");
    for (unsigned k = 0; k < 3; k++) {
        cr_assert(hosts[k].events >= 10 && hosts[k].errors == 0 && !hosts[k].why[0],
                  "watcher %u has %u events: %s", k, (unsigned)hosts[k].events, hosts[k].why);
        kvt_watcher_close(&hosts[k]);
    }
    watch_cluster_run(&w, 100);
    watch_cluster_end(&w);
}

#define MANY 10000u

typedef struct one_of_many {
    struct many *all;
    kv_watch *watch;
} one_of_many;

typedef struct many {
    kv *db;
    unsigned rounds, values;
    one_of_many each[MANY];
} many;

static void ask_again(one_of_many *one);

static void count_event(void *user, uint64_t ticket, int err, const kv_result *result)
{
    one_of_many *one = user;

    (void)ticket;
    if (err == KV_ECANCELED)
        return;
    cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
    one->all->rounds += result->event == KV_EVENT_CURRENT;
    one->all->values += result->event == KV_EVENT_VALUE;
    ask_again(one);
}

static void ask_again(one_of_many *one)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_WATCH;
    q.watch = one->watch;
    OK(kv_submit(one->all->db, &q, count_event, one, NULL));
}

/* Puts and gets at the origin of the watches for a time. None may take long. */
static void require_quick_requests(watch_cluster *w, uint64_t ms)
{
    for (uint64_t end_ns = kv_sim_now(w->sim) + ms * KVI_MS_NS; kv_sim_now(w->sim) < end_ns;) {
        uint64_t begin_ns = kv_sim_now(w->sim);

        watch_cluster_put(w, w->client, "unwatched", "v");
        OK(kv_get(w->space[w->client], "unwatched", 9, NULL, NULL));
        cr_assert_lt(kv_sim_now(w->sim) - begin_ns, 15 * KVI_MS_NS);
        watch_cluster_run(w, 50);
    }
}

static void require_memory_within_limits(watch_cluster *w)
{
    for (unsigned i = 0; i <= w->client; i++) {
        kv_statistics s = KV_STATISTICS_INIT;

        OK(kv_stats(w->db[i], &s));
        cr_assert_lt(s.memory_other, i == w->client ? w->memory / 2 : w->memory / 16,
                     "%llu bytes at %u", (unsigned long long)s.memory_other, i);
    }
}

Test(watch_cluster, ten_thousand_watches_cost_few_messages_and_delay_no_request)
{
    watch_cluster w = {.nodes = 3, .memory = 64u << 20};
    many *m = calloc(1, sizeof *m);
    char key[16];

    cr_assert_not_null(m);
    watch_cluster_begin(&w);
    m->db = w.space[w.client];
    for (unsigned i = 0; i < MANY; i++) {
        (void)snprintf(key, sizeof key, "key%05u", i);
        m->each[i] = (one_of_many){m, watch_cluster_watch(m->db, key, 0)};
        ask_again(&m->each[i]);
    }
    require_quick_requests(&w, 3000);
    cr_assert_eq(m->rounds, MANY);
    require_memory_within_limits(&w);
    w.reads = w.watch_messages = 0;
    watch_cluster_run(&w, 10000);
    cr_assert(w.reads == 0 && w.watch_messages <= 2 * 11 * w.nodes);
    watch_cluster_put(&w, 0, "key04711", "v");
    watch_cluster_run(&w, PROMPT_MS);
    cr_assert_eq(m->values, 1);

    watch_cluster_lose(&w, w.client, 0, WATCH_LOSE_QUESTIONS); /* all of them poll */
    watch_cluster_run(&w, 4000);
    w.reads = 0;
    watch_cluster_run(&w, 2000);
    cr_assert(w.reads > 1000 && w.reads <= 3 * 2 * KVI_SECOND_NS / KVI_WATCH_PACE_NS, "%llu reads",
              (unsigned long long)w.reads);
    watch_cluster_put(&w, 0, "key09999", "v");
    watch_cluster_run(&w, PROMPT_MS);
    cr_assert_eq(m->values, 2);
    for (unsigned i = 0; i < MANY; i++)
        kv_watch_close(m->each[i].watch);
    watch_cluster_end(&w);
    free(m);
}
