/*
 * Watches in a cluster with faults. Each test plays a schedule that breaks a simpler protocol
 * (coordinator/watch/watch_sources.h). The swarm has random ones (swarm/watches.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "api/store.h"
#include "cluster/jobs/peer.h"
#include "cluster/node/impl.h"
#include "sim/cluster/watches/watch_cluster.h"
#include "sim/sim_cluster.h"
#include "support/rng.h"

#define PROMPT_MS 25u
#define LATE_MS   2500u /* a lost message is repeated, or the watch polls */

static kvi_streams *streams_at(const watch_cluster *w, unsigned machine)
{
    return &w->db[machine]->store->node->replication->replica.streams;
}

/* Starts three nodes and a watch of the client on the key "k", which has the value "old". */
static kv_watch *begin(watch_cluster *w, kv_policy policy)
{
    kv_watch *watch;

    *w = (watch_cluster){.nodes = 3, .policy = policy};
    watch_cluster_begin(w);
    watch_cluster_put(w, 0, "k", "old");
    watch_cluster_run(w, 100);
    watch = watch_cluster_watch(w->space[w->client], "k", 0);
    watch_cluster_expect(w, watch, PROMPT_MS, "k=old .");
    watch_cluster_expect_none(w, watch, 100);
    return watch;
}

static void end(watch_cluster *w, kv_watch *watch)
{
    kv_watch_close(watch);
    watch_cluster_end(w);
}

Test(watch_faults, a_version_that_one_voter_has_accepted_is_not_reported)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.mode = KV_STRONG});

    kv_watch_close(watch);
    watch = watch_cluster_watch(w.space[0], "k", 0);
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=old .");
    watch_cluster_lose(&w, 0, WATCH_ANY, WATCH_LOSE_ALL);
    cr_assert_eq(kv_put(w.space[0], "k", 1, "undecided", 9, NULL, NULL), KV_EUNCERTAIN);
    cr_assert_eq(kv_watch_next(watch, 10000, &w.result), KV_EUNAVAILABLE,
                 "the watch shows an undecided version");
    watch_cluster_put(&w, 1, "k", "new");
    watch_cluster_lose(&w, 0, WATCH_ANY, 0);
    watch_cluster_expect(&w, watch, 20000, "k=new .");
    end(&w, watch);
}

/* Two replicas report a write. The third one lacks it, and answers the gets. */
static kv_watch *begin_with_stale_reader(watch_cluster *w, unsigned stale)
{
    kv_watch *watch = begin(w, (kv_policy){.r = 1});

    watch_cluster_lose(w, WATCH_ANY, stale, WATCH_LOSE_WRITES);
    watch_cluster_lose(w, w->client, WATCH_ANY, WATCH_LOSE_READS);
    watch_cluster_lose(w, w->client, stale, 0);
    if (watch_cluster_owner(w, "k") == stale) { /* it would coordinate the write */
        watch_cluster_lose(w, (stale + 1) % 3, stale, WATCH_LOSE_ALL);
        watch_cluster_lose(w, (stale + 2) % 3, stale, WATCH_LOSE_ALL);
        watch_cluster_run(w, 5000);
        watch_cluster_expect_none(w, watch, 100);
    }
    watch_cluster_put(w, (stale + 1) % 3, "k", "new");
    watch_cluster_expect_none(w, watch, 1000);
    return watch;
}

Test(watch_faults, each_replica_reports_a_write_that_reaches_it_late)
{
    for (unsigned stale = 0; stale < 3; stale++) {
        watch_cluster w;
        kv_watch *watch = begin_with_stale_reader(&w, stale);

        watch_cluster_lose(&w, WATCH_ANY, stale, 0);
        watch_cluster_expect(&w, watch, 30000, "k=new .");
        end(&w, watch);
    }
}

Test(watch_faults, the_end_of_a_replica_that_lacks_a_write_causes_a_read)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){0});
    unsigned stale = (watch_cluster_owner(&w, "k") + 1) % 3;

    end(&w, watch);
    watch = begin_with_stale_reader(&w, stale);
    watch_cluster_close(&w, stale);
    watch_cluster_lose(&w, w.client, WATCH_ANY, 0);
    watch_cluster_expect(&w, watch, 10000, "k=new .");
    end(&w, watch);
}

