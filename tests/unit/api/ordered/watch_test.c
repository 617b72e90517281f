/*
 * kv_watch_next() in an ordered store: the events, their errors, and what a watch costs.
 */
#include <kv_sim.h>
#include <pthread.h>

#include "api/store.h"
#include "engine/lsm/engine.h"
#include "support/mutex.h"
#include "support/rot.h"
#include "unit/api/watch_fixture.h"

#define MANY 10000u

static kvt_store t;
static kv_watch *w;

static void begin(void)
{
    kvt_store_start(&t, NULL);
    w = NULL;
}

static void end(void)
{
    kv_watch_close(w);
    cr_assert_eq(t.db->store->watches.memory.kept.used, 0);
    cr_assert_eq(t.db->store->watches.memory.changed.used, 0);
    cr_assert(kvi_list_empty(&t.db->store->lsm->observers), "writes still pay for watches");
    kvt_store_end(&t);
}

static void delete_prefix(const char *prefix)
{
    kv_range range = KV_RANGE_INIT;

    range.prefix = kvi_slice_of(prefix, strlen(prefix));
    OK(kv_delete_range(t.db, &range, NULL, NULL));
}

/** Takes events up to KV_EVENT_CURRENT. Returns the number of the others. */
static unsigned count_round(kv_watch *of)
{
    kv_result r = KV_RESULT_INIT;
    unsigned count = 0;

    for (;; count++) {
        OK(kv_watch_next(of, 0, &r));
        if (r.event == KV_EVENT_CURRENT)
            break;
    }
    kv_result_free(&r);
    return count;
}

static void pass_with_jobs(uint64_t ms)
{
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
    kvt_pass_ms(&t, ms);
    (void)kvi_sim_exec_run_all(&t.env.exec, 1000);
}

/* --- events ------------------------------------------------------------------------------- */

Test(api_watch, a_prefix_is_listed_and_then_followed, .init = begin, .fini = end)
{
    kvt_put(t.db, "a", "0");
    kvt_put(t.db, "b/1", "1");
    kvt_put(t.db, "b/2", "2");
    w = kvt_watch(t.db, "b/", KV_WATCH_PREFIX);
    EVENTS(w, "b/1=1 b/2=2 . ");
    kvt_put(t.db, "b0", "0");
    kvt_put(t.db, "b/3", "3");
    kvt_delete(t.db, "b/3");
    kvt_delete(t.db, "b/4");
    EVENTS(w, "");
    kvt_put(t.db, "b/1", "old");
    kvt_delete(t.db, "b/2");
    kvt_put(t.db, "b/1", "new");
    EVENTS(w, "-b/2 b/1=new . ");
    delete_prefix("b");
    kvt_put(t.db, "b/", "5");
    EVENTS(w, "b/=5 -b/1 . ");
}

Test(api_watch, an_event_has_the_context_of_a_get, .init = begin, .fini = end)
{
    kv_result event = KV_RESULT_INIT;
    kv_op op = KV_OP_INIT;

    w = kvt_watch(t.db, "k", 0);
    EVENTS(w, ". ");
    kvt_put(t.db, "k", "1");
    kvt_put(t.db, "k1", "1");
    OK(kv_watch_next(w, 0, &event));
    op.context = event.context;
    OK(kv_delete(t.db, "k", 1, &op, NULL));
    NEXT_EVENTS(w, 1, ". ");
    OK(kv_watch_next(w, 0, &event));
    cr_assert(event.event == KV_EVENT_GONE && event.count == 0 && kvt_slice_is(event.key, "k"));
    op.context = event.context;
    OK(kv_put(t.db, "k", 1, "2", 1, &op, &event));
    cr_assert(event.event == 0 && event.key.len == 0);
    EVENTS(w, ". k=2 . ");
    kv_result_free(&event);
}

