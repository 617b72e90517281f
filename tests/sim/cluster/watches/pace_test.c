/*
 * Watches keep up with steady writes: over distance, during a listing, and while some of their keys
 * cannot be read. Each value is the time of its put, so an event shows its own delay.
 */
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/coordinator/watch/watch.h"
#include "sim/cluster/watches/watch_cluster.h"
#include "support/tags.h"

#define KEYS_MAX  4000u
#define VALUE_MAX 60000u
#define SCATTER   7919u /* a prime, so the puts go through all keys */

typedef struct host {
    watch_cluster w;
    const char *prefix;
    unsigned keys;
    size_t value_len;
    uint64_t value[VALUE_MAX / sizeof(uint64_t)];
    unsigned turn, in_flight;
    bool unreadable[KEYS_MAX];
    uint64_t written_ns[KEYS_MAX], copy_ns[KEYS_MAX];

    kv_watch *watch;
    bool current;
    unsigned errors;
    uint64_t since_ns, delay_ns; /* the longest delay of a put that was made since then */
} host;

static kv_slice name_of(const host *h, unsigned key, char text[32])
{
    return (kv_slice){text, (size_t)snprintf(text, 32, "%s%04u", h->prefix, key)};
}

static void written(void *user, uint64_t ticket, int err, const kv_result *result)
{
    host *h = user;

    (void)ticket;
    (void)result;
    cr_assert_eq(err, KV_OK, "%s", kv_error_detail());
    h->in_flight--;
}

static void put(host *h, unsigned key)
{
    kv_request q = KV_REQUEST_INIT;
    char text[32];

    if (h->unreadable[key])
        return;
    h->value[0] = h->written_ns[key] = kv_sim_now(h->w.sim);
    q.call = KV_REQUEST_PUT;
    q.key = name_of(h, key, text);
    q.value = (kv_slice){h->value, h->value_len};
    OK(kv_submit(h->w.space[0], &q, written, h, NULL));
    h->in_flight++;
}

static void put_all(host *h)
{
    for (unsigned key = 0; key < h->keys; key++)
        for (put(h, key); h->in_flight > 50;)
            watch_cluster_run(&h->w, 1);
    while (h->in_flight > 0)
        watch_cluster_run(&h->w, 1);
}

static void ask(host *h);

static void take_event(void *user, uint64_t ticket, int err, const kv_result *e)
{
    host *h = user;

    (void)ticket;
    if (err == KV_ECANCELED)
        return;
    h->errors += err != KV_OK;
    h->current = !err && e->event == KV_EVENT_CURRENT;
    if (!err && e->event == KV_EVENT_VALUE) {
        char digits[5] = "";
        uint64_t put_ns;

        memcpy(digits, (const char *)e->key.data + strlen(h->prefix), 4);
        memcpy(&put_ns, e->values->data, sizeof put_ns);
        h->copy_ns[strtoul(digits, NULL, 10)] = put_ns;
        if (put_ns >= h->since_ns)
            h->delay_ns = kvi_max_u64(h->delay_ns, kv_sim_now(h->w.sim) - put_ns);
    }
    ask(h);
}

static void ask(host *h)
{
    kv_request q = KV_REQUEST_INIT;

    q.call = KV_REQUEST_WATCH;
    q.watch = h->watch;
    OK(kv_submit(h->w.space[h->w.client], &q, take_event, h, NULL));
}

/* Replaces the watch, and empties the copy. */
static void open_watch(host *h, uint32_t flags)
{
    kv_watch_close(h->watch);
    watch_cluster_run(&h->w, 10);
    memset(h->copy_ns, 0, sizeof h->copy_ns);
    h->errors = 0;
    h->watch = watch_cluster_watch(h->w.space[h->w.client], h->prefix, KV_WATCH_PREFIX | flags);
    ask(h);
}

static host *begin(unsigned nodes, const char *prefix, unsigned keys, size_t value_len)
{
    host *h = calloc(1, sizeof *h);

    cr_assert_not_null(h);
    h->w.nodes = nodes;
    h->w.memory = 64u << 20;
    h->w.policy.conflict = KV_LAST_WRITE_WINS;
    h->prefix = prefix;
    h->keys = keys;
    h->value_len = value_len;
    watch_cluster_begin(&h->w);
    put_all(h);
    return h;
}

static void end(host *h)
{
    kv_watch_close(h->watch);
    watch_cluster_run(&h->w, 10);
    watch_cluster_end(&h->w);
    free(h);
}

static void set_round_trip(host *h, uint64_t ms)
{
    kv_sim_network network = KV_SIM_NETWORK_INIT;

    network.delay_min_ns = network.delay_max_ns = ms * KVI_MS_NS / 2;
    kv_sim_set_network(h->w.sim, &network);
    watch_cluster_run(&h->w, 3000);
}

static void write_steadily(host *h, unsigned per_second, unsigned seconds)
{
    for (unsigned i = 0; i < per_second * seconds; i++) {
        put(h, h->turn++ * SCATTER % h->keys);
        kv_sim_run(h->w.sim, KVI_SECOND_NS / per_second);
    }
}

/* Requires that each put of a series is reported within a time, and that the copy is whole then. */
static void require_pace(host *h, unsigned per_second, unsigned seconds, uint64_t delay_ms)
{
    h->since_ns = kv_sim_now(h->w.sim);
    h->delay_ns = 0;
    write_steadily(h, per_second, seconds);
    watch_cluster_run(&h->w, delay_ms);
    cr_assert_leq(h->delay_ns, delay_ms * KVI_MS_NS, "an event is late: %u ms",
                  (unsigned)(h->delay_ns / KVI_MS_NS));
    for (unsigned key = 0; key < h->keys; key++)
        cr_assert(h->unreadable[key] || h->copy_ns[key] == h->written_ns[key],
                  "an event is late: key %u is not reported", key);
}