Test(watch_faults, a_watch_follows_its_key_to_another_node)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});
    unsigned owner = watch_cluster_owner(&w, "k");
    kv_ring_change change = KV_RING_CHANGE_INIT;
    kv_plan plan = KV_PLAN_INIT;

    change.what = KV_RING_WEIGHT;
    change.node = kvi_node_id(w.db[owner]->store->node);
    plan.changes = &change;
    plan.change_count = 1;
    OK(kv_ring_plan(w.db[0], &plan, NULL));
    OK(kv_ring_commit(w.db[0], &plan, NULL));
    watch_cluster_put(&w, 0, "k", "moving");
    watch_cluster_expect(&w, watch, LATE_MS, "k=moving .");
    watch_cluster_expect_none(&w, watch, 30000);
    cr_assert_neq(watch_cluster_owner(&w, "k"), owner);
    watch_cluster_put(&w, 0, "k", "new");
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=new .");
    cr_assert_eq(kvi_map_count(&streams_at(&w, owner)->by_origin), 0);
    end(&w, watch);
}

Test(watch_faults, a_write_between_a_restart_and_the_new_stream_is_reported)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});
    unsigned owner = watch_cluster_owner(&w, "k");

    kv_sim_pause(w.sim, w.client, 1); /* so it does not see the node unreachable */
    watch_cluster_close(&w, owner);
    watch_cluster_open(&w, owner);
    watch_cluster_put(&w, owner, "k", "new");
    kv_sim_pause(w.sim, w.client, 0);
    watch_cluster_expect(&w, watch, LATE_MS, "k=new .");
    end(&w, watch);
}

Test(watch_faults, a_replica_that_skips_the_messages_is_polled)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});

    kv_watch_close(watch);
    watch_cluster_run(&w, 100);
    watch_cluster_lose(&w, w.client, WATCH_ANY, WATCH_LOSE_QUESTIONS);
    watch = watch_cluster_watch(w.space[w.client], "k", 0);
    watch_cluster_expect(&w, watch, LATE_MS, "k=old .");
    w.reads = 0;
    watch_cluster_expect_none(&w, watch, 10000);
    cr_assert_leq(w.reads, 15);
    watch_cluster_put(&w, 0, "k", "new");
    watch_cluster_expect(&w, watch, LATE_MS, "k=new .");
    watch_cluster_lose(&w, w.client, WATCH_ANY, 0);
    watch_cluster_expect_none(&w, watch, LATE_MS);
    w.reads = 0;
    watch_cluster_expect_none(&w, watch, 10000);
    cr_assert_eq(w.reads, 0, "it goes on polling");
    end(&w, watch);
}

Test(watch_faults, a_range_for_which_a_replica_has_no_memory_is_polled_until_it_fits)
{
    watch_cluster w;
    kv_watch *first = begin(&w, (kv_policy){.n = 1}), *second, *third;
    kvi_streams *streams = streams_at(&w, watch_cluster_owner(&w, "k"));

    second = watch_cluster_watch(w.space[w.client], "{k}2", 0);
    watch_cluster_expect(&w, second, PROMPT_MS, ".");
    streams->pool.limit = streams->pool.used;
    third = watch_cluster_watch(w.space[w.client], "{k}3", 0);
    watch_cluster_expect(&w, third, LATE_MS, ".");
    watch_cluster_put(&w, 0, "k", "new");
    watch_cluster_expect(&w, first, PROMPT_MS, "k=new .");
    watch_cluster_put(&w, 0, "{k}3", "polled");
    watch_cluster_expect(&w, third, LATE_MS, "{k}3=polled .");
    kv_watch_close(second);
    watch_cluster_expect_none(&w, third, LATE_MS);
    watch_cluster_put(&w, 0, "{k}3", "noticed");
    watch_cluster_expect(&w, third, PROMPT_MS, "{k}3=noticed .");
    kv_watch_close(third);
    end(&w, first);
}

Test(watch_faults, a_notice_that_is_lost_is_sent_again)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});

    watch_cluster_lose(&w, WATCH_ANY, w.client, WATCH_LOSE_NOTICES);
    watch_cluster_put(&w, 0, "k", "new");
    watch_cluster_expect_none(&w, watch, 100);
    watch_cluster_lose(&w, WATCH_ANY, w.client, 0);
    watch_cluster_expect(&w, watch, LATE_MS, "k=new .");
    end(&w, watch);
}