Test(api_watch, changes_are_reported_without_a_listing, .init = begin, .fini = end)
{
    kvt_put(t.db, "k", "1");
    w = kvt_watch(t.db, "k", KV_WATCH_PREFIX | KV_WATCH_CHANGES);
    EVENTS(w, ". ");
    kvt_delete(t.db, "k");
    kvt_put_for(t.db, "k1", "1", 5);
    EVENTS(w, "-k k1=1 . ");
    kvt_pass_ms(&t, 5);
    EVENTS(w, "");
    delete_prefix("k1");
    EVENTS(w, "? . ");
    kvt_put_numbered(t.db, 0, 2000, "v");
    cr_assert_eq(t.db->store->watches.memory.changed.used, 0, "no watch needs these keys");
    EVENTS(w, "? . ");
}

Test(api_watch, a_slow_watch_lists_and_a_quick_one_of_the_same_prefix_does_not, .init = begin,
     .fini = end)
{
    kv_watch *quick = kvt_watch(t.db, "k", KV_WATCH_PREFIX | KV_WATCH_CHANGES);

    w = kvt_watch(t.db, "k", KV_WATCH_PREFIX);
    EVENTS(w, ". ");
    for (unsigned i = 0; i < 2000; i += 100) {
        kvt_put_numbered(t.db, i, i + 100, "v");
        cr_assert_leq(t.db->store->watches.memory.changed.used, KVI_WATCH_CHANGES_BYTES);
        cr_assert_eq(count_round(quick), 100);
    }
    cr_assert_eq(count_round(w), 2000, "a full feed has lost keys");
    kv_watch_close(quick);
}

Test(api_watch, a_read_only_store_reports_its_keys_and_their_expiry, .init = begin, .fini = end)
{
    kv_options o = KV_OPTIONS_INIT;

    kvt_put(t.db, "a", "1");
    kvt_put_for(t.db, "b", "2", 5);
    o.flags = KV_READ_ONLY;
    kvt_store_reopen(&t, &o);
    w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
    EVENTS(w, "a=1 b=2 . ");
    kvt_pass_ms(&t, 5);
    EVENTS(w, "-b . ");
}

Test(api_watch, a_wait_in_the_simulator_takes_virtual_time, .init = begin, .fini = end)
{
    kv_sim_options so = KV_SIM_OPTIONS_INIT;
    kv_options o = KV_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT;
    kv_watch *lock;
    kv_sim *sim;
    kv *db;

    so.machines = 1;
    o.layout = KV_ORDERED;
    OK(kv_sim_new(&so, &sim));
    OK(kv_sim_open(sim, 0, &o, &db));
    kvt_put_for(db, "k", "v", 60000);
    lock = kvt_watch(db, "k", 0);
    EVENTS(lock, "k=v . ");
    cr_assert_eq(kv_watch_next(lock, 20000, &r), KV_ENOTFOUND);
    cr_assert_eq(kv_sim_now(sim) / KVI_SECOND_NS, 20);
    OK(kv_watch_next(lock, UINT32_MAX, &r));
    cr_assert(r.event == KV_EVENT_GONE && kv_sim_now(sim) / KVI_SECOND_NS == 60);
    kv_result_free(&r);
    kv_watch_close(lock);
    OK(kv_close(db));
    kv_sim_free(sim);
}

Test(api_watch, setting_the_clock_makes_no_event, .init = begin, .fini = end)
{
    for (unsigned prefix = 0; prefix < 2; prefix++) {
        kvt_put_for(t.db, "k", "1", 100);
        kv_watch_close(w);
        w = kvt_watch(t.db, "k", prefix ? KV_WATCH_PREFIX : 0);
        EVENTS(w, "k=1 . ");
        kvi_sim_clock_jump(&t.env.clock, 1000);
        EVENTS(w, "");
        kvt_pass_ms(&t, 100);
        EVENTS(w, "-k . ");
        kvi_sim_clock_jump(&t.env.clock, -2000);
        EVENTS(w, "");
    }
}

/* --- a host that is slow ------------------------------------------------------------------ */

/** Lets two leases pass the end of their first term while the host holds up a round. */
static void renew_during_a_round(void)
{
    kvt_put_for(t.db, "a", "1", 100);
    kvt_put_for(t.db, "b", "1", 100);
    w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
    EVENTS(w, "a=1 b=1 . ");
    kvt_put_for(t.db, "a", "2", 100);
    kvt_put_for(t.db, "b", "2", 100);
    NEXT_EVENTS(w, 1, "a=2 ");
    kvt_put_for(t.db, "a", "3", 500);
    kvt_put_for(t.db, "b", "3", 500);
    kvt_pass_ms(&t, 200);
}

