/*
 * A program can tell an idle watch from one whose node is cut off (kv_watch_open(3)). The latter
 * returns one error, and KV_EVENT_CURRENT when it has caught up.
 *
 * SEED: the first seed. SEEDS / WORTH seeds run (sim/scale.h).
 */
#include "sim/cluster/serializable/operated.h"
#include "sim/cluster/simulation.h"
#include "sim/scale.h"
#include "sim/sim_cluster.h"

#define WORTH      4u
#define NODES      3u
#define TIMEOUT_MS 2000u
#define NOTICE_MS  (TIMEOUT_MS + 1500u) /* a pause, and a probe that fails */
#define LONG_MS    30000u
#define MS         (OPERATED_SECOND / 1000)

static kvt_operated fixture, *const w = &fixture;

/** Forms the cluster, and returns the machine that watches. */
static unsigned form(uint64_t seed)
{
    kvt_operated_begin(w, seed);
    w->sim->workers = seed % 2 ? 2 : 0;
    w->options.timeout_ms = TIMEOUT_MS;
    kvt_operated_form(w, NODES);
    return (unsigned)(seed % NODES);
}

static void cut_off(unsigned machine)
{
    for (unsigned i = 0; i < NODES; i++) {
        kv_sim_cut(w->sim, i, machine, i != machine);
        kv_sim_cut(w->sim, machine, i, i != machine);
    }
}

static void put_beside(unsigned machine)
{
    const kv_op op = {.size = sizeof op, .timeout_ms = LONG_MS};

    MUST(w, kv_put(w->db[(machine + 1) % NODES], "key", 3, "", 0, &op, NULL));
}

/** Requires the next outcome of a watch: an event, or a negative code. */
static void expect(kv_watch *watch, uint32_t wait_ms, int expected)
{
    kv_result r = KV_RESULT_INIT;
    int err = kv_watch_next(watch, wait_ms, &r);
    int got = err ? err : r.event;

    kv_result_free(&r);
    REQUIRE(w, got == expected, "the watch has %d instead of %d", got, expected);
}

static kv_watch *open_watch(unsigned machine, const char *key, uint32_t flags)
{
    const kv_watch_options o = {.size = sizeof o, .key = {key, strlen(key)}, .flags = flags};
    kv_watch *watch;

    MUST(w, kv_watch_open(w->db[machine], &o, &watch));
    expect(watch, LONG_MS, KV_EVENT_CURRENT);
    return watch;
}

static void blocking(uint64_t seed)
{
    unsigned at = form(seed);
    kv_watch *watch = open_watch(at, "key", 0);

    expect(watch, LONG_MS, KV_ENOTFOUND);
    for (unsigned changes = 0; changes < 2; changes++) {
        cut_off(at);
        expect(watch, NOTICE_MS, KV_EUNAVAILABLE);
        REQUIRE(w, strlen(kv_error_detail()) > 0, "the error has no detail");
        if (changes)
            put_beside(at);
        expect(watch, LONG_MS, KV_ENOTFOUND);
        kv_sim_heal(w->sim);
        if (changes)
            expect(watch, LONG_MS, KV_EVENT_VALUE);
        expect(watch, LONG_MS, KV_EVENT_CURRENT);
        expect(watch, LONG_MS, KV_ENOTFOUND);
    }
    kv_watch_close(watch);
    kvt_operated_end(w);
}

Test(serializable_watch, returns_one_error_and_catches_up)
{
    kvt_each_seed(WORTH, 3, blocking);
}

static void reopened(uint64_t seed)
{
    unsigned at = form(seed);
    kv_watch *watch = open_watch(at, "key", 0);

    cut_off(at);
    kv_sim_run(w->sim, NOTICE_MS * MS);
    expect(watch, 0, KV_EUNAVAILABLE);
    kv_watch_close(watch);
    kv_sim_run(w->sim, LONG_MS * MS);
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, LONG_MS * MS);
    watch = open_watch(at, "key", 0);
    cut_off(at);
    expect(watch, NOTICE_MS, KV_EUNAVAILABLE);
    kv_watch_close(watch);
    kvt_operated_end(w);
}

Test(serializable_watch, a_later_one_knows_only_its_own_outages)
{
    kvt_each_seed(WORTH, 3, reopened);
}

/* --- submitted requests ----------------------------------------------------------------------- */

typedef struct follower {
    kv *db;
    kv_watch *watch;
    unsigned errors, values, currents;
} follower;

static void ask(follower *f);

static void answered(void *user, uint64_t ticket, int err, const kv_result *result)
{
    follower *f = user;

    (void)ticket;
    if (err == KV_ECANCELED)
        return;
    REQUIRE(w, !err || err == KV_EUNAVAILABLE, "%s", kv_error_detail());
    f->errors += err != KV_OK;
    f->values += !err && result->event == KV_EVENT_VALUE;
    f->currents += !err && result->event == KV_EVENT_CURRENT;
    ask(f);
}

static void ask(follower *f)
{
    const kv_request r = {.size = sizeof r, .call = KV_REQUEST_WATCH, .watch = f->watch};

    MUST(w, kv_submit(f->db, &r, answered, f, NULL));
}

static void expect_counts(const follower *f, unsigned errors, unsigned values, unsigned currents)
{
    REQUIRE(w, f->errors == errors && f->values == values && f->currents == currents,
            "%u errors, %u values and %u rounds instead of %u, %u and %u", f->errors, f->values,
            f->currents, errors, values, currents);
}

static void submitted(uint64_t seed)
{
    unsigned at = form(seed), beside = (at + 1) % NODES;
    follower all[] = {
        {.db = w->db[at], .watch = open_watch(at, "key", 0)},
        {.db = w->db[at], .watch = open_watch(at, "other", KV_WATCH_PREFIX | KV_WATCH_CHANGES)},
        {.db = w->db[beside], .watch = open_watch(beside, "other", 0)}};

    for (size_t i = 0; i < sizeof all / sizeof *all; i++)
        ask(&all[i]);
    kv_sim_run(w->sim, LONG_MS * MS);
    cut_off(at);
    kv_sim_run(w->sim, NOTICE_MS * MS);
    expect_counts(&all[0], 1, 0, 0);
    expect_counts(&all[1], 1, 0, 0);
    put_beside(at);
    kv_sim_run(w->sim, LONG_MS * MS);
    kv_sim_heal(w->sim);
    kv_sim_run(w->sim, LONG_MS * MS);
    expect_counts(&all[0], 1, 1, 1);
    expect_counts(&all[1], 1, 0, 1);
    expect_counts(&all[2], 0, 0, 0);
    for (size_t i = 0; i < sizeof all / sizeof *all; i++)
        kv_watch_close(all[i].watch);
    kvt_operated_end(w);
}

Test(serializable_watch, each_request_at_that_node_gets_the_error)
{
    kvt_each_seed(WORTH, 3, submitted);
}