Test(watch_faults, a_key_that_changes_again_before_its_acknowledgement_is_reported_again)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});

    watch_cluster_lose(&w, w.client, WATCH_ANY, WATCH_LOSE_QUESTIONS);
    watch_cluster_put(&w, 0, "k", "first");
    watch_cluster_expect(&w, watch, 500, "k=first .");
    watch_cluster_put(&w, 0, "k", "second");
    watch_cluster_lose(&w, w.client, WATCH_ANY, 0);
    watch_cluster_expect(&w, watch, LATE_MS, "k=second .");
    end(&w, watch);
}

Test(watch_faults, a_burst_that_exceeds_a_stream_loses_no_key)
{
    enum { KEYS = 100, KEY_LEN = 1000 };
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){.n = 1});
    const kvi_streams *streams = streams_at(&w, watch_cluster_owner(&w, "k"));
    char key[KEY_LEN + 1];
    unsigned values = 0;

    kv_watch_close(watch);
    watch = watch_cluster_watch(w.space[w.client], "{k}", KV_WATCH_PREFIX);
    watch_cluster_expect(&w, watch, PROMPT_MS, ".");
    watch_cluster_lose(&w, w.client, WATCH_ANY, WATCH_LOSE_QUESTIONS);
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "{k}%0*u", KEY_LEN - 3, i);
        watch_cluster_put(&w, 0, key, "v");
    }
    cr_assert_leq(streams->pool.used, KVI_STREAM_KEYS_BYTES + 1024);
    watch_cluster_lose(&w, w.client, WATCH_ANY, 0);
    while (kv_watch_next(watch, LATE_MS, &w.result) == KV_OK)
        values += w.result.event == KV_EVENT_VALUE;
    cr_assert_eq(values, KEYS, "%u keys of the burst were reported", values);
    end(&w, watch);
}

Test(watch_faults, a_watch_that_is_cut_off_says_so_once_and_catches_up)
{
    static const uint32_t flags[] = {0, KV_WATCH_PREFIX, KV_WATCH_CHANGES};
    static const char *const events[] = {"-k .", "-k .", "?"};
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){0});

    for (unsigned i = 0; i < 3; i++) {
        kv_watch_close(watch);
        watch_cluster_put(&w, 0, "k", "old");
        watch = watch_cluster_watch(w.space[w.client], "k", flags[i]);
        watch_cluster_expect(&w, watch, LATE_MS, i < 2 ? "k=old ." : ".");
        watch_cluster_lose(&w, w.client, WATCH_ANY, WATCH_LOSE_ALL);
        watch_cluster_lose(&w, WATCH_ANY, w.client, WATCH_LOSE_ALL);
        watch_cluster_put(&w, 0, "k", NULL);
        cr_assert_eq(kv_watch_next(watch, 15000, &w.result), KV_EUNAVAILABLE);
        watch_cluster_expect_none(&w, watch, 15000);
        for (unsigned k = 0; k < w.nodes; k++) /* the leases have ended */
            cr_assert_eq(streams_at(&w, k)->pool.used, 0);
        watch_cluster_lose(&w, WATCH_ANY, WATCH_ANY, 0);
        watch_cluster_expect(&w, watch, 15000, events[i]);
        watch_cluster_run(&w, 5000);
    }
    end(&w, watch);
}

Test(watch_faults, a_value_that_is_too_large_for_the_watcher_is_named_and_ends_no_watch)
{
    enum { LEN = 65536 };
    static const char key[] = "k\n\"";
    watch_cluster w = {.nodes = 3};
    char *value = calloc(1, LEN);
    kv_watch *early, *late;

    cr_assert_not_null(value);
    watch_cluster_begin(&w);
    /* As with a small budget. The simulator has no values that exceed the smallest one. */
    w.db[w.client]->store->node->peers.reassembly_bytes_max = LEN / 2;
    early = watch_cluster_watch(w.space[w.client], "k", KV_WATCH_PREFIX);
    watch_cluster_expect(&w, early, LATE_MS, ".");
    OK(kv_put(w.space[0], key, sizeof key - 1, value, LEN, NULL, NULL));
    FAILS(kv_watch_next(early, 10000, &w.result), KV_EUNAVAILABLE,
          "key \"k\\x0a\\x22\": a value is too large");
    late = watch_cluster_watch(w.space[w.client], "k", KV_WATCH_PREFIX);
    FAILS(kv_watch_next(late, 10000, &w.result), KV_EUNAVAILABLE,
          "prefix \"k\": a value is too large");
    watch_cluster_put(&w, 0, key, "small");
    watch_cluster_expect(&w, early, 10000, "k\n\"=small .");
    watch_cluster_expect(&w, late, 10000, "k\n\"=small .");
    kv_watch_close(late);
    end(&w, early);
    free(value);
}