Test(api_watch, a_renewed_value_is_not_gone_for_a_slow_host, .init = begin, .fini = end)
{
    renew_during_a_round();
    EVENTS(w, "b=2 . a=3 b=3 . ");
}

Test(api_watch, a_renewed_value_is_not_gone_after_its_old_version_was_flushed, .init = begin,
     .fini = end)
{
    renew_during_a_round();
    OK(kv_flush(t.db));
    EVENTS(w, "b=2 . a=3 b=3 . ");
}

Test(api_watch, a_listing_has_all_values_that_expire_together, .init = begin, .fini = end)
{
    for (unsigned flushed = 0; flushed < 2; flushed++) {
        kvt_put_for(t.db, "a", "1", 100);
        kvt_put_numbered(t.db, 0, 200, "v");
        kvt_put_for(t.db, "z", "1", 100);
        w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
        NEXT_EVENTS(w, 1, "a=1 ");
        kvt_pass_ms(&t, 100);
        if (flushed)
            OK(kv_flush(t.db));
        (void)kvt_events_take(w, 200);
        EVENTS(w, "z=1 . -a -z . ");
        kv_watch_close(w);
    }
    w = NULL;
}

/* In the second turn, the clock was set back. */
Test(api_watch, a_listing_keeps_a_value_that_expires_before_its_turn, .init = begin, .fini = end)
{
    kvt_put_numbered(t.db, 0, 200, "v");
    for (unsigned turn = 0; turn < 2; turn++) {
        kvt_put_for(t.db, "lease", "1", 100);
        kvt_put(t.db, "z", "1");
        kv_watch_close(w);
        w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
        NEXT_EVENTS(w, 1, "k00000=v ");
        kvt_put(t.db, "z", "2");
        kvt_pass_ms(&t, 100);
        OK(kv_flush(t.db));
        (void)kvt_events_take(w, 199);
        EVENTS(w, "lease=1 z=1 . z=2 -lease . ");
        kvi_sim_clock_jump(&t.env.clock, -60000);
    }
}

Test(api_watch, a_host_that_stops_asking_holds_no_snapshot, .init = begin, .fini = end)
{
    kvt_put(t.db, "a", "1");
    kvt_put(t.db, "b", "1");
    kvt_put(t.db, "c", "1");
    w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
    NEXT_EVENTS(w, 1, "a=1 ");
    pass_with_jobs(999);
    cr_assert(!kvi_list_empty(&t.db->store->lsm->snapshots));
    pass_with_jobs(1001);
    cr_assert(kvi_list_empty(&t.db->store->lsm->snapshots), "the snapshot was not revoked");
    cr_assert(!t.db->store->watches.revoking);
    kvt_put(t.db, "a", "2");
    kvt_put(t.db, "b", "2");
    EVENTS(w, "a=2 b=2 c=1 . ");
}

/* --- writes and rounds that overlap ------------------------------------------------------- */

/** Acts like another thread at one of the moments at which this one takes or releases a lock. */
static struct {
    kvi_os_jitter hook;
    unsigned countdown;
    void (*act)(void);
    char copy[2]; /* the host's values of "a" and "b" */
} other;

static void at_lock(kvi_os_jitter *hook)
{
    kvi_api_store *s = other.countdown > 0 ? t.db->store : NULL;

    (void)hook;
    if (s && kvt_is_free(&s->lsm->write_lock) && kvt_is_free(&s->lsm->snapshot_lock) &&
        kvt_is_free(&s->calls.lock) && --other.countdown == 0)
        other.act();
}

static void write_both(void)
{
    kv_batch *b;

    OK(kv_batch_new(t.db, &b));
    OK(kv_batch_put(b, "a", 1, "2", 1, NULL));
    OK(kv_batch_put(b, "b", 1, "2", 1, NULL));
    OK(kv_batch_commit(b, NULL, NULL));
    kv_batch_free(b);
}