Test(watch_pace, a_distant_watch_reads_hundreds_of_keys_in_a_round_trip)
{
    host *h = begin(3, "{p}", 2000, 100);

    open_watch(h, 0);
    set_round_trip(h, 80);
    write_steadily(h, 1500, 2);
    h->w.surveys = 0;
    require_pace(h, 1500, 1, 600);
    cr_assert(h->w.surveys == 0 && h->errors == 0, "the watch lists, or has failed");
    end(h);
}

Test(watch_pace, a_listing_delays_no_change_and_causes_no_other_listing, TAGS(slow))
{
    host *h = begin(3, "{p}", KEYS_MAX, 1000);

    open_watch(h, 0);
    set_round_trip(h, 40);
    watch_cluster_close(&h->w, 2);
    watch_cluster_open(&h->w, 2);
    h->w.surveys = 0;
    require_pace(h, 400, 14, 1000);
    cr_assert_gt(h->w.surveys, 100);
    h->w.surveys = 0;
    require_pace(h, 400, 1, 300);
    cr_assert_eq(h->w.surveys, 0, "the watch goes on listing");
    end(h);
}

Test(watch_pace, values_that_are_larger_than_expected_take_little_memory)
{
    host *h = begin(3, "{p}", 300, 8);
    kv_statistics s = KV_STATISTICS_INIT;
    unsigned values = 0;

    h->watch = watch_cluster_watch(h->w.space[h->w.client], h->prefix, KV_WATCH_PREFIX);
    watch_cluster_run(&h->w, 1000);
    for (unsigned i = 0; i < 4; i++) { /* the batches grow */
        do
            OK(kv_watch_next(h->watch, 1000, &h->w.result));
        while (h->w.result.event != KV_EVENT_CURRENT);
        h->value_len = i < 3 ? h->value_len : VALUE_MAX;
        put_all(h);
        watch_cluster_run(&h->w, 100);
    }
    OK(kv_watch_next(h->watch, 1000, &h->w.result));
    watch_cluster_run(&h->w, 6000);
    OK(kv_stats(h->w.db[h->w.client], &s));
    cr_assert_lt(s.memory_other, 12 * KVI_WATCH_BATCH_BYTES, "a slow host holds %u bytes",
                 (unsigned)s.memory_other);
    for (values = 1; kv_watch_next(h->watch, 1000, &h->w.result) == KV_OK;)
        values += h->w.result.event == KV_EVENT_VALUE;
    cr_assert_eq(values, h->keys);
    end(h);
}

static void find_unreadable(host *h)
{
    unsigned count = 0;

    for (unsigned key = 0; key < h->keys; key++) {
        kv_op op = KV_OP_INIT;
        char text[32];
        kv_slice name = name_of(h, key, text);

        op.flags = KV_PRIMARIES_ONLY;
        op.timeout_ms = 100;
        h->unreadable[key] =
            kv_get(h->w.space[h->w.client], name.data, name.len, &op, NULL) != KV_OK;
        count += h->unreadable[key];
    }
    cr_assert(count > 0 && count < h->keys / 2, "%u keys cannot be read", count);
}

/* The client loses these messages to and from two of six nodes. 0: the nodes are closed. */
static void keep_up_without_two_nodes(unsigned losses, uint64_t listing_ms, uint64_t delay_ms)
{
    host *h = begin(6, "p/", 100, 8);

    open_watch(h, 0);
    for (unsigned node = 4; node < 6; node++) {
        watch_cluster_lose(&h->w, h->w.client, node, losses);
        watch_cluster_lose(&h->w, node, h->w.client, losses);
        if (losses == 0)
            watch_cluster_close(&h->w, node);
    }
    watch_cluster_run(&h->w, 15000);
    put_all(h);
    watch_cluster_run(&h->w, 30000);
    find_unreadable(h);
    require_pace(h, 20, 5, delay_ms);
    open_watch(h, KV_WATCH_CHANGES);
    put_all(h);
    require_pace(h, 20, 5, delay_ms);
    open_watch(h, 0);
    watch_cluster_run(&h->w, listing_ms);
    require_pace(h, 1, 1, delay_ms);
    cr_assert(h->errors == 1 && !h->current);
    watch_cluster_lose(&h->w, WATCH_ANY, WATCH_ANY, 0);
    for (unsigned node = 4; node < 6 && losses == 0; node++)
        watch_cluster_open(&h->w, node);
    memset(h->unreadable, 0, sizeof h->unreadable);
    watch_cluster_run(&h->w, 30000);
    require_pace(h, 1, 1, 25);
    cr_assert(h->errors == 1 && h->current);
    end(h);
}

Test(watch_pace, dead_replicas_delay_no_key_that_has_enough_others)
{
    keep_up_without_two_nodes(0, 1000, 100);
}

Test(watch_pace, reads_that_time_out_delay_other_keys_by_two_timeouts_at_most)
{
    keep_up_without_two_nodes(WATCH_LOSE_READS, 20000, 2 * KV_TIMEOUT_DEFAULT_MS + 100);
    keep_up_without_two_nodes(WATCH_LOSE_ALL, 20000, 2 * KV_TIMEOUT_DEFAULT_MS + 100);
}