Test(watch_faults, a_listing_goes_on_after_a_value_that_is_too_large)
{
    static const char value[65536];
    watch_cluster w = {.nodes = 3};
    kv_watch *watch;

    watch_cluster_begin(&w);
    w.db[w.client]->store->node->peers.reassembly_bytes_max = sizeof value / 2;
    OK(kv_put(w.space[0], "{k}1", 4, value, sizeof value, NULL, NULL));
    watch_cluster_put(&w, 0, "{k}2", "small");
    watch = watch_cluster_watch(w.space[w.client], "{k}", KV_WATCH_PREFIX);
    FAILS(kv_watch_next(watch, 10000, &w.result), KV_EUNAVAILABLE, "a value is too large");
    watch_cluster_expect(&w, watch, LATE_MS, "{k}2=small");
    watch_cluster_expect_none(&w, watch, 5000);
    watch_cluster_put(&w, 0, "{k}1", NULL);
    watch_cluster_expect(&w, watch, LATE_MS, ".");
    end(&w, watch);
}

/* The only primary that answers may lack writes. So the listing waits until the other nodes count
 * as silent, and then asks the primaries a last time. Some deadlines fall into that last wait. */
Test(watch_faults, a_listing_ends_if_its_deadline_comes_while_it_awaits_silent_primaries)
{
    unsigned values = 0;

    for (uint32_t ms = 1500; ms <= 2000; ms += KVI_PEER_LAST_NS / KVI_MS_NS / 2) {
        watch_cluster w = {.nodes = 5, .policy = {.r = 1, .w = 1}};
        kv_watch *watch;
        unsigned owner;
        int err;

        watch_cluster_begin(&w);
        watch_cluster_put(&w, 0, "{k}1", "v");
        watch_cluster_run(&w, 100);
        owner = watch_cluster_owner(&w, "{k}");
        watch_cluster_lose(&w, WATCH_ANY, owner, WATCH_LOSE_ALL); /* so it stays behind */
        watch_cluster_lose(&w, w.client, WATCH_ANY, WATCH_LOSE_READS);
        watch_cluster_lose(&w, w.client, owner, 0);
        watch_cluster_fall_behind(&w, owner);
        watch_cluster_set_timeout(&w, w.client, ms);
        watch = watch_cluster_watch(w.space[w.client], "{k}", KV_WATCH_PREFIX);
        err = kv_watch_next(watch, LATE_MS, &w.result);
        if (err == KV_OK)
            cr_assert_eq(w.result.event, KV_EVENT_VALUE);
        else /* the deadline has come before that wait */
            cr_assert(err == KV_EUNAVAILABLE && values == 0, "%u ms: %s", ms, kv_strerror(err));
        values += err == KV_OK;
        end(&w, watch);
    }
    cr_assert_gt(values, 0);
}

Test(watch_faults, a_value_that_returns_with_the_clock_is_reported_again)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){0});
    kv_op op = KV_OP_INIT;

    op.ttl_ms = 50000;
    OK(kv_put(w.space[0], "k", 1, "brief", 5, &op, NULL));
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=brief .");
    for (unsigned i = 0; i <= w.client; i++)
        kv_sim_clock_jump(w.sim, i, 60000);
    watch_cluster_expect(&w, watch, 10000, "-k .");
    for (unsigned i = 0; i <= w.client; i++)
        kv_sim_clock_jump(w.sim, i, -60000);
    watch_cluster_expect(&w, watch, 10000, "k=brief .");
    end(&w, watch);
}

/* Writes a key at another node while one allocation of the watcher's store fails. Returns false if
 * the store has made fewer allocations. */