static void follow_both(void)
{
    kv_result r = KV_RESULT_INIT;

    while (kv_watch_next(w, 0, &r) == KV_OK)
        if (r.event == KV_EVENT_VALUE)
            other.copy[kvt_slice_is(r.key, "b")] = *(const char *)r.values[0].data;
        else
            cr_assert_eq(other.copy[0] == '2', other.copy[1] == '2', "half of a batch");
    kv_result_free(&r);
}

/** Runs `first`, and `second` at each of its first moments in turn. */
static void overlap(void (*first)(void), void (*second)(void), unsigned moments)
{
    kv_options o = KV_OPTIONS_INIT;

    o.durability = KV_MEMORY;
    other.hook.yield = at_lock;
    t.env.os.jitter = &other.hook;
    OK(kv_close(t.db));
    OK(kvi_api_open("other", &o, &t.env.os, NULL, &t.db));
    w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
    for (unsigned moment = 1; moment <= moments; moment++) {
        kvt_put(t.db, "a", "0");
        kvt_put(t.db, "b", "0");
        follow_both();
        kvt_put(t.db, "a", "1");
        other.act = second;
        other.countdown = moment;
        first();
        cr_assert_eq(other.countdown, 0, "there is no moment %u", moment);
        follow_both();
        cr_assert(other.copy[0] == '2' && other.copy[1] == '2', "the copy is stale");
    }
}

Test(api_watch, a_write_during_a_round_is_reported_as_a_whole, .init = begin, .fini = end)
{
    overlap(follow_both, write_both, 5);
}

Test(api_watch, a_round_during_a_write_does_not_lose_it, .init = begin, .fini = end)
{
    overlap(write_both, follow_both, 4);
}

/* --- errors ------------------------------------------------------------------------------- */

Test(api_watch, invalid_arguments_are_refused, .init = begin, .fini = end)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    kv_result r = KV_RESULT_INIT, zeroed;

    memset(&zeroed, 0, sizeof zeroed);
    FAILS(kv_watch_open(NULL, &o, &w), KV_EINVAL, "handle");
    FAILS(kv_watch_open(t.db, NULL, &w), KV_EINVAL, "options is NULL");
    FAILS(kv_watch_open(t.db, &o, &w), KV_EINVAL, "KV_WATCH_PREFIX");
    o.key = kvi_slice_of(NULL, 1);
    FAILS(kv_watch_open(t.db, &o, &w), KV_EINVAL, "kv_watch_options.key is NULL");
    o.key = kvi_slice_of("k", 65536);
    FAILS(kv_watch_open(t.db, &o, &w), KV_ETOOBIG, "kv_watch_options.key");
    o.key.len = 1;
    FAILS(kv_watch_open(t.db, &o, NULL), KV_EINVAL, "out is NULL");
    o.flags = 4;
    FAILS(kv_watch_open(t.db, &o, &w), KV_EINVAL, "kv_watch_options.flags");
    o.flags = 0;
    o.size += 8;
    FAILS(kv_watch_open(t.db, &o, &w), KV_EINVAL, "kv_watch_options.size");
    cr_assert_null(w);
    o.size = offsetof(kv_watch_options, memory);
    o.memory = 1;
    OK(kv_watch_open(t.db, &o, &w));
    FAILS(kv_watch_next(NULL, 0, &r), KV_EINVAL, "watch is NULL");
    FAILS(kv_watch_next(w, 0, NULL), KV_EINVAL, "result is NULL");
    FAILS(kv_watch_next(w, 0, &zeroed), KV_EINVAL, "kv_result");
    FAILS(kv_close(t.db), KV_EBUSY, "1 watches");
    kvt_put(t.db, "k", "v");
    r.size = offsetof(kv_result, sum);
    FAILS(kv_watch_next(w, 0, &r), KV_EINVAL, "no field for the event");
    EVENTS(w, "k=v . ");
    kv_watch_close(NULL);
}

Test(api_watch, a_dropped_keyspace_ends_its_watches, .init = begin, .fini = end)
{
    kv_watch *root = kvt_watch(t.db, "", KV_WATCH_PREFIX | KV_WATCH_CHANGES);
    kv *space;

    OK(kv_space(t.db, "s", NULL, &space));
    kvt_put(space, "a", "1");
    kvt_put(space, "b", "1");
    w = kvt_watch(space, "", KV_WATCH_PREFIX);
    OK(kv_close(space));
    NEXT_EVENTS(w, 1, "a=1 ");
    OK(kv_space_drop(t.db, "s"));
    EVENTS(w, "!9 ");
    OK(kv_space(t.db, "s", NULL, &space));
    kvt_put(space, "a", "2");
    EVENTS(w, "!9 ");
    EVENTS(root, ". ");
    kv_watch_close(root);
    OK(kv_close(space));
}

Test(api_watch, too_many_keys_end_a_watch, .init = begin, .fini = end)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;

    o.flags = KV_WATCH_PREFIX;
    o.memory = 1000;
    OK(kv_watch_open(t.db, &o, &w));
    kvt_put_numbered(t.db, 0, 10, "v");
    cr_assert_eq(count_round(w), 10);
    delete_prefix("k0000");
    cr_assert_eq(count_round(w), 10);
    kvt_put_numbered(t.db, 10, 40, "v");
    cr_assert(strstr(kvt_events_take(w, 30).text, "!3 "));
    cr_assert(strstr(kv_error_detail(), "kv_watch_options.memory"));
    delete_prefix("k");
    EVENTS(w, "!3 ");
}

Test(api_watch, a_failure_is_reported_once_and_the_watch_catches_up, .init = begin, .fini = end)
{
    kv_result r = KV_RESULT_INIT;

    w = kvt_watch(t.db, "", KV_WATCH_PREFIX);
    OK(kv_watch_next(w, 0, &r));
    kvt_put(t.db, "k", "v");
    kvi_sim_alloc_reset(&t.env.alloc, 0, true);
    FAILS(kv_watch_next(w, 0, &r), KV_ENOMEM, "cannot allocate");
    for (unsigned i = 0; i < 3; i++) {
        kvt_pass_ms(&t, 1000);
        cr_assert_eq(kv_watch_next(w, 0, &r), KV_ENOTFOUND);
    }
    kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
    EVENTS(w, "");
    kvt_pass_ms(&t, 1000);
    EVENTS(w, "k=v . ");
    kv_result_free(&r);
}

Test(api_watch, any_allocation_may_fail, .init = begin, .fini = end)
{
    kv_watch_options o = KV_WATCH_OPTIONS_INIT;
    bool failed = true;

    o.flags = KV_WATCH_PREFIX;
    for (size_t n = 0; failed; n++) {
        kv_result r = KV_RESULT_INIT;
        kvt_events e = {{0}};

        kvt_put_for(t.db, "a", "1", 100000);
        kvt_put(t.db, "b", "1");
        kvi_sim_alloc_reset(&t.env.alloc, n, false);
        if (kv_watch_open(t.db, &o, &w) != KV_OK)
            OK(kv_watch_open(t.db, &o, &w));
        for (int err; (err = kv_watch_next(w, 0, &r)) != KV_ENOTFOUND;)
            if (err != KV_ENOMEM)
                kvt_events_add(&e, err, &r);
        failed = t.env.alloc.calls > n;
        kvi_sim_alloc_reset(&t.env.alloc, KVI_SIM_ALLOC_NEVER, false);
        cr_assert(!strcmp(e.text, "a=1 b=1 . ") || !strcmp(e.text, "b=1 a=1 . "), "%s", e.text);
        kv_result_free(&r);
        kv_watch_close(w);
        w = NULL;
    }
}

Test(api_watch, damage_is_reported_and_is_no_delete, .init = begin, .fini = end)
{
    kvt_put_numbered(t.db, 0, 2000, "a value that fills some blocks");
    OK(kv_flush(t.db));
    kvt_rot_first(t.env.fs, "store", 100);
    kvt_store_reopen(&t, NULL);
    w = kvt_watch(t.db, "k00000", 0);
    EVENTS(w, "!7 ");
    kvt_pass_ms(&t, 1000);
    EVENTS(w, "");
    kvt_put(t.db, "k00000", "new");
    kvt_pass_ms(&t, 1000);
    EVENTS(w, "k00000=new . ");
}

/* --- many watches ------------------------------------------------------------------------- */