static bool follow_without_memory(watch_cluster *w, unsigned machine, size_t fail_at)
{
    kvi_sim_alloc *alloc = &w->sim->machines[machine].env.alloc;
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    char value[16], last[16] = "";
    kv_watch *watch;
    bool failed;
    int err;

    o.flags = KV_WATCH_PREFIX;
    o.key = (kv_slice){"{k}", 3};
    kvi_sim_alloc_reset(alloc, fail_at, false);
    while ((err = kv_watch_open(w->space[machine], &o, &watch)) != KV_OK)
        cr_assert_eq(err, KV_ENOMEM);
    for (unsigned i = 0; i < 2; i++) {
        (void)snprintf(value, sizeof value, "%zu.%u", fail_at, i);
        watch_cluster_put(w, 1, "{k}1", value);
        while (strcmp(last, value) != 0 || w->result.event != KV_EVENT_CURRENT) {
            err = kv_watch_next(watch, 10000, &w->result);
            cr_assert(err == KV_OK || err == KV_ENOMEM || err == KV_EUNAVAILABLE,
                      "allocation %zu: %s", fail_at, kv_strerror(err));
            if (w->result.count > 0)
                (void)snprintf(last, sizeof last, "%.*s", (int)w->result.values[0].len,
                               (const char *)w->result.values[0].data);
        }
    }
    kv_watch_close(watch);
    watch_cluster_run(w, 5);
    failed = alloc->calls > fail_at;
    kvi_sim_alloc_reset(alloc, KVI_SIM_ALLOC_NEVER, false);
    return failed;
}

Test(watch_faults, any_allocation_may_fail_and_no_event_is_lost)
{
    watch_cluster w = {.nodes = 3, .policy = {.conflict = KV_LAST_WRITE_WINS}};
    size_t fail_at = 0;

    watch_cluster_begin(&w);
    while (follow_without_memory(&w, w.client, fail_at))
        fail_at++;
    cr_assert_gt(fail_at, 20);
    for (fail_at = 0; follow_without_memory(&w, 0, fail_at);)
        fail_at++;
    watch_cluster_end(&w);
}

/* Has a replica take a question of its own node, whose fields are likely to match the stream. */
static void ask_at_random(kvi_streams *all, kvt_rng *rng, const kvi_wire_watch_answer *last)
{
    kvi_wire_watch m = {.id = last->id + (kvt_rng_below(rng, 40) == 0),
                        .stream = kvt_rng_below(rng, 10) ? last->stream : kvt_rng_below(rng, 2),
                        .number = kvt_rng_below(rng, 2 * last->number + 1),
                        .batch = last->batch + kvt_rng_below(rng, 3),
                        .ends = kvt_rng_below(rng, 60) == 0};
    kvi_buf bytes;

    kvi_buf_init(&bytes, all->pool.mem);
    for (uint64_t count = kvt_rng_below(rng, 12); m.edits.count < count; m.edits.count++) {
        kvi_wire_edit e = {kvt_rng_below(rng, 60),
                           (uint8_t)kvt_rng_below(rng, 3),
                           KVI_RING_SPACE_NAMED * (uint32_t)kvt_rng_below(rng, 2),
                           {"k12", 1 + (size_t)kvt_rng_below(rng, 3)}};

        e.key.len -= e.kind == KVI_WIRE_EDIT_KEY ? 0 : e.kind == KVI_WIRE_EDIT_DROP ? e.key.len : 1;
        OK(kvi_wire_edits_put(&bytes, &e));
    }
    m.edits.bytes = kvi_buf_slice(&bytes);
    kvi_streams_receive(all, all->cluster->self, kvt_rng_below(rng, 100) == 0, &m);
    kvi_buf_deinit(&bytes);
}

static void keep_answer(void *user, const kvi_wire_watch_answer *answer)
{
    cr_assert(kvi_wire_notices_valid(answer->changes));
    *(kvi_wire_watch_answer *)user = *answer;
}

Test(watch_faults, an_origin_that_asks_nonsense_stays_within_the_memory_and_disturbs_no_other)
{
    watch_cluster w;
    kv_watch *watch = begin(&w, (kv_policy){0});
    kvi_streams *streams = streams_at(&w, 0);
    kvi_wire_watch_answer last = {0};
    uint64_t numbers = 0;
    char key[16];
    kvt_rng rng;

    kvt_rng_init(&rng, 1);
    streams->pool.limit = 8000;
    streams->answer_self = keep_answer;
    streams->user = &last;
    for (unsigned i = 0; i < 2000; i++) {
        ask_at_random(streams, &rng, &last);
        (void)snprintf(key, sizeof key, "k%u", (unsigned)kvt_rng_below(&rng, 30));
        if (i % 4 == 0)
            watch_cluster_put(&w, 0, key, "v");
        cr_assert_leq(streams->pool.used, 8000);
        numbers += last.number > 0;
    }
    cr_assert_gt(numbers, 100);
    watch_cluster_put(&w, 1, "k", "new");
    watch_cluster_expect(&w, watch, PROMPT_MS, "k=new .");
    end(&w, watch);
}