/** Returns the steps of the index, and the allocations, for 100 puts and a deleted range. */
static uint64_t cost_of_writes(void)
{
    const kvi_watch_index *x = &t.db->store->watches.feeds;
    uint64_t before = x->steps + t.env.alloc.calls;

    kvt_put_numbered(t.db, 5000, 5100, "w");
    delete_prefix("k0700");
    return x->steps + t.env.alloc.calls - before;
}

Test(api_watch, many_watches_fit_and_cost_a_write_few_steps, .init = begin, .fini = end)
{
    kv_watch **all = calloc(MANY, sizeof(kv_watch *));

    kvt_put_numbered(t.db, 0, MANY, "v");
    for (unsigned shared = 0; shared < 2; shared++) {
        size_t before = t.env.alloc.bytes, used = kvt_stats(t.db).memory_used;

        for (unsigned i = 0; i < MANY; i++) {
            char key[16];

            (void)snprintf(key, sizeof key, "k%05u", i);
            all[i] = shared ? kvt_watch(t.db, "k", KV_WATCH_PREFIX | KV_WATCH_CHANGES)
                            : kvt_watch(t.db, key, i % 2 ? KV_WATCH_PREFIX : 0);
            cr_assert_eq(count_round(all[i]), shared ? 0 : 1);
        }
        cr_assert_leq(t.env.alloc.bytes - before, kvt_stats(t.db).memory_used - used);
        cr_assert_leq(kvt_stats(t.db).memory_used - used, MANY * 1300);
        cr_assert_leq(cost_of_writes(), 101 * 24);
        EVENTS(all[5001], shared ? "? . " : "k05001=w . ");
        for (unsigned i = MANY; i-- > 0;)
            kv_watch_close(all[i]);
    }
    free((void *)all);
}

Test(api_watch, watches_take_a_quarter_of_the_budget_at_most, .init = begin, .fini = end)
{
    kv_watch_options wo = KV_WATCH_OPTIONS_INIT;
    kv_watch **all = calloc(MANY, sizeof(kv_watch *));
    kv_options o = KV_OPTIONS_INIT;
    unsigned count = 0;
    kv_result event = KV_RESULT_INIT;
    int err;

    o.memory = 4 << 20;
    kvt_store_reopen(&t, &o);
    wo.flags = KV_WATCH_PREFIX;
    while ((err = kv_watch_open(t.db, &wo, &all[count])) == KV_OK)
        cr_assert_lt(++count, MANY);
    FAILS(err, KV_ENOMEM, "limit of 1048576 bytes");
    kvt_put_numbered(t.db, 0, 100, "v");
    while ((err = kv_watch_next(all[0], 0, &event)) == KV_OK) /* a few keys may fit */
        cr_assert_eq(event.event, KV_EVENT_VALUE);
    cr_assert_eq(err, KV_ETOOBIG);
    kv_result_free(&event);
    cr_assert(strstr(kv_error_detail(), "all watches together"));
    cr_assert_leq(kvt_stats(t.db).memory_used, o.memory);
    while (count > 0)
        kv_watch_close(all[--count]);
    free((void *)all);
}

Test(api_watch, slow_watches_share_a_sixteenth_of_the_budget, .init = begin, .fini = end)
{
    const kvi_watch_pool *changed;
    kv_options o = KV_OPTIONS_INIT;
    kv_watch *all[10];
    size_t most = 0;

    o.memory = 4 << 20;
    kvt_store_reopen(&t, &o);
    changed = &t.db->store->watches.memory.changed;
    for (unsigned i = 0; i < 10; i++) {
        const char prefix[] = {'k', '0', (char)('0' + i), '\0'};

        all[i] = kvt_watch(t.db, prefix, KV_WATCH_PREFIX);
        EVENTS(all[i], ". ");
        kvt_put_numbered(t.db, i * 1000, i * 1000 + 600, "v");
        most = kvi_max_size(most, changed->used);
    }
    cr_assert(most > o.memory / 20 && most <= o.memory / 16, "%zu bytes", most);
    for (unsigned i = 0; i < 10; i++) {
        cr_assert_eq(count_round(all[i]), 600);
        kv_watch_close(all[i]);
    }
}
